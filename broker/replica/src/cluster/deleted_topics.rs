//! Topics that were deleted since this broker started.
//!
//! Consumers keep committing offsets for a while after a topic is deleted. UNKNOWN_TOPIC_OR_PARTITION is retriable, so
//! the Java consumer, aiokafka and librdkafka repeat the commit and stop reading their other topics. The broker
//! therefore treats the commit as if it had arrived just before the deletion: it succeeds, and nothing is stored. A
//! commit for a topic that never existed is still rejected.
//!
//! **Limit:** the list is kept in memory only. After a restart, a commit for a topic that was deleted earlier gets the
//! retriable error again, as in Kafka. Metadata snapshots do not record deletions, and accepting commits for every
//! unknown topic would drop those for a new topic that this broker's metadata does not show yet.

use std::collections::{BTreeMap, VecDeque};

use host::Mutex;
use metadata::Topic;
use protocol::{Str, Uuid};

/// The oldest entries are evicted first.
const TOPICS_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub struct DeletedTopics(Mutex<RecentDeletions>);

#[derive(Debug, Default)]
struct RecentDeletions {
    order: VecDeque<Uuid>,
    names: BTreeMap<Uuid, Str>,
    /// The last topic of each name.
    ids: BTreeMap<Str, Uuid>,
}

impl DeletedTopics {
    pub fn add<'a>(&self, topics: impl Iterator<Item = &'a Topic>) {
        let mut state = self.0.lock();
        for topic in topics {
            if state.names.insert(topic.id, topic.name.clone()).is_none() {
                state.order.push_back(topic.id);
            }
            state.ids.insert(topic.name.clone(), topic.id);
            if state.order.len() > TOPICS_MAX {
                state.forget_oldest();
            }
        }
    }

    /// The name of a topic that was deleted.
    pub fn name(&self, id: Uuid) -> Option<Str> {
        self.0.lock().names.get(&id).cloned()
    }

    /// Whether a topic of this name was deleted. There may be a new one.
    pub fn contains(&self, name: &str) -> bool {
        self.0.lock().ids.contains_key(name)
    }
}

impl RecentDeletions {
    fn forget_oldest(&mut self) {
        let Some(id) = self.order.pop_front() else { return };
        let Some(name) = self.names.remove(&id) else { return };
        if self.ids.get(&name) == Some(&id) {
            self.ids.remove(&name);
        }
    }
}

#[cfg(test)]
mod tests {
    use metadata::chunked::ChunkedMap;

    use super::*;

    fn topic(name: &str, id: u128) -> Topic {
        Topic { name: name.into(), id: Uuid(id), partitions: ChunkedMap::default() }
    }

    #[test]
    fn deleted_topics_are_known_by_name_and_by_id() {
        let deleted = DeletedTopics::default();
        deleted.add([topic("a", 1), topic("a", 2)].iter());
        assert!(deleted.contains("a") && !deleted.contains("b"));
        assert_eq!((deleted.name(Uuid(1)), deleted.name(Uuid(2))), (Some("a".into()), Some("a".into())));
        assert_eq!(deleted.name(Uuid(3)), None);
    }

    #[test]
    fn the_oldest_topics_are_forgotten_first() {
        let deleted = DeletedTopics::default();
        deleted.add([topic("again", 1), topic("once", 2), topic("again", 3)].iter());
        let more: Vec<Topic> = (0..TOPICS_MAX as u128 - 1).map(|n| topic(&n.to_string(), n + 10)).collect();
        deleted.add(more.iter());
        assert_eq!((deleted.name(Uuid(1)), deleted.name(Uuid(2))), (None, None));
        assert!(!deleted.contains("once"));
        assert!(deleted.contains("again"), "the later one is still known");
        let state = deleted.0.lock();
        assert_eq!(
            (state.order.len(), state.names.len(), state.ids.len()),
            (TOPICS_MAX, TOPICS_MAX, TOPICS_MAX)
        );
    }
}
