//! Tests of the schema registry and of schema validation at the broker, with real processes.
#![allow(clippy::print_stderr)]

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
mod serializers;
mod subjects;
mod support;
mod validation;
