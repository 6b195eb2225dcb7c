//! Brokers check the schema ids and payloads of produced records.
