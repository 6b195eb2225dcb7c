//! Gives a broker the service for access keys, streams and configurations, and opens `weir.aws.address` if it is set.

use std::io::ErrorKind;
use std::sync::{Arc, Weak};

use aws::{Condition, ListenerConfig, LocalBroker, Store};
use balancer::Balancer;
use broker::Broker;
use gateway::Links;
use host::{Clock, Host, Instant};
use metadata::Image;
use metadata::documents::{Outcome, Transaction};
use protocol::config::Configs;
use protocol::ids::PartitionId;
use protocol::messages::EnvelopeRequest;
use replica::cluster::metadata_cache::MetadataCache;
use security::console;
use tokio::sync::Notify;
use wire::BoxFuture;

use super::access;
use super::http_port::ServicePort;
use super::threads::Threads;
use crate::NodeError;

const LOG_TARGET: &str = "tools::server::aws";
pub(crate) const PORT: ServicePort = ServicePort {
    listener: aws::LISTENER,
    address: "weir.aws.address",
    protocol: "weir.aws.security.protocol",
    dev_address: "127.0.0.1:4567",
};

pub(super) fn check(server: &Configs) -> Result<(), NodeError> {
    let account = server.string("weir.aws.account.id");
    if account.len() != 12 || !account.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(NodeError::AwsAccount);
    }
    let name = metadata::deliveries::check_name(&server.string("weir.aws.cluster.name"));
    name.map_err(|_| NodeError::AwsClusterName)
}

/// Until the first call or reshard, this costs one task that waits. `reboots` is notified when a user reboots the broker.
/// The calls to the `balancer` arrive in the same field.
pub fn attach(broker: &Arc<Broker>, balancer: Option<Arc<Balancer>>, reboots: Arc<Notify>) -> Arc<Store> {
    let (host, config, properties) = (&broker.host, &broker.config, broker.config.properties());
    let local = Local {
        broker: Arc::downgrade(broker),
        metadata: Arc::clone(&broker.metadata),
        clock: host.clock().clone(),
        reboots,
    };
    let store = Arc::new(Store {
        host: host.clone(),
        broker: Box::new(local),
        node_id: config.node_id,
        cluster_id: broker.cluster_id.to_string(),
        server: Arc::clone(&config.server),
        authorizer: security::rules(&properties).expect("the broker has started with these settings"),
        properties,
        audit_log: config.audit_log.clone(),
        caught_up: Default::default(),
        registry_port: Default::default(),
    });
    let (called, sealing) = (Arc::clone(&store), Arc::clone(&store));
    broker.set_service_calls(Box::new(move |cx, call| {
        let reply = balancer.as_ref().and_then(|balancer| balancer.call(&cx, &call));
        reply.unwrap_or_else(|| Arc::clone(&called).call(cx, call))
    }));
    host.spawn_restarting("shard sealer", move || Arc::clone(&sealing).seal_shards());
    store
}

/// With `is_optional`, a busy port is only a warning.
pub(super) async fn serve(
    broker: &Arc<Broker>,
    store: Arc<Store>,
    is_optional: bool,
) -> Result<(), NodeError> {
    if broker.config.server.string(PORT.address).is_empty() {
        return Ok(());
    }
    let count = broker.config.server.int("weir.aws.threads").unsigned_abs() as usize;
    let (threads, host) = Threads::start("weir-aws", count, false).map_err(NodeError::AwsThreads)?;
    listen(broker, store, &host, is_optional).await?;
    broker.host.spawn("aws threads", async move {
        let _kept = threads;
        std::future::pending::<()>().await;
    });
    Ok(())
}

/// The requests run on `host`.
pub async fn listen(
    broker: &Arc<Broker>,
    store: Arc<Store>,
    host: &Host,
    is_optional: bool,
) -> Result<(), NodeError> {
    let node = access::on_broker(broker).ok_or(NodeError::NoInterBrokerListener)?;
    let (address, tls, authenticator) =
        (broker.config.server.string(PORT.address), PORT.start_tls(broker)?, broker.authenticator());
    let (scheme, needs_keys) =
        (if tls.is_some() { "https" } else { "http" }, authenticator.identify(None, &[]).user.is_none());
    let config = ListenerConfig {
        host: host.clone(),
        address: address.clone(),
        tls,
        links: Arc::new(Links::new(host, aws::CLIENT_ID, node.bootstrap, node.security)),
        inter_broker_listener: broker.config.inter_broker_listener.to_string(),
        authenticator,
        metrics: broker.metrics.registry.clone(),
    };
    match aws::serve(store, config).await.map_err(|_| NodeError::AwsStopped)? {
        Ok(bound) => {
            tracing::info!(target: LOG_TARGET, "AWS listener at {scheme}://{bound}");
            if scheme == "http" && needs_keys && !bound.ip().is_loopback() {
                tracing::warn!(target: LOG_TARGET, "the AWS listener receives signed requests without TLS; set weir.aws.security.protocol=SSL");
            }
        }
        Err(error) if is_optional && error.kind() == ErrorKind::AddrInUse => {
            tracing::warn!(target: LOG_TARGET, %address, "the AWS listener's port is in use; set weir.aws.address to serve it on another");
        }
        Err(error) => return Err(NodeError::Listen { setting: PORT.address, address, error }),
    }
    Ok(())
}

struct Local {
    broker: Weak<Broker>,
    metadata: Arc<MetadataCache>,
    clock: Clock,
    reboots: Arc<Notify>,
}

impl LocalBroker for Local {
    fn image(&self) -> Arc<Image> {
        self.metadata.current()
    }

    fn wait_for<'a>(
        &'a self,
        deadline: Instant,
        condition: Condition<'a>,
    ) -> BoxFuture<'a, Option<Arc<Image>>> {
        Box::pin(async move {
            self.metadata
                .wait_for(&self.clock, deadline, |image| condition(image))
                .await
                .then(|| self.metadata.applied())
        })
    }

    fn commit<'a>(
        &'a self,
        transaction: &'a Transaction,
        deadline: Instant,
    ) -> BoxFuture<'a, Option<Outcome>> {
        Box::pin(async move {
            let (broker, request_data) = (self.broker.upgrade()?, console::encode(transaction));
            // The connection to the controller must belong to the broker's threads.
            let link = Arc::clone(&broker.link);
            let call = async move {
                link.forward(&EnvelopeRequest { request_data, ..Default::default() }, deadline).await
            };
            console::decode(&broker.host.spawn_isolated("document change", Box::pin(call)).await.ok()?.ok()?)
        })
    }

    fn durable_end(&self, partition: PartitionId) -> BoxFuture<'_, Option<i64>> {
        let replica = self.broker.upgrade().and_then(|broker| broker.replicas.find(partition));
        Box::pin(async move { Some(replica?.durable_end().await?.0) })
    }

    fn formatted_ms(&self) -> BoxFuture<'_, Option<i64>> {
        Box::pin(async move {
            let dir = Arc::clone(self.broker.upgrade()?.log_dirs.all().find(|dir| dir.is_usable())?);
            let path = dir.files.path().join("meta.properties");
            let job = dir.disk.read_slow(move |fs| fs.open(&path, host::OpenMode::Read)?.modified_ms());
            dir.unless_stalled(job).await?.ok()?.ok()
        })
    }

    fn is_ready(&self) -> bool {
        self.broker.upgrade().is_some_and(|broker| broker.is_ready() && !broker.awaits_restore())
    }

    fn reboot(&self) {
        self.reboots.notify_one();
    }
}
