//! Runs a delivery through the real dispatchers and workers. A user changes it while workers, brokers and controllers fail.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use admin::deliveries::operations::{self as requests, Change};
use admin::deliveries::{Changes, Description, State};
use delivery::service::{Equipment, Worker, WorkerContext};
use gateway::{Bootstrap, Links};
use host::Host;
use host::sim::{CrashKind, Node};
use metadata::Image;
use operations::BrokerServer;
use tests::sim::client::Client;
use tests::sim::{Broken, Cluster, Layout, seeds};

use crate::delivery::{Violations, produce};
use crate::service_faults::inject_fault;

const SEEDS: u64 = 2;
const ROUNDS: usize = 10;
const LIMIT: Duration = Duration::from_secs(900);
const REQUEST_WAIT: Duration = Duration::from_secs(4);
const SETTINGS: &[(&str, &str)] = &[
    ("weir.delivery.allowed.destinations", "s3://lake"),
    ("weir.delivery.run.on.brokers", "false"),
    ("default.replication.factor", "3"),
    ("min.insync.replicas", "2"),
];

struct Scene<'a> {
    cluster: &'a Cluster,
    /// The runs of brokers that have a dispatcher.
    served: Vec<Weak<BrokerServer>>,
    workers: Vec<Node>,
    started_workers: usize,
}

fn changes(settings: &[(&str, &str)]) -> Changes {
    settings.iter().map(|&(name, value)| (name.to_owned(), Some(value.to_owned()))).collect()
}

impl Scene<'_> {
    fn links(&self, host: &Host) -> Arc<Links> {
        let addresses = self.cluster.addresses().into_iter().map(|(_, address)| address).collect();
        Arc::new(Links::new(host, security::DELIVERY_CLIENT_ID, Bootstrap::Addresses(addresses), None))
    }

    fn user(&self) -> admin::Client {
        self.links(&self.cluster.world.host()).own_client(&Image::default(), REQUEST_WAIT)
    }

    fn run_for(&mut self, millis: u64) {
        for _ in 0..=millis / 200 {
            for (_, broker) in self.cluster.live_brokers() {
                if self.served.iter().all(|known| known.as_ptr() != Arc::as_ptr(&broker)) {
                    self.served.push(Arc::downgrade(&broker));
                    broker.host.clone().spawn("dispatcher", async move {
                        let registry = node::registry_of(&broker, registry::Threads::OfCaller).unwrap();
                        node::attach_dispatcher(&broker, &registry);
                    });
                }
            }
            self.cluster.world.run_for(Duration::from_millis(200));
        }
    }

    fn start_worker(&mut self) {
        self.started_workers += 1;
        let name = format!("w{}", self.started_workers);
        let machine = self.cluster.world.node(&name);
        let host = machine.host();
        let links = self.links(&host);
        let bucket = self.cluster.store.bucket(&host);
        let client = links.own_client(&Image::default(), REQUEST_WAIT);
        let equip = move || {
            let links = Arc::clone(&links);
            let bucket = bucket.clone();
            Ok(Equipment {
                host: host.clone(),
                connect: Box::new(move |user, address| {
                    Ok(links.user_client((user, address), &Image::default(), REQUEST_WAIT).unwrap())
                }),
                open_store: Box::new(move |_| Ok(bucket.clone())),
                tls: None,
                aws: None,
                credentials_dir: None,
            })
        };
        let context = WorkerContext {
            client,
            name,
            broker_id: None,
            // The tasks compete for it.
            memory_bytes: 8 << 10,
            equip: Box::new(equip),
            until_needed: Box::new(|| Box::pin(std::future::ready(()))),
        };
        machine.host().spawn("worker", async move {
            panic!("the worker was refused: {}", Worker::new(context).run().await);
        });
        self.workers.push(machine);
    }

    /// Repeats a change until it is stored.
    fn change(&mut self, change: Change) {
        let change = Arc::new(change);
        for attempt in 0.. {
            let user = self.user();
            let change = Arc::clone(&change);
            let stored = async move { Box::pin(requests::change(&user, "d", &change, true)).await.err() };
            let Some(error) = self.cluster.world.block_on(LIMIT, stored).unwrap() else { return };
            assert!(attempt < 30, "{error}");
            self.run_for(1000);
        }
    }

    fn await_status(&mut self, is_expected: impl Fn(&Description) -> bool) {
        for attempt in 0.. {
            self.run_for(1000);
            let user = self.user();
            let status = self
                .cluster
                .world
                .block_on(LIMIT, async move { requests::describe(&user, "d").await })
                .unwrap();
            if status.as_ref().is_ok_and(&is_expected) {
                return;
            }
            assert!(attempt < 180, "{status:#?}");
        }
    }

    /// A paused worker continues after another one has taken its tasks.
    fn strike(&mut self) {
        let cluster = self.cluster;
        let at = cluster.world.random() as usize % self.workers.len();
        match cluster.world.random() % 4 {
            0 => {
                self.workers.remove(at).crash(CrashKind::Process);
                self.start_worker();
            }
            1 => {
                self.workers[at].pause();
                self.run_for(9000 + cluster.world.random() % 5000);
                self.workers[at].resume();
            }
            _ => inject_fault(cluster, &mut |millis| self.run_for(millis)),
        }
    }
}

fn start(cluster: &Cluster) -> Scene<'_> {
    let admin = Client::new(cluster.world.host(), cluster.addresses());
    assert!(
        cluster
            .world
            .block_on(LIMIT, async move { admin.create_topic("t", 3, (3, 2), LIMIT).await })
            .unwrap()
    );
    let mut scene = Scene { cluster, served: Vec::new(), workers: Vec::new(), started_workers: 0 };
    scene.run_for(1000);
    scene.start_worker();
    scene.start_worker();
    let settings = [
        ("topic", "t"),
        ("to", "s3://lake"),
        ("from", "earliest"),
        ("interval", "1s"),
        ("batch.bytes", "1024"),
        ("tasks", "2"),
    ];
    scene.change(Change::Apply(changes(&settings)));
    scene
}

fn run(seed: u64) {
    let layout = Layout { controllers: 3, brokers: 3, settings: SETTINGS, ..Layout::default() };
    let cluster = Cluster::start(seed, layout, Broken::default());
    let mut scene = start(&cluster);
    let mut expected = BTreeSet::new();
    for round in 0..ROUNDS {
        let mut values: Vec<String> = (0..40).map(|n| format!(r#"{{"n":"{round} {n}"}}"#)).collect();
        values.push(format!("bad {round}"));
        produce(&cluster, &values[..3], false);
        produce(&cluster, &values[3..], true);
        expected.extend(values.into_iter().skip(3));
        cluster.world.run_for(Duration::from_micros(cluster.world.random() % 30_000));
        scene.strike();
        scene.change(match cluster.world.random() % 6 {
            0 => Change::Pause,
            tasks @ 1..=3 => {
                Change::Alter { changes: changes(&[("tasks", &tasks.to_string())]), resets: false }
            }
            _ => Change::Resume,
        });
        scene.run_for(cluster.world.random() % 4000);
    }
    scene.change(Change::Resume);
    let is_idle = |it: &Description| it.state == State::Running && it.oldest_undelivered_age_ms.is_none();
    scene.await_status(|it| is_idle(it) && it.waiting_dead_letters == ROUNDS as u64);
    scene.change(Change::Dismiss);
    scene.strike();
    scene.await_status(|it| is_idle(it) && it.pending.is_none() && it.problems.is_empty());
    assert_eq!(Violations::of(&cluster, &expected), Violations::default());
}

#[test]
fn sim_workers_deliver_each_record_once_through_failures_and_changes() {
    for seed in seeds::selected(SEEDS) {
        println!("seed {seed}");
        run(seed);
    }
}

#[test]
fn a_change_is_tested_again_if_its_worker_hangs() {
    let layout = Layout { controllers: 1, brokers: 3, settings: SETTINGS, ..Layout::default() };
    let cluster = Cluster::start(1, layout, Broken::default());
    let mut scene = start(&cluster);
    scene.await_status(|it| it.state == State::Running);
    // The open poll of one of them receives the test.
    scene.workers.iter().for_each(Node::pause);
    let user = scene.user();
    let change = Change::Alter { changes: changes(&[("tasks", "1")]), resets: false };
    let began = cluster.world.host().clock().now();
    let command = async move { Box::pin(requests::change(&user, "d", &change, false)).await.map(drop) };
    let command = cluster.world.host().spawn("command", command);
    scene.run_for(3000);
    scene.start_worker();
    cluster.world.block_on(LIMIT, command).unwrap().unwrap().unwrap();
    let waited = cluster.world.host().clock().now() - began;
    assert!(waited > admin::deliveries::TRIAL_TIME_MAX, "the first test was not lost");
}
