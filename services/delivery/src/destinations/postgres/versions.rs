//! Ends a transaction before a row has too many versions in it. Each change of the row would pass all of them.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use super::schedule::is_replaceable;
use super::step::Step;
use super::traits::Traits;
use crate::batch::Batch;
use crate::destinations::tables::Table;

const VERSIONS_MAX: u32 = 1000;

/// An estimate for one transaction. It decides only the speed, so hashes may collide.
#[derive(Default)]
pub(super) struct Versions {
    /// By key: their number, and what the next change must have in common with the last one to replace it.
    rows: BTreeMap<u64, (u32, Option<u64>)>,
    /// The records before this index are counted. The search for a rejected row repeats them.
    counted: usize,
    /// The index of the first record that must wait for the next transaction.
    pub(super) end: Option<usize>,
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

impl Versions {
    pub(super) fn admits(&self, index: usize) -> bool {
        self.end.is_none_or(|end| index < end)
    }

    pub(super) fn count(&mut self, batch: &Batch, index: usize, step: &Step, table: &Table, traits: &Traits) {
        if index < self.counted {
            return;
        }
        self.counted = index + 1;
        let form = traits.linking_columns.as_ref().filter(|_| is_replaceable(step, table)).map(|linking| {
            let values = step.shape.columns.iter().zip(&step.texts);
            values.filter(|(at, _)| linking.contains(at)).fold(hash(&step.shape), |all, it| hash((all, it)))
        });
        for key in &step.keys {
            let (count, last) = self.rows.entry(hash(key)).or_default();
            *count += u32::from(form.is_none() || form != *last);
            *last = form;
            if *count >= VERSIONS_MAX && self.end.is_none() {
                let mut records = batch.records[index..]
                    .chunk_by(|a, b| (a.partition, a.offset) == (b.partition, b.offset));
                self.end = records.next().map(|rows| index + rows.len());
            }
        }
    }
}
