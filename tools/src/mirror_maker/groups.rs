//! Translates group offsets to the target cluster, writes them as checkpoints for RemoteClusterUtils, and commits them.

use std::collections::{BTreeMap, BTreeSet};

use admin::client::{Client, to_message};
use admin::groups;
use protocol::{CollectMap, Str, Uuid};
use wire::client::{CommittedOffset, NamedPartition};

use super::copied::CopiedPartition;
use super::internal::{self, KeyValue};
use super::metrics::FlowMetrics;
use super::plan::Flow;

/// A group's source offset and translated offset, by target partition.
type Translated = BTreeMap<NamedPartition, (i64, CommittedOffset)>;

/// The checkpoints that were already written.
#[derive(Default)]
pub(super) struct Groups {
    written: BTreeMap<Str, Translated>,
    /// With `refresh.groups.enabled=false`: the groups found at start-up.
    first: Option<BTreeSet<Str>>,
}

impl Groups {
    /// Writes checkpoints for changed offsets. With `commits`, also commits the offsets at the target.
    pub(super) async fn sync(
        &mut self,
        flow: &Flow,
        (source, target): (&Client, &Client),
        partitions: &BTreeMap<NamedPartition, CopiedPartition>,
        metrics: &FlowMetrics,
        (checkpoints, commits): (bool, bool),
    ) -> Result<(), String> {
        let groups = groups::listed(source, &[], &[]).await?;
        let with_members: Vec<String> = match commits {
            true => {
                let here = groups::listed(target, &[], &[]).await?.into_iter();
                here.filter(groups::Listed::has_members).map(|group| group.name).collect()
            }
            false => Vec::new(),
        };
        let topic_names = if commits { target.topic_names().await? } else { BTreeMap::new() };
        let mut wanted: BTreeSet<Str> = groups
            .iter()
            .filter(|group| group.has_offsets() && flow.groups.has(&group.name))
            .filter(|group| !metadata::deliveries::is_group(&group.name))
            .map(|group| Str::from(group.name.as_str()))
            .collect();
        if !flow.finds_groups {
            let first = self.first.get_or_insert_with(|| wanted.clone());
            wanted.retain(|group| first.contains(group));
        }
        self.written.retain(|group, _| wanted.contains(group));
        for group in wanted {
            let commits = commits && !with_members.iter().any(|member| *member == group.as_str());
            let topic_names = commits.then_some(&topic_names);
            let synced = self.sync_group(
                flow,
                (source, target),
                partitions,
                metrics,
                &group,
                (checkpoints, topic_names),
            );
            // Continue with the other groups.
            if let Err(why) = synced.await {
                tracing::warn!(%group, why, "cannot copy the offsets of a group");
            }
        }
        metrics.retain(|group, place| {
            group.is_empty() || self.written.get(group).is_some_and(|written| written.contains_key(place))
        });
        Ok(())
    }

    /// `commits` holds the target's topic names if offsets are to be committed there.
    async fn sync_group(
        &mut self,
        flow: &Flow,
        (source, target): (&Client, &Client),
        partitions: &BTreeMap<NamedPartition, CopiedPartition>,
        metrics: &FlowMetrics,
        group: &Str,
        (checkpoints, commits): (bool, Option<&BTreeMap<Uuid, Str>>),
    ) -> Result<(), String> {
        let committed = source.cluster.committed_offsets(group).await.map_err(to_message)?;
        let translated = translate(committed, partitions);
        if checkpoints {
            self.checkpoint(flow, target, metrics, group, &translated).await?;
        }
        let Some(topic_names) = commits else { return Ok(()) };
        let mut ahead = translated.iter().map(|(key, (_, at))| (key.clone(), at.clone())).collect_map();
        // Never rewind a group that is further ahead at the target.
        let own = target.cluster.confirmed_offsets(group).await.map_err(to_message)?;
        ahead.retain(|key, at| own.get(key).is_none_or(|own| own.offset < at.offset));
        match ahead.is_empty() {
            true => Ok(()),
            false => Ok(groups::offsets::commit(target, group, &ahead, topic_names).await?),
        }
    }

    async fn checkpoint(
        &mut self,
        flow: &Flow,
        target: &Client,
        metrics: &FlowMetrics,
        group: &Str,
        translated: &Translated,
    ) -> Result<(), String> {
        let written = self.written.get(group);
        let is_news = |(key, at): &(&NamedPartition, &(i64, CommittedOffset))| {
            written.and_then(|written| written.get(*key)) != Some(*at)
        };
        let news: Vec<KeyValue> =
            translated.iter().filter(is_news).map(|(key, at)| record(group, key, at)).collect();
        let (clock, begun) = (target.host.clock(), target.host.clock().now());
        internal::write(target, &flow.policy.checkpoints_topic(&flow.source.alias), 0, &news).await?;
        for ((topic, partition), _) in translated.iter().filter(is_news) {
            metrics.checkpoint(group, (topic, *partition), clock.now() - begun);
        }
        self.written.insert(group.clone(), translated.clone());
        Ok(())
    }
}

fn translate(
    committed: BTreeMap<NamedPartition, CommittedOffset>,
    partitions: &BTreeMap<NamedPartition, CopiedPartition>,
) -> Translated {
    let translate = |(key, committed): (NamedPartition, CommittedOffset)| {
        let partition = partitions.get(&key)?;
        let offset = partition.output.translation.translate(committed.offset)?;
        let there = CommittedOffset { offset, leader_epoch: -1, metadata: committed.metadata };
        Some(((partition.output.place().0.clone(), key.1), (committed.offset, there)))
    };
    committed.into_iter().filter_map(translate).collect_map()
}

/// `Checkpoint`, version 0.
fn record(
    group: &str,
    (topic, partition): &NamedPartition,
    (upstream, there): &(i64, CommittedOffset),
) -> KeyValue {
    let (mut key, mut value) = (Vec::new(), 0_i16.to_be_bytes().to_vec());
    internal::put_text(&mut key, group);
    internal::put_text(&mut key, topic);
    key.extend_from_slice(&partition.to_be_bytes());
    value.extend_from_slice(&upstream.to_be_bytes());
    value.extend_from_slice(&there.offset.to_be_bytes());
    internal::put_text(&mut value, &there.metadata);
    (key, value)
}
