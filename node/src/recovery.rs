//! Works on the directories of a stopped node after its quorum or its metadata was lost.
//!
//! **Invariant:** nothing is changed without `execute`, and no log is deleted.

mod error;
mod rebuild;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use controller::forced_quorum::{self, StoppedController};
use host::{Fs, Host, LockGuard};
use metadata::Image;
use protocol::{ClusterId, Uuid};
use storage::LogDir;

pub use self::error::RecoveryError;
pub use self::rebuild::{Rebuild, Rebuilt};
pub use self::topics::FoundTopic;
use crate::{Plan, format};

/// How long a connection to another voter may take before that voter counts as stopped.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// A log on the disk of a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskLog {
    pub broker: i32,
    pub path: PathBuf,
    pub topic: String,
    pub partition: i32,
    pub topic_id: Option<Uuid>,
    pub start_offset: i64,
    pub end_offset: i64,
    pub last_epoch: i32,
    pub size_bytes: u64,
    pub is_stray: bool,
    pub is_compacted: bool,
    pub is_tiered: bool,
}

/// A node whose directories this process has locked.
pub struct StoppedNode<'a> {
    host: &'a Host,
    plan: &'a Plan,
    /// None if no directory is formatted, and the settings have no id.
    pub cluster_id: Option<ClusterId>,
    pub logs: Vec<DiskLog>,
    locks: Vec<LockGuard>,
}

/// What forcing a quorum gives up.
pub struct ForcedQuorum {
    pub dropped_voters: Vec<i32>,
    pub image: Image,
    /// When this controller's metadata last changed, if that is known.
    pub changed_ms: Option<i64>,
    /// Partitions, with what they may lose.
    pub risks: Vec<(String, &'static str)>,
}

impl Plan {
    /// Whether the settings name a controller other than this node.
    pub fn has_other_controllers(&self) -> bool {
        self.controller()
            .is_none_or(|config| config.voters.len() > 1 || config.joining.bootstrap_servers.len() > 1)
    }
}

fn list(fs: &Fs, dir: &Path, broker: i32) -> io::Result<Vec<DiskLog>> {
    let compacted: BTreeSet<(String, i32)> = LogDir::compacted_logs(fs, dir)?.into_iter().collect();
    let mut logs = Vec::new();
    for log in LogDir::stored_logs(fs, dir)? {
        let path = dir.join(&log.name);
        let named = |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", log.name));
        let summary = LogDir::summarize(fs, &path).map_err(named)?;
        logs.push(DiskLog {
            broker,
            path,
            is_compacted: !log.is_stray && compacted.contains(&(log.topic.clone(), log.partition)),
            topic: log.topic,
            partition: log.partition,
            topic_id: summary.topic_id,
            start_offset: summary.start_offset,
            end_offset: summary.end_offset,
            last_epoch: summary.last_epoch,
            size_bytes: summary.size_bytes,
            is_stray: log.is_stray,
            is_tiered: summary.is_tiered,
        });
    }
    Ok(logs)
}

impl<'a> StoppedNode<'a> {
    /// Locks the directories that exist, and lists their logs.
    ///
    /// # Errors
    /// The node is running, a directory belongs to another node or cluster, or reading fails.
    pub async fn open(host: &'a Host, plan: &'a Plan) -> Result<StoppedNode<'a>, RecoveryError> {
        let (node_id, cluster_id) = (plan.node_id(), plan.cluster_id.clone());
        let mut node = StoppedNode { host, plan, cluster_id, logs: Vec::new(), locks: Vec::new() };
        for dir in plan.directories() {
            if let Some(meta) = format::read(host, &dir).await? {
                let expected =
                    node.cluster_id.get_or_insert_with(|| ClusterId::from(meta.cluster_id.as_str()));
                meta.check(&dir, &expected.to_string(), node_id)?;
            }
            let (path, has_logs) =
                (dir.clone(), plan.broker.as_ref().is_some_and(|it| it.log_dirs.contains(&dir)));
            let read = move |fs: &Fs| -> io::Result<Option<(LockGuard, Vec<DiskLog>)>> {
                if !fs.is_dir(&path) {
                    return Ok(None);
                }
                let lock = fs.lock(&path.join(".lock"))?;
                Ok(Some((lock, if has_logs { list(fs, &path, node_id)? } else { Vec::new() })))
            };
            match host.disk(&dir).run_slow(read).await? {
                Ok(None) => {}
                Ok(Some((lock, logs))) => {
                    node.locks.push(lock);
                    node.logs.extend(logs);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Err(RecoveryError::InUse(dir));
                }
                Err(error) => return Err(RecoveryError::Read { dir, error }),
            }
        }
        Ok(node)
    }

    /// None if the node is no controller, or has no store.
    async fn open_controller(&self) -> Result<Option<StoppedController>, RecoveryError> {
        let Some((config, cluster_id)) = self.plan.controller().zip(self.cluster_id.clone()) else {
            return Ok(None);
        };
        if !forced_quorum::has_store(self.host, config).await? {
            return Ok(None);
        }
        StoppedController::open(self.host, config, cluster_id).await.map(Some).map_err(RecoveryError::from)
    }

    /// Makes this node the only voter of its quorum.
    ///
    /// # Errors
    /// The node has no intact metadata, another voter is running, or writing fails.
    pub async fn force_quorum(&self, execute: bool) -> Result<ForcedQuorum, RecoveryError> {
        let mut controller = self.open_controller().await?.ok_or(RecoveryError::NoMetadata)?;
        let is_empty = controller.image.features.iter().next().is_none();
        let forced = if is_empty {
            Err(RecoveryError::NoMetadata)
        } else {
            self.force(&mut controller, execute).await
        };
        controller.close().await;
        forced
    }

    async fn force(
        &self,
        controller: &mut StoppedController,
        execute: bool,
    ) -> Result<ForcedQuorum, RecoveryError> {
        let others = controller.other_voters().await?;
        if others.is_empty() {
            return Err(RecoveryError::OnlyVoter);
        }
        let mut lost: BTreeSet<i32> = others.keys().copied().collect();
        lost.remove(&self.plan.node_id());
        let forced = ForcedQuorum {
            dropped_voters: others.keys().copied().collect(),
            risks: risks(&controller.image, &lost, &self.logs),
            image: controller.image.clone(),
            changed_ms: controller.changed_ms,
        };
        if execute {
            self.refuse_running(&others).await?;
            controller.force(&lost).await.map_err(RecoveryError::Write)?;
        }
        Ok(forced)
    }

    /// The other voters may still be a majority, and would continue as a second cluster.
    async fn refuse_running(&self, voters: &BTreeMap<i32, String>) -> Result<(), RecoveryError> {
        for (id, address) in voters {
            if let Ok(Ok(_)) =
                self.host.clock().timeout(PROBE_TIMEOUT, self.host.net().connect(address)).await
            {
                return Err(RecoveryError::Running { id: *id, address: address.to_owned() });
            }
        }
        Ok(())
    }
}

/// The partitions that lose records if the `lost` nodes have lost their logs, and the `logs` that the image lacks.
fn risks(image: &Image, lost: &BTreeSet<i32>, logs: &[DiskLog]) -> Vec<(String, &'static str)> {
    let mut risks = Vec::new();
    for topic in image.topics.iter() {
        for (index, p) in topic.partitions.iter() {
            let risk = if p.replicas.iter().all(|id| lost.contains(id)) {
                "all records: its replicas are only on the dropped nodes"
            } else if p.isr.iter().chain(&p.elr).all(|id| lost.contains(id)) {
                "the latest records: no other replica is known to be in sync"
            } else {
                continue;
            };
            risks.push((format!("{}-{index}", topic.name), risk));
        }
    }
    for log in logs.iter().filter(|log| !log.is_stray) {
        let topic =
            image.topics.by_name(&log.topic).filter(|topic| log.topic_id.is_none_or(|id| id == topic.id));
        if topic
            .and_then(|topic| topic.partition(log.partition))
            .is_none_or(|p| !p.replicas.contains(&log.broker))
        {
            let risk = "its log on this node becomes a stray log: the metadata lacks the replica";
            risks.push((format!("{}-{}", log.topic, log.partition), risk));
        }
    }
    risks
}
