//! What all partitions of a broker share: the bucket, the caches, and the limits of transfers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bucket::Bucket;
use host::{Host, Instant, Mutex};
use storage::BatchFile;
use tokio::sync::Semaphore;

use crate::bundles::{Catalog, Queue};
use crate::cache::Cache;
use crate::layout::Layout;
use crate::segment_index::SegmentIndex;

/// The memory for segment indexes. An index without aborted transactions has 10 KB per GB of records.
const INDEX_BYTES_MAX: u64 = 64 << 20;

/// Blocks that were read to their end stay only for readers that follow closely. Dropping the others early halves the
/// CPU time of a long read, because the kernel reuses their pages and never writes them to the disk.
const USED_BLOCK_BYTES_MAX: u64 = 64 << 20;

/// The memory for the checks of segments in the bucket.
const CHECK_BYTES_MAX: usize = 64 << 20;

/// The logs that are read for a bundle at the same time. They do not wait behind the uploads of large segments.
const PIECE_READS_MAX: usize = 8;

/// The limits that can change while a broker runs.
#[derive(Clone, Copy, Debug)]
pub struct TransferLimits {
    /// `weir.remote.cache.bytes`
    pub cache_bytes: u64,
    /// `remote.log.manager.copy.max.bytes.per.second`
    pub copy_bytes_per_second: u64,
    /// `remote.log.manager.fetch.max.bytes.per.second`
    pub fetch_bytes_per_second: u64,
}

pub struct RemoteStore {
    pub last_backups: crate::backup::LastBackups,
    pub bucket: Bucket,
    pub layout: Layout,
    pub bundles: Catalog,
    pub(crate) queue: Queue,
    pub(crate) piece_reads: Semaphore,
    pub(crate) host: Host,
    pub(crate) blocks: Arc<Cache<BatchFile>>,
    pub(crate) indexes: Arc<Cache<SegmentIndex>>,
    /// Only shares the downloads of manifests. Each `RemoteLog` keeps its own.
    pub(crate) manifests: Arc<Cache<()>>,
    pub(crate) uploads: Transfers,
    pub(crate) downloads: Transfers,
    pub(crate) check_bytes: Semaphore,
    /// The id in the mark of the store, when it was last read.
    pub(crate) seen_mark: Mutex<Option<String>>,
}

/// Limits the number and the rate of transfers in one direction.
pub(crate) struct Transfers {
    pub(crate) slots: Semaphore,
    bytes_per_second: AtomicU64,
    /// When the bytes that were granted so far are paid for.
    free_at: Mutex<Instant>,
}

impl RemoteStore {
    /// `uploads` and `downloads` are the numbers of transfers that may run at once.
    pub fn new(
        host: &Host,
        bucket: Bucket,
        cluster_id: &str,
        (uploads, downloads): (usize, usize),
    ) -> RemoteStore {
        let transfers = |count: usize| Transfers {
            slots: Semaphore::new(count.clamp(1, Semaphore::MAX_PERMITS)),
            bytes_per_second: AtomicU64::new(u64::MAX),
            free_at: Mutex::new(host.clock().now()),
        };
        let layout = Layout::new(cluster_id);
        RemoteStore {
            bundles: Catalog::new(&bucket, &layout),
            queue: Queue::default(),
            piece_reads: Semaphore::new(PIECE_READS_MAX),
            bucket,
            last_backups: Default::default(),
            layout,
            host: host.clone(),
            blocks: Cache::new(host, 0, USED_BLOCK_BYTES_MAX),
            indexes: Cache::new(host, INDEX_BYTES_MAX, u64::MAX),
            manifests: Cache::new(host, 0, u64::MAX),
            uploads: transfers(uploads),
            downloads: transfers(downloads),
            check_bytes: Semaphore::new(CHECK_BYTES_MAX),
            seen_mark: Mutex::default(),
        }
    }

    /// Applies the limits and drops idle cache entries. Call it regularly.
    pub fn maintain(&self, limits: TransferLimits) {
        self.blocks.shrink_to(limits.cache_bytes);
        self.indexes.shrink_to(INDEX_BYTES_MAX);
        self.manifests.shrink_to(0);
        for (transfers, rate) in
            [(&self.uploads, limits.copy_bytes_per_second), (&self.downloads, limits.fetch_bytes_per_second)]
        {
            if transfers.bytes_per_second.swap(rate, Ordering::Relaxed) != rate {
                *transfers.free_at.lock() = self.host.clock().now();
            }
        }
    }

    /// The disk space that downloaded records may occupy now.
    pub fn cached_bytes(&self) -> u64 {
        self.blocks.bytes()
    }

    pub fn pending_downloads(&self) -> usize {
        self.blocks.downloads() + self.indexes.downloads() + self.manifests.downloads()
    }
}

impl Transfers {
    /// Waits until the rate limit allows another transfer, and counts its bytes.
    pub(crate) async fn pace(&self, host: &Host, bytes: u64) {
        loop {
            let now = host.clock().now();
            let wait = {
                let mut free_at = self.free_at.lock();
                if *free_at <= now {
                    let rate = self.bytes_per_second.load(Ordering::Relaxed).max(1);
                    *free_at = now + Duration::from_micros(bytes.saturating_mul(1_000_000) / rate);
                    return;
                }
                *free_at - now
            };
            // The limit may be raised in the meantime.
            host.clock().sleep(wait.min(Duration::from_secs(1))).await;
        }
    }
}

impl std::fmt::Debug for RemoteStore {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.bucket.fmt(f)
    }
}
