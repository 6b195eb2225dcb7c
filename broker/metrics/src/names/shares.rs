//! Names of the metrics of share groups at partition leaders.

use super::{Name, Summary, counter, gauge, summary};

pub(crate) const TOPIC_SHARE_FETCHES: Name =
    counter("kafka_server_brokertopicmetrics_totalsharefetchrequests_total", "Partitions in share fetches.");
pub(crate) const TOPIC_FAILED_SHARE_FETCHES: Name = counter(
    "kafka_server_brokertopicmetrics_failedsharefetchrequests_total",
    "Partitions in share fetches that failed.",
);
pub(crate) const TOPIC_SHARE_ACKNOWLEDGEMENTS: Name = counter(
    "kafka_server_brokertopicmetrics_totalshareacknowledgementrequests_total",
    "Partitions in requests with acknowledgements.",
);
pub(crate) const TOPIC_FAILED_SHARE_ACKNOWLEDGEMENTS: Name = counter(
    "kafka_server_brokertopicmetrics_failedshareacknowledgementrequests_total",
    "Partitions whose acknowledgements failed.",
);
pub(crate) const SHARE_ACKNOWLEDGED: Name =
    counter("kafka_server_sharegroupmetrics_recordacknowledgements_total", "Acknowledged records, by type.");
pub(crate) const DEAD_LETTER_RECORDS: Name = counter(
    "kafka_server_sharegroupmetrics_deadletterqueuerecordcount_count",
    "Records written to the dead-letter topic.",
);
pub(crate) const DEAD_LETTER_WRITES: Name = counter(
    "kafka_server_sharegroupmetrics_deadletterqueuetotalproducerequests_total",
    "Attempts to write to the dead-letter topic.",
);
pub(crate) const DEAD_LETTER_FAILED_WRITES: Name = counter(
    "kafka_server_sharegroupmetrics_deadletterqueuefailedproducerequests_total",
    "Failed attempts to write to the dead-letter topic.",
);
pub const DEAD_LETTERS_PENDING: Name =
    gauge("weir_share_dead_letters_pending", "Records that wait to be written to the dead-letter topic.");
pub(crate) const SHARE_LOST_RECORDS: Name = counter(
    "weir_share_lost_records_total",
    "Records that were deleted before the group had processed them.",
);
pub const SHARE_LOCK_TIMEOUTS: Name = counter(
    "kafka_server_sharepartitionmetrics_acquisitionlocktimeout_total",
    "Records whose lock timed out.",
);
pub const SHARE_IN_FLIGHT_RECORDS: Name = gauge(
    "kafka_server_sharepartitionmetrics_inflightmessagecount",
    "Offsets from the start offset to the end of the last delivered batch.",
);
pub const SHARE_IN_FLIGHT_RANGES: Name = gauge(
    "kafka_server_sharepartitionmetrics_inflightbatchcount",
    "Ranges of records that were delivered and are not finished.",
);
pub const SHARE_SESSIONS: Name =
    gauge("kafka_server_sharesessioncache_sharesessionscount", "Open share sessions.");
pub const SHARE_SESSION_PARTITIONS: Name =
    gauge("kafka_server_sharesessioncache_sharepartitionscount", "Partitions in share sessions.");
pub(crate) const SHARE_SESSION_EVICTIONS: Name = counter(
    "kafka_server_sharesessioncache_sharesessionevictions_total",
    "Share sessions that ended because their connection closed.",
);
pub(crate) const SHARE_PARTITION_LOAD_TIME: Summary = summary(
    "kafka_server_sharegroupmetrics_partitionloadtimems",
    "kafka_server_sharegroupmetrics_partitionloadtimems_count",
    "Time to load a share-partition, in ms.",
);
