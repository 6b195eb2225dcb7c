//! Encodes the usual batch of appends in one pass: it needs no new columns, and has rows for only a few partitions.

use std::collections::BTreeMap;

use iceberg::Partition;
use rows::{Column, ParquetWriter, Row, RowError};

use super::files::FILE_BYTES_MAX;
use super::origin::check_reserved;
use super::selection::{Selection, Target};
use super::shape::Shape;
use crate::batch::share_thread;
use crate::changes::{Change, Mode};
use crate::destination::Rejection;

const OPEN_FILES_MAX: usize = 16;
/// The open files may take this much memory, or twice as much as the values of the batch.
const OPEN_BYTES_MIN: usize = 16 << 20;

type Writers = BTreeMap<Partition, ParquetWriter>;

pub(super) struct Appends<'a> {
    files: Writers,
    rejections: Vec<Rejection>,
    target: &'a Target<'a>,
    shape: Shape<'a>,
    /// The schemas of records that add nothing to the table. The decoder limits their number.
    known_schemas: Vec<&'a [Column]>,
    bytes_left: usize,
}

impl<'a> Appends<'a> {
    /// The selection has no rows left to write. None if the batch needs `Selection::new`, which decodes
    /// each record twice.
    pub(super) async fn encode(target: &'a Target<'a>, indexes: &[usize]) -> Option<(Writers, Selection)> {
        let Target { settings, batch, .. } = *target;
        if settings.changes.mode() != Mode::Append {
            return None;
        }
        let value_bytes: usize = batch.records.iter().flat_map(|it| &it.value).map(|it| it.len()).sum();
        let mut appends = Appends {
            files: BTreeMap::new(),
            rejections: Vec::new(),
            target,
            shape: target.shape(),
            known_schemas: Vec::new(),
            bytes_left: (2 * value_bytes).clamp(OPEN_BYTES_MIN, FILE_BYTES_MAX),
        };
        for &index in indexes {
            share_thread(index).await;
            let record = &batch.records[index];
            let pushed = settings.changes.change(&*batch.decoder, record).and_then(|change| {
                let Change::Append { mut row, columns } = change else { return Ok(true) };
                let pushed = appends.add(index, &mut row, columns);
                rows::drop_row(row);
                pushed.inspect(|_| appends.shape.count(record))
            });
            match pushed {
                Ok(true) => {}
                Ok(false) => return None,
                Err(RowError(reason)) => appends.rejections.push(Rejection { index, reason }),
            }
        }
        Some((appends.files, Selection::without_rows(target, appends.shape, appends.rejections)))
    }

    /// False if the row needs other columns, another file or too much memory.
    fn add(
        &mut self,
        index: usize,
        row: &mut Row<'_>,
        columns: Option<&'a [Column]>,
    ) -> Result<bool, RowError> {
        if let Some(schema) = columns {
            self.shape.follow(row, columns);
            if !self.known_schemas.iter().any(|known| std::ptr::eq(*known, schema)) {
                self.shape.fit(&mut Row::new(), columns, self.target.has_schema(index))?;
                if self.shape.has_changed {
                    return Ok(false);
                }
                self.known_schemas.push(schema);
            }
        }
        let length = row.len();
        // The writer would take a value that contradicts a guess.
        if !self.shape.inference.has_guesses()
            && let Ok(is_pushed) = check_reserved(row).and_then(|()| self.push(index, row))
        {
            return Ok(is_pushed);
        }
        row.truncate(length);
        self.shape.fit(row, columns, self.target.has_schema(index))?;
        if self.shape.has_changed {
            return Ok(false);
        }
        self.target.batch.overflows.note(index, self.shape.overflowed());
        self.push(index, row).map_err(|error| match self.shape.overflowed() {
            [] => error,
            // The writer sees only the null that has replaced a value.
            _ => self.target.check_required(row, &[]).err().unwrap_or(error),
        })
    }

    #[inline]
    fn push(&mut self, index: usize, row: &mut Row<'_>) -> Result<bool, RowError> {
        self.target.origin.add_to(row, &self.target.batch.records[index]);
        let partition = self.target.spec.partition(row, &[])?;
        if self.files.len() == OPEN_FILES_MAX && !self.files.contains_key(&partition) {
            return Ok(false);
        }
        let writer = self.files.entry(partition).or_insert_with(|| self.target.schema.writer());
        let available = self.bytes_left + writer.size_bytes();
        writer.push(row)?;
        self.bytes_left = available.saturating_sub(writer.size_bytes());
        Ok(self.bytes_left > 0)
    }
}
