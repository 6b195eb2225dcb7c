//! Runs the tasks of a delivery in the simulated cluster. Each round produces records, starts a new owner, and strikes it
//! at the start of a step or within it: with a crash, a pause, lost responses, a broker's crash, or only its successor.

mod functions;
mod order;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bucket::sim::Faults;
use client::consumer::{Connections, Consumer, ConsumerOptions, Event};
use client::producer::{NewRecord, Producer, ProducerOptions, TransactionOptions};
use delivery::allowed::AllowedDestinations;
use delivery::definition::Definition;
use delivery::destination::Context;
use delivery::function::transform::Transform;
use delivery::task::{self, Status, Step, Task};
use host::Host;
use host::sim::{CrashKind, Node};
use tests::sim::client::Client;
use tests::sim::{Broken, Cluster, Layout, seeds};
use tokio::sync::watch;
use wire::client::ClusterOptions;

const SEEDS: u64 = 4;
const LIMIT: Duration = Duration::from_secs(600);
const STEPS: [Step; 5] = [Step::Starting, Step::Reading, Step::Planning, Step::Writing, Step::Committing];
const FAULTS: [Fault; 5] =
    [Fault::Crash, Fault::Pause, Fault::LostResponses, Fault::BrokerCrash, Fault::OnlySuccessor];
/// Each fault strikes at the start of each step, and within it.
const ROUNDS: usize = 2 * STEPS.len() * FAULTS.len();

#[derive(Clone, Copy, Debug)]
enum Fault {
    Crash,
    /// The owner continues while one of its successors works.
    Pause,
    LostResponses,
    BrokerCrash,
    OnlySuccessor,
}

fn text(value: Option<&[u8]>) -> String {
    String::from_utf8(value.unwrap().to_vec()).unwrap()
}

fn connect(cluster: &Cluster, host: &Host, options: ClusterOptions) -> Connections {
    Connections::new(host, cluster.addresses().into_iter().map(|(_, address)| address), options)
}

fn definition() -> Definition {
    definition_with(&[])
}

fn definition_with(further: &[(&str, &str)]) -> Definition {
    let settings = [
        ("topic", "t"),
        ("to", "s3://lake"),
        ("from", "earliest"),
        ("interval", "1s"),
        ("batch.bytes", "1024"),
    ];
    let all = settings.iter().chain(further).map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    Definition::parse("d", &all.collect()).unwrap()
}

/// Creates the topics and the delivery.
fn prepare(seed: u64, layout: Layout) -> Cluster {
    let replication = (layout.brokers as i16, 2.min(layout.brokers));
    let cluster = Cluster::start(seed, layout, Broken::default());
    let host = cluster.world.host();
    let admin = Client::new(host.clone(), cluster.addresses());
    let kafka = connect(&cluster, &host, ClusterOptions::default());
    let prepared = async move {
        assert!(admin.create_topic("t", 3, replication, LIMIT).await);
        assert!(admin.create_topic("d.dead-letters", 1, replication, LIMIT).await);
        assert!(admin.create_topic("d.transformed", 1, replication, LIMIT).await);
        task::reset(&kafka, &definition()).await.unwrap();
    };
    cluster.world.block_on(LIMIT, prepared).unwrap();
    cluster
}

/// Writes one transaction.
pub(crate) fn produce(cluster: &Cluster, values: &[String], commits: bool) {
    produce_to(cluster, &[("t", 0), ("t", 1), ("t", 2)], values, commits);
}

fn produce_to(cluster: &Cluster, partitions: &'static [(&str, i32)], values: &[String], commits: bool) {
    let kafka = connect(cluster, &cluster.world.host(), ClusterOptions::default());
    let values = values.to_vec();
    let produced = async move {
        let timeout = Duration::from_secs(300);
        let transaction = Some(TransactionOptions { transactional_id: "app".into(), timeout });
        let options = ProducerOptions { transaction, ..Default::default() };
        let mut producer = Producer::new(&kafka.host, &kafka.cluster, options).await.unwrap();
        for (&(topic, partition), value) in partitions.iter().cycle().zip(&values) {
            let timestamp_ms = kafka.host.clock().wall_ms();
            let record = NewRecord { timestamp_ms, key: None, value: Some(value.as_bytes()), headers: &[] };
            producer.send(&topic.into(), partition, record).await.unwrap();
        }
        if commits { producer.commit().await } else { producer.abort().await }.unwrap();
    };
    cluster.world.block_on(LIMIT, produced).unwrap();
}

fn context(cluster: &Cluster, host: &Host) -> Context {
    let bucket = cluster.store.bucket(host);
    Context {
        host: host.clone(),
        name: "d".to_owned(),
        allowed: Arc::new(AllowedDestinations::parse(&["s3://lake"]).unwrap()),
        tls: None,
        pools: Arc::default(),
        open_bucket: Arc::new(move |_, _| Ok(bucket.clone())),
    }
}

fn impatient() -> ClusterOptions {
    let mut options = ClusterOptions { retry_max: Duration::from_secs(3), ..ClusterOptions::default() };
    options.node.request_timeout = Duration::from_secs(2);
    options.node.connect_timeout = Duration::from_secs(1);
    options
}

fn start(cluster: &Cluster, host: &Host, broken: task::Broken, transforms: bool) -> watch::Receiver<Status> {
    let (status, receiver) = watch::channel(Status::default());
    let (kafka, definition) = (connect(cluster, host, impatient()), definition());
    let destination = delivery::destinations::open(&definition, &context(cluster, host)).unwrap();
    let transform = transforms.then(|| functions::random_transform(host));
    let task = Task { transform, status, broken, ..Task::new(kafka, definition, destination) };
    drop(host.spawn("delivery", task.run()));
    receiver
}

/// Stops the time when the condition holds. False if the task ends before, or needs too long.
fn reach(
    cluster: &Cluster,
    status: &watch::Receiver<Status>,
    condition: impl Fn(&Status) -> bool + Send + 'static,
) -> bool {
    let (mut status, clock) = (status.clone(), cluster.world.host().clock().clone());
    let reached = async move { status.wait_for(condition).await.is_ok() };
    let reached = async move { matches!(clock.timeout(Duration::from_secs(5), reached).await, Ok(true)) };
    cluster.world.block_on(LIMIT, reached).unwrap()
}

fn strike(cluster: &Cluster, fault: Fault, machine: &Node) {
    let world = &cluster.world;
    match fault {
        Fault::Crash => machine.crash(CrashKind::Process),
        Fault::Pause => machine.pause(),
        Fault::LostResponses => {
            cluster.brokers.iter().for_each(|(_, broker)| world.partition_one_way(broker, machine));
            world.run_for(Duration::from_millis(10));
            cluster.brokers.iter().for_each(|(_, broker)| world.reset_connections(broker, machine));
            world.heal_all();
            world.run_for(Duration::from_millis(world.random() % 500));
        }
        Fault::BrokerCrash => {
            let (id, _) = cluster.brokers[world.random() as usize % cluster.brokers.len()];
            cluster.crash(id, CrashKind::Process);
            cluster.restart(id);
        }
        Fault::OnlySuccessor => {}
    }
}

/// The lines of all objects, and the values of the dead letters.
fn delivered(cluster: &Cluster) -> Vec<String> {
    let kafka = connect(cluster, &cluster.world.host(), ClusterOptions::default());
    let read = async move {
        let mut consumer =
            Consumer::new(kafka, ConsumerOptions { read_committed: true, ..Default::default() });
        consumer.assign(("d.dead-letters".into(), 0), Some(0));
        let mut values = Vec::new();
        loop {
            match consumer.poll().await.unwrap() {
                Event::Records(records) => {
                    values.extend(records.map(|it| text(it.unwrap().value.as_deref())))
                }
                Event::Idle { .. } => return values,
                event => panic!("{event:?}"),
            }
        }
    };
    let mut found = cluster.world.block_on(LIMIT, read).unwrap();
    for object in cluster.store.objects().values() {
        found.extend(text(Some(object)).lines().map(str::to_owned));
    }
    found
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Violations {
    lost: usize,
    repeated: usize,
    aborted: usize,
}

impl Violations {
    pub(crate) fn of(cluster: &Cluster, expected: &BTreeSet<String>) -> Violations {
        let all = delivered(cluster);
        let found: BTreeSet<_> = all.iter().cloned().collect();
        let (lost, aborted) = (expected.difference(&found).count(), found.difference(expected).count());
        Violations { lost, repeated: all.len() - found.len(), aborted }
    }
}

/// Also counts the rounds that have reached their step.
fn run(
    seed: u64,
    broken: task::Broken,
    transforms: bool,
    struck: &mut BTreeMap<String, usize>,
) -> Violations {
    let cluster = prepare(seed, Layout { controllers: 1, brokers: 3, ..Layout::default() });
    let (world, mut expected, mut paused) = (&cluster.world, BTreeSet::new(), Vec::<Node>::new());
    cluster.store.set_faults(Faults { reset_after: Some(Duration::from_secs(1)), ..Faults::all(30_000) });
    let mut rounds: Vec<usize> = (0..ROUNDS).collect();
    rounds.sort_by_cached_key(|_| world.random());
    for round in rounds {
        let (step, fault) = (STEPS[round % STEPS.len()], FAULTS[round / STEPS.len() % FAULTS.len()]);
        let value =
            |n| if n % 6 == 4 { format!("bad {round} {n}") } else { format!(r#"{{"n":"{round} {n}"}}"#) };
        let values: Vec<String> = (0..16).map(value).collect();
        produce(&cluster, &values[..3], false);
        produce(&cluster, &values[3..], true);
        expected.extend(values.into_iter().skip(3));
        let machine = world.node(&format!("w{round}"));
        let status = start(&cluster, &machine.host(), broken, transforms);
        // Otherwise the fault would nearly always strike the repetition of a plan.
        let records_min = if step == Step::Starting { 0 } else { world.random() % 2 };
        let is_reached = reach(&cluster, &status, move |it| it.step == step && it.records >= records_min);
        *struck.entry(format!("{fault:?} in {step:?}")).or_default() += usize::from(is_reached);
        if round >= ROUNDS / 2 {
            world.run_for(Duration::from_micros(world.random() % 5000));
        }
        paused.extract_if(.., |_| world.random().is_multiple_of(2)).for_each(|former| former.resume());
        strike(&cluster, fault, &machine);
        paused.extend(matches!(fault, Fault::Pause).then_some(machine));
    }
    paused.iter().for_each(Node::resume);
    cluster.store.set_faults(Faults::default());
    let mut status = start(&cluster, &world.host(), broken, transforms);
    for _ in 0..45 {
        world.run_for(Duration::from_secs(1));
        // A node also starts its task again if a former owner has fenced it.
        if status.has_changed().is_err() {
            status = start(&cluster, &world.host(), broken, transforms);
        }
    }
    println!("seed {seed}: {:?} after {:?}", *status.borrow(), world.now());
    Violations::of(&cluster, &expected)
}

#[test]
fn sim_each_committed_record_is_delivered_or_rejected_exactly_once() {
    let (seeds, mut struck) = (seeds::selected(SEEDS), BTreeMap::new());
    for seed in seeds.clone() {
        assert_eq!(
            run(seed, task::Broken::default(), false, &mut struck),
            Violations::default(),
            "seed {seed}"
        );
    }
    let count = seeds.count();
    assert!(count < SEEDS as usize || struck.values().all(|times| *times >= count), "{struck:#?}");
}

#[track_caller]
fn find(pinned_seed: u64, broken: task::Broken, is_expected: fn(Violations) -> bool) {
    seeds::search(pinned_seed, SEEDS, |seed| {
        is_expected(run(seed, broken, broken.transforms_again, &mut BTreeMap::new()))
    });
}

#[test]
fn sim_finds_a_task_that_commits_no_plan() {
    find(0, task::Broken { skips_plan: true, ..Default::default() }, |found| found.repeated > 0);
}

#[test]
fn sim_finds_a_task_that_commits_before_it_writes() {
    find(0, task::Broken { commits_before_write: true, ..Default::default() }, |found| found.lost > 0);
}

#[test]
fn sim_finds_a_task_that_drops_dead_letters() {
    find(0, task::Broken { drops_dead_letters: true, ..Default::default() }, |found| found.lost > 0);
}

#[test]
fn a_lone_record_arrives_within_the_interval_and_an_idle_task_keeps_its_offsets() {
    let settings = &[
        ("offsets.retention.minutes", "6"),
        ("offsets.retention.check.interval.ms", "10000"),
        ("offsets.topic.replication.factor", "1"),
        ("transaction.state.log.replication.factor", "1"),
        ("transaction.state.log.min.isr", "1"),
    ];
    let cluster = prepare(0, Layout { controllers: 1, brokers: 1, settings, ..Layout::default() });
    let (world, values) = (&cluster.world, [r#"{"n":1}"#.to_owned(), r#"{"n":2}"#.to_owned()]);
    for (count, idle_minutes) in [(1, 8), (2, 0)] {
        let status = start(&cluster, &world.host(), task::Broken::default(), false);
        world.run_for(Duration::from_secs(5));
        produce(&cluster, &values[count - 1..count], true);
        world.run_for(definition().interval + Duration::from_millis(500));
        assert_eq!(cluster.store.keys().len(), count, "{:?}", *status.borrow());
        world.run_for(Duration::from_secs(60 * idle_minutes));
    }
    assert_eq!(delivered(&cluster), values);
}
