//! Decides which requests to send for the assigned partitions, and queues the events for the application.
//!
//! ```text
//! no offset -> ListOffsets -> new leader epoch -> OffsetForLeaderEpoch -> Fetch -> Fetch -> ...
//! ```
//!
//! **Invariant:** a partition has at most one valid request in flight, and a leader at most one fetch.

mod results;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use host::{Backoff, Instant};
use protocol::Str;
use wire::client::{EARLIEST, FetchOptions, LATEST, NamedPartition, Node, View};

use self::results::Completed;
use super::connections::Connections;
use super::fetch::{Fetch, Wanted, start_offsets};
use super::job::Job;
use super::partition::{Partition, Request, Route};
use super::{ConsumerOptions, Event, OffsetReset};
use crate::{ClientError, ErrorKind};

/// The longest wait of a fetch that omits a held partition. That partition cannot be fetched before the response.
const HELD_WAIT_MAX: Duration = Duration::from_millis(50);

pub(super) struct Fetcher {
    connections: Connections,
    options: ConsumerOptions,
    partitions: BTreeMap<NamedPartition, Partition>,
    events: VecDeque<Event>,
    jobs: FuturesUnordered<Job<Completed>>,
    /// The connections for fetches, by address.
    nodes: BTreeMap<String, Node>,
    /// The size limit of each fetch in flight, by leader.
    fetching: BTreeMap<i32, usize>,
    buffered_bytes: usize,
    /// The size limit of a fetch that waits for memory.
    blocked_bytes: Option<usize>,
    last_ticket: u64,
    /// Something has changed since the last call of `schedule`, which visits all partitions.
    is_dirty: bool,
    /// When `schedule` must run even without a change.
    wake_at: Instant,
    is_refreshing: bool,
    refresh_at: Instant,
    /// The earliest time of the next metadata request.
    refresh_not_before: Instant,
    backoff: Backoff,
}

impl Fetcher {
    pub(super) fn new(connections: Connections, options: ConsumerOptions) -> Fetcher {
        let now = connections.host.clock().now();
        Fetcher {
            partitions: BTreeMap::new(),
            events: VecDeque::new(),
            jobs: FuturesUnordered::new(),
            nodes: BTreeMap::new(),
            fetching: BTreeMap::new(),
            buffered_bytes: 0,
            blocked_bytes: None,
            last_ticket: 0,
            is_dirty: true,
            wake_at: now,
            is_refreshing: false,
            refresh_at: now + options.metadata_age_max,
            refresh_not_before: now,
            backoff: connections.backoff(),
            connections,
            options,
        }
    }

    pub(super) fn partitions(&self) -> &BTreeMap<NamedPartition, Partition> {
        &self.partitions
    }

    pub(super) fn assign(&mut self, partition: NamedPartition, offset: Option<i64>, leader_epoch: i32) {
        self.discard_events(&partition);
        self.partitions.insert(partition, Partition::at(offset, leader_epoch));
    }

    pub(super) fn unassign(&mut self, partition: &NamedPartition) {
        self.discard_events(partition);
        self.partitions.remove(partition);
    }

    pub(super) fn seek(&mut self, partition: &NamedPartition, offset: i64) {
        self.discard_events(partition);
        if let Some(state) = self.partitions.get_mut(partition) {
            *state = Partition {
                is_paused: state.is_paused,
                is_held: state.is_held,
                ..Partition::at(Some(offset), -1)
            };
        }
    }

    pub(super) fn pause(&mut self, partition: &NamedPartition) {
        self.discard_events(partition);
        if let Some(state) = self.partitions.get_mut(partition) {
            state.rewind();
            state.is_paused = true;
        }
    }

    pub(super) fn resume(&mut self, partition: &NamedPartition) {
        if let Some(state) = self.partitions.get_mut(partition) {
            state.is_paused = false;
            self.is_dirty = true;
        }
    }

    pub(super) fn set_held(&mut self, partition: &NamedPartition, is_held: bool) {
        if let Some(state) = self.partitions.get_mut(partition) {
            state.is_held = is_held;
            self.is_dirty |= !is_held;
        }
    }

    fn discard_events(&mut self, partition: &NamedPartition) {
        self.is_dirty = true;
        self.events.retain(|event| {
            if event.partition() != Some(partition) {
                return true;
            }
            if let Event::Records(records) = event {
                self.buffered_bytes -= records.size_bytes;
            }
            false
        });
    }

    /// Takes the next event, and moves the position past it.
    pub(super) fn next_event(&mut self) -> Option<Event> {
        let event = self.events.pop_front()?;
        let state = event.partition().and_then(|partition| self.partitions.get_mut(partition));
        let state = state.expect("only assigned partitions have events");
        match &event {
            Event::Records(records) => {
                state.position = Some(records.end_offset);
                state.position_epoch = records.end_epoch;
                self.buffered_bytes -= records.size_bytes;
                self.is_dirty |= self.blocked_bytes.is_some_and(|bytes| self.has_memory_for(bytes));
            }
            Event::Reset { offset, .. } | Event::Truncated { offset, .. } => {
                state.position = Some(*offset);
                state.position_epoch = -1;
            }
            Event::Failed { .. } => {
                state.rewind();
                state.is_paused = true;
            }
            _ => {}
        }
        Some(event)
    }

    /// Handles the completed requests, and starts new ones. Returns whether it has started any.
    pub(super) fn advance(&mut self) -> bool {
        while let Some(Some(completed)) = self.jobs.next().now_or_never() {
            if let Ok(completed) = completed {
                self.complete(completed);
            }
        }
        let running = self.jobs.len();
        let now = self.now();
        if std::mem::take(&mut self.is_dirty) || now >= self.wake_at {
            self.schedule(now);
        }
        self.jobs.len() > running
    }

    /// Waits until `advance` has work. Cancellation is safe, because a result is handled as soon as it is taken.
    pub(super) async fn wait(&mut self) {
        if self.is_dirty {
            return;
        }
        tokio::select! {
            biased;
            Some(Ok(completed)) = self.jobs.next() => self.complete(completed),
            () = self.connections.host.clock().sleep_until(self.wake_at) => {}
        }
    }

    fn now(&self) -> Instant {
        self.connections.host.clock().now()
    }

    fn has_memory_for(&self, bytes: usize) -> bool {
        let used = self.buffered_bytes + self.fetching.values().sum::<usize>();
        used == 0 || used + bytes <= self.options.buffer_bytes_max
    }

    fn spawn(&mut self, name: &'static str, work: impl Future<Output = Completed> + Send + 'static) {
        self.jobs.push(Job::spawn(&self.connections.host, name, work));
    }

    fn schedule(&mut self, now: Instant) {
        let view = self.connections.cluster.view();
        self.wake_at = now + self.options.metadata_age_max;
        self.blocked_bytes = None;
        let mut ready = Vec::new();
        let mut delayed = BTreeSet::new();
        for (partition, state) in self.partitions.iter().filter(|(_, state)| state.is_active()) {
            if let Some(request) = state.request {
                delayed.extend(request.delays);
            } else if now < state.retry_at {
                self.wake_at = self.wake_at.min(state.retry_at);
            } else if let Some(route) = state.route(&view, partition) {
                ready.push((state.last_served, partition.clone(), route));
            } else {
                self.refresh_at = now;
            }
        }
        // A full response omits the last partitions, so those that have waited longest come first.
        ready.sort_by_key(|(last_served, ..)| *last_served);
        let mut by_leader: BTreeMap<i32, Vec<Wanted>> = BTreeMap::new();
        for (_, partition, route) in ready {
            match self.prepare(partition, route) {
                Some(wanted) => by_leader.entry(route.leader).or_default().push(wanted),
                // Otherwise the partition would miss this fetch, and wait until it ends.
                None => drop(delayed.insert(route.leader)),
            }
        }
        // Each leader gets a share of the memory, so that fetches that wait for records cannot block the others.
        let leaders = by_leader.keys().chain(self.fetching.keys()).collect::<BTreeSet<_>>().len();
        let bytes = (self.options.buffer_bytes_max / (leaders + 1)).min(self.options.fetch_bytes_max).max(1);
        let mut by_leader: Vec<_> = by_leader.into_iter().collect();
        by_leader.sort_by_key(|(_, wanted)| self.partitions[&wanted[0].partition].last_served);
        for (leader, wanted) in by_leader {
            if self.fetching.contains_key(&leader) || delayed.contains(&leader) {
                continue;
            }
            if self.has_memory_for(bytes) {
                self.start_fetch(&view, leader, wanted, bytes);
            } else {
                self.blocked_bytes = Some(bytes);
            }
        }
        self.schedule_refresh(now);
    }

    /// Returns what to fetch, or starts the lookup that must come first.
    fn prepare(&mut self, partition: NamedPartition, route: Route) -> Option<Wanted> {
        self.last_ticket += 1;
        let ticket = self.last_ticket;
        let cluster = self.connections.cluster.clone();
        let state = self.partitions.get_mut(&partition)?;
        if state.topic_id.replace(route.topic_id).is_some_and(|id| id != route.topic_id) {
            state.checked_epoch = None;
            let message = format!("topic {} was deleted and created again", partition.0);
            self.lose_position(
                &partition,
                ClientError::local(ErrorKind::OutOfRange, partition.0.as_str(), message),
            );
            return None;
        }
        let lookup = Some(Request { ticket, delays: Some(route.leader) });
        let Some(offset) = state.fetch_offset else {
            let timestamp = match self.options.offset_reset {
                OffsetReset::Earliest => EARLIEST,
                OffsetReset::Latest => LATEST,
                OffsetReset::Fail => {
                    let name = format!("{}-{}", partition.0, partition.1);
                    let message = format!("{name} has no offset to start at");
                    self.fail(&partition, ClientError::local(ErrorKind::OutOfRange, name, message));
                    return None;
                }
            };
            state.request = lookup;
            let read_committed = self.options.read_committed;
            self.spawn("consumer offset reset", async move {
                let mut offsets =
                    start_offsets(&cluster, vec![partition.clone()], timestamp, read_committed).await;
                let result = offsets.remove(&partition).expect("each partition has a result");
                Completed::Reset { partition, ticket, result }
            });
            return None;
        };
        if state.checked_epoch != Some(route.leader_epoch) && state.epochs.last().is_some() {
            state.request = lookup;
            let mut epochs = state.epochs.clone();
            self.spawn("consumer epoch check", async move {
                let result = epochs.check(&cluster, &partition, offset).await;
                Completed::Check { partition, ticket, leader_epoch: route.leader_epoch, result }
            });
            return None;
        }
        state.checked_epoch = Some(route.leader_epoch);
        let bytes_max = size_limit(self.options.partition_bytes_max);
        let Route { topic_id, leader_epoch, .. } = route;
        Some(Wanted { partition, topic_id, leader_epoch, offset, bytes_max, ticket })
    }

    fn start_fetch(&mut self, view: &View, leader: i32, mut wanted: Vec<Wanted>, bytes: usize) {
        for one in &mut wanted {
            one.bytes_max = one.bytes_max.min(size_limit(bytes));
            if let Some(state) = self.partitions.get_mut(&one.partition) {
                state.request = Some(Request { ticket: one.ticket, delays: None });
            }
        }
        let is_any_held = self.partitions.values().any(|state| state.is_held);
        let max_wait =
            self.options.fetch_wait_max.min(if is_any_held { HELD_WAIT_MAX } else { Duration::MAX });
        let address = &view.brokers[&leader];
        let node = self.nodes.entry(address.clone()).or_insert_with(|| self.connections.fetch_node(address));
        let fetch = Fetch {
            node: node.clone(),
            wanted,
            options: FetchOptions {
                max_wait,
                min_bytes: 1,
                max_bytes: size_limit(bytes),
                read_committed: self.options.read_committed,
            },
            timeout: self.connections.cluster.options().node.request_timeout,
        };
        self.fetching.insert(leader, bytes);
        let connections = self.connections.clone();
        self.spawn("consumer fetch", async move {
            Completed::Fetch { leader, outcomes: fetch.run(&connections).await }
        });
    }

    fn schedule_refresh(&mut self, now: Instant) {
        if self.is_refreshing || self.partitions.is_empty() {
            return;
        }
        let due = self.refresh_at.max(self.refresh_not_before);
        if now < due {
            self.wake_at = self.wake_at.min(due);
            return;
        }
        self.is_refreshing = true;
        self.refresh_at = now + self.options.metadata_age_max;
        let mut topics: Vec<Str> = self.partitions.keys().map(|(topic, _)| topic.clone()).collect();
        topics.dedup();
        let cluster = self.connections.cluster.clone();
        self.spawn("consumer metadata", async move {
            let codes = cluster.refresh(Some(&topics)).await.map(|response| {
                response
                    .topics
                    .into_iter()
                    .filter_map(|topic| Some((topic.name?, topic.error_code)))
                    .collect()
            });
            Completed::Refresh(codes)
        });
    }
}

fn size_limit(bytes: usize) -> i32 {
    i32::try_from(bytes).unwrap_or(i32::MAX)
}
