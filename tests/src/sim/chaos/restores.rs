//! Runs one seed with the topics of `life` in the bucket, and restores them to points in time.
//!
//! After each round of faults, the run finds the latest point, as if the cluster had been lost then. At the end it adds
//! random earlier points and a final one. It restores the journal at each as a new topic, and reads that through the
//! brokers. The clocks of the brokers differ by up to 380 ms.
//!
//! The other topics change meanwhile. The final point of every topic is compared with its model.
//!
//! `aimed::layout` selects the cluster. For the seeds with `/ 2 % 2`, the journal is compacted instead of tiered.

use std::collections::BTreeMap;
use std::sync::Arc;

use bucket::sim::Faults;
use futures_util::future::join_all;
use host::Task;
use protocol::ErrorCode;
use tiered::backup::has_backup;
use tiered::restore::{Point, PointQuery, Selection, Source, TopicDir, find_point};

use super::transactions::STATE_TOPIC;
use super::{Chaos, GROUP_TOPIC, LIMIT, Outcome, RECOVERY_MAX, SECOND, aimed};
use crate::random::Random;
use crate::sim::connections::Endpoints;
use crate::sim::findings::Findings;
use crate::sim::invariants::tiered_logs;
use crate::sim::life::journal::{Journal, PARTITIONS, PIPELINES};
use crate::sim::life::{self, JOURNAL, Mix};
use crate::sim::tiered::ENABLED;
use crate::sim::tiered::requests;
use crate::sim::{Broken, Cluster, Layout};

pub const RESTORED: &str = "a point in time was restored";
const UNDONE: &str = "a restore aborted a transaction that was committed later";
const REFUSED: &str = "the bucket lacked a requested point";

const SETTINGS: &[(&str, &str)] = &[
    ENABLED,
    ("remote.log.manager.task.interval.ms", "400"),
    ("weir.remote.backup.interval.ms", "700"),
    ("weir.remote.copy.max.delay.ms", "1500"),
    ("transaction.state.log.num.partitions", "2"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "300"),
    ("offsets.topic.num.partitions", "1"),
];
/// The topics whose replicas move, with their numbers of partitions.
const MOVED: [(&str, i32); 3] = [(JOURNAL, PARTITIONS), (STATE_TOPIC, 2), (GROUP_TOPIC, 1)];
const ROUNDS: u32 = 4;
const RANDOM_POINTS: u32 = 8;

pub fn run(seed: u64, broken: Broken) -> Outcome {
    let mut mix = Mix::draw(&mut Random::new(seed), true);
    mix.has_backup = true;
    run_with(seed, broken, Some(mix))
}

/// Leaves out the topics that change.
pub fn run_journal(seed: u64, broken: Broken) -> Outcome {
    run_with(seed, broken, None)
}

fn run_with(seed: u64, broken: Broken, mix: Option<Mix>) -> Outcome {
    let layout = Layout { compacts: seed / 2 % 2 == 1, expires: false, ..aimed::layout(seed, SETTINGS) };
    let mut chaos = Chaos::with_aimed_faults(Cluster::start(seed, layout, broken));
    let skews_ms: Vec<i64> = chaos.cluster.brokers.iter().map(|_| chaos.below(380) as i64 - 190).collect();
    chaos.skew_clocks(&skews_ms);
    let endpoints = Endpoints::of(&chaos.cluster);
    let mut in_bucket = Mix::default();
    (in_bucket.is_tiered, in_bucket.has_backup) = (!chaos.cluster.layout.compacts, true);
    let journal = Journal::new(&in_bucket, endpoints.clone(), &chaos.client);
    chaos.cluster.world.block_on(LIMIT, journal.clone().create()).expect("a healthy cluster creates topics");
    chaos.let_pass(3 * SECOND);
    chaos.move_replicas(&MOVED);
    let topic_of = |mix, name| life::Topic::new(name, mix, endpoints.clone(), &chaos.client);
    chaos.topics = mix.iter().flat_map(|mix| life::TOPICS.map(|name| topic_of(mix, name))).collect();
    let writers = chaos.topics.iter().flat_map(life::Topic::start).chain(journal.start_writers()).collect();
    let readers = journal.start_readers();
    chaos.let_pass(4 * SECOND);
    let (begun_ms, mut points) = (chaos.now_ms(), Vec::new());
    let healthy = Faults { reset_after: Some(2 * SECOND), ..Faults::default() };
    for _ in 0..ROUNDS {
        chaos.disturb_store(&healthy);
        chaos.aim(&endpoints);
        chaos.let_pass(chaos.millis(2500));
        chaos.fault();
        // This undoes a fault of the clocks before any time has passed.
        chaos.skew_clocks(&skews_ms);
        chaos.let_pass(chaos.millis(1000));
        chaos.cluster.store.set_faults(healthy.clone());
        chaos.cluster.store.end_outages();
        points.extend(chaos.find_point(i64::MAX));
        chaos.cluster.world.heal_all();
        while chaos.bring_back() {}
        chaos.let_pass(chaos.millis(3000));
    }
    chaos.check_points((&journal, writers, readers), (begun_ms, points))
}

impl Chaos {
    fn skew_clocks(&mut self, skews_ms: &[i64]) {
        self.set_clocks_right();
        for ((_, machine), skew_ms) in self.cluster.brokers.iter().zip(skews_ms) {
            machine.set_drift_ppm(0);
            machine.set_skew_ms(*skew_ms);
        }
    }

    fn now_ms(&self) -> i64 {
        self.cluster.world.host().clock().wall_ms()
    }

    /// The latest point that is not after this time.
    fn find_point(&self, time_ms: i64) -> Option<Point> {
        let lineage = self.cluster.committed()?.image.topics.id(GROUP_TOPIC)?.to_string();
        let bucket = self.cluster.store.bucket(&self.cluster.world.host());
        let query = PointQuery { time_ms, ..PointQuery::default() };
        let find = async move { find_point(&bucket, &tiered_logs::layout(), &lineage, &query).await };
        self.cluster.world.block_on(LIMIT, find).expect("the search ends").expect("the store works").point
    }

    fn check_points(
        &mut self,
        (journal, writers, readers): (&Journal, Vec<Task<()>>, Vec<Task<()>>),
        (begun_ms, mut points): (i64, Vec<Point>),
    ) -> Outcome {
        let mut findings = Findings { broken: self.recover(), ..Findings::default() };
        findings.happened.extend([RESTORED, UNDONE, REFUSED].map(|what| (what, 0)));
        // A delayed write can replace a broker's progress with an earlier one, until the broker writes it again.
        self.cluster.store.apply_pending_writes();
        let ended = self.cluster.world.block_on(LIMIT, join_all(writers)).expect("the writers end");
        assert!(ended.iter().all(Result::is_ok), "no writer panics");
        findings.broken.extend(self.check_with_whole_disks(|| journal.clone().check_readers()).err());
        readers.iter().for_each(Task::abort);
        self.let_pass(2 * SECOND);
        findings.broken.extend(self.wait(RECOVERY_MAX, Chaos::open_transactions));
        let ended_ms = self.now_ms();
        tracing::info!("{:?} all transactions have ended at {ended_ms}", self.cluster.world.now());
        findings.broken.extend(self.with_whole_disks(|chaos| {
            let is_complete =
                |chaos: &Chaos| chaos.find_point(i64::MAX).is_some_and(|it| it.time_ms > ended_ms + 500);
            chaos.wait(RECOVERY_MAX, |chaos| {
                Vec::from_iter((!is_complete(chaos)).then(|| "the backup stays incomplete".to_owned()))
            })
        }));
        for _ in 0..RANDOM_POINTS {
            let time_ms = begun_ms + self.below((ended_ms - begun_ms) as u64) as i64;
            let found = self.find_point(time_ms);
            let is_refused = found.as_ref().is_none_or(|point| point.time_ms != time_ms);
            *findings.happened.entry(REFUSED).or_default() += usize::from(is_refused);
            points.extend(found);
        }
        points.extend(self.find_point(i64::MAX));
        if findings.broken.is_empty() {
            let broken = self.compare(journal, points, &mut findings.happened);
            findings
                .broken
                .extend(broken.and_then(|()| self.restore_life(journal, &mut findings.happened)).err());
        }
        findings.broken.extend(journal.take_faults());
        // The followers of a restored tiered partition are in sync before they have its end, which the bucket has.
        let is_tiered = !self.cluster.layout.compacts;
        let is_of_tiered =
            |line: &str| line.starts_with(if is_tiered { "restored-" } else { "restored-life-events" });
        self.witness.broken.retain(|line| !(is_of_tiered(line) && line.contains("is in the ISR")));
        // Only the faults that this kind of run aims are certain to happen.
        self.struck.retain(|_, count| *count > 0);
        self.outcome(findings)
    }

    fn compare(
        &mut self,
        journal: &Journal,
        points: Vec<Point>,
        happened: &mut BTreeMap<&'static str, usize>,
    ) -> Result<(), String> {
        self.check_with_whole_disks(|| journal.clone().check_transactions(false))?;
        let mut restored = Vec::new();
        for (number, point) in points.into_iter().enumerate() {
            let name = &*format!("restored-{number}").leak();
            tracing::info!("restoring the point at {} as {name}", point.time_ms);
            restored.push((name, offsets_of(&point)));
            *happened.entry(UNDONE).or_default() += self.restore(point, JOURNAL, name)?;
            *happened.entry(RESTORED).or_default() += 1;
        }
        self.check_with_whole_disks(|| journal.clone().check_points(restored.clone()))
    }

    fn check_with_whole_disks<F>(&mut self, check: impl Fn() -> F) -> Result<(), String>
    where
        F: Future<Output = Result<(), String>> + Send + 'static,
    {
        let faults = self.with_whole_disks(|chaos| {
            let checked = chaos.cluster.world.block_on(LIMIT, check());
            Vec::from_iter(checked.unwrap_or_else(|stuck| Err(stuck.to_string())).err())
        });
        faults.into_iter().next().map_or(Ok(()), Err)
    }

    /// The latest point must have all that the model of each topic demands.
    fn restore_life(
        &mut self,
        journal: &Journal,
        happened: &mut BTreeMap<&'static str, usize>,
    ) -> Result<(), String> {
        for topic in self.topics.clone().into_iter().chain([journal.topic.clone()]) {
            let name = &*format!("restored-{}", topic.name).leak();
            let point = self.find_point(i64::MAX).ok_or("the bucket has no point")?;
            self.restore(point, topic.name, name)?;
            let done = topic.happened.lock().clone().into_iter().filter(|(_, times)| *times > 0);
            done.for_each(|(event, times)| *happened.entry(event).or_default() += times);
            let (endpoints, client) = (Endpoints::of(&self.cluster), self.client.clone());
            let audit = async move { topic.copy(name, endpoints, &client).await.connect().audit().await };
            self.cluster.world.block_on(LIMIT, audit).map_err(|stuck| stuck.to_string())??;
        }
        Ok(())
    }

    /// Does what `weir cluster restore` does for one topic. Returns the number of transactions that it has undone.
    fn restore(&mut self, mut point: Point, topic: &str, name: &'static str) -> Result<usize, String> {
        let (client, layout) = (Endpoints::of(&self.cluster).connect().client, tiered_logs::layout());
        let bucket = self.cluster.store.bucket(&self.cluster.world.host());
        let saved = point.backup.state.topics.iter().find(|it| it.name == topic);
        let saved = saved.ok_or("a point lacks the topic")?.clone();
        let dir = TopicDir { layout: layout.clone(), id: saved.id.parse().expect("it is an id") };
        let source = Source {
            dir,
            selection: Selection::Live,
            time_ms: Some(point.time_ms),
            is_compacted: has_backup(&saved.configs),
        };
        let plans = point.plans.remove(&saved.id).ok_or("a point lacks the records of the topic")?;
        let copy = async move {
            let configs = saved.configs.iter().map(|(name, value)| (name.as_str(), value.as_str()));
            let configs: Vec<_> = configs.chain([("weir.remote.restored.from", "source")]).collect();
            let replicas = vec![&[11, 12, 13][..]; plans.len()];
            let mut created = Err(ErrorCode::RequestTimedOut);
            // Like the command, it repeats the request. Each broker may have a connection to a restarted controller.
            for _ in 0..=replicas[0].len() {
                if created == Err(ErrorCode::RequestTimedOut) {
                    created = requests::create_topic(&client.any(), name, &replicas, &configs).await;
                }
            }
            let target =
                TopicDir { layout, id: created.map_err(|code| format!("cannot create {name}: {code:?}"))? };
            let mut receipts = Vec::new();
            for (plan, partition) in plans.iter().zip(0..) {
                receipts.push(
                    plan.copy(&bucket, (&source, &target), partition, &|_| {})
                        .await
                        .map_err(|it| it.to_string())?,
                );
            }
            Ok::<_, String>(receipts)
        };
        let receipts = self.cluster.world.block_on(LIMIT, copy).map_err(|stuck| stuck.to_string())??;
        let unloaded = self.wait(RECOVERY_MAX, |chaos| {
            let replicas =
                chaos.cluster.live_brokers().into_values().flat_map(|broker| broker.replicas.all());
            let is_loaded = |replica: &Arc<replica::partition::Partition>| {
                *replica.topic == *name
                    && !replica.awaits_manifest()
                    && replica.offsets().high_watermark.0
                        == receipts[replica.id.partition as usize].end_offset
            };
            let count = replicas.filter(is_loaded).count();
            Vec::from_iter(
                (count < 3 * receipts.len())
                    .then(|| format!("only {count} replicas of {name} reach the end")),
            )
        });
        unloaded
            .into_iter()
            .next()
            .map_or(Ok(receipts.iter().map(|receipt| receipt.undone_transactions).sum()), Err)
    }
}

/// The offsets of the pipelines.
fn offsets_of(point: &Point) -> BTreeMap<String, i64> {
    let offset =
        |name: &str| Some((name.to_owned(), point.groups.get(name)?.offsets.values().next()?.get(&0)?.0));
    PIPELINES.into_iter().filter_map(offset).collect()
}
