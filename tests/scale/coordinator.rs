//! Measures how long a coordinator takes to load a few groups with many offset commits.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use host::Host;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::{
    CreateTopicsRequest, DescribeLogDirsRequest, FindCoordinatorRequest, OffsetCommitRequest,
    OffsetFetchRequest,
};
use protocol::{Str, Uuid};
use tests::process::Server;
use wire::client::{Node, NodeOptions, Target};

use crate::scale::print_line;

pub const HEAD: &str = "| | commits/s | topic of offsets when cleaned, MiB | from the start until all groups answer, s |\n|---|---|---|---|";

/// Offsets in one request.
const PARTITIONS: usize = 10;
const CONNECTIONS: usize = 16;
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// A topic whose size stays the same for so long is clean.
const QUIET: Duration = Duration::from_secs(5);

pub async fn measure(host: &Host, name: &str, mut server: Box<dyn Server>, groups: usize, commits: usize) {
    let nodes: Vec<Node> = (0..CONNECTIONS).map(|_| connect(host, server.port())).collect();
    let topic = create(&nodes[0]).await;
    let rounds = commits / groups / PARTITIONS;
    find_coordinator(host, &nodes[0]).await;
    let began = Instant::now();
    for round in 0..rounds {
        let of_connection = |(at, node)| async move {
            for group in (at..groups).step_by(CONNECTIONS) {
                while !commit(node, topic, group, round as i64).await {
                    host.clock().sleep(POLL_INTERVAL).await;
                }
            }
        };
        join_all(nodes.iter().enumerate().map(of_connection)).await;
    }
    let rate = commits as f64 / began.elapsed().as_secs_f64();
    let mib = clean_bytes(host, &nodes[0]).await as f64 / f64::from(1 << 20);
    drop(nodes);
    server.stop();
    let began = Instant::now();
    server.start();
    let node = connect(host, server.port());
    for group in [0, groups / 2, groups - 1] {
        while committed(&node, topic, group).await != Some(rounds as i64 - 1) {
            host.clock().sleep(POLL_INTERVAL).await;
        }
    }
    let seconds = began.elapsed().as_secs_f64();
    print_line(&format!("| {name} | {rate:.0} | {mib:.1} | {seconds:.2} |"));
}

fn connect(host: &Host, port: u16) -> Node {
    let options = NodeOptions { request_timeout: Duration::from_secs(60), ..NodeOptions::default() };
    Node::new(host, Target::address(&format!("127.0.0.1:{port}")), options)
}

async fn create(node: &Node) -> Uuid {
    let topic = CreatableTopic {
        name: Str::from("t"),
        num_partitions: PARTITIONS as i32,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
    node.call(&request).await.expect("a topic is made").topics[0].topic_id
}

/// Which makes the topic of offsets.
async fn find_coordinator(host: &Host, node: &Node) {
    let request =
        FindCoordinatorRequest { key_type: 0, coordinator_keys: vec![Str::from("0")], ..Default::default() };
    while node.call(&request).await.expect("a response").coordinators[0].error_code != 0 {
        host.clock().sleep(POLL_INTERVAL).await;
    }
}

async fn commit(node: &Node, topic_id: Uuid, group: usize, offset: i64) -> bool {
    let partition = |index| OffsetCommitRequestPartition {
        partition_index: index as i32,
        committed_offset: offset,
        committed_metadata: Some(Str::default()),
        ..Default::default()
    };
    let topic = OffsetCommitRequestTopic {
        name: Str::from("t"),
        topic_id,
        partitions: (0..PARTITIONS).map(partition).collect(),
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: Str::from(group.to_string()),
        generation_id_or_member_epoch: -1,
        topics: vec![topic],
        ..Default::default()
    };
    let response = node.call(&request).await.expect("a response");
    response.topics[0].partitions.iter().all(|partition| partition.error_code == 0)
}

/// None while the coordinator does not know it yet.
async fn committed(node: &Node, topic_id: Uuid, group: usize) -> Option<i64> {
    let topic = OffsetFetchRequestTopics {
        name: Str::from("t"),
        topic_id,
        partition_indexes: vec![0],
        ..Default::default()
    };
    let group_id = Str::from(group.to_string());
    let group = OffsetFetchRequestGroup { group_id, topics: Some(vec![topic]), ..Default::default() };
    let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
    let response = node.call(&request).await.ok()?;
    let group = response.groups.first().filter(|group| group.error_code == 0)?;
    Some(group.topics.first()?.partitions.first()?.committed_offset)
}

/// The size of the topic of offsets, once the cleaner has nothing more to do.
async fn clean_bytes(host: &Host, node: &Node) -> i64 {
    let (mut bytes, mut since) = (0, Instant::now());
    while since.elapsed() < QUIET {
        let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
        let response = node.call(&request).await.expect("a response");
        let topics = response.results.iter().flat_map(|dir| &dir.topics);
        let of_offsets = topics.filter(|topic| topic.name == *"__consumer_offsets");
        let now =
            of_offsets.flat_map(|topic| &topic.partitions).map(|partition| partition.partition_size).sum();
        if now != bytes {
            (bytes, since) = (now, Instant::now());
        }
        host.clock().sleep(QUIET / 20).await;
    }
    bytes
}
