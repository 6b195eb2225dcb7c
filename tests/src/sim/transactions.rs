//! Transactional clients of a simulated cluster. `chaos::transactions` runs them under faults.
//!
//! | file | contents |
//! |---|---|
//! | `producer` | a producer for transaction versions 1 and 2 |
//! | `consumer` | `read_committed` fetches and committed offsets |
//! | `member` | group membership with both protocols |
//! | `worker` | one consume-transform-produce application |
//! | `workload` | all clients of a run, and their history |
//!
//! The clients are more careful than real ones in two cases in which Kafka's protocol guarantees nothing:
//!
//! - In version 1, consecutive transactions have the same epoch, so a delayed request can take effect in the next one.
//!   If a request got no response, the producer bumps its epoch before the next transaction. Version 2 producers do not.
//! - A group coordinator that has not yet learned of its replacement returns old offsets. A worker therefore takes its
//!   start offsets only from a broker that has just acknowledged a write to the offsets topic.

pub mod consumer;
mod member;
pub mod producer;
mod worker;
pub mod workload;
