//! Applies the results of requests to the partitions.

use std::collections::BTreeMap;
use std::time::Duration;

use host::Instant;
use protocol::{ErrorCode, Str};
use wire::client::{ClusterError, DOWNLOAD_WAIT_MAX, Fetched, NamedPartition, download_timed_out};

use super::Fetcher;
use crate::consumer::fetch::{Outcome, Wanted};
use crate::consumer::partition::Partition;
use crate::consumer::{Divergence, Epochs, Event, OffsetReset, PartitionRecords};
use crate::{ClientError, ErrorKind};

/// How long a damaged batch is fetched again. That makes a broker of Weir check and repair it.
const REPAIR_WAIT: Duration = Duration::from_secs(2);

pub(super) enum Completed {
    Fetch {
        leader: i32,
        outcomes: Vec<(Wanted, Outcome)>,
    },
    Reset {
        partition: NamedPartition,
        ticket: u64,
        result: Result<i64, ClusterError>,
    },
    Check {
        partition: NamedPartition,
        ticket: u64,
        leader_epoch: i32,
        result: Result<Divergence, ClusterError>,
    },
    /// The error code of each topic.
    Refresh(Result<BTreeMap<Str, i16>, ClusterError>),
}

impl Fetcher {
    pub(super) fn complete(&mut self, completed: Completed) {
        self.is_dirty = true;
        // Partitions that fail together are retried together, so that they share a fetch again.
        if self.partitions.values().all(|state| state.failing_since.is_none()) {
            self.backoff.reset();
        }
        let retry_at = self.now() + self.backoff.clone().next_wait();
        match completed {
            Completed::Fetch { leader, outcomes } => {
                self.fetching.remove(&leader);
                for (wanted, outcome) in outcomes {
                    if self.end_request(&wanted.partition, wanted.ticket).is_some() {
                        self.apply_fetch(&wanted, outcome, retry_at);
                    }
                }
            }
            Completed::Reset { partition, ticket, result } => {
                match (self.end_request(&partition, ticket), result) {
                    (None, _) => {}
                    (Some(state), Ok(offset)) => {
                        state.fetch_offset = Some(offset);
                        self.events.push_back(Event::Reset { partition, offset });
                    }
                    (Some(_), Err(error)) => self.retry(&partition, error, retry_at),
                }
            }
            Completed::Check { partition, ticket, leader_epoch, result } => {
                match (self.end_request(&partition, ticket), result) {
                    (None, _) => {}
                    (Some(_), Ok(divergence)) => self.apply_check(partition, leader_epoch, divergence),
                    (Some(_), Err(error)) => self.retry(&partition, error, retry_at),
                }
            }
            Completed::Refresh(codes) => self.apply_refresh(&codes),
        }
    }

    /// None if the application has moved, paused or removed the partition since the request started.
    fn end_request(&mut self, partition: &NamedPartition, ticket: u64) -> Option<&mut Partition> {
        let state = self.partitions.get_mut(partition)?;
        state.request.take_if(|request| request.ticket == ticket)?;
        Some(state)
    }

    fn state(&mut self, partition: &NamedPartition) -> &mut Partition {
        self.partitions.get_mut(partition).expect("the caller has found the partition")
    }

    fn apply_fetch(&mut self, wanted: &Wanted, outcome: Outcome, retry_at: Instant) {
        let partition = &wanted.partition;
        let now = self.now();
        match outcome {
            Outcome::Fetched(fetched) => self.queue_records(wanted, &fetched),
            Outcome::Idle(fetched) => {
                self.queue_records(wanted, &fetched);
                let high_watermark = fetched.high_watermark;
                let idle_at = Some((wanted.offset, high_watermark));
                let state = self.state(partition);
                state.downloading_since = None;
                if std::mem::replace(&mut state.idle_at, idle_at) != idle_at {
                    self.events.push_back(Event::Idle { partition: partition.clone(), high_watermark });
                }
            }
            Outcome::Downloading => {
                let state = self.state(partition);
                state.failing_since = None;
                if now - *state.downloading_since.get_or_insert(now) >= DOWNLOAD_WAIT_MAX {
                    let error = download_timed_out(&partition.0, partition.1, wanted.offset);
                    self.fail(partition, error.into());
                }
            }
            Outcome::Omitted => self.state(partition).retry_at = retry_at,
            Outcome::Failed(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                self.lose_position(partition, error.into());
            }
            Outcome::Failed(error) => self.retry(partition, error, retry_at),
        }
    }

    fn queue_records(&mut self, wanted: &Wanted, fetched: &Fetched) {
        let read_committed = self.options.read_committed;
        let now = self.now();
        let state = self.state(&wanted.partition);
        let failing_since = state.failing_since.take().unwrap_or(now);
        state.readable_end = Some(fetched.readable_end(read_committed));
        match PartitionRecords::new(
            &wanted.partition,
            wanted.offset,
            fetched,
            read_committed,
            &mut state.epochs,
        ) {
            Ok(None) => {}
            Ok(Some(records)) => {
                state.fetch_offset = Some(records.end_offset);
                state.last_served = wanted.ticket;
                state.downloading_since = None;
                self.buffered_bytes += records.size_bytes;
                self.events.push_back(Event::Records(records));
            }
            Err(_) if now - failing_since < REPAIR_WAIT => {
                state.failing_since = Some(failing_since);
                state.retry_at = now + REPAIR_WAIT / 4;
            }
            Err(error) => self.fail(&wanted.partition, error),
        }
    }

    fn apply_check(&mut self, partition: NamedPartition, leader_epoch: i32, divergence: Divergence) {
        let view = self.connections.cluster.view();
        let state = self.state(&partition);
        // If the metadata has changed meanwhile, another leader may have responded. The check is then repeated.
        if state.route(&view, &partition).is_none_or(|route| route.leader_epoch != leader_epoch) {
            return;
        }
        if divergence == Divergence::Nowhere {
            state.checked_epoch = Some(leader_epoch);
            return;
        }
        if state.fetch_offset != state.position {
            // Perhaps only prefetched records are lost. The next check covers the delivered ones.
            state.rewind();
            self.discard_events(&partition);
            return;
        }
        state.checked_epoch = Some(leader_epoch);
        if let Divergence::At(offset) = divergence {
            state.fetch_offset = Some(offset);
            state.epochs = Epochs::default();
            self.events.push_back(Event::Truncated { partition, offset });
        } else {
            let name = format!("{}-{}", partition.0, partition.1);
            let message =
                format!("{name} has lost an unknown range of records in an unclean leader election");
            self.lose_position(&partition, ClientError::local(ErrorKind::OutOfRange, name, message));
        }
    }

    fn apply_refresh(&mut self, codes: &Result<BTreeMap<Str, i16>, ClusterError>) {
        self.is_refreshing = false;
        self.refresh_not_before = self.now() + self.backoff.next_wait();
        let view = self.connections.cluster.view();
        self.nodes.retain(|address, _| view.brokers.values().any(|known| known == address));
        let mut failures = Vec::new();
        for (partition, state) in &self.partitions {
            if !state.is_active() || state.request.is_some() || state.route(&view, partition).is_some() {
                continue;
            }
            let (topic, index) = partition;
            let refused = |what, code| ClusterError::Refused { what, code, message: String::new() };
            let exists = view.topics.get(topic).is_some_and(|topic| topic.partitions.contains_key(index));
            let error = match codes.as_ref().map(|codes| codes.get(topic)) {
                Err(error) => error.clone(),
                // The partition was assigned after the request.
                Ok(None) => continue,
                Ok(Some(0)) if exists => refused(format!("{topic}-{index}"), ErrorCode::LeaderNotAvailable),
                Ok(Some(0)) => refused(format!("{topic}-{index}"), ErrorCode::UnknownTopicOrPartition),
                Ok(Some(code)) => refused(topic.to_string(), ErrorCode::from_code(*code)),
            };
            failures.push((partition.clone(), error));
        }
        for (partition, error) in failures {
            self.retry(&partition, error, self.refresh_not_before);
        }
    }

    /// Tries again with new metadata, or reports the error.
    fn retry(&mut self, partition: &NamedPartition, error: ClusterError, retry_at: Instant) {
        let now = self.now();
        let state = self.state(partition);
        state.retry_at = retry_at;
        let failing_for = now - *state.failing_since.get_or_insert(now);
        if self.connections.may_retry(&error, failing_for) {
            self.refresh_at = now;
        } else {
            self.fail(partition, error.into());
        }
    }

    /// Applies the reset policy, because the log does not have the fetch offset.
    pub(super) fn lose_position(&mut self, partition: &NamedPartition, error: ClientError) {
        if self.options.offset_reset == OffsetReset::Fail {
            return self.fail(partition, error);
        }
        self.is_dirty = true;
        let state = self.state(partition);
        state.fetch_offset = None;
        state.epochs = Epochs::default();
    }

    pub(super) fn fail(&mut self, partition: &NamedPartition, error: ClientError) {
        self.is_dirty = true;
        self.state(partition).has_failed = true;
        self.events.push_back(Event::Failed { partition: partition.clone(), error });
    }
}
