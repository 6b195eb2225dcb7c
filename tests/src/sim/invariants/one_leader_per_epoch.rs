//! At most one broker considers itself the leader of a partition in each leader epoch.

use std::collections::BTreeMap;
use std::sync::Arc;

use operations::BrokerServer;
use protocol::ids::PartitionId;

/// Who was seen to lead which epoch.
#[derive(Default)]
pub struct Leaders(BTreeMap<(PartitionId, i32), i32>);

impl Leaders {
    pub fn look(&mut self, brokers: &BTreeMap<i32, Arc<BrokerServer>>) -> Vec<String> {
        let mut broken = Vec::new();
        for (id, partition) in super::led(brokers) {
            let epoch = partition.leader_epoch();
            let known = *self.0.entry((partition.id, epoch)).or_insert(id);
            if known != id {
                let (topic, index) = (&partition.topic, partition.id.partition);
                broken.push(format!("{topic}-{index} epoch {epoch} is led by {known} and by {id}"));
            }
        }
        broken
    }
}
