//! A leader's hold on the manifest of its partition.
//!
//! Every write is conditional on the version that the leader has read or written. After any error the outcome is
//! unknown, so the caller must drop the writer and load a new one.
//!
//! **Invariant:** an object is deleted only after a successful write of a manifest that does not list it. That write
//! also invalidates all earlier writes that are still on their way to the store.

use std::collections::BTreeSet;
use std::sync::Arc;

use bucket::{Condition, Version};

use crate::counters::add;
use crate::document::Document;
use crate::error::RemoteError;
use crate::manifest::Manifest;
use crate::remote_log::RemoteLog;

#[derive(Debug)]
pub struct ManifestWriter {
    log: Arc<RemoteLog>,
    leader_epoch: i32,
    manifest: Arc<Manifest>,
    /// None if the manifest does not exist.
    version: Option<Version>,
    /// A deliberate bug of simulations.
    is_unconditional: bool,
}

impl ManifestWriter {
    /// Reads the manifest. Fails with `Fenced` if a newer leader has written it.
    pub async fn load(
        log: &Arc<RemoteLog>,
        leader_epoch: i32,
        is_unconditional: bool,
    ) -> Result<ManifestWriter, RemoteError> {
        let (manifest, version) = log.load().await?.unzip();
        let manifest = manifest.unwrap_or_default();
        if manifest.leader_epoch > leader_epoch && !is_unconditional {
            return Err(RemoteError::Fenced(manifest.leader_epoch));
        }
        Ok(ManifestWriter { log: Arc::clone(log), leader_epoch, manifest, version, is_unconditional })
    }

    pub fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// An empty one if the manifest does not exist.
    pub fn manifest(&self) -> &Arc<Manifest> {
        &self.manifest
    }

    pub fn exists(&self) -> bool {
        self.version.is_some()
    }

    /// Replaces the manifest, and then deletes the segments that it no longer lists.
    pub async fn commit(&mut self, mut next: Manifest) -> Result<(), RemoteError> {
        (next.revision, next.leader_epoch) = (self.manifest.revision + 1, self.leader_epoch);
        assert_eq!(next.check(), Ok(()), "a leader writes only valid manifests");
        let condition = match self.is_unconditional {
            true => Condition::Always,
            false => self.version.clone().map_or(Condition::Absent, Condition::Unchanged),
        };
        let keys = &self.log.keys;
        self.version = Some(next.write(&self.log.store.bucket, &keys.manifest(), condition).await?);
        let before = std::mem::replace(&mut self.manifest, Arc::new(next));
        self.log.publish(Some(Arc::clone(&self.manifest)));
        let kept: BTreeSet<&str> = self.manifest.names().collect();
        let dropped = before.names().filter(|name| !kept.contains(name));
        self.delete(dropped.flat_map(|name| [keys.records(name), keys.index(name)]).collect()).await
    }

    /// Deletes the objects that the manifest does not list: the remains of failed uploads and of former leaders.
    /// No upload of this leader may be running.
    pub async fn sweep(&mut self) -> Result<(), RemoteError> {
        let keys = &self.log.keys;
        let listed = self.log.store.bucket.list(&keys.dir).await?.into_iter().map(|object| object.key);
        let kept: BTreeSet<&str> = self.manifest.names().collect();
        let unlisted: Vec<String> =
            listed.filter(|key| keys.segment_of(key).is_some_and(|name| !kept.contains(name))).collect();
        if unlisted.is_empty() {
            return Ok(());
        }
        // A newer leader claims the manifest before it uploads. If this write succeeds, the objects are not its.
        self.commit(Manifest::clone(&self.manifest)).await?;
        self.delete(unlisted).await
    }

    async fn delete(&self, keys: Vec<String>) -> Result<(), RemoteError> {
        let counters = &self.log.counters;
        add(&counters.delete_requests, keys.len().div_ceil(2) as u64);
        Ok(self.log.store.bucket.delete(&keys).await.inspect_err(|_| add(&counters.delete_errors, 1))?)
    }
}
