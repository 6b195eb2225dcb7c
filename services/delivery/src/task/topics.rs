//! Finds the topics that a delivery reads, and creates those that it writes for itself.

use std::collections::BTreeMap;

use admin::{AdminError, Client, ErrorKind};
use client::consumer::Connections;
use metadata::deliveries::Selection;
use protocol::messages::MetadataRequest;
use protocol::{ErrorCode, Uuid};
use wire::Operation;
use wire::client::ClusterError;

use super::TaskError;
use crate::definition::Definition;
use crate::function;

/// The cluster's default may be `compact`, which rejects records without a key.
pub(crate) const OF_DEAD_LETTERS: [(&str, &str); 1] = [("cleanup.policy", "delete")];
pub(crate) const OF_TRANSFORM: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("segment.bytes", "67108864"),
    ("segment.ms", "3600000"),
    ("max.message.bytes", "1048588"),
];

/// The id and the number of partitions.
pub(crate) async fn describe(kafka: &Connections, name: &str) -> Result<(Uuid, i32), TaskError> {
    find(kafka, name).await?.ok_or_else(|| TaskError::Stopped(format!("the topic {name} does not exist")))
}

/// Like `describe`. None if the topic does not exist.
pub(super) async fn find(kafka: &Connections, name: &str) -> Result<Option<(Uuid, i32)>, TaskError> {
    let response = kafka.cluster.refresh(Some(&[name.into()])).await?;
    let topic = response.topics.first().ok_or_else(|| ClusterError::Incomplete("a broker".to_owned()))?;
    if topic.error_code == ErrorCode::UnknownTopicOrPartition.code() {
        return Ok(None);
    }
    ClusterError::check(|| format!("topic {name}"), topic.error_code, None)?;
    Ok(Some((topic.topic_id, topic.partitions.len() as i32)))
}

/// How many topics a pattern may select.
pub(super) fn selected_max(of: &Definition) -> usize {
    if function::is_url(&of.to) { function::TOPICS_MAX } else { 2000 }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Selected {
    pub(super) id: Uuid,
    pub(super) partitions: i32,
    /// Only a pattern checks it.
    pub(super) is_readable: bool,
}

/// A pattern finds only the topics that the owner may describe.
pub(super) async fn select(
    kafka: &Connections,
    selection: &Selection,
) -> Result<BTreeMap<String, Selected>, TaskError> {
    if let Some(name) = selection.topic() {
        let (id, partitions) = describe(kafka, name).await?;
        return Ok([(name.to_owned(), Selected { id, partitions, is_readable: true })].into());
    }
    let request = MetadataRequest {
        topics: None,
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    let response = kafka.cluster.call_any(&request, true).await?;
    ClusterError::check(|| "the cluster".to_owned(), response.error_code, None)?;
    let mut selected = BTreeMap::new();
    for topic in response.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
        if let Some(name) = topic.name.as_ref().filter(|name| selection.matches(name)) {
            let is_readable = topic.topic_authorized_operations & (1 << Operation::Read.code()) != 0;
            let partitions = topic.partitions.len() as i32;
            selected.insert(name.to_string(), Selected { id: topic.topic_id, partitions, is_readable });
        }
    }
    Ok(selected)
}

pub(super) fn unreadable(name: &str) -> TaskError {
    TaskError::Stopped(format!("the owner lacks Read on the topic {name}; grant it, or change topic.pattern"))
}

pub(super) fn too_many(of: &Definition) -> TaskError {
    TaskError::Stopped(format!(
        "topic.pattern matches more than {} topics; divide them among deliveries",
        selected_max(of)
    ))
}

pub(crate) async fn create_if_missing(
    client: &Client,
    name: &str,
    configs: &[(&str, &str)],
) -> Result<(), TaskError> {
    let created = match client.topics(&[name.to_owned()]).await {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            admin::topics::create(client, name, 1, -1, configs).await.map(drop)
        }
        found => found.map(drop),
    };
    created.or_else(
        |error: AdminError| if error.kind() == ErrorKind::AlreadyExists { Ok(()) } else { Err(error.into()) },
    )
}
