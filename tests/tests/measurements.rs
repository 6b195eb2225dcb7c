//! Measurements. They are a program of their own, because `make bench` optimizes it.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::unwrap_used)]

#[path = "../costs/mod.rs"]
mod costs;
#[path = "../scale/mod.rs"]
mod scale;
