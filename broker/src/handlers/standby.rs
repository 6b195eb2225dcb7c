//! How a cluster of a pair treats the clients that belong to the other cluster.
//!
//! Both clusters may have the same broker ids, and clients keep using an open connection to an id although its address
//! has changed. So a cluster that refers its clients closes the connection after it has refused them.

use metadata::Image;
use metadata::pair::Phase;
use protocol::ApiKey;
use wire::{Context, Operation, Resource};

use super::access::ClusterState;
use crate::broker::Broker;

/// Weir's commands, services and mirrors always mean the cluster that they connect to.
pub(super) fn is_weir(cx: &Context) -> bool {
    cx.peer().is_weir()
}

/// The state of a cluster that accepts no writes, for one client.
pub(super) fn state_for(broker: &Broker, cx: &Context, image: &Image) -> ClusterState {
    match image.configs.pair().map(|pair| pair.phase) {
        _ if is_referred(broker, cx, image) => ClusterState::Deposed,
        Some(Phase::Deposed | Phase::Rejoining) if cx.key == ApiKey::Fetch && !is_administrator(cx) => {
            ClusterState::Deposed
        }
        Some(Phase::Waiting | Phase::Sealed) => ClusterState::Paused,
        Some(Phase::Promoting) => ClusterState::Promoting { by_this_client: is_weir(cx) },
        _ => ClusterState::Standby,
    }
}

/// A former primary does not learn of revoked access, so only these users can read its records.
fn is_administrator(cx: &Context) -> bool {
    security::is_from_broker(cx) || cx.allowed(Operation::Alter, Resource::CLUSTER)
}

pub(super) fn is_referred(broker: &Broker, cx: &Context, image: &Image) -> bool {
    let is_former_primary = image.configs.pair().is_some_and(|pair| {
        pair.refers_clients() || pair.phase.is_primary() && broker.metadata.write_switch.is_superseded(image)
    });
    is_former_primary && !is_weir(cx)
}

/// The leader epochs of a standby can exceed those of the primary, whose metadata a client would then ignore.
pub(super) fn hides_epochs(image: &Image) -> bool {
    image.configs.pair().is_some_and(|pair| !pair.phase.is_primary())
}

/// Closes the connection after its second rejected request. KafkaJS requests metadata on the same connection after an
/// error, and keeps its old metadata if that fails.
pub(super) fn retire_connection(cx: &Context) {
    if is_weir(cx) || *cx.peer().first_rejected.get_or_init(|| cx.correlation_id) != cx.correlation_id {
        cx.disconnect();
    }
}

/// Returns whether `retire_connection` was called for an earlier request.
pub(super) fn close_if_retired(cx: &Context) -> bool {
    let is_retired = cx.peer().first_rejected.get().is_some();
    if is_retired {
        cx.disconnect();
    }
    is_retired
}
