//! Why a node cannot start, or has stopped.

use std::io;

#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error(transparent)]
    Config(#[from] protocol::config::ConfigError),
    #[error(transparent)]
    Endpoint(#[from] protocol::config::EndpointError),
    #[error(transparent)]
    BrokerConfig(#[from] broker::ConfigError),
    #[error(transparent)]
    Security(#[from] security::Unsecured),
    #[error(transparent)]
    Format(#[from] crate::format::FormatError),
    #[error(transparent)]
    Controller(#[from] controller::StartError),
    #[error(transparent)]
    Broker(#[from] broker::StartError),
    /// The text names the setting, so that `Settings::with_place` can add where it was set.
    #[error("{0}")]
    Setting(String),
    #[error("{0}")]
    ObjectStore(String),
    #[error("{0}")]
    AuditLog(String),
    /// A running controller, broker or worker has given up.
    #[error("{0}")]
    Failed(String),
    #[error("cannot install signal handlers: {0}")]
    Signals(io::Error),
    #[error("stopped by RebootBroker; this exit code makes systemd or Kubernetes start the node again")]
    Reboot,
    #[error("weir.aws.account.id must have 12 digits")]
    AwsAccount,
    #[error("weir.aws.cluster.name must have 1 to 100 letters, digits, '-' or '_'")]
    AwsClusterName,
    #[error("cannot start the threads of the AWS listener: {0}")]
    AwsThreads(io::Error),
    #[error("the AWS listener needs an advertised inter-broker listener")]
    NoInterBrokerListener,
    #[error("the AWS listener has stopped")]
    AwsStopped,
    #[error("cannot listen on {setting}={address}: {error}")]
    Listen { setting: &'static str, address: String, error: io::Error },
}
