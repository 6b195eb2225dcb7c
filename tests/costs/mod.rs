//! Measures what requests cost. [README.md](README.md) describes the measurements.
//!
//! `make bench` (`COSTS=full`) runs at full size, beside Kafka; `COSTS=alone` leaves Kafka out. By default the tests
//! take seconds, and enforce only the limits that do not depend on timing.
#![allow(unreachable_pub)]

mod callgrind;
mod connection;
mod cpu;
mod features;
mod floor;
mod instructions;
mod latency;
mod linking;
mod system_calls;
mod threads;
mod usage;
mod work;

use std::io::Write as _;
use std::process::Command;

use tests::process::{Node, runtimes};

fn is_full() -> bool {
    std::env::var("COSTS").is_ok_and(|size| size == "full" || size == "alone")
}

fn is_beside_kafka() -> bool {
    std::env::var("COSTS").is_ok_and(|size| size == "full")
}

/// `full` in a measurement, and a small part of it otherwise.
fn scaled(full: usize) -> usize {
    if is_full() { full } else { full.div_ceil(100) }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Prints a Markdown table, even if the test passes.
fn print_table(head: &str, rows: &[String]) {
    let rule = "---|".repeat(head.matches('|').count() + 1);
    let rows: String = rows.iter().map(|row| format!("| {row} |\n")).collect();
    std::io::stderr().write_all(format!("\n| {head} |\n|{rule}\n{rows}").as_bytes()).unwrap();
}

/// Makes a node start with a shell command instead of its binary.
fn wrap_binary(node: &mut Node, command: &str) {
    let script = node.dir.path().join("start");
    // A file that this process writes could still be open in the child of another test, and fail to execute.
    let mut write = Command::new("sh");
    write.args(["-c", "cat > \"$0\" && chmod +x \"$0\""]).arg(&script);
    runtimes::run(write, format!("#!/bin/sh\nexec {command} \"$@\"\n").as_bytes());
    node.binary = script;
}
