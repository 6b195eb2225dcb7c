//! The metrics of replication through the bucket.

use std::collections::VecDeque;

use host::Mutex;
use prometheus::{IntCounter, IntGauge, Registry};

use super::{MetricsText, names};

/// A further client replaces the one that has been idle for the longest time.
const DIRECT_CLIENTS_MAX: usize = 100;
const CLIENT_ID_CHARS_MAX: usize = 200;

#[derive(Debug)]
pub struct ParcelMetrics {
    pub bucket_bytes: IntCounter,
    pub direct_bytes: IntCounter,
    pub fallback_bytes: IntCounter,
    pub puts: IntCounter,
    pub gets: IntCounter,
    pub deletes: IntCounter,
    pub lists: IntCounter,
    pub put_errors: IntCounter,
    pub get_errors: IntCounter,
    pub delete_errors: IntCounter,
    pub missed_references: IntCounter,
    pub memory_bytes: IntGauge,
    pub store_bypassed: IntGauge,
    /// Client ids and their bytes, with the most recent one first.
    direct_clients: Mutex<VecDeque<(String, u64)>>,
}

impl ParcelMetrics {
    pub fn new(registry: &Registry) -> ParcelMetrics {
        let bytes = |path: &str| names::REPLICATION_BYTES.counter(registry, &[("path", path)]);
        let requests = |name: &str| names::PARCEL_REQUESTS.counter(registry, &[("operation", name)]);
        let errors = |name: &str| names::PARCEL_ERRORS.counter(registry, &[("operation", name)]);
        ParcelMetrics {
            bucket_bytes: bytes("bucket"),
            direct_bytes: bytes("direct"),
            fallback_bytes: bytes("fallback"),
            puts: requests("put"),
            gets: requests("get"),
            deletes: requests("delete"),
            lists: requests("list"),
            put_errors: errors("put"),
            get_errors: errors("get"),
            delete_errors: errors("delete"),
            missed_references: names::MISSED_REFERENCES.counter(registry, &[]),
            memory_bytes: names::PARCEL_MEMORY.gauge(registry, &[]),
            store_bypassed: names::STORE_BYPASSED.gauge(registry, &[]),
            direct_clients: Mutex::default(),
        }
    }

    /// Counts bytes that `auto` keeps on the network, because the bucket would slow their producer down.
    pub fn count_direct_client(&self, client_id: &str, bytes: u64) {
        let end = client_id.char_indices().nth(CLIENT_ID_CHARS_MAX).map_or(client_id.len(), |(at, _)| at);
        let client_id = &client_id[..end];
        let mut clients = self.direct_clients.lock();
        let at = clients.iter().position(|(known, _)| known == client_id);
        let (id, before) = at.and_then(|at| clients.remove(at)).unwrap_or_else(|| (client_id.to_owned(), 0));
        clients.push_front((id, before + bytes));
        clients.truncate(DIRECT_CLIENTS_MAX);
    }

    pub(super) fn write(&self, text: &mut MetricsText) {
        text.family(&names::DIRECT_CLIENT_BYTES);
        for (id, bytes) in self.direct_clients.lock().iter() {
            text.sample(&[("client_id", id.as_str())], *bytes as f64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_lived_clients_neither_add_series_without_limit_nor_displace_an_active_one() {
        let metrics = ParcelMetrics::new(&Registry::new());
        for number in 0..1000 {
            metrics.count_direct_client("active", 2);
            metrics.count_direct_client(&format!("{number}{}", "é".repeat(1000)), 5000);
        }
        let mut text = MetricsText::default();
        metrics.write(&mut text);
        let text = text.into_text();
        assert_eq!(text.matches("client_id=").count(), DIRECT_CLIENTS_MAX);
        assert!(text.contains("{client_id=\"active\"} 2000\n") && text.len() < 50_000);
    }
}
