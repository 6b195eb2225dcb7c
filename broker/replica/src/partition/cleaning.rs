//! Compacts the log of this replica. The work runs outside the queue of the log directory. Only the replacement of
//! segments runs in that queue.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Fs, Instant, TimeBounds};
use protocol::batch::batches;
use protocol::ids::Offset;
use settings::topic_settings::TopicSettings;
use storage::{Cleanable, Cleaning, CleaningRules, CleaningStats, CleaningStep, Log, has_every_offset};

use super::Partition;
use crate::disks::free_space::{FreeSpace, Writer};

/// The number of bytes to read between two checks of the rate limit.
const STEP_BYTES: u64 = 4 << 20;
/// A compaction ends if it may write less than this.
const STEP_BYTES_MIN: u64 = 64 << 10;

/// The broker settings that limit a compaction.
#[derive(Clone, Copy, Debug)]
pub struct CleaningPace {
    /// For the keys: `log.cleaner.dedupe.buffer.size`, divided by `log.cleaner.threads`.
    pub buffer_bytes: usize,
    /// `log.cleaner.io.max.bytes.per.second`, read and written, divided in the same way.
    pub bytes_per_second: f64,
    /// The secret for hashing record keys.
    pub secret: (u64, u64),
}

/// The outcome of a compaction.
#[derive(Clone, Copy, Debug)]
pub enum Cleaned {
    To(Offset, CleaningStats),
    /// The log changed in the meantime, so the compaction was abandoned.
    Overtaken,
    /// The new segment does not fit on the disk. Earlier ones have replaced their sources.
    NoSpace,
}

/// The part of the partition's state that retention and compaction use.
#[derive(Debug)]
pub(super) struct Cleanup {
    /// The log end offset at the last retention check.
    pub(super) end_at_clean_up: Offset,
    /// The log is compacted up to this offset.
    pub(super) cleaned_to: Offset,
    /// Compaction has removed no tombstone from this offset on. It stays while compactions get no lower bound of the time.
    pub(super) tombstones_kept_from: Offset,
    /// Files of deleted segments that must still be removed.
    pub(super) deleted: Vec<PathBuf>,
}

impl Cleanup {
    pub(super) fn new(log: &mut Log) -> Cleanup {
        Cleanup {
            end_at_clean_up: Offset::NONE,
            cleaned_to: log.cleaned_to(),
            tombstones_kept_from: log.replacements_end(),
            deleted: log.take_deleted(),
        }
    }
}

impl Partition {
    /// Precedes the append of a leader's `records`. If they lack an offset, the leader may have compacted all that is
    /// committed.
    pub(super) fn note_leader_compaction(
        &self,
        fs: &Fs,
        log: &mut Log,
        records: &Bytes,
        leader_high_watermark: Offset,
    ) -> io::Result<()> {
        let headers = batches(records.clone()).map_while(Result::ok).map(|batch| batch.header);
        if has_every_offset(headers, log.log_end_offset(), log.log_end_offset()) {
            return Ok(());
        }
        log.note_compaction(fs, leader_high_watermark)?;
        let cleanup = &mut self.state().cleanup;
        cleanup.tombstones_kept_from = cleanup.tombstones_kept_from.max(leader_high_watermark);
        Ok(())
    }

    /// Finds the part of the log that can be compacted now.
    pub async fn cleanable(
        self: &Arc<Self>,
        settings: Arc<TopicSettings>,
        now_ms: i64,
    ) -> io::Result<Cleanable> {
        let partition = Arc::clone(self);
        let found = self.run(move |fs| partition.log().cleanable(fs, settings.cleaning_lags, now_ms));
        found.await.map_err(io::Error::other)?
    }

    /// Compacts the part that `cleanable` found.
    ///
    /// Cancellation is safe: leftover files are removed when the log is next compacted or opened.
    pub async fn clean(
        self: &Arc<Self>,
        found: Cleanable,
        settings: &TopicSettings,
        pace: CleaningPace,
        time: TimeBounds,
        (room, writer): (&FreeSpace, Writer),
    ) -> io::Result<Cleaned> {
        let now_ms = time.earliest_ms;
        if time.is_known() {
            let cleanup = &mut self.state().cleanup;
            cleanup.tombstones_kept_from = cleanup.tombstones_kept_from.max(Offset(found.end));
        }
        let rules = CleaningRules {
            // Counts from the latest possible time, so a slow clock does not end the retention early.
            delete_retention_ms: settings.delete_retention_ms.saturating_add(time.latest_ms - now_ms),
            segment_bytes: settings.log.segment_bytes,
            index_interval_bytes: settings.log.index_interval_bytes,
            record_bytes_max: settings.decompressed_record_bytes_max,
            buffer_bytes: pace.buffer_bytes,
            secret: pace.secret,
            ignores_delete_horizons: self.state().membership.is_under_replicated(),
        };
        // Only durable segments are compacted.
        self.flush_to(self.offsets().log_end, true).await?;
        let partition = Arc::clone(self);
        let begun = self.run(move |fs| partition.log().begin_cleaning(fs, &found, rules, now_ms));
        let mut cleaning = Some(begun.await.map_err(io::Error::other)??);
        let clock = self.state().context.clock.clone();
        let began = clock.now();
        loop {
            let Some((step, stats)) = self.step(&mut cleaning, room, writer).await? else {
                return Ok(Cleaned::NoSpace);
            };
            match step {
                // Retention deleted a segment.
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Cleaned::Overtaken),
                Err(error) => {
                    self.report_damage(&error);
                    return Err(error);
                }
                Ok(CleaningStep::Again) => {}
                Ok(CleaningStep::Cleaned(segment)) => {
                    let partition = Arc::clone(self);
                    let taken = self.run_slow(move |fs| {
                        let mut log = partition.log();
                        let is_taken = log.take_cleaned(fs, &segment)?;
                        partition.state().cleanup.deleted.extend(log.take_deleted());
                        Ok::<bool, io::Error>(is_taken)
                    });
                    if !taken.await.map_err(io::Error::other)?? {
                        return Ok(Cleaned::Overtaken);
                    }
                }
                Ok(CleaningStep::Done(to)) => {
                    let partition = Arc::clone(self);
                    let noted = self.run_slow(move |fs| {
                        let mut log = partition.log();
                        log.finish_cleaning(fs, to)?;
                        partition.state().observe(&mut log);
                        io::Result::Ok(())
                    });
                    noted.await.map_err(io::Error::other)??;
                    return Ok(Cleaned::To(to.offset, stats));
                }
            }
            clock.sleep_until(due(began, stats, pace.bytes_per_second)).await;
        }
    }

    /// Runs one step of the compaction. Without space for it, abandons the compaction and returns None.
    async fn step(
        &self,
        cleaning: &mut Option<Cleaning>,
        room: &FreeSpace,
        writer: Writer,
    ) -> io::Result<Option<(io::Result<CleaningStep>, CleaningStats)>> {
        let mut running = cleaning.take().expect("each step gives it back");
        let disk = self.disk();
        let bytes = STEP_BYTES.min(room.spare_bytes(writer));
        let written_before = running.output_bytes();
        let stepped = disk.run_in_background(move |fs| {
            let is_full = |step: &io::Result<_>| {
                step.as_ref().is_err_and(|it: &io::Error| it.kind() == io::ErrorKind::StorageFull)
            };
            match (bytes >= STEP_BYTES_MIN).then(|| running.step(fs, bytes)).filter(|step| !is_full(step)) {
                Some(step) => Ok(Some((running, step))),
                None => running.abandon(fs).map(|()| None),
            }
        });
        let Some((running, step)) = stepped.await.map_err(io::Error::other)?? else { return Ok(None) };
        let stats = running.stats();
        room.spend(running.output_bytes().saturating_sub(written_before));
        *cleaning = Some(running);
        Ok(Some((step, stats)))
    }
}

/// The earliest time at which the rate limit allows the bytes in `stats`.
fn due(began: Instant, stats: CleaningStats, bytes_per_second: f64) -> Instant {
    let seconds = (stats.read_bytes + stats.written_bytes) as f64 / bytes_per_second;
    began + Duration::try_from_secs_f64(seconds).unwrap_or_default()
}
