//! Uploads and downloads parcels, and bypasses a store that is slow or fails.
//!
//! Cancelling a request to the store is safe: the sweep deletes an object that appears later.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bucket::StoreError;
use bytes::Bytes;
use futures_util::future::join_all;
use host::Instant;
use protocol::ErrorCode;
use protocol::messages::EnvelopeRequest;
use protocol::messages::envelope_request::ParcelSection;

use super::Carried;
use super::format::{self, KEY_BYTES, TAG_BYTES};
use super::holding::{BATCH_OVERHEAD_BYTES, Reservation};
use super::{Parcel, Parcels};

/// The store is bypassed after this number of consecutive failures.
const FAILURES_MAX: u32 = 3;
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE: &[u8] = b"probe";
/// A broker without traffic sends no probes, so it forgets the failures.
const FAILURE_AGE_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, thiserror::Error)]
enum TransferError {
    #[error("the broker has no bucket: set weir.replication.bucket.url")]
    NoBucket,
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the store took longer than weir.replication.bucket.timeout.ms")]
    TimedOut,
    #[error("the store returned a damaged object")]
    Damaged,
    #[error("no other replica downloaded the object within weir.replication.bucket.timeout.ms")]
    Unconfirmed,
}

/// The recent results of uploads, or of downloads.
#[derive(Default)]
pub(super) struct Health {
    failures: u32,
    failed_at: Instant,
    next_probe: Instant,
    has_warned: bool,
}

impl Health {
    pub(super) fn is_bypassed(&self) -> bool {
        self.failures >= FAILURES_MAX
    }

    /// Whether the caller must try the store now.
    pub(super) fn begin_probe(&mut self, now: Instant) -> bool {
        let is_due = now >= self.next_probe;
        if is_due {
            self.next_probe = now + PROBE_INTERVAL;
        }
        is_due
    }

    pub(super) fn expire(&mut self, now: Instant) {
        if now > self.failed_at + FAILURE_AGE_MAX {
            self.failures = 0;
        }
    }

    fn record(&mut self, operation: &'static str, error: Option<&TransferError>, now: Instant) {
        let Some(error) = error else {
            if std::mem::take(self).has_warned {
                logging::info!(operation, "replication uses the bucket again");
            }
            return;
        };
        self.failures = (self.failures + 1).min(FAILURES_MAX);
        self.failed_at = now;
        if self.is_bypassed() && !std::mem::replace(&mut self.has_warned, true) {
            logging::warn!(operation, %error, "replication bypasses the bucket and uses the network");
        }
    }
}

impl Parcels {
    /// Brings a parcel to as many receivers as its time-out allows, and then lets its batches be appended.
    pub(super) async fn deliver(self: Arc<Self>, parcel: Parcel) {
        let clock = self.logs.host.clock();
        let id = self.logs.host.entropy().u64() as i64;
        let (settings, is_bypassed) = {
            let state = self.state.lock();
            (state.settings, state.uploads.is_bypassed())
        };
        let pays = parcel.is_forced || parcel.saved_bytes >= settings.break_even_bytes;
        let mut confirmed = Vec::new();
        if pays
            && !is_bypassed
            && let Some(memory) =
                self.holding.budget.try_reserve(parcel.bytes + parcel.sections.len() * TAG_BYTES)
        {
            let slot = self.slot();
            let sent = self.send(&parcel, (slot, id), memory, clock.now() + settings.delivery_timeout).await;
            self.discard(self.object_key(slot, id));
            self.state.lock().uploads.record("upload", sent.as_ref().err(), clock.now());
            confirmed = sent.unwrap_or_default();
        }
        let mut state = self.state.lock();
        let mut indexes = 0..;
        for (receivers, batches) in &parcel.sections {
            let holders: Arc<[i32]> = receivers.iter().copied().filter(|id| confirmed.contains(id)).collect();
            let counter = match (pays, holders.len() == receivers.len()) {
                (false, _) => &self.metrics.direct_bytes,
                (true, true) => &self.metrics.bucket_bytes,
                (true, false) => &self.metrics.fallback_bytes,
            };
            for (contents, index) in batches.iter().zip(&mut indexes) {
                counter.inc_by(contents.bytes.len() as u64);
                state
                    .queues
                    .release(contents, Some(Carried { parcel: id, index, holders: Arc::clone(&holders) }));
            }
        }
        self.changed.notify_one();
    }

    /// Returns the brokers that hold their sections.
    async fn send(
        &self,
        parcel: &Parcel,
        (slot, id): (i64, i64),
        memory: Reservation,
        deadline: Instant,
    ) -> Result<Vec<i32>, TransferError> {
        let mut key = [0; KEY_BYTES];
        self.logs.host.entropy().fill(&mut key);
        let batches: Vec<Vec<&Bytes>> =
            parcel.sections.values().map(|section| section.iter().map(|it| &it.bytes).collect()).collect();
        let (object, places) = format::seal(&key, &batches);
        self.put(&self.object_key(slot, id), object, deadline).await?;
        drop(memory);
        let mut by_receiver: BTreeMap<i32, Vec<ParcelSection>> = BTreeMap::new();
        for (receivers, place) in parcel.sections.keys().zip(places) {
            receivers
                .iter()
                .for_each(|receiver| by_receiver.entry(*receiver).or_default().push(place.clone()));
        }
        let mut calls = Vec::new();
        for (receiver, sections) in by_receiver {
            let entry_id = self.logs.config.node_id;
            let parcel_key = Bytes::copy_from_slice(&key);
            let request = EnvelopeRequest {
                entry_id,
                parcel: id,
                parcel_slot: slot,
                parcel_key,
                sections,
                ..Default::default()
            };
            calls.push(async move {
                let call = self.to_receivers.call(receiver, &request);
                let response = self.logs.host.clock().timeout_at(deadline, call).await.ok()?.ok()?;
                (response.error_code == ErrorCode::None.code()).then_some(receiver)
            });
        }
        let confirmed: Vec<i32> = join_all(calls).await.into_iter().flatten().collect();
        if confirmed.is_empty() { Err(TransferError::Unconfirmed) } else { Ok(confirmed) }
    }

    /// Writes and reads a small object. If that works, the next parcel decides whether the store stays in use.
    pub(super) async fn probe(self: Arc<Self>, timeout: Duration) {
        let clock = self.logs.host.clock();
        let key = self.object_key(self.slot(), self.logs.host.entropy().u64() as i64);
        let deadline = clock.now() + timeout;
        let works = self.put(&key, Bytes::from_static(PROBE), deadline).await.is_ok()
            && self.get(&key, 0..PROBE.len() as u64, deadline).await.is_ok_and(|bytes| bytes == PROBE);
        self.discard(key);
        let mut state = self.state.lock();
        if works {
            state.uploads.failures = state.uploads.failures.min(FAILURES_MAX - 1);
        } else {
            state.uploads.failed_at = clock.now();
        }
    }

    /// Downloads the sections that an entry has announced. Returns whether this broker holds their batches.
    pub async fn receive(self: Arc<Self>, request: EnvelopeRequest) -> bool {
        let now = self.logs.host.clock().now();
        let deadline = {
            let mut state = self.state_at(&self.logs.metadata.current());
            let deadline = now + state.settings.delivery_timeout;
            if state.downloads.is_bypassed() {
                // The entry must not wait for a download that is likely to fail.
                if state.downloads.begin_probe(now) {
                    drop(self.logs.host.spawn("parcel probe", Arc::clone(&self).download(request, deadline)));
                }
                return false;
            }
            deadline
        };
        self.download(request, deadline).await.is_some()
    }

    async fn download(self: Arc<Self>, request: EnvelopeRequest, deadline: Instant) -> Option<()> {
        let span = format::span(&request.sections)?;
        let count: usize = request.sections.iter().map(|it| it.count.unsigned_abs() as usize).sum();
        let bytes =
            count.saturating_mul(BATCH_OVERHEAD_BYTES).saturating_add((span.end - span.start) as usize);
        let memory = self.holding.budget.try_reserve(bytes)?;
        let read = self.get(&self.object_key(request.parcel_slot, request.parcel), span, deadline).await;
        let opened = read.and_then(|bytes| {
            let opened = format::open(&request.parcel_key, &request.sections, bytes.into());
            self.metrics.get_errors.inc_by(u64::from(opened.is_none()));
            opened.ok_or(TransferError::Damaged)
        });
        self.state.lock().downloads.record("download", opened.as_ref().err(), self.logs.host.clock().now());
        let held = opened.ok().map(|batches| self.holding.hold(request.parcel, batches, memory));
        self.changed.notify_one();
        held
    }

    async fn put(&self, key: &str, object: Bytes, deadline: Instant) -> Result<(), TransferError> {
        let put = self.bucket.as_ref().ok_or(TransferError::NoBucket)?.put_now(key, object);
        self.metrics.puts.inc();
        let result = self.logs.host.clock().timeout_at(deadline, put).await;
        self.metrics.put_errors.inc_by(u64::from(!matches!(result, Ok(Ok(())))));
        Ok(result.map_err(|_| TransferError::TimedOut)??)
    }

    async fn get(&self, key: &str, range: Range<u64>, deadline: Instant) -> Result<Bytes, TransferError> {
        let get = self.bucket.as_ref().ok_or(TransferError::NoBucket)?.get_range(key, range);
        self.metrics.gets.inc();
        let result = self.logs.host.clock().timeout_at(deadline, get).await;
        self.metrics.get_errors.inc_by(u64::from(!matches!(result, Ok(Ok(_)))));
        Ok(result.map_err(|_| TransferError::TimedOut)??)
    }
}
