//! The sizes of replicas on disk and in the object store, and the bytes that a follower has to copy.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use protocol::messages::DescribeLogDirsResponse;
use protocol::messages::describe_log_dirs_response::DescribeLogDirsPartition;
use wire::client::NamedPartition;

use crate::by_key;
use crate::client::Client;
use crate::cluster_state::log_dirs_with;
use crate::words::format_bytes;

/// What one replica reports about its size.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaSize {
    pub local_bytes: u64,
    /// None unless the topic is tiered. Kafka brokers do not report it.
    pub tier: Option<Tier>,
}

/// The state of a tiered replica. On a follower, only the local offsets and the error are exact.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tier {
    /// None if the leader could not read the object store.
    pub remote_bytes: Option<u64>,
    /// The local bytes that are not in the object store, including the active segment.
    pub uncopied_bytes: u64,
    /// The bytes that a new replica fetches from this one.
    pub new_replica_bytes: u64,
    pub local_start: i64,
    pub local_end: i64,
    /// The offset after the last record in the object store. None if no record is there.
    pub copied_end: Option<i64>,
    pub error: Option<String>,
}

/// The cost of new replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MoveCost {
    pub copied_bytes: u64,
    /// The bytes that need no copy, because they are in the object store.
    pub saved_bytes: u64,
}

impl std::ops::AddAssign for MoveCost {
    fn add_assign(&mut self, other: MoveCost) {
        self.copied_bytes += other.copied_bytes;
        self.saved_bytes += other.saved_bytes;
    }
}

impl MoveCost {
    /// A note for the user. None if nothing is saved.
    pub fn savings(&self) -> Option<String> {
        let saved = format_bytes(self.saved_bytes);
        (self.saved_bytes > 0)
            .then(|| format!("tiered storage saves copying {saved}, which are in the object store"))
    }
}

impl ReplicaSize {
    pub fn of(replica: &DescribeLogDirsPartition) -> ReplicaSize {
        let bytes = |bytes: i64| u64::try_from(bytes).unwrap_or(0);
        let tier = (replica.remote_bytes != -1).then(|| Tier {
            remote_bytes: u64::try_from(replica.remote_bytes).ok(),
            uncopied_bytes: bytes(replica.uncopied_bytes),
            new_replica_bytes: bytes(replica.new_replica_bytes),
            local_start: replica.local_start_offset,
            local_end: replica.local_end_offset,
            copied_end: Some(replica.copied_end_offset).filter(|end| *end >= 0),
            error: (!replica.tiering_error.is_empty()).then(|| replica.tiering_error.to_string()),
        });
        ReplicaSize { local_bytes: bytes(replica.partition_size), tier }
    }

    /// The size of the whole log. A segment that is in both tiers counts once.
    pub fn total_bytes(&self) -> u64 {
        self.tier
            .as_ref()
            .map_or(self.local_bytes, |tier| tier.remote_bytes.unwrap_or(0) + tier.uncopied_bytes)
    }

    /// False if `total_bytes` lacks the records in the object store.
    pub fn is_known(&self) -> bool {
        self.tier.as_ref().is_none_or(|tier| tier.remote_bytes.is_some())
    }

    /// The cost of adding replicas to this leader, without the records that are produced meanwhile.
    pub fn cost_of(&self, replicas: usize) -> MoveCost {
        let copied = self.tier.as_ref().map_or(self.local_bytes, |tier| tier.new_replica_bytes);
        let saved = self.total_bytes().saturating_sub(copied);
        MoveCost { copied_bytes: copied * replicas as u64, saved_bytes: saved * replicas as u64 }
    }

    /// The bytes that a follower of this leader has, and those that it will have when it has caught up.
    pub fn progress_of(&self, follower: &ReplicaSize) -> (u64, u64) {
        let Some(tier) = &self.tier else {
            return (follower.local_bytes.min(self.local_bytes), self.local_bytes);
        };
        // The logs of tiered replicas start at different offsets, so their sizes cannot be compared.
        let end = follower.tier.as_ref().map_or(-1, |own| own.local_end);
        if end < tier.local_start || follower.local_bytes == 0 {
            return (0, tier.new_replica_bytes);
        }
        let part = (tier.local_end - end).max(0) as f64 / (tier.local_end - tier.local_start).max(1) as f64;
        (follower.local_bytes, follower.local_bytes + (self.local_bytes as f64 * part).ceil() as u64)
    }
}

/// The replicas in a response, without the copies of moves between log directories.
pub fn replicas_in(
    response: &DescribeLogDirsResponse,
) -> impl Iterator<Item = (NamedPartition, &DescribeLogDirsPartition)> {
    response.results.iter().flat_map(|dir| &dir.topics).flat_map(|topic| {
        let current = topic.partitions.iter().filter(|p| !p.is_future_key);
        current.map(|p| ((topic.name.clone(), p.partition_index), p))
    })
}

/// Replica sizes by broker and partition. Omits replicas that do not exist yet or whose broker is down.
pub async fn read(
    client: &Client,
    wanted: &BTreeSet<(i32, NamedPartition)>,
) -> BTreeMap<(i32, NamedPartition), ReplicaSize> {
    let by_broker = by_key(wanted.iter().map(|(broker, key)| (*broker, key)));
    let requests: Vec<_> =
        by_broker.iter().map(|(broker, keys)| log_dirs_with(client, *broker, keys.clone())).collect();
    let responses = join_all(requests).await;
    let mut sizes = BTreeMap::new();
    for (broker, response) in by_broker.into_keys().zip(responses) {
        let Ok(response) = response else { continue };
        sizes.extend(replicas_in(&response).map(|(key, p)| ((broker, key), ReplicaSize::of(p))));
    }
    sizes
}

/// How far followers have copied their leaders.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopyProgress {
    pub copied_bytes: u64,
    pub total_bytes: u64,
    /// The number of followers that the bytes leave out, because no leader reported a size.
    pub unknown: usize,
}

impl CopyProgress {
    /// A text to append to the bytes. Empty if they are complete.
    pub fn caveat(&self) -> String {
        match self.unknown {
            0 => String::new(),
            count => format!(", without {count} replica(s) of unknown size"),
        }
    }
}

/// A follower whose broker is down has copied nothing.
pub async fn copy_progress(
    client: &Client,
    followers: &BTreeSet<(i32, NamedPartition)>,
    leaders: &BTreeMap<NamedPartition, i32>,
) -> CopyProgress {
    let led = followers.iter().filter_map(|(_, key)| Some((*leaders.get(key)?, key.clone())));
    let wanted = led.chain(followers.iter().cloned()).collect();
    let sizes = read(client, &wanted).await;
    let mut sum = CopyProgress::default();
    for follower in followers {
        let leader = leaders.get(&follower.1).and_then(|leader| sizes.get(&(*leader, follower.1.clone())));
        let own = sizes.get(follower).cloned().unwrap_or_default();
        let (copied, total) = leader.map_or((0, 0), |leader| leader.progress_of(&own));
        sum.copied_bytes += copied;
        sum.total_bytes += total;
        sum.unknown += usize::from(leader.is_none());
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Offsets 0 to 900 are in the store, and each record has 10 bytes.
    fn tiered(local_start: i64, local_end: i64) -> ReplicaSize {
        let uncopied_bytes = (local_end - 900).max(0) * 10;
        ReplicaSize::of(&DescribeLogDirsPartition {
            partition_size: (local_end - local_start) * 10,
            remote_bytes: 9000,
            uncopied_bytes,
            new_replica_bytes: uncopied_bytes,
            local_start_offset: local_start,
            local_end_offset: local_end,
            copied_end_offset: 900,
            ..Default::default()
        })
    }

    fn plain(partition_size: i64) -> ReplicaSize {
        ReplicaSize::of(&DescribeLogDirsPartition { partition_size, ..Default::default() })
    }

    #[test]
    fn a_new_replica_copies_only_what_is_not_in_the_store() {
        assert_eq!(tiered(600, 1000).cost_of(2), MoveCost { copied_bytes: 2000, saved_bytes: 18_000 });
        assert_eq!(plain(4000).cost_of(2), MoveCost { copied_bytes: 8000, saved_bytes: 0 });
        assert_eq!(plain(4000).cost_of(2).savings(), None);
    }

    #[test]
    fn progress_completes_although_the_new_replica_is_smaller_than_its_leader() {
        let leader = tiered(600, 1000);
        assert_eq!(leader.progress_of(&ReplicaSize::default()), (0, 1000), "before the replica exists");
        assert_eq!(leader.progress_of(&tiered(0, 0)), (0, 1000));
        assert_eq!(leader.progress_of(&tiered(900, 950)), (500, 1000));
        assert_eq!(leader.progress_of(&tiered(900, 1000)), (1000, 1000));
        assert_eq!(plain(4000).progress_of(&plain(1000)), (1000, 4000));
    }

    #[test]
    fn a_follower_that_is_larger_than_its_leader_can_be_behind() {
        assert_eq!(tiered(600, 1000).progress_of(&tiered(100, 800)), (7000, 9000));
        assert_eq!(tiered(600, 1000).progress_of(&tiered(0, 500)), (0, 1000), "it restarts from the store");
    }
}
