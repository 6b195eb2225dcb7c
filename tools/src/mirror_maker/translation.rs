//! Translates source offsets to target offsets.
//!
//! ```text
//! source   100 ......... 149 | marker | 151 ... 180      runs: (100, 0, 50 records), (151, 50, 30 records)
//! target     0 .......... 49             50 .... 79      source offsets 150 and 151 both translate to 50
//! ```
//!
//! Translation is exact for records that this process copied. For earlier records only MirrorMaker's offset syncs are
//! available, so a group may consume some records again, but never skips one.

use std::collections::VecDeque;

/// Beyond this, the older runs become sparse, so groups that are that far behind consume some records again.
const RUNS_MAX: usize = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    upstream: i64,
    downstream: i64,
    count: i64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Translation {
    runs: VecDeque<Run>,
}

impl Translation {
    /// Translates every offset to 0.
    pub(super) fn of_empty_copy() -> Translation {
        Translation { runs: [Run { upstream: 0, downstream: 0, count: 0 }].into() }
    }

    /// Records that `count` records starting at `upstream` were written starting at `downstream`.
    pub(super) fn note(&mut self, upstream: i64, downstream: i64, count: i64) {
        // The topic was created again at the target.
        if self.last().is_some_and(|last| downstream <= last.1 && (upstream, downstream) != last) {
            self.runs.clear();
        }
        // Records that are copied again replace their earlier translations.
        self.runs.truncate(self.runs.partition_point(|run| run.upstream < upstream));
        if let Some(last) = self.runs.back_mut() {
            last.count = last.count.min(upstream - last.upstream);
            if (upstream, downstream) == (last.upstream + last.count, last.downstream + last.count) {
                last.count += count;
                return;
            }
        }
        if self.runs.len() == RUNS_MAX {
            let mut index = 0;
            self.runs.retain(|_| {
                index += 1;
                index > RUNS_MAX / 2 || index % 2 == 1
            });
        }
        self.runs.push_back(Run { upstream, downstream, count });
    }

    /// Translates a committed offset. Returns `None` if it precedes all known runs, and the copy has earlier records.
    pub(super) fn translate(&self, upstream: i64) -> Option<i64> {
        let after = self.runs.partition_point(|run| run.upstream <= upstream);
        let Some(at) = after.checked_sub(1) else {
            return self.first().map(|it| it.1).filter(|first| *first == 0);
        };
        let run = self.runs[at];
        Some(run.downstream + (upstream - run.upstream).min(run.count))
    }

    /// The source and target offsets of the first known record.
    pub(super) fn first(&self) -> Option<(i64, i64)> {
        self.runs.front().map(|run| (run.upstream, run.downstream))
    }

    /// The source and target offsets of the last copied record.
    pub(super) fn last(&self) -> Option<(i64, i64)> {
        let run = self.runs.back()?;
        Some((run.upstream + run.count - 1, run.downstream + run.count - 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_resumes_at_its_first_unread_record() {
        let mut known = Translation::default();
        known.note(100, 0, 20);
        known.note(120, 20, 30);
        known.note(151, 50, 30);
        assert_eq!(known.runs.len(), 2);
        let translated = [99, 100, 149, 150, 151, 181, 500].map(|upstream| known.translate(upstream));
        assert_eq!(translated, [Some(0), Some(0), Some(49), Some(50), Some(50), Some(80), Some(80)]);
        assert_eq!(known.last(), Some((180, 79)));
    }

    #[test]
    fn records_that_are_copied_again_replace_earlier_translations() {
        let mut known = Translation::default();
        known.note(0, 0, 10);
        known.note(5, 10, 5);
        assert_eq!((known.translate(3), known.translate(7)), (Some(3), Some(12)));
        known.note(0, 15, 2);
        assert_eq!((known.translate(0), known.translate(7)), (Some(15), Some(17)), "a recreated topic");
        known.note(100, 0, 5);
        assert_eq!((known.translate(1), known.translate(101)), (Some(0), Some(1)), "a recreated copy");
        known.note(200, 4, 1);
        assert_eq!(
            (known.translate(105), known.translate(200)),
            (None, Some(4)),
            "it has the last offset again"
        );
    }

    #[test]
    fn no_offset_is_lost_or_skips_a_record_after_many_gaps() {
        let (mut known, count) = (Translation::default(), 10 * RUNS_MAX as i64);
        (0..count).for_each(|at| known.note(2 * at, at, 1));
        assert!(known.runs.len() <= RUNS_MAX);
        for at in 0..count {
            let translated = known.translate(2 * at).expect("it is known");
            assert!(
                translated == at || translated < at && at < count - RUNS_MAX as i64 / 2,
                "{at}: {translated}"
            );
        }
    }
}
