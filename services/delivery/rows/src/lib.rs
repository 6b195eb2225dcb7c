//! Records as rows of a table: their values and column types, jq expressions, and Parquet. The crate does no I/O.

mod column;
mod columns;
mod conversion;
mod declarations;
mod fault;
mod fit;
mod fitting;
mod form;
mod jq;
mod json_parser;
mod json_writer;
mod number;
mod packed;
mod parquet_file;
mod path;
mod planner;
mod projection;
mod store;
#[cfg(test)]
mod tests;
mod typed;
mod value;

pub use column::{
    COLUMNS_MAX, Column, NAME_BYTES_MAX, Named, Type, assign_ids, is_equal_without_case, match_fields,
};
pub use columns::{Columns, Guess};
pub use declarations::{Cast, Declarations};
pub use fault::Fault;
pub use fitting::{Fitting, Growth, Overflow, Rules, joined};
pub use form::{Form, keep_forms};
pub use jq::{Expression, OUTPUTS_MAX};
pub use json_parser::parse_json;
pub use json_writer::{write_row, write_string};
pub use number::from_big_endian;
pub use packed::{pack, unpack};
pub use parquet_file::{
    Compression, ParquetError, ParquetFile, ParquetFooter, ParquetReader, ParquetWriter, Statistics,
};
pub use path::Path;
pub use planner::{Planner, Rest};
pub use projection::Projection;
pub use store::Store;
pub use typed::{ConnectSchema, ConnectType, Mapping, SchemaDecoder};
pub use value::{Row, RowError, Value, drop_row, field, owned_row};
