//! Writes, reads and reshards a Kinesis stream through all brokers, during crashes and network partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use host::Host;
use host::sim::{CrashKind, DiskFaults};
use node::aws_apis;
use operations::BrokerServer;
use protocol::ErrorCode;
use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::ids::ProducerId;
use protocol::messages::ProduceRequest;
use protocol::messages::produce_request::PartitionProduceData;
use serde_json::{Value, json};
use tests::sim::{Broken, Cluster, Layout, seeds};
use wire::client::{Node, Target};

use crate::service_faults::inject_fault;

const LIMIT: Duration = Duration::from_secs(900);
const KEYS: usize = 6;
const SHARDS_MAX: usize = 6;

/// The numbers of each key, in the order in which they were read.
type Numbers = [Vec<u64>; KEYS];

#[derive(Clone)]
struct Client {
    host: Host,
    http: web::Client,
    is_stopped: Arc<AtomicBool>,
}

impl Client {
    /// None after an error that a client retries. A request that has timed out may still be stored.
    async fn attempt(&self, operation: &str, mut arguments: Value) -> Option<Value> {
        arguments["StreamName"] = "s".into();
        let request = hyper::Request::post(format!("http://b{}:4567/", 11 + self.host.entropy().below(3)))
            .header("host", "localhost")
            .header("x-amz-target", format!("Kinesis_20131202.{operation}"));
        let call = self.http.fetch(request.body(arguments.to_string().into()).unwrap(), 1 << 24);
        let response = self.host.clock().timeout(Duration::from_secs(2), call).await.ok()?.ok()?;
        let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        // KCL would take a missing resource for the end of its shard.
        let moves_records = operation.starts_with("Get") || operation.starts_with("Put");
        assert!(!moves_records || !response.status().is_client_error(), "{operation}: {body}");
        response.status().is_success().then_some(body)
    }

    async fn call(&self, operation: &str, arguments: Value) -> Value {
        loop {
            match self.attempt(operation, arguments.clone()).await {
                Some(body) => return body,
                None => self.host.clock().sleep(Duration::from_millis(100)).await,
            }
        }
    }

    async fn continues_after(&self, millis_max: u64) -> bool {
        self.host.clock().sleep(Duration::from_millis(self.host.entropy().below(millis_max))).await;
        !self.is_stopped.load(Ordering::Relaxed)
    }

    /// Returns the acknowledged numbers. Eight digits are valid base64.
    async fn write(self, key: usize, pause_ms_max: u64) -> Vec<u64> {
        let (mut acknowledged, mut number) = (Vec::new(), 0);
        while self.continues_after(if number % 8 == 0 { pause_ms_max } else { 2 }).await {
            number += 1;
            let record = json!({"PartitionKey": key.to_string(), "Data": format!("{number:08}")});
            acknowledged.extend(self.attempt("PutRecord", record).await.map(|_| number));
        }
        acknowledged
    }

    async fn reshard(self, pause_ms_max: u64) {
        let hash =
            |shard: &Value, end: &str| shard["HashKeyRange"][end].as_str().unwrap().parse::<u128>().unwrap();
        while self.continues_after(pause_ms_max).await {
            let mut listed = self.call("ListShards", json!({"ShardFilter": {"Type": "AT_LATEST"}})).await;
            let open = listed["Shards"].as_array_mut().unwrap();
            open.sort_by_key(|shard| hash(shard, "StartingHashKey"));
            let [kind, at, count] =
                [3, open.len(), SHARDS_MAX].map(|end| self.host.entropy().below(end as u64) as usize);
            let (id, middle) = (
                &open[at]["ShardId"],
                hash(&open[at], "StartingHashKey").midpoint(hash(&open[at], "EndingHashKey")),
            );
            let (operation, arguments) = match kind {
                0 if at > 0 => (
                    "MergeShards",
                    json!({"ShardToMerge": open[at - 1]["ShardId"], "AdjacentShardToMerge": id}),
                ),
                1 if open.len() < SHARDS_MAX => {
                    ("SplitShard", json!({"ShardToSplit": id, "NewStartingHashKey": middle.to_string()}))
                }
                _ => (
                    "UpdateShardCount",
                    json!({"ScalingType": "UNIFORM_SCALING", "TargetShardCount": count + 1}),
                ),
            };
            self.attempt(operation, arguments).await;
        }
    }
}

/// Reads parents before children, as KCL does.
#[derive(Default)]
struct Reader {
    iterators: BTreeMap<String, Value>,
    finished: BTreeSet<String>,
    numbers: Numbers,
}

impl Reader {
    async fn open(&mut self, client: &Client, id: &str) {
        let found = client
            .call("GetShardIterator", json!({"ShardId": id, "ShardIteratorType": "TRIM_HORIZON"}))
            .await;
        self.iterators.insert(id.to_owned(), found["ShardIterator"].clone());
    }

    /// Returns whether all open shards were at their ends.
    async fn poll(&mut self, client: &Client) -> bool {
        let mut is_at_end = true;
        for (id, iterator) in std::mem::take(&mut self.iterators) {
            let page = client.attempt("GetRecords", json!({"ShardIterator": iterator})).await;
            let page = page.unwrap_or_else(|| json!({"Records": [], "NextShardIterator": iterator}));
            for record in page["Records"].as_array().unwrap() {
                let [key, number] =
                    ["PartitionKey", "Data"].map(|it| record[it].as_str().unwrap().parse::<u64>().unwrap());
                self.numbers[key as usize].push(number);
            }
            is_at_end &= page["MillisBehindLatest"] == 0 && page["ChildShards"].is_null();
            let Some(children) = page["ChildShards"].as_array() else {
                self.iterators.insert(id, page["NextShardIterator"].clone());
                continue;
            };
            self.finished.insert(id);
            for child in children {
                if child["ParentShards"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .all(|it| self.finished.contains(it.as_str().unwrap()))
                {
                    self.open(client, child["ShardId"].as_str().unwrap()).await;
                }
            }
        }
        is_at_end
    }

    async fn follow(client: Client) -> Reader {
        let mut reader = Reader::default();
        reader.open(&client, "shardId-000000000000").await;
        while client.continues_after(500).await {
            reader.poll(&client).await;
        }
        reader
    }
}

/// Lets time pass, and gives each new broker its listener.
fn run_for(cluster: &Cluster, served: &mut Vec<Weak<BrokerServer>>, millis: u64) {
    for _ in 0..=millis / 200 {
        for (_, broker) in cluster.live_brokers() {
            if served.iter().all(|known| known.as_ptr() != Arc::as_ptr(&broker)) {
                served.push(Arc::downgrade(&broker));
                broker.host.clone().spawn("aws", async move {
                    let store = aws_apis::attach(&broker, None, Arc::default());
                    aws_apis::listen(&broker, store, &broker.host, false).await.unwrap();
                });
            }
        }
        cluster.world.run_for(Duration::from_millis(200));
    }
}

/// Starts a cluster with a stream of one shard.
fn start(seed: u64, has_default_times: bool) -> (Cluster, Vec<Weak<BrokerServer>>, Client) {
    let settings = &[
        ("weir.aws.address", "b{id}:4567"),
        ("weir.aws.anonymous.remote.enable", "true"),
        ("default.replication.factor", "3"),
        ("min.insync.replicas", "2"),
    ];
    let layout = Layout { controllers: 3, brokers: 3, settings, has_default_times, ..Layout::default() };
    let (cluster, mut served) = (Cluster::start(seed, layout, Broken::default()), Vec::new());
    let (world, host) = (&cluster.world, cluster.world.host());
    let client = Client {
        http: web::Client::new(&host, Default::default()),
        host: host.clone(),
        is_stopped: Arc::default(),
    };
    run_for(&cluster, &mut served, 10_000);
    let creator = client.clone();
    world
        .block_on(LIMIT, async move { creator.call("CreateStream", json!({"ShardCount": 1})).await })
        .unwrap();
    (cluster, served, client)
}

fn assert_stored_once(seed: u64, acknowledged: &[u64], mut read: Vec<u64>) {
    assert_eq!(BTreeSet::from_iter(&read).len(), read.len(), "seed {seed}: a put is stored twice");
    read.retain(|number| acknowledged.binary_search(number).is_ok());
    assert!(acknowledged.len() >= 10, "seed {seed}: too few records");
    assert_eq!(read, acknowledged, "seed {seed}");
}

#[test]
fn a_closed_shard_confirms_only_the_batches_that_it_has() {
    let (cluster, _, client) = start(0, false);
    let topic = Arc::clone(cluster.live_brokers()[&11].metadata.current().topics.by_name("s").unwrap());
    let leader = topic.partition(0).unwrap().leader;
    let (_, address) = cluster.addresses().into_iter().find(|(id, _)| *id == leader).unwrap();
    let request = move |base_sequence| {
        let options = BatchOptions {
            producer_id: ProducerId(1 << 20),
            producer_epoch: 0,
            base_sequence,
            ..Default::default()
        };
        let mut builder = BatchBuilder::new(options);
        builder.append(0, None, Some(&b"v"[..]), &[]);
        let data =
            PartitionProduceData { stream_shard: 0, ..PartitionProduceData::new(0, &builder.finish()) };
        ProduceRequest::new(-1, 5000, [(topic.name.clone(), topic.id, vec![data])])
    };
    let check = async move {
        client.call("PutRecord", json!({"PartitionKey": "k", "Data": "0000"})).await;
        let node = Node::new(&client.host, Target::address(address.as_str()), Default::default());
        node.call(&request(0)).await.unwrap();
        client
            .call("SplitShard", json!({"ShardToSplit": "shardId-000000000000", "NewStartingHashKey": "9"}))
            .await;
        for (sequence, expected) in [(0, (0, 1, -1)), (1, (ErrorCode::FencedLeaderEpoch.code(), -1, 0))] {
            let it = node.call(&request(sequence)).await.unwrap().into_partitions().next().unwrap();
            assert_eq!((it.error_code, it.base_offset, it.current_leader.leader_epoch), expected);
        }
    };
    cluster.world.block_on(LIMIT, check).unwrap();
}

#[test]
fn sim_puts_are_stored_once_in_six_rolling_restarts() {
    for seed in seeds::selected(1) {
        let (cluster, mut served, client) = start(seed, false);
        let world = &cluster.world;
        let host = world.host();
        let writers: Vec<_> =
            (0..KEYS).map(|key| host.spawn("writer", client.clone().write(key, 100))).collect();
        let resharder = host.spawn("resharder", client.clone().reshard(1000));
        for (id, machine) in cluster.brokers.iter().cycle().take(6) {
            run_for(&cluster, &mut served, 2000);
            let broker = cluster.live_brokers().remove(id).unwrap();
            let stop = machine.host().spawn("stop", async move { broker.stop().await });
            assert!(world.block_on(LIMIT, stop).unwrap().is_ok());
            cluster.crash(*id, CrashKind::Process);
            cluster.restart(*id);
        }
        client.is_stopped.store(true, Ordering::Relaxed);
        run_for(&cluster, &mut served, 20_000);
        let check = async move {
            resharder.await.unwrap();
            let mut reader = Reader::follow(client.clone()).await;
            while !reader.poll(&client).await {}
            for (writer, read) in writers.into_iter().zip(reader.numbers) {
                assert_stored_once(seed, &writer.await.unwrap(), read);
            }
        };
        world.block_on(LIMIT, check).unwrap();
    }
}

#[test]
fn a_reshard_ends_on_slow_disks() {
    let (cluster, _, client) = start(0, true);
    for (_, machine) in &cluster.brokers {
        machine.set_disk_faults(DiskFaults { sync_time: Duration::from_millis(900), ..Default::default() });
    }
    let reshard = async move {
        client.call("PutRecord", json!({"PartitionKey": "k", "Data": "0000"})).await;
        client
            .attempt("SplitShard", json!({"ShardToSplit": "shardId-000000000000", "NewStartingHashKey": "9"}))
            .await;
        client.host.clock().sleep(Duration::from_secs(25)).await;
        client.call("DescribeStreamSummary", json!({})).await["StreamDescriptionSummary"].take()
    };
    let summary = cluster.world.block_on(LIMIT, reshard).unwrap();
    assert_eq!((&summary["StreamStatus"], &summary["OpenShardCount"]), (&json!("ACTIVE"), &json!(2)));
}

#[test]
fn sim_reshards_under_faults_lose_repeat_and_reorder_no_record() {
    for seed in seeds::selected(6) {
        let (cluster, mut served, client) = start(seed, false);
        let (world, host) = (&cluster.world, cluster.world.host());
        let writers: Vec<_> =
            (0..KEYS).map(|key| host.spawn("writer", client.clone().write(key, 2000))).collect();
        let (resharder, follower) = (
            host.spawn("resharder", client.clone().reshard(1500)),
            host.spawn("reader", Reader::follow(client.clone())),
        );
        for _ in 0..3 {
            // This broker leads and serves with an old map, until its session ends.
            let (_, stale) = &cluster.brokers[world.random() as usize % 3];
            cluster.controllers.iter().for_each(|(_, controller)| world.partition(stale, controller));
            run_for(&cluster, &mut served, world.random() % 12_000);
            world.heal_all();
            (0..2).for_each(|_| inject_fault(&cluster, &mut |millis| run_for(&cluster, &mut served, millis)));
            run_for(&cluster, &mut served, 5000);
        }
        client.is_stopped.store(true, Ordering::Relaxed);
        run_for(&cluster, &mut served, 40_000);
        let check = async move {
            resharder.await.unwrap();
            let (mut live, mut late) = (follower.await.unwrap(), Reader::follow(client.clone()).await);
            while !live.poll(&client).await || !late.poll(&client).await {}
            assert_eq!(live.numbers, late.numbers, "seed {seed}: the content of a shard has changed");
            assert!(late.finished.len() >= 3, "seed {seed}: too few reshards");
            for (writer, read) in writers.into_iter().zip(late.numbers) {
                assert_stored_once(seed, &writer.await.unwrap(), read);
            }
            let summary = client.call("DescribeStreamSummary", json!({})).await;
            assert_eq!(summary["StreamDescriptionSummary"]["StreamStatus"], "ACTIVE", "seed {seed}");
        };
        world.block_on(LIMIT, check).unwrap();
    }
}
