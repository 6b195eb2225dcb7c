//! Ends the steering of a topic when a share consumer was sent to a follower. Only leaders serve share groups, and a
//! Metadata request does not show which kind of client sends it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use metadata::Image;
use metadata::steering::is_steered;
use protocol::ids::PartitionId;
use protocol::messages::AlterPartitionRequest;
use protocol::messages::alter_partition_request::TopicData;
use protocol::{ErrorCode, Str, Uuid};
use wire::Context;
use zones::steering::leader_for;

use crate::broker::Broker;
use crate::handlers::share_request::Outcome;

const WAIT_MAX: Duration = Duration::from_secs(2);

/// Waits for the change, so that the response names the leader with its new epoch. After a failure, the consumer's next
/// request repeats it.
pub(super) async fn end(broker: &Broker, cx: &Context, refused: &[(PartitionId, Outcome)]) {
    let image = broker.metadata.current();
    let config = &broker.config;
    let mut names: BTreeMap<Uuid, Str> = BTreeMap::new();
    for (id, (error, _)) in refused {
        if *error == ErrorCode::NotLeaderOrFollower
            && let Some(topic) = image.topics.by_id(id.topic_id)
            && let Some(partition) = topic.partition(id.partition)
            && leader_for(config, &image, cx, &topic.name, partition) != partition.leader
        {
            names.insert(topic.id, topic.name.clone());
        }
    }
    if names.is_empty() || !broker.metadata.write_switch.is_on() {
        return;
    }
    let (broker_id, broker_epoch) = broker.link.registration();
    let topics = names
        .keys()
        .map(|id| TopicData { topic_id: *id, ends_steering: true, ..Default::default() })
        .collect();
    let request = AlterPartitionRequest { broker_id, broker_epoch, topics, ..Default::default() };
    let clock = broker.host.clock();
    let deadline = clock.now() + WAIT_MAX;
    // Cancellation is safe: the request is idempotent, and the metadata shows its result.
    let _ = clock.timeout_at(deadline, broker.link.call_once(&request)).await;
    let has_ended = |image: &Arc<Image>| names.values().all(|name| !is_steered(image, name, config.via));
    let _ = broker.metadata.wait_for(clock, deadline, has_ended).await;
    for topic in names.values().filter(|name| !is_steered(&broker.metadata.current(), name, config.via)) {
        logging::info!(%topic, "set weir.replication.steering.enable=false, because a share group reads the topic");
    }
}
