//! What the transactions of the pipelines leave in a journal.
//!
//! A pipeline reads the first partition. Each of its transactions writes `NAME FROM TO UNIQUE` to all partitions, and commits
//! the offset TO.

use std::collections::BTreeMap;

use crate::sim::life::model::Contents;

/// Their groups and transactional ids.
pub const PIPELINES: [&str; 2] = ["pipeline-0", "pipeline-1"];
pub const TORN: &str = "a transaction is torn";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Promise {
    Whole,
    /// Each transaction also begins where the previous one of its pipeline has ended.
    ExactlyOnce,
}

/// The pipeline, and the offsets that it has read.
fn parse(key: &str) -> Option<(&str, i64, i64)> {
    let [name, from, to, _] = Vec::from_iter(key.split(' '))[..] else { return None };
    Some((name, from.parse().ok()?, to.parse().ok()?))
}

fn transactions(log: &Contents) -> impl Iterator<Item = &str> {
    log.records.values().map(|record| record.key.as_str()).filter(|key| parse(key).is_some())
}

/// Returns the last offset of each pipeline.
pub(super) fn check_transactions(
    logs: &[Contents],
    promise: Promise,
) -> Result<BTreeMap<String, i64>, String> {
    let mut parts = BTreeMap::<&str, usize>::new();
    logs.iter().flat_map(transactions).for_each(|key| *parts.entry(key).or_default() += 1);
    if let Some((key, count)) = parts.iter().find(|(_, count)| **count != logs.len()) {
        return Err(format!("{TORN}: {count} partition(s) have {key}"));
    }
    let mut offsets = BTreeMap::new();
    for (name, from, to) in transactions(&logs[0]).filter_map(parse) {
        let previous = offsets.insert(name.to_owned(), to).unwrap_or(0);
        if promise == Promise::ExactlyOnce && from != previous {
            return Err(format!("a pipeline is not exact: {name} continues at {from} instead of {previous}"));
        }
    }
    Ok(offsets)
}

/// A point has whole committed transactions, their input, and exactly their offsets.
pub(super) fn check_point(
    original: &[Contents],
    restored: &[Contents],
    offsets: &BTreeMap<String, i64>,
) -> Result<(), String> {
    for (original, restored) in original.iter().zip(restored) {
        if let Some(record) = restored.records.iter().find(|(at, it)| original.records.get(at) != Some(it)) {
            return Err(format!("a restore has {record:?}, which was not committed"));
        }
    }
    let expected = check_transactions(restored, Promise::ExactlyOnce)?;
    if *offsets != expected {
        return Err(format!("{TORN}: the offsets are {offsets:?} instead of {expected:?}"));
    }
    let read = original[0].records.range(..expected.values().copied().max().unwrap_or(0));
    let mut input = read.filter(|(_, record)| parse(&record.key).is_none());
    match input.find(|(offset, _)| !restored[0].records.contains_key(offset)) {
        Some(record) => Err(format!("a restore lacks the input of a transaction: {record:?}")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::life::model::Record;

    fn logs(partitions: [&[&str]; 2]) -> [Contents; 2] {
        let record = |key: &&str| Record { key: (*key).to_owned(), value: None };
        partitions.map(|keys| Contents { start: 0, records: (0..).zip(keys.iter().map(record)).collect() })
    }

    #[test]
    fn a_point_needs_all_parts_of_a_transaction_its_offset_and_its_input() {
        let (first, second) = ("p 0 1 a", "p 1 3 b");
        let original = logs([&["in", first, "in2", second], &[first, second]]);
        let check = |restored: &[Contents], offset| {
            check_point(&original, restored, &[("p".to_owned(), offset)].into())
        };
        assert_eq!(check(&original, 3), Ok(()));
        assert_eq!(check(&logs([&["in", first], &[first]]), 1), Ok(()));
        assert!(check(&logs([&["in", first], &[first]]), 3).unwrap_err().starts_with(TORN));
        assert!(check(&logs([&["in", first], &[first, second]]), 1).unwrap_err().starts_with(TORN));
        assert!(check(&logs([&["other", first], &[first]]), 1).unwrap_err().contains("not committed"));
        let mut without_input = logs([&["in", first], &[first]]);
        without_input[0].records.remove(&0);
        assert!(check(&without_input, 1).unwrap_err().contains("input"));
        let repeated = logs([&[first, "p 0 3 b"], &[first, "p 0 3 b"]]);
        assert!(check_transactions(&repeated, Promise::ExactlyOnce).is_err());
    }
}
