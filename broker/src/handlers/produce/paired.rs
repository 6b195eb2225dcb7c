//! Keeps the batches of an idempotent producer in order while the other cluster of a pair takes over.
//!
//! After a fail-over, a log accepts one gap in the producer's sequence. If a batch is rejected, the next one on the
//! connection would be taken for that gap. So the broker accepts no further batch from the connection.

use protocol::batch::BatchHeader;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{ProduceRequest, ProduceResponse};
use protocol::{ErrorCode, Str};

use super::admission::STOPPED;
use super::{Produce, records, written_topics};
use crate::handlers::standby::retire_connection;

impl Produce<'_> {
    pub(super) async fn finish_in_pair(&self, request: &ProduceRequest, response: &mut ProduceResponse) {
        for (topic, replies) in written_topics(request).zip(&mut response.responses) {
            for (data, reply) in topic.partition_data.iter().zip(&mut replies.partition_responses) {
                let error = ErrorCode::from_code(reply.error_code);
                if self.is_stopped && error == ErrorCode::NotLeaderOrFollower {
                    reply.error_message = Some(Str::from_static(STOPPED));
                }
                if error.is_retriable() && self.may_be_overtaken(topic, data).await {
                    retire_connection(self.cx);
                }
            }
        }
    }

    async fn may_be_overtaken(&self, topic: &TopicProduceData, data: &PartitionProduceData) -> bool {
        let header = records(data).and_then(|records| BatchHeader::read(&records).ok());
        let Some(header) = header.filter(BatchHeader::has_producer_id) else { return false };
        if self.is_stopped {
            return true;
        }
        let Ok(partition) = self.partition(topic, data.index) else { return false };
        let config = self.settings(&partition).log;
        config.failover_epoch > 0
            && partition
                .query_log(move |log| log.accepts_gap(header.producer_id.0, &config))
                .await
                .unwrap_or(false)
    }
}
