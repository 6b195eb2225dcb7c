//! Records which operations took place during which faults.
//!
//! A random fault counts only until the next one strikes, although most last longer. An operation of a client counts
//! if it is requested or succeeds in that time.

use std::collections::BTreeMap;

use super::{Chaos, faults, lasting, nodes};

/// For each operation and fault, whether they have overlapped.
pub type Overlaps = BTreeMap<(&'static str, &'static str), bool>;

/// A number for each operation, which rises when it takes place.
type Counts = BTreeMap<&'static str, usize>;

impl Chaos {
    /// Runs `work` while a fault is in effect.
    pub(super) fn during<T>(&mut self, fault: Option<&'static str>, work: impl FnOnce(&mut Chaos) -> T) -> T {
        let before = self.operation_counts();
        if self.overlaps.is_empty() {
            for fault in faults::injected().chain(lasting::FAULTS.map(|(name, _)| name)) {
                self.overlaps.extend(before.keys().map(|operation| ((*operation, fault), false)));
            }
        }
        let result = work(self);
        for (operation, count) in self.operation_counts() {
            self.overlaps
                .extend(fault.filter(|_| count > before[operation]).map(|fault| ((operation, fault), true)));
        }
        result
    }

    fn operation_counts(&mut self) -> Counts {
        let mut counts =
            Counts::from(nodes::EVENTS.map(|event| (event, *self.struck.get(event).unwrap_or(&0))));
        let of_topics = self.topics.iter().flat_map(|topic| [&topic.attempted, &topic.happened]);
        for (event, times) in of_topics.flat_map(|counts| counts.lock().clone()) {
            *counts.entry(event).or_default() += times;
        }
        let replicas = self.cluster.live_brokers().into_values().flat_map(|broker| broker.replicas.all());
        let segments = self.cluster.store.keys().into_iter().filter(|key| key.contains("topics/"));
        self.tiered_keys.extend(segments);
        counts.extend([
            ("a log was compacted", replicas.map(|replica| replica.checkpoint().cleaned_to as usize).sum()),
            ("a segment was tiered", self.tiered_keys.len()),
            ("a replica was to move to another log dir", self.client.promises().relocations),
            (super::COMMITTED, self.members.as_ref().map_or(0, |it| it.requested_commits() + it.commits())),
        ]);
        counts
    }
}
