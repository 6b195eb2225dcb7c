//! The tables of a cluster's bundles in memory, and the reads of their pieces.
//!
//! A piece that turns out to be damaged leaves the catalog. Its leader then finds a gap, and copies the records again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bucket::{Bucket, StoreError};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use host::Mutex;
use tokio::sync::OnceCell;

use super::chain::{Floor, Link, Placed, Tail, links};
use super::format::{Bundle, Entry, Table};
use super::piece::Piece;
use crate::aborts::Abort;
use crate::document::Document;
use crate::error::{READS_OF_DAMAGE, RemoteError};
use crate::layout::Layout;
use crate::manifest::Manifest;
use crate::segment_index::BLOCK_BYTES;

const READS_MAX: usize = 8;
/// Brokers replace bundles while others read them.
const ATTEMPTS_MAX: usize = 20;
/// A restore keeps whole bundles up to this size together, instead of sending a request for each piece.
const RESTORE_CACHE_BYTES: u64 = 256 << 20;

pub struct Catalog {
    pub(super) bucket: Bucket,
    pub(super) dir: String,
    pub(super) state: Mutex<State>,
    /// The number and the outcome of the last listing that has ended.
    listing: tokio::sync::Mutex<(u64, Result<(), RemoteError>)>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) bundles: BTreeMap<String, Arc<Bundle>>,
    /// The keys of the bundles with a damaged piece, or without a readable table.
    pub(super) damaged: BTreeSet<String>,
    /// By the directory of the log.
    pub(super) pieces: BTreeMap<String, Vec<Placed>>,
    /// What leaders on this broker have reported since the last clean-up.
    pub(super) floors: BTreeMap<String, Floor>,
    listings_begun: u64,
    is_loaded: bool,
    has_lost_bundles: bool,
    cached: BTreeMap<String, Arc<OnceCell<Option<Bytes>>>>,
    cache_room_bytes: u64,
}

/// The outcome of a read.
pub(super) enum Read<T> {
    Intact(T),
    Damaged,
    Deleted,
}

impl State {
    /// A truncated object keeps its first pieces.
    pub(super) fn add(&mut self, bundle: Bundle, table: Option<Table>) {
        if self.bundles.contains_key(&bundle.key) {
            return;
        }
        let (bundle, mut end) = (Arc::new(bundle), 0);
        for (log, entries) in table.unwrap_or_default().logs {
            for entry in entries {
                let own_end = bundle.place(&entry).end;
                end = own_end.max(end);
                if own_end <= bundle.size_bytes {
                    let placed = Placed { bundle: Some(Arc::clone(&bundle)), entry };
                    self.pieces.entry(log.clone()).or_default().push(placed);
                }
            }
        }
        if end == 0 || end.saturating_add(bundle.table_bytes) != bundle.size_bytes {
            self.damaged.insert(bundle.key.clone());
        }
        self.bundles.insert(bundle.key.clone(), bundle);
    }

    pub(super) fn remove(&mut self, keys: &BTreeSet<String>) {
        if !keys.is_empty() {
            self.has_lost_bundles = true;
            self.bundles.retain(|key, _| !keys.contains(key));
            self.damaged.retain(|key| !keys.contains(key));
            self.retain(|piece| piece.bundle.as_ref().is_none_or(|bundle| !keys.contains(&bundle.key)));
        }
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(&Placed) -> bool) {
        self.pieces.retain(|_, pieces| {
            pieces.retain(&keeps);
            !pieces.is_empty()
        });
    }
}

pub(super) fn decode(entry: &Entry, bytes: &[u8]) -> Option<Piece> {
    let piece = (crc_fast::crc32_iscsi(bytes) == entry.crc).then(|| Piece::decode(bytes))?;
    piece.filter(|piece| piece.offsets == entry.offsets)
}

/// The piece in the bytes of a whole bundle.
pub(super) fn extract(bundle: &Bundle, entry: &Entry, object: &[u8]) -> Option<Piece> {
    let Range { start, end } = bundle.place(entry);
    decode(entry, object.get(start as usize..end as usize)?)
}

impl Catalog {
    /// It is empty until `refresh` or `load` is called.
    pub fn new(bucket: &Bucket, layout: &Layout) -> Catalog {
        let (dir, listing) = (format!("{}/bundles", layout.root()), tokio::sync::Mutex::new((0, Ok(()))));
        Catalog { bucket: bucket.clone(), dir, state: Mutex::default(), listing }
    }

    pub fn for_restore(bucket: &Bucket, layout: &Layout) -> Arc<Catalog> {
        let catalog = Catalog::new(bucket, layout);
        catalog.state.lock().cache_room_bytes = RESTORE_CACHE_BYTES;
        Arc::new(catalog)
    }

    /// The number of listings that have begun. See `refresh_after`.
    pub fn listings(&self) -> u64 {
        self.state.lock().listings_begun
    }

    pub fn is_loaded(&self) -> bool {
        self.state.lock().is_loaded
    }

    pub fn bundle_count(&self) -> usize {
        self.state.lock().bundles.len()
    }

    /// Whether a bundle has disappeared. Its records may be in segments that an earlier manifest lacks.
    pub(crate) fn has_lost_bundles(&self) -> bool {
        self.state.lock().has_lost_bundles
    }

    /// The directories of the logs with pieces below `dir`.
    pub(crate) fn logs_below(&self, dir: &str) -> Vec<String> {
        let (prefix, state) = (format!("{dir}/"), self.state.lock());
        let later = state.pieces.range(prefix.clone()..).map(|(log, _)| log);
        later.take_while(|log| log.starts_with(&prefix)).cloned().collect()
    }

    pub fn tail(&self, log: &str, manifest: &Manifest) -> Tail {
        Tail::of(self.state.lock().pieces.get(log).map_or(&[][..], Vec::as_slice), Floor::of(manifest))
    }

    pub(crate) fn report_floor(&self, log: &str, manifest: &Manifest) {
        let mut state = self.state.lock();
        if state.pieces.contains_key(log) {
            state.floors.insert(log.to_owned(), Floor::of(manifest));
        }
    }

    /// Lists the bundles, unless that was done before.
    pub async fn load(&self) -> Result<(), RemoteError> {
        if self.is_loaded() { Ok(()) } else { self.refresh_after(0).await }
    }

    pub async fn refresh(&self) -> Result<(), RemoteError> {
        self.refresh_after(self.listings()).await
    }

    /// Waits for a listing that began after `listings` returned this number. Many new leaders share one.
    ///
    /// Cancellation is safe: the next caller lists again.
    pub async fn refresh_after(&self, number: u64) -> Result<(), RemoteError> {
        let begun_before = self.listings();
        let mut last = self.listing.lock().await;
        if last.0 <= if last.1.is_ok() { number } else { begun_before } {
            self.state.lock().listings_begun += 1;
            *last = (self.listings(), self.list().await);
        }
        last.1.clone()
    }

    /// One listing may miss both a bundle and the one that replaces it, so there are at least two.
    async fn list(&self) -> Result<(), RemoteError> {
        let mut missed = BTreeSet::new();
        for attempt in 0..ATTEMPTS_MAX {
            let mut absent = self.state.lock().bundles.clone();
            let mut new: Vec<Bundle> =
                self.bucket.list(&self.dir).await?.iter().filter_map(Bundle::parse).collect();
            let mut resized = BTreeSet::new();
            new.retain(|bundle| match absent.remove(&bundle.key) {
                Some(known) => known.size_bytes != bundle.size_bytes && resized.insert(bundle.key.clone()),
                None => true,
            });
            let reads: Vec<_> = new.iter().map(|bundle| self.read_table(bundle)).collect();
            let tables: Vec<Read<Table>> = stream::iter(reads).buffered(READS_MAX).try_collect().await?;
            let absent: BTreeSet<String> = absent.into_keys().collect();
            let mut is_settled = attempt > 0 && absent.is_subset(&missed);
            let mut state = self.state.lock();
            state.remove(&resized);
            for (bundle, table) in new.into_iter().zip(tables) {
                match table {
                    Read::Intact(table) => state.add(bundle, Some(table)),
                    Read::Damaged => state.add(bundle, None),
                    Read::Deleted => is_settled = false,
                }
            }
            if is_settled {
                state.remove(&absent);
                state.is_loaded = true;
                return Ok(());
            }
            missed = absent;
        }
        Err(self.unsettled())
    }

    fn unsettled(&self) -> RemoteError {
        StoreError::Failed(format!(
            "the objects in {} keep changing while they are read; try again",
            self.dir
        ))
        .into()
    }

    async fn read_table(&self, bundle: &Bundle) -> Result<Read<Table>, RemoteError> {
        let Some(last) = bundle.size_bytes.checked_sub(bundle.table_bytes).filter(|_| bundle.table_bytes > 0)
        else {
            return Ok(Read::Damaged);
        };
        let mut newer = Vec::new();
        for start in [0, last] {
            let decode = |bytes: &[u8]| match Table::decode(&bundle.key, bytes) {
                Err(RemoteError::Damaged { .. }) => None,
                result => Some(result),
            };
            match self.read_range(&bundle.key, start..start + bundle.table_bytes, decode).await? {
                Read::Intact(Ok(table)) => return Ok(Read::Intact(table)),
                Read::Intact(Err(error)) => newer.push(error),
                Read::Deleted => return Ok(Read::Deleted),
                Read::Damaged => {}
            }
        }
        // One changed bit can make one of the two look like the table of a later release.
        newer.into_iter().nth(1).map_or(Ok(Read::Damaged), Err)
    }

    /// Only complete responses prove damage.
    async fn read_range<T>(
        &self,
        key: &str,
        range: Range<u64>,
        decode: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<Read<T>, RemoteError> {
        let mut complete = 0;
        for _ in 0..READS_OF_DAMAGE {
            let bytes = match self.bucket.get_range(key, range.clone()).await {
                Err(StoreError::NotFound(_)) => return Ok(Read::Deleted),
                result => result?,
            };
            if let Some(found) = decode(&bytes) {
                return Ok(Read::Intact(found));
            }
            complete += usize::from(bytes.len() as u64 == range.end - range.start);
        }
        if complete < 2 {
            return Err(StoreError::Failed(format!("the response for {key} is incomplete")).into());
        }
        Ok(Read::Damaged)
    }

    async fn cached(&self, bundle: &Bundle) -> Option<Bytes> {
        let cell = {
            let mut state = self.state.lock();
            if !state.cached.contains_key(&bundle.key) {
                state.cache_room_bytes = state.cache_room_bytes.checked_sub(bundle.size_bytes)?;
            }
            Arc::clone(state.cached.entry(bundle.key.clone()).or_default())
        };
        let download = || async { self.bucket.get_range(&bundle.key, 0..bundle.size_bytes).await.ok() };
        cell.get_or_init(download).await.clone()
    }

    pub(super) async fn read_piece(&self, log: &str, placed: &Placed) -> Result<Read<Piece>, RemoteError> {
        let (Some(bundle), entry) = (&placed.bundle, &placed.entry) else { return Ok(Read::Deleted) };
        if let Some(piece) = self.cached(bundle).await.and_then(|object| extract(bundle, entry, &object)) {
            return Ok(Read::Intact(piece));
        }
        let read =
            self.read_range(&bundle.key, bundle.place(entry), |bytes: &[u8]| decode(entry, bytes)).await?;
        if matches!(read, Read::Damaged) {
            let mut state = self.state.lock();
            state.damaged.insert(bundle.key.clone());
            if let Some(pieces) = state.pieces.get_mut(log) {
                pieces.retain(|other| other != placed);
            }
        }
        Ok(read)
    }

    fn saved_links(&self, log: &str, floor: Floor) -> Vec<Link> {
        let state = self.state.lock();
        links(state.pieces.get(log).into_iter().flatten().filter(|piece| piece.bundle.is_some()), floor)
    }

    /// The keys of the bundles that continue a manifest, with the offsets in each.
    pub(crate) fn keys(&self, log: &str, manifest: &Manifest) -> Vec<(String, Range<i64>)> {
        let links = self.saved_links(log, Floor::of(manifest)).into_iter();
        links.filter_map(|(piece, offsets)| Some((piece.bundle?.key.clone(), offsets))).collect()
    }

    /// Reads the records between a floor and `end`.
    pub(crate) fn reader<'a>(&'a self, log: &'a str, floor: Floor, end: i64) -> Reader<'a> {
        Reader { catalog: self, log, floor, end, aborted: Vec::new() }
    }
}

impl std::fmt::Debug for Catalog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Catalog({})", self.dir)
    }
}

/// Joins the pieces of one log to blocks.
pub(crate) struct Reader<'a> {
    catalog: &'a Catalog,
    log: &'a str,
    floor: Floor,
    end: i64,
    /// Those of the previous block. A transaction may span a block without a batch in it.
    aborted: Vec<Abort>,
}

impl Reader<'_> {
    /// The next block. It begins after the previous one's end if pieces are lost.
    pub(crate) async fn next_block(&mut self) -> Result<Option<Piece>, RemoteError> {
        let (catalog, log, mut listings) = (self.catalog, self.log, 0);
        // Each damaged piece is read only once, so the loop ends.
        while listings < ATTEMPTS_MAX {
            let links = self.next_links();
            let reads: Vec<_> = links.iter().map(|(placed, _)| catalog.read_piece(log, placed)).collect();
            let reads: Vec<Read<Piece>> = stream::iter(reads).buffered(READS_MAX).try_collect().await?;
            if reads.iter().any(|read| matches!(read, Read::Deleted)) {
                listings += 1;
                catalog.refresh().await?;
            } else if reads.iter().all(|read| matches!(read, Read::Intact(_))) {
                return Ok(self.join(reads, links));
            }
        }
        Err(catalog.unsettled())
    }

    fn next_links(&self) -> Vec<Link> {
        let (mut taken, mut size_bytes) = (Vec::<Link>::new(), 0);
        for (placed, offsets) in self.catalog.saved_links(self.log, self.floor) {
            size_bytes += placed.entry.size_bytes;
            let fits =
                taken.last().is_none_or(|(_, last)| last.end == offsets.start && size_bytes <= BLOCK_BYTES);
            if !fits || offsets.start >= self.end {
                break;
            }
            taken.push((placed, offsets.start..offsets.end.min(self.end)));
        }
        taken
    }

    fn join(&mut self, reads: Vec<Read<Piece>>, links: Vec<Link>) -> Option<Piece> {
        let mut pieces = reads.into_iter().zip(links).filter_map(|(read, (_, offsets))| {
            let Read::Intact(mut piece) = read else { return None };
            piece.narrow(offsets);
            Some(piece)
        });
        let mut block = pieces.next()?;
        pieces.for_each(|piece| block.join(piece));
        block.add_aborted(&self.aborted);
        (self.floor.end, self.aborted) = (block.offsets.end, block.aborted.clone());
        Some(block)
    }
}
