//! Metrics for Strimzi's dashboards. A pair has the names of its JMX exporter rules and of its metrics reporter.

use super::{Name, counter, gauge, raft};

const fn counters(exporter: &'static str, reporter: &'static str, help: &'static str) -> [Name; 2] {
    [counter(exporter, help), counter(reporter, help)]
}

/// The name of the metrics reporter lacks the suffix of a counter.
const fn channel(exporter: &'static str, reporter: &'static str, help: &'static str) -> [Name; 2] {
    [counter(exporter, help), gauge(reporter, help)]
}

pub const RAFT_APPEND_RATE: [Name; 2] = raft(
    "kafka_server_raft_metrics_append_records_rate",
    "kafka_server_raftmetrics_append_records_rate",
    "Records per second that the active controller appends.",
);
pub const RAFT_FETCH_RATE: [Name; 2] = raft(
    "kafka_server_raft_metrics_fetch_records_rate",
    "kafka_server_raftmetrics_fetch_records_rate",
    "Records per second that this controller receives from the active one.",
);
pub const RAFT_COMMIT_LATENCY: [Name; 2] = raft(
    "kafka_server_raft_metrics_commit_latency_avg",
    "kafka_server_raftmetrics_commit_latency_avg",
    "Average milliseconds from a proposal of this controller to its commit.",
);
pub const RAFT_STATE_INFO: Name =
    gauge("kafka_server_raft_metrics_current_state_info", "1 for the state of this voter.");
pub const RAFT_REQUESTS: [Name; 2] = channel(
    "kafka_server_raftchannelmetrics_request_total",
    "kafka_server_raft_channel_metrics_request",
    "Raft requests sent to other controllers.",
);
pub const RAFT_OUTGOING_BYTES: [Name; 2] = channel(
    "kafka_server_raftchannelmetrics_outgoing_byte_total",
    "kafka_server_raft_channel_metrics_outgoing_byte",
    "Bytes of Raft requests sent to other controllers.",
);
pub const RAFT_RESPONSES: [Name; 2] = channel(
    "kafka_server_raftchannelmetrics_response_total",
    "kafka_server_raft_channel_metrics_response",
    "Raft responses received from other controllers.",
);
pub const RAFT_INCOMING_BYTES: [Name; 2] = channel(
    "kafka_server_raftchannelmetrics_incoming_byte_total",
    "kafka_server_raft_channel_metrics_incoming_byte",
    "Bytes of Raft responses received from other controllers.",
);
pub const UNCLEAN_ELECTIONS: [Name; 2] = counters(
    "kafka_controller_controllerstats_uncleanleaderelections_total",
    "kafka_controller_controllerstats_uncleanleaderelectionspersec_total",
    "Unclean leader elections that this controller has decided.",
);

pub(crate) const REPORTER_MESSAGES_IN: Name =
    counter("kafka_server_brokertopicmetrics_messagesinpersec_total", "Records appended.");
pub(crate) const REPORTER_BYTES_IN: Name =
    counter("kafka_server_brokertopicmetrics_bytesinpersec_total", "Bytes appended.");
pub(crate) const REPORTER_BYTES_OUT: Name =
    counter("kafka_server_brokertopicmetrics_bytesoutpersec_total", "Bytes sent to consumers.");
pub(crate) const REPORTER_PRODUCE_REQUESTS: Name =
    counter("kafka_server_brokertopicmetrics_totalproducerequestspersec_total", "Produce requests.");
pub(crate) const REPORTER_FAILED_PRODUCE_REQUESTS: Name =
    counter("kafka_server_brokertopicmetrics_failedproducerequestspersec_total", "Failed produce requests.");
pub(crate) const REPORTER_FETCH_REQUESTS: Name =
    counter("kafka_server_brokertopicmetrics_totalfetchrequestspersec_total", "Fetch requests.");
pub(crate) const REPORTER_FAILED_FETCH_REQUESTS: Name =
    counter("kafka_server_brokertopicmetrics_failedfetchrequestspersec_total", "Failed fetch requests.");
