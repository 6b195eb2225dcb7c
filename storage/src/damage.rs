//! A damaged range of a segment, and the error that reports it.
//!
//! ```text
//!   [ 98..99 ][ ?????????????????? ][ 104..107 ]
//!             |<--- positions ---->|                 offsets 100..104
//! ```
//! The range lies between two intact batches, or an end of the segment. In a compacted log, some of its offsets may have
//! had no record.

use std::io;
use std::ops::Range;
use std::path::PathBuf;

use protocol::batch::HEADER_BYTES;

/// Bytes of a segment that are not valid batches, and the offsets that they held.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} is damaged at position {}; run `weir partition verify`", file.display(), positions.start)]
pub struct Damage {
    pub file: PathBuf,
    pub positions: Range<u64>,
    pub offsets: Range<i64>,
}

impl Damage {
    /// Whether the bytes of the batches are gone, and one unreadable header stands for them.
    pub fn is_missing(&self) -> bool {
        self.positions.end - self.positions.start == HEADER_BYTES as u64
    }

    /// The damage that caused an error. Such an error is not a failure of the disk: all other batches stay usable.
    pub fn of(error: &io::Error) -> Option<&Damage> {
        error.get_ref()?.downcast_ref()
    }
}

impl From<Damage> for io::Error {
    fn from(damage: Damage) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, damage)
    }
}
