//! Some rows of a record, by their numbers. Its text is a list such as `0,4-7`.

use std::fmt;
use std::ops::RangeInclusive;

/// The ranges ascend, and do not overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::task) struct RowSet(Vec<RangeInclusive<u32>>);

impl RowSet {
    pub(in crate::task) fn new(mut rows: Vec<u32>) -> RowSet {
        rows.sort_unstable();
        RowSet(rows.chunk_by(|a, b| b - a <= 1).map(|run| run[0]..=run[run.len() - 1]).collect())
    }

    pub(super) fn parse(text: &str) -> Option<RowSet> {
        let range = |text: &str| {
            let (first, last) = text.split_once('-').unwrap_or((text, text));
            Some(first.parse().ok()?..=last.parse().ok()?)
        };
        let ranges: Vec<RangeInclusive<u32>> = text.split(',').map(range).collect::<Option<_>>()?;
        ranges.is_sorted_by(|a, b| a.end() < b.start()).then_some(RowSet(ranges))
    }

    pub(in crate::task) fn contains(&self, row: u32) -> bool {
        self.0
            .get(self.0.partition_point(|range| *range.end() < row))
            .is_some_and(|range| range.contains(&row))
    }
}

impl fmt::Display for RowSet {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, range) in self.0.iter().enumerate() {
            write!(out, "{}{}", if at == 0 { "" } else { "," }, range.start())?;
            if range.end() != range.start() {
                write!(out, "-{}", range.end())?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_has_the_same_rows() {
        assert_eq!(RowSet::new(vec![5, 0, 4, 6, 9]).to_string(), "0,4-6,9");
        let rows = RowSet::parse("0,4-6,9").unwrap();
        assert!((0..20).filter(|row| rows.contains(*row)).eq([0, 4, 5, 6, 9]));
        assert!(["", "3,1", "a", "1-"].into_iter().all(|text| RowSet::parse(text).is_none()));
    }
}
