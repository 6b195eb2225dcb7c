//! Parquet files with Iceberg's physical types. The crate `parquet` encodes the pages, and this module the nesting.

mod buffer;
mod reader;
mod statistics;
mod types;
mod writer;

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
