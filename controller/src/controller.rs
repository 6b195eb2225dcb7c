//! Starts and stops a controller.
//!
//! ```text
//!   start: open the directory -> log store, state machine, Raft -> listen -> writer, fencing, housekeeping
//!          -> join the quorum
//!   stop:  transfer leadership -> stop listening -> stop Raft
//! ```
//!
//! **Invariant:** the controller serves no request before it has read the stored log, and writes nothing after `stop`
//! returns.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use host::{Host, Mutex, Stream, Task};
use metadata::{Image, QuorumStatus, Record};
use openraft::async_runtime::WatchReceiver as _;
use openraft::{ServerState, SnapshotPolicy};
use protocol::{ClusterId, Str, Uuid, bounds};
use security::{NodeCertificates, NodeSecurity, SecurityRefresh, TextFetcher, UnreadSettings, Unsecured};
use tokio::sync::{Notify, watch};
use wire::SecurityProtocol;
use wire::client::ClientSecurity;

use crate::cold_start::ColdStart;
use crate::decide::{Broken, Settings};
use crate::delegation_tokens::TokenSettings;
use crate::format::{self, Opened, Wanted};
use crate::full_disk::SpaceWait;
use crate::handlers::describe_configs;
use crate::kv::KvKind;
use crate::liveness::Liveness;
use crate::mutation_quotas;
use crate::node::Node;
use crate::peer::PeerAccess;
use crate::published_metadata::PublishedMetadata;
use crate::publisher::{Committed, Publisher};
use crate::quorum::{InitialVoters, Quorum};
use crate::raft::log_store::LogStore;
use crate::raft::network::{Addresses, Network};
use crate::raft::service::Service;
use crate::raft::state_machine::StateMachine;
use crate::raft::timers;
use crate::raft::timing::Timing;
use crate::raft::types::{Raft, RaftId, Voter};
use crate::writer::{Active, Writer};
use crate::{balancing, delegation_tokens, dispatch, fencing, listener, quorum_check, registering, voters};

/// A listener of the controller.
#[derive(Clone, Debug)]
pub struct Listen {
    /// As in `listeners`, e.g. `CONTROLLER`.
    pub name: Str,
    pub protocol: SecurityProtocol,
    /// `host:port`; port 0 takes any free one.
    pub address: String,
}

#[derive(Clone, Debug)]
pub struct ControllerConfig {
    pub node_id: i32,
    /// `controller.quorum.voters`: node ids and `host:port`, including this node. Empty for a dynamic quorum.
    pub voters: Vec<(i32, String)>,
    /// The settings for finding a dynamic quorum.
    pub joining: Joining,
    pub listeners: Vec<Listen>,
    /// `metadata.log.dir`, or the first of `log.dirs`.
    pub metadata_dir: PathBuf,
    /// Required when the directory is not formatted and there are other voters.
    pub cluster_id: Option<ClusterId>,
    /// `broker.session.timeout.ms`.
    pub session_timeout: Duration,
    /// All of `server.properties`: the static layer of configs.
    pub properties: BTreeMap<Str, Str>,
    /// Fetches the URLs in settings. None disables fetching.
    pub text_fetcher: Option<TextFetcher>,
    /// Writes the audit log; None disables auditing.
    pub auditor: Option<Arc<dyn wire::Auditor>>,
    pub kv: KvKind,
    /// Whether the controller locks `metadata_dir`, because this node's broker does not.
    pub locks_metadata_dir: bool,
    /// Bugs that a simulation injects to verify that it detects them.
    pub broken: Broken,
}

/// Settings for a controller that is not listed in `controller.quorum.voters`.
#[derive(Clone, Debug, Default)]
pub struct Joining {
    /// `controller.quorum.bootstrap.servers`: `host:port`. If this is empty and the directory was formatted without
    /// initial voters, this controller is the sole voter.
    pub bootstrap_servers: Vec<String>,
    /// The address that other controllers connect to. Defaults to the listen address.
    pub advertised_address: Option<String>,
    /// `controller.quorum.auto.join.enable`: the controller adds itself as a voter.
    pub auto_join: bool,
}

/// An error that prevents a controller from starting.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Directory(#[from] format::Error),
    #[error("controller.quorum.voters does not list node {0}, which is a controller")]
    NotAVoter(i32),
    #[error("controller.quorum.voters lists node {0} twice")]
    NamedTwice(i32),
    #[error("a quorum of {voters} controllers is not supported; use 1, 3 or 5")]
    QuorumSize { voters: usize },
    #[error("the controller has no listener; check controller.listener.names")]
    NoListener,
    #[error("cannot listen on {address}: {source}")]
    Listen { address: String, source: std::io::Error },
    #[error("cannot read the metadata log: {0}")]
    Log(std::io::Error),
    #[error(transparent)]
    Unsecured(#[from] Unsecured),
    #[error("cannot start Raft: {0}")]
    Raft(String),
    #[error("the disk is unavailable")]
    DiskGone(#[from] host::DiskGone),
}

/// A running controller. Dropping it does not stop it: `stop` does.
pub struct Controller {
    pub(crate) node: Arc<Node>,
    store: LogStore,
    metadata_dir: PathBuf,
    listener: listener::Listening,
    tasks: Mutex<Vec<Task<()>>>,
    _locks: Arc<Vec<host::LockGuard>>,
}

/// Loads a controller's security settings, certificates and keys without starting it.
///
/// # Errors
/// The errors that they would cause at start-up.
pub fn check_security(host: &Host, config: &ControllerConfig) -> Result<NodeCertificates, StartError> {
    let mut security = node_security(host, config, &Arc::default(), &[]);
    own_link(&mut security, config)?;
    for listener in &config.listeners {
        security.listener(&listener.name, listener.protocol)?;
    }
    security.authorizer()?;
    Ok(security.certificates())
}

impl Controller {
    /// Starts a controller. Its quorum may not exist yet when this returns.
    ///
    /// The future is boxed, so that openraft is compiled here and not again in each crate that calls this.
    #[inline(never)]
    pub fn start(
        host: &Host,
        config: ControllerConfig,
    ) -> wire::BoxFuture<'_, Result<Controller, StartError>> {
        Box::pin(Controller::open(host, config))
    }

    async fn open(host: &Host, config: ControllerConfig) -> Result<Controller, StartError> {
        let voters = checked_voters(&config)?;
        let (opened, store) = open_or_replace_store(host, &config).await?;
        let Opened { cluster_id, directory_id, first_voters, first_records, kv, locks } = opened;
        // Closing the store must close the database.
        drop(kv);
        let id = RaftId { node: config.node_id, directory: directory_id };
        let advertised_address = advertised_address(&config, &voters)?;
        let initial_voters = initial_voters(&config, &voters, first_voters.as_ref(), &advertised_address);
        let publisher = Arc::new(Publisher::default());
        let mut security = node_security(host, &config, &publisher, &first_records);
        let link = own_link(&mut security, &config)?;
        let access = PeerAccess::new(host, link, &publisher.activity, &config.properties);
        let machine = StateMachine::open(host, store.clone(), publisher.clone()).map_err(StartError::Log)?;
        let addresses = Arc::new(Addresses::new(voters.clone()));
        let network = Network { access: access.clone(), cluster_id: cluster_id.clone(), id, addresses };
        let raft = start_raft(host, id, network.clone(), store.clone(), machine).await?;
        let (activity, active) = watch::channel(Active::default());
        let is_dynamic = voters.is_empty() || first_voters.is_some();
        let settings = decision_settings(&config, &cluster_id, is_dynamic, first_records);
        let intervals = balancing::Intervals::of(&settings);
        let service = Service::new(host, raft.clone(), id, cluster_id.clone(), access.timing.clone());
        let cold = ColdStart { network: network.clone(), life: service.life() };
        let registration = registering::request(cold.life, id.node, &config.listeners, &advertised_address);
        let writer = Writer::start(&access, raft.clone(), id, cold, publisher.clone(), settings, activity);
        let node = Arc::new(Node {
            host: host.clone(),
            access: access.clone(),
            id,
            cluster_id: cluster_id.clone(),
            voters,
            bootstrap_servers: config.joining.bootstrap_servers.clone(),
            listener_name: config.listeners[0].name.clone(),
            advertised_address,
            auto_join: config.joining.auto_join,
            addresses: network.addresses,
            changing: AtomicBool::new(false),
            tend_now: Notify::new(),
            progress: Mutex::default(),
            service,
            raft: raft.clone(),
            writer,
            publisher,
            active,
            liveness: Mutex::new(Liveness::new(config.session_timeout)),
            stranded_brokers: Mutex::default(),
            wake_fencing: Notify::new(),
            timed_out_heartbeats: AtomicU64::new(0),
            tokens: TokenSettings::of(&config.properties),
            client_quotas: mutation_quotas::quotas(&config.properties),
            local_configs: security.local_configs(),
            cluster_quotas: Mutex::default(),
            server: describe_configs::static_configs(&config.properties),
            cluster_time: Mutex::default(),
            log_reports: Mutex::default(),
            broker_listener: config.properties.get("inter.broker.listener.name").cloned(),
            has_authorizer: has_authorizer(&config),
            table: Arc::new(dispatch::table()),
        });
        let listener = listener::listen(&node, &config, &mut security).await?;
        let mut tasks = tend(&node, &store, intervals);
        tasks.extend(keep_secure(&node, &config, security));
        tasks.extend([
            host.spawn("controller quorum", Quorum { access, raft, id, cluster_id, initial_voters }.join()),
            host.spawn("controller registration", registering::run(node.clone(), registration)),
            host.spawn("controller note", note_store(host.clone(), config.metadata_dir.clone())),
        ]);
        let (tasks, metadata_dir) = (Mutex::new(tasks), config.metadata_dir);
        Ok(Controller { node, store, metadata_dir, listener, tasks, _locks: Arc::new(locks) })
    }

    /// A connection within this process, served like any other.
    pub fn connect(&self) -> Stream {
        self.listener.connect()
    }

    /// Watches which controller is active.
    pub fn active(&self) -> watch::Receiver<Active> {
        self.node.active.clone()
    }

    /// The committed metadata of this node.
    pub fn committed(&self) -> watch::Receiver<Committed> {
        self.node.publisher.watch()
    }

    /// The listeners' certificates, for metrics.
    pub fn certificates(&self) -> NodeCertificates {
        self.listener.certificates()
    }

    /// This node's view of the quorum, for metrics.
    pub fn status(&self) -> QuorumStatus {
        let (active, committed) = (self.node.active(), self.node.publisher.committed());
        let metrics = self.node.raft.metrics().borrow_watched().clone();
        let membership = &metrics.membership_config;
        let (voters, nodes) = (membership.voter_ids().count(), membership.nodes().count());
        QuorumStatus {
            is_active: active.here,
            leader: active.node_id,
            epoch: i32::try_from(metrics.current_term).unwrap_or(i32::MAX),
            is_caught_up: metrics.cluster_committed.is_some()
                && metrics.last_applied >= metrics.cluster_committed
                && !voters::lacks_its_vote(&self.node, membership.membership(), self.node.id),
            state: match metrics.state {
                ServerState::Leader => "leader",
                ServerState::Candidate => "candidate",
                ServerState::Learner => "observer",
                ServerState::Follower | ServerState::Shutdown => "follower",
            },
            vote: Some(metrics.vote.leader_id.voted_for.node),
            voters,
            observers: nodes.saturating_sub(voters),
            image: committed.image,
            last_epoch: committed.epoch,
            activity: self.node.publisher.activity.read(self.node.host.clock().now()),
            metadata_dir: self.metadata_dir.display().to_string(),
            running_write: self.store.running_write(self.node.host.clock().now()),
            timed_out_heartbeats: self.node.timed_out_heartbeats.load(Ordering::Relaxed),
        }
    }

    pub fn cluster_id(&self) -> &ClusterId {
        &self.node.cluster_id
    }

    pub fn directory_id(&self) -> Uuid {
        self.node.id.directory
    }

    /// The address of the first listener.
    pub fn local_addr(&self) -> SocketAddr {
        self.listener.local_addr()
    }

    /// Waits for a fatal error, such as a disk failure or an invalid configuration, and returns its message.
    pub async fn failed(&self) -> String {
        let mut fatal_error = self.node.service.fatal_error.subscribe();
        // Cancellation is safe: both only watch.
        tokio::select! {
            biased;
            Ok(why) = fatal_error.wait_for(Option::is_some) => why.clone().unwrap_or_default(),
            why = self.raft_failed() => why,
        }
    }

    async fn raft_failed(&self) -> String {
        // Server metrics change rarely and close when Raft stops. The full metrics change with every heartbeat.
        let mut seldom = self.node.raft.server_metrics();
        while seldom.changed().await.is_ok() {}
        match &self.node.raft.metrics().borrow_watched().running_state {
            Err(error) => error.to_string(),
            Ok(()) => "Raft has stopped".to_owned(),
        }
    }

    /// Transfers leadership if this node is the leader, then stops.
    pub async fn stop(&self) {
        self.node.hand_over().await;
        self.store.stop_waiting_for_space();
        self.listener.stop().await;
        for task in self.tasks.lock().drain(..) {
            task.abort();
        }
        if let Err(error) = self.node.raft.shutdown().await {
            tracing::warn!(%error, "Raft did not shut down cleanly");
        }
        self.store.close().await;
    }
}

/// Starts the controller's background tasks.
fn tend(node: &Arc<Node>, store: &LogStore, intervals: balancing::Intervals) -> Vec<Task<()>> {
    let host = &node.host;
    // Let an observer request the log without waiting for the first interval.
    node.tend_now.notify_one();
    let (of_tokens, of_balancing) = (node.clone(), node.clone());
    vec![
        host.spawn("controller timers", timers::run(node.clone())),
        host.spawn("controller voters", voters::tend(node.clone())),
        host.spawn("controller quorum check", quorum_check::check_controllers(node.clone())),
        host.spawn_restarting("controller delegation tokens", move || {
            delegation_tokens::remove_expired(of_tokens.clone())
        }),
        host.spawn("controller fencing", fencing::run(node.clone())),
        host.spawn_restarting("controller balancing", move || {
            balancing::run(of_balancing.clone(), intervals)
        }),
        host.spawn("controller snapshots", keep_small(node.clone(), store.clone())),
    ]
}

fn keep_secure(node: &Arc<Node>, config: &ControllerConfig, security: NodeSecurity) -> [Task<()>; 2] {
    let properties = config.properties.iter().map(|(name, value)| (name.to_string(), value.to_string()));
    // In a combined node, the broker names them.
    let is_alone = config.properties.get("process.roles").is_none_or(|roles| !roles.contains("broker"));
    let unread = is_alone.then(|| UnreadSettings::new(config.node_id, properties.collect()));
    let settings = follow_settings(node.publisher.watch(), security.refresher(), unread);
    let host = &node.host;
    [host.spawn("controller security settings", settings), host.spawn("controller security", security.keep())]
}

/// Applies security settings to new connections as soon as the settings are committed.
async fn follow_settings(
    mut committed: watch::Receiver<Committed>,
    security: SecurityRefresh,
    unread: Option<UnreadSettings>,
) {
    let mut known = Arc::clone(&committed.borrow_and_update().image.configs);
    // Cancellation is safe: this only watches. An error means that the node is stopping.
    while let Ok(now) = committed.wait_for(|now| !Arc::ptr_eq(&now.image.configs, &known)).await {
        known = Arc::clone(&now.image.configs);
        drop(now);
        security.request();
        unread.iter().for_each(|unread| unread.log(&known));
    }
}

/// The settings that the `decide` functions use.
fn decision_settings(
    config: &ControllerConfig,
    cluster_id: &ClusterId,
    dynamic_quorum: bool,
    first_records: Vec<Record>,
) -> Settings {
    Settings {
        node_id: config.node_id,
        cluster_id: cluster_id.clone(),
        properties: config.properties.clone(),
        dynamic_quorum,
        first_records,
        broken: config.broken,
    }
}

fn has_authorizer(config: &ControllerConfig) -> bool {
    config.properties.get("authorizer.class.name").is_some_and(|class| !class.is_empty())
}

fn node_security(
    host: &Host,
    config: &ControllerConfig,
    publisher: &Arc<Publisher>,
    first_records: &[Record],
) -> NodeSecurity {
    let properties = config.properties.iter().map(|(name, value)| (name.to_string(), value.to_string()));
    let first = Image::default().with(first_records);
    let metadata = Arc::new(PublishedMetadata { publisher: publisher.clone(), first });
    NodeSecurity::new(host, config.node_id, properties.collect(), metadata, config.text_fetcher.clone())
}

/// Controllers reach each other on the first of their listeners.
fn own_link(
    security: &mut NodeSecurity,
    config: &ControllerConfig,
) -> Result<Option<ClientSecurity>, StartError> {
    let first = config.listeners.first().ok_or(StartError::NoListener)?;
    Ok(security.link(&first.name, first.protocol, "sasl.mechanism.controller.protocol")?)
}

fn checked_voters(config: &ControllerConfig) -> Result<BTreeMap<i32, String>, StartError> {
    let mut voters = BTreeMap::new();
    for (id, address) in &config.voters {
        if voters.insert(*id, address.clone()).is_some() {
            return Err(StartError::NamedTwice(*id));
        }
    }
    if voters.is_empty() {
        return Ok(voters);
    }
    if !voters.contains_key(&config.node_id) {
        return Err(StartError::NotAVoter(config.node_id));
    }
    match voters.len() {
        1 | 3 | 5 => Ok(voters),
        voters => Err(StartError::QuorumSize { voters }),
    }
}

/// The address that other controllers connect to.
fn advertised_address(
    config: &ControllerConfig,
    voters: &BTreeMap<i32, String>,
) -> Result<String, StartError> {
    let listens = config.listeners.first().map(|listen| listen.address.clone());
    let given = voters.get(&config.node_id).or(config.joining.advertised_address.as_ref());
    given.cloned().or(listens).ok_or(StartError::NoListener)
}

/// The initial voters, as far as this node knows.
fn initial_voters(
    config: &ControllerConfig,
    voters: &BTreeMap<i32, String>,
    first: Option<&BTreeMap<RaftId, Voter>>,
    own_address: &str,
) -> InitialVoters {
    match first {
        Some(first) => InitialVoters::named(first),
        None if voters.is_empty() && config.joining.bootstrap_servers.is_empty() => {
            InitialVoters(BTreeMap::from([(config.node_id, (own_address.to_owned(), None))]))
        }
        None => InitialVoters::given(voters),
    }
}

async fn open_or_replace_store(
    host: &Host,
    config: &ControllerConfig,
) -> Result<(Opened, LogStore), StartError> {
    use format::Error::{StoreDamaged, StoreMissing};
    let wanted = wanted_directory(host, config);
    match open_store(host, &wanted).await {
        Err(error @ StartError::Directory(StoreDamaged { .. } | StoreMissing(_)))
            if !wanted.is_sole_voter =>
        {
            let publisher = Arc::new(Publisher::default());
            let link = own_link(&mut node_security(host, config, &publisher, &[]), config)?;
            let access = PeerAccess::new(host, link, &publisher.activity, &config.properties);
            crate::lost_store::replace(&access, config, wanted.clone(), error).await?;
            open_store(host, &wanted).await
        }
        opened => opened,
    }
}

fn wanted_directory(host: &Host, config: &ControllerConfig) -> Wanted {
    let (entropy, voters) = (host.entropy(), &config.voters);
    let is_sole_voter = voters.len() == 1 || voters.is_empty() && config.joining.bootstrap_servers.is_empty();
    Wanted {
        metadata_dir: config.metadata_dir.clone(),
        node_id: config.node_id,
        cluster_id: config.cluster_id.clone(),
        is_sole_voter,
        kv: config.kv,
        locks_metadata_dir: config.locks_metadata_dir,
        new_cluster_id: Uuid::from_random(|| entropy.u128()),
        new_directory_id: Uuid::from_random(|| entropy.u128()),
    }
}

async fn open_directory(host: &Host, wanted: &Wanted) -> Result<Opened, StartError> {
    let disk = host.disk(&format::log_dir(&wanted.metadata_dir));
    let space = SpaceWait::new(host.clock());
    loop {
        let (wanted, store) = (wanted.clone(), format::store_dir(&wanted.metadata_dir));
        match disk.run_slow(move |fs| format::open(fs, &wanted)).await? {
            Err(format::Error::Io { path, source })
                if path == store && source.kind() == std::io::ErrorKind::StorageFull =>
            {
                space.pause().await
            }
            opened => return Ok(opened?),
        }
    }
}

/// Loads the persisted Raft state.
async fn open_store(host: &Host, wanted: &Wanted) -> Result<(Opened, LogStore), StartError> {
    let (opened, metadata_dir) = (open_directory(host, wanted).await?, &wanted.metadata_dir);
    let disk = host.disk(&format::log_dir(metadata_dir));
    let store = LogStore::open(host, disk, Arc::clone(&opened.kv)).await;
    store.map(|store| (opened, store)).map_err(|source| match source.kind() {
        std::io::ErrorKind::InvalidData => {
            let path = format::store_dir(metadata_dir);
            StartError::Directory(format::Error::StoreDamaged { path, source })
        }
        _ => StartError::Log(source),
    })
}

/// `raft/timers.rs` replaces openraft's timers, so the intervals here only limit requests and leases.
fn raft_config(timing: &Timing) -> openraft::Config {
    let limit_ms = timing.request_timeout_max().as_millis() as u64;
    openraft::Config {
        cluster_name: "metadata".to_owned(),
        enable_tick: false,
        enable_elect: false,
        heartbeat_interval: limit_ms,
        election_timeout_min: limit_ms + 1,
        election_timeout_max: limit_ms + 2,
        install_snapshot_timeout: 30_000,
        max_payload_entries: 256,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(bounds::CONTROLLER_LOG_ENTRIES_PER_SNAPSHOT),
        max_in_snapshot_log_to_keep: bounds::CONTROLLER_LOG_ENTRIES_KEPT,
        purge_batch_size: 256,
        enable_pre_vote: Some(true),
        // Each incarnation leads in a new epoch, so that brokers can distinguish them.
        enable_leader_restore: Some(false),
        // Resend the log to a voter that lost entries because its disk was restored from a backup.
        allow_log_reversion: Some(true),
        ..openraft::Config::default()
    }
}

/// Writes the marker file in the background, so that start-up does not wait for it.
async fn note_store(host: Host, metadata_dir: PathBuf) {
    let disk = host.disk(&format::log_dir(&metadata_dir));
    if let Ok(Err(error)) = disk.run_slow(move |fs| format::note_store(fs, &metadata_dir)).await {
        tracing::warn!(%error, "cannot write to the metadata directory");
    }
}

/// Starts openraft inside a task of the host: its runtime finds the host there.
async fn start_raft(
    host: &Host,
    id: RaftId,
    network: Network,
    store: LogStore,
    machine: StateMachine,
) -> Result<Raft, StartError> {
    let config = raft_config(&network.access.timing).validate();
    let config = Arc::new(config.map_err(|error| StartError::Raft(error.to_string()))?);
    let starting = host.spawn("raft start", Raft::new(id, config, network, store, machine));
    let started = starting.await.map_err(|ended| StartError::Raft(ended.to_string()))?;
    started.map_err(|error| StartError::Raft(error.to_string()))
}

/// Takes a snapshot early if the log or the published batches grow large.
async fn keep_small(node: Arc<Node>, store: LogStore) {
    let mut committed = node.publisher.watch();
    let mut tried_at = 0;
    while committed.changed().await.is_ok() {
        let end_offset = committed.borrow_and_update().image.end_offset;
        let covered = node.publisher.checkpoint().map_or(0, |c| c.end_offset).max(tried_at);
        let is_large = store.entries_bytes() > bounds::CONTROLLER_LOG_BYTES_MAX
            || node.publisher.bytes() > bounds::CONTROLLER_PUBLISHED_BYTES_MAX;
        // Require enough new records, so that the previous snapshot has had a chance to free space.
        if is_large && end_offset > covered + bounds::CONTROLLER_PROPOSAL_RECORDS_MAX as i64 / 10 {
            tried_at = end_offset;
            if node.raft.trigger().snapshot().await.is_err() {
                return;
            }
        }
    }
}
