//! The sinks, one module for each kind of destination, and their choice by class.

mod clickhouse;
mod http;
mod iceberg;
mod jdbc;
mod s3;
mod search;

use super::flow::Flow;
use super::translation::Translation;

/// These sinks write after each poll.
const PROMPT_INTERVAL: &str = "1s";
const NEEDS_GRANT: &str =
    "a delivery does not use the machine's role by itself; create it with --credentials";
const NEEDS_PEM: &str = "give the trusted certificates as ssl.ca.pem";

/// Whether `make deliveries` gives the same records to this sink and to its import.
pub(super) fn is_compared(class: &str) -> bool {
    class.starts_with("io.debezium.") || class.starts_with("org.apache.iceberg.")
}

/// Connect also accepts a class without its package and without `Connector`.
pub(super) fn of(class: &str) -> Option<fn(&mut Translation, &mut Flow)> {
    Some(match super::simple_name(class).trim_end_matches("Connector").to_lowercase().as_str() {
        "s3sink" => s3::translate,
        "icebergsink" => iceberg::translate,
        "jdbcsink" if class.starts_with("io.debezium.") => jdbc::translate_debezium,
        "jdbcsink" => jdbc::translate,
        "elasticsearchsink" => |work, flow| search::translate(work, flow, "elasticsearch+"),
        "opensearchsink" => |work, flow| search::translate(work, flow, "opensearch+"),
        "clickhousesink" => clickhouse::translate,
        "httpsink" if class.starts_with("io.aiven.") => http::translate_aiven,
        "httpsink" => http::translate,
        _ => return None,
    })
}
