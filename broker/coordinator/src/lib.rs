//! The replicated state machines of coordinators, which store their state in internal topics.
//!
//! [`Machine`] is the interface to the runtime in the broker. [`GroupShard`] implements it for groups and offsets,
//! and [`TransactionShard`] for transactions.
//!
//! **Invariant:** this crate uses no sockets, files or clocks. The caller passes in the time and appends the records.

mod groups;
mod machine;
pub mod share_partition;
pub mod share_state;
mod timers;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};

use protocol::Str;

pub use groups::check::{check_consumer_heartbeat, check_group_id, check_join};
pub use groups::classic::{ClassicGroup, State};
pub use groups::config::{Assignor, GroupConfig, MigrationPolicy, StreamsConfig};
pub use groups::consumer::{ConsumerGroup, ConsumerState};
pub use groups::offsets::{OffsetAndMetadata, Offsets, TopicPartition};
pub use groups::operation::{FetchedOffset, GroupMeasure, GroupOperation, MeasuredPage, Presence};
pub use groups::refusal::Refusal;
pub use groups::request::{ClientRights, Commit, ConsumerHeartbeat, Fetch, Join};
pub use groups::shard::GroupShard;
pub use groups::share::check_share_heartbeat;
pub use groups::share::operation::{DeletedTopics, PartitionErrors, ShareHeartbeat, ShareOperation};
pub use groups::streams::{
    StreamsDescription, StreamsHeartbeat, StreamsOperation, StreamsResponse, check_streams_topics,
};
pub use groups::timing::TimingConfig;
pub use groups::turn::{Deadline, ShareStateChange, StartOffsets, StreamsDeadline};
pub use machine::{Effects, Entry, Machine, Moment, Producer, Response, Ticket};
pub use timers::Timers;
pub use transactions::config::TransactionConfig;
pub use transactions::ending::Ending;
pub use transactions::operation::{Markers, TransactionOperation, TransactionRefusal};
pub use transactions::shard::TransactionShard;
pub use transactions::transaction::is_transaction_state;

/// The partition of an internal topic that stores a key. Uses Java's `String.hashCode`, as every Kafka broker does.
pub fn partition_of(key: &str, partitions: i32) -> i32 {
    let hash =
        key.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    // As Kafka's `Utils.abs`: the smallest number becomes 0.
    hash.checked_abs().unwrap_or(0) % partitions
}

/// One arbitrary key for each partition of an internal topic, by leader. `leaders` is in partition order. A request for
/// these keys shows whether a broker runs all the shards that it should.
pub fn probes_by_leader(leaders: &[i32]) -> BTreeMap<i32, Vec<Str>> {
    let mut by_leader: BTreeMap<i32, Vec<Str>> = BTreeMap::new();
    let mut covered = BTreeSet::new();
    for key in (0u64..).map(|number| format!("{number}-weir-probe")) {
        if covered.len() == leaders.len() {
            break;
        }
        let partition = partition_of(&key, leaders.len() as i32);
        if covered.insert(partition) {
            by_leader.entry(leaders[partition as usize]).or_default().push(Str::from(key));
        }
    }
    by_leader
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_partition_is_probed_at_its_leader() {
        for count in [0, 1, 31, 50, 64, 961] {
            let leaders: Vec<_> = (0..count).collect();
            let probes = probes_by_leader(&leaders);
            assert_eq!(probes.len(), leaders.len());
            assert!(probes.iter().all(|(id, probes)| partition_of(&probes[0], count) == *id));
        }
    }

    #[test]
    fn a_group_hashes_as_in_java() {
        // `"grp1".hashCode()` is 3181598; a Kafka 4.3.1 kept this group in partition 48.
        assert_eq!(partition_of("grp1", 50), 48);
        assert_eq!(partition_of("", 50), 0);
        assert_eq!(partition_of("polygenelubricants", 50), 0, "its hash is the smallest integer");
    }
}
