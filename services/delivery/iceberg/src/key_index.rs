//! Finds the rows that have a key, so that an upsert can delete them by position.
//!
//! **Invariant:** the index is built only from the files of a snapshot. It treats this writer like any other, and never
//! assumes that a commit succeeded.

mod equality;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::digest;
use futures_util::future::try_join_all;
use rows::{Column, Row, RowError, Type, Value};

use crate::Error;
use crate::deletes::Positions;
use crate::file_reader::FileReader;
use crate::manifest::{Content, DataFile};
use crate::metadata::Metadata;
use crate::partition::{Partition, datum, single_value, widest};
use crate::rewrite::Rewrite;
use crate::table::{Table, unreadable};

/// Replaces the sequence number of a delete file that must be applied again.
const OUTDATED: i64 = -1;

/// 128 bits of the SHA-256 of the values. It stays the same when a column is widened, or an integer becomes text.
/// The change log stores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key(pub(crate) [u8; 16]);

impl Key {
    pub fn new(row: &Row<'_>, columns: &[Column]) -> Result<Key, RowError> {
        let mut hash = digest::Context::new(&digest::SHA256);
        for Column { name, kind, .. } in columns {
            let (value, kind) = (rows::field(row, name).unwrap_or(&Value::Null), widest(kind));
            // The key of a tombstone is often the text of a number.
            let fitted = value.fit(&kind, name).or_else(|error| {
                let number = value.as_str().and_then(|text| text.parse().ok());
                number.filter(|_| kind == Type::Long).map(Value::Long).ok_or(error)
            })?;
            let datum =
                datum(&fitted).ok_or_else(|| RowError(format!("the key field {name:?} is nested")))?;
            let bytes = match fitted {
                Value::Long(number) => number.to_string().into_bytes(),
                _ => single_value(&datum, &Type::Long),
            };
            hash.update(&(bytes.len() as u64 + u64::from(fitted != Value::Null)).to_le_bytes());
            hash.update(&bytes);
        }
        Ok(Key(*hash.finish().as_ref().first_chunk().expect("SHA-256 has 32 bytes")))
    }
}

/// The number of a file in the index, and a position in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place(u32, u32);

/// What a commit needs to delete rows. It is valid only for the metadata that it was written for.
#[derive(Default)]
pub struct Removal {
    pub added: Vec<DataFile>,
    pub removed: BTreeSet<String>,
}

struct IndexedFile {
    file: DataFile,
    is_deleted: Vec<bool>,
}

#[derive(Default)]
pub(crate) struct KeyIndex {
    column_ids: Vec<Option<i32>>,
    /// Other writers may have stored a key several times.
    rows: BTreeSet<(Key, Place)>,
    files: BTreeMap<u32, IndexedFile>,
    numbers: BTreeMap<String, u32>,
    /// A number is never used again.
    next_number: u32,
    /// The delete files that `is_deleted` reflects, with their sequence numbers.
    applied: BTreeMap<String, i64>,
}

impl KeyIndex {
    fn forget_all_except(&mut self, live: &[DataFile]) {
        let paths: BTreeSet<_> = live.iter().map(|file| &file.path).collect();
        if self.numbers.keys().any(|path| !paths.contains(path)) {
            self.numbers.retain(|path, _| paths.contains(path));
            self.files.retain(|_, it| paths.contains(&it.file.path));
            self.rows.retain(|(_, place)| self.files.contains_key(&place.0));
        }
        // After a rollback, deleted rows exist again.
        if self.applied.keys().any(|path| !paths.contains(path)) {
            self.applied.clear();
            self.files.values_mut().for_each(|file| file.is_deleted.fill(false));
        }
    }

    fn add(&mut self, file: &DataFile, keys: Vec<Key>) {
        assert_eq!(keys.len() as i64, file.rows, "the reader has checked the number of rows");
        let number = self.next_number;
        self.next_number += 1;
        self.files.insert(number, IndexedFile { file: file.clone(), is_deleted: vec![false; keys.len()] });
        self.rows.extend(keys.into_iter().zip(0..).map(|(key, position)| (key, Place(number, position))));
        self.numbers.insert(file.path.clone(), number);
        // A compacted file can keep an old sequence number, so that known deletes apply to it.
        self.applied
            .iter_mut()
            .filter(|(_, it)| **it > file.sequence_number)
            .for_each(|(_, it)| *it = OUTDATED);
    }

    fn has_applied(&self, file: &DataFile) -> bool {
        self.applied.get(&file.path).is_some_and(|it| *it != OUTDATED)
    }

    fn apply(&mut self, deletes: &DataFile, positions: Positions) {
        for (path, positions) in positions {
            let Some(file) = self.numbers.get(&path).and_then(|it| self.files.get_mut(it)) else { continue };
            for position in positions {
                if let Some(is_deleted) = file.is_deleted.get_mut(position as usize) {
                    *is_deleted = true;
                }
            }
        }
        self.applied.insert(deletes.path.clone(), deletes.sequence_number);
    }

    fn is_live(&self, Place(number, position): Place) -> bool {
        !self.files[&number].is_deleted[position as usize]
    }

    fn find(&self, key: Key) -> impl Iterator<Item = Place> {
        let rows = self.rows.range((key, Place(0, 0))..=(key, Place(u32::MAX, u32::MAX)));
        rows.map(|(_, place)| *place).filter(|place| self.is_live(*place))
    }
}

impl Table {
    /// The other functions for keys refer to the metadata of the last call.
    pub async fn index_keys(&mut self, base: &Metadata, columns: &[Column]) -> Result<(), Error> {
        let column_ids: Vec<_> = columns.iter().map(|column| column.id).collect();
        if self.key_index.column_ids != column_ids {
            self.key_index = KeyIndex { column_ids, ..KeyIndex::default() };
        }
        let mut live = self.live_files(base).await?;
        self.key_index.forget_all_except(&live);
        for file in &live {
            if file.content == Content::Data && !self.key_index.numbers.contains_key(&file.path) {
                let keys = self.read_keys(file, columns).await?;
                self.key_index.add(file, keys);
            }
        }
        live.retain(|file| file.content != Content::Data && !self.key_index.has_applied(file));
        for file in &live {
            if file.content == Content::PositionDeletes {
                let positions = self.read_deletes(&[file]).await?;
                self.key_index.apply(file, positions);
            }
        }
        self.apply_equality_deletes(base, &live).await
    }

    async fn read_keys(&self, file: &DataFile, columns: &[Column]) -> Result<Vec<Key>, Error> {
        if file.rows >= i64::from(u32::MAX) {
            return Err(unreadable(&file.path, "it has too many rows"));
        }
        let mut keys = Vec::new();
        self.scan(file, columns, |_, row| Key::new(&row, columns).map(|key| keys.push(key))).await?;
        Ok(keys)
    }

    /// The newest row with a key.
    pub fn place_of(&self, key: Key) -> Option<Place> {
        self.key_index.find(key).max_by_key(|it| (self.key_index.files[&it.0].file.sequence_number, *it))
    }

    /// The keys of all rows.
    pub fn keys(&self) -> impl Iterator<Item = Key> {
        self.key_index.rows.iter().filter(|(_, place)| self.key_index.is_live(*place)).map(|(key, _)| *key)
    }

    /// Takes the first places and reads their rows, until these have about `bytes_max`.
    pub async fn take_rows(
        &self,
        places: &mut BTreeSet<Place>,
        columns: &[Column],
        bytes_max: usize,
    ) -> Result<BTreeMap<Place, Row<'static>>, Error> {
        let mut found = BTreeMap::new();
        let mut bytes = 0;
        let mut json = Vec::new();
        while let Some(&Place(number, _)) = places.first().filter(|_| bytes < bytes_max) {
            let reader = FileReader::open(&self.storage, &self.key_index.files[&number].file).await?;
            for (group, positions) in reader.groups() {
                let last = places.range(..Place(number, positions.end as u32)).next_back().copied();
                let Some(Place(_, last)) = last.filter(|_| bytes < bytes_max) else { continue };
                reader
                    .scan_group((group, positions.start..i64::from(last) + 1), columns, |position, row| {
                        let place = Place(number, position as u32);
                        if bytes < bytes_max && places.remove(&place) {
                            json.clear();
                            rows::write_row(&row, &mut json);
                            bytes += json.len() + size_of_val(&row[..]);
                            found.insert(place, rows::owned_row(row));
                        }
                        Ok(())
                    })
                    .await?;
            }
        }
        Ok(found)
    }

    /// Stores the files that delete the rows with these keys: position deletes, or with `copies` the remaining rows.
    pub async fn write_removal(&self, base: &Metadata, keys: &[Key], copies: bool) -> Result<Removal, Error> {
        let mut by_file: BTreeMap<u32, BTreeSet<i64>> = BTreeMap::new();
        for Place(number, position) in keys.iter().flat_map(|key| self.key_index.find(*key)) {
            by_file.entry(number).or_default().insert(position.into());
        }
        let mut removal = Removal::default();
        let mut partitions: BTreeMap<&Partition, Positions> = BTreeMap::new();
        for (number, positions) in by_file {
            let IndexedFile { file, is_deleted } = &self.key_index.files[&number];
            if copies {
                let mut rewrite = Rewrite::new(self, base, &base.schema()?, &file.partition);
                rewrite.add(file, |at| is_deleted[at as usize] || positions.contains(&at)).await?;
                removal.added.extend(rewrite.finish().await?);
                removal.removed.insert(file.path.clone());
            } else {
                partitions.entry(&file.partition).or_default().insert(file.path.clone(), positions);
            }
        }
        for some in Vec::from_iter(partitions).chunks(Table::WRITES_MAX) {
            let mut writes = Vec::new();
            for (partition, positions) in some {
                writes.push(self.write_deletes(base, partition, positions));
            }
            removal.added.extend(try_join_all(writes).await?);
        }
        Ok(removal)
    }

    /// Removes all files of the indexed snapshot.
    pub fn removal_of_all(&self) -> Removal {
        let removed = self.manifests.values().flatten().map(|file| file.path.clone()).collect();
        Removal { added: Vec::new(), removed }
    }
}
