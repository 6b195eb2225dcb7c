//! Some rows of a record, by their numbers. Its text is a list and the number of all rows, such as `0,4-7/9`.

use std::fmt;
use std::ops::RangeInclusive;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::task) struct RowSet {
    /// They ascend, and do not overlap.
    ranges: Vec<RangeInclusive<u32>>,
    pub(in crate::task) total: usize,
}

impl RowSet {
    pub(in crate::task) fn new(mut rows: Vec<u32>, total: usize) -> RowSet {
        rows.sort_unstable();
        RowSet {
            total,
            ranges: rows.chunk_by(|a, b| b - a <= 1).map(|run| run[0]..=run[run.len() - 1]).collect(),
        }
    }

    pub(super) fn parse(text: &str) -> Option<RowSet> {
        let (text, total) = text.split_once('/')?;
        let range = |text: &str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            Some(first.parse().ok()?..=last.parse().ok()?)
        };
        let ranges: Vec<RangeInclusive<u32>> = text.split(',').map(range).collect::<Option<_>>()?;
        ranges
            .is_sorted_by(|a, b| a.end() < b.start())
            .then_some(RowSet { ranges, total: total.parse().ok()? })
    }

    pub(in crate::task) fn contains(&self, row: u32) -> bool {
        self.ranges
            .get(self.ranges.partition_point(|range| *range.end() < row))
            .is_some_and(|range| range.contains(&row))
    }
}

impl fmt::Display for RowSet {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, range) in self.ranges.iter().enumerate() {
            write!(out, "{}{}", if at == 0 { "" } else { "," }, range.start())?;
            if range.end() != range.start() {
                write!(out, "-{}", range.end())?;
            }
        }
        write!(out, "/{}", self.total)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_has_the_same_rows() {
        assert_eq!(RowSet::new(vec![5, 0, 4, 6, 9], 12).to_string(), "0,4-6,9/12");
        let rows = RowSet::parse("0,4-6,9/12").unwrap();
        assert!((0..20).filter(|row| rows.contains(*row)).eq([0, 4, 5, 6, 9]));
        assert!(["1", "3,1/4", "a/4", "1-/4"].into_iter().all(|text| RowSet::parse(text).is_none()));
    }
}
