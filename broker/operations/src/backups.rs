//! Keeps the bucket sufficient to restore a topic or the cluster, and deletes the objects of deleted topics.
//!
//! ```text
//!   leader of partition 0 of __consumer_offsets    topics and settings, topic entries, deleted topics
//!   leader of any of its partitions                the committed offsets of that shard
//!   leader of a compacted partition                its log, if the topic has a backup or is __consumer_offsets
//!   every broker                                   how far the logs that it leads are copied; its bundles
//! ```
//!
//! The topic id of `__consumer_offsets` is the cluster's *lineage*. It distinguishes the cluster from an earlier or
//! later one with the same cluster id.
//!
//! **Invariant:** a broker never changes or deletes an object of another lineage.

mod bundles;
mod cluster_state;
mod compacted_log;
mod compacted_logs;
mod group_offsets;
mod progress;
mod renewal;
mod schemas_topic;
mod topic_dirs;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bucket::Bucket;
use coordination::group_coordinator::GroupCoordinator;
use host::{Instant, Mutex};
use metadata::{ConfigResource, Image, Topic};
use protocol::config::Value;
use protocol::ids::PartitionId;
use protocol::{InternalTopic, Str, Uuid};
use replica::cluster::auto_creation::{AutoCreation, Requester};
use replica::replication::local_logs::LocalLogs;
use settings::config::backup_secret;
use settings::tiering::LogBackup;
use tiered::backup::{
    Backup, BackupKey, BackupKeys, BackupWriter, ClusterState, Coverage, HistoryWriter, State,
};
use tiered::{Layout, RemoteError, RemoteStore};
use tokio::sync::Notify;

use crate::tiering::{check_store, lineage};
use group_offsets::Turn;
pub(crate) use schemas_topic::enable_schemas_backup;
use topic_dirs::TopicDirs;

const OFFSETS_TOPIC: &str = InternalTopic::ConsumerOffsets.name();
const COPY_DELAY: &str = "weir.remote.copy.max.delay.ms";
/// The minimum pause between two rounds, so that many changes of topics share one.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// A leader reads its documents again after this time, and repairs those that were changed by hand.
const MEMORY_MAX: Duration = Duration::from_secs(6 * 3600);

/// The labels of the metric for the age of the backup.
const CLUSTER: &str = "cluster";
const OFFSETS: &str = "offsets";
const COMPACTED: &str = "compacted";
const PROGRESS: &str = "progress";

/// The parts of the broker that backups use.
pub(crate) struct BackupContext<'a> {
    pub(crate) logs: &'a LocalLogs,
    pub(crate) groups: &'a GroupCoordinator,
    pub(crate) auto_creation: &'a Arc<AutoCreation>,
    pub(crate) bucket: &'a Bucket,
    pub(crate) layout: &'a Layout,
    pub(crate) store: &'a Arc<RemoteStore>,
    pub(crate) copied: Copied,
}

/// What the other loops have copied, for the loop that writes the progress.
#[derive(Default)]
pub(crate) struct Copied {
    state: Mutex<CopiedState>,
    has_changed: Notify,
}

#[derive(Default)]
struct CopiedState {
    /// The image whose state is the newest in the history.
    image: Option<Arc<Image>>,
    /// For each compacted log that this broker copies: its last coverage, and when the copy was last current.
    logs: BTreeMap<PartitionId, (Option<Coverage>, Instant)>,
}

/// Keeps a document and its history current.
struct Writers<S> {
    newest: BackupWriter<S>,
    history: HistoryWriter<S>,
}

/// This broker's leadership of one partition of `__consumer_offsets`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Term {
    lineage: Uuid,
    partition: i32,
    leader_epoch: i32,
    /// Changes after `MEMORY_MAX`.
    period: u64,
}

/// Runs until shutdown. Deleting many objects must not delay the backup of offsets, so the loops are independent.
pub(crate) async fn run(context: &BackupContext<'_>) {
    [CLUSTER, OFFSETS, COMPACTED, PROGRESS].into_iter().for_each(|part| context.succeeded(part));
    tokio::join!(
        keep_cluster(context),
        keep_offsets(context),
        bundles::run(context),
        compacted_logs::run(context),
        progress::run(context)
    );
}

async fn keep_cluster(context: &BackupContext<'_>) {
    let (clock, metadata) = (context.logs.host.clock(), &context.logs.metadata);
    let mut memory: Option<(Term, Writers<ClusterState>, TopicDirs)> = None;
    let mut saving = Warning::new("cannot back up topics and settings");
    let mut purging = Warning::new("cannot update or delete topics in the bucket");
    let (mut needs_lineage, mut renewed_in) = (false, 0);
    loop {
        let image = metadata.applied();
        // The need remains if the only tiered topic is deleted: its objects must be deleted too.
        needs_lineage = lineage(&image).is_none()
            && (needs_lineage || image.topics.iter().any(|topic| is_in_bucket(&image, topic)));
        if needs_lineage {
            context.auto_creation.start(&Requester::Broker, vec![Str::from_static(OFFSETS_TOPIC)]);
        }
        let term = context.term(&image, 0);
        memory = memory.filter(|(earlier, ..)| Some(*earlier) == term);
        if let Some(term) = term {
            // A wrong or unmounted store must get no objects, and lose none.
            let mut store = check_store(context.logs, &image).await.map(drop);
            if matches!(store, Err(RemoteError::WrongStore(_) | RemoteError::Damaged { .. }))
                && renewal::restore_mark(context, &image, term).await == Ok(true)
            {
                // The other objects of the same age may be missing too.
                (store, memory) = (Ok(()), None);
            }
            if store.is_ok() && renewed_in < term.period && renewal::renew(context, term).await.is_ok() {
                (renewed_in, memory) = (term.period, None);
            }
            let keys = context.keys(term.lineage);
            let (newest, history) =
                (BackupWriter::new(keys.cluster()), HistoryWriter::new(keys.cluster_history()));
            let (_, writers, dirs) =
                memory.get_or_insert((term, Writers { newest, history }, TopicDirs::default()));
            let save = async {
                store.clone()?;
                save_cluster(context, &image, term, writers).await
            };
            saving.report(save.await.inspect(|()| context.succeeded(CLUSTER)));
            purging.report(if store.is_ok() { dirs.update(context, &image, term).await } else { store });
        } else if !needs_lineage {
            // Until `__consumer_offsets` can be created, no broker writes a backup, so its age must grow.
            context.succeeded(CLUSTER);
        }
        let next = clock.now() + context.interval();
        clock.sleep(PAUSE_MIN.min(context.interval())).await;
        let leader_epoch = |image: &Image| context.term(image, 0).map(|term| term.leader_epoch);
        let has_changed = |newer: &Arc<Image>| {
            !cluster_state::is_same(newer, &image) || leader_epoch(newer) != leader_epoch(&image)
        };
        metadata.wait_for(clock, next, has_changed).await;
    }
}

async fn save_cluster(
    context: &BackupContext<'_>,
    image: &Arc<Image>,
    term: Term,
    writers: &mut Writers<ClusterState>,
) -> Result<(), RemoteError> {
    let secret = backup_secret(&context.logs.config.server);
    let key = secret.map(|secret| BackupKey::new(&secret, &term.lineage.to_string()));
    let mut state = cluster_state::of(image, context.logs.log_dirs.cluster_id.as_str(), key.as_ref());
    cluster_state::add_effective_settings(&mut state, image, &context.logs.config);
    let backup = context.backup(term, state);
    let version = image.features.has_weir_formats_2().then(|| backup.state.clone());
    if context.save(writers, backup, version).await? {
        let earlier = context.copied.state.lock().image.replace(Arc::clone(image));
        if earlier.is_none_or(|earlier| !cluster_state::is_same(&earlier, image)) {
            context.copied.has_changed.notify_one();
        }
    }
    Ok(())
}

async fn keep_offsets(context: &BackupContext<'_>) {
    let (mut writers, mut last_written) = (BTreeMap::new(), -1);
    let mut saving = Warning::new("cannot back up the offsets of groups");
    loop {
        let limit_ms = match context.logs.configs(&context.logs.metadata.applied()).value(COPY_DELAY) {
            Value::Long(ms) if ms >= 0 => Some(ms),
            _ => None,
        };
        context.logs.host.clock().sleep(LogBackup::interval(context.interval(), limit_ms)).await;
        let image = context.logs.metadata.applied();
        let shards = context.groups.partitions().into_iter();
        let terms: Vec<Term> = shards.filter_map(|shard| context.term(&image, shard)).collect();
        writers.retain(|term, _| terms.contains(term));
        let mut result =
            if terms.is_empty() { Ok(()) } else { check_store(context.logs, &image).await.map(drop) };
        let mut terms = if result.is_ok() { terms } else { Vec::new() };
        let mut turn = Turn::Always;
        if has_bundles(&image, limit_ms.is_some()) {
            turn = Turn::Open;
            terms.sort_by_key(|term| (term.partition <= last_written, term.partition));
        }
        for term in terms {
            let (keys, shard) = (context.keys(term.lineage), term.partition);
            let new = || Writers {
                newest: BackupWriter::new(keys.offsets(shard)),
                history: HistoryWriter::new(keys.share_history(shard)),
            };
            let own = writers.entry(term).or_insert_with(new);
            result = result.and(group_offsets::save(context, term, own, &mut turn).await);
        }
        if let Turn::TakenBy(shard) = turn {
            last_written = shard;
        }
        saving.report(result.inspect(|()| context.succeeded(OFFSETS)));
    }
}

/// Whether the topic is tiered or has a backup.
fn is_in_bucket(image: &Image, topic: &Topic) -> bool {
    let Some(values) = image.configs.values(&ConfigResource::topic(&topic.name)) else { return false };
    let is_on = |name| values.get(name).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    is_on("remote.storage.enable") || is_on("weir.remote.backup.enable")
}

impl BackupContext<'_> {
    fn interval(&self) -> Duration {
        Duration::from_millis(self.logs.config.server.long("weir.remote.backup.interval.ms").unsigned_abs())
    }

    /// None unless this broker leads the partition.
    fn term(&self, image: &Image, partition: i32) -> Option<Term> {
        let lineage = lineage(image)?;
        let led =
            image.topics.partition(lineage, partition).filter(|p| p.leader == self.logs.config.node_id)?;
        Some(Term { lineage, partition, leader_epoch: led.leader_epoch, period: self.period() })
    }

    /// A number that changes after `MEMORY_MAX`.
    fn period(&self) -> u64 {
        self.logs.host.clock().now().since_start().as_secs() / MEMORY_MAX.as_secs()
    }

    /// Resets the age of a part of the backup. A round without work counts as a success.
    fn succeeded(&self, part: &'static str) {
        self.store.last_backups.set(part, self.logs.host.clock().now());
    }

    /// What was replaced or deleted before this time has had its grace period.
    fn oldest_kept_ms(&self, image: &Image) -> i64 {
        let Value::Long(grace_ms) = self.logs.configs(image).value("weir.remote.deleted.retention.ms") else {
            unreachable!("the setting is a long with a default")
        };
        self.logs.host.clock().earliest_ms().saturating_sub(grace_ms)
    }

    /// Saves a backup, and then a version for the history. Returns whether the history has that version.
    async fn save<S: State>(
        &self,
        writers: &mut Writers<S>,
        backup: Backup<S>,
        version: Option<S>,
    ) -> Result<bool, RemoteError> {
        let Backup { leader_epoch, written_ms, .. } = backup;
        writers.newest.save(self.bucket, backup).await?;
        // After a conflict, this reads what the other leader wrote.
        writers.newest.stored(self.bucket).await?;
        writers.newest.check_epoch(leader_epoch)?;
        let Some(state) = version else { return Ok(false) };
        let oldest_ms = self.oldest_kept_ms(&self.logs.metadata.applied());
        writers.history.save(self.bucket, Backup { leader_epoch, written_ms, state }, oldest_ms).await?;
        Ok(true)
    }

    fn keys(&self, lineage: Uuid) -> BackupKeys {
        BackupKeys::new(self.layout, &lineage.to_string())
    }

    fn backup<S>(&self, term: Term, state: S) -> Backup<S> {
        Backup { leader_epoch: term.leader_epoch, written_ms: self.logs.host.clock().wall_ms(), state }
    }
}

/// Whether compacted logs and the offsets of groups go into bundles, which cost far fewer requests.
fn has_bundles(image: &Image, has_copy_delay: bool) -> bool {
    image.features.has_weir_formats_4() || has_copy_delay && image.features.has_weir_formats_3()
}

/// Logs the failure of a repeated task once, until the task succeeds or fails for another reason.
struct Warning {
    what: &'static str,
    last: Option<RemoteError>,
}

impl Warning {
    fn new(what: &'static str) -> Warning {
        Warning { what, last: None }
    }

    fn report(&mut self, result: Result<(), RemoteError>) {
        let error = result.err();
        if let Some(error) = error.as_ref().filter(|error| self.last.as_ref() != Some(error)) {
            logging::warn!("{}: {error}", self.what);
        }
        self.last = error;
    }
}
