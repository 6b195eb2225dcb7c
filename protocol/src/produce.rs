//! Builds Produce requests, and reads their responses.

use crate::batch::Batch;
use crate::messages::produce_request::{PartitionProduceData, TopicProduceData};
use crate::messages::produce_response::PartitionProduceResponse;
use crate::messages::{ProduceRequest, ProduceResponse};
use crate::{Chunk, Records, Str, Uuid};

impl ProduceRequest {
    /// Each topic needs its name and its id, because the version of the request decides which is sent.
    pub fn new(
        acks: i16,
        timeout_ms: i32,
        topics: impl IntoIterator<Item = (Str, Uuid, Vec<PartitionProduceData>)>,
    ) -> Self {
        let topic = |(name, topic_id, partition_data)| TopicProduceData { name, topic_id, partition_data };
        Self { acks, timeout_ms, topic_data: topics.into_iter().map(topic).collect(), ..Default::default() }
    }
}

impl PartitionProduceData {
    pub fn new(index: i32, records: impl Into<Records>) -> Self {
        Self { index, records: Some(records.into()), ..Default::default() }
    }
}

/// It does not copy the payload.
impl From<&Batch> for Records {
    fn from(batch: &Batch) -> Records {
        vec![Chunk::Bytes(batch.header.to_bytes().to_vec().into()), Chunk::Bytes(batch.payload.clone())]
            .into()
    }
}

impl ProduceResponse {
    pub fn into_partitions(self) -> impl Iterator<Item = PartitionProduceResponse> {
        self.responses.into_iter().flat_map(|topic| topic.partition_responses)
    }
}
