//! The schema registry: Confluent's REST API over the compacted topic `_schemas`. See README.md.
//!
//! **Invariant:** a change is appended only directly after the records from which it was decided. Any node may
//! therefore write, and no id is given to two schemas.

mod api;
mod cache;
mod catalog;
mod content;
mod contract;
mod decide;
mod error;
mod listener;
mod metrics;
mod parser;
mod permissions;
mod records;
mod registry;
mod settings;
mod subject;
mod topic;
mod workers;

pub use self::content::StoredSchema;
pub use self::error::RegistryError;
pub use self::listener::{ListenerConfig, serve};
pub use self::registry::{Registry, RegistryContext};
pub use self::workers::Threads;
