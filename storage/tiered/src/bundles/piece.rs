//! Consecutive batches of one log, with all that a segment index needs to know of them.

use std::ops::Range;

use bytes::Bytes;
use protocol::batch::{BatchHeader, batches};
use serde::{Deserialize, Serialize};
use storage::ClosedSegment;

use crate::aborts::{Abort, AbortScan};
use crate::error::RemoteError;
use crate::manifest::RemoteSegment;
use crate::reindex::merged;
use crate::replica::Replica;
use crate::segment_index::{BLOCK_BYTES, Block, SegmentIndex};
use crate::timeline::{Mark, Timeline};

/// It is stored as one line of JSON, which the records follow. They are at most one block.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Piece {
    pub(crate) offsets: Range<i64>,
    /// The time from which retention counts.
    pub(super) youngest_ms: i64,
    /// No batch was appended after this time.
    pub(super) read_ms: i64,
    pub(super) epochs: Vec<(i32, i64)>,
    pub(super) marks: Vec<Mark>,
    /// As in a segment index.
    pub(super) aborted: Vec<Abort>,
    pub(super) compacted_to: i64,
    #[serde(skip)]
    pub(crate) records: Vec<u8>,
}

/// Keeps the entries that apply to `offsets`. Each applies from its own offset to that of the next one.
fn keep_within<T>(entries: &mut Vec<T>, offsets: &Range<i64>, offset_of: fn(&T) -> i64) {
    entries.retain(|entry| offset_of(entry) < offsets.end);
    let earlier = entries.partition_point(|entry| offset_of(entry) <= offsets.start).saturating_sub(1);
    entries.drain(..earlier);
}

impl Piece {
    /// `records` are the batches of `part` with these offsets. The markers of the replica decide which were aborted.
    pub(crate) async fn of(
        part: &ClosedSegment,
        (offsets, records): (Range<i64>, Bytes),
        read_ms: i64,
        replica: &dyn Replica,
    ) -> Result<Piece, RemoteError> {
        let listed = part.aborted.iter().map(|one| (one.producer_id, one.first_offset, one.last_offset));
        let listed = merged(listed, &offsets);
        let mut scan = AbortScan::new(offsets.clone(), &listed);
        batches(records.clone()).map_while(Result::ok).for_each(|batch| scan.add(&batch));
        scan.read_markers(replica).await?;
        let mut piece = Piece {
            offsets: offsets.clone(),
            youngest_ms: part.youngest_ms,
            read_ms,
            epochs: part.leader_epochs.clone(),
            marks: Timeline::new(&part.append_marks).into_marks(),
            aborted: if scan.is_exact() { listed } else { scan.into_list() },
            compacted_to: part.compacted_to,
            records: records.to_vec(),
        };
        piece.narrow(offsets);
        Ok(piece)
    }

    pub(super) fn encode(&self, target: &mut Vec<u8>) {
        serde_json::to_writer(&mut *target, self).expect("a piece has only numbers");
        target.push(b'\n');
        target.extend_from_slice(&self.records);
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Piece> {
        let line_bytes = bytes.iter().position(|byte| *byte == b'\n')?;
        let piece: Piece = serde_json::from_slice(&bytes[..line_bytes]).ok()?;
        Some(Piece { records: bytes[line_bytes + 1..].to_vec(), ..piece })
    }

    fn headers(&self) -> impl Iterator<Item = BatchHeader> + '_ {
        let mut rest = &self.records[..];
        std::iter::from_fn(move || {
            let header = BatchHeader::read(rest).ok()?;
            rest = rest.get(header.size_bytes()..)?;
            Some(header)
        })
    }

    /// Drops the batches that have none of these offsets.
    pub(super) fn narrow(&mut self, offsets: Range<i64>) {
        let offsets = offsets.start.max(self.offsets.start)..offsets.end.min(self.offsets.end);
        if offsets != self.offsets {
            let size = |header: BatchHeader| header.size_bytes();
            let end: usize = self.headers().take_while(|one| one.base_offset.0 < offsets.end).map(size).sum();
            self.records.truncate(end);
            let start: usize =
                self.headers().take_while(|one| one.next_offset().0 <= offsets.start).map(size).sum();
            self.records.drain(..start);
        }
        keep_within(&mut self.epochs, &offsets, |epoch| epoch.1);
        keep_within(&mut self.marks, &offsets, |mark| mark.0);
        self.aborted = merged(self.aborted.iter().copied(), &offsets);
        self.offsets = offsets;
    }

    pub(super) fn can_join(&self, next: &Piece) -> bool {
        self.offsets.end == next.offsets.start
            && (self.records.len() + next.records.len()) as u64 <= BLOCK_BYTES
    }

    /// Adds the piece that begins at the end of this one.
    pub(super) fn join(&mut self, next: Piece) {
        let start = std::mem::replace(&mut self.offsets.end, next.offsets.end);
        for (epoch, from) in next.epochs {
            if self.epochs.last().is_none_or(|last| last.0 < epoch) {
                self.epochs.push((epoch, from.max(start)));
            }
        }
        for (from, is_delay, ms) in next.marks {
            if self.marks.last().is_none_or(|last| (last.1, last.2) != (is_delay, ms)) {
                self.marks.push((from.max(start), is_delay, ms));
            }
        }
        self.add_aborted(&next.aborted);
        self.youngest_ms = self.youngest_ms.max(next.youngest_ms);
        self.read_ms = self.read_ms.max(next.read_ms);
        self.compacted_to = self.compacted_to.max(next.compacted_to);
        self.records.extend_from_slice(&next.records);
    }

    pub(super) fn add_aborted(&mut self, others: &[Abort]) {
        self.aborted = merged(self.aborted.iter().chain(others).copied(), &self.offsets);
    }

    /// Whether compaction has changed the records.
    pub(crate) fn is_compacted(&self) -> bool {
        let unchanged = self.headers().filter(|header| !header.attributes.has_delete_horizon());
        let count: i64 = unchanged.map(|header| i64::from(header.record_count)).sum();
        count != self.offsets.end - self.offsets.start
    }

    /// Its entry for a manifest, without a name and the largest timestamp.
    pub(super) fn summary(&self) -> RemoteSegment {
        let timeline = Timeline::of_marks(self.marks.clone());
        let time = |header: BatchHeader| timeline.appended_ms(0, &header).min(self.read_ms);
        let last = self.headers().last();
        let last_ms = last.map_or(self.read_ms, time);
        let marker_ms = self.headers().filter(BatchHeader::is_control).map(time).fold(last_ms, i64::max);
        let mut segment = RemoteSegment {
            base_offset: self.offsets.start,
            end_offset: self.offsets.end,
            size_bytes: self.records.len() as u64,
            youngest_ms: self.youngest_ms,
            appended_ms: (self.headers().next().map_or(last_ms, time), marker_ms),
            last_crc: last
                .filter(|one| {
                    one.next_offset().0 == self.offsets.end && one.record_count > one.last_offset_delta
                })
                .map(|one| one.crc),
            ..RemoteSegment::default()
        };
        segment.set_epochs(&self.epochs);
        segment
    }

    /// The entry, the index and the records of a segment with this name. The index has no producers.
    pub(crate) fn into_segment(
        self,
        name: String,
    ) -> Result<(RemoteSegment, SegmentIndex, Bytes), RemoteError> {
        let summary = self.summary();
        let records = Bytes::from(self.records);
        let block = Block::describe(&records, 0).map_err(|error| RemoteError::damaged(&name, error))?;
        let mut timeline = Timeline::of_marks(self.marks);
        timeline.add(&records, self.read_ms);
        let segment = RemoteSegment { name: name.clone(), max_timestamp: block.max_timestamp, ..summary };
        let index = SegmentIndex {
            name,
            blocks: if records.is_empty() { Vec::new() } else { vec![block] },
            aborted: self.aborted,
            producers: String::new(),
            segment: Some(segment.clone()),
            timeline: Some(timeline),
            compacted_to: if self.compacted_to > self.offsets.start { self.compacted_to } else { 0 },
        };
        Ok((segment, index, records))
    }
}
