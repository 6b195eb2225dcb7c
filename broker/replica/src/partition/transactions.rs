//! The transactions of a partition: verification before their first batch, and the oldest open one.
//!
//! The jobs here access no file. They run as reads, so they do not wait in the queue of the log directory.

use std::sync::Arc;
use std::time::Duration;

use storage::{FirstBatch, Log, OpenTransaction, ProducerError, VerificationGuard};

use super::{AppendError, Partition};

impl Partition {
    /// Takes the guard that the first batch of a transaction needs. Call this before asking the coordinator. Returns
    /// None if the transaction is already open in this partition.
    pub async fn start_verification(
        self: &Arc<Self>,
        producer_id: i64,
        epoch: i16,
        sequence: i32,
        is_version_2: bool,
    ) -> Result<Option<VerificationGuard>, AppendError> {
        let batch = FirstBatch { producer_id, epoch, sequence, is_version_2 };
        self.with_leader_log(move |log| log.start_verification(batch)).await
    }

    /// Checks the epoch and the guard of a transactional batch without appending it. The result stays valid only if the
    /// caller also orders the markers of this partition.
    pub async fn check_transactional(
        self: &Arc<Self>,
        producer_id: i64,
        epoch: i16,
        guard: Option<VerificationGuard>,
    ) -> Result<(), AppendError> {
        self.with_leader_log(move |log| log.check_transactional(producer_id, epoch, guard)).await
    }

    async fn with_leader_log<T: Send + 'static>(
        self: &Arc<Self>,
        job: impl FnOnce(&mut Log) -> Result<T, ProducerError> + Send + 'static,
    ) -> Result<T, AppendError> {
        let partition = Arc::clone(self);
        let disk = self.disk();
        let result = disk.read(move |_| {
            let mut log = partition.log();
            let state = partition.state();
            state.check_leader(None)?;
            if let Some(policy) = state.policy() {
                policy.decide_producer(state.copy.is_complete)?;
            }
            drop(state);
            job(&mut log).map_err(|error| AppendError::Log(error.into()))
        });
        result.await?
    }

    /// The open transaction with the lowest first offset, and its age on the monotonic clock. A restart or a truncation
    /// resets the age.
    pub fn oldest_open_transaction(&self) -> Option<(OpenTransaction, Duration)> {
        let state = self.state();
        state.oldest_transaction.map(|oldest| (oldest, state.context.clock.now() - oldest.since))
    }
}
