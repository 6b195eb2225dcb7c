//! Makes a stopped controller the only voter, with its own metadata or with metadata rebuilt from the logs.
//!
//! ```text
//!   own snapshot + all entries --.
//!                                 +--> no leaders, higher epochs --> snapshot far ahead, with one voter
//!   topics found on the disks  --'
//! ```
//! The lost controllers may have committed more. Every counter therefore skips ahead, and the replicas of each partition
//! are compared before one leads. A node that still has the old log is then behind, and receives the whole snapshot.
//!
//! **Invariant:** one write replaces the metadata and the voters together, and no earlier store is deleted by a rebuild.

mod records;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use host::{Fs, Host};
use metadata::Image;
use metadata::features::KRAFT_VERSION;
use openraft::EntryPayload;
use openraft::impls::leader_id_std::LeaderId;
use openraft::storage::{RaftLogReader, RaftLogStorage, RaftStateMachine};
use openraft::vote::RaftLeaderId;
use protocol::{ClusterId, Uuid};

pub use self::records::{RebuiltPartition, RebuiltTopic};
use crate::decide::Settings;
use crate::format::{self, FIRST_CHECKPOINT, STARTED, Wanted};
use crate::publisher::{Checkpoint, Publisher};
use crate::raft::batches::{self, DYNAMIC_VOTERS, Stamp};
use crate::raft::log_store::LogStore;
use crate::raft::state_machine::StateMachine;
use crate::raft::types::{Entry, LogId, Membership, RaftId, SnapshotMeta, StoredMembership, Vote, Voter};
use crate::{ControllerConfig, StartError, kv};

/// More terms, and more entries and offsets, than the lost controllers can be ahead.
const SKIPPED_TERMS: u64 = 100_000;
const SKIPPED_OFFSETS: u32 = 1 << 30;

/// The metadata directory of a controller that is not running. It is locked until this is closed.
pub struct StoppedController {
    host: Host,
    config: ControllerConfig,
    id: RaftId,
    cluster_id: ClusterId,
    first_records: Vec<metadata::Record>,
    store: LogStore,
    machine: StateMachine,
    /// With all stored entries, whether or not they are known to be committed.
    pub image: Image,
    /// The time of the last change after the snapshot.
    pub changed_ms: Option<i64>,
    _locks: Vec<host::LockGuard>,
}

/// Whether the directory has a store, intact or not.
///
/// # Errors
/// The disk is unavailable.
pub async fn has_store(host: &Host, config: &ControllerConfig) -> Result<bool, StartError> {
    let (store, kind) = (format::store_dir(&config.metadata_dir), config.kv);
    Ok(host
        .disk(&format::log_dir(&config.metadata_dir))
        .run_slow(move |fs| kv::is_made(fs, &store, kind))
        .await?)
}

/// Renames the store and the initial voters, so that the controller starts empty and joins an existing quorum. Returns
/// the new name of the store, if there was one.
///
/// # Errors
/// The controller is running, or the disk fails.
pub async fn set_store_aside(host: &Host, config: &ControllerConfig) -> Result<Option<PathBuf>, StartError> {
    let (metadata_dir, dir) = (config.metadata_dir.clone(), format::log_dir(&config.metadata_dir));
    let (disk, suffix) = (host.disk(&dir), format!("replaced-{}", host.clock().wall_ms()));
    let rename = move |fs: &Fs| -> io::Result<Option<PathBuf>> {
        kv::create_dir_durably(fs, &dir)?;
        let _lock = fs.lock(&dir.join(".lock"))?;
        let rename = |from: PathBuf| {
            let to = PathBuf::from(format!("{}.{suffix}", from.display()));
            fs.exists(&from).then(|| fs.rename(&from, &to).map(|()| to)).transpose()
        };
        rename(dir.join(FIRST_CHECKPOINT))?;
        let store = rename(format::store_dir(&metadata_dir))?;
        fs.sync_dir(&dir)?;
        if fs.exists(&metadata_dir.join(STARTED)) {
            fs.remove_file(&metadata_dir.join(STARTED))?;
            fs.sync_dir(&metadata_dir)?;
        }
        Ok(store)
    };
    let path = config.metadata_dir.clone();
    disk.run_slow(rename).await?.map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => format::Error::InUse(path).into(),
        _ => format::Error::Io { path, source }.into(),
    })
}

impl StoppedController {
    /// Reads the metadata. Creates an empty store if there is none, and formats the directory for `cluster_id` if needed.
    /// The caller locks the metadata directory itself, as it does the other directories of the node.
    ///
    /// # Errors
    /// The same as at the start of the controller.
    #[inline(never)]
    pub fn open<'a>(
        host: &'a Host,
        config: &'a ControllerConfig,
        cluster_id: ClusterId,
    ) -> wire::BoxFuture<'a, Result<StoppedController, StartError>> {
        Box::pin(StoppedController::read(host, config, cluster_id))
    }

    async fn read(host: &Host, config: &ControllerConfig, cluster_id: ClusterId) -> Result<Self, StartError> {
        let random = || Uuid::from_random(|| host.entropy().u128());
        let wanted = Wanted {
            metadata_dir: config.metadata_dir.clone(),
            node_id: config.node_id,
            cluster_id: Some(cluster_id),
            is_sole_voter: false,
            kv: config.kv,
            locks_metadata_dir: false,
            new_cluster_id: random(),
            new_directory_id: random(),
        };
        let disk = host.disk(&format::log_dir(&config.metadata_dir));
        let opened = disk.run_slow(move |fs| format::open(fs, &wanted)).await??;
        let store = LogStore::open(host, disk, opened.kv).await.map_err(StartError::Log)?;
        store.stop_waiting_for_space();
        let (machine, image, changed_ms) = match replay(host, store.clone()).await {
            Ok(replayed) => replayed,
            Err(error) => {
                store.close().await;
                return Err(StartError::Log(error));
            }
        };
        Ok(StoppedController {
            host: host.clone(),
            config: config.clone(),
            id: RaftId { node: config.node_id, directory: opened.directory_id },
            cluster_id: opened.cluster_id,
            first_records: opened.first_records,
            store,
            machine,
            image,
            changed_ms,
            _locks: opened.locks,
        })
    }

    /// The other voters, with their addresses. The settings take precedence, as they do for a running controller.
    ///
    /// # Errors
    /// None that the state machine produces today.
    pub async fn other_voters(&mut self) -> io::Result<BTreeMap<i32, String>> {
        let (_, stored) = self.machine.applied_state().await?;
        let voters = stored.voter_ids().filter(|id| *id != self.id);
        let address = |id: RaftId| {
            let configured = self.config.voters.iter().find(|(node, _)| *node == id.node);
            let stored = stored.membership().get_node(&id).map(|voter| &voter.address);
            Some((id.node, configured.map(|(_, address)| address).or(stored)?.clone()))
        };
        Ok(voters.filter_map(address).collect())
    }

    /// Makes this controller the only voter of its metadata. `lost` lists the brokers that may not return.
    ///
    /// # Errors
    /// The store cannot be written.
    pub async fn force(&mut self, lost: &BTreeSet<i32>) -> io::Result<()> {
        let records = records::after_loss(&self.image, lost, self.host.clock().wall_ms());
        self.write(self.image.with(&records)).await
    }

    /// Makes this controller the only voter of new metadata with these topics, and with `users` beside the initial ones.
    ///
    /// # Errors
    /// The store cannot be written.
    pub async fn rebuild(&mut self, topics: &[RebuiltTopic], users: &[metadata::Record]) -> io::Result<()> {
        let settings = Settings {
            node_id: self.config.node_id,
            cluster_id: self.cluster_id.clone(),
            properties: self.config.properties.clone(),
            dynamic_quorum: self.config.voters.is_empty(),
            first_records: [&self.first_records[..], users].concat(),
            ..Settings::default()
        };
        self.write(records::rebuilt(&settings, topics, self.host.clock().wall_ms())).await
    }

    /// This controller, and in a static quorum a vacancy for each other configured voter.
    fn membership(&self, image: &Image) -> Membership {
        let config = &self.config;
        let configured =
            config.voters.iter().find(|(node, _)| *node == config.node_id).map(|(_, address)| address);
        let listens = config.listeners.first().map(|listener| &listener.address);
        let address = configured.or(config.joining.advertised_address.as_ref()).or(listens);
        let mut nodes = BTreeMap::from([(self.id, Voter { address: address.cloned().unwrap_or_default() })]);
        if image.features.level(KRAFT_VERSION) < DYNAMIC_VOTERS {
            let others = config.voters.iter().filter(|(node, _)| *node != config.node_id);
            nodes.extend(
                others.map(|(node, address)| (RaftId::vacancy(*node), Voter { address: address.clone() })),
            );
        }
        Membership::new(vec![BTreeSet::from([self.id])], nodes).expect("the only voter has a node")
    }

    fn write(&mut self, image: Image) -> wire::BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let last =
                self.store.get_log_state().await?.last_log_id.max(self.machine.applied_state().await?.0);
            let voted = self.store.read_vote().await?.map(|vote| vote.leader_id.term);
            let term = voted.max(last.map(|id| id.leader_id.term)).unwrap_or(0) + SKIPPED_TERMS;
            let epoch = i32::try_from(term).map_err(io::Error::other)?;
            let leader_id = LeaderId { term, voted_for: self.id };
            let index = last.map_or(0, |id| id.index) + u64::from(SKIPPED_OFFSETS);
            let log_id = LogId::new(leader_id.to_committed(), index);
            let membership = self.membership(&image);
            let stamp = Stamp { epoch, timestamp_ms: self.host.clock().wall_ms() };
            let end_offset = image.end_offset + i64::from(SKIPPED_OFFSETS);
            let checkpoint =
                Checkpoint { end_offset, epoch, bytes: batches::checkpoint(&image, &membership, stamp) };
            let last_membership = StoredMembership::new(Some(log_id), membership);
            let meta = SnapshotMeta { last_log_id: Some(log_id), last_membership };
            self.store.save_vote(&Vote { leader_id, committed: false }).await?;
            self.machine.install_snapshot(&meta, checkpoint).await?;
            // If these are lost, the next start purges the entries that the snapshot covers.
            self.store.save_committed(Some(log_id)).await?;
            self.store.purge(log_id).await
        })
    }

    pub async fn close(self) {
        self.store.close().await;
    }
}

/// Applies the snapshot and all entries. An entry that this node has not seen committed may still be.
async fn replay(host: &Host, mut store: LogStore) -> io::Result<(StateMachine, Image, Option<i64>)> {
    let publisher = Arc::new(Publisher::default());
    let mut machine = StateMachine::open(host, store.clone(), Arc::clone(&publisher))?;
    let next = machine.applied_state().await?.0.map_or(0, |applied| applied.index + 1);
    let entries = store.try_get_log_entries(next..).await?;
    let time_of = |entry: &Entry| match &entry.payload {
        EntryPayload::Normal(proposal) => {
            Some(protocol::batch::batches(proposal.batch.clone()).last()?.ok()?.header.max_timestamp)
        }
        _ => None,
    };
    let changed_ms = entries.iter().rev().find_map(time_of);
    machine.apply(futures_util::stream::iter(entries.into_iter().map(|entry| Ok((entry, None))))).await?;
    Ok((machine, publisher.committed().image, changed_ms))
}
