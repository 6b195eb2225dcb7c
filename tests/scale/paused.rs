//! Measures failover from a hung leader (SIGSTOP), whose connections stay open without responses.
//!
//! The test times how long the other two nodes take to report a new leader, and how long that leader takes to
//! acknowledge a record sent immediately. Clients with a request pending on the hung node also wait for their own
//! time-out.

use std::time::{Duration, Instant};

use host::Host;
use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::metadata_response::MetadataResponsePartition;
use protocol::messages::{CreateTopicsRequest, MetadataRequest};
use protocol::{ErrorCode, Records, Str, Uuid};
use tests::process::{Server, signal};
use tests::sim::client::{produce_request, produced};
use tests::wait::Wait;
use wire::client::{Node, NodeOptions, Target};

use crate::scale::nodes::active_controller;
use crate::scale::print_line;

const WITHIN: Duration = Duration::from_secs(60);
/// A topic whose leader is not the active controller is found among so many.
const TOPICS_MAX: usize = 20;

pub const HEAD: &str =
    "| | another leader is told, s (median, worst) | and has acknowledged, s |\n|---|---|---|";

/// Three nodes and one client of each.
struct Nodes {
    pids: Vec<u32>,
    clients: Vec<Node>,
}

/// Hangs a leader so many times.
pub async fn measure(host: &Host, name: &str, servers: Vec<Box<dyn Server>>, times: usize) {
    let options = NodeOptions { request_timeout: Duration::from_secs(5), ..NodeOptions::default() };
    let client = |port: u16| Node::new(host, Target::address(&format!("127.0.0.1:{port}")), options.clone());
    let pids = servers.iter().map(|server| server.pid()).collect();
    let clients = servers.iter().map(|server| client(server.port())).collect();
    let nodes = Nodes { pids, clients };
    let (mut announced, mut acknowledged) = (Vec::new(), Vec::new());
    for time in 0..times {
        let (topic, id, leader) = nodes.topic_led_by_another(time).await;
        let took = nodes.hang(&topic, id, leader).await;
        announced.push(took.0);
        acknowledged.push(took.1);
    }
    let shown = |mut all: Vec<f64>| {
        all.sort_by(f64::total_cmp);
        format!("{:.2}, {:.2}", all[all.len() / 2], all[all.len() - 1])
    };
    print_line(&format!("| {name} | {} | {} |", shown(announced), shown(acknowledged)));
}

impl Nodes {
    /// A new topic whose leader is not the active controller, on three nodes that are in sync.
    async fn topic_led_by_another(&self, time: usize) -> (String, Uuid, i32) {
        for attempt in 0..TOPICS_MAX {
            let name = format!("hangs-{time}-{attempt}");
            let topic = CreatableTopic {
                name: Str::from(name.as_str()),
                num_partitions: 1,
                replication_factor: 3,
                ..Default::default()
            };
            let request =
                CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
            let response = self.clients[0].call(&request).await.expect("a topic is created");
            assert_eq!(response.topics[0].error_code, 0, "{name} is created");
            for client in &self.clients {
                wait(client, &name, |partition| partition.leader_id > 0 && partition.isr_nodes.len() == 3)
                    .await;
            }
            let (id, partition) = describe(&self.clients[0], &name).await.expect("it is there");
            let written = write(&self.clients[partition.leader_id as usize - 1], &name, id).await;
            if written && active_controller(&self.clients[0]).await != Some(partition.leader_id) {
                return (name, id, partition.leader_id);
            }
        }
        panic!("the active controller leads all of {TOPICS_MAX} topics");
    }

    /// Seconds from the moment at which the leader hangs.
    async fn hang(&self, topic: &str, id: Uuid, leader: i32) -> (f64, f64) {
        let pid = self.pids[leader as usize - 1];
        signal(pid, "-STOP");
        let began = Instant::now();
        let mut next = leader;
        for (at, client) in self.clients.iter().enumerate() {
            if at as i32 + 1 != leader {
                let is_another = |p: &MetadataResponsePartition| p.leader_id > 0 && p.leader_id != leader;
                next = wait(client, topic, is_another).await.leader_id;
            }
        }
        let announced = began.elapsed().as_secs_f64();
        while !write(&self.clients[next as usize - 1], topic, id).await {
            assert!(began.elapsed() < WITHIN, "{topic} is not written");
        }
        let acknowledged = began.elapsed().as_secs_f64();
        signal(pid, "-CONT");
        wait(&self.clients[next as usize - 1], topic, |partition| partition.isr_nodes.len() == 3).await;
        (announced, acknowledged)
    }
}

/// Waits until a node says of the topic's partition what it should.
async fn wait(
    client: &Node,
    topic: &str,
    is_there: impl Fn(&MetadataResponsePartition) -> bool,
) -> MetadataResponsePartition {
    let what = format!("{topic} changes at {}", client.name());
    let check = || async { describe(client, topic).await.map(|(_, partition)| partition).filter(&is_there) };
    Wait::up_to(WITHIN).every_ms(10).until_async(&what, check).await
}

async fn describe(client: &Node, topic: &str) -> Option<(Uuid, MetadataResponsePartition)> {
    let wanted = MetadataRequestTopic { name: Some(Str::from(topic)), ..Default::default() };
    let request = MetadataRequest { topics: Some(vec![wanted]), ..Default::default() };
    let topic = client.call(&request).await.ok()?.topics.into_iter().next()?;
    Some((topic.topic_id, topic.partitions.into_iter().next()?))
}

/// One record with acks=all.
async fn write(leader: &Node, topic: &str, id: Uuid) -> bool {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(0, None, Some(b"x"), &[]);
    let request = produce_request((topic, id), 0, Records::from(batch.finish().to_bytes()));
    let response = leader.call(&request).await;
    response.is_ok_and(|response| matches!(produced(&response), Some((ErrorCode::None, _))))
}
