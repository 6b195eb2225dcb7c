//! Restores topics: creates them, copies their objects, and waits until their partitions serve.
//!
//! `weir.remote.restored.from` makes the leaders wait for the copy, and lets a later command resume it. It is deleted
//! at the end, because partitions that are added later must not wait. The receipts in the bucket then identify the
//! source.

use std::sync::Mutex;

use admin::configs::{self, EntityKind};
use admin::offsets::{self, LATEST};
use admin::topics;
use admin::words::bytes_in_words;
use futures_util::{StreamExt, TryStreamExt, stream};
use protocol::{Str, Uuid};
use tiered::TopicEntry;
use tiered::backup::{Settings, is_tiered};
use tiered::restore::{self, Receipt, TopicDir};
use wire::client::NamedPartition;

use super::{Destination, in_words, is_restored};
use crate::progress::Progress;

pub(super) const RESTORED_FROM: &str = "weir.remote.restored.from";
const TOPICS_AT_ONCE: usize = 4;
const PARTITIONS_AT_ONCE: usize = 8;

/// A topic to restore.
pub(super) struct Wanted {
    pub(super) name: String,
    pub(super) source: TopicDir,
    pub(super) partitions: i32,
    pub(super) replication_factor: i16,
    pub(super) configs: Settings,
}

/// A topic after its restore.
pub(super) struct Restored {
    /// None in a dry run.
    pub(super) id: Option<Uuid>,
    /// By partition. Those of a topic that is not tiered are empty.
    pub(super) receipts: Vec<Receipt>,
}

/// Counts the bytes of all copies.
struct Meter(Mutex<(Progress, u64)>, u64);

impl Meter {
    fn add(&self, bytes: u64) {
        let (progress, done) = &mut *self.0.lock().expect("no code that holds this lock panics");
        *done += bytes;
        progress.set(*done / 1_000_000, self.1.div_ceil(1_000_000), bytes_in_words(*done));
    }
}

impl Wanted {
    pub(super) fn is_tiered(&self) -> bool {
        is_tiered(&self.configs)
    }

    pub(super) fn replicas_in(&self, destination: &Destination) -> i16 {
        self.replication_factor.min(i16::try_from(destination.brokers).unwrap_or(i16::MAX))
    }

    fn named_partitions(&self, count: i32) -> Vec<NamedPartition> {
        let name = Str::from(self.name.as_str());
        (0..count).map(|partition| (name.clone(), partition)).collect()
    }

    pub(super) fn exists(&self) -> String {
        format!("topic {} exists and was not changed, because a restore never overwrites a topic", self.name)
    }

    fn failed(&self, error: tiered::RemoteError) -> String {
        format!("topic {} was not restored completely; run the command again to resume: {error}", self.name)
    }
}

/// What a restore would bring back. It changes nothing.
pub(super) async fn preview(destination: &Destination, wanted: &[Wanted]) -> Vec<Result<Restored, String>> {
    let previews: Vec<_> = wanted.iter().map(|topic| preview_topic(destination, topic)).collect();
    stream::iter(previews).buffered(TOPICS_AT_ONCE).collect().await
}

async fn preview_topic(destination: &Destination, topic: &Wanted) -> Result<Restored, String> {
    let read = |partition| async move {
        match topic.is_tiered() {
            true => restore::preview(&destination.bucket, &topic.source, partition).await,
            false => Ok(Receipt::default()),
        }
    };
    let receipts =
        stream::iter(0..topic.partitions).map(read).buffered(PARTITIONS_AT_ONCE).try_collect().await;
    let receipts = receipts.map_err(|error| format!("topic {} cannot be restored: {error}", topic.name))?;
    Ok(Restored { id: None, receipts })
}

/// Restores the topics. Each has its own result.
pub(super) async fn run(destination: &Destination, wanted: &[Wanted]) -> Vec<Result<Restored, String>> {
    let previews = preview(destination, wanted).await;
    let receipts = previews.iter().flatten().flat_map(|topic| &topic.receipts);
    let progress = Progress::new(destination.client.host.clock(), "copying (MB)", Some(0));
    let meter = &Meter(Mutex::new((progress, 0)), receipts.map(|receipt| receipt.size_bytes).sum());
    let mut copies = Vec::new();
    for (topic, preview) in wanted.iter().zip(previews) {
        // A topic whose manifests are unreadable is not created.
        copies.push(async move { copy(destination, topic, preview?, meter).await });
    }
    let mut results: Vec<_> = stream::iter(copies).buffered(TOPICS_AT_ONCE).collect().await;
    let deadline = destination.patience.deadline(destination.client.host.clock().now());
    for (topic, result) in wanted.iter().zip(&mut results) {
        if let Ok(restored) = result
            && let Err(why) = finish(destination, topic, restored, deadline).await
        {
            *result = Err(why);
        }
    }
    results
}

async fn copy(
    destination: &Destination,
    topic: &Wanted,
    preview: Restored,
    meter: &Meter,
) -> Result<Restored, String> {
    let Destination { client, bucket, layout, .. } = destination;
    let mut configs = topic.configs.clone();
    configs.retain(|name, _| is_restored(name));
    if topic.is_tiered() {
        configs.insert(RESTORED_FROM.to_owned(), topic.source.to_string());
    }
    let replication_factor = topic.replicas_in(destination);
    let (id, partitions) = match destination.topics.get(&topic.name) {
        Some(&(id, partitions)) if is_unfinished(destination, topic).await? => (id, partitions),
        Some(&(id, partitions)) => return finished_earlier(destination, topic, id, partitions).await,
        None => {
            let configs: Vec<_> =
                configs.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
            let created = topics::create(client, &topic.name, topic.partitions, replication_factor, &configs);
            (created.await?.topic_id, topic.partitions)
        }
    };
    if !topic.is_tiered() {
        return Ok(Restored { id: Some(id), ..preview });
    }
    let target = TopicDir { layout: layout.clone(), id };
    // A broker adds the lineage and the offset. Until then, no broker deletes the directory unless it saw the deletion.
    let name = topic.name.clone();
    let entry = TopicEntry { name, partitions, replication_factor, configs, ..Default::default() };
    restore::begin(bucket, &target, &entry).await.map_err(|error| topic.failed(error))?;
    let copied = |bytes| meter.add(bytes);
    let copies: Vec<_> = (0..partitions)
        .map(|index| restore::partition(bucket, &topic.source, &target, index, &copied))
        .collect();
    // One damaged partition must not keep the others offline.
    let results: Vec<_> = stream::iter(copies).buffered(PARTITIONS_AT_ONCE).collect().await;
    let receipts = results.into_iter().collect::<Result<_, _>>().map_err(|error| topic.failed(error))?;
    Ok(Restored { id: Some(id), receipts })
}

/// Whether an earlier command created the topic from the same source and did not finish.
async fn is_unfinished(destination: &Destination, topic: &Wanted) -> Result<bool, String> {
    let mut own = configs::set_values(&destination.client, EntityKind::Topic, &topic.name).await?;
    Ok(own.remove(RESTORED_FROM).flatten() == Some(topic.source.to_string()))
}

/// The result of an earlier command. Fails if the existing topic is not such a result.
async fn finished_earlier(
    destination: &Destination,
    topic: &Wanted,
    id: Uuid,
    partitions: i32,
) -> Result<Restored, String> {
    if !topic.is_tiered() {
        let ends = offsets::at(&destination.client, &topic.named_partitions(partitions), LATEST).await?;
        if partitions != topic.partitions || ends.values().any(|end| *end != 0) {
            return Err(topic.exists());
        }
        return Ok(Restored { id: Some(id), receipts: vec![Receipt::default(); ends.len()] });
    }
    let (target, source) = (TopicDir { layout: destination.layout.clone(), id }, topic.source.to_string());
    let mut receipts = Vec::new();
    for partition in 0..partitions {
        let receipt = restore::receipt(&destination.bucket, &target, partition).await.map_err(in_words)?;
        let Some(receipt) = receipt.filter(|receipt| receipt.source == source) else { break };
        receipts.push(receipt);
    }
    if receipts.is_empty() { Err(topic.exists()) } else { Ok(Restored { id: Some(id), receipts }) }
}

/// Waits until all partitions serve their restored offsets.
async fn finish(
    destination: &Destination,
    topic: &Wanted,
    restored: &Restored,
    deadline: admin::patience::Deadline,
) -> Result<(), String> {
    let (client, clock) = (&destination.client, destination.client.host.clock());
    let partitions = topic.named_partitions(restored.receipts.len() as i32);
    loop {
        let begun = clock.now();
        let why = match offsets::at(client, &partitions, LATEST).await {
            Ok(ends) if ends.values().zip(&restored.receipts).all(|(end, r)| *end >= r.end_offset) => break,
            Ok(_) => "a leader has not read its manifest; see its log".to_owned(),
            Err(why) => why,
        };
        if !deadline.pause(clock, (clock.now() - begun) / 4).await {
            let name = &topic.name;
            return Err(format!(
                "topic {name} is copied but does not serve yet; run the command again: {why}"
            ));
        }
    }
    match topic.is_tiered() {
        true => configs::change(client, EntityKind::Topic, &topic.name, &[(RESTORED_FROM, None)]).await,
        false => Ok(()),
    }
}
