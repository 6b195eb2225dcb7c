//! Converts between calls and the five requests of the share coordinator.
//!
//! The requests have the same shape. They differ in which fields of `ShareState` they send and return for a partition.
//!
//! **Invariant:** a response lists the partitions in the order of its request.

use coordinator::share_state::{CallKind, ShareKey, ShareState, StateCall, StateResult};
use protocol::{ErrorCode, Request, Str, messages};

pub trait StateRequest: Request {
    fn from_calls(group_id: &Str, calls: &[StateCall]) -> Self;

    fn calls(&self) -> Vec<StateCall>;

    fn has_topic_without_partitions(&self) -> bool;

    fn response(results: &[(ShareKey, StateResult)]) -> Self::Response;

    fn results(response: &Self::Response) -> Vec<StateResult>;
}

macro_rules! state_request {
    (
        $kind:ident,
        $request:ident::{$Request:ident, $Topic:ident} sends [$($sent:ident),*] $(and $sent_batches:ident)?,
        $response:ident::$TopicResult:ident returns [$($returned:ident),*] $(and $returned_batches:ident)?
    ) => {
        impl StateRequest for messages::$Request {
            fn from_calls(group_id: &Str, calls: &[StateCall]) -> Self {
                let partition = |call: &StateCall| messages::$request::PartitionData {
                    partition: call.key.partition,
                    $($sent: call.arguments.$sent,)*
                    $($sent_batches: call.arguments.batches.iter().map(Into::into).collect(),)?
                    ..Default::default()
                };
                let topic = |calls: &[StateCall]| messages::$request::$Topic {
                    topic_id: calls[0].key.topic_id,
                    partitions: calls.iter().map(partition).collect(),
                    ..Default::default()
                };
                let topics = calls.chunk_by(|a, b| a.key.topic_id == b.key.topic_id).map(topic).collect();
                Self { group_id: group_id.clone(), topics, ..Default::default() }
            }

            fn calls(&self) -> Vec<StateCall> {
                let partitions = self.topics.iter().flat_map(|t| t.partitions.iter().map(|p| (t.topic_id, p)));
                let calls = partitions.map(|(topic_id, data)| StateCall {
                    kind: CallKind::$kind,
                    key: ShareKey { group_id: self.group_id.clone(), topic_id, partition: data.partition },
                    arguments: ShareState {
                        $($sent: data.$sent,)*
                        $(batches: data.$sent_batches.iter().map(Into::into).collect(),)?
                        ..Default::default()
                    },
                });
                calls.collect()
            }

            fn has_topic_without_partitions(&self) -> bool {
                self.topics.iter().any(|topic| topic.partitions.is_empty())
            }

            fn response(results: &[(ShareKey, StateResult)]) -> Self::Response {
                let partition = |(key, result): &(ShareKey, StateResult)| match result {
                    Ok(_state) => messages::$response::PartitionResult {
                        partition: key.partition,
                        $($returned: _state.$returned,)*
                        $($returned_batches: _state.batches.iter().map(Into::into).collect(),)?
                        ..Default::default()
                    },
                    Err(error) => messages::$response::PartitionResult {
                        partition: key.partition,
                        error_code: error.code(),
                        error_message: Some(error_message(*error)),
                        ..Default::default()
                    },
                };
                let topic = |results: &[(ShareKey, StateResult)]| messages::$response::$TopicResult {
                    topic_id: results[0].0.topic_id,
                    partitions: results.iter().map(partition).collect(),
                    ..Default::default()
                };
                let results = results.chunk_by(|a, b| a.0.topic_id == b.0.topic_id).map(topic).collect();
                Self::Response { results, ..Default::default() }
            }

            fn results(response: &Self::Response) -> Vec<StateResult> {
                let partitions = response.results.iter().flat_map(|topic| &topic.partitions);
                let results = partitions.map(|data| match ErrorCode::from_code(data.error_code) {
                    ErrorCode::None => Ok(ShareState {
                        $($returned: data.$returned,)*
                        $(batches: data.$returned_batches.iter().map(Into::into).collect(),)?
                        ..Default::default()
                    }),
                    error => Err(error),
                });
                results.collect()
            }
        }
    };
}

state_request!(
    Initialize,
    initialize_share_group_state_request::{InitializeShareGroupStateRequest, InitializeStateData}
        sends [state_epoch, start_offset],
    initialize_share_group_state_response::InitializeStateResult returns []
);
state_request!(
    Read,
    read_share_group_state_request::{ReadShareGroupStateRequest, ReadStateData} sends [leader_epoch],
    read_share_group_state_response::ReadStateResult returns [state_epoch, start_offset] and state_batches
);
state_request!(
    Write,
    write_share_group_state_request::{WriteShareGroupStateRequest, WriteStateData}
        sends [state_epoch, leader_epoch, start_offset, delivery_complete_count] and state_batches,
    write_share_group_state_response::WriteStateResult returns []
);
state_request!(
    Delete,
    delete_share_group_state_request::{DeleteShareGroupStateRequest, DeleteStateData} sends [],
    delete_share_group_state_response::DeleteStateResult returns []
);
state_request!(
    Summary,
    read_share_group_state_summary_request::{ReadShareGroupStateSummaryRequest, ReadStateSummaryData} sends [],
    read_share_group_state_summary_response::ReadStateSummaryResult
        returns [state_epoch, leader_epoch, start_offset, delivery_complete_count]
);

fn error_message(error: ErrorCode) -> Str {
    let message = match error {
        ErrorCode::InvalidRequest => {
            "the share-partition is not initialized, or a field is negative or too large"
        }
        ErrorCode::FencedLeaderEpoch => "a newer leader has read the state of the share-partition",
        ErrorCode::FencedStateEpoch => "the share-partition was initialized with a higher state epoch",
        error => error.name(),
    };
    security::denial(error).unwrap_or(Str::from_static(message))
}
