//! The processes of three controllers and three brokers. Each has its own disk and network if the machine supports that.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value as Json;
use tests::process::{CLUSTER_ID, free_port, weir_binary};
use tests::sim::connections::Endpoints;
use tests::wait::Wait;

use super::disk::{self, Disk};
use super::network::{Network, address};
use super::server::{Role, Server, no_wrong_clocks};
use super::syncs;

pub(crate) const BROKERS: [i32; 3] = [11, 12, 13];
/// A further broker, which joins with an empty disk, and is later drained and removed.
pub(crate) const GUEST: i32 = 14;
pub(crate) const TOPIC: &str = "faults";
pub(crate) const PARTITIONS: i32 = 4;
/// The time-out of one command in seconds. The node that it contacts may be cut off.
const COMMAND_S: &str = "15";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// With room for `GUEST`.
    Combined,
    Separate,
    /// Like `Separate`. The two log dirs of each broker are on their own disks, if the machine can create disks.
    TwoLogDirs,
}

/// The address of each listener.
type Addresses = BTreeMap<(i32, Role), String>;

impl Layout {
    fn listeners(self) -> impl Iterator<Item = (i32, Role)> {
        let controllers = if self == Layout::Combined { BROKERS } else { [1, 2, 3] };
        let brokers = BROKERS.into_iter().chain((self == Layout::Combined).then_some(GUEST));
        controllers.map(|id| (id, Role::Controller)).into_iter().chain(brokers.map(|id| (id, Role::Broker)))
    }

    fn addresses(self, has_own_network: bool) -> Addresses {
        let of = |(id, role)| match has_own_network {
            true => format!("{}:{}", address(id), if role == Role::Broker { 9092 } else { 9093 }),
            false => format!("127.0.0.1:{}", free_port()),
        };
        self.listeners().map(|listener| (listener, of(listener))).collect()
    }
}

pub(crate) struct Cluster {
    // In the order in which they go: processes, then what they stand on.
    pub(crate) servers: BTreeMap<i32, Server>,
    /// `GUEST`, while it is not a member.
    absent_guest: Option<Server>,
    pub(crate) network: Option<Network>,
    addresses: Addresses,
    /// What the machine lacks, and why; by what cannot be tested for it.
    pub(crate) lacks: BTreeMap<&'static str, String>,
    pub(crate) dir: tempfile::TempDir,
}

/// A panic skips the report of a run, and the logs end with the directory.
impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let _ = std::io::Write::write_all(&mut std::io::stderr(), self.last_lines(20).as_bytes());
        }
    }
}

impl Cluster {
    /// Starts the cluster; this thread lives in its network from now on.
    pub(crate) fn start(further: &[&str], layout: Layout) -> Cluster {
        disk::sweep();
        let dir = disk::directory();
        let ids = Vec::from_iter(layout.listeners().map(|(id, _)| id).collect::<BTreeSet<_>>());
        let mut lacks = BTreeMap::new();
        let network = match Network::new(&ids) {
            Ok(network) => {
                network.enter();
                network.uncut.iter().for_each(|why| drop(lacks.insert("cut links", why.clone())));
                Some(network)
            }
            Err(why) => {
                lacks.insert("cut links", why);
                None
            }
        };
        let disks: Result<Vec<Disk>, String> =
            ids.iter().map(|id| Disk::new(dir.path(), &id.to_string())).collect();
        let mut disks = match disks {
            Ok(disks) => disks.into_iter().map(Some).collect(),
            Err(why) => {
                lacks.insert("disks", why);
                Vec::new()
            }
        }
        .into_iter();
        no_wrong_clocks().into_iter().for_each(|why| drop(lacks.insert("wrong clocks", why)));
        let syncs = syncs::library(dir.path()).map_err(|why| lacks.insert("failing syncs", why)).ok();
        let addresses = layout.addresses(network.is_some());
        let bucket = dir.path().join("bucket");
        std::fs::create_dir(&bucket).expect("there is room");
        let servers = ids.iter().map(|id| {
            let disk = disks.next().flatten();
            let data =
                disk.as_ref().map_or_else(|| dir.path().join(id.to_string()), |d| d.path().to_path_buf());
            let may_have_two = layout == Layout::TwoLogDirs && disk.is_some() && BROKERS.contains(id);
            let second =
                may_have_two.then(|| Disk::new(dir.path(), &format!("{id}-second")).expect("as the first"));
            let log_dirs = [data.join("data"), second.as_ref().map_or(&*data, Disk::path).join("other")];
            let settings = settings(*id, &addresses, (&log_dirs, &bucket), network.is_some(), further);
            let server = Server {
                id: *id,
                roles: layout.listeners().filter(|(of, _)| of == id).map(|(_, role)| role).collect(),
                settings,
                log_dirs,
                namespace: network.as_ref().map(|network| network.namespace(*id)),
                disk,
                second,
                log: dir.path().join(format!("{id}.log")),
                child: None,
                clock_off_s: 0,
                is_paused: false,
                may_end: false,
                is_dark: false,
                syncs: syncs.clone(),
                has_failing_syncs: false,
            };
            (*id, server)
        });
        let mut servers: BTreeMap<_, _> = servers.collect();
        let mut cluster =
            Cluster { absent_guest: servers.remove(&GUEST), servers, network, addresses, lacks, dir };
        cluster.servers.values_mut().for_each(Server::start);
        cluster
    }

    /// The brokers, as clients take them.
    pub(crate) fn bootstrap(&self) -> String {
        BROKERS.map(|id| self.address(id)).join(",")
    }

    pub(crate) fn address(&self, id: i32) -> &str {
        self.addresses.get(&(id, Role::Broker)).unwrap_or_else(|| &self.addresses[&(id, Role::Controller)])
    }

    /// Call it inside a runtime.
    pub(crate) fn endpoints(&self) -> Endpoints {
        let brokers = self.servers.values().filter(|server| server.roles.contains(&Role::Broker));
        Endpoints::new(
            host::real::host(),
            brokers.map(|it| (it.id, self.address(it.id).to_owned())).collect(),
        )
    }

    /// Starts `GUEST` with empty log dirs, if the layout has it.
    pub(crate) fn add_guest(&mut self) {
        if let Some(mut guest) = self.absent_guest.take() {
            guest.erase();
            guest.start();
            self.servers.insert(GUEST, guest);
        }
    }

    /// Drains, stops and unregisters `GUEST`, if it is a member. Returns its alarms and panics.
    pub(crate) fn remove_guest(&mut self) -> Vec<String> {
        let Some(mut guest) = self.servers.remove(&GUEST) else { return Vec::new() };
        let succeed = |args: &[&str]| {
            let mut command = Command::new(weir_binary());
            let output = command
                .args(args)
                .args(["-b", &self.bootstrap(), "--timeout", "120s"])
                .output()
                .expect("it starts");
            assert!(output.status.success(), "{args:?}: {output:?}");
        };
        succeed(&["broker", "drain", &GUEST.to_string(), "--execute"]);
        guest.stop();
        succeed(&["broker", "delete", &GUEST.to_string()]);
        let guest = self.absent_guest.insert(guest);
        [guest.false_alarms(), guest.panics()].concat()
    }

    /// What `weir ARGS` shows; None if it could not.
    fn weir(&self, args: &[&str]) -> Option<Json> {
        self.weir_at(&self.bootstrap(), args)
    }

    fn weir_at(&self, bootstrap: &str, args: &[&str]) -> Option<Json> {
        let mut command = Command::new("timeout");
        command.arg(COMMAND_S).arg(weir_binary()).args(args).args(["-o", "json"]);
        command.env("WEIR_BOOTSTRAP", bootstrap).stdin(Stdio::null());
        let output = command.output().expect("it starts");
        if !output.status.success() {
            return None;
        }
        serde_json::from_slice(&output.stdout).ok()
    }

    /// Makes a topic with a replica on each broker; whether anybody said so.
    pub(crate) fn create(&self, topic: &str) -> bool {
        let partitions = PARTITIONS.to_string();
        let options = ["--partitions", &partitions, "--replication-factor", "3"];
        self.weir(&[&["topic", "create", topic], &options[..]].concat()).is_some()
    }

    /// Creates a topic, with retries.
    pub(crate) fn create_topic(&self, topic: &str, within: Duration) {
        let created = Wait::up_to(within).every_ms(100).try_until(|| self.create(topic));
        assert!(created.is_ok(), "no topic in {within:?}\n{}", self.last_lines(30));
    }

    /// Who leads the quorum, as the brokers know it.
    pub(crate) fn active_controller(&self) -> Option<i32> {
        let quorum = self.weir(&["cluster", "quorum"])?;
        i32::try_from(quorum["leader"].as_i64()?).ok().filter(|id| self.servers.contains_key(id))
    }

    /// Who leads a partition, as the brokers know it.
    pub(crate) fn leader(&self, partition: i32) -> Option<i32> {
        let described = self.weir(&["topic", "describe", TOPIC])?;
        let row = described.as_array()?.iter().find(|row| row["partition"] == partition)?;
        i32::try_from(row["leader"].as_i64()?).ok().filter(|id| BROKERS.contains(id))
    }

    /// The numbers of the topic's partitions in which a broker is in sync and out of sync; None if no broker responds.
    pub(crate) fn share(&self, broker: i32) -> Option<(usize, usize)> {
        let described = self.weir(&["topic", "describe", TOPIC])?;
        let rows = described.as_array()?;
        let is_in_sync =
            |row: &&Json| row["isr"].as_array().is_some_and(|isr| isr.iter().any(|id| *id == broker));
        let in_sync = rows.iter().filter(is_in_sync).count();
        Some((in_sync, rows.len() - in_sync))
    }

    /// The replicas that are out of sync. It queries every broker, because one that was cut off may have stale metadata.
    pub(crate) fn lacking(&self) -> Result<BTreeMap<String, Json>, String> {
        let mut lacking = BTreeMap::new();
        for (broker, bootstrap) in BROKERS.map(|id| (id, self.address(id))) {
            let Some(Json::Array(rows)) = self.weir_at(bootstrap, &["topic", "describe"]) else {
                return Err(format!("broker {broker} describes nothing"));
            };
            let size = |row: &Json, what: &str| row[what].as_array().map_or(0, Vec::len);
            let is_whole = |row: &Json| row["leader"].is_i64() && size(row, "isr") == size(row, "replicas");
            let torn = rows.iter().filter(|row| !is_whole(row));
            lacking.extend(
                torn.map(|row| (format!("{}-{} on {broker}", row["topic"], row["partition"]), row.clone())),
            );
        }
        Ok(lacking)
    }

    /// Nodes that have ended although nothing was done to them that they may end for.
    pub(crate) fn ended(&mut self) -> Vec<String> {
        let gone = self.servers.values_mut().filter_map(|server| server.has_failed().then(|| server.name()));
        gone.collect()
    }

    /// Everything that was done is undone, but for syncs that fail: see `with_failing_syncs`.
    pub(crate) fn heal(&mut self) {
        self.network.iter().for_each(Network::heal);
        self.servers.values_mut().filter(|server| !server.has_failing_syncs).for_each(Server::heal);
    }

    /// Who must notice yet that nothing reaches its disk.
    pub(crate) fn with_failing_syncs(&self) -> Vec<i32> {
        let servers = self.servers.values().filter(|server| server.has_failing_syncs);
        servers.map(|server| server.id).collect()
    }

    /// The cluster has recovered. From now on no node may exit.
    pub(crate) fn is_whole(&mut self) {
        self.servers.values_mut().for_each(|server| server.may_end = false);
    }

    /// The segments of a replica, in their order.
    fn segments(&self, broker: i32, partition: i32) -> Vec<PathBuf> {
        let dirs = self.servers[&broker].log_dirs.iter();
        let entries = dirs.flat_map(|dir| std::fs::read_dir(dir.join(format!("{TOPIC}-{partition}"))));
        let mut files: Vec<PathBuf> = entries.flatten().flatten().map(|entry| entry.path()).collect();
        files.retain(|file| file.extension().is_some_and(|extension| extension == "log"));
        files.sort();
        files
    }

    /// A replica's log of a partition, as it lies in its files.
    pub(crate) fn replica(&self, broker: i32, partition: i32) -> Vec<u8> {
        let files = self.segments(broker, partition);
        files.iter().flat_map(|file| std::fs::read(file).expect("it can be read")).collect()
    }

    /// The last lines of all nodes.
    pub(crate) fn last_lines(&self, count: usize) -> String {
        let of =
            |server: &Server| format!("--- {} said at last:\n{}\n", server.name(), server.last_lines(count));
        self.servers.values().map(of).collect()
    }
}

fn settings(
    id: i32,
    addresses: &Addresses,
    (log_dirs, bucket): (&[PathBuf; 2], &Path),
    has_own_network: bool,
    further: &[&str],
) -> Vec<String> {
    let controllers = addresses.iter().filter(|((_, role), _)| *role == Role::Controller);
    let voters = Vec::from_iter(controllers.map(|((id, _), address)| format!("{id}@{address}"))).join(",");
    let own = addresses.iter().filter(|((of, _), _)| *of == id).map(|((_, role), address)| match role {
        Role::Broker => ("broker", format!("PLAINTEXT://{address}")),
        Role::Controller => ("controller", format!("CONTROLLER://{address}")),
    });
    let (roles, listeners): (Vec<_>, Vec<_>) = own.unzip();
    let http_port = if has_own_network { 9644 } else { free_port() };
    let mut settings = vec![
        CLUSTER_ID.to_owned(),
        format!("node.id={id}"),
        format!("process.roles={}", roles.join(",")),
        format!("listeners={}", listeners.join(",")),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("controller.quorum.voters={voters}"),
        format!("log.dirs={},{}", log_dirs[0].display(), log_dirs[1].display()),
        "remote.log.storage.system.enable=true".to_owned(),
        format!("weir.remote.storage.url=file://{}", bucket.display()),
        format!("weir.http.address=127.0.0.1:{http_port}"),
        // What is acknowledged is on the disks of two, commits of groups too.
        "min.insync.replicas=2".to_owned(),
        "weir.flush.on.acknowledge=true".to_owned(),
        "offsets.topic.replication.factor=3".to_owned(),
        "offsets.topic.num.partitions=2".to_owned(),
        "transaction.state.log.num.partitions=2".to_owned(),
        "group.consumer.min.heartbeat.interval.ms=1000".to_owned(),
        "group.consumer.heartbeat.interval.ms=1000".to_owned(),
        "group.consumer.min.session.timeout.ms=10000".to_owned(),
        "group.consumer.session.timeout.ms=10000".to_owned(),
        "group.initial.rebalance.delay.ms=0".to_owned(),
    ];
    settings.extend(further.iter().map(|setting| (*setting).to_owned()));
    settings
}
