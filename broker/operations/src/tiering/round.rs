//! The rounds of one replica: when they run, what they share, and how their failures are reported.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use host::{Backoff, Mutex};
use metadata::Image;
use metadata::config_layers::Source;
use protocol::ids::{Offset, PartitionId};
use replica::cluster::controller_link::ControllerLink;
use replica::partition::{Partition, Role};
use replica::replication::deleted_files;
use replica::replication::local_logs::LocalLogs;
use replica::replication::peers::Peers;
use settings::tiering::Tiering;
use settings::topic_settings::TopicSettings;
use storage::{ClosedSegment, Hold, Retention};
use tiered::{Flaw, Manifest, RemoteError, RemoteLog, RemoteSegment, RemoteStore};
use tracing::Instrument;

use super::leader::Leadership;
use super::mark::Marking;
use super::{copy_back, deadline, follower, needs_rounds};

/// Why a step of a round failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum RoundError {
    #[error(transparent)]
    Remote(#[from] RemoteError),
    #[error("the local log failed: {0}")]
    Log(#[from] std::io::Error),
    #[error("{0}")]
    Flaw(Flaw),
}

/// When the next round is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// There is more to do.
    Now,
    /// The round waits for another broker or for a restore.
    Soon,
    Regular,
}

const SOON: Duration = Duration::from_secs(1);
/// The segments of one replica that are checked at the same time.
const CHECKS_AT_ONCE: usize = 8;

/// One round of one replica.
pub(super) struct Round<'a> {
    pub(super) logs: &'a LocalLogs,
    pub(super) link: &'a Arc<ControllerLink>,
    pub(super) store: &'a RemoteStore,
    pub(super) marking: &'a Marking,
    pub(super) peers: &'a Peers,
    pub(super) partition: &'a Arc<Partition>,
    pub(super) remote: &'a Arc<RemoteLog>,
    pub(super) image: Arc<Image>,
    pub(super) settings: Arc<TopicSettings>,
    /// The role and the leader epoch. The round changes the log only while they hold.
    pub(super) role: (Role, i32),
    /// The time against which ages are checked.
    pub(super) now_ms: i64,
    /// The time until the next regular round.
    pub(super) interval: Duration,
    /// The failure that the round reports.
    failure: Mutex<Option<RoundError>>,
}

/// Runs rounds until the replica needs none.
pub(super) async fn repeat(
    logs: &LocalLogs,
    link: &Arc<ControllerLink>,
    store: &RemoteStore,
    (marking, peers): (&Marking, &Peers),
    partition: Arc<Partition>,
) -> PartitionId {
    let (clock, partition) = (logs.host.clock(), &partition);
    let millis = |name| Duration::from_millis(logs.config.server.long(name).unsigned_abs());
    let regular = millis("remote.log.manager.task.interval.ms");
    let mut leadership = Leadership::default();
    let mut backoff = Backoff::new(
        logs.host.entropy(),
        millis("remote.log.manager.task.retry.backoff.ms"),
        millis("remote.log.manager.task.retry.backoff.max.ms"),
    );
    loop {
        let image = logs.metadata.applied();
        let Some(remote) = partition.remote().filter(|_| needs_rounds(logs, partition, &image)) else {
            partition.set_tiering_error(None);
            return partition.id;
        };
        let settings = logs.settings(partition, &image);
        let (now_ms, role, failure) = (logs.expiry_time_ms(), partition.role_and_epoch(), Mutex::default());
        let interval = if role.0 == Role::Leader { deadline::interval(&settings, regular) } else { regular };
        let round = Round {
            logs,
            link,
            store,
            marking,
            peers,
            partition,
            remote,
            image,
            settings,
            role,
            now_ms,
            interval,
            failure,
        };
        let span = logging::debug_span!( "tiering_round", topic = %partition.topic, partition = partition.id.partition);
        // Cancellation is safe: the claim is dropped, and the next leader sweeps the objects.
        let result = tokio::select! {
            biased;
            // A request without a response must not delay the first round in a new role.
            () = partition.leaves(role) => Ok(Next::Now),
            // Boxed, because thousands of replicas wait for their next round.
            result = Box::pin(round.run(&mut leadership).instrument(span)) => result,
        };
        let next = round.step(result).unwrap_or(Next::Regular);
        let has_failed = round.report();
        if !has_failed {
            backoff.reset();
        }
        let wait = match next {
            Next::Now => continue,
            _ if has_failed => interval.max(regular.min(SOON)),
            Next::Soon => interval.min(SOON),
            Next::Regular if round.is_short_of_space() => interval.min(SOON),
            Next::Regular => interval,
        };
        drop(round);
        // The jitter spreads the requests of partitions that started together.
        let mut wait = wait.mul_f64(1.0 - logs.host.entropy().below(200) as f64 / 1000.0);
        if has_failed {
            wait = wait.min(backoff.next_wait());
        }
        let _ = clock.timeout(wait, due(partition, remote, has_failed)).await;
    }
}

/// Waits until a round is needed before its regular time. Cancellation is safe.
async fn due(partition: &Partition, remote: &RemoteLog, has_failed: bool) {
    tokio::select! {
        biased;
        () = partition.tiering_due() => {}
        // Consumers that retry a damaged object must not end the pause after each failure.
        () = remote.suspected(), if !has_failed => {}
    }
}

impl Round<'_> {
    async fn run(&self, leadership: &mut Leadership) -> Result<Next, RoundError> {
        let dir = self.logs.log_dirs.dir(&self.partition.place().log_dir).filter(|dir| dir.is_usable());
        let Some(dir) = dir.cloned() else { return Ok(Next::Regular) };
        if self.settings.tiering.is_some() && !dir.files.is_marked_tiered() {
            dir.disk
                .clone()
                .run_slow(move |fs| dir.files.mark_tiered(fs))
                .await
                .map_err(RemoteError::from)??;
        }
        let is_noted = self.settings.tiering.is_none() || self.partition.note_emptiness(self.role).await;
        let next = if self.role.0 == Role::Leader {
            self.step(self.measure().await);
            let result = leadership.run(self).await;
            self.step(self.measure().await);
            result?
        } else {
            *leadership = Leadership::default();
            follower::run(self).await?
        };
        match next {
            Next::Regular if self.settings.deletes_remote => copy_back::run(self).await,
            Next::Regular if !is_noted => Ok(Next::Soon),
            next => Ok(next),
        }
    }

    async fn measure(&self) -> Result<(), RoundError> {
        self.partition.measure_uncopied(self.copied_end()).await?;
        Ok(())
    }

    /// The end of the last known manifest.
    pub(super) fn copied_end(&self) -> Offset {
        Offset(self.remote.manifest().map_or(0, |manifest| manifest.end()))
    }

    /// Records the failure of a step, so that the round can continue with the next one. A failure of the log counts
    /// before those of the store.
    pub(super) fn step<T>(&self, result: Result<T, RoundError>) -> Option<T> {
        let note = |error: RoundError| {
            let mut failure = self.failure.lock();
            if matches!(
                (&*failure, &error),
                (None, _) | (Some(RoundError::Remote(_) | RoundError::Flaw(_)), RoundError::Log(_))
            ) {
                *failure = Some(error);
            }
        };
        result.map_err(note).ok()
    }

    /// Returns whether a step has failed.
    fn report(&self) -> bool {
        let (partition, logs, failure) = (self.partition, self.logs, self.failure.lock().take());
        let (topic, index) = (&partition.topic, partition.id.partition);
        deleted_files::remove_later(&logs.host, &logs.log_dirs, partition, self.settings.file_delete_delay);
        if partition.role_and_epoch() != self.role {
            // A former leader is expected to fail.
            return failure.is_some();
        }
        if let Some(RoundError::Log(error)) = &failure {
            partition.operation_failed(&logs.log_dirs, error);
        }
        match (partition.set_tiering_error(failure.as_ref().map(RoundError::to_string)), &failure) {
            (true, Some(error)) => {
                logging::warn!( %topic, partition = index, %error, "tiered storage failed; retrying")
            }
            (true, None) => {
                logging::info!( %topic, partition = index, "tiered storage works again")
            }
            (false, _) => {}
        }
        failure.is_some()
    }

    /// Whether manifests may have pages.
    pub(super) fn uses_pages(&self) -> bool {
        self.image.features.has_weir_formats_2()
    }

    pub(super) async fn upload(&self, segment: &ClosedSegment) -> Result<RemoteSegment, RoundError> {
        let (saves_timeline, replica) =
            (self.image.features.has_weir_formats_2(), self.partition.as_replica());
        let uploaded = self.remote.upload(segment, self.role.1, saves_timeline, &replica).await;
        if let Err(RemoteError::Local(_)) = uploaded {
            self.partition.distrust_check_for_copy();
        }
        let uploaded = uploaded?;
        if let Some(end) = uploaded.wrong_aborts_end {
            let (topic, partition, from) =
                (&self.partition.topic, self.partition.id.partition, segment.offsets.start);
            logging::warn!( %topic, partition, %from, "a transaction index contradicts the markers of its log; tiered storage has the list of the markers");
            self.step(self.partition.correct_aborts(from.0..end).await.map_err(RoundError::from));
        }
        Ok(uploaded.entry)
    }

    pub(super) fn is_short_of_space(&self) -> bool {
        self.logs.log_dirs.dir(&self.partition.place().log_dir).is_some_and(|dir| dir.room.is_short())
    }

    /// The settings, if segments move to the bucket.
    pub(super) fn copying(&self) -> Option<Tiering> {
        self.settings.tiering.filter(|tiering| tiering.copies)
    }

    /// Records in the bucket need no disk. Without copying, however, they delay the deletion of all later records.
    pub(super) fn hold(&self) -> Option<Hold> {
        let hold = self.logs.hold(self.partition);
        hold.filter(|_| self.copying().is_some() || !self.logs.is_nearly_full(self.partition))
    }

    /// A disk that is low on space keeps nothing that the bucket can take.
    pub(super) fn unless_short_of_space(&self, limits: Retention) -> Retention {
        if self.is_short_of_space() { Tiering::AT_ONCE } else { limits }
    }

    /// The end of the local segments that may be deleted once they are copied.
    pub(super) async fn locally_expired(&self) -> Result<Option<Offset>, RoundError> {
        let Some(tiering) = self.copying() else { return Ok(None) };
        let retention = self.unless_short_of_space(tiering.local_retention);
        Ok(self.partition.locally_expired(self.role, retention, self.now_ms).await?)
    }

    /// Checks some offsets of a segment in the bucket, unless a recent check has found a flaw there.
    pub(super) async fn flaw_of(
        &self,
        segment: &RemoteSegment,
        offsets: Range<i64>,
    ) -> Result<Option<Flaw>, RemoteError> {
        match self.remote.known_flaw(segment, &offsets) {
            None => self.partition.find_flaw(segment, offsets).await,
            known => Ok(known),
        }
    }

    /// Deletes the local segments below `end` whose copies are intact and have their records. Returns the names and
    /// the flaws of the other copies.
    pub(super) async fn delete_checked(
        &self,
        manifest: &Arc<Manifest>,
        mut end: Offset,
    ) -> Result<Vec<(String, Flaw)>, RoundError> {
        let (start, broken) = (self.partition.local_start().0, &self.logs.config.broken);
        // The check would correct the second bug.
        let is_trusted = broken.trusts_listed_objects || broken.copies_unstable_segments;
        let listed = manifest.segments_from(start).iter();
        let listed: Vec<_> =
            listed.take_while(|segment| segment.base_offset < end.0 && !is_trusted).collect();
        let checks: Vec<_> = (listed.iter())
            .map(|one| self.flaw_of(one, one.base_offset.max(start)..one.end_offset.min(end.0)))
            .collect();
        let results: Vec<_> = stream::iter(checks).buffered(CHECKS_AT_ONCE).try_collect().await?;
        let mut flaws = Vec::new();
        for (segment, flaw) in listed.into_iter().zip(results) {
            if let Some(flaw) = flaw {
                end = end.min(Offset(segment.base_offset));
                flaws.push((segment.name.clone(), flaw));
            }
        }
        self.delete_copied(manifest, end).await?;
        Ok(flaws)
    }

    /// The next round after one that was to delete the segments below `end`, because those below `expired` are due.
    pub(super) fn after_deletion(&self, manifest: &Manifest, end: Offset, expired: Offset) -> Next {
        let has_more = self.partition.local_start() >= end && end.0 < expired.0.min(manifest.end());
        if has_more { Next::Now } else { Next::Regular }
    }

    pub(super) async fn delete_copied(
        &self,
        manifest: &Arc<Manifest>,
        end: Offset,
    ) -> Result<(), RoundError> {
        if manifest.end() <= self.partition.local_start().0 {
            return Ok(());
        }
        let segments = self.partition.delete_copied(self.role, Arc::clone(manifest), end).await?;
        if segments > 0 {
            let (topic, partition) = (&self.partition.topic, self.partition.id.partition);
            let local_start = self.partition.local_start();
            logging::info!( %topic, partition, segments, %local_start, "copied segments deleted from the disk");
        }
        Ok(())
    }

    /// `follower.fetch.last.tiered.offset.enable`. Unlike in Kafka, it applies unless it is set to false.
    pub(super) fn replicas_skip_copied_records(&self) -> bool {
        const NAME: &str = "follower.fetch.last.tiered.offset.enable";
        let configs = self.logs.configs(&self.image);
        let is_set = configs.of(NAME).iter().any(|layer| layer.source != Source::Default);
        !is_set || configs.value(NAME) == protocol::config::Value::Boolean(true)
    }
}
