//! Names of group metrics: those of Kafka, and kafka_exporter's by `consumergroup`, `topic` and `partition`.

use super::{Name, gauge};

pub const GROUPS: Name = gauge(
    "kafka_coordinator_group_groupmetadatamanager_numgroups",
    "Classic groups coordinated by this broker.",
);
pub const GROUPS_PREPARING: Name = gauge(
    "kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance",
    "Classic groups that wait for their members.",
);
pub const GROUPS_COMPLETING: Name = gauge(
    "kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance",
    "Classic groups that wait for their leader's assignment.",
);
pub const GROUPS_STABLE: Name =
    gauge("kafka_coordinator_group_groupmetadatamanager_numgroupsstable", "Classic groups in state Stable.");
pub const GROUPS_EMPTY: Name =
    gauge("kafka_coordinator_group_groupmetadatamanager_numgroupsempty", "Classic groups without members.");
pub const GROUPS_DEAD: Name =
    gauge("kafka_coordinator_group_groupmetadatamanager_numgroupsdead", "Classic groups in state Dead.");
pub const GROUP_OFFSETS: Name = gauge(
    "kafka_coordinator_group_groupmetadatamanager_numoffsets",
    "Committed offsets held by this coordinator.",
);
pub const GROUP_OFFSETS_OMITTED: Name = gauge(
    "weir_consumergroup_omitted_offsets",
    "Committed offsets omitted from the metrics because there are too many.",
);
pub const GROUP_SHARDS_ACTIVE: Name = gauge(
    "kafka_server_group_coordinator_metrics_state_active_num_partitions",
    "Partitions of __consumer_offsets that this coordinator serves.",
);
pub const GROUP_SHARDS_LOADING: Name = gauge(
    "kafka_server_group_coordinator_metrics_state_loading_num_partitions",
    "Partitions of __consumer_offsets that this coordinator is loading.",
);
pub const CLASSIC_GROUPS: Name =
    gauge("kafka_server_group_coordinator_metrics_protocol_classic_group_count", "Classic groups.");
pub const CONSUMER_GROUPS: Name = gauge(
    "kafka_server_group_coordinator_metrics_protocol_consumer_group_count",
    "Consumer groups (KIP-848).",
);
/// Kafka 4.4's name for `GROUP_OFFSETS` (KIP-1301).
pub const OFFSET_COUNT: Name = gauge(
    "kafka_server_group_coordinator_metrics_offset_count",
    "Committed offsets held by this coordinator.",
);
/// Kafka 4.4's names for `GROUPS_STABLE` and the other states (KIP-1301).
pub const CLASSIC_GROUPS_BY_STATE: [(Name, &str); 5] = [
    (
        classic("kafka_server_group_coordinator_metrics_state_preparingrebalance_classic_group_count"),
        "PreparingRebalance",
    ),
    (
        classic("kafka_server_group_coordinator_metrics_state_completingrebalance_classic_group_count"),
        "CompletingRebalance",
    ),
    (classic("kafka_server_group_coordinator_metrics_state_stable_classic_group_count"), "Stable"),
    (classic("kafka_server_group_coordinator_metrics_state_empty_classic_group_count"), "Empty"),
    (classic("kafka_server_group_coordinator_metrics_state_dead_classic_group_count"), "Dead"),
];

const fn classic(name: &'static str) -> Name {
    gauge(name, "Classic groups in this state.")
}

/// With Kafka's name of the state.
pub const CONSUMER_GROUPS_BY_STATE: [(Name, &str); 5] = [
    (by_state("kafka_server_group_coordinator_metrics_state_empty_consumer_group_count"), "Empty"),
    (by_state("kafka_server_group_coordinator_metrics_state_assigning_consumer_group_count"), "Assigning"),
    (
        by_state("kafka_server_group_coordinator_metrics_state_reconciling_consumer_group_count"),
        "Reconciling",
    ),
    (by_state("kafka_server_group_coordinator_metrics_state_stable_consumer_group_count"), "Stable"),
    (by_state("kafka_server_group_coordinator_metrics_state_dead_consumer_group_count"), "Dead"),
];

const fn by_state(name: &'static str) -> Name {
    gauge(name, "Consumer groups in this state.")
}

pub const SHARE_GROUPS: Name =
    gauge("kafka_server_group_coordinator_metrics_protocol_share_group_count", "Share groups (KIP-932).");
pub const SHARE_GROUPS_BY_STATE: [(Name, &str); 3] = [
    (share("kafka_server_group_coordinator_metrics_state_empty_share_group_count"), "Empty"),
    (share("kafka_server_group_coordinator_metrics_state_stable_share_group_count"), "Stable"),
    (share("kafka_server_group_coordinator_metrics_state_dead_share_group_count"), "Dead"),
];

const fn share(name: &'static str) -> Name {
    gauge(name, "Share groups in this state.")
}

pub const STREAMS_GROUPS: Name = gauge(
    "kafka_server_group_coordinator_metrics_protocol_streams_group_count",
    "Streams groups (KIP-1071).",
);
pub const STREAMS_GROUPS_BY_STATE: [(Name, &str); 6] = [
    (streams("kafka_server_group_coordinator_metrics_state_empty_streams_group_count"), "Empty"),
    (streams("kafka_server_group_coordinator_metrics_state_notready_streams_group_count"), "NotReady"),
    (streams("kafka_server_group_coordinator_metrics_state_assigning_streams_group_count"), "Assigning"),
    (streams("kafka_server_group_coordinator_metrics_state_reconciling_streams_group_count"), "Reconciling"),
    (streams("kafka_server_group_coordinator_metrics_state_stable_streams_group_count"), "Stable"),
    (streams("kafka_server_group_coordinator_metrics_state_dead_streams_group_count"), "Dead"),
];

const fn streams(name: &'static str) -> Name {
    gauge(name, "Streams groups in this state.")
}

pub const REBALANCES_BY_TYPE: [(Name, &str); 3] = [
    (rebalances("kafka_server_group_coordinator_metrics_consumer_group_rebalance_count"), "consumer"),
    (rebalances("kafka_server_group_coordinator_metrics_share_group_rebalance_count"), "share"),
    (rebalances("kafka_server_group_coordinator_metrics_streams_group_rebalance_count"), "streams"),
];

const fn rebalances(name: &'static str) -> Name {
    gauge(name, "New epochs of the groups of this type since the broker started.")
}

pub const GROUP_MEMBERS: Name = gauge("kafka_consumergroup_members", "Members of a group.");
pub const GROUP_CURRENT_OFFSET: Name =
    gauge("kafka_consumergroup_current_offset", "The committed offset of a group.");
pub const GROUP_CURRENT_OFFSET_SUM: Name =
    gauge("kafka_consumergroup_current_offset_sum", "Sum of a group's committed offsets for a topic.");
pub const GROUP_LAG: Name =
    gauge("kafka_consumergroup_lag", "Records between the committed offset and the high watermark.");
pub const GROUP_LAG_SUM: Name = gauge("kafka_consumergroup_lag_sum", "Total lag of a group for a topic.");
pub const GROUP_LAG_SECONDS: Name = gauge(
    "weir_consumergroup_lag_seconds",
    "Time since the group's first unread record was appended; 0 if there is no lag.",
);
pub const GROUP_DRAIN_SECONDS: Name = gauge(
    "weir_consumergroup_drain_seconds",
    "Time until a group catches up on a topic at the current rate; +Inf if never.",
);
pub const GROUP_LOSS_SECONDS: Name = gauge(
    "weir_consumergroup_loss_seconds",
    "Time until retention deletes records of a topic that a group has not read.",
);
pub const GROUP_VERDICT: Name = gauge(
    "weir_consumergroup_verdict",
    "1 for the status of a group: fine, slow, blocked, stalled, stopped, out-of-range or losing-data.",
);
