//! Reuses the memory of large downloads. The kernel takes longer to provide new pages than to fill them from a socket.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
use tokio::runtime::Handle;

/// Downloads of these sizes use the pool. Only the written part of a buffer is resident.
pub(crate) const POOLED_BYTES: std::ops::RangeInclusive<u64> = 1 << 20..=12 << 20;
/// A buffer is freed if it is not used again within this time.
const IDLE_TIME_MAX: Duration = Duration::from_secs(1);

/// The free buffers, by the end of their last use. They are never more than were in use at once.
#[derive(Default)]
pub(crate) struct DownloadBuffers(Mutex<BTreeMap<Instant, Vec<u8>>>);

/// Returns to its pool when it is dropped.
struct Buffer {
    bytes: Vec<u8>,
    pool: Arc<DownloadBuffers>,
    runtime: Handle,
}

impl DownloadBuffers {
    pub(crate) async fn collect<E>(
        self: &Arc<Self>,
        mut body: impl Stream<Item = Result<Bytes, E>> + Unpin,
    ) -> Result<Bytes, E> {
        let newest = self.free().pop_last();
        let bytes =
            newest.map_or_else(|| Vec::with_capacity(*POOLED_BYTES.end() as usize), |(_, bytes)| bytes);
        let mut buffer = Buffer { bytes, pool: Arc::clone(self), runtime: Handle::current() };
        while let Some(chunk) = body.try_next().await? {
            buffer.bytes.extend_from_slice(&chunk);
        }
        Ok(Bytes::from_owner(buffer))
    }

    fn free(&self) -> MutexGuard<'_, BTreeMap<Instant, Vec<u8>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let (pool, now) = (Arc::clone(&self.pool), Instant::now());
        self.bytes.clear();
        pool.free().insert(now, std::mem::take(&mut self.bytes));
        self.runtime.spawn(async move {
            tokio::time::sleep(IDLE_TIME_MAX).await;
            pool.free().remove(&now);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_buffer_is_reused_after_its_last_reader_and_freed_when_it_is_idle() {
        let buffers = Arc::new(DownloadBuffers::default());
        let download =
            |text: &'static str| buffers.collect(futures_util::stream::iter([Ok::<_, ()>(text.into())]));
        let free = || buffers.free().len();
        let part = download("first").await.unwrap().slice(1..);
        assert_eq!(download("second").await.unwrap(), "second");
        assert_eq!(free(), 1);
        let third = download("3").await.unwrap();
        assert_eq!((&part[..], &third[..], free()), (&b"irst"[..], &b"3"[..], 0));
        drop((part, third));
        let freed = async {
            while free() > 0 {
                tokio::time::sleep(IDLE_TIME_MAX / 10).await;
            }
        };
        tokio::time::timeout(60 * IDLE_TIME_MAX, freed).await.unwrap();
    }
}
