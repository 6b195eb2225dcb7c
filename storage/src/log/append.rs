//! Appends to a log as a leader, a follower or a mirror.
//!
//! A leader appends one batch, assigns its offsets and epoch, and writes the header and the records with one system
//! call. A follower or mirror appends any number of batches, keeps their offsets and epochs, and writes once per
//! segment.
//!
//! **Invariant:** a rejected batch changes nothing. A disk failure takes the log offline.

use std::io;
use std::path::Path;

use bytes::Bytes;
use host::{Fs, lasting};
use protocol::batch::{
    Batch, BatchError, BatchHeader, ControlRecord, HEADER_BYTES, NO_TIMESTAMP, TimestampType, batches,
};
use protocol::ids::{LeaderEpoch, Offset};

use super::read::BatchPlace;
use super::{Landmark, Log, LogConfig, TAIL_BATCHES};
use crate::deletion::Authority;
use crate::producer_state::{Marker, OpenTransaction, ProducerError, Verdict};
use crate::segment::SEGMENT_BYTES_MAX;
use crate::verification::VerificationGuard;

/// In a log with more segments than this, record timestamps no longer roll a segment. Otherwise a producer of events
/// that span many years would create a segment for each batch.
pub(super) const SEGMENTS_BY_RECORD_TIME_MAX: usize = 500;

/// Why an append failed. The log is offline after `AfterWrite`, and after an `Io` error that is not transient.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    #[error(transparent)]
    Producer(#[from] ProducerError),
    #[error("the batch is corrupt: {0}")]
    Corrupt(#[from] BatchError),
    #[error("the batch has {size} bytes, but segment.bytes is {max}")]
    LargerThanSegment { size: u64, max: u64 },
    #[error("the batch begins at {found}, but the log ends at {expected}")]
    OffsetsOutOfOrder { expected: i64, found: i64 },
    #[error("the log has no offsets left")]
    OffsetsExhausted,
    /// The batch is not in the log. Recovery truncates the remains of a failed write.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The batch was written, but its index was not. Recovery keeps the batch.
    #[error("the batch was written, but updating the indexes failed: {0}")]
    AfterWrite(io::Error),
}

impl AppendError {
    /// A transient error has removed the written batch again.
    fn of_io(error: io::Error, is_written: bool) -> AppendError {
        let stays = is_written && !host::is_transient(&error);
        if stays { AppendError::AfterWrite(error) } else { AppendError::Io(error) }
    }

    /// Whether the error is a disk failure.
    pub fn is_failure(&self) -> bool {
        match self {
            AppendError::Io(error) => !host::is_transient(error),
            AppendError::AfterWrite(_) => true,
            _ => false,
        }
    }
}

/// The source of a batch that a leader appends. It decides how the batch is checked against the producer state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A producer. The batch has passed `protocol::batch::validate_for_append`. Its epoch and sequence are checked.
    Producer,
    /// A producer in a transaction. Like `Producer`, but the transaction must be open or the guard must be valid.
    Transaction { guard: Option<VerificationGuard> },
    /// A coordinator on this broker. The batch is not checked.
    Coordinator,
    /// A transaction marker. Its epochs are checked by the rules of the transaction version (KIP-890).
    Marker { transaction_version: i16 },
    /// A version 0 marker that is rejected if this transaction has ended or has received another batch.
    MarkerIfOpen(OpenTransaction),
}

/// A batch for [`Log::append`].
#[derive(Debug)]
pub struct LeaderBatch {
    pub batch: Batch,
    pub origin: Origin,
    pub epoch: LeaderEpoch,
    /// With `LogAppendTime`, `now_ms` becomes the timestamp of the batch.
    pub timestamp_type: TimestampType,
    pub now_ms: i64,
}

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    pub first_offset: Offset,
    pub last_offset: Offset,
    /// The time of the append with LogAppendTime, otherwise -1. For a duplicate: the largest timestamp of the original.
    pub log_append_time_ms: i64,
    pub log_start_offset: Offset,
    /// The batch was already in the log, so nothing was written.
    pub duplicate: bool,
    /// `flush.messages` or `flush.ms` requires a flush now.
    pub flush_due: bool,
    /// A segment was rolled. The caller should flush soon, to shorten the recovery after a crash.
    pub rolled: bool,
}

/// A batch that is appended unchanged: its header, its byte range in the records, and its marker, if any.
struct Given {
    header: BatchHeader,
    from: usize,
    to: usize,
    marker: Option<Marker>,
}

impl Log {
    /// Appends one batch as the leader: assigns its offsets and leader epoch, and writes it with one system call.
    ///
    /// # Errors
    /// See [`AppendError`].
    pub fn append(
        &mut self,
        fs: &Fs,
        batch: LeaderBatch,
        config: &LogConfig,
    ) -> Result<Appended, AppendError> {
        let LeaderBatch { mut batch, origin, epoch, timestamp_type, now_ms } = batch;
        // This check comes first. After a failed write the next batch would look like a sequence gap. The producer
        // would react to that error with a new epoch, and resend records that are already in the log.
        self.check_failed()?;
        let marker = match origin {
            Origin::Producer => match self.find_duplicate(&batch.header) {
                Ok(Some(duplicate)) => return Ok(duplicate),
                Ok(None) => None,
                Err(ProducerError::OutOfOrderSequence { .. }) if self.may_skip_to(&batch.header, config) => {
                    None
                }
                Err(error) => return Err(error.into()),
            },
            Origin::Transaction { guard } => match self.find_duplicate(&batch.header) {
                Ok(Some(duplicate)) => return Ok(duplicate),
                sequence => {
                    // As in Kafka, an ended transaction takes precedence over a wrong sequence.
                    self.check_transactional_batch(&batch.header, guard)?;
                    sequence?;
                    None
                }
            },
            Origin::Coordinator => None,
            Origin::MarkerIfOpen(transaction) => {
                self.producers.check_unchanged(&transaction)?;
                self.check_marker(&batch, 0)?
            }
            Origin::Marker { transaction_version } => self.check_marker(&batch, transaction_version)?,
        };
        let mut log_append_time_ms = NO_TIMESTAMP;
        if timestamp_type == TimestampType::LogAppendTime {
            batch.header.set_timestamps(timestamp_type, now_ms, &batch.payload);
            log_append_time_ms = now_ms;
        }
        let size = batch.size_bytes() as u64;
        if size > config.segment_bytes {
            return Err(AppendError::LargerThanSegment { size, max: config.segment_bytes });
        }
        batch.header.base_offset = Offset(self.log_end_offset);
        batch.header.leader_epoch = epoch;
        let header = batch.header;
        check_offsets(&header)?;
        let mut is_written = false;
        let rolled = self.guarded(|log| {
            log.active().prepare_append(fs)?;
            let rolled = log.roll_is_due(fs, &header, 0, size, now_ms, config)?;
            if rolled {
                log.roll_at_end(fs)?;
            }
            log.begin_segment(fs, now_ms, config)?;
            log.active().write(fs, &[&header.to_bytes(), &batch.payload])?;
            is_written = true;
            log.note(fs, &header, marker, config)?;
            log.append_times.note(header.base_offset, header.max_timestamp, now_ms);
            log.append_times.write_if_due(fs, &log.dir, now_ms);
            Ok(rolled)
        });
        let rolled = rolled.map_err(|error| AppendError::of_io(error, is_written))?;
        if header.is_transactional() {
            self.verifications.finish(&header, matches!(origin, Origin::Marker { transaction_version: 2.. }));
        }
        Ok(Appended { log_append_time_ms, ..self.appended(header.base_offset, rolled, now_ms, config) })
    }

    fn may_skip_to(&self, header: &BatchHeader, config: &LogConfig) -> bool {
        self.accepts_gap(header.producer_id.0, config) && self.producers.follows_gap(header)
    }

    /// Whether the producer has not written since the last fail-over, which may have lost its newest batches.
    fn accepts_gap(&self, producer_id: i64, config: &LogConfig) -> bool {
        let last = self.producers.producers().get(&producer_id).and_then(|producer| producer.batches.back());
        config.failover_epoch > 0
            && last.is_some_and(|last| {
                self.leader_epochs.epoch_of(last.last_offset) < Some(config.failover_epoch)
            })
    }

    /// Checks the epoch and sequence of a producer's batch. For a retry, returns the result of the first append.
    fn find_duplicate(&self, header: &BatchHeader) -> Result<Option<Appended>, ProducerError> {
        let Verdict::Duplicate { first_offset, last_offset, timestamp } = self.producers.decide(header)?
        else {
            return Ok(None);
        };
        Ok(Some(Appended {
            first_offset: Offset(first_offset),
            last_offset: Offset(last_offset),
            // As in Kafka, this does not depend on the timestamp type of the topic.
            log_append_time_ms: timestamp,
            log_start_offset: Offset(self.log_start_offset),
            duplicate: true,
            flush_due: false,
            rolled: false,
        }))
    }

    /// Returns the marker in a control batch, unless its producer or coordinator is fenced.
    fn check_marker(&self, batch: &Batch, transaction_version: i16) -> Result<Option<Marker>, AppendError> {
        let marker = marker_of(batch)?;
        if let Some(marker) = marker {
            self.producers.decide_marker(&batch.header, marker, transaction_version)?;
        }
        Ok(marker)
    }

    /// Appends batches from the leader of `epoch` unchanged. They keep their offsets and epochs, and gaps are allowed.
    ///
    /// The append stops at the first batch of a newer epoch. A response is a region of the leader's file. If the leader
    /// is replaced while it sends the response, it truncates that file and appends records of the next leader. The
    /// region then holds new records whose predecessors this log lacks (KAFKA-18723).
    ///
    /// An incomplete last batch is ignored. Returns None if `records` has no complete batch.
    ///
    /// # Errors
    /// See [`AppendError`]; never `Producer` or `LargerThanSegment`.
    pub fn append_as_follower(
        &mut self,
        fs: &Fs,
        records: Bytes,
        epoch: LeaderEpoch,
        now_ms: i64,
        config: &LogConfig,
    ) -> Result<Option<Appended>, AppendError> {
        self.append_given(fs, &records, epoch, now_ms, config)
    }

    /// Appends batches of another log unchanged. Like `append_as_follower`, but accepts any epoch.
    ///
    /// # Errors
    /// As `append_as_follower`.
    pub fn append_copied(
        &mut self,
        fs: &Fs,
        records: Bytes,
        now_ms: i64,
        config: &LogConfig,
    ) -> Result<Option<Appended>, AppendError> {
        self.append_given(fs, &records, LeaderEpoch(i32::MAX), now_ms, config)
    }

    fn append_given(
        &mut self,
        fs: &Fs,
        records: &Bytes,
        newest: LeaderEpoch,
        now_ms: i64,
        config: &LogConfig,
    ) -> Result<Option<Appended>, AppendError> {
        let given = check_given(records, self.log_end_offset, newest)?;
        let Some(first) = given.first() else { return Ok(None) };
        let first_offset = first.header.base_offset;
        // The batches may contain markers.
        self.verifications.clear();
        let rolled = self.guarded(|log| {
            log.active().prepare_append(fs)?;
            log.rebase_empty(fs, &first.header)?;
            log.note_gaps(fs, &given)?;
            log.begin_segment(fs, now_ms, config)?;
            let (mut rolled, mut run) = (false, 0);
            for at in 0..given.len() {
                let pending = (given[at].from - given[run].from) as u64;
                let size = (given[at].to - given[at].from) as u64;
                if log.roll_is_due(fs, &given[at].header, pending, size, now_ms, config)? {
                    log.write_run(fs, records, &given[run..at], config)?;
                    log.roll_at_end(fs)?;
                    log.begin_segment(fs, now_ms, config)?;
                    (rolled, run) = (true, at);
                }
            }
            log.write_run(fs, records, &given[run..], config)?;
            log.append_times.write_if_due(fs, &log.dir, now_ms);
            Ok(rolled)
        })?;
        Ok(Some(self.appended(first_offset, rolled, now_ms, config)))
    }

    /// Lets a recovery distinguish the gaps before these batches from a damaged base offset.
    fn note_gaps(&mut self, fs: &Fs, given: &[Given]) -> io::Result<()> {
        let end_before =
            |at: usize| at.checked_sub(1).map_or(self.log_end_offset, |at| given[at].header.next_offset().0);
        let Some(last) = (0..given.len()).rfind(|at| given[*at].header.base_offset.0 > end_before(*at))
        else {
            return Ok(());
        };
        self.names_changed += 1;
        self.landmarks.raise(fs, &self.dir, Landmark::CopiedGaps, given[last].header.base_offset.0)
    }

    /// Prepares the active segment for its first write since the log was opened.
    fn begin_segment(&mut self, fs: &Fs, now_ms: i64, config: &LogConfig) -> io::Result<()> {
        let active = self.active();
        active.bytes_max = config.segment_bytes;
        // A clock that was set back must not give the segment a negative age.
        if active.written_since_ms.is_some_and(|since_ms| since_ms <= now_ms) {
            return Ok(());
        }
        let first = active.first_timestamp.filter(|first| *first >= 0 && active.size_bytes > 0);
        let base_offset = Offset(active.base_offset);
        // A segment keeps its age across a restart.
        let since_ms = first.map_or(now_ms, |first| self.append_times.at(base_offset).of(first).min(now_ms));
        let active = self.active();
        active.written_since_ms = Some(since_ms);
        if config.preallocate && active.size_bytes == 0 {
            active.preallocate(fs, config.segment_bytes)?;
        }
        Ok(())
    }

    /// Writes adjacent batches to the active segment with one system call.
    fn write_run(&mut self, fs: &Fs, records: &Bytes, run: &[Given], config: &LogConfig) -> io::Result<()> {
        let (Some(first), Some(last)) = (run.first(), run.last()) else { return Ok(()) };
        self.active().write(fs, &[&records[first.from..last.to]])?;
        for given in run {
            self.note(fs, &given.header, given.marker, config)?;
        }
        Ok(())
    }

    /// Restarts an empty log at its first batch if the offset is too large for the index of the segment.
    fn rebase_empty(&mut self, fs: &Fs, first: &BatchHeader) -> io::Result<()> {
        let is_empty = self.segments.len() == 1 && self.segments[0].size_bytes == 0;
        let base = self.segments[0].base_offset;
        if !is_empty || first.last_offset().0 - base <= i64::from(i32::MAX) {
            return Ok(());
        }
        self.log_end_offset = first.base_offset.0;
        self.active().end_offset = first.base_offset.0;
        self.roll_at_end(fs).map_err(lasting)?;
        self.delete_segments_below(fs, first.base_offset.0, Authority::Empty).map_err(lasting)
    }

    /// Updates the indexes, epochs, offsets and producer state for a batch that was written. After a transient error, the
    /// log ends before the batch.
    fn note(
        &mut self,
        fs: &Fs,
        header: &BatchHeader,
        marker: Option<Marker>,
        config: &LogConfig,
    ) -> io::Result<()> {
        if let Some(marker) = marker {
            self.index_abort(fs, header, marker)?;
        }
        let position = self.active().size_bytes;
        self.leader_epochs.assign(header.leader_epoch.0, header.base_offset.0);
        self.active().note(fs, header, config.index_interval_bytes).map_err(lasting)?;
        if self.tail.len() == TAIL_BATCHES {
            self.tail.pop_front();
        }
        self.tail.push_back(BatchPlace::of(header, position));
        self.log_end_offset = header.next_offset().0;
        self.bytes_since_snapshot += header.size_bytes() as u64;
        match marker {
            None => self.producers.apply(header),
            Some(marker) => _ = self.producers.apply_marker(header, marker),
        }
        Ok(())
    }

    fn appended(&mut self, first_offset: Offset, rolled: bool, now_ms: i64, config: &LogConfig) -> Appended {
        Appended {
            first_offset,
            last_offset: Offset(self.log_end_offset - 1),
            log_append_time_ms: NO_TIMESTAMP,
            log_start_offset: Offset(self.log_start_offset),
            duplicate: false,
            flush_due: self.flush_is_due(now_ms, config),
            rolled,
        }
    }

    /// Whether a batch must go into a new segment. `pending` bytes are about to be written before it.
    fn roll_is_due(
        &mut self,
        fs: &Fs,
        header: &BatchHeader,
        pending: u64,
        size: u64,
        now_ms: i64,
        config: &LogConfig,
    ) -> io::Result<bool> {
        let active = self.active();
        if header.last_offset().0 - active.base_offset > i64::from(i32::MAX) {
            return Ok(true);
        }
        let filled = active.size_bytes + pending;
        if filled == 0 {
            return Ok(false);
        }
        // `segment.ms` applies to record time, as in Kafka, and also to broker time. Otherwise records with a constant
        // timestamp would stay in the active segment and never be cleaned.
        let own_age = now_ms.saturating_sub(active.written_since_ms.unwrap_or(now_ms));
        let first_timestamp = active.first_timestamp.filter(|first| *first >= 0);
        let record_age = first_timestamp.map_or(0, |first| header.max_timestamp.saturating_sub(first));
        let base_offset = active.base_offset;
        let age_max = config.segment_ms - jitter_ms(&self.dir, base_offset, config);
        let counts_records = self.segments.len() <= SEGMENTS_BY_RECORD_TIME_MAX;
        let active = self.active();
        Ok(filled + size > config.segment_bytes.min(SEGMENT_BYTES_MAX)
            || own_age > age_max
            || counts_records && record_age > age_max
            || active.index_is_full(fs, config.segment_index_bytes)?)
    }

    fn flush_is_due(&mut self, now_ms: i64, config: &LogConfig) -> bool {
        let unflushed = self.log_end_offset - self.recovery_point;
        let due = unflushed >= config.flush_messages
            || (config.flush_ms < i64::MAX
                && now_ms.saturating_sub(self.last_flush_ms).saturating_abs() >= config.flush_ms);
        if due {
            self.last_flush_ms = now_ms;
        }
        due
    }
}

/// How much earlier than `segment.ms` a segment rolls. The value is a hash of its name, so it is stable.
fn jitter_ms(dir: &Path, base_offset: i64, config: &LogConfig) -> i64 {
    let limit = config.segment_jitter_ms.min(config.segment_ms);
    if limit <= 0 {
        return 0;
    }
    let of_log = crc32c::crc32c(dir.as_os_str().as_encoded_bytes());
    let hash = crc32c::crc32c_append(of_log, &base_offset.to_be_bytes());
    i64::from(hash) % limit
}

/// The complete batches in `records` before the first one with an epoch above `newest`. Checks that they are valid, in
/// order and not below `end`.
fn check_given(records: &Bytes, end: i64, newest: LeaderEpoch) -> Result<Vec<Given>, AppendError> {
    let mut given = Vec::new();
    let mut expected = end;
    let mut from = 0;
    for batch in batches(records.clone()) {
        let batch = batch?;
        if batch.header.leader_epoch > newest {
            break;
        }
        batch.check_crc()?;
        check_offsets(&batch.header)?;
        let found = batch.header.base_offset.0;
        if found < expected {
            return Err(AppendError::OffsetsOutOfOrder { expected, found });
        }
        expected = batch.header.next_offset().0;
        let to = from + batch.size_bytes();
        given.push(Given { header: batch.header, from, to, marker: marker_of(&batch)? });
        from = to;
    }
    assert!(given.iter().all(|g| g.to - g.from >= HEADER_BYTES));
    Ok(given)
}

/// Rejects a batch whose offsets overflow or whose last offset is below its first.
fn check_offsets(header: &BatchHeader) -> Result<(), AppendError> {
    let delta = i64::from(header.last_offset_delta);
    if delta < 0 || header.base_offset.0.checked_add(delta + 1).is_none() {
        return Err(AppendError::OffsetsExhausted);
    }
    Ok(())
}

/// The end-of-transaction marker in a control batch; None for other batches.
pub(crate) fn marker_of(batch: &Batch) -> Result<Option<Marker>, BatchError> {
    if !batch.header.is_control() {
        return Ok(None);
    }
    let mut records = batch.records(protocol::bounds::DECOMPRESSED_BATCH_BYTES_MAX)?;
    let Some(record) = records.next() else { return Ok(None) };
    let record = record?;
    let marker =
        |commit, coordinator_epoch| Marker { commit, coordinator_epoch, timestamp: record.timestamp };
    Ok(match ControlRecord::read(&record) {
        Ok(Some(ControlRecord::Commit(m))) => Some(marker(true, m.coordinator_epoch)),
        Ok(Some(ControlRecord::Abort(m))) => Some(marker(false, m.coordinator_epoch)),
        _ => None,
    })
}
