//! Measures the cost of log compaction and its effect on producers.

use std::time::{Duration, Instant};

use host::Host;
use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::{
    CreateTopicsRequest, DescribeLogDirsRequest, IncrementalAlterConfigsRequest, ProduceRequest,
};
use protocol::{Records, Str, Uuid};
use tests::process::rss_kib;
use tests::sim::client::{produce_request, produced};
use tests::sim::tiered::requests::create_request;
use wire::client::{Node, NodeOptions, Target};

use crate::scale::print_line;

pub const HEAD: &str = "| | CPU s per GB cleaned | memory at most, MiB | p99 of a small produce beside it, ms |\n|---|---|---|---|";

const RECORDS_PER_BATCH: usize = 100;
const RECORDS_PER_KEY: usize = 10;
const RECORD_BYTES: usize = 1000;
/// A log whose size stays the same for so long is clean.
const QUIET: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A cleaning has begun to give something back.
const BEGUN_WITHIN: Duration = Duration::from_secs(120);
/// Of the log: what is being written cannot be cleaned, and Kafka takes no smaller ones than 1 MiB.
const SEGMENTS: usize = 16;
const SEGMENT_BYTES_MIN: usize = 1 << 20;
/// Looks at a log that is not cleaned: what they cost is no cost of a cleaning.
const POLLS: u32 = 200;
/// The first cleaning warms a JVM up. A few small produces of each round are slow, where a cleaning ends: p99 needs several rounds.
const ROUNDS: usize = 5;

struct Rig {
    node: Node,
    pid: u32,
}

/// Writes and compacts several times. The first round is not reported.
pub async fn measure(host: &Host, name: &str, (port, pid): (u16, u32), records: usize) {
    let options = NodeOptions { request_timeout: Duration::from_secs(60), ..NodeOptions::default() };
    let node = Node::new(host, Target::address(&format!("127.0.0.1:{port}")), options);
    let rig = Rig { node, pid };
    let segment_bytes = (records * RECORD_BYTES / SEGMENTS).max(SEGMENT_BYTES_MIN);
    let keyed = rig
        .create(
            "keyed",
            &[
                ("cleanup.policy", "compact"),
                ("min.cleanable.dirty.ratio", "1"),
                ("segment.bytes", &segment_bytes.to_string()),
            ],
        )
        .await;
    let beside = rig.create("beside", &[]).await;
    let (mut cpu_per_gb, mut memory_kib, mut latencies) = (0.0, 0, Vec::new());
    for round in 0..ROUNDS {
        rig.set_dirty_ratio("1").await;
        rig.fill(keyed, records, round as u64).await;
        // Not of the cleaning: what was written is still on its way to the disk.
        host.clock().sleep(QUIET).await;
        let bytes = rig.size_bytes().await;
        let cpu = rig.cpu_seconds();
        for _ in 0..POLLS {
            rig.poll(beside).await;
            host.clock().sleep(POLL_INTERVAL / 10).await;
        }
        let poll_cpu = (rig.cpu_seconds() - cpu) / f64::from(POLLS);
        let (cpu, began, mut polls) = (rig.cpu_seconds(), Instant::now(), 0.0);
        rig.set_dirty_ratio("0.01").await;
        if round == 1 {
            (cpu_per_gb, memory_kib, latencies) = (0.0, 0, Vec::new());
        }
        let (mut size, mut changed, mut cpu_after) = (bytes, began, cpu);
        while changed == began || changed.elapsed() < QUIET {
            assert!(changed != began || began.elapsed() < BEGUN_WITHIN, "{name} cleans nothing");
            let (latency, now) = rig.poll(beside).await;
            memory_kib = memory_kib.max(rss_kib(rig.pid));
            polls += 1.0;
            if now != size {
                (size, changed, cpu_after) = (now, Instant::now(), rig.cpu_seconds() - polls * poll_cpu);
            }
            if changed == began || changed.elapsed() < POLL_INTERVAL * 4 {
                latencies.push(latency);
            }
            host.clock().sleep(POLL_INTERVAL / 10).await;
        }
        assert!(size < bytes * 6 / 10, "{bytes} bytes became {size}");
        cpu_per_gb += (cpu_after - cpu) / (bytes as f64 / 1e9) / (ROUNDS - 1) as f64;
    }
    latencies.sort_unstable();
    let p99_ms = latencies[latencies.len() * 99 / 100].as_secs_f64() * 1e3;
    print_line(&format!("| {name} | {cpu_per_gb:.2} | {} | {p99_ms:.2} |", memory_kib / 1024));
}

/// Records of a number range, each with the key that it shares with others.
fn batch(numbers: std::ops::Range<usize>, keys: usize) -> Records {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    let time_ms =
        std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_millis() as i64;
    for number in numbers {
        // Spread, so that each segment has some of all keys.
        let key = format!("{:016}", number * 7919 % keys.max(1));
        let value = format!("{number:0width$}", width = RECORD_BYTES - key.len());
        batch.append(time_ms, Some(key.as_bytes()), Some(value.as_bytes()), &[]);
    }
    Records::from(batch.finish().to_bytes())
}

impl Rig {
    async fn create(&self, name: &str, configs: &[(&str, &str)]) -> Uuid {
        let request = CreateTopicsRequest { timeout_ms: 30_000, ..create_request(name, &[&[1]], configs) };
        let response = self.node.call(&request).await.expect("a topic is made");
        assert_eq!(response.topics[0].error_code, 0, "{:?}", response.topics[0].error_message);
        response.topics[0].topic_id
    }

    async fn set_dirty_ratio(&self, ratio: &str) {
        let config = AlterableConfig {
            name: Str::from("min.cleanable.dirty.ratio"),
            value: Some(Str::from(ratio)),
            ..Default::default()
        };
        let resource = AlterConfigsResource {
            resource_type: 2,
            resource_name: Str::from("keyed"),
            configs: vec![config],
            ..Default::default()
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
        let response = self.node.call(&request).await.expect("a response");
        assert_eq!(response.responses[0].error_code, 0, "{:?}", response.responses[0].error_message);
    }

    async fn fill(&self, topic: Uuid, records: usize, round: u64) {
        let (first, keys) = (records * round as usize, records / RECORDS_PER_KEY);
        let batches = (first..first + records).step_by(RECORDS_PER_BATCH);
        for numbers in batches.map(|at| at..at + RECORDS_PER_BATCH) {
            let request: ProduceRequest = produce_request(("keyed", topic), 0, batch(numbers, keys));
            let response = self.node.call(&request).await.expect("a response");
            assert_eq!(produced(&response).map(|(error, _)| error as i16), Some(0));
        }
    }

    /// How long a small produce takes, and how large the compacted topic is.
    async fn poll(&self, beside: Uuid) -> (Duration, u64) {
        let sent = Instant::now();
        let response = self.node.call(&produce_request(("beside", beside), 0, batch(0..1, 0))).await;
        assert!(produced(&response.expect("a response")).is_some_and(|(error, _)| error as i16 == 0));
        (sent.elapsed(), self.size_bytes().await)
    }

    async fn size_bytes(&self) -> u64 {
        let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
        let response = self.node.call(&request).await.expect("a response");
        let topics =
            response.results.iter().flat_map(|dir| &dir.topics).filter(|topic| topic.name == *"keyed");
        topics.flat_map(|topic| &topic.partitions).map(|partition| partition.partition_size as u64).sum()
    }

    /// Of the whole process, since it began.
    fn cpu_seconds(&self) -> f64 {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.pid)).expect("it runs");
        let fields: Vec<&str> = stat.rsplit_once(')').expect("a name").1.split_whitespace().collect();
        let ticks = |at: usize| fields[at].parse::<f64>().expect("a number");
        // A hundred ticks a second, on every Linux that runs this.
        (ticks(11) + ticks(12)) / 100.0
    }
}
