//! Walks through the committed offsets of this replica and the others, and collects their differences.
//!
//! ```text
//!   DIGEST         8 bytes for up to 16 MiB of the log     if it differs:
//!   LIST_BATCHES   25 bytes for each batch                 for the batches that this replica does not have:
//!   LIST_RECORDS   25 bytes for each record
//! ```
//! The first two read only headers. Conclusions rest on the third, for which both sides verify the batches.

use std::ops::Range;

use bytes::Bytes;
use protocol::ErrorCode;
use protocol::messages::DescribeProducersRequest;
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::messages::describe_producers_response::PartitionResponse;
use protocol::stored_batches::{DIGEST, LIST_BATCHES, LIST_RECORDS};
use replica::partition::comparison::{BatchSum, RangeSummary, RecordKind, RecordSum, Sum};

use super::keys::LackedKeys;
use super::moves::{self, Moves};
use super::{Comparison, Stop};

/// The number of ranges of each kind that are kept for one other replica.
const RANGES_MAX: usize = 64;

#[derive(Debug, thiserror::Error)]
enum SummaryError {
    #[error(transparent)]
    Peer(#[from] replica::replication::peers::PeerError),
    #[error("{0}")]
    Refused(String),
    #[error("its response is empty")]
    Empty,
    #[error("its release cannot compare replicas")]
    OldRelease,
}

/// Another replica, and what the walk has learned about it.
#[derive(Debug, Default)]
pub(super) struct Other {
    pub(super) broker: i32,
    /// Its bit in `Lacked::holders`.
    pub(super) bit: u32,
    pub(super) failure: Option<String>,
    pub(super) compared_to: i64,
    /// It has no more committed records.
    is_at_end: bool,
    /// Offsets were left out after others had been compared.
    pub(super) has_holes: bool,
    /// The latest offsets at each of which it has a record.
    pub(super) gapless: Range<i64>,
    lacked: Vec<Range<i64>>,
    /// The last range of `lacked` has only aborted records so far.
    lacks_only_aborted: bool,
    /// The offsets at which both have a record, and what differs.
    pub(super) conflicts: Vec<(Range<i64>, &'static str)>,
    pub(super) moves: Moves,
}

#[derive(Debug)]
pub(super) struct Walk {
    pub(super) others: Vec<Other>,
    /// Set if compaction may have removed records.
    pub(super) keys: Option<LackedKeys>,
}

enum Interruption {
    Other(String),
    Stop(Stop),
}

impl<E: Into<Stop>> From<E> for Interruption {
    fn from(error: E) -> Interruption {
        Interruption::Stop(error.into())
    }
}

/// Extends the last range if it ends at the offset. Beyond the limit, a later comparison finds the rest.
pub(super) fn add_offset(ranges: &mut Vec<Range<i64>>, offset: i64) {
    let is_full = ranges.len() >= RANGES_MAX;
    match ranges.last_mut() {
        Some(last) if last.end == offset => last.end += 1,
        _ if is_full => {}
        _ => ranges.push(offset..offset + 1),
    }
}

impl Other {
    pub(super) fn new(broker: i32, bit: u32) -> Other {
        Other { broker, bit, ..Other::default() }
    }

    /// Its records that this replica lacks, and that compaction cannot have removed. Aborted records count only
    /// beside others, because a repair replaces them with empty batches if it cannot know that they are aborted.
    pub(super) fn lacked(&self) -> &[Range<i64>] {
        &self.lacked[..self.lacked.len() - usize::from(self.lacks_only_aborted)]
    }

    fn add_lacked(&mut self, record: &RecordSum) {
        if let Some(last) = self.lacked.last_mut().filter(|last| last.end == record.offset) {
            last.end += 1;
            self.lacks_only_aborted &= record.is_aborted;
            return;
        }
        self.lacked.truncate(self.lacked().len());
        let has_room = self.lacked.len() < RANGES_MAX;
        self.lacked.extend(has_room.then(|| record.span()));
        self.lacks_only_aborted = has_room && record.is_aborted;
    }

    fn pass(&mut self, offsets: &Range<i64>, batches: &[BatchSum]) {
        self.has_holes |= offsets.start > self.compared_to && self.gapless.end > 0;
        self.compared_to = offsets.end;
        for BatchSum { offsets, is_compacted, .. } in batches {
            if *is_compacted {
                self.gapless.start = offsets.end;
            } else if offsets.start > self.gapless.end {
                self.gapless.start = offsets.start;
            }
            self.gapless.end = offsets.end;
        }
    }

    fn compare_all(
        &mut self,
        own: &RangeSummary<RecordSum>,
        others: &[RecordSum],
        keys: &mut Option<LackedKeys>,
    ) {
        let moves = if keys.is_some() { moves::find(&own.entries, others) } else { Moves::new() };
        for record in others {
            match moves.contains_key(&record.offset) {
                true => self.add_conflict(record, "offsets"),
                false => self.compare(own.among(&record.span()).first(), record, keys.as_mut()),
            }
        }
        self.moves.extend(moves.into_iter().take(RANGES_MAX - self.moves.len()));
    }

    fn compare(&mut self, own: Option<&RecordSum>, other: &RecordSum, keys: Option<&mut LackedKeys>) {
        let what = match (own, keys) {
            (None, Some(keys)) if other.kind != RecordKind::Unkeyed || other.is_aborted => {
                return keys.add(other, self.bit);
            }
            (None, _) => return self.add_lacked(other),
            (Some(own), _) if own == other => return,
            (Some(own), _) if (own.checksum, own.kind) != (other.checksum, other.kind) => "records",
            (Some(own), _) if own.leader_epoch != other.leader_epoch => "leader epochs",
            (Some(_), _) => "aborted transactions",
        };
        self.add_conflict(other, what);
    }

    fn add_conflict(&mut self, other: &RecordSum, what: &'static str) {
        let is_full = self.conflicts.len() >= RANGES_MAX;
        match self.conflicts.last_mut() {
            Some((last, kind)) if is_full || last.end == other.offset && *kind == what => {
                last.end = other.offset + 1
            }
            _ => self.conflicts.push((other.span(), what)),
        }
    }
}

impl Comparison<'_> {
    pub(super) async fn walk(&mut self, mut others: Vec<Other>) -> Result<Walk, Stop> {
        let mut was_compacted = self.was_compacted();
        for other in &mut others {
            match self.call(other.broker, DIGEST, 0..0).await {
                Ok(response) => was_compacted |= response.was_compacted,
                Err(why) => other.failure = Some(why.to_string()),
            }
        }
        let mut keys = was_compacted.then(|| LackedKeys::new(self.logs.host.entropy().u64()));
        let (mut from, end) = (0, self.partition.offsets().last_stable.0);
        let is_open = |other: &Other| other.failure.is_none() && !other.is_at_end;
        while from < end && others.iter().any(is_open) {
            let own = self.partition.summarize_batches(from..end, self.step_bytes()).await?;
            self.pause(own.read_bytes).await?;
            if own.offsets.end <= from {
                break;
            }
            for other in others.iter_mut().filter(|other| is_open(other)) {
                match self.compare_digests(other, &own, &mut keys).await {
                    Ok(()) => {}
                    Err(Interruption::Other(why)) => other.failure = Some(why),
                    Err(Interruption::Stop(stop)) => return Err(stop),
                }
            }
            from = own.offsets.end;
        }
        for other in others.iter_mut().filter(|other| other.failure.is_none()) {
            match self.find_lost_markers(other).await {
                Ok(()) => {}
                Err(Interruption::Other(why)) => other.failure = Some(why),
                Err(Interruption::Stop(stop)) => return Err(stop),
            }
        }
        Ok(Walk { others, keys })
    }

    /// Compaction stops at an open transaction. So one that begins in the compacted part has lost its marker, and would
    /// hide the rest of the log from the walk.
    async fn find_lost_markers(&mut self, other: &mut Other) -> Result<(), Interruption> {
        let cleaned_to = self.partition.checkpoint().cleaned_to;
        let own = self.partition.offsets();
        let end = cleaned_to.min(own.high_watermark.0);
        let mut from = own.last_stable.0;
        while from < end {
            let (offsets, listed) = self.summary_of(other, LIST_RECORDS, from..end).await?;
            if offsets.end <= from {
                break;
            }
            for marker in RecordSum::decode(&listed).iter().filter(|it| it.kind == RecordKind::Marker) {
                if self.partition.gap_at(marker.offset).await?.is_some() {
                    add_offset(&mut other.lacked, marker.offset);
                    other.lacks_only_aborted = false;
                }
            }
            from = offsets.end;
        }
        Ok(())
    }

    async fn compare_digests(
        &mut self,
        other: &mut Other,
        own: &RangeSummary<BatchSum>,
        keys: &mut Option<LackedKeys>,
    ) -> Result<(), Interruption> {
        let Range { start: mut from, end } = own.offsets;
        while from < end {
            let (mut offsets, digest) = self.summary_of(other, DIGEST, from..end).await?;
            if offsets.end <= from {
                other.is_at_end = true;
                break;
            }
            if digest == BatchSum::digest(own.among(&offsets)) {
                other.pass(&offsets, own.among(&offsets));
            } else {
                let listed;
                (offsets, listed) = self.summary_of(other, LIST_BATCHES, offsets).await?;
                if offsets.end <= from {
                    return Err(Interruption::Other("its log was truncated".to_owned()));
                }
                let batches = BatchSum::decode(&listed);
                other.pass(&offsets, &batches);
                let is_foreign =
                    |batch: &&BatchSum| own.among(&batch.offsets) != std::slice::from_ref(*batch);
                let mut foreign = batches.iter().filter(is_foreign).map(|batch| &batch.offsets);
                if let Some(first) = foreign.next() {
                    let last = foreign.next_back().unwrap_or(first);
                    // A batch with a damaged base offset is next to its right place.
                    let start =
                        own.among(&(offsets.start..first.start)).last().map_or(first, |it| &it.offsets).start;
                    let end = own.among(&(last.end..offsets.end)).first().map_or(last, |it| &it.offsets).end;
                    let narrowed = start.max(offsets.start)..end.min(offsets.end);
                    self.compare_records(other, narrowed, keys).await?;
                }
            }
            from = offsets.end;
        }
        Ok(())
    }

    async fn compare_records(
        &mut self,
        other: &mut Other,
        Range { start: mut from, end }: Range<i64>,
        keys: &mut Option<LackedKeys>,
    ) -> Result<(), Interruption> {
        while from < end {
            let (offsets, listed) = self.summary_of(other, LIST_RECORDS, from..end).await?;
            other.has_holes |= offsets.start > from;
            if offsets.end <= from {
                return Err(Interruption::Other("its log was truncated".to_owned()));
            }
            let records = RangeSummary { offsets, entries: RecordSum::decode(&listed), read_bytes: 0 };
            from = records.offsets.start;
            while from < records.offsets.end {
                let own = self.partition.summarize_records(from..records.offsets.end).await?;
                self.pause(own.read_bytes).await?;
                other.has_holes |= own.offsets.start > from;
                if own.offsets.end <= from {
                    return Err(std::io::Error::other("it was truncated during the comparison").into());
                }
                other.compare_all(&own, records.among(&own.offsets), keys);
                from = own.offsets.end;
            }
        }
        Ok(())
    }

    /// The offsets that the summary of another replica covers, and its encoding.
    async fn summary_of(
        &mut self,
        other: &Other,
        action: i8,
        offsets: Range<i64>,
    ) -> Result<(Range<i64>, Bytes), Interruption> {
        let Range { start, end } = offsets;
        let response = self
            .call(other.broker, action, offsets)
            .await
            .map_err(|why| Interruption::Other(why.to_string()))?;
        self.pause(response.checked_bytes.unsigned_abs()).await?;
        let within = |offset: i64| offset.max(start).min(end);
        Ok((within(response.from_offset)..within(response.to_offset), response.summary))
    }

    async fn call(
        &self,
        broker: i32,
        batch_action: i8,
        offsets: Range<i64>,
    ) -> Result<PartitionResponse, SummaryError> {
        let topic = TopicRequest {
            name: self.partition.topic.clone(),
            partition_indexes: vec![self.partition.id.partition],
            ..Default::default()
        };
        let request = DescribeProducersRequest {
            topics: vec![topic],
            batch_action,
            topic_id: self.partition.id.topic_id,
            from_offset: offsets.start,
            to_offset: offsets.end,
            ..Default::default()
        };
        let response = self.peers.call(broker, &request).await?;
        let result = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
        let result = result.ok_or(SummaryError::Empty)?;
        match ErrorCode::from_code(result.error_code) {
            // Release 0.2 rejects the action, and earlier ones ignore it.
            ErrorCode::InvalidRequest => Err(SummaryError::OldRelease),
            ErrorCode::None if result.to_offset < 0 => Err(SummaryError::OldRelease),
            ErrorCode::None => Ok(result),
            error => Err(SummaryError::Refused(
                result.error_message.map_or_else(|| error.to_string(), |message| message.to_string()),
            )),
        }
    }
}
