//! The changes that tiered storage makes to a local log, and what a replica knows about the bucket. The module
//! `tiering` calls these functions.
//!
//! **Invariant:** a segment is deleted only if a manifest lists its records with the same leader epochs. The check and
//! the deletion are one disk job, so no truncation comes between them.

mod backup;
mod bundles;
mod checks;
mod objects;

use std::io;
use std::ops::Range;
use std::sync::Arc;

use host::Fs;
use protocol::ids::Offset;
use settings::tiering::Tiering;
use storage::{Authority, ClosedSegment, Log, Remainder, RemotePart, Retention};
use tiered::{LocalView, Manifest, RemoteLog};
use tokio::sync::watch;

use super::{Partition, Role, State};

/// The part of [`State`] that tiered storage uses.
#[derive(Debug)]
pub(super) struct Tiers {
    pub(super) local_start: Offset,
    /// The log is new or was emptied, so the bucket may have records that this replica does not know of.
    pub(super) is_unverified: bool,
    /// This leader serves nothing until it has read the manifest.
    pub(super) awaits_manifest: bool,
    /// Followers without records start here instead of at the log start.
    pub(super) new_replicas_start: Option<Offset>,
    /// The leader epoch in which the leader has sent this follower to the bucket, and the leader's local log start.
    redirect: Option<(i32, Offset)>,
    /// A copy was truncated to here. It may get other records with the same epochs.
    truncated_to: Option<Offset>,
    /// The local data that the bucket has too, and the closed segments that it lacks.
    copied_bytes: u64,
    uncopied: Remainder,
    /// When the oldest record was appended that no segment in the bucket has, and the oldest that no bundle has either.
    uncopied_since_ms: Option<i64>,
    unsaved_since_ms: Option<i64>,
    /// What the log's directory says: whether it is rightly empty, and where it ends then. None until it was written.
    noted_empty: Option<Option<Offset>>,
    error: Option<String>,
    backup_set_aside_bytes: u64,
    /// True from a check that has found damage in the backup until the log is copied again.
    backup_damage: Option<watch::Sender<bool>>,
    /// The directory of the generation that this broker has last completed.
    backup_dir: Option<String>,
    discards: Vec<objects::BucketDiscard>,
}

/// What is stored where. Followers do not know the current manifest, so only `local_start` and `error` are exact there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteStatus {
    /// False if the bucket may have records, but the manifest was not read. The sizes in the bucket are 0 then.
    pub is_known: bool,
    pub remote_bytes: u64,
    pub remote_segments: usize,
    /// The local bytes that the bucket lacks, including the active segment.
    pub uncopied_bytes: u64,
    /// The closed segments that the bucket lacked at the last round, and their size.
    pub uncopied_segments: usize,
    pub uncopied_closed_bytes: u64,
    /// When the oldest record that the bucket lacked at the last round was appended.
    pub uncopied_since_ms: Option<i64>,
    /// `weir.remote.copy.max.delay.ms`, if segments are copied.
    pub copy_delay_ms_max: Option<i64>,
    /// The size of the segments in the bucket whose records a leader's log lacked.
    pub set_aside_bytes: u64,
    /// The offset after the last copied one. None if the bucket has no segment.
    pub copied_end: Option<Offset>,
    pub local_start: Offset,
    /// Segments below the log start that the manifest still lists.
    pub undeleted_bytes: u64,
    pub undeleted_segments: usize,
    /// This leader sends new replicas to the end of the copied records, instead of its local log start.
    pub new_replicas_skip_copied: bool,
    /// Why the last round failed.
    pub error: Option<String>,
}

impl Tiers {
    pub(super) fn new(log: &Log) -> Tiers {
        Tiers {
            local_start: log.local_log_start_offset(),
            is_unverified: is_empty(log) && log.latest_leader_epoch().is_none(),
            awaits_manifest: false,
            new_replicas_start: None,
            redirect: None,
            truncated_to: None,
            copied_bytes: 0,
            uncopied: Remainder::default(),
            uncopied_since_ms: None,
            unsaved_since_ms: None,
            noted_empty: None,
            error: None,
            backup_set_aside_bytes: 0,
            backup_damage: None,
            backup_dir: None,
            discards: Vec::new(),
        }
    }

    /// Records that this follower has fetched successfully.
    pub(super) fn has_fetched(&mut self) {
        self.redirect = None;
        self.is_unverified = false;
    }

    pub(super) fn was_truncated(&mut self, end: Offset) {
        self.truncated_to = Some(self.truncated_to.map_or(end, |earlier| earlier.min(end)));
    }
}

fn is_empty(log: &Log) -> bool {
    log.log_start_offset() == log.log_end_offset()
}

impl State {
    pub(super) fn tiering(&self) -> Option<Tiering> {
        self.settings()?.tiering
    }

    /// Whether a new leader must read the manifest first. Otherwise a replica that lost its disk would write at offset
    /// 0, and so abandon all records in the bucket. In the first leader epoch nothing can be there, unless the topic is
    /// being restored.
    pub(super) fn needs_manifest(&self, log: &Log) -> bool {
        let may_have_records =
            self.tiering().is_some_and(|tiering| tiering.is_restored || self.membership.leader_epoch > 0);
        let is_known = !self.tiers.is_unverified || !is_empty(log);
        // An earlier leader may have loaded only a part of a compacted log.
        let is_loaded = self.settings().and_then(|settings| settings.backup).is_some_and(|it| it.is_restored);
        (is_loaded || may_have_records && !is_known) && self.context.remote.is_some()
    }

    fn view(&self, log: &Log) -> LocalView {
        LocalView {
            log_start: log.log_start_offset().0,
            local_start: log.local_log_start_offset().0,
            end: log.log_end_offset().min(self.tiers.truncated_to.unwrap_or(Offset(i64::MAX))).0,
            epochs: log.leader_epochs().to_vec(),
        }
    }
}

impl Partition {
    /// None if the broker has no store.
    pub fn remote(&self) -> Option<&Arc<RemoteLog>> {
        self.remote.as_ref()
    }

    /// The first offset on this broker's disk.
    pub fn local_start(&self) -> Offset {
        self.state().tiers.local_start
    }

    pub fn has_remote_records(&self) -> bool {
        let state = self.state();
        state.tiers.local_start > state.offsets.log_start
    }

    /// Waits until a round of tiering is needed before its regular time. Cancellation is safe.
    pub async fn tiering_due(&self) {
        self.tiering_due.notified().await;
    }

    pub fn request_tiering(&self) {
        self.tiering_due.notify_one();
    }

    /// Whether the topic is tiered, or still has records in the bucket.
    pub fn is_tiered(&self) -> bool {
        let is_enabled = self.state().tiering().is_some();
        is_enabled || self.has_remote_records()
    }

    /// None unless the topic is tiered. Never waits.
    pub fn remote_status(&self) -> Option<RemoteStatus> {
        if !self.is_tiered() {
            return None;
        }
        let local_bytes = self.measure().log.size_bytes;
        let manifest = self.remote().and_then(|remote| remote.manifest());
        let is_known = manifest.is_some() || !(self.has_remote_records() || self.awaits_manifest());
        let manifest = manifest.unwrap_or_default();
        let state = self.state();
        let undeleted = &manifest.segments
            [..manifest.segments.len() - manifest.segments_from(state.offsets.log_start.0).len()];
        let no_store = self.remote.is_none().then(|| tiered::RemoteError::NoStore.to_string());
        Some(RemoteStatus {
            is_known,
            remote_bytes: manifest.size_bytes(),
            remote_segments: manifest.segments.len(),
            uncopied_bytes: local_bytes.saturating_sub(state.tiers.copied_bytes),
            uncopied_segments: state.tiers.uncopied.closed_segments,
            uncopied_closed_bytes: state.tiers.uncopied.closed_bytes,
            uncopied_since_ms: state.tiers.unsaved_since_ms,
            copy_delay_ms_max: state.tiering().filter(|t| t.copies).and_then(|t| t.copy_delay_ms_max),
            set_aside_bytes: manifest.abandoned.iter().map(|(segment, _)| segment.size_bytes).sum(),
            copied_end: manifest.segments.last().map(|last| Offset(last.end_offset)),
            local_start: state.tiers.local_start,
            undeleted_bytes: undeleted.iter().map(|segment| segment.size_bytes).sum(),
            undeleted_segments: undeleted.len(),
            new_replicas_skip_copied: state.tiers.new_replicas_start.is_some(),
            error: state.tiers.error.clone().or(no_store),
        })
    }

    /// The size of the partition in both tiers. None if the size in the bucket is not known.
    pub fn total_bytes(&self) -> Option<u64> {
        match self.remote_status().filter(|_| self.has_remote_records()) {
            Some(status) => status.copied_end.map(|_| status.remote_bytes + status.uncopied_bytes),
            None => Some(self.measure().log.size_bytes),
        }
    }

    /// Stores the outcome of a round. Returns whether it differs from the last one in success.
    pub fn set_tiering_error(&self, error: Option<String>) -> bool {
        let tiers = &mut self.state().tiers;
        tiers.new_replicas_start = tiers.new_replicas_start.filter(|_| error.is_none());
        std::mem::replace(&mut tiers.error, error).is_some() != tiers.error.is_some()
    }

    pub fn set_new_replicas_start(&self, leader_epoch: i32, start: Option<Offset>) {
        let mut state = self.state();
        state.tiers.new_replicas_start = start.filter(|_| state.membership.leads_in(leader_epoch));
    }

    pub fn awaits_manifest(&self) -> bool {
        self.state().tiers.awaits_manifest
    }

    /// Records that the leader no longer has the next records of this follower, or does not want to send them.
    pub fn redirect_to_bucket(&self, leader_epoch: i32, leader_local_start: Offset) {
        let redirect = Some((leader_epoch, leader_local_start));
        if std::mem::replace(&mut self.state().tiers.redirect, redirect) != redirect {
            self.request_tiering();
        }
    }

    /// The local log start of the leader, if it has sent this follower to the bucket in this epoch.
    pub fn redirect(&self, leader_epoch: i32) -> Option<Offset> {
        let tiers = &mut self.state().tiers;
        tiers.redirect = tiers.redirect.filter(|(epoch, _)| *epoch == leader_epoch);
        tiers.redirect.map(|(_, start)| start)
    }

    /// Runs a short job on the log.
    async fn inspect<T: Send + 'static>(
        self: &Arc<Self>,
        job: impl FnOnce(&Partition, &Fs, &mut Log) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let partition = Arc::clone(self);
        self.disk()
            .read(move |fs| job(&partition, fs, &mut partition.log()))
            .await
            .map_err(io::Error::other)?
    }

    /// Runs a job that changes the log, unless the replica has another role or leader epoch by then.
    async fn change<T: Default + Send + 'static>(
        self: &Arc<Self>,
        (role, leader_epoch): (Role, i32),
        job: impl FnOnce(&Partition, &Fs, &mut Log) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let partition = Arc::clone(self);
        let changed = self.run_slow(move |fs| {
            let mut log = partition.log();
            if (partition.role(), partition.leader_epoch()) != (role, leader_epoch) {
                return Ok(T::default());
            }
            let result = job(&partition, fs, &mut log);
            let mut state = partition.state();
            state.cleanup.deleted.extend(log.take_deleted());
            state.observe(&mut log);
            result
        });
        changed.await.map_err(io::Error::other)?
    }

    /// The log as the manifest must reflect it. Also completes the leader epochs from the manifest.
    pub async fn compare_with(self: &Arc<Self>, manifest: Arc<Manifest>) -> io::Result<LocalView> {
        self.inspect(move |partition, _, log| {
            log.adopt_earlier_epochs(&manifest.epochs, Offset(manifest.end()));
            Ok(partition.state().view(log))
        })
        .await
    }

    /// Records that the manifest has no records that `view` contradicts.
    pub fn manifest_reflects(&self, view: &LocalView) {
        let tiers = &mut self.state().tiers;
        tiers.truncated_to = tiers.truncated_to.filter(|end| end.0 < view.end);
        tiers.is_unverified = false;
    }

    /// Measures the local data from `copied_end` on, and stores the result for `remote_status`.
    pub async fn measure_uncopied(self: &Arc<Self>, copied_end: Offset) -> io::Result<Remainder> {
        let saved_end = Offset(self.remote().map_or(0, |remote| remote.saved_end()));
        self.inspect(move |partition, fs, log| {
            let uncopied = log.remainder(fs, copied_end)?;
            let since_ms = log.first_appended_ms(fs, copied_end)?;
            let unsaved_since_ms =
                if saved_end > copied_end { log.first_appended_ms(fs, saved_end)? } else { since_ms };
            let mut state = partition.state();
            let has_deadline =
                state.tiering().is_some_and(|tiering| tiering.copies && tiering.copy_delay_ms_max.is_some());
            log.keep_append_times_from(has_deadline.then_some(copied_end));
            let tiers = &mut state.tiers;
            tiers.uncopied_since_ms = since_ms;
            tiers.unsaved_since_ms = unsaved_since_ms;
            tiers.copied_bytes = log.size_bytes() - uncopied.bytes;
            tiers.uncopied = uncopied;
            Ok(uncopied)
        })
        .await
    }

    /// The segment from `from` on, if it is closed, stable, and at least as old as `lag`.
    pub async fn segment_to_copy(
        self: &Arc<Self>,
        from: Offset,
        lag: Retention,
        now_ms: i64,
    ) -> io::Result<Option<ClosedSegment>> {
        self.inspect(move |partition, fs, log| {
            let is_broken = partition.state().context.broken.copies_unstable_segments;
            let stable = if is_broken { log.log_end_offset() } else { log.last_stable_offset() };
            let upper = stable.min(log.end_of_old_segments(fs, lag, now_ms)?);
            log.closed_segment(fs, from, upper)
        })
        .await
    }

    /// The first part of `offsets` that is in one closed segment.
    pub async fn part_to_copy(self: &Arc<Self>, offsets: Range<Offset>) -> io::Result<Option<ClosedSegment>> {
        self.inspect(move |_, fs, log| log.closed_part(fs, offsets)).await
    }

    /// When the oldest record that the segments in the bucket lacked at the last measurement was appended.
    pub fn uncopied_since_ms(&self) -> Option<i64> {
        self.state().tiers.uncopied_since_ms
    }

    /// Closes the active segment if `is_due` holds for the append time of its first batch from `from` on.
    pub async fn roll_if(
        self: &Arc<Self>,
        role: (Role, i32),
        from: Offset,
        is_due: impl FnOnce(i64) -> bool,
    ) -> io::Result<()> {
        let find = move |_: &Partition, fs: &Fs, log: &mut Log| {
            let start = log.segment_start(log.log_end_offset());
            Ok((start, log.first_appended_ms(fs, start.max(from))?))
        };
        let (start, since_ms) = self.inspect(find).await?;
        if !since_ms.is_some_and(is_due) {
            return Ok(());
        }
        self.change(role, move |partition, fs, log| {
            partition.state().durability.wants_flush = true;
            if log.segment_start(log.log_end_offset()) == start { log.roll(fs) } else { Ok(()) }
        })
        .await
    }

    /// The end of the closed segments that exceed the local retention, if there are any. Rolls an old active segment,
    /// so that it can be copied.
    pub async fn locally_expired(
        self: &Arc<Self>,
        role: (Role, i32),
        retention: Retention,
        now_ms: i64,
    ) -> io::Result<Option<Offset>> {
        let find = move |_: &Partition, fs: &Fs, log: &mut Log| {
            let end = log.end_of_old_segments(fs, retention, now_ms)?;
            Ok((end > log.local_log_start_offset())
                .then(|| (end, log.remainder(fs, end).map(|r| r.bytes == 0))))
        };
        let Some((end, is_all)) = self.inspect(find).await? else { return Ok(None) };
        if is_all? {
            self.change(role, move |partition, fs, log| {
                partition.state().durability.wants_flush = true;
                if log.log_end_offset() == end { log.roll(fs) } else { Ok(()) }
            })
            .await?;
        }
        Ok(Some(end))
    }

    /// Deletes the local segments below `end` that `manifest` lists. Returns their number.
    pub async fn delete_copied(
        self: &Arc<Self>,
        role: (Role, i32),
        manifest: Arc<Manifest>,
        end: Offset,
    ) -> io::Result<usize> {
        self.change(role, move |partition, fs, log| {
            let confirmed = partition.confirmed_end_in(fs, log, &manifest)?;
            log.delete_copied_segments(fs, end.min(confirmed))
        })
        .await
    }

    /// Raises the log start, at most to the high watermark.
    pub async fn delete_below(self: &Arc<Self>, role: (Role, i32), start: Offset) -> io::Result<()> {
        if start <= self.offsets().log_start {
            return Ok(());
        }
        self.change(role, move |_, fs, log| {
            log.advance_log_start(fs, start.min(log.high_watermark()), Authority::Retention)
        })
        .await
    }

    /// Lets a leader that awaits the manifest serve. Its log continues after `part`.
    pub async fn resume_as_leader(
        self: &Arc<Self>,
        leader_epoch: i32,
        part: Option<RemotePart>,
    ) -> io::Result<()> {
        self.change((Role::Leader, leader_epoch), move |partition, fs, log| {
            if !partition.awaits_manifest() {
                return Ok(());
            }
            if let Some(part) = part.filter(|part| part.offsets.end > log.log_end_offset()) {
                log.continue_after(fs, part)?;
            }
            // A copy uses the epochs of its source.
            if !partition.state().is_copy() {
                log.begin_leader_epoch(fs, leader_epoch)?;
            }
            let mut state = partition.state();
            state.replication.epoch_start = log.log_end_offset();
            state.tiers.awaits_manifest = false;
            state.tiers.is_unverified = false;
            Ok(())
        })
        .await
    }

    /// Replaces the log of a redirected follower with `part`. Returns false if that is no longer needed.
    pub async fn resume_as_follower(
        self: &Arc<Self>,
        leader_epoch: i32,
        part: RemotePart,
    ) -> io::Result<bool> {
        self.change((Role::Follower, leader_epoch), move |partition, fs, log| {
            let is_redirected = partition.state().tiers.redirect.take().is_some();
            let is_needed = is_redirected && part.offsets.end > log.log_end_offset();
            if is_needed {
                log.continue_after(fs, part)?;
            }
            Ok(is_needed)
        })
        .await
    }
}
