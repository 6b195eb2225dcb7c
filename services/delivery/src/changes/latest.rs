//! Reduces the changes of a batch to the last one for each key.

use std::collections::BTreeMap;

use rows::RowError;

use super::{Change, Changes, key_bytes};
use crate::batch::{Batch, share_thread};
use crate::destination::Rejection;

/// A record whose change no later record replaces. `Changes::resolve` decodes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Latest {
    /// In `Batch::records`.
    pub index: usize,
    is_delete: bool,
    /// For each unchanged field, the earlier record with its value. None if only the destination has the value.
    unchanged: BTreeMap<String, Option<usize>>,
}

impl Changes {
    /// Returns every append and the last change of each key, in the order of `indexes`, which must ascend.
    ///
    /// `accept` sees each change except skips. A change that it rejects does not replace an earlier one. Its third
    /// argument is true if the change has an unchanged field whose value is in no earlier record.
    pub async fn latest(
        &self,
        batch: &Batch,
        indexes: impl IntoIterator<Item = usize>,
        mut accept: impl FnMut(usize, &Change<'_>, bool) -> Result<(), RowError>,
    ) -> (Vec<Latest>, Vec<Rejection>) {
        let (mut kept, mut rejections) = (Vec::new(), Vec::new());
        let mut by_key: BTreeMap<Vec<u8>, Latest> = BTreeMap::new();
        for (at, index) in indexes.into_iter().enumerate() {
            share_thread(at).await;
            let added = self.change(&*batch.decoder, &batch.records[index]).and_then(|change| {
                let (key, names) = match &change {
                    Change::Skip => return Ok(()),
                    Change::Append { .. } => (None, &[][..]),
                    Change::Upsert { key, unchanged, .. } => (Some(key_bytes(key)), &unchanged[..]),
                    Change::Delete { key } => (Some(key_bytes(key)), &[][..]),
                };
                let previous = key.as_ref().and_then(|key| by_key.get(key));
                if let Some(name) = names.first().filter(|_| previous.is_some_and(|it| it.is_delete)) {
                    return Err(RowError(format!(
                        "the field {name:?} has a placeholder, but the row was deleted"
                    )));
                }
                let source =
                    |name| previous.and_then(|it| it.unchanged.get(name).copied().unwrap_or(Some(it.index)));
                let unchanged: BTreeMap<_, _> =
                    names.iter().map(|name| (name.clone(), source(name))).collect();
                accept(index, &change, unchanged.values().any(Option::is_none))?;
                let latest = Latest { index, is_delete: matches!(change, Change::Delete { .. }), unchanged };
                match key {
                    Some(key) => drop(by_key.insert(key, latest)),
                    None => kept.push(latest),
                }
                Ok(())
            });
            if let Err(RowError(reason)) = added {
                rejections.push(Rejection { index, reason });
            }
        }
        kept.extend(by_key.into_values());
        kept.sort_by_key(|latest| latest.index);
        (kept, rejections)
    }

    /// The change, with the values that earlier records of the batch have for its unchanged fields.
    pub fn resolve<'a>(&self, batch: &'a Batch, latest: &Latest) -> Result<Change<'a>, RowError> {
        let mut change = self.change(&*batch.decoder, &batch.records[latest.index])?;
        let Change::Upsert { row, unchanged, .. } = &mut change else { return Ok(change) };
        let mut sources: BTreeMap<usize, Vec<String>> = BTreeMap::new();
        for name in std::mem::take(unchanged) {
            match latest.unchanged.get(&name).copied().flatten() {
                Some(source) => sources.entry(source).or_default().push(name),
                None => unchanged.push(name),
            }
        }
        for (source, names) in sources {
            if let Change::Upsert { row: earlier, .. } =
                self.change(&*batch.decoder, &batch.records[source])?
            {
                let mut earlier: BTreeMap<_, _> = earlier.into_iter().collect();
                row.extend(names.iter().filter_map(|name| earlier.remove_entry(name.as_str())));
            }
        }
        Ok(change)
    }
}
