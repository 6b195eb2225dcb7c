//! The metadata of one topic, with the operations that the user may perform on it.

use admin::ownership::Owner;
use protocol::access::Operation;
use protocol::messages::MetadataRequest;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::metadata_response::MetadataResponsePartition;
use protocol::{ErrorCode, Str, Uuid};
use wire::client::ClusterError;

use crate::prelude::*;

pub(crate) struct Topic {
    pub(crate) name: Str,
    pub(crate) id: Uuid,
    pub(crate) owner: Option<Owner>,
    /// Sorted by index, and never empty.
    pub(crate) partitions: Vec<MetadataResponsePartition>,
    operations: i32,
}

impl Topic {
    /// The topic that the path of the page names.
    pub(crate) async fn of_page(visit: &Visit) -> Result<Topic, Problem> {
        Topic::load(visit, visit.param("topic")).await
    }

    pub(crate) async fn load(visit: &Visit, name: &str) -> Result<Topic, Problem> {
        // Loads the addresses of the leaders.
        visit.client().metadata(Some(&[])).await?;
        let request = MetadataRequest {
            topics: Some(vec![MetadataRequestTopic { name: Some(name.into()), ..Default::default() }]),
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..Default::default()
        };
        let mut found = visit.client().call(&request).await?.topics.pop().unwrap_or_default();
        match ErrorCode::from_code(found.error_code) {
            ErrorCode::TopicAuthorizationFailed => return Err(denied(Operation::Describe, name)),
            ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopicException => {}
            _ => ClusterError::check(|| format!("topic {name}"), found.error_code, None)?,
        }
        if found.partitions.is_empty() {
            return Err(Problem::not_found(format!("Topic {name} does not exist.")));
        }
        found.partitions.sort_by_key(|partition| partition.partition_index);
        Ok(Topic {
            name: name.into(),
            id: found.topic_id,
            owner: Owner::of_topic(&visit.unfiltered_image(), name),
            partitions: found.partitions,
            operations: found.topic_authorized_operations,
        })
    }

    /// Selects the buttons to show. The brokers still authorize each request.
    pub(crate) fn allows(&self, operation: Operation) -> bool {
        self.operations & (1 << operation.code()) != 0
    }

    /// A message of a user would damage the state in the topics of other services.
    pub(crate) fn offers_produce(&self) -> bool {
        matches!(self.owner, None | Some(Owner::Firehose(_))) && self.allows(Operation::Write)
    }

    pub(crate) fn require(&self, operation: Operation) -> Result<(), Problem> {
        if self.allows(operation) { Ok(()) } else { Err(denied(operation, &self.name)) }
    }

    pub(crate) fn partition(&self, index: i32) -> Option<&MetadataResponsePartition> {
        self.partitions.get(usize::try_from(index).ok()?)
    }

    /// Parses the index of an existing partition.
    pub(crate) fn parse_partition(&self, text: &str) -> Result<i32, String> {
        let index = text.trim().parse().ok().filter(|index| self.partition(*index).is_some());
        index
            .ok_or_else(|| format!("The partition must be a number from 0 to {}.", self.partitions.len() - 1))
    }

    pub(crate) fn indexes(&self) -> Vec<i32> {
        self.partitions.iter().map(|partition| partition.partition_index).collect()
    }

    pub(crate) fn url(&self, visit: &Visit) -> Url {
        visit.url("/topics").segment(&self.name)
    }
}

pub(crate) fn message_url(visit: &Visit, topic: &str, partition: i32, offset: i64) -> Url {
    visit.url("/topics").segment(topic).segment("messages").segment(partition).segment(offset)
}

fn denied(operation: Operation, topic: &str) -> Problem {
    Problem::denied(format!("You need the {} permission on topic {topic}.", operation.name()))
}
