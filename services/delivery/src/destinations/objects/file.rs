//! Encodes the records of one prefix as a file.

use std::fmt::Display;
use std::io;

use bytes::Bytes;
use rows::{
    Column, Columns, Compression, Fitting, Growth, ParquetError, ParquetWriter, Projection, Row, RowError,
    Rules, Type,
};

use super::Interruption;
use super::compression::{Codec, Compressor};
use super::shared_columns::SharedColumns;
use crate::batch::{Batch, Record, share_thread};
use crate::destination::{Failure, Rejection};
use crate::destinations::payload::{Payload, documents};
use crate::fitting;
use crate::options::{Choice, Flag, Options, Pairs, SettingError, settings};
use crate::unpacking::{PARTS_MAX, json_documents};

/// The compressors are slow with small pieces.
const PIECE_BYTES: usize = 64 << 10;

settings! { SETTINGS;
    FORMAT: Choice<Encoding> =
        Choice(&[("json", Encoding::Json), ("raw", Encoding::Raw), ("parquet", Encoding::Parquet)]),
        "format" = "json", Output, "`json` has one line for each row, and `raw` the values as they were produced.";
    COMPRESSION: Choice<Codecs> = Choice(&[
            ("none", (Codec::None, Some(Compression::None))),
            ("gzip", (Codec::Gzip, Some(Compression::Gzip))),
            ("zstd", (Codec::Zstd, Some(Compression::Zstd))),
            ("snappy", (Codec::Snappy, Some(Compression::Snappy))),
            ("hadoop-snappy", (Codec::HadoopSnappy, None)),
            ("zip", (Codec::Zip, None)),
        ]),
        "compression", Output, "The default is `none`, and `zstd` for Parquet, which does not take the last two. \
        Outside of Parquet, `snappy` has the framing of snappy-java.";
    HAS_FIXED_COLUMNS: Flag = Flag, "columns.fixed", Output,
        "Each Parquet file has [exactly the columns](destinations.md#one-schema-for-all-files) of \
        `schema.subject` and `column.types`.";
    SOURCES: Pairs = Pairs, "columns.sources", Output, "With `columns.fixed`: for a column, the name of its field.";
    REPLACES_DOTS: Flag = Flag, "names.replace.dots", Output, "With `columns.fixed`: the field `a.b` fills the column `a_b`.";
    DELIMITER: Choice<&str> = Choice(&[("newline", "\n"), ("none", "")]), "delimiter" = "newline", Output,
        "Follows each record of the format `raw`.";
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encoding {
    Json,
    Raw,
    Parquet,
}

/// What a value of `compression` means for a whole file, and for Parquet.
type Codecs = (Codec, Option<Compression>);

pub(super) enum Format {
    Json(Codec),
    /// With the bytes that follow each record.
    Raw(Codec, &'static str),
    Parquet(Compression, Fitting),
    FixedParquet(Compression, Projection),
}

impl Format {
    pub(super) fn new(options: &mut Options) -> Result<Format, SettingError> {
        let encoding = options.get(&FORMAT)?;
        if encoding != Encoding::Raw && options.find(&DELIMITER)?.is_some() {
            let format = if encoding == Encoding::Json { "json" } else { "parquet" };
            return Err(SettingError::conflict(format!("delimiter needs the format raw, not {format}")));
        }
        let codecs = options.find(&COMPRESSION)?.unwrap_or((Codec::None, Some(Compression::Zstd)));
        match (encoding, codecs) {
            (Encoding::Json, (codec, _)) => Ok(Format::Json(codec)),
            (Encoding::Raw, (codec, _)) => Ok(Format::Raw(codec, options.get(&DELIMITER)?)),
            (Encoding::Parquet, (_, Some(compression))) => Format::parquet(compression, options),
            (Encoding::Parquet, _) => {
                Err(SettingError::invalid(COMPRESSION.name, "must be zstd, snappy, gzip or none for Parquet"))
            }
        }
    }

    fn parquet(compression: Compression, options: &mut Options) -> Result<Format, SettingError> {
        if !options.get(&HAS_FIXED_COLUMNS)? {
            return Ok(Format::Parquet(compression, fitting::read(options)?));
        }
        let projection = Projection {
            ignores_case: fitting::declarations(options)?.ignores_case,
            replaces_dots: options.get(&REPLACES_DOTS)?,
            sources: options.get(&SOURCES)?,
        };
        Ok(Format::FixedParquet(compression, projection))
    }

    pub(super) fn is_raw(&self) -> bool {
        matches!(self, Format::Raw(..))
    }

    pub(super) fn extension(&self) -> String {
        match *self {
            Format::Json(codec) => format!(".json{}", codec.extension()),
            Format::Raw(codec, _) => codec.extension().to_owned(),
            Format::Parquet(..) | Format::FixedParquet(..) => ".parquet".to_owned(),
        }
    }

    /// Encodes the first of these records, until the file takes `bytes_max` of memory. A Parquet file starts with
    /// the `shared` columns. Without any, it has columns of its own.
    pub(super) async fn encode(
        &self,
        payload: &Payload,
        batch: &Batch,
        indexes: &[usize],
        bytes_max: usize,
        shared: Option<&SharedColumns>,
    ) -> Result<File, Interruption> {
        let mut source = Source { payload, batch, indexes, bytes_max, file: File::default() };
        let bytes = match *self {
            Format::Json(codec) => source.compressed(codec, "\n").await.map_err(unencodable)?,
            Format::Raw(codec, delimiter) => {
                source.compressed(codec, delimiter).await.map_err(unencodable)?
            }
            Format::FixedParquet(compression, ref projection) => {
                source.fixed_parquet(compression, projection).await.map_err(unencodable)?
            }
            Format::Parquet(compression, ref fitting) => source.parquet(compression, fitting, shared).await?,
        };
        Ok(File { bytes, ..source.file })
    }
}

fn unencodable(why: impl Display) -> Failure {
    Failure::Refused(format!("cannot encode a file: {why}"))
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
        let mut out = Compressor::new(codec)?;
        let mut piece = Vec::new();
        let mut count = 0;
        while let Some(index) = self.next_index(out.size_bytes()) {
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
                out.write(&piece)?;
                piece.clear();
            }
        }
        out.write(&piece)?;
        Ok(if count == 0 { Bytes::new() } else { out.finish()?.into() })
    }

    async fn fixed_parquet(
        &mut self,
        compression: Compression,
        projection: &Projection,
    ) -> Result<Bytes, ParquetError> {
        let columns = self.batch.decoder.declared_columns().map_err(|why| ParquetError(why.0))?;
        let mut writer = ParquetWriter::new(&columns, compression);
        while let Some(index) = self.next_index(writer.size_bytes()) {
            share_thread(self.file.records).await;
            if let Err(RowError(reason)) = self.push_documents(&mut writer, index, projection, &columns) {
                self.file.rejections.push(Rejection { index, reason });
            }
        }
        self.file.columns = columns;
        Ok(if writer.rows() == 0 { Bytes::new() } else { writer.finish()?.bytes })
    }

    /// Writes all JSON documents of the record or none, so that its dead letter can be sent again.
    fn push_documents(
        &self,
        writer: &mut ParquetWriter,
        index: usize,
        projection: &Projection,
        columns: &[Column],
    ) -> Result<(), RowError> {
        let mut convert = |record: &Record, writes: bool| -> Result<(), RowError> {
            let Some((row, _)) = self.payload.row(self.batch, record)? else { return Ok(()) };
            // The decoder has made a row of it, whose only field would be dropped.
            if !self.batch.decoder.has_expression() && self.batch.decoder.is_other_json(record) {
                return Err(RowError("the value is not a JSON object".to_owned()));
            }
            let row = projection.apply(row, columns)?;
            if writes { writer.push(&row) } else { Ok(()) }
        };
        let record = &self.batch.records[index];
        let Err(error) = convert(record, true) else { return Ok(()) };
        let documents = record.value.as_ref().and_then(|it| json_documents(it, PARTS_MAX)).ok_or(error)?;
        let mut part = record.clone();
        for writes in [false, true] {
            for document in &documents {
                part.value = Some(document.clone());
                convert(&part, writes)?;
            }
        }
        Ok(())
    }

    async fn parquet(
        &mut self,
        compression: Compression,
        fitting: &Fitting,
        shared: Option<&SharedColumns>,
    ) -> Result<Bytes, Interruption> {
        let mut columns =
            shared.map_or_else(Columns::default, |it| Columns::existing(&it.columns, Growth::Add));
        let mut writer = ParquetWriter::new(&columns.to_vec(), compression);
        let mut twins = shared.map(|it| it.twins.clone()).unwrap_or_default();
        let mut empty = Vec::new();
        while let Some(index) = self.next_index(writer.size_bytes()) {
            share_thread(self.file.records).await;
            match self.push(&mut columns, &mut twins, &mut writer, index, fitting) {
                Ok(true) if writer.columns().is_empty() => empty.push(index),
                Ok(_) => {}
                Err(RowError(reason)) => self.file.rejections.push(Rejection { index, reason }),
            }
        }
        if shared.is_some_and(|it| it.columns != writer.columns() || it.twins != twins) {
            return Err(Interruption::LacksColumns);
        }
        if let Some(name) =
            fitting.overflow.as_ref().filter(|_| writer.columns().is_empty() && writer.rows() > 0)
        {
            writer = ParquetWriter::new(&[Column::new(name, Type::Json)], compression);
            empty.iter().for_each(|_| writer.push(&Row::new()).expect("an empty row fits"));
        }
        if writer.columns().is_empty() {
            let reason = "the record has no values, and a Parquet file needs a column: set metadata.field";
            self.file
                .rejections
                .extend(empty.into_iter().map(|index| Rejection { index, reason: reason.into() }));
            return Ok(Bytes::new());
        }
        let file = writer.finish().map_err(unencodable)?;
        self.file.columns = file.columns;
        Ok(file.bytes)
    }

    /// False if the record is skipped.
    fn push(
        &self,
        columns: &mut Columns,
        twins: &mut Vec<String>,
        writer: &mut ParquetWriter,
        index: usize,
        fitting: &Fitting,
    ) -> Result<bool, RowError> {
        let Source { payload, batch, .. } = *self;
        let mut push_row = |writer: &mut ParquetWriter, record: &Record| -> Result<bool, RowError> {
            let Some((mut row, schema)) = payload.row(batch, record)? else { return Ok(false) };
            rows::keep_forms(&mut row, schema.unwrap_or_default(), writer.columns(), &[]);
            let rules = Rules { twins, ..payload.rules(fitting, batch.decoder.has_schema(record)) };
            if columns.fit(&mut row, schema, &rules)? {
                writer.grow(columns.to_vec());
            }
            twins.extend_from_slice(columns.twins());
            writer.push(&row)?;
            batch.overflows.note(index, columns.overflowed());
            rows::drop_row(row);
            Ok(true)
        };
        let record = &batch.records[index];
        let parts = match push_row(writer, record) {
            Ok(is_written) => return Ok(is_written),
            Err(error) => documents(record).ok_or(error)?,
        };
        // A file gets all documents of a record or none, so that its dead letter can be sent again.
        let mut trial = Columns::existing(writer.columns(), Growth::Add);
        for part in &parts {
            if let Some((mut row, schema)) = payload.row(batch, part)? {
                trial.fit(&mut row, schema, &payload.rules(fitting, false))?;
            }
        }
        parts.iter().try_fold(false, |any, part| Ok(push_row(writer, part)? || any))
    }
}
