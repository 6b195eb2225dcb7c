//! Why a step of a mirror has failed, or has to wait.

use metadata::pair::calls::Failure;
use protocol::ErrorCode;
use wire::client::{CallError, ClusterError, SecurityError};

use super::source::to_message;

#[derive(Debug, thiserror::Error)]
pub enum SyncError {
    #[error("{}", to_message(.0))]
    Source(#[from] ClusterError),
    #[error(transparent)]
    Security(#[from] SecurityError),
    #[error(transparent)]
    Controller(#[from] CallError),
    #[error(transparent)]
    Coordinator(#[from] ErrorCode),
    #[error(transparent)]
    Pair(#[from] Failure),
    #[error("the mirror is not running")]
    NotRunning,
    #[error("some objects of the primary are not stored yet")]
    ObjectsRemain,
    #[error("a group coordinator is unavailable in one of the clusters")]
    UnknownGroups,
    #[error("the leader of a copy does not respond")]
    UnknownEnds,
    #[error("{0}")]
    ShareOffsets(String),
    #[error(
        "cannot copy {0} ACLs of the source: authorizer.class.name is not set on these \
         nodes"
    )]
    NoAuthorizer(usize),
    #[error("the source does not allow this user to describe {0}")]
    DescribeDenied(String),
    #[error("the source failed to describe {what} ({code})")]
    DescribeFailed { what: String, code: ErrorCode },
    #[error("cannot copy {what}: {why}")]
    NotStored { what: String, why: String },
    #[error("records forwarded to the source have not been copied back yet")]
    Forwarding,
    #[error("copied up to {end} of {source_end}")]
    Behind { end: i64, source_end: i64 },
    #[error("the local coordinator rejected the commit: {0:?}")]
    Commit(Result<Vec<ErrorCode>, ErrorCode>),
    #[error("share groups are disabled: set the feature share.version")]
    NoShareGroups,
    #[error("the size in tiered storage is not known yet")]
    UnknownSize,
    #[error("this broker's time is not confirmed yet")]
    UnknownTime,
    #[error("the age of the records cannot be read")]
    UnknownAge,
    #[error("{0}: grant DESCRIBE_CONFIGS there")]
    ConfigsDenied(ErrorCode),
}
