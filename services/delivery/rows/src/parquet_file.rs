//! Parquet files with Iceberg's physical types. This module encodes the pages, and the crate `parquet` the footer.

mod buffer;
mod footer;
mod levels;
mod pages;
mod reader;
mod slots;
mod statistics;
mod types;
mod writer;

pub use footer::ParquetFooter;
pub use reader::ParquetReader;
pub use statistics::Statistics;
pub use writer::{Compression, ParquetFile, ParquetWriter};

/// A file cannot be written or read. No single row is the cause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ParquetError(pub String);

impl From<parquet::errors::ParquetError> for ParquetError {
    fn from(error: parquet::errors::ParquetError) -> ParquetError {
        ParquetError(error.to_string())
    }
}
