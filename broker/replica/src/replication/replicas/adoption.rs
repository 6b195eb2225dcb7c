//! Makes a stray log the log of a partition that has its only replica on this broker.
//!
//! ```text
//!   request --> leader epoch above the stray's --> with that metadata: set the present log aside, open the stray
//! ```
//! The logs change places while the metadata is applied, so coordinators and clients see an ordinary new leader epoch.
//!
//! **Invariant:** no record is deleted, and no checkpoint of the former log applies to the adopted one.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use host::{Fs, Mutex};
use metadata::{Image, Partition as Registered};
use protocol::Str;
use protocol::ids::{Offset, PartitionId};
use storage::{CheckpointKind, Log, LogConfig, LogFiles, OpenError};
use tokio::sync::oneshot;

use super::{Removal, Replicas};
use crate::disks::log_dirs::Dir;

#[derive(Debug, thiserror::Error)]
pub enum AdoptionError {
    #[error(transparent)]
    Disk(#[from] host::DiskGone),
    #[error("the checkpoints cannot be written; the former log is now a stray log too")]
    Checkpoints,
    #[error("the replicas of the partition have changed")]
    Reassigned,
    #[error("{0}; the former log is now a stray log too")]
    Rename(std::io::Error),
}

/// A requested adoption.
pub struct Adoption {
    pub dir: Arc<Dir>,
    pub stray: PathBuf,
    pub offsets: std::ops::Range<i64>,
    /// The first epoch of the adopted log.
    pub leader_epoch: i32,
    /// Dropping the receiver cancels an adoption that has not begun.
    pub done: oneshot::Sender<Result<(), AdoptionError>>,
}

#[derive(Default)]
pub struct Adoptions(Mutex<AdoptionState>);

#[derive(Default)]
struct AdoptionState {
    requested: BTreeMap<PartitionId, Adoption>,
    /// The offsets of adopted logs that are not open yet.
    unopened: BTreeMap<PartitionId, std::ops::Range<i64>>,
}

impl Adoptions {
    /// Returns false if the partition waits for another adoption.
    pub fn request(&self, id: PartitionId, adoption: Adoption) -> bool {
        let requested = &mut self.0.lock().requested;
        requested.retain(|_, other| !other.done.is_closed());
        !requested.contains_key(&id) && requested.insert(id, adoption).is_none()
    }

    /// Returns false if the adoption has begun.
    pub fn cancel(&self, id: PartitionId) -> bool {
        self.0.lock().requested.remove(&id).is_some()
    }

    fn take_due(&self, id: PartitionId, leader_epoch: i32) -> Option<Adoption> {
        let requested = &mut self.0.lock().requested;
        requested.get(&id).filter(|adoption| adoption.leader_epoch <= leader_epoch)?;
        requested.remove(&id).filter(|adoption| !adoption.done.is_closed())
    }

    pub(super) fn unopened(&self, id: PartitionId) -> Option<std::ops::Range<i64>> {
        self.0.lock().unopened.get(&id).cloned()
    }

    pub(super) fn forget(&self, id: PartitionId) {
        self.0.lock().unopened.remove(&id);
    }
}

impl Replicas {
    /// Performs the adoption that waits for this metadata, if any. The caller then opens the partition's log.
    pub(super) async fn adopt_if_due(
        self: &Arc<Self>,
        image: &Image,
        id: PartitionId,
        registered: &Registered,
    ) {
        let Some(adoption) = self.adoptions.take_due(id, registered.leader_epoch) else { return };
        let result = match self.find(id).filter(|_| registered.replicas == [self.node_id]) {
            Some(present) => self.adopt(image, id, present.topic.clone(), &adoption).await,
            None => Err(AdoptionError::Reassigned),
        };
        // The client may be gone.
        let _ = adoption.done.send(result);
    }

    async fn adopt(
        self: &Arc<Self>,
        image: &Image,
        id: PartitionId,
        topic: Str,
        adoption: &Adoption,
    ) -> Result<(), AdoptionError> {
        let Adoption { dir, stray, offsets, .. } = adoption;
        self.remove(image, id.topic_id, &[id.partition], Removal::SetAside).await;
        if !self.write_checkpoints(&CheckpointKind::ALL).await {
            return Err(AdoptionError::Checkpoints);
        }
        let job_dir = Arc::clone(dir);
        let from = stray.clone();
        let name = topic.clone();
        let job = dir
            .disk
            .run_slow(move |fs| job_dir.files.reinstate(fs, &from, (&name, id.partition), id.topic_id));
        let renamed = job.await?;
        renamed.map_err(AdoptionError::Rename)?;
        self.adoptions.0.lock().unopened.insert(id, offsets.clone());
        self.log_dirs.add_found(&topic, id.partition, dir);
        logging::warn!(%topic, partition = id.partition, from = %stray.display(), ?offsets, "adopted a stray log");
        Ok(())
    }
}

/// Opens an adopted log, whose records all count as durable and committed.
pub(super) fn open(
    fs: &Fs,
    files: LogFiles,
    offsets: &std::ops::Range<i64>,
    config: &LogConfig,
    now_ms: i64,
) -> Result<Log, OpenError> {
    let log_start_offset = offsets.start;
    let recovery_point = offsets.end;
    let files = LogFiles {
        recovery_point,
        log_start_offset,
        cleaned_to: 0,
        high_watermark: 0,
        is_foreign: true,
        clean: false,
        ..files
    };
    let mut log = Log::open(fs, &files, config, now_ms)?;
    // A cluster that has lost its metadata gives the same producer ids out again. Their batches are no duplicates.
    log.expire_producers(Duration::ZERO, &LogConfig { producer_expiration: Duration::ZERO, ..*config });
    log.set_high_watermark(Offset(offsets.end));
    Ok(log)
}
