//! Writes one file in memory, a row at a time.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::{Compression as Codec, GzipLevel, ZstdLevel};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::Type as Node;

use super::buffer::{self, Buffer};
use super::levels::Levels;
use super::pages::Values;
use super::{ParquetError, ParquetReader, Statistics, statistics};
use crate::{Column, Row, RowError, Type};

const GROUP_BYTES_MAX: usize = 8 << 20;
const GROUP_ROWS_MAX: u32 = 1 << 20;
const BOUND_BYTES_MAX: usize = 64;
/// The column `file_path` of Iceberg's position deletes. Readers need its whole bounds to skip a delete file.
const FILE_PATH_ID: i32 = 2_147_483_546;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    None,
    Gzip,
    Snappy,
    Zstd,
}

#[derive(Clone, Debug)]
pub struct ParquetFile {
    pub bytes: Bytes,
    pub rows: u64,
    pub columns: Vec<Column>,
    /// By field id, for the primitive columns that have one.
    pub statistics: BTreeMap<i32, Statistics>,
}

pub struct ParquetWriter {
    compression: Compression,
    columns: Vec<Column>,
    required_ids: Vec<i32>,
    rows: u64,
    pub(crate) group_bytes_max: usize,
    buffers: Vec<Buffer>,
    buffered_rows: u32,
    buffered_bytes: usize,
    /// The row groups that have the current columns.
    file: Option<SerializedFileWriter<Vec<u8>>>,
    /// The row groups that were written before the columns changed. `finish` converts them, each once.
    earlier: Vec<ParquetFile>,
    failure: Option<ParquetError>,
}

impl ParquetWriter {
    pub fn new(columns: &[Column], compression: Compression) -> ParquetWriter {
        ParquetWriter {
            compression,
            columns: columns.to_vec(),
            required_ids: Vec::new(),
            rows: 0,
            group_bytes_max: GROUP_BYTES_MAX,
            buffers: columns.iter().map(Buffer::new).collect(),
            buffered_rows: 0,
            buffered_bytes: 0,
            file: None,
            earlier: Vec::new(),
            failure: None,
        }
    }

    /// Writes the columns with these ids as `required`, and rejects rows in which they are null. It must be called
    /// before the first row.
    pub fn require(mut self, ids: &[i32]) -> ParquetWriter {
        assert_eq!(self.rows, 0, "earlier rows may have nulls");
        self.buffers.iter_mut().for_each(|buffer| buffer.require(ids));
        self.required_ids.extend(ids);
        self
    }

    /// `columns` must have grown from the present ones, as those of `Columns` do.
    pub fn grow(&mut self, columns: Vec<Column>) {
        self.attempt(|writer| writer.change_columns(columns));
    }

    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// After an error the writer is unchanged.
    #[inline]
    pub fn push(&mut self, row: &Row<'_>) -> Result<(), RowError> {
        if self.failure.is_some() {
            // The row is not at fault, so `finish` reports the failure.
            return Ok(());
        }
        let mut size_bytes = 0;
        if let Err(fault) = buffer::push_fields(&mut self.buffers, self.buffered_rows, row, &mut size_bytes) {
            self.buffers.iter_mut().for_each(|buffer| buffer.truncate(self.buffered_rows));
            return Err(fault.into());
        }
        self.rows += 1;
        self.buffered_rows += 1;
        self.buffered_bytes += size_bytes;
        if self.buffered_bytes >= self.group_bytes_max || self.buffered_rows >= GROUP_ROWS_MAX {
            self.attempt(ParquetWriter::write_group);
        }
        Ok(())
    }

    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// The bytes written so far, plus the uncompressed bytes of the open row group.
    pub fn size_bytes(&self) -> usize {
        let earlier: usize = self.earlier.iter().map(|file| file.bytes.len()).sum();
        earlier + self.file.as_ref().map_or(0, SerializedFileWriter::bytes_written) + self.buffered_bytes
    }

    /// Parquet needs a column to count rows, so a file without any gets the column `value`, which is always null.
    pub fn finish(mut self) -> Result<ParquetFile, ParquetError> {
        if let Some(failure) = self.failure {
            return Err(failure);
        }
        if self.columns.is_empty() {
            self.change_columns(vec![Column::new("value", Type::Json)])?;
        }
        self.write_group()?;
        let last = self.close()?;
        if self.earlier.is_empty() {
            return Ok(last);
        }
        let mut writer = ParquetWriter::new(&self.columns, self.compression).require(&self.required_ids);
        for file in self.earlier.into_iter().chain([last]) {
            for row in ParquetReader::new(file.bytes, &file.columns)? {
                writer.push(&row?).map_err(cannot_convert)?;
            }
        }
        writer.finish()
    }

    fn attempt(&mut self, step: impl FnOnce(&mut ParquetWriter) -> Result<(), ParquetError>) {
        if self.failure.is_none() {
            self.failure = step(self).err();
        }
    }

    fn change_columns(&mut self, columns: Vec<Column>) -> Result<(), ParquetError> {
        if columns == self.columns {
            return Ok(());
        }
        if self.file.is_some() {
            let file = self.close()?;
            self.earlier.push(file);
        }
        buffer::reshape(&mut self.buffers, &columns, &mut self.buffered_bytes)
            .map_err(|fault| cannot_convert(fault.into()))?;
        self.columns = columns;
        Ok(())
    }

    fn take_file(&mut self) -> Result<SerializedFileWriter<Vec<u8>>, ParquetError> {
        if let Some(file) = self.file.take() {
            return Ok(file);
        }
        let fields = self.buffers.iter().map(Buffer::schema).collect::<Result<_, _>>()?;
        let schema = Arc::new(Node::group_type_builder("table").with_fields(fields).build()?);
        let has_paths = self.columns.iter().any(|column| column.id == Some(FILE_PATH_ID));
        let properties = WriterProperties::builder()
            .set_compression(match self.compression {
                Compression::None => Codec::UNCOMPRESSED,
                Compression::Gzip => Codec::GZIP(GzipLevel::try_new(3)?),
                Compression::Snappy => Codec::SNAPPY,
                Compression::Zstd => Codec::ZSTD(ZstdLevel::try_new(1)?),
            })
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_offset_index_disabled(true)
            .set_statistics_truncate_length((!has_paths).then_some(BOUND_BYTES_MAX));
        Ok(SerializedFileWriter::new(Vec::new(), schema, Arc::new(properties.build()))?)
    }

    /// Rows without columns take no memory, and wait for the first column.
    fn write_group(&mut self) -> Result<(), ParquetError> {
        if self.buffered_rows == 0 || self.columns.is_empty() {
            return Ok(());
        }
        let (mut file, levels) = (self.take_file()?, Levels::of_rows(take(&mut self.buffered_rows)));
        let (columns, properties) = (file.schema_descr().columns().to_vec(), Arc::clone(file.properties()));
        let (mut group, mut columns) = (file.next_row_group()?, columns.into_iter());
        let mut append = |values: Values<'_>, levels: &Levels| {
            let column = columns.next().expect("the schema has the columns of the buffers");
            let (chunk, closed) = values.encode(levels, column, &properties)?;
            group.append_column(&chunk, closed)
        };
        self.buffers.iter_mut().try_for_each(|buffer| buffer.write(&levels, &mut append))?;
        group.close()?;
        (self.file, self.buffered_bytes) = (Some(file), 0);
        Ok(())
    }

    fn close(&mut self) -> Result<ParquetFile, ParquetError> {
        let file = self.take_file()?;
        let groups = file.flushed_row_groups();
        Ok(ParquetFile {
            rows: groups.iter().map(|group| group.num_rows() as u64).sum(),
            columns: self.columns.clone(),
            statistics: statistics::collect(groups),
            bytes: file.into_inner()?.into(),
        })
    }
}

fn cannot_convert(error: RowError) -> ParquetError {
    ParquetError(format!("cannot convert earlier rows to the changed columns: {error}"))
}
