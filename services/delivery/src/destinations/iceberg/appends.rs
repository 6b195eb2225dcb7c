//! Encodes the usual batch of appends in one pass: it needs no new columns, and has rows for only a few partitions.

use std::collections::BTreeMap;

use iceberg::{Partition, Schema, Spec};
use rows::{Column, Columns, ParquetWriter, Row, RowError};

use super::FILE_BYTES_MAX;
use super::selection::{Origin, check_reserved};
use super::settings::Settings;
use crate::batch::{Batch, share_thread};
use crate::changes::{Change, Mode};
use crate::destination::Rejection;

const OPEN_FILES_MAX: usize = 16;
/// The open files may take this much memory, or twice as much as the values of the batch.
const OPEN_BYTES_MIN: usize = 16 << 20;

pub(super) struct Appends<'a> {
    pub(super) files: BTreeMap<Partition, ParquetWriter>,
    pub(super) rejections: Vec<Rejection>,
    schema: &'a Schema,
    spec: &'a Spec,
    columns: Columns,
    /// The schemas of records that add nothing to the table. The decoder limits their number.
    known_schemas: Vec<&'a [Column]>,
    bytes_left: usize,
}

impl<'a> Appends<'a> {
    /// None if the batch needs a `Selection`, which decodes each record twice.
    pub(super) async fn encode(
        settings: &Settings,
        schema: &'a Schema,
        spec: &'a Spec,
        batch: &'a Batch,
        indexes: &[usize],
    ) -> Option<Appends<'a>> {
        if settings.changes.mode() != Mode::Append {
            return None;
        }
        let value_bytes: usize = batch.records.iter().flat_map(|it| &it.value).map(|it| it.len()).sum();
        let mut appends = Appends {
            files: BTreeMap::new(),
            rejections: Vec::new(),
            schema,
            spec,
            columns: Columns::existing(&schema.columns, settings.growth),
            known_schemas: Vec::new(),
            bytes_left: (2 * value_bytes).clamp(OPEN_BYTES_MIN, FILE_BYTES_MAX),
        };
        let origin = Origin::of(schema);
        for &index in indexes {
            share_thread(index).await;
            let record = &batch.records[index];
            let pushed = settings.changes.change(&*batch.decoder, record).and_then(|change| {
                let Change::Append { mut row, columns } = change else { return Ok(true) };
                check_reserved(&row)?;
                origin.add_to(&mut row, record);
                let pushed = appends.push(&row, columns);
                rows::drop_row(row);
                pushed
            });
            match pushed {
                Ok(true) => {}
                Ok(false) => return None,
                Err(RowError(reason)) => appends.rejections.push(Rejection { index, reason }),
            }
        }
        Some(appends)
    }

    /// False if the row needs other columns, another file or too much memory.
    fn push(&mut self, row: &Row<'_>, columns: Option<&'a [Column]>) -> Result<bool, RowError> {
        if let Some(columns) = columns
            && !self.known_schemas.iter().any(|known| std::ptr::eq(*known, columns))
        {
            self.columns.add(&Row::new(), Some(columns))?;
            if self.columns.to_vec() != self.schema.columns {
                return Ok(false);
            }
            self.known_schemas.push(columns);
        }
        let partition = self.spec.partition(&[row], &[])?;
        if self.files.len() == OPEN_FILES_MAX && !self.files.contains_key(&partition) {
            return Ok(false);
        }
        let writer = self.files.entry(partition).or_insert_with(|| self.schema.writer());
        let available = self.bytes_left + writer.size_bytes();
        if let Err(error) = writer.push(row, None) {
            return if self.columns.add(row, None)? { Ok(false) } else { Err(error) };
        }
        self.bytes_left = available.saturating_sub(writer.size_bytes());
        Ok(self.bytes_left > 0)
    }
}
