//! Rebuilds a manifest that is damaged, deleted or out of date from the indexes of the segments.
//!
//! The objects may belong to several histories. The log decides between them, and otherwise the newest one counts.
//!
//! **Invariant:** the result lists every segment that was found, so a wrong choice deletes nothing.

use std::collections::BTreeSet;

use super::{LocalView, Manifest, RemoteSegment};
use crate::layout::{base_offset_of, segment_name};

impl RemoteSegment {
    /// Whether it stands for offsets of which a rebuild has found no object.
    pub fn is_gap(&self) -> bool {
        self.size_bytes == 0 && self.name == segment_name(self.base_offset, 0, 0)
    }

    /// Later segments of one history, and those of a later history, compare as greater.
    fn recency(&self) -> (Option<i32>, i64, i64) {
        (self.epochs.last().map(|(epoch, _)| *epoch), self.appended_ms.1, self.end_offset)
    }

    /// The part before the first record that a log with these epochs contradicts.
    fn part_agreeing_with(&self, epochs: &[(i32, i64)]) -> Option<RemoteSegment> {
        let later = &epochs[epochs.partition_point(|(_, start)| *start <= self.base_offset)..];
        let within = later.iter().take_while(|(_, start)| *start < self.end_offset);
        let starts = self.epochs.iter().chain(within).map(|(_, start)| *start).chain([self.base_offset]);
        let mut part = self.clone();
        part.cut(starts.filter(|at| self.is_contradicted_before(at + 1, epochs)).min().unwrap_or(i64::MAX));
        Some(part).filter(|part| part.base_offset < part.end_offset)
    }

    /// Whether its records can come after those of `last`, or replace the end of it.
    fn can_follow(&self, last: &RemoteSegment) -> bool {
        if self.base_offset < last.end_offset {
            self.recency() > last.recency()
        } else {
            self.epochs.first().zip(last.epochs.last()).is_none_or(|(own, other)| own.0 >= other.0)
        }
    }
}

impl Manifest {
    /// `found` are the segments that this manifest does not list, and `fragments` the names of those that lack an
    /// object. Offsets without a segment get an entry whose reads fail, so that a consumer does not skip them.
    pub fn rebuilt(
        &self,
        found: &[RemoteSegment],
        fragments: &[String],
        log: &LocalView,
        now_ms: i64,
    ) -> Manifest {
        let kept = self.abandoned.iter().chain(&self.expired).map(|(segment, _)| segment);
        let log_start = self.log_start.max(log.log_start);
        // After old disks were restored, the history that was set aside may have the higher epochs.
        let listed = self.segments.iter().filter(|one| !one.is_gap());
        let all = listed.clone().chain(found).chain(kept);
        let mut usable: Vec<_> = all.filter_map(|one| one.part_agreeing_with(&log.epochs)).collect();
        usable.retain(|one| one.end_offset > log_start);
        usable.sort_by_key(|one| (one.base_offset, std::cmp::Reverse(one.recency())));
        let mut next = Manifest { log_start, epochs: Vec::new(), segments: Vec::new(), ..self.clone() };
        for segment in chain(usable) {
            // An empty log does not know its start.
            let is_start_unknown = next.segments.is_empty() && log.end == log.log_start;
            if segment.base_offset > next.end() && !is_start_unknown {
                next.push(gap(next.end(), &segment, fragments));
            }
            next.push(segment);
        }
        if !next.segments.is_empty() && next.end() < log.local_start {
            // The age of these records is not known.
            let local = RemoteSegment {
                base_offset: log.local_start,
                max_timestamp: now_ms,
                youngest_ms: now_ms,
                appended_ms: (now_ms, now_ms),
                ..RemoteSegment::default()
            };
            next.append(gap(next.end(), &local, fragments), &log.epochs);
        }
        next.log_start = next.start();
        let live: BTreeSet<(&str, i64)> = next.segments.iter().map(|s| (&*s.name, s.end_offset)).collect();
        let is_left = |one: &RemoteSegment| !live.contains(&(&*one.name, one.end_offset));
        next.abandoned.retain(|(segment, _)| is_left(segment));
        next.expired.retain(|(segment, _)| is_left(segment));
        let mut left: Vec<_> = listed.chain(found).filter(|one| is_left(one)).collect();
        // An entry that ends early is of no use beside the whole segment.
        left.retain(|one| live.range((&*one.name, one.end_offset)..=(&*one.name, i64::MAX)).next().is_none());
        left.sort_by_key(|one| one.base_offset);
        for segment in left {
            let list = if segment.end_offset <= log_start { &mut next.expired } else { &mut next.abandoned };
            list.push((segment.clone(), now_ms));
        }
        next
    }
}

/// Selects segments that do not overlap. They are sorted by base offset, and then with the most recent first.
fn chain(sorted: Vec<RemoteSegment>) -> Vec<RemoteSegment> {
    let mut chain: Vec<RemoteSegment> = Vec::new();
    for segment in sorted {
        if let Some(last) = chain.last_mut() {
            if segment.base_offset == last.base_offset || !segment.can_follow(last) {
                continue;
            }
            last.cut(segment.base_offset);
        }
        chain.push(segment);
    }
    chain
}

/// The entry for the offsets from `from` to the segment `next`. It keeps what remains of their objects.
fn gap(from: i64, next: &RemoteSegment, fragments: &[String]) -> RemoteSegment {
    let bases = fragments.iter().filter_map(|name| Some((base_offset_of(name)?, name)));
    let remains = bases.filter(|(base, _)| *base == from).map(|(_, name)| name.clone()).next_back();
    RemoteSegment {
        name: remains.unwrap_or_else(|| segment_name(from, 0, 0)),
        base_offset: from,
        end_offset: next.base_offset,
        max_timestamp: next.max_timestamp,
        youngest_ms: next.youngest_ms,
        appended_ms: (next.appended_ms.0, next.appended_ms.0),
        ..RemoteSegment::default()
    }
}
