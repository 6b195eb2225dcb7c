//! Runs the producer of the `client` crate in the simulated cluster, with and without faults.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::consumer::data_batches;
use client::producer::{
    Acks, NewRecord, OffsetCommitter, Producer, ProducerOptions, Ticket, TransactionOptions,
};
use client::{ClientError, ErrorKind};
use host::Host;
use host::sim::CrashKind;
use protocol::{ErrorCode, Str};
use tests::sim::client::Client;
use tests::sim::{Broken, Cluster, Layout, seeds};
use wire::client::{ClusterOptions, CommittedOffset, FetchOptions};

const LIMIT: Duration = Duration::from_secs(600);
const TOPIC: Str = Str::from_static("t");
const PARTITIONS: i32 = 3;

/// What a task of a test needs to reach the cluster.
#[derive(Clone)]
struct Access {
    host: Host,
    cluster: wire::client::Cluster,
}

fn start(seed: u64, retry_max: Duration) -> (Cluster, Access) {
    let cluster =
        Cluster::start(seed, Layout { controllers: 3, brokers: 3, ..Layout::default() }, Broken::default());
    let host = cluster.world.host();
    let admin = Client::new(host.clone(), cluster.addresses());
    let created = async move { admin.create_topic("t", PARTITIONS, (3, 2), LIMIT).await };
    assert_eq!(cluster.world.block_on(LIMIT, created), Ok(true));
    let mut options = ClusterOptions { retry_max, ..ClusterOptions::default() };
    options.node.request_timeout = Duration::from_secs(2);
    options.node.connect_timeout = Duration::from_secs(1);
    let bootstrap = cluster.addresses().into_iter().map(|(_, address)| address);
    let access = Access { cluster: wire::client::Cluster::new(&host, bootstrap, options), host };
    (cluster, access)
}

impl Access {
    async fn producer(&self, options: ProducerOptions) -> Producer {
        loop {
            if let Ok(producer) = Producer::new(&self.host, &self.cluster, options.clone()).await {
                return producer;
            }
        }
    }

    async fn pause_up_to(&self, millis: u64) {
        self.host.clock().sleep(Duration::from_millis(self.host.entropy().below(millis))).await;
    }

    async fn send(&self, producer: &Producer, partition: i32, value: &str) -> Result<Ticket, ClientError> {
        let timestamp_ms = self.host.clock().wall_ms();
        let record = NewRecord { timestamp_ms, key: None, value: Some(value.as_bytes()), headers: &[] };
        producer.send(&TOPIC, partition, record).await
    }

    /// The committed values of a partition by offset.
    async fn read(&self, partition: i32) -> BTreeMap<i64, String> {
        let options = FetchOptions { read_committed: true, ..FetchOptions::default() };
        let mut values = BTreeMap::new();
        let mut next = 0;
        loop {
            let Ok(fetched) = self.cluster.fetch(&TOPIC, partition, next, options).await else {
                continue;
            };
            let (batches, end) = data_batches(&fetched, true).unwrap();
            for batch in batches {
                let records = batch.records(usize::MAX).unwrap().map(Result::unwrap);
                values.extend(
                    records.map(|r| (r.offset.0, String::from_utf8(r.value.unwrap().into()).unwrap())),
                );
            }
            next = end.unwrap_or(next);
            if next >= fetched.high_watermark {
                return values;
            }
        }
    }
}

/// Disturbs one broker after the other for about half a minute, and then lets the cluster recover.
fn inject_faults(cluster: &Cluster) {
    let world = &cluster.world;
    for _ in 0..10 {
        world.run_for(Duration::from_millis(world.random() % 2000));
        let (id, machine) = &cluster.brokers[world.random() as usize % cluster.brokers.len()];
        let kind = world.random() % 5;
        match kind {
            0 => cluster.crash(*id, CrashKind::Process),
            1 => machine.pause(),
            2 => world.partition_one_way(machine, world.driver()),
            3 => world.partition(machine, world.driver()),
            _ => world.reset_connections(machine, world.driver()),
        }
        world.run_for(Duration::from_millis(world.random() % 4000));
        match kind {
            0 => cluster.restart(*id),
            1 => machine.resume(),
            _ => world.heal_all(),
        }
    }
    world.run_for(Duration::from_secs(10));
}

/// Writes numbers during faults, and checks the logs against the tickets. Returns the number of failed records.
fn write_numbers_under_faults(seed: u64, retry_max: Duration) -> usize {
    let (cluster, access) = start(seed, retry_max);
    let writer = access.clone();
    let written = access.host.spawn("writer", async move {
        let options = ProducerOptions { batch_bytes: 150, buffer_bytes_max: 20_000, ..Default::default() };
        let producer = writer.producer(options).await;
        let mut tickets = Vec::new();
        for number in 0..6000 {
            tickets.push(writer.send(&producer, number % PARTITIONS, &format!("{number:05}")).await.unwrap());
            if number % 100 == 0 {
                writer.pause_up_to(1000).await;
            }
        }
        let mut offsets = Vec::new();
        for ticket in tickets {
            offsets.push(ticket.offset().await.ok().flatten());
        }
        offsets
    });
    inject_faults(&cluster);
    let checked = async move {
        let offsets = written.await.unwrap();
        for partition in 0..PARTITIONS {
            let log = access.read(partition).await;
            assert!(log.values().is_sorted_by(|a, b| a < b), "seed {seed}: a duplicate or a wrong order");
            for (number, offset) in
                offsets.iter().enumerate().skip(partition as usize).step_by(PARTITIONS as usize)
            {
                if let Some(offset) = offset {
                    assert_eq!(log.get(offset), Some(&format!("{number:05}")), "seed {seed}");
                }
            }
        }
        offsets.iter().filter(|offset| offset.is_none()).count()
    };
    cluster.world.block_on(LIMIT, checked).unwrap()
}

#[test]
fn sim_records_are_written_once_and_in_order_under_faults() {
    for seed in seeds::selected(4) {
        assert_eq!(write_numbers_under_faults(seed, LIMIT), 0, "seed {seed}");
    }
}

#[test]
fn sim_records_that_time_out_do_not_disturb_later_ones() {
    let seeds = seeds::selected(4);
    let is_replay = seeds.clone().count() == 1;
    let failed: usize = seeds.map(|seed| write_numbers_under_faults(seed, Duration::from_secs(1))).sum();
    assert!(failed > 0 || is_replay, "no record timed out");
}

fn transactional() -> ProducerOptions {
    let transaction = TransactionOptions { transactional_id: "tx".into(), timeout: Duration::from_secs(60) };
    ProducerOptions { transaction: Some(transaction), ..Default::default() }
}

async fn run_transaction(access: &Access, producer: &mut Producer, number: i64) -> Result<(), ClientError> {
    for partition in 0..PARTITIONS {
        access.send(producer, partition, &number.to_string()).await?;
    }
    let committer = OffsetCommitter { group_id: "g".into(), member_id: Str::default(), generation: -1 };
    let offset = CommittedOffset { offset: number, leader_epoch: -1, metadata: Str::default() };
    producer.send_offsets(&committer, &BTreeMap::from([((TOPIC, 0), offset)])).await?;
    if number % 3 == 2 { producer.abort().await } else { producer.commit().await }
}

#[test]
fn sim_transactions_of_the_producer_are_atomic_under_faults() {
    for seed in seeds::selected(4) {
        let (cluster, access) = start(seed, Duration::from_secs(if seed % 2 == 0 { 60 } else { 1 }));
        let writer = access.clone();
        let written = access.host.spawn("writer", async move {
            let mut producer = writer.producer(transactional()).await;
            let mut committed = BTreeSet::new();
            for number in 0..60 {
                match run_transaction(&writer, &mut producer, number).await {
                    Ok(()) if number % 3 != 2 => drop(committed.insert(number)),
                    Err(_) if producer.abort().await.is_err() => {
                        producer = writer.producer(transactional()).await
                    }
                    _ => {}
                }
                writer.pause_up_to(800).await;
            }
            committed
        });
        inject_faults(&cluster);
        let checked = async move {
            let committed = written.await.unwrap();
            access.host.clock().sleep(Duration::from_secs(5)).await;
            let mut logs: Vec<Vec<i64>> = Vec::new();
            for partition in 0..PARTITIONS {
                logs.push(
                    access.read(partition).await.values().map(|value| value.parse().unwrap()).collect(),
                );
            }
            let log = &logs[0];
            assert!(
                logs.iter().all(|other| other == log) && log.is_sorted_by(|a, b| a < b),
                "seed {seed}: {logs:?}"
            );
            assert!(log.iter().all(|number| number % 3 != 2), "seed {seed}: an aborted record in {log:?}");
            assert!(
                committed.len() > 10 && committed.iter().all(|number| log.contains(number)),
                "seed {seed}"
            );
            let offsets = access.cluster.committed_offsets(&"g".into()).await.unwrap();
            assert_eq!(Some(&offsets[&(TOPIC, 0)].offset), log.last(), "seed {seed}");
        };
        cluster.world.block_on(LIMIT, checked).unwrap();
    }
}

fn without_faults<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(Access) -> F) {
    let (cluster, access) = start(1, LIMIT);
    cluster.world.block_on(LIMIT, test(access)).unwrap();
}

#[test]
fn a_new_transactional_producer_fences_the_old_one() {
    without_faults(|access| async move {
        let mut old = access.producer(transactional()).await;
        access.send(&old, 0, "old").await.unwrap().offset().await.unwrap();
        let mut new = access.producer(transactional()).await;
        assert_eq!(old.commit().await.unwrap_err().kind(), ErrorKind::Fenced);
        access.send(&new, 0, "new").await.unwrap();
        new.commit().await.unwrap();
        assert_eq!(access.read(0).await.into_values().collect::<Vec<_>>(), ["new"]);
    });
}

#[test]
fn a_rejected_batch_fails_the_batches_behind_it() {
    without_faults(|access| async move {
        for (partition, stops_at_failure) in [(0, false), (1, true)] {
            let producer = access.producer(ProducerOptions { stops_at_failure, ..Default::default() }).await;
            let mut tickets = Vec::new();
            for value in ["before", &"x".repeat(2 << 20), "behind"] {
                tickets.push(access.send(&producer, partition, value).await.unwrap());
            }
            assert_eq!(producer.flush().await.unwrap_err().code(), Some(ErrorCode::MessageTooLarge));
            assert_eq!(tickets[0].offset().await.unwrap(), Some(0));
            assert_eq!(tickets[2].offset().await.unwrap_err().kind(), ErrorKind::TooLarge);
            assert_eq!(access.send(&producer, partition, "later").await.is_err(), stops_at_failure);
            assert_eq!(producer.flush().await.is_err(), stops_at_failure);
            let expected = if stops_at_failure { vec!["before"] } else { vec!["before", "later"] };
            assert_eq!(access.read(partition).await.into_values().collect::<Vec<_>>(), expected);
        }
    });
}

#[test]
fn send_waits_while_the_buffer_is_full_and_a_dropped_producer_fails_its_tickets() {
    let (cluster, access) = start(1, LIMIT);
    let starter = access.clone();
    let options = ProducerOptions { buffer_bytes_max: 10_000, ..Default::default() };
    let producer = cluster.world.block_on(LIMIT, async move { starter.producer(options).await }).unwrap();
    for (_, machine) in &cluster.brokers {
        machine.pause();
    }
    let checked = async move {
        let value = "x".repeat(1000);
        let mut tickets = Vec::new();
        let clock = access.host.clock();
        while let Ok(ticket) = clock.timeout(Duration::from_secs(1), access.send(&producer, 0, &value)).await
        {
            tickets.push(ticket.unwrap());
            assert!(tickets.len() < 10);
        }
        assert_eq!(tickets.len(), 9);
        drop(producer);
        assert!(tickets[0].offset().await.is_err());
    };
    cluster.world.block_on(LIMIT, checked).unwrap();
}

#[test]
fn five_batches_are_in_flight_with_idempotence_and_one_without() {
    let (cluster, access) = start(1, LIMIT);
    let latency = Duration::from_millis(20);
    cluster.world.set_latency(latency, latency);
    let time_to_write = |acks: Acks| {
        let access = access.clone();
        let written = async move {
            let producer =
                access.producer(ProducerOptions { acks, batch_bytes: 1, ..Default::default() }).await;
            let start = access.host.clock().now();
            for _ in 0..200 {
                access.send(&producer, 0, "v").await.unwrap();
            }
            producer.flush().await.unwrap();
            access.host.clock().now() - start
        };
        cluster.world.block_on(LIMIT, written).unwrap()
    };
    let round_trips = 200 * 2 * latency;
    assert!(
        time_to_write(Acks::All) < round_trips,
        "each batch needs two round trips, including replication"
    );
    assert!(time_to_write(Acks::Leader) >= round_trips);
}

#[test]
fn a_long_timeout_is_not_used_up_on_a_leader_that_is_cut_off() {
    let (cluster, access) = start(1, LIMIT);
    cluster.world.run_for(Duration::from_secs(3));
    let mut options = ClusterOptions { retry_max: Duration::from_secs(70), ..ClusterOptions::default() };
    options.node.request_timeout = options.retry_max;
    let bootstrap = cluster.addresses().into_iter().map(|(_, address)| address);
    let access = Access { cluster: wire::client::Cluster::new(&access.host, bootstrap, options), ..access };
    let starter = access.clone();
    let started = async move {
        let leader = starter.cluster.leader(&TOPIC, 0, true).await.unwrap().broker_id;
        (starter.producer(ProducerOptions::default()).await, leader)
    };
    let (producer, leader) = cluster.world.block_on(LIMIT, started).unwrap();
    for other in [1, 2, 3, 11, 12, 13].into_iter().filter(|id| *id != leader) {
        cluster.world.partition(cluster.machine(leader), cluster.machine(other));
    }
    let written = async move { access.send(&producer, 0, "a").await.unwrap().offset().await.is_ok() };
    assert_eq!(cluster.world.block_on(Duration::from_secs(60), written), Ok(true));
}
