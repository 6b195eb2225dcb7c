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

/// Older runs are dropped, so groups that are that far behind consume records again.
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
    /// Records that `count` records starting at `upstream` were written starting at `downstream`.
    pub(super) fn note(&mut self, upstream: i64, downstream: i64, count: i64) {
        if let Some(last) = self.runs.back_mut() {
            if upstream < last.upstream + last.count {
                // These records were copied twice.
                self.runs.clear();
            } else if (upstream, downstream) == (last.upstream + last.count, last.downstream + last.count) {
                last.count += count;
                return;
            }
        }
        if self.runs.len() == RUNS_MAX {
            self.runs.pop_front();
        }
        self.runs.push_back(Run { upstream, downstream, count });
    }

    /// Translates a committed offset. Returns `None` if it precedes all known runs.
    pub(super) fn translate(&self, upstream: i64) -> Option<i64> {
        let after = self.runs.partition_point(|run| run.upstream <= upstream);
        let run = self.runs[after.checked_sub(1)?];
        Some(run.downstream + (upstream - run.upstream).min(run.count))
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
        assert_eq!(translated, [None, Some(0), Some(49), Some(50), Some(50), Some(80), Some(80)]);
        assert_eq!(known.last(), Some((180, 79)));
    }

    #[test]
    fn records_that_are_copied_again_replace_earlier_translations() {
        let mut known = Translation::default();
        known.note(0, 0, 10);
        known.note(5, 10, 5);
        assert_eq!((known.translate(3), known.translate(7)), (None, Some(12)));
    }
}
