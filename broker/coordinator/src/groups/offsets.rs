//! The committed offsets of all types of groups.
//!
//! ```text
//!  committed   group ─► (topic, partition) ─► offset, epoch, metadata, times
//!  pending     the same for each producer, until its transaction ends
//! ```
//!
//! **Invariant:** of the records that are neither pending nor aborted, the newest one counts. The order of the markers
//! does not matter. Compaction keeps the same record, so it does not change the result of a load.

use std::collections::{BTreeMap, BTreeSet};

use protocol::messages::{OffsetCommitKey, OffsetCommitValue};
use protocol::{Str, Uuid};

/// A topic name and a partition index.
pub type TopicPartition = (Str, i32);

/// One committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetAndMetadata {
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: Str,
    pub commit_timestamp_ms: i64,
    /// Set if an old client sent a retention time.
    pub expire_timestamp_ms: Option<i64>,
    /// Zero if the offset was written before topics had ids, or if the topic was unknown.
    pub topic_id: Uuid,
    /// Whether a mirror has committed it.
    pub is_copied: bool,
}

impl OffsetAndMetadata {
    fn new(value: &OffsetCommitValue) -> OffsetAndMetadata {
        OffsetAndMetadata {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: value.metadata.detached(),
            commit_timestamp_ms: value.commit_timestamp,
            expire_timestamp_ms: (value.expire_timestamp != -1).then_some(value.expire_timestamp),
            topic_id: value.topic_id,
            is_copied: value.is_copied,
        }
    }
}

type ByGroup<T> = BTreeMap<Str, BTreeMap<TopicPartition, T>>;

/// The offset that an open transaction has written for a partition.
#[derive(Clone, Debug, PartialEq)]
struct Pending {
    producer_id: i64,
    /// None if a newer record has taken effect. The partition still counts as unstable, as in Kafka.
    offset: Option<OffsetAndMetadata>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Offsets {
    committed: ByGroup<OffsetAndMetadata>,
    /// Each list is in the order of the log and has at most one element for each producer.
    pending: ByGroup<Vec<Pending>>,
    /// The keys of `pending`, by producer id.
    transactions: BTreeMap<i64, BTreeSet<(Str, TopicPartition)>>,
}

impl Offsets {
    pub fn get(&self, group: &str, partition: &TopicPartition) -> Option<&OffsetAndMetadata> {
        self.committed.get(group)?.get(partition)
    }

    pub fn of_group(&self, group: &str) -> impl Iterator<Item = (&TopicPartition, &OffsetAndMetadata)> {
        self.committed.get(group).into_iter().flatten()
    }

    /// Whether the group has a committed or a pending offset.
    pub fn has_any(&self, group: &str) -> bool {
        self.committed.contains_key(group) || self.pending.contains_key(group)
    }

    /// Whether an open transaction has a pending offset for the partition.
    pub fn is_unstable(&self, group: &str, partition: &TopicPartition) -> bool {
        self.pending.get(group).is_some_and(|offsets| offsets.contains_key(partition))
    }

    /// The offset that takes effect if all open transactions commit.
    pub(crate) fn newest_pending(
        &self,
        group: &str,
        partition: &TopicPartition,
    ) -> Option<&OffsetAndMetadata> {
        self.pending.get(group)?.get(partition)?.last()?.offset.as_ref()
    }

    /// The groups that have a committed or a pending offset.
    pub fn groups(&self) -> impl Iterator<Item = &Str> {
        self.committed.keys().chain(self.pending.keys().filter(|group| !self.committed.contains_key(*group)))
    }

    /// The partitions for which a group has a committed or a pending offset.
    pub(crate) fn partitions(&self, group: &str) -> impl Iterator<Item = &TopicPartition> {
        let pending = self.pending.get(group).into_iter().flat_map(BTreeMap::keys);
        let only_pending = pending.filter(move |partition| self.get(group, partition).is_none());
        self.of_group(group).map(|(partition, _)| partition).chain(only_pending)
    }

    /// Applies a record. `transaction` is its producer id if it is transactional.
    pub fn apply(
        &mut self,
        key: &OffsetCommitKey,
        value: Option<&OffsetCommitValue>,
        transaction: Option<i64>,
    ) {
        let group = key.group.detached();
        let partition = (key.topic.detached(), key.partition);
        match (value.map(OffsetAndMetadata::new), transaction) {
            (None, _) => self.delete(&(group, partition)),
            (Some(offset), None) => {
                if let Some(older) = self.pending.get_mut(&group).and_then(|all| all.get_mut(&partition)) {
                    supersede(older);
                }
                self.committed.entry(group).or_default().insert(partition, offset);
            }
            (offset, Some(producer_id)) => {
                self.transactions.entry(producer_id).or_default().insert((group.clone(), partition.clone()));
                let list = self.pending.entry(group).or_default().entry(partition).or_default();
                list.retain(|pending| pending.producer_id != producer_id);
                list.push(Pending { producer_id, offset });
            }
        }
    }

    /// Applies a transaction marker.
    pub fn end_transaction(&mut self, producer_id: i64, is_commit: bool) {
        for (group, partition) in self.transactions.remove(&producer_id).unwrap_or_default() {
            let list = self.pending.get_mut(&group).and_then(|all| all.get_mut(&partition));
            let list = list.expect("`transactions` has only keys of `pending`");
            let index = list.iter().position(|pending| pending.producer_id == producer_id);
            let index = index.expect("`transactions` has only keys that the producer wrote");
            if let Some(offset) = list.remove(index).offset.filter(|_| is_commit) {
                supersede(&mut list[..index]);
                self.committed.entry(group.clone()).or_default().insert(partition.clone(), offset);
            }
            if list.is_empty() {
                remove(&mut self.pending, &(group, partition));
            }
        }
    }

    /// A tombstone also deletes pending offsets, so that a later marker cannot restore the offset.
    fn delete(&mut self, key: &(Str, TopicPartition)) {
        remove(&mut self.committed, key);
        for Pending { producer_id, .. } in remove(&mut self.pending, key).unwrap_or_default() {
            let keys = self.transactions.get_mut(&producer_id).expect("it has all keys of `pending`");
            keys.remove(key);
            if keys.is_empty() {
                self.transactions.remove(&producer_id);
            }
        }
    }
}

fn supersede(older: &mut [Pending]) {
    older.iter_mut().for_each(|pending| pending.offset = None);
}

/// Removes a value, and its group if that was the last one.
fn remove<T>(map: &mut ByGroup<T>, (group, partition): &(Str, TopicPartition)) -> Option<T> {
    let of_group = map.get_mut(group)?;
    let removed = of_group.remove(partition);
    if of_group.is_empty() {
        map.remove(group);
    }
    removed
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> OffsetCommitKey {
        OffsetCommitKey { group: "g".into(), topic: "t".into(), partition: 0 }
    }

    fn value(offset: i64) -> OffsetCommitValue {
        OffsetCommitValue { offset, ..Default::default() }
    }

    #[test]
    fn a_tombstone_removes_an_offset_and_the_last_one_removes_the_group() {
        let mut offsets = Offsets::default();
        offsets.apply(&key(), Some(&value(5)), None);
        assert_eq!(offsets.get("g", &("t".into(), 0)).map(|c| c.offset), Some(5));
        offsets.apply(&key(), None, None);
        assert!(!offsets.has_any("g") && offsets == Offsets::default());
    }

    #[test]
    fn a_transactions_offsets_count_when_it_commits_and_never_when_it_aborts() {
        let mut offsets = Offsets::default();
        offsets.apply(&key(), Some(&value(1)), None);
        offsets.apply(&key(), Some(&value(2)), Some(70));
        assert_eq!(offsets.get("g", &("t".into(), 0)).map(|c| c.offset), Some(1));
        assert!(offsets.is_unstable("g", &("t".into(), 0)) && !offsets.is_unstable("g", &("t".into(), 1)));
        offsets.end_transaction(70, false);
        assert!(!offsets.is_unstable("g", &("t".into(), 0)));
        offsets.apply(&key(), Some(&value(3)), Some(70));
        offsets.end_transaction(71, true);
        offsets.end_transaction(70, true);
        assert_eq!(offsets.get("g", &("t".into(), 0)).map(|c| c.offset), Some(3));
    }
}
