//! Selects the pieces that continue a manifest.
//!
//! A leader begins its pieces where it has confirmed the earlier ones. From there on, those of former leaders do not
//! count, so a late upload changes nothing. A leader that disagrees with the pieces turns them into segments, and puts
//! a fence into the manifest.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::format::{Bundle, Entry};
use crate::manifest::{Manifest, RemoteSegment};

/// Orders the writers of a log's pieces: the leader epoch, and a number that each fence raises.
pub type Stamp = (i32, u64);

/// What a manifest says about the pieces of its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Floor {
    /// Earlier records are in segments, or deleted.
    pub(crate) end: i64,
    fence: Option<Stamp>,
    /// The leader epoch of the last record in a segment.
    epoch: Option<i32>,
}

/// A piece and its place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Placed {
    /// None while it waits for its upload.
    pub(super) bundle: Option<Arc<Bundle>>,
    pub(super) entry: Entry,
}

/// A piece, and the offsets for which it counts.
pub(super) type Link = (Placed, Range<i64>);

/// The pieces that follow a manifest.
#[derive(Clone, Debug, Default)]
pub struct Tail {
    /// The bucket has all records up to here.
    pub saved_end: i64,
    /// The same after the next upload.
    pub queued_end: i64,
    pub size_bytes: u64,
    /// The last record of the last piece, as a manifest that a log can be compared with. It may follow a gap.
    pub last: Option<Manifest>,
    /// The highest stamp of any piece, also of those that do not count.
    pub newest: Option<Stamp>,
}

impl Floor {
    /// For a log that has left the bucket.
    pub const REMOVED: Floor = Floor { end: i64::MAX, fence: None, epoch: None };

    pub fn of(manifest: &Manifest) -> Floor {
        let epoch = manifest.epochs.last().map(|(epoch, _)| *epoch);
        Floor { end: manifest.end(), fence: manifest.bundle_fence, epoch }
    }

    pub(super) fn needs(&self, entry: &Entry) -> bool {
        entry.offsets.end > self.end && Some(entry.stamp) >= self.fence
    }
}

/// The links are sorted and do not overlap. They have a gap where a piece is lost.
pub(super) fn links<'a>(pieces: impl Iterator<Item = &'a Placed>, floor: Floor) -> Vec<Link> {
    let mut by_stamp: BTreeMap<Stamp, Vec<&Placed>> = BTreeMap::new();
    pieces.for_each(|piece| by_stamp.entry(piece.entry.stamp).or_default().push(piece));
    let (mut usable, mut limit) = (Vec::new(), i64::MAX);
    for pieces in by_stamp.into_values().rev() {
        let own_limit = limit;
        for piece in pieces {
            let entry = &piece.entry;
            limit = limit.min(entry.offsets.start);
            if floor.needs(entry) && (entry.last.0.is_none() || entry.last.0 >= floor.epoch) {
                usable.push((piece, entry.offsets.start..entry.offsets.end.min(own_limit)));
            }
        }
    }
    usable.sort_by_key(|(_, offsets)| (offsets.start, std::cmp::Reverse(offsets.end)));
    let (mut links, mut end) = (Vec::new(), floor.end);
    for (piece, offsets) in usable {
        let offsets = offsets.start.max(end)..offsets.end;
        if !offsets.is_empty() {
            end = offsets.end;
            links.push((piece.clone(), offsets));
        }
    }
    links
}

/// Where the first gap begins, or the last link ends.
fn contiguous_end(links: &[Link], floor: Floor) -> i64 {
    links.iter().fold(floor.end, |end, (_, offsets)| if offsets.start == end { offsets.end } else { end })
}

impl Tail {
    pub(super) fn of(pieces: &[Placed], floor: Floor) -> Tail {
        let saved = links(pieces.iter().filter(|piece| piece.bundle.is_some()), floor);
        let all = links(pieces.iter(), floor);
        let last = all.last().map(|(piece, _)| {
            let (end_offset, (epoch, last_crc, ms)) = (piece.entry.offsets.end, piece.entry.last);
            let (base_offset, appended_ms) = (end_offset - 1, (ms, ms));
            let segment =
                RemoteSegment { base_offset, end_offset, last_crc, appended_ms, ..Default::default() };
            let epochs = Vec::from_iter(epoch.map(|epoch| (epoch, base_offset)));
            Manifest { epochs, segments: vec![segment], ..Manifest::default() }
        });
        Tail {
            saved_end: contiguous_end(&saved, floor),
            queued_end: contiguous_end(&all, floor),
            size_bytes: all.iter().map(|(piece, _)| piece.entry.size_bytes).sum(),
            last,
            newest: pieces.iter().map(|piece| piece.entry.stamp).max(),
        }
    }

    /// The stamp for new pieces. A rebuilt manifest has lost its fence, so the pieces count too.
    pub(crate) fn stamp(&self, manifest: &Manifest, leader_epoch: i32) -> Stamp {
        let numbers = [self.newest, manifest.bundle_fence].map(|stamp| stamp.map_or(0, |(_, number)| number));
        (leader_epoch, numbers[0].max(numbers[1]))
    }

    /// Excludes all pieces that this leader and earlier ones have made so far.
    pub fn fence(&self, manifest: &mut Manifest, leader_epoch: i32) {
        manifest.bundle_fence = Some((leader_epoch, self.stamp(manifest, leader_epoch).1.saturating_add(1)));
    }
}
