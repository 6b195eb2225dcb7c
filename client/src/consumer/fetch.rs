//! One fetch of several partitions from their leader, and the lookup of start offsets.
//!
//! `Fetch` has no state and does not retry. `Consumer` builds on it, and so does the console, which reads windows of
//! offsets within a time limit.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::messages::FetchRequest;
use protocol::messages::fetch_request::FetchPartition;
use protocol::{CollectMap, Str, Uuid};
use wire::client::{
    Cluster, ClusterError, DOWNLOAD_POLL_INTERVAL, EARLIEST_LOCAL, FetchOptions, Fetched, LATEST,
    NamedPartition, Node, fetch_request,
};

use super::connections::Connections;

/// Where to start for a time in milliseconds, for `EARLIEST` or for `LATEST`. If all records are older than the time,
/// it is the end. Each partition has a result.
pub async fn start_offsets(
    cluster: &Cluster,
    partitions: Vec<NamedPartition>,
    timestamp: i64,
    read_committed: bool,
) -> BTreeMap<NamedPartition, Result<i64, ClusterError>> {
    // A consumer that started at the high watermark would miss the first records of open transactions.
    let is_stable_end = read_committed && timestamp == LATEST;
    let mut offsets = cluster.readable_offsets_for(partitions, timestamp, is_stable_end).await;
    let mut without_record = Vec::new();
    for (partition, offset) in &offsets {
        if matches!(offset, Ok(-1)) {
            without_record.push(partition.clone());
        }
    }
    offsets.extend(cluster.offsets_for(without_record, LATEST).await);
    offsets
}

/// A partition in a fetch.
pub struct Wanted {
    pub(super) partition: NamedPartition,
    pub(super) topic_id: Uuid,
    pub(super) leader_epoch: i32,
    pub(super) offset: i64,
    /// The leader exceeds it if the first batch of the response is larger.
    pub(super) bytes_max: i32,
    /// Identifies the request in the consumer's state of the partition.
    pub(super) ticket: u64,
}

impl Wanted {
    /// The leader does not check its epoch.
    pub fn new(partition: NamedPartition, topic_id: Uuid, offset: i64, bytes_max: i32) -> Wanted {
        Wanted { partition, topic_id, leader_epoch: -1, offset, bytes_max, ticket: 0 }
    }
}

/// What a fetch has found in a partition.
pub enum Outcome {
    /// It has no records if the response was full, or if other partitions ended the wait.
    Fetched(Fetched),
    /// The leader has waited, and has nothing to read.
    Idle(Fetched),
    /// The leader is downloading the records from tiered storage.
    Downloading,
    /// The response omits the partition, as it does when a quota is exceeded.
    Omitted,
    Failed(ClusterError),
}

pub struct Outcomes {
    /// In the order of `Fetch::wanted`.
    pub partitions: Vec<Outcome>,
    /// How long to wait before the next fetch, if a quota has left the response empty.
    pub throttle: Option<Duration>,
}

pub struct Fetch {
    /// The leader of all partitions.
    pub node: Node,
    pub wanted: Vec<Wanted>,
    pub options: FetchOptions,
    /// The time limit, in addition to the wait in `options`.
    pub timeout: Duration,
}

impl Fetch {
    /// Sends the request, and then pauses if the next one must not follow immediately.
    pub(super) async fn run(self, connections: &Connections) -> Vec<(Wanted, Outcome)> {
        let Outcomes { partitions, throttle } = self.send().await.unwrap_or_else(|error| Outcomes {
            partitions: self.wanted.iter().map(|_| Outcome::Failed(error.clone())).collect(),
            throttle: None,
        });
        let lacks_records = self.wanted.iter().zip(&partitions).any(|(wanted, outcome)| {
            matches!(outcome, Outcome::Downloading) || self.is_idle_before_end(wanted, outcome)
        });
        if let Some(pause) = throttle.or(lacks_records.then_some(DOWNLOAD_POLL_INTERVAL)) {
            connections.host.clock().sleep(pause).await;
        }
        self.wanted.into_iter().zip(partitions).collect()
    }

    fn request(&self) -> FetchRequest {
        let partitions = self.wanted.iter().map(|wanted| {
            let partition = FetchPartition {
                partition: wanted.partition.1,
                current_leader_epoch: wanted.leader_epoch,
                fetch_offset: wanted.offset,
                partition_max_bytes: wanted.bytes_max,
                ..FetchPartition::default()
            };
            (&wanted.partition.0, wanted.topic_id, partition)
        });
        fetch_request(partitions, self.options)
    }

    /// An error concerns all partitions.
    pub async fn send(&self) -> Result<Outcomes, ClusterError> {
        let limit = self.timeout.saturating_add(self.options.max_wait);
        let response = self.node.session().await?.call_within(limit, &self.request()).await?;
        ClusterError::check(|| self.node.name().to_owned(), response.error_code, None)?;
        // Depending on its version, the response has either names or ids.
        let names: BTreeMap<Uuid, &Str> =
            self.wanted.iter().map(|it| (it.topic_id, &it.partition.0)).collect_map();
        let mut found = BTreeMap::new();
        let mut is_empty = true;
        for topic in response.responses {
            let name = match names.get(&topic.topic_id) {
                Some(name) if topic.topic.is_empty() => *name,
                _ => &topic.topic,
            };
            for data in topic.partitions {
                is_empty &=
                    data.error_code == 0 && data.records.as_ref().is_none_or(|records| records.is_empty());
                found.insert((name.clone(), data.partition_index), data);
            }
        }
        let is_throttled = is_empty && response.throttle_time_ms > 0;
        let throttle = is_throttled.then(|| Duration::from_millis(response.throttle_time_ms as u64));
        let mut partitions = Vec::with_capacity(self.wanted.len());
        for wanted in &self.wanted {
            let data = found.remove(&wanted.partition);
            partitions.push(match data.map(|data| Fetched::new(&wanted.partition.0, wanted.offset, data)) {
                None => Outcome::Omitted,
                Some(Err(error)) => Outcome::Failed(error),
                Some(Ok(fetched)) if is_empty && !is_throttled => Outcome::Idle(fetched),
                Some(Ok(fetched)) => Outcome::Fetched(fetched),
            });
        }
        self.mark_downloads(&mut partitions).await?;
        Ok(Outcomes { partitions, throttle })
    }

    fn is_idle_before_end(&self, wanted: &Wanted, outcome: &Outcome) -> bool {
        let Outcome::Idle(fetched) = outcome else { return false };
        wanted.offset < fetched.readable_end(self.options.read_committed)
    }

    /// Unread offsets have no records during a download from tiered storage, or if compaction has removed them all.
    async fn mark_downloads(&self, outcomes: &mut [Outcome]) -> Result<(), ClusterError> {
        let mut suspects: Vec<(&Wanted, &mut Outcome)> = self.wanted.iter().zip(outcomes).collect();
        suspects.retain(|(wanted, outcome)| self.is_idle_before_end(wanted, outcome));
        if suspects.is_empty() {
            return Ok(());
        }
        let partitions: Vec<_> = suspects.iter().map(|(wanted, _)| wanted.partition.clone()).collect();
        let local_starts = self.node.list_offsets(&partitions, EARLIEST_LOCAL, false).await?;
        for (wanted, outcome) in suspects {
            let is_downloading = match local_starts.get(&wanted.partition) {
                Some(Ok((local_start, _))) => wanted.offset < *local_start,
                // Brokers without tiered storage may reject the query.
                Some(Err(error)) if !error.is_retriable() => false,
                // The next fetch shows whether this broker is still the leader.
                _ => true,
            };
            if is_downloading {
                *outcome = Outcome::Downloading;
            }
        }
        Ok(())
    }
}
