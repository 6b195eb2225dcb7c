//! The errors of failing batches, which the runner of a function stores in the metadata of its offsets.

use futures_util::StreamExt;
use protocol::messages::list_groups_response::ListedGroup;

use super::lag::records;
use crate::client::Client;

const REQUESTS_MAX: usize = 32;

#[derive(serde::Deserialize)]
struct Metadata {
    function_error: String,
}

/// Sets the obstacle of each partition in which a batch fails. Returns a note for each group that it cannot read.
pub async fn add(client: &Client, groups: &mut [ListedGroup]) -> Vec<String> {
    let is_behind =
        |it: &ListedGroup| it.protocol_type != *"share" && it.lags.iter().any(|lag| records(lag) > Some(0));
    let reads: Vec<_> =
        groups.iter_mut().filter(|it| is_behind(it)).map(|group| add_to(client, group)).collect();
    let notes: Vec<_> = futures_util::stream::iter(reads).buffered(REQUESTS_MAX).collect().await;
    notes.into_iter().flatten().collect()
}

async fn add_to(client: &Client, group: &mut ListedGroup) -> Option<String> {
    let committed = match Box::pin(client.cluster.committed_offsets(&group.group_id)).await {
        Ok(committed) => committed,
        Err(why) => {
            return Some(format!("cannot check whether a function fails in {}: {why}", group.group_id));
        }
    };
    for lag in group.lags.iter_mut().filter(|lag| lag.obstacle.is_empty()) {
        let metadata =
            committed.get(&(lag.topic.clone(), lag.partition_index)).map(|it| it.metadata.as_str());
        if let Some(Ok(Metadata { function_error })) = metadata.map(serde_json::from_str) {
            // Any member of the group can have written it.
            lag.obstacle = function_error.replace(char::is_control, " ").into();
        }
    }
    None
}
