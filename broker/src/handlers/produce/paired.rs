//! Completes the responses of a cluster that accepts no writes, because the other cluster of its pair takes over.

use protocol::messages::{ProduceRequest, ProduceResponse};
use protocol::{ErrorCode, Str};
use wire::Context;

use super::admission::STOPPED;
use super::{sequenced_header, written_topics};
use crate::handlers::standby::retire_connection;

/// Names the reason, and accepts no further batch on the connection of an idempotent producer.
pub(super) fn explain_stop(cx: &Context, request: &ProduceRequest, response: &mut ProduceResponse) {
    for (topic, replies) in written_topics(request).zip(&mut response.responses) {
        for (data, reply) in topic.partition_data.iter().zip(&mut replies.partition_responses) {
            let error = ErrorCode::from_code(reply.error_code);
            if error == ErrorCode::NotLeaderOrFollower {
                reply.error_message = Some(Str::from_static(STOPPED));
            }
            if error.is_retriable() && sequenced_header(data).is_some() {
                retire_connection(cx);
            }
        }
    }
}
