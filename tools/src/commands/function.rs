//! `weir function run`: calls local handler processes with the records of a topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use admin::Client;
use admin::configs::{self, EntityKind};
use admin::groups::share_offsets;
use cloud::StoreSettings;
use delivery::definition::Definition;
use delivery::destination::{Context, Destination, StoreError};
use delivery::function::{Function, Mapping, Output, Processes};
use delivery::options::SettingError;
use delivery::task::{Group, Task, connections};
use host::real::until_stopped;
use tokio::sync::watch;

use super::consume::share::set_missing_starts;
use super::delivery::settings::read_text;
use super::delivery::worker::renew_security;
use crate::cli::FunctionRunArgs;
use crate::client_config;

const CONCURRENCY_DEFAULT: u64 = 4;

/// Runs until a signal.
pub(crate) async fn run(client: Client, args: FunctionRunArgs) -> Result<(), String> {
    crate::server::log_to_stderr();
    let (stop, stops) = watch::channel(false);
    let status = watch::Sender::default();
    let work = async {
        let definition = Definition::parse(&args.name, &settings(&args)?).map_err(with_option)?;
        // Only the first requests fail immediately if the cluster is down.
        let (lasting, name) = (client.reconnecting(), args.group.as_deref().unwrap_or(&args.name));
        let destination = Box::pin(prepare(&client, &lasting, &args, &definition)).await?;
        client.host.spawn("function security", renew_security(lasting.clone(), args.target()));
        tracing::info!(
            function = args.name,
            topic = args.topic,
            group = name,
            "the handler has started; joining the group"
        );
        let task =
            Task { status: status.clone(), ..Task::new(connections(&lasting), definition, destination) };
        let group = if args.share { Group::Share(name) } else { Group::Consumer(name) };
        task.run_in_group(group, stops).await.map_err(|error| error.to_string())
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
            return Err(format!("stopped by {signal}; the running batches will be repeated"));
        }
        result = Box::pin(work) => result?,
    }
    let status = status.borrow();
    tracing::info!(
        function = args.name,
        records = status.records,
        given_up = status.dead_letters,
        "the function has stopped"
    );
    Ok(())
}

/// The options under the names that they have in a mapping of the cluster.
fn settings(args: &FunctionRunArgs) -> Result<BTreeMap<String, String>, String> {
    let filter = |text: &String| match text.strip_prefix('@') {
        Some(path) => read_text(path).map_err(|why| format!("--filter: cannot read {path}: {why}")),
        None => Ok(text.clone()),
    };
    let filters: Vec<String> = args.filters.iter().map(filter).collect::<Result<_, _>>()?;
    let settings = [
        ("topic", Some(args.topic.clone())),
        ("to", Some("function+process".to_owned())),
        ("from", Some(args.from.clone())),
        ("batch.size", args.batch_size.clone()),
        ("batch.bytes", Some(args.batch_bytes.to_string())),
        ("window", args.window.clone()),
        ("filter", Some(serde_json::json!(filters).to_string())),
        ("call.timeout", args.call_timeout.clone()),
        ("retries", args.retries.clone()),
        ("record.age.max", args.max_record_age.clone()),
        ("bisect", Some(args.bisect.to_string())),
        ("partial.failures", Some(args.partial_failures.to_string())),
        ("on.failure", args.on_failure.clone()),
        ("concurrency", args.concurrency.clone()),
        ("parallel", Some(args.parallel.to_string())),
        ("event.source", args.event_source.clone()),
        ("source.arn", args.source_arn.clone()),
    ];
    Ok(settings.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect())
}

/// The error about a setting starts with its name.
fn with_option(error: SettingError) -> String {
    let error = error.to_string();
    match error.split_once(' ') {
        Some(("record.age.max", rest)) => format!("--max-record-age {rest}"),
        Some(("dead.letter.topic", _)) => {
            "a function cannot read its own dead letters; give this one another name".to_owned()
        }
        Some(("the", _)) | None => error.replace("a delivery", "a function"),
        Some((name, rest)) => {
            format!("--{} {}", name.replace('.', "-"), rest.replace(", a time or group:NAME", " or a time"))
        }
    }
}

fn open(client: &Client, args: &FunctionRunArgs, definition: &Definition) -> Result<Function, SettingError> {
    let (mut options, host) = (definition.options.clone(), client.host.clone());
    let mapping = Mapping::parse(&mut options, args.parallel.max(CONCURRENCY_DEFAULT))?;
    let processes = Processes::new(&host, &args.name, &args.command, &mut options)?;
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

/// Checks the topics, and starts the first process.
async fn prepare(
    client: &Client,
    lasting: &Client,
    args: &FunctionRunArgs,
    definition: &Definition,
) -> Result<Box<dyn Destination>, String> {
    if let Some(group) = &definition.from_group {
        return Err(format!("to continue at the offsets of a group, use --group {group}"));
    }
    let mut function = open(lasting, args, definition).map_err(with_option)?;
    let topic = client.topic(&args.topic).await?;
    if let Some(output) = &args.output {
        function.set_output(open_output(client, args, output).await?);
    }
    let mut destination = function.into_destination();
    destination
        .test()
        .await
        .map_err(|failure| failure.to_string().replace("weir.remote.storage.url", "--on-failure"))?;
    if args.share {
        let partitions: Vec<_> =
            topic.partitions.iter().map(|it| (args.topic.as_str().into(), it.partition_index)).collect();
        let group = protocol::Str::from(args.group.as_deref().unwrap_or(&args.name));
        // If the group has read the topic, a partition without a start offset was added later.
        let is_new =
            share_offsets::read(client, &group).await?.keys().all(|(topic, _)| topic.as_str() != args.topic);
        set_missing_starts(
            client,
            if is_new || args.from != "latest" { &args.from } else { "earliest" },
            &group,
            &partitions,
        )
        .await?;
        // The group's default would skip the first records of a topic that is created again.
        let change = [("share.auto.offset.reset", Some("earliest"))];
        if let Err(error) = configs::change(client, EntityKind::Group, &group, &change).await {
            tracing::warn!(%error, "cannot set share.auto.offset.reset=earliest; new partitions may start at their end");
        }
    }
    Ok(destination)
}

async fn open_output(client: &Client, args: &FunctionRunArgs, topic: &str) -> Result<Output, String> {
    let target = match &args.output_config {
        Some(path) => Client::new(client.host.clone(), &client_config::of_other_cluster(path)?, false),
        None => client.clone(),
    };
    target.topic(topic).await.map_err(|why| format!("--output: {why}"))?;
    if topic == args.topic && target.cluster.view().brokers == client.cluster.view().brokers {
        return Err(
            "--output must differ from --topic, because the function would read its own results".to_owned()
        );
    }
    // A transaction cannot include the acknowledgements of a share group.
    let other_cluster =
        (args.output_config.is_some() || args.share).then(|| connections(&target.reconnecting()));
    Ok(Output { topic: topic.to_owned(), other_cluster })
}
