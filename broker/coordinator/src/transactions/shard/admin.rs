//! DescribeTransactions and ListTransactions.

use std::collections::BTreeSet;

use protocol::messages::describe_transactions_response::{TopicData, TransactionState as Described};
use protocol::messages::list_transactions_response::TransactionState as Listed;
use protocol::{ErrorCode, Str};

use super::TransactionShard;
use crate::machine::Moment;
use crate::transactions::transaction::{State, Transaction};

impl TransactionShard {
    pub(super) fn describe(&self, id: Str) -> Described {
        let Some(transaction) = self.transactions.get(&id) else {
            let error =
                if id.is_empty() { ErrorCode::InvalidRequest } else { ErrorCode::TransactionalIdNotFound };
            return Described { error_code: error.code(), transactional_id: id, ..Default::default() };
        };
        let topics = transaction.topics().map(|topic| TopicData {
            topic: topic[0].0.clone(),
            partitions: topic.iter().map(|(_, index)| *index).collect(),
            ..Default::default()
        });
        Described {
            stored_state: self.stored_state(&id, transaction).unwrap_or_default(),
            transactional_id: id,
            transaction_state: Str::from_static(transaction.state.name()),
            transaction_timeout_ms: transaction.timeout_ms,
            transaction_start_time_ms: transaction.start_ms,
            producer_id: transaction.producer.id,
            producer_epoch: transaction.producer.epoch,
            topics: topics.collect(),
            ..Default::default()
        }
    }

    pub(super) fn list(
        &self,
        states: &[Str],
        producer_ids: &BTreeSet<i64>,
        duration_ms: i64,
        now: Moment,
    ) -> Vec<Listed> {
        let is_listed =
            State::ALL.map(|state| states.is_empty() || states.iter().any(|name| name == state.name()));
        let matches = |transaction: &Transaction| {
            is_listed[transaction.state as usize]
                && (producer_ids.is_empty() || producer_ids.contains(&transaction.producer.id))
                // As in Kafka, the duration also counts for a transaction that has ended.
                && (duration_ms < 0 || now.wall_ms.saturating_sub(transaction.start_ms) > duration_ms)
        };
        let matching = self.transactions.iter().filter(|(_, transaction)| matches(transaction));
        let listed = matching.map(|(id, transaction)| Listed {
            transactional_id: id.clone(),
            producer_id: transaction.producer.id,
            transaction_state: Str::from_static(transaction.state.name()),
            ..Default::default()
        });
        listed.collect()
    }
}
