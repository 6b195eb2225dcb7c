//! Why a command cannot work on the files of a stopped node.

use std::io;
use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error(transparent)]
    Disk(#[from] host::DiskGone),
    #[error(transparent)]
    Dir(#[from] storage::LogDirError),
    #[error(transparent)]
    Format(#[from] crate::format::FormatError),
    #[error(transparent)]
    Controller(#[from] controller::StartError),
    #[error(transparent)]
    Store(#[from] io::Error),
    #[error("cannot write the metadata: {0}")]
    Write(io::Error),
    #[error("{0} is in use; stop the node first")]
    InUse(PathBuf),
    #[error("cannot read {dir}: {error}")]
    Read { dir: PathBuf, error: io::Error },
    #[error(
        "this node has no metadata; run the command on a controller that has it, or \
         `weir storage rebuild-metadata` if none has"
    )]
    NoMetadata,
    #[error("this node is already the only voter; start it")]
    OnlyVoter,
    #[error("controller {id} accepts connections at {address}; stop all nodes first")]
    Running { id: i32, address: String },
    #[error("node {0} is not a controller; select one with --controller")]
    NotController(i32),
    #[error("controller.quorum.voters does not list node {0}")]
    NotVoter(i32),
    #[error("--topic-id {0} selects no topic; `weir storage logs` shows the ids")]
    NoTopic(protocol::Uuid),
    #[error("{path}: {error}")]
    Reinstate { path: PathBuf, error: io::Error },
}

/// Commands only print it.
impl From<RecoveryError> for String {
    fn from(error: RecoveryError) -> String {
        error.to_string()
    }
}
