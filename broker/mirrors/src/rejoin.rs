//! Makes the logs of a former primary prefixes of the new primary's logs: saves their ends there, and then cuts them.
//!
//! **Invariant:** a record leaves its log only after the primary has committed and flushed its saved copy. Nothing else
//! is stored, so a new leader begins again.

mod comparison;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use host::{DiskGone, Mutex};
use metadata::Mirror;
use metadata::pair::calls::Failure;
use metadata::pair::{Pair, Phase, SAVED_TOPIC_PREFIX, saved_topic};
use protocol::ids::{Offset, PartitionId};
use protocol::{ErrorCode, Str, bounds};
use replica::partition::{Partition, ReplayError, Role};
use tokio::sync::Semaphore;
use wire::client::saved::TailLog;
use wire::client::{Cluster, ClusterError, SecurityError};

use super::partner::{Contact, Partner};
use super::source;
use super::{MirrorContext, Mirrors, OwnedTask};
use crate::local_copy::{self, MirrorError, SavedEnd};

const COMPARISONS_AT_ONCE: usize = 64;
const SAVES_AT_ONCE: usize = 8;
const RETRY_WAIT: Duration = Duration::from_secs(1);
const READ_BYTES: u64 = 1 << 20;
/// For the preview of one broker.
const NOTES_MAX: usize = 10;

#[derive(Debug, thiserror::Error)]
pub(super) enum RejoinError {
    #[error("the other cluster has not confirmed that it is the primary")]
    NoPrimary,
    #[error("{0}; the mirror's user needs READ on the topics there, and CREATE and WRITE on {prefix}*", prefix = SAVED_TOPIC_PREFIX)]
    Denied(ClusterError),
    #[error(transparent)]
    Primary(ClusterError),
    #[error(transparent)]
    Refused(#[from] Failure),
    #[error(transparent)]
    Security(#[from] SecurityError),
    #[error(transparent)]
    Read(#[from] ReplayError),
    #[error(transparent)]
    Cut(#[from] MirrorError),
    #[error(transparent)]
    Disk(#[from] DiskGone),
}

impl From<ClusterError> for RejoinError {
    fn from(error: ClusterError) -> RejoinError {
        match error.code() {
            Some(ErrorCode::TopicAuthorizationFailed) => RejoinError::Denied(error),
            _ => RejoinError::Primary(error),
        }
    }
}

struct RejoiningLog<'a>(&'a Arc<Partition>);

impl TailLog for RejoiningLog<'_> {
    type Error = RejoinError;

    async fn read(&self, offset: i64) -> Result<Bytes, RejoinError> {
        Ok(self.0.replay_from(Offset(offset), READ_BYTES).await?)
    }
}

/// The part of one broker in a rejoin.
struct Rejoin {
    context: Arc<MirrorContext>,
    mirror: Mirror,
    partner: Arc<Partner>,
    saves: Semaphore,
    /// The leader epochs in which copies were finished.
    finished: Mutex<BTreeMap<PartitionId, i32>>,
    failure: Mutex<Option<String>>,
}

/// Exists in every phase of a pair, for previews. It has a task only during a rejoin.
pub(super) struct RunningRejoin {
    rejoin: Arc<Rejoin>,
    _task: Option<OwnedTask>,
}

impl RunningRejoin {
    pub(super) fn start(
        context: &Arc<MirrorContext>,
        mirror: &Mirror,
        partner: &Arc<Partner>,
        pair: &Pair,
    ) -> RunningRejoin {
        let rejoin = Arc::new(Rejoin {
            context: Arc::clone(context),
            mirror: mirror.clone(),
            partner: Arc::clone(partner),
            saves: Semaphore::new(SAVES_AT_ONCE),
            finished: Mutex::default(),
            failure: Mutex::default(),
        });
        let run = (pair.phase == Phase::Rejoining).then(|| Arc::clone(&rejoin).run());
        RunningRejoin { rejoin, _task: run.map(|run| OwnedTask(context.host.spawn("rejoin", run))) }
    }
}

impl Mirrors {
    /// None if all copies that this broker leads can follow the primary.
    pub fn rejoin_obstacle(&self, pair: &Pair) -> Option<String> {
        self.rejoin(pair)
            .map_or_else(|| Some("the mirror has not started yet".to_owned()), |it| it.obstacle())
    }

    /// Describes what a rejoin would save of the partitions that this broker leads.
    pub async fn rejoin_preview(&self, pair: &Pair) -> Vec<String> {
        let Some(rejoin) = self.rejoin(pair) else { return Vec::new() };
        rejoin.preview().await.unwrap_or_else(|why| vec![format!("cannot compare the clusters: {why}")])
    }

    fn rejoin(&self, pair: &Pair) -> Option<Arc<Rejoin>> {
        let running = self.0.lock();
        let mirror = running.get(pair.mirror.as_str())?;
        let is_current = mirror.pair_state == Some((pair.phase, pair.promotion));
        mirror.rejoin.as_ref().filter(|_| is_current).map(|it| Arc::clone(&it.rejoin))
    }
}

impl Rejoin {
    /// Runs until it is aborted. Cancellation is safe: the next attempt saves the records again.
    async fn run(self: Arc<Self>) {
        loop {
            let failure = self.finish_all().await.err().map(|error| error.to_string());
            let wait = if failure.is_some() { RETRY_WAIT } else { bounds::MIRROR_RETRY_WAIT_MIN };
            *self.failure.lock() = failure;
            self.context.host.clock().sleep(wait).await;
        }
    }

    fn obstacle(&self) -> Option<String> {
        if let Some((partition, _)) = self.unfinished().first() {
            let why = self.failure.lock().clone().unwrap_or_else(|| "this is in progress".to_owned());
            return Some(format!("the records of {} are not saved yet: {why}", name_of(partition)));
        }
        let waiting =
            self.context.replicas.all().into_iter().find(|partition| partition.awaits_followers())?;
        Some(format!("the followers of {} have not removed the saved records yet", name_of(&waiting)))
    }

    async fn preview(&self) -> Result<Vec<String>, RejoinError> {
        let (primary, _) = self.connect().await?;
        let image = self.context.metadata.applied();
        let mut led = self.context.replicas.all();
        led.retain(|it| it.role() == Role::Leader && self.mirror.pairs_topic(&image, &it.topic));
        let now_ms = self.context.host.clock().latest_ms();
        let comparisons: Vec<_> =
            led.iter().map(|it| Box::pin(comparison::compare(&primary, it, now_ms))).collect();
        let mut results = stream::iter(comparisons).buffered(COMPARISONS_AT_ONCE);
        let mut notes = Vec::new();
        while let Some(result) = results.next().await {
            let Some((tail, _)) = result?.filter(|(tail, _)| !tail.offsets.is_empty()) else { continue };
            let (topic, index) = &tail.partition;
            notes.push(format!(
                "offsets {} to {} of {topic}-{index} would be saved",
                tail.offsets.start,
                tail.offsets.end - 1
            ));
        }
        if notes.len() > NOTES_MAX {
            let more = notes.drain(NOTES_MAX..).count();
            notes.push(format!(
                "broker {} would save records of {more} more partition(s)",
                self.context.config.node_id
            ));
        }
        Ok(notes)
    }

    fn unfinished(&self) -> Vec<(Arc<Partition>, i32)> {
        let unfinished = self.context.replicas.all().into_iter().filter_map(|partition| {
            let (_, epoch) =
                local_copy::mirror_of(&partition).filter(|(mirror, _)| *mirror == self.mirror.name)?;
            let is_finished = self.finished.lock().get(&partition.id) == Some(&epoch);
            (!is_finished).then_some((partition, epoch))
        });
        unfinished.collect()
    }

    /// A client with the current metadata of the primary, and the topic for the records.
    async fn connect(&self) -> Result<(Cluster, Str), RejoinError> {
        let primary = source::client(&self.context, &self.mirror)?;
        let cluster_id = primary.refresh(None).await?.cluster_id;
        let image = self.context.metadata.current();
        let (own, Contact { pair: other, .. }) =
            image.configs.pair().zip(self.partner.contact()).ok_or(RejoinError::NoPrimary)?;
        let is_primary =
            own.is_partner(&other) && other.phase.is_primary() && other.promotion >= own.promotion;
        if !is_primary || cluster_id.as_deref() != Some(own.partner.as_str()) {
            return Err(RejoinError::NoPrimary);
        }
        Ok((primary, Str::from(saved_topic(other.promotion))))
    }

    async fn finish_all(&self) -> Result<(), RejoinError> {
        let unfinished = self.unfinished();
        if unfinished.is_empty() {
            return Ok(());
        }
        let (primary, topic) = self.connect().await?;
        let work: Vec<_> = unfinished
            .iter()
            .map(|(it, epoch)| Box::pin(self.finish(&primary, &topic, it, *epoch)))
            .collect();
        let results: Vec<_> = stream::iter(work).buffer_unordered(COMPARISONS_AT_ONCE).collect().await;
        results.into_iter().collect()
    }

    async fn finish(
        &self,
        primary: &Cluster,
        saved_in: &Str,
        partition: &Arc<Partition>,
        leader_epoch: i32,
    ) -> Result<(), RejoinError> {
        let clock = self.context.host.clock();
        if let Some((tail, from)) =
            Box::pin(comparison::compare(primary, partition, clock.latest_ms())).await?
        {
            let _permit = self.saves.acquire().await;
            let records = match self.context.config.broken.rejoins_without_saving {
                true => 0,
                false => Box::pin(tail.save(&RejoiningLog(partition), primary, saved_in)).await?,
            };
            let saved = SavedEnd { leader_epoch, from, end: Offset(tail.offsets.end), commits: Vec::new() };
            local_copy::cut_saved(partition, saved, clock.latest_ms()).await?;
            let (topic, index) = &tail.partition;
            logging::info!(%topic, index, records, %saved_in, "saved and removed the records that the primary lacks");
        }
        self.finished.lock().insert(partition.id, leader_epoch);
        Ok(())
    }
}

fn name_of(partition: &Partition) -> String {
    format!("{}-{}", partition.topic, partition.id.partition)
}
