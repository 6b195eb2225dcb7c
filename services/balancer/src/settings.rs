//! The settings `weir.balancer.*` in parsed form.

use std::str::FromStr;
use std::time::Duration;

use admin::balance::plan::{Goal, Goals};
use admin::balance::sizing::Capacity;
use metadata::balancer::{DISK_PERCENT, LEADER_RACK, MODE, Mode, RATE};
use metadata::config_layers::ConfigLayers;
use metadata::{ConfigResource, Image};
use protocol::config::Configs;

const MIN_ISR: &str = "min.insync.replicas";
/// Brokers report the traffic of at least this time.
const TRAFFIC_WINDOW_MAX: Duration = Duration::from_secs(300);

#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) mode: Mode,
    pub(crate) lost_after: Duration,
    pub(crate) interval: Duration,
    pub(crate) bytes_per_second: u64,
    pub(crate) moves_per_broker: usize,
    pub(crate) goals: Goals,
    pub(crate) scale_up_after: Duration,
    pub(crate) scale_down_after: Duration,
    /// Its `disk_bytes` is 0 if the disks are to be measured.
    pub(crate) capacity: Capacity,
    pub(crate) is_restoring: bool,
    /// For topics without their own `min.insync.replicas`.
    min_isr: usize,
}

fn read<T: FromStr + Default>(layers: &ConfigLayers<'_>, name: &str) -> T {
    layers.value(name).to_string().parse().unwrap_or_default()
}

impl Settings {
    pub(crate) fn of(image: &Image, server: &Configs) -> Settings {
        // No broker has this id, so only the values of the cluster apply.
        let layers = &ConfigLayers::new(image, server, -1);
        let duration = |name| Duration::from_millis(read(layers, name));
        Settings {
            mode: Mode::of(image, &read::<String>(layers, MODE)),
            lost_after: duration("weir.balancer.lost.after.ms"),
            interval: duration("weir.balancer.interval.ms"),
            bytes_per_second: read(layers, RATE),
            moves_per_broker: read(layers, "weir.balancer.moves.per.broker"),
            goals: Goals {
                tolerance_percent: read(layers, "weir.balancer.tolerance.percent"),
                disk_percent_max: read(layers, DISK_PERCENT),
                leader_rack: Some(read::<String>(layers, LEADER_RACK)).filter(|rack| !rack.is_empty()),
                may_recreate: true,
                ..Goals::up_to(Goal::Even)
            },
            scale_up_after: duration("weir.balancer.scale.up.after.ms"),
            scale_down_after: duration("weir.balancer.scale.down.after.ms"),
            capacity: Capacity {
                cores: read(layers, "weir.balancer.broker.cores"),
                disk_bytes: read(layers, "weir.balancer.broker.disk.bytes"),
                disk_throughput: read(layers, "weir.balancer.broker.disk.bytes.per.second"),
                network_throughput: read(layers, "weir.balancer.broker.network.bytes.per.second"),
                ..Capacity::DEFAULT
            },
            min_isr: read(layers, MIN_ISR),
            is_restoring: layers.is_on("weir.remote.restore.pending"),
        }
    }

    pub(crate) fn min_isr(&self, image: &Image, topic: &str) -> usize {
        let own = image.configs.value(&ConfigResource::topic(topic), MIN_ISR);
        own.and_then(|value| value.trim().parse().ok()).unwrap_or(self.min_isr)
    }

    /// How long the traffic of a partition must have been measured under its present leader. A shorter time would
    /// compare the bursts of periodic jobs.
    pub(crate) fn traffic_window(&self) -> Duration {
        self.observation_time().min(TRAFFIC_WINDOW_MAX)
    }

    /// How long a departure counts towards flapping, and how long moves may make no progress.
    pub(crate) fn observation_time(&self) -> Duration {
        self.interval * 20
    }
}
