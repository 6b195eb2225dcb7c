//! Creates `_schemas` before the first write.

use std::time::Duration;

use futures_util::future::join_all;
use host::Instant;
use protocol::ErrorCode;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::{CreateTopicsRequest, MetadataRequest};

use super::TOPIC;
use crate::{RegistryContext, RegistryError};

const POLL: Duration = Duration::from_millis(20);
/// How long a broker may take to learn of the topic.
const SPREAD_WAIT: Duration = Duration::from_secs(3);

/// Also waits until all brokers know the topic. A broker that does not would report the first id as unknown.
pub(super) async fn ensure_topic(
    context: &RegistryContext,
    client: &admin::Client,
    deadline: Instant,
) -> Result<(), RegistryError> {
    let clock = client.host.clock();
    while (context.image)().topics.by_name(&TOPIC).is_none() {
        let created =
            clock.timeout_at(deadline, (context.create_topics)(request(context.replication_factor))).await;
        let created =
            created.map_err(|_| RegistryError::timed_out("no controller has created the topic _schemas"))?;
        let refusal = created.ok().and_then(|response| response.topics.into_iter().next()).filter(|topic| {
            let code = ErrorCode::from_code(topic.error_code);
            !matches!(code, ErrorCode::None | ErrorCode::TopicAlreadyExists) && !code.is_retriable()
        });
        if let Some(topic) = refusal {
            let (code, why) =
                (ErrorCode::from_code(topic.error_code), topic.error_message.unwrap_or_default());
            return Err(RegistryError::store(format!(
                "cannot create it with offsets.topic.replication.factor replicas: {code}: {why}"
            )));
        }
        if clock.now() >= deadline {
            return Err(RegistryError::timed_out("no controller has created the topic _schemas"));
        }
        clock.sleep(POLL).await;
    }
    client.metadata(Some(&[])).await.map_err(RegistryError::store)?;
    let brokers: Vec<i32> = client.cluster.view().brokers.keys().copied().collect();
    // Cancellation is safe: the requests only read.
    let _ = clock.timeout(SPREAD_WAIT, join_all(brokers.into_iter().map(|id| until_known(client, id)))).await;
    Ok(())
}

async fn until_known(client: &admin::Client, broker: i32) {
    let topics = Some(vec![MetadataRequestTopic { name: Some(TOPIC), ..Default::default() }]);
    let request = MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() };
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    while client
        .call_broker(broker, &request)
        .await
        .is_ok_and(|it| it.topics.iter().any(|topic| topic.error_code == unknown))
    {
        client.host.clock().sleep(POLL).await;
    }
}

fn request(replication_factor: i16) -> CreateTopicsRequest {
    let configs = [
        ("cleanup.policy", "compact"),
        ("max.message.bytes", "16777216"),
        ("min.insync.replicas", if replication_factor > 2 { "2" } else { "1" }),
        ("unclean.leader.election.enable", "false"),
        // Records elsewhere carry an acknowledged id, so it must survive a power loss.
        ("weir.flush.on.acknowledge", "true"),
    ];
    let topic = admin::topics::creatable(&TOPIC, 1, replication_factor, configs);
    CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() }
}
