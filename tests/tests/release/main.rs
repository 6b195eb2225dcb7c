//! Tests of what a release ships: packages, the tutorial, and upgrades from the data of earlier releases.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::print_stdout, clippy::unwrap_used)]

mod ephemeral;
mod package;
mod rolling_upgrade;
mod tutorial;
mod upgrades;
