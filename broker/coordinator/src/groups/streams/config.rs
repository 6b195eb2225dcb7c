//! The settings of one streams group: the server's defaults with the group's overrides.

use std::sync::{Arc, Weak};

use metadata::Image;
use protocol::Str;
use protocol::config::Value;
use protocol::messages::streams_group_metadata_value::LastAssignmentConfig;

use super::assignor::Replicas;
use crate::groups::config::StreamsConfig;
use crate::groups::timing::{Timing, group_setting};

/// The settings of one group.
#[derive(Debug)]
pub(super) struct StreamsSettings {
    source: Weak<metadata::configs::Configs>,
    pub(super) timing: Timing,
    pub(super) initial_delay_ms: i32,
    pub(super) replicas: Replicas,
    pub(super) task_offset_interval_ms: i32,
    pub(super) acceptable_lag: i64,
    /// The client tags in which the copies of a task should differ.
    pub(super) location_tags: Vec<String>,
    /// The settings whose change needs a new assignment, as Kafka stores them.
    pub(super) assignment_configs: Vec<LastAssignmentConfig>,
}

impl StreamsSettings {
    pub(super) fn is_current(&self, image: &Image) -> bool {
        self.source.as_ptr() == Arc::as_ptr(&image.configs)
    }
}

impl StreamsConfig {
    /// The group's overrides, clamped to the server's ranges, or else the defaults.
    pub(super) fn of_group(&self, image: &Image, group: &str) -> StreamsSettings {
        let int = |name, default| match group_setting(image, group, name) {
            Some(Value::Int(value)) => value,
            _ => default,
        };
        let location_tags = match group_setting(image, group, "streams.rack.aware.assignment.tags") {
            Some(Value::List(tags)) => tags,
            _ => self.location_tags.clone(),
        };
        let standbys = int("streams.num.standby.replicas", self.standbys).min(self.standbys_max);
        let warmups = int("streams.num.warmup.replicas", self.warmups).min(self.warmups_max);
        let stored = [
            ("num.standby.replicas", standbys.to_string()),
            ("rack.aware.assignment.tags", location_tags.join(",")),
        ];
        let stored = stored.into_iter().filter(|(_, value)| !value.is_empty()).map(|(key, value)| {
            LastAssignmentConfig { key: Str::from_static(key), value: value.into(), ..Default::default() }
        });
        StreamsSettings {
            source: Arc::downgrade(&image.configs),
            timing: self.timing.of_group(image, group),
            initial_delay_ms: int("streams.initial.rebalance.delay.ms", self.initial_delay_ms),
            replicas: Replicas { standbys_per_task: standbys as usize, warmups_max: warmups as usize },
            task_offset_interval_ms: int("streams.task.offset.interval.ms", self.task_offset_interval_ms)
                .max(self.task_offset_interval_ms_min),
            acceptable_lag: match group_setting(image, group, "streams.acceptable.recovery.lag") {
                Some(Value::Long(lag)) => lag,
                _ => self.acceptable_lag,
            },
            location_tags,
            assignment_configs: stored.collect(),
        }
    }
}
