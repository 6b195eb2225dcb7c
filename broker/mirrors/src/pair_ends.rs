//! Reports where the partitions of a pair end, and whether these ends are final in the current phase.

use std::sync::Arc;

use futures_util::future::join_all;
use metadata::pair::calls::{Failure, Report, TopicEnds};
use metadata::pair::taken_over::{self, TakenOver};
use metadata::pair::{Pair, Phase};
use metadata::{Image, Mirror};
use protocol::{CollectMap, InternalTopic};
use replica::partition::{Partition, Role};
use storage::Log;

use super::status::CopyState;
use super::{MirrorContext, Mirrors};
use crate::local_copy;
use crate::standby::Importer;

/// More open transactions in one partition would not fit an import. Its rejoin then relies on the leader epochs.
const ABORTED_MAX: usize = 64;

impl Mirrors {
    /// Adds the partitions that this broker leads to the report. `image` must be applied.
    pub async fn report_ends(
        &self,
        context: &MirrorContext,
        image: &Image,
        pair: &Pair,
        report: &mut Report,
    ) -> Result<(), Failure> {
        let mirror = pair.parse_mirror(image)?;
        if pair.phase == Phase::Sealed {
            // Appends that began before the seal precede this job.
            for dir in context.log_dirs.all().filter(|dir| dir.is_usable()) {
                dir.unless_stalled(dir.disk.run(|_| ())).await;
            }
        }
        report.partitions = image.topics.partition_count();
        for partition in context.replicas.all().iter().filter(|it| it.role() == Role::Leader) {
            let name = partition.topic.as_str();
            let topic = report.ends.entry(partition.id.topic_id.to_string()).or_insert_with(|| TopicEnds {
                name: name.to_owned(),
                is_paired: mirror.pairs_topic(image, name),
                is_copy: Mirror::of_topic(image, name) == Some(&mirror.name),
                ..TopicEnds::default()
            });
            if report.obstacle.is_none() && (topic.is_paired || InternalTopic::of(name).is_some()) {
                let why = self.obstacle(partition, pair.phase);
                report.obstacle = why.map(|why| format!("{name}-{}: {why}", partition.id.partition));
            }
            if pair.phase == Phase::Standby && topic.is_copy {
                topic.waiting.extend(self.wait_of(partition).map(|why| (partition.id.partition, why)));
            }
            topic.ends.insert(partition.id.partition, partition.offsets().high_watermark.0);
            if pair.phase != Phase::Standby {
                topic.starts.insert(partition.id.partition, partition.offsets().log_start.0);
            } else if mirror.syncs_configs {
                topic.starts.insert(partition.id.partition, replicated_start(image, partition));
            }
        }
        Ok(())
    }

    /// Equal ends prove equal logs only after a fetch has compared their epochs.
    fn wait_of(&self, partition: &Partition) -> Option<String> {
        match self.progress(partition.id).map(|progress| (progress.state, progress.source_end.0)) {
            Some((CopyState::Copying, 0..)) => None,
            Some((CopyState::Waiting(why) | CopyState::Diverged(why), _)) => Some(why),
            _ => Some("it was not compared with the primary yet".to_owned()),
        }
    }

    fn obstacle(&self, partition: &Partition, phase: Phase) -> Option<String> {
        let offsets = partition.offsets();
        let why = match phase {
            Phase::Standby => match self.progress(partition.id)?.state {
                CopyState::Diverged(why) => return Some(why),
                _ => return None,
            },
            Phase::Sealed | Phase::Promoting if partition.is_stalled() || partition.awaits_manifest() => {
                "its leader is not ready"
            }
            Phase::Sealed | Phase::Promoting if offsets.high_watermark < offsets.log_end => {
                "its last records are not replicated"
            }
            Phase::Sealed if offsets.last_stable < offsets.log_end => {
                "it has an open transaction; see `weir transaction find-hanging`"
            }
            _ => return None,
        };
        Some(why.to_owned())
    }
}

/// The log start offset that each in-sync replica would have as the next leader.
fn replicated_start(image: &Image, partition: &Partition) -> i64 {
    let registered = image.topics.partition(partition.id.topic_id, partition.id.partition);
    partition.low_watermark(|id| registered.is_some_and(|it| it.isr.contains(&id))).0.max(0)
}

/// Stops the copies that this broker leads for a fail-over. With `aborts`, it also aborts their open transactions.
/// Returns an obstacle.
pub async fn freeze_copies(context: &MirrorContext, pair: &Pair, aborts: bool) -> Option<String> {
    if aborts && let Err(why) = Box::pin(store_ends(context, pair)).await {
        return Some(format!("cannot store the ends of the copies: {why}"));
    }
    let freeze = |partition: Arc<Partition>| async move {
        let (_, epoch) =
            local_copy::mirror_of(&partition).filter(|(mirror, _)| mirror.as_str() == pair.mirror)?;
        let frozen = match aborts {
            true => {
                partition
                    .unless_stalled(local_copy::end(&partition, epoch, context.host.clock().latest_ms()))
                    .await
            }
            false => partition.unless_stalled(local_copy::freeze(&partition, epoch)).await,
        };
        frozen?.err().map(|why| format!("{}-{}: {why}", partition.topic, partition.id.partition))
    };
    join_all(context.replicas.all().into_iter().map(freeze)).await.into_iter().flatten().next()
}

/// Stores what the fail-over takes over. This precedes the aborts, and a repetition leaves it as it is.
async fn store_ends(context: &MirrorContext, pair: &Pair) -> Result<(), Failure> {
    let image = context.metadata.applied();
    let epoch_floor = pair.epoch_floor;
    let read = |partition: Arc<Partition>| async move {
        local_copy::mirror_of(&partition).filter(|(mirror, _)| mirror.as_str() == pair.mirror)?;
        let committed = partition.offsets().high_watermark.0;
        let end = partition.query_log(move |log| end_of(log, epoch_floor, committed));
        Some((taken_over::key(partition.id), partition.unless_stalled(end).await?.ok()?))
    };
    if !image.features.has_weir_formats_4() {
        return Ok(());
    }
    let mut ends: Vec<_> =
        join_all(context.replicas.all().into_iter().map(read)).await.into_iter().flatten().collect();
    ends.retain(|(key, now)| taken_over::find(&image, key).is_none_or(|stored| stored.end > now.end));
    ends.retain(|(_, now)| now.aborted.len() <= ABORTED_MAX);
    Importer { context, promotion: pair.promotion, origin: None }.store_ends(&ends).await
}

/// Batches with an epoch from `epoch_floor` on are the markers of the fail-over.
fn end_of(log: &Log, epoch_floor: i32, committed: i64) -> TakenOver {
    let epochs = log.leader_epochs();
    let own = epochs.iter().find(|(epoch, _)| *epoch >= epoch_floor);
    let end = own.map_or(committed, |(_, start)| committed.min(*start));
    let last_epoch = epochs.iter().rev().find(|(_, start)| *start < end).map(|(epoch, _)| *epoch);
    let producers = log.producers().producers().iter();
    let aborted = producers.filter_map(|(id, it)| Some((*id, it.transaction_first_offset?))).collect_map();
    TakenOver { end, last_epoch, aborted }
}
