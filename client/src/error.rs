//! The errors of producers and consumers, and their classification.

use protocol::ErrorCode;
use wire::client::{CallError, ClusterError};

/// The reason why a producer or consumer failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ClientError {
    /// A request failed, or a broker returned an error code.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The client found the fault itself. `resource` names the partition, group or transactional id.
    #[error("{message}")]
    Local { kind: ErrorKind, resource: String, message: String },
}

/// What went wrong, as far as a caller needs it to choose a reaction or an HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// No connection, no leader or no coordinator.
    Unavailable,
    /// The request may or may not have been handled.
    TimedOut,
    /// TLS or SASL failed.
    Unauthenticated,
    /// No ACL or policy allows it.
    Forbidden,
    NotFound,
    AlreadyExists,
    /// The request is valid, but not in the resource's current state.
    Conflict,
    /// A newer producer or member has taken over.
    Fenced,
    /// The request or the record can never succeed.
    Invalid,
    TooLarge,
    Throttled,
    /// The broker lacks the request, its version or the feature.
    Unsupported,
    /// The log no longer has the position, because of retention or truncation.
    OutOfRange,
    /// A batch or a response cannot be decoded.
    Corrupt,
    Other,
}

impl ErrorKind {
    pub fn of_code(code: ErrorCode) -> ErrorKind {
        use ErrorCode as Code;
        match code {
            Code::RequestTimedOut => ErrorKind::TimedOut,
            Code::SaslAuthenticationFailed | Code::UnsupportedSaslMechanism | Code::IllegalSaslState => {
                ErrorKind::Unauthenticated
            }
            Code::PolicyViolation | Code::TopicDeletionDisabled => ErrorKind::Forbidden,
            Code::UnknownTopicOrPartition | Code::UnknownTopicId | Code::BrokerIdNotRegistered => {
                ErrorKind::NotFound
            }
            Code::TopicAlreadyExists | Code::DuplicateResource => ErrorKind::AlreadyExists,
            Code::NonEmptyGroup
            | Code::GroupSubscribedToTopic
            | Code::ReassignmentInProgress
            | Code::RebalanceInProgress
            | Code::ConcurrentTransactions
            | Code::InvalidTxnState => ErrorKind::Conflict,
            Code::ProducerFenced
            | Code::InvalidProducerEpoch
            | Code::FencedInstanceId
            | Code::FencedMemberEpoch
            | Code::IllegalGeneration
            | Code::UnknownMemberId => ErrorKind::Fenced,
            Code::MessageTooLarge | Code::RecordListTooLarge | Code::OffsetMetadataTooLarge => {
                ErrorKind::TooLarge
            }
            Code::ThrottlingQuotaExceeded => ErrorKind::Throttled,
            Code::SecurityDisabled => ErrorKind::Unsupported,
            Code::OffsetOutOfRange => ErrorKind::OutOfRange,
            Code::CorruptMessage => ErrorKind::Corrupt,
            code if code.name().ends_with("_AUTHORIZATION_FAILED") => ErrorKind::Forbidden,
            code if code.name().ends_with("_NOT_FOUND") => ErrorKind::NotFound,
            code if code.name().starts_with("UNSUPPORTED_") => ErrorKind::Unsupported,
            code if code.is_retriable() => ErrorKind::Unavailable,
            code if code.name().starts_with("INVALID_") => ErrorKind::Invalid,
            _ => ErrorKind::Other,
        }
    }

    fn of_call(error: &CallError) -> ErrorKind {
        match error {
            CallError::Closed { .. } | CallError::Connect { .. } => ErrorKind::Unavailable,
            CallError::Untrusted { .. } => ErrorKind::Unauthenticated,
            CallError::TimedOut { .. } => ErrorKind::TimedOut,
            CallError::NoVersion { .. } => ErrorKind::Unsupported,
            CallError::Encode(_) => ErrorKind::Invalid,
            CallError::Decode { .. } => ErrorKind::Corrupt,
        }
    }
}

impl ClientError {
    pub fn local(kind: ErrorKind, resource: impl Into<String>, message: impl Into<String>) -> ClientError {
        ClientError::Local { kind, resource: resource.into(), message: message.into() }
    }

    pub fn kind(&self) -> ErrorKind {
        match self {
            ClientError::Cluster(ClusterError::Call(error)) => ErrorKind::of_call(error),
            ClientError::Cluster(ClusterError::Refused { code, .. }) => ErrorKind::of_code(*code),
            ClientError::Cluster(ClusterError::Incomplete(_)) => ErrorKind::Corrupt,
            ClientError::Cluster(ClusterError::NoBootstrap) => ErrorKind::Invalid,
            ClientError::Local { kind, .. } => *kind,
        }
    }

    /// Kafka's error code, if a broker returned one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ClientError::Cluster(error) => error.code(),
            ClientError::Local { .. } => None,
        }
    }

    /// The topic, partition, group or transactional id that the error is about.
    pub fn resource(&self) -> Option<&str> {
        match self {
            ClientError::Cluster(ClusterError::Refused { what, .. }) => Some(what),
            ClientError::Cluster(_) => None,
            ClientError::Local { resource, .. } => Some(resource),
        }
    }

    /// Whether the same call may succeed later.
    pub fn is_retriable(&self) -> bool {
        match self {
            ClientError::Cluster(error) => error.is_retriable(),
            ClientError::Local { kind, .. } => {
                matches!(kind, ErrorKind::Unavailable | ErrorKind::TimedOut | ErrorKind::Throttled)
            }
        }
    }
}

impl From<CallError> for ClientError {
    fn from(error: CallError) -> ClientError {
        ClientError::Cluster(error.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_code_gives_the_kind_and_whether_a_retry_can_help() {
        for (code, kind, is_retriable) in [
            (ErrorCode::TopicAuthorizationFailed, ErrorKind::Forbidden, false),
            (ErrorCode::GroupIdNotFound, ErrorKind::NotFound, false),
            (ErrorCode::NotLeaderOrFollower, ErrorKind::Unavailable, true),
            (ErrorCode::ThrottlingQuotaExceeded, ErrorKind::Throttled, true),
            (ErrorCode::InvalidReplicationFactor, ErrorKind::Invalid, false),
            (ErrorCode::ProducerFenced, ErrorKind::Fenced, false),
            (ErrorCode::UnsupportedVersion, ErrorKind::Unsupported, false),
            (ErrorCode::UnknownServerError, ErrorKind::Other, false),
        ] {
            let error =
                ClientError::from(ClusterError::check(|| "t-0".into(), code.code(), None).unwrap_err());
            assert_eq!((error.kind(), error.is_retriable()), (kind, is_retriable), "{code}");
            assert_eq!((error.code(), error.resource()), (Some(code), Some("t-0")));
        }
    }
}
