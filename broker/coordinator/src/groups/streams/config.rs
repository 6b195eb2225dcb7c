//! The settings of streams groups: server defaults and per-group overrides.

use std::sync::{Arc, Weak};

use metadata::Image;
use protocol::Str;
use protocol::config::{Configs, Value};
use protocol::messages::streams_group_metadata_value::LastAssignmentConfig;

use super::STREAMS;
use super::assignor::Replicas;
use crate::groups::timing::{Timing, TimingConfig, group_setting};

/// The server's `group.streams.*` settings.
#[derive(Clone, Debug)]
pub struct StreamsConfig {
    timing: TimingConfig,
    pub(super) size_max: usize,
    initial_delay_ms: i32,
    standbys: i32,
    standbys_max: i32,
    warmups: i32,
    warmups_max: i32,
    task_offset_interval_ms: i32,
    task_offset_interval_ms_min: i32,
    acceptable_lag: i64,
    location_tags: Vec<String>,
    /// A deliberate bug that the simulation must detect: a member gets a task that another one still runs.
    pub activates_tasks_early: bool,
    /// A deliberate bug that the simulation must detect: a restarted static member loses its tasks to others.
    pub forgets_task_owners: bool,
}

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
    pub(crate) fn new(server: &Configs) -> StreamsConfig {
        StreamsConfig {
            timing: TimingConfig::new(server, STREAMS),
            size_max: server.int("group.streams.max.size") as usize,
            initial_delay_ms: server.int("group.streams.initial.rebalance.delay.ms"),
            standbys: server.int("group.streams.num.standby.replicas"),
            standbys_max: server.int("group.streams.max.standby.replicas"),
            warmups: server.int("group.streams.num.warmup.replicas"),
            warmups_max: server.int("group.streams.max.warmup.replicas"),
            task_offset_interval_ms: server.int("group.streams.task.offset.interval.ms"),
            task_offset_interval_ms_min: server.int("group.streams.min.task.offset.interval.ms"),
            acceptable_lag: server.long("group.streams.acceptable.recovery.lag"),
            location_tags: server.list("group.streams.rack.aware.assignment.tags"),
            activates_tasks_early: false,
            forgets_task_owners: false,
        }
    }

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
