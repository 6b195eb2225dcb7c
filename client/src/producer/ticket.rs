//! The result of one record. The tickets of a batch share one allocation.

use std::sync::{Arc, OnceLock};

use tokio::sync::Notify;

use crate::{ClientError, ErrorKind};

/// The base offset of a batch. None with `Acks::None`.
pub(super) type BatchResult = Result<Option<i64>, ClientError>;

#[derive(Debug, Default)]
struct Slot {
    result: OnceLock<BatchResult>,
    is_set: Notify,
}

/// The future result of a record. Dropping it does not cancel the write.
#[derive(Clone, Debug)]
pub struct Ticket {
    slot: Arc<Slot>,
    index_in_batch: i32,
}

impl Ticket {
    /// Waits for the offset of the record, which is None with `Acks::None`. After a time-out or a lost connection, a
    /// record that failed may still have been written.
    pub async fn offset(&self) -> Result<Option<i64>, ClientError> {
        loop {
            let is_set = self.slot.is_set.notified();
            if let Some(result) = self.slot.result.get() {
                let base_offset = result.clone()?;
                return Ok(base_offset.map(|base| base.saturating_add(i64::from(self.index_in_batch))));
            }
            is_set.await;
        }
    }
}

/// The producer's side of the tickets of a batch. Dropping it without a result fails them.
#[derive(Debug, Default)]
pub(super) struct Tickets {
    slot: Arc<Slot>,
}

impl Tickets {
    pub(super) fn issue(&self, index_in_batch: i32) -> Ticket {
        Ticket { slot: Arc::clone(&self.slot), index_in_batch }
    }

    pub(super) fn complete(self, result: BatchResult) {
        self.slot.result.get_or_init(|| result);
    }
}

impl Drop for Tickets {
    fn drop(&mut self) {
        self.slot.result.get_or_init(|| Err(stopped()));
        self.slot.is_set.notify_waiters();
    }
}

pub(super) fn stopped() -> ClientError {
    ClientError::local(
        ErrorKind::Other,
        "the producer",
        "the producer stopped before the record had a result",
    )
}
