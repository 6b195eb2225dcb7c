//! Reads, searches and copies the messages of a topic.
//!
//!     read ─► source (ListOffsets, Fetch) ─► scan ─► filter ─► decode ◄─ registry
//!
//! **Invariant:** a search keeps no state on the node. Each request reads for a fraction of a second and returns a
//! cursor. Any node can continue from it, and the search ends when the browser stops sending requests.

pub(crate) mod copy;
pub(crate) mod cursor;
pub(crate) mod dead_letter;
pub(crate) mod decode;
pub(crate) mod encode;
pub(crate) mod export;
pub(crate) mod filter;
pub(crate) mod fit;
pub(crate) mod json_path;
pub(crate) mod read;
pub(crate) mod registry;
pub(crate) mod scan;
pub(crate) mod source;
pub(crate) mod write;

use protocol::batch::{Batch, BatchError, RecordIter};

/// The largest batch that the console reads, after decompression.
const BATCH_BYTES_MAX: usize = 32 << 20;
/// The most headers of one message that the console shows, searches or copies.
pub(crate) const HEADERS_MAX: usize = 1000;

/// The records of a batch. A record with too many headers has one more than `HEADERS_MAX`.
fn records(batch: &Batch) -> Result<RecordIter, BatchError> {
    batch.check_crc()?;
    Ok(batch.records(BATCH_BYTES_MAX)?.with_headers_max(HEADERS_MAX + 1))
}
