//! Requests leader elections.

use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use wire::client::NamedPartition;

use crate::client::Client;
use crate::error::check;
use crate::wait_limit::across_controllers;
use crate::{AdminError, by_key};

/// Kafka's `ElectionType`.
#[derive(Clone, Copy, Debug)]
pub enum Election {
    Preferred = 0,
    Unclean = 1,
}

/// Sends ElectLeaders for the given partitions, or for all.
pub async fn request_elections(
    client: &Client,
    election: Election,
    wanted: Option<&[NamedPartition]>,
) -> Result<ElectLeadersResponse, AdminError> {
    let request = ElectLeadersRequest {
        election_type: election as i8,
        topic_partitions: wanted.map(by_topic),
        timeout_ms: client.timeout_ms(),
        ..Default::default()
    };
    // The request is idempotent, so it can be retried.
    let attempt = || async {
        let response = client.call_controller(&request).await?;
        check("no leader was elected", response.error_code, None).map(|()| response)
    };
    across_controllers(client, attempt).await
}

fn by_topic(wanted: &[NamedPartition]) -> Vec<TopicPartitions> {
    let topics = by_key(wanted.iter().cloned());
    let topic = |(topic, partitions)| TopicPartitions { topic, partitions, ..Default::default() };
    topics.into_iter().map(topic).collect()
}
