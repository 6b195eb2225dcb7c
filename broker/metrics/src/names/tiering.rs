//! Names of the metrics of tiered storage.

use super::{Name, counter, gauge};

// --- topics: the total without a label, and each topic by `topic`

pub(crate) const REMOTE_COPY_BYTES: Name =
    counter("kafka_server_brokertopicmetrics_remotecopybytes_total", "Bytes copied to the object store.");
pub(crate) const REMOTE_COPY_REQUESTS: Name =
    counter("kafka_server_brokertopicmetrics_remotecopyrequests_total", "Attempts to copy a segment.");
pub(crate) const REMOTE_COPY_ERRORS: Name =
    counter("kafka_server_brokertopicmetrics_remotecopyerrors_total", "Failed attempts to copy a segment.");
pub(crate) const REMOTE_FETCH_BYTES: Name =
    counter("kafka_server_brokertopicmetrics_remotefetchbytes_total", "Bytes read from tiered storage.");
pub(crate) const REMOTE_FETCH_REQUESTS: Name =
    counter("kafka_server_brokertopicmetrics_remotefetchrequests_total", "Downloads of a block.");
pub(crate) const REMOTE_FETCH_ERRORS: Name =
    counter("kafka_server_brokertopicmetrics_remotefetcherrors_total", "Failed downloads of a block.");
pub(crate) const REMOTE_DELETE_REQUESTS: Name = counter(
    "kafka_server_brokertopicmetrics_remotedeleterequests_total",
    "Attempts to delete a segment from the object store.",
);
pub(crate) const REMOTE_DELETE_ERRORS: Name = counter(
    "kafka_server_brokertopicmetrics_remotedeleteerrors_total",
    "Failed attempts to delete a segment from the object store.",
);
pub(crate) const REMOTE_REBUILD_REQUESTS: Name = counter(
    "kafka_server_brokertopicmetrics_buildremotelogauxstaterequests_total",
    "Attempts of a replica to restart its log from the object store.",
);
pub(crate) const REMOTE_REBUILD_ERRORS: Name = counter(
    "kafka_server_brokertopicmetrics_buildremotelogauxstateerrors_total",
    "Failed attempts of a replica to restart its log from the object store.",
);
pub const REMOTE_COPY_LAG_BYTES: Name = gauge(
    "kafka_server_brokertopicmetrics_remotecopylagbytes",
    "Bytes of closed segments that are not in the object store.",
);
pub const REMOTE_COPY_LAG_SEGMENTS: Name = gauge(
    "kafka_server_brokertopicmetrics_remotecopylagsegments",
    "Closed segments that are not in the object store.",
);
pub const REMOTE_DELETE_LAG_BYTES: Name = gauge(
    "kafka_server_brokertopicmetrics_remotedeletelagbytes",
    "Bytes of expired segments that are still in the object store.",
);
pub const REMOTE_DELETE_LAG_SEGMENTS: Name = gauge(
    "kafka_server_brokertopicmetrics_remotedeletelagsegments",
    "Expired segments that are still in the object store.",
);
pub const REMOTE_SIZE: Name =
    gauge("kafka_server_brokertopicmetrics_remotelogsizebytes", "Bytes of segments in the object store.");
pub const REMOTE_SEGMENTS: Name =
    gauge("kafka_server_brokertopicmetrics_remotelogmetadatacount", "Segments in the object store.");
pub const REMOTE_FAILING: Name =
    gauge("weir_remote_failing_partitions", "Replicas that fail to copy or delete segments.");
pub const REMOTE_SET_ASIDE: Name =
    gauge("weir_remote_set_aside_bytes", "Bytes in the object store whose records the leader's log lacks.");
pub const REMOTE_UNCOPIED_AGE: Name =
    gauge("weir_remote_uncopied_age_seconds", "Age of the oldest record that is only on disks.");
pub const REMOTE_UNCOPIED_AGE_LIMIT: Name = gauge(
    "weir_remote_uncopied_age_limit_seconds",
    "The value of weir.remote.copy.max.delay.ms, if it is set.",
);

// --- the store

pub const REMOTE_REQUESTS: Name =
    counter("weir_remote_requests_total", "Requests to the object store, by operation.");
pub const REMOTE_REQUEST_FAILURES: Name =
    counter("weir_remote_request_failures_total", "Failed requests to the object store, by operation.");
pub const REMOTE_BACKUP_AGE: Name = gauge(
    "weir_remote_backup_age_seconds",
    "Time since this broker's part of the backup was last current, by part.",
);
pub const REMOTE_CACHE_BYTES: Name =
    gauge("weir_remote_cache_bytes", "Bytes of downloaded records in the disk cache.");
pub const REMOTE_PENDING_DOWNLOADS: Name =
    gauge("weir_remote_pending_downloads", "Downloads that are running or waiting.");
