//! Checks RocksDB's write-ahead log before the database is opened.
//!
//! ```text
//!   000012.log   | crc32c u32 | length u16 | type u8 | payload | ...      little-endian, in blocks of 32 KiB
//!                  type 1: a whole record; 2, 3 and 4: its first part, one in the middle, the last one
//! ```
//!
//! On its own, RocksDB either replays up to the first damaged record and discards the rest, or rejects even a torn
//! record. Each write is synced before the next begins (see `log_store`), so a power loss can tear only the last
//! record. That record was never acknowledged, and this module truncates it. A damaged record followed by other records
//! is an error, because this voter has acknowledged its contents.

use std::io;
use std::path::{Path, PathBuf};

use host::{Fs, OpenMode};

const BLOCK_BYTES: usize = 32 << 10;
const HEADER_BYTES: usize = 7;
const WHOLE: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;

/// Truncates a final record that was torn by a power loss.
///
/// # Errors
/// `InvalidData` for any other corruption, or a disk error.
pub(super) fn cut_torn_end(fs: &Fs, dir: &Path) -> io::Result<()> {
    let names = fs.list(dir)?;
    let number = |name: &String| name.strip_suffix(".log")?.parse::<u64>().ok();
    let mut logs: Vec<(u64, PathBuf)> =
        names.iter().filter_map(|name| Some((number(name)?, dir.join(name)))).collect();
    logs.sort();
    let mut damaged: Option<(PathBuf, usize)> = None;
    for (_, path) in logs {
        let bytes = fs.read_to_end(&path)?;
        let read = read_records(&bytes);
        if damaged.is_none() && read.end < bytes.len() {
            damaged = Some((path, read.end));
            if !begins_behind(&bytes, read.stopped_at) {
                continue;
            }
        }
        if let Some((path, at)) = damaged.as_ref().filter(|_| !bytes.is_empty()) {
            let why = format!("{} is damaged at byte {at}, and more records follow", path.display());
            return Err(io::Error::new(io::ErrorKind::InvalidData, why));
        }
    }
    let Some((path, end)) = damaged else { return Ok(()) };
    tracing::warn!(
        file = %path.display(), end,
        "truncated an incomplete write at the end of the metadata write-ahead log"
    );
    let file = fs.open(&path, OpenMode::ReadWrite)?;
    file.set_len(end as u64)?;
    file.sync()
}

struct ReadRecords {
    /// The end position of the last complete record.
    end: usize,
    /// The position where no valid fragment was found.
    stopped_at: usize,
}

fn read_records(bytes: &[u8]) -> ReadRecords {
    let mut read = ReadRecords { end: 0, stopped_at: 0 };
    while let Some((kind, end)) = part_at(bytes, read.stopped_at) {
        read.stopped_at = end;
        if !matches!(kind, FIRST | MIDDLE) {
            read.end = end;
        }
        // Skip the end of a block that is too short for a header.
        let room = BLOCK_BYTES - end % BLOCK_BYTES;
        if room < HEADER_BYTES {
            read.stopped_at += room;
        }
    }
    read
}

/// The type and end position of the record fragment at `at`, if it is valid.
fn part_at(bytes: &[u8], at: usize) -> Option<(u8, usize)> {
    let block_end = (at / BLOCK_BYTES + 1) * BLOCK_BYTES;
    let rest = bytes.get(at..block_end.min(bytes.len()))?;
    let (header, payload) = rest.split_at_checked(HEADER_BYTES)?;
    let crc = u32::from_le_bytes(header[..4].try_into().expect("four bytes"));
    let length = usize::from(u16::from_le_bytes([header[4], header[5]]));
    let kind = header[6];
    let is_valid = kind != 0 && length <= payload.len() && crc == checksum(kind, &payload[..length]);
    is_valid.then_some((kind, at + HEADER_BYTES + length))
}

/// RocksDB masks stored checksums, because the data may itself contain checksums.
fn checksum(kind: u8, payload: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&[kind]), payload).rotate_right(15).wrapping_add(0xa282_ead8)
}

/// Whether a record starts after a corrupt position. The corrupt record's length is unreliable, so every byte is tried.
fn begins_behind(bytes: &[u8], damaged: usize) -> bool {
    let is_kind =
        |at: usize| bytes.get(at + HEADER_BYTES - 1).is_some_and(|kind| matches!(*kind, WHOLE | FIRST));
    (damaged + 1..bytes.len()).any(|at| is_kind(at) && part_at(bytes, at).is_some())
}
