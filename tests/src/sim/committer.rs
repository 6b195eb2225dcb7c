//! A client that commits and fetches a group's offsets, and checks that acknowledged offsets never regress.
//!
//! A commit without a response may still be in flight, so its value may appear at any later time. Any other value below
//! the latest acknowledged offset means that a commit was lost.

use std::collections::BTreeSet;
use std::time::Duration;

use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::{FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest};
use protocol::{Str, Uuid};
use wire::client::Node;

use super::client::Client;

pub const GROUP: Str = Str::from_static("committer");
/// Committed without being acknowledged, or never.
const NOTHING: i64 = -1;

/// What was committed.
#[derive(Clone, Debug)]
pub struct Commits {
    pub acknowledged: i64,
    in_doubt: BTreeSet<i64>,
}

impl Default for Commits {
    fn default() -> Commits {
        Commits { acknowledged: NOTHING, in_doubt: BTreeSet::new() }
    }
}

impl Commits {
    fn may_be(&self, found: i64) -> bool {
        found >= self.acknowledged || self.in_doubt.contains(&found)
    }
}

pub async fn coordinator(client: &Client) -> Option<i32> {
    let request = FindCoordinatorRequest { key_type: 0, coordinator_keys: vec![GROUP], ..Default::default() };
    let response = client.any().call(&request).await.ok()?;
    let found = response.coordinators.first().filter(|found| found.error_code == 0)?;
    Some(found.node_id)
}

/// Commits an offset of partition 0. None if the outcome is unknown.
pub async fn commit(client: &Client, topic: (&str, Uuid), offset: i64) -> Option<bool> {
    let node = client.node(coordinator(client).await?)?;
    let partition = OffsetCommitRequestPartition { committed_offset: offset, ..Default::default() };
    let topic = OffsetCommitRequestTopic {
        name: Str::from(topic.0),
        topic_id: topic.1,
        partitions: vec![partition],
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: GROUP,
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    };
    let response = node.call(&request).await.ok()?;
    Some(response.topics.first()?.partitions.first()?.error_code == 0)
}

/// The committed offset; None if the coordinator did not respond.
pub async fn committed(node: &Node, topic: (&str, Uuid), require_stable: bool) -> Option<i64> {
    let topic = OffsetFetchRequestTopics {
        name: Str::from(topic.0),
        topic_id: topic.1,
        partition_indexes: vec![0],
        ..Default::default()
    };
    let group = OffsetFetchRequestGroup { group_id: GROUP, topics: Some(vec![topic]), ..Default::default() };
    let request = OffsetFetchRequest { groups: vec![group], require_stable, ..Default::default() };
    let response = node.call(&request).await.ok()?;
    let group = response.groups.first().filter(|group| group.error_code == 0)?;
    let found = group.topics.first()?.partitions.first().filter(|found| found.error_code == 0)?;
    Some(found.committed_offset)
}

/// Commits greater and greater offsets until the client is stopped.
pub async fn run(client: Client, name: &'static str, topic_id: Uuid) {
    for offset in 0.. {
        if client.is_stopped() {
            return;
        }
        // From here on the commit may take effect, regardless of the response.
        client.promises().commits.in_doubt.insert(offset);
        if commit(&client, (name, topic_id), offset).await == Some(true) {
            let mut promises = client.promises();
            promises.commits.acknowledged = offset;
            promises.commits.in_doubt.remove(&offset);
        }
        client.pause(Duration::from_millis(150)).await;
    }
}

/// The violations of the final committed offset. None if the coordinator did not respond.
pub async fn check(client: &Client, name: &str, topic_id: Uuid) -> Option<Vec<String>> {
    let before = client.promises().commits.clone();
    let found = committed(&client.node(coordinator(client).await?)?, (name, topic_id), true).await?;
    let regressed = (!before.may_be(found))
        .then(|| format!("the group committed {} and is at {found}", before.acknowledged));
    Some(regressed.into_iter().collect())
}
