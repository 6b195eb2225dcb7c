//! Turns on the backup of `_schemas`, because the records of other topics cannot be decoded without it.
//!
//! The leader of the topic does that, so it does not matter who created the topic, or whether the cluster had a bucket
//! then. A value that the operator has set stays.

use std::sync::Arc;
use std::time::Duration;

use metadata::{ConfigResource, Image, ResourceType};
use protocol::CLEANUP_POLICY;
use replica::cluster::controller_link::ControllerLink;
use replica::replication::local_logs::LocalLogs;
use tiered::backup::SCHEMAS_TOPIC;

use super::{MEMORY_MAX, PAUSE_MIN};

const BACKUP: &str = "weir.remote.backup.enable";
/// The longest wait after a failure.
const RETRY_WAIT_MAX: Duration = Duration::from_secs(60);

/// Runs until shutdown, on brokers that have a bucket.
pub(crate) async fn enable_schemas_backup(logs: &LocalLogs, link: &ControllerLink) {
    let clock = logs.host.clock();
    let (mut wait, mut last_error) = (PAUSE_MIN, None);
    loop {
        let is_due = |image: &Arc<Image>| lacks_backup(image, logs.config.node_id);
        if !logs.metadata.wait_for(clock, clock.now() + MEMORY_MAX, is_due).await {
            clock.sleep(PAUSE_MIN).await;
            continue;
        }
        let error = link
            .set_config(ResourceType::TOPIC, SCHEMAS_TOPIC, BACKUP, "true")
            .await
            .err()
            .map(|why| why.to_string());
        match &error {
            None => {
                logging::info!("turned on the backup of {SCHEMAS_TOPIC}; {BACKUP}=false turns it off")
            }
            Some(why) if error != last_error => {
                logging::warn!("cannot turn on the backup of {SCHEMAS_TOPIC}; retrying: {why}");
            }
            Some(_) => {}
        }
        wait = if error.is_some() { (wait * 2).min(RETRY_WAIT_MAX) } else { PAUSE_MIN };
        last_error = error;
        clock.sleep(wait).await;
    }
}

/// Whether this broker must turn the backup on.
fn lacks_backup(image: &Image, node_id: i32) -> bool {
    let Some(topic) = image.topics.by_name(SCHEMAS_TOPIC) else { return false };
    let value = |name| image.configs.value(&ConfigResource::topic(&topic.name), name);
    image.topics.partition(topic.id, 0).is_some_and(|partition| partition.leader == node_id)
        && image.features.has_weir_formats_2()
        && value(BACKUP).is_none()
        && value(CLEANUP_POLICY).is_some_and(|policy| policy.contains("compact"))
}
