//! The backup of a compacted log.
//!
//!     generation 1    [ the whole log ][ new records ][ new records ]
//!     generation 2                                    [ the whole log, compacted ][ new records ]
//!
//! A generation is a directory with the objects of a tiered partition. It begins with a copy of the whole log, and then
//! gets the new records before compaction changes them. It can therefore restore any point in its time. The leader
//! begins the next one when most of the records are obsolete.
//!
//! **Invariant:** a generation has a manifest only when its first copy is complete.

use bucket::Bucket;
use futures_util::future::join_all;

use crate::document::Document;
use crate::error::RemoteError;
use crate::layout::PartitionKeys;
use crate::manifest::{Manifest, Validity};

/// The directory with the generations of one log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Generations {
    pub dir: String,
}

#[derive(Clone, Debug)]
pub struct Generation {
    pub keys: PartitionKeys,
    /// The epoch of the leader that began it.
    pub leader_epoch: i32,
    /// None if its first copy is unfinished.
    pub manifest: Option<Result<Manifest, RemoteError>>,
}

impl Generations {
    pub fn keys(&self, begun_ms: i64, leader_epoch: i32) -> PartitionKeys {
        PartitionKeys { dir: format!("{}/{:020}-{leader_epoch}", self.dir, begun_ms.max(0)) }
    }

    /// The generation that a restore writes. The leader of the new partition loads its log from it.
    pub fn restored(&self) -> PartitionKeys {
        self.keys(0, 0)
    }

    /// All generations, the one with the newest records last. A damaged manifest does not hide the others.
    pub async fn list(&self, bucket: &Bucket) -> Result<Vec<Generation>, RemoteError> {
        let read = |name: String| async move {
            let leader_epoch = name.split_once('-')?.1.parse().ok()?;
            let keys = PartitionKeys { dir: format!("{}/{name}", self.dir) };
            let manifest = Manifest::read(bucket, &keys.manifest()).await.transpose();
            Some(Generation {
                keys,
                leader_epoch,
                manifest: manifest.map(|read| read.map(|(found, _)| found)),
            })
        };
        let names = bucket.list_dirs(&self.dir).await?;
        let mut all: Vec<Generation> =
            join_all(names.into_iter().map(read)).await.into_iter().flatten().collect();
        let mut errors = all.iter().filter_map(|one| one.manifest.as_ref()?.as_ref().err());
        if let Some(error) = errors.find(|error| !matches!(error, RemoteError::Damaged { .. })) {
            return Err(error.clone());
        }
        all.sort_by_key(|one| (one.validity().map(|validity| validity.complete_ms), one.keys.dir.clone()));
        Ok(all)
    }
}

impl Generation {
    /// When its first copy began.
    pub fn begun_ms(&self) -> i64 {
        let name = self.keys.dir.rsplit_once('/').and_then(|(_, name)| name.split_once('-'));
        name.and_then(|(ms, _)| ms.parse().ok()).unwrap_or(0)
    }

    /// None unless the generation is complete and its manifest is intact.
    pub fn intact(&self) -> Option<&Manifest> {
        self.manifest.as_ref()?.as_ref().ok()
    }

    pub fn validity(&self) -> Option<Validity> {
        Some(self.intact()?.validity.unwrap_or_default())
    }

    pub fn is_set_aside(&self) -> bool {
        self.validity().is_some_and(|validity| validity.is_set_aside)
    }
}

/// Deletes generations. The manifests go first, so that no incomplete one counts.
pub async fn delete_dir(bucket: &Bucket, dir: &str) -> Result<(), RemoteError> {
    let keys = bucket.list(dir).await?.into_iter().map(|object| object.key);
    let (manifests, others): (Vec<String>, Vec<String>) = keys.partition(|key| key.ends_with("/manifest"));
    bucket.delete(&manifests).await?;
    Ok(bucket.delete(&others).await?)
}
