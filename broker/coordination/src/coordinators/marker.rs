//! A transaction marker: the control batch that commits or aborts a producer's transaction in one partition.

use std::sync::Arc;

use coordinator::Producer;
use protocol::batch::decided_transaction_batch;
use protocol::ids::ProducerId;
use replica::partition::AppendRequest;
use settings::topic_settings::TopicSettings;
use storage::{OpenTransaction, Origin};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    pub producer: Producer,
    pub is_commit: bool,
    /// When the coordinator decided. A restore to a point in time needs it. None if no coordinator has named it.
    pub decided_ms: Option<i64>,
    /// The leader epoch of the shard that sends the marker. Partitions reject the markers of earlier coordinators.
    pub coordinator_epoch: i32,
    pub transaction_version: i16,
    /// If set, the partition rejects the marker unless this transaction is still open.
    pub only_for: Option<OpenTransaction>,
}

impl Marker {
    pub(crate) fn append_request(self, settings: Arc<TopicSettings>, now_ms: i64) -> AppendRequest {
        let Marker { producer, is_commit, decided_ms, coordinator_epoch, transaction_version, only_for } =
            self;
        let producer = (ProducerId(producer.id), producer.epoch);
        let decided_ms = decided_ms.unwrap_or(now_ms);
        AppendRequest {
            batch: decided_transaction_batch(is_commit, producer, coordinator_epoch, decided_ms, now_ms),
            origin: only_for.map_or(Origin::Marker { transaction_version }, Origin::MarkerIfOpen),
            settings,
            now_ms,
            requires_min_isr: true,
            leader_epoch: None,
            conditions: Default::default(),
            holders: None,
        }
    }
}
