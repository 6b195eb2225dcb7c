//! Tests of the schema registry and of schema validation at the broker, with real processes.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::print_stderr, clippy::unwrap_used)]

#[allow(dead_code)]
mod support;
mod validation;
