//! Counts the records of a backlog in a log that has markers, aborted records or gaps.
//!
//! Counting reads batch headers, so the counts of the parts of a log are kept between measurements. A measurement reads
//! only new parts, and the part in which a group's offset lies.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use host::Instant;
use protocol::ids::PartitionId;
use replica::partition::RecordSpan;

/// Neighbours are merged up to this many scans, which are 1 MiB each.
const SCANS_PER_SPAN_MAX: u32 = 16;
const SPANS_PER_PARTITION_MAX: usize = 512;
/// Longer than the interval between two measurements.
const KEPT_FOR: Duration = Duration::from_secs(150);

#[derive(Clone, Copy, Debug)]
struct Cached {
    span: RecordSpan,
    scans: u32,
    used: Instant,
}

/// The counts for one partition, by first offset. They may overlap.
#[derive(Debug, Default)]
pub(super) struct Spans {
    generation: (i32, i64),
    by_start: BTreeMap<i64, Cached>,
}

/// By partition, and by whether aborted records are left out.
#[derive(Debug, Default)]
pub(super) struct Counts(BTreeMap<(PartitionId, bool), Spans>);

impl Counts {
    pub(super) fn of(&mut self, key: (PartitionId, bool), generation: (i32, i64)) -> &mut Spans {
        let spans = self.0.entry(key).or_default();
        if std::mem::replace(&mut spans.generation, generation) != generation {
            spans.by_start.clear();
        }
        spans
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, spans| {
            spans.by_start.retain(|_, cached| now.saturating_since(cached.used) < KEPT_FOR);
            !spans.by_start.is_empty()
        });
    }
}

/// A count in progress.
#[derive(Debug)]
pub(super) struct PartialCount {
    /// The offsets that are not counted yet.
    pub(super) rest: Range<i64>,
    pub(super) records: i64,
    /// No record precedes this offset.
    pub(super) empty_until: i64,
    /// The size of the counted part.
    pub(super) scans: u32,
    /// The start of the span that ends at `rest`.
    previous: Option<i64>,
}

impl PartialCount {
    pub(super) fn new(offsets: Range<i64>) -> PartialCount {
        PartialCount { empty_until: offsets.start, rest: offsets, records: 0, scans: 0, previous: None }
    }

    /// Adds the cached counts. Returns the offsets that must be scanned next, if any.
    pub(super) fn advance(&mut self, spans: &mut Spans, now: Instant) -> Option<Range<i64>> {
        while let Some(cached) = spans.by_start.get(&self.rest.start).filter(|c| c.span.end <= self.rest.end)
        {
            self.add(Cached { used: now, ..*cached }, Some(spans));
        }
        let next = spans.by_start.range(self.rest.start.saturating_add(1)..).next();
        let end = next.map_or(self.rest.end, |(start, _)| self.rest.end.min(*start));
        (self.rest.start < end).then_some(self.rest.start..end)
    }

    /// Adds the result of a scan. `spans` is None if the count may change, because a transaction is still open.
    pub(super) fn scanned(&mut self, span: RecordSpan, spans: Option<&mut Spans>, now: Instant) {
        self.add(Cached { span, scans: 1, used: now }, spans);
    }

    fn add(&mut self, next: Cached, spans: Option<&mut Spans>) {
        let start = std::mem::replace(&mut self.rest.start, next.span.end);
        self.records += next.span.records;
        self.scans += next.scans;
        if self.records == 0 {
            self.empty_until = next.span.end;
        }
        let previous = self.previous.take();
        let Some(Spans { by_start, .. }) = spans else { return };
        // Empty spans stay apart from others, so that the first record is always near the start of its span.
        let can_merge = |last: &&mut Cached| {
            last.span.end == start
                && last.scans + next.scans <= SCANS_PER_SPAN_MAX
                && (last.span.records == 0) == (next.span.records == 0)
        };
        if let Some(last) = previous.and_then(|previous| by_start.get_mut(&previous)).filter(can_merge) {
            last.span = RecordSpan { end: next.span.end, records: last.span.records + next.span.records };
            last.scans += next.scans;
            self.previous = previous;
        } else if by_start.len() < SPANS_PER_PARTITION_MAX || by_start.contains_key(&start) {
            by_start.insert(start, next);
            self.previous = Some(start);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the even offsets from 100 on, with scans of ten offsets. Also returns the number of scans.
    fn count(spans: &mut Spans, offsets: Range<i64>) -> (i64, i64, usize) {
        let (mut walk, mut scans, now) = (PartialCount::new(offsets), 0, Instant::default());
        while let Some(Range { start, end }) = walk.advance(spans, now) {
            let end = end.min(start + 10);
            let records = (start.max(100)..end).filter(|offset| offset % 2 == 0).count() as i64;
            walk.scanned(RecordSpan { end, records }, Some(spans), now);
            scans += 1;
        }
        (walk.records, walk.empty_until, scans)
    }

    #[test]
    fn a_later_count_scans_only_the_ends_of_the_backlog() {
        let spans = &mut Spans::default();
        assert_eq!(count(spans, 0..1000), (450, 100, 100));
        assert_eq!(count(spans, 0..1000), (450, 100, 0));
        assert_eq!(count(spans, 0..1020), (460, 100, 2));
        assert_eq!(count(spans, 255..1020), (382, 255, 1));
        assert_eq!(count(spans, 100..105).0, 3);
        assert_eq!(count(spans, 0..1020).0, 460);
    }
}
