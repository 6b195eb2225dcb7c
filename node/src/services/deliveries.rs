//! Gives a broker its dispatcher of deliveries, and a worker unless deliveries run only in separate processes.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use broker::Broker;
use delivery::allowed::{AllowedDestinations, LOOPBACK};
use delivery::service::{Dispatcher, DispatcherContext, Worker, WorkerContext};
use gateway::Links;
use metadata::Image;
use metadata::deliveries::Delivery;
use protocol::config::Configs;
use registry::Registry;

use self::equipment::{POLL_WAIT, Workplace};
use super::access;
use crate::NodeError;

mod equipment;
pub(crate) mod process;

pub(crate) const ALLOWED: &str = "weir.delivery.allowed.destinations";
const LOG_TARGET: &str = "tools::server::deliveries";
const DEV_DIR: &str = "deliveries";
const REFUSED_WAIT: Duration = Duration::from_secs(10);
const WATCH_TIME: Duration = Duration::from_secs(86_400);

/// What `weir server --dev` allows: servers on loopback, and `deliveries` in the working directory.
pub(crate) fn dev_destinations() -> String {
    local_destinations(&std::path::absolute(DEV_DIR).unwrap_or_default())
}

/// The allowed destinations for servers on loopback and the directory with this absolute path.
pub fn local_destinations(path: &Path) -> String {
    // Destinations do not decode a path. A comma would end the entry, which would then allow another directory.
    let directory = format!("file://{}", path.display());
    match AllowedDestinations::parse(&[&directory]) {
        Ok(_) if !directory.contains(',') => format!("{LOOPBACK},{directory}"),
        _ => LOOPBACK.to_owned(),
    }
}

pub(super) fn check(server: &Configs) -> Result<(), NodeError> {
    let entries = server.list(ALLOWED);
    match entries.is_empty() {
        true => Ok(()),
        false => AllowedDestinations::parse(&entries.iter().map(String::as_str).collect::<Vec<_>>())
            .map(drop)
            .map_err(|why| NodeError::Setting(why.to_string())),
    }
}

/// Makes the broker serve the calls of users and workers.
pub fn attach_dispatcher(broker: &Broker, registry: &Arc<Registry>) -> Arc<Dispatcher> {
    let dispatcher = dispatcher_of(broker, Arc::clone(registry));
    let (called, config) = (Arc::clone(&dispatcher), broker.config.clone());
    broker.set_delivery_calls(Box::new(move |cx, call| {
        let (dispatcher, is_inter_broker) = (Arc::clone(&called), config.is_for_nodes(&cx.listener().name));
        Box::pin(async move { dispatcher.call(&cx, is_inter_broker, &call).await })
    }));
    let watched = Arc::clone(&dispatcher);
    broker.has_delivery_tasks.get_or_init(|| Box::new(move || watched.has_tasks()));
    let watched = Arc::clone(&dispatcher);
    broker.service_problems.lock().push(Box::new(move || watched.findings()));
    dispatcher
}

/// Until the first delivery or trial, this costs one task that waits.
pub(super) fn attach(broker: &Arc<Broker>, registry: &Arc<Registry>) {
    let dispatcher = attach_dispatcher(broker, registry);
    let weak = Arc::downgrade(broker);
    broker.host.spawn_isolated("deliveries", async move {
        dispatcher.until_needed().await;
        let Some(broker) = weak.upgrade() else { return };
        broker.ready().await;
        broker.host.spawn_isolated("delivery metrics", Arc::clone(&dispatcher).register_metrics());
        if broker.config.server.bool("weir.delivery.run.on.brokers") {
            let host = broker.host.clone();
            host.spawn_restarting("delivery worker", move || {
                Box::pin(work(worker_of(weak.upgrade(), &dispatcher)))
            });
        }
    });
}

fn dispatcher_of(broker: &Broker, registry: Arc<Registry>) -> Arc<Dispatcher> {
    let (current, watched) = (Arc::clone(&broker.metadata), Arc::clone(&broker.metadata));
    let (server, clock) = (&broker.config.server, broker.host.clock().clone());
    Dispatcher::new(DispatcherContext {
        host: broker.host.clone(),
        broker_id: broker.config.node_id,
        image: Box::new(move || current.applied()),
        until_changed: Box::new(move |known| {
            let (metadata, clock) = (Arc::clone(&watched), clock.clone());
            Box::pin(async move {
                let key = |it: &Delivery| (it.name.clone(), it.version());
                let differs =
                    |image: &Arc<Image>| !Delivery::all(image).map(|it| key(&it)).eq(known.iter().map(key));
                while !metadata.wait_for(&clock, clock.now() + WATCH_TIME, differs).await {}
            })
        }),
        registry: Box::new(move |user, address, request| {
            Box::pin(Arc::clone(&registry).call(user, address, request))
        }),
        metrics: broker.metrics.registry.clone(),
        allowed: server.list(ALLOWED),
        owner_memory_bytes: Some(server.long("weir.delivery.owner.memory.bytes").unsigned_abs())
            .filter(|it| *it > 0),
        owner_trials_max: server.int("weir.delivery.owner.tests.max").unsigned_abs() as usize,
        audit_log: broker.config.audit_log.clone(),
        runs_on_brokers: server.bool("weir.delivery.run.on.brokers"),
    })
}

/// None after the broker has stopped.
fn worker_of(broker: Option<Arc<Broker>>, dispatcher: &Arc<Dispatcher>) -> Option<(host::Host, Worker)> {
    let broker = broker?;
    let (node, server, id) = (access::on_broker(&broker)?, &broker.config.server, broker.config.node_id);
    let dir = server.string("weir.delivery.credentials.dir");
    let workplace = Workplace {
        bootstrap: node.bootstrap.clone(),
        security: node.security.clone(),
        threads: server.int("weir.delivery.threads").unsigned_abs() as usize,
        has_low_priority: true,
        takes_weak: server.bool("weir.ssl.weak.certificates.enable"),
        created_dir: (server.list(ALLOWED).join(",") == dev_destinations()).then(|| DEV_DIR.into()),
        credentials_dir: (!dir.is_empty()).then(|| dir.into()),
    };
    let links =
        Arc::new(Links::new(&broker.host, security::DELIVERY_CLIENT_ID, node.bootstrap, node.security));
    let dispatcher = Arc::clone(dispatcher);
    let worker = Worker::new(WorkerContext {
        client: links.own_client(&(node.image)(), POLL_WAIT),
        name: format!("broker {id}"),
        broker_id: Some(id),
        memory_bytes: server.long("weir.delivery.memory.bytes").unsigned_abs(),
        equip: Box::new(move || workplace.equip()),
        until_needed: Box::new(move || {
            let dispatcher = Arc::clone(&dispatcher);
            Box::pin(async move { dispatcher.until_needed().await })
        }),
    });
    Some((broker.host.clone(), worker))
}

async fn work(worker: Option<(host::Host, Worker)>) {
    let Some((host, mut worker)) = worker else { return };
    loop {
        let error = worker.run().await;
        tracing::warn!(target: LOG_TARGET, %error, "this broker cannot run deliveries; retrying");
        host.clock().sleep(REFUSED_WAIT).await;
    }
}
