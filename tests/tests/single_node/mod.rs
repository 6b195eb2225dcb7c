//! Tests of one real node: its start, logs, metrics and coordinators, and bad input.
#![allow(clippy::print_stdout)]

mod bad_input;
mod extreme_values;
mod groups;
mod json_log;
mod metrics;
mod share_offsets;
mod startup_errors;
