//! Transactions: the coordinator, and the requests between it and the leaders of partitions.
//!
//! ```text
//!   Produce, TxnOffsetCommit --> verifier --AddPartitionsToTxn--> coordinator <-- InitProducerId, EndTxn
//!                                                                      | after the decision is committed
//!   log <-- marker_writer <--WriteTxnMarkers-- marker_sender <---------+
//! ```
//!
//! The decisions are in the `coordinator` crate. If both ends of a request are on this broker, it is a function call.

mod coordinator;
pub mod hanging;
mod marker_sender;
mod marker_writer;
mod offset_commits;
mod verifier;

use std::collections::BTreeMap;

use protocol::{ErrorCode, Str};

pub use self::coordinator::Addition;
pub use self::coordinator::{TransactionCoordinator, Transactions};
pub use marker_writer::MarkerWriter;
pub use offset_commits::may_hang;
pub use verifier::Verifier;

/// Groups values by topic name, as requests and responses do.
pub fn by_topic<T>(values: impl IntoIterator<Item = (Str, T)>) -> impl Iterator<Item = (Str, Vec<T>)> {
    let mut topics: BTreeMap<Str, Vec<T>> = BTreeMap::new();
    for (topic, value) in values {
        topics.entry(topic).or_default().push(value);
    }
    topics.into_iter()
}

/// Replaces PRODUCER_FENCED for request versions from before KIP-588.
pub fn for_client(error: ErrorCode, knows_producer_fenced: bool) -> ErrorCode {
    match error {
        ErrorCode::ProducerFenced if !knows_producer_fenced => ErrorCode::InvalidProducerEpoch,
        error => error,
    }
}
