//! Reads several partitions within one byte budget, and waits until they have enough data.
//!
//! ```text
//!   read_all   reads each partition in order; each gets the budget that the others have left
//!   wait       parks at all partitions, then reads those that changed, until there is enough data or the time is up
//! ```
//! A set may leave out idle partitions. They join it when they change.
//!
//! This module knows nothing of requests, sessions or quotas. A [`Reader`] adds those for each partition.
//!
//! **Invariant:** a set holds one result for each partition. A new read replaces the old one and releases its bytes.

use std::pin::pin;
use std::sync::Arc;

use futures_util::future::{select, select_all};
use host::{Clock, Instant};
use protocol::ErrorCode;
use tiered::Download;

use super::waiters::{Isolation, Parked};
use super::{Offsets, ParkGuard, Partition};

/// One partition of a set.
#[derive(Debug)]
pub struct PartitionRead<T> {
    pub request: T,
    /// The local replica, or the reason why there is none.
    pub partition: Result<Arc<Partition>, ErrorCode>,
}

/// How many bytes a set reads in total.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    /// The set waits until it has this many.
    pub bytes_min: u64,
    pub bytes_max: u64,
}

/// The limits of one read.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub isolation: Isolation,
    /// The rest of the budget.
    pub bytes_max: u64,
    /// The set has no records yet. The first batch may exceed the budget, so that the client makes progress.
    pub at_least_one: bool,
}

/// The result of one read.
#[derive(Debug)]
pub struct ReadOutcome<T> {
    pub response: T,
    /// The size of the records in the response.
    pub bytes: u64,
    /// Available bytes that are not in the response. They count for `bytes_min`, because no wait would add them.
    pub left_out_bytes: u64,
    /// The offsets of the partition at the time of the read. None ends the wait, for example after an error.
    pub wait_from: Option<Offsets>,
    /// The records are on their way from tiered storage.
    pub download: Option<Download>,
}

/// Reads one partition of a [`ReadSet`] on behalf of a request.
pub trait Reader {
    /// The part of the request that concerns one partition.
    type Request;
    /// The part of the response that concerns one partition.
    type Response;

    fn read(
        &self,
        wanted: &PartitionRead<Self::Request>,
        limits: Limits,
    ) -> impl Future<Output = ReadOutcome<Self::Response>> + Send;

    /// The idle partitions that have changed. They are no longer idle.
    fn take_changed(&self) -> Vec<PartitionRead<Self::Request>>;
}

/// The partitions of one request, and the latest result for each.
pub struct ReadSet<R: Reader> {
    isolation: Isolation,
    budget: Budget,
    reads: Vec<PartitionRead<R::Request>>,
    /// In the order of `reads`.
    outcomes: Vec<ReadOutcome<R::Response>>,
    bytes: u64,
    left_out_bytes: u64,
    /// The waiter of the idle partitions, if there are any.
    idle: Option<Arc<Parked>>,
}

impl<R: Reader> ReadSet<R> {
    pub fn new(
        reads: Vec<PartitionRead<R::Request>>,
        idle: Option<Arc<Parked>>,
        isolation: Isolation,
        budget: Budget,
    ) -> ReadSet<R> {
        let outcomes = Vec::with_capacity(reads.len());
        ReadSet { isolation, budget, outcomes, reads, bytes: 0, left_out_bytes: 0, idle }
    }

    /// Reads every partition that has no result yet.
    pub async fn read_all(&mut self, reader: &R) {
        for wanted in &self.reads[self.outcomes.len()..] {
            let outcome = reader.read(wanted, self.limits()).await;
            self.bytes += outcome.bytes;
            self.left_out_bytes += outcome.left_out_bytes;
            self.outcomes.push(outcome);
        }
    }

    /// Whether the response can be sent without waiting for more data.
    pub fn is_enough(&self) -> bool {
        self.missing_bytes() == 0
            || (self.outcomes.is_empty() && self.idle.is_none())
            || self.outcomes.iter().any(|outcome| outcome.wait_from.is_none())
    }

    fn missing_bytes(&self) -> u64 {
        self.budget.bytes_min.saturating_sub(self.bytes + self.left_out_bytes)
    }

    /// Whether a partition waits for tiered storage.
    pub fn is_downloading(&self) -> bool {
        self.outcomes.iter().any(|outcome| outcome.download.is_some())
    }

    /// After `read_all`: reads partitions again when they change, until there is enough data or the deadline passes.
    ///
    /// Dropping the future removes the set from the waiters of all partitions.
    pub async fn wait(&mut self, reader: &R, clock: &Clock, deadline: Instant) {
        while !self.is_enough() {
            let parked = Parked::new(self.missing_bytes() as i64);
            let places = self.park(&parked);
            let woken = clock.timeout_at(deadline, self.woken(&parked)).await;
            drop(places);
            for index in parked.take_moved() {
                self.bytes -= self.outcomes[index].bytes;
                self.left_out_bytes -= self.outcomes[index].left_out_bytes;
                self.outcomes[index] = reader.read(&self.reads[index], self.limits()).await;
                self.bytes += self.outcomes[index].bytes;
                self.left_out_bytes += self.outcomes[index].left_out_bytes;
            }
            if self.idle.is_some() {
                self.reads.extend(reader.take_changed());
                self.read_all(reader).await;
            }
            if woken.is_err() {
                return;
            }
        }
    }

    /// Waits until a partition wakes the set or a download finishes.
    fn woken<'a>(&self, parked: &'a Parked) -> impl Future<Output = ()> + Send + use<'a, R> {
        let all = self.outcomes.iter().enumerate();
        let mut downloads: Vec<(usize, Download)> =
            all.filter_map(|(index, outcome)| Some((index, outcome.download.clone()?))).collect();
        let idle = self.idle.clone();
        async move {
            let woken = async {
                match &idle {
                    Some(idle) => select(pin!(parked.woken()), pin!(idle.woken())).await.factor_first().0,
                    None => parked.woken().await,
                }
            };
            if downloads.is_empty() {
                return woken.await;
            }
            let first = select_all(downloads.iter_mut().map(|(_, download)| Box::pin(download.finished())));
            // Cancellation is safe: neither branch changes state.
            tokio::select! {
                biased;
                () = woken => {}
                _ = first => {}
            }
            downloads
                .iter()
                .filter(|(_, download)| download.is_finished())
                .for_each(|(index, _)| parked.note(*index));
        }
    }

    fn limits(&self) -> Limits {
        let bytes_max = self.budget.bytes_max.saturating_sub(self.bytes);
        Limits { isolation: self.isolation, bytes_max, at_least_one: self.bytes == 0 }
    }

    /// Parks at every partition. A partition that got readable records since its last read wakes the set immediately.
    fn park(&self, parked: &Arc<Parked>) -> Vec<ParkGuard> {
        let all = self.reads.iter().zip(&self.outcomes).enumerate();
        let places = all.filter_map(|(index, (wanted, outcome))| {
            let partition = wanted.partition.as_ref().ok()?;
            partition.park((parked, index), self.isolation, outcome.wait_from.as_ref()?)
        });
        places.collect()
    }

    /// The size of all records that were read.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Each local replica, with the size of the records that were read from it.
    pub fn bytes_by_partition(&self) -> impl Iterator<Item = (&Arc<Partition>, u64)> {
        let all = self.reads.iter().zip(&self.outcomes);
        all.filter_map(|(wanted, outcome)| Some((wanted.partition.as_ref().ok()?, outcome.bytes)))
    }

    /// The partitions that returned records, with their size.
    pub fn with_records(&self) -> impl Iterator<Item = (&R::Request, &Arc<Partition>, u64)> {
        let all = self.reads.iter().zip(&self.outcomes).filter(|(_, outcome)| outcome.bytes > 0);
        all.filter_map(|(wanted, outcome)| {
            Some((&wanted.request, wanted.partition.as_ref().ok()?, outcome.bytes))
        })
    }

    pub fn isolation(&self) -> Isolation {
        self.isolation
    }

    /// The partitions that returned no records and could wait, with their offsets at that time.
    pub fn without_records(&self) -> impl Iterator<Item = (&R::Request, &Arc<Partition>, &Offsets)> {
        let all = self.reads.iter().zip(&self.outcomes);
        all.filter(|(_, outcome)| outcome.bytes == 0 && outcome.download.is_none()).filter_map(
            |(wanted, outcome)| {
                Some((&wanted.request, wanted.partition.as_ref().ok()?, outcome.wait_from.as_ref()?))
            },
        )
    }

    /// The request and the response of each partition, in the original order.
    pub fn into_responses(self) -> impl ExactSizeIterator<Item = (R::Request, R::Response)> {
        self.reads.into_iter().zip(self.outcomes).map(|(wanted, outcome)| (wanted.request, outcome.response))
    }
}
