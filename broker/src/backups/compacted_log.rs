//! One round of the backup of a compacted log. `tiered::backup::Generations` describes the objects.
//!
//! ```text
//!   load      once in a leader epoch, and after a failure: continue the newest generation if the log has its records
//!   extend    add the new records
//!   begin     copy the whole log if no generation can continue, or if most of its records are obsolete
//!   delete    delete the generations that were replaced before the grace period
//! ```
//!
//! **Invariant:** a generation is deleted only while a newer one is complete, and never if the log lacks its records.

use std::sync::Arc;

use bucket::Bucket;
use metadata::Image;
use protocol::InternalTopic;
use protocol::ids::Offset;
use tiered::backup::{BackupKeys, Claim, Generation, GenerationWriter, Generations};
use tiered::restore::CLOCK_ERROR_MS;
use tiered::{Document, PartitionKeys, RemoteError, RemoteLog};

use super::BackupContext;
use crate::partition::Partition;
use crate::tiering::{check_store, topic_entry};

/// What a leader keeps between its rounds.
#[derive(Default)]
pub(super) struct LogCopy {
    /// The generations that get the new records. The last one is the current one. Its predecessor continues until
    /// their points in time overlap.
    active: Vec<GenerationWriter>,
    /// The others, and the time after which they are complete no longer.
    replaced: Vec<(PartitionKeys, i64)>,
}

struct Round<'a> {
    context: &'a BackupContext<'a>,
    partition: &'a Arc<Partition>,
    leader_epoch: i32,
    image: &'a Image,
    generations: Generations,
    /// This broker was the leader at least until then.
    confirmed_ms: i64,
}

impl LogCopy {
    /// Returns what the bucket has afterwards. After a failure, the next round reads the bucket again.
    pub(super) async fn round(
        context: &BackupContext<'_>,
        (partition, leader_epoch): (&Arc<Partition>, i32),
        image: &Image,
        earlier: Option<LogCopy>,
    ) -> Result<(LogCopy, Claim), RemoteError> {
        let generations = match InternalTopic::of(&partition.topic) {
            Some(_) => BackupKeys::new(context.layout, &partition.id.topic_id.to_string())
                .generations(partition.id.partition),
            None => context.layout.generations(partition.id),
        };
        let confirmed_ms = context.logs.metadata.confirmed_ms();
        let round = Round { context, partition, leader_epoch, image, generations, confirmed_ms };
        let mut copy = match earlier {
            Some(copy) => copy,
            None => round.load().await?,
        };
        let log_bytes = copy.extend(&round).await?;
        if copy.active.last().is_none_or(|current| current.is_wasteful(log_bytes)) {
            copy.active.push(round.begin().await?);
        }
        copy.delete_replaced(&round).await;
        let current = copy.active.last().expect("a generation was begun if there was none");
        let claim =
            Claim { end_offset: current.manifest().end(), complete_ms: current.validity().complete_ms };
        Ok((copy, claim))
    }

    /// Returns the size of the log.
    async fn extend(&mut self, round: &Round<'_>) -> Result<u64, RemoteError> {
        let current_since_ms = self.active.last().map_or(0, |current| current.validity().since_ms);
        let (mut log_bytes, count) = (0, self.active.len());
        for (at, mut writer) in std::mem::take(&mut self.active).into_iter().enumerate() {
            let end = Offset(writer.manifest().end());
            let (continues, size_bytes) = round.extend(&mut writer, end).await?;
            log_bytes = size_bytes;
            let overlaps =
                writer.validity().complete_ms > current_since_ms.saturating_add(2 * CLOCK_ERROR_MS);
            if continues && (at + 1 == count || !overlaps) {
                self.active.push(writer);
            } else {
                self.replaced.push((writer.keys().clone(), writer.validity().complete_ms));
                writer.finish(false).await?;
            }
        }
        Ok(log_bytes)
    }

    /// A store that refuses deletions must not stop the backup. The next round tries again.
    async fn delete_replaced(&mut self, round: &Round<'_>) {
        let oldest_ms = round.context.oldest_kept_ms(round.image);
        for (keys, complete_ms) in std::mem::take(&mut self.replaced) {
            if complete_ms > oldest_ms || delete_dir(round.context.bucket, &keys.dir).await.is_err() {
                self.replaced.push((keys, complete_ms));
            }
        }
    }
}

impl Round<'_> {
    async fn open(&self, keys: PartitionKeys) -> Result<GenerationWriter, RemoteError> {
        let log = RemoteLog::at(self.context.store, keys, Arc::default());
        GenerationWriter::open(log, self.leader_epoch).await
    }

    async fn load(&self) -> Result<LogCopy, RemoteError> {
        check_store(self.context.logs, self.image).await?;
        let mut all = self.generations.list(self.context.bucket).await?;
        all.retain(|generation| !generation.is_set_aside());
        let mut copy = LogCopy::default();
        if let Some(newest) = all.pop_if(|newest| newest.intact().is_some()) {
            self.resume(newest, &mut copy).await?;
        }
        let now_ms = self.context.logs.host.clock().latest_ms();
        for generation in all {
            match (generation.validity(), &generation.manifest) {
                (Some(validity), _) => copy.replaced.push((generation.keys, validity.complete_ms)),
                (None, Some(_damaged)) => copy.replaced.push((generation.keys, now_ms)),
                // A later leader may still be writing it.
                (None, None) if generation.leader_epoch > self.leader_epoch => {}
                (None, None) => drop(delete_dir(self.context.bucket, &generation.keys.dir).await),
            }
        }
        Ok(copy)
    }

    /// Continues the newest generation, or keeps it in another way.
    async fn resume(&self, newest: Generation, copy: &mut LogCopy) -> Result<(), RemoteError> {
        let (keys, now_ms) = (newest.keys, self.context.logs.host.clock().latest_ms());
        let (topic, partition) = (&self.partition.topic, self.partition.id.partition);
        let writer = match self.open(keys.clone()).await {
            // Either this broker is a former leader, or the controllers were restored and use earlier epochs again.
            Err(RemoteError::Fenced(_)) if self.is_confirmed() => return Ok(()),
            opened => opened?,
        };
        if !self.partition.continues(Arc::clone(writer.manifest())).await? {
            tracing::warn!(%topic, partition, dir = keys.dir, "setting a backup aside whose records this leader lacks; restore it with `weir topic restore --set-aside`, or delete the directory");
            writer.finish(true).await?;
        } else if writer.is_complete().await? {
            copy.active.push(writer);
        } else {
            tracing::warn!(%topic, partition, dir = keys.dir, "objects of a backup are missing; copying the log again");
            copy.replaced.push((keys, now_ms));
        }
        Ok(())
    }

    /// Whether a controller has confirmed the leadership since the round began.
    fn is_confirmed(&self) -> bool {
        self.context.logs.metadata.confirmed_ms() > self.confirmed_ms
    }

    async fn begin(&self) -> Result<GenerationWriter, RemoteError> {
        let BackupContext { logs, bucket, layout, .. } = self.context;
        check_store(logs, self.image).await?;
        let topic = self.image.topics.by_id(self.partition.id.topic_id);
        if let Some(topic) = topic.filter(|topic| InternalTopic::of(&topic.name).is_none()) {
            topic_entry(self.image, topic).create(bucket, &layout.topic_entry(topic.id)).await?;
        }
        let mut writer =
            self.open(self.generations.keys(logs.host.clock().wall_ms(), self.leader_epoch)).await?;
        self.extend(&mut writer, Offset(0)).await?;
        Ok(writer)
    }

    /// Returns whether the generation has the new records, and the size of the log.
    async fn extend(&self, writer: &mut GenerationWriter, from: Offset) -> Result<(bool, u64), RemoteError> {
        let (logs, partition) = (self.context.logs, self.partition);
        let records = partition.stable_records(from).await?;
        let read_ms = logs.host.clock().wall_ms();
        if let (Some(first), Some(last)) = (records.parts.first(), records.parts.last()) {
            check_store(logs, self.image).await?;
            partition.check_for_copy(first.offsets.start..last.offsets.end).await?;
            // After a power failure this log must not end below the records in the bucket.
            partition.flush_to(last.offsets.end, true).await?;
        }
        let complete_ms = records.next_appended_ms.unwrap_or(i64::MAX).min(self.confirmed_ms);
        let log = (records.log_start.0, &records.parts[..]);
        Ok((writer.extend(log, (read_ms, complete_ms), &partition.disk()).await?, records.log_bytes))
    }
}

/// Deletes the manifests first, so that no incomplete generation counts.
pub(super) async fn delete_dir(bucket: &Bucket, dir: &str) -> Result<(), RemoteError> {
    let keys = bucket.list(dir).await?.into_iter().map(|object| object.key);
    let (manifests, others): (Vec<String>, Vec<String>) = keys.partition(|key| key.ends_with("/manifest"));
    bucket.delete(&manifests).await?;
    Ok(bucket.delete(&others).await?)
}
