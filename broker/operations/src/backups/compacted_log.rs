//! One round of the backup of a compacted log. `tiered::backup::Generations` describes the objects.
//!
//! ```text
//!   load      continue the newest generation if the log has its records
//!   claim     once in a leader epoch, and after a failure: write its manifest, which invalidates delayed writes
//!   extend    add the new records
//!   begin     copy the whole log if no generation can continue, if it is damaged, or if most of its records are obsolete
//!   delete    delete the generations that were replaced before the grace period
//! ```
//!
//! **Invariant:** a generation is deleted only while a newer one is complete, and never if the log lacks its records.

use std::sync::Arc;
use std::time::Duration;

use metadata::Image;
use protocol::InternalTopic;
use protocol::bounds::CLOCK_ERROR_MS;
use protocol::ids::Offset;
use replica::partition::Partition;
use tiered::backup::{Coverage, Generation, GenerationWriter, Generations, Progress, delete_dir};
use tiered::{Document, Manifest, PartitionKeys, RemoteError, RemoteLog, Validity};

use super::BackupContext;
use crate::tiering::{check_store, lineage, store_id, topic_entry};

/// A broker that reaches the controllers confirms its metadata within this time.
const CONFIRMATION_WAIT: Duration = Duration::from_secs(2);

/// What a leader keeps between its rounds.
#[derive(Default)]
pub(super) struct LogCopy {
    /// The generations that get the new records. The last one is the current one. Its predecessor continues until
    /// their points in time overlap.
    active: Vec<GenerationWriter>,
    /// The others, and the time after which they are complete no longer.
    replaced: Vec<(PartitionKeys, i64)>,
    loaded_in: Period,
}

/// The objects are checked again after `MEMORY_MAX`, and when the operator has accepted another store.
#[derive(Default, PartialEq)]
struct Period {
    number: u64,
    store_id: Option<String>,
}

struct Round<'a> {
    context: &'a BackupContext<'a>,
    partition: &'a Arc<Partition>,
    leader_epoch: i32,
    image: &'a Image,
    generations: Generations,
    /// This broker was the leader at least until then.
    confirmed_ms: i64,
    /// How long new records wait for a bundle. None if they get objects of their own.
    gathering: Option<Duration>,
}

impl LogCopy {
    /// Returns what the bucket has afterwards. After a failure, the next round reads the bucket again.
    pub(super) async fn round(
        context: &BackupContext<'_>,
        (partition, leader_epoch): (&Arc<Partition>, i32),
        image: &Image,
        gathering: Option<Duration>,
        earlier: Option<LogCopy>,
    ) -> Result<(LogCopy, Coverage), RemoteError> {
        let generations = partition.generations(context.layout);
        let confirmed_ms = context.logs.metadata.confirmed_ms();
        let round = Round { context, partition, leader_epoch, image, generations, confirmed_ms, gathering };
        let mut copy = match earlier {
            Some(copy) if copy.loaded_in == round.period() => copy,
            Some(_) => round.load().await?,
            None => round.load().await?.claim().await?,
        };
        let log_size = copy.extend(&round).await?;
        let is_damaged = *partition.backup_damage().borrow();
        if is_damaged {
            // Another write of its manifest could make it look like the newest one.
            let now_ms = context.logs.host.clock().latest_ms();
            copy.replaced.extend(copy.active.drain(..).map(|writer| (writer.keys().clone(), now_ms)));
        }
        if copy.active.last().is_none_or(|current| current.is_wasteful(log_size)) {
            copy.active.push(round.begin().await?);
            partition.backup_damage().send_replace(false);
        }
        copy.keep_current_newest(&round).await?;
        copy.delete_replaced(&round).await;
        if partition.backup_set_aside_bytes() > 0 {
            round.measure_set_aside().await?;
        }
        let current = copy.active.last().expect("a generation was begun if there was none");
        partition.set_backup_dir(&current.keys().dir);
        let coverage = Coverage { end_offset: current.end(), complete_ms: current.validity().complete_ms };
        Ok((copy, coverage))
    }

    async fn claim(mut self) -> Result<LogCopy, RemoteError> {
        if let Some(current) = self.active.last_mut() {
            current.claim().await?;
        }
        Ok(self)
    }

    /// Returns the size of the log.
    async fn extend(&mut self, round: &Round<'_>) -> Result<(u64, usize), RemoteError> {
        let current_since_ms = self.active.last().map_or(0, |current| current.validity().since_ms);
        let (mut log_size, count) = ((0, 0), self.active.len());
        for (at, mut writer) in std::mem::take(&mut self.active).into_iter().enumerate() {
            writer.check_bundles();
            let end = Offset(writer.end());
            let (continues, size) = round.extend(&mut writer, end).await?;
            log_size = size;
            let overlaps =
                writer.validity().complete_ms > current_since_ms.saturating_add(2 * CLOCK_ERROR_MS);
            if continues && (at + 1 == count || !overlaps) {
                self.active.push(writer);
            } else {
                self.replaced.push(round.finish(writer, false).await?);
            }
        }
        Ok(log_size)
    }

    /// Bundles leave the manifest unchanged, so a generation that has just ended could look like the newest one.
    async fn keep_current_newest(&mut self, round: &Round<'_>) -> Result<(), RemoteError> {
        let others_ms = self.replaced.iter().map(|(_, complete_ms)| *complete_ms).max();
        if let Some(current) = self.active.last_mut().filter(|_| round.gathering.is_some())
            && current.manifest().validity.map(|stored| stored.complete_ms) < others_ms
            && Some(current.validity().complete_ms) >= others_ms
        {
            current.save_validity().await?;
        }
        Ok(())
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
    fn period(&self) -> Period {
        Period { number: self.context.period(), store_id: store_id(self.image).map(str::to_owned) }
    }

    async fn open(&self, keys: PartitionKeys, leader_epoch: i32) -> Result<GenerationWriter, RemoteError> {
        let log = RemoteLog::at(self.context.store, keys, Arc::default());
        GenerationWriter::open(log, leader_epoch).await
    }

    /// The latest point that a generation may have. Its stored validity does not cover the records in bundles.
    fn used_until_ms(&self, keys: &PartitionKeys, manifest: &Manifest, validity: Validity) -> i64 {
        let bundled = self.context.store.bundles.tail(&keys.dir, manifest).last;
        let last_ms =
            bundled.as_ref().unwrap_or(manifest).segments.last().map_or(0, |last| last.appended_ms.1);
        let had_bundles = bundled.is_some() || manifest.bundle_fence.is_some();
        if had_bundles { validity.complete_ms.max(last_ms) } else { validity.complete_ms }
    }

    async fn load(&self) -> Result<LogCopy, RemoteError> {
        let catalog = &self.context.store.bundles;
        let listings = catalog.listings();
        check_store(self.context.logs, self.image).await?;
        if self.gathering.is_some() || catalog.bundle_count() > 0 {
            catalog.refresh_after(listings).await?;
        }
        let mut all = self.generations.list(self.context.bucket).await?;
        self.partition.set_backup_set_aside_bytes(set_aside_bytes(&all));
        all.retain(|generation| !generation.is_set_aside());
        let mut copy = LogCopy { loaded_in: self.period(), ..LogCopy::default() };
        if let Some(newest) = all.pop_if(|newest| newest.intact().is_some()) {
            self.resume(newest, &mut copy).await?;
        }
        let now_ms = self.context.logs.host.clock().latest_ms();
        for generation in all {
            match (generation.validity(), &generation.manifest) {
                (Some(validity), Some(Ok(manifest))) => {
                    let until_ms = self.used_until_ms(&generation.keys, manifest, validity);
                    copy.replaced.push((generation.keys, until_ms));
                }
                (_, Some(_damaged)) => copy.replaced.push((generation.keys, now_ms)),
                // A later leader may still be writing it.
                (_, None) if generation.leader_epoch > self.leader_epoch => {}
                (_, None) => drop(delete_dir(self.context.bucket, &generation.keys.dir).await),
            }
        }
        Ok(copy)
    }

    /// Continues the newest generation, or keeps it in another way.
    async fn resume(&self, newest: Generation, copy: &mut LogCopy) -> Result<(), RemoteError> {
        let (clock, metadata) = (self.context.logs.host.clock(), &self.context.logs.metadata);
        let (topic, partition) = (&self.partition.topic, self.partition.id.partition);
        let written_in = newest.intact().map_or(0, |manifest| {
            let bundled = self.context.store.bundles.tail(&newest.keys.dir, manifest).newest;
            manifest.leader_epoch.max(bundled.map_or(i32::MIN, |(epoch, _)| epoch))
        });
        if written_in > self.leader_epoch {
            // Either this broker is a former leader, or the controllers were restored and use earlier epochs again.
            let found_ms = clock.wall_ms();
            clock.sleep(CONFIRMATION_WAIT).await;
            if metadata.confirmed_ms() <= found_ms {
                return Err(RemoteError::Fenced(written_in));
            }
        }
        let (keys, now_ms) = (newest.keys, clock.latest_ms());
        let mut writer = self.open(keys.clone(), written_in.max(self.leader_epoch)).await?;
        let known =
            self.context.copied.state.lock().logs.get(&self.partition.id).and_then(|(coverage, _)| *coverage);
        known.into_iter().for_each(|coverage| writer.recall(coverage));
        if !self.partition.continues(writer.last_records()).await? {
            logging::warn!( %topic, partition, dir = keys.dir, "setting a backup aside whose records this leader lacks; restore it with `weir topic restore --set-aside`, or discard it with `weir topic set-aside`");
            self.finish(writer, true).await?;
            self.measure_set_aside().await?;
        } else if writer.is_complete().await? {
            copy.active.push(writer);
        } else {
            logging::warn!( %topic, partition, dir = keys.dir, "objects of a backup are missing; copying the log again");
            copy.replaced.push((keys, now_ms));
        }
        Ok(())
    }

    /// Ends a generation, and returns its keys with its latest point.
    async fn finish(
        &self,
        mut writer: GenerationWriter,
        is_set_aside: bool,
    ) -> Result<(PartitionKeys, i64), RemoteError> {
        self.recall_progress(&mut writer).await?;
        let keys = writer.keys().clone();
        let until_ms = self.used_until_ms(&keys, writer.manifest(), writer.validity());
        writer.finish(is_set_aside).await?;
        Ok((keys, until_ms))
    }

    /// Only the progress of the brokers shows until when a quiet log was complete, and they will replace it. A
    /// generation that ends must therefore store that time.
    async fn recall_progress(&self, writer: &mut GenerationWriter) -> Result<(), RemoteError> {
        let Some(lineage) = lineage(self.image) else { return Ok(()) };
        let (all, _damaged) = Progress::read_all(self.context.bucket, &self.context.keys(lineage)).await?;
        let (topic_id, partition) = (self.partition.id.topic_id.to_string(), self.partition.id.partition);
        for coverage in all.iter().flat_map(|progress| progress.coverages_of(&topic_id, partition)) {
            // A clock that is ahead must not make this generation look newer than the next one.
            writer.recall(Coverage { complete_ms: coverage.complete_ms.min(self.confirmed_ms), ..coverage });
        }
        Ok(())
    }

    /// Updates the metric. An operator may have discarded the generations.
    async fn measure_set_aside(&self) -> Result<(), RemoteError> {
        let all = self.generations.list(self.context.bucket).await?;
        self.partition.set_backup_set_aside_bytes(set_aside_bytes(&all));
        Ok(())
    }

    async fn begin(&self) -> Result<GenerationWriter, RemoteError> {
        let BackupContext { logs, bucket, layout, .. } = self.context;
        check_store(logs, self.image).await?;
        let topic = self.image.topics.by_id(self.partition.id.topic_id);
        if let Some(topic) = topic.filter(|topic| InternalTopic::of(&topic.name).is_none()) {
            topic_entry(self.image, topic).create(bucket, &layout.topic_entry(topic.id)).await?;
        }
        let keys = self.generations.keys(logs.host.clock().wall_ms(), self.leader_epoch);
        let mut writer = self.open(keys, self.leader_epoch).await?;
        if self.partition.backup_set_aside_bytes() > 0 {
            writer.exclude_before(logs.host.clock().wall_ms());
        }
        self.extend(&mut writer, Offset(0)).await?;
        Ok(writer)
    }

    /// Returns whether the generation has the new records, and the size of the log.
    async fn extend(
        &self,
        writer: &mut GenerationWriter,
        from: Offset,
    ) -> Result<(bool, (u64, usize)), RemoteError> {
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
        let deadline = self.gathering.map(|wait| logs.host.clock().now() + wait);
        Ok((
            writer.extend(log, (read_ms, complete_ms), deadline, &partition.as_replica()).await?,
            records.log_size,
        ))
    }
}

fn set_aside_bytes(generations: &[Generation]) -> u64 {
    generations
        .iter()
        .filter(|one| one.is_set_aside())
        .filter_map(Generation::intact)
        .map(Manifest::size_bytes)
        .sum()
}
