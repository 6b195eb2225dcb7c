//! The key and the table of a bundle, and how pieces are divided among bundles.

use std::collections::BTreeMap;
use std::ops::Range;

use bucket::Listed;
use bytes::Bytes;
use host::Host;
use serde::{Deserialize, Serialize};

use super::chain::Stamp;
use super::piece::Piece;
use crate::document::Document;

/// A bundle gets no further piece at this size.
pub(super) const BUNDLE_BYTES: usize = 16 << 20;

/// The broker that writes a bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    pub lineage: String,
    pub node_id: i32,
}

/// What a listing shows of a bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bundle {
    pub key: String,
    pub origin: Origin,
    pub written_ms: i64,
    /// How often its pieces were merged.
    pub(super) level: u32,
    pub(super) table_bytes: u64,
    pub(super) size_bytes: u64,
}

/// What a table says of a piece.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) offsets: Range<i64>,
    pub(super) stamp: Stamp,
    /// The leader epoch, the checksum and the append time of its last batch.
    pub(super) last: (Option<i32>, Option<u32>, i64),
    /// Where it is, counted from the end of the first table.
    pub(super) position: u64,
    pub(super) size_bytes: u64,
    pub(super) crc: u32,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Table {
    /// By the directory of the log's manifest.
    pub(super) logs: BTreeMap<String, Vec<Entry>>,
}

/// Pieces by the directory of their log and their stamp.
pub(super) type Pieces = BTreeMap<(String, Stamp), Vec<Piece>>;

impl Document for Table {
    const KIND: &'static str = "bundle";
    const VERSION: u32 = 3;

    fn check(&self) -> Result<(), &'static str> {
        let is_valid = |entry: &Entry| (0..entry.offsets.end).contains(&entry.offsets.start);
        if self.logs.values().flatten().all(is_valid) { Ok(()) } else { Err("its offsets are out of order") }
    }
}

impl Entry {
    /// The entry of a piece that has no place yet.
    pub(super) fn of(piece: &Piece, stamp: Stamp) -> Entry {
        let summary = piece.summary();
        let last = (summary.epochs.last().map(|(epoch, _)| *epoch), summary.last_crc, summary.appended_ms.1);
        Entry {
            offsets: piece.offsets.clone(),
            stamp,
            last,
            size_bytes: summary.size_bytes,
            ..Entry::default()
        }
    }
}

impl Bundle {
    /// None for other objects.
    pub(super) fn parse(object: &Listed) -> Option<Bundle> {
        let mut path = object.key.strip_suffix(".bundle")?.rsplit('/');
        let mut fields = path.next()?.split('-');
        Some(Bundle {
            key: object.key.clone(),
            origin: Origin { lineage: path.next()?.to_owned(), node_id: fields.next()?.parse().ok()? },
            written_ms: fields.next()?.parse().ok()?,
            level: fields.next()?.parse().ok()?,
            table_bytes: fields.next()?.parse().ok()?,
            size_bytes: object.size_bytes,
        })
    }

    /// The bytes of a piece in the object.
    pub(super) fn place(&self, entry: &Entry) -> Range<u64> {
        let start = self.table_bytes.saturating_add(entry.position);
        start..start.saturating_add(entry.size_bytes)
    }
}

/// Joins the pieces of one log and stamp. A repeated upload may have stored some offsets twice.
fn joined(mut pieces: Vec<Piece>) -> Vec<Piece> {
    pieces.sort_by_key(|piece| piece.offsets.start);
    let mut joined: Vec<Piece> = Vec::new();
    for mut piece in pieces {
        let end = joined.last().map_or(0, |last| last.offsets.end);
        if piece.offsets.end > end {
            piece.narrow(end..i64::MAX);
            match joined.last_mut().filter(|last| last.can_join(&piece)) {
                Some(last) => last.join(piece),
                None => joined.push(piece),
            }
        }
    }
    joined
}

/// Builds the bundles for these pieces, with new keys below `dir`.
pub(super) fn pack(
    pieces: Pieces,
    (dir, origin, level): (&str, &Origin, u32),
    host: &Host,
) -> Vec<(Bundle, Table, Bytes)> {
    let mut parts: Vec<(Table, Vec<u8>)> = Vec::new();
    for ((log, stamp), pieces) in pieces {
        for piece in joined(pieces) {
            if parts.last().is_none_or(|(_, body)| body.len() >= BUNDLE_BYTES) {
                parts.push(Default::default());
            }
            let (table, body) = parts.last_mut().expect("one was added if there was none");
            let position = body.len();
            piece.encode(body);
            table.logs.entry(log.clone()).or_default().push(Entry {
                position: position as u64,
                size_bytes: (body.len() - position) as u64,
                crc: crc_fast::crc32_iscsi(&body[position..]),
                ..Entry::of(&piece, stamp)
            });
        }
    }
    let finish = |(table, body): (Table, Vec<u8>)| {
        let encoded = table.encode();
        let bytes = Bytes::from([&encoded[..], &body[..], &encoded[..]].concat());
        let (written_ms, random) = (host.clock().wall_ms().max(0), host.entropy().u64());
        let (Origin { lineage, node_id }, table_bytes) = (origin, encoded.len() as u64);
        let key =
            format!("{dir}/{lineage}/{node_id}-{written_ms:013}-{level}-{table_bytes}-{random:016x}.bundle");
        let size_bytes = bytes.len() as u64;
        (Bundle { key, origin: origin.clone(), written_ms, level, table_bytes, size_bytes }, table, bytes)
    };
    parts.into_iter().map(finish).collect()
}
