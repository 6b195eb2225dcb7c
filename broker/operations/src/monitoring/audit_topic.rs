//! Publishes this node's audit log to `weir.audit.topic`.
//!
//! The record key is the node id, and a node's records go to one partition in order. A crash can cause duplicates,
//! which `weir audit verify --topic` accepts. While the topic is not writable, lines wait in the audit log file.

use std::time::Duration;

use host::{Host, WarningLimiter};
use metadata::Endpoint;
use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::messages::CreateTopicsRequest;
use protocol::{ErrorCode, Records, Str, bounds};
use replica::cluster::auto_creation;
use replica::cluster::controller_link::ControllerLink;
use replica::cluster::metadata_cache::MetadataCache;
use security::NumberedLine;
use settings::config::BrokerConfig;
use wire::client::{ClientSecurity, Cluster, ClusterOptions, NodeOptions};

const RETRY_WAIT: Duration = Duration::from_secs(5);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, thiserror::Error)]
enum PublishError {
    #[error(transparent)]
    Produce(#[from] wire::client::ClusterError),
    #[error(transparent)]
    Controller(#[from] wire::client::CallError),
    #[error("cannot create the topic: {0}")]
    Creation(ErrorCode),
}

/// The components that the writer of the audit topic uses.
pub(crate) struct AuditContext<'a> {
    pub(crate) host: &'a Host,
    pub(crate) config: &'a BrokerConfig,
    pub(crate) metadata: &'a MetadataCache,
    pub(crate) link: &'a ControllerLink,
    pub(crate) advertised: &'a [Endpoint],
    /// The credentials with which this broker connects to brokers.
    pub(crate) security: Option<&'a ClientSecurity>,
}

/// Runs until the broker stops. Cancellation is safe: the next run resends unacknowledged lines.
pub(crate) async fn run(context: &AuditContext<'_>) {
    let topic = Str::from(context.config.server.string("weir.audit.topic"));
    let Some(log) = context.config.audit_log.clone().filter(|_| !topic.is_empty()) else { return };
    let cluster = client(context);
    let clock = context.host.clock();
    let warnings = WarningLimiter::new(clock, 1, WARNING_INTERVAL);
    loop {
        let lines = log.unpublished().await;
        match publish(context, &cluster, &topic, &lines).await {
            Ok(last) => {
                warnings.reset();
                log.published(last).await;
            }
            Err(why) => {
                if warnings.admit().is_some() {
                    logging::warn!( %topic, why = why.to_string(), "cannot write the audit log to weir.audit.topic; retrying");
                }
                clock.sleep(RETRY_WAIT).await;
            }
        }
    }
}

/// A client of this broker's own cluster, with the inter-broker credentials.
fn client(context: &AuditContext<'_>) -> Cluster {
    let own =
        context.advertised.iter().find(|endpoint| endpoint.name == *context.config.inter_broker_listener);
    let address = own.map(|endpoint| format!("{}:{}", endpoint.host, endpoint.port));
    let node = NodeOptions { security: context.security.cloned(), ..NodeOptions::default() };
    Cluster::new(context.host, address, ClusterOptions { node, ..ClusterOptions::default() })
}

/// Returns the number of the last line.
async fn publish(
    context: &AuditContext<'_>,
    cluster: &Cluster,
    topic: &Str,
    lines: &[NumberedLine],
) -> Result<u64, PublishError> {
    let found = context.metadata.applied().topics.by_name(topic).map(|topic| topic.partition_count());
    let partitions = match found {
        Some(count) => count,
        None => create(context, topic).await?,
    };
    let (key, now_ms) = (context.config.node_id.to_string(), context.host.clock().wall_ms());
    let mut batch = BatchBuilder::new(BatchOptions::default());
    for line in lines {
        batch.append(now_ms, Some(key.as_bytes()), Some(line.text.as_bytes()), &[]);
    }
    let (records, at) =
        (Records::from(batch.finish().to_bytes()), context.config.node_id % partitions.max(1));
    cluster.produce_batch(topic, at, records, -1).await?;
    Ok(lines.last().map_or(0, |line| line.sequence))
}

/// Creates the topic with the broker's defaults. Returns its partition count.
async fn create(context: &AuditContext<'_>, topic: &Str) -> Result<i32, PublishError> {
    let shape = auto_creation::shape(&context.metadata.current(), &context.config.server, topic);
    let (count, timeout_ms) = (shape.num_partitions, bounds::FORWARD_TIMEOUT.as_millis() as i32);
    let request = CreateTopicsRequest { topics: vec![shape], timeout_ms, ..Default::default() };
    let response = context.link.call_once(&request).await?;
    match ErrorCode::from_code(response.topics.first().map_or(0, |topic| topic.error_code)) {
        ErrorCode::None => Ok(count),
        // Another node created it first; it will appear in the metadata soon.
        code => Err(PublishError::Creation(code)),
    }
}
