//! Why the directories of a node cannot be formatted.

use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    #[error(transparent)]
    Disk(#[from] host::DiskGone),
    #[error(transparent)]
    Dir(#[from] storage::LogDirError),
    #[error(transparent)]
    Voters(#[from] protocol::config::EndpointError),
    #[error("set CLUSTER_ID to the same value on all nodes")]
    NoClusterId,
    #[error("this node is not a controller: omit --standalone and --initial-controllers")]
    NotController,
    #[error(
        "controller.quorum.voters already defines the initial controllers: remove that setting, or \
         omit --standalone, --initial-controllers and --no-initial-controllers"
    )]
    StaticVoters,
    #[error("--no-initial-controllers requires the setting controller.quorum.bootstrap.servers")]
    NoBootstrapServers,
    #[error(
        "one of --standalone, --initial-controllers and --no-initial-controllers is required, because \
         controller.quorum.voters is not set"
    )]
    NoQuorumOption,
    #[error("controller.listener.names matches no listener of this node")]
    NoListener,
    #[error("--initial-controllers lists a node twice")]
    RepeatedVoter,
    #[error(
        "--initial-controllers does not include node {0}; use --no-initial-controllers to format it as an observer"
    )]
    NotListed(i32),
    #[error("{0} is already formatted; use --ignore-formatted to skip it and format the other directories")]
    Formatted(PathBuf),
    #[error("{path}: {error}")]
    Write { path: PathBuf, error: std::io::Error },
    #[error("--add-scram: {0}; example: SCRAM-SHA-512=[name=admin,password=...]")]
    ScramUser(&'static str),
}
