//! A set of deadlines by key, ordered by time. It uses no clock: the caller asks which ones are due.

use std::collections::{BTreeMap, BTreeSet};

/// A set of deadlines, with at most one for each key.
#[derive(Clone, Debug)]
pub struct Timers<K> {
    by_key: BTreeMap<K, i64>,
    by_deadline: BTreeSet<(i64, K)>,
}

impl<K> Default for Timers<K> {
    fn default() -> Timers<K> {
        Timers { by_key: BTreeMap::new(), by_deadline: BTreeSet::new() }
    }
}

impl<K: Ord + Clone> Timers<K> {
    /// Sets or replaces the deadline of a key.
    pub fn set(&mut self, key: K, deadline_ms: i64) {
        self.cancel(&key);
        self.by_key.insert(key.clone(), deadline_ms);
        self.by_deadline.insert((deadline_ms, key));
    }

    /// Sets a deadline unless there is one.
    pub fn set_if_absent(&mut self, key: K, deadline_ms: i64) {
        if !self.by_key.contains_key(&key) {
            self.set(key, deadline_ms);
        }
    }

    pub fn cancel(&mut self, key: &K) {
        if let Some(deadline) = self.by_key.remove(key) {
            self.by_deadline.remove(&(deadline, key.clone()));
        }
    }

    /// Moves the later deadlines of the selected keys to `limit_ms`.
    pub fn limit(&mut self, limit_ms: i64, is_selected: impl Fn(&K) -> bool) {
        let later = self.by_deadline.iter().rev().take_while(|(deadline, _)| *deadline > limit_ms);
        let keys: Vec<K> = later.map(|(_, key)| key).filter(|key| is_selected(key)).cloned().collect();
        for key in keys {
            self.set(key, limit_ms);
        }
    }

    pub fn next_deadline_ms(&self) -> Option<i64> {
        self.by_deadline.first().map(|(deadline, _)| *deadline)
    }

    /// Removes and returns the first key that is due at `now_ms`.
    pub fn take_due(&mut self, now_ms: i64) -> Option<K> {
        let (deadline, key) = self.by_deadline.first()?.clone();
        if deadline > now_ms {
            return None;
        }
        self.cancel(&key);
        Some(key)
    }
}

#[cfg(test)]
mod tests {
    use super::Timers;

    #[test]
    fn the_earliest_is_due_first_and_a_new_deadline_replaces_the_old_one() {
        let mut timers = Timers::default();
        timers.set("a", 10);
        timers.set("b", 5);
        timers.set("a", 3);
        timers.set("c", 4);
        timers.cancel(&"c");
        timers.set_if_absent("a", 1);
        assert_eq!(timers.next_deadline_ms(), Some(3));
        assert_eq!(timers.take_due(2), None);
        assert_eq!(
            (timers.take_due(5), timers.take_due(5), timers.take_due(5)),
            (Some("a"), Some("b"), None)
        );
        assert_eq!(timers.next_deadline_ms(), None);
    }
}
