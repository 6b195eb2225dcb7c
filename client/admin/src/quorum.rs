//! Describes the quorum of the controllers.

use protocol::Str;
use protocol::ids::METADATA_TOPIC;
use protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse, describe_quorum_response};

use crate::client::Client;
use crate::error::check;
use crate::{AdminError, ErrorKind};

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
