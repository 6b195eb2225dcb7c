//! The operations on transactions, the types of their responses, and the action that writes markers.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::messages::{describe_transactions_response, list_transactions_response};
use protocol::{ErrorCode, Str};

use crate::TopicPartition;
use crate::machine::{Producer, Ticket};

/// Asks the runtime to write a marker to each partition, and then to submit one `MarkersWritten` or `MarkersFenced`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Markers {
    pub transactional_id: Str,
    pub producer: Producer,
    pub is_commit: bool,
    /// The time in the record of the decision, so every coordinator of the transaction names the same one.
    pub decided_ms: i64,
    /// 0 or 2. With 2, the epoch is higher than that of the transaction's records.
    pub transaction_version: i16,
    /// For the log: the transaction has just exceeded its time-out. False after a load.
    pub is_timed_out: bool,
    /// The partitions have rejected the epoch of this coordinator, although it has no successor. See `MarkersFenced`.
    pub overrides_coordinator_epoch: bool,
    /// Sorted and not empty.
    pub partitions: Vec<TopicPartition>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionRefusal {
    Error(ErrorCode),
    /// Nothing has changed. The caller must repeat the operation with a `spare_id`.
    NeedsProducerId,
}

impl From<ErrorCode> for TransactionRefusal {
    fn from(error: ErrorCode) -> TransactionRefusal {
        TransactionRefusal::Error(error)
    }
}

/// `transaction_version` is the protocol of the request, not the feature level. `spare_id` is an unused producer id.
#[derive(Clone, Debug)]
pub enum TransactionOperation {
    /// Fences earlier producers. A running producer that needs a new epoch sends its current one as `expected`.
    Init {
        transactional_id: Str,
        timeout_ms: i32,
        expected: Option<Producer>,
        spare_id: Option<i64>,
        ticket: Ticket<Result<Producer, TransactionRefusal>>,
    },
    /// Adds partitions to the open transaction, or opens one.
    Add {
        transactional_id: Str,
        producer: Producer,
        partitions: Vec<TopicPartition>,
        transaction_version: i16,
        ticket: Ticket<ErrorCode>,
    },
    /// Checks for each partition that it is in the open transaction.
    Verify {
        transactional_id: Str,
        producer: Producer,
        partitions: Vec<TopicPartition>,
        ticket: Ticket<Result<Vec<ErrorCode>, ErrorCode>>,
    },
    /// Commits or aborts. The response has the id and epoch for the next transaction.
    End {
        transactional_id: Str,
        producer: Producer,
        is_commit: bool,
        transaction_version: i16,
        spare_id: Option<i64>,
        ticket: Ticket<Result<Producer, TransactionRefusal>>,
    },
    /// Completes a transaction. `producer` is that of its `Markers`.
    MarkersWritten {
        transactional_id: Str,
        producer: Producer,
        ticket: Ticket<()>,
    },
    /// These partitions know a later coordinator epoch, and all others have the marker.
    MarkersFenced {
        transactional_id: Str,
        producer: Producer,
        partitions: Vec<TopicPartition>,
        ticket: Ticket<()>,
    },
    /// Replaces all ids with those that the other cluster of a pair has described.
    Replace(Vec<describe_transactions_response::TransactionState>, Ticket<Result<(), ErrorCode>>),
    Describe(Str, Ticket<describe_transactions_response::TransactionState>),
    /// An empty filter or a negative duration matches all transactional ids.
    List {
        states: Vec<Str>,
        producer_ids: Arc<BTreeSet<i64>>,
        duration_ms: i64,
        ticket: Ticket<Vec<list_transactions_response::TransactionState>>,
    },
}
