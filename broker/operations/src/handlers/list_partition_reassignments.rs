//! ListPartitionReassignments (key 46, KIP-455), forwarded because the controller has the latest state.

use protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use protocol::messages::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};
use protocol::{ErrorCode, Str};
use security::denial;

use crate::handlers::forwarding::Forwarded;

pub fn forward() -> Forwarded<ListPartitionReassignmentsRequest> {
    // The request is read-only, so there is no change to wait for.
    Forwarded { refuse, is_visible: |_, _, _| true }
}

fn refuse(
    request: &ListPartitionReassignmentsRequest,
    error: ErrorCode,
    _version: i16,
) -> ListPartitionReassignmentsResponse {
    let partition = |partition_index: &i32| OngoingPartitionReassignment {
        partition_index: *partition_index,
        ..Default::default()
    };
    let topic = |requested: &ListPartitionReassignmentsTopics| OngoingTopicReassignment {
        name: requested.name.clone(),
        partitions: requested.partition_indexes.iter().map(partition).collect(),
        ..Default::default()
    };
    ListPartitionReassignmentsResponse {
        error_code: error.code(),
        error_message: denial(error).or(Some(Str::default())),
        topics: request.topics.iter().flatten().map(topic).collect(),
        ..Default::default()
    }
}
