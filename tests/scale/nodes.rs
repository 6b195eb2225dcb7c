//! Measures creation time, resource use and failover time for many partitions on three nodes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use host::Host;
use protocol::ErrorCode;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::{ListOffsetsRequest, MetadataRequest};
use tests::process::Server;
use tests::sim::voters::describe_request;
use tests::wait::Wait;
use wire::client::{Node, NodeOptions, Target};

use crate::scale::{Size, print_line, seconds};

/// Every wait is bounded.
const WAIT: Wait = Wait::up_to(Duration::from_secs(600)).every_ms(10);
/// What is written and freed after the creation is not counted as memory of its result.
const REST: Duration = Duration::from_secs(5);

pub const HEAD: &str = "| | created and in sync, s | memory of all, MiB | one of three is killed: told, led again, s | back in sync, s |\n\
                        |---|---|---|---|---|";

/// Nodes of a cluster as a client sees them, by id.
struct Clients(BTreeMap<i32, Node>);

/// Creates the partitions, kills and restarts the node that leads most of them, and prints the durations.
pub async fn measure(host: &Host, name: &str, mut servers: Vec<Box<dyn Server>>, size: Size) {
    let options = NodeOptions { request_timeout: Duration::from_secs(120), ..NodeOptions::default() };
    let client = |(id, port): (i32, u16)| {
        (id, Node::new(host, Target::address(&format!("127.0.0.1:{port}")), options.clone()))
    };
    let ports = servers.iter().map(|server| server.port());
    let clients = Clients((1..).zip(ports).map(client).collect());
    let began = Instant::now();
    clients.create(1, size).await;
    clients.wait(1, "in sync", size, |topics| of_partitions(topics, |_, isr| isr == 3)).await;
    let created = seconds(began);
    if super::is_full() {
        host.clock().sleep(REST).await;
    }
    let memory_mib: u64 = servers.iter().map(|server| server.rss_kib() / 1024).sum();

    let victim = clients.leads_most().await;
    let witness = if victim == 1 { 2 } else { 1 };
    servers[victim as usize - 1].kill();
    let began = Instant::now();
    let is_moved =
        |topics: &[MetadataResponseTopic]| of_partitions(topics, |leader, _| leader >= 0 && leader != victim);
    let topics = clients.wait(witness, "led by others", size, is_moved).await;
    let announced = seconds(began);
    WAIT.until_async("the partitions are led", || clients.are_led(&topics)).await;
    let led = seconds(began);

    let began = Instant::now();
    servers[victim as usize - 1].start();
    clients.wait(witness, "in sync again", size, |topics| of_partitions(topics, |_, isr| isr == 3)).await;
    let back = seconds(began);
    print_line(&format!("| {name} | {created:.1} | {memory_mib} | {announced:.2}, {led:.2} | {back:.1} |"));
}

/// Whether something is true of leader and size of the ISR of every partition.
fn of_partitions(topics: &[MetadataResponseTopic], is_so: impl Fn(i32, usize) -> bool) -> bool {
    topics.iter().flat_map(|topic| &topic.partitions).all(|p| is_so(p.leader_id, p.isr_nodes.len()))
}

impl Clients {
    async fn create(&self, node: i32, size: Size) {
        for request in size.requests("many") {
            let response = self.0[&node].call(&request).await.expect("topics are created");
            for topic in response.topics {
                assert_eq!(ErrorCode::from_code(topic.error_code), ErrorCode::None, "{}", topic.name);
            }
        }
    }

    /// Waits until a node says of all topics what it should; returns them.
    async fn wait(
        &self,
        node: i32,
        what: &str,
        size: Size,
        is_there: impl Fn(&[MetadataResponseTopic]) -> bool,
    ) -> Vec<MetadataResponseTopic> {
        let check = || async {
            let topics = self.topics(node).await;
            let partitions: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
            if partitions == size.partitions() && is_there(&topics) {
                Ok(topics)
            } else {
                Err(format!("{partitions} partitions"))
            }
        };
        WAIT.until_async(what, check).await
    }

    async fn topics(&self, node: i32) -> Vec<MetadataResponseTopic> {
        let request = MetadataRequest { topics: None, ..Default::default() };
        let Ok(response) = self.0[&node].call(&request).await else { return Vec::new() };
        let is_own =
            |topic: &MetadataResponseTopic| topic.name.as_ref().is_some_and(|n| n.starts_with("many-"));
        response.topics.into_iter().filter(is_own).collect()
    }

    /// The broker that leads the most partitions and is not the active controller.
    async fn leads_most(&self) -> i32 {
        let controller = active_controller(&self.0[&1]).await.expect("there is a controller");
        let mut leads: BTreeMap<i32, usize> = BTreeMap::new();
        for partition in self.topics(1).await.iter().flat_map(|topic| &topic.partitions) {
            *leads.entry(partition.leader_id).or_default() += 1;
        }
        let (leader, _) =
            leads.into_iter().filter(|(id, _)| *id != controller).max_by_key(|(_, n)| *n).unwrap();
        leader
    }

    /// Whether the leaders in the metadata serve their partitions.
    async fn are_led(&self, topics: &[MetadataResponseTopic]) -> bool {
        let mut requested: BTreeMap<i32, Vec<ListOffsetsTopic>> = BTreeMap::new();
        for topic in topics {
            let mut by_leader: BTreeMap<i32, Vec<ListOffsetsPartition>> = BTreeMap::new();
            for p in &topic.partitions {
                let partition = ListOffsetsPartition {
                    partition_index: p.partition_index,
                    current_leader_epoch: -1,
                    timestamp: -1,
                    ..Default::default()
                };
                by_leader.entry(p.leader_id).or_default().push(partition);
            }
            for (leader, partitions) in by_leader {
                let name = topic.name.clone().unwrap_or_default();
                requested.entry(leader).or_default().push(ListOffsetsTopic {
                    name,
                    partitions,
                    ..Default::default()
                });
            }
        }
        for (leader, topics) in requested {
            let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
            let Ok(response) = self.0[&leader].call(&request).await else { return false };
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            if partitions.any(|partition| partition.error_code != 0) {
                return false;
            }
        }
        true
    }
}

/// Whom a node takes for the active controller.
pub async fn active_controller(node: &Node) -> Option<i32> {
    let response = node.call(&describe_request()).await.ok()?;
    let partition = response.topics.first()?.partitions.first()?;
    Some(partition.leader_id).filter(|leader| *leader > 0 && partition.error_code == 0)
}
