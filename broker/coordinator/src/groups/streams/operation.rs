//! The operations on streams groups and the types of their responses.

use std::fmt::Display;
use std::sync::Arc;

use protocol::Str;
use protocol::messages::StreamsGroupHeartbeatResponse;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::streams_group_describe_response::DescribedGroup;

use super::status::{StatusCode, summary};
use super::{StreamsDescription, StreamsHeartbeat};
use crate::groups::refusal::Refusal;
use crate::machine::Ticket;

#[derive(Debug)]
pub enum StreamsOperation {
    Heartbeat(Box<StreamsHeartbeat>, Ticket<Result<StreamsResponse, Refusal>>),
    Describe { group: Str, with_description: bool, ticket: Ticket<Result<DescribedGroup, Refusal>> },
    StoreDescription(StreamsDescription, Ticket<Result<(), Refusal>>),
}

/// The result of an accepted heartbeat.
#[derive(Debug)]
pub struct StreamsResponse {
    pub response: StreamsGroupHeartbeatResponse,
    /// The internal topics that the handler must create with the permissions of the client.
    pub missing_topics: Arc<[CreatableTopic]>,
}

impl StreamsResponse {
    /// Adds a reason to the status that reports the missing topics, if the reason applies to any `topics`.
    pub fn explain_missing_topics(&mut self, reason: &str, topics: &[impl Display]) {
        let mut statuses = self.response.status.iter_mut().flatten();
        if let Some(status) = statuses.find(|s| s.status_code == StatusCode::MissingInternalTopics as i8)
            && let Some(topics) = summary(topics)
        {
            status.status_detail = format!("{} {reason}: {topics}.", status.status_detail).into();
        }
    }
}
