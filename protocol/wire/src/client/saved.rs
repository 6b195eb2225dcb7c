//! Saves the end of a log in a topic, before a cluster of a pair removes it.
//!
//! A saved record keeps its key, value, timestamp, headers and codec, and gets one more header. A save that is repeated writes
//! records twice, and readers recognize them by that header.

mod origin;

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use protocol::batch::{
    Batch, BatchBuilder, BatchError, BatchHeader, BatchOptions, Compression, ControlRecord,
    ControlRecordType, batches,
};
use protocol::messages::CreateTopicsRequest;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::{ErrorCode, Records, Str, Uuid, bounds};

use super::{Cluster, ClusterError, NamedPartition};
pub use origin::{Origin, SAVED_HEADER, Status};

const BATCH_BYTES: usize = 1 << 20;
/// The default of the cluster may be 1, or exceed the number of its brokers.
const REPLICAS_MAX: i16 = 3;
/// The topic accepts and keeps every record, regardless of the cluster's defaults.
const TOPIC_CONFIGS: [(&str, &str); 9] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
    ("max.message.bytes", "1073741824"),
    ("segment.bytes", "1073741824"),
    ("message.timestamp.type", "CreateTime"),
    ("message.timestamp.before.max.ms", "9223372036854775807"),
    ("message.timestamp.after.max.ms", "9223372036854775807"),
    ("weir.flush.on.acknowledge", "true"),
];

/// The records of one partition that must be saved.
#[derive(Clone, Debug, Default)]
pub struct Tail {
    pub partition: NamedPartition,
    pub topic_id: Uuid,
    pub offsets: Range<i64>,
    /// Transactions that begin before `offsets` and are aborted by the cut: the first offset by producer id.
    pub undone: BTreeMap<i64, i64>,
    /// Committed records below this offset are `Status::Unverified`.
    pub verified_from: i64,
    /// The partition has saved records itself. They keep their origin.
    pub is_saved: bool,
}

/// The log that has a tail.
pub trait TailLog: Sync {
    type Error: From<ClusterError> + Send;

    /// Batches from `offset` on. Empty only if the log has none.
    fn read(&self, offset: i64) -> impl Future<Output = Result<Bytes, Self::Error>> + Send;
}

/// The transactions of a tail that were not committed.
#[derive(Default)]
struct Outcomes {
    /// The first offset by producer id.
    open: BTreeMap<i64, i64>,
    /// The offset of the marker, by producer id and first offset.
    aborted: BTreeMap<(i64, i64), i64>,
}

impl Outcomes {
    fn visit(&mut self, batch: &Batch) {
        let id = batch.header.producer_id.0;
        let offset = batch.header.base_offset.0;
        if batch.header.is_control() {
            let first = self.open.remove(&id).filter(|_| is_commit(batch) != Some(true));
            self.aborted.extend(first.map(|first| ((id, first), offset)));
        } else if batch.header.is_transactional() {
            self.open.entry(id).or_insert(offset);
        }
    }

    fn status(&self, header: &BatchHeader) -> Status {
        let id = header.producer_id.0;
        let offset = header.base_offset.0;
        let last_abort = self.aborted.range((id, i64::MIN)..=(id, offset)).next_back();
        if self.open.get(&id).is_some_and(|first| *first <= offset) {
            Status::Open
        } else if last_abort.is_some_and(|(_, marker)| offset < *marker) {
            Status::Aborted
        } else {
            Status::Committed
        }
    }
}

impl Tail {
    /// Writes the records to `topic`, and returns their number when they are committed and flushed.
    pub async fn save<L: TailLog>(&self, log: &L, cluster: &Cluster, topic: &Str) -> Result<u64, L::Error> {
        let start = self.first_offset();
        let mut outcomes = Outcomes::default();
        let mut offset = start;
        while let Some(read) = self.read(log, &mut offset).await? {
            read.iter().for_each(|batch| outcomes.visit(batch));
        }
        let mut writer = Writer { cluster, topic, batch: None, compression: Compression::None, count: 0 };
        offset = start;
        while let Some(read) = self.read(log, &mut offset).await? {
            for batch in read {
                if let Some(status) = self.status(&batch.header, &outcomes) {
                    self.write(&batch, status, &mut writer).await?;
                }
            }
        }
        writer.flush().await?;
        Ok(writer.count)
    }

    fn first_offset(&self) -> i64 {
        self.undone.values().copied().fold(self.offsets.start, i64::min)
    }

    /// Reads the next batches and advances `offset`. None at the end.
    async fn read<L: TailLog>(&self, log: &L, offset: &mut i64) -> Result<Option<Vec<Batch>>, L::Error> {
        if *offset >= self.offsets.end {
            return Ok(None);
        }
        let bytes = log.read(*offset).await?;
        let checked = batches(bytes).map(|batch| batch.and_then(|batch| batch.check_crc().map(|()| batch)));
        let read =
            checked.collect::<Result<Vec<Batch>, BatchError>>().map_err(|error| self.damaged(&error))?;
        *offset = read.last().map_or(self.offsets.end, |last| last.header.next_offset().0);
        Ok(Some(read))
    }

    /// None if the batch is not saved.
    fn status(&self, header: &BatchHeader, outcomes: &Outcomes) -> Option<Status> {
        let offset = header.base_offset.0;
        let status = outcomes.status(header);
        let is_removed = header.next_offset().0 > self.offsets.start;
        let is_undone = self.undone.get(&header.producer_id.0).is_some_and(|first| *first <= offset);
        match status {
            _ if header.is_control() => None,
            Status::Committed if offset < self.verified_from => Some(Status::Unverified),
            Status::Committed => (is_removed || is_undone).then_some(status),
            _ => (is_removed && !self.is_saved).then_some(status),
        }
    }

    async fn write(
        &self,
        batch: &Batch,
        status: Status,
        writer: &mut Writer<'_>,
    ) -> Result<(), ClusterError> {
        let (topic, partition) = self.partition.clone();
        let leader_epoch = batch.header.leader_epoch.0;
        let mut origin =
            Origin { topic, partition, offset: 0, status, leader_epoch, topic_id: self.topic_id };
        let compression = batch.header.compression().map_err(|error| self.damaged(&error))?;
        if std::mem::replace(&mut writer.compression, compression) != compression {
            writer.flush().await?;
        }
        let options = BatchOptions { compression, ..BatchOptions::default() };
        for record in
            batch.records(bounds::DECOMPRESSED_BATCH_BYTES_MAX).map_err(|error| self.damaged(&error))?
        {
            let mut record = record.map_err(|error| self.damaged(&error))?;
            // The log can start within a batch.
            if record.offset.0 < self.first_offset() {
                continue;
            }
            origin.offset = record.offset.0;
            record.headers.extend((!self.is_saved).then(|| origin.to_header(SAVED_HEADER)));
            let builder = writer.batch.get_or_insert_with(|| BatchBuilder::new(options));
            builder.append(record.timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
            if builder.size_bytes() >= BATCH_BYTES {
                writer.flush().await?;
            }
        }
        Ok(())
    }

    fn damaged(&self, error: &BatchError) -> ClusterError {
        let what = format!("{}-{}", self.partition.0, self.partition.1);
        ClusterError::Refused { what, code: ErrorCode::CorruptMessage, message: error.to_string() }
    }
}

struct Writer<'a> {
    cluster: &'a Cluster,
    topic: &'a Str,
    batch: Option<BatchBuilder>,
    compression: Compression,
    count: u64,
}

impl Writer<'_> {
    async fn flush(&mut self) -> Result<(), ClusterError> {
        let Some(builder) = self.batch.take() else { return Ok(()) };
        if self.count == 0 && self.cluster.leader(self.topic, 0, false).await.is_err() {
            self.create_topic().await?;
        }
        self.count += u64::from(builder.record_count().unsigned_abs());
        let records = Records::from(&builder.finish());
        self.cluster.produce_batch(self.topic, 0, records, -1).await.map(drop)
    }

    async fn create_topic(&self) -> Result<(), ClusterError> {
        let config = |(name, value)| CreatableTopicConfig {
            name: Str::from_static(name),
            value: Some(Str::from_static(value)),
            ..Default::default()
        };
        let mut topic = CreatableTopic {
            name: self.topic.clone(),
            num_partitions: 1,
            replication_factor: REPLICAS_MAX,
            configs: TOPIC_CONFIGS.map(config).to_vec(),
            ..Default::default()
        };
        // Only the controller knows the brokers that are down. They get their replicas when they return.
        loop {
            let request = CreateTopicsRequest { topics: vec![topic.clone()], ..Default::default() };
            let response = self.cluster.call_any(&request, true).await?;
            let mut new =
                response.topics.iter().filter(|it| it.error_code != ErrorCode::TopicAlreadyExists.code());
            let Some(it) = new.next() else { return Ok(()) };
            if it.error_code != ErrorCode::InvalidReplicationFactor.code() || topic.replication_factor == 1 {
                let what = || format!("topic {}", it.name);
                return ClusterError::check(what, it.error_code, it.error_message.as_ref());
            }
            topic.replication_factor -= 1;
        }
    }
}

/// Whether a batch is a commit or an abort marker. None if it is neither.
pub fn is_commit(batch: &Batch) -> Option<bool> {
    let marker = Some(batch).filter(|batch| batch.header.is_control())?;
    let record = marker.records(bounds::DECOMPRESSED_BATCH_BYTES_MAX).ok()?.next()?.ok()?;
    match ControlRecord::read(&record).ok()??.kind() {
        ControlRecordType::Commit => Some(true),
        ControlRecordType::Abort => Some(false),
        _ => None,
    }
}
