//! Requests leader elections.

use std::collections::BTreeMap;

use protocol::Str;
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use wire::client::NamedPartition;

use crate::AdminError;
use crate::client::Client;
use crate::error::check;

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
    let response = client.call_controller(&request).await?;
    check("no leader was elected", response.error_code, None)?;
    Ok(response)
}

fn by_topic(wanted: &[NamedPartition]) -> Vec<TopicPartitions> {
    let mut topics: BTreeMap<Str, Vec<i32>> = Default::default();
    for (topic, index) in wanted {
        topics.entry(topic.clone()).or_default().push(*index);
    }
    let topic = |(topic, partitions)| TopicPartitions { topic, partitions, ..Default::default() };
    topics.into_iter().map(topic).collect()
}
