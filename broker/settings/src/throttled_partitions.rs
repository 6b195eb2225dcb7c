//! The topic settings `leader.replication.throttled.replicas` and `follower.replication.throttled.replicas`.

use std::collections::BTreeSet;

/// The partitions of a topic that a broker throttles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ThrottledPartitions {
    #[default]
    None,
    All,
    These(BTreeSet<i32>),
}

impl ThrottledPartitions {
    /// Parses `*` or a list of `partition:broker`, and keeps only the entries for `node_id`.
    pub fn parse(text: &str, node_id: i32) -> ThrottledPartitions {
        let items = || text.split(',').map(str::trim).filter(|item| !item.is_empty());
        if items().any(|item| item == "*") {
            return ThrottledPartitions::All;
        }
        let own = items().filter_map(|item| {
            let (partition, broker) = item.split_once(':')?;
            let is_own = broker.trim().parse() == Ok(node_id);
            partition.trim().parse().ok().filter(|_| is_own)
        });
        let own: BTreeSet<i32> = own.collect();
        if own.is_empty() { ThrottledPartitions::None } else { ThrottledPartitions::These(own) }
    }

    pub fn contains(&self, partition: i32) -> bool {
        match self {
            ThrottledPartitions::None => false,
            ThrottledPartitions::All => true,
            ThrottledPartitions::These(these) => these.contains(&partition),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_throttles_the_partitions_that_are_named_with_it() {
        let of = |text: &str| ThrottledPartitions::parse(text, 101);
        assert_eq!(of(""), ThrottledPartitions::None);
        assert_eq!(of("0:102, 1:103"), ThrottledPartitions::None);
        assert_eq!(of("*"), ThrottledPartitions::All);
        let these = of("0:101,1:102, 2:101");
        assert!(these.contains(0) && !these.contains(1) && these.contains(2));
    }
}
