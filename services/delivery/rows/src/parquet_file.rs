//! Parquet files with Iceberg's physical types. The crate `parquet` encodes most pages, and this module the nesting.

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

/// A column gives up its dictionary when that has this size.
const DICTIONARY_BYTES_MAX: usize = 512 << 10;
/// The first values of a column decide whether it gets a dictionary.
const SAMPLE_VALUES: usize = 2048;

fn is_worth_a_dictionary(distinct_values: usize, values: usize) -> bool {
    (values - distinct_values) * 16 > values
}

/// A file cannot be written or read. No single row is the cause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ParquetError(pub String);

impl From<parquet::errors::ParquetError> for ParquetError {
    fn from(error: parquet::errors::ParquetError) -> ParquetError {
        ParquetError(error.to_string())
    }
}
