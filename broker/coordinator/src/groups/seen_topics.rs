//! Detects changes of the topics that a group uses.

use std::collections::BTreeSet;

use metadata::Topics;
use metadata::chunked::ChunkedMap;
use protocol::{Str, Uuid};

/// The cluster's topics at the time of the group's last check.
#[derive(Clone, Default)]
pub(crate) struct SeenTopics {
    /// None before the first check, and in an empty group.
    pub(crate) names: Option<ChunkedMap<Str, Uuid>>,
    partition_count: usize,
}

impl SeenTopics {
    pub(crate) fn now(topics: &Topics) -> SeenTopics {
        SeenTopics { names: Some(topics.names().clone()), partition_count: topics.partition_count() }
    }

    /// Whether no topic was created, deleted or expanded. The total partition count suffices, because topics never
    /// shrink.
    pub(crate) fn is_same(&self, other: &SeenTopics) -> bool {
        let (Some(names), Some(others)) = (&self.names, &other.names) else { return false };
        names.is_same(others) && self.partition_count == other.partition_count
    }
}

impl std::fmt::Debug for SeenTopics {
    /// Omits the contents, which describe the whole cluster and are not state of the group.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SeenTopics")
    }
}

/// A hash that changes when a subscribed topic is created, deleted, recreated or expanded (FNV-1a, 64 bits).
pub(crate) fn hash_of<'a>(topics: &Topics, names: impl IntoIterator<Item = &'a Str>) -> i64 {
    const OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0100_0000_01b3;
    let subscribed: BTreeSet<Uuid> = names.into_iter().filter_map(|name| topics.id(name)).collect();
    if subscribed.is_empty() {
        return 0;
    }
    let mut hash = OFFSET;
    let mut add = |bytes: &[u8]| {
        bytes.iter().for_each(|byte| hash = (hash ^ u64::from(*byte)).wrapping_mul(PRIME));
    };
    for topic in subscribed.iter().filter_map(|id| topics.by_id(*id)) {
        add(&topic.id.0.to_be_bytes());
        add(&topic.partition_count().to_be_bytes());
    }
    hash as i64
}
