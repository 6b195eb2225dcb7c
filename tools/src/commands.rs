//! The subcommands, one module each.

pub mod acl;
pub mod apply;
pub mod audit;
pub mod broker;
pub mod cluster;
pub mod completions;
pub mod config;
pub mod configuration;
pub mod consume;
pub mod controller;
pub mod delivery;
pub mod export;
pub(crate) mod function;
pub mod group;
pub mod mirror;
pub mod partition;
pub mod produce;
pub(crate) mod profile;
pub mod quota;
mod restore;
pub mod schema;
pub mod security;
pub mod storage;
pub mod token;
pub mod topic;
pub mod transaction;
pub mod user;
