//! Decides from the logs of all brokers which topics existed. Every node reaches the same result from the same logs.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use controller::forced_quorum::{RebuiltPartition, RebuiltTopic};
use metadata::topic_name;
use protocol::Uuid;
use storage::LogDir;

use super::DiskLog;

/// The topic of the schema registry, which refuses any policy but compaction.
const SCHEMAS: &str = "_schemas";
/// A directory with a higher index is not the log of a partition, and must not create that many empty ones.
const PARTITIONS_MAX: i32 = 1_000_000;

/// A topic, and the logs that become its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundTopic {
    pub name: String,
    /// None if no log has one.
    pub id: Option<Uuid>,
    /// By index, the most complete log first. Empty for a partition without a log.
    pub partitions: Vec<Vec<DiskLog>>,
}

fn is_of(log: &DiskLog, id: Option<Uuid>) -> bool {
    match (log.topic_id, id) {
        (Some(found), Some(id)) => found == id || LogDir::is_damaged_topic_id(found, id),
        // A broker gives a log in use without an id that of its topic.
        (None, _) => !log.is_stray,
        (Some(_), None) => false,
    }
}

/// Of several topics with one name: the operator's choice, the one in use unless it is empty, or the largest.
fn select_id(logs: &[&DiskLog], preferred: &[Uuid]) -> Option<Uuid> {
    let ids: BTreeSet<Uuid> = logs.iter().filter_map(|log| log.topic_id).collect();
    ids.into_iter().max_by_key(|id| {
        let own = || logs.iter().filter(|log| log.topic_id.is_some() && is_of(log, Some(*id)));
        let is_in_use = own().any(|log| !log.is_stray && log.end_offset > 0);
        let exact = logs.iter().filter(|log| log.topic_id == Some(*id)).count();
        (preferred.contains(id), is_in_use, own().map(|log| log.size_bytes).sum::<u64>(), exact)
    })
}

/// One log for each broker. Stray logs may be stale, so they count only if no log in use has had a record.
fn select_replicas(mut logs: Vec<&DiskLog>) -> Vec<DiskLog> {
    if logs.iter().any(|log| !log.is_stray && log.end_offset > 0) {
        logs.retain(|log| !log.is_stray);
    }
    logs.sort_by_key(|log| {
        let epoch = if log.size_bytes > 0 { log.last_epoch } else { -1 };
        (Reverse((epoch, log.end_offset, log.size_bytes)), log.is_stray, log.broker, &log.path)
    });
    let mut brokers = BTreeSet::new();
    logs.into_iter().filter(|log| brokers.insert(log.broker)).cloned().collect()
}

pub(super) fn find(logs: &[DiskLog], preferred: &[Uuid]) -> Vec<FoundTopic> {
    let mut by_name: BTreeMap<&str, Vec<&DiskLog>> = BTreeMap::new();
    let is_valid = |log: &&DiskLog| {
        (0..PARTITIONS_MAX).contains(&log.partition) && topic_name::check(&log.topic).is_ok()
    };
    for log in logs.iter().filter(is_valid) {
        by_name.entry(&log.topic).or_default().push(log);
    }
    let mut by_name: Vec<_> = by_name.into_iter().collect();
    // The name of a stray log may be cut short. The whole name then gets the id.
    by_name.sort_by_key(|(name, _)| Reverse(name.len()));
    let (mut topics, mut ids) = (Vec::new(), BTreeSet::new());
    for (name, logs) in by_name {
        let id = select_id(&logs, preferred);
        let mut by_index: BTreeMap<i32, Vec<&DiskLog>> = BTreeMap::new();
        for log in logs.into_iter().filter(|log| is_of(log, id)) {
            by_index.entry(log.partition).or_default().push(log);
        }
        let Some(last) = by_index.keys().next_back().copied() else { continue };
        if id.is_none_or(|id| ids.insert(id)) {
            let partitions =
                (0..=last).map(|index| select_replicas(by_index.remove(&index).unwrap_or_default()));
            topics.push(FoundTopic { name: name.to_owned(), id, partitions: partitions.collect() });
        }
    }
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    topics
}

impl FoundTopic {
    pub fn logs(&self) -> impl Iterator<Item = &DiskLog> {
        self.partitions.iter().flatten()
    }

    /// Adds the last partitions of an internal topic if their logs are lost, because their number decides where each
    /// group is. A setting of twice their number or more is not the one that the topic was created with.
    pub(super) fn complete(&mut self, configured: usize) {
        if (self.partitions.len()..2 * self.partitions.len()).contains(&configured) {
            self.partitions.resize_with(configured, Vec::new);
        }
    }

    /// It may have had another policy since then, so it does not get this one back.
    pub fn was_compacted(&self) -> bool {
        self.logs().any(|log| log.is_compacted)
    }

    pub fn is_tiered(&self) -> bool {
        !self.was_compacted() && self.logs().any(|log| log.is_tiered)
    }

    /// `new_id` is used if no log has one.
    pub(super) fn to_rebuilt(&self, new_id: Uuid) -> RebuiltTopic {
        let last = self.partitions.iter().rfind(|logs| !logs.is_empty()).expect("a topic was found by a log");
        let partition = |(index, logs): (usize, &Vec<DiskLog>)| {
            let placed_like = if logs.is_empty() { last } else { logs };
            let mut replicas: Vec<i32> = placed_like.iter().map(|log| log.broker).collect();
            let best = replicas[0];
            // Spread the preferred leaders.
            replicas.sort_unstable();
            replicas.rotate_left((index + self.name.len()) % placed_like.len());
            RebuiltPartition {
                replicas,
                best,
                last_epoch: logs.iter().map(|log| log.last_epoch).fold(0, i32::max),
            }
        };
        RebuiltTopic {
            name: self.name.clone(),
            id: self.id.unwrap_or(new_id),
            is_compacted: self.name == SCHEMAS,
            is_tiered: self.is_tiered(),
            partitions: self.partitions.iter().enumerate().map(partition).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: Uuid = Uuid(u128::MAX / 3);
    const NEW: Uuid = Uuid(u128::MAX / 7);

    fn log(broker: i32, partition: i32, id: Uuid, end_offset: i64, is_stray: bool) -> DiskLog {
        let (topic, size_bytes) = ("t".to_owned(), end_offset.unsigned_abs());
        DiskLog {
            broker,
            topic,
            partition,
            topic_id: Some(id),
            end_offset,
            size_bytes,
            is_stray,
            ..DiskLog::default()
        }
    }

    #[test]
    fn of_two_topics_with_one_name_the_one_in_use_wins_unless_it_is_empty() {
        let id = |new_end, preferred: &[Uuid]| {
            find(&[log(1, 0, OLD, 100, true), log(1, 0, NEW, new_end, false)], preferred)[0].id
        };
        assert_eq!([id(0, &[]), id(1, &[]), id(1, &[OLD])], [Some(OLD), Some(NEW), Some(OLD)]);
    }

    #[test]
    fn an_internal_topic_keeps_its_configured_partitions() {
        for (configured, expected) in [(3, 4), (5, 5), (50, 4)] {
            let mut topic = find(&[log(1, 3, OLD, 5, false)], &[]).remove(0);
            topic.complete(configured);
            assert_eq!(topic.to_rebuilt(NEW).partitions.len(), expected);
        }
    }

    #[test]
    fn the_longest_log_is_awaited_and_a_partition_without_a_log_starts_empty() {
        let damaged = Uuid(OLD.0 ^ 1);
        let logs = [log(1, 1, OLD, 5, false), log(2, 1, damaged, 9, false), log(3, 1, OLD, 20, true)];
        let [topic] = &find(&logs, &[])[..] else { panic!("one topic") };
        let rebuilt = topic.to_rebuilt(NEW);
        assert_eq!((rebuilt.id, topic.partitions[0].len()), (OLD, 0));
        let placed: Vec<_> = rebuilt.partitions.into_iter().map(|p| (p.replicas, p.best)).collect();
        assert_eq!(placed, [(vec![2, 1], 2), (vec![1, 2], 2)]);
    }
}
