//! The server settings of the group coordinator.

use protocol::config::Configs;

use crate::groups::timing::TimingConfig;

/// The directions in which a group with members may change its protocol (`group.consumer.migration.policy`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationPolicy {
    Disabled,
    Upgrade,
    Downgrade,
    Bidirectional,
}

impl MigrationPolicy {
    /// Parses Kafka's name, ignoring case. An unknown name allows both directions.
    pub fn named(name: &str) -> MigrationPolicy {
        match name.to_ascii_lowercase().as_str() {
            "disabled" => MigrationPolicy::Disabled,
            "upgrade" => MigrationPolicy::Upgrade,
            "downgrade" => MigrationPolicy::Downgrade,
            _ => MigrationPolicy::Bidirectional,
        }
    }

    pub(crate) fn allows_upgrade(self) -> bool {
        matches!(self, MigrationPolicy::Upgrade | MigrationPolicy::Bidirectional)
    }

    pub(crate) fn allows_downgrade(self) -> bool {
        matches!(self, MigrationPolicy::Downgrade | MigrationPolicy::Bidirectional)
    }
}

/// The server-side assignors of consumer groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    Uniform,
    Range,
}

impl Assignor {
    pub fn named(name: &str) -> Option<Assignor> {
        [Assignor::Uniform, Assignor::Range].into_iter().find(|assignor| assignor.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Assignor::Uniform => "uniform",
            Assignor::Range => "range",
        }
    }
}

/// The settings of the group coordinator. Times are in milliseconds.
#[derive(Clone, Debug)]
pub struct GroupConfig {
    pub session_timeout_ms_min: i32,
    pub session_timeout_ms_max: i32,
    pub size_max: usize,
    pub initial_rebalance_delay_ms: i64,
    pub metadata_chars_max: usize,
    pub retention_ms: i64,
    pub retention_check_interval_ms: i64,
    /// The size limit for the entries of one operation, which must fit one batch.
    pub batch_bytes_max: usize,
    pub consumer: TimingConfig,
    pub consumer_size_max: usize,
    /// The first is the default.
    pub consumer_assignors: Vec<Assignor>,
    pub migration_policy: MigrationPolicy,
    pub share: TimingConfig,
    pub share_size_max: usize,
    pub streams: StreamsConfig,
    /// A deliberate bug that the simulation must detect: OffsetFetch returns the offsets of open transactions.
    pub shows_offsets_early: bool,
}

impl GroupConfig {
    /// `batch_bytes_max` is the largest batch that the internal topic accepts.
    pub fn new(server: &Configs, batch_bytes_max: usize) -> GroupConfig {
        const BATCH_OVERHEAD_BYTES: usize = 128;
        let size = |name| usize::try_from(server.int(name)).unwrap_or(usize::MAX);
        GroupConfig {
            session_timeout_ms_min: server.int("group.min.session.timeout.ms"),
            session_timeout_ms_max: server.int("group.max.session.timeout.ms"),
            size_max: size("group.max.size"),
            initial_rebalance_delay_ms: i64::from(server.int("group.initial.rebalance.delay.ms")),
            metadata_chars_max: size("offset.metadata.max.bytes"),
            retention_ms: i64::from(server.int("offsets.retention.minutes")) * 60_000,
            // This is added to a time, so the largest value would overflow.
            retention_check_interval_ms: server.long("offsets.retention.check.interval.ms").min(i64::MAX / 2),
            batch_bytes_max: batch_bytes_max.saturating_sub(BATCH_OVERHEAD_BYTES),
            consumer: TimingConfig::new(server, "consumer"),
            consumer_size_max: size("group.consumer.max.size"),
            consumer_assignors: server
                .list("group.consumer.assignors")
                .iter()
                .filter_map(|name| Assignor::named(name))
                .collect(),
            migration_policy: MigrationPolicy::named(&server.string("group.consumer.migration.policy")),
            share: TimingConfig::new(server, "share"),
            share_size_max: size("group.share.max.size"),
            streams: StreamsConfig::new(server),
            shows_offsets_early: false,
        }
    }
}

/// The server's `group.streams.*` settings.
#[derive(Clone, Debug)]
pub struct StreamsConfig {
    pub(super) timing: TimingConfig,
    pub(super) size_max: usize,
    pub(super) initial_delay_ms: i32,
    pub(super) standbys: i32,
    pub(super) standbys_max: i32,
    pub(super) warmups: i32,
    pub(super) warmups_max: i32,
    pub(super) task_offset_interval_ms: i32,
    pub(super) task_offset_interval_ms_min: i32,
    pub(super) acceptable_lag: i64,
    pub(super) location_tags: Vec<String>,
    /// A deliberate bug that the simulation must detect: a member gets a task that another one still runs.
    pub activates_tasks_early: bool,
    /// A deliberate bug that the simulation must detect: a restarted static member loses its tasks to others.
    pub forgets_task_owners: bool,
}

impl StreamsConfig {
    pub(super) fn new(server: &Configs) -> StreamsConfig {
        StreamsConfig {
            timing: TimingConfig::new(server, "streams"),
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
}
