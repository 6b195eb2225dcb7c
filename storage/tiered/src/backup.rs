//! The documents from which `weir cluster restore` rebuilds a cluster.
//!
//!     <cluster id>/backups/<lineage>/cluster        topics and settings (`ClusterState`)
//!     <cluster id>/backups/<lineage>/offsets-7      the groups of partition 7 of `__consumer_offsets` (`GroupOffsets`)
//!     <cluster id>/backups/<lineage>/purged         the topics whose objects were deleted (`PurgedTopics`)
//!
//! A restore to a point in time also needs these, which exist from `weir.version` 2 on:
//!
//!     <cluster id>/backups/<lineage>/history/cluster/<time>      earlier versions of `cluster` (`History`)
//!     <cluster id>/backups/<lineage>/history/shares-7/<time>     the same for the share groups of `offsets-7`
//!     <cluster id>/backups/<lineage>/log/7/<generation>/...      partition 7 of `__consumer_offsets` (`Generations`)
//!     <cluster id>/backups/<lineage>/progress/3                  how far the logs of broker 3 are copied (`Progress`)
//!
//! The lineage is the topic id of `__consumer_offsets`. A cluster that is created again with the same cluster id has
//! another lineage, so it never overwrites the backup of the lost cluster.

mod access;
mod generation_writer;
mod generations;
mod history;

mod progress;
mod resources;
mod users;

use std::collections::{BTreeMap, VecDeque};

use bucket::{Bucket, Condition, StoreError};
use host::{Instant, Mutex};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::document::Document;
use crate::error::RemoteError;
use crate::layout::Layout;

pub use access::{Access, SavedAcl, SavedQuota};
pub use generation_writer::GenerationWriter;
pub use generations::{Generation, Generations, delete_dir};
pub use history::{History, HistoryWriter};
pub use progress::{Coverage, Progress};
pub use resources::SavedResource;
pub use users::{BackupKey, SavedUser};

/// The `deleted_ms` of a topic whose objects are being deleted. It can no longer be restored.
pub const PURGING: i64 = 0;
/// The topic of a schema registry. Its records precede the records of other topics that name their ids.
pub const SCHEMAS_TOPIC: &str = "_schemas";
const PURGED_TOPICS_MAX: usize = 10_000;

/// Values by the name of the setting.
pub type Settings = BTreeMap<String, String>;

/// Whether a topic with these settings of its own is tiered.
pub fn is_tiered(configs: &Settings) -> bool {
    is_on(configs, "remote.storage.enable")
}

/// Whether it is a compacted topic that has a backup.
pub fn has_backup(configs: &Settings) -> bool {
    is_on(configs, "weir.remote.backup.enable") && !is_tiered(configs)
}

/// Whether the bucket has its records, in either way.
pub fn is_in_bucket(configs: &Settings) -> bool {
    is_tiered(configs) || has_backup(configs)
}

pub(crate) fn is_on(configs: &Settings, name: &str) -> bool {
    configs.get(name).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// The keys of one lineage's backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupKeys {
    pub dir: String,
}

impl BackupKeys {
    pub fn new(layout: &Layout, lineage: &str) -> BackupKeys {
        BackupKeys { dir: format!("{}/{lineage}", layout.backups_dir()) }
    }

    pub fn lineage(&self) -> &str {
        self.dir.rsplit_once('/').map_or("", |(_, lineage)| lineage)
    }

    pub fn cluster(&self) -> String {
        format!("{}/cluster", self.dir)
    }

    pub fn offsets(&self, shard: i32) -> String {
        format!("{}/offsets-{shard}", self.dir)
    }

    pub(crate) fn shard_of_offsets(&self, key: &str) -> Option<i32> {
        key.strip_prefix(&self.dir)?.strip_prefix("/offsets-")?.parse().ok()
    }

    pub fn cluster_history(&self) -> History {
        History { dir: format!("{}/history/cluster", self.dir) }
    }

    pub fn share_history(&self, shard: i32) -> History {
        History { dir: format!("{}/history/shares-{shard}", self.dir) }
    }

    pub fn generations(&self, shard: i32) -> Generations {
        Generations { dir: format!("{}/log/{shard}", self.dir) }
    }

    /// The shard, if the object has records of its log.
    pub(crate) fn shard_of_records(&self, key: &str) -> Option<i32> {
        self.shard_of_log(key.strip_suffix(".log")?)
    }

    /// The shard, if the key is that of a generation of its log, or below one.
    pub(crate) fn shard_of_log(&self, key: &str) -> Option<i32> {
        key.strip_prefix(&self.dir)?.strip_prefix("/log/")?.split_once('/')?.0.parse().ok()
    }

    pub fn progress_dir(&self) -> String {
        format!("{}/progress", self.dir)
    }

    pub fn progress(&self, node_id: i32) -> String {
        format!("{}/{node_id}", self.progress_dir())
    }

    pub fn purged(&self) -> String {
        format!("{}/purged", self.dir)
    }
}

/// State that the leader of a partition of `__consumer_offsets` saves.
pub trait State: Clone + Default + PartialEq + Serialize + DeserializeOwned + Send + Sync {
    const KIND: &'static str;
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup<S> {
    /// The epoch of the leader that wrote it. Leaders of earlier epochs must not replace it.
    pub leader_epoch: i32,
    /// When it was written. A leader writes it again only after a change.
    pub written_ms: i64,
    pub state: S,
}

impl<S: State> Document for Backup<S> {
    const KIND: &'static str = S::KIND;
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterState {
    pub cluster_id: String,
    /// All topics except the internal ones, sorted by name.
    pub topics: Vec<SavedTopic>,
    /// The dynamic defaults of all brokers, without secrets.
    pub configs: Settings,
    /// The dynamic defaults with a user or parameters in a URL, as its secrets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_configs: Option<SavedResource>,
    /// The effective settings of the brokers, and of a topic that sets none. Both are empty below `weir.version` 4.
    #[serde(default, skip_serializing_if = "Settings::is_empty")]
    pub broker_settings: Settings,
    #[serde(default, skip_serializing_if = "Settings::is_empty")]
    pub topic_defaults: Settings,
    /// By group id.
    pub group_configs: BTreeMap<String, Settings>,
    /// None below `weir.version` 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<Access>,
    /// Sorted by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deliveries: Vec<SavedResource>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub streams: Vec<SavedResource>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub access_keys: Vec<SavedResource>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub service_state: Vec<SavedResource>,
}

impl State for ClusterState {
    const KIND: &'static str = "cluster";
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedTopic {
    pub name: String,
    pub id: String,
    pub partitions: i32,
    pub replication_factor: i16,
    /// The settings that are set on the topic itself.
    pub configs: Settings,
}

/// The groups of one shard that have offsets, by group id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupOffsets {
    pub groups: BTreeMap<String, SavedGroup>,
    /// Newer committed offsets may be only in the backup of the shard's log. False below `weir.version` 3.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_lag: bool,
}

impl State for GroupOffsets {
    const KIND: &'static str = "offsets";
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedGroup {
    /// The offsets of a share group are its start offsets.
    pub is_share: bool,
    /// The offset and its metadata, by topic id and partition. A name may belong to another topic later.
    pub offsets: BTreeMap<String, BTreeMap<i32, (i64, String)>>,
}

/// The ids of the topics that were purged last, oldest first. A former leader may write an object after the purge, and
/// no entry then shows which cluster it belongs to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PurgedTopics {
    pub ids: VecDeque<String>,
}

impl Document for PurgedTopics {
    const KIND: &'static str = "purged";
}

impl PurgedTopics {
    /// Returns false if the id is listed already.
    pub fn add(&mut self, id: String) -> bool {
        if self.ids.contains(&id) {
            return false;
        }
        self.ids.push_back(id);
        self.ids.drain(..self.ids.len().saturating_sub(PURGED_TOPICS_MAX));
        true
    }
}

/// Reads a document that the caller can rebuild, and returns the condition for replacing it. A damaged document counts
/// as missing if a second read returns the same bytes; otherwise the response was incomplete.
pub async fn read_for_update<D: Document>(
    bucket: &Bucket,
    key: &str,
) -> Result<(Option<D>, Condition), RemoteError> {
    let Some(object) = bucket.get(key).await? else { return Ok((None, Condition::Absent)) };
    let document = match D::decode(key, &object.bytes) {
        Ok(document) => Some(document),
        Err(error @ RemoteError::Damaged { .. }) => {
            if bucket.get(key).await?.is_none_or(|again| again.bytes != object.bytes) {
                return Err(error);
            }
            tracing::warn!(key, "replacing a damaged object in the bucket");
            None
        }
        Err(error) => return Err(error),
    };
    Ok((document, Condition::Unchanged(object.version)))
}

/// When each part of the backup last succeeded on this broker.
#[derive(Debug, Default)]
pub struct LastBackups(Mutex<BTreeMap<&'static str, Instant>>);

impl LastBackups {
    pub fn set(&self, part: &'static str, now: Instant) {
        self.0.lock().insert(part, now);
    }

    pub fn all(&self) -> BTreeMap<&'static str, Instant> {
        self.0.lock().clone()
    }
}

/// Keeps one backup current. It reads the stored one only at first and after a failure.
pub struct BackupWriter<S> {
    key: String,
    stored: Option<(Option<Backup<S>>, Condition)>,
}

impl<S: State> BackupWriter<S> {
    pub fn new(key: String) -> BackupWriter<S> {
        BackupWriter { key, stored: None }
    }

    /// The state in the bucket.
    pub async fn stored(&mut self, bucket: &Bucket) -> Result<Option<&S>, RemoteError> {
        if self.stored.is_none() {
            self.stored = Some(read_for_update(bucket, &self.key).await?);
        }
        Ok(self.stored.as_ref().and_then(|(backup, _)| Some(&backup.as_ref()?.state)))
    }

    /// Whether the stored backup is known to be damaged, or that of an earlier leader.
    pub fn must_be_replaced(&self, leader_epoch: i32) -> bool {
        self.stored.as_ref().is_some_and(|(stored, condition)| {
            stored
                .as_ref()
                .map_or(*condition != Condition::Absent, |stored| stored.leader_epoch < leader_epoch)
        })
    }

    /// Fails if the stored backup is known to be that of a later leader.
    pub fn check_epoch(&self, leader_epoch: i32) -> Result<(), RemoteError> {
        match &self.stored {
            Some((Some(stored), _)) if stored.leader_epoch > leader_epoch => {
                Err(RemoteError::Fenced(stored.leader_epoch))
            }
            _ => Ok(()),
        }
    }

    /// Writes a backup if it differs from the stored one, unless a later leader wrote that. A new leader writes even
    /// the same state, so that the delayed write of a former leader fails.
    pub async fn save(&mut self, bucket: &Bucket, backup: Backup<S>) -> Result<(), RemoteError> {
        self.stored(bucket).await?;
        let is_needed = |(stored, condition): &mut (Option<Backup<S>>, Condition)| match stored {
            Some(stored) if stored.leader_epoch == backup.leader_epoch => stored.state != backup.state,
            Some(stored) => stored.leader_epoch < backup.leader_epoch,
            None => *condition != Condition::Absent || backup.state != S::default(),
        };
        // After a failure or a cancellation, the content of the object is unknown.
        let Some((_, condition)) = self.stored.take_if(is_needed) else { return Ok(()) };
        match backup.write(bucket, &self.key, condition).await {
            Ok(version) => self.stored = Some((Some(backup), Condition::Unchanged(version))),
            // Another leader wrote it. The next call finds out which of the two is the later one.
            Err(RemoteError::Store(StoreError::Changed(_))) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bucket::Operation;
    use bucket::sim::{Fault, Faults, SimStore};
    use host::sim::World;

    use super::*;

    fn backup(leader_epoch: i32, text: &str) -> Backup<ClusterState> {
        let state = ClusterState { cluster_id: text.to_owned(), ..Default::default() };
        Backup { leader_epoch, written_ms: 0, state }
    }

    fn stored(store: &SimStore) -> Backup<ClusterState> {
        Backup::decode("k", &store.object("k").expect("it was written")).expect("it is intact")
    }

    fn simulate<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(SimStore, Bucket) -> F) {
        let (world, store) = (World::new(1), SimStore::new(1));
        let bucket = store.bucket(&world.host());
        world.block_on(Duration::from_secs(600), test(store, bucket)).expect("it ends");
    }

    #[test]
    fn a_former_leader_cannot_replace_the_backup_of_a_later_one() {
        simulate(|store, bucket| async move {
            let (mut former, mut later) = (BackupWriter::new("k".into()), BackupWriter::new("k".into()));
            former.save(&bucket, backup(1, "a")).await.expect("the store works");
            store.set_faults(Faults::always(Fault::Late));
            former.save(&bucket, backup(1, "late")).await.expect_err("the write is delayed");
            store.set_faults(Faults::default());
            later.save(&bucket, backup(2, "a")).await.expect("the store works");
            store.apply_pending_writes();
            former.save(&bucket, backup(1, "stale")).await.expect("the store works");
            assert_eq!(stored(&store), backup(2, "a"));
        });
    }

    #[test]
    fn an_unchanged_state_costs_no_request() {
        simulate(|_, bucket| async move {
            let mut writer = BackupWriter::new("k".into());
            for text in ["a", "a", "b", "b"] {
                writer.save(&bucket, backup(1, text)).await.expect("the store works");
            }
            assert_eq!(
                [Operation::Get, Operation::Put].map(|operation| bucket.requests(operation).sent),
                [1, 2]
            );
        });
    }

    #[test]
    fn a_damaged_backup_is_replaced_but_one_of_a_newer_release_is_not() {
        simulate(|store, bucket| async move {
            store.insert("k", "edited");
            BackupWriter::new("k".into()).save(&bucket, backup(1, "a")).await.expect("the store works");
            assert_eq!(stored(&store), backup(1, "a"));
            store.insert("k", "weir cluster 2 0\n{}");
            let result = BackupWriter::new("k".into()).save(&bucket, backup(1, "a")).await;
            assert!(matches!(result, Err(RemoteError::NewerFormat { .. })), "{result:?}");
        });
    }
}
