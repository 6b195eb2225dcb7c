//! Finds and reports damaged batches of this replica. `maintenance/repair` replaces them.
//!
//! A fetch sends its records without reading them. A reader that gets a damaged batch asks for the same offset again,
//! and that starts a check.
//!
//! **Invariant:** damage never takes a log directory offline. Only the damaged offsets are unreadable.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use host::{Fs, Instant, Mutex};
use protocol::ids::{Offset, PartitionId};
use storage::{Check, CheckPoint, Damage, Depth, Log, Patch};
use tokio::sync::{Notify, watch};

use super::Partition;

/// The number of connections whose last fetch a partition remembers.
const READERS_MAX: usize = 16;
/// Different consumers fetch new records at almost the same time. That is not a repetition.
const REPEAT_AFTER: Duration = Duration::from_millis(200);
const RECHECK_AFTER: Duration = Duration::from_secs(2);
/// How long a replica that was opened with damage waits for other copies while its repair makes no progress.
const RESTORE_WAIT: Duration = Duration::from_secs(20);
const SUSPECTS_MAX: usize = 256;
/// How long a read waits for the first attempt to repair new damage.
const READ_WAIT: Duration = Duration::from_secs(2);
/// The size of one step of a long check.
pub const CHECK_STEP_BYTES: u64 = 4 << 20;
/// A failed upload is retried often. Until this time has passed, only the headers of its segment are checked again;
/// the upload verifies the CRCs itself.
const COPY_RECHECK_AFTER: Duration = Duration::from_secs(600);

/// The work and the counters of each log directory.
#[derive(Debug, Default)]
pub struct DamageByDir(Mutex<BTreeMap<PathBuf, Arc<DirDamage>>>);

#[derive(Debug, Default)]
pub struct DirDamage {
    suspects: Mutex<VecDeque<Suspect>>,
    suspected: Notify,
    /// Notified when a replica has new damage.
    pub repair_due: Notify,
    pub found: AtomicU64,
    pub repaired: AtomicU64,
    pub scrubbed_bytes: AtomicU64,
}

/// Batches that may be damaged.
#[derive(Clone, Copy, Debug)]
pub struct Suspect {
    pub id: PartitionId,
    pub offset: i64,
    pub bytes: u64,
}

/// The result of one step of a check.
#[derive(Debug)]
pub struct CheckedStep {
    pub next: CheckPoint,
    pub bytes: u64,
    /// All damage of the replica that was known at the end of the step.
    pub damage: Vec<Damage>,
}

/// The part of the partition's state that concerns damage.
#[derive(Debug, Default)]
pub(super) struct Damages {
    known: Vec<Damage>,
    /// The connection, offset and time of recent fetches that returned records.
    fetches: Vec<(u64, i64, Instant)>,
    suspected: Option<(i64, Instant)>,
    checked_for_copy: Option<(Range<Offset>, Instant)>,
    /// Set while a repair is due. Dropping it wakes those who wait for the result.
    attempt: Option<watch::Sender<()>>,
    /// See `is_restoring`.
    restores_until: Option<Instant>,
    /// Set if the whole log was lost. Until then, other replicas may report their logs first.
    yields_until: Option<Instant>,
    /// No source had the known damage at the last attempt.
    has_no_copy: bool,
    /// See `was_gap`.
    pub(super) marked_gaps: Vec<Range<i64>>,
    /// Held during a repair.
    pub(super) turn: Option<Arc<tokio::sync::Mutex<()>>>,
}

impl DamageByDir {
    pub fn of(&self, log_dir: &Path) -> Arc<DirDamage> {
        Arc::clone(self.0.lock().entry(log_dir.to_owned()).or_default())
    }
}

impl DirDamage {
    /// Cancellation is safe: a suspect is removed only when it is returned.
    pub async fn next_suspect(&self) -> Suspect {
        loop {
            if let Some(suspect) = self.suspects.lock().pop_front() {
                return suspect;
            }
            self.suspected.notified().await;
        }
    }
}

impl Damages {
    /// Returns whether an earlier fetch got records at the same offset.
    fn is_repeated(&mut self, connection: u64, offset: i64, now: Instant) -> bool {
        let is_repeated = self
            .fetches
            .iter()
            .any(|(by, at, since)| *at == offset && (*by == connection || now - *since >= REPEAT_AFTER));
        match self.fetches.iter().position(|(by, ..)| *by == connection) {
            Some(at) => self.fetches[at] = (connection, offset, now),
            None if self.fetches.len() < READERS_MAX => self.fetches.push((connection, offset, now)),
            None => {
                let oldest = self.fetches.iter_mut().min_by_key(|(.., since)| *since);
                *oldest.expect("the list is full") = (connection, offset, now);
            }
        }
        is_repeated
    }
}

impl Partition {
    pub fn dir_damage(&self) -> Arc<DirDamage> {
        let by_dir = Arc::clone(&self.state().context.damage);
        by_dir.of(&self.place().log_dir)
    }

    /// The damage that was reported and is not repaired yet.
    pub fn damage(&self) -> Vec<Damage> {
        self.state().damages.known.clone()
    }

    /// Reports the damage that the log has found since the last call, and requests its repair.
    pub(super) fn note_damage(&self, log: &Log) {
        let all = log.damage();
        let before = std::mem::replace(&mut self.state().damages.known, all.clone());
        // A partial repair leaves a part of the reported offsets.
        let is_reported = |damage: &Damage| {
            before
                .iter()
                .any(|old| old.offsets.start <= damage.offsets.start && damage.offsets.end <= old.offsets.end)
        };
        for damage in all.iter().filter(|damage| !is_reported(damage)) {
            logging::error!(
                topic = %self.topic,
                partition = self.id.partition,
                first_offset = damage.offsets.start.max(log.log_start_offset().0),
                last_offset = damage.offsets.end - 1,
                log_dir = %self.place().log_dir.display(),
                file = %damage.file.display(),
                position = damage.positions.start,
                "found damaged records; check the disk of this log dir"
            );
            self.dir_damage().found.fetch_add(1, Ordering::Relaxed);
            self.state().damages.has_no_copy = false;
            self.request_repair();
        }
    }

    /// Reports the damage that opening the log has found.
    pub(super) fn with_damage_noted(self) -> Partition {
        self.note_damage(&self.log());
        if !self.damage().is_empty() {
            self.begin_restoring();
        }
        self
    }

    pub fn begin_restoring(&self) {
        let mut state = self.state();
        state.damages.restores_until = Some(state.context.clock.now() + RESTORE_WAIT);
    }

    /// Whether a comparison has marked the damage where this replica had no record anyway.
    pub fn was_gap(&self, damage: &Damage) -> bool {
        let gaps = &self.state().damages.marked_gaps;
        gaps.iter().any(|gap| gap.start <= damage.offsets.start && damage.offsets.end <= gap.end)
    }

    /// Whether the log has damage that another copy may still replace. Meanwhile the replica neither
    /// fetches nor reports its log for an election, so it cannot join the ISR or become the leader.
    pub fn is_restoring(&self) -> bool {
        let state = self.state();
        let is_waiting = state.damages.restores_until.is_some_and(|until| state.context.clock.now() < until);
        is_waiting && !state.damages.known.is_empty()
    }

    /// Reports that the directory of the log was gone at the start.
    pub fn note_lost_log(&self) {
        let topic = &self.topic;
        let partition = self.id.partition;
        let place = self.place();
        logging::error!(%topic, partition, log_dir = %place.log_dir.display(), "the directory of a log with records is gone; the replica starts empty, and only another copy can restore them");
        self.dir_damage().found.fetch_add(1, Ordering::Relaxed);
        let mut state = self.state();
        state.damages.yields_until = Some(state.context.clock.now() + RESTORE_WAIT);
    }

    /// Whether the replica knows that it lacks records, and therefore stays out of an election for now.
    pub(super) fn avoids_election(&self) -> bool {
        let state = self.state();
        let yields = state.damages.yields_until.is_some_and(|until| state.context.clock.now() < until);
        let yields = yields && state.offsets.log_end == Offset::ZERO;
        drop(state);
        yields || self.is_restoring()
    }

    /// Extends `is_restoring`, because a repair has made progress.
    pub fn continue_restoring(&self) {
        let mut state = self.state();
        let now = state.context.clock.now();
        state.damages.restores_until =
            state.damages.restores_until.filter(|until| now < *until).map(|_| now + RESTORE_WAIT);
    }

    /// Ends `is_restoring`, because all sources have supplied what they have.
    pub fn end_restoring(&self) {
        let damages = &mut self.state().damages;
        damages.restores_until = None;
        damages.has_no_copy = !damages.known.is_empty();
        if damages.known.is_empty() {
            damages.marked_gaps.clear();
        }
    }

    /// Where consumers begin: at the log start, or after first segments that are lost and have no other copy.
    pub(super) fn first_readable(&self, log_start: Offset) -> Offset {
        let damages = &self.state().damages;
        let is_lost = |damage: &&Damage| damages.has_no_copy && damage.is_missing();
        damages.known.iter().filter(is_lost).fold(log_start, |first, damage| {
            if damage.offsets.contains(&first.0) { Offset(damage.offsets.end) } else { first }
        })
    }

    /// Turns gaps at the ends of closed segments into damage, and requests their repair. Call it if another copy has
    /// records among the offsets. Returns false if they overlap no such gap.
    pub async fn note_missing(self: &Arc<Self>, offsets: Range<i64>) -> io::Result<bool> {
        self.mend(move |fs, log| log.note_missing(fs, offsets)).await
    }

    /// Repeats the request for a repair, if there is one.
    pub fn request_due_repair(&self) {
        if self.is_repair_requested() {
            self.request_repair();
        }
    }

    pub fn request_repair(&self) {
        self.state().damages.attempt.get_or_insert_with(|| watch::Sender::new(()));
        self.dir_damage().repair_due.notify_one();
    }

    pub fn is_repair_requested(&self) -> bool {
        self.state().damages.attempt.is_some()
    }

    pub fn end_repair_attempt(&self) {
        self.state().damages.attempt = None;
    }

    /// Waits for the end of a requested repair.
    pub async fn wait_for_repair(&self, limit: Duration) {
        let (attempt, clock) = {
            let state = self.state();
            (state.damages.attempt.as_ref().map(watch::Sender::subscribe), state.context.clock.clone())
        };
        if let Some(mut attempt) = attempt {
            // Cancellation is safe: waiting changes nothing.
            let _ = clock.timeout(limit, attempt.changed()).await;
        }
    }

    /// Whether an error reports damage that a repair has removed meanwhile. Waits briefly for a repair that is due,
    /// because most clients do not retry after CORRUPT_MESSAGE.
    pub(super) async fn is_repaired(&self, error: &io::Error) -> bool {
        let Some(damage) = Damage::of(error) else { return false };
        self.wait_for_repair(READ_WAIT).await;
        !self.state().damages.known.contains(damage)
    }

    /// Requests a check of the batches around the damage that an error reports. Returns false for other errors.
    pub fn report_damage(&self, error: &io::Error) -> bool {
        let Some(damage) = Damage::of(error) else { return false };
        if !self.state().damages.known.contains(damage) {
            self.suspect(damage.offsets.start, CHECK_STEP_BYTES);
        }
        true
    }

    /// Records that a fetch has returned `bytes` at an offset. Requests a check of them if it repeats an earlier one.
    pub fn note_fetch(&self, connection: u64, offset: i64, bytes: u64) {
        let mut state = self.state();
        let now = state.context.clock.now();
        if state.damages.is_repeated(connection, offset, now) {
            drop(state);
            if offset >= self.local_start().0 {
                self.suspect(offset, bytes);
            }
        }
    }

    fn suspect(&self, offset: i64, bytes: u64) {
        let dir = self.dir_damage();
        let mut state = self.state();
        let mut suspects = dir.suspects.lock();
        let now = state.context.clock.now();
        let is_recent =
            state.damages.suspected.is_some_and(|(at, since)| at == offset && now - since < RECHECK_AFTER);
        if !is_recent && suspects.len() < SUSPECTS_MAX {
            state.damages.suspected = Some((offset, now));
            suspects.push_back(Suspect { id: self.id, offset, bytes });
            dir.suspected.notify_one();
        }
    }

    /// Runs a short job that reads the log, and reports the damage that it finds.
    pub(super) async fn examine<T: Send + 'static>(
        self: &Arc<Self>,
        job: impl FnOnce(&Fs, &mut Log) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let partition = Arc::clone(self);
        let examine = move |fs: &Fs| {
            let mut log = partition.log();
            let result = job(fs, &mut log);
            partition.note_damage(&log);
            result
        };
        self.disk().read(examine).await.map_err(io::Error::other)?
    }

    /// Runs the check of a slice. Returns false if it finds new damage, so that the slice must be read again.
    pub(super) async fn passes(self: &Arc<Self>, check: Check) -> io::Result<bool> {
        let checked = self.disk().read_slow(move |_| check.run()).await.map_err(io::Error::other)?;
        let partition = Arc::clone(self);
        let passes = !checked.has_found_damage();
        let finish = move |_: &Fs| {
            let mut log = partition.log();
            log.finish_check(checked)?;
            if !passes {
                partition.note_damage(&log);
            }
            Ok(passes)
        };
        self.disk().read(finish).await.map_err(io::Error::other)?
    }

    /// Checks about `bytes` of one segment. Returns None at the log end.
    pub async fn check(
        self: &Arc<Self>,
        from: CheckPoint,
        bytes: u64,
        depth: Depth,
    ) -> io::Result<Option<CheckedStep>> {
        let Some(check) = self.examine(move |fs, log| log.begin_check(fs, from, bytes, depth)).await? else {
            return Ok(None);
        };
        let checked = self.disk().read_slow(move |_| check.run()).await.map_err(io::Error::other)?;
        let bytes = checked.size_bytes();
        let finish = move |fs: &Fs, log: &mut Log| {
            let next = log.finish_check(checked)?;
            let corrected = log.correct_txn_index(fs, from.offset)?;
            Ok((CheckedStep { next, bytes, damage: log.damage() }, corrected))
        };
        let (step, corrected) = self.examine(finish).await?;
        if let Some(file) = corrected {
            let topic = &self.topic;
            let partition = self.id.partition;
            let file = file.display();
            logging::warn!(%topic, partition, %file, "corrected a damaged transaction index");
            for count in [&self.dir_damage().found, &self.dir_damage().repaired] {
                count.fetch_add(1, Ordering::Relaxed);
            }
        }
        Ok(Some(step))
    }

    /// Makes the next `check_for_copy` read the records again, because an upload could not.
    pub fn distrust_check_for_copy(&self) {
        self.state().damages.checked_for_copy = None;
    }

    /// Prepares a patch whose missing offsets will be discarded.
    pub async fn find_lost_markers(self: &Arc<Self>, mut patch: Patch) -> io::Result<Patch> {
        self.examine(move |fs, log| log.find_lost_markers(fs, &mut patch).map(|()| patch)).await
    }

    /// Checks a segment before it is copied to the bucket. Fails if it is damaged.
    pub async fn check_for_copy(self: &Arc<Self>, offsets: Range<Offset>) -> io::Result<()> {
        let now = self.state().context.clock.now();
        let checked = self.state().damages.checked_for_copy.clone();
        let is_recent =
            checked.is_some_and(|(checked, since)| checked == offsets && now - since < COPY_RECHECK_AFTER);
        let depth = if is_recent { Depth::Headers } else { Depth::Records };
        let mut point = CheckPoint::at(offsets.start.0);
        let Range { start, end } = offsets;
        while point.offset < end.0
            && let Some(step) = self.check(point, CHECK_STEP_BYTES, depth).await?
        {
            if let Some(damage) =
                step.damage.into_iter().find(|d| d.offsets.end > start.0 && d.offsets.start < end.0)
            {
                return Err(damage.into());
            }
            point = step.next;
        }
        if !is_recent {
            self.state().damages.checked_for_copy = Some((start..end, now));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consumers_that_fetch_new_records_together_do_not_start_a_check() {
        let (mut damages, at) = (Damages::default(), |ms| Instant::from_start(Duration::from_millis(ms)));
        for offset in 0..10 {
            for connection in 0..40 {
                assert!(!damages.is_repeated(
                    connection,
                    offset,
                    at(offset.unsigned_abs() * 1000 + connection)
                ));
            }
        }
        assert!(damages.is_repeated(39, 9, at(9040)), "the same connection");
        assert!(damages.is_repeated(99, 9, at(9500)), "a consumer that has restarted");
        assert_eq!(damages.fetches.len(), READERS_MAX);
    }
}
