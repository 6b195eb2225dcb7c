//! Maps group ids and transactional ids to the partitions of the internal topics that store them.

use std::collections::{BTreeMap, BTreeSet};

use crate::Str;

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
