//! Tests of the destinations, and of the tasks that write to them.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::unwrap_used)]

#[path = "../../../tests/src/process/binary.rs"]
#[allow(unreachable_pub)]
mod binary;
mod iceberg;
mod sinks;
mod support;
