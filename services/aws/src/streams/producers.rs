//! The idempotent producers of a listener. A put has one to itself, so puts do not wait for each other.
//!
//! **Invariant:** no other records get the epoch and the sequence of a batch that a leader may have appended.

use std::collections::BTreeMap;

use host::Mutex;
use metadata::mirrors::MIRRORING_FROM_BITS;
use protocol::batch::{BatchHeader, BatchOptions, add_sequence};
use protocol::ids::{PartitionId, ProducerId};
use protocol::messages::InitProducerIdRequest;
use wire::client::ClusterError;

use super::leaders::Leaders;
use crate::error::Result;
use crate::user::User;

const IDLE_MAX: usize = 1024;
const PARTITIONS_MAX: usize = 2048;

#[derive(Default)]
struct State {
    id: i64,
    epoch: i16,
    /// The sequence of the next batch, unless it is 0.
    sequences: BTreeMap<PartitionId, i32>,
}

/// The most recently used comes last and is taken first, so that leaders must remember few producers.
#[derive(Default)]
pub(super) struct Producers(Mutex<Vec<State>>);

/// It returns to the others when it is dropped, also if its put is cancelled.
pub(super) struct Producer<'a> {
    producers: &'a Producers,
    state: State,
    /// The batches that are neither known to be stored nor known to be rejected.
    open_batches: usize,
}

impl Producers {
    pub(super) async fn take(&self, leaders: &Leaders, user: &User) -> Result<Producer<'_>> {
        // With its first mirror, the cluster leaves the range of ids that copied batches can have.
        let range = user.store.image().next_producer_id >> MIRRORING_FROM_BITS;
        let idle = self.0.lock().pop().filter(|it| it.id >> MIRRORING_FROM_BITS >= range);
        let state = match idle {
            Some(state) => state,
            None => State { id: Box::pin(new_id(leaders, user)).await?, ..State::default() },
        };
        Ok(Producer { producers: self, state, open_batches: 0 })
    }
}

async fn new_id(leaders: &Leaders, user: &User) -> Result<i64> {
    let lease = leaders.lease(user, user.store.node_id)?;
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    let response = lease.node.call(&request).await?;
    leaders.release(lease);
    ClusterError::check(|| "the producer id".to_owned(), response.error_code, None)?;
    Ok(response.producer_id)
}

impl Producer<'_> {
    /// The partition must have no open batch.
    pub(super) fn open_batch(&mut self, partition: PartitionId) -> BatchOptions {
        self.open_batches += 1;
        BatchOptions {
            producer_id: ProducerId(self.state.id),
            producer_epoch: self.state.epoch,
            base_sequence: self.state.sequences.get(&partition).copied().unwrap_or(0),
            ..BatchOptions::default()
        }
    }

    pub(super) fn note_stored(&mut self, partition: PartitionId, batch: &BatchHeader) {
        self.open_batches -= 1;
        if batch.producer_epoch == self.state.epoch {
            self.state.sequences.insert(partition, add_sequence(batch.last_sequence(), 1));
        }
    }

    pub(super) fn note_rejected(&mut self) {
        self.open_batches -= 1;
    }

    /// Makes later batches independent of all earlier ones.
    pub(super) fn start_epoch(&mut self) {
        self.state.epoch = self.state.epoch.saturating_add(1);
        self.state.sequences.clear();
    }
}

impl Drop for Producer<'_> {
    fn drop(&mut self) {
        if self.open_batches > 0 || self.state.sequences.len() > PARTITIONS_MAX {
            self.start_epoch();
        }
        let mut idle = self.producers.0.lock();
        // The next put has the other half of the epochs.
        if idle.len() < IDLE_MAX && self.state.epoch < i16::MAX / 2 {
            idle.push(std::mem::take(&mut self.state));
        }
    }
}
