//! A leader's hold on the manifest of its partition.
//!
//! Every write is conditional on the version that the leader has read or written. After a failed write the outcome is
//! unknown, so the caller must drop the writer and load a new one.
//!
//! **Invariant:** an object is deleted only after a successful write of a manifest that does not list it. That write
//! also invalidates all earlier writes that are still on their way to the store.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bucket::{Condition, Version};
use futures_util::{StreamExt, stream};

use crate::counters::add;
use crate::document::Document;
use crate::error::RemoteError;
use crate::manifest::{DiscardRequest, Manifest, Paging, RemoteSegment, pages};
use crate::remote_log::RemoteLog;

/// Google Cloud Storage and R2 allow one write per second and key.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
/// If deletions keep failing, a later sweep finds the other objects.
const UNDELETED_KEYS_MAX: usize = 100_000;
const INDEX_READS_MAX: usize = 16;

#[derive(Debug)]
pub struct ManifestWriter {
    log: Arc<RemoteLog>,
    leader_epoch: i32,
    manifest: Arc<Manifest>,
    /// None if the manifest does not exist.
    version: Option<Version>,
    /// Why the stored manifest is unreadable. `manifest` is empty then.
    damage: Option<RemoteError>,
    /// The stored manifest may differ from `manifest`.
    is_stale: bool,
    /// Objects that the manifest has stopped listing.
    undeleted: BTreeSet<String>,
    /// A deliberate bug of simulations.
    is_unconditional: bool,
}

/// How the objects of a partition differ from its manifest.
#[derive(Debug, Default)]
pub struct Survey {
    /// Complete segments that the manifest does not list, by base offset.
    pub unlisted: Vec<RemoteSegment>,
    /// The names of unlisted segments that lack an object: the remains of failed uploads.
    pub fragments: Vec<String>,
    /// The names of unlisted segments whose index is unreadable.
    pub unreadable: Vec<String>,
    /// Segments of the log that lack an object.
    pub lost: Vec<RemoteSegment>,
    unlisted_pages: Vec<String>,
}

impl ManifestWriter {
    /// Reads the manifest. Fails with `Fenced` if a newer leader has written it.
    pub async fn load(
        log: &Arc<RemoteLog>,
        leader_epoch: i32,
        is_unconditional: bool,
    ) -> Result<ManifestWriter, RemoteError> {
        let ((manifest, version), damage) = match log.load().await {
            Ok(found) => (found.unzip(), None),
            Err(error @ RemoteError::Damaged { .. }) => {
                ((None, Some(confirm(log, &error).await?)), Some(error))
            }
            Err(error) => return Err(error),
        };
        let manifest = manifest.unwrap_or_default();
        if manifest.leader_epoch > leader_epoch && !is_unconditional {
            return Err(RemoteError::Fenced(manifest.leader_epoch));
        }
        let log = Arc::clone(log);
        let undeleted = BTreeSet::new();
        Ok(ManifestWriter {
            log,
            leader_epoch,
            manifest,
            version,
            damage,
            is_stale: false,
            undeleted,
            is_unconditional,
        })
    }

    pub fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// An empty one if the manifest does not exist or is damaged.
    pub fn manifest(&self) -> &Arc<Manifest> {
        &self.manifest
    }

    pub fn exists(&self) -> bool {
        self.version.is_some()
    }

    pub fn damage(&self) -> Option<&RemoteError> {
        self.damage.as_ref()
    }

    /// Whether the writer must be replaced, because the stored manifest may be another one.
    pub fn is_stale(&self) -> bool {
        self.is_stale
    }

    /// Reads the manifest again, and returns whether it is unchanged.
    pub async fn is_current(&mut self) -> Result<bool, RemoteError> {
        self.is_stale |= match self.log.load().await {
            Ok(found) => found.is_none_or(|(stored, _)| stored != self.manifest),
            Err(RemoteError::Damaged { .. }) => true,
            Err(error) => return Err(error),
        };
        Ok(!self.is_stale)
    }

    /// How long `commit` would wait before it writes.
    pub fn pause(&self) -> Duration {
        let now = self.log.store.host.clock().now();
        self.log.writable_at.lock().map_or(Duration::ZERO, |at| at.saturating_since(now))
    }

    /// Replaces the manifest. `delete_dropped` deletes the objects that it no longer lists. Only a cluster with
    /// `weir.version` 2 may use pages.
    pub async fn commit(&mut self, mut next: Manifest, uses_pages: bool) -> Result<(), RemoteError> {
        (next.revision, next.leader_epoch) = (self.manifest.revision.wrapping_add(1), self.leader_epoch);
        assert_eq!(next.check(), Ok(()), "a leader writes only valid manifests");
        let log = Arc::clone(&self.log);
        let store = &log.store;
        let keys = &log.keys;
        let clock = log.store.host.clock();
        self.is_stale = true;
        next.pages = Paging::default();
        if !uses_pages {
            (next.start_raised_ms, next.earlier_starts, next.uncopied_deleted_ms) = (None, Vec::new(), None);
        }
        if uses_pages {
            for page in next.paginate(&self.manifest, || format!("{:016x}", store.host.entropy().u64())) {
                page.write(&store.bucket, &keys.page(&page.name), Condition::Always).await?;
            }
        }
        let condition = if self.is_unconditional {
            Condition::Always
        } else {
            self.version.clone().map_or(Condition::Absent, Condition::Unchanged)
        };
        let pause = self.pause();
        if !pause.is_zero() {
            clock.sleep(pause).await;
        }
        let written = store.bucket.put(&keys.manifest(), next.encode_head(), condition).await;
        *self.log.writable_at.lock() = Some(clock.now() + WRITE_INTERVAL);
        (self.version, self.damage, self.is_stale) = (Some(written?), None, false);
        let before = std::mem::replace(&mut self.manifest, Arc::new(next));
        log.publish(Some(Arc::clone(&self.manifest)));
        let current = Arc::clone(&self.manifest);
        let kept: BTreeSet<&str> = current.names().chain(current.pages.names()).collect();
        self.drop_segments(before.names().filter(|name| !kept.contains(name)));
        self.undeleted
            .extend(before.pages.names().filter(|name| !kept.contains(name)).map(|name| keys.page(name)));
        Ok(())
    }

    fn drop_segments<'a>(&mut self, names: impl Iterator<Item = &'a str>) {
        let keys = &self.log.keys;
        let room = UNDELETED_KEYS_MAX.saturating_sub(self.undeleted.len());
        self.undeleted.extend(names.take(room).flat_map(|name| [keys.records(name), keys.index(name)]));
    }

    /// Deletes the objects that the manifest has stopped listing. After a failure, the next call tries again.
    pub async fn delete_dropped(&mut self) -> Result<(), RemoteError> {
        if self.undeleted.is_empty() {
            return Ok(());
        }
        let counters = &self.log.counters;
        let keys = self.undeleted.iter().cloned().collect::<Vec<_>>();
        add(&counters.delete_requests, keys.len().div_ceil(2) as u64);
        self.log.store.bucket.delete(&keys).await.inspect_err(|_| add(&counters.delete_errors, 1))?;
        self.undeleted.clear();
        Ok(())
    }

    /// Lists the objects, and reads the indexes of unlisted segments. No upload of this leader may be running.
    pub async fn survey(&mut self) -> Result<Survey, RemoteError> {
        let (log, manifest) = (Arc::clone(&self.log), Arc::clone(&self.manifest));
        let mut objects = log.list().await?;
        let keys = &log.keys;
        objects.retain(|key, _| !self.undeleted.contains(key));
        let mut own: BTreeSet<String> = manifest.pages.names().map(|name| keys.page(name)).collect();
        own.extend(self.exists().then(|| keys.manifest()));
        self.is_stale |= own.iter().any(|key| !objects.contains_key(key));
        let mut survey = Survey {
            lost: manifest
                .segments
                .iter()
                .filter(|one| !log.is_complete_in(&objects, one))
                .cloned()
                .collect(),
            unlisted_pages: objects
                .keys()
                .filter(|key| key.ends_with(".page") && !own.contains(*key))
                .cloned()
                .collect(),
            ..Survey::default()
        };
        let listed: BTreeSet<&str> = manifest.names().collect();
        let found: BTreeSet<&str> = objects.keys().filter_map(|key| keys.segment_of(key)).collect();
        let has_both =
            |name: &&str| [keys.records(name), keys.index(name)].iter().all(|key| objects.contains_key(key));
        let (complete, fragments): (Vec<&str>, Vec<&str>) =
            found.difference(&listed).copied().partition(has_both);
        survey.fragments = fragments.into_iter().map(str::to_owned).collect();
        let reads: Vec<_> = complete.iter().map(|name| log.load_intact_index(name)).collect();
        let indexes: Vec<_> = stream::iter(reads).buffered(INDEX_READS_MAX).collect().await;
        for (name, index) in complete.into_iter().zip(indexes) {
            match index?.and_then(|index| index.entry(log.store.host.clock().latest_ms())) {
                Some(entry) => survey.unlisted.push(entry),
                None => survey.unreadable.push(name.to_owned()),
            }
        }
        Ok(survey)
    }

    /// Replaces the manifest, and drops the unlisted segments and the fragments of the survey unless `next` lists them.
    ///
    /// A newer leader claims the manifest before it uploads. If the write succeeds, the objects are not its.
    pub async fn sweep(
        &mut self,
        survey: &Survey,
        next: Manifest,
        uses_pages: bool,
    ) -> Result<(), RemoteError> {
        if survey.unlisted.is_empty() && survey.fragments.is_empty() && survey.unlisted_pages.is_empty() {
            return Ok(());
        }
        self.commit(next, uses_pages).await?;
        let manifest = Arc::clone(&self.manifest);
        let listed: BTreeSet<&str> = manifest.names().collect();
        let names = survey.unlisted.iter().map(|segment| &segment.name).chain(&survey.fragments);
        self.drop_segments(names.map(String::as_str).filter(|name| !listed.contains(name)));
        self.undeleted.extend(survey.unlisted_pages.iter().cloned());
        Ok(())
    }

    /// Drops the segments that an operator has discarded. Returns their number.
    pub async fn discard(&mut self, uses_pages: bool) -> Result<usize, RemoteError> {
        if self.manifest.abandoned.is_empty() {
            return Ok(0);
        }
        let key = self.log.keys.discard_request();
        let Some((request, _)) = DiscardRequest::read(&self.log.store.bucket, &key).await? else {
            return Ok(0);
        };
        let mut next = Manifest::clone(&self.manifest);
        next.abandoned.retain(|(_, since_ms)| !request.since_ms.contains(since_ms));
        let count = self.manifest.abandoned.len() - next.abandoned.len();
        if count > 0 {
            self.commit(next, uses_pages).await?;
        }
        self.undeleted.insert(key);
        Ok(count)
    }
}

/// Returns the version of a manifest that is damaged in the store. If only a response was, it returns `error`.
async fn confirm(log: &RemoteLog, error: &RemoteError) -> Result<Version, RemoteError> {
    let bucket = &log.store.bucket;
    let head_key = log.keys.manifest();
    let head = bucket.get(&head_key).await?.ok_or_else(|| error.clone())?;
    let Err(RemoteError::Damaged { key, .. }) = log.load().await else { return Err(error.clone()) };
    let first = bucket.get(&key).await?.map(|object| object.bytes);
    let second = bucket.get(&key).await?.map(|object| object.bytes);
    // If the leader has deleted a page meanwhile, the version is out of date and no write succeeds with it.
    if first == second && !first.is_some_and(|bytes| pages::is_intact(&key, &bytes)) {
        Ok(head.version)
    } else {
        Err(error.clone())
    }
}

#[cfg(test)]
mod tests;
