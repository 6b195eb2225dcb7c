//! Checksums of batches and records, and their encoding in the field `Summary`.
//!
//! ```text
//!   batch    [base offset i64][next offset i64][CRC u32][leader epoch i32][1: aborted, 2: compacted]    25 bytes
//!   record   [offset i64][hash of the key u64][checksum u32][leader epoch i32][kind, 128: aborted]      25 bytes
//!   digest   the hash of the encoded batches                                                             8 bytes
//! ```
//! Compaction changes the CRC of a batch, but not the checksums of the records that it keeps.
//!
//! **Invariant:** brokers of different releases compare these values, so their definitions never change.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use host::FileRegion;
use protocol::batch::{Batch, BatchHeader, HEADER_BYTES, Record, batches};
use protocol::bounds::DECOMPRESSED_BATCH_BYTES_MAX;
use storage::{AbortedTransaction, IntactRange};

const SUM_BYTES: usize = 25;
/// A summary ends after this many entries.
const ENTRIES_MAX: usize = 32_768;
/// The least that a disk reads.
const PAGE_BYTES: u64 = 4096;
/// The size of a read between small batches.
const SCAN_BYTES: u64 = 64 << 10;
/// Later headers of a record are not compared, because each takes memory.
const HEADERS_MAX: usize = 1024;

/// All that one copy has in a range of offsets. The range begins after the requested offset if the records there are
/// deleted or damaged. It ends at the requested offset if the copy has no more committed records.
#[derive(Clone, Debug)]
pub struct RangeSummary<T> {
    pub offsets: Range<i64>,
    pub entries: Vec<T>,
    pub read_bytes: u64,
}

/// A batch with records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchSum {
    pub offsets: Range<i64>,
    crc: u32,
    leader_epoch: i32,
    is_aborted: bool,
    /// Some of its offsets have no record.
    pub is_compacted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKind {
    Keyed = 0,
    Tombstone = 1,
    Unkeyed = 2,
    Marker = 3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordSum {
    pub offset: i64,
    pub key: u64,
    pub checksum: u32,
    pub leader_epoch: i32,
    pub kind: RecordKind,
    pub is_aborted: bool,
}

/// An entry of a summary.
pub trait Sum: Sized {
    fn span(&self) -> Range<i64>;
    fn write(&self, bytes: &mut Vec<u8>);
    fn read(bytes: &[u8]) -> Self;

    fn encode(all: &[Self]) -> Bytes {
        let mut bytes = Vec::with_capacity(all.len() * SUM_BYTES);
        all.iter().for_each(|sum| sum.write(&mut bytes));
        bytes.into()
    }

    fn decode(bytes: &[u8]) -> Vec<Self> {
        bytes.as_chunks::<SUM_BYTES>().0.iter().map(|sum| Self::read(sum)).collect()
    }

    fn digest(all: &[Self]) -> Bytes {
        Bytes::copy_from_slice(&hash(&Self::encode(all)).to_be_bytes())
    }
}

/// The offsets of abort markers, by producer and first offset.
pub(super) struct Aborts(BTreeMap<(i64, i64), i64>);

/// FNV-1a. A collision can only hide a difference, or cause a needless repair.
fn hash(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3))
}

impl Aborts {
    pub(super) fn new(aborted: &[AbortedTransaction]) -> Aborts {
        Aborts(aborted.iter().map(|each| ((each.producer_id, each.first_offset), each.last_offset)).collect())
    }

    fn contain(&self, header: &BatchHeader) -> bool {
        let producer = header.producer_id.0;
        let offset = header.base_offset.0;
        let latest = self.0.range((producer, i64::MIN)..=(producer, offset)).next_back();
        header.is_transactional()
            && !header.is_control()
            && latest.is_some_and(|(_, marker)| offset < *marker)
    }
}

impl BatchSum {
    /// None for a batch without records, which compaction keeps or removes at any time.
    pub(super) fn of(header: &BatchHeader, aborts: &Aborts) -> Option<BatchSum> {
        (header.record_count > 0).then(|| BatchSum {
            offsets: header.base_offset.0..header.next_offset().0,
            crc: header.crc,
            leader_epoch: header.leader_epoch.0,
            is_aborted: aborts.contain(header),
            is_compacted: header.record_count <= header.last_offset_delta,
        })
    }
}

impl Sum for BatchSum {
    fn span(&self) -> Range<i64> {
        self.offsets.clone()
    }

    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_i64(self.offsets.start);
        bytes.put_i64(self.offsets.end);
        bytes.put_u32(self.crc);
        bytes.put_i32(self.leader_epoch);
        bytes.put_u8(u8::from(self.is_aborted) | u8::from(self.is_compacted) << 1);
    }

    fn read(mut bytes: &[u8]) -> BatchSum {
        let offsets = bytes.get_i64()..bytes.get_i64();
        let crc = bytes.get_u32();
        let leader_epoch = bytes.get_i32();
        let flags = bytes.get_u8();
        BatchSum { offsets, crc, leader_epoch, is_aborted: flags & 1 != 0, is_compacted: flags & 2 != 0 }
    }
}

impl RecordSum {
    fn of(header: &BatchHeader, record: &Record, is_aborted: bool) -> RecordSum {
        let add = |crc: u32, field: Option<&[u8]>| {
            let length = field.map_or(u64::MAX, |field| field.len() as u64);
            crc32c::crc32c_append(
                crc32c::crc32c_append(crc, &length.to_be_bytes()),
                field.unwrap_or_default(),
            )
        };
        let numbers = [record.timestamp, header.producer_id.0].map(i64::to_be_bytes);
        let headers = record.headers.iter().flat_map(|each| [Some(&each.key[..]), each.value.as_deref()]);
        let fields = [Some(numbers.as_flattened()), record.key.as_deref(), record.value.as_deref()];
        RecordSum {
            offset: record.offset.0,
            key: hash(record.key.as_deref().unwrap_or_default()),
            checksum: fields.into_iter().chain(headers).fold(0, add),
            leader_epoch: header.leader_epoch.0,
            kind: match (&record.key, &record.value) {
                _ if header.is_control() => RecordKind::Marker,
                (None, _) => RecordKind::Unkeyed,
                (Some(_), None) => RecordKind::Tombstone,
                (Some(_), Some(_)) => RecordKind::Keyed,
            },
            is_aborted,
        }
    }

    /// Stands for a batch whose CRC is valid and whose records cannot be decoded. Compaction stops at such a batch.
    fn of_undecodable(header: &BatchHeader, is_aborted: bool) -> RecordSum {
        let offset = header.last_offset().0;
        let leader_epoch = header.leader_epoch.0;
        RecordSum {
            offset,
            key: 0,
            checksum: header.crc,
            leader_epoch,
            kind: RecordKind::Unkeyed,
            is_aborted,
        }
    }
}

impl Sum for RecordSum {
    fn span(&self) -> Range<i64> {
        self.offset..self.offset.saturating_add(1)
    }

    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_i64(self.offset);
        bytes.put_u64(self.key);
        bytes.put_u32(self.checksum);
        bytes.put_i32(self.leader_epoch);
        bytes.put_u8(self.kind as u8 | u8::from(self.is_aborted) << 7);
    }

    fn read(mut bytes: &[u8]) -> RecordSum {
        let offset = bytes.get_i64();
        let key = bytes.get_u64();
        let checksum = bytes.get_u32();
        let leader_epoch = bytes.get_i32();
        let flags = bytes.get_u8();
        let kinds = [RecordKind::Keyed, RecordKind::Tombstone, RecordKind::Unkeyed, RecordKind::Marker];
        let kind = kinds[usize::from(flags & 3)];
        RecordSum { offset, key, checksum, leader_epoch, kind, is_aborted: flags & 128 != 0 }
    }
}

impl<T: Sum> RangeSummary<T> {
    pub(super) fn empty(offsets: Range<i64>) -> RangeSummary<T> {
        RangeSummary { offsets, entries: Vec::new(), read_bytes: 0 }
    }

    /// Covers the wanted offsets of an intact range, and has no entries yet.
    pub(super) fn within(range: &IntactRange, wanted: &Range<i64>) -> RangeSummary<T> {
        let offsets = range.offsets.start.min(wanted.end)..range.offsets.end.min(wanted.end);
        RangeSummary { read_bytes: range.batches.len() as u64, ..RangeSummary::empty(offsets) }
    }

    /// The entries that overlap the offsets.
    pub fn among(&self, offsets: &Range<i64>) -> &[T] {
        if offsets.is_empty() {
            return &[];
        }
        let rest = &self.entries[self.entries.partition_point(|sum| sum.span().end <= offsets.start)..];
        &rest[..rest.partition_point(|sum| sum.span().start < offsets.end)]
    }
}

impl RangeSummary<BatchSum> {
    /// Follows the headers of a region while they are plausible. None if even the first is not.
    pub(super) fn of_headers(region: &FileRegion, wanted: Range<i64>, aborts: &Aborts) -> Option<Self> {
        let mut summary = RangeSummary::empty(wanted.start..wanted.start);
        let mut position = region.position;
        let end = region.position + region.length;
        let mut window = Vec::new();
        let mut window_start = position;
        let mut is_small = false;
        let mut next_offset = 0;
        while position + HEADER_BYTES as u64 <= end && summary.entries.len() < ENTRIES_MAX {
            if position + HEADER_BYTES as u64 > window_start + window.len() as u64 {
                let length = if is_small { SCAN_BYTES.min(end - position) } else { HEADER_BYTES as u64 };
                window.resize(length as usize, 0);
                region.file.read_exact_at(&mut window, position).ok()?;
                window_start = position;
                summary.read_bytes += length.max(PAGE_BYTES);
            }
            let Ok(header) = BatchHeader::read(&window[(position - window_start) as usize..]) else { break };
            if header.base_offset.0 >= wanted.end {
                summary.offsets.end = wanted.end;
                break;
            }
            if header.base_offset.0 < next_offset || header.last_offset_delta < 0 {
                break;
            }
            summary.entries.extend(BatchSum::of(&header, aborts));
            next_offset = header.next_offset().0;
            summary.offsets.end = next_offset.min(wanted.end);
            position += header.size_bytes() as u64;
            is_small = (header.size_bytes() as u64) < PAGE_BYTES;
        }
        Some(summary).filter(|summary| !summary.offsets.is_empty())
    }
}

impl RangeSummary<RecordSum> {
    pub(super) fn of_records(range: IntactRange, wanted: &Range<i64>) -> Self {
        let aborts = Aborts::new(&range.aborted);
        let mut summary = RangeSummary::within(&range, wanted);
        for batch in batches(range.batches).map_while(Result::ok) {
            if batch.header.base_offset.0 < summary.offsets.end {
                summary.add(&batch, aborts.contain(&batch.header));
            }
        }
        summary
    }

    fn add(&mut self, batch: &Batch, is_aborted: bool) {
        let header = &batch.header;
        let Ok(records) = batch.records(DECOMPRESSED_BATCH_BYTES_MAX) else {
            return self.push(RecordSum::of_undecodable(header, is_aborted));
        };
        for record in records.with_headers_max(HEADERS_MAX) {
            match record {
                Ok(record) if record.offset.0 >= self.offsets.end => return,
                Ok(record) if record.offset.0 < self.offsets.start => {}
                Ok(record) => self.push(RecordSum::of(header, &record, is_aborted)),
                Err(_) => self.push(RecordSum::of_undecodable(header, is_aborted)),
            }
        }
    }

    fn push(&mut self, sum: RecordSum) {
        if !self.offsets.contains(&sum.offset)
            || self.entries.last().is_some_and(|last| last.offset >= sum.offset)
        {
            return;
        }
        if self.entries.len() == ENTRIES_MAX {
            self.offsets.end = sum.offset;
        } else {
            self.entries.push(sum);
        }
    }
}
