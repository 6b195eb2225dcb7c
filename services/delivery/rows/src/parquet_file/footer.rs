//! The end of a file, which says where its columns are, and the pieces of the file that a reader has.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use parquet::column::reader::{ColumnReader, get_column_reader};
use parquet::errors::ParquetError as LibraryError;
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};
use parquet::file::reader::{ChunkReader, Length, SerializedPageReader};
use parquet::schema::types::TypePtr;

use super::ParquetError;

/// The length of the metadata, and `PAR1`.
const TRAILER_BYTES: u64 = 8;

#[derive(Clone, Debug)]
pub struct ParquetFooter(Arc<ParquetMetaData>);

fn invalid() -> ParquetError {
    ParquetError("the Parquet file is damaged or encrypted: its footer is invalid".into())
}

impl ParquetFooter {
    /// How many of the file's last bytes `parse` needs. `tail` has at least the last eight.
    pub fn length(tail: &[u8]) -> Result<u64, ParquetError> {
        let length = tail.strip_suffix(b"PAR1").and_then(|rest| rest.last_chunk()).ok_or_else(invalid)?;
        Ok(u64::from(u32::from_le_bytes(*length)) + TRAILER_BYTES)
    }

    pub fn parse(tail: &Bytes) -> Result<ParquetFooter, ParquetError> {
        let metadata = ParquetMetaDataReader::new().parse_and_finish(tail)?;
        // The library panics when it uses a negative position.
        let chunks = metadata.row_groups().iter().flat_map(|group| group.columns());
        let positions = chunks.flat_map(|it| {
            [it.dictionary_page_offset().unwrap_or(it.data_page_offset()), it.compressed_size()]
        });
        if positions.chain(metadata.row_groups().iter().map(|group| group.num_rows())).any(i64::is_negative) {
            return Err(invalid());
        }
        Ok(ParquetFooter(Arc::new(metadata)))
    }

    pub fn groups(&self) -> usize {
        self.0.num_row_groups()
    }

    pub fn group_rows(&self, group: usize) -> u64 {
        self.0.row_group(group).num_rows().unsigned_abs()
    }

    pub(super) fn fields(&self) -> &[TypePtr] {
        self.0.file_metadata().schema().get_fields()
    }

    /// Where the primitive columns at these positions are. Adjacent ones share a range.
    pub(super) fn ranges_at(&self, group: usize, positions: impl Iterator<Item = usize>) -> Vec<Range<u64>> {
        let mut chunks: Vec<_> =
            positions.map(|at| self.0.row_group(group).column(at).byte_range()).collect();
        chunks.sort_unstable();
        let mut ranges: Vec<Range<u64>> = Vec::new();
        for (start, length) in chunks.into_iter().filter(|(_, length)| *length > 0) {
            match ranges.last_mut() {
                Some(last) if start <= last.end => last.end = last.end.max(start + length),
                _ => ranges.push(start..start + length),
            }
        }
        ranges
    }

    pub(super) fn column(
        &self,
        group: usize,
        position: usize,
        pieces: &Arc<Pieces>,
    ) -> Result<ColumnReader, ParquetError> {
        let chunk = self.0.row_group(group).column(position);
        let pages =
            SerializedPageReader::new(Arc::clone(pieces), chunk, self.group_rows(group) as usize, None)?;
        Ok(get_column_reader(chunk.column_descr_ptr(), Box::new(pages)))
    }
}

/// Parts of a file, each with its position.
pub(super) struct Pieces(pub(super) Vec<(u64, Bytes)>);

impl Pieces {
    /// The rest of the piece that has these bytes.
    fn starting_at(&self, start: u64, length: usize) -> Result<Bytes, LibraryError> {
        let found = self.0.iter().find_map(|(position, bytes)| {
            let skipped = usize::try_from(start.checked_sub(*position)?).ok()?;
            (bytes.len().checked_sub(skipped)? >= length).then(|| bytes.slice(skipped..))
        });
        found.ok_or_else(|| LibraryError::EOF(format!("{length} bytes at position {start} are missing")))
    }
}

impl Length for Pieces {
    fn len(&self) -> u64 {
        self.0.iter().map(|(position, bytes)| position + bytes.len() as u64).max().unwrap_or(0)
    }
}

impl ChunkReader for Pieces {
    type T = bytes::buf::Reader<Bytes>;

    fn get_read(&self, start: u64) -> Result<Self::T, LibraryError> {
        self.starting_at(start, 1).map(Buf::reader)
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, LibraryError> {
        Ok(self.starting_at(start, length)?.slice(..length))
    }
}
