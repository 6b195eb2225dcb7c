//! Keeps the entries of topics in the bucket current, and deletes the objects of deleted topics.
//!
//! ```text
//!   live -> deleted_ms set -> grace period -> PURGING -> listed as purged -> objects deleted -> entry deleted
//! ```
//!
//! The bucket records each step, so the next leader continues after a crash.
//!
//! **Invariant:** a topic counts as deleted only on evidence that neither stale metadata nor controllers from an old
//! backup can produce: the metadata records the deletion, or the topic is listed as purged. Below `weir.version` 2,
//! this broker must have seen the deletion.

use std::collections::{BTreeMap, BTreeSet};

use bucket::{Condition, StoreError};
use futures_util::{StreamExt, stream};
use metadata::{ConfigResource, Image, Topic};
use protocol::Uuid;
use tiered::backup::{PURGING, PurgedTopics, delete_dir, has_backup, read_for_update};
use tiered::{Document, RemoteError, TopicEntry};
use tokio::sync::Mutex;

use super::{BackupContext, Term, is_in_bucket};
use crate::tiering::topic_entry;

const TOPICS_AT_ONCE: usize = 16;

/// What a leader remembers of the directories, so that it reads an entry only if it has to act.
#[derive(Default)]
pub(super) struct TopicDirs {
    known: BTreeMap<Uuid, Known>,
}

enum Known {
    Live(TopicEntry),
    Deleted {
        deleted_ms: i64,
    },
    /// Nothing shows that the directory belongs to this cluster.
    Foreign,
}

struct Round<'a> {
    context: &'a BackupContext<'a>,
    image: &'a Image,
    term: Term,
    /// Serializes the updates of `PurgedTopics`.
    purged: Mutex<()>,
}

impl TopicDirs {
    /// A failure in one directory does not stop the work on the others.
    pub(super) async fn update(
        &mut self,
        context: &BackupContext<'_>,
        image: &Image,
        term: Term,
    ) -> Result<(), RemoteError> {
        let dirs = context.bucket.list_dirs(&context.layout.topics_dir()).await?;
        let mut ids: BTreeSet<Uuid> = dirs.iter().filter_map(|dir| dir.parse().ok()).collect();
        let mut known = std::mem::take(&mut self.known);
        known.retain(|id, _| ids.contains(id));
        // Creating the entry here gives it a lineage early, even if the partitions' leaders do not know that yet.
        ids.extend(image.topics.iter().filter(|topic| is_in_bucket(image, topic)).map(|topic| topic.id));
        let round = Round { context, image, term, purged: Mutex::default() };
        let visits: Vec<_> = ids.into_iter().map(|id| round.visit(id, known.remove(&id))).collect();
        let visited: Vec<_> = stream::iter(visits).buffered(TOPICS_AT_ONCE).collect().await;
        let mut result = Ok(());
        for (id, visited) in visited {
            match visited {
                Ok(known) => self.known.extend(known.map(|known| (id, known))),
                // A restore or another leader changed the entry. The next round reads it again.
                Err(RemoteError::Store(StoreError::Changed(_))) => {}
                Err(error) => result = result.and(Err(error)),
            }
        }
        result
    }
}

impl Round<'_> {
    /// Returns what is known afterwards. After None, the next round reads the entry.
    async fn visit(&self, id: Uuid, known: Option<Known>) -> (Uuid, Result<Option<Known>, RemoteError>) {
        let result = match (self.image.topics.by_id(id), known) {
            (Some(topic), known) => self.keep_current(topic, known).await,
            (None, Some(Known::Foreign)) if !self.saw_deletion(id) => Ok(Some(Known::Foreign)),
            (None, Some(Known::Deleted { deleted_ms })) if !self.is_due(deleted_ms) => {
                Ok(Some(Known::Deleted { deleted_ms }))
            }
            (None, _) => self.expire(id).await,
        };
        (id, result)
    }

    async fn keep_current(&self, topic: &Topic, known: Option<Known>) -> Result<Option<Known>, RemoteError> {
        let lineage = Some(self.term.lineage.to_string());
        let wanted =
            TopicEntry { lineage, metadata_offset: self.image.end_offset, ..topic_entry(self.image, topic) };
        let is_current = |entry: &TopicEntry| {
            let backup_ended_ms = entry.backup_ended_ms.filter(|ms| !self.is_due(*ms));
            *entry == TopicEntry { metadata_offset: entry.metadata_offset, backup_ended_ms, ..wanted.clone() }
        };
        if matches!(&known, Some(Known::Live(entry)) if is_current(entry)) {
            return Ok(known);
        }
        let (bucket, key) = (self.context.bucket, self.context.layout.topic_entry(topic.id));
        match read_for_update::<TopicEntry>(bucket, &key).await? {
            (Some(entry), _) if is_current(&entry) => Ok(Some(Known::Live(entry))),
            // A broker with newer metadata wrote it.
            (Some(entry), _) if entry.metadata_offset > self.image.end_offset => Ok(None),
            (stored, condition) => {
                let ended = stored.filter(|_| !has_backup(&wanted.configs));
                let entry = TopicEntry { backup_ended_ms: self.end_backup(topic.id, ended).await?, ..wanted };
                entry.write(bucket, &key, condition).await?;
                Ok(Some(Known::Live(entry)))
            }
        }
    }

    /// Deletes the backup of a compacted topic when its setting has been off for the grace period. Returns since when it
    /// is off, unless nothing remains.
    async fn end_backup(&self, id: Uuid, stored: Option<TopicEntry>) -> Result<Option<i64>, RemoteError> {
        let BackupContext { bucket, layout, logs, .. } = self.context;
        match stored {
            Some(entry) if has_backup(&entry.configs) => {
                Ok(Some(logs.host.clock().latest_ms().max(PURGING + 1)))
            }
            Some(TopicEntry { backup_ended_ms: Some(ended_ms), .. }) if self.is_due(ended_ms) => {
                delete_dir(bucket, &layout.topic_backup_dir(id)).await.map(|()| None)
            }
            stored => Ok(stored.and_then(|entry| entry.backup_ended_ms)),
        }
    }

    /// Takes the next step for a directory whose topic is not in the image.
    async fn expire(&self, id: Uuid) -> Result<Option<Known>, RemoteError> {
        let (bucket, key) = (self.context.bucket, self.context.layout.topic_entry(id));
        let Some((mut entry, version)) = TopicEntry::read(bucket, &key).await? else {
            if !self.saw_deletion(id) && !self.was_purged(id).await? {
                return Ok(Some(self.unclaimed(id)));
            }
            return self.purge(id).await.map(|()| None);
        };
        let lineage = Some(self.term.lineage.to_string());
        if !self.saw_deletion(id) {
            match &entry.lineage {
                None if self.was_purged(id).await? => {}
                // The entry of a new topic gets its lineage when this broker's metadata shows the topic.
                None => return Ok(Some(self.unclaimed(id))),
                other if *other != lineage => return Ok(Some(Known::Foreign)),
                _ if entry.metadata_offset > self.image.end_offset => return Ok(None),
                _ if entry.deleted_ms.is_some() || self.was_purged(id).await? => {}
                _ => {
                    let dir = self.context.layout.topic_dir(id);
                    logging::warn!(
                        topic = entry.name,
                        dir,
                        "keeping a topic in the bucket that the metadata lacks, because its deletion is not recorded; restore it with `weir topic restore`, or delete the directory"
                    );
                    return Ok(Some(Known::Foreign));
                }
            }
        }
        let deleted_ms = match entry.deleted_ms {
            None => self.context.logs.host.clock().latest_ms().max(PURGING + 1),
            Some(deleted_ms) if self.is_due(deleted_ms) => PURGING,
            Some(deleted_ms) => return Ok(Some(Known::Deleted { deleted_ms })),
        };
        if entry.deleted_ms != Some(deleted_ms) {
            // The offset keeps a broker that still has the topic in its image from reverting this write.
            let metadata_offset = self.context.logs.metadata.current().end_offset.max(entry.metadata_offset);
            entry = TopicEntry { deleted_ms: Some(deleted_ms), lineage, metadata_offset, ..entry };
            entry.write(bucket, &key, Condition::Unchanged(version)).await?;
        }
        if deleted_ms != PURGING {
            logging::info!( topic = entry.name, %id, "deleted topic stays in the bucket for `weir topic restore`");
            return Ok(Some(Known::Deleted { deleted_ms }));
        }
        self.purge(id).await?;
        logging::info!( topic = entry.name, %id, "removed the objects of a deleted topic from the bucket");
        Ok(None)
    }

    /// Deletes all objects of a topic, the entry last.
    async fn purge(&self, id: Uuid) -> Result<(), RemoteError> {
        let BackupContext { bucket, layout, .. } = self.context;
        let turn = self.purged.lock().await;
        let key = self.context.keys(self.term.lineage).purged();
        let (purged, condition) = read_for_update::<PurgedTopics>(bucket, &key).await?;
        let mut purged = purged.unwrap_or_default();
        if purged.add(id.to_string()) {
            purged.write(bucket, &key, condition).await?;
        }
        drop(turn);
        let entry = layout.topic_entry(id);
        let objects = bucket.list(&layout.topic_dir(id)).await?;
        let keys: Vec<String> =
            objects.into_iter().map(|object| object.key).filter(|key| *key != entry).collect();
        bucket.delete(&keys).await?;
        Ok(bucket.delete(&[entry]).await?)
    }

    fn unclaimed(&self, id: Uuid) -> Known {
        let dir = self.context.layout.topic_dir(id);
        logging::info!(
            dir,
            "keeping a directory in the bucket that no topic of this cluster is known to own"
        );
        Known::Foreign
    }

    fn saw_deletion(&self, id: Uuid) -> bool {
        match self.image.features.has_weir_formats_2() {
            true => self.image.configs.value(&ConfigResource::deleted_topics(), &id.to_string()).is_some(),
            false => self.context.logs.metadata.deleted_topics().name(id).is_some(),
        }
    }

    async fn was_purged(&self, id: Uuid) -> Result<bool, RemoteError> {
        let key = self.context.keys(self.term.lineage).purged();
        let (purged, _) = read_for_update::<PurgedTopics>(self.context.bucket, &key).await?;
        Ok(purged.is_some_and(|purged| purged.ids.contains(&id.to_string())))
    }

    fn is_due(&self, deleted_ms: i64) -> bool {
        deleted_ms == PURGING || deleted_ms <= self.context.oldest_kept_ms(self.image)
    }
}
