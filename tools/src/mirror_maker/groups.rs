//! Translates group offsets to the target cluster, writes them as checkpoints for RemoteClusterUtils, and commits them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use admin::client::Client;
use admin::groups::copying::{self, GroupCopy, Keep};
use admin::groups::{self, Listed};
use admin::offsets::{EARLIEST, LATEST};
use protocol::{CollectMap, Str};
use tokio::sync::mpsc;
use wire::client::{CommittedOffset, GroupOffsets, NamedPartition};

use super::internal::{self, KeyValue};
use super::metrics::FlowMetrics;
use super::plan::Flow;
use super::translation::Translation;

const CHECKPOINTS_PER_BATCH_MAX: usize = 1000;

/// A group's source offset and translated offset, by target partition.
type Translated = BTreeMap<NamedPartition, (i64, CommittedOffset)>;

/// A request to copy the offsets of all groups once.
pub(super) struct Round {
    /// The topic at the target and the translation, by source partition.
    pub(super) partitions: BTreeMap<NamedPartition, (Str, Arc<Translation>)>,
    pub(super) writes_checkpoints: bool,
    pub(super) commits: bool,
}

pub(super) struct Groups<'a> {
    flow: &'a Flow,
    source: Client,
    target: Client,
    metrics: &'a FlowMetrics,
    /// The checkpoints that were already written.
    written: BTreeMap<Str, Translated>,
    /// With `refresh.groups.enabled=false`: the groups found at start-up.
    first: Option<BTreeSet<String>>,
}

impl<'a> Groups<'a> {
    pub(super) fn new(
        flow: &'a Flow,
        (source, target): (Client, Client),
        metrics: &'a FlowMetrics,
    ) -> Groups<'a> {
        Groups { flow, source, target, metrics, written: BTreeMap::new(), first: None }
    }

    /// Runs beside the copying of records. Cancellation is safe: a round can be repeated.
    pub(super) async fn run(mut self, mut rounds: mpsc::Receiver<Round>) {
        while let Some(mut round) = rounds.recv().await {
            self.forget_deleted_copies(&mut round).await;
            if let Err(why) = Box::pin(self.sync(&round)).await {
                tracing::warn!(why, "cannot copy group offsets");
            }
        }
    }

    /// A copy that ends before its last record was created again, which the flow notices only at its next record.
    async fn forget_deleted_copies(&self, round: &mut Round) {
        let places = round.partitions.iter().map(|((_, index), (topic, _))| (topic.clone(), *index));
        let ends = self.target.cluster.offsets_for(Vec::from_iter(places), LATEST).await;
        round.partitions.retain(|(_, index), (topic, translation)| {
            let Some(Ok(end)) = ends.get(&(topic.clone(), *index)) else { return false };
            if translation.last().is_some_and(|(_, last)| last >= *end) {
                *translation = Arc::new(Translation::of_empty_copy());
            }
            true
        });
    }

    async fn sync(&mut self, round: &Round) -> Result<(), String> {
        let mut wanted = groups::listed(&self.source, &[], &[]).await?;
        wanted.retain(|group| {
            group.has_offsets()
                && self.flow.groups.has(&group.name)
                && !metadata::deliveries::is_group(&group.name)
        });
        if !self.flow.finds_groups {
            let first = self.first.get_or_insert_with(|| wanted.iter().map(|it| it.name.clone()).collect());
            wanted.retain(|group| first.contains(&group.name));
        }
        let mut committed = BTreeMap::new();
        for (group, offsets) in groups::positions_of(&self.source, &wanted).await {
            match offsets {
                Ok(offsets) => drop(committed.insert(group, offsets)),
                Err(why) => tracing::warn!(%group, %why, "cannot copy the offsets of a group"),
            }
        }
        let written =
            if round.writes_checkpoints { self.checkpoint(round, &committed).await } else { Ok(()) };
        let stored = if round.commits { self.commit(round, &committed).await } else { Ok(()) };
        written.and(stored)
    }

    /// Writes checkpoints for the offsets that have changed.
    async fn checkpoint(
        &mut self,
        round: &Round,
        committed: &BTreeMap<Str, GroupOffsets>,
    ) -> Result<(), String> {
        let translated =
            committed.iter().map(|(group, offsets)| (group.clone(), round.translate(offsets))).collect_map();
        let mut news = Vec::new();
        for (group, offsets) in &translated {
            let is_new = |key, at| self.written.get(group).and_then(|written| written.get(key)) != Some(at);
            news.extend(
                offsets.iter().filter(|(key, at)| is_new(*key, *at)).map(|(key, at)| (group, key, at)),
            );
        }
        let (clock, topic) =
            (self.target.host.clock(), self.flow.policy.checkpoints_topic(&self.flow.source.alias));
        for some in news.chunks(CHECKPOINTS_PER_BATCH_MAX) {
            let records: Vec<KeyValue> = some.iter().map(|(group, key, at)| record(group, key, at)).collect();
            let begun = clock.now();
            internal::write(&self.target, &topic, 0, &records).await?;
            for (group, (topic, partition), _) in some {
                self.metrics.checkpoint(group, (topic, *partition), clock.now() - begun);
            }
        }
        self.written = translated;
        self.metrics.retain(|group, place| {
            group.is_empty() || self.written.get(group).is_some_and(|written| written.contains_key(place))
        });
        Ok(())
    }

    /// Commits the offsets of the groups that have no members at the target.
    async fn commit(&self, round: &Round, committed: &BTreeMap<Str, GroupOffsets>) -> Result<(), String> {
        let mut here = groups::listed(&self.target, &[], &[]).await?;
        here.retain(|group| committed.contains_key(group.name.as_str()));
        let (running, idle): (Vec<_>, Vec<_>) = here.into_iter().partition(Listed::has_members);
        let running: BTreeSet<&str> = running.iter().map(|group| group.name.as_str()).collect();
        let own = groups::positions_of(&self.target, &idle).await;
        let starts = self.starts(round).await;
        let mut ahead = Vec::new();
        for (group, offsets) in committed.iter().filter(|(group, _)| !running.contains(group.as_str())) {
            let mut wanted =
                round.translate(offsets).into_iter().map(|(key, (_, at))| (key, at)).collect_map();
            // Without an offset, a consumer could skip to the end.
            for (place, start) in offsets.keys().filter_map(|key| starts.get(key)) {
                wanted.entry(place.clone()).or_insert_with(|| start.clone());
            }
            if let Some(Ok(own)) = own.get(group) {
                Keep::Ahead.apply(&mut wanted, own);
            }
            if !wanted.is_empty() {
                ahead.push(GroupCopy { name: group.clone(), is_share: false, offsets: wanted });
            }
        }
        let results =
            copying::copy(&self.target, &ahead, Keep::Ahead, &self.target.topic_names().await?).await;
        for (group, result) in ahead.iter().zip(results) {
            if let Err(why) = result {
                tracing::warn!(group = %group.name, %why, "cannot copy the offsets of a group");
            }
        }
        Ok(())
    }

    /// The first offset of each copy that has got records, by source partition.
    async fn starts(&self, round: &Round) -> BTreeMap<NamedPartition, (NamedPartition, CommittedOffset)> {
        let copied = round.partitions.iter().filter(|(_, (_, translation))| translation.last().is_some());
        let sources = copied.map(|(key, (topic, _))| ((topic.clone(), key.1), key)).collect_map();
        let starts = self.target.cluster.offsets_for(Vec::from_iter(sources.keys().cloned()), EARLIEST).await;
        let known = starts.into_iter().filter_map(|(place, start)| Some((place, start.ok()?))).collect_map();
        let starts = groups::offsets::plain(known).into_iter();
        starts
            .filter_map(|(place, start)| Some(((*sources.get(&place)?).clone(), (place, start))))
            .collect_map()
    }
}

impl Round {
    fn translate(&self, committed: &GroupOffsets) -> Translated {
        let translate = |(key, committed): (&NamedPartition, &CommittedOffset)| {
            let (topic, translation) = self.partitions.get(key)?;
            let offset = translation.translate(committed.offset)?;
            let there = CommittedOffset { offset, leader_epoch: -1, metadata: committed.metadata.clone() };
            Some(((topic.clone(), key.1), (committed.offset, there)))
        };
        committed.iter().filter_map(translate).collect_map()
    }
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
