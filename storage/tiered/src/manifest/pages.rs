//! Stores the older entries of a long manifest in pages, so that the cost of a write does not grow with the log.
//!
//!     entries    [ expired | segments of the log                             ]
//!     objects  [ page of 256          ][ page of 128 ][ page of 64 ][ head   ]
//!              '- the entries before the first one are skipped
//!
//! The head has the key of the manifest and names its pages, which never change. A new page absorbs the pages before
//! it that are not larger, so there are few. A short manifest has no pages and the format of earlier releases.

use std::ops::Range;

use bucket::{Bucket, Version};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};

use super::{Manifest, RemoteSegment};
use crate::document::Document;
use crate::error::RemoteError;
use crate::layout::PartitionKeys;

/// A head with this many entries moves them to a page.
const PAGE_ENTRIES_MIN: usize = 64;
/// About 4 MB.
const PAGE_ENTRIES_MAX: usize = 16_384;
const DOWNLOADS_MAX: usize = 8;
/// The leader may delete a page between the reads of the head and of that page.
const ATTEMPTS_MAX: usize = 3;

/// The pages of a manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Paging {
    /// The name of each page, and the number of its entries.
    pages: Vec<(String, usize)>,
    /// The number of entries of the first page that were dropped.
    skipped: usize,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Page {
    pub(crate) name: String,
    segments: Vec<RemoteSegment>,
}

#[derive(Serialize, Deserialize)]
struct Head {
    paging: Paging,
    /// How many of the first entries are expired, in groups with the same time.
    expired: Vec<(usize, i64)>,
    /// Its segments are the entries after the pages.
    rest: Manifest,
}

impl Document for Page {
    const KIND: &'static str = "page";
    const VERSION: u32 = 2;
}

impl Document for Head {
    const KIND: &'static str = "paged-manifest";
    const VERSION: u32 = 2;
}

impl Paging {
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.pages.iter().map(|(name, _)| name.as_str())
    }

    /// Each page with the number of its skipped entries, and the positions of the others in the manifest.
    fn places(&self) -> impl Iterator<Item = (&str, usize, Range<usize>)> {
        let mut skipped = self.skipped;
        let mut end = 0usize;
        self.pages.iter().map(move |(name, count)| {
            let skipped = std::mem::take(&mut skipped);
            let start = end;
            end = end.saturating_add(count.saturating_sub(skipped));
            (name.as_str(), skipped, start..end)
        })
    }

    fn entries(&self) -> usize {
        self.places().last().map_or(0, |(.., range)| range.end)
    }
}

impl Manifest {
    fn entries(&self) -> impl Iterator<Item = &RemoteSegment> {
        self.expired.iter().map(|(segment, _)| segment).chain(&self.segments)
    }

    /// The pages of `self` that are still right for `next`.
    fn pages_for(&self, next: &Manifest) -> Paging {
        let first = next.entries().next();
        let Some(shift) = self.entries().position(|entry| Some(entry) == first) else {
            return Paging::default();
        };
        let same = self.entries().skip(shift).zip(next.entries()).take_while(|(a, b)| a == b).count();
        let mut paging = Paging::default();
        for (name, skipped, range) in self.pages.places() {
            if range.end > shift && range.end <= shift + same {
                if paging.pages.is_empty() {
                    paging.skipped = skipped + shift - range.start;
                }
                paging.pages.push((name.to_owned(), skipped + range.len()));
            }
        }
        paging
    }

    /// Divides the entries into pages, and returns those that `before` lacks. They must be written before the head.
    pub(crate) fn paginate(&mut self, before: &Manifest, mut new_name: impl FnMut() -> String) -> Vec<Page> {
        let mut paging = before.pages_for(self);
        let mut start = paging.entries();
        let total = self.expired.len() + self.segments.len();
        let mut written = Vec::new();
        if total - start >= PAGE_ENTRIES_MIN {
            while let Some((.., last)) = paging.places().last()
                && last.len() <= total - start
                && total - last.start <= PAGE_ENTRIES_MAX
            {
                start = last.start;
                paging.pages.pop();
            }
            paging.skipped = if paging.pages.is_empty() { 0 } else { paging.skipped };
            let moved: Vec<RemoteSegment> = self.entries().skip(start).cloned().collect();
            for segments in moved.chunks(PAGE_ENTRIES_MAX) {
                let name = new_name();
                paging.pages.push((name.clone(), segments.len()));
                written.push(Page { name, segments: segments.to_vec() });
            }
        }
        self.pages = paging;
        written
    }

    /// The content of the object with the key of the manifest.
    pub(crate) fn encode_head(&self) -> Bytes {
        if self.pages.pages.is_empty() {
            return self.encode();
        }
        let rest = Manifest {
            revision: self.revision,
            leader_epoch: self.leader_epoch,
            log_start: self.log_start,
            epochs: self.epochs.clone(),
            segments: self.entries().skip(self.pages.entries()).cloned().collect(),
            abandoned: self.abandoned.clone(),
            start_raised_ms: self.start_raised_ms,
            earlier_starts: self.earlier_starts.clone(),
            uncopied_deleted_ms: self.uncopied_deleted_ms,
            validity: self.validity,
            bundle_fence: self.bundle_fence,
            ..Manifest::default()
        };
        let expired = self.expired.chunk_by(|a, b| a.1 == b.1).map(|group| (group.len(), group[0].1));
        Head { paging: self.pages.clone(), expired: expired.collect(), rest }.encode()
    }

    /// The entries of a page after the first `skipped`, if this manifest has them.
    fn page(&self, wanted: &str, skipped: usize) -> Option<Vec<RemoteSegment>> {
        let (_, lacking, range) = self.pages.places().find(|(name, ..)| *name == wanted)?;
        let entries = self.entries().take(range.end).skip(range.start + skipped.checked_sub(lacking)?);
        Some(entries.cloned().collect())
    }
}

fn is_head(bytes: &[u8]) -> bool {
    bytes.starts_with(format!("weir {} ", Head::KIND).as_bytes())
}

/// Whether the bytes are a valid manifest, head or page for this key.
pub(crate) fn is_intact(key: &str, bytes: &[u8]) -> bool {
    match key.strip_suffix(".page") {
        Some(rest) => Page::decode(key, bytes).is_ok_and(|page| rest.ends_with(&page.name)),
        None => Manifest::decode(key, bytes).is_ok() || Head::decode(key, bytes).is_ok(),
    }
}

/// Reads a manifest with its pages. Those that `known` has are not downloaded.
pub(crate) async fn read(
    bucket: &Bucket,
    key: &str,
    known: Option<&Manifest>,
) -> Result<Option<(Manifest, Version)>, RemoteError> {
    let mut attempts = 1;
    loop {
        let Some(object) = bucket.get(key).await? else { return Ok(None) };
        if !is_head(&object.bytes) {
            return Ok(Some((Manifest::decode(key, &object.bytes)?, object.version)));
        }
        match join(bucket, key, Head::decode(key, &object.bytes)?, known).await {
            Err(RemoteError::Damaged { .. }) if attempts < ATTEMPTS_MAX => attempts += 1,
            joined => return Ok(Some((joined?, object.version))),
        }
    }
}

async fn join(
    bucket: &Bucket,
    key: &str,
    head: Head,
    known: Option<&Manifest>,
) -> Result<Manifest, RemoteError> {
    let keys = PartitionKeys { dir: key.rsplit_once('/').map_or("", |(dir, _)| dir).to_owned() };
    let places = head.paging.places();
    let reads: Vec<_> =
        places.map(|(name, skipped, _)| entries(bucket, &keys, name, skipped, known)).collect();
    let pages: Vec<Vec<RemoteSegment>> = stream::iter(reads).buffered(DOWNLOADS_MAX).try_collect().await?;
    let Head { paging, expired, mut rest } = head;
    if pages.iter().map(Vec::len).sum::<usize>() != paging.entries() {
        return Err(RemoteError::damaged(key, "its pages have other sizes"));
    }
    let mut entries = pages.into_iter().flatten().chain(std::mem::take(&mut rest.segments));
    for (count, since_ms) in expired {
        rest.expired.extend(entries.by_ref().take(count).map(|segment| (segment, since_ms)));
    }
    let manifest = Manifest { segments: entries.collect(), pages: paging, ..rest };
    manifest.check().map_err(|why| RemoteError::damaged(key, why))?;
    Ok(manifest)
}

async fn entries(
    bucket: &Bucket,
    keys: &PartitionKeys,
    name: &str,
    skipped: usize,
    known: Option<&Manifest>,
) -> Result<Vec<RemoteSegment>, RemoteError> {
    if let Some(entries) = known.and_then(|known| known.page(name, skipped)) {
        return Ok(entries);
    }
    let key = keys.page(name);
    match Page::read(bucket, &key).await? {
        Some((page, _)) if page.name == name => Ok(page.segments.into_iter().skip(skipped).collect()),
        Some(_) => Err(RemoteError::damaged(&key, "it is another page")),
        None => Err(RemoteError::damaged(&key, "it was deleted")),
    }
}
