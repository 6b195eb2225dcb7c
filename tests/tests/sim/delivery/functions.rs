//! Functions in the simulated cluster: a transform that changes its mind, output in transactions, and long calls.

use std::sync::Mutex;

use bytes::Bytes;
use delivery::destination::Failure;
use delivery::function::{CallError, Function, Handler, Mapping, Output};
use delivery::options::Options;
use delivery::task::Group;
use futures_util::future::BoxFuture;
use serde_json::Value;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// Returns the event after `change`.
struct Echo {
    host: Host,
    duration: Duration,
    change: fn(&Host, &mut Value) -> Result<(), CallError>,
    calls: Arc<Mutex<usize>>,
}

impl Handler for Echo {
    fn test(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn call<'a>(&'a self, _: &'a str, event: Bytes) -> BoxFuture<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            *self.calls.lock().unwrap() += 1;
            self.host.clock().sleep(self.duration).await;
            let mut event = serde_json::from_slice(&event).unwrap();
            (self.change)(&self.host, &mut event).map(|()| event.to_string().into())
        })
    }
}

fn echo(host: &Host, duration: Duration) -> Echo {
    Echo { host: host.clone(), duration, change: |_, _| Ok(()), calls: Arc::default() }
}

/// Each call rejects other records.
pub(super) fn random_transform(host: &Host) -> Transform {
    let change = |host: &Host, event: &mut Value| {
        for record in event["records"].as_array_mut().unwrap() {
            record["result"] = ["Ok", "ProcessingFailed"][host.entropy().u64() as usize % 2].into();
        }
        Ok(())
    };
    Transform::new("d", Box::new(Echo { change, ..echo(host, Duration::ZERO) }), Options::default()).unwrap()
}

#[test]
fn sim_a_transform_that_responds_differently_each_time_loses_and_repeats_nothing() {
    for seed in seeds::selected(1) {
        assert_eq!(
            run(seed, task::Broken::default(), true, &mut BTreeMap::new()),
            Violations::default(),
            "seed {seed}"
        );
    }
}

#[test]
fn sim_finds_a_task_that_transforms_a_repeated_batch_again() {
    find(0, task::Broken { transforms_again: true, ..Default::default() }, |found| found.repeated > 0);
}

/// The output goes to the topic that `delivered` reads.
fn start_function(
    cluster: &Cluster,
    handler: Echo,
    group: Group<'static>,
    settings: &[(&str, &str)],
    is_transactional: bool,
) -> watch::Receiver<Status> {
    let host = handler.host.clone();
    let addresses = cluster.addresses().into_iter().map(|(_, address)| address).collect();
    let client = admin::Client::with_options(host.clone(), addresses, impatient());
    let (kafka, definition, mut options) =
        (task::connections(&client), definition(), Options::new(settings.iter().copied()));
    let mapping = Mapping::parse(&mut options, 4).unwrap();
    let mut function =
        Function::new(&client, &definition, mapping, Box::new(handler), options, &context(cluster, &host))
            .unwrap();
    function.set_output(Output {
        topic: "d.dead-letters".to_owned(),
        other_cluster: (!is_transactional).then(|| kafka.clone()),
    });
    let task = Task::new(kafka, definition, function.into_destination());
    let receiver = task.status.subscribe();
    drop(host.spawn("function", async move {
        let (_stop, stops) = watch::channel(false);
        task.run_in_group(group, stops).await.unwrap();
    }));
    receiver
}

/// Fails now and then. The output topic has only one partition.
fn unreliable(host: &Host, event: &mut Value) -> Result<(), CallError> {
    let batches = event["records"].as_object_mut().unwrap().values_mut();
    batches.flat_map(|batch| batch.as_array_mut().unwrap()).for_each(|record| record["partition"] = 0.into());
    if host.entropy().u64().is_multiple_of(8) {
        Err(CallError::Failed("by chance".to_owned()))
    } else {
        Ok(())
    }
}

/// Each round adds a member, and strikes it while it works. Paused members continue after their sessions have expired.
fn run_members(seed: u64, is_transactional: bool) -> Violations {
    let settings = &[
        ("group.consumer.session.timeout.ms", "1500"),
        ("group.consumer.min.session.timeout.ms", "1500"),
        ("group.consumer.heartbeat.interval.ms", "300"),
        ("group.consumer.min.heartbeat.interval.ms", "300"),
        ("group.consumer.assignment.interval.ms", "0"),
    ];
    let cluster = prepare(seed, Layout { controllers: 1, brokers: 3, settings, ..Layout::default() });
    let (world, mut expected, mut machines) = (&cluster.world, BTreeSet::new(), Vec::<Node>::new());
    let start = |host: &Host| {
        let handler = Echo { change: unreliable, ..echo(host, SECOND / 20) };
        let settings = [("batch.size", "3"), ("parallel", "2"), ("bisect", "true"), ("window", "0")];
        start_function(&cluster, handler, Group::Consumer("f"), &settings, is_transactional)
    };
    for round in 0..3 * FAULTS.len() {
        let machine = world.node(&format!("w{round}"));
        let status = start(&machine.host());
        world.run_for(Duration::from_millis(world.random() % 2000));
        let values: Vec<String> = (0..90).map(|n| format!("{round} {n}")).collect();
        produce(&cluster, &values[..3], false);
        produce(&cluster, &values[3..], true);
        expected.extend(values.into_iter().skip(3));
        reach(&cluster, &status, |it| it.records > 0);
        machines.iter().for_each(Node::resume);
        world.run_for(Duration::from_micros(world.random() % [8_000, 200_000][round % 2]));
        strike(&cluster, FAULTS[round % FAULTS.len()], &machine);
        machines.push(machine);
        machines
            .drain(..machines.len().saturating_sub(2))
            .for_each(|oldest| oldest.crash(CrashKind::Process));
    }
    let _status = start(&world.host());
    world.run_for(45 * SECOND);
    Violations::of(&cluster, &expected)
}

#[test]
fn sim_each_result_of_a_function_appears_exactly_once() {
    for seed in seeds::selected(3) {
        assert_eq!(run_members(seed, true), Violations::default(), "seed {seed}");
    }
}

#[test]
fn the_same_faults_repeat_results_without_transactions_but_lose_none() {
    let found = run_members(0, false);
    assert!(found.repeated > 0 && found.lost + found.aborted == 0, "{found:?}");
}

#[test]
fn a_call_that_outlasts_the_session_and_the_lock_is_not_repeated() {
    for group in [Group::Consumer("f"), Group::Share("f")] {
        let cluster = prepare(0, Layout { controllers: 1, brokers: 3, ..Layout::default() });
        let handler = echo(&cluster.world.host(), 80 * SECOND);
        let calls = Arc::clone(&handler.calls);
        let _status = start_function(&cluster, handler, group, &[], false);
        cluster.world.run_for(15 * SECOND);
        produce(&cluster, &["a".to_owned()], true);
        cluster.world.run_for(120 * SECOND);
        assert_eq!((delivered(&cluster), *calls.lock().unwrap()), (vec!["a".to_owned()], 1));
    }
}

#[test]
fn a_batch_waits_for_its_window_and_is_given_up_at_the_maximum_age() {
    let cluster = prepare(0, Layout { controllers: 1, brokers: 3, ..Layout::default() });
    let change = |_: &Host, _: &mut Value| Err(CallError::Failed("always".to_owned()));
    let handler = Echo { change, ..echo(&cluster.world.host(), Duration::ZERO) };
    let calls = Arc::clone(&handler.calls);
    let status = start_function(
        &cluster,
        handler,
        Group::Consumer("f"),
        &[("window", "20"), ("record.age.max", "60")],
        false,
    );
    produce(&cluster, &["a".to_owned()], true);
    for (seconds, expected) in [(19, (false, 0)), (6, (true, 0)), (30, (true, 0)), (20, (true, 1))] {
        cluster.world.run_for(seconds * SECOND);
        assert_eq!((*calls.lock().unwrap() > 0, status.borrow().dead_letters), expected);
    }
    assert_eq!(delivered(&cluster), ["a"]);
}

#[test]
fn an_offset_beyond_the_end_of_the_log_skips_no_record() {
    let cluster = prepare(0, Layout { controllers: 1, brokers: 3, ..Layout::default() });
    let kafka = connect(&cluster, &cluster.world.host(), ClusterOptions::default());
    let commit = async move {
        let topic_id = kafka.cluster.leader(&"t".into(), 0, true).await.unwrap().topic_id;
        let offset = wire::client::CommittedOffset { offset: 1000, leader_epoch: -1, metadata: "".into() };
        client::consumer::commit_before_joining(
            &kafka,
            &"f".into(),
            topic_id,
            &[(("t".into(), 0), offset)].into(),
        )
        .await
        .unwrap();
    };
    cluster.world.block_on(LIMIT, commit).unwrap();
    produce(&cluster, &["a".to_owned()], true);
    let _status =
        start_function(&cluster, echo(&cluster.world.host(), SECOND), Group::Consumer("f"), &[], true);
    cluster.world.run_for(15 * SECOND);
    assert_eq!(delivered(&cluster), ["a"]);
}
