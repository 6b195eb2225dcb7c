//! `weir function run`: calls local handler processes with the records of topics.

mod settings;
pub(crate) mod show;

use std::sync::Arc;

use admin::Client;
use admin::configs::{self, EntityKind};
use admin::groups::share_offsets;
use admin::position::Position;
use cloud::StoreSettings;
use delivery::definition::Definition;
use delivery::destination::{Context, StoreError};
use delivery::function::{Environment, Function, Mapping, Output, Processes, TOPICS_MAX};
use delivery::options::SettingError;
use delivery::task::{Group, Task, connections};
use futures_util::future::join_all;
use host::real::until_stopped;
use tokio::sync::watch;

use self::settings::with_option;
use super::consume::share::set_missing_starts;
use super::delivery::worker::renew_security;
use super::schema::connection::Settings;
use crate::cli::{FunctionRunArgs, Target};
use crate::{client_config, output};

const CONCURRENCY_DEFAULT: u64 = 4;

/// Runs until a signal. Only a dry run has an output.
pub(crate) async fn run(
    client: Client,
    target: Target,
    registry: Settings,
    mut args: FunctionRunArgs,
) -> Result<Option<output::Output>, String> {
    crate::server::log_to_stderr();
    args.topics.sort();
    args.topics.dedup();
    args.from = admin::position::stored(&args.from, client.host.clock().wall_ms())?;
    let definitions = definitions(&args)?;
    let function = Box::pin(prepare(&client, &registry, &args, &definitions[0])).await?;
    if args.dry_run {
        return Ok(Some(show::preview(&args)));
    }
    client.host.spawn("function security", renew_security(client.clone(), target));
    let stop = watch::Sender::new(false);
    let work = async {
        let result = call(&client, &args, &function, definitions, &stop).await;
        function.handler().stop().await;
        result
    };
    let signals = async {
        let signal = until_stopped().await?;
        tracing::info!(signal, "finishing the running batches; a second signal stops immediately");
        stop.send_replace(true);
        until_stopped().await
    };
    // Cancellation is safe: it kills the handlers, and the group repeats their batches.
    tokio::select! {
        biased;
        signal = signals => {
            let signal = signal.map_err(|why| format!("cannot wait for signals: {why}"))?;
            Err(format!("stopped by {signal}; the running batches will be repeated"))
        }
        result = Box::pin(work) => result.map(|()| None),
    }
}

fn group_of(args: &FunctionRunArgs) -> Group<'_> {
    if args.share { Group::Share(args.group_name()) } else { Group::Consumer(args.group_name()) }
}

/// Each topic has a member of its own in the group. If one fails, all stop.
async fn call(
    client: &Client,
    args: &FunctionRunArgs,
    function: &Function,
    definitions: Vec<Definition>,
    stop: &watch::Sender<bool>,
) -> Result<(), String> {
    let tested = function.test_destinations().await;
    tested.map_err(|failure| failure.to_string().replace("weir.remote.storage.url", "--on-failure"))?;
    function.handler().test().await.map_err(|failure| failure.to_string())?;
    if args.share {
        Box::pin(prepare_share_group(client, args)).await?;
    }
    let topic = args.topics.join(",");
    tracing::info!(
        function = args.name,
        topic,
        group = args.group_name(),
        "the handler has started; joining the group"
    );
    let mut statuses = Vec::new();
    let mut members = Vec::new();
    for definition in definitions {
        // A JoinGroup blocks its connection until the other members have joined.
        let own = client.reconnecting();
        let destination = function.for_topic(&definition.topic).with_client(&own).into_destination();
        let task = Task::new(connections(&own), definition, destination);
        statuses.push(task.status.subscribe());
        members.push(Box::pin(async move {
            let result = task.run_in_group(group_of(args), stop.subscribe()).await;
            stop.send_replace(true);
            result
        }));
    }
    join_all(members).await.into_iter().collect::<Result<(), _>>().map_err(|error| error.to_string())?;
    let records: u64 = statuses.iter().map(|status| status.borrow().records).sum();
    let given_up: u64 = statuses.iter().map(|status| status.borrow().dead_letters).sum();
    tracing::info!(function = args.name, records, given_up, "the function has stopped");
    Ok(())
}

/// One for each topic.
fn definitions(args: &FunctionRunArgs) -> Result<Vec<Definition>, String> {
    if args.topics.len() > TOPICS_MAX {
        return Err(format!("a function can read at most {TOPICS_MAX} topics"));
    }
    if args.topics.iter().any(|topic| args.on_failure == Some(format!("kafka://{topic}"))) {
        return Err("--on-failure must differ from --topic".to_owned());
    }
    let mut settings = settings::of(args)?;
    let of_topic = |topic: &String| {
        settings.insert("topic".to_owned(), topic.clone());
        Definition::parse(&args.name, &settings).map_err(with_option)
    };
    args.topics.iter().map(of_topic).collect()
}

fn open(client: &Client, args: &FunctionRunArgs, definition: &Definition) -> Result<Function, SettingError> {
    let host = client.host.clone();
    let environment = Environment::new(std::env::vars_os(), &args.variables).of_function(
        &args.name,
        args.function_arn.as_deref(),
        args.source_arn.as_deref(),
    );
    let mut options = definition.options.clone();
    options.set("function.arn", &environment.function_arn);
    let mapping = Mapping::parse(&mut options, args.parallel.max(CONCURRENCY_DEFAULT))?;
    let mut processes = Processes::new(&host, environment, &args.command, &mut options)?;
    if !args.shared_tmp {
        processes.isolate_tmp();
    }
    let context = Context {
        host: host.clone(),
        name: args.name.clone(),
        allowed: Arc::default(),
        tls: None,
        pools: Arc::default(),
        // The user's own credentials apply, as for other commands.
        open_bucket: Arc::new(move |url, _| {
            cloud::open(&StoreSettings { url: url.to_owned(), ..Default::default() }, false, &host)
                .map_err(StoreError::Open)
        }),
    };
    Function::new(client, definition, mapping, Box::new(processes), options, &context)
}

/// Checks the options and the topics. It changes nothing.
async fn prepare(
    client: &Client,
    registry: &Settings,
    args: &FunctionRunArgs,
    definition: &Definition,
) -> Result<Function, String> {
    if let Some(group) = &definition.from_group {
        return Err(format!("to continue at the offsets of a group, use --group {group}"));
    }
    // Only the first requests fail immediately if the cluster is down.
    let mut function = open(&client.reconnecting(), args, definition).map_err(with_option)?;
    let partitions = admin::offsets::partitions_of(&client.topics(&args.topics).await?);
    let from: Position = args.from.parse()?;
    if let Some(warning) = from.warning(client, &partitions).await {
        tracing::warn!("--from: {warning}");
    }
    if let Some(topic) =
        args.on_failure.as_deref().and_then(|url| url.strip_prefix("kafka://")).filter(|_| args.dry_run)
    {
        client.topic(topic).await.map_err(|why| format!("--on-failure: {why}"))?;
    }
    if let Some(output) = &args.output_topic {
        function.set_output(open_output(client, args, output).await?);
    }
    if args.decode.is_some() {
        function.set_schemas(Arc::new(registry.connect(&client.host).await?.client));
    }
    function.join(&group_of(args)).map_err(|error| error.to_string())?;
    Ok(function)
}

async fn prepare_share_group(client: &Client, args: &FunctionRunArgs) -> Result<(), String> {
    let group = protocol::Str::from(args.group_name());
    let known = share_offsets::read(client, &group).await?;
    for name in &args.topics {
        let topic = client.topic(name).await?;
        let partitions: Vec<_> =
            topic.partitions.iter().map(|it| (name.as_str().into(), it.partition_index)).collect();
        // If the group has read the topic, a partition without a start offset was added later.
        let is_new = known.keys().all(|(topic, _)| topic.as_str() != name);
        let from: Position = args.from.parse()?;
        let from = if is_new || matches!(from, Position::Time(_)) { from } else { Position::Earliest };
        set_missing_starts(client, &from, &group, &partitions).await?;
    }
    // The group's default would skip the first records of a topic that is created again.
    let change = [("share.auto.offset.reset", Some("earliest"))];
    if let Err(error) = configs::change(client, EntityKind::Group, &group, &change).await {
        tracing::warn!(%error, "cannot set share.auto.offset.reset=earliest; new partitions may start at their end");
    }
    Ok(())
}

async fn open_output(client: &Client, args: &FunctionRunArgs, topic: &str) -> Result<Output, String> {
    let target = match &args.output_config {
        Some(path) => Client::new(client.host.clone(), &client_config::of_other_cluster(path)?, false),
        None => client.clone(),
    };
    target.topic(topic).await.map_err(|why| format!("--output-topic: {why}"))?;
    if args.topics.iter().any(|it| it == topic)
        && target.cluster.view().brokers == client.cluster.view().brokers
    {
        return Err(
            "--output-topic must differ from --topic, because the function would read its own results"
                .to_owned(),
        );
    }
    // A transaction cannot include the acknowledgements of a share group.
    let other_cluster =
        (args.output_config.is_some() || args.share).then(|| connections(&target.reconnecting()));
    Ok(Output { topic: topic.to_owned(), other_cluster })
}
