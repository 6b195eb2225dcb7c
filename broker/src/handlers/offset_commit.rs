//! OffsetCommit (key 8): stores the offsets of a group.
//!
//! Offsets of a deleted topic are accepted but not stored (`deleted_topics.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;

use coordination::coordinators::response_of;
use coordination::group_coordinator::protection;
use coordinator::{Commit, GroupOperation, TopicPartition};
use metadata::{Image, Topic};
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use protocol::messages::{OffsetCommitRequest, OffsetCommitResponse, OffsetCommitValue};
use protocol::{ErrorCode, Str, Uuid};
use wire::{Context, Operation, Reply, Resource};

use crate::broker::Broker;

pub async fn handle(
    broker: Arc<Broker>,
    cx: Context,
    request: OffsetCommitRequest,
) -> Reply<OffsetCommitResponse> {
    if !cx.allowed(Operation::Read, Resource::group(&request.group_id)) {
        return Reply::Now(refused(&request, ErrorCode::GroupAuthorizationFailed));
    }
    if let Err(refusal) = protection::check_commit(&broker.metadata.current(), &request) {
        return Reply::Now(refused(&request, refusal.code));
    }
    if let Err(error) = broker.check_access(&cx) {
        return Reply::Now(refused(&request, error));
    }
    let (commit, draft) = prepare(&broker, &cx, &request, cx.version >= 10);
    if commit.offsets.is_empty() {
        return Reply::Now(draft.finish(Ok(Vec::new())));
    }
    let pending = broker.groups.submit(&request.group_id, |ticket| GroupOperation::Commit(commit, ticket));
    Reply::later(async move { draft.finish(response_of(pending).await.flatten()) })
}

/// Checks the topics and partitions. The returned commit has the offsets that passed.
pub(super) fn prepare(
    broker: &Broker,
    cx: &Context,
    request: &OffsetCommitRequest,
    by_id: bool,
) -> (Commit, DraftResponse) {
    let image = broker.metadata.current();
    let now_ms = broker.host.clock().latest_ms();
    let expiry_ms = match request.retention_time_ms {
        -1 => -1,
        retention => now_ms.saturating_add(retention),
    };
    let mut builder = ResponseBuilder::default();
    let mut submitted = Vec::new();
    let mut offsets: Vec<(TopicPartition, OffsetCommitValue)> = Vec::new();
    for requested in &request.topics {
        let all = requested.partitions.iter().map(|partition| partition.partition_index);
        let topic = match resolve(cx, broker, &image, requested, by_id) {
            Ok(Some(topic)) => topic,
            not_stored => {
                let code = not_stored.err().unwrap_or(ErrorCode::None);
                builder.settle(requested, all.map(|index| partition_response(index, code)).collect());
                continue;
            }
        };
        let mut partitions = Vec::new();
        for partition in &requested.partitions {
            let index = partition.partition_index;
            if topic.partition(index).is_none() {
                builder.settle(requested, vec![partition_response(index, no_partition(broker, topic))]);
                continue;
            }
            offsets.push(((topic.name.clone(), index), value(partition, topic.id, now_ms, expiry_ms)));
            partitions.push(partition_response(index, ErrorCode::None));
        }
        if !partitions.is_empty() {
            submitted.push(topic_response(requested, partitions));
        }
    }
    let commit = Commit {
        version: cx.version,
        group: request.group_id.clone(),
        member_id: request.member_id.clone(),
        instance_id: request.group_instance_id.clone(),
        generation: request.generation_id_or_member_epoch,
        offsets,
    };
    (commit, DraftResponse { builder, submitted })
}

/// A response without the coordinator's result.
pub(super) struct DraftResponse {
    builder: ResponseBuilder,
    /// The partitions that go to the coordinator.
    submitted: Vec<OffsetCommitResponseTopic>,
}

impl DraftResponse {
    /// The partitions of deleted topics, which succeed without being stored.
    pub(super) fn discarded(&mut self) -> impl Iterator<Item = &mut OffsetCommitResponsePartition> {
        let partitions = self.builder.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.filter(|partition| partition.error_code == ErrorCode::None.code())
    }

    pub(super) fn finish(mut self, result: Result<Vec<ErrorCode>, ErrorCode>) -> OffsetCommitResponse {
        set_error_codes(&mut self.submitted, result);
        self.builder.commit(self.submitted);
        self.builder.response()
    }
}

/// The topic that offsets are committed for; None if it was deleted.
fn resolve<'a>(
    cx: &Context,
    broker: &Broker,
    image: &'a Image,
    requested: &OffsetCommitRequestTopic,
    by_id: bool,
) -> Result<Option<&'a Arc<Topic>>, ErrorCode> {
    let deleted = broker.metadata.deleted_topics();
    let found =
        if by_id { image.topics.by_id(requested.topic_id) } else { image.topics.by_name(&requested.name) };
    let name = match found {
        Some(topic) => topic.name.clone(),
        None if by_id => deleted.name(requested.topic_id).ok_or(ErrorCode::UnknownTopicId)?,
        None => requested.name.clone(),
    };
    if !cx.allowed(Operation::Read, Resource::topic(&name)) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    if found.is_none() && !by_id && !deleted.contains(&name) {
        return Err(ErrorCode::UnknownTopicOrPartition);
    }
    Ok(found)
}

/// The error code for a partition that does not exist. A deleted topic of the same name may have had more partitions.
fn no_partition(broker: &Broker, topic: &Topic) -> ErrorCode {
    let was_deleted = broker.metadata.deleted_topics().contains(&topic.name);
    if was_deleted { ErrorCode::None } else { ErrorCode::UnknownTopicOrPartition }
}

fn value(
    partition: &OffsetCommitRequestPartition,
    topic_id: Uuid,
    now_ms: i64,
    expiry_ms: i64,
) -> OffsetCommitValue {
    OffsetCommitValue {
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: partition.committed_metadata.clone().unwrap_or_default(),
        commit_timestamp: now_ms,
        expire_timestamp: expiry_ms,
        topic_id,
        ..Default::default()
    }
}

/// Fills in the coordinator's result: one error code for each partition in order, or one for all.
fn set_error_codes(topics: &mut [OffsetCommitResponseTopic], result: Result<Vec<ErrorCode>, ErrorCode>) {
    let partitions = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    match result {
        Ok(codes) => partitions.zip(codes).for_each(|(partition, code)| partition.error_code = code.code()),
        Err(error) => partitions.for_each(|partition| partition.error_code = error.code()),
    }
}

/// A response with the same error for every requested partition.
pub(super) fn refused(request: &OffsetCommitRequest, error: ErrorCode) -> OffsetCommitResponse {
    let topics = request.topics.iter().map(|requested| {
        let partitions =
            requested.partitions.iter().map(|partition| partition_response(partition.partition_index, error));
        topic_response(requested, partitions.collect())
    });
    OffsetCommitResponse { topics: topics.collect(), ..Default::default() }
}

fn partition_response(partition_index: i32, error: ErrorCode) -> OffsetCommitResponsePartition {
    OffsetCommitResponsePartition { partition_index, error_code: error.code(), ..Default::default() }
}

fn topic_response(
    requested: &OffsetCommitRequestTopic,
    partitions: Vec<OffsetCommitResponsePartition>,
) -> OffsetCommitResponseTopic {
    let name = requested.name.clone();
    let topic_id = requested.topic_id;
    OffsetCommitResponseTopic { name, topic_id, partitions, ..Default::default() }
}

/// Orders a response as Kafka does. Partitions that do not go to the coordinator come first, with repeated topics
/// merged. The coordinator's results are merged into those topics. If there are none, the results keep the layout of
/// the request.
#[derive(Default)]
struct ResponseBuilder {
    topics: Vec<OffsetCommitResponseTopic>,
    /// The index in `topics`, by name or by id depending on the version.
    places: BTreeMap<(Str, Uuid), usize>,
}

impl ResponseBuilder {
    /// Adds partitions that do not go to the coordinator.
    fn settle(
        &mut self,
        requested: &OffsetCommitRequestTopic,
        partitions: Vec<OffsetCommitResponsePartition>,
    ) {
        self.add(topic_response(requested, partitions));
    }

    fn add(&mut self, new: OffsetCommitResponseTopic) {
        let place = *self.places.entry((new.name.clone(), new.topic_id)).or_insert(self.topics.len());
        match self.topics.get_mut(place) {
            Some(topic) => topic.partitions.extend(new.partitions),
            None => self.topics.push(new),
        }
    }

    fn commit(&mut self, committed: Vec<OffsetCommitResponseTopic>) {
        if self.topics.is_empty() {
            self.topics = committed;
            return;
        }
        committed.into_iter().for_each(|new| self.add(new));
    }

    fn response(self) -> OffsetCommitResponse {
        OffsetCommitResponse { topics: self.topics, ..Default::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requested(name: &str) -> OffsetCommitRequestTopic {
        OffsetCommitRequestTopic { name: name.into(), ..Default::default() }
    }

    fn shape(builder: ResponseBuilder) -> Vec<(String, Vec<(i32, i16)>)> {
        let codes = |topic: &OffsetCommitResponseTopic| {
            topic.partitions.iter().map(|p| (p.partition_index, p.error_code)).collect()
        };
        builder.topics.iter().map(|topic| (topic.name.to_string(), codes(topic))).collect()
    }

    #[test]
    fn a_duplicate_topic_is_listed_once_only_beside_a_rejection() {
        let none = ErrorCode::None;
        let committed = || {
            vec![
                topic_response(&requested("t"), vec![partition_response(1, none)]),
                topic_response(&requested("t"), vec![partition_response(0, none)]),
            ]
        };
        let mut builder = ResponseBuilder::default();
        builder.commit(committed());
        assert_eq!(shape(builder), [("t".into(), vec![(1, 0)]), ("t".into(), vec![(0, 0)])]);
        let mut builder = ResponseBuilder::default();
        builder.settle(&requested("t"), vec![partition_response(7, ErrorCode::UnknownTopicOrPartition)]);
        builder.commit(committed());
        assert_eq!(shape(builder), [("t".into(), vec![(7, 3), (1, 0), (0, 0)])]);
    }

    #[test]
    fn an_unknown_topic_without_partitions_gets_a_response() {
        let mut builder = ResponseBuilder::default();
        builder.settle(&requested("none"), Vec::new());
        builder.settle(&requested("none"), vec![partition_response(0, ErrorCode::UnknownTopicOrPartition)]);
        assert_eq!(shape(builder), [("none".into(), vec![(0, 3)])]);
    }
}
