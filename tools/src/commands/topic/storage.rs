//! The columns of `weir topic describe` that the replicas report: offsets, sizes, and the state of tiered storage.

use std::collections::BTreeMap;

use admin::client::Client;
use admin::cluster_state::log_dirs_with;
use admin::offsets::{EARLIEST, LATEST, Offsets};
use admin::replica_sizes::{ReplicaSize, replicas_in};
use futures_util::future::join;
use protocol::CollectMap;
use protocol::messages::describe_log_dirs_response::DescribeLogDirsPartition;
use protocol::messages::metadata_response::MetadataResponseTopic;
use serde_json::Value;
use wire::client::NamedPartition;

/// Only the rows of tiered topics have these columns.
pub(super) const TIER_COLUMNS: &[&str] = &[
    "local_bytes",
    "remote_bytes",
    "uncopied_bytes",
    "local_start_offset",
    "copied_end_offset",
    "tiering_error",
];

/// What the leaders report. Kafka brokers report only offsets and sizes.
pub(super) struct Storage {
    led: BTreeMap<NamedPartition, DescribeLogDirsPartition>,
    earliest: Offsets,
    latest: Offsets,
}

impl Storage {
    pub(super) async fn read(client: &Client, topics: &[MetadataResponseTopic]) -> Storage {
        let partitions = || {
            topics.iter().flat_map(|topic| {
                let name = topic.name.clone().unwrap_or_default();
                topic.partitions.iter().map(move |p| ((name.clone(), p.partition_index), p))
            })
        };
        let leaders = partitions().filter(|(_, p)| p.leader_id >= 0).map(|(key, p)| (p.leader_id, key));
        let reports = read_reports(client, leaders.collect()).await;
        let mut led = reports.into_iter().map(|(_, key, report)| (key, report)).collect_map();
        // A follower that cannot reach the store keeps all its segments, so its error matters too.
        let mut followers = Vec::new();
        for (key, p) in partitions().filter(|(key, _)| led.get(key).is_some_and(|led| led.remote_bytes != -1))
        {
            let is_online_follower = |id: &&i32| **id != p.leader_id && !p.offline_replicas.contains(id);
            followers.extend(p.replica_nodes.iter().filter(is_online_follower).map(|id| (*id, key.clone())));
        }
        for (broker, key, report) in read_reports(client, followers).await {
            if let Some(leader) = led.get_mut(&key).filter(|leader| leader.tiering_error.is_empty())
                && !report.tiering_error.is_empty()
            {
                leader.tiering_error = format!("broker {broker}: {}", report.tiering_error).into();
            }
        }
        // A leader that has not responded would delay the others. A user without the permission gets no report at all.
        let responding =
            partitions().filter(|(key, p)| p.leader_id >= 0 && (led.is_empty() || led.contains_key(key)));
        let keys: Vec<NamedPartition> = responding.map(|(key, _)| key).collect();
        let (earliest, latest) =
            join(read_offsets(client, &keys, EARLIEST), read_offsets(client, &keys, LATEST)).await;
        Storage { led, earliest, latest }
    }

    /// A note if the sizes of some partitions are unknown.
    pub(super) fn incomplete(&self, topics: &[MetadataResponseTopic]) -> Option<String> {
        let all: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
        let count = all.saturating_sub(self.led.len());
        (count > 0).then(|| {
            format!(
                "the storage of {count} of {all} partitions is unknown: it needs a leader that responds, and the \
                 Describe permission on the cluster"
            )
        })
    }

    /// The values from `earliest` to `dirty_bytes`, followed by those of `TIER_COLUMNS` if the topic is tiered.
    pub(super) fn cells(&self, key: &NamedPartition) -> Vec<Value> {
        let report = self.led.get(key);
        let mut cells = vec![
            self.earliest.get(key).copied().into(),
            self.latest.get(key).copied().into(),
            report.map(|report| report.partition_size).into(),
            report.map(|report| report.dirty_bytes).filter(|bytes| *bytes >= 0).into(),
        ];
        if let Some(ReplicaSize { local_bytes, tier: Some(tier) }) = report.map(ReplicaSize::of) {
            cells.extend([local_bytes.into(), tier.remote_bytes.into(), tier.uncopied_bytes.into()]);
            cells.extend([tier.local_start.into(), tier.copied_end.into(), tier.error.into()]);
        }
        cells
    }
}

async fn read_offsets(client: &Client, keys: &[NamedPartition], timestamp: i64) -> Offsets {
    let found = client.aside(async { Ok(client.cluster.offsets_for(keys.to_vec(), timestamp).await) }).await;
    found.into_iter().flatten().filter_map(|(key, offset)| Some((key, offset.ok()?))).collect()
}

async fn read_reports(
    client: &Client,
    replicas: Vec<(i32, NamedPartition)>,
) -> Vec<(i32, NamedPartition, DescribeLogDirsPartition)> {
    let mut reports = Vec::new();
    for (broker, keys) in admin::by_key(replicas) {
        // A broker that hangs or has just failed must not block the command.
        let Ok(response) = client.aside(log_dirs_with(client, broker, &keys)).await else { continue };
        reports.extend(replicas_in(&response).map(|(key, report)| (broker, key, report.clone())));
    }
    reports
}
