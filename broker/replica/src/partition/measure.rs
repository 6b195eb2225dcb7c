//! The values of a partition for metrics and consumer lag.

use std::ops::Range;
use std::sync::{Arc, TryLockError};

use host::Fs;
use protocol::batch::{BatchHeader, HEADER_BYTES};
use protocol::ids::Offset;
use storage::{ListedBatch, Log, Read, ReadLimits};

use super::{Offsets, Partition, Role};

/// The metric values of a partition.
#[derive(Clone, Copy, Debug)]
pub struct Measure {
    pub role: Role,
    pub offsets: Offsets,
    pub replicas: usize,
    pub isr: usize,
    /// Committed records that a follower does not have yet; 0 elsewhere.
    pub lag: i64,
    pub log: LogMeasure,
}

/// The metric values that need the lock of the log.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogMeasure {
    pub size_bytes: u64,
    pub segments: usize,
    pub producers: usize,
    pub open_transactions: usize,
}

/// The first record that a consumer has not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unread {
    pub offset: i64,
    /// When it was appended.
    pub since_ms: i64,
    /// An estimate of when retention deletes it. None means never.
    pub expires_ms: Option<i64>,
}

/// The contents of the log after an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rest {
    /// There are records. This describes the first one.
    Records(Unread),
    /// No records for a consumer: only markers, aborted records or gaps.
    Nothing,
}

impl Rest {
    /// Encodes `Nothing` in a duration field between brokers. -1 means unknown.
    pub const NOTHING_FOR_MS: i64 = -2;
}

/// What a reader finds at its offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Survey {
    /// None if the first record is too far away for one lookup.
    pub rest: Option<Rest>,
    /// The log has no record for the reader before this offset.
    pub from: i64,
    /// Records after the offset were deleted.
    pub has_lost: bool,
    /// Every later offset is a record, as far as is known without reading the records.
    pub is_dense: bool,
    /// Counts of records stay valid while the leader epoch and the end of the compacted part stay the same.
    pub generation: (i32, i64),
}

/// The records in a part of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordSpan {
    pub end: i64,
    pub records: i64,
}

/// How much of the log one disk job scans for records. It reads only the headers.
const SCAN_BYTES_MAX: u64 = 1 << 20;
/// A log with more producers is assumed to have transactional ones.
const PRODUCERS_CHECKED_MAX: usize = 256;

fn has_transactions(log: &Log) -> bool {
    let producers = log.producers().producers();
    producers.len() > PRODUCERS_CHECKED_MAX
        || producers
            .values()
            .any(|each| each.coordinator_epoch >= 0 || each.transaction_first_offset.is_some())
}

/// The header of the first batch that ends at or after `offset`.
fn read_header(fs: &Fs, log: &mut Log, offset: Offset) -> Option<BatchHeader> {
    let limits = ReadLimits { upper: log.log_end_offset(), bytes_max: 1, at_least_one: true };
    let Read::Local(slice) = log.read(fs, offset, limits).ok()? else { return None };
    let region = slice.region?;
    let mut head = [0; HEADER_BYTES];
    region.file.read_exact_at(&mut head, region.position).ok()?;
    BatchHeader::read(&head).ok()
}

impl Partition {
    /// Describes the log after an offset. Returns None if this replica cannot read it.
    pub async fn survey(self: &Arc<Self>, offset: i64, skips_aborted: bool, now_ms: i64) -> Option<Survey> {
        let partition = Arc::clone(self);
        self.disk().read(move |fs| partition.find_survey(fs, offset, skips_aborted, now_ms)).await.ok()?
    }

    /// Counts the records in the first part of `offsets`. In tiered storage, every offset counts. Returns None if this
    /// replica cannot read the log.
    pub async fn count_records(
        self: &Arc<Self>,
        offsets: Range<i64>,
        skips_aborted: bool,
    ) -> Option<RecordSpan> {
        let partition = Arc::clone(self);
        let count = move |fs: &Fs| {
            let mut log = partition.log();
            let Range { start, end } = offsets;
            if start < log.local_log_start_offset().0 {
                let end = end.min(log.local_log_start_offset().0);
                return Some(RecordSpan { end, records: end - start });
            }
            let limits =
                ReadLimits { upper: log.log_end_offset(), bytes_max: SCAN_BYTES_MAX, at_least_one: true };
            let list = log.scan_records(fs, Offset(start)..Offset(end), limits, skips_aborted).ok()?;
            let records = list.batches.iter().map(|ListedBatch { header, .. }| {
                let covered = header.next_offset().0.min(end) - header.base_offset.0.max(start);
                covered.min(header.record_count.into()).max(0)
            });
            (list.end.0 > start).then(|| RecordSpan { end: list.end.0.min(end), records: records.sum() })
        };
        self.disk().read(count).await.ok()?
    }

    /// The time of the batch that contains `offset`: its timestamp or its append time, whichever is earlier. If the
    /// offset is in a gap, the time of the first batch of the log. `None` if the log cannot be read.
    pub async fn batch_time_ms(self: &Arc<Self>, offset: Offset) -> Option<i64> {
        let partition = Arc::clone(self);
        self.disk().read(move |fs| partition.find_batch_time_ms(fs, offset)).await.ok()?
    }

    fn find_batch_time_ms(&self, fs: &Fs, offset: Offset) -> Option<i64> {
        let mut log = self.log();
        let start = log.log_start_offset();
        if offset < log.local_log_start_offset() {
            let manifest = self.remote()?.manifest()?;
            let segment = manifest.segment_of(offset.max(start).0)?;
            return Some(segment.appended_ms.0.min(segment.youngest_ms));
        }
        // The batch that ends a gap of a copy has no timestamp.
        let is_dated = |header: &BatchHeader| header.base_offset <= offset && header.max_timestamp >= 0;
        let header = read_header(fs, &mut log, offset).filter(is_dated);
        let header = header.or_else(|| read_header(fs, &mut log, start))?;
        Some(log.append_time(header.base_offset).of(header.max_timestamp).min(header.max_timestamp))
    }

    fn find_survey(&self, fs: &Fs, offset: i64, skips_aborted: bool, now_ms: i64) -> Option<Survey> {
        let mut log = self.log();
        let (retention, is_compacted, leader_epoch) = {
            let state = self.state();
            let settings = state.settings();
            let is_compacted = settings.is_some_and(|settings| settings.compacted);
            (settings.and_then(|settings| settings.retention), is_compacted, state.membership.leader_epoch)
        };
        let log_start = log.log_start_offset().0;
        let local_start = log.local_log_start_offset().0;
        let gaps = if offset < local_start { log.deleted_gaps(fs) } else { Vec::new() };
        let after_gap =
            |offset: i64| gaps.iter().find(|gap| gap.contains(&offset)).map_or(offset, |gap| gap.end);
        let mut survey = Survey {
            rest: None,
            from: after_gap(offset.max(log_start)),
            has_lost: after_gap(offset.max(0)) < log_start,
            is_dense: !is_compacted && !has_transactions(&log),
            generation: (leader_epoch, log.cleaned_to().0),
        };
        if survey.from < local_start {
            // The manifest gives an estimate. A metrics scrape must not wait for a download.
            let manifest = self.remote()?.manifest()?;
            let segment = manifest.segment_of(survey.from)?;
            let age_ms_max = retention.and_then(|retention| retention.age_ms_max);
            let expires_ms =
                age_ms_max.map(|age_ms_max| segment.youngest_ms.saturating_add(age_ms_max).max(0));
            let since_ms = segment.appended_ms_of(survey.from).max(0);
            survey.rest = Some(Rest::Records(Unread { offset: survey.from, since_ms, expires_ms }));
            return Some(survey);
        }
        let end = log.log_end_offset();
        // The first batch or the second usually has records.
        for bytes_max in [1, 1, 1 << 14, SCAN_BYTES_MAX] {
            if survey.from >= end.0 {
                break;
            }
            let limits = ReadLimits { upper: end, bytes_max, at_least_one: true };
            let list = log.scan_records(fs, Offset(survey.from)..end, limits, skips_aborted).ok()?;
            let Some(ListedBatch { header, appended_ms, .. }) = list.batches.first() else {
                survey.from = list.end.0;
                survey.is_dense = false;
                continue;
            };
            survey.is_dense &= header.base_offset.0 <= survey.from && !header.is_transactional();
            survey.from = survey.from.max(header.base_offset.0);
            let expires_ms = match retention {
                Some(retention) => {
                    log.expires_ms(fs, (Offset(survey.from), *appended_ms), retention, now_ms).ok()?
                }
                None => None,
            };
            // Clients may write any timestamp. A time before 1970 could overflow a subtraction.
            let since_ms = (*appended_ms).max(0);
            let expires_ms = expires_ms.map(|at_ms| at_ms.max(0));
            survey.rest = Some(Rest::Records(Unread { offset: survey.from, since_ms, expires_ms }));
            return Some(survey);
        }
        Some(Survey { rest: (survey.from >= end.0).then_some(Rest::Nothing), ..survey })
    }

    /// The offsets that this replica will have once it knows what is committed. A follower learns that from its next
    /// fetch, and a new leader from the fetches of its followers. Until then the high watermark can be below
    /// acknowledged records.
    ///
    /// Records that are still being replicated are included.
    pub fn settled_offsets(&self) -> Offsets {
        let state = self.state();
        let offsets = state.offsets;
        let committed = match state.membership.role {
            Role::Leader => offsets.high_watermark.max(state.replication.epoch_start),
            Role::Follower => offsets.log_end,
            Role::None => offsets.high_watermark,
        };
        let has_open_transaction = offsets.last_stable < offsets.high_watermark;
        let last_stable = if has_open_transaction { offsets.last_stable } else { committed };
        Offsets { last_stable, high_watermark: committed, ..offsets }
    }

    /// Never waits for the log. If a disk job holds it, for a flush or a scan, the last known values are returned.
    pub fn measure(&self) -> Measure {
        let log = match self.log.try_lock() {
            Ok(log) => Some(LogMeasure {
                size_bytes: log.size_bytes(),
                segments: log.segment_count(),
                producers: log.producers().producers().len(),
                open_transactions: log.producers().open_transaction_count(),
            }),
            Err(TryLockError::WouldBlock) => None,
            Err(TryLockError::Poisoned(_)) => panic!("no code that holds this lock panics"),
        };
        let mut state = self.state();
        state.measured = log.unwrap_or(state.measured);
        Measure {
            role: state.membership.role,
            offsets: state.offsets,
            replicas: state.membership.replicas.len(),
            isr: state.membership.isr.len(),
            lag: if state.membership.role == Role::Follower {
                (state.replication.leader_high_watermark.0 - state.offsets.log_end.0).max(0)
            } else {
                0
            },
            log: state.measured,
        }
    }
}
