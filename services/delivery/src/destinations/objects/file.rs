//! Encodes the records of one prefix as a file.

use std::io::{self, Write};

use bytes::Bytes;
use flate2::write::GzEncoder;
use rows::{Columns, ParquetWriter, RowError};

use crate::batch::{Batch, share_thread};
use crate::destination::{Failure, Rejection};
use crate::destinations::payload::Payload;
use crate::options::{Options, SettingError};

/// The compressors are slow with small pieces.
const PIECE_BYTES: usize = 64 << 10;

#[derive(Clone, Copy)]
pub(super) enum Codec {
    None,
    Gzip,
    Zstd,
}

/// The settings `format`, `compression` and `delimiter`.
#[derive(Clone, Copy)]
pub(super) enum Format {
    Json(Codec),
    /// With the bytes that follow each record.
    Raw(Codec, &'static str),
    Parquet(rows::Compression),
}

impl Format {
    pub(super) fn new(options: &mut Options) -> Result<Format, SettingError> {
        use rows::Compression::{self, Snappy, Zstd};
        let codecs = [("none", Codec::None), ("gzip", Codec::Gzip), ("zstd", Codec::Zstd)];
        let of_parquet = [("zstd", Zstd), ("snappy", Snappy), ("none", Compression::None)];
        let format = options.choice("format", &["json", "raw", "parquet"].map(|name| (name, name)))?;
        if format != "raw" && options.text("delimiter").is_some() {
            return Err(SettingError::conflict(format!("delimiter needs the format raw, not {format}")));
        }
        Ok(match format {
            "json" => Format::Json(options.choice("compression", &codecs)?),
            "raw" => Format::Raw(
                options.choice("compression", &codecs)?,
                options.choice("delimiter", &[("newline", "\n"), ("none", "")])?,
            ),
            _ => Format::Parquet(options.choice("compression", &of_parquet)?),
        })
    }

    pub(super) fn is_raw(self) -> bool {
        matches!(self, Format::Raw(..))
    }

    pub(super) fn extension(self) -> &'static str {
        match self {
            Format::Json(codec) => [".json", ".json.gz", ".json.zst"][codec as usize],
            Format::Raw(codec, _) => ["", ".gz", ".zst"][codec as usize],
            Format::Parquet(_) => ".parquet",
        }
    }

    /// Encodes the first of these records, until the file takes `bytes_max` of memory.
    pub(super) async fn encode(
        self,
        payload: &Payload,
        batch: &Batch,
        indexes: &[usize],
        bytes_max: usize,
    ) -> Result<File, Failure> {
        let mut source = Source { payload, batch, indexes, bytes_max, records: 0, rejections: Vec::new() };
        let bytes = match self {
            Format::Json(codec) => source.compressed(codec, "\n").await.map_err(|why| why.to_string()),
            Format::Raw(codec, delimiter) => {
                source.compressed(codec, delimiter).await.map_err(|why| why.to_string())
            }
            Format::Parquet(compression) => source.parquet(compression).await.map_err(|why| why.to_string()),
        };
        let bytes = bytes.map_err(|why| Failure::Refused(format!("cannot encode a file: {why}")))?;
        Ok(File { bytes, records: source.records, rejections: source.rejections })
    }
}

pub(super) struct File {
    /// Empty if no record has become a row.
    pub(super) bytes: Bytes,
    /// Includes those that were skipped or rejected.
    pub(super) records: usize,
    pub(super) rejections: Vec<Rejection>,
}

struct Source<'a> {
    payload: &'a Payload,
    batch: &'a Batch,
    indexes: &'a [usize],
    bytes_max: usize,
    records: usize,
    rejections: Vec<Rejection>,
}

impl Source<'_> {
    fn next_index(&mut self, file_bytes: usize) -> Option<usize> {
        let index = *self.indexes.get(self.records).filter(|_| file_bytes < self.bytes_max)?;
        self.records += 1;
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
            share_thread(self.records).await;
            match self.payload.write(self.batch, &self.batch.records[index], &mut piece) {
                Ok(false) => {}
                Ok(true) => {
                    piece.extend_from_slice(delimiter.as_bytes());
                    count += 1;
                }
                Err(RowError(reason)) => self.rejections.push(Rejection { index, reason }),
            }
            if piece.len() >= PIECE_BYTES {
                out.write_all(&piece)?;
                piece.clear();
            }
        }
        out.write_all(&piece).map(|()| count)
    }

    async fn parquet(&mut self, compression: rows::Compression) -> Result<Bytes, rows::ParquetError> {
        let mut writer = ParquetWriter::growing(Columns::default(), compression);
        let mut accepted = Vec::new();
        let mut has_columns = false;
        while let Some(index) = self.next_index(writer.size_bytes()) {
            share_thread(self.records).await;
            let pushed = self.payload.row(self.batch, &self.batch.records[index]).and_then(|typed| {
                let Some((row, columns)) = typed else { return Ok(()) };
                writer.push(&row, columns)?;
                has_columns = has_columns || needs_columns(&row, columns);
                accepted.extend((!has_columns).then_some(index));
                Ok(())
            });
            self.rejections.extend(pushed.err().map(|RowError(reason)| Rejection { index, reason }));
        }
        if has_columns {
            return Ok(writer.finish()?.bytes);
        }
        let reason = "the record has no values, and a Parquet file needs a column: set metadata.field";
        self.rejections.extend(accepted.into_iter().map(|index| Rejection { index, reason: reason.into() }));
        Ok(Bytes::new())
    }
}

fn needs_columns(row: &rows::Row<'_>, schema: Option<&[rows::Column]>) -> bool {
    let mut columns = Columns::default();
    columns.add(row, schema).is_ok() && !columns.to_vec().is_empty()
}
