//! `weir topic restore` and `weir cluster restore`. They change the cluster through the Kafka protocol, and copy
//! objects within its bucket.
//!
//! **Invariant:** a restore only adds. It never replaces a topic, a setting, a committed offset, a quota or a delivery.

mod access;
mod admission;
pub(crate) mod cluster;
mod comparison;
pub(crate) mod deleted_topic;
mod deliveries;
mod documents;
mod groups;
mod point;
mod report;
mod source;
mod topics;
mod users;

use std::collections::BTreeMap;
use std::sync::Arc;

use admin::client::Client;
use admin::configs::{Entity, EntityKind};
use admin::wait_limit::WaitLimit;
use bucket::Bucket;
use cloud::StoreSettings;
use protocol::{InternalTopic, Uuid};
use tiered::Layout;
use tiered::bundles::Catalog;

use super::config::described;
use crate::cli::BucketArgs;

const ENABLE: &str = "remote.log.storage.system.enable";
const URL: &str = "weir.remote.storage.url";
const ENDPOINT: &str = "weir.remote.storage.endpoint";
const REGION: &str = "weir.remote.storage.region";
const STORE_ID: &str = "weir.remote.storage.id";
const WEAK_CERTIFICATES: &str = "weir.ssl.weak.certificates.enable";
pub(super) const PENDING: &str = "weir.remote.restore.pending";
const RETENTION: &str = "weir.remote.deleted.retention.ms";

/// The cluster that receives the topics, and its bucket.
pub(super) struct Destination {
    pub(super) client: Client,
    wait_limit: WaitLimit,
    pub(super) bucket: Bucket,
    pub(super) layout: Layout,
    brokers: usize,
    /// The topics at the start of the command: the id and the number of partitions, by name.
    pub(super) topics: BTreeMap<String, (Uuid, i32)>,
    /// A broker's settings for tiered storage. Empty if the user may not read them.
    settings: BTreeMap<String, String>,
    /// The bundles of each source, by its directory.
    catalogs: host::Mutex<BTreeMap<String, Arc<Catalog>>>,
}

impl Destination {
    pub(super) async fn open(
        client: &Client,
        wait_limit: WaitLimit,
        args: &BucketArgs,
    ) -> Result<Destination, String> {
        let metadata = client.metadata(None).await?;
        let broker = metadata.brokers.first().ok_or("the cluster has no live broker")?;
        let entity = Entity { kind: EntityKind::Broker, name: broker.node_id.to_string() };
        let keys = [ENABLE, URL, ENDPOINT, REGION, RETENTION, STORE_ID, WEAK_CERTIFICATES, PENDING];
        let settings: BTreeMap<String, String> = match described(client, &entity, &keys).await {
            Ok(configs) => {
                configs.into_iter().filter_map(|c| Some((c.name.to_string(), c.value?.to_string()))).collect()
            }
            // A user may have rights on topics only.
            Err(_) if args.from.is_some() => BTreeMap::new(),
            Err(why) => return Err(why),
        };
        let setting = |name| settings.get(name).cloned().unwrap_or_default();
        if !settings.is_empty() && (setting(ENABLE) != "true" || setting(URL).is_empty()) {
            return Err(format!("this cluster has no tiered storage: set {ENABLE} and {URL} on its nodes"));
        }
        let store = StoreSettings {
            url: args.from.clone().unwrap_or_else(|| setting(URL)),
            endpoint: args.endpoint.clone().unwrap_or_else(|| setting(ENDPOINT)),
            region: setting(REGION),
            credentials_file: args.credentials_file.clone().unwrap_or_default(),
            uses_instance_metadata: args.instance_metadata,
        };
        let topics = metadata.topics.iter().filter_map(|topic| {
            Some((topic.name.as_ref()?.to_string(), (topic.topic_id, topic.partitions.len() as i32)))
        });
        let bucket = cloud::open(&store, setting(WEAK_CERTIFICATES) == "true", &client.host)?;
        let layout = Layout::new(metadata.cluster_id.as_deref().ok_or("the broker reports no cluster id")?);
        // A wrong or unmounted store must not look like an empty one.
        let id = setting(STORE_ID).trim().to_owned();
        let is_own = store.url.trim_end_matches('/') == setting(URL).trim_end_matches('/');
        if is_own
            && !["", "adopt"].contains(&id.as_str())
            && tiered::mark_id(&bucket, &layout).await.map_err(to_message)? != Some(id)
        {
            return Err(tiered::RemoteError::WrongStore(bucket.location()).to_string());
        }
        let brokers = admin::cluster_state::broker_count(client, &metadata).await;
        Ok(Destination {
            client: client.clone(),
            wait_limit,
            bucket,
            layout,
            brokers,
            topics: topics.collect(),
            settings,
            catalogs: host::Mutex::default(),
        })
    }

    fn catalog(&self, source: &Layout) -> Arc<Catalog> {
        let new = || Catalog::for_restore(&self.bucket, source);
        Arc::clone(self.catalogs.lock().entry(source.root().to_owned()).or_insert_with(new))
    }

    /// None until the cluster has `__consumer_offsets`.
    fn lineage(&self) -> Option<String> {
        self.topics.get(InternalTopic::ConsumerOffsets.name()).map(|(id, _)| id.to_string())
    }
}

/// Mirrors and replication throttles refer to the former cluster.
fn is_restored(setting: &str) -> bool {
    !metadata::pair::objects::is_state_of_topic(setting)
        && setting != STORE_ID
        && setting != PENDING
        && !setting.contains(".replication.throttled.")
}

fn to_message(error: tiered::RemoteError) -> String {
    error.to_string()
}
