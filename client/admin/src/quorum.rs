//! Describes the quorum of the controllers.

use protocol::Str;
use protocol::ids::METADATA_TOPIC;
use protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse, describe_quorum_response};

use crate::client::Client;
use crate::error::check;
use crate::{AdminError, ErrorKind};

/// A voter that has not caught up for this time is absent.
const VOTER_LATE_MS: i64 = 10_000;

pub fn request() -> DescribeQuorumRequest {
    let partition = PartitionData { partition_index: 0, ..Default::default() };
    let topic = TopicData {
        topic_name: Str::from_static(METADATA_TOPIC),
        partitions: vec![partition],
        ..Default::default()
    };
    DescribeQuorumRequest { topics: vec![topic], ..Default::default() }
}

/// The state of the metadata log, or the error in the response.
pub fn metadata_log(
    response: &DescribeQuorumResponse,
) -> Result<&describe_quorum_response::PartitionData, AdminError> {
    check("cannot describe the quorum", response.error_code, response.error_message.as_ref())?;
    let log = response.topics.first().and_then(|t| t.partitions.first());
    let log =
        log.ok_or_else(|| AdminError::new(ErrorKind::Corrupt, "the DescribeQuorum response is empty"))?;
    check("cannot describe the quorum", log.error_code, log.error_message.as_ref())?;
    Ok(log)
}

/// Sends DescribeQuorum to the active controller.
pub async fn describe_quorum(client: &Client) -> Result<DescribeQuorumResponse, AdminError> {
    let response = client.call_controller(&request()).await?;
    metadata_log(&response)?;
    Ok(response)
}

/// The active controller.
pub fn leader(quorum: &DescribeQuorumResponse) -> Option<i32> {
    Some(metadata_log(quorum).ok()?.leader_id).filter(|id| *id >= 0)
}

/// The voters that do not follow the active controller, each with the age of its last contact if there was one.
pub fn absent_voters(log: &describe_quorum_response::PartitionData) -> Vec<(i32, Option<i64>)> {
    let voters = &log.current_voters;
    // The leader reports its own clock for itself.
    let now_ms = voters.iter().map(|voter| voter.last_caught_up_timestamp).max().unwrap_or_default();
    // A silent voter counts as caught up until the log grows.
    let all =
        voters.iter().map(|it| (it.replica_id, it.last_caught_up_timestamp.min(it.last_fetch_timestamp)));
    let late = all.filter(|(_, at_ms)| now_ms - at_ms > VOTER_LATE_MS);
    late.map(|(id, at_ms)| (id, (at_ms >= 0).then_some(now_ms - at_ms))).collect()
}
