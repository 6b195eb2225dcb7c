//! Whether a coordinator will end a transaction that is open in a partition. If none will, the transaction is hanging.
//! Partition leaders and the administration tools both decide with this rule.

use crate::Str;
use crate::messages::describe_transactions_response::TransactionState;

/// The marker that a coordinator has yet to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Undecided,
    Commit,
    Abort,
}

impl Ending {
    /// None if the described transactional id will write no marker to the partition.
    pub fn of(state: &TransactionState, (name, index): &(Str, i32)) -> Option<Ending> {
        state.topics.iter().find(|topic| topic.topic == *name && topic.partitions.contains(index))?;
        match state.transaction_state.as_str() {
            "Empty" | "CompleteCommit" | "CompleteAbort" => None,
            "PrepareCommit" => Some(Ending::Commit),
            "PrepareAbort" => Some(Ending::Abort),
            // An unknown state must not allow an abort.
            _ => Some(Ending::Undecided),
        }
    }
}
