//! The logs of this broker, as background tasks see them: replicas, log directories, and the settings that apply.

use std::sync::Arc;

use host::Host;
use metadata::Image;
use metadata::config_layers::ConfigLayers;
use protocol::config::Value;
use protocol::ids::PartitionId;
use settings::config::BrokerConfig;
use settings::topic_settings::TopicSettings;
use storage::Hold;

use crate::cluster::metadata_cache::MetadataCache;
use crate::disks::log_dirs::LogDirs;
use crate::partition::Partition;
use crate::replication::replicas::Replicas;

/// Gives no access to clients, coordinators or the controller.
#[derive(Clone)]
pub struct LocalLogs {
    pub host: Host,
    pub config: Arc<BrokerConfig>,
    pub metadata: Arc<MetadataCache>,
    pub log_dirs: Arc<LogDirs>,
    pub replicas: Arc<Replicas>,
}

impl LocalLogs {
    /// The settings of a partition's topic in `image`.
    pub fn settings(&self, partition: &Partition, image: &Image) -> Arc<TopicSettings> {
        partition.settings(image, &self.config.server, self.config.node_id)
    }

    /// The in-sync replicas on other active brokers, in the order in which the controller elects them.
    pub fn other_isr_members(&self, image: &Image, id: PartitionId) -> Vec<i32> {
        let Some(partition) = image.topics.partition(id.topic_id, id.partition) else { return Vec::new() };
        let mut others = partition.replicas.clone();
        others.retain(|id| {
            *id != self.config.node_id && partition.isr.contains(id) && image.cluster.is_active(*id)
        });
        others.sort_by_key(|id| *id != partition.leader);
        others
    }

    /// The time against which the age of records is checked.
    pub fn expiry_time_ms(&self) -> i64 {
        let clock = self.host.clock();
        if self.config.broken.believes_clock { clock.wall_ms() } else { clock.earliest_ms() }
    }

    /// What retention must keep for deliveries, unless the disk is nearly full.
    pub fn hold(&self, partition: &Partition) -> Option<Hold> {
        let image = self.metadata.current();
        let authorizer = self.metadata.authorizer().map(|it| &**it);
        let now_ms = self.expiry_time_ms();
        let from = self.replicas.holds.first_undelivered(
            &image,
            authorizer,
            &partition.topic,
            partition.id,
            now_ms,
        )?;
        match self.configs(&image).value("weir.delivery.retention.hold.ms") {
            Value::Long(ms) if ms > 0 => Some(Hold { from, ms }),
            _ => None,
        }
    }

    pub fn is_nearly_full(&self, partition: &Partition) -> bool {
        self.log_dirs.dir(&partition.place().log_dir).is_some_and(|dir| dir.room.is_nearly_full())
    }

    /// The settings of this broker in `image`, including the dynamic ones.
    pub fn configs<'a>(&'a self, image: &'a Image) -> ConfigLayers<'a> {
        ConfigLayers::new(image, &self.config.server, self.config.node_id)
    }
}
