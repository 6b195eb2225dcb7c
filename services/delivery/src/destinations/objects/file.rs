//! Encodes the records of one prefix as a file.

use std::io::{self, Write};

use bytes::Bytes;
use flate2::write::GzEncoder;
use rows::{Column, Columns, Compression, Fitting, ParquetError, ParquetWriter, Row, RowError, Rules, Type};

use crate::batch::{Batch, share_thread};
use crate::destination::{Failure, Rejection};
use crate::destinations::payload::Payload;
use crate::fitting;
use crate::options::{Choice, Options, SettingError, settings};

/// The compressors are slow with small pieces.
const PIECE_BYTES: usize = 64 << 10;

settings! { SETTINGS;
    FORMAT: Choice<Encoding> =
        Choice(&[("json", Encoding::Json), ("raw", Encoding::Raw), ("parquet", Encoding::Parquet)]),
        "format" = "json", Output, "`json` has one line for each row, and `raw` the values as they were produced.";
    COMPRESSION: Choice<Codecs> = Choice(&[
            ("none", (Some(Codec::None), Some(Compression::None))),
            ("gzip", (Some(Codec::Gzip), None)),
            ("zstd", (Some(Codec::Zstd), Some(Compression::Zstd))),
            ("snappy", (None, Some(Compression::Snappy))),
        ]),
        "compression", Output, "Parquet takes `zstd`, `snappy` or `none`, and the other formats `none`, `gzip` or \
        `zstd`. The first is the default.";
    DELIMITER: Choice<&str> = Choice(&[("newline", "\n"), ("none", "")]), "delimiter" = "newline", Output,
        "Follows each record of the format `raw`.";
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encoding {
    Json,
    Raw,
    Parquet,
}

#[derive(Clone, Copy)]
pub(crate) enum Codec {
    None,
    Gzip,
    Zstd,
}

/// What a value of `compression` means for a whole file, and for Parquet.
type Codecs = (Option<Codec>, Option<Compression>);

pub(super) enum Format {
    Json(Codec),
    /// With the bytes that follow each record.
    Raw(Codec, &'static str),
    Parquet(Compression, Fitting),
}

impl Format {
    pub(super) fn new(options: &mut Options) -> Result<Format, SettingError> {
        let encoding = options.get(&FORMAT)?;
        if encoding != Encoding::Raw && options.find(&DELIMITER)?.is_some() {
            let format = if encoding == Encoding::Json { "json" } else { "parquet" };
            return Err(SettingError::conflict(format!("delimiter needs the format raw, not {format}")));
        }
        let codecs = options.find(&COMPRESSION)?.unwrap_or((Some(Codec::None), Some(Compression::Zstd)));
        match (encoding, codecs) {
            (Encoding::Json, (Some(codec), _)) => Ok(Format::Json(codec)),
            (Encoding::Raw, (Some(codec), _)) => Ok(Format::Raw(codec, options.get(&DELIMITER)?)),
            (Encoding::Parquet, (_, Some(codec))) => Ok(Format::Parquet(codec, fitting::read(options)?)),
            (Encoding::Parquet, _) => {
                Err(SettingError::value(COMPRESSION.name, "gzip", "be one of zstd, snappy, none"))
            }
            _ => Err(SettingError::value(COMPRESSION.name, "snappy", "be one of none, gzip, zstd")),
        }
    }

    pub(super) fn is_raw(&self) -> bool {
        matches!(self, Format::Raw(..))
    }

    pub(super) fn extension(&self) -> &'static str {
        match *self {
            Format::Json(codec) => [".json", ".json.gz", ".json.zst"][codec as usize],
            Format::Raw(codec, _) => ["", ".gz", ".zst"][codec as usize],
            Format::Parquet(..) => ".parquet",
        }
    }

    /// Encodes the first of these records, until the file takes `bytes_max` of memory.
    pub(super) async fn encode(
        &self,
        payload: &Payload,
        batch: &Batch,
        indexes: &[usize],
        bytes_max: usize,
    ) -> Result<File, Failure> {
        let mut source = Source { payload, batch, indexes, bytes_max, file: File::default() };
        let bytes = match *self {
            Format::Json(codec) => source.compressed(codec, "\n").await.map_err(|why| why.to_string()),
            Format::Raw(codec, delimiter) => {
                source.compressed(codec, delimiter).await.map_err(|why| why.to_string())
            }
            Format::Parquet(compression, ref fitting) => {
                source.parquet(compression, fitting).await.map_err(|why| why.to_string())
            }
        };
        let bytes = bytes.map_err(|why| Failure::Refused(format!("cannot encode a file: {why}")))?;
        Ok(File { bytes, ..source.file })
    }
}

#[derive(Default)]
pub(super) struct File {
    /// Empty if no record has become a row.
    pub(super) bytes: Bytes,
    /// Includes those that were skipped or rejected.
    pub(super) records: usize,
    pub(super) rejections: Vec<Rejection>,
    /// Only for Parquet.
    pub(super) columns: Vec<Column>,
    pub(super) overflowing_rows: usize,
}

struct Source<'a> {
    payload: &'a Payload,
    batch: &'a Batch,
    indexes: &'a [usize],
    bytes_max: usize,
    file: File,
}

impl Source<'_> {
    fn next_index(&mut self, file_bytes: usize) -> Option<usize> {
        let index = *self.indexes.get(self.file.records).filter(|_| file_bytes < self.bytes_max)?;
        self.file.records += 1;
        Some(index)
    }

    async fn compressed(&mut self, codec: Codec, delimiter: &str) -> io::Result<Bytes> {
        let mut file = Vec::new();
        let count = match codec {
            Codec::None => self.write(delimiter, &mut file, Vec::len).await?,
            Codec::Gzip => {
                let mut encoder = GzEncoder::new(&mut file, flate2::Compression::new(3));
                let count = self.write(delimiter, &mut encoder, |it| it.get_ref().len()).await?;
                encoder.finish().map(|_| count)?
            }
            Codec::Zstd => {
                let mut encoder = zstd::Encoder::new(&mut file, 1)?;
                let count = self.write(delimiter, &mut encoder, |it| it.get_ref().len()).await?;
                encoder.finish().map(|_| count)?
            }
        };
        Ok(if count == 0 { Bytes::new() } else { file.into() })
    }

    /// Returns the number of records that it has written.
    async fn write<W: Write>(
        &mut self,
        delimiter: &str,
        out: &mut W,
        size_bytes: fn(&W) -> usize,
    ) -> io::Result<usize> {
        let (mut piece, mut count) = (Vec::new(), 0);
        while let Some(index) = self.next_index(size_bytes(out)) {
            share_thread(self.file.records).await;
            match self.payload.write(self.batch, &self.batch.records[index], &mut piece) {
                Ok(false) => {}
                Ok(true) => {
                    piece.extend_from_slice(delimiter.as_bytes());
                    count += 1;
                }
                Err(RowError(reason)) => self.file.rejections.push(Rejection { index, reason }),
            }
            if piece.len() >= PIECE_BYTES {
                out.write_all(&piece)?;
                piece.clear();
            }
        }
        out.write_all(&piece).map(|()| count)
    }

    async fn parquet(&mut self, compression: Compression, fitting: &Fitting) -> Result<Bytes, ParquetError> {
        let mut writer = ParquetWriter::growing(Columns::default(), compression);
        let mut empty = Vec::new();
        while let Some(index) = self.next_index(writer.size_bytes()) {
            share_thread(self.file.records).await;
            match self.push(&mut writer, index, fitting) {
                Ok(true) if writer.columns().is_empty() => empty.push(index),
                Ok(_) => {}
                Err(RowError(reason)) => self.file.rejections.push(Rejection { index, reason }),
            }
        }
        if let Some(name) =
            fitting.overflow.as_ref().filter(|_| writer.columns().is_empty() && writer.rows() > 0)
        {
            writer = ParquetWriter::new(&[Column::new(name, Type::Json)], compression);
            empty.iter().for_each(|_| writer.push(&Row::new(), None).expect("an empty row fits"));
        }
        if writer.columns().is_empty() {
            let reason = "the record has no values, and a Parquet file needs a column: set metadata.field";
            self.file
                .rejections
                .extend(empty.into_iter().map(|index| Rejection { index, reason: reason.into() }));
            return Ok(Bytes::new());
        }
        let file = writer.finish()?;
        self.file.columns = file.columns;
        Ok(file.bytes)
    }

    /// False if the record is skipped.
    fn push(
        &mut self,
        writer: &mut ParquetWriter,
        index: usize,
        fitting: &Fitting,
    ) -> Result<bool, RowError> {
        let record = &self.batch.records[index];
        let Some((mut row, columns)) = self.payload.row(self.batch, record)? else { return Ok(false) };
        let rules = Rules {
            key: self.payload.added_fields(),
            ..fitting.rules(self.batch.decoder.has_schema(record))
        };
        writer.push_fitted(&mut row, columns, &rules)?;
        self.file.overflowing_rows +=
            usize::from(row.last().is_some_and(|it| rules.overflow == Some(&*it.0)));
        rows::drop_row(row);
        Ok(true)
    }
}
