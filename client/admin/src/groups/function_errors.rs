//! The errors of failing batches, which the runner of a function stores in the metadata of its offsets.

use futures_util::StreamExt;
use protocol::messages::list_groups_response::ListedGroup;

use super::lag::records;
use crate::client::Client;
use crate::functions::stored;

const REQUESTS_MAX: usize = 32;

/// Sets the obstacle of each partition in which a batch fails. Returns a note for each group that it cannot read.
pub async fn add(client: &Client, groups: &mut [ListedGroup]) -> Vec<String> {
    let is_behind = |it: &ListedGroup| it.lags.iter().any(|lag| records(lag) > Some(0));
    let reads: Vec<_> =
        groups.iter_mut().filter(|it| is_behind(it)).map(|group| add_to(client, group)).collect();
    let notes: Vec<_> = futures_util::stream::iter(reads).buffered(REQUESTS_MAX).collect().await;
    notes.into_iter().flatten().collect()
}

async fn add_to(client: &Client, group: &mut ListedGroup) -> Option<String> {
    let is_share = group.protocol_type == *"share";
    let entries = match Box::pin(stored::read(&client.cluster, &group.group_id, is_share)).await {
        Ok(entries) => entries,
        Err(why) => {
            return Some(format!("cannot check whether a function fails in {}: {why}", group.group_id));
        }
    };
    for lag in group.lags.iter_mut().filter(|lag| lag.obstacle.is_empty()) {
        let entry = entries.get(&(lag.topic.clone(), lag.partition_index));
        if let Some(error) = entry.and_then(|entry| entry.error_at(lag.committed_offset)) {
            lag.obstacle = error.into();
        }
    }
    None
}
