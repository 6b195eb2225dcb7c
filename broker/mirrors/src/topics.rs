//! A mirror's owner: the one broker that creates the source's topics and synchronizes partition counts and configs.
//!
//! A copy is created with the mirror's name in its configuration, so no producer can write to it first. Deleting a
//! topic at the source does not delete the copy.

use std::collections::BTreeMap;

use host::Instant;
use metadata::config_layers::{self, ConfigLayers};
use metadata::copying::{self, TOPICS_PER_REQUEST_MAX};
use metadata::mirrors::copies::{LocalCopy, is_copied};
use metadata::mirrors::{OnDivergence, TOPIC_MIRROR, TOPIC_SOURCE_ID};
use metadata::{ConfigResource, Image, Mirror, Topic};
use protocol::ids::Offset;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest, DescribeConfigsRequest,
    IncrementalAlterConfigsRequest, MetadataResponse,
};
use protocol::{CollectMap, ErrorCode, InternalTopic, Str, Uuid, bounds};
use replica::cluster::auto_creation;

use super::copying::Copying;
use super::divergence::groups_in_recreated_topic;
use super::groups::readers;
use super::validation::{TopicConfigs, ValidationFilter};
use crate::error::SyncError;

/// `ConfigResource.Type` of a topic.
pub(super) const TOPIC: i8 = 2;

/// Topics that are not copied, and why.
type Refused = BTreeMap<Str, String>;

/// Keeps the local topics in sync with the source's topics.
#[derive(Default)]
pub(super) struct TopicSync {
    configs_compared: Option<Instant>,
    validation: ValidationFilter,
}

/// The local counterpart of a source topic.
enum LocalTopic<'a> {
    Missing,
    Copy(&'a Topic),
    /// It was a copy until the cut-over.
    Released,
    Clash(String),
}

impl TopicSync {
    /// Brings the local topics in line with the source's. Returns those that it cannot copy.
    pub(super) async fn keep(
        &mut self,
        copying: &Copying,
        image: &Image,
        source: &MetadataResponse,
    ) -> Result<Refused, SyncError> {
        let mut refused = Refused::new();
        let mut missing = Vec::new();
        let mut copies = Vec::new();
        for topic in &source.topics {
            let Some(name) = topic.name.as_ref().filter(|name| is_wanted(&copying.mirror, topic, name))
            else {
                continue;
            };
            match counterpart(&copying.mirror, image, name) {
                LocalTopic::Missing => missing.push((name, topic)),
                LocalTopic::Copy(own) => copies.push((topic, own)),
                LocalTopic::Released => {}
                LocalTopic::Clash(why) => drop(refused.insert(name.detached(), why)),
            }
        }
        if copying.mirror.syncs_groups {
            create_offsets_topic(copying, image, &mut refused).await?;
        }
        create(copying, image, &missing, &mut self.validation, &mut refused).await?;
        extend(copying, &copies, &mut refused).await?;
        if copying.mirror.on_divergence == OnDivergence::Restart {
            Box::pin(delete_former(copying, image, &copies, &mut refused)).await?;
        }
        let now = copying.context.host.clock().now();
        let is_due = self.configs_compared.is_none_or(|at| now - at >= bounds::MIRROR_CONFIGS_INTERVAL);
        if is_due && copying.mirror.syncs_configs {
            self.configs_compared = Some(now);
            compare_configs(copying, image, &copies, &mut self.validation, &mut refused).await?;
        }
        Ok(refused)
    }
}

fn is_wanted(mirror: &Mirror, topic: &MetadataResponseTopic, name: &Str) -> bool {
    copying::can_be_copied(topic) && mirror.has_topic(name)
}

fn counterpart<'a>(mirror: &Mirror, image: &'a Image, name: &Str) -> LocalTopic<'a> {
    let Some(own) = image.topics.by_name(name) else { return LocalTopic::Missing };
    let was_copy = || image.configs.value(&ConfigResource::topic(name), TOPIC_SOURCE_ID).is_some();
    match Mirror::of_topic(image, name) {
        Some(writer) if *writer == mirror.name => LocalTopic::Copy(own),
        Some(writer) => LocalTopic::Clash(format!("mirror {writer} writes the topic of this name")),
        None if was_copy() => LocalTopic::Released,
        None => LocalTopic::Clash(
            "a topic of this name already exists and is not a copy: delete it or add it to \
             topics.exclude"
                .to_owned(),
        ),
    }
}

/// Creates the offsets topic, because group offsets are copied before the first group connects.
pub(super) async fn create_offsets_topic(
    copying: &Copying,
    image: &Image,
    refused: &mut Refused,
) -> Result<(), SyncError> {
    let name = Str::from_static(InternalTopic::ConsumerOffsets.name());
    if image.topics.by_name(&name).is_some() {
        return Ok(());
    }
    let topics = vec![auto_creation::shape(image, &copying.context.config.server, &name)];
    for topic in request_topics(copying, topics).await?.topics {
        let error = (topic.error_code, topic.error_message.as_ref());
        note_refusal(refused, &topic.name, "cannot create __consumer_offsets", error);
    }
    Ok(())
}

async fn request_topics(
    copying: &Copying,
    topics: Vec<CreatableTopic>,
) -> Result<CreateTopicsResponse, SyncError> {
    let timeout_ms = bounds::FORWARD_TIMEOUT.as_millis() as i32;
    let request = CreateTopicsRequest { topics, timeout_ms, ..Default::default() };
    copying.context.link.call_once(&request).await.map_err(SyncError::from)
}

/// Creates empty local topics for the missing copies.
async fn create(
    copying: &Copying,
    image: &Image,
    missing: &[(&Str, &MetadataResponseTopic)],
    validation: &mut ValidationFilter,
    refused: &mut Refused,
) -> Result<(), SyncError> {
    let mut rest = missing;
    while !rest.is_empty() {
        let mut partitions = 0;
        let mut count = 0;
        while count < rest.len().min(TOPICS_PER_REQUEST_MAX)
            && (count == 0
                || partitions + rest[count].1.partitions.len() <= bounds::MIRROR_PARTITIONS_PER_REQUEST_MAX)
        {
            partitions += rest[count].1.partitions.len();
            count += 1;
        }
        let (now, later) = rest.split_at(count);
        rest = later;
        let sizes: Vec<_> =
            now.iter().map(|(name, topic)| ((*name).clone(), replicas(copying, image, topic))).collect();
        // Never create a topic without its configs: a compacted topic would lose records to retention.
        let mut configs = wanted_configs(copying, image, &sizes, refused).await?;
        configs.iter_mut().for_each(|(name, wanted)| validation.apply(image, name, wanted));
        let copy = |(name, topic): &(&Str, &MetadataResponseTopic)| {
            Some(copy_of(copying, image, topic, name, configs.get(*name)?))
        };
        let topics: Vec<_> = now.iter().filter_map(copy).collect();
        if topics.is_empty() {
            continue;
        }
        let response = request_topics(copying, topics).await?;
        for topic in response.topics {
            let error = (topic.error_code, topic.error_message.as_ref());
            note_refusal(refused, &topic.name, "cannot create the topic in this cluster", error);
        }
    }
    Ok(())
}

/// The replication factor of a new copy.
fn replicas(copying: &Copying, image: &Image, topic: &MetadataResponseTopic) -> usize {
    let config = &copying.context.config;
    let usual = ConfigLayers::new(image, &config.server, config.node_id).value("default.replication.factor");
    let source = copying::replication_factor(topic).unwrap_or(1);
    // A broker that is down for a moment must not lower it.
    let brokers = image.cluster.brokers().filter(|broker| broker.takes_replicas()).count();
    copying.mirror.replicas_of_copy(source, brokers, usual.to_string().parse().unwrap_or(1))
}

fn copy_of(
    copying: &Copying,
    image: &Image,
    topic: &MetadataResponseTopic,
    name: &Str,
    configs: &TopicConfigs,
) -> CreatableTopic {
    let own = [
        (Str::from_static(TOPIC_MIRROR), copying.mirror.name.clone()),
        (Str::from_static(TOPIC_SOURCE_ID), Str::from(topic.topic_id.to_string())),
    ];
    let all = configs.iter().map(|(name, value)| (name.clone(), value.clone())).chain(own);
    let config = |(name, value)| CreatableTopicConfig { name, value: Some(value), ..Default::default() };
    CreatableTopic {
        name: name.clone(),
        num_partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
        replication_factor: match copying.mirror.has_defaults_of_source {
            true => i16::try_from(replicas(copying, image, topic)).unwrap_or(i16::MAX),
            false => -1,
        },
        configs: all.map(config).collect(),
        ..Default::default()
    }
}

/// NOT_CONTROLLER is not a rejection: the next refresh tries another controller.
fn note_refusal(refused: &mut Refused, topic: &Str, what: &str, (code, message): (i16, Option<&Str>)) {
    match ErrorCode::from_code(code) {
        ErrorCode::None | ErrorCode::NotController | ErrorCode::TopicAlreadyExists => {}
        code => {
            let why =
                message.filter(|text| !text.is_empty()).map_or_else(|| code.to_string(), Str::to_string);
            refused.insert(topic.detached(), format!("{what}: {why}"));
        }
    }
}

/// Creates the partitions that were added at the source.
async fn extend(
    copying: &Copying,
    copies: &[(&MetadataResponseTopic, &Topic)],
    refused: &mut Refused,
) -> Result<(), SyncError> {
    let grown = copies.iter().filter(|(topic, own)| topic.partitions.len() > own.partitions.len());
    let counts: Vec<_> = grown.map(|(topic, own)| (own.name.clone(), topic.partitions.len())).collect();
    if counts.is_empty() {
        return Ok(());
    }
    let request = copying::partition_request(&counts, bounds::FORWARD_TIMEOUT.as_millis() as i32);
    let response = copying.context.link.call_once(&request).await?;
    for topic in response.results {
        let error = (topic.error_code, topic.error_message.as_ref());
        note_refusal(refused, &topic.name, "cannot add partitions in this cluster", error);
    }
    Ok(())
}

/// Deletes the copies of topics that were recreated at the source. The next refresh creates them again. A copy stays while
/// a group reads it, because its members would continue at their positions in the new topic.
async fn delete_former(
    copying: &Copying,
    image: &Image,
    copies: &[(&MetadataResponseTopic, &Topic)],
    refused: &mut Refused,
) -> Result<(), SyncError> {
    let is_former = |(topic, own): &&(&MetadataResponseTopic, &Topic)| {
        let recorded = image.configs.value(&ConfigResource::topic(&own.name), TOPIC_SOURCE_ID);
        let recorded = recorded.and_then(|id| id.parse::<Uuid>().ok()).unwrap_or_default();
        !recorded.is_zero() && !topic.topic_id.is_zero() && recorded != topic.topic_id
    };
    let (mut topics, now) = (Vec::new(), copying.context.host.clock().now());
    for (_, own) in copies.iter().filter(is_former) {
        let partition = (own.name.clone(), 0);
        let running = readers::beyond(copying, &partition, Offset(i64::MAX), now).await;
        match running.ok_or(SyncError::UnknownGroups)?.as_slice() {
            [] => topics.push(DeleteTopicState { name: None, topic_id: own.id, ..Default::default() }),
            groups => drop(refused.insert(own.name.clone(), groups_in_recreated_topic(groups))),
        }
    }
    if topics.is_empty() {
        return Ok(());
    }
    logging::info!(mirror = %copying.mirror.name, topics = topics.len(), "recreating copies of topics that were recreated at the mirror source");
    let timeout_ms = bounds::FORWARD_TIMEOUT.as_millis() as i32;
    let request = DeleteTopicsRequest { topics, timeout_ms, ..Default::default() };
    copying.context.link.call_once(&request).await.map(drop).map_err(SyncError::from)
}

/// The configs for copies with these numbers of replicas. A topic that cannot be described is refused and omitted.
async fn wanted_configs(
    copying: &Copying,
    image: &Image,
    copies: &[(Str, usize)],
    refused: &mut Refused,
) -> Result<BTreeMap<Str, TopicConfigs>, SyncError> {
    let resource = |(name, _): &(Str, usize)| DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: name.clone(),
        configuration_keys: None,
        ..Default::default()
    };
    let request =
        DescribeConfigsRequest { resources: copies.iter().map(resource).collect(), ..Default::default() };
    let described = match copying.mirror.syncs_configs {
        true => copying.source.call_any(&request, true).await?.results,
        false => Vec::new(),
    };
    let described = described.iter().map(|topic| (&topic.resource_name, topic)).collect_map();
    let config = &copying.context.config;
    let defaults = config_layers::TopicConfigs::new(image, &config.server, config.node_id, "");
    let default_of = &|name: &str| defaults.value(name).to_string();
    let mut found = BTreeMap::new();
    for (topic, replicas) in copies {
        let source = match described.get(topic).map(|it| (ErrorCode::from_code(it.error_code), &it.configs)) {
            Some((ErrorCode::None, configs)) => configs.as_slice(),
            None if !copying.mirror.syncs_configs => &[],
            None => continue,
            Some((code, _)) => {
                let why = format!(
                    "cannot read the topic's configs at the source ({code}): grant DESCRIBE_CONFIGS \
                     there, or set sync.topic.configs=false"
                );
                refused.insert(topic.detached(), why);
                continue;
            }
        };
        let own = image.configs.values(&ConfigResource::topic(topic)).map(|values| &**values);
        let copy = LocalCopy { topic, replicas: *replicas, default_of, own };
        found.insert(topic.detached(), copying.mirror.settings_of_copy(&copy, source));
    }
    Ok(found)
}

/// Applies the config overrides that were set or removed at the source.
async fn compare_configs(
    copying: &Copying,
    image: &Image,
    copies: &[(&MetadataResponseTopic, &Topic)],
    validation: &mut ValidationFilter,
    refused: &mut Refused,
) -> Result<(), SyncError> {
    for some in copies.chunks(TOPICS_PER_REQUEST_MAX) {
        let sizes: Vec<_> =
            some.iter().map(|(_, own)| (own.name.clone(), own.replication_factor())).collect();
        let wanted = wanted_configs(copying, image, &sizes, refused).await?;
        let changed = wanted.into_iter().filter_map(|(name, mut wanted)| {
            validation.apply(image, &name, &mut wanted);
            let own = image.configs.values(&ConfigResource::topic(&name)).cloned().unwrap_or_default();
            let configs = copying::config_changes(&own, &wanted, |name| is_copied(name));
            let resource = AlterConfigsResource {
                resource_type: TOPIC,
                resource_name: name,
                configs,
                ..Default::default()
            };
            (!resource.configs.is_empty()).then_some(resource)
        });
        let resources: Vec<_> = changed.collect();
        if resources.is_empty() {
            continue;
        }
        let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
        let response = copying.context.link.call_once(&request).await?;
        for resource in response.responses {
            let error = (resource.error_code, resource.error_message.as_ref());
            note_refusal(refused, &resource.resource_name, "cannot copy the topic's configs", error);
        }
    }
    Ok(())
}
