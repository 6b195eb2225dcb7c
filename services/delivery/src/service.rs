//! Runs the deliveries of a cluster.
//!
//! ```text
//!   users ── Describe, Try ──► dispatcher ◄── Poll: reports up, assignments down ── workers ──► jobs
//!                              the live broker with the lowest id                   brokers, or processes
//! ```
//!
//! **Invariant:** no guarantee depends on there being one dispatcher, or one worker for a job. Transactional ids and the
//! version of the definition fence all others. The dispatcher stores nothing.

mod board;
mod budget;
mod description;
mod dispatcher;
mod grant;
mod history;
mod job;
mod launch;
mod messages;
mod metrics;
mod permissions;
mod placement;
mod refusal;
mod schema_sources;
mod worker;

pub use budget::Budget;
pub(crate) use budget::Room;
pub use dispatcher::{Dispatcher, DispatcherContext};
pub use launch::{Equipment, EquipmentError, StoreRequest};
pub use worker::{Worker, WorkerContext};
