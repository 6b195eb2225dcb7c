//! Compares successive images, and panics if the balancer does harm.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use metadata::balancer::{self, MoveNote, Purpose};
use metadata::{Image, Partition};
use wire::client::NamedPartition;

use super::rig::{LOST_AFTER, STEP};

pub(super) const DROPPED_EARLY: &str = "a replica was dropped before its replacement was in sync";
pub(super) const NEEDLESS: &str = "a replica was replaced before it was lost";

#[derive(Default)]
pub(super) struct Watcher {
    last: Image,
    /// When each broker was last seen with all its replicas online.
    whole_at: BTreeMap<i32, Duration>,
    /// A disk of this broker hangs, which the metadata does not show.
    pub(super) hung: Option<i32>,
    pub(super) started: Vec<(NamedPartition, MoveNote)>,
    /// When the replicas of a partition or their directories last changed.
    pub(super) changed_at: Duration,
    /// Each partition that an operator moves, as it was when the move began. That can be later than `last`.
    pub(super) ordered: BTreeMap<NamedPartition, Arc<Partition>>,
}

pub(super) fn target_of(partition: &Partition) -> Vec<i32> {
    partition.replicas.iter().copied().filter(|id| !partition.removing.contains(id)).collect()
}

impl Watcher {
    pub(super) fn look(&mut self, image: Image, now: Duration) {
        if image.end_offset != self.last.end_offset {
            self.check_new_moves(&image, now);
            for topic in image.topics.iter() {
                for (index, after) in topic.partitions.iter() {
                    self.check_partition(&image, &(topic.name.clone(), *index), after, now);
                }
            }
        }
        let whole = image.cluster.brokers().filter(|broker| broker.is_active() && broker.log_dirs.len() == 2);
        self.whole_at
            .extend(whole.filter(|broker| Some(broker.id) != self.hung).map(|broker| (broker.id, now)));
        self.last = image;
    }

    fn check_new_moves(&mut self, image: &Image, now: Duration) {
        let known = balancer::moves(&self.last.configs);
        for (key, note) in balancer::moves(&image.configs) {
            if known.get(&key) != Some(&note) {
                let is_lost = |id| now - self.whole_at[&id] + STEP >= LOST_AFTER;
                assert!(
                    note.purpose != Purpose::Replace
                        || note.removed().chain(note.recreated().map(|(id, _)| id)).any(is_lost),
                    "{NEEDLESS}: {key:?} {note:?}"
                );
                self.started.push((key, note));
            }
        }
    }

    fn check_partition(&mut self, image: &Image, key: &NamedPartition, after: &Partition, now: Duration) {
        let Some(before) = self.last.topics.by_name(&key.0).and_then(|topic| topic.partition(key.1)) else {
            return;
        };
        if (&before.replicas, &before.directories) != (&after.replicas, &after.directories) {
            self.changed_at = now;
        }
        assert_eq!(target_of(after).len(), target_of(before).len(), "the replicas of {key:?}");
        let is_settled = |it: &Partition, id: &i32| it.replicas.contains(id) && !it.adding.contains(id);
        if before.replicas.iter().any(|id| is_settled(before, id) && !after.replicas.contains(id)) {
            let mut new = after.replicas.iter().filter(|id| is_settled(after, id) && !is_settled(before, id));
            assert!(
                new.all(|id| after.isr.contains(id) || !image.cluster.is_active(*id)),
                "{DROPPED_EARLY}: {before:?} {after:?}"
            );
        }
        if let Some(ordered) = self.ordered.get(key) {
            let target = target_of(ordered);
            // Between two images, the operator's move can end and one of the balancer can start.
            let has_ended = target.iter().all(|id| is_settled(after, id))
                && ordered.removing.iter().all(|id| !is_settled(after, id));
            let is_followed = has_ended && after.is_reassigning();
            assert!(
                is_followed || target_of(after) == target,
                "the operator's move of {key:?} was changed: {after:?}"
            );
            if has_ended {
                self.ordered.remove(key);
            }
        }
    }
}
