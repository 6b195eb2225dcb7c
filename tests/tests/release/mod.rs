//! Tests of what a release ships: packages, the tutorial, and upgrades from the data of earlier releases.
#![allow(clippy::print_stdout)]

mod ephemeral;
mod package;
mod rolling_upgrade;
mod tutorial;
mod upgrades;
