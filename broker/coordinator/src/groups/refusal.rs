//! An error code with a message for the client, and the errors that several types of groups return.

use protocol::ErrorCode;

/// The reason for rejecting a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    pub code: ErrorCode,
    pub message: String,
}

impl Refusal {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Refusal {
        Refusal { code, message: message.into() }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Refusal {
        Refusal::new(ErrorCode::InvalidRequest, message)
    }

    pub(crate) fn not_found(group: &str) -> Refusal {
        Refusal::new(ErrorCode::GroupIdNotFound, format!("Group {group} not found."))
    }

    pub(crate) fn moved_member(group: &str) -> Refusal {
        Refusal::new(
            ErrorCode::UnknownMemberId,
            format!("The member has not joined group {group} in this cluster."),
        )
    }

    /// The group exists, but the request is for groups of type `kind`.
    pub(crate) fn other_type(group: &str, kind: &str) -> Refusal {
        Refusal::new(ErrorCode::GroupIdNotFound, format!("Group {group} is not a {kind} group."))
    }

    pub(crate) fn unknown_member(group: &str, member: &str) -> Refusal {
        Refusal::new(ErrorCode::UnknownMemberId, format!("Member {member} is not a member of group {group}."))
    }

    pub(crate) fn full(kind: &str, size_max: usize) -> Refusal {
        let message = format!("The {kind} group has reached its maximum capacity of {size_max} members.");
        Refusal::new(ErrorCode::GroupMaxSizeReached, message)
    }
}
