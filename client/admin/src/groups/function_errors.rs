//! The errors of failing batches, which the runner of a function stores in the metadata of its offsets.

use std::collections::BTreeMap;

use futures_util::StreamExt;
use protocol::Str;
use protocol::messages::OffsetFetchRequest;
use protocol::messages::list_groups_response::ListedGroup;
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use wire::client::{ClusterError, CommittedOffset, Coordinator, NamedPartition, Node};

use super::lag::records;
use crate::client::Client;

const REQUESTS_MAX: usize = 32;
const OFFSET_FETCH_BY_NAMES_TO: i16 = 9;

#[derive(serde::Deserialize)]
struct Metadata {
    function_error: String,
    /// Only for a share group. The error has ended when the group has passed this offset.
    failing_offset: Option<i64>,
}

/// A share group has no metadata, so its errors are in this group. That has no positions, and therefore no lag.
pub fn group_for_share(group: &str) -> Str {
    format!("{group}.errors").into()
}

pub fn entry_for_share(failing_offset: i64, error: &str) -> CommittedOffset {
    let metadata = serde_json::json!({"function_error": error, "failing_offset": failing_offset});
    CommittedOffset { offset: -1, leader_epoch: -1, metadata: metadata.to_string().into() }
}

async fn metadata_of(
    client: &Client,
    group: &ListedGroup,
) -> Result<BTreeMap<NamedPartition, Str>, ClusterError> {
    if group.protocol_type != *"share" {
        let committed = client.cluster.committed_offsets(&group.group_id).await?;
        return Ok(committed.into_iter().map(|(partition, it)| (partition, it.metadata)).collect());
    }
    let group_id = group_for_share(&group.group_id);
    // Most share groups are not functions, so a missing permission is not an error.
    if client.cluster.coordinator(&group_id).await.is_err() {
        return Ok(BTreeMap::new());
    }
    let coordinator = Coordinator::of_group(&client.cluster, &group_id);
    let groups = vec![OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() }];
    let request = &OffsetFetchRequest { groups, ..Default::default() };
    let fetch = |node: Node| async move {
        Ok(node.session().await?.call_up_to(OFFSET_FETCH_BY_NAMES_TO, request).await?)
    };
    let (_, response) = coordinator.with_retries(fetch).await?;
    let topics = response.groups.iter().flat_map(|group| &group.topics);
    Ok(topics
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .filter_map(|it| Some(((topic.name.clone(), it.partition_index), it.metadata.clone()?)))
        })
        .collect())
}

/// Sets the obstacle of each partition in which a batch fails. Returns a note for each group that it cannot read.
pub async fn add(client: &Client, groups: &mut [ListedGroup]) -> Vec<String> {
    let is_behind = |it: &ListedGroup| it.lags.iter().any(|lag| records(lag) > Some(0));
    let reads: Vec<_> =
        groups.iter_mut().filter(|it| is_behind(it)).map(|group| add_to(client, group)).collect();
    let notes: Vec<_> = futures_util::stream::iter(reads).buffered(REQUESTS_MAX).collect().await;
    notes.into_iter().flatten().collect()
}

async fn add_to(client: &Client, group: &mut ListedGroup) -> Option<String> {
    let committed = match Box::pin(metadata_of(client, group)).await {
        Ok(committed) => committed,
        Err(why) => {
            return Some(format!("cannot check whether a function fails in {}: {why}", group.group_id));
        }
    };
    for lag in group.lags.iter_mut().filter(|lag| lag.obstacle.is_empty()) {
        let metadata = committed.get(&(lag.topic.clone(), lag.partition_index)).map(Str::as_str);
        if let Some(Ok(Metadata { function_error, failing_offset })) = metadata.map(serde_json::from_str)
            && failing_offset.is_none_or(|offset| lag.committed_offset <= offset)
        {
            // Any member of the group can have written it.
            lag.obstacle = function_error.replace(char::is_control, " ").into();
        }
    }
    None
}
