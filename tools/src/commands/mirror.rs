//! `weir mirror`: plan, create, list, describe, pause, resume, delete, access, cut over, roll back, verify.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin::client::{Client, in_words, told};
use admin::offsets::LATEST;
use admin::patience::{Deadline, Patience};
use metadata::Mirror;
use protocol::messages::alter_configs_request::AlterConfigsResource;
use protocol::messages::describe_log_dirs_response::MirrorLook;
use protocol::messages::{
    AlterConfigsRequest, DescribeLogDirsRequest, IncrementalAlterConfigsRequest,
    incremental_alter_configs_request,
};
use protocol::{Str, config};
use serde_json::Value;
use wire::client::NamedPartition;

use crate::cli::{EntityKind, MirrorCommand, MirrorCreateArgs};
use crate::client_config;
use crate::commands::config as configs;
use crate::mirror_maker;
use crate::output::Output;

mod aborting_producer;
mod access;
mod carry;
mod cutover;
mod fence;
mod keys;
mod lost_markers;
mod plan;
mod progress_file;
mod rollback;
mod source;
mod transactions;
mod verify;

const TOPIC: i8 = 2;
/// Kafka's `AlterConfigOp.OpType`.
const SET: i8 = 0;
const DELETE: i8 = 1;
/// The interval between the two samples that give the copy rate.
const RATE_OVER: Duration = Duration::from_secs(1);

/// Runs the command and returns its output.
pub async fn run(client: Client, patience: Patience, command: MirrorCommand) -> Result<Output, String> {
    match command {
        MirrorCommand::Plan(args) => plan::run(&client, args).await,
        MirrorCommand::Access(args) => access::run(&client, args).await,
        MirrorCommand::Create(args) => create(&client, patience, args).await,
        MirrorCommand::List => list(&client).await,
        MirrorCommand::Describe { name } => describe(&client, &name).await,
        MirrorCommand::Pause { name } => set_paused(&client, name, true).await,
        MirrorCommand::Resume { name } => set_paused(&client, name, false).await,
        MirrorCommand::Delete { name } => {
            settings_of(&client, &name).await?;
            delete(&client, &name).await?;
            let mut output = Output::new(&["mirror", "deleted"]);
            output.row(vec![name.into(), true.into()]);
            Ok(output)
        }
        MirrorCommand::Cutover(args) => cutover::run(&client, patience, args).await,
        MirrorCommand::Run(args) => {
            crate::server::log_to_stderr();
            mirror_maker::run(&client.host, &args.file, &args.clusters, args.metrics.as_deref()).await?;
            Ok(Output::new(&[]))
        }
        MirrorCommand::Rollback(args) => rollback::run(&client, patience, args).await,
        MirrorCommand::Verify(args) => verify::run(&client, patience, args).await,
    }
}

/// A mirrored partition, as reported by its leader.
struct Copied {
    leader: i32,
    mirror: Str,
    state: Str,
    obstacle: Str,
    source_end: i64,
    behind_ms: i64,
}

/// End offsets by partition.
type Ends = BTreeMap<NamedPartition, i64>;

/// The mirror state reported by all brokers.
#[derive(Default)]
struct Known {
    copies: BTreeMap<NamedPartition, Copied>,
    /// The brokers' reports by mirror name.
    looks: BTreeMap<Str, Vec<MirrorLook>>,
    /// Errors of live brokers that did not respond. The partitions that they lead are missing from `copies`.
    silent: Vec<String>,
}

impl Known {
    /// The mirrored partitions, limited to `topics` if any are given.
    fn partitions(&self, mirror: &str, topics: &[String]) -> Result<Vec<NamedPartition>, String> {
        let is_asked = |topic: &Str| topics.is_empty() || topics.iter().any(|asked| **asked == **topic);
        let asked =
            self.copies.iter().filter(|((topic, _), copy)| *copy.mirror == *mirror && is_asked(topic));
        let (found, returned): (Vec<_>, Vec<_>) = asked.partition(|(_, copy)| *copy.state != *"returned");
        if let Some(((topic, _), _)) = returned.first().filter(|_| !topics.is_empty() || found.is_empty()) {
            return Err(format!(
                "topic {topic} was rolled back: delete it in this cluster to mirror it again"
            ));
        }
        let found: Vec<NamedPartition> = found.into_iter().map(|(key, _)| key.clone()).collect();
        let lacking = topics.iter().find(|topic| !found.iter().any(|(name, _)| **name == ***topic));
        match lacking {
            Some(topic) => Err(format!("mirror {mirror} has no copy of topic {topic}")),
            None if found.is_empty() => Err(format!(
                "mirror {mirror} has no mirrored topics: none was created yet, or all were cut over; see `weir mirror list`"
            )),
            None => Ok(found),
        }
    }
}

/// Like `known`, but retries until every live broker has responded.
async fn all_known(client: &Client, deadline: &Deadline) -> Result<Known, String> {
    let clock = client.host.clock();
    loop {
        let begun = clock.now();
        let known = known(client).await?;
        let Some(why) = known.silent.first() else { return Ok(known) };
        if !deadline.pause(clock, clock.now() - begun).await {
            return Err(why.clone());
        }
    }
}

async fn known(client: &Client) -> Result<Known, String> {
    let brokers: Vec<i32> = client.metadata(None).await?.brokers.iter().map(|b| b.node_id).collect();
    let mut known = Known::default();
    for leader in brokers {
        let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
        let answer = match client.call_broker(leader, &request).await {
            Ok(answer) => answer,
            Err(why) => {
                known.silent.push(why);
                continue;
            }
        };
        told(&format!("cannot describe the log directories of broker {leader}"), answer.error_code, None)?;
        for look in answer.mirrors {
            known.looks.entry(look.name.detached()).or_default().push(look);
        }
        for topic in answer.results.iter().flat_map(|dir| &dir.topics) {
            for p in topic.partitions.iter().filter(|p| !p.mirror.is_empty()) {
                let copied = Copied {
                    leader,
                    mirror: p.mirror.detached(),
                    state: p.mirror_state.detached(),
                    obstacle: p.mirror_obstacle.detached(),
                    source_end: p.source_end_offset,
                    behind_ms: p.mirror_behind_ms,
                };
                known.copies.insert((topic.name.detached(), p.partition_index), copied);
            }
        }
    }
    Ok(known)
}

/// The configs set for a mirror. Secrets are None.
async fn settings_of(client: &Client, name: &str) -> Result<BTreeMap<String, Option<String>>, String> {
    let set = configs::set_values(client, EntityKind::Mirror, name).await?;
    if set.is_empty() {
        return Err(format!("there is no mirror {name}; see `weir mirror list`"));
    }
    Ok(set)
}

async fn create(client: &Client, patience: Patience, args: MirrorCreateArgs) -> Result<Output, String> {
    let of_file = || args.from.file_stem().map(|stem| stem.to_string_lossy().into_owned());
    let name = args.name.clone().or_else(of_file).unwrap_or_default();
    if !configs::set_values(client, EntityKind::Mirror, &name).await?.is_empty() {
        return Err(format!(
            "mirror {name} already exists; change it with `weir config set mirror {name} topics=...`"
        ));
    }
    let changes = settings(&args)?;
    let changes: Vec<(&str, Option<&str>)> =
        changes.iter().map(|(name, value)| (name.as_str(), Some(value.as_str()))).collect();
    configs::change(client, EntityKind::Mirror, &name, &changes).await?;
    match first_look(client, patience, &name).await {
        Ok(look) => {
            let mut output = list(client).await?;
            left_out(&[look]).into_iter().for_each(|note| output.note(note));
            Ok(output)
        }
        Err(why) => {
            delete(client, &name).await?;
            Err(format!("mirror {name} was not created: {why}"))
        }
    }
}

/// Builds the mirror's settings from the client properties file and the command line.
fn settings(args: &MirrorCreateArgs) -> Result<BTreeMap<String, String>, String> {
    let mut settings = client_config::portable_settings(&args.from)?;
    // Ignore other settings, because producers and consumers may share the file.
    settings.retain(|name, value| config::mirror().get(name).is_some() && !value.is_empty());
    if !settings.contains_key("bootstrap.servers") {
        return Err(format!("{}: bootstrap.servers must be set to the source cluster", args.from.display()));
    }
    let lists = [("topics", &args.topics), ("topics.exclude", &args.exclude), ("groups", &args.groups)];
    for (name, patterns) in lists.into_iter().filter(|(_, patterns)| !patterns.is_empty()) {
        settings.insert(name.to_owned(), patterns.join(","));
    }
    for set in &args.set {
        let (name, value) =
            set.split_once('=').ok_or_else(|| format!("--set expects name=value, not {set:?}"))?;
        settings.insert(name.trim().to_owned(), value.trim().to_owned());
    }
    // Set explicitly, so that mirrors created by earlier releases keep their behaviour.
    for name in ["sync.acls", "sync.client.quotas"] {
        settings.entry(name.to_owned()).or_insert_with(|| "true".to_owned());
    }
    if !args.exclude.is_empty() {
        // Keep the default exclusions.
        let default =
            config::mirror().get("topics.exclude").and_then(|d| d.default_value()).map(|v| v.to_string());
        let excluded = settings.entry("topics.exclude".to_owned()).or_default();
        *excluded = default.into_iter().chain([excluded.clone()]).collect::<Vec<_>>().join(",");
    }
    Ok(settings)
}

/// Notes about everything that is not copied.
fn left_out(looks: &[MirrorLook]) -> Vec<String> {
    let refused = looks.iter().flat_map(|look| &look.refused);
    let refused = refused.map(|refused| format!("topic {} is not copied: {}", refused.topic, refused.reason));
    let obstacles = looks.iter().map(|look| look.access_obstacle.as_str()).filter(|why| !why.is_empty());
    refused.chain(obstacles.map(str::to_owned)).collect()
}

/// Waits until the broker that manages the mirror's topics has contacted the source, and returns its report.
async fn first_look(client: &Client, patience: Patience, name: &str) -> Result<MirrorLook, String> {
    const USUAL: Duration = Duration::from_secs(30);
    let clock = client.host.clock();
    let deadline = Patience { asked: patience.asked.or(Some(USUAL)) }.deadline(clock.now());
    loop {
        let begun = clock.now();
        let looks = known(client).await?.looks.remove(name).unwrap_or_default();
        if let Some(look) = looks.iter().find(|look| !look.failure.is_empty()) {
            return Err(look.failure.to_string());
        }
        if let Some(look) = looks.into_iter().find(|look| look.is_keeper) {
            return Ok(look);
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
    let answer =
        client.call(&AlterConfigsRequest { resources: vec![resource], ..Default::default() }).await?;
    answer
        .responses
        .iter()
        .try_for_each(|r| told(&format!("mirror {name}"), r.error_code, r.error_message.as_ref()))
}

async fn set_paused(client: &Client, name: String, is_paused: bool) -> Result<Output, String> {
    settings_of(client, &name).await?;
    let value = if is_paused { "true" } else { "false" };
    configs::change(client, EntityKind::Mirror, &name, &[("paused", Some(value))]).await?;
    let mut output = Output::new(&["mirror", "paused"]);
    output.row(vec![name.into(), is_paused.into()]);
    Ok(output)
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
    for name in names {
        let settings = settings_of(client, &name).await?;
        let copies: Vec<_> = known.copies.iter().filter(|(_, copy)| *copy.mirror == *name).collect();
        let topics: BTreeSet<&Str> = copies.iter().map(|((topic, _), _)| topic).collect();
        let looks = known.looks.get(name.as_str()).map(Vec::as_slice).unwrap_or_default();
        let failure = looks.iter().map(|look| &look.failure).find(|failure| !failure.is_empty());
        let stopped = copies.iter().find(|(_, copy)| *copy.state == *"diverged");
        let is_returned = !copies.is_empty() && copies.iter().all(|(_, copy)| *copy.state == *"returned");
        let is_paused = settings.get("paused").is_some_and(|value| value.as_deref() == Some("true"));
        let state = match (is_paused, failure, stopped) {
            (true, ..) => "paused",
            (_, Some(_), _) => "unreachable",
            (_, _, Some(_)) => "diverged",
            _ if is_returned => "returned",
            _ => "copying",
        };
        let obstacle = failure.or(stopped.map(|(_, copy)| &copy.obstacle));
        output.row(vec![
            name.as_str().into(),
            settings.get("bootstrap.servers").cloned().flatten().into(),
            state.into(),
            topics.len().into(),
            copies.len().into(),
            copies.iter().map(|(_, copy)| copy.behind_ms.max(0) / 1000).max().into(),
            looks.iter().map(|look| look.refused.len()).sum::<usize>().into(),
            obstacle.map(|why| why.as_str()).into(),
        ]);
    }
    Ok(output)
}

/// The local end offsets of a mirror's partitions.
async fn ends(client: &Client, known: &Known, name: &str) -> BTreeMap<NamedPartition, i64> {
    let own = known.copies.iter().filter(|(_, copy)| *copy.mirror == *name).map(|(key, _)| key.clone());
    let ends = client.cluster.offsets_for(own, LATEST).await;
    ends.into_iter().filter_map(|(key, end)| Some((key, end.ok()?))).collect()
}

async fn describe(client: &Client, name: &str) -> Result<Output, String> {
    let settings = settings_of(client, name).await?;
    let before = ends(client, &known(client).await?, name).await;
    client.host.clock().sleep(RATE_OVER).await;
    let known = known(client).await?;
    let after = ends(client, &known, name).await;
    let looks = known.looks.get(name).map(Vec::as_slice).unwrap_or_default();
    let failure = looks.iter().map(|look| look.failure.as_str()).find(|failure| !failure.is_empty());
    let set = |name: &str| settings.get(name).cloned().flatten().map_or(Value::Null, Value::from);
    let (mut records_left, mut records_per_second) = (0, 0);
    let mut rows = Vec::new();
    for (key, copy) in known.copies.iter().filter(|(_, copy)| *copy.mirror == *name) {
        let end = after.get(key).copied();
        let lag = end.filter(|_| copy.source_end >= 0).map(|end| (copy.source_end - end).max(0));
        records_left += lag.unwrap_or(0);
        records_per_second += end.zip(before.get(key)).map_or(0, |(end, before)| (end - before).max(0));
        rows.push(vec![
            key.0.as_str().into(),
            key.1.into(),
            copy.leader.into(),
            copy.state.as_str().into(),
            end.into(),
            lag.into(),
            (copy.behind_ms.max(0) / 1000).into(),
            Some(copy.obstacle.as_str()).filter(|why| !why.is_empty()).into(),
        ]);
    }
    let eta_seconds = match (records_left, records_per_second) {
        (0, _) => Some(0),
        (_, 0) => None,
        (left, rate) => Some((left + rate - 1) / rate),
    };
    let facts = vec![
        ("source", set("bootstrap.servers")),
        ("topics", set("topics")),
        ("paused", (set("paused") == *"true").into()),
        ("failure", failure.into()),
        ("records_left", records_left.into()),
        ("records_per_second", records_per_second.into()),
        ("eta_seconds", eta_seconds.into()),
    ];
    let columns = ["topic", "partition", "leader", "state", "end", "lag", "behind_seconds", "obstacle"];
    let mut output = Output::about("partitions", facts, &columns);
    known.silent.iter().for_each(|why| output.failure(why));
    rows.into_iter().for_each(|row| output.row(row));
    left_out(looks).into_iter().for_each(|note| output.note(note));
    Ok(output)
}

async fn offsets(client: &Client, partitions: &[NamedPartition]) -> Result<Ends, String> {
    let found = client.cluster.offsets_for(partitions.iter().cloned(), LATEST).await;
    found.into_iter().map(|(key, end)| Ok((key, end.map_err(in_words)?))).collect()
}

/// The mirror, without its secrets.
async fn mirror(client: &Client, name: &str) -> Result<Mirror, String> {
    let settings = settings_of(client, name).await?;
    let told =
        settings.iter().filter_map(|(name, value)| Some((Str::from(name.as_str()), value.as_deref()?)));
    let values = told.filter(|(name, _)| config::mirror().get(name).is_some());
    let values = values.map(|(name, value)| (name, Str::from(value))).collect();
    Mirror::parse(name, &values).map_err(|error| error.to_string())
}

/// Changes configs of all topics in one step.
async fn set_topics(
    client: &Client,
    topics: &BTreeSet<Str>,
    configs: &[(&'static str, Option<&str>)],
) -> Result<(), String> {
    let request = topic_changes(topics, configs);
    // The request is idempotent, so it can be retried.
    let answer = client.cluster.call_any(&request, true).await.map_err(in_words)?;
    answer.responses.iter().try_for_each(|answer| {
        told(&format!("topic {}", answer.resource_name), answer.error_code, answer.error_message.as_ref())
    })
}

fn topic_changes(
    topics: &BTreeSet<Str>,
    configs: &[(&'static str, Option<&str>)],
) -> IncrementalAlterConfigsRequest {
    let config =
        |(name, value): &(&'static str, Option<&str>)| incremental_alter_configs_request::AlterableConfig {
            name: Str::from_static(name),
            config_operation: if value.is_some() { SET } else { DELETE },
            value: value.map(Str::from),
            ..Default::default()
        };
    let resource = |topic: &Str| incremental_alter_configs_request::AlterConfigsResource {
        resource_type: TOPIC,
        resource_name: topic.clone(),
        configs: configs.iter().map(config).collect(),
        ..Default::default()
    };
    let resources = topics.iter().map(resource).collect();
    IncrementalAlterConfigsRequest { resources, ..Default::default() }
}
