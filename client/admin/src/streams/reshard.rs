//! Changes the shards of a stream in three steps, each of which is committed before the next:
//!
//! ```text
//! begin: the gates of the parents close -> seal: each leader stores its parent's end -> the last seal opens the children
//! ```
//!
//! A shard has at most two parents and two children, so empty shards connect the parents with the planned shards.

use std::collections::{BTreeMap, BTreeSet};

use metadata::documents::Gate;
use protocol::CollectMap;
use serde::{Deserialize, Serialize};

use super::{Shard, ShardMap, even_hashes, ranges};

/// Bounds that differ by less are the same bound with different rounding.
const ROUNDING: u128 = 1 << 32;
const FORGOTTEN_MAX: usize = 5000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Planned {
    pub(super) first_hash: u128,
    last_hash: u128,
    pub(super) partition: i32,
}

impl ShardMap {
    pub fn is_changing(&self) -> bool {
        !self.plan.is_empty()
    }

    pub fn first_hashes(&self) -> BTreeSet<u128> {
        self.current.keys().copied().collect()
    }

    /// The first hashes of `count` shards of the same width.
    pub fn uniform_hashes(&self, count: i32) -> BTreeSet<u128> {
        let nearest = |hash: u128| {
            self.current.range(hash.saturating_sub(ROUNDING)..hash + ROUNDING).next().map_or(hash, |it| *it.0)
        };
        even_hashes(count).into_iter().map(nearest).collect()
    }

    /// Starts the change to shards with these first hashes, which include 0. It adds partitions only if none is idle.
    pub fn begin(&mut self, first_hashes: &BTreeSet<u128>) {
        assert!(!self.is_changing() && first_hashes.contains(&0), "one change at a time covers all hashes");
        let mut wanted: BTreeSet<_> = ranges(&Vec::from_iter(first_hashes.iter().copied())).collect();
        let closing = self.current().filter(|shard| !wanted.remove(&(shard.first_hash, shard.last_hash)));
        let mut freed: BTreeMap<u128, i32> =
            closing.map(|shard| (shard.first_hash, shard.partition)).collect_map();
        let idle: Vec<i32> =
            (0..self.partitions()).filter(|it| self.gates[*it as usize] == Gate::Idle).collect();
        freed.values().for_each(|partition| self.gates[*partition as usize] = Gate::Idle);
        // A shard continues in the partition of a parent if it can, so that few keys move for Kafka's consumers.
        let mut take_own =
            |first, last| freed.extract_if(first..=last, |_, _| true).next().map(|(_, partition)| partition);
        let wanted: Vec<_> =
            wanted.into_iter().map(|(first, last)| (first, last, take_own(first, last))).collect();
        let mut others = freed.into_values().chain(idle).chain(self.partitions()..);
        for (first_hash, last_hash, own) in wanted {
            let partition = own.or_else(|| others.next()).expect("the range has no end");
            self.gates.resize(self.gates.len().max(partition as usize + 1), Gate::Idle);
            self.gates[partition as usize] = Gate::Changing;
            self.plan.push(Planned { first_hash, last_hash, partition });
        }
    }

    /// The closing shards whose leaders have not stored their ends.
    pub fn unsealed(&self) -> impl Iterator<Item = &Shard> {
        self.current().filter(|shard| !self.is_open(shard) && shard.end_offset.is_none())
    }

    /// Takes end offsets by shard. An end that is already stored stays.
    pub fn seal(&mut self, ends: &BTreeMap<i32, i64>, now_ms: i64) {
        for number in self.unsealed().map(|shard| shard.number).collect::<Vec<_>>() {
            let shard = self.shard_mut(number);
            shard.end_offset = ends.get(&number).map(|end| shard.start_offset.max(*end));
        }
        if self.is_changing() && self.unsealed().next().is_none() {
            self.open_children(now_ms);
        }
    }

    fn open_children(&mut self, now_ms: i64) {
        let plan = std::mem::take(&mut self.plan);
        let ends = self.ends_of_partitions();
        for Planned { first_hash, .. } in &plan {
            let parent = self.shard_for(*first_hash).clone();
            if parent.first_hash < *first_hash {
                self.add_child(&[parent.number], (parent.first_hash, first_hash - 1), now_ms);
                self.add_child(&[parent.number], (*first_hash, parent.last_hash), now_ms);
            }
        }
        for Planned { first_hash, last_hash, partition } in plan {
            let mut number = self.current[&first_hash];
            while self.shards[&number].last_hash < last_hash {
                let next = self.shard_for(self.shards[&number].last_hash + 1).clone();
                self.current.remove(&next.first_hash);
                number = self.add_child(&[number, next.number], (first_hash, next.last_hash), now_ms);
            }
            let shard = self.shard_mut(number);
            (shard.partition, shard.start_offset, shard.end_offset) =
                (partition, ends.get(&partition).copied().unwrap_or(0), None);
            self.gates[partition as usize] = Gate::Open(number);
        }
    }

    /// Ends each open shard at the end of its restored log, and continues it in a child. Otherwise new records would get the
    /// sequence numbers of lost ones, and readers with such a checkpoint would skip them.
    pub fn continue_after_restore(&mut self, log_ends: &[i64], now_ms: i64) {
        self.cut_at(log_ends);
        let end = |shard: &Shard| log_ends[shard.partition as usize];
        self.seal(&self.unsealed().map(|shard| (shard.number, end(shard))).collect(), now_ms);
        for parent in self.current().cloned().collect::<Vec<_>>() {
            self.shard_mut(parent.number).end_offset = Some(end(&parent));
            let child = self.add_child(&[parent.number], (parent.first_hash, parent.last_hash), now_ms);
            self.shard_mut(child).end_offset = None;
            self.gates[parent.partition as usize] = Gate::Open(child);
        }
    }

    /// Closes the parents, and adds an empty shard at the end of the first.
    fn add_child(&mut self, parents: &[i32], (first_hash, last_hash): (u128, u128), now_ms: i64) -> i32 {
        let (mut generation, mut opened_ms) = (now_ms / 1000, now_ms);
        for parent in parents.iter().map(|number| &self.shards[number]) {
            (generation, opened_ms) =
                (generation.max(parent.generation + 1), opened_ms.max(parent.opened_ms));
        }
        parents.iter().for_each(|number| self.shard_mut(*number).closed_ms = Some(opened_ms));
        let Shard { partition, end_offset, .. } = self.shards[&parents[0]];
        let number = self.shards.keys().next_back().map_or(0, |last| last + 1);
        let (start_offset, parents) = (end_offset.expect("the parents are sealed"), parents.to_vec());
        self.insert(Shard {
            number,
            partition,
            start_offset,
            end_offset,
            first_hash,
            last_hash,
            parents,
            generation,
            opened_ms,
            closed_ms: None,
        });
        number
    }

    /// Forgets shards that were closed before this time. The last one of an idle partition stays, because the next shard
    /// there starts at its end.
    pub fn forget_closed_before(&mut self, time_ms: i64) {
        let mut ends = self.ends_of_partitions();
        ends.retain(|partition, _| self.gates[*partition as usize] == Gate::Idle);
        let mut is_last = |it: &Shard| {
            ends.get(&it.partition) == it.end_offset.as_ref() && ends.remove(&it.partition).is_some()
        };
        // One transaction has room for only some of them.
        let mut times: Vec<i64> = self.shards.values().filter_map(|shard| shard.closed_ms).collect();
        times.sort_unstable();
        let time_ms = times.get(FORGOTTEN_MAX).map_or(time_ms, |ms| time_ms.min(*ms));
        self.shards.retain(|_, shard| shard.closed_ms.is_none_or(|ms| ms >= time_ms) || is_last(shard));
    }

    /// The highest end of a shard in each partition.
    fn ends_of_partitions(&self) -> BTreeMap<i32, i64> {
        let all: BTreeSet<_> =
            self.shards.values().filter_map(|it| Some((it.partition, it.end_offset?))).collect();
        all.into_iter().collect_map()
    }

    fn shard_mut(&mut self, number: i32) -> &mut Shard {
        self.shards.get_mut(&number).expect("the caller has found it")
    }
}
