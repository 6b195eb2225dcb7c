//! Code shared by the handlers that add, remove and update voters.

use protocol::{ErrorCode, Str, Uuid};

use crate::decide::{Refusal, Seat};
use crate::node::Node;
use crate::raft::types::RaftId;
use crate::writer::Error;

fn refused(code: ErrorCode, message: impl Into<String>) -> Error {
    Refusal::new(code, message).into()
}

/// Rejects a request that names a different cluster.
pub(crate) fn check_cluster(node: &Node, cluster_id: Option<&Str>) -> Result<(), Error> {
    let own = &node.cluster_id;
    match cluster_id {
        Some(given) if !own.is(given) => {
            let message = format!("The given id \"{given}\" doesn't match the cluster id \"{own}\"");
            Err(refused(ErrorCode::InconsistentClusterId, message))
        }
        _ => Ok(()),
    }
}

pub(crate) fn seat(node: i32, directory: Uuid, invalid: &str) -> Result<RaftId, Error> {
    Seat { node, directory }.id().ok_or_else(|| refused(ErrorCode::InvalidRequest, invalid))
}

/// Selects a voter's address from its listeners (name, host, port), by this controller's listener name.
pub(crate) fn address_of(
    node: &Node,
    listeners: &[(&Str, &Str, u16)],
    missing: &str,
) -> Result<String, Error> {
    let own = &node.listener_name;
    let found = listeners.iter().find(|(name, _, _)| name.eq_ignore_ascii_case(own));
    let (_, host, port) = found.ok_or_else(|| {
        let message = match missing {
            "" => String::new(),
            missing => format!("{missing} for the default listener {own}"),
        };
        refused(ErrorCode::InvalidRequest, message)
    })?;
    Ok(protocol::config::address_of(host, *port))
}

/// The code and message for a failed change. A node that is not the leader returns the Raft APIs' error code.
pub(crate) fn error_fields(error: &Error) -> (i16, Option<Str>) {
    match error {
        Error::NotController => (ErrorCode::NotLeaderOrFollower.code(), None),
        other => crate::node::error_fields(other),
    }
}
