//! Replication throttling (KIP-73) for the replicas that an operator lists.
//!
//! ```text
//!   topic   {leader,follower}.replication.throttled.replicas   list of partition:broker, or *
//!   broker  {leader,follower}.replication.throttled.rate       bytes per second
//! ```
//!
//! A leader above its rate sends no records of listed replicas to out-of-sync followers. A follower above its rate
//! omits listed, lagging partitions from its fetches. In-sync replicas are never throttled, because commits wait for
//! them. All moves between log dirs share `replica.alter.log.dirs.io.max.bytes.per.second`. Rates are measured over
//! `replication.quota.window.num` windows of `replication.quota.window.size.seconds`.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use host::{Clock, Instant, Mutex};
use metadata::{Image, balancer};
use protocol::config::{Configs, Value};

use metadata::config_layers::ConfigLayers;

/// No limit.
const UNLIMITED: u64 = u64::MAX;

/// The replication throttles of one broker.
#[derive(Debug)]
pub struct ReplicationQuotas {
    pub leader: Throttle,
    pub follower: Throttle,
    /// Throttles the replicas that the balancer moves to this broker. It has a limit only during such moves.
    pub balancer: Throttle,
    /// Throttles moves between the log dirs of this broker.
    pub log_dir_moves: Throttle,
}

/// Measures transferred bytes against a rate limit.
#[derive(Debug)]
pub struct Throttle {
    clock: Clock,
    bytes_per_second_max: AtomicU64,
    window: Duration,
    windows: usize,
    /// The start time and byte count of each window, oldest first.
    moved: Mutex<VecDeque<(Instant, u64)>>,
}

impl ReplicationQuotas {
    pub fn new(clock: &Clock, server: &Configs) -> ReplicationQuotas {
        let throttle = |windows: &str, window_seconds: &str| {
            let window = Duration::from_secs(server.int(window_seconds).max(1).unsigned_abs().into());
            Throttle::new(clock, window, usize::try_from(server.int(windows)).unwrap_or(1).max(1))
        };
        let between_brokers =
            || throttle("replication.quota.window.num", "replication.quota.window.size.seconds");
        ReplicationQuotas {
            leader: between_brokers(),
            follower: between_brokers(),
            balancer: between_brokers(),
            log_dir_moves: throttle(
                "alter.log.dirs.replication.quota.window.num",
                "alter.log.dirs.replication.quota.window.size.seconds",
            ),
        }
    }

    pub fn set_limits(&self, image: &Image, server: &Configs, node_id: i32) {
        let configs = ConfigLayers::new(image, server, node_id);
        let limit = |name: &str| match configs.value(name) {
            Value::Long(rate) if rate < i64::MAX => u64::try_from(rate).unwrap_or(0),
            _ => UNLIMITED,
        };
        self.leader.set_limit(limit("leader.replication.throttled.rate"));
        self.follower.set_limit(limit("follower.replication.throttled.rate"));
        let mut moves = balancer::moves(&image.configs);
        moves.retain(|_, note| note.receivers().any(|id| id == node_id));
        let of_balancer =
            |is_local: bool| match moves.values().any(|it| it.is_fetched_by(node_id) != is_local) {
                true => limit(balancer::RATE),
                false => UNLIMITED,
            };
        self.balancer.set_limit(of_balancer(false));
        let of_operator = limit("replica.alter.log.dirs.io.max.bytes.per.second");
        self.log_dir_moves.set_limit(of_operator.min(of_balancer(true)));
    }
}

impl Throttle {
    /// Creates a throttle without a limit.
    pub fn new(clock: &Clock, window: Duration, windows: usize) -> Throttle {
        let clock = clock.clone();
        let bytes_per_second_max = AtomicU64::new(UNLIMITED);
        Throttle { clock, bytes_per_second_max, window, windows, moved: Mutex::default() }
    }

    pub fn set_limit(&self, bytes_per_second_max: u64) {
        self.bytes_per_second_max.store(bytes_per_second_max, Ordering::Relaxed);
    }

    fn limit(&self) -> Option<u64> {
        Some(self.bytes_per_second_max.load(Ordering::Relaxed)).filter(|limit| *limit != UNLIMITED)
    }

    /// Whether a limit is set.
    pub fn is_limited(&self) -> bool {
        self.limit().is_some()
    }

    /// Counts bytes of throttled replicas.
    pub fn record(&self, bytes: u64) {
        if bytes == 0 || !self.is_limited() {
            return;
        }
        let now = self.clock.now();
        let mut moved = self.moved.lock();
        match moved.back_mut() {
            Some((since, sum)) if now - *since < self.window => *sum += bytes,
            _ => moved.push_back((now, bytes)),
        }
        self.forget_old(&mut moved, now);
    }

    fn forget_old(&self, moved: &mut VecDeque<(Instant, u64)>, now: Instant) {
        let kept = self.window.saturating_mul(u32::try_from(self.windows).unwrap_or(u32::MAX));
        while moved.front().is_some_and(|(since, _)| now - *since >= kept) {
            moved.pop_front();
        }
    }

    /// Whether the transfer rate exceeds the limit.
    pub fn is_exceeded(&self) -> bool {
        let Some(limit) = self.limit() else { return false };
        let now = self.clock.now();
        let mut moved = self.moved.lock();
        self.forget_old(&mut moved, now);
        let Some((oldest, _)) = moved.front() else { return false };
        let seconds = (now - *oldest).max(self.window).as_secs_f64();
        let bytes: u64 = moved.iter().map(|(_, bytes)| bytes).sum();
        bytes as f64 / seconds > limit as f64
    }
}

#[cfg(test)]
mod tests {
    use host::sim::World;
    use metadata::Record;
    use protocol::Str;
    use protocol::config;
    use protocol::messages::ConfigRecord;

    use super::*;

    fn rate(broker: &str, name: &str, value: &str) -> Record {
        Record::from(ConfigRecord {
            resource_type: 4,
            resource_name: Str::from(broker),
            name: Str::from(name),
            value: Some(Str::from(value)),
            ..Default::default()
        })
    }

    #[test]
    fn a_rate_is_that_of_the_last_windows() {
        let world = World::new(1);
        let server =
            Configs::parse(config::server(), [("replication.quota.window.num", "3")]).expect("valid");
        let quotas = ReplicationQuotas::new(world.node("a").host().clock(), &server);
        let throttle = &quotas.follower;
        throttle.record(1 << 30);
        assert!(!throttle.is_limited() && !throttle.is_exceeded(), "nothing is limited by default");
        throttle.set_limit(1000);
        assert!(!throttle.is_exceeded(), "what was moved before does not count");
        throttle.record(1000);
        assert!(!throttle.is_exceeded(), "just the limit");
        throttle.record(1500);
        assert!(throttle.is_exceeded());
        world.run_for(Duration::from_millis(2400));
        assert!(throttle.is_exceeded(), "2500 bytes in 2.4 s");
        world.run_for(Duration::from_millis(200));
        assert!(!throttle.is_exceeded(), "2500 bytes in 2.6 s");
        throttle.record(200);
        assert!(throttle.is_exceeded(), "2700 bytes in 2.6 s");
        world.run_for(Duration::from_millis(500));
        assert!(!throttle.is_exceeded(), "the first window is forgotten");
    }

    #[test]
    fn the_most_specific_config_sets_the_rate() {
        let world = World::new(1);
        let server = Configs::parse(config::server(), [("node.id", "1")]).expect("valid");
        let quotas = ReplicationQuotas::new(world.node("a").host().clock(), &server);
        let (leader, follower) = ("leader.replication.throttled.rate", "follower.replication.throttled.rate");
        let image = Image::default().with(&[
            rate("", leader, "7"),
            rate("1", follower, "5"),
            rate("2", follower, "1"),
        ]);
        quotas.set_limits(&image, &server, 1);
        assert_eq!((quotas.leader.limit(), quotas.follower.limit()), (Some(7), Some(5)));
        quotas.set_limits(&Image::default(), &server, 1);
        assert_eq!((quotas.leader.limit(), quotas.follower.limit()), (None, None));
    }
}
