//! Names of the metrics of the share coordinator.

use super::{Name, counter, gauge};

pub(crate) const SHARE_STATE_WRITES: Name = counter(
    "kafka_server_share_coordinator_metrics_write_total",
    "Writes of the state of a share-partition.",
);
pub(crate) const SHARE_STATE_WRITE_MAX: Name = gauge(
    "kafka_server_share_coordinator_metrics_write_latency_max",
    "Longest recent write of share state, including its commit, in ms.",
);
pub(crate) const SHARE_STATE_WRITE_AVERAGE: Name = gauge(
    "kafka_server_share_coordinator_metrics_write_latency_avg",
    "Average time of the recent writes of share state, in ms.",
);
pub(crate) const SHARE_STATE_LOAD_MAX: Name = gauge(
    "kafka_server_share_coordinator_metrics_partition_load_time_max",
    "Longest recent load of a partition of __share_group_state, in ms.",
);
pub(crate) const SHARE_STATE_LOAD_AVERAGE: Name = gauge(
    "kafka_server_share_coordinator_metrics_partition_load_time_avg",
    "Average time of the recent loads of partitions of __share_group_state, in ms.",
);
pub(crate) const SHARE_STATE_PRUNED_OFFSET: Name = gauge(
    "kafka_server_share_coordinator_metrics_last_pruned_offset",
    "Offset below which the share coordinator has deleted obsolete records.",
);
