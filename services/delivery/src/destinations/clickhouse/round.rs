//! Decides which rows one insert of upserts has, from the last changes of their keys. It does no I/O.

use std::collections::{BTreeMap, BTreeSet};

use rows::{RowError, Value};

use super::binary::{BinaryRow, write_text};
use super::catalog::Stored;
use super::lookups::{Key, Latest};
use crate::changes::{KeyAction, Position};
use crate::destinations::keyed::{Age, Mark, Marks, without_stored_value};

/// For the steps of a round, and again for its rows.
pub(super) const ROUND_BYTES_MAX: usize = 16 << 20;

#[derive(PartialEq)]
pub(super) enum Operation {
    Replace,
    /// Keeps these columns, which are sorted. `field` is the first one with a placeholder.
    Update {
        kept: Vec<usize>,
        /// This column keeps its entries for them.
        overflow: Option<usize>,
        field: String,
    },
    /// The first half of a move.
    Copy {
        from: Key,
    },
    Delete,
    Truncate,
}

pub(super) struct Step {
    /// In `Batch::records`.
    pub(super) record: usize,
    pub(super) operation: Operation,
    pub(super) key: Key,
    pub(super) row: BinaryRow,
    pub(super) mark: Mark,
    /// The lowest version that it may get.
    pub(super) version: u64,
}

impl Step {
    /// The key of the stored row that it needs.
    pub(super) fn source(&self) -> Option<&Key> {
        match &self.operation {
            Operation::Update { .. } => Some(&self.key),
            Operation::Copy { from } => Some(from),
            _ => None,
        }
    }
}

/// Rises with the position. If two tasks change a key at the same moment, neither sees the other's row, and the newer
/// change must still get the higher version.
pub(super) fn version_of(position: Position) -> u64 {
    // It leaves room for the changes that follow, each of which may add 1.
    let bounded = |number: i64| number.clamp(0, i64::MAX / 2).unsigned_abs();
    match position.order {
        Some(order) => (1 << 63) + bounded(order),
        None => bounded(position.timestamp_ms.saturating_mul(1_000_000)) + bounded(position.partition.into()),
    }
}

pub(super) struct Round<'a> {
    pub(super) stored: &'a Stored,
    pub(super) checks_order: bool,
    pub(super) truncate: Option<Mark>,
    pub(super) latest: BTreeMap<Key, Latest>,
    /// The keys whose rows some step needs.
    pub(super) sources: BTreeSet<&'a Key>,
}

#[derive(Default)]
pub(super) struct Writes<'a> {
    /// The number of steps that they cover.
    pub(super) length: usize,
    pub(super) rows: Vec<(&'a Step, Vec<u8>)>,
    /// For a table without versions. They follow the insert.
    pub(super) deletes: BTreeSet<&'a Key>,
    pub(super) rejections: Vec<(usize, RowError)>,
}

impl<'a> Round<'a> {
    pub(super) fn decide(mut self, steps: &'a [Step], stops_at_rejection: bool) -> Writes<'a> {
        let mut writes = Writes::default();
        let mut size = 0;
        for step in steps {
            let is_delete = step.operation == Operation::Delete;
            if size > ROUND_BYTES_MAX || !is_delete && writes.deletes.contains(&step.key) {
                break;
            }
            writes.length += 1;
            if writes.rejections.last().is_some_and(|it| it.0 == step.record) {
                continue;
            }
            match self.row(step) {
                Ok(None) => {}
                Ok(Some(_)) if is_delete && !self.stored.has_versions => {
                    writes.deletes.insert(&step.key);
                }
                Ok(Some(row)) => {
                    size += row.len();
                    writes.rows.push((step, row));
                }
                Err(why) => writes.rejections.push((step.record, why)),
            }
            // The delete of a move must not be stored without its copy.
            let could_split = self.stored.is_partitioned && matches!(step.operation, Operation::Copy { .. });
            if could_split || stops_at_rejection && !writes.rejections.is_empty() {
                break;
            }
        }
        writes
    }

    fn marks(&self, key: &Key) -> Marks {
        let of_key = self.latest.get(key).and_then(|it| it.mark).filter(|_| self.checks_order);
        Marks { of_key, of_truncate: self.truncate }
    }

    /// None if the step is skipped. A repetition sends its rows again, because a view may have missed them.
    fn version(&self, step: &Step, age: Age) -> Option<u64> {
        let stored = self.latest.get(&step.key).map_or(0, |it| it.version);
        if !self.stored.has_positions {
            return Some(step.version).filter(|own| step.source().is_none() || *own >= stored);
        }
        Some(match age {
            Age::Newer => step.version.max(stored.saturating_add(1)),
            // A row without a position has that of the last truncate, as the default of the column.
            Age::Same if Some(step.mark) == self.truncate => stored.saturating_add(1),
            Age::Same => stored,
            Age::Superseded | Age::Older => 0,
        })
    }

    /// None if the overflow column of `former` has no entry for the kept columns.
    fn with_kept_overflow(
        &self,
        row: &BinaryRow,
        at: usize,
        kept: &[usize],
        former: &BinaryRow,
    ) -> Option<BinaryRow> {
        let Stored { format, table, .. } = self.stored;
        let kind = &table.columns[at].kind;
        let mut entries = former.object(*format, at, kind)?;
        entries.retain(|(name, _)| table.position(name).is_some_and(|it| kept.binary_search(&it).is_ok()));
        if entries.is_empty() {
            return None;
        }
        entries.extend(row.object(*format, at, kind).unwrap_or_default());
        let merged = Value::Struct(entries);
        let mut cells = vec![None; table.columns.len()];
        cells[at] = Some(kind.cell(&merged, false).ok()?);
        Some(row.with(&[at], &BinaryRow::new(*format, &table.columns, cells)))
    }

    fn row(&mut self, step: &Step) -> Result<Option<Vec<u8>>, RowError> {
        let source = step.source().and_then(|key| self.latest.get(key)?.row.as_ref());
        let action = match &step.operation {
            Operation::Replace | Operation::Truncate => KeyAction::Replace,
            Operation::Update { .. } => KeyAction::Update { has_row: source.is_some() },
            Operation::Copy { from } => step.mark.copy_from(self.marks(from), source.is_some()),
            Operation::Delete => KeyAction::Delete,
        };
        let Some((age, mark)) = step.mark.decide(action, self.marks(&step.key))? else { return Ok(None) };
        let Some(version) = self.version(step, age) else { return Ok(None) };
        let row = match (&step.operation, source) {
            (Operation::Update { kept, overflow, .. }, Some(stored)) => {
                let row = step.row.with(kept, stored);
                overflow.and_then(|at| self.with_kept_overflow(&row, at, kept, stored)).unwrap_or(row)
            }
            (Operation::Update { field, .. }, None) => return Err(without_stored_value(field)),
            (Operation::Copy { .. }, Some(stored)) => stored.with(&self.stored.key, &step.row),
            _ => step.row.clone(),
        };
        let is_delete = step.operation == Operation::Delete;
        let latest = self.latest.entry(step.key.clone()).or_default();
        if version >= latest.version {
            let row = (!is_delete && self.sources.contains(&step.key)).then(|| row.clone());
            *latest = Latest { version, mark: Some(mark), row };
        }
        let before_value = self.stored.format.before_value();
        let mut bytes = row.bytes;
        if self.stored.has_versions {
            bytes.extend(before_value);
            bytes.extend(version.to_le_bytes());
            bytes.extend(before_value);
            bytes.push(is_delete.into());
        }
        if self.stored.has_positions {
            bytes.extend(before_value);
            write_text(&mark.to_json(), &mut bytes);
        }
        Ok(Some(bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(offset: i64, key: &str, operation: Operation) -> Step {
        let mark = Mark::at_offset(offset);
        let mark = if operation == Operation::Delete { mark.deleting() } else { mark };
        Step {
            record: offset as usize,
            operation,
            key: key.into(),
            row: BinaryRow::default(),
            mark,
            version: 10,
        }
    }

    fn versioned_table() -> Stored {
        Stored { has_versions: true, has_positions: true, ..Stored::default() }
    }

    fn round(stored: &Stored) -> Round<'_> {
        Round {
            stored,
            checks_order: true,
            truncate: None,
            latest: BTreeMap::new(),
            sources: BTreeSet::new(),
        }
    }

    /// The record, the version and the deletion flag of each row. The table has no other columns.
    fn rows(writes: &Writes<'_>) -> Vec<(usize, u64, bool)> {
        let version = |bytes: &[u8]| u64::from_le_bytes(bytes[1..9].try_into().unwrap());
        writes.rows.iter().map(|(step, bytes)| (step.record, version(bytes), bytes[10] == 1)).collect()
    }

    #[test]
    fn each_change_of_a_key_gets_a_higher_version() {
        let steps = [
            step(0, "a", Operation::Replace),
            step(1, "a", Operation::Delete),
            step(2, "b", Operation::Replace),
        ];
        let table = versioned_table();
        assert_eq!(
            rows(&round(&table).decide(&steps, false)),
            [(0, 10, false), (1, 11, true), (2, 10, false)]
        );
    }

    #[test]
    fn a_repeated_batch_does_not_replace_the_later_change_that_it_has_stored() {
        let steps = [0, 1, 2].map(|offset| step(offset, "a", Operation::Replace));
        let table = versioned_table();
        let latest = [("a".into(), Latest { version: 50, mark: Some(steps[1].mark), row: None })].into();
        let writes = Round { latest, ..round(&table) }.decide(&steps, false);
        assert_eq!(rows(&writes), [(0, 0, false), (1, 50, false), (2, 51, false)]);
    }

    #[test]
    fn a_change_from_before_a_truncate_is_skipped() {
        let steps = [step(0, "a", Operation::Replace), step(2, "b", Operation::Replace)];
        let table = versioned_table();
        let writes = Round { truncate: Some(Mark::at_offset(1)), ..round(&table) }.decide(&steps, false);
        assert_eq!((writes.length, rows(&writes)), (2, vec![(2, 10, false)]));
    }

    #[test]
    fn without_versions_a_deleted_key_returns_only_in_the_next_round() {
        let steps = [
            step(0, "a", Operation::Delete),
            step(1, "b", Operation::Replace),
            step(2, "a", Operation::Replace),
        ];
        let table = Stored::default();
        let writes = round(&table).decide(&steps, false);
        assert_eq!((writes.length, writes.rows.len()), (2, 1));
        assert_eq!(writes.deletes, BTreeSet::from([&steps[0].key]));
    }

    #[test]
    fn an_update_without_its_stored_row_is_rejected_and_can_end_the_round() {
        let update = Operation::Update { kept: Vec::new(), overflow: None, field: "text".to_owned() };
        let steps = [step(0, "a", update), step(1, "b", Operation::Replace)];
        let table = versioned_table();
        for (stops, expected) in [(false, vec![(1, 10, false)]), (true, vec![])] {
            let writes = round(&table).decide(&steps, stops);
            assert!(matches!(&writes.rejections[..], [(0, RowError(why))] if why.contains("text")));
            assert_eq!(rows(&writes), expected);
        }
    }
}
