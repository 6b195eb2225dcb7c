//! `weir storage logs` and `weir storage rebuild-metadata`: find the topics on the disks after the metadata was lost.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use admin::words::name_some;
use host::{Fs, Host};
use node::Plan;
use node::recovery::{DiskLog, FoundTopic, Rebuild, StoppedNode};
use protocol::{ClusterId, Uuid};
use serde_json::Value;

use crate::cli::RebuildArgs;
use crate::output::Output;
use crate::server::read_plan;

const LOST: &str = "The logs do not contain the settings of topics and brokers, users, ACLs, quotas, mirrors, deliveries, \
    streams and access keys: these are lost. Topics keep their records without a limit until you set their retention. \
    A partition that has no log on the listed brokers starts empty, or is missing if it was the last of its topic.";

pub(super) async fn logs(host: &Host, plan: &Plan) -> Result<Output, String> {
    let node = StoppedNode::open(host, plan).await?;
    let cluster_id = node.cluster_id.as_ref().map(ToString::to_string);
    let columns = [
        "topic",
        "partition",
        "topic_id",
        "start_offset",
        "end_offset",
        "size_bytes",
        "stray",
        "last_epoch",
        "compacted",
        "tiered",
        "path",
    ];
    let facts = vec![("cluster_id", cluster_id.into()), ("node_id", plan.node_id().into())];
    let mut output = Output::about("logs", facts, &columns).only_in_json(4);
    for log in &node.logs {
        output.row(vec![
            log.topic.as_str().into(),
            log.partition.into(),
            log.topic_id.map(|id| id.to_string()).into(),
            log.start_offset.into(),
            log.end_offset.into(),
            log.size_bytes.into(),
            log.is_stray.into(),
            log.last_epoch.into(),
            log.is_compacted.into(),
            log.is_tiered.into(),
            log.path.to_string_lossy().into(),
        ]);
    }
    Ok(output)
}

/// The JSON output of `weir storage logs`.
struct Listing {
    cluster_id: Option<ClusterId>,
    node_id: i32,
    logs: Vec<DiskLog>,
}

impl Listing {
    fn parse(bytes: &[u8]) -> Option<Listing> {
        let listing: Value = serde_json::from_slice(bytes).ok()?;
        let int = |value: &Value| i32::try_from(value.as_i64()?).ok();
        let node_id = int(&listing["node_id"]).filter(|id| *id >= 0)?;
        let log = |log: &Value| {
            Some(DiskLog {
                broker: node_id,
                path: PathBuf::from(log["path"].as_str()?),
                topic: log["topic"].as_str()?.to_owned(),
                partition: int(&log["partition"])?,
                topic_id: log["topic_id"].as_str().map(str::parse).transpose().ok()?,
                start_offset: log["start_offset"].as_i64()?,
                end_offset: log["end_offset"].as_i64()?,
                last_epoch: int(&log["last_epoch"])?,
                size_bytes: log["size_bytes"].as_u64().filter(|bytes| *bytes < 1 << 50)?,
                is_stray: log["stray"].as_bool()?,
                is_compacted: log["compacted"].as_bool()?,
                is_tiered: log["tiered"].as_bool()?,
            })
        };
        let logs = listing["logs"].as_array()?.iter().map(log).collect::<Option<_>>()?;
        Some(Listing { cluster_id: listing["cluster_id"].as_str().map(ClusterId::from), node_id, logs })
    }

    async fn read(host: &Host, file: &Path) -> Result<Listing, String> {
        let path = file.to_owned();
        let read = host.disk(Path::new(".")).run_slow(move |fs: &Fs| fs.read_to_end(&path)).await;
        let bytes = read.map_err(|gone| gone.to_string())?;
        let bytes = bytes.map_err(|error| format!("cannot read {}: {error}", file.display()))?;
        Listing::parse(&bytes)
            .ok_or_else(|| format!("{} is not the output of `weir storage logs -o json`", file.display()))
    }
}

/// The logs of all brokers, and the id of their cluster.
async fn all_logs(
    host: &Host,
    node: &StoppedNode<'_>,
    own_id: i32,
    files: &[PathBuf],
) -> Result<(Vec<DiskLog>, ClusterId), String> {
    let (mut logs, mut cluster_id, mut nodes) = (Vec::new(), node.cluster_id.clone(), BTreeSet::new());
    for file in files {
        let listing = Listing::read(host, file).await?;
        if !nodes.insert(listing.node_id) {
            return Err(format!("two files of --logs describe node {}", listing.node_id));
        }
        if let Some(found) = listing.cluster_id {
            let expected = cluster_id.get_or_insert_with(|| found.clone());
            if *expected != found {
                return Err(format!(
                    "{} describes cluster {found}, but this is cluster {expected}",
                    file.display()
                ));
            }
        }
        logs.extend(listing.logs);
    }
    if files.is_empty() {
        logs.clone_from(&node.logs);
    } else if !nodes.contains(&own_id) && !node.logs.is_empty() {
        return Err(format!(
            "no file of --logs describes this node, {own_id}; all nodes need the same files"
        ));
    }
    if logs.is_empty() {
        return Err(
            "found no logs; check log.dirs, and pass those of the other brokers with --logs".to_owned()
        );
    }
    Ok((logs, cluster_id.ok_or("the cluster id is unknown; run `weir storage format` first")?))
}

pub(super) async fn run(host: &Host, args: RebuildArgs) -> Result<Output, String> {
    let plan = read_plan(&args.server)?;
    if args.logs.is_empty() && plan.has_other_controllers() {
        return Err(
            "this node is part of a larger cluster; pass the output of `weir storage logs -o json` of \
                    every broker with --logs"
                .to_owned(),
        );
    }
    let node = StoppedNode::open(host, &plan).await?;
    let (logs, cluster_id) = all_logs(host, &node, plan.node_id(), &args.logs).await?;
    let topic_id =
        |text: &String| text.parse::<Uuid>().map_err(|error| format!("--topic-id {text}: {error}"));
    let options = Rebuild {
        logs,
        cluster_id,
        controller: args.controller.unwrap_or(plan.node_id()),
        topic_ids: args.topic_id.iter().map(topic_id).collect::<Result<_, _>>()?,
        scram_users: args.add_scram,
        replace: args.replace,
        execute: args.execute && !args.server.check,
    };
    let rebuilt = node.rebuild(&options).await?;
    let mut output = table(&rebuilt.topics);
    let used: BTreeSet<_> =
        rebuilt.topics.iter().flat_map(FoundTopic::logs).map(|log| (log.broker, &log.path)).collect();
    let unused =
        options.logs.iter().filter(|log| log.size_bytes > 0 && !used.contains(&(log.broker, &log.path)));
    let unused: Vec<String> =
        unused.map(|log| format!("{} on broker {}", log.path.display(), log.broker)).collect();
    if !unused.is_empty() {
        let named = name_some(unused.into_iter());
        output.note(format!("These logs are not used, and stay on the disks as stray logs: {named}. --topic-id selects between topics with one name."));
    }
    output.note(LOST);
    if let Some(path) = &rebuilt.former_store {
        output.note(format!("The former metadata is in {}.", path.display()));
    }
    output.note(match (&rebuilt.obstacle, args.execute && !args.server.check) {
        (None, true) if args.logs.is_empty() => "Start the node.",
        (None, true) => "Start the nodes when this command has run on all of them.",
        (None, false) => "Nothing was changed. Add --execute to rebuild the metadata.",
        (Some(_), _) => "Nothing was changed.",
    });
    rebuilt.obstacle.into_iter().for_each(|why| output.failure(why));
    Ok(output)
}

fn table(topics: &[FoundTopic]) -> Output {
    let columns = [
        "topic",
        "topic_id",
        "partitions",
        "without_log",
        "replicas",
        "offsets",
        "size_bytes",
        "from_strays",
        "was_compacted",
        "tiered",
    ];
    let mut output = Output::new(&columns);
    for topic in topics {
        let best = || topic.partitions.iter().filter_map(|logs| logs.first());
        let offsets =
            best().map(|log| log.end_offset.saturating_sub(log.start_offset)).fold(0, i64::saturating_add);
        output.row(vec![
            topic.name.as_str().into(),
            topic.id.map(|id| id.to_string()).into(),
            topic.partitions.len().into(),
            (topic.partitions.len() - best().count()).into(),
            topic.partitions.iter().map(Vec::len).filter(|count| *count > 0).min().into(),
            offsets.into(),
            best().map(|log| log.size_bytes).fold(0, u64::saturating_add).into(),
            topic.logs().any(|log| log.is_stray).into(),
            topic.was_compacted().into(),
            topic.is_tiered().into(),
        ]);
    }
    output
}
