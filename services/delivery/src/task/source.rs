//! Reads the committed records of a task's partitions into batches.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use client::consumer::{Connections, Consumer, ConsumerOptions, Event, PartitionRecords, start_offsets};
use host::Instant;
use protocol::{Str, Uuid};
use wire::client::LATEST;

use super::TaskError;
use super::feed::Feed;
use super::topics::Selected;
use crate::batch::Record;
use crate::definition::Definition;
use crate::unpacking::Unpacking;

/// How long `read_some` waits without progress.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// The batches of one partition keep the whole response in memory.
const HELD_FETCH_BYTES_MIN: usize = 128 << 10;
const CROWDED_WAIT: Duration = Duration::from_millis(3);
const CROWDED_DELAY_MAX: Duration = Duration::from_millis(250);
/// A revoked partition first finishes its call, which may take 15 minutes.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(1000);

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

/// The same for all partitions of several topics.
pub(super) async fn offsets_of_topics(
    kafka: &Connections,
    topics: &BTreeMap<String, Selected>,
    time: i64,
) -> Result<BTreeMap<String, BTreeMap<i32, i64>>, TaskError> {
    let mut partitions = Vec::new();
    for (name, topic) in topics {
        partitions.extend((0..topic.partitions).map(|index| (Str::from(name.as_str()), index)));
    }
    let mut offsets: BTreeMap<String, BTreeMap<i32, i64>> = BTreeMap::new();
    for ((topic, index), offset) in start_offsets(&kafka.cluster, partitions, time, true).await {
        offsets.entry(topic.to_string()).or_default().insert(index, offset?);
    }
    Ok(offsets)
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
}

/// Records are copied here, because a slice would keep its whole fetch response in memory. Its blocks start small, and
/// serve one partition, so that a few waiting records keep little memory.
#[derive(Default)]
struct Arena {
    block: BytesMut,
    copied_bytes: usize,
}

impl Arena {
    fn copy(&mut self, field: &[u8]) -> Bytes {
        if field.len() > 8 << 10 {
            return Bytes::copy_from_slice(field);
        }
        if self.block.capacity() < field.len() {
            self.block = BytesMut::with_capacity((self.copied_bytes / 4).clamp(field.len(), 64 << 10));
        }
        self.copied_bytes += field.len();
        self.block.extend_from_slice(field);
        self.block.split().freeze()
    }
}

pub(super) struct Source {
    kafka: Connections,
    feed: Feed,
    topic: (Str, Uuid),
    positions: BTreeMap<i32, i64>,
    /// Where to stop, for example at the ends of a plan that is being repeated.
    limits: BTreeMap<i32, i64>,
    /// Events that have left the consumer, such as the records of a fetch that did not fit the previous batch.
    ready: VecDeque<Event>,
    /// The same for each held partition.
    held: BTreeMap<i32, VecDeque<Event>>,
    held_bytes_max: usize,
    /// The held fetches leave little room, so a further one might be dropped.
    is_crowded: bool,
    polled_at: Instant,
    /// The partitions that are unavailable. The others continue.
    failing: BTreeMap<i32, TaskError>,
    /// Since when an open transaction holds back the records of a partition, in milliseconds.
    blocked: BTreeMap<i32, i64>,
    /// The size with which a record counts for a batch.
    pub(super) weigh: Box<dyn Fn(&Record) -> usize + Send + Sync>,
}

pub(super) fn options(batch_bytes: usize) -> ConsumerOptions {
    let buffer_bytes_max = (batch_bytes / 2).clamp(1 << 20, 16 << 20);
    ConsumerOptions { read_committed: true, buffer_bytes_max, ..Default::default() }
}

impl Source {
    pub(super) fn new(kafka: &Connections, topic: &str, topic_id: Uuid, options: ConsumerOptions) -> Source {
        Source::with(Feed::Own(Box::new(Consumer::new(kafka.clone(), options))), kafka, topic, topic_id)
    }

    /// For `read_some` of these offsets.
    pub(super) fn of_range(
        kafka: &Connections,
        (topic, topic_id): (&str, Uuid),
        partition: i32,
        offsets: Range<i64>,
    ) -> Source {
        let mut source = Source::new(kafka, topic, topic_id, options(0));
        if !offsets.is_empty() {
            source.assign(partition, offsets.start, Some(offsets.end));
        }
        source
    }

    /// For a function. Each partition may keep a fetch, so their size depends on the number of partitions.
    ///
    /// A group comes with whether it commits in transactions. The caller must `seek` in each partition that it assigns.
    pub(super) fn of_tracks(
        kafka: &Connections,
        of: &Definition,
        (topic_id, partitions): (Uuid, i32),
        group: Option<(&str, bool)>,
    ) -> Source {
        let options = ConsumerOptions {
            partition_bytes_max: (of.batch_bytes / 4 / partitions.max(1) as usize).clamp(16 << 10, 1 << 20),
            fetch_bytes_max: 2 << 20,
            rebalance_timeout: REBALANCE_TIMEOUT,
            fences_writers: group.is_some_and(|(_, is_transactional)| is_transactional),
            ..options(of.batch_bytes)
        };
        let consumer = match group {
            Some((group, _)) => {
                Consumer::subscribe(kafka.clone(), options, group, &[of.topic.as_str().into()])
            }
            None => Consumer::new(kafka.clone(), options),
        };
        Source {
            held_bytes_max: of.batch_bytes / 2,
            ..Source::with(Feed::Own(Box::new(consumer)), kafka, &of.topic, topic_id)
        }
    }

    pub(super) fn with(feed: Feed, kafka: &Connections, topic: &str, topic_id: Uuid) -> Source {
        Source {
            kafka: kafka.clone(),
            feed,
            topic: (topic.into(), topic_id),
            positions: BTreeMap::new(),
            limits: BTreeMap::new(),
            ready: VecDeque::new(),
            held: BTreeMap::new(),
            held_bytes_max: 0,
            is_crowded: false,
            polled_at: Instant::default(),
            failing: BTreeMap::new(),
            blocked: BTreeMap::new(),
            weigh: Box::new(size_bytes),
        }
    }

    /// Counts each record with its size after unpacking.
    pub(super) fn weigh_parts(&mut self, unpacking: Unpacking) {
        self.weigh = Box::new(move |record| {
            let parts = unpacking.parts_of(record).unwrap_or_default();
            size_bytes(record).max(parts.iter().map(size_bytes).sum())
        });
    }

    pub(super) fn assign(&mut self, partition: i32, offset: i64, limit: Option<i64>) {
        self.feed.assign((self.topic.0.clone(), partition), offset);
        self.positions.insert(partition, offset);
        self.limits.extend(limit.map(|limit| (partition, limit)));
    }

    pub(super) fn unassign(&mut self, partition: i32) {
        let named = (self.topic.0.clone(), partition);
        self.feed.unassign(&named);
        self.ready.retain(|event| event.partition() != Some(&named));
        self.positions.remove(&partition);
        self.failing.remove(&partition);
        self.blocked.remove(&partition);
    }

    pub(super) fn positions(&self) -> &BTreeMap<i32, i64> {
        &self.positions
    }

    /// The consumer of a source from `of_tracks`.
    pub(super) fn consumer(&mut self) -> &mut Consumer {
        match &mut self.feed {
            Feed::Own(consumer) => consumer,
            Feed::Shared(_) => unreachable!("a function has its own consumer"),
        }
    }

    /// Leaves the group.
    pub(super) async fn close(self) {
        if let Feed::Own(consumer) = self.feed {
            consumer.close().await;
        }
    }

    /// Call it before other work. A topic with a shared consumer then keeps no fetched records, and delays no other.
    pub(super) fn rest(&mut self) {
        if let Feed::Shared(tap) = &self.feed {
            tap.rest(std::mem::take(&mut self.ready));
        }
    }

    /// For an event that the caller cannot apply yet.
    pub(super) fn put_back(&mut self, event: Event) {
        self.ready.push_front(event);
    }

    pub(super) fn topic_id(&self) -> Uuid {
        self.topic.1
    }

    /// Also continues after an error.
    pub(super) fn seek(&mut self, partition: i32, offset: i64) {
        let named = (self.topic.0.clone(), partition);
        self.consumer().seek(&named, offset);
        self.consumer().resume(&named);
        self.positions.insert(partition, offset);
        self.ready.retain(|event| event.partition() != Some(&named));
        self.held.entry(partition).and_modify(VecDeque::clear);
    }

    /// A held partition has no events. It keeps what is already fetched, if there is room.
    pub(super) fn set_held(&mut self, partition: i32, is_held: bool) {
        if is_held != self.held.contains_key(&partition) {
            let named = (self.topic.0.clone(), partition);
            self.consumer().set_held(&named, is_held);
            match self.held.remove(&partition) {
                Some(events) => {
                    self.is_crowded &= events.is_empty();
                    self.ready.extend(events);
                }
                None => {
                    let (own, others) = self
                        .ready
                        .drain(..)
                        .partition(|it| it.partition().is_some_and(|it| it.1 == partition));
                    self.ready = others;
                    self.held.insert(partition, own);
                    self.limit_held(partition);
                }
            }
        }
    }

    /// Drops the fetches of this partition if the others have used up the room. It reads them again later.
    fn limit_held(&mut self, partition: i32) {
        let bytes = |event: &Event| {
            if let Event::Records(records) = event {
                records.memory_bytes().max(HELD_FETCH_BYTES_MIN)
            } else {
                0
            }
        };
        let own: usize = self.held[&partition].iter().map(bytes).sum();
        if own == 0 {
            return;
        }
        let all: usize = self.held.values().flatten().map(bytes).sum();
        self.is_crowded = all > self.held_bytes_max / 4 * 3;
        if all - own > self.held_bytes_max {
            self.seek(partition, self.positions[&partition]);
        }
    }

    /// For a partition that the group takes away.
    pub(super) fn forget(&mut self, partition: i32) {
        self.set_held(partition, true);
        self.held.remove(&partition);
        self.failing.remove(&partition);
        self.blocked.remove(&partition);
    }

    /// Reads from these offsets to the present ends of their partitions.
    pub(super) async fn assign_to_end(&mut self, starts: &BTreeMap<i32, i64>) -> Result<(), TaskError> {
        for (partition, end) in
            offsets_at(&self.kafka, &self.topic.0, starts.clone().into_keys(), LATEST).await?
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
            let Some(event) = self.next_event(until).await? else {
                return Err(TaskError::Unavailable(format!("reading topic {} timed out", self.topic.0)));
            };
            self.check_topic()?;
            self.apply(event, &mut collected, bytes_max)?;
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

    /// None at the deadline. An error concerns the group. Cancellation is safe, as for `Consumer::poll`.
    pub(super) async fn next_event(&mut self, until: Instant) -> Result<Option<Event>, TaskError> {
        if let Some(event) = self.ready.pop_front() {
            return Ok(Some(event));
        }
        let clock = self.kafka.host.clock().clone();
        // A caller whose work advances cancels this wait, and so uses up the held fetches first.
        if self.is_crowded && clock.now() < self.polled_at + CROWDED_DELAY_MAX {
            clock.sleep(CROWDED_WAIT).await;
        }
        while let Ok(event) = clock.timeout_at(until, self.feed.poll(&self.positions)).await {
            self.polled_at = clock.now();
            let event = event?;
            let Some(index) = event.partition().map(|it| it.1).filter(|it| self.held.contains_key(it)) else {
                return Ok(Some(event));
            };
            self.held.entry(index).or_default().push_back(event);
            self.limit_held(index);
        }
        Ok(None)
    }

    pub(super) fn check_topic(&self) -> Result<(), TaskError> {
        let (name, id) = &self.topic;
        match self.kafka.cluster.view().topics.get(name) {
            Some(topic) if topic.id != *id => {
                Err(TaskError::Stopped(format!("topic {name} was created again; reset the delivery")))
            }
            _ => Ok(()),
        }
    }

    /// An error concerns the partition of the event.
    pub(super) fn apply(
        &mut self,
        event: Event,
        into: &mut Collected,
        bytes_max: usize,
    ) -> Result<(), TaskError> {
        let name = &self.topic.0;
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
                self.feed.resume(&partition);
            }
            Event::Failed { error, .. } => return Err(error.into()),
            Event::Assigned(_) | Event::Revoked(_) | Event::Lost(_) => {}
        }
        Ok(())
    }

    fn take(
        &mut self,
        mut records: PartitionRecords,
        into: &mut Collected,
        bytes_max: usize,
    ) -> Result<(), TaskError> {
        let partition = records.partition.1;
        let limit = self.limits.get(&partition).copied().unwrap_or(i64::MAX);
        let mut arena = Arena::default();
        while let Some(record) = records.next() {
            let record = record?;
            if record.offset.0 >= limit {
                break;
            }
            let record = Record::new(partition, record, records.timestamp_type, |field| arena.copy(&field));
            into.bytes = into.bytes.saturating_add((self.weigh)(&record));
            into.records.push(record);
            if into.bytes >= bytes_max {
                break;
            }
        }
        self.advance(partition, records.next_offset(), into);
        if into.bytes >= bytes_max && self.positions.contains_key(&partition) {
            self.ready.push_front(Event::Records(records));
        }
        Ok(())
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
            self.feed.unassign(&(self.topic.0.clone(), partition));
        }
    }
}
