//! Tests with client libraries, kcat and Kafka's tools.

mod kafka_tools;
mod libraries;
