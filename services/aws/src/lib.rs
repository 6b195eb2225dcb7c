//! The APIs of Kinesis, Firehose, Lambda's mappings and MSK, and the state that they keep in the metadata.
//!
//! **Invariant:** records move only through connections that act for the user of the request. Every change of the
//! metadata is checked against that user's ACLs, and audited.

mod calls;
mod configurations;
mod deliveries;
mod error;
mod firehose;
mod input;
mod keys;
mod kinesis;
mod lambda;
mod listener;
mod msk;
mod names;
mod operation_log;
mod request;
mod scaling;
mod sealer;
mod store;
mod streams;
mod tags;
mod user;

pub use self::listener::{CLIENT_ID, LISTENER, ListenerConfig, serve};
pub use self::store::{Condition, LocalBroker, Store};
