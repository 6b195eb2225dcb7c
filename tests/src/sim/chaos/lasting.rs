//! A fault of one node that does not end. All others are healthy and in sync, so the cluster must make progress.

use std::time::Duration;

use futures_util::future::join_all;
use host::sim::{DiskFaults, Firewall, Node};
use protocol::ErrorCode;
use protocol::batch::BatchOptions;

use super::{Chaos, SECOND};
use crate::sim::client::{Client, produce_request, produced};
use crate::sim::connections::Endpoints;
use crate::sim::invariants::in_sync;
use crate::sim::tiered::requests::{self, OF_TOPIC};

/// No client moves this topic during the fault, so each partition keeps two healthy replicas.
pub(super) const TOPIC: &str = "steady";
pub(super) const PARTITIONS: i32 = 3;
pub(super) const BROKER_PORT: u16 = 9092;
const CONTROLLER_PORT: u16 = 9093;

type Strike = fn(&mut Chaos, i32);

pub(super) const FAULTS: [(&str, Strike); 8] = [
    ("no node could connect to a controller's port", |chaos, id| {
        chaos.block_incoming(id, &[CONTROLLER_PORT])
    }),
    ("no node could connect to a broker's port", |chaos, id| chaos.block_incoming(id, &[BROKER_PORT])),
    ("no node could connect to a machine", Chaos::block_machine),
    ("a machine could connect to no node", Chaos::block_outgoing),
    ("only clients reached a machine", |chaos, id| assert!(chaos.isolate(id))),
    ("a machine stayed paused", |chaos, id| _ = chaos.pause(id)),
    ("a disk stayed hung", |chaos, id| {
        let faults = DiskFaults { hung_dir: Some("/data".into()), ..DiskFaults::default() };
        chaos.cluster.machine(id).set_disk_faults(faults);
    }),
    ("a disk stayed full", |chaos, id| _ = chaos.fill_disk(id)),
];

impl Chaos {
    /// Returns the broken promise. The fault lasts until `heal`.
    pub(super) fn check_progress(&mut self) -> Option<String> {
        // Sessions expire and ISRs shrink before the first attempt, so that a success is not just early.
        let effect_time = self.cluster.layout.session_timeout() + 2 * SECOND;
        let id = if self.below(2) == 0 { self.cluster.active_controller() } else { self.a_broker() };
        // It would return the leadership to an unreachable broker within a second.
        self.cluster.world.driver().delay_tasks("elector", 0);
        self.delay_job();
        let name = self.strike_lasting(id);
        self.during(Some(name), |chaos| chaos.let_pass(effect_time));
        // Each new active controller restarts all sessions, so endless removals of it would prevent any fencing.
        self.client.promises().keeps_voters = true;
        let deadline = self.cluster.world.now() + self.progress_limit();
        let change = change_metadata(Endpoints::of(&self.cluster).connect().client);
        let has_progress = self.accepts_writes(id, self.progress_limit())
            && self.cluster.world.block_on(deadline.saturating_sub(self.cluster.world.now()), change).is_ok();
        self.client.promises().keeps_voters = false;
        if has_progress {
            return None;
        }
        let state = in_sync::lacking(&self.cluster).into_iter().filter(|line| line.starts_with(TOPIC));
        Some(format!("no progress while {name} ({id}): {:#?}", state.collect::<Vec<_>>()))
    }

    pub(super) fn progress_limit(&self) -> Duration {
        SECOND * if self.cluster.layout.has_default_times { 60 } else { 20 }
    }

    pub(super) fn strike_lasting(&mut self, id: i32) -> &'static str {
        let (name, strike) = FAULTS[self.below(FAULTS.len() as u64) as usize];
        tracing::info!("{:?} {name}: {id}", self.cluster.world.now());
        strike(self, id);
        self.count(name);
        name
    }

    /// Whether each partition acknowledges a record of a client that begins at `first_broker`.
    pub(super) fn accepts_writes(&self, first_broker: i32, within: Duration) -> bool {
        let endpoints = Endpoints::of(&self.cluster);
        let writes =
            join_all((0..PARTITIONS).map(|index| write(endpoints.connect().client, first_broker, index)));
        let limited = async move { endpoints.host.clock().timeout(within, writes).await.is_ok() };
        self.cluster.world.block_on(2 * within, limited).expect("the writes have a time-out")
    }

    fn others(&self, id: i32) -> impl Iterator<Item = &Node> {
        self.cluster.machines().filter(move |(other, _)| *other != id).map(|(_, machine)| machine)
    }

    fn a_firewall(&self) -> Firewall {
        if self.below(2) == 0 { Firewall::Drop } else { Firewall::Reject }
    }

    fn block_incoming(&mut self, id: i32, ports: &[u16]) {
        let firewall = self.a_firewall();
        for other in self.others(id) {
            for port in ports {
                self.cluster.world.block_port(other, self.cluster.machine(id), *port, firewall);
            }
        }
    }

    fn block_machine(&mut self, id: i32) {
        self.block_incoming(id, &[CONTROLLER_PORT]);
        // With a shorter session than the manual demands, an active controller fences the other brokers before it is
        // replaced. They can then return to the ISRs only through its broker.
        if self.cluster.layout.session_timeout() < 8 * SECOND {
            self.let_pass(8 * SECOND);
        }
        self.block_incoming(id, &[BROKER_PORT]);
    }

    fn block_outgoing(&mut self, id: i32) {
        let firewall = self.a_firewall();
        for other in self.others(id) {
            for port in [BROKER_PORT, CONTROLLER_PORT] {
                self.cluster.world.block_port(self.cluster.machine(id), other, port, firewall);
            }
        }
    }
}

/// Retries until a record is acknowledged. Like librdkafka, it requests metadata from the broker that it writes to, for
/// as long as that one names a leader.
async fn write(client: Client, first_broker: i32, index: i32) {
    let mut broker = client.node(first_broker).unwrap_or_else(|| client.any());
    loop {
        let topic = client.topic_at(&broker, TOPIC).await.unwrap_or_default();
        let leader =
            topic.partitions.get(index as usize).and_then(|partition| client.node(partition.leader_id));
        if let Some(leader) = &leader {
            let request = produce_request(
                (TOPIC, topic.topic_id),
                index,
                client.batch(BatchOptions::default(), "progress"),
            );
            if let Some((ErrorCode::None, _)) = leader.call(&request).await.ok().as_ref().and_then(produced) {
                return;
            }
        }
        broker = leader.unwrap_or_else(|| client.any());
        client.pause(Duration::from_millis(100)).await;
    }
}

async fn change_metadata(client: Client) {
    while requests::configure(&client.any(), (OF_TOPIC, TOPIC), &[("segment.jitter.ms", "1")]).await.is_err()
    {
        client.pause(Duration::from_millis(100)).await;
    }
}
