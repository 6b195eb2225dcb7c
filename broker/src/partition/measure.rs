//! The values of a partition for metrics and consumer lag.

use std::sync::{Arc, TryLockError};

use host::Fs;
use protocol::batch::{BatchHeader, HEADER_BYTES};
use protocol::ids::Offset;
use storage::{Log, Read, ReadLimits};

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
    /// No records for a consumer: only the log end, transaction markers or batches that compaction has emptied.
    Nothing,
}

impl Rest {
    /// Encodes `Nothing` in a duration field between brokers. -1 means unknown.
    pub(crate) const NOTHING_FOR_MS: i64 = -2;
}

/// The maximum number of batches without records to skip.
const BATCHES_MAX: usize = 100;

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
    pub async fn rest(self: &Arc<Self>, offset: Offset, now_ms: i64) -> Option<Rest> {
        let partition = Arc::clone(self);
        self.disk().read(move |fs| partition.find_rest(fs, offset, now_ms)).await.ok()?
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
        let header = read_header(fs, &mut log, offset).filter(|header| header.base_offset <= offset);
        let header = header.or_else(|| read_header(fs, &mut log, start))?;
        Some(log.append_time(header.base_offset).of(header.max_timestamp).min(header.max_timestamp))
    }

    fn find_rest(&self, fs: &Fs, offset: Offset, now_ms: i64) -> Option<Rest> {
        let retention = self.state().settings().and_then(|settings| settings.retention);
        let mut log = self.log();
        let mut offset = offset.max(log.log_start_offset());
        if offset < log.local_log_start_offset() {
            // The manifest gives an estimate. A metrics scrape must not wait for a download.
            let manifest = self.remote()?.manifest()?;
            let segment = manifest.segment_of(offset.0)?;
            let age_ms_max = retention.and_then(|retention| retention.age_ms_max);
            let expires_ms =
                age_ms_max.map(|age_ms_max| segment.youngest_ms.saturating_add(age_ms_max).max(0));
            return Some(Rest::Records(Unread {
                since_ms: segment.appended_ms_of(offset.0).max(0),
                expires_ms,
            }));
        }
        for _ in 0..BATCHES_MAX {
            if offset >= log.log_end_offset() {
                return Some(Rest::Nothing);
            }
            let header = read_header(fs, &mut log, offset)?;
            if header.attributes.is_control() || header.record_count == 0 {
                offset = header.next_offset();
                continue;
            }
            let since_ms = log.append_time(header.base_offset).of(header.max_timestamp);
            let expires_ms = match retention {
                Some(retention) => log.expires_ms(fs, (offset, since_ms), retention, now_ms).ok()?,
                None => None,
            };
            // Clients may write any timestamp. A time before 1970 could overflow a subtraction.
            let expires_ms = expires_ms.map(|at_ms| at_ms.max(0));
            return Some(Rest::Records(Unread { since_ms: since_ms.max(0), expires_ms }));
        }
        None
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
