//! Runs the operations and the model of the simulation (`tests::sim::life`) against real nodes. It also moves the
//! replicas and leaders of the topic that the Java client and librdkafka use.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use host::Task;
use protocol::{ErrorCode, Str};
use tests::random::Random;
use tests::sim::client::Client;
use tests::sim::life::{Mix, TOPICS, Topic};
use tokio::runtime::{Builder, Runtime};

use super::cluster::{Cluster, PARTITIONS, TOPIC};
use super::say;
use super::server::Server;

/// With the default intervals, compaction and retention would hardly run within a life.
pub(crate) const SETTINGS: &[&str] = &[
    "log.cleaner.backoff.ms=500",
    "log.cleaner.min.cleanable.ratio=0.01",
    "log.retention.check.interval.ms=2000",
    "log.initial.task.delay.ms=1000",
    "log.segment.delete.delay.ms=1000",
    "remote.log.manager.task.interval.ms=1000",
];
const ENDED_WITHIN: Duration = Duration::from_secs(180);

pub(crate) struct Life {
    client: Client,
    topics: [Topic; 2],
    tasks: Vec<Task<()>>,
    runtime: Runtime,
}

impl Life {
    /// Its threads inherit the network of the caller.
    pub(crate) fn start(cluster: &Cluster, random: &mut Random) -> Life {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
        let _context = runtime.enter();
        let endpoints = cluster.endpoints();
        let client = endpoints.connect().client;
        let is_tiered = random.once_in(2);
        let mix = Mix::draw(random, is_tiered);
        let topics = TOPICS.map(|name| Topic::new(name, &mix, endpoints.clone(), &client));
        let mut tasks: Vec<_> = topics.iter().flat_map(Topic::start).collect();
        tasks.push(endpoints.host.spawn("mover", move_away_and_back(client.clone())));
        let paths =
            |server: &Server| server.log_dirs.each_ref().map(|dir| Str::from(dir.display().to_string()));
        let log_dirs: BTreeMap<_, _> =
            cluster.servers.iter().map(|(id, server)| (*id, paths(server))).collect();
        for name in TOPICS.into_iter().chain([TOPIC]) {
            let log_dirs = log_dirs.clone();
            let moves = client.clone().relocate_between(name, PARTITIONS, move |id| log_dirs[&id].clone());
            tasks.push(endpoints.host.spawn("mover between log dirs", moves));
        }
        Life { client, topics, tasks, runtime }
    }

    /// Compares the topics with their models, and deletes them. Returns the first broken promise.
    pub(crate) fn end(self) -> Result<(), String> {
        self.client.stop();
        let check = async {
            assert!(join_all(self.tasks).await.iter().all(Result::is_ok), "no task panics");
            for topic in &self.topics {
                say(&format!("{:?}", *topic.happened.lock()));
                topic.connect().audit().await?;
                topic.delete().await;
            }
            // The next life must not take a deleted topic for its own.
            self.client.pause(Duration::from_secs(2)).await;
            Ok(())
        };
        let limited = async { host::real::host().clock().timeout(ENDED_WITHIN, check).await };
        self.runtime.block_on(limited).map_err(|_| "the operations do not end")?
    }
}

async fn move_away_and_back(client: Client) {
    while !client.is_stopped() {
        let partition = (TOPIC, client.below(PARTITIONS as u64) as i32);
        client.reassign(partition, client.some_replicas().split_off(1)).await;
        client.pause_up_to(2000).await;
        while client.reassign(partition, client.some_replicas()).await != Some(ErrorCode::None) {
            client.pause_up_to(500).await;
        }
        client.pause_up_to(8000).await;
    }
    // A request without a response may have taken effect after its successor.
    for index in 0..PARTITIONS {
        while client.reassign((TOPIC, index), client.some_replicas()).await != Some(ErrorCode::None) {
            client.pause_up_to(500).await;
        }
    }
}
