//! Reads the committed records of a task's partitions into batches.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use client::consumer::{Connections, Consumer, ConsumerOptions, Event, PartitionRecords, start_offsets};
use host::Instant;
use protocol::{Str, Uuid};
use wire::client::LATEST;

use super::TaskError;
use crate::batch::Record;
use crate::definition::Definition;

/// How long `read_some` waits without progress.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// The offsets at a time, at `EARLIEST`, or at `LATEST`, which is the last stable offset.
pub(super) async fn offsets_at(
    kafka: &Connections,
    topic: &str,
    partitions: impl Iterator<Item = i32>,
    time: i64,
) -> Result<BTreeMap<i32, i64>, TaskError> {
    let partitions = partitions.map(|index| (Str::from(topic), index)).collect();
    let offsets = start_offsets(&kafka.cluster, partitions, time, true).await;
    offsets.into_iter().map(|((_, index), offset)| Ok((index, offset?))).collect()
}

/// The memory of a record.
pub(super) fn size_bytes(record: &Record) -> usize {
    let length = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
    let header = |it: &(String, Option<Bytes>)| size_of_val(it) + it.0.len() + length(&it.1);
    size_of::<Record>()
        + length(&record.key)
        + length(&record.value)
        + record.headers.iter().map(header).sum::<usize>()
}

#[derive(Default)]
pub(super) struct Collected {
    pub(super) records: Vec<Record>,
    pub(super) ends: BTreeMap<i32, i64>,
    pub(super) bytes: usize,
    /// Offsets that the log no longer has.
    pub(super) gaps: Vec<(i32, Range<i64>)>,
    /// The last event, if a consumer group has changed the assignment.
    pub(super) rebalance: Option<Event>,
}

pub(super) struct Source {
    kafka: Connections,
    pub(super) consumer: Consumer,
    topic: (Str, Uuid),
    positions: BTreeMap<i32, i64>,
    /// Where to stop, for example at the ends of a plan that is being repeated.
    limits: BTreeMap<i32, i64>,
    /// The records of a fetch that did not fit the previous batch.
    rest: Option<PartitionRecords>,
    /// Records are copied here, because a slice would keep its whole fetch response in memory.
    arena: BytesMut,
    /// The partitions that are unavailable. The others continue.
    failing: BTreeMap<i32, TaskError>,
    /// Since when an open transaction holds back the records of a partition, in milliseconds.
    blocked: BTreeMap<i32, i64>,
    /// The size with which a record counts for a batch.
    pub(super) weigh: fn(&Record) -> usize,
}

fn options(batch_bytes: usize) -> ConsumerOptions {
    let buffer_bytes_max = (batch_bytes / 2).clamp(1 << 20, 16 << 20);
    ConsumerOptions { read_committed: true, buffer_bytes_max, ..Default::default() }
}

impl Source {
    pub(super) fn new(kafka: &Connections, topic: &str, topic_id: Uuid, batch_bytes: usize) -> Source {
        Source::with(Consumer::new(kafka.clone(), options(batch_bytes)), kafka, topic, topic_id)
    }

    /// The caller must `seek` in each partition that the group assigns.
    pub(super) fn in_group(kafka: &Connections, group: &str, of: &Definition, topic_id: Uuid) -> Source {
        let topics = [of.topic.as_str().into()];
        let consumer = Consumer::subscribe(kafka.clone(), options(of.batch_bytes), group, &topics);
        Source::with(consumer, kafka, &of.topic, topic_id)
    }

    fn with(consumer: Consumer, kafka: &Connections, topic: &str, topic_id: Uuid) -> Source {
        Source {
            kafka: kafka.clone(),
            consumer,
            topic: (topic.into(), topic_id),
            positions: BTreeMap::new(),
            limits: BTreeMap::new(),
            rest: None,
            arena: BytesMut::new(),
            failing: BTreeMap::new(),
            blocked: BTreeMap::new(),
            weigh: size_bytes,
        }
    }

    pub(super) fn assign(&mut self, partition: i32, offset: i64, limit: Option<i64>) {
        self.consumer.assign((self.topic.0.clone(), partition), Some(offset));
        self.positions.insert(partition, offset);
        self.limits.extend(limit.map(|limit| (partition, limit)));
    }

    pub(super) fn seek(&mut self, partition: i32, offset: i64) {
        self.consumer.seek(&(self.topic.0.clone(), partition), offset);
        self.positions.insert(partition, offset);
        self.rest.take_if(|rest| rest.partition.1 == partition);
    }

    /// Reads from these offsets to the present ends of their partitions.
    pub(super) async fn assign_to_end(&mut self, starts: &BTreeMap<i32, i64>) -> Result<(), TaskError> {
        let partitions: Vec<i32> = starts.keys().copied().collect();
        for (partition, end) in offsets_at(&self.kafka, &self.topic.0, partitions.into_iter(), LATEST).await?
        {
            if starts[&partition] < end {
                self.assign(partition, starts[&partition], Some(end));
            }
        }
        Ok(())
    }

    /// Reads until the limits of all partitions, or until it has enough.
    pub(super) async fn read_some(&mut self, count: usize, bytes_max: usize) -> Result<Collected, TaskError> {
        let mut collected = Collected::default();
        while !self.is_finished() && collected.records.len() < count && collected.bytes < bytes_max {
            let until = self.kafka.host.clock().now() + READ_TIMEOUT;
            if !self.read(&mut collected, bytes_max, until).await? {
                return Err(TaskError::Unavailable(format!("reading topic {} timed out", self.topic.0)));
            }
            self.error().map_or(Ok(()), Err)?;
        }
        Ok(collected)
    }

    pub(super) fn error(&self) -> Option<TaskError> {
        self.failing.values().next().cloned()
    }

    pub(super) fn blocked_since_ms(&self) -> Option<i64> {
        self.blocked.values().min().copied()
    }

    /// Whether all partitions have reached their limits.
    pub(super) fn is_finished(&self) -> bool {
        self.positions.is_empty()
    }

    /// Handles at most one event. Returns false if there was none until the deadline.
    pub(super) async fn read(
        &mut self,
        into: &mut Collected,
        bytes_max: usize,
        until: Instant,
    ) -> Result<bool, TaskError> {
        let event = match self.rest.take() {
            Some(records) => Event::Records(records),
            None => match self.kafka.host.clock().timeout_at(until, self.consumer.poll()).await {
                Ok(event) => event?,
                Err(_) => return Ok(false),
            },
        };
        let (name, id) = &self.topic;
        if self.kafka.cluster.view().topics.get(name).is_some_and(|topic| topic.id != *id) {
            return Err(TaskError::Stopped(format!("topic {name} was created again; reset the delivery")));
        }
        match event {
            Event::Records(records) => self.take(records, into, bytes_max)?,
            Event::Reset { partition: (_, index), offset }
            | Event::Truncated { partition: (_, index), offset } => {
                let position = self.positions[&index];
                if offset < position {
                    let text = format!(
                        "{name}-{index} has lost records before offset {position}; reset the delivery"
                    );
                    return Err(TaskError::Stopped(text));
                }
                if offset > position {
                    into.gaps.push((
                        index,
                        position..self.limits.get(&index).map_or(offset, |end| offset.min(*end)),
                    ));
                    self.advance(index, offset, into);
                }
            }
            Event::Idle { partition: (_, index), high_watermark } => {
                self.failing.remove(&index);
                if self.positions.get(&index).is_some_and(|position| *position < high_watermark) {
                    self.blocked.entry(index).or_insert(self.kafka.host.clock().wall_ms());
                }
            }
            Event::Failed { partition, error } if error.is_retriable() => {
                self.failing.insert(partition.1, error.into());
                self.consumer.resume(&partition);
            }
            Event::Failed { error, .. } => return Err(error.into()),
            Event::Revoked(ref partitions) | Event::Lost(ref partitions) => {
                self.failing.retain(|index, _| partitions.iter().all(|it| it.1 != *index));
                into.rebalance = Some(event);
            }
            Event::Assigned(_) => into.rebalance = Some(event),
        }
        Ok(true)
    }

    fn take(
        &mut self,
        mut records: PartitionRecords,
        into: &mut Collected,
        bytes_max: usize,
    ) -> Result<(), TaskError> {
        let partition = records.partition.1;
        let limit = self.limits.get(&partition).copied().unwrap_or(i64::MAX);
        for record in records.by_ref() {
            let record = record?;
            if record.offset.0 >= limit {
                break;
            }
            let mut headers = Vec::with_capacity(record.headers.len());
            for header in record.headers {
                headers.push((String::from_utf8_lossy(&header.key).into_owned(), self.copy(header.value)));
            }
            let (key, value) = (self.copy(record.key), self.copy(record.value));
            let record = Record {
                partition,
                offset: record.offset.0,
                timestamp_ms: record.timestamp,
                key,
                value,
                headers,
                origin: None,
            };
            into.bytes = into.bytes.saturating_add((self.weigh)(&record));
            into.records.push(record);
            if into.bytes >= bytes_max {
                break;
            }
        }
        self.advance(partition, records.next_offset(), into);
        if into.bytes >= bytes_max && self.positions.contains_key(&partition) {
            self.rest = Some(records);
        }
        Ok(())
    }

    fn copy(&mut self, field: Option<Bytes>) -> Option<Bytes> {
        let field = field?;
        if self.arena.capacity() < field.len() {
            self.arena = BytesMut::with_capacity(if field.len() > 8 << 10 { field.len() } else { 64 << 10 });
        }
        self.arena.extend_from_slice(&field);
        Some(self.arena.split().freeze())
    }

    fn advance(&mut self, partition: i32, offset: i64, into: &mut Collected) {
        let limit = self.limits.get(&partition).copied().unwrap_or(i64::MAX);
        self.failing.remove(&partition);
        if self.positions.insert(partition, offset) != Some(offset) {
            into.ends.insert(partition, offset.min(limit));
            self.blocked.remove(&partition);
        }
        if offset >= limit {
            self.positions.remove(&partition);
            self.consumer.unassign(&(self.topic.0.clone(), partition));
        }
    }
}
