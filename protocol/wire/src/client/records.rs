//! Produces to and fetches from one partition at a time, for tools and tests.

use std::time::Duration;

use protocol::batch::Batch;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::produce_request::PartitionProduceData;
use protocol::messages::{FetchRequest, InitProducerIdRequest, ListOffsetsRequest, ProduceRequest};
use protocol::{ErrorCode, Records, Request, Str, Uuid};

use super::cluster::{Cluster, ClusterError};
use super::offsets::EARLIEST_LOCAL;

/// Longer than a broker waits for its object store, so that the broker's error arrives first.
pub const DOWNLOAD_WAIT_MAX: Duration = Duration::from_secs(90);
/// The pause after an empty response for a partition with unread offsets, which a broker may send without waiting.
pub const DOWNLOAD_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The result of a produce request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Produced {
    pub base_offset: i64,
    /// -1 unless the topic uses LogAppendTime.
    pub log_append_time_ms: i64,
    pub log_start_offset: i64,
}

/// The limits and isolation level of a fetch request.
#[derive(Clone, Copy, Debug)]
pub struct FetchOptions {
    /// How long the broker may wait for `min_bytes`.
    pub max_wait: Duration,
    pub min_bytes: i32,
    pub max_bytes: i32,
    /// Only up to the last stable offset (`isolation.level=read_committed`).
    pub read_committed: bool,
}

impl Default for FetchOptions {
    fn default() -> FetchOptions {
        FetchOptions {
            max_wait: Duration::from_millis(500),
            min_bytes: 1,
            max_bytes: 1 << 20,
            read_committed: false,
        }
    }
}

/// The result of a fetch request.
#[derive(Clone, Debug, Default)]
pub struct Fetched {
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    pub log_start_offset: i64,
    /// The last batch may be truncated. The first batch may start before the requested offset.
    pub records: Records,
    /// (producer id, first offset) of aborted transactions within the records.
    pub aborted: Vec<(i64, i64)>,
}

impl Fetched {
    /// Checks the error code of a partition that was fetched at `offset`.
    pub fn new(topic: &Str, offset: i64, data: PartitionData) -> Result<Fetched, ClusterError> {
        ClusterError::check(|| position(topic, data.partition_index, offset), data.error_code, None)?;
        let aborted = data.aborted_transactions.iter().flatten();
        Ok(Fetched {
            high_watermark: data.high_watermark,
            last_stable_offset: data.last_stable_offset,
            log_start_offset: data.log_start_offset,
            aborted: aborted.map(|transaction| (transaction.producer_id, transaction.first_offset)).collect(),
            records: data.records.unwrap_or_default(),
        })
    }

    /// The offset after the last record that the isolation level shows.
    pub fn readable_end(&self, read_committed: bool) -> i64 {
        if read_committed { self.last_stable_offset } else { self.high_watermark }
    }
}

impl Cluster {
    /// Requests a new producer id and epoch, for idempotent writes.
    pub async fn producer_id(&self) -> Result<(i64, i16), ClusterError> {
        let request = InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: i32::MAX,
            producer_id: -1,
            producer_epoch: -1,
            ..InitProducerIdRequest::default()
        };
        let mut retry = self.retry();
        loop {
            // Retrying is safe, because an unused producer id costs nothing.
            let response = self.call_any(&request, true).await?;
            match ClusterError::check(|| "a producer id".to_owned(), response.error_code, None) {
                Ok(()) => return Ok((response.producer_id, response.producer_epoch)),
                Err(error) if retry.wait(&error).await => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Writes batches to a partition. Returns None with acks=0, which has no response.
    pub async fn produce_batch(
        &self,
        topic: &Str,
        partition: i32,
        records: Records,
        acks: i16,
    ) -> Result<Option<Produced>, ClusterError> {
        let mut retry = self.retry();
        loop {
            let data = PartitionProduceData::new(partition, records.clone());
            match self.produce_once(topic, data, acks, retry.is_again()).await {
                Err(error) if retry.wait(&error).await => {}
                result => return result,
            }
        }
    }

    /// Sends a batch once, with acks=all. Weir appends it only if the log ends at `offset`, and otherwise returns
    /// OFFSET_OUT_OF_RANGE. Kafka ignores the condition. With `fresh`, the client first asks for the current leader.
    pub async fn produce_batch_at(
        &self,
        (topic, index): (&Str, i32),
        offset: i64,
        records: Records,
        fresh: bool,
    ) -> Result<(), ClusterError> {
        let data =
            PartitionProduceData { expected_offset: offset, ..PartitionProduceData::new(index, records) };
        self.produce_once(topic, data, -1, fresh).await.map(drop)
    }

    async fn produce_once(
        &self,
        topic: &Str,
        data: PartitionProduceData,
        acks: i16,
        fresh: bool,
    ) -> Result<Option<Produced>, ClusterError> {
        let partition = data.index;
        let leader = self.leader(topic, partition, fresh).await?;
        let timeout_ms = millis(self.options().node.request_timeout);
        let request = ProduceRequest::new(acks, timeout_ms, [(topic.clone(), leader.topic_id, vec![data])]);
        let session = leader.node.session().await?;
        if acks == 0 {
            session.connection().send_one_way(session.version(ProduceRequest::KEY)?, &request)?;
            return Ok(None);
        }
        let response = session.call(&request).await?;
        let written = response.into_partitions().find(|p| p.index == partition);
        let written = written.ok_or_else(|| leader.incomplete())?;
        ClusterError::check(
            || format!("{topic}-{partition}"),
            written.error_code,
            written.error_message.as_ref(),
        )?;
        Ok(Some(Produced {
            base_offset: written.base_offset,
            log_append_time_ms: written.log_append_time_ms,
            log_start_offset: written.log_start_offset,
        }))
    }

    /// Reads a partition from an offset.
    pub async fn fetch(
        &self,
        topic: &Str,
        partition: i32,
        offset: i64,
        options: FetchOptions,
    ) -> Result<Fetched, ClusterError> {
        let mut retry = self.retry();
        loop {
            match self.fetch_once(topic, partition, offset, options, retry.is_again()).await {
                Err(error) if retry.wait(&error).await => {}
                result => return result,
            }
        }
    }

    /// Like `fetch`, but an empty result proves that no readable record is at or after `offset`. A broker also responds
    /// without records while it downloads them from tiered storage. This function waits for that download.
    pub async fn fetch_existing(
        &self,
        topic: &Str,
        partition: i32,
        offset: i64,
        mut options: FetchOptions,
    ) -> Result<Fetched, ClusterError> {
        let clock = self.clock();
        let deadline = clock.now() + DOWNLOAD_WAIT_MAX;
        loop {
            let fetched = self.fetch(topic, partition, offset, options).await?;
            if !fetched.records.is_empty() || offset >= fetched.readable_end(options.read_committed) {
                return Ok(fetched);
            }
            // Compaction can also leave no records up to the end. Brokers without tiered storage may reject this query.
            match self.offset_for(topic, partition, EARLIEST_LOCAL).await {
                Ok(local_start) if offset < local_start => {}
                Err(error) if error.code().is_none_or(ErrorCode::is_retriable) => return Err(error),
                _ => return Ok(fetched),
            }
            if clock.now() >= deadline {
                return Err(download_timed_out(topic, partition, offset));
            }
            options = FetchOptions { max_wait: FetchOptions::default().max_wait, min_bytes: 1, ..options };
            clock.sleep(DOWNLOAD_POLL_INTERVAL).await;
        }
    }

    /// The batch that contains `offset`, or the next one. None if the log does not have that offset.
    pub async fn batch_at(
        &self,
        topic: &Str,
        partition: i32,
        offset: i64,
    ) -> Result<Option<Batch>, ClusterError> {
        let options = FetchOptions { max_bytes: 1, max_wait: Duration::ZERO, ..FetchOptions::default() };
        match self.fetch_existing(topic, partition, offset, options).await {
            Ok(fetched) => Ok(fetched.records.to_bytes().and_then(|bytes| Batch::read(&bytes).ok())),
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn fetch_once(
        &self,
        topic: &Str,
        partition: i32,
        offset: i64,
        options: FetchOptions,
        fresh: bool,
    ) -> Result<Fetched, ClusterError> {
        let leader = self.leader(topic, partition, fresh).await?;
        let wanted = FetchPartition {
            partition,
            current_leader_epoch: leader.leader_epoch,
            fetch_offset: offset,
            partition_max_bytes: options.max_bytes,
            ..FetchPartition::default()
        };
        let request = fetch_request([(topic, leader.topic_id, wanted)], options);
        let limit = self.options().node.request_timeout + options.max_wait;
        let response = leader.node.session().await?.call_within(limit, &request).await?;
        ClusterError::check(|| leader.node.name().to_owned(), response.error_code, None)?;
        let read = response
            .responses
            .into_iter()
            .flat_map(|t| t.partitions)
            .find(|p| p.partition_index == partition);
        Fetched::new(topic, offset, read.ok_or_else(|| leader.incomplete())?)
    }

    /// The offset at a timestamp in ms, or at `EARLIEST` or `LATEST`. Returns -1 if no record is that late.
    pub async fn offset_for(&self, topic: &Str, partition: i32, timestamp: i64) -> Result<i64, ClusterError> {
        let mut retry = self.retry();
        loop {
            match self.offset_once(topic, partition, timestamp, retry.is_again()).await {
                Err(error) if retry.wait(&error).await => {}
                result => return result,
            }
        }
    }

    async fn offset_once(
        &self,
        topic: &Str,
        partition: i32,
        timestamp: i64,
        fresh: bool,
    ) -> Result<i64, ClusterError> {
        let leader = self.leader(topic, partition, fresh).await?;
        let wanted = ListOffsetsPartition {
            partition_index: partition,
            current_leader_epoch: leader.leader_epoch,
            timestamp,
            ..Default::default()
        };
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics: vec![ListOffsetsTopic { name: topic.clone(), partitions: vec![wanted] }],
            ..ListOffsetsRequest::default()
        };
        let response = leader.node.call(&request).await?;
        let found =
            response.topics.into_iter().flat_map(|t| t.partitions).find(|p| p.partition_index == partition);
        let found = found.ok_or_else(|| leader.incomplete())?;
        ClusterError::check(|| format!("{topic}-{partition}"), found.error_code, None)?;
        Ok(found.offset)
    }
}

/// A request without a fetch session. The leader fills the response in the order of `partitions`.
pub fn fetch_request<'a>(
    partitions: impl IntoIterator<Item = (&'a Str, Uuid, FetchPartition)>,
    options: FetchOptions,
) -> FetchRequest {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for (topic, topic_id, partition) in partitions {
        match topics.last_mut() {
            Some(last) if last.topic == *topic => last.partitions.push(partition),
            _ => topics.push(FetchTopic { topic: topic.clone(), topic_id, partitions: vec![partition] }),
        }
    }
    FetchRequest {
        max_wait_ms: millis(options.max_wait),
        min_bytes: options.min_bytes,
        max_bytes: options.max_bytes,
        isolation_level: i8::from(options.read_committed),
        session_epoch: -1,
        topics,
        ..FetchRequest::default()
    }
}

/// The error after `DOWNLOAD_WAIT_MAX`.
pub fn download_timed_out(topic: &Str, partition: i32, offset: i64) -> ClusterError {
    ClusterError::Refused {
        what: position(topic, partition, offset),
        code: ErrorCode::RequestTimedOut,
        message: "the broker has not received the records from its object store".to_owned(),
    }
}

fn position(topic: &Str, partition: i32, offset: i64) -> String {
    format!("{topic}-{partition} at offset {offset}")
}

fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
