//! The settings of the share coordinator.

use protocol::config::Configs;

#[derive(Clone, Debug)]
pub struct ShareStateConfig {
    pub(super) updates_per_snapshot: i32,
    pub(super) cold_snapshot_interval_ms: i64,
    pub(super) batch_bytes_max: usize,
    /// A deliberate bug for simulations: former leaders can still read and write.
    pub ignores_epochs: bool,
}

impl ShareStateConfig {
    pub fn new(server: &Configs, batch_bytes_max: usize) -> ShareStateConfig {
        ShareStateConfig {
            updates_per_snapshot: server.int("share.coordinator.snapshot.update.records.per.snapshot"),
            cold_snapshot_interval_ms: server
                .int("share.coordinator.cold.partition.snapshot.interval.ms")
                .into(),
            batch_bytes_max,
            ignores_epochs: false,
        }
    }
}
