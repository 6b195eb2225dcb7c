//! Starts the parts of a node in order, and stops them after a signal or a failure.

use std::sync::Arc;
use std::time::Duration;

use controller::Controller;
use host::Host;
use operations::{BrokerServer, QuorumSource};
use tokio::sync::Notify;

use crate::NodeError;
use crate::plan::{Plan, properties_of};
use crate::{aws_credentials, external, format, remote_storage, volume_claim, volume_command};

const LOG_TARGET: &str = "tools::server";
/// The response to a reboot leaves first.
const REBOOT_DELAY: Duration = Duration::from_millis(500);

/// Starts the node's roles, waits for a signal or a failure, and shuts down. The broker stops first, while the
/// controller can still move its leaders.
pub async fn serve(host: Host, mut plan: Plan) -> Result<(), NodeError> {
    if let Some(first) = plan.first_start.take() {
        format::at_first_start(&host, &plan, plan.cluster_id.clone(), first).await?;
    }
    if let Some(config) = &mut plan.broker {
        config.bucket = remote_storage::open(&host, &config.server)?;
        config.parcel_bucket = remote_storage::open_for_parcels(&host, &config.server)?;
    }
    let audit = match plan.audit.take() {
        Some(settings) => Some(settings.open(&host).await?),
        None => None,
    };
    let auditor = audit.clone().map(|log| log as Arc<dyn wire::Auditor>);
    if let Some(config) = &mut plan.controller {
        config.auditor = auditor.clone();
        config.text_fetcher = Some(external::fetcher(&host));
    }
    if let Some(config) = &mut plan.broker {
        config.auditor = auditor;
        config.audit_log = audit.clone();
    }
    let alone = plan.controller.as_ref().filter(|_| plan.broker.is_none());
    let alone = alone.map(|config| (config.node_id, properties_of(config)));
    let controller = match plan.controller.take() {
        Some(config) => Some(Arc::new(Controller::start(&host, config).await?)),
        None => None,
    };
    if let (Some((node_id, properties)), Some(controller)) = (alone, &controller) {
        let port = match &plan.http {
            Some(http) => {
                let known = (controller.certificates(), quorum_source(controller));
                let served = operations::serve_controller(&host, http, node_id, properties, known).await;
                served?
            }
            None => None,
        };
        std::mem::take(&mut plan.services).start_on_controller(&host, controller, port.as_ref());
    }
    // Stop the controller and close its store even if the broker fails to start.
    let ended = serve_broker(&host, plan, controller.as_ref()).await;
    if let Some(controller) = &controller {
        controller.stop().await;
    }
    if let Some(audit) = &audit {
        audit.flush().await;
    }
    ended
}

fn quorum_source(controller: &Arc<Controller>) -> QuorumSource {
    let controller = Arc::clone(controller);
    Arc::new(move || controller.status())
}

/// Runs the broker, if there is one, until a signal or a failure of the node.
async fn serve_broker(
    host: &Host,
    plan: Plan,
    controller: Option<&Arc<Controller>>,
) -> Result<(), NodeError> {
    let reboots = Arc::<Notify>::default();
    let broker = match plan.broker {
        Some(mut config) => {
            config.cluster_id = controller.map(|c| c.cluster_id().clone()).or(plan.cluster_id);
            let by_claim = volume_claim::grower(host, &config.server);
            config.text_fetcher = Some(external::fetcher(host));
            config.aws_credentials =
                config.server.bool("weir.mirror.aws.credentials.enable").then(aws_credentials::of_process);
            config.volume_grower = by_claim.or_else(|| volume_command::grower(host, &config.server));
            let endpoints = plan.quorum.endpoints(controller);
            let broker = BrokerServer::start(host, config, endpoints).await?;
            if let Some(controller) = controller {
                broker.set_quorum_source(quorum_source(controller));
            }
            if let Err(why) = plan.services.start_on_broker(host, &broker, Arc::clone(&reboots)).await {
                broker.stop().await;
                return Err(why);
            }
            Some(broker)
        }
        None => None,
    };
    let ended = tokio::select! {
        biased;
        ended = wait(controller.map(Arc::as_ref), broker.as_deref()) => ended,
        () = reboots.notified() => {
            tracing::info!(target: LOG_TARGET, "stopping for RebootBroker");
            host.clock().sleep(REBOOT_DELAY).await;
            Err(NodeError::Reboot)
        }
    };
    if let Some(broker) = &broker {
        broker.stop().await;
    }
    ended
}

/// Waits for a shutdown signal or a failure of the controller or broker.
async fn wait(controller: Option<&Controller>, broker: Option<&BrokerServer>) -> Result<(), NodeError> {
    let controller_failed = async {
        match controller {
            Some(controller) => controller.failed().await,
            None => std::future::pending().await,
        }
    };
    let broker_failed = async {
        match broker {
            Some(broker) => broker.failed().await,
            None => std::future::pending().await,
        }
    };
    // Cancellation is safe: no future keeps anything that another outcome needs.
    tokio::select! {
        biased;
        signal = host::real::until_stopped() => {
            let signal = signal.map_err(NodeError::Signals)?;
            tracing::info!(target: LOG_TARGET, signal, "stopping");
            Ok(())
        }
        why = controller_failed => Err(NodeError::Failed(why)),
        why = broker_failed => Err(NodeError::Failed(why)),
    }
}
