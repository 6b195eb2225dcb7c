//! Validates produced batches, with Kafka's order of checks and Kafka's error codes.
//!
//! ```text
//!  frame of batches -> header -> CRC -> counts and flags -> walk over every record -> a batch ready to be written
//!  CORRUPT_MESSAGE     TOO_LARGE  CORRUPT  INVALID_RECORD      INVALID_RECORD, INVALID_TIMESTAMP
//! ```
//! Validation reads lengths, deltas and timestamps, and skips keys and values. Compressed records are decompressed
//! through a small window for this, and are stored as received.
//!
//! Invariant: every consumer can read an accepted batch, because structure, counts, offsets and compression are all
//! checked. Weir is stricter than Kafka about offset deltas of uncompressed records and about overlong integers.

use bytes::Bytes;

use super::compression::Decompressor;
use super::inspect::{Inspection, RecordFields};
use super::record::{Shape, walk_record};
use super::varint::{Malformed, Slice, Source, Window, failure};
use super::{Batch, BatchError, BatchHeader, Compression, NO_TIMESTAMP, TimestampType, batches};
use crate::ErrorCode;
use crate::bounds::{DECOMPRESSED_BATCH_BYTES_MAX, RECORD_ERRORS_MAX};
use crate::ids::Offset;

/// The settings for validating a produced batch. Most are topic configs.
#[derive(Clone, Copy, Debug)]
pub struct AppendRules {
    /// Version of the produce request: zstd needs 7.
    pub produce_version: i16,
    /// `max.message.bytes`: the maximum compressed size of the batch, including its header.
    pub batch_bytes_max: usize,
    /// Whether `cleanup.policy` has `compact`: every record needs a key.
    pub compacted: bool,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`.
    pub timestamp_before_ms_max: i64,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_ms_max: i64,
    /// Wall clock.
    pub now_ms: i64,
    /// `compression.type`. None means `producer`, which keeps the batch's compression.
    pub compression: Option<Compression>,
    /// `compression.<type>.level`.
    pub compression_level: Option<i32>,
    /// The maximum size of all records of a compressed batch together.
    pub decompressed_bytes_max: usize,
    /// `max.decompressed.message.bytes`: the maximum size of one record of a compressed batch.
    pub decompressed_record_bytes_max: usize,
}

impl Default for AppendRules {
    /// Kafka's topic defaults. `now_ms` is 0, so a caller that limits future timestamps must set it.
    fn default() -> Self {
        AppendRules {
            produce_version: i16::MAX,
            batch_bytes_max: crate::bounds::BATCH_BYTES_MAX,
            compacted: false,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_ms_max: i64::MAX,
            timestamp_after_ms_max: i64::MAX,
            now_ms: 0,
            compression: None,
            compression_level: None,
            decompressed_bytes_max: DECOMPRESSED_BATCH_BYTES_MAX,
            decompressed_record_bytes_max: usize::MAX,
        }
    }
}

/// The reason why a produced batch is rejected. [`AppendError::code`] is the error code for the response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    #[error("a partition of a produce request must carry exactly one record batch, not {0}")]
    BatchCount(usize),
    #[error("a produce request must carry record batches with magic 2, not {0}")]
    OldFormat(i8),
    #[error("the batch is corrupt: {0}")]
    Corrupt(BatchError),
    #[error("zstd needs version 7 of the produce request, not {0}")]
    ZstdBefore7(i16),
    #[error("unknown compression type {0}")]
    UnknownCompression(i8),
    #[error("the batch has {size} bytes, but the topic allows at most {max} (max.message.bytes)")]
    TooLarge { size: usize, max: usize },
    #[error("the base offset of a produced batch must be 0, not {0}")]
    BaseOffset(i64),
    #[error("the record count {count} does not match the last offset delta {last_offset_delta}")]
    Counts { count: i32, last_offset_delta: i32 },
    #[error("clients may not write control records")]
    Control,
    #[error("a batch with a producer id needs a sequence number, not {0}")]
    Sequence(i32),
    #[error("{0}")]
    Malformed(BatchError),
    #[error("{} of the records are invalid; the first error: {}", .0.len(), .0[0].fault)]
    Records(Vec<RecordError>),
}

/// A rejected record and its index in the batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordError {
    pub index: i32,
    pub fault: RecordFault,
}

/// The reason why a record is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordFault {
    #[error("a compacted topic does not accept records without a key")]
    NoKey,
    #[error("the timestamp {timestamp} is out of range: it should be within [{min}, {max}]")]
    TimestampOutOfRange { timestamp: i64, min: i64, max: i64 },
    #[error("a producer should not set the timestamp type to LogAppendTime")]
    LogAppendTime,
    #[error("the offset delta is {found}, not {expected}")]
    OffsetDelta { expected: i32, found: i32 },
    /// The key or value failed the schema validation of its topic, which the broker performs.
    #[error("{0}")]
    Schema(String),
}

impl RecordFault {
    fn code(&self) -> ErrorCode {
        match self {
            RecordFault::NoKey | RecordFault::OffsetDelta { .. } | RecordFault::Schema(_) => {
                ErrorCode::InvalidRecord
            }
            RecordFault::TimestampOutOfRange { .. } | RecordFault::LogAppendTime => {
                ErrorCode::InvalidTimestamp
            }
        }
    }
}

impl AppendError {
    /// Kafka's error code for the partition in the response.
    pub fn code(&self) -> ErrorCode {
        match self {
            AppendError::Corrupt(_) => ErrorCode::CorruptMessage,
            AppendError::ZstdBefore7(_) | AppendError::UnknownCompression(_) => {
                ErrorCode::UnsupportedCompressionType
            }
            AppendError::TooLarge { .. } => ErrorCode::MessageTooLarge,
            AppendError::Records(errors) => errors[0].fault.code(),
            AppendError::BatchCount(_)
            | AppendError::OldFormat(_)
            | AppendError::BaseOffset(_)
            | AppendError::Counts { .. }
            | AppendError::Control
            | AppendError::Sequence(_)
            | AppendError::Malformed(_) => ErrorCode::InvalidRecord,
        }
    }

    /// The invalid records, for `record_errors` in the response. Empty if the error concerns the whole batch.
    pub fn record_errors(&self) -> &[RecordError] {
        if let AppendError::Records(errors) = self { errors } else { &[] }
    }
}

/// Validates the records of one partition of a produce request and returns the batch to write.
///
/// Applies the topic's timestamp type and compression, and updates the CRC. The log sets the base offset and leader
/// epoch. Unless it is recompressed, the payload is a slice of `records`. As in Kafka, a truncated batch at the end of
/// `records` is ignored if a complete one precedes it.
///
/// # Errors
/// See [`AppendError`].
pub fn validate_for_append(records: &Bytes, rules: &AppendRules) -> Result<Batch, AppendError> {
    validate(records, rules, |batch, compression| walk(batch, compression, rules))
}

/// Like [`validate_for_append`], and passes each record to `visit` in the same pass, with its last headers of the given
/// names. The batch can still fail after some records were visited.
///
/// For a compressed batch, memory holds one whole record.
///
/// # Errors
/// See [`AppendError`].
pub fn validate_and_inspect(
    records: &Bytes,
    rules: &AppendRules,
    header_names: [&[u8]; 2],
    visit: impl FnMut(&RecordFields<'_>),
) -> Result<Batch, AppendError> {
    let mut inspection = Inspection { header_names, visit };
    validate(records, rules, |Batch { header, payload }, compression| {
        let payload = &payload[..];
        if compression == Compression::None {
            let read = |source: &mut Slice<'_>, index| inspection.in_slice(source, payload, index);
            return walk_records(Slice::new(payload, 0), read, header, rules, usize::MAX);
        }
        let bytes_max = rules.decompressed_record_bytes_max;
        let read = |source: &mut Window<'_>, index| inspection.in_window(source, bytes_max, index);
        walk_records(window(compression, payload, rules)?, read, header, rules, bytes_max)
    })
}

/// `walk` validates the records and returns their largest timestamp.
fn validate(
    records: &Bytes,
    rules: &AppendRules,
    walk: impl FnOnce(&Batch, Compression) -> Result<i64, AppendError>,
) -> Result<Batch, AppendError> {
    let mut batch = only_batch(records, rules)?;
    let header = batch.header;
    if header.base_offset != Offset::ZERO {
        return Err(AppendError::BaseOffset(header.base_offset.0));
    }
    let too_large = |size: usize| AppendError::TooLarge { size, max: rules.batch_bytes_max };
    if batch.size_bytes() > rules.batch_bytes_max {
        return Err(too_large(batch.size_bytes()));
    }
    batch.check_crc().map_err(AppendError::Corrupt)?;
    let compression = known_compression(&header)?;
    check_header(&header)?;
    let max_timestamp = walk(&batch, compression)?;

    let max_timestamp = match rules.timestamp_type {
        TimestampType::CreateTime => max_timestamp,
        TimestampType::LogAppendTime => rules.now_ms,
    };
    batch.header.set_timestamps(rules.timestamp_type, max_timestamp, &batch.payload);
    if let Some(target) = rules.compression.filter(|target| *target != compression) {
        batch = recompress(&batch, target, rules).map_err(AppendError::Malformed)?;
        if batch.size_bytes() > rules.batch_bytes_max {
            return Err(too_large(batch.size_bytes()));
        }
    }
    Ok(batch)
}

/// Returns the batch in `records`. There must be exactly one, of format 2.
fn only_batch(records: &Bytes, rules: &AppendRules) -> Result<Batch, AppendError> {
    let mut all = batches(records.clone());
    let batch = match all.next() {
        Some(Ok(batch)) => batch,
        Some(Err(BatchError::Magic(magic @ 0..=1))) => return Err(AppendError::OldFormat(magic)),
        Some(Err(error)) => return Err(AppendError::Corrupt(error)),
        None => return Err(AppendError::BatchCount(0)),
    };
    if rules.produce_version < 7 && known_compression(&batch.header)? == Compression::Zstd {
        return Err(AppendError::ZstdBefore7(rules.produce_version));
    }
    match all.next() {
        None => Ok(batch),
        Some(Ok(_) | Err(BatchError::Magic(0..=1))) => Err(AppendError::BatchCount(2 + all.count())),
        Some(Err(error)) => Err(AppendError::Corrupt(error)),
    }
}

fn known_compression(header: &BatchHeader) -> Result<Compression, AppendError> {
    header.compression().map_err(|_| AppendError::UnknownCompression(header.attributes.compression_id()))
}

fn check_header(header: &BatchHeader) -> Result<(), AppendError> {
    let (count, last_offset_delta) = (header.record_count, header.last_offset_delta);
    if count <= 0 || last_offset_delta != count - 1 {
        return Err(AppendError::Counts { count, last_offset_delta });
    }
    if header.is_control() {
        return Err(AppendError::Control);
    }
    if header.has_producer_id() && header.base_sequence < 0 {
        return Err(AppendError::Sequence(header.base_sequence));
    }
    Ok(())
}

fn walk(batch: &Batch, compression: Compression, rules: &AppendRules) -> Result<i64, AppendError> {
    let Batch { header, payload } = batch;
    if compression == Compression::None {
        return walk_records(Slice::new(payload, 0), skip_record, header, rules, usize::MAX);
    }
    let source = window(compression, payload, rules)?;
    walk_records(source, skip_record, header, rules, rules.decompressed_record_bytes_max)
}

#[inline(always)]
fn skip_record<S: Source>(source: &mut S, _index: i32) -> Result<Shape, Malformed> {
    walk_record(source, |_, _| {})
}

fn window<'a>(
    compression: Compression,
    payload: &'a [u8],
    rules: &AppendRules,
) -> Result<Window<'a>, AppendError> {
    let reader = Decompressor::new(compression, payload, rules.decompressed_bytes_max);
    reader.map(Window::new).map_err(AppendError::Malformed)
}

fn walk_records<S: Source>(
    mut source: S,
    mut read: impl FnMut(&mut S, i32) -> Result<Shape, Malformed>,
    header: &BatchHeader,
    rules: &AppendRules,
    record_bytes_max: usize,
) -> Result<i64, AppendError> {
    let append_time = header.timestamp_type() == TimestampType::LogAppendTime;
    let mut max_timestamp = NO_TIMESTAMP;
    let mut errors = Vec::new();
    for index in 0..header.record_count {
        let shape = match read(&mut source, index) {
            Ok(shape) => shape,
            Err(what) => return Err(AppendError::Malformed(failure(&mut source, index, what))),
        };
        check_record_size(shape.length, record_bytes_max).map_err(AppendError::Malformed)?;
        let timestamp = if append_time {
            header.max_timestamp
        } else {
            header.base_timestamp.wrapping_add(shape.timestamp_delta)
        };
        max_timestamp = max_timestamp.max(timestamp);
        let fault = if shape.offset_delta != index {
            Some(RecordFault::OffsetDelta { expected: index, found: shape.offset_delta })
        } else if rules.compacted && shape.key.is_none() {
            Some(RecordFault::NoKey)
        } else {
            rules.timestamp_fault(timestamp, append_time)
        };
        if let Some(fault) = fault
            && errors.len() < RECORD_ERRORS_MAX
        {
            errors.push(RecordError { index, fault });
        }
    }
    let count = header.record_count;
    match source.at_end() {
        Ok(true) if errors.is_empty() => Ok(max_timestamp),
        Ok(true) => Err(AppendError::Records(errors)),
        Ok(false) => Err(AppendError::Malformed(BatchError::LeftOver { count })),
        Err(what) => Err(AppendError::Malformed(failure(&mut source, count, what))),
    }
}

/// Checks a stored batch against `max.decompressed.message.bytes`, without holding its records in memory.
///
/// # Errors
/// `RecordTooLarge`, or the reason why the batch cannot be read.
pub fn check_record_sizes(
    header: &BatchHeader,
    payload: &[u8],
    record_bytes_max: usize,
) -> Result<(), BatchError> {
    let compression = header.compression()?;
    if compression == Compression::None || record_bytes_max >= DECOMPRESSED_BATCH_BYTES_MAX {
        return Ok(());
    }
    let mut source = Window::new(Decompressor::new(compression, payload, DECOMPRESSED_BATCH_BYTES_MAX)?);
    for index in 0..header.record_count {
        let shape = walk_record(&mut source, |_, _| {}).map_err(|what| failure(&mut source, index, what))?;
        check_record_size(shape.length, record_bytes_max)?;
    }
    Ok(())
}

#[inline]
fn check_record_size(size: usize, max: usize) -> Result<(), BatchError> {
    if size > max { Err(BatchError::RecordTooLarge { size, max }) } else { Ok(()) }
}

impl AppendRules {
    #[inline]
    fn timestamp_fault(&self, timestamp: i64, append_time: bool) -> Option<RecordFault> {
        if self.timestamp_type == TimestampType::CreateTime && timestamp != NO_TIMESTAMP {
            let min = self.now_ms.saturating_sub(self.timestamp_before_ms_max);
            let max = self.now_ms.saturating_add(self.timestamp_after_ms_max);
            let in_range = (min..=max).contains(&timestamp);
            return (!in_range).then_some(RecordFault::TimestampOutOfRange { timestamp, min, max });
        }
        append_time.then_some(RecordFault::LogAppendTime)
    }
}

/// Changes the compression type. Records, producer and offsets stay the same.
fn recompress(batch: &Batch, target: Compression, rules: &AppendRules) -> Result<Batch, BatchError> {
    let mut header = batch.header;
    let records = super::decompress(header.compression()?, &batch.payload, rules.decompressed_bytes_max)?;
    let payload = super::compress(target, rules.compression_level, &records);
    header.attributes = header.attributes.with_compression(target);
    header.set_payload(&payload);
    Ok(Batch { header, payload: payload.into() })
}
