//! Creates and changes the copies of a standby. They have the ids of the primary's topics.
//!
//! **Invariant:** no import deletes records. It only starts the grace period.

use std::str::FromStr;

use metadata::deletions::{KeptTopic, START_OF};
use metadata::mirrors::{TOPIC_MIRROR, TOPIC_SOURCE_ID};
use metadata::pair::objects::calls::ObjectChange;
use metadata::pair::objects::{DELETED_AT, PARTITIONS, REPLICAS, TOPIC_ID, deleted_ms};
use metadata::{ConfigResource, Image, Mirror, Record, Topic, copying};
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::{CreateTopicsRequest, RemoveTopicRecord};
use protocol::{Str, Uuid, bounds};

use super::refusal;
use crate::decide::configs::{self, Changes, record};
use crate::decide::documents::changes_of;
use crate::decide::{Allowance, Context, Random, Refusal, create_topics, partitions};
use crate::placement::usable_brokers;

/// A larger topic grows in several imports.
const ADDED_PARTITIONS_MAX: i32 = bounds::MIRROR_PARTITIONS_PER_REQUEST_MAX as i32;

/// A topic of the primary.
struct Wanted {
    name: Str,
    id: Uuid,
    partitions: i32,
    replicas: usize,
    configs: Changes,
}

impl Wanted {
    /// None if the primary has no such topic.
    fn of(change: &ObjectChange) -> Option<Wanted> {
        fn take<T: FromStr>(fields: &mut Changes, name: &str) -> Option<T> {
            fields.remove(name)??.parse().ok()
        }
        let mut configs = changes_of(&change.fields);
        configs.retain(|name, _| !name.starts_with(START_OF));
        Some(Wanted {
            name: Str::from(change.key.name.as_str()),
            id: take(&mut configs, TOPIC_ID)?,
            partitions: take(&mut configs, PARTITIONS)?,
            replicas: take(&mut configs, REPLICAS)?,
            configs,
        })
    }
}

pub(super) fn is_copy(image: &Image, topic: &str) -> bool {
    Mirror::of_topic(image, topic).is_some_and(|mirror| image.configs.pair_of(mirror).is_some())
}

pub(super) fn change(
    context: &Context<'_>,
    change: &ObjectChange,
    now_ms: i64,
    random: &mut Random<'_>,
) -> Result<Vec<Record>, Refusal> {
    let image = context.image;
    let name = change.key.name.as_str();
    let mirror = &image.configs.pair().expect("an import needs a pair").mirror;
    let is_copy = is_copy(image, name);
    let deleted_ms = deleted_ms(image, name);
    let is_deleted = deleted_ms.is_some();
    let set_writer = |writer: &str| {
        vec![record(&ConfigResource::topic(name), &Str::from_static(TOPIC_MIRROR), Some(writer.into()))]
    };
    match (image.topics.by_name(name), Wanted::of(change)) {
        (None, Some(wanted)) => create(context, mirror, wanted, random),
        (Some(topic), Some(wanted)) if topic.id == wanted.id && is_copy => {
            update(context, topic, wanted, random)
        }
        (Some(topic), Some(wanted)) if topic.id == wanted.id && is_deleted => Ok(set_writer(mirror)),
        (Some(topic), _) if (is_copy || is_deleted) && image.features.has_weir_formats_4() => {
            Ok(keep(image, topic, change, deleted_ms.unwrap_or(now_ms)))
        }
        (Some(_), _) if is_copy => Ok(set_writer(&format!("{DELETED_AT}{now_ms}"))),
        (_, None) => Ok(Vec::new()),
        (Some(_), Some(_)) if is_deleted => Err(refusal(
            "it was deleted and created again at the primary, and the standby keeps the former topic for \
             deleted.topics.grace.ms: raise weir.version to 4 in the standby, or run `weir topic delete` there",
        )),
        (Some(_), Some(_)) => Err(refusal(
            "the standby has a topic of this name that is not a copy: delete it or add it to topics.exclude",
        )),
    }
}

/// Removes a topic. Brokers see the other records first, and therefore set its logs aside.
fn keep(image: &Image, topic: &Topic, change: &ObjectChange, deleted_ms: i64) -> Vec<Record> {
    let resource = KeptTopic::resource(topic.id);
    let starts = changes_of(&change.fields).into_iter().filter(|(name, _)| name.starts_with(START_OF));
    let starts = starts.filter_map(|(name, start)| Some((name, start?)));
    let values = KeptTopic::values_of(image, topic, deleted_ms).into_iter().chain(starts);
    let removal = Record::from(RemoveTopicRecord { topic_id: topic.id, ..Default::default() });
    values.map(|(name, value)| record(&resource, &name, Some(value))).chain([removal]).collect()
}

fn create(
    context: &Context<'_>,
    mirror: &str,
    mut wanted: Wanted,
    random: &mut Random<'_>,
) -> Result<Vec<Record>, Refusal> {
    let image = context.image;
    if wanted.id.is_zero() || image.topics.by_id(wanted.id).is_some() {
        return Err(refusal("another topic of the standby has its id"));
    }
    let id = Str::from(wanted.id.to_string());
    wanted.configs.insert(Str::from_static(TOPIC_MIRROR), Some(mirror.into()));
    wanted.configs.insert(Str::from_static(TOPIC_SOURCE_ID), Some(id.clone()));
    let set = wanted.configs.into_iter().filter(|(_, value)| value.is_some());
    let usual = configs::cluster_value(context, "default.replication.factor").parse().unwrap_or(1);
    let replicas = copying::replicas_of_copy(wanted.replicas, usable_brokers(image).len(), usual);
    let topic = CreatableTopic {
        name: wanted.name,
        num_partitions: wanted.partitions.min(ADDED_PARTITIONS_MAX),
        replication_factor: i16::try_from(replicas).unwrap_or(i16::MAX),
        configs: set
            .map(|(name, value)| CreatableTopicConfig { name, value, ..Default::default() })
            .collect(),
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    let mut created = create_topics(context, &request, &|_| false, &mut Allowance::default(), random)?;
    if let Some(failed) = created.response.topics.iter().find(|topic| topic.error_code != 0) {
        return Err(refusal(failed.error_message.as_deref().unwrap_or_default()));
    }
    for record in &mut created.records {
        match record {
            Record::Topic(topic) => topic.topic_id = wanted.id,
            Record::Partition(partition) => partition.topic_id = wanted.id,
            _ => {}
        }
    }
    // A former primary may have deleted the topic. That proof would allow deleting its objects in the bucket.
    let proofs = ConfigResource::deleted_topics();
    let revoked = image.configs.value(&proofs, &id).map(|_| record(&proofs, &id, None));
    let unkept = configs::removal(image, &KeptTopic::resource(wanted.id));
    Ok(revoked.into_iter().chain(unkept).chain(created.records).collect())
}

/// Partitions come first, so that a refused config does not keep their records from being copied.
fn update(
    context: &Context<'_>,
    topic: &Topic,
    wanted: Wanted,
    random: &mut Random<'_>,
) -> Result<Vec<Record>, Refusal> {
    if wanted.partitions <= topic.partition_count() {
        return configs::alter(context, &ConfigResource::topic(&topic.name), wanted.configs);
    }
    let count = wanted.partitions.min(topic.partition_count() + ADDED_PARTITIONS_MAX);
    let request = CreatePartitionsTopic { name: wanted.name, count, assignments: None, ..Default::default() };
    partitions::grow(context, &request, random)
}
