//! Tests with real `weir` processes. They are one program, so that their common code is compiled and linked once.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::unwrap_used)]

mod clients;
mod cluster;
mod commands;
mod deliveries;
mod migration;
mod registry;
mod release;
mod rolling_restart;
mod security;
mod settings;
mod single_node;
mod tiered_storage;

// These suites are beside their scripts and data.
#[path = "../aws/mod.rs"]
mod aws;
#[path = "../console/mod.rs"]
mod console;
#[path = "../differential/mod.rs"]
mod differential;
#[path = "../faults/mod.rs"]
mod faults;
#[path = "../frameworks/mod.rs"]
mod frameworks;
#[path = "../k8s/mod.rs"]
mod k8s;

// For the generator of schemas that `registry` includes.
#[allow(dead_code)]
#[path = "../../schemas/src/seeded.rs"]
mod seeded;
