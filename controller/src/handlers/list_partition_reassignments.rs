//! ListPartitionReassignments (46): lists reassignments in progress. Although read-only, it runs on the active
//! controller, ordered after pending proposals.

use std::sync::Arc;

use protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use protocol::messages::{ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse};
use wire::{Context, Operation};

use crate::authorization::check_cluster;
use crate::decide::{self, Decision};
use crate::node::{Node, error_fields};

pub async fn handle(
    node: Arc<Node>,
    cx: Context,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let topics = request.topics.clone().unwrap_or_default();
    let listed = node.perform(move |context, _| {
        let response = decide::list_partition_reassignments(context, &request);
        Ok(Decision { records: Vec::new(), response })
    });
    let listed = match check_cluster(&cx, Operation::Describe) {
        Ok(()) => listed.await,
        Err(error) => Err(error),
    };
    match listed {
        Ok(response) => response,
        Err(error) => {
            let (error_code, error_message) = error_fields(&error);
            let one = |partition_index: &i32| OngoingPartitionReassignment {
                partition_index: *partition_index,
                ..Default::default()
            };
            let refused = |topic: ListPartitionReassignmentsTopics| OngoingTopicReassignment {
                name: topic.name,
                partitions: topic.partition_indexes.iter().map(one).collect(),
            };
            let topics = topics.into_iter().map(refused).collect();
            ListPartitionReassignmentsResponse { error_code, error_message, topics, ..Default::default() }
        }
    }
}
