//! The web console: pages that every node renders for the whole cluster. Start with `console.rs`.
//!
//! **Invariant:** the console has no rights of its own. Pages send Kafka requests as their user, so the brokers apply
//! ACLs and quotas, and write the audit log.

mod cells;
mod chart;
mod config;
mod console;
mod format;
mod history;
mod html;
mod http;
mod jobs;
mod log_in;
mod messages;
mod page;
mod pages;
mod permissions;
mod prelude;
mod problem;
mod route;
mod settings;
mod topic;
mod url;
mod visit;
mod workers;

pub use config::ConsoleConfig;
pub use console::{BuiltInRegistry, Console, HttpClient};
