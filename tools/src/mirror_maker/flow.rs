//! The main loop of one replication flow. It alternates between copying records and periodic tasks until shutdown.
//! The offsets of groups are copied beside it.
//!
//! A failure to write checkpoints, offset syncs, configs or ACLs is logged and retried. It does not stop the copying of
//! records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use admin::client::Client;
use admin::offsets::LATEST;
use client::consumer::is_other_topic;
use futures_util::future::{Either, join_all, select};
use host::{Host, Instant};
use protocol::{Str, Uuid};
use tokio::sync::mpsc;
use wire::client::NamedPartition;

use super::copied::{CopiedPartition, MayCopy};
use super::election::Election;
use super::groups::{Groups, Round};
use super::internal::{self, KeyValue};
use super::metrics::{FlowMetrics, Metrics};
use super::plan::{Flow, OffsetSyncs};
use super::positions::Positions;
use super::topics::{self, Topics};
use super::translation::Translation;
use super::{Stopping, acls};

const TOPIC_REFRESH_INTERVAL: Duration = Duration::from_secs(5);
const COMPARE_ACLS_EVERY: Duration = Duration::from_secs(60);
/// A crash may duplicate the records copied within this interval.
const WRITE_POSITIONS_EVERY: Duration = Duration::from_secs(1);
/// The polling interval when there are no new records.
const REST: Duration = Duration::from_millis(100);
const RETRY_WAIT: Duration = Duration::from_secs(2);
/// The backoff after a failed write of offset syncs. Each attempt may take a whole request time-out.
const SYNCS_WAIT: Duration = Duration::from_secs(60);
/// The number of partitions copied concurrently.
const AT_ONCE: usize = 16;

/// The schedule of a periodic task.
struct Due {
    every: Option<Duration>,
    next: Instant,
}

impl Due {
    fn new(every: Option<Duration>, now: Instant) -> Due {
        Due { every, next: now }
    }

    fn is_now(&mut self, now: Instant) -> bool {
        let Some(every) = self.every.filter(|_| now >= self.next) else { return false };
        self.next = now + every;
        true
    }
}

pub(super) async fn run(host: Host, flow: Flow, metrics: Metrics, stopping: Stopping) {
    let (source, target) = (&flow.source.alias, &flow.target.alias);
    let metrics = metrics.of_flow(source, target);
    // A member that waits for the others blocks its connection.
    let connect = || Client::new(host.clone(), &flow.target.client, false);
    let election = Election::new(connect(), &flow);
    let may_copy = || !stopping.load(Ordering::Relaxed) && election.may_copy();
    let copying = async {
        while !stopping.load(Ordering::Relaxed) {
            if !election.may_copy() {
                host.clock().sleep(REST).await;
            } else if let Err(why) = Box::pin(copy(&host, &flow, &metrics, (&election, &may_copy))).await {
                tracing::warn!(source, target, why, "replication flow failed; restarting it");
                host.clock().sleep(RETRY_WAIT).await;
            }
        }
    };
    select(Box::pin(election.run()), Box::pin(copying)).await;
    election.leave(&connect()).await;
}

/// The state of a running flow.
struct Copying<'a> {
    host: &'a Host,
    flow: &'a Flow,
    election: &'a Election,
    source: Client,
    target: Client,
    positions: Positions,
    partitions: BTreeMap<NamedPartition, CopiedPartition>,
    topics: Topics,
    has_refreshed: bool,
    /// The offset syncs stored by earlier runs.
    former: BTreeMap<NamedPartition, Translation>,
    /// None if offset syncs are disabled or their topic cannot be created. Retrying would delay replication.
    offset_syncs: Option<OffsetSyncs>,
    /// The earliest time for the next write of offset syncs.
    syncs_from: Instant,
    checkpoints_every: Option<Duration>,
    metrics: &'a FlowMetrics,
}

/// Runs until shutdown or until the whole flow fails.
async fn copy(
    host: &Host,
    flow: &Flow,
    metrics: &FlowMetrics,
    (election, may_copy): (&Election, MayCopy<'_>),
) -> Result<(), String> {
    let mut copying = Box::pin(Copying::begin(host, flow, metrics, election)).await?;
    let (rounds, received) = mpsc::channel(1);
    let groups = Groups::new(flow, (copying.source.clone(), copying.target.clone()), metrics).run(received);
    let done = match select(Box::pin(copying.run(may_copy, &rounds)), Box::pin(groups)).await {
        Either::Left((done, _)) => done,
        Either::Right(_) => Ok(()),
    };
    // Save the positions, or the last records would be copied again.
    done.and(copying.write_positions().await)
}

impl<'a> Copying<'a> {
    async fn begin(
        host: &'a Host,
        flow: &'a Flow,
        metrics: &'a FlowMetrics,
        election: &'a Election,
    ) -> Result<Copying<'a>, String> {
        let source = Client::new(host.clone(), &flow.source.client, false);
        let target = Client::new(host.clone(), &flow.target.client, false);
        let alias = &flow.source.alias;
        let positions = Positions::read(&target, &flow.positions, alias).await?;
        let mut copying = Copying {
            host,
            flow,
            election,
            source,
            target,
            positions,
            partitions: BTreeMap::new(),
            topics: Topics::default(),
            has_refreshed: false,
            former: BTreeMap::new(),
            offset_syncs: flow.offset_syncs,
            syncs_from: host.clock().now(),
            checkpoints_every: flow.checkpoints_every,
            metrics,
        };
        if flow.checkpoints_every.is_some() {
            let topic = flow.policy.checkpoints_topic(alias);
            if let Err(why) = internal::ensure(&copying.target, &topic, 1, flow.checkpoints_replicas).await {
                tracing::warn!(why, "cannot create the checkpoints topic; checkpoints are disabled");
                copying.checkpoints_every = None;
            }
        }
        if let Some(syncs) = flow.offset_syncs {
            let (client, topic) = copying.syncs_topic(syncs);
            match internal::ensure(client, &topic, 1, syncs.replicas).await {
                Ok(()) => {
                    let former = self::former(client, &topic).await;
                    copying.former = former.unwrap_or_else(|why| {
                        tracing::warn!(
                            why,
                            "cannot read offset syncs; groups may consume previously copied records again"
                        );
                        BTreeMap::new()
                    });
                }
                Err(why) => {
                    tracing::warn!(why, "cannot create the offset syncs topic; offset syncs are disabled");
                    copying.offset_syncs = None;
                }
            }
        }
        tracing::info!(source = alias, target = flow.target.alias, "replication flow started");
        Ok(copying)
    }

    /// The cluster and name of the offset syncs topic. The name contains the alias of the other cluster.
    fn syncs_topic(&self, syncs: OffsetSyncs) -> (&Client, String) {
        let (client, other) = match syncs.at_target {
            true => (&self.target, &self.flow.source.alias),
            false => (&self.source, &self.flow.target.alias),
        };
        (client, self.flow.policy.offset_syncs_topic(other))
    }

    async fn run(&mut self, may_copy: MayCopy<'_>, rounds: &mpsc::Sender<Round>) -> Result<(), String> {
        let (clock, flow) = (self.host.clock(), self.flow);
        let begun = clock.now();
        let due = |every| Due::new(every, begun);
        let (mut refresh, mut configs) = (due(Some(TOPIC_REFRESH_INTERVAL)), due(flow.configs_every));
        let mut acls = due(flow.syncs_acls.then_some(COMPARE_ACLS_EVERY));
        let (mut positions, mut checkpoints) =
            (due(Some(WRITE_POSITIONS_EVERY)), due(self.checkpoints_every));
        let mut commits = due(flow.commits_every);
        while may_copy() {
            let now = clock.now();
            if refresh.is_now(now) {
                Box::pin(self.refresh_topics(configs.is_now(now))).await?;
            }
            if acls.is_now(now)
                && let Err(why) = acls::take_over(flow, &self.source, &self.target).await
            {
                tracing::info!(why, "cannot copy ACLs");
            }
            let pause = Box::pin(self.turn(may_copy)).await?;
            let is_at_rest = !pause.is_zero();
            if positions.is_now(now) {
                self.write_positions().await?;
            }
            // Only offsets of copied records can be translated.
            if (is_at_rest || now >= checkpoints.next + RETRY_WAIT) && rounds.capacity() > 0 {
                let (writes_checkpoints, commits) = (checkpoints.is_now(now), commits.is_now(now));
                if writes_checkpoints || commits {
                    let translation = |it: &CopiedPartition| {
                        (it.output.place().0.clone(), Arc::clone(&it.output.translation))
                    };
                    let partitions =
                        self.partitions.iter().map(|(key, it)| (key.clone(), translation(it))).collect();
                    drop(rounds.try_send(Round { partitions, writes_checkpoints, commits }));
                }
            }
            clock.sleep(pause).await;
        }
        Ok(())
    }

    async fn refresh_topics(&mut self, compares_configs: bool) -> Result<(), String> {
        let sides = (&self.source, &self.target);
        let found = self.topics.refresh(self.flow, sides, compares_configs).await?;
        // A recreated topic is a different topic.
        let is_same = |own: &CopiedPartition, id: &Uuid| !is_other_topic(own.topic_id, *id);
        self.partitions.retain(|key, own| found.get(key).is_some_and(|id| is_same(own, id)));
        // The offsets of a deleted copy would make groups skip records in the next one.
        for own in self.partitions.values_mut().filter(|it| self.topics.uncopied.contains(&it.key.0)) {
            own.output.translation = Arc::default();
            own.forget_sync();
        }
        for (key, id) in found {
            if !self.partitions.contains_key(&key) {
                let known = (self.positions.known(&key, id), self.former.remove(&key).unwrap_or_default());
                let remote = topics::remote(self.flow, &key.0);
                let copied = CopiedPartition::new(
                    self.host,
                    self.flow,
                    (key.clone(), id),
                    remote,
                    known,
                    self.metrics,
                );
                let copied = if self.has_refreshed { copied.with_all_records() } else { copied };
                self.partitions.insert(key, copied);
            }
        }
        let places = self.partitions.values().map(|partition| partition.output.place());
        let places: BTreeSet<NamedPartition> = places.map(|(topic, index)| (topic.clone(), index)).collect();
        self.metrics.retain(|_, place| places.contains(place));
        self.has_refreshed = true;
        Ok(())
    }

    /// Copies one round of records. Returns the time to wait before the next round.
    async fn turn(&mut self, may_copy: MayCopy<'_>) -> Result<Duration, String> {
        let mut ends = self.source.cluster.offsets_for(self.partitions.keys().cloned(), LATEST).await;
        let clusters = (&self.source.cluster, &self.target.cluster);
        let mut behind: Vec<(&mut CopiedPartition, i64)> = self
            .partitions
            .values_mut()
            .filter_map(|partition| {
                let end = ends.remove(&partition.key)?.ok()?;
                let lag = (end - partition.next().unwrap_or(0)).max(0);
                self.metrics.set_lag(partition.output.place(), lag);
                partition.is_due(clusters.0, end).then_some((partition, end))
            })
            .collect();
        let mut pause = REST;
        for some in behind.chunks_mut(AT_ONCE) {
            if !may_copy() {
                break;
            }
            let turns =
                some.iter_mut().map(|(partition, end)| partition.copy_available(clusters, *end, may_copy));
            let done = join_all(turns).await;
            for ((partition, end), done) in some.iter_mut().zip(done) {
                let next = partition.next().unwrap_or(0);
                match done {
                    Ok(()) if next >= *end || self.flow.committed_only => {}
                    Ok(()) => pause = Duration::ZERO,
                    // Continue with the other partitions.
                    Err(why) => {
                        let (topic, index) = (&partition.key.0, partition.key.1);
                        tracing::warn!(%topic, partition = index, why, "cannot copy records; retrying");
                    }
                }
                if let Some(reader) = &partition.reader {
                    self.positions.set_next(&partition.key, partition.topic_id, next, reader.epochs());
                }
            }
        }
        self.write_syncs().await;
        Ok(pause)
    }

    /// A process that was replaced must not undo the progress of its successor.
    async fn write_positions(&mut self) -> Result<(), String> {
        if self.election.may_copy() { self.positions.write(&self.target).await } else { Ok(()) }
    }

    /// The last copies of a replaced process follow newer records, which a group would skip with their offsets.
    async fn write_syncs(&mut self) {
        let now = self.host.clock().now();
        let Some(wished) = self.offset_syncs.filter(|_| now >= self.syncs_from && self.election.may_copy())
        else {
            return;
        };
        let partitions = self.partitions.values_mut();
        let syncs: Vec<KeyValue> =
            partitions.flat_map(|partition| partition.syncs(wished.records_max)).collect();
        let (client, topic) = self.syncs_topic(wished);
        let written = internal::write(client, &topic, 0, &syncs).await;
        if let Err(why) = written {
            tracing::warn!(why, "cannot write offset syncs");
            self.partitions.values_mut().for_each(CopiedPartition::forget_sync);
            self.syncs_from = self.host.clock().now() + SYNCS_WAIT;
        }
    }
}

/// Reads the offset pairs in `mm2-offset-syncs`.
async fn former(client: &Client, topic: &str) -> Result<BTreeMap<NamedPartition, Translation>, String> {
    let mut known: BTreeMap<NamedPartition, Translation> = BTreeMap::new();
    for internal::Entry { key, value, .. } in internal::read(client, topic, 0).await? {
        let read = || {
            let mut key = &key[..];
            let topic = Str::from(internal::take_text(&mut key)?);
            let partition = i32::from_be_bytes(*key.first_chunk()?);
            let value = value.as_ref()?;
            let offset = |at: usize| value.get(at..)?.first_chunk().copied().map(i64::from_be_bytes);
            Some(((topic, partition), offset(0)?, offset(8)?))
        };
        if let Some((partition, upstream, downstream)) = read() {
            known.entry(partition).or_default().note(upstream, downstream, 1);
        }
    }
    Ok(known)
}
