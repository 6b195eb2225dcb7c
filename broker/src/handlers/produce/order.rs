//! Keeps a batch of an idempotent producer from overtaking the retry of the one before it.
//!
//! A producer has several batches in flight. The reason for rejecting the first can end before the second arrives, for
//! example when this broker becomes the leader. The log would then do one of two things:
//! - Accept the second batch, if it does not know the producer or allows a gap after a fail-over. The first is then lost.
//! - Report a gap. librdkafka then starts a new epoch, and repeats the unconfirmed records of all its partitions.
//!
//! So the next batch on the connection gets the same error, once. A producer that gives up the first batch can go on.

use std::hash::{DefaultHasher, Hash, Hasher};

use protocol::ErrorCode;
use protocol::batch::{BatchHeader, add_sequence};
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::produce_response::PartitionProduceResponse;
use wire::Context;

use super::sequenced_header;
use super::verification::Refusal;

/// A connection with more rejected batches is closed.
const REJECTIONS_MAX: usize = 10_000;

/// The error of the batch before this one, if the producer has not retried that on this connection.
pub(super) fn take_rejection(
    cx: &Context,
    topic: &TopicProduceData,
    data: &PartitionProduceData,
) -> Option<Refusal> {
    let mut successors = cx.peer().rejected_successors.lock();
    if successors.is_empty() {
        return None;
    }
    let header = sequenced_header(data)?;
    // This batch may be a retry, which ends the wait of the next one.
    successors.remove(&key(topic, data.index, &header, add_sequence(header.last_sequence(), 1)));
    successors.remove(&key(topic, data.index, &header, header.base_sequence))
}

pub(super) fn note_response(
    cx: &Context,
    topic: &TopicProduceData,
    data: &PartitionProduceData,
    reply: &PartitionProduceResponse,
) {
    let error = ErrorCode::from_code(reply.error_code);
    // Producers give up a corrupt batch, and one for a closed shard.
    if !error.is_retriable() || matches!(error, ErrorCode::CorruptMessage | ErrorCode::FencedLeaderEpoch) {
        return;
    }
    let Some(header) = sequenced_header(data) else { return };
    let next = key(topic, data.index, &header, add_sequence(header.last_sequence(), 1));
    let mut successors = cx.peer().rejected_successors.lock();
    successors.insert(next, (error, reply.error_message.clone()));
    if successors.len() > REJECTIONS_MAX {
        cx.disconnect();
    }
}

/// Identifies the batch that starts at `sequence`, also for a topic that this broker does not know yet.
fn key(topic: &TopicProduceData, partition: i32, header: &BatchHeader, sequence: i32) -> u64 {
    let mut hasher = DefaultHasher::new();
    (&*topic.name, topic.topic_id, partition).hash(&mut hasher);
    (header.producer_id.0, header.producer_epoch, sequence).hash(&mut hasher);
    hasher.finish()
}
