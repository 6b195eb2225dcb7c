//! Finds the rows that have a key, so that an upsert can delete them by position.
//!
//! **Invariant:** the index is built only from the files of a snapshot. It treats this writer like any other, and never
//! assumes that a commit succeeded.

use std::collections::{BTreeMap, BTreeSet};

use aws_lc_rs::digest;
use futures_util::future::try_join_all;
use rows::{Column, ParquetReader, Row, RowError, Type, Value};

use crate::deletes::Positions;
use crate::manifest::{Content, DataFile};
use crate::metadata::Metadata;
use crate::partition::{Partition, datum, single_value, widest};
use crate::table::{Table, unreadable};
use crate::{Error, share_thread};

/// 128 bits of the SHA-256 of the values. It stays the same when a column is widened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key([u8; 16]);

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
            let bytes = single_value(&datum, &Type::Long);
            hash.update(&(bytes.len() as u64 + u64::from(fitted != Value::Null)).to_le_bytes());
            hash.update(&bytes);
        }
        Ok(Key(*hash.finish().as_ref().first_chunk().expect("SHA-256 has 32 bytes")))
    }
}

struct IndexedFile {
    path: String,
    partition: Partition,
    is_deleted: Vec<bool>,
}

#[derive(Default)]
pub(crate) struct KeyIndex {
    column_ids: Vec<Option<i32>>,
    /// A key, the number of a file, and a position. Other writers may have stored a key several times.
    rows: BTreeSet<(Key, u32, u32)>,
    files: BTreeMap<u32, IndexedFile>,
    numbers: BTreeMap<String, u32>,
    /// The delete files that `is_deleted` reflects.
    applied: BTreeSet<String>,
}

impl KeyIndex {
    fn forget_all_except(&mut self, live: &[DataFile]) {
        let paths: BTreeSet<_> = live.iter().map(|file| &file.path).collect();
        if self.numbers.keys().any(|path| !paths.contains(path)) {
            self.numbers.retain(|path, _| paths.contains(path));
            self.files.retain(|_, file| paths.contains(&file.path));
            self.rows.retain(|(_, number, _)| self.files.contains_key(number));
        }
        // After a rollback, deleted rows exist again.
        if self.applied.iter().any(|path| !paths.contains(path)) {
            self.applied.clear();
            self.files.values_mut().for_each(|file| file.is_deleted.fill(false));
        }
    }

    async fn add(&mut self, file: &DataFile, bytes: bytes::Bytes, columns: &[Column]) -> Result<(), Error> {
        let mut keys = Vec::new();
        let mut reader = ParquetReader::new(bytes, columns).map_err(|error| unreadable(&file.path, error))?;
        while let Some(row) = reader.next_row().map_err(|error| unreadable(&file.path, error))? {
            keys.push(Key::new(&row, columns).map_err(|error| unreadable(&file.path, error))?);
            share_thread(keys.len() as i64).await;
        }
        let count = u32::try_from(keys.len()).ok().filter(|count| i64::from(*count) == file.rows);
        let count = count
            .ok_or_else(|| unreadable(&file.path, "it has another number of rows than its manifest says"))?;
        let number = self.files.last_key_value().map_or(0, |(number, _)| number + 1);
        self.rows.extend(keys.into_iter().zip(0..count).map(|(key, position)| (key, number, position)));
        self.numbers.insert(file.path.clone(), number);
        let (path, partition) = (file.path.clone(), file.partition.clone());
        self.files.insert(number, IndexedFile { path, partition, is_deleted: vec![false; count as usize] });
        Ok(())
    }

    fn apply(&mut self, path: &str, positions: Positions) {
        for (path, positions) in positions {
            let Some(file) = self.numbers.get(&path).and_then(|it| self.files.get_mut(it)) else { continue };
            for position in positions {
                if let Some(is_deleted) = file.is_deleted.get_mut(position as usize) {
                    *is_deleted = true;
                }
            }
        }
        self.applied.insert(path.to_owned());
    }

    fn find(&self, key: Key) -> impl Iterator<Item = (&IndexedFile, u32)> {
        let rows = self.rows.range((key, 0, 0)..=(key, u32::MAX, u32::MAX));
        let rows = rows.map(|(_, number, position)| (&self.files[number], *position));
        rows.filter(|(file, position)| !file.is_deleted[*position as usize])
    }
}

impl Table {
    async fn update_key_index(&mut self, base: &Metadata, columns: &[Column]) -> Result<(), Error> {
        let column_ids: Vec<_> = columns.iter().map(|column| column.id).collect();
        if self.key_index.column_ids != column_ids {
            self.key_index = KeyIndex { column_ids, ..KeyIndex::default() };
        }
        let live = self.live_files(base).await?;
        self.key_index.forget_all_except(&live);
        for file in &live {
            if file.content == Content::Data && !self.key_index.numbers.contains_key(&file.path) {
                let bytes = self.read_parquet(file).await?;
                self.key_index.add(file, bytes, columns).await?;
            }
        }
        // Equality deletes need no attention: deleting a row twice does no harm.
        for file in &live {
            if file.content == Content::PositionDeletes && !self.key_index.applied.contains(&file.path) {
                let mut positions = Positions::new();
                self.read_deletes(file, &mut positions).await?;
                self.key_index.apply(&file.path, positions);
            }
        }
        Ok(())
    }

    /// The `columns` of the rows of `base` with these keys. Rows are left out once they exceed `bytes_max` as JSON.
    pub async fn rows_with_keys(
        &mut self,
        base: &Metadata,
        key_columns: &[Column],
        keys: &BTreeSet<Key>,
        columns: &[Column],
        mut bytes_max: usize,
    ) -> Result<BTreeMap<Key, Row<'static>>, Error> {
        self.update_key_index(base, key_columns).await?;
        let mut files: BTreeMap<&str, BTreeMap<u32, Key>> = BTreeMap::new();
        for key in keys {
            if let Some((file, position)) = self.key_index.find(*key).last() {
                files.entry(&file.path).or_default().insert(position, *key);
            }
        }
        let (mut found, mut json) = (BTreeMap::new(), Vec::new());
        for (path, positions) in files {
            let bytes = self.storage.read(path).await?;
            let reader = ParquetReader::new(bytes, columns).map_err(|why| unreadable(path, why))?;
            for (row, position) in reader.zip(0..=*positions.keys().next_back().unwrap_or(&0)) {
                let row = row.map_err(|why| unreadable(path, why))?;
                share_thread(position.into()).await;
                let Some(key) = positions.get(&position) else { continue };
                json.clear();
                rows::write_row(&row, &mut json);
                let Some(left) = bytes_max.checked_sub(json.len()) else { return Ok(found) };
                bytes_max = left;
                found.insert(*key, row);
            }
        }
        Ok(found)
    }

    /// Stores the files that delete the rows of `base` with these keys. They are valid only for a commit on `base`.
    pub async fn write_key_deletes(
        &mut self,
        base: &Metadata,
        columns: &[Column],
        keys: &[Key],
    ) -> Result<Vec<DataFile>, Error> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        self.update_key_index(base, columns).await?;
        let mut partitions: BTreeMap<&Partition, Positions> = BTreeMap::new();
        for (file, position) in keys.iter().flat_map(|key| self.key_index.find(*key)) {
            partitions
                .entry(&file.partition)
                .or_default()
                .entry(file.path.clone())
                .or_default()
                .insert(position.into());
        }
        let mut files = Vec::new();
        for some in Vec::from_iter(partitions).chunks(Table::WRITES_MAX) {
            let mut writes = Vec::new();
            for (partition, positions) in some {
                writes.push(self.write_deletes(base, partition, positions));
            }
            files.extend(try_join_all(writes).await?);
        }
        Ok(files)
    }
}
