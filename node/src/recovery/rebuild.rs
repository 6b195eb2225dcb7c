//! Replaces lost metadata with the topics whose logs are on the disks. It runs on every node, with the same logs.
//!
//! ```text
//!   every broker       stray logs that belong to the topics get their places back
//!   every controller   the former store is set aside
//!   one controller     gets the new metadata, as the only voter; the others join it
//! ```

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use controller::forced_quorum::{self, StoppedController};
use host::Fs;
use metadata::Record;
use protocol::{ClusterId, InternalTopic, Uuid};
use storage::{CheckpointKind, LogCheckpoint, LogDir};

use super::topics::{self, FoundTopic};
use super::{DiskLog, StoppedNode};
use crate::format::{self, random_id};
use crate::recovery::RecoveryError;

/// The default for all internal topics.
const INTERNAL_PARTITIONS: usize = 50;

/// The options of a rebuild.
pub struct Rebuild {
    /// The logs of all brokers.
    pub logs: Vec<DiskLog>,
    pub cluster_id: ClusterId,
    /// The node that gets the metadata.
    pub controller: i32,
    /// The topics to prefer to others with the same name.
    pub topic_ids: Vec<Uuid>,
    /// Values of `--add-scram`.
    pub scram_users: Vec<String>,
    /// Whether metadata that is intact and has topics may be set aside.
    pub replace: bool,
    pub execute: bool,
}

/// The plan or the result of a rebuild.
pub struct Rebuilt {
    pub topics: Vec<FoundTopic>,
    /// Why nothing can be changed.
    pub obstacle: Option<String>,
    pub former_store: Option<PathBuf>,
}

impl StoppedNode<'_> {
    /// # Errors
    /// The options do not fit this node, or writing fails. The rebuild can then be repeated.
    pub async fn rebuild(mut self, options: &Rebuild) -> Result<Rebuilt, RecoveryError> {
        let (host, plan) = (self.host, self.plan);
        let gets_metadata = options.controller == plan.node_id();
        if gets_metadata && plan.controller().is_none() {
            return Err(RecoveryError::NotController(options.controller));
        }
        let voters = plan.controller().map_or(&[][..], |config| &config.voters);
        if !voters.is_empty() && voters.iter().all(|(id, _)| *id != options.controller) {
            return Err(RecoveryError::NotVoter(options.controller));
        }
        let users = format::scram_records(host, &options.scram_users)?;
        let mut topics = topics::find(&options.logs, &options.topic_ids);
        for topic in &mut topics {
            if let Some((internal, config)) = InternalTopic::of(&topic.name).zip(plan.controller()) {
                let configured = config.properties.get(internal.partitions_setting());
                topic.complete(
                    configured.and_then(|count| count.trim().parse().ok()).unwrap_or(INTERNAL_PARTITIONS),
                );
            }
        }
        if let Some(id) =
            options.topic_ids.iter().find(|id| topics.iter().all(|topic| topic.id != Some(**id)))
        {
            return Err(RecoveryError::NoTopic(*id));
        }
        let obstacle = self.obstacle(options).await;
        let mut rebuilt = Rebuilt { topics, obstacle, former_store: None };
        if !options.execute || rebuilt.obstacle.is_some() {
            return Ok(rebuilt);
        }
        let others = voters.iter().filter(|(id, _)| *id != plan.node_id());
        self.refuse_running(&others.cloned().collect()).await?;
        if let Some(config) = plan.controller() {
            let former = forced_quorum::set_store_aside(host, config).await;
            rebuilt.former_store = former?;
        }
        // Opening a log dir takes its lock. The metadata comes last, so a node that starts meanwhile has no quorum.
        self.locks.clear();
        self.reinstate(&rebuilt.topics, &options.cluster_id).await?;
        if let Some(config) = plan.controller() {
            // Opening formats the directory of a controller that has lost it.
            let opened = StoppedController::open(host, config, options.cluster_id.clone()).await;
            let mut controller = opened?;
            let written = if gets_metadata {
                self.write(&mut controller, &rebuilt.topics, &users).await
            } else {
                Ok(())
            };
            controller.close().await;
            written?;
        }
        Ok(rebuilt)
    }

    /// A store that cannot be opened is the reason for a rebuild, and no obstacle.
    async fn obstacle(&self, options: &Rebuild) -> Option<String> {
        let controller = self.open_controller().await.ok()??;
        let topics = controller.image.topics.len();
        controller.close().await;
        (topics > 0 && !options.replace).then(|| {
            format!(
                "this node has intact metadata with {topics} topic(s). If only its quorum is lost, use \
                 `weir controller force-quorum`, which keeps all settings. Otherwise add --replace"
            )
        })
    }

    async fn write(
        &self,
        controller: &mut StoppedController,
        topics: &[FoundTopic],
        users: &[Record],
    ) -> Result<(), RecoveryError> {
        let topics: Vec<_> = topics.iter().map(|topic| topic.to_rebuilt(random_id(self.host))).collect();
        controller.rebuild(&topics, users).await.map_err(RecoveryError::Write)
    }

    /// Gives this node's selected stray logs their places back, and sets aside the logs that are there.
    async fn reinstate(&self, topics: &[FoundTopic], cluster_id: &ClusterId) -> Result<(), RecoveryError> {
        let node_id = self.plan.node_id();
        let is_here =
            |log: &&DiskLog| log.broker == node_id && self.logs.iter().any(|own| own.path == log.path);
        let mut strays = BTreeMap::new();
        for topic in topics {
            let own = topic.logs().filter(|log| log.is_stray).filter(is_here);
            strays.extend(
                own.filter_map(|log| Some(((log.topic.clone(), log.partition), (log.clone(), topic.id?)))),
            );
        }
        let is_concerned = |log: &&DiskLog| strays.contains_key(&(log.topic.clone(), log.partition));
        let dirs: std::collections::BTreeSet<&Path> =
            self.logs.iter().filter(is_concerned).filter_map(|log| log.path.parent()).collect();
        for dir in dirs {
            let (path, strays, cluster_id) = (dir.to_owned(), strays.clone(), cluster_id.to_string());
            let host = self.host.clone();
            let job = move |fs: &Fs| {
                let files = LogDir::open(fs, &path, &cluster_id, node_id, random_id(&host));
                let files = files?;
                reinstate_in(fs, &files, &strays, || random_id(&host))
                    .map_err(|error| RecoveryError::Reinstate { path, error })
            };
            self.host.disk(dir).run_slow(job).await??;
        }
        Ok(())
    }
}

/// The dir then counts as not closed cleanly, because a stray log may be from a crash.
fn reinstate_in(
    fs: &Fs,
    files: &LogDir,
    strays: &BTreeMap<(String, i32), (DiskLog, Uuid)>,
    unique: impl Fn() -> Uuid,
) -> std::io::Result<()> {
    let mut checkpoints = BTreeMap::new();
    for (name, _) in files.find_logs(fs)?.present {
        if strays.contains_key(&name) {
            files.mark_stray(fs, &name.0, name.1, unique())?;
        } else {
            checkpoints.insert(name.clone(), files.checkpoint(&name.0, name.1, None));
        }
    }
    let here = || strays.iter().filter(|(_, (log, _))| log.path.parent() == Some(files.path()));
    for (name, (log, _)) in here() {
        // The bucket may have the records before the first segment.
        let log_start_offset = if log.is_tiered { 0 } else { log.start_offset };
        let checkpoint =
            LogCheckpoint { recovery_point: log.end_offset, log_start_offset, ..LogCheckpoint::default() };
        checkpoints.insert(name.clone(), checkpoint);
    }
    files.write_checkpoints(fs, &checkpoints, &CheckpointKind::ALL)?;
    here().try_for_each(|(name, (log, id))| files.reinstate(fs, &log.path, (&name.0, name.1), *id))
}
