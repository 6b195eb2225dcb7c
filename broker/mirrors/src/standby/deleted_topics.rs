//! Deletes the copies of topics that were deleted at the primary.

use std::sync::Arc;

use coordination::group_lag;
use metadata::deletions::KeptTopic;
use metadata::pair::objects::calls::ObjectChange;
use metadata::pair::objects::comparison::Comparison;
use metadata::pair::objects::{Key, Kind, TOPIC_ID, deleted_ms};
use metadata::{Image, Mirror, Topic};
use protocol::messages::DeleteTopicsRequest;
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::{Uuid, bounds};

use crate::MirrorContext;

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

/// Deletes a marked copy without records immediately if the primary has a new topic of the same name. From `weir.version`
/// 4 on, no copy is marked.
pub(super) async fn make_room(context: &MirrorContext, image: &Image, changes: &[ObjectChange]) {
    for ObjectChange { key, fields } in changes {
        if key.kind == Kind::Topic
            && key.is_deleted_in(image)
            && let Some(topic) = image.topics.by_name(&key.name)
            && fields.get(TOPIC_ID) != Some(&Some(topic.id.to_string()))
            && is_empty(context, topic).await
        {
            delete(context, topic.id).await;
        }
    }
}

async fn is_empty(context: &MirrorContext, topic: &Topic) -> bool {
    let partitions: Vec<_> = (0..topic.partition_count()).map(|index| (topic.name.clone(), index)).collect();
    let offsets = group_lag::leader_offsets(&context.group_lag, partitions).await;
    offsets.len() == topic.partitions.len()
        && offsets.values().all(|it| it.high_watermark.max(it.log_end) <= it.log_start)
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
