//! Logs a warning on the leader of a misconfigured internal topic.
//!
//! An earlier release may have created it as an ordinary topic. Its data is safe, because `TopicSettings` disables
//! retention for internal topics, but the log grows until `weir topic repair` is run.

use host::Clock;
use metadata::Image;
use metadata::config_layers::TopicConfigs;
use protocol::{CLEANUP_POLICY, InternalTopic, bounds};
use replica::cluster::metadata_cache::MetadataCache;
use settings::config::BrokerConfig;

/// Warns once about each misconfigured internal topic that this broker leads. Runs until the broker stops.
pub(crate) async fn watch(clock: &Clock, config: &BrokerConfig, metadata: &MetadataCache) {
    let mut logged = Vec::new();
    loop {
        let again = clock.now() + bounds::CLIENT_WAIT_MAX;
        // Cancellation is safe: waiting consumes nothing.
        if !metadata.wait_for(clock, again, |image| misshapen(config, image) != logged).await {
            continue;
        }
        let now = misshapen(config, &metadata.applied());
        for (topic, policy) in now.iter().filter(|one| !logged.contains(one)) {
            logging::warn!(
                "topic {} has cleanup.policy={policy} but needs {}; no records are deleted because of \
                 this; run `weir topic repair` to correct it",
                topic.name(),
                topic.cleanup_policy()
            );
        }
        logged = now;
    }
}

/// The internal topics with a wrong `cleanup.policy` whose first partition this broker leads, each with that policy.
fn misshapen(config: &BrokerConfig, image: &Image) -> Vec<(InternalTopic, String)> {
    let own = config.node_id;
    let policy = |topic: InternalTopic| {
        let first = image.topics.by_name(topic.name())?.partition(0)?;
        let configs = TopicConfigs::new(image, &config.server, own, topic.name());
        let policy = configs.value(CLEANUP_POLICY).to_string();
        (first.leader == own && !topic.keeps_state_with(&policy)).then_some((topic, policy))
    };
    InternalTopic::ALL.into_iter().filter_map(policy).collect()
}
