//! A bounded cache whose values load in the background. Readers of one key share one download.
//!
//! A download continues after its reader has left, so a store that is slower than a client's wait still delivers.
//!
//! **Invariant:** a value is not evicted before it was used up or `UNUSED_TIME_MAX` has passed. Otherwise many readers
//! would evict each other's values and never progress. Further downloads wait for room instead.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use host::{Host, Instant, Mutex, WarningLimiter};
use tokio::sync::watch;

use crate::error::RemoteError;

const UNUSED_TIME_MAX: Duration = Duration::from_secs(10);
/// An unused value is dropped after this time, even if there is room.
const IDLE_TIME_MAX: Duration = Duration::from_secs(300);
const RETRY_WAIT: Duration = Duration::from_millis(500);
const ROOM_CHECK_INTERVAL: Duration = Duration::from_millis(50);
const ROOM_WAIT_MAX: Duration = Duration::from_secs(30);
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// Limits the open files: each value counts as at least this share of the cache.
const VALUES_MAX: u64 = 4096;
const WAITING_DOWNLOADS_MAX: usize = 20_000;

/// The key of an object, and the number of a part of it.
pub(crate) type Key = (String, usize);

/// The result of a look-up that does not wait.
#[derive(Clone, Debug)]
pub enum Lookup<T> {
    Ready(T),
    /// Repeat the look-up when this download has finished.
    Pending(Download),
}

/// A running download.
#[derive(Clone, Debug)]
pub struct Download(watch::Receiver<()>);

impl Download {
    /// Waits until it has succeeded or failed. Cancellation is safe.
    pub async fn finished(&mut self) {
        // Nothing is ever sent. The channel closes when the download ends.
        let _ = self.0.changed().await;
    }

    pub fn is_finished(&self) -> bool {
        self.0.has_changed().is_err()
    }
}

/// Repeats a look-up until its downloads have finished.
pub async fn wait_for<T, E, F: Future<Output = Result<Lookup<T>, E>>>(
    look_up: impl Fn() -> F,
) -> Result<T, E> {
    loop {
        match look_up().await? {
            Lookup::Ready(value) => return Ok(value),
            Lookup::Pending(mut download) => download.finished().await,
        }
    }
}

enum Slot<V> {
    Loading(Download),
    Ready(Arc<V>),
    /// The next look-up takes the error, and the one after it tries again.
    Failed(Option<RemoteError>),
}

struct Entry<V> {
    slot: Slot<V>,
    /// 0 while the download waits for room.
    bytes: u64,
    used_at: Instant,
    is_used_up: bool,
}

struct State<V> {
    entries: BTreeMap<Key, Entry<V>>,
    bytes: u64,
    bytes_max: u64,
    used_up_bytes_max: u64,
    downloads: usize,
}

pub(crate) struct Cache<V> {
    host: Host,
    state: Mutex<State<V>>,
    warnings: WarningLimiter,
}

impl<V: Send + Sync + 'static> Cache<V> {
    /// Values that are used up take at most `used_up_bytes_max`, even if there is room.
    pub(crate) fn new(host: &Host, bytes_max: u64, used_up_bytes_max: u64) -> Arc<Cache<V>> {
        let state = State { entries: BTreeMap::new(), bytes: 0, bytes_max, used_up_bytes_max, downloads: 0 };
        let warnings = WarningLimiter::new(host.clock(), 1, WARNING_INTERVAL);
        Arc::new(Cache { host: host.clone(), state: Mutex::new(state), warnings })
    }

    /// Returns the value, or starts `load` unless it is running. `load` also returns the true size of the value.
    pub(crate) fn get<F: Future<Output = Result<(V, u64), RemoteError>> + Send + 'static>(
        self: &Arc<Self>,
        key: Key,
        expected_bytes: u64,
        load: impl FnOnce() -> F,
    ) -> Result<Lookup<Arc<V>>, RemoteError> {
        let mut state = self.state.lock();
        let now = self.host.clock().now();
        let mut not_before = now;
        if let Some(entry) = state.entries.get_mut(&key) {
            match &mut entry.slot {
                Slot::Ready(value) => {
                    (entry.used_at, entry.is_used_up) = (now, false);
                    return Ok(Lookup::Ready(Arc::clone(value)));
                }
                Slot::Loading(download) => return Ok(Lookup::Pending(download.clone())),
                Slot::Failed(error) => {
                    error.take().filter(|_| now - entry.used_at < UNUSED_TIME_MAX).map_or(Ok(()), Err)?;
                    not_before = entry.used_at + RETRY_WAIT;
                }
            }
        }
        if state.downloads >= WAITING_DOWNLOADS_MAX {
            return Err(RemoteError::CacheFull);
        }
        Ok(Lookup::Pending(self.start(state, key, (expected_bytes, not_before), load())))
    }

    /// Starts to load a value that will probably be needed. Such values fill at most half of the cache.
    pub(crate) fn read_ahead<F: Future<Output = Result<(V, u64), RemoteError>> + Send + 'static>(
        self: &Arc<Self>,
        key: Key,
        expected_bytes: u64,
        load: impl FnOnce() -> F,
    ) {
        let mut state = self.state.lock();
        let now = self.host.clock().now();
        let is_wanted = !state.entries.contains_key(&key) && state.room_ahead(expected_bytes, now) > 0;
        if is_wanted && state.make_room(expected_bytes, now) {
            self.start(state, key, (expected_bytes, now), load());
        }
    }

    /// How many more values of this size `read_ahead` accepts.
    pub(crate) fn room_ahead(&self, bytes: u64) -> usize {
        self.state.lock().room_ahead(bytes, self.host.clock().now())
    }

    fn start(
        self: &Arc<Self>,
        mut state: MutexGuard<'_, State<V>>,
        key: Key,
        (expected_bytes, not_before): (u64, Instant),
        load: impl Future<Output = Result<(V, u64), RemoteError>> + Send + 'static,
    ) -> Download {
        let (running, download) = watch::channel(());
        let slot = Slot::Loading(Download(download.clone()));
        let used_at = self.host.clock().now();
        state.entries.insert(key.clone(), Entry { slot, bytes: 0, used_at, is_used_up: false });
        state.downloads += 1;
        drop(state);
        let cache = Arc::clone(self);
        self.host.spawn("remote download", async move {
            if not_before > used_at {
                cache.host.clock().sleep_until(not_before).await;
            }
            let loaded = if cache.reserve(&key, expected_bytes).await {
                load.await
            } else {
                Err(RemoteError::CacheFull)
            };
            cache.finish(&key, loaded);
            drop(running);
        });
        Download(download)
    }

    async fn reserve(&self, key: &Key, bytes: u64) -> bool {
        let clock = self.host.clock();
        let deadline = clock.now() + ROOM_WAIT_MAX;
        while clock.now() < deadline {
            {
                let mut state = self.state.lock();
                if state.make_room(bytes, clock.now()) {
                    let bytes = state.charged(bytes);
                    state.set_bytes(key, bytes);
                    return true;
                }
            }
            clock.sleep(ROOM_CHECK_INTERVAL).await;
        }
        false
    }

    fn finish(&self, key: &Key, loaded: Result<(V, u64), RemoteError>) {
        let mut state = self.state.lock();
        let now = self.host.clock().now();
        let (slot, bytes) = match loaded {
            Ok((value, bytes)) => (Slot::Ready(Arc::new(value)), state.charged(bytes)),
            Err(error) => {
                if self.warnings.admit().is_some() {
                    tracing::warn!(object = key.0, %error, "cannot read from tiered storage");
                }
                (Slot::Failed(Some(error)), 0)
            }
        };
        state.downloads -= 1;
        state.set_bytes(key, bytes);
        let entry = state.entries.get_mut(key).expect("a loading entry is never removed");
        (entry.slot, entry.used_at) = (slot, now);
    }

    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.state.lock().entries.contains_key(key)
    }

    /// Lets other values replace this one.
    pub(crate) fn use_up(&self, key: &Key) {
        let mut state = self.state.lock();
        let ready = state.entries.get_mut(key).filter(|entry| matches!(entry.slot, Slot::Ready(_)));
        let Some(entry) = ready else { return };
        entry.is_used_up = true;
        while state.bytes > state.used_up_bytes_max {
            let used_up = || state.entries.iter().filter(|(_, entry)| entry.is_used_up);
            let is_excess = used_up().map(|(_, entry)| entry.bytes).sum::<u64>() > state.used_up_bytes_max;
            let oldest = used_up().min_by_key(|(_, entry)| entry.used_at).filter(|_| is_excess);
            let Some(key) = oldest.map(|(key, _)| key.clone()) else { return };
            state.remove(&key);
        }
    }

    /// Drops a loaded value, so that the next look-up loads it again.
    pub(crate) fn forget(&self, key: &Key) {
        let mut state = self.state.lock();
        if matches!(state.entries.get(key), Some(Entry { slot: Slot::Ready(_), .. })) {
            state.remove(key);
        }
    }

    /// Drops idle values, and those that exceed the limit.
    pub(crate) fn shrink_to(&self, bytes_max: u64) {
        let mut state = self.state.lock();
        let now = self.host.clock().now();
        state.bytes_max = bytes_max;
        let is_idle = |entry: &Entry<V>| match entry.slot {
            Slot::Loading(_) => false,
            Slot::Ready(_) => now - entry.used_at >= IDLE_TIME_MAX,
            Slot::Failed(_) => now - entry.used_at >= UNUSED_TIME_MAX,
        };
        let idle = state.entries.iter().filter(|(_, entry)| is_idle(entry));
        for key in idle.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            state.remove(&key);
        }
        state.make_room(0, now);
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.state.lock().bytes
    }

    pub(crate) fn downloads(&self) -> usize {
        self.state.lock().downloads
    }
}

impl<V> Entry<V> {
    fn may_be_evicted(&self, now: Instant) -> bool {
        !matches!(self.slot, Slot::Loading(_)) && (self.is_used_up || now - self.used_at >= UNUSED_TIME_MAX)
    }
}

impl<V> State<V> {
    fn charged(&self, bytes: u64) -> u64 {
        bytes.max(self.bytes_max / VALUES_MAX)
    }

    fn room_ahead(&self, bytes: u64, now: Instant) -> usize {
        let needed = self.entries.values().filter(|entry| !entry.may_be_evicted(now));
        let needed_bytes: u64 = needed.map(|entry| entry.bytes.max(bytes)).sum();
        ((self.bytes_max / 2).saturating_sub(needed_bytes) / bytes.max(1)) as usize
    }

    /// Evicts the least recently used values until `bytes` fit. An empty cache accepts any value.
    fn make_room(&mut self, bytes: u64, now: Instant) -> bool {
        while self.bytes > 0 && self.bytes + self.charged(bytes) > self.bytes_max {
            let candidates =
                self.entries.iter().filter(|(_, entry)| entry.bytes > 0 && entry.may_be_evicted(now));
            let Some((key, _)) = candidates.min_by_key(|(_, entry)| entry.used_at) else { return false };
            self.remove(&key.clone());
        }
        true
    }

    fn set_bytes(&mut self, key: &Key, bytes: u64) {
        if let Some(entry) = self.entries.get_mut(key) {
            self.bytes = self.bytes + bytes - std::mem::replace(&mut entry.bytes, bytes);
        }
    }

    fn remove(&mut self, key: &Key) {
        self.bytes -= self.entries.remove(key).map_or(0, |entry| entry.bytes);
    }
}

#[cfg(test)]
mod tests;
