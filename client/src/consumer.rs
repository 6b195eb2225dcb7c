//! Consumers: `Consumer` reads partitions in order, alone or in a consumer group, and `ShareConsumer` reads a queue.
//! `PartitionReader` and `Fetch` are for applications that need whole batches, and decide themselves when to fetch.
//!
//! ```text
//! poll <- events <- Fetcher <- one task per leader: Fetch
//!   ^                       <- tasks for Metadata, ListOffsets and OffsetForLeaderEpoch
//!   '---- Group <- Member   <- one task: heartbeats
//! ```
//!
//! **Invariant:** the assignment and the positions change only inside calls of the application. Tasks only send
//! requests.

mod connections;
mod epochs;
mod fetch;
mod fetcher;
mod group;
mod job;
mod member;
mod offsets;
mod old_records;
mod partition;
mod pieces;
mod reader;
mod records;
mod share;
mod share_session;

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::{Str, Uuid};
use wire::client::{CommittedOffset, NamedPartition};

pub use self::connections::Connections;
use self::epochs::Divergence;
pub use self::epochs::Epochs;
pub use self::fetch::{Fetch, Outcome, Outcomes, Wanted, start_offsets};
use self::fetcher::Fetcher;
use self::group::Group;
pub use self::member::GroupMetadata;
pub use self::offsets::{commit_before_joining, fetch_committed};
pub use self::old_records::OldMessage;
pub use self::pieces::{Piece, pieces};
pub use self::reader::{PartitionReader, Step, is_other_topic};
pub use self::records::{Aborted, Batches, PartitionRecords, data_batches};
pub use self::share::{ShareConsumer, SharePoll};
pub use self::share_session::{Acknowledgement, AcquiredRecord, AcquiredRecords};
use crate::{ClientError, ErrorKind};

/// For each partition, the offset of the next record to process.
pub type Positions = BTreeMap<NamedPartition, CommittedOffset>;

/// `auto.offset.reset`: where to continue if a partition has no position, or the log no longer has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    Earliest,
    Latest,
    /// Reports `Event::Failed`.
    Fail,
}

#[derive(Clone, Debug)]
pub struct ConsumerOptions {
    /// Hides the records of open and aborted transactions.
    pub read_committed: bool,
    pub offset_reset: OffsetReset,
    /// `fetch.max.wait.ms`
    pub fetch_wait_max: Duration,
    /// `fetch.max.bytes`
    pub fetch_bytes_max: usize,
    /// `max.partition.fetch.bytes`
    pub partition_bytes_max: usize,
    /// The limit for requested and buffered batches together. A leader exceeds it if a single batch is larger.
    pub buffer_bytes_max: usize,
    /// `metadata.max.age.ms`. It limits how long the consumer stays with a leader that is cut off from its cluster.
    pub metadata_age_max: Duration,
    /// `max.poll.interval.ms`: how long the group waits for revoked partitions.
    pub rebalance_timeout: Duration,
    /// The application fences the former owner of a partition and then reads its offset. An assignment therefore does
    /// not wait for offsets that an open transaction is committing.
    pub fences_writers: bool,
}

impl Default for ConsumerOptions {
    fn default() -> ConsumerOptions {
        ConsumerOptions {
            read_committed: false,
            offset_reset: OffsetReset::Earliest,
            fetch_wait_max: Duration::from_millis(500),
            fetch_bytes_max: 8 << 20,
            partition_bytes_max: 1 << 20,
            buffer_bytes_max: 32 << 20,
            metadata_age_max: Duration::from_secs(30),
            rebalance_timeout: Duration::from_secs(300),
            fences_writers: false,
        }
    }
}

/// The result of a poll. The events of one partition are in order.
#[derive(Debug)]
#[allow(clippy::large_enum_variant)] // Nearly all events are `Records`, so a box would save nothing.
pub enum Event {
    /// The position is now after these records. There are none if the fetch had only markers or aborted records.
    Records(PartitionRecords),
    /// A fetch has waited and found nothing to read. It is not repeated until the partition changes.
    Idle { partition: NamedPartition, high_watermark: i64 },
    /// The reset policy has selected this position.
    Reset { partition: NamedPartition, offset: i64 },
    /// An unclean leader election has removed delivered records. The consumer continues at `offset`.
    Truncated { partition: NamedPartition, offset: i64 },
    /// The error is permanent, or has lasted too long. The partition is paused, and the others continue.
    Failed { partition: NamedPartition, error: ClientError },
    /// The group has added these partitions. They are at their committed offsets, and the next poll fetches them.
    Assigned(Vec<NamedPartition>),
    /// The next poll hands these partitions to other members. Commit their offsets before it.
    Revoked(Vec<NamedPartition>),
    /// The session has expired, and other members may already read these partitions. Their commits would fail.
    Lost(Vec<NamedPartition>),
}

impl Event {
    /// None for a change of the assignment.
    pub fn partition(&self) -> Option<&NamedPartition> {
        match self {
            Event::Records(records) => Some(&records.partition),
            Event::Idle { partition, .. }
            | Event::Reset { partition, .. }
            | Event::Truncated { partition, .. }
            | Event::Failed { partition, .. } => Some(partition),
            Event::Assigned(_) | Event::Revoked(_) | Event::Lost(_) => None,
        }
    }
}

/// Reads any number of partitions. Methods that name a partition ignore one that is not assigned.
pub struct Consumer {
    fetcher: Fetcher,
    group: Option<Group>,
}

impl Consumer {
    /// A consumer without a group, which reads the partitions given to `assign`.
    pub fn new(connections: Connections, options: ConsumerOptions) -> Consumer {
        Consumer { fetcher: Fetcher::new(connections, options), group: None }
    }

    /// Joins a consumer group in the background. Call `close` to leave it.
    pub fn subscribe(
        connections: Connections,
        options: ConsumerOptions,
        group: &str,
        topics: &[Str],
    ) -> Consumer {
        let group = Group::join(connections.clone(), group, topics, &options);
        Consumer { fetcher: Fetcher::new(connections, options), group: Some(group) }
    }

    /// Adds a partition. Without an offset, the reset policy applies.
    ///
    /// # Panics
    /// In a group, whose coordinator assigns the partitions.
    pub fn assign(&mut self, partition: NamedPartition, offset: Option<i64>) {
        assert!(self.group.is_none(), "the group assigns the partitions");
        self.fetcher.assign(partition, offset, -1);
    }

    /// Removes a partition.
    ///
    /// # Panics
    /// In a group, whose coordinator assigns the partitions.
    pub fn unassign(&mut self, partition: &NamedPartition) {
        assert!(self.group.is_none(), "the group assigns the partitions");
        self.fetcher.unassign(partition);
    }

    /// Waits for the next event. An error concerns the group; the member keeps trying, so polling may continue.
    ///
    /// Cancellation is safe: requests run in tasks, and nothing is awaited after an event has left its queue.
    pub async fn poll(&mut self) -> Result<Event, ClientError> {
        loop {
            if let Some(group) = &mut self.group
                && let Some(event) = group.advance(&mut self.fetcher)?
            {
                return Ok(event);
            }
            if self.fetcher.advance() {
                // On a single thread, this sends the next fetch before the application processes the previous one.
                tokio::task::yield_now().await;
            }
            if let Some(event) = self.fetcher.next_event() {
                return Ok(event);
            }
            match &mut self.group {
                Some(group) => tokio::select! {
                    biased;
                    () = group.wait() => {}
                    () = self.fetcher.wait() => {}
                },
                None => self.fetcher.wait().await,
            }
        }
    }

    /// Continues at `offset`, and discards the prefetched records.
    pub fn seek(&mut self, partition: &NamedPartition, offset: i64) {
        self.fetcher.seek(partition, offset);
    }

    /// Stops the events of a partition, and discards its prefetched records.
    pub fn pause(&mut self, partition: &NamedPartition) {
        self.fetcher.pause(partition);
    }

    /// Continues after `pause` or `Event::Failed`.
    pub fn resume(&mut self, partition: &NamedPartition) {
        self.fetcher.resume(partition);
    }

    /// Stops or continues the fetches of a partition. Unlike `pause`, it discards nothing, so events may still follow.
    pub fn set_held(&mut self, partition: &NamedPartition, is_held: bool) {
        self.fetcher.set_held(partition, is_held);
    }

    /// While it is true, polls do not hand over the partitions of the last `Event::Revoked`. `Event::Lost` ends that.
    pub fn keep_revoked(&mut self, keeps: bool) {
        self.group.iter_mut().for_each(|group| group.keeps_revoked = keeps);
    }

    pub fn assignment(&self) -> impl Iterator<Item = &NamedPartition> {
        self.fetcher.partitions().keys()
    }

    /// Whether no assigned partition is being read.
    pub fn is_all_paused(&self) -> bool {
        self.fetcher.partitions().values().all(|state| state.is_paused)
    }

    /// The offset after the delivered records. None until the reset policy has selected one.
    pub fn position(&self, partition: &NamedPartition) -> Option<i64> {
        self.fetcher.partitions().get(partition)?.position
    }

    /// The positions of all partitions, for a commit after all delivered records are processed.
    pub fn positions(&self) -> Positions {
        let mut positions = Positions::new();
        for (partition, state) in self.fetcher.partitions() {
            if let Some(offset) = state.position {
                let leader_epoch = state.position_epoch;
                positions.insert(
                    partition.clone(),
                    CommittedOffset { offset, leader_epoch, metadata: Str::default() },
                );
            }
        }
        positions
    }

    /// The number of offsets from the position to the readable end that the last fetch reported.
    pub fn lag(&self, partition: &NamedPartition) -> Option<i64> {
        let state = self.fetcher.partitions().get(partition)?;
        Some(state.readable_end?.saturating_sub(state.position?).max(0))
    }

    /// Commits offsets of assigned partitions. Fails with `ErrorKind::Fenced` if the member has lost one of them.
    pub async fn commit(&self, positions: &Positions) -> Result<(), ClientError> {
        match &self.group {
            Some(group) => group.commit(positions).await,
            None => {
                Err(ClientError::local(ErrorKind::Invalid, "", "a consumer without a group cannot commit"))
            }
        }
    }

    /// The member's identity, for a commit in a transaction. None without a group or a session.
    pub fn group_metadata(&self) -> Option<GroupMetadata> {
        self.group.as_ref()?.member.metadata()
    }

    /// The id of the topic that the group has assigned under this partition's name.
    pub fn assigned_topic_id(&self, partition: &NamedPartition) -> Option<Uuid> {
        self.group.as_ref()?.topic_id(partition)
    }

    /// The interval that the coordinator has set. None without a group.
    pub fn heartbeat_interval(&self) -> Option<Duration> {
        Some(self.group.as_ref()?.member.state().interval)
    }

    /// Whether the group waits for a poll. An application with a long backlog should then interrupt its work.
    pub fn is_rebalancing(&self) -> bool {
        self.group.as_ref().is_some_and(Group::is_rebalancing)
    }

    /// Leaves the group without a commit. A consumer that is only dropped stays a member until its session expires.
    pub async fn close(self) {
        drop(self.fetcher);
        if let Some(group) = self.group {
            group.member.leave().await;
        }
    }
}
