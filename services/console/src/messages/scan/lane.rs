//! The progress of a scan in one partition, and the size of its next fetch.
//!
//! Fetch only reads forwards. To read backwards, a lane fetches a window that ends at its position. It shrinks a window
//! that did not fit into the response, and otherwise grows it. This also crosses the gaps of compacted topics quickly.

use std::ops::Range;

use protocol::batch::Batch;

use super::Direction;
use crate::messages::source::{Chunk, Window};

const FETCH_BYTES_MIN: i32 = 64 << 10;
const FETCH_BYTES_MAX: i32 = 1 << 20;
const SPAN_GROWTH_MAX: f64 = 16.0;

pub(super) struct Lane {
    direction: Direction,
    pub(super) unread: Range<i64>,
    /// The highest rank so far. Unread messages get at least this rank, which keeps a partition in offset order.
    pub(super) rank: i64,
    /// The offset and the time of the message with the highest timestamp.
    pub(super) peak: Option<(i64, i64)>,
    /// The number of offsets in the next backward window.
    span: i64,
    fetch_bytes: i32,
}

impl Lane {
    pub(super) fn new(direction: Direction, unread: Range<i64>, span: i64) -> Lane {
        Lane { direction, unread, rank: i64::MIN, peak: None, span, fetch_bytes: FETCH_BYTES_MIN }
    }

    pub(super) fn position(&self) -> i64 {
        match self.direction {
            Direction::OldestFirst => self.unread.start,
            Direction::NewestFirst => self.unread.end,
        }
    }

    pub(super) fn window(&self) -> Window {
        let offset = match self.direction {
            Direction::OldestFirst => self.unread.start,
            Direction::NewestFirst => (self.unread.end - self.span).max(self.unread.start),
        };
        Window { offset, bytes_max: self.fetch_bytes }
    }

    /// Takes the response to `window`. Returns its batches in offset order and the offsets that they cover, or None
    /// if the lane must fetch again.
    pub(super) fn accept(&mut self, chunk: Chunk) -> Option<(Vec<Batch>, Range<i64>)> {
        let start = self.window().offset;
        self.fetch_bytes = (self.fetch_bytes * 4).min(FETCH_BYTES_MAX);
        let (mut batches, end) = (chunk.batches, chunk.end?);
        batches.retain(|batch| batch.header.base_offset.0 < self.unread.end);
        if self.direction == Direction::OldestFirst {
            return Some((batches, start..end));
        }
        let span = self.unread.end - start;
        if end < self.unread.end {
            self.span = (span / 2).min(end - start).max(1);
            return None;
        }
        let used_bytes = batches.iter().map(Batch::size_bytes).sum::<usize>() as f64;
        let growth = (f64::from(self.fetch_bytes) * 0.75 / used_bytes).min(SPAN_GROWTH_MAX);
        self.span = ((span as f64 * growth) as i64).max(1);
        Some((batches, start..end))
    }

    /// Moves past offsets that were read.
    pub(super) fn pass(&mut self, offsets: Range<i64>) {
        let Range { start, end } = self.unread;
        match self.direction {
            Direction::OldestFirst => self.unread.start = offsets.end.clamp(start, end),
            Direction::NewestFirst => self.unread.end = offsets.start.clamp(start, end),
        }
    }

    /// Makes this message the next one to read.
    pub(super) fn resume_at(&mut self, offset: i64) {
        match self.direction {
            Direction::OldestFirst => self.unread.start = offset,
            Direction::NewestFirst => self.unread.end = offset + 1,
        }
    }

    /// Returns the rank of the next message.
    pub(super) fn advance_rank(&mut self, timestamp: i64) -> i64 {
        self.rank = self.rank.max(match self.direction {
            Direction::OldestFirst => timestamp,
            Direction::NewestFirst => timestamp.saturating_neg(),
        });
        self.rank
    }
}
