//! Marks the rows that the equality deletes of other writers have deleted.

use std::collections::BTreeMap;

use rows::Column;

use super::{Key, Place};
use crate::Error;
use crate::avro::Datum;
use crate::manifest::{Content, DataFile};
use crate::metadata::Metadata;
use crate::partition::Partition;
use crate::table::{Table, unreadable};

/// The highest sequence number that deletes a key, in one partition or in all.
type Deletes<'a> = BTreeMap<(Key, Option<&'a Partition>), i64>;

fn is_deleted<'a>(deletes: &Deletes<'a>, key: Key, file: &'a DataFile) -> bool {
    [None, Some(&file.partition)]
        .into_iter()
        .any(|scope| deletes.get(&(key, scope)) > Some(&file.sequence_number))
}

impl Table {
    pub(super) async fn apply_equality_deletes(
        &mut self,
        base: &Metadata,
        files: &[DataFile],
    ) -> Result<(), Error> {
        let mut by_columns: BTreeMap<&[i32], Vec<&DataFile>> = BTreeMap::new();
        for file in files.iter().filter(|it| it.content == Content::EqualityDeletes) {
            by_columns.entry(&file.equality_ids).or_default().push(file);
        }
        for (ids, files) in by_columns {
            let mut columns = base.schema()?.columns;
            columns.retain(|it| it.id.is_some_and(|id| ids.contains(&id)));
            if columns.is_empty() || columns.len() != ids.len() {
                return Err(unreadable(
                    &files[0].path,
                    "it deletes by a nested or dropped column: compact the table first",
                ));
            }
            let mut deletes = Deletes::new();
            for file in &files {
                let scope = (file.partition.values != Datum::Record(Vec::new())).then_some(&file.partition);
                for key in self.read_keys(file, &columns).await? {
                    let highest = deletes.entry((key, scope)).or_default();
                    *highest = file.sequence_number.max(*highest);
                }
            }
            for Place(number, position) in self.deleted_places(&deletes, &columns).await? {
                let file = self.key_index.files.get_mut(&number).expect("the places are from the index");
                file.is_deleted[position as usize] = true;
            }
            self.key_index.applied.extend(files.iter().map(|it| (it.path.clone(), it.sequence_number)));
        }
        Ok(())
    }

    async fn deleted_places(&self, deletes: &Deletes<'_>, columns: &[Column]) -> Result<Vec<Place>, Error> {
        let index = &self.key_index;
        let mut places = Vec::new();
        if columns.iter().map(|it| &it.id).eq(&index.column_ids) {
            for (key, _) in deletes.keys() {
                places.extend(
                    index.find(*key).filter(|it| is_deleted(deletes, *key, &index.files[&it.0].file)),
                );
            }
            return Ok(places);
        }
        for (number, indexed) in &index.files {
            for (key, position) in self.read_keys(&indexed.file, columns).await?.into_iter().zip(0..) {
                places.extend(is_deleted(deletes, key, &indexed.file).then_some(Place(*number, position)));
            }
        }
        Ok(places)
    }
}
