//! Converts a Fetch request of any version into the form that fetch sessions store (KIP-227).

use metadata::Image;
use protocol::messages::FetchRequest;
use protocol::{Str, Uuid};
use replica::fetch_sessions::{PartitionRequest, ReadTerms, SessionRequest, TopicRef};
use wire::Context;

pub(super) fn name_of(image: &Image, id: Uuid) -> Option<Str> {
    image.topics.by_id(id).map(|topic| topic.name.clone())
}

/// Converts a request. The topic names do not refer to its frame, so a session can keep them.
pub(super) fn session_request(
    image: &Image,
    cx: &Context,
    follower: Option<(i32, i64)>,
    request: &FetchRequest,
) -> SessionRequest {
    let version = cx.version;
    let uses_topic_ids = version >= 13;
    let topic_ref = |name: &Str, id: Uuid| {
        if uses_topic_ids {
            // Only the permissions of a consumer depend on the name.
            return TopicRef::Id(id, if follower.is_none() { name_of(image, id) } else { None });
        }
        let known = image.topics.by_name(name).map(|topic| topic.name.clone());
        TopicRef::Name(known.unwrap_or_else(|| name.detached()))
    };
    let mut requested = Vec::with_capacity(request.topics.iter().map(|topic| topic.partitions.len()).sum());
    for topic in &request.topics {
        let named = topic_ref(&topic.topic, topic.topic_id);
        requested.extend(topic.partitions.iter().map(|partition| PartitionRequest {
            topic: named.clone(),
            partition: partition.partition,
            fetch_offset: partition.fetch_offset,
            current_leader_epoch: partition.current_leader_epoch,
            last_fetched_epoch: partition.last_fetched_epoch,
            log_start_offset: partition.log_start_offset,
            partition_bytes_max: partition.partition_max_bytes,
            high_watermark: if follower.is_some() { partition.high_watermark } else { i64::MAX },
            sent: None,
        }));
    }
    let mut forgotten = Vec::new();
    for topic in &request.forgotten_topics_data {
        let named = topic_ref(&topic.topic, topic.topic_id);
        forgotten.extend(topic.partitions.iter().map(|partition| (named.clone(), *partition)));
    }
    let (session_id, epoch) = match version {
        7.. => (request.session_id, request.session_epoch),
        _ => (0, -1),
    };
    let terms = ReadTerms {
        metadata_end_offset: image.end_offset,
        connection_id: cx.connection_id(),
        version,
        follower,
        isolation_level: request.isolation_level,
        has_invalid_bytes_max: request.max_bytes < 0,
    };
    SessionRequest { session_id, epoch, uses_topic_ids, terms, requested, forgotten }
}
