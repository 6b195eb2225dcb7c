//! Finds the first unfinished offsets of a share group, for a move to another cluster.
//!
//! Kafka reports the start offset from before the last acknowledgement, so a group that continued there would repeat its
//! last fetch. A lag of 0 shows that all records are finished. Otherwise only the state of the share coordinator shows it,
//! and reading it needs CLUSTER_ACTION.

use std::collections::BTreeMap;

use protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use protocol::messages::read_share_group_state_request::{PartitionData, ReadStateData};
use protocol::messages::read_share_group_state_response::PartitionResult;
use protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, FindCoordinatorRequest,
    ReadShareGroupStateRequest, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};
use protocol::{ApiKey, ErrorCode, Str, Uuid};

use super::{Cluster, ClusterError, Coordinator, LATEST, NamedPartition, Node};

const SHARE_KEY_TYPE: i8 = 2;
/// The delivery states of acknowledged and archived records.
const FINISHED: [i8; 2] = [2, 4];

struct Described {
    topic_id: Uuid,
    leader_epoch: i32,
    start_offset: i64,
    /// -1 if unknown.
    lag: i64,
}

impl Cluster {
    /// The partitions that the group has started. A cluster without share groups has none.
    pub async fn share_starts(&self, group: &Str) -> Result<BTreeMap<NamedPartition, i64>, ClusterError> {
        let described = self.describe_share_offsets(group).await?;
        let mut starts: BTreeMap<_, _> =
            described.iter().map(|(key, one)| (key.clone(), one.start_offset)).collect();
        let with_lag: Vec<_> =
            described.iter().filter(|(_, one)| one.lag >= 0).map(|(key, _)| key.clone()).collect();
        let mut ends = BTreeMap::new();
        for (key, end) in self.offsets_for(with_lag, LATEST).await {
            let has_finished = |end: &i64| {
                described.get(&key).is_some_and(|one| end.saturating_sub(one.start_offset) > one.lag)
            };
            if let Some(end) = end.ok().filter(has_finished) {
                ends.insert(key, end);
            }
        }
        if ends.is_empty() {
            return Ok(starts);
        }
        // The state of a running group is outdated immediately.
        let mut reads_state = self.is_share_group_empty(group).await;
        // Only a lag from after the end offsets shows that the records before them are finished.
        for (key, one) in self.describe_share_offsets(group).await? {
            let mut start = one.start_offset;
            match ends.get(&key) {
                Some(end) if one.lag == 0 => start = start.max(*end),
                Some(_) if reads_state => match self.read_share_state(group, key.1, &one).await {
                    Some(state) => start = start.max(first_unfinished(state)),
                    None => reads_state = false,
                },
                _ => {}
            }
            starts.insert(key, start);
        }
        Ok(starts)
    }

    async fn describe_share_offsets(
        &self,
        group: &Str,
    ) -> Result<BTreeMap<NamedPartition, Described>, ClusterError> {
        let mut found = BTreeMap::new();
        let connect = |node: Node| async move { Ok(node.session().await?) };
        let (_, session) = Coordinator::of_group(self, group).with_retries(connect).await?;
        if session.version(ApiKey::DescribeShareGroupOffsets).is_err() {
            return Ok(found);
        }
        let all = DescribeShareGroupOffsetsRequestGroup {
            group_id: group.clone(),
            topics: None,
            ..Default::default()
        };
        let request = DescribeShareGroupOffsetsRequest { groups: vec![all], ..Default::default() };
        let code_of = |response: &DescribeShareGroupOffsetsResponse| {
            response.groups.first().map_or(0, |g| g.error_code)
        };
        let response = self.call_coordinator(group, &request, code_of).await?;
        if code_of(&response) != ErrorCode::UnsupportedVersion.code() {
            ClusterError::check(|| format!("group {group}"), code_of(&response), None)?;
        }
        for topic in response.groups.iter().flat_map(|group| &group.topics) {
            for p in &topic.partitions {
                let (name, index) = (topic.topic_name.detached(), p.partition_index);
                ClusterError::check(|| format!("{name}-{index}"), p.error_code, None)?;
                let (topic_id, leader_epoch, start_offset, lag) =
                    (topic.topic_id, p.leader_epoch, p.start_offset, p.lag);
                if start_offset >= 0 {
                    found.insert((name, index), Described { topic_id, leader_epoch, start_offset, lag });
                }
            }
        }
        Ok(found)
    }

    async fn is_share_group_empty(&self, group: &Str) -> bool {
        let request = ShareGroupDescribeRequest { group_ids: vec![group.clone()], ..Default::default() };
        let code_of =
            |response: &ShareGroupDescribeResponse| response.groups.first().map_or(0, |g| g.error_code);
        let response = self.call_coordinator(group, &request, code_of).await;
        response
            .is_ok_and(|response| response.groups.first().is_some_and(|group| group.group_state == *"Empty"))
    }

    /// The request carries the stored leader epoch, so it fences no leader.
    async fn read_share_state(
        &self,
        group: &Str,
        partition: i32,
        one: &Described,
    ) -> Option<PartitionResult> {
        let Described { topic_id, leader_epoch, .. } = *one;
        let coordinator_keys = vec![format!("{group}:{topic_id}:{partition}").into()];
        let find =
            FindCoordinatorRequest { key_type: SHARE_KEY_TYPE, coordinator_keys, ..Default::default() };
        let found = self
            .call_any(&find, true)
            .await
            .ok()?
            .coordinators
            .pop()
            .filter(|found| found.error_code == 0)?;
        let partitions = vec![PartitionData { partition, leader_epoch, ..Default::default() }];
        let topics = vec![ReadStateData { topic_id, partitions, ..Default::default() }];
        let request = ReadShareGroupStateRequest { group_id: group.clone(), topics, ..Default::default() };
        let mut response =
            self.node_at(&format!("{}:{}", found.host, found.port)).call(&request).await.ok()?;
        response.results.pop()?.partitions.pop().filter(|state| state.error_code == 0)
    }
}

fn first_unfinished(mut state: PartitionResult) -> i64 {
    state.state_batches.retain(|batch| FINISHED.contains(&batch.delivery_state));
    state.state_batches.sort_by_key(|batch| batch.first_offset);
    state.state_batches.iter().fold(state.start_offset, |start, batch| {
        if batch.first_offset <= start { start.max(batch.last_offset.saturating_add(1)) } else { start }
    })
}
