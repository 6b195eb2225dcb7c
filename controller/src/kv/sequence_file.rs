//! The file `SEQUENCE` beside RocksDB's own: a sequence number that the database has durably passed, and its CRC.
//!
//! RocksDB opens without an error if its newest write-ahead log is missing, shortened or an older version. The file is
//! never synced, because an earlier number is true as well.

use std::io;
use std::path::Path;

use host::{Fs, OpenMode};

const NAME: &str = "SEQUENCE";

fn encode(sequence: u64) -> Vec<u8> {
    let number = sequence.to_be_bytes();
    [&number[..], &crc32c::crc32c(&number).to_be_bytes()].concat()
}

pub(super) fn write(fs: &Fs, dir: &Path, sequence: u64) -> io::Result<()> {
    fs.open(&dir.join(NAME), OpenMode::Create)?.write_all_at(&encode(sequence), 0)
}

/// Fails with `InvalidData` if a database that ends at `sequence` has lost changes. A damaged file proves nothing.
pub(super) fn check(fs: &Fs, dir: &Path, sequence: u64) -> io::Result<()> {
    let path = dir.join(NAME);
    let bytes = if fs.exists(&path) { fs.read_to_end(&path)? } else { Vec::new() };
    match bytes.first_chunk().map(|number| u64::from_be_bytes(*number)) {
        Some(stored) if sequence < stored && bytes == encode(stored) => {
            let why = format!(
                "it has only {sequence} of its {stored} writes; on the only controller, remove {} to continue without the lost ones",
                path.display()
            );
            Err(io::Error::new(io::ErrorKind::InvalidData, why))
        }
        _ => Ok(()),
    }
}
