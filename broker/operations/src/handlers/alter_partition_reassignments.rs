//! AlterPartitionReassignments (key 45, KIP-455), forwarded to the controller.

use protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use protocol::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};
use protocol::{ErrorCode, Str};
use security::denial;

use crate::handlers::forwarding::Forwarded;

pub fn forward() -> Forwarded<AlterPartitionReassignmentsRequest> {
    // The response confirms only that the reassignment has started.
    Forwarded { refuse, is_visible: |_, _, _| true }
}

fn refuse(
    request: &AlterPartitionReassignmentsRequest,
    error: ErrorCode,
    _version: i16,
) -> AlterPartitionReassignmentsResponse {
    let error_message = denial(error).or(Some(Str::default()));
    let partition = |requested: &ReassignablePartition| ReassignablePartitionResponse {
        partition_index: requested.partition_index,
        error_code: error.code(),
        error_message: error_message.clone(),
        ..Default::default()
    };
    let topic = |requested: &ReassignableTopic| ReassignableTopicResponse {
        name: requested.name.clone(),
        partitions: requested.partitions.iter().map(partition).collect(),
        ..Default::default()
    };
    let responses = request.topics.iter().map(topic).collect();
    let error_code = error.code();
    AlterPartitionReassignmentsResponse {
        error_code,
        error_message: error_message.clone(),
        responses,
        ..Default::default()
    }
}
