//! The topic settings of a replica, cached for one version of the metadata.
//!
//! **Invariant:** the settings only get newer. A request keeps its image while it waits, and must not undo a change
//! such as the freeze of a copy.

use std::sync::Arc;

use metadata::Image;
use protocol::config::Configs;
use settings::topic_settings::TopicSettings;
use settings::write_policy::WritePolicy;

use super::{Partition, State};

/// The settings of a topic, and the metadata that they were computed from.
#[derive(Clone, Debug)]
pub struct CachedSettings {
    pub values: Arc<TopicSettings>,
    configs: Arc<metadata::Configs>,
    features: Arc<metadata::Features>,
    metadata_end_offset: i64,
}

impl CachedSettings {
    pub fn of(image: &Image, server: &Configs, node_id: i32, topic: &str) -> CachedSettings {
        CachedSettings {
            values: Arc::new(TopicSettings::of(image, server, node_id, topic)),
            configs: Arc::clone(&image.configs),
            features: Arc::clone(&image.features),
            metadata_end_offset: image.end_offset,
        }
    }

    fn is_as_new_as(&self, image: &Image) -> bool {
        (Arc::ptr_eq(&self.configs, &image.configs) && Arc::ptr_eq(&self.features, &image.features))
            || self.metadata_end_offset > image.end_offset
    }
}

impl State {
    pub(super) fn settings(&self) -> Option<&Arc<TopicSettings>> {
        Some(&self.settings.as_ref()?.values)
    }

    pub(super) fn policy(&self) -> Option<&WritePolicy> {
        Some(&self.settings()?.writes)
    }
}

impl Partition {
    /// The settings of the topic in `image`, or newer ones.
    pub fn settings(&self, image: &Image, server: &Configs, node_id: i32) -> Arc<TopicSettings> {
        if let Some(cached) = self.state().settings.as_ref().filter(|cached| cached.is_as_new_as(image)) {
            return Arc::clone(&cached.values);
        }
        self.update_settings(CachedSettings::of(image, server, node_id, &self.topic))
    }

    /// Applies settings unless the replica has newer ones. Returns those that are in effect.
    pub fn update_settings(&self, new: CachedSettings) -> Arc<TopicSettings> {
        let mut state = self.state();
        let tiering =
            |settings: &TopicSettings| (settings.tiering, settings.deletes_remote, settings.retention);
        if let Some(cached) = &state.settings {
            if cached.metadata_end_offset > new.metadata_end_offset {
                return Arc::clone(&cached.values);
            }
            if tiering(&cached.values) != tiering(&new.values) {
                self.request_tiering();
            }
        }
        let values = Arc::clone(&new.values);
        if !values.followers_take_writes() && state.settings().is_some_and(|old| old.followers_take_writes())
        {
            state.membership.took_writes_as_follower = true;
        }
        state.remember_retention(&values);
        state.settings = Some(new);
        state.replication.min_insync_replicas = values.min_insync_replicas;
        state.durability.counts_flushed = values.flush_on_acknowledge;
        state.copy.is_complete &= values.writes.is_copy_ending();
        if state.flush_interval().is_some() {
            state.context.timed_flush_due.notify_one();
        }
        values
    }
}
