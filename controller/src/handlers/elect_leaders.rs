//! ElectLeaders (43): runs the requested leader elections.

use std::sync::Arc;

use protocol::ErrorCode;
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use wire::{Context, Operation, Resource};

use crate::decide;
use crate::node::{Node, error_fields};
use crate::writer::Error;

pub async fn handle(node: Arc<Node>, cx: Context, request: ElectLeadersRequest) -> ElectLeadersResponse {
    let partitions = request.topic_partitions.clone().unwrap_or_default();
    let elected = if cx.allowed(Operation::Alter, Resource::CLUSTER) {
        let recoveries = node.log_reports.lock().recoveries.clone();
        let decide = move |context: &decide::Context<'_>, _: &mut decide::Random<'_>| {
            if !request.topic_partitions.as_ref().is_some_and(Vec::is_empty) {
                decide::in_time(request.timeout_ms)?;
            }
            decide::elect_leaders(context, &request, &recoveries)
        };
        node.perform(decide).await
    } else {
        Err(Error::not_authorized())
    };
    match elected {
        Ok(response) => response,
        Err(error) => {
            let (error_code, error_message) = error_fields(&error);
            let refused = |topic: &TopicPartitions| {
                let one = |id: &i32| PartitionResult {
                    partition_id: *id,
                    error_code,
                    error_message: error_message.clone(),
                };
                let partition_result = topic.partitions.iter().map(one).collect();
                ReplicaElectionResult { topic: topic.topic.clone(), partition_result }
            };
            let replica_election_results = partitions.iter().map(refused).collect();
            // Version 0 has no top-level error code.
            let error_code = if cx.version >= 1 { error_code } else { ErrorCode::None.code() };
            ElectLeadersResponse { error_code, replica_election_results, ..Default::default() }
        }
    }
}
