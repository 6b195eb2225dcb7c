//! Record batches of format 2: the unit that producers send, logs store, followers copy and consumers read.
//!
//! ```text
//!  Bytes of a produce request, a segment or a fetch response:
//!  | header 61 | records | header 61 | records | header 61 | rec...   <- the last one may be cut off
//!   \___ Batch { header, payload } ___/
//! ```
//! The hot path checks only the header, the CRC and the lengths of the records ([`validate_for_append`]). Keys and
//! values are parsed only if a topic config or a reader needs them ([`Batch::records`]).
//!
//! Invariant: no function here panics on any input, allocates by an unchecked length, or decompresses beyond a limit.
//!
//! Files: `header` (the first 61 bytes), `validate` and `inspect` (checks by the leader), `patch` (changes by the
//! leader), `record` (reading), `retain` (compaction), `compression`, `build` (writing), `control` (markers and Raft
//! records).

mod build;
mod compression;
mod control;
mod header;
mod inspect;
mod patch;
mod record;
mod retain;
mod snappy;
mod validate;
mod varint;
mod zstd_reader;

use bytes::Bytes;

use crate::bounds::DECOMPRESSED_BATCH_BYTES_MAX;
use crate::ids::{LeaderEpoch, Offset, ProducerId};

pub use build::{BatchBuilder, BatchOptions};
pub use compression::{Compression, compress, decompress};
pub use control::{ControlRecord, ControlRecordType, decided_transaction_batch, end_transaction_batch};
pub use header::{
    Attributes, BatchHeader, HEADER_BYTES, LOG_OVERHEAD_BYTES, MAGIC, NO_SEQUENCE, NO_TIMESTAMP,
    TimestampType, add_sequence,
};
pub use inspect::RecordFields;
pub use patch::{crc_of, set_base_offset, set_leader_epoch, set_timestamps};
pub use record::{Record, RecordHeader, RecordIter};
pub use retain::{KeyedRecord, PlainRecords, Retained};
pub use validate::{
    AppendError, AppendRules, RecordError, RecordFault, check_record_sizes, validate_and_inspect,
    validate_for_append,
};

/// An error in a batch or in its records.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    #[error("the batch is truncated: {have} of {needed} bytes")]
    Incomplete { needed: usize, have: usize },
    #[error("invalid batch length {0}")]
    Length(i32),
    #[error("magic is {0}, not 2")]
    Magic(i8),
    #[error("CRC mismatch: stored {stored:#010x}, computed {computed:#010x}")]
    Crc { stored: u32, computed: u32 },
    #[error("unknown compression type {0}")]
    Compression(i8),
    #[error("cannot decompress the records: {0}")]
    Decompress(String),
    #[error("the records decompress to more than {cap} bytes")]
    Bomb { cap: usize },
    #[error(
        "a record decompresses to {size} bytes, but the topic allows at most {max} (max.decompressed.message.bytes)"
    )]
    RecordTooLarge { size: usize, max: usize },
    #[error("record {index} is malformed: {what}")]
    Record { index: i32, what: &'static str },
    #[error("invalid record count {count}")]
    Count { count: i32 },
    #[error("bytes are left over after the last of {count} records")]
    LeftOver { count: i32 },
}

/// A batch with a decoded header and a shared, unchanged payload.
///
/// The encoded batch is `header.to_bytes()` followed by `payload`. A leader changes the header and writes both, so
/// records are never copied. Functions check the CRC only where that is documented.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    pub header: BatchHeader,
    /// The records, or their compressed form.
    pub payload: Bytes,
}

impl Batch {
    /// A batch without records, like those that compaction leaves. It spans these offsets, or as many as it can.
    pub fn empty(offsets: std::ops::Range<i64>) -> Batch {
        let header = BatchHeader {
            base_offset: Offset(offsets.start),
            length: 0,
            leader_epoch: LeaderEpoch::NONE,
            crc: 0,
            attributes: Attributes::default(),
            last_offset_delta: i32::try_from(offsets.end - offsets.start).unwrap_or(i32::MAX) - 1,
            base_timestamp: NO_TIMESTAMP,
            max_timestamp: NO_TIMESTAMP,
            producer_id: ProducerId::NONE,
            producer_epoch: -1,
            base_sequence: NO_SEQUENCE,
            record_count: 0,
        };
        Batch { header: header.emptied(), payload: Bytes::new() }
    }

    /// The batch at the start of `bytes`, which may hold more.
    ///
    /// # Errors
    /// `Incomplete`, `Length`, `Magic`.
    pub fn read(bytes: &Bytes) -> Result<Batch, BatchError> {
        let header = BatchHeader::read(bytes)?;
        let size = header.size_bytes();
        if bytes.len() < size {
            return Err(BatchError::Incomplete { needed: size, have: bytes.len() });
        }
        Ok(Batch { header, payload: bytes.slice(HEADER_BYTES..size) })
    }

    pub fn size_bytes(&self) -> usize {
        self.header.size_bytes()
    }

    /// # Errors
    /// `Crc` if the stored CRC does not match.
    pub fn check_crc(&self) -> Result<(), BatchError> {
        let computed = crc_of(&self.header, &self.payload);
        if computed == self.header.crc {
            return Ok(());
        }
        Err(BatchError::Crc { stored: self.header.crc, computed })
    }

    /// Copies the header and the payload into one buffer.
    pub fn to_bytes(&self) -> Bytes {
        let mut out = Vec::with_capacity(self.size_bytes());
        out.extend_from_slice(&self.header.to_bytes());
        out.extend_from_slice(&self.payload);
        out.into()
    }

    /// Iterates over the records. Uncompressed records are slices of the payload. A compressed payload is decompressed
    /// completely first, to at most `decompressed_bytes_max` bytes.
    ///
    /// # Errors
    /// `Compression`, `Decompress`, `Bomb`, `Count`; the iterator itself yields `Record` and `LeftOver`.
    pub fn records(&self, decompressed_bytes_max: usize) -> Result<RecordIter, BatchError> {
        RecordIter::new(self, decompressed_bytes_max)
    }

    /// The first offset at which both batches have a record, but not the same one. Compaction makes no such difference.
    /// A damaged batch proves nothing, so it has none either.
    pub fn first_different_record(&self, other: &Batch) -> Option<Offset> {
        let records =
            |batch: &Batch| batch.check_crc().and_then(|()| batch.records(DECOMPRESSED_BATCH_BYTES_MAX)).ok();
        if self.header == other.header {
            return None;
        }
        let mut others = records(other)?.map_while(Result::ok).peekable();
        records(self)?.map_while(Result::ok).find_map(|record| {
            let offset = record.offset;
            while others.next_if(|other| other.offset < offset).is_some() {}
            let other = others.next_if(|other| other.offset == offset)?;
            (!record.has_content_of(&other)).then_some(offset)
        })
    }
}

/// Iterates over the batches in `bytes`. A truncated last batch ends the iteration without an error, because it is
/// normal in a fetch response or in a segment after a crash. [`Batches::rest`] returns it. An error also ends the
/// iteration.
pub fn batches(bytes: Bytes) -> Batches {
    Batches { rest: bytes }
}

/// See [`batches`].
#[derive(Clone, Debug)]
pub struct Batches {
    rest: Bytes,
}

impl Batches {
    /// The unread bytes, such as a truncated last batch. Empty after an error.
    pub fn rest(&self) -> &Bytes {
        &self.rest
    }
}

impl Iterator for Batches {
    type Item = Result<Batch, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        match Batch::read(&self.rest) {
            Ok(batch) => {
                let _ = self.rest.split_to(batch.size_bytes());
                Some(Ok(batch))
            }
            Err(BatchError::Incomplete { .. }) => None,
            Err(error) => {
                self.rest = Bytes::new();
                Some(Err(error))
            }
        }
    }
}
