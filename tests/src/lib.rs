//! Support code for node and cluster tests. This crate is not shipped.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // Tests drive real processes from outside.

// The simulations then use the tasks of the broker that `node` has compiled, and do not compile them again.
use node as _;

pub mod archive;
pub mod command;
pub mod group_sim;
pub mod history;
pub mod kafka;
pub mod load;
pub mod member;
pub mod process;
pub mod random;
pub mod relay;
pub mod scripts;
pub mod secured;
pub mod signed_token;
pub mod sim;
pub mod wait;
