//! Finds the rows that make a statement fail, when the server only says that there is one.

use std::ops::Range;

/// Proposes ranges of rows in their order. It halves a range that failed, and doubles the length after a success. All
/// ranges together have fewer than eight times as many rows as the batch, however many rows are bad.
pub(crate) struct Search {
    start: usize,
    end: usize,
    length: usize,
    length_max: usize,
    /// The end of the last range that failed.
    suspect_end: usize,
}

impl Search {
    pub(crate) fn new(rows: usize, length_max: usize) -> Search {
        Search { start: 0, end: rows, length: length_max, length_max, suspect_end: 0 }
    }

    pub(crate) fn range(&self) -> Option<Range<usize>> {
        let suspects = self.suspect_end.saturating_sub(self.start);
        let length = if suspects > 0 { suspects.div_ceil(2) } else { self.length };
        Some(self.start..self.end.min(self.start + length)).filter(|range| !range.is_empty())
    }

    pub(crate) fn succeeded(&mut self, range: &Range<usize>) {
        self.start = range.end;
        self.length = self.length_max.min(2 * range.len());
    }

    /// Returns the bad row if the range has only one.
    pub(crate) fn failed(&mut self, range: &Range<usize>) -> Option<usize> {
        self.suspect_end = range.end;
        (range.len() == 1).then(|| {
            (self.start, self.length) = (range.end, 1);
            range.start
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_finds_every_bad_row_in_linear_time() {
        const ROWS: usize = 20_000;
        for distance in [1, 2, 3, 9, 65, 1025, ROWS - 1, ROWS + 1] {
            let is_bad = |row: &usize| (row + 1).is_multiple_of(distance);
            let (mut search, mut good, mut bad) = (Search::new(ROWS, ROWS), Vec::new(), Vec::new());
            let (mut sent, mut attempts) = (0, 0);
            while let Some(range) = search.range() {
                (sent, attempts) = (sent + range.len(), attempts + 1);
                if range.clone().any(|row| is_bad(&row)) {
                    bad.extend(search.failed(&range));
                } else {
                    search.succeeded(&range);
                    good.extend(range);
                }
            }
            assert_eq!((bad, good), (0..ROWS).partition::<Vec<_>, _>(is_bad));
            assert!(sent < 8 * ROWS, "{distance}: {sent}");
            assert!(attempts <= 20 + ROWS / distance * (3 + 2 * distance.ilog2() as usize), "{distance}");
        }
    }
}
