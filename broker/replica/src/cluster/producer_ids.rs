//! Assigns producer ids from blocks that the controller allocates.
//!
//! **Invariant:** a cluster never assigns an id twice. The rest of a block is lost when the broker stops; there are
//! 2^63 ids.

use std::ops::Range;
use std::sync::Arc;

use host::Mutex;
use protocol::ErrorCode;
use protocol::ids::ProducerId;
use protocol::messages::AllocateProducerIdsRequest;

use crate::cluster::controller_link::ControllerLink;

/// A cluster switches to another id range when it copies another. The rest of an older block could collide with the
/// source's ids.
const LEAP: i64 = 1 << 20;

/// No producer id is currently available.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoProducerId {
    #[error("the controller has not allocated a block of producer ids yet")]
    NotYet,
}

#[derive(Debug)]
pub struct ProducerIds {
    link: Arc<ControllerLink>,
    block: Mutex<Range<i64>>,
    /// Ensures that only one request for a block is in flight.
    allocating: tokio::sync::Mutex<()>,
}

impl ProducerIds {
    pub fn new(link: Arc<ControllerLink>) -> ProducerIds {
        ProducerIds { link, block: Mutex::new(0..0), allocating: tokio::sync::Mutex::default() }
    }

    fn take(&self, newest: i64) -> Option<ProducerId> {
        let mut block = self.block.lock();
        if newest - block.end > LEAP {
            *block = 0..0;
        }
        block.next().map(ProducerId)
    }

    /// Returns the next id, requesting a block if needed. `newest` is the next unallocated id in the metadata.
    ///
    /// Cancellation is safe: it only wastes the requested block.
    pub async fn next(&self, newest: i64) -> Result<ProducerId, NoProducerId> {
        if let Some(id) = self.take(newest) {
            return Ok(id);
        }
        let _allocating = self.allocating.lock().await;
        if let Some(id) = self.take(newest) {
            return Ok(id);
        }
        let (broker_id, broker_epoch) = self.link.registration();
        let request = AllocateProducerIdsRequest { broker_id, broker_epoch, ..Default::default() };
        let block = match self.link.call(&request).await {
            Ok(response) if response.error_code == ErrorCode::None.code() => {
                response.producer_id_start..response.producer_id_start + i64::from(response.producer_id_len)
            }
            Ok(response) => {
                let error = ErrorCode::from_code(response.error_code);
                logging::warn!(%error, "the controller rejected the request for producer ids");
                return Err(NoProducerId::NotYet);
            }
            Err(error) => {
                logging::warn!(%error, "cannot get producer ids from the controller");
                return Err(NoProducerId::NotYet);
            }
        };
        *self.block.lock() = block;
        self.take(newest).ok_or(NoProducerId::NotYet)
    }
}
