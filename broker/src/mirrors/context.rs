//! The components of the broker that mirrors use.

use std::sync::Arc;

use host::Host;
use security::ClientQuotas;

use crate::cluster::controller_link::ControllerLink;
use crate::cluster::metadata_cache::MetadataCache;
use crate::disks::log_dirs::LogDirs;
use crate::group_coordinator::GroupCoordinator;
use crate::group_lag::GroupLag;
use crate::replication::replicas::Replicas;
use crate::settings::config::BrokerConfig;

/// Shared by the tasks of all mirrors.
pub(crate) struct MirrorContext {
    pub(crate) host: Host,
    pub(crate) config: Arc<BrokerConfig>,
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) log_dirs: Arc<LogDirs>,
    pub(crate) replicas: Arc<Replicas>,
    /// Creates topics, ACLs and quotas.
    pub(crate) link: Arc<ControllerLink>,
    /// Commits the copied offsets of groups.
    pub(crate) groups: Arc<GroupCoordinator>,
    /// Finds the high watermarks that limit the copied offsets.
    pub(crate) group_lag: Arc<GroupLag>,
    /// Divides the rate limit of a mirror among the brokers.
    pub(crate) client_quotas: Arc<ClientQuotas>,
}
