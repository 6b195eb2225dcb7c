//! `weir mirror`: plan, create, list, describe, pause, resume, delete, access, cut over, roll back, verify.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use admin::client::{Client, check_code, to_message};
use admin::configs::{self, EntityKind};
use admin::mirrors::{self, cutover, ends, known, left_out, pair, settings_of};
use admin::wait_limit::WaitLimit;
use metadata::mirrors::TOPIC_DEFAULTS;
use protocol::messages::AlterConfigsRequest;
use protocol::messages::alter_configs_request::AlterConfigsResource;
use protocol::messages::describe_log_dirs_response::SourceStatus;
use protocol::{Str, config};
use serde_json::Value;
use wire::client::{CallError, ClusterError};

use crate::cli::{MirrorCommand, MirrorCreateArgs, MirrorCutoverArgs};
use crate::client_config;
use crate::mirror_maker;
use crate::output::Output;

mod aborting_producer;
mod access;
mod carry;
mod drill;
mod keys;
mod pause;
mod plan;
mod progress_file;
mod replay;
mod rollback;
pub(crate) mod standby;
mod verify;

/// The interval between the two samples that give the copy rate.
const RATE_OVER: Duration = Duration::from_secs(1);

/// Runs the command and returns its output.
pub async fn run(client: Client, wait_limit: WaitLimit, command: MirrorCommand) -> Result<Output, String> {
    match command {
        MirrorCommand::Plan(args) => plan::run(&client, args).await,
        MirrorCommand::Access(args) => access::run(&client, args).await,
        MirrorCommand::Create(args) if args.standby => standby::create(&client, args).await,
        MirrorCommand::Create(args) => create(&client, wait_limit, args).await,
        MirrorCommand::List => list(&client).await,
        MirrorCommand::Describe { name } => describe(&client, &name).await,
        MirrorCommand::Drill { name, max_loss, accept_differences } => {
            drill::run(&client, &name, max_loss, accept_differences).await
        }
        MirrorCommand::Pause { name } => {
            let output = set_paused(&client, name.clone(), true).await?;
            if !client.is_dry_run {
                pause::wait(&client, wait_limit, &name).await?;
            }
            Ok(output)
        }
        MirrorCommand::Resume { name } => set_paused(&client, name, false).await,
        MirrorCommand::Delete { name } => {
            settings_of(&client, &name).await?;
            let mut output = Output::single(&[("mirror", name.as_str().into()), ("deleted", true.into())]);
            match pair::of_mirror(&client, &name).await? {
                Some(_) => output.remarks.notes = Box::pin(pair::dissolve(&client, &name)).await?,
                None => delete(&client, &name).await?,
            }
            Ok(output)
        }
        MirrorCommand::Cutover(args) => cut_over(&client, wait_limit, args).await,
        MirrorCommand::Run(args) if client.is_dry_run => mirror_maker::preview(&args.file, &args.clusters),
        MirrorCommand::Run(args) => {
            crate::server::log_to_stderr();
            mirror_maker::run(&client.host, &args.file, &args.clusters, args.metrics.as_deref()).await?;
            Ok(Output::new(&[]))
        }
        MirrorCommand::Replay(args) => Ok(Box::pin(replay::run(&client, &args)).await?),
        MirrorCommand::Rollback(args) => {
            pair::check_ordinary(&client, &args.name).await?;
            rollback::run(&client, wait_limit, args).await
        }
        MirrorCommand::Switchover(args) => standby::switchover(&client, wait_limit, args).await,
        MirrorCommand::Failover(args) => standby::failover(&client, wait_limit, args).await,
        MirrorCommand::Rejoin(args) => standby::rejoin(&client, wait_limit, args).await,
        MirrorCommand::Verify(args) => verify::run(&client, wait_limit, args).await,
    }
}

fn name_of(args: &MirrorCreateArgs) -> String {
    let of_file = || args.from.file_stem().map(|stem| stem.to_string_lossy().into_owned());
    args.name.clone().or_else(of_file).unwrap_or_default()
}

async fn create(client: &Client, wait_limit: WaitLimit, args: MirrorCreateArgs) -> Result<Output, String> {
    let name = name_of(&args);
    if !configs::set_values(client, EntityKind::Mirror, &name).await?.is_empty() {
        return Err(format!(
            "mirror {name} already exists; change it with `weir config set mirror {name} topics=...`"
        ));
    }
    let changes = settings(client, &args).await?;
    let changes: Vec<(&str, Option<&str>)> =
        changes.iter().map(|(name, value)| (name.as_str(), Some(value.as_str()))).collect();
    configs::change(client, EntityKind::Mirror, &name, &changes).await?;
    if client.is_dry_run {
        return Box::pin(plan::run(client, args)).await;
    }
    match first_status(client, wait_limit, &name).await {
        Ok(status) => {
            let mut output = list(client).await?;
            left_out(&[status]).into_iter().for_each(|note| output.note(note));
            Ok(output)
        }
        Err(why) => {
            delete(client, &name).await?;
            Err(format!("mirror {name} was not created: {why}"))
        }
    }
}

/// Builds the mirror's settings from the client properties file and the command line.
async fn settings(client: &Client, args: &MirrorCreateArgs) -> Result<BTreeMap<String, String>, String> {
    let mut settings = settings_from(&args.from, args)?;
    // Set explicitly, so that earlier mirrors keep their rules. Releases before this level do not know the setting.
    if !args.standby && super::cluster::features::weir_version(client).await? >= 4 {
        settings.entry(TOPIC_DEFAULTS.to_owned()).or_insert_with(|| "source".to_owned());
    }
    Ok(settings)
}

fn settings_from(file: &Path, args: &MirrorCreateArgs) -> Result<BTreeMap<String, String>, String> {
    let mut settings = client_config::portable_settings(file)?;
    // Ignore other settings, because producers and consumers may share the file.
    settings.retain(|name, value| config::mirror().get(name).is_some() && !value.is_empty());
    if !settings.contains_key("bootstrap.servers") {
        return Err(format!("{}: bootstrap.servers must be set to the source cluster", file.display()));
    }
    let lists = [("topics", &args.topics), ("topics.exclude", &args.exclude), ("groups", &args.groups)];
    for (name, patterns) in lists.into_iter().filter(|(_, patterns)| !patterns.is_empty()) {
        settings.insert(name.to_owned(), patterns.join(","));
    }
    for set in &args.set {
        let (name, value) =
            set.split_once('=').ok_or_else(|| format!("--set expects name=value, not {set:?}"))?;
        settings.insert(name.trim().to_owned(), admin::units::setting(name.trim(), value.trim())?);
    }
    // Set explicitly, so that mirrors created by earlier releases keep their behaviour.
    for name in ["sync.acls", "sync.client.quotas"] {
        settings.entry(name.to_owned()).or_insert_with(|| "true".to_owned());
    }
    if !args.exclude.is_empty() && !args.standby {
        // Keep the default exclusions.
        let default =
            config::mirror().get("topics.exclude").and_then(|d| d.default_value()).map(|v| v.to_string());
        let excluded = settings.entry("topics.exclude".to_owned()).or_default();
        *excluded = default.into_iter().chain([excluded.clone()]).collect::<Vec<_>>().join(",");
    }
    Ok(settings)
}

/// Waits until the broker that manages the mirror's topics has contacted the source, and returns its report.
async fn first_status(client: &Client, wait_limit: WaitLimit, name: &str) -> Result<SourceStatus, String> {
    const USUAL: Duration = Duration::from_secs(30);
    let clock = client.host.clock();
    let deadline = WaitLimit { timeout: wait_limit.timeout.or(Some(USUAL)) }.deadline(clock.now());
    loop {
        let begun = clock.now();
        let statuses = known(client).await?.statuses.remove(name).unwrap_or_default();
        if let Some(status) = statuses.iter().find(|status| !status.failure.is_empty()) {
            return Err(status.failure.to_string());
        }
        if let Some(status) = statuses.into_iter().find(|status| status.is_owner) {
            return Ok(status);
        }
        if !deadline.pause(clock, clock.now() - begun).await {
            return Err("timed out waiting for a broker to contact the source".to_owned());
        }
    }
}

async fn delete(client: &Client, name: &str) -> Result<(), String> {
    // The legacy AlterConfigs request deletes all configs that it does not list.
    let resource = AlterConfigsResource {
        resource_type: configs::MIRROR,
        resource_name: Str::from(name),
        ..Default::default()
    };
    let response = client
        .call(&AlterConfigsRequest {
            resources: vec![resource],
            validate_only: client.is_dry_run,
            ..Default::default()
        })
        .await?;
    response
        .responses
        .iter()
        .try_for_each(|r| check_code(&format!("mirror {name}"), r.error_code, r.error_message.as_ref()))
}

async fn set_paused(client: &Client, name: String, is_paused: bool) -> Result<Output, String> {
    mirrors::set_paused(client, &name, is_paused).await?;
    Ok(Output::single(&[("mirror", name.into()), ("paused", is_paused.into())]))
}

async fn list(client: &Client) -> Result<Output, String> {
    let names = configs::names(client, EntityKind::Mirror).await?;
    let known = known(client).await?;
    let mut output = Output::new(&[
        "mirror",
        "source",
        "state",
        "topics",
        "partitions",
        "behind_seconds",
        "refused_topics",
        "obstacle",
    ]);
    known.silent.iter().for_each(|why| output.failure(why));
    output.remarks.notes.extend(known.offline().filter(|_| !names.is_empty()));
    let status = pair::status(client).await.unwrap_or_default();
    for name in names {
        let mut summary = known.summary(&name, &settings_of(client, &name).await?).in_pair(&name, &status);
        if summary.state == "primary" && summary.obstacle.is_none() {
            summary.obstacle = standby::missing_rejoin(client).await.map(Into::into);
        }
        output.row(vec![
            name.into(),
            summary.source.into(),
            summary.state.into(),
            summary.topics.into(),
            summary.partitions.into(),
            summary.behind_ms.map(|ms| ms / 1000).into(),
            summary.refused_topics.into(),
            summary.obstacle.as_deref().into(),
        ]);
    }
    Ok(output)
}

async fn describe(client: &Client, name: &str) -> Result<Output, String> {
    let settings = settings_of(client, name).await?;
    let before = ends(client, &known(client).await?, name).await;
    client.host.clock().sleep(RATE_OVER).await;
    let known = known(client).await?;
    let after = ends(client, &known, name).await;
    let statuses = known.statuses.get(name).map(Vec::as_slice).unwrap_or_default();
    let failure = statuses.iter().map(|status| status.failure.as_str()).find(|failure| !failure.is_empty());
    let set = |name: &str| settings.get(name).cloned().flatten().map_or(Value::Null, Value::from);
    let (mut records_left, mut records_per_second) = ((!known.is_partial(name)).then_some(0), 0);
    let mut rows = Vec::new();
    for (key, copy) in known.copies.iter().filter(|(_, copy)| *copy.mirror == *name) {
        let end = after.get(key).copied();
        let lag = end.and_then(|end| copy.lag(end));
        if *copy.state != *"returned" {
            records_left = records_left.zip(lag).map(|(sum, lag)| lag.saturating_add(sum));
        }
        records_per_second += end.zip(before.get(key)).map_or(0, |(end, before)| (end - before).max(0));
        rows.push(vec![
            key.0.as_str().into(),
            key.1.into(),
            copy.leader.into(),
            copy.state.as_str().into(),
            end.into(),
            lag.into(),
            (copy.behind_ms >= 0).then_some(copy.behind_ms / 1000).into(),
            Some(copy.obstacle.as_str()).filter(|why| !why.is_empty()).into(),
        ]);
    }
    let eta_seconds = match (records_left, records_per_second) {
        (Some(0), _) => Some(0),
        (None, _) | (_, 0) => None,
        (Some(left), rate) => Some((left - 1) / rate + 1),
    };
    let mut facts = vec![
        ("source", set("bootstrap.servers")),
        ("topics", set("topics")),
        ("paused", (set("paused") == *"true").into()),
        ("failure", failure.into()),
        ("records_left", records_left.into()),
        ("records_per_second", records_per_second.into()),
        ("eta_seconds", eta_seconds.into()),
    ];
    if let Some(pair) = pair::of_mirror(client, name).await? {
        let loss_ms = known.possible_loss_ms(name).filter(|_| pair.phase.copies());
        facts.extend([
            ("role", pair.phase.name().into()),
            ("promotion", pair.promotion.into()),
            ("possible_loss_seconds", loss_ms.map(|ms| ms as f64 / 1e3).into()),
        ]);
    }
    let columns = ["topic", "partition", "leader", "state", "end", "lag", "behind_seconds", "obstacle"];
    let mut output = Output::about("partitions", facts, &columns);
    known.silent.iter().for_each(|why| output.failure(why));
    output.remarks.notes.extend(known.offline());
    rows.into_iter().for_each(|row| output.row(row));
    left_out(statuses).into_iter().for_each(|note| output.note(note));
    Ok(output)
}

/// Connects to the source cluster configured in `file` and checks that a broker responds.
async fn connect_source(client: &Client, file: &Path) -> Result<Client, String> {
    let source = Client::new(client.host.clone(), &client_config::of_file(file)?, false);
    match source.cluster.refresh(Some(&[])).await {
        Ok(_) if is_same_cluster(client, &source).await? => {
            Err(format!("bootstrap.servers in {} names this cluster, not its source", file.display()))
        }
        Ok(_) => Ok(source),
        Err(ClusterError::Call(CallError::Connect { peer, reason, .. })) => Err(format!(
            "cannot connect to the source at {peer} ({reason}): check that the broker is running and that bootstrap.servers in {} is correct",
            file.display()
        )),
        Err(error) => Err(format!("the source in {}: {}", file.display(), to_message(error))),
    }
}

/// The id is no proof, because a new cluster may have been given that of its source. Only a standby has the topic ids of
/// another cluster, and it never has its cluster id. The addresses differ between listeners.
async fn is_same_cluster(client: &Client, source: &Client) -> Result<bool, String> {
    client.metadata(Some(&[])).await?;
    let (here, there) = (client.cluster.view(), source.cluster.view());
    if here.cluster_id != there.cluster_id {
        return Ok(false);
    }
    let (own_topics, other_topics) = (client.topic_names().await?, source.topic_names().await?);
    Ok(own_topics.keys().any(|id| other_topics.contains_key(id))
        || here.brokers.iter().any(|(id, address)| there.brokers.get(id) == Some(address)))
}

async fn cut_over(client: &Client, wait_limit: WaitLimit, args: MirrorCutoverArgs) -> Result<Output, String> {
    let MirrorCutoverArgs {
        name, from, topics, deny_writes, still, without_groups, accept_differences, ..
    } = args;
    let source = match from {
        Some(file) => Some(connect_source(client, &file).await?),
        None => None,
    };
    let still_seconds = still.map(|time| time.as_secs_f64().ceil() as u64);
    let options = cutover::Options {
        name,
        source,
        topics,
        deny_writes,
        still_seconds,
        without_groups,
        accepts_differences: accept_differences,
    };
    let outcome = cutover::run(client, wait_limit, options).await?;
    let facts = vec![("producers_waited_ms", outcome.waited_ms.into())];
    let mut output = Output::about("topics", facts, &["topic", "partitions", "records"]);
    for topic in &outcome.topics {
        let of_topic = outcome.ends.iter().filter(|((name, _), _)| name == topic);
        let (count, sum) = of_topic.fold((0, 0), |(count, sum), (_, end)| (count + 1, sum + end));
        output.row(vec![topic.as_str().into(), count.into(), sum.into()]);
    }
    output.remarks.notes = outcome.notes;
    Ok(output)
}
