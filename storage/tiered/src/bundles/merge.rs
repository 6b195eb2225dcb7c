//! Merges small bundles, and removes the pieces that are no longer needed.
//!
//! Eight bundles of one level become one of the next, so their number grows with the logarithm of the time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bucket::StoreError;

use super::catalog::{Catalog, Read, extract};
use super::chain::{Floor, Placed};
use super::format::{BUNDLE_BYTES, Bundle, Origin, Pieces};
use crate::error::RemoteError;
use crate::remote_store::RemoteStore;

const MERGED_BUNDLES_MIN: usize = 8;
/// One merge holds this much in memory.
const MERGED_BYTES_MAX: u64 = 64 << 20;
/// Segments soon replace pieces of this average size, so merging them does not pay.
const LARGE_PIECE_BYTES: u64 = 256 << 10;
/// An older bundle is rewritten for a single replaced record, because retention may have deleted that record.
const REPLACED_AGE_MS_MAX: u64 = 6 * 3_600_000;

/// By the directory of the log. A log without a floor keeps all its pieces.
pub type Floors = BTreeMap<String, Floor>;

/// A bundle with its pieces.
#[derive(Debug)]
pub struct Contents {
    pub bundle: Arc<Bundle>,
    pub is_damaged: bool,
    pieces: Vec<(Arc<str>, Placed)>,
}

fn floor_of(floors: &Floors, log: &str) -> Floor {
    floors.get(log).copied().unwrap_or_default()
}

impl Contents {
    /// The directory of each piece's log.
    pub fn logs(&self) -> impl Iterator<Item = &str> {
        self.pieces.iter().map(|(log, _)| &**log)
    }

    fn needed_bytes(&self, floors: &Floors) -> u64 {
        let needed = self.pieces.iter().filter(|(log, piece)| floor_of(floors, log).needs(&piece.entry));
        needed.map(|(_, piece)| piece.entry.size_bytes).sum()
    }

    fn must_be_rewritten(&self, floors: &Floors, now_ms: i64) -> bool {
        let is_old = now_ms.abs_diff(self.bundle.written_ms) >= REPLACED_AGE_MS_MAX;
        let must_leave = |(log, piece): &(Arc<str>, Placed)| {
            let floor = floor_of(floors, log);
            floor == Floor::REMOVED
                || is_old && (!floor.needs(&piece.entry) || piece.entry.offsets.start < floor.end)
        };
        self.is_damaged || self.pieces.iter().any(must_leave)
    }

    fn is_worth_merging(&self, needed_bytes: u64) -> bool {
        let is_small = needed_bytes < BUNDLE_BYTES as u64 / 4;
        is_small || self.bundle.level == 0 && needed_bytes < self.pieces.len() as u64 * LARGE_PIECE_BYTES
    }
}

/// The groups of bundles to rewrite together. The first one may have only bundles without a needed piece.
pub fn plan_rewrites(all: Vec<Contents>, floors: &Floors, now_ms: i64) -> Vec<Vec<Contents>> {
    let (mut groups, mut levels) = (vec![Vec::new()], BTreeMap::<u32, Vec<(Contents, u64)>>::new());
    for contents in all {
        match contents.needed_bytes(floors) {
            0 => groups[0].push(contents),
            bytes if contents.is_worth_merging(bytes) || contents.must_be_rewritten(floors, now_ms) => {
                levels.entry(contents.bundle.level).or_default().push((contents, bytes))
            }
            _ => {}
        }
    }
    for mut level in levels.into_values() {
        if level.len() < MERGED_BUNDLES_MIN {
            level.retain(|(contents, _)| contents.must_be_rewritten(floors, now_ms));
        }
        let (mut group, mut group_bytes) = (Vec::new(), 0);
        for (contents, bytes) in level {
            if group_bytes + bytes > MERGED_BYTES_MAX {
                groups.push(std::mem::take(&mut group));
                group_bytes = 0;
            }
            group_bytes += bytes;
            group.push(contents);
        }
        groups.push(group);
    }
    groups.retain(|group| !group.is_empty());
    groups
}

impl Catalog {
    /// The selected bundles by broker and time, and the floors that leaders have reported since the last call.
    pub fn take_inventory(&self, is_selected: impl Fn(&Bundle) -> bool) -> (Vec<Contents>, Floors) {
        let state = &mut *self.state.lock();
        let mut selected = BTreeMap::new();
        for (key, bundle) in state.bundles.iter().filter(|(_, bundle)| is_selected(bundle)) {
            let is_damaged = state.damaged.contains(key);
            selected.insert(
                key.as_str(),
                Contents { bundle: Arc::clone(bundle), is_damaged, pieces: Vec::new() },
            );
        }
        for (log, pieces) in &state.pieces {
            let log = Arc::<str>::from(log.as_str());
            for piece in pieces {
                if let Some(contents) =
                    piece.bundle.as_ref().and_then(|one| selected.get_mut(one.key.as_str()))
                {
                    contents.pieces.push((Arc::clone(&log), piece.clone()));
                }
            }
        }
        (selected.into_values().collect(), std::mem::take(&mut state.floors))
    }

    pub async fn delete(&self, keys: &[String]) -> Result<(), RemoteError> {
        self.bucket.delete(keys).await?;
        self.state.lock().remove(&BTreeSet::from_iter(keys.iter().cloned()));
        Ok(())
    }
}

impl RemoteStore {
    /// Writes the needed and intact pieces of a group to new bundles. Returns the keys that may be deleted now.
    ///
    /// Two brokers may do this at the same time, which only stores pieces twice.
    pub async fn rewrite_bundles(
        &self,
        group: &[Contents],
        floors: &Floors,
        origin: &Origin,
    ) -> Result<Vec<String>, RemoteError> {
        let mut pieces = Pieces::new();
        for contents in group {
            if contents.needed_bytes(floors) > 0 {
                self.read_needed(contents, floors, &mut pieces).await?;
            }
        }
        let level = group.first().map_or(0, |first| first.bundle.level);
        let is_merge = group.len() >= MERGED_BUNDLES_MIN || level == 0 && group.len() > 1;
        self.write_bundles(pieces, origin, level.saturating_add(u32::from(is_merge))).await?;
        Ok(group.iter().map(|contents| contents.bundle.key.clone()).collect())
    }

    async fn read_needed(
        &self,
        contents: &Contents,
        floors: &Floors,
        pieces: &mut Pieces,
    ) -> Result<(), RemoteError> {
        let bundle = &contents.bundle;
        let object = self.bucket.get_range(&bundle.key, 0..bundle.size_bytes).await?;
        for (log, placed) in &contents.pieces {
            let (floor, entry) = (floor_of(floors, log), &placed.entry);
            if !floor.needs(entry) {
                continue;
            }
            let read = match extract(bundle, entry, &object) {
                Some(piece) => Read::Intact(piece),
                None => self.bundles.read_piece(log, placed).await?,
            };
            match read {
                Read::Intact(mut piece) => {
                    piece.narrow(floor.end..i64::MAX);
                    pieces.entry((log.to_string(), entry.stamp)).or_default().push(piece);
                }
                Read::Damaged => {
                    tracing::warn!(key = bundle.key, log = &**log, "dropping damaged records of a bundle")
                }
                Read::Deleted => return Err(StoreError::NotFound(bundle.key.clone()).into()),
            }
        }
        Ok(())
    }
}
