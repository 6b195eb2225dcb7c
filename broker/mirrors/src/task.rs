//! The task of one mirror on one broker: refreshes the source's metadata and drives the other mirror components.

use std::sync::Arc;

use metadata::{Image, Mirror};
use protocol::{Str, bounds};
use replica::partition::Partition;
use settings::write_policy::CopyEnd;
use tracing::Instrument;

use super::MirrorContext;
use super::access::AccessSync;
use super::copying::{Copying, LedCopy};
use super::fetchers::{SourceFetchers, source_topic};
use super::standby;
use super::status::{CopyState, MirrorStatus};
use super::topics::TopicSync;
use super::{OwnedTask, groups};
use crate::error::SyncError;
use crate::local_copy;

const STALLED: &str = "its log dir is stalled: the disk does not respond";

/// The state for `run`; None for a paused ordinary mirror, the mirror of a primary, or an unusable configuration.
pub(super) fn prepare(
    context: &Arc<MirrorContext>,
    mirror: Mirror,
    status: &Arc<MirrorStatus>,
) -> Option<Arc<Copying>> {
    let name = mirror.name.clone();
    let now = context.host.clock().now();
    let is_idle = context
        .metadata
        .applied()
        .configs
        .pair_of(&name)
        .map_or(mirror.is_paused, |pair| !pair.phase.copies());
    if mirror.is_paused || is_idle {
        status.record_refresh(now, Ok(None));
    }
    if is_idle {
        return None;
    }
    match Copying::new(Arc::clone(context), mirror, Arc::clone(status)) {
        Ok(copying) => Some(Arc::new(copying)),
        Err(why) => {
            logging::warn!(mirror = %name, why = why.to_string(), "cannot start mirror");
            status.record_refresh(now, Err(why));
            None
        }
    }
}

/// Runs until it is aborted. Cancellation is safe: each append is one disk job.
pub(super) async fn run(copying: Arc<Copying>) {
    let host = &copying.context.host;
    let now = host.clock().now();
    let _others = OwnedTask(match copying.standby {
        Some(_) => host.spawn("standby", standby::run(Arc::clone(&copying)).in_current_span()),
        None => host.spawn("mirrored groups", groups::run(Arc::clone(&copying)).in_current_span()),
    });
    if copying.mirror.is_paused {
        // Only the other task works in a paused standby.
        return std::future::pending().await;
    }
    let mut fetchers = SourceFetchers::default();
    let mut syncs = (TopicSync::default(), AccessSync::default());
    let clock = host.clock();
    let mut refresh_at = now;
    loop {
        let image = copying.context.metadata.applied();
        let led = copying.led();
        if clock.now() >= refresh_at || copying.lacks_any(&image, &led) {
            copying.refresh(&image, &led, &mut syncs).await;
            refresh_at = clock.now() + bounds::MIRROR_REFRESH_INTERVAL;
        }
        // Do this before fetching: a finalized copy is ahead of its source.
        let is_ending = copying.end_copies(&led).await;
        fetchers.follow(&copying, &image, &led);
        if is_ending {
            // Check again soon, because producers are waiting for the cut-over.
            clock.sleep(bounds::MIRROR_END_WAIT).await;
            continue;
        }
        let is_new = |other: &Arc<Image>| !Arc::ptr_eq(other, &image);
        // Cancellation is safe: waiting consumes nothing, and a due refresh stays due.
        tokio::select! {
            biased;
            () = copying.is_stale.notified() => {
                clock.sleep(bounds::MIRROR_RETRY_WAIT_MIN).await;
                refresh_at = clock.now();
            }
            _ = copying.context.metadata.wait_for(clock, refresh_at, is_new) => {}
        }
    }
}

impl Copying {
    /// The copies of this mirror that this broker leads.
    fn led(&self) -> Vec<LedCopy> {
        let all = self.context.replicas.all().into_iter();
        let led = all.filter_map(|partition| {
            let (mirror, epoch) = local_copy::mirror_of(&partition)?;
            (mirror == self.mirror.name).then_some((partition, epoch))
        });
        led.collect()
    }

    /// Whether the known metadata of the source lacks the topic of any of them, or has an earlier topic of that name.
    fn lacks_any(&self, image: &Image, led: &[LedCopy]) -> bool {
        let view = self.source.view();
        !view.brokers.is_empty()
            && led.iter().any(|(partition, _)| source_topic(&view, image, partition).is_err())
    }

    /// Finalizes the copies whose cut-over has started. Returns true if some are not finished.
    async fn end_copies(&self, led: &[LedCopy]) -> bool {
        let mut is_ending = false;
        for (partition, epoch) in led {
            let Some((end, is_complete)) = local_copy::ending(partition) else { continue };
            let may_end = match end {
                CopyEnd::Never => {
                    self.status.resume(partition.id);
                    continue;
                }
                CopyEnd::Waiting => {
                    is_ending = true;
                    self.status.set(partition.id, held(partition));
                    continue;
                }
                CopyEnd::Freezing | CopyEnd::Complete if !is_complete => self.is_copied(partition).await,
                _ => Ok(()),
            };
            let state = match may_end {
                Ok(()) if end.is_return() => rested(partition),
                Ok(()) if partition.is_stalled() => CopyState::Waiting(STALLED.to_owned()),
                Ok(()) => self.end_copy(partition, *epoch, end).await,
                Err(why) => CopyState::Waiting(why.to_string()),
            };
            is_ending |= !matches!(state, CopyState::Frozen | CopyState::Ended | CopyState::Returned);
            self.status.set(partition.id, state);
        }
        is_ending
    }

    /// Whether a copy has all records of the source and all records acknowledged to producers.
    async fn is_copied(&self, partition: &Partition) -> Result<(), SyncError> {
        if partition.is_forwarding() {
            return Err(SyncError::Forwarding);
        }
        const LATEST: i64 = -1;
        let found = self.source.offset_for(&partition.topic, partition.id.partition, LATEST).await;
        let source_end = found?;
        let end = partition.offsets().log_end.0;
        if end >= source_end { Ok(()) } else { Err(SyncError::Behind { end, source_end }) }
    }

    async fn end_copy(&self, partition: &Arc<Partition>, epoch: i32, end: CopyEnd) -> CopyState {
        let (ended, state) = match end {
            CopyEnd::Freezing | CopyEnd::Frozen => {
                (local_copy::freeze(partition, epoch).await, CopyState::Frozen)
            }
            _ => (
                local_copy::end(partition, epoch, self.context.host.clock().latest_ms()).await,
                CopyState::Ended,
            ),
        };
        match ended {
            Ok(end) if partition.offsets().high_watermark >= end => state,
            Ok(_) => waiting_for_replicas(),
            Err(error) => CopyState::Waiting(error.to_string()),
        }
    }

    async fn refresh(&self, image: &Image, led: &[LedCopy], (topics, access): &mut (TopicSync, AccessSync)) {
        let is_owner = self.standby.is_none() && self.context.owns(&self.mirror, image);
        let mut names: Vec<Str> = led.iter().map(|(partition, _)| partition.topic.clone()).collect();
        names.dedup();
        let found = match self.source.refresh(if is_owner { None } else { Some(&names) }).await {
            Ok(response) if is_owner => topics.keep(self, image, &response).await.map(Some),
            Ok(_) => Ok(None),
            Err(error) => Err(error.into()),
        };
        if let Err(why) = &found {
            logging::info!(mirror = %self.mirror.name, why = why.to_string(), "cannot query the mirror source");
        }
        let is_kept = is_owner && found.is_ok();
        self.status.record_refresh(self.context.host.clock().now(), found);
        if is_kept && let Some(obstacle) = Box::pin(access.keep(self, image)).await {
            if !obstacle.is_empty() {
                logging::info!(mirror = %self.mirror.name, obstacle, "cannot copy ACLs or quotas from the mirror source");
            }
            self.status.set_access_obstacle(obstacle);
        }
    }
}

/// The state of a partition that returns to the source. It accepts no appends, so it is done once fully replicated.
fn rested(partition: &Partition) -> CopyState {
    let offsets = partition.offsets();
    if offsets.high_watermark == offsets.log_end { CopyState::Returned } else { waiting_for_replicas() }
}

/// The state of a partition with paused producers. Forwarded records must arrive before the source denies writes.
fn held(partition: &Partition) -> CopyState {
    if partition.is_forwarding() {
        CopyState::Waiting(SyncError::Forwarding.to_string())
    } else {
        CopyState::Held
    }
}

fn waiting_for_replicas() -> CopyState {
    CopyState::Waiting("its replicas have not caught up".to_owned())
}
