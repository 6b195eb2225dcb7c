//! Names of the metrics of traffic between zones, and of replication through the bucket.

use super::{Name, counter, gauge};

pub(crate) const ZONE_RECORD_BYTES: Name = counter(
    "weir_zone_record_bytes_total",
    "Bytes of record batches between this broker and other zones, by topic and cause.",
);
pub(crate) const ZONE_UNKNOWN_BYTES: Name = counter(
    "weir_zone_unknown_record_bytes_total",
    "Bytes of record batches from and to clients whose zone is unknown.",
);
pub(crate) const ZONE_CONNECTION_BYTES: Name = counter(
    "weir_zone_connection_bytes_total",
    "Bytes of responses and their requests on connections of producers, consumers and replicas in other zones.",
);
pub(crate) const REPLICATION_BYTES: Name = counter(
    "weir_replication_bytes_total",
    "Bytes produced to topics with weir.replication.via=bucket or auto, by their path to the other replicas.",
);
pub(crate) const DIRECT_CLIENT_BYTES: Name = counter(
    "weir_replication_direct_client_bytes_total",
    "Bytes that stay on the network because the bucket would slow their producer down.",
);
pub(crate) const PARCEL_REQUESTS: Name = counter(
    "weir_replication_bucket_requests_total",
    "Requests to the store for replication through the bucket.",
);
pub(crate) const PARCEL_ERRORS: Name =
    counter("weir_replication_bucket_errors_total", "Failed requests for replication through the bucket.");
pub(crate) const MISSED_REFERENCES: Name = counter(
    "weir_replication_bucket_missed_references_total",
    "Times that this follower no longer had a downloaded batch, and fetched it from the leader.",
);
pub(crate) const PARCEL_MEMORY: Name =
    gauge("weir_replication_bucket_memory_bytes", "The used part of weir.replication.bucket.memory.bytes.");
pub(crate) const STORE_BYPASSED: Name = gauge(
    "weir_replication_bucket_bypassed",
    "1 while this broker replicates over the network because the store is slow or unavailable.",
);
