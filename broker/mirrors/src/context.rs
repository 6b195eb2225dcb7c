//! The components of the broker that mirrors use.

use std::sync::Arc;

use coordination::group_coordinator::GroupCoordinator;
use coordination::group_lag::GroupLag;
use host::Host;
use metadata::{Image, Mirror};
use replica::cluster::controller_link::ControllerLink;
use replica::cluster::metadata_cache::MetadataCache;
use replica::disks::log_dirs::LogDirs;
use replica::replication::replicas::Replicas;
use security::ClientQuotas;
use settings::config::BrokerConfig;
use wire::client::ClientSecurity;

/// Shared by the tasks of all mirrors.
pub struct MirrorContext {
    pub host: Host,
    pub config: Arc<BrokerConfig>,
    pub metadata: Arc<MetadataCache>,
    pub log_dirs: Arc<LogDirs>,
    pub replicas: Arc<Replicas>,
    /// Creates topics, ACLs and quotas.
    pub link: Arc<ControllerLink>,
    /// Commits the copied offsets of groups.
    pub groups: Arc<GroupCoordinator>,
    /// Finds the high watermarks that limit the copied offsets.
    pub group_lag: Arc<GroupLag>,
    /// Divides the rate limit of a mirror among the brokers.
    pub client_quotas: Arc<ClientQuotas>,
    /// The credentials with which this broker connects to brokers.
    pub link_security: Option<ClientSecurity>,
}

impl MirrorContext {
    /// Whether this broker is the owner, which the mirror's name selects among the live brokers.
    pub(super) fn owns(&self, mirror: &Mirror, image: &Image) -> bool {
        let active: Vec<i32> = image.cluster.brokers().filter(|b| b.is_active()).map(|b| b.id).collect();
        let sum: usize = mirror.name.bytes().map(usize::from).sum();
        active.get(sum % active.len().max(1)) == Some(&self.config.node_id)
    }
}
