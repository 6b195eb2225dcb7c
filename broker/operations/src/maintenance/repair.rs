//! Replaces damaged batches with intact copies from the other replicas, in any role, or from the bucket.
//!
//! Each source supplies the batches that it has intact, so the replicas may all be damaged in different places.
//! Damage that exact batches cannot repair needs a new log (`refetch`). Damage without an intact copy stays, and the
//! repair is tried again until it succeeds or the operator discards the offsets.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use host::Backoff;
use replica::cluster::controller_link::ControllerLink;
use replica::disks::free_space::Writer;
use replica::partition::{Partition, PatchError, Role};
use replica::replication::local_logs::LocalLogs;
use replica::replication::peers::{CopyError, Peers};
use storage::{Damage, Patch};
use tracing::Instrument;
use wire::client::ClientSecurity;

use super::log_cleaner::LogCleaner;
use super::refetch;

const RETRY_WAIT_MIN: Duration = Duration::from_millis(500);
const RETRY_WAIT_MAX: Duration = Duration::from_secs(30);
const BUCKET_TIMEOUT: Duration = Duration::from_secs(60);
/// How often a repair starts again because compaction or a truncation has changed the log.
const RESTARTS_MAX: usize = 3;

#[derive(Debug, thiserror::Error)]
enum SourceError {
    #[error("broker {id} cannot be asked ({why})")]
    Replica { id: i32, why: CopyError },
    #[error("the bucket cannot be read (no response)")]
    BucketTimedOut,
    #[error("the bucket cannot be read ({0})")]
    Bucket(tiered::RemoteError),
}

/// The operator's decision to give up damaged offsets.
#[derive(Clone, Debug)]
pub(crate) struct Discard {
    pub(crate) offsets: Range<i64>,
    /// Also if a source cannot be reached.
    pub(crate) is_forced: bool,
}

/// Why a repair has stopped.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RepairError {
    #[error("an intact copy may still exist: {0}. Try again when it is available, or use --force")]
    Unasked(String),
    #[error("cannot verify the replica from which the log would be fetched again: {0}")]
    Unverified(#[from] CopyError),
    #[error(
        "the controller has not taken this replica out of the ISR, which must precede a new copy of its log"
    )]
    StillEligible,
    #[error("a new copy of the log needs {0} free bytes on its disk")]
    NoSpace(u64),
    #[error(transparent)]
    Patch(#[from] PatchError),
}

#[derive(Clone, Copy, Debug)]
enum Source {
    Replica(i32),
    Bucket,
}

/// How a patch was completed.
struct Filled {
    /// Why a source could not be reached.
    unasked: Option<String>,
    /// Exact batches do not complete it: the logs are compacted differently, or this log cannot confirm their leader epochs.
    needs_new_log: bool,
}

pub(crate) struct Repairer {
    logs: LocalLogs,
    link: Arc<ControllerLink>,
    cleaner: Arc<LogCleaner>,
    peers: Peers,
}

impl Repairer {
    pub(crate) fn new(
        logs: &LocalLogs,
        link: &Arc<ControllerLink>,
        cleaner: &Arc<LogCleaner>,
        security: Option<ClientSecurity>,
    ) -> Repairer {
        Repairer {
            logs: logs.clone(),
            link: Arc::clone(link),
            cleaner: Arc::clone(cleaner),
            peers: Peers::new(logs, security),
        }
    }

    /// Runs until the broker stops. Log dirs do not wait for each other.
    pub(crate) async fn run(&self) {
        join_all(self.logs.log_dirs.all().map(|dir| self.serve(dir.files.path()))).await;
    }

    async fn serve(&self, log_dir: &Path) {
        let (clock, dir) = (self.logs.host.clock(), self.logs.replicas.damage.of(log_dir));
        loop {
            dir.repair_due.notified().await;
            let mut backoff = Backoff::new(self.logs.host.entropy(), RETRY_WAIT_MIN, RETRY_WAIT_MAX);
            while self.repair_all(log_dir).await {
                // Cancellation is safe: the notification only triggers an earlier pass.
                if clock.timeout(backoff.next_wait(), dir.repair_due.notified()).await.is_ok() {
                    backoff.reset();
                }
            }
        }
    }

    /// Returns whether damage remains.
    async fn repair_all(&self, log_dir: &Path) -> bool {
        let mut remains = false;
        let mut damaged = self.logs.replicas.all();
        damaged
            .retain(|p| p.place().log_dir == log_dir && (p.is_repair_requested() || !p.damage().is_empty()));
        // Readers wait for the first attempt.
        damaged.sort_by_key(|partition| !partition.is_repair_requested());
        for partition in damaged {
            if self.logs.log_dirs.is_offline(log_dir) {
                return false;
            }
            let is_requested = partition.is_repair_requested();
            let span =
                logging::debug_span!( "repair", topic = %partition.topic, partition = partition.id.partition);
            let result = self.repair(&partition, None).instrument(span).await;
            partition.end_repair_attempt();
            remains |= !partition.damage().is_empty();
            let (topic, index, log_dir) = (&partition.topic, partition.id.partition, log_dir.display());
            match result {
                Err(error) => {
                    logging::warn!( %topic, partition = index, %log_dir, %error, "cannot repair damaged records; retrying")
                }
                Ok(_) if is_requested && !partition.damage().is_empty() => logging::error!(
                    %topic,
                    partition = index,
                    %log_dir,
                    "found no intact copy of damaged records; retrying. List them with `weir partition verify`, or give \
                     them up with `weir partition discard-damaged`"
                ),
                Ok(_) => {}
            }
        }
        remains
    }

    /// Repairs the known damage of a replica as far as possible. Returns the offsets that it has discarded.
    ///
    /// It must not be cancelled while the broker runs, because the next repair would share a file with its disk job.
    pub(crate) async fn repair(
        &self,
        partition: &Arc<Partition>,
        discard: Option<&Discard>,
    ) -> Result<Vec<Damage>, RepairError> {
        let _turn = partition.repair_turn().await;
        let (mut offset, mut restarts, mut all_discarded, mut failure) = (i64::MIN, 0, Vec::new(), None);
        let mut has_reached_all = true;
        partition.replace_lost_files().await.map_err(|error| self.log_failed(partition, error))?;
        while let Some((damage, mut patch)) = partition.begin_repair(offset).await.map_err(PatchError::Log)? {
            let Filled { unasked, needs_new_log } =
                self.fill(partition, &damage, &mut patch, discard.is_some()).await;
            if needs_new_log && discard.is_none() {
                match self.refetch(partition, &damage).await {
                    Ok(true) => break,
                    Ok(false) => {}
                    Err(error @ RepairError::NoSpace(_)) => failure = Some(error),
                    Err(error) => return Err(error),
                }
            }
            has_reached_all &= unasked.is_none();
            let (is_full, is_repaired) = (patch.is_full(), patch.is_useful());
            if discard.is_some() && !is_full && !patch.missing().is_empty() {
                patch = partition.find_lost_markers(patch).await.map_err(PatchError::Log)?;
            }
            let discarded =
                discard.filter(|_| !is_full).map_or_else(Vec::new, |discard| patch.discard(&discard.offsets));
            if let Some(unasked) =
                unasked.filter(|_| !discarded.is_empty() && discard.is_some_and(|d| !d.is_forced))
            {
                return Err(RepairError::Unasked(unasked));
            }
            let applied = if patch.is_useful() { Some(partition.apply_patch(patch).await) } else { None };
            match applied {
                Some(Ok(true)) => {
                    partition.continue_restoring();
                    self.report(partition, &damage, is_repaired, &discarded);
                    all_discarded
                        .extend(discarded.into_iter().map(|offsets| Damage { offsets, ..damage.clone() }));
                    if is_full {
                        continue;
                    }
                }
                Some(Ok(false)) if restarts < RESTARTS_MAX => {
                    restarts += 1;
                    continue;
                }
                Some(Err(PatchError::Log(error))) => return Err(self.log_failed(partition, error)),
                // Other ranges may need no free space.
                Some(Err(error)) => failure = Some(error.into()),
                Some(Ok(false)) | None => {}
            }
            offset = damage.offsets.end;
        }
        // After a failure, a copy may exist that this replica could not take.
        if has_reached_all && failure.is_none() {
            partition.end_restoring();
        }
        let Some(failure) = failure else { return Ok(all_discarded) };
        self.stop_leading(partition).await;
        Err(failure)
    }

    /// Lets an intact replica lead, if there is one.
    async fn stop_leading(&self, partition: &Partition) {
        if partition.role() == Role::Leader
            && let Ok(Some(intact)) =
                refetch::find_intact_replica(&self.logs, &self.peers, partition, 0).await
        {
            refetch::withdraw(&self.logs, &self.link, partition, intact).await;
        }
    }

    /// Sets the log aside, so that it is fetched again. Returns false if no intact replica can supply it.
    async fn refetch(&self, partition: &Arc<Partition>, damage: &Damage) -> Result<bool, RepairError> {
        if self.logs.other_isr_members(&self.logs.metadata.current(), partition.id).is_empty() {
            return Ok(false);
        }
        let size_bytes = partition.measure().log.size_bytes;
        let dir = self.logs.log_dirs.dir(&partition.place().log_dir);
        if dir.is_some_and(|dir| dir.room.spare_bytes(Writer::Optional) < size_bytes) {
            return Err(RepairError::NoSpace(size_bytes));
        }
        let Some(intact) =
            refetch::find_intact_replica(&self.logs, &self.peers, partition, damage.offsets.start).await?
        else {
            return Ok(false);
        };
        let epoch = refetch::withdraw(&self.logs, &self.link, partition, intact)
            .await
            .ok_or(RepairError::StillEligible)?;
        if !partition.set_log_aside(epoch).await.map_err(|error| self.log_failed(partition, error))? {
            return Err(RepairError::StillEligible);
        }
        logging::warn!( topic = %partition.topic, partition = partition.id.partition, leader = intact,
            "fetching a damaged log again; when it is in sync, delete the old one with `weir storage stray discard`");
        partition.dir_damage().repaired.fetch_add(1, Ordering::Relaxed);
        self.cleaner.uncleanable().remove(&partition.id);
        Ok(true)
    }

    fn log_failed(&self, partition: &Partition, error: std::io::Error) -> RepairError {
        partition.operation_failed(&self.logs.log_dirs, &error);
        PatchError::Log(error).into()
    }

    fn report(&self, partition: &Partition, damage: &Damage, is_repaired: bool, discarded: &[Range<i64>]) {
        let (topic, index, place) = (&partition.topic, partition.id.partition, partition.place());
        let log_dir = place.log_dir.display();
        if is_repaired || discarded.is_empty() {
            let (first_offset, last_offset) = (damage.offsets.start, damage.offsets.end - 1);
            let is_left = |left: &Damage| damage.offsets.contains(&left.offsets.start);
            let complete = discarded.is_empty() && !partition.damage().iter().any(is_left);
            logging::warn!( %topic, partition = index, first_offset, last_offset, complete, %log_dir, "repaired damaged records");
            partition.dir_damage().repaired.fetch_add(u64::from(complete), Ordering::Relaxed);
        }
        for offsets in discarded {
            let (first_offset, last_offset) = (offsets.start, offsets.end - 1);
            logging::warn!( %topic, partition = index, first_offset, last_offset, %log_dir, "discarded damaged records on request");
        }
        self.cleaner.uncleanable().remove(&partition.id);
        partition.request_tiering();
    }

    /// Completes a patch from all sources.
    async fn fill(
        &self,
        partition: &Arc<Partition>,
        damage: &Damage,
        patch: &mut Patch,
        may_guess: bool,
    ) -> Filled {
        let image = self.logs.metadata.current();
        let assigned = image.topics.partition(partition.id.topic_id, partition.id.partition);
        let replicas = assigned
            .iter()
            .flat_map(|assigned| &assigned.replicas)
            .filter(|id| **id != self.logs.config.node_id);
        let sources: Vec<Source> = replicas.map(|id| Source::Replica(*id)).chain([Source::Bucket]).collect();
        let (mut available, mut unasked) = (Vec::new(), None);
        let mut whole = patch.clone();
        for source in sources {
            match self.take_from(source, partition, &mut whole, false).await {
                Ok(()) => available.push(source),
                Err(why) => unasked = Some(why),
            }
        }
        let mut with_gaps = whole.clone();
        for source in available {
            unasked = self.take_from(source, partition, &mut with_gaps, true).await.err().or(unasked);
        }
        let is_compacted = patch.is_compacted || self.logs.settings(partition, &image).compacted;
        let has_same_size = with_gaps.is_exact() && !damage.is_missing();
        let is_discarded = !is_compacted && with_gaps.is_whole_or_discarded();
        // Batches of a differently compacted copy bring deleted keys back: one of the logs may have dropped the tombstone.
        if has_same_size || partition.was_gap(damage) || is_compacted && may_guess {
            *patch = with_gaps;
        } else if !patch.is_compacted {
            *patch = whole;
        }
        if unasked.is_none() {
            patch.confirm_own();
        }
        let lacks_batches = !patch.missing().is_empty() && !patch.is_full();
        let needs_new_log = lacks_batches && !is_discarded && (is_compacted || unasked.is_none());
        let mirror = self.logs.settings(partition, &image).writes.mirror.clone();
        let unasked = unasked.map(|why| why.to_string()).or(mirror.map(|mirror| {
            format!("the source of mirror {mirror} may have these records, and Weir cannot ask it")
        }));
        Filled { unasked, needs_new_log }
    }

    async fn take_from(
        &self,
        source: Source,
        partition: &Arc<Partition>,
        patch: &mut Patch,
        allows_gaps: bool,
    ) -> Result<(), SourceError> {
        let (clock, mut requested_to) = (self.logs.host.clock(), i64::MIN);
        while let Some(missing) = patch.missing().into_iter().find(|missing| missing.end > requested_to)
            && !patch.is_full()
        {
            let from = missing.start.max(requested_to);
            // Cancellation is safe: both only read.
            let range = match source {
                Source::Replica(id) => self
                    .peers
                    .copy(id, partition, from..missing.end)
                    .await
                    .map_err(|why| SourceError::Replica { id, why })?,
                Source::Bucket => {
                    let copied = clock.timeout(BUCKET_TIMEOUT, partition.copy_from_bucket(from)).await;
                    let copied = copied.map_err(|_| SourceError::BucketTimedOut)?;
                    copied.map_err(SourceError::Bucket)?
                }
            };
            if range.offsets.end <= from {
                break;
            }
            patch.take(&range, allows_gaps);
            requested_to = range.offsets.end;
        }
        Ok(())
    }
}
