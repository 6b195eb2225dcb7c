//! Connects to the source of a mirror, and explains its errors.

use std::time::Duration;

use host::Host;
use metadata::Mirror;
use protocol::ErrorCode;
use wire::client::{
    CallError, ClientSecurity, Cluster, ClusterError, ClusterOptions, ConnectionOptions, NodeOptions,
    SecurityError,
};

use super::context::MirrorContext;

/// Kept short: the next refresh retries anyway, and other work waits meanwhile.
const REFRESH_RETRY_MAX: Duration = Duration::from_secs(3);

pub(super) fn node_options(context: &MirrorContext, mirror: &Mirror) -> Result<NodeOptions, SecurityError> {
    let security = ClientSecurity::of(&mirror.client)?;
    if let (Some(security), Some(source)) = (&security, &context.config.aws_credentials) {
        security.use_aws_credentials(source);
    }
    let client_id = Some(mirror.client_id.clone());
    Ok(NodeOptions {
        connection: ConnectionOptions { client_id, ..ConnectionOptions::default() },
        security,
        ..NodeOptions::default()
    })
}

pub(super) fn cluster(host: &Host, mirror: &Mirror, node: NodeOptions) -> Cluster {
    let options = ClusterOptions { node, retry_max: REFRESH_RETRY_MAX, ..Default::default() };
    Cluster::new(host, mirror.bootstrap.iter().cloned(), options)
}

/// A client of a mirror's source.
pub(super) fn client(context: &MirrorContext, mirror: &Mirror) -> Result<Cluster, SecurityError> {
    Ok(cluster(&context.host, mirror, node_options(context, mirror)?))
}

/// Describes an error from the source and how to fix it.
pub(super) fn to_message(error: &ClusterError) -> String {
    match error {
        ClusterError::Call(CallError::Connect { peer, reason, .. }) => {
            format!(
                "cannot connect to {peer} ({reason}): brokers must reach every broker of the source by the address that it advertises"
            )
        }
        ClusterError::Refused { what, code, .. } if is_denied(*code) => {
            format!("the source does not allow this user to read {what}: grant it DESCRIBE and READ there")
        }
        error => error.to_string(),
    }
}

pub(super) fn is_denied(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
    )
}
