//! What the runner of a function stores in the metadata of its offsets.

use std::collections::BTreeMap;

use protocol::messages::OffsetFetchRequest;
use protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use protocol::{CollectMap, Str};
use serde::{Deserialize, Serialize};
use wire::client::{Cluster, ClusterError, CommittedOffset, Coordinator, NamedPartition, Node};

use crate::deliveries::is_default;

const OFFSET_FETCH_BY_NAMES_TO: i16 = 9;

pub type Entries = BTreeMap<NamedPartition, Entry>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Why the partition does not advance.
    #[serde(skip_serializing_if = "is_default")]
    pub function_error: Option<String>,
    /// Only for a share group. The error has ended when the group has passed this offset.
    #[serde(skip_serializing_if = "is_default")]
    pub failing_offset: Option<i64>,
    #[serde(skip_serializing_if = "is_default")]
    pub function: Option<Activity>,
}

/// What a function has done with one topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Activity {
    pub name: String,
    /// Differs for each start of a command. The members of a share group add their counts to one entry instead.
    pub run: u32,
    pub calls: u64,
    pub failed_calls: u64,
    pub records: u64,
    pub given_up: u64,
    /// With its time in milliseconds.
    #[serde(skip_serializing_if = "is_default")]
    pub last_error: Option<(i64, String)>,
}

impl Activity {
    /// The sum has the name and the run of `self`.
    pub fn plus(self, other: Activity) -> Activity {
        Activity {
            name: self.name,
            run: self.run,
            calls: self.calls.saturating_add(other.calls),
            failed_calls: self.failed_calls.saturating_add(other.failed_calls),
            records: self.records.saturating_add(other.records),
            given_up: self.given_up.saturating_add(other.given_up),
            last_error: self.last_error.max(other.last_error),
        }
    }
}

impl Entry {
    pub fn with_offset(&self, offset: i64) -> CommittedOffset {
        let metadata = serde_json::to_string(self).expect("it has no maps").into();
        CommittedOffset { offset, leader_epoch: -1, metadata }
    }

    /// The error, if it still applies at this offset of the group.
    pub fn error_at(&self, offset: i64) -> Option<String> {
        let applies = self.failing_offset.is_none_or(|failing| offset <= failing);
        self.function_error.as_deref().filter(|_| applies).map(printable)
    }
}

/// Any member of the group can have written the text.
pub(super) fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// A share group has no metadata, so its entries are in this group. Their offset is -1, which gives no lag.
pub fn group_for_share(group: &str) -> Str {
    format!("{group}.errors").into()
}

pub async fn read(cluster: &Cluster, group: &str, is_share: bool) -> Result<Entries, ClusterError> {
    let texts: Vec<(NamedPartition, Str)> = if is_share {
        read_without_offsets(cluster, group_for_share(group)).await?
    } else {
        let committed = cluster.committed_offsets(&group.into()).await?;
        committed.into_iter().map(|(partition, it)| (partition, it.metadata)).collect()
    };
    let parse =
        |(partition, text): (NamedPartition, Str)| Some((partition, serde_json::from_str(&text).ok()?));
    Ok(texts.into_iter().filter_map(parse).collect_map())
}

async fn read_without_offsets(
    cluster: &Cluster,
    group_id: Str,
) -> Result<Vec<(NamedPartition, Str)>, ClusterError> {
    // Most share groups are not functions, so a missing permission is not an error.
    if cluster.coordinator(&group_id).await.is_err() {
        return Ok(Vec::new());
    }
    let coordinator = Coordinator::of_group(cluster, &group_id);
    let groups = vec![OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() }];
    let request = &OffsetFetchRequest { groups, ..Default::default() };
    let fetch = |node: Node| async move {
        Ok(node.session().await?.call_up_to(OFFSET_FETCH_BY_NAMES_TO, request).await?)
    };
    let (_, response) = coordinator.with_retries(fetch).await?;
    let mut texts = Vec::new();
    for topic in response.groups.into_iter().flat_map(|group| group.topics) {
        for partition in topic.partitions {
            texts.push((
                (topic.name.clone(), partition.partition_index),
                partition.metadata.unwrap_or_default(),
            ));
        }
    }
    Ok(texts)
}
