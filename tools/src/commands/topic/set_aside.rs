//! `weir topic set-aside`: lists the records that the bucket keeps although they are not part of a topic, and discards
//! those that were set aside.

use admin::client::Client;
use admin::wait_limit::WaitLimit;
use bucket::Condition;
use futures_util::{StreamExt, stream};
use protocol::calendar::in_utc;
use protocol::ids::PartitionId;
use protocol::{InternalTopic, Uuid};
use serde_json::Value;
use tiered::backup::{BackupKeys, delete_dir};
use tiered::{DiscardRequest, Document, Manifest, RemoteError, RemoteSegment, SetAside};

use crate::cli::BucketArgs;
use crate::commands::restore::Destination;
use crate::output::Output;

const COLUMNS: &[&str] =
    &["topic", "partition", "kind", "number", "start_offset", "end_offset", "bytes", "since"];
const READS_MAX: usize = 16;

pub(super) async fn run(
    client: &Client,
    wait_limit: WaitLimit,
    name: Option<&str>,
    discards: bool,
    args: &BucketArgs,
) -> Result<Output, String> {
    let destination = Destination::open(client, wait_limit, args).await?;
    if let Some(name) = name.filter(|name| !destination.topics.contains_key(*name)) {
        return Err(format!("topic {name} does not exist; `weir topic restore --list` shows deleted topics"));
    }
    let Destination { bucket, layout, .. } = &destination;
    let dirs = bucket.list_dirs(&layout.topics_dir()).await.map_err(|error| error.to_string())?;
    let stored: Vec<Uuid> = dirs.iter().filter_map(|dir| dir.parse().ok()).collect();
    if stored.is_empty() {
        return Err(format!("{} has no topic of this cluster: check --from", bucket.location()));
    }
    let mut places = Vec::new();
    let mut reads = Vec::new();
    for (topic, (topic_id, count)) in &destination.topics {
        if name.is_none_or(|name| name == topic)
            && (stored.contains(topic_id) || InternalTopic::of(topic) == Some(InternalTopic::ConsumerOffsets))
        {
            for partition in 0..*count {
                places.push((topic.as_str(), partition));
                reads.push(visit(
                    &destination,
                    topic,
                    PartitionId { topic_id: *topic_id, partition },
                    discards,
                ));
            }
        }
    }
    let results: Vec<_> = stream::iter(reads).buffered(READS_MAX).collect().await;
    let mut output = Output::new(COLUMNS);
    for ((topic, partition), result) in places.into_iter().zip(results) {
        match result {
            Ok(rows) => {
                for cells in rows {
                    output.row([vec![topic.into(), partition.into()], cells].concat());
                }
            }
            Err(error) => output.failure(format!("{topic}-{partition}: {error}")),
        }
    }
    if discards && !client.is_dry_run && !output.is_empty() {
        output.note("the leaders delete these records from the bucket in their next round");
    }
    Ok(output)
}

/// The cells after the topic and the partition. With `discards`, it asks the leader to delete what the manifest has set
/// aside. No leader writes the generations of a compacted log's backup that were set aside, so it deletes them itself.
async fn visit(
    destination: &Destination,
    topic: &str,
    id: PartitionId,
    discards: bool,
) -> Result<Vec<Vec<Value>>, RemoteError> {
    let Destination { bucket, layout, .. } = &destination;
    let keys = layout.partition(id);
    let manifest = Manifest::read(bucket, &keys.manifest()).await?.unwrap_or_default().0;
    let mut runs = manifest.set_aside();
    let deletes = discards && !destination.client.is_dry_run;
    if deletes && !runs.is_empty() {
        let since_ms = runs.iter().map(|run| run.since_ms).collect();
        DiscardRequest { since_ms }.write(bucket, &keys.discard_request(), Condition::Always).await?;
    }
    let generations = match InternalTopic::of(topic) {
        Some(_) => BackupKeys::new(layout, &id.topic_id.to_string()).generations(id.partition),
        None => layout.generations(id),
    };
    for generation in generations.list(bucket).await?.into_iter().filter(|one| one.is_set_aside()) {
        let since_ms = generation.validity().unwrap_or_default().complete_ms;
        runs.extend(generation.intact().map(|manifest| SetAside { since_ms, manifest: manifest.live() }));
        if deletes {
            delete_dir(bucket, &generation.keys.dir).await?;
        }
    }
    Ok(rows(&runs, if discards { &[] } else { &manifest.expired }))
}

fn rows(set_aside: &[SetAside], expired: &[(RemoteSegment, i64)]) -> Vec<Vec<Value>> {
    let row = |kind: &str,
               number: Option<usize>,
               (start, end): (i64, i64),
               bytes: u64,
               since_ms: i64|
     -> Vec<Value> {
        vec![kind.into(), number.into(), start.into(), end.into(), bytes.into(), in_utc(since_ms).into()]
    };
    let mut rows = Vec::new();
    for (number, run) in (1..).zip(set_aside) {
        let offsets = (run.manifest.start(), run.manifest.end());
        rows.push(row("set-aside", Some(number), offsets, run.manifest.size_bytes(), run.since_ms));
    }
    let ends = expired.first().zip(expired.last());
    if let Some(((first, since_ms), (last, _))) = ends {
        let bytes = expired.iter().map(|(segment, _)| segment.size_bytes).sum();
        rows.push(row("expired", None, (first.base_offset, last.end_offset), bytes, *since_ms));
    }
    rows
}
