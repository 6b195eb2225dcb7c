//! Request metrics per API: count, size, duration and error codes.
//!
//! An API's slot is allocated on its first request. As in Kafka, a fetch counts both as Fetch and as FetchConsumer or
//! FetchFollower, but its error codes count once.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use host::Mutex;
use protocol::{ApiKey, ErrorCode, ErrorTally};
use wire::CompletedRequest;

use super::exposition::{Pages, ReaderGone};
use super::histogram::{Histogram, QUANTILES, Window};
use super::names::{self, Summary};

/// Kafka's largest API key is below 100.
const KEYS: usize = 128;
const FETCH_CONSUMER: usize = KEYS;
const FETCH_FOLLOWER: usize = KEYS + 1;
const VERSIONS: usize = 32;

/// Request metrics by API.
#[derive(Debug)]
pub(crate) struct Requests {
    window: Arc<Window>,
    slots: [OnceLock<Box<ApiMetrics>>; KEYS + 2],
}

#[derive(Debug)]
struct ApiMetrics {
    name: &'static str,
    by_version: [AtomicU64; VERSIONS],
    no_error: AtomicU64,
    errors: Mutex<BTreeMap<i16, u64>>,
    bytes: Histogram,
    /// In microseconds, like the following fields.
    total: Histogram,
    local: Histogram,
    remote: Histogram,
    queued: Histogram,
    sending: Histogram,
}

type Selector = fn(&ApiMetrics) -> Option<&Histogram>;

/// Converts microseconds to milliseconds.
const MS: f64 = 1e-3;

const SUMMARIES: [(&Summary, f64, Selector); 7] = [
    (&names::REQUEST_BYTES, 1.0, |api| Some(&api.bytes)),
    (&names::REQUEST_TOTAL, MS, |api| Some(&api.total)),
    // Requests are handled immediately; there is no queue.
    (&names::REQUEST_QUEUE, MS, |_| None),
    (&names::REQUEST_LOCAL, MS, |api| Some(&api.local)),
    (&names::REQUEST_REMOTE, MS, |api| Some(&api.remote)),
    (&names::RESPONSE_QUEUE, MS, |api| Some(&api.queued)),
    (&names::RESPONSE_SEND, MS, |api| Some(&api.sending)),
];

impl ApiMetrics {
    fn new(name: &'static str) -> ApiMetrics {
        ApiMetrics {
            name,
            by_version: Default::default(),
            no_error: AtomicU64::new(0),
            errors: Mutex::default(),
            bytes: Histogram::default(),
            total: Histogram::default(),
            local: Histogram::default(),
            remote: Histogram::default(),
            queued: Histogram::default(),
            sending: Histogram::default(),
        }
    }

    fn histograms(&self) -> [&Histogram; 6] {
        [&self.bytes, &self.total, &self.local, &self.remote, &self.queued, &self.sending]
    }

    fn count(&self) -> u64 {
        self.by_version.iter().map(|count| count.load(Ordering::Relaxed)).sum()
    }

    fn record(&self, window: usize, request: &CompletedRequest<'_>) {
        let us = |duration: std::time::Duration| duration.as_micros() as u64;
        let local = us(request.local);
        let remote = us(request.remote);
        let queued = us(request.queued);
        let sending = us(request.sending);
        let version = usize::try_from(request.version).unwrap_or(0).min(VERSIONS - 1);
        self.by_version[version].fetch_add(1, Ordering::Relaxed);
        self.bytes.record(window, request.request_bytes);
        self.total.record(window, local + remote + queued + sending);
        self.local.record(window, local);
        self.remote.record(window, remote);
        self.queued.record(window, queued);
        self.sending.record(window, sending);
    }

    fn record_errors(&self, tally: &ErrorTally) {
        if tally.none > 0 {
            self.no_error.fetch_add(u64::from(tally.none), Ordering::Relaxed);
        }
        if !tally.others.is_empty() {
            let mut errors = self.errors.lock();
            for (code, count) in &tally.others {
                *errors.entry(*code).or_default() += u64::from(*count);
            }
        }
    }
}

impl Requests {
    pub(crate) fn new(window: Arc<Window>) -> Requests {
        Requests { window, slots: std::array::from_fn(|_| OnceLock::new()) }
    }

    pub(crate) fn record(&self, request: &CompletedRequest<'_>) {
        let window = self.window.open();
        let code = usize::try_from(request.key.code()).unwrap_or(KEYS - 1).min(KEYS - 1);
        let slot = self.slot(code, request.key.name());
        slot.record(window, request);
        slot.record_errors(request.errors);
        if request.key == ApiKey::Fetch {
            let (slot, name) = match request.peer.is_follower() {
                true => (FETCH_FOLLOWER, "FetchFollower"),
                false => (FETCH_CONSUMER, "FetchConsumer"),
            };
            self.slot(slot, name).record(window, request);
        }
    }

    fn slot(&self, slot: usize, name: &'static str) -> &ApiMetrics {
        self.slots[slot].get_or_init(|| Box::new(ApiMetrics::new(name)))
    }

    /// The median and the 99th percentile of the total time of recent requests. None if there were none.
    pub(crate) fn latency_ms(&self, key: ApiKey) -> Option<(f64, f64)> {
        let total = &self.slots.get(usize::try_from(key.code()).ok()?)?.get()?.total;
        let recorded = total.recorded();
        let [median, .., high, _] = total.quantiles(recorded);
        (recorded > 0).then_some((median * MS, high * MS))
    }

    /// Empties a window of all histograms.
    pub(crate) fn clear(&self, window: usize) {
        self.used_apis()
            .for_each(|api| api.histograms().iter().for_each(|histogram| histogram.clear(window)));
    }

    /// The APIs that have received requests.
    fn used_apis(&self) -> impl Iterator<Item = &ApiMetrics> {
        self.slots.iter().filter_map(|slot| slot.get().map(Box::as_ref))
    }

    pub(crate) async fn write(&self, pages: &mut Pages) -> Result<(), ReaderGone> {
        pages.family(&names::REQUESTS);
        for api in self.used_apis() {
            for (version, count) in api.by_version.iter().enumerate() {
                let count = count.load(Ordering::Relaxed);
                if count > 0 {
                    pages.sample(&[("request", api.name), ("version", &version.to_string())], count as f64);
                }
            }
        }
        pages.family(&names::REQUEST_ERRORS);
        for api in self.used_apis() {
            let none = api.no_error.load(Ordering::Relaxed);
            if none > 0 {
                pages.sample(&[("error", "NONE"), ("request", api.name)], none as f64);
            }
            let errors = api.errors.lock().clone();
            for (code, count) in errors {
                let error = ErrorCode::from_code(code).name();
                pages.sample(&[("error", error), ("request", api.name)], count as f64);
            }
        }
        pages.turn().await?;
        for (summary, unit, of) in SUMMARIES {
            self.write_summary(pages, summary, unit, of);
            pages.turn().await?;
        }
        Ok(())
    }

    fn write_summary(&self, pages: &mut Pages, summary: &Summary, unit: f64, of: Selector) {
        pages.family(&summary.quantiles);
        for api in self.used_apis() {
            // No request is empty, so the size histogram has the request count.
            let reported =
                of(api).map_or([0.0; QUANTILES.len()], |values| values.quantiles(api.bytes.recorded()));
            for ((quantile, _), value) in QUANTILES.iter().zip(reported) {
                pages.sample(&[("quantile", quantile), ("request", api.name)], value * unit);
            }
        }
        pages.family(&summary.count);
        for api in self.used_apis() {
            pages.sample(&[("request", api.name)], api.count() as f64);
        }
    }
}
