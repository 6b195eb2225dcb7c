//! Tests of the schema registry and of schema validation at the broker, with real processes.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::print_stderr, clippy::unwrap_used)]

mod access;
mod avro_library;
mod bad_input;
mod compatibility;
mod failover;
mod matching;
mod migration;
mod records;
mod responses;
mod restore;
#[allow(dead_code)]
#[path = "../../../schemas/src/seeded.rs"]
mod seeded;
mod serializers;
mod subjects;
mod support;
mod validation;
