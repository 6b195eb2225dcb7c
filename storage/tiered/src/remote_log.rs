//! One partition in the bucket, as one broker sees it.

mod bundled;
mod check;
mod download;
mod find;
mod mend;
mod read;
mod upload;
mod verify;

use std::sync::Arc;

use bucket::Version;
use host::{Instant, Mutex};
use protocol::ids::{Offset, PartitionId};
use storage::{ProducerState, RemotePart};
use tokio::sync::Notify;

use crate::counters::{Counters, counted};
use crate::error::RemoteError;
use crate::layout::PartitionKeys;
use crate::manifest::{Manifest, RemoteSegment, pages};
use crate::remote_store::RemoteStore;
use crate::segment_index::SegmentIndex;

pub use bundled::{BundleOptions, Bundling};
pub use download::CacheDir;
pub use find::{FindError, TimeQuery};
pub use mend::{Broken, Rewritten, Run, Sources, missing_in};
pub use read::CachedBlock;
pub use upload::Uploaded;
pub use verify::{Flaw, FlawKind, Scope};

#[derive(Debug)]
pub struct RemoteLog {
    pub(crate) store: Arc<RemoteStore>,
    pub(crate) keys: PartitionKeys,
    pub(crate) counters: Arc<Counters>,
    /// The newest manifest that this broker has read or written.
    manifest: Mutex<Option<Arc<Manifest>>>,
    /// When this broker may write the manifest again.
    pub(crate) writable_at: Mutex<Option<Instant>>,
    findings: Mutex<verify::Findings>,
    suspected: Notify,
}

impl RemoteLog {
    pub fn new(store: &Arc<RemoteStore>, id: PartitionId, counters: Arc<Counters>) -> Arc<RemoteLog> {
        RemoteLog::at(store, store.layout.partition(id), counters)
    }

    /// The log in any directory, such as a generation of a backup.
    pub fn at(store: &Arc<RemoteStore>, keys: PartitionKeys, counters: Arc<Counters>) -> Arc<RemoteLog> {
        Arc::new(RemoteLog {
            store: Arc::clone(store),
            keys,
            counters,
            manifest: Mutex::default(),
            writable_at: Mutex::default(),
            findings: Mutex::default(),
            suspected: Notify::new(),
        })
    }

    /// The last known manifest. On a follower it may be old.
    pub fn manifest(&self) -> Option<Arc<Manifest>> {
        self.manifest.lock().clone()
    }

    pub(crate) fn publish(&self, manifest: Option<Arc<Manifest>>) {
        *self.manifest.lock() = manifest;
    }

    /// Reads the current manifest. None if the partition has none.
    pub async fn load(&self) -> Result<Option<(Arc<Manifest>, Version)>, RemoteError> {
        let before = self.manifest();
        let found = pages::read(&self.store.bucket, &self.keys.manifest(), before.as_deref()).await?;
        let found = found.map(|(manifest, version)| (Arc::new(manifest), version));
        let manifest = found.as_ref().map(|(manifest, _)| Arc::clone(manifest));
        let revision = |manifest: &Option<Arc<Manifest>>| manifest.as_ref().map(|manifest| manifest.revision);
        let mut known = self.manifest.lock();
        // A slow response must not replace a manifest that was published in the meantime.
        if revision(&known) == revision(&before) || revision(&known) < revision(&manifest) {
            *known = manifest;
        }
        Ok(found)
    }

    pub async fn load_index(&self, segment_name: &str) -> Result<SegmentIndex, RemoteError> {
        SegmentIndex::load(&self.store.bucket, &self.keys, segment_name)
            .await
            .inspect_err(|error| self.note(error))
    }

    /// Makes the segment a suspect if an error says that one of its objects is damaged.
    fn note(&self, error: &RemoteError) {
        if let RemoteError::Damaged { key, .. } = error
            && let Some(name) = self.keys.segment_of(key)
        {
            self.suspect(name);
        }
    }

    /// What a replica needs to continue its log after `last`, or after an empty manifest.
    pub async fn part_until(
        &self,
        manifest: &Manifest,
        last: Option<&RemoteSegment>,
    ) -> Result<RemotePart, RemoteError> {
        let counters = (&self.counters.rebuild_requests, &self.counters.rebuild_errors);
        let producers = match last {
            Some(last) => counted(counters, self.producers_after(last)).await?,
            None => ProducerState::default(),
        };
        let end = last.map_or(manifest.start(), |last| last.end_offset);
        Ok(RemotePart {
            offsets: Offset(manifest.start())..Offset(end),
            leader_epochs: manifest.epochs.clone(),
            producers,
        })
    }

    async fn producers_after(&self, segment: &RemoteSegment) -> Result<ProducerState, RemoteError> {
        let index = self.load_index(&segment.name).await?;
        if index.blocks.last().is_some_and(|last| last.end_offset > segment.end_offset) {
            // The snapshot describes abandoned records.
            return Ok(ProducerState::default());
        }
        let damaged =
            || RemoteError::damaged(&self.keys.index(&segment.name), "its producers are unreadable");
        index.producer_state().ok_or_else(damaged)
    }
}
