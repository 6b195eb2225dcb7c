//! Starts a broker: opens the log directories, binds the listeners and creates the components.

use std::sync::Arc;

use broker::Broker;
use broker::clients::listeners;
use broker::clients::request_time_quotas::RequestTimeQuotas;
use broker::console_users::ConsoleUsers;
use broker::dispatch::Apis;
use broker::start_error::StartError;
use broker::validation::Validator;
use coordination::group_coordinator::{GroupCoordinator, Groups};
use coordination::group_lag::GroupLag;
use coordination::share_partitions::SharePartitions;
use coordination::share_state::StateClient;
use coordination::transactions::{MarkerWriter, TransactionCoordinator, Transactions, Verifier};
use host::{Host, Mutex};
use metadata::Endpoint;
use metrics::telemetry::Telemetry;
use metrics::{Metrics, Watcher};
use protocol::config::Configs;
use protocol::{Str, Uuid};
use replica::cluster::auto_creation::AutoCreation;
use replica::cluster::controller_link::{ControllerEndpoints, ControllerLink, Identity};
use replica::cluster::metadata_cache::MetadataCache;
use replica::cluster::producer_ids::ProducerIds;
use replica::disks::log_dirs::LogDirs;
use replica::fetch_sessions::FetchSessions;
use replica::lifecycle::Lifecycle;
use replica::replication::isr_changes::IsrChanges;
use replica::replication::local_logs::LocalLogs;
use replica::replication::peers::Peers;
use replica::replication::replica_fetchers::{FetcherContext, ReplicaFetchers};
use replica::replication::replicas::Replicas;
use replica::replication::replication_quotas::ReplicationQuotas;
use security::{ClientQuotas, NodeCertificates, NodeSecurity, Unsecured};
use settings::config::{BrokerConfig, Listener};
use settings::parcels::ParcelSettings;
use wire::client::ClientSecurity;
use wire::{Bound, ConnectionQuotas};
use zones::parcels::{Holding, Parcels};

use super::BrokerServer;
use crate::dispatch;
use crate::maintenance::expected_time;
use crate::maintenance::log_dir_moves::LogDirMoves;
use crate::monitoring::history::History;
use crate::monitoring::http;

/// The components on which the others are built.
struct Base {
    logs: LocalLogs,
    held: Arc<Holding>,
    link: Arc<ControllerLink>,
    to_brokers: Option<ClientSecurity>,
    metrics: Arc<Metrics>,
    telemetry: Arc<Telemetry>,
    replication_quotas: Arc<ReplicationQuotas>,
    client_quotas: Arc<ClientQuotas>,
}

impl BrokerServer {
    /// Opens the log dirs, binds the ports and starts to join the cluster. `ready` waits until it has joined.
    pub async fn start(
        host: &Host,
        config: BrokerConfig,
        controllers: ControllerEndpoints,
    ) -> Result<Arc<BrokerServer>, StartError> {
        if controllers.nodes.is_empty() {
            return Err(StartError::NoControllers);
        }
        let log_dirs = open_log_dirs(host, &config).await?;
        let metrics = Arc::new(Metrics::new(host));
        let telemetry = Arc::new(telemetry(host, &config, &metrics));
        let metadata = Arc::new(metadata_cache(&config)?);
        let (mut security, links) = secure(host, &config, &metadata)?;
        let client_quotas = Arc::new(client_quotas(&config.server));
        let shared = shared_by_listeners(host, (&metrics, &telemetry), &metadata, &client_quotas);
        let bound = listeners::bind(host, &config, &shared, &mut security).await?;
        let http = http::bind(host, config.http.as_ref(), &mut security, &metrics.registry).await?;
        let endpoints = endpoints(&config.listeners, &bound);
        let identity = identity(host, &config, &log_dirs, endpoints);
        let timeout_ms = config.server.int("controller.quorum.request.timeout.ms").unsigned_abs();
        let link = ControllerLink::new(host, identity, &controllers, links.to_controllers);
        let link = Arc::new(link.with_request_timeout(std::time::Duration::from_millis(timeout_ms.into())));
        let quotas = Arc::new(ReplicationQuotas::new(host.clock(), &config.server));
        let to_brokers = links.to_brokers;
        let (logs, held) =
            local_logs(host, config, (metadata, log_dirs), (&link, &to_brokers), &quotas, &metrics);
        let base = Base {
            logs,
            held,
            link,
            to_brokers,
            metrics,
            telemetry,
            replication_quotas: quotas,
            client_quotas,
        };
        let broker = Arc::new_cyclic(|server| BrokerServer {
            log_cleaner: Arc::default(),
            log_dir_moves: LogDirMoves::default(),
            history: History::new(&base.logs),
            problems: Arc::default(),
            storage_autoscaling: Arc::default(),
            addresses: bound.iter().map(Bound::local_addr).collect(),
            http: http.as_ref().map(http::Bound::port),
            tasks: Mutex::default(),
            quorum: Arc::default(),
            broker: BrokerServer::assemble(base, dispatch::table(server), &security),
        });
        broker.start_tasks(bound, http, shared.quotas, security);
        Ok(broker)
    }

    /// Creates the remaining components. None of them can fail or does any work yet.
    fn assemble(base: Base, apis: Apis, security: &NodeSecurity) -> Arc<Broker> {
        let Base { logs, held, link, to_brokers, metrics, telemetry, replication_quotas, client_quotas } =
            base;
        let host = &logs.host;
        let auto_creation = Arc::new(AutoCreation::new(host, &logs.config.server, &logs.metadata, &link));
        let share_state = Arc::new(StateClient::new(&logs, &auto_creation, to_brokers.clone(), &metrics));
        let groups = Arc::new(GroupCoordinator::new(Groups::new(&logs, &share_state), &logs));
        let marker_writer = MarkerWriter { logs: logs.clone(), groups: Arc::clone(&groups) };
        let kind = Transactions::new(marker_writer.clone(), to_brokers.clone(), metrics.transactions.clone());
        let transactions = Arc::new(TransactionCoordinator::new(kind, &logs));
        let shares = SharePartitions::new(&logs, &share_state, &link, to_brokers.clone(), &metrics);
        Arc::new(Broker {
            host: host.clone(),
            config: Arc::clone(&logs.config),
            cluster_id: Str::from(logs.log_dirs.cluster_id.as_str()),
            log_dirs: Arc::clone(&logs.log_dirs),
            metadata: Arc::clone(&logs.metadata),
            replicas: Arc::clone(&logs.replicas),
            fetch_sessions: Arc::new(FetchSessions::new(
                host,
                session_slots(&logs.config),
                logs.replicas.lag_max(),
            )),
            isr_changes: Arc::new(IsrChanges::new(Arc::clone(&metrics.replication))),
            producer_ids: ProducerIds::new(Arc::clone(&link)),
            share_partitions: Arc::clone(&shares),
            group_lag: Arc::new(GroupLag::new(logs.clone(), groups.clone(), shares, to_brokers.clone())),
            mirrors: Arc::default(),
            apis,
            console_users: ConsoleUsers::new(&logs, &link, security),
            local_configs: security.local_configs(),
            lifecycle: Arc::new(Lifecycle::new(Arc::clone(&link), Arc::clone(&logs.metadata))),
            verifier: Verifier::new(
                &logs,
                Arc::clone(&transactions),
                Arc::clone(&auto_creation),
                to_brokers.clone(),
            ),
            validator: Validator::new(host),
            parcels: Parcels::new(&logs, held, &to_brokers),
            relays: Peers::for_relays(&logs, to_brokers.clone()),
            link_security: to_brokers,
            delivery_calls: Default::default(),
            service_calls: Default::default(),
            has_delivery_tasks: Default::default(),
            service_problems: Default::default(),
            endpoints: link.identity.endpoints.clone(),
            logs,
            groups,
            transactions,
            marker_writer,
            share_state,
            auto_creation,
            link,
            metrics,
            telemetry,
            replication_quotas,
            client_quotas,
        })
    }
}

/// Creates the empty set of replicas and their fetchers.
fn local_logs(
    host: &Host,
    config: BrokerConfig,
    (metadata, log_dirs): (Arc<MetadataCache>, Arc<LogDirs>),
    (link, security): (&Arc<ControllerLink>, &Option<ClientSecurity>),
    quotas: &Arc<ReplicationQuotas>,
    metrics: &Arc<Metrics>,
) -> (LocalLogs, Arc<Holding>) {
    let memory_bytes = ParcelSettings::of(&metadata.current(), &config.server, config.node_id).memory_bytes;
    let held = Holding::new(host.clock(), memory_bytes, &metrics.parcels);
    let fetchers = ReplicaFetchers::new(FetcherContext {
        host: host.clone(),
        node_id: config.node_id,
        server: Arc::clone(&config.server),
        listener: config.inter_broker_listener.clone(),
        security: security.clone(),
        metadata: Arc::clone(&metadata),
        link: Arc::clone(link),
        log_dirs: Arc::clone(&log_dirs),
        quotas: Arc::clone(quotas),
        held: held.clone(),
        broken: config.broken,
    });
    let replicas = Arc::new(Replicas::new(host, &config, log_dirs.clone(), fetchers, metrics.clone()));
    (LocalLogs { host: host.clone(), config: Arc::new(config), metadata, log_dirs, replicas }, held)
}

/// Also reads the time that the last run stored, before anything can be deleted by a wrong clock.
async fn open_log_dirs(host: &Host, config: &BrokerConfig) -> Result<Arc<LogDirs>, StartError> {
    let log_dirs = LogDirs::open(host, &config.log_dirs, config.cluster_id.clone(), config.node_id).await?;
    expected_time::recall(host, &log_dirs).await;
    Ok(Arc::new(log_dirs))
}

/// How this broker authenticates to other nodes; None if no authentication is required.
struct Links {
    to_brokers: Option<ClientSecurity>,
    to_controllers: Option<ClientSecurity>,
}

fn secure(
    host: &Host,
    config: &BrokerConfig,
    metadata: &Arc<MetadataCache>,
) -> Result<(NodeSecurity, Links), Unsecured> {
    let metadata = Arc::clone(metadata) as Arc<dyn security::Metadata>;
    let mut security =
        NodeSecurity::new(host, config.node_id, config.properties(), metadata, config.text_fetcher.clone());
    let (brokers, controllers) = (&config.inter_broker_listener, &config.controller_listener);
    let protocol = config.inter_broker_protocol();
    let links = Links {
        to_brokers: security.link(brokers, protocol, "sasl.mechanism.inter.broker.protocol")?,
        to_controllers: security.link(
            controllers,
            config.controller_protocol,
            "sasl.mechanism.controller.protocol",
        )?,
    };
    Ok((security, links))
}

/// Loads the security configuration, including certificates and keys, as a start would.
///
/// # Errors
///
/// Any error that would abort the start.
pub fn check_security(host: &Host, config: &BrokerConfig) -> Result<NodeCertificates, StartError> {
    let (mut security, _) = secure(host, config, &Arc::default())?;
    for listener in &config.listeners {
        security.listener(&listener.name, listener.protocol)?;
    }
    if let Some(http) = &config.http {
        security.listener(http::LISTENER, http.protocol)?;
    }
    security.authorizer()?;
    Ok(security.certificates())
}

fn shared_by_listeners(
    host: &Host,
    (metrics, telemetry): (&Arc<Metrics>, &Arc<Telemetry>),
    metadata: &Arc<MetadataCache>,
    client_quotas: &Arc<ClientQuotas>,
) -> listeners::Shared {
    let request_time_quotas = RequestTimeQuotas {
        clock: host.clock().clone(),
        metadata: Arc::clone(metadata),
        quotas: Arc::clone(client_quotas),
    };
    listeners::Shared {
        quotas: ConnectionQuotas::unlimited(),
        request_time_quotas: Arc::new(request_time_quotas),
        watcher: Arc::new(Watcher { metrics: Arc::clone(metrics), telemetry: Arc::clone(telemetry) }),
        metadata: Arc::clone(metadata),
    }
}

fn metadata_cache(config: &BrokerConfig) -> Result<MetadataCache, Unsecured> {
    let authorizer = security::rules(&config.properties()).map_err(Unsecured::Authorizer)?;
    Ok(MetadataCache::new(authorizer))
}

/// The current window counts as used, as in Kafka.
fn client_quotas(server: &Configs) -> ClientQuotas {
    let windows = server.int("quota.window.num").saturating_sub(1);
    ClientQuotas::of_windows(windows, server.int("quota.window.size.seconds"))
}

fn telemetry(host: &Host, config: &BrokerConfig, metrics: &Metrics) -> Telemetry {
    let bytes_max = usize::try_from(config.server.int("telemetry.max.bytes")).unwrap_or(0);
    Telemetry::new(host.clock().clone(), host.entropy().clone(), bytes_max, &metrics.registry)
}

/// The identity with which this incarnation registers.
fn identity(host: &Host, config: &BrokerConfig, log_dirs: &LogDirs, endpoints: Vec<Endpoint>) -> Identity {
    let new = Uuid::from_random(|| host.entropy().u128());
    Identity {
        node_id: config.node_id,
        cluster_id: Str::from(log_dirs.cluster_id.as_str()),
        incarnation_id: log_dirs.unconfirmed_incarnation().unwrap_or(new),
        endpoints,
        rack: config.rack.clone(),
        log_dirs: log_dirs.ids(),
        previous_broker_epoch: log_dirs.previous_broker_epoch(),
        serves_registry: !config.server.string("weir.registry.address").is_empty(),
    }
}

fn session_slots(config: &BrokerConfig) -> usize {
    usize::try_from(config.server.int("max.incremental.fetch.session.cache.slots")).unwrap_or(0)
}

/// The advertised endpoints, with the ports that were actually bound.
fn endpoints(listeners: &[Listener], bound: &[Bound]) -> Vec<Endpoint> {
    let endpoint = |(listener, bound): (&Listener, &Bound)| {
        Some(Endpoint {
            name: listener.name.clone(),
            host: listener.advertised_host.clone()?,
            port: match listener.advertised_port {
                0 => bound.local_addr().port(),
                port => port,
            },
            security_protocol: listener.protocol.id(),
        })
    };
    listeners.iter().zip(bound).filter_map(endpoint).collect()
}
