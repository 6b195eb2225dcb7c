//! Ends a batch of changes at the same point of the merged order in all its partitions.
//!
//! A destination skips a change that is older than the last one of its key. If that one was a partial update, the row
//! would lack the older values. No batch may therefore pass a change that another partition still has in the topic.

use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::time::Duration;

use client::consumer::ConsumerOptions;

use super::TaskError;
use super::pending::{Rank, rank};
use super::source::{Collected, Source, options, size_bytes};
use crate::batch::{Record, share_thread};
use crate::changes::Changes;
use crate::decoding::Decoding;

const STEP_BYTES_MIN: usize = 16 << 10;
const FETCH_WAIT: Duration = Duration::from_millis(5);

#[derive(Default)]
struct Queue {
    records: VecDeque<Record>,
    /// Those of the first records.
    ranks: VecDeque<Rank>,
    bytes: usize,
    /// The offset after `records`.
    position: i64,
    /// The end of the partition when the batch was closed.
    end: i64,
}

pub(super) struct Alignment {
    queues: BTreeMap<i32, Queue>,
    aligned: Collected,
    bytes_max: usize,
}

impl Alignment {
    /// `starts` and `ends` have all partitions that were being read.
    pub(super) fn new(
        read: Collected,
        starts: &BTreeMap<i32, i64>,
        ends: &BTreeMap<i32, i64>,
        bytes_max: usize,
    ) -> Alignment {
        let queue = |(partition, end): (&i32, &i64)| {
            (*partition, Queue { position: starts[partition], end: *end, ..Queue::default() })
        };
        let mut alignment =
            Alignment { queues: ends.iter().map(queue).collect(), aligned: Collected::default(), bytes_max };
        alignment.add(read);
        alignment
    }

    /// How much it reads of a partition at a time.
    fn step_bytes(&self) -> usize {
        (self.bytes_max / 2 / self.queues.len()).max(STEP_BYTES_MIN)
    }

    /// For the source of `run`. A partition that is assigned again does not wait for a long fetch.
    pub(super) fn options(&self) -> ConsumerOptions {
        ConsumerOptions { partition_bytes_max: self.step_bytes(), fetch_wait_max: FETCH_WAIT, ..options(0) }
    }

    /// `source` has no partitions. Records after the end of the result are dropped.
    pub(super) async fn run(
        mut self,
        mut source: Source,
        changes: &Changes,
        decoding: &mut Decoding,
    ) -> Result<Collected, TaskError> {
        while self.aligned.bytes < self.bytes_max {
            self.refill(&mut source).await?;
            let bytes = self.aligned.bytes + self.queues.values().map(|queue| queue.bytes).sum::<usize>();
            if bytes <= self.bytes_max && self.queues.values().all(|queue| queue.position >= queue.end) {
                self.queues
                    .values_mut()
                    .for_each(|queue| self.aligned.records.extend(queue.records.drain(..)));
                break;
            }
            for Queue { records, ranks, .. } in self.queues.values_mut() {
                let unranked = &records.make_contiguous()[ranks.len()..];
                if !unranked.is_empty() {
                    let decoder = decoding.decoder(unranked).await?;
                    for record in unranked {
                        ranks.push_back(rank(changes, &decoder, record));
                        share_thread(ranks.len()).await;
                    }
                }
            }
            self.take_in_order();
        }
        for (partition, queue) in self.queues {
            self.aligned.ends.insert(partition, queue.records.front().map_or(queue.position, |it| it.offset));
        }
        Ok(self.aligned)
    }

    fn queue(&mut self, partition: i32) -> &mut Queue {
        self.queues.get_mut(&partition).expect("each partition that is read has a queue")
    }

    fn add(&mut self, read: Collected) {
        read.ends.into_iter().for_each(|(partition, end)| self.queue(partition).position = end);
        for record in read.records {
            let queue = self.queue(record.partition);
            queue.bytes += size_bytes(&record);
            queue.records.push_back(record);
        }
        self.aligned.gaps.extend(read.gaps);
    }

    /// Afterwards, only a partition that has reached its end has an empty queue. It also reads the short remainders,
    /// so that a batch without a backlog needs no ranks.
    async fn refill(&mut self, source: &mut Source) -> Result<(), TaskError> {
        let step_bytes = self.step_bytes();
        for (partition, queue) in &self.queues {
            let unread = queue.end - queue.position;
            if unread > 0 && (queue.bytes < step_bytes / 2 || unread <= queue.records.len() as i64 / 4) {
                source.assign(*partition, queue.position, Some(queue.end));
            }
        }
        while !source.is_finished() {
            let read = source.read_some(1, step_bytes).await?;
            if let Some(first) = read.records.first() {
                source.unassign(first.partition);
            }
            self.add(read);
        }
        Ok(())
    }

    /// Until the batch is full, or the next record of a partition is unknown.
    fn take_in_order(&mut self) {
        let first = |partition: i32, queue: &Queue| Some((*queue.ranks.front()?, partition));
        let mut firsts: BinaryHeap<_> =
            self.queues.iter().filter_map(|(index, queue)| first(*index, queue)).collect();
        while self.aligned.bytes < self.bytes_max
            && let Some((_, partition)) = firsts.pop()
        {
            let queue = self.queue(partition);
            let record = queue.records.pop_front().expect("each rank is of a queued record");
            queue.ranks.pop_front();
            queue.bytes -= size_bytes(&record);
            firsts.extend(first(partition, queue));
            let needs_refill = queue.records.is_empty() && queue.position < queue.end;
            self.aligned.bytes += size_bytes(&record);
            self.aligned.records.push(record);
            if needs_refill {
                return;
            }
        }
    }
}
