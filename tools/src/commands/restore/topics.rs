//! Restores topics: creates them, copies their objects, and waits until their partitions serve.
//!
//! `weir.remote.restored.from` makes the leaders wait for the copy, and lets a later command resume it. It is deleted
//! at the end, because partitions that are added later must not wait. The receipts in the bucket then identify the
//! source.

use admin::configs::{self, EntityKind};
use admin::offsets::{self, LATEST};
use admin::topics;
use admin::words::format_bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use host::Mutex;
use metadata::comparison::risk_of_setting;
use protocol::{Str, Uuid};
use tiered::TopicEntry;
use tiered::backup::{Settings, is_in_bucket, is_tiered};
use tiered::restore::{self, Plan, Receipt, Selection, Source, TopicDir};
use wire::client::NamedPartition;

use super::{Destination, PENDING, is_restored, report, to_message};
use crate::progress::Progress;

pub(super) const RESTORED_FROM: &str = "weir.remote.restored.from";
const TOPICS_AT_ONCE: usize = 4;
const PARTITIONS_AT_ONCE: usize = 8;

/// A topic to restore.
pub(super) struct Wanted {
    pub(super) name: String,
    pub(super) source: Source,
    pub(super) partitions: i32,
    pub(super) replication_factor: i16,
    pub(super) configs: Settings,
    /// The defaults of the former cluster.
    pub(super) inherited: Settings,
    /// By partition, if a point in time has determined them.
    pub(super) plans: Option<Vec<Plan>>,
    /// The first run leaves a partition with missing objects unfinished, because they may still arrive.
    pub(super) waits_for_objects: bool,
}

/// A topic after its restore.
#[derive(Default)]
pub(super) struct Restored {
    /// None in a dry run.
    pub(super) id: Option<Uuid>,
    /// By partition. Those of a topic that is not in the bucket are empty.
    pub(super) receipts: Vec<Receipt>,
    /// The offsets whose checksum is wrong, by partition. Only a dry run finds them.
    pub(super) damage: Vec<Vec<(i64, i64)>>,
}

/// Counts the bytes of all copies.
struct Meter(Mutex<(Progress, u64)>, u64);

impl Meter {
    fn add(&self, bytes: u64) {
        let (progress, done) = &mut *self.0.lock();
        *done += bytes;
        progress.set(*done / 1_000_000, self.1.div_ceil(1_000_000), format_bytes(*done));
    }
}

impl Wanted {
    pub(super) fn is_tiered(&self) -> bool {
        is_tiered(&self.configs)
    }

    pub(super) fn is_in_bucket(&self) -> bool {
        is_in_bucket(&self.configs)
    }

    pub(super) fn replicas_in(&self, destination: &Destination) -> i16 {
        self.replication_factor.min(i16::try_from(destination.brokers).unwrap_or(i16::MAX))
    }

    fn new_configs(&self) -> Settings {
        let mut configs = self.configs.clone();
        configs.retain(|name, _| is_restored(name));
        configs.extend(self.is_in_bucket().then(|| (RESTORED_FROM.to_owned(), self.source.to_string())));
        configs
    }

    /// Returns the id of the new topic. It gets a former default if the default here would put it at risk.
    async fn create(&self, destination: &Destination, only_validates: bool) -> Result<Uuid, String> {
        let own = self.new_configs();
        let mut configs: Vec<_> = own.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let (client, size) = (&destination.client, (self.partitions, self.replicas_in(destination)));
        let effective = topics::create_or_validate(client, &self.name, size, &configs, true).await?.configs;
        for here in effective.iter().flatten().filter(|it| !own.contains_key(it.name.as_str())) {
            let former = self.inherited.get_key_value(here.name.as_str());
            let value = here.value.as_deref().unwrap_or_default();
            let safer = former.filter(|(name, former)| risk_of_setting(name, former, value).is_some());
            configs.extend(safer.map(|(name, former)| (name.as_str(), former.as_str())));
        }
        Ok(topics::create_or_validate(client, &self.name, size, &configs, only_validates).await?.topic_id)
    }

    fn named_partitions(&self, count: i32) -> Vec<NamedPartition> {
        let name = Str::from(self.name.as_str());
        (0..count).map(|partition| (name.clone(), partition)).collect()
    }

    pub(super) fn exists(&self) -> String {
        format!("topic {} exists and was not changed, because a restore never overwrites a topic", self.name)
    }

    fn failed(&self, error: impl std::fmt::Display) -> String {
        format!("topic {} was not restored completely; run the command again to resume: {error}", self.name)
    }
}

/// Retention would delete records at once that it has deleted before.
pub(super) fn lift_retention(configs: &mut Settings, selection: Selection) {
    if selection != Selection::Live && is_in_bucket(configs) {
        configs.extend(["retention.ms", "retention.bytes"].map(|name| (name.to_owned(), "-1".to_owned())));
    }
}

/// Checks which objects the bucket has.
async fn plans(destination: &Destination, topic: &Wanted) -> Result<Vec<Plan>, String> {
    if let Some(plans) = &topic.plans {
        return Ok(plans.clone());
    }
    let catalog = &destination.catalog(&topic.source.dir.layout);
    let plan = |partition| async move {
        match topic.is_in_bucket() {
            true => Plan::all(&destination.bucket, catalog, &topic.source, partition).await,
            false => Ok(Plan::default()),
        }
    };
    let plans = stream::iter(0..topic.partitions).map(plan).buffered(PARTITIONS_AT_ONCE).try_collect().await;
    plans.map_err(|error| format!("topic {} cannot be restored: {error}", topic.name))
}

pub(super) async fn has_records(destination: &Destination, topic: &Wanted) -> Result<bool, String> {
    Ok(plans(destination, topic).await?.iter().any(|plan| plan.size_bytes() > 0 || !plan.gaps().is_empty()))
}

/// What a restore would bring back. It changes nothing. `checks` says whether it checks that the topics can be
/// created, and whether it reads their records.
pub(super) async fn preview(
    destination: &Destination,
    wanted: &[Wanted],
    checks: (bool, bool),
) -> Vec<Result<Restored, String>> {
    let previews: Vec<_> = wanted.iter().map(|topic| preview_topic(destination, topic, checks)).collect();
    stream::iter(previews).buffered(TOPICS_AT_ONCE).collect().await
}

async fn preview_topic(
    destination: &Destination,
    topic: &Wanted,
    (checks_creation, reads_records): (bool, bool),
) -> Result<Restored, String> {
    match destination.topics.get(&topic.name) {
        _ if !checks_creation => {}
        Some(_) if is_unfinished(destination, topic).await? => {}
        Some(&(id, partitions)) => drop(finished_earlier(destination, topic, id, partitions).await?),
        None => drop(topic.create(destination, true).await?),
    }
    let (bucket, source, plans) = (&destination.bucket, &topic.source, plans(destination, topic).await?);
    let read = |plan| async move {
        let damage = if reads_records { Plan::damage(plan, bucket).await? } else { Vec::new() };
        Ok::<_, tiered::RemoteError>((Plan::preview(plan, bucket, source).await?, damage))
    };
    let reads: Vec<_> = plans.iter().map(read).collect();
    let read: Result<Vec<_>, _> = stream::iter(reads).buffered(PARTITIONS_AT_ONCE).try_collect().await;
    let read = read.map_err(|error| format!("topic {} cannot be restored: {error}", topic.name))?;
    let (receipts, damage) = read.into_iter().unzip();
    Ok(Restored { id: None, receipts, damage })
}

/// Restores the topics. Each has its own result.
pub(super) async fn run(destination: &Destination, wanted: &[Wanted]) -> Vec<Result<Restored, String>> {
    let checks: Vec<_> = wanted.iter().map(|topic| plans(destination, topic)).collect();
    let planned: Vec<_> = stream::iter(checks).buffered(TOPICS_AT_ONCE).collect().await;
    let sizes = planned.iter().flatten().flatten().map(Plan::size_bytes);
    let progress = Progress::new(destination.client.host.clock(), "copying (MB)", Some(0));
    let meter = &Meter(Mutex::new((progress, 0)), sizes.sum());
    let mut copies = Vec::new();
    for (topic, plans) in wanted.iter().zip(planned) {
        // A topic whose objects cannot be checked is not created.
        copies.push(async move { copy(destination, topic, plans?, meter).await });
    }
    let mut results: Vec<_> = stream::iter(copies).buffered(TOPICS_AT_ONCE).collect().await;
    let deadline = destination.wait_limit.deadline(destination.client.host.clock().now());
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
    mut plans: Vec<Plan>,
    meter: &Meter,
) -> Result<Restored, String> {
    let Destination { bucket, layout, .. } = destination;
    let existing = destination.topics.get(&topic.name);
    let (id, partitions) = match existing {
        Some(&(id, partitions)) if is_unfinished(destination, topic).await? => (id, partitions),
        Some(&(id, partitions)) => {
            let receipts = finished_earlier(destination, topic, id, partitions).await?;
            let target = TopicDir { layout: layout.clone(), id };
            for partition in (0..receipts.len() as i32).filter(|_| topic.is_tiered()) {
                restore::repaired(bucket, &topic.source, &target, partition)
                    .await
                    .map_err(|it| topic.failed(it))?;
            }
            return Ok(Restored { id: Some(id), receipts, ..Restored::default() });
        }
        None => (topic.create(destination, false).await?, topic.partitions),
    };
    plans.resize(partitions as usize, Plan::default());
    if !topic.is_in_bucket() {
        return Ok(Restored {
            id: Some(id),
            receipts: vec![Receipt::default(); plans.len()],
            ..Restored::default()
        });
    }
    let target = &TopicDir { layout: layout.clone(), id };
    // A broker adds the lineage and the offset. Until then, no broker deletes the directory unless it saw the deletion.
    let (name, replication_factor, configs) =
        (topic.name.clone(), topic.replicas_in(destination), topic.new_configs());
    let entry = TopicEntry { name, partitions, replication_factor, configs, ..Default::default() };
    restore::begin(bucket, target, &entry).await.map_err(|error| topic.failed(error))?;
    let copied = &|bytes| meter.add(bytes);
    let copy = |(plan, partition)| async move {
        let gaps = Plan::gaps(plan);
        if topic.waits_for_objects && existing.is_none() && !gaps.is_empty() {
            let gaps = report::ranges(&gaps);
            return Err(topic.failed(format!(
                "the objects of offsets {gaps} of partition {partition} are missing. If they are still missing then, \
                 the next run restores the other records"
            )));
        }
        Plan::copy(plan, bucket, (&topic.source, target), partition, copied)
            .await
            .map_err(|error| topic.failed(error))
    };
    let copies: Vec<_> = plans.iter().zip(0..).map(copy).collect();
    // One damaged partition must not keep the others offline.
    let results: Vec<_> = stream::iter(copies).buffered(PARTITIONS_AT_ONCE).collect().await;
    let receipts = results.into_iter().collect::<Result<_, _>>()?;
    Ok(Restored { id: Some(id), receipts, ..Restored::default() })
}

/// Whether an earlier command created the topic from the same source and did not finish.
async fn is_unfinished(destination: &Destination, topic: &Wanted) -> Result<bool, String> {
    let mut own = configs::set_values(&destination.client, EntityKind::Topic, &topic.name).await?;
    match own.remove(RESTORED_FROM).flatten() {
        Some(source) if source == topic.source.to_string() => Ok(true),
        Some(source) if source.starts_with(&topic.source.dir.to_string()) => Err(format!(
            "topic {} is being restored with other options ({source}); use those, or delete the topic",
            topic.name
        )),
        _ => Ok(false),
    }
}

/// The result of an earlier command. Fails if the existing topic is not such a result.
async fn finished_earlier(
    destination: &Destination,
    topic: &Wanted,
    id: Uuid,
    partitions: i32,
) -> Result<Vec<Receipt>, String> {
    if !topic.is_in_bucket() {
        let ends = offsets::at(&destination.client, &topic.named_partitions(partitions), LATEST).await?;
        // In a closed cluster, only an administrator can have written records, and the backup has none to overwrite them.
        let is_closed = destination.settings.get(PENDING).is_some_and(|value| value == "true");
        if partitions != topic.partitions || !is_closed && ends.values().any(|end| *end != 0) {
            return Err(topic.exists());
        }
        return Ok(vec![Receipt::default(); ends.len()]);
    }
    let (target, source) = (TopicDir { layout: destination.layout.clone(), id }, topic.source.to_string());
    let mut receipts = Vec::new();
    for partition in 0..partitions {
        let receipt = restore::receipt(&destination.bucket, &topic.source, &target, partition)
            .await
            .map_err(to_message)?;
        let Some(receipt) = receipt.filter(|receipt| receipt.source == source) else { break };
        receipts.push(receipt);
    }
    if receipts.is_empty() { Err(topic.exists()) } else { Ok(receipts) }
}

/// Waits until all partitions serve their restored offsets.
async fn finish(
    destination: &Destination,
    topic: &Wanted,
    restored: &Restored,
    deadline: admin::wait_limit::Deadline,
) -> Result<(), String> {
    let (client, clock) = (&destination.client, destination.client.host.clock());
    let partitions = topic.named_partitions(restored.receipts.len() as i32);
    loop {
        let begun = clock.now();
        let why = match offsets::at(client, &partitions, LATEST).await {
            Ok(ends) if ends.values().zip(&restored.receipts).all(|(end, r)| *end >= r.end_offset) => break,
            Ok(_) => "a leader has not read its manifest; see its log".to_owned(),
            Err(why) => why.into(),
        };
        if !deadline.pause(clock, (clock.now() - begun) / 4).await {
            let name = &topic.name;
            return Err(format!(
                "topic {name} is copied but does not serve yet; run the command again: {why}"
            ));
        }
    }
    if topic.is_in_bucket() {
        configs::change(client, EntityKind::Topic, &topic.name, &[(RESTORED_FROM, None)]).await?;
    }
    Ok(())
}
