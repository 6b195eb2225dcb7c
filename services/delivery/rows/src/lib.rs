//! Records as rows of a table: their values and column types, jq expressions, and Parquet. The crate does no I/O.

mod column;
mod columns;
mod fault;
mod fit;
mod jq;
mod json_parser;
mod json_writer;
mod number;
mod parquet_file;
mod path;
#[cfg(test)]
mod tests;
mod typed;
mod value;

pub use column::{COLUMNS_MAX, Column, Type, assign_ids};
pub use columns::{Columns, Growth};
pub use fit::fit_row;
pub use jq::Expression;
pub use json_parser::parse_json;
pub use json_writer::{write_row, write_string};
pub use number::from_big_endian;
pub use parquet_file::{Compression, ParquetError, ParquetFile, ParquetReader, ParquetWriter, Statistics};
pub use path::Path;
pub use typed::SchemaDecoder;
pub use value::{Row, RowError, Value, drop_row, field};
