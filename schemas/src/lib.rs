//! Avro, Protobuf and JSON Schema: parses and compares schemas, and checks, decodes and encodes payloads.
//! The crate does no I/O. See README.md.

pub mod avro;
pub mod compatibility;
pub mod decimal;
mod errors;
pub mod framing;
mod guid;
mod incompatibility;
pub mod json;
pub mod json_schema;
mod json_writer;
pub mod limits;
mod options;
pub mod protobuf;
mod renumbering;
mod sample;
mod schema;
#[cfg(test)]
mod seeded;
pub mod temporal;

pub use errors::{PayloadError, PayloadProblem, SchemaError};
pub use guid::{Guid, GuidReference};
pub use incompatibility::Incompatibility;
pub use json_writer::JsonWriter;
pub use options::{Format, Origin, Policy, Reference, Style};
pub use schema::Schema;
