//! Invariants of a simulated cluster, one per file. All hold under every fault. `history`, which the tests on real
//! processes also use, checks the records that clients produced and consumed.
//!
//! | file | checked |
//! |---|---|
//! | `high_watermark` | continuously, and in responses to consumers |
//! | `equal_logs` | at the end, up to the log end offsets |
//! | `one_leader_per_epoch` | continuously, and in responses to clients |
//! | `in_sync` | continuously |
//! | `committed_metadata` | continuously, and against responses to clients |
//! | `one_controller_per_term` | continuously |
//! | `tiered_logs` | continuously, and a day after the last fault |

pub mod committed_metadata;
pub mod equal_logs;
pub mod high_watermark;
pub mod in_sync;
pub mod one_controller_per_term;
pub mod one_leader_per_epoch;
pub mod tiered_logs;

use std::collections::BTreeMap;
use std::sync::Arc;

use operations::BrokerServer;
use replica::partition::{Partition, Role};

use super::Cluster;

/// The partitions that brokers lead, each with the broker's id.
fn led(brokers: &BTreeMap<i32, Arc<BrokerServer>>) -> impl Iterator<Item = (i32, Arc<Partition>)> {
    let of = |(id, broker): (&i32, &Arc<BrokerServer>)| {
        let id = *id;
        broker.replicas.all().into_iter().map(move |partition| (id, partition))
    };
    brokers.iter().flat_map(of).filter(|(_, partition)| partition.role() == Role::Leader)
}

/// Looks at a cluster between its events, and remembers what must not change.
#[derive(Default)]
pub struct Witness {
    leaders: one_leader_per_epoch::Leaders,
    high_watermarks: high_watermark::HighWatermarks,
    pub images: committed_metadata::Images,
    /// None without tiered topics.
    pub tiers: Option<tiered_logs::Tiers>,
    /// A sentence for each promise that was seen broken.
    pub broken: Vec<String>,
}

impl Witness {
    pub fn look(&mut self, cluster: &Cluster) {
        let brokers = cluster.live_brokers();
        let mut found = self.images.look(cluster.committed_by_controller());
        found.extend(self.leaders.look(&brokers));
        found.extend(self.high_watermarks.look(&brokers));
        if let Some(committed) = cluster.committed() {
            found.extend(in_sync::look(&brokers, &committed.image));
        }
        if let Some(tiers) = &mut self.tiers {
            tiers.look(cluster);
        }
        // The first violations show the cause.
        self.broken.extend(found.into_iter().take(10usize.saturating_sub(self.broken.len())));
    }
}
