//! Deletes the copies of topics that were deleted at the primary.

use std::ops::Range;
use std::sync::Arc;

use coordination::group_lag;
use metadata::deletions::{KeptTopic, START_OF};
use metadata::pair::objects::calls::ObjectChange;
use metadata::pair::objects::comparison::Comparison;
use metadata::pair::objects::{Key, Kind, TOPIC_ID, deleted_ms};
use metadata::{Image, Mirror, Topic};
use protocol::messages::DeleteTopicsRequest;
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::{Uuid, bounds};

use crate::MirrorContext;

/// Each is a record of one decision.
const STARTS_MAX: usize = bounds::CONTROLLER_PROPOSAL_RECORDS_MAX / 2;

/// Deletes them after the grace period, also if this cluster was promoted meanwhile. Runs until it is aborted.
pub(crate) async fn expire(context: Arc<MirrorContext>, mirror: Mirror) {
    let clock = context.host.clock();
    loop {
        clock.sleep(bounds::MIRROR_REFRESH_INTERVAL).await;
        let image = context.metadata.applied();
        if mirror.is_paused || !context.owns(&mirror, &image) {
            continue;
        }
        let horizon_ms = clock.bounds().earliest_ms.saturating_sub(mirror.deleted_topics_grace_ms);
        let marked = image.topics.iter().filter_map(|it| Some((it.id, deleted_ms(&image, &it.name)?)));
        let kept =
            KeptTopic::all(&image).into_iter().filter_map(|it| Some((it.id.parse().ok()?, it.deleted_ms)));
        let due: Vec<_> = marked.chain(kept).filter(|(_, deleted_ms)| *deleted_ms <= horizon_ms).collect();
        for (id, _) in due {
            delete(&context, id).await;
        }
    }
}

/// The copies with records whose topics the primary lacks but has not deleted, as after a restore of its disks.
/// Their grace period must not begin.
pub(super) async fn lost(
    context: &MirrorContext,
    comparison: &Comparison<'_>,
    changes: &[ObjectChange],
) -> Vec<(Key, String)> {
    const WHY: &str =
        "the primary lacks this topic but has not deleted it; `weir mirror rejoin` saves its records";
    let mut lost = Vec::new();
    for ObjectChange { key, fields } in changes {
        if key.kind == Kind::Topic
            && Mirror::of_topic(comparison.image, &key.name) == Some(&comparison.mirror.name)
            && let Some(topic) = comparison.image.topics.by_name(&key.name)
            && fields.get(TOPIC_ID) != Some(&Some(topic.id.to_string()))
            && !comparison.primary.deleted_topics.contains(&topic.id.to_string())
            && !is_empty(context, topic).await
        {
            lost.push((key.clone(), WHY.to_owned()));
        }
    }
    lost
}

/// Adds its start offsets to the change that removes a copy. Below `weir.version` 4, where a copy is only marked, deletes
/// one without records if the primary has a new topic of the same name.
pub(super) async fn prepare(context: &MirrorContext, image: &Image, changes: &mut [ObjectChange]) {
    for ObjectChange { key, fields } in changes.iter_mut().filter(|it| it.key.kind == Kind::Topic) {
        let is_replaced = |topic: &&Arc<Topic>| fields.get(TOPIC_ID) != Some(&Some(topic.id.to_string()));
        let Some(topic) = image.topics.by_name(&key.name).filter(is_replaced) else { continue };
        if image.features.has_weir_formats_4() {
            let starts = offsets_of(context, topic).await.into_iter().filter(|(_, it)| it.start > 0);
            let starts = starts.take(STARTS_MAX);
            fields
                .extend(starts.map(|(index, it)| (format!("{START_OF}{index}"), Some(it.start.to_string()))));
        } else if key.is_deleted_in(image) && is_empty(context, topic).await {
            delete(context, topic.id).await;
        }
    }
}

async fn is_empty(context: &MirrorContext, topic: &Topic) -> bool {
    let offsets = offsets_of(context, topic).await;
    offsets.len() == topic.partitions.len() && offsets.iter().all(|(_, it)| it.is_empty())
}

/// Of the partitions whose leaders respond.
async fn offsets_of(context: &MirrorContext, topic: &Topic) -> Vec<(i32, Range<i64>)> {
    let partitions: Vec<_> = (0..topic.partition_count()).map(|index| (topic.name.clone(), index)).collect();
    let offsets = group_lag::leader_offsets(&context.group_lag, partitions).await;
    offsets
        .into_iter()
        .map(|((_, index), it)| (index, it.log.log_start.0..it.log.high_watermark.max(it.log.log_end).0))
        .collect()
}

/// The next pass repeats it after a failure.
async fn delete(context: &MirrorContext, topic_id: Uuid) {
    let topics = vec![DeleteTopicState { name: None, topic_id, ..Default::default() }];
    let timeout_ms = bounds::FORWARD_TIMEOUT.as_millis() as i32;
    let response =
        context.link.call_once(&DeleteTopicsRequest { topics, timeout_ms, ..Default::default() }).await;
    if response.is_ok_and(|response| response.responses.iter().all(|it| it.error_code == 0)) {
        logging::info!(%topic_id, "deleted the copy of a topic that was deleted at the primary");
    }
}
