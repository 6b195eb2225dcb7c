//! A simulated cluster of controllers, with a ledger of observed states and acknowledged changes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use host::sim::{CrashKind, Node, World};
use host::{Host, Mutex};
use metadata::{Image, Record};
use protocol::messages::TopicRecord;
use protocol::{ErrorCode, Request, Str, Uuid};
use wire::SecurityProtocol;
use wire::client::{Connection, ConnectionOptions};

use super::LIMIT;
use crate::decide::Decision;
use crate::format;
use crate::kv::{self, KvKind};
use crate::publisher::Committed;
use crate::raft::types::{RaftId, Voter};
use crate::writer::{Active, Error};
use crate::{Controller, ControllerConfig, Joining, Listen};

/// The observations of all nodes.
#[derive(Default)]
pub(super) struct Ledger {
    images: BTreeMap<i64, Image>,
    active_by_epoch: BTreeMap<i32, usize>,
    /// Topics whose creation was acknowledged.
    pub(super) acknowledged: Vec<Str>,
    next_topic: u64,
    pub(super) faults: Vec<String>,
}

impl Ledger {
    fn see_committed(&mut self, node: usize, last_end: &mut i64, committed: &Committed) {
        let end = committed.image.end_offset;
        if end < *last_end {
            self.faults.push(format!("node {node} went back from offset {last_end} to {end}"));
        }
        *last_end = end;
        match self.images.get(&end) {
            Some(seen) if *seen != committed.image => {
                self.faults
                    .push(format!("node {node} has another image at offset {end} than was seen before"));
            }
            Some(_) => {}
            None => {
                self.images.insert(end, committed.image.clone());
            }
        }
    }

    fn see_active(&mut self, node: usize, active: Active) {
        if active.here {
            let other = *self.active_by_epoch.entry(active.epoch).or_insert(node);
            if other != node {
                self.faults
                    .push(format!("epoch {} has two active controllers: {other} and {node}", active.epoch));
            }
        }
    }

    fn new_topic(&mut self) -> (Str, Uuid) {
        self.next_topic += 1;
        (Str::from(format!("topic-{}", self.next_topic)), Uuid(1000 + u128::from(self.next_topic)))
    }
}

const ADD_LIMIT: Duration = Duration::from_secs(10);
pub(super) const DIR: &str = "/data/meta";

struct Slot {
    node: Node,
    controller: Option<Arc<Controller>>,
}

pub(super) struct Cluster {
    slots: Mutex<Vec<Slot>>,
    ledger: Arc<Mutex<Ledger>>,
    /// The number of initial voters of a dynamic quorum; None for a quorum of `controller.quorum.voters`.
    initial_voters: Option<usize>,
    auto_join: bool,
    /// The addresses of nodes that have moved.
    ports: Mutex<BTreeMap<usize, u16>>,
    /// `controller.quorum.bootstrap.servers`; None means the initial addresses of all nodes.
    servers: Mutex<Option<Vec<String>>>,
    /// Deliberately wrong settings, by node.
    misconfigurations: Mutex<BTreeMap<usize, Misconfiguration>>,
}

/// A wrong value in a controller's config.
#[derive(Clone, Debug)]
pub(super) enum Misconfiguration {
    /// `controller.quorum.voters`
    Voters(Vec<(i32, String)>),
    ClusterId(Uuid),
    NodeId(i32),
}

impl Cluster {
    pub(super) fn new(world: &World, size: usize) -> Cluster {
        let slot = |n| Slot { node: world.node(&format!("c{n}")), controller: None };
        Cluster {
            slots: Mutex::new((0..size).map(slot).collect()),
            ledger: Arc::default(),
            initial_voters: None,
            auto_join: false,
            ports: Mutex::default(),
            servers: Mutex::default(),
            misconfigurations: Mutex::default(),
        }
    }

    /// Gives the node a wrong setting from its next start.
    pub(super) fn misconfigure(&self, n: usize, misconfiguration: Misconfiguration) {
        self.misconfigurations.lock().insert(n, misconfiguration);
    }

    /// The fatal error of a node.
    pub(super) fn failed(&self, world: &World, n: usize) -> String {
        let controller = self.controller(n).expect("it runs");
        let failed = self.node(n).host().spawn("failed", async move { controller.failed().await });
        world.block_on(LIMIT, failed).expect("it ends").expect("the node is up")
    }

    /// The first nodes are formatted as voters, the others observe.
    pub(super) fn dynamic(world: &World, size: usize, initial_voters: usize, auto_join: bool) -> Cluster {
        let cluster =
            Cluster { initial_voters: Some(initial_voters), auto_join, ..Cluster::new(world, size) };
        let id = |n| RaftId { node: n as i32, directory: Uuid(9000 + n as u128) };
        let voters: BTreeMap<RaftId, Voter> =
            (0..initial_voters).map(|n| (id(n), Voter { address: cluster.address(n) })).collect();
        for n in 0..initial_voters {
            let (host, voters) = (cluster.node(n).host(), voters.clone());
            let inner = host.clone();
            let text = format::meta_properties(n as i32, &Uuid(77).into(), id(n).directory);
            let task = host.spawn("format", async move {
                let disk = inner.disk(Path::new(DIR));
                disk.run_slow(move |fs| {
                    kv::create_dir_durably(fs, Path::new(DIR)).unwrap();
                    fs.atomic_write(&Path::new(DIR).join("meta.properties"), text.as_bytes()).unwrap();
                    format::write_first_voters(fs, Path::new(DIR), &voters, 1).unwrap();
                })
                .await
            });
            world.block_on(LIMIT, task).unwrap().unwrap().unwrap();
        }
        cluster
    }

    pub(super) fn move_to_port(&self, n: usize, port: u16) {
        self.ports.lock().insert(n, port);
    }

    /// Sets the bootstrap servers that nodes use from their next start.
    pub(super) fn name_servers(&self, servers: Vec<String>) {
        *self.servers.lock() = Some(servers);
    }

    pub(super) fn address(&self, n: usize) -> String {
        let port = self.ports.lock().get(&n).copied().unwrap_or(9093);
        format!("c{n}:{port}")
    }

    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }

    pub(super) fn len(&self) -> usize {
        self.slots.lock().len()
    }

    pub(super) fn node(&self, n: usize) -> Node {
        self.slots.lock()[n].node.clone()
    }

    pub(super) fn is_running(&self, n: usize) -> bool {
        self.slots.lock()[n].controller.is_some()
    }

    pub(super) fn controller(&self, n: usize) -> Option<Arc<Controller>> {
        self.slots.lock()[n].controller.clone()
    }

    fn config(&self, n: usize) -> ControllerConfig {
        let size = self.len();
        // The initial addresses. A node that has moved is still found.
        let first = || (0..size).map(|n| format!("c{n}:9093")).collect();
        let servers = self.servers.lock().clone().unwrap_or_else(first);
        let misconfiguration = self.misconfigurations.lock().get(&n).cloned();
        let cluster_id = match misconfiguration {
            Some(Misconfiguration::ClusterId(another)) => another,
            _ => Uuid(77),
        };
        let node_id = match misconfiguration {
            Some(Misconfiguration::NodeId(another)) => another,
            _ => n as i32,
        };
        ControllerConfig {
            node_id,
            voters: match (self.initial_voters, misconfiguration) {
                (Some(_), _) => Vec::new(),
                (None, Some(Misconfiguration::Voters(voters))) => voters,
                (None, _) => (0..size).map(|n| (n as i32, self.address(n))).collect(),
            },
            joining: Joining {
                bootstrap_servers: if self.initial_voters.is_some() { servers } else { Vec::new() },
                advertised_address: None,
                auto_join: self.auto_join,
            },
            listeners: vec![Listen {
                name: Str::from_static("CONTROLLER"),
                protocol: SecurityProtocol::Plaintext,
                address: self.address(n),
            }],
            metadata_dir: PathBuf::from(DIR),
            cluster_id: (size > 1).then(|| cluster_id.into()),
            session_timeout: Duration::from_secs(9),
            properties: BTreeMap::new(),
            text_fetcher: None,
            auditor: None,
            kv: KvKind::Journal,
            locks_metadata_dir: false,
            broken: Default::default(),
        }
    }

    pub(super) fn start_all(&self, world: &World) {
        for n in 0..self.len() {
            self.start(world, n);
        }
    }

    /// Boots the node if it is down, and starts its controller.
    pub(super) fn start(&self, world: &World, n: usize) {
        let node = self.node(n);
        let host = if node.is_up() { node.host() } else { node.restart() };
        let (config, starting) = (self.config(n), host.clone());
        let task = host.spawn("start", async move { Controller::start(&starting, config).await });
        let started = world.block_on(LIMIT, task).expect("a start ends").expect("the node is up");
        let controller = Arc::new(started.expect("the controller starts"));
        self.watch(&host, n, &controller);
        self.slots.lock()[n].controller = Some(controller);
    }

    fn watch(&self, host: &Host, n: usize, controller: &Controller) {
        let (mut committed, mut active) = (controller.committed(), controller.active());
        let (ledger, also) = (self.ledger.clone(), self.ledger.clone());
        host.spawn("watch committed", async move {
            let mut last_end = 0;
            while committed.changed().await.is_ok() {
                let now = committed.borrow_and_update().clone();
                ledger.lock().see_committed(n, &mut last_end, &now);
            }
        });
        host.spawn("watch active", async move {
            while active.changed().await.is_ok() {
                let now = *active.borrow_and_update();
                also.lock().see_active(n, now);
            }
        });
    }

    pub(super) fn crash(&self, n: usize, kind: CrashKind) {
        let node = self.node(n);
        node.crash(kind);
        self.slots.lock()[n].controller = None;
    }

    /// Replaces the disk with an empty one.
    pub(super) fn wipe(&self, world: &World, n: usize) {
        let host = self.node(n).restart();
        let inner = host.clone();
        let task = host.spawn("wipe", async move {
            inner.disk(Path::new("/")).run_slow(|fs| fs.remove_dir_all(Path::new("/data"))).await
        });
        world.block_on(LIMIT, task).unwrap().unwrap().unwrap().unwrap();
    }

    pub(super) fn id(&self, n: usize) -> RaftId {
        self.controller(n).expect("it runs").node.id
    }

    /// Asks `target` to make `n` a voter. Does not wait.
    pub(super) fn request_add_voter(&self, target: usize, n: usize) -> Option<host::Task<Result<(), Error>>> {
        let (node, new) = (self.controller(target)?.node.clone(), self.controller(n)?.node.id);
        let address = self.address(n);
        let host = self.node(target).host();
        Some(host.spawn("add voter", async move { node.add_voter(new, address, ADD_LIMIT, true).await }))
    }

    /// Asks `target` to remove the voter `old`. Does not wait.
    pub(super) fn request_remove_voter(
        &self,
        target: usize,
        old: RaftId,
    ) -> Option<host::Task<Result<(), Error>>> {
        let node = self.controller(target)?.node.clone();
        Some(self.node(target).host().spawn("remove voter", async move { node.remove_voter(old).await }))
    }

    /// Sends the request to the active controller until the result is not a retriable error.
    pub(super) fn settle(
        &self,
        world: &World,
        send: impl Fn(usize) -> Option<host::Task<Result<(), Error>>>,
    ) -> Result<(), ErrorCode> {
        let deadline = world.now() + LIMIT;
        loop {
            let target = self.wait_active(world, LIMIT);
            let response = send(target).and_then(|task| world.block_on(LIMIT, task).expect("it ends").ok());
            match response.map(|response| response.map_err(|error| error.code())) {
                Some(Ok(())) => return Ok(()),
                Some(Err(ErrorCode::NotController | ErrorCode::RequestTimedOut)) | None => {}
                Some(Err(code)) => return Err(code),
            }
            assert!(world.now() < deadline, "the voters cannot be changed");
            world.run_for(Duration::from_millis(100));
        }
    }

    /// The voters, as a node has them in its log.
    pub(super) fn voters(&self, n: usize) -> Vec<RaftId> {
        let controller = self.controller(n).expect("it runs");
        controller.node.metrics().membership_config.voter_ids().collect()
    }

    /// Waits until a node has these voters in its log.
    pub(super) fn wait_voters(&self, world: &World, n: usize, expected: &[RaftId]) {
        let deadline = world.now() + LIMIT;
        while self.voters(n) != expected {
            assert!(world.now() < deadline, "node {n} has voters {:?}, not {expected:?}", self.voters(n));
            world.run_for(Duration::from_millis(50));
        }
    }

    /// The state of every node, for the message of a failed test.
    fn states(&self) -> String {
        let state = |n: usize| {
            let Some(controller) = self.controller(n) else { return format!("\n  {n} is down") };
            let active = *controller.active().borrow();
            format!("\n  {n}: {active:?}, {}", controller.node.metrics())
        };
        (0..self.len()).map(state).collect()
    }

    /// The active controller of the highest epoch, once there is one.
    pub(super) fn wait_active(&self, world: &World, limit: Duration) -> usize {
        let deadline = world.now() + limit;
        loop {
            let active =
                |n: &usize| self.controller(*n).map(|c| *c.active().borrow()).filter(|active| active.here);
            let found = (0..self.len()).filter_map(|n| active(&n).map(|a| (a.epoch, n))).max();
            if let Some((_, n)) = found {
                return n;
            }
            assert!(world.now() < deadline, "no active controller within {limit:?}:{}", self.states());
            world.run_for(Duration::from_millis(10));
        }
    }

    /// Asks a controller to create a topic, and records an acknowledged one in the ledger. Does not wait.
    pub(super) fn start_creation(&self, n: usize) -> Option<host::Task<bool>> {
        let controller = self.controller(n)?;
        let ledger = self.ledger.clone();
        let (name, topic_id) = ledger.lock().new_topic();
        Some(self.node(n).host().spawn("create topic", async move {
            let record = Record::from(TopicRecord { name: name.clone(), topic_id, ..Default::default() });
            let created = controller
                .node
                .perform(move |_, _| Ok(Decision { records: vec![record], response: () }))
                .await;
            if created.is_ok() {
                ledger.lock().acknowledged.push(name);
            }
            created.is_ok()
        }))
    }

    pub(super) fn try_create_topic(&self, world: &World, n: usize) -> bool {
        let Some(task) = self.start_creation(n) else { return false };
        world.block_on(LIMIT, task).expect("an operation ends").unwrap_or(false)
    }

    /// Creates topics on whichever controller is active.
    pub(super) fn create_topics(&self, world: &World, count: usize) {
        let deadline = world.now() + LIMIT;
        for _ in 0..count {
            while !self.try_create_topic(world, self.wait_active(world, LIMIT)) {
                assert!(world.now() < deadline, "no topic can be created");
                world.run_for(Duration::from_millis(50));
            }
        }
    }

    /// Waits until all running controllers have the same metadata, and checks that it has every acknowledged topic.
    pub(super) fn check_all_acknowledged(&self, world: &World) {
        let deadline = world.now() + LIMIT;
        loop {
            let running: Vec<Arc<Controller>> = (0..self.len()).filter_map(|n| self.controller(n)).collect();
            let images: Vec<Image> = running.iter().map(|c| c.committed().borrow().image.clone()).collect();
            let ledger = self.ledger();
            assert_eq!(ledger.faults, Vec::<String>::new());
            let has_all =
                |image: &Image| ledger.acknowledged.iter().all(|name| image.topics.by_name(name).is_some());
            if images.iter().all(|image| image.end_offset == images[0].end_offset && has_all(image)) {
                assert!(images.iter().all(|image| *image == images[0]), "equal offsets, different images");
                return;
            }
            let lost =
                ledger.acknowledged.iter().find(|name| images[0].topics.by_name(name).is_none()).cloned();
            drop(ledger);
            let ends: Vec<i64> = images.iter().map(|image| image.end_offset).collect();
            assert!(
                world.now() < deadline,
                "metadata ends at {ends:?}, acknowledged topic {lost:?} is missing"
            );
            world.run_for(Duration::from_millis(50));
        }
    }
}

/// Sends a request to a controller's listener.
pub(super) fn call<R: Request>(world: &World, cluster: &Cluster, n: usize, request: R) -> R::Response {
    let (host, controller) = (cluster.node(n).host(), cluster.controller(n).unwrap());
    let inner = host.clone();
    let task = host.spawn("call", async move {
        let stream = controller.connect();
        let connection = Connection::start(&inner, stream, "controller", ConnectionOptions::default());
        connection.call(*R::VERSIONS.end(), &request).await.unwrap()
    });
    world.block_on(LIMIT, task).unwrap().unwrap()
}
