//! The metrics of the balancer. Its gauges are 0 on all brokers but the active one.

use admin::balancer::Status;
use prometheus::{IntCounterVec, IntGauge, Opts, Registry};

const VALID: &str = "the names of the metrics are valid and distinct";

type Reader = fn(&Status) -> i64;

const GAUGES: [(&str, &str, Reader); 10] = [
    ("weir_balancer_active", "1 on the broker that runs the balancer.", |_| 1),
    ("weir_balancer_healing_blocked", "1 if healing is due and needs an operator.", |it| {
        it.is_blocked().into()
    }),
    ("weir_balancer_lost_replicas", "Replicas on lost brokers and disks.", |it| it.lost_replicas as i64),
    ("weir_balancer_rack_violations", "Partitions that could be in more racks.", |it| {
        it.rack_violations as i64
    }),
    (
        "weir_balancer_skew_percent",
        "The largest deviation of a broker from its share of data or traffic.",
        |it| it.skew_percent.unwrap_or(0).into(),
    ),
    ("weir_balancer_slow_brokers", "1 while a slow broker leads no partitions.", |it| {
        it.slow_broker.is_some().into()
    }),
    ("weir_balancer_moves_running", "Running moves of the balancer.", |it| it.running as i64),
    ("weir_balancer_moves_queued", "Planned moves that have not started.", |it| it.queued as i64),
    ("weir_balancer_bytes_left", "The bytes that these moves must still copy.", |it| {
        it.bytes_left.unwrap_or(0) as i64
    }),
    (
        "weir_balancer_wanted_brokers",
        "The number of brokers that the load needs, or 0 if it is unknown.",
        |it| it.wanted_brokers.unwrap_or(0).into(),
    ),
];

pub(crate) struct Metrics {
    gauges: [(IntGauge, Reader); GAUGES.len()],
    actions: IntCounterVec,
}

impl Metrics {
    pub(crate) fn new(registry: &Registry) -> Metrics {
        let gauges = GAUGES.map(|(name, help, read)| {
            let gauge = IntGauge::new(name, help).expect(VALID);
            registry.register(Box::new(gauge.clone())).expect(VALID);
            (gauge, read)
        });
        let options = Opts::new("weir_balancer_actions_total", "The changes that the balancer has made.");
        let actions = IntCounterVec::new(options, &["action"]).expect(VALID);
        registry.register(Box::new(actions.clone())).expect(VALID);
        Metrics { gauges, actions }
    }

    pub(crate) fn set(&self, status: Option<&Status>) {
        self.gauges.iter().for_each(|(gauge, read)| gauge.set(status.map_or(0, read)));
    }

    pub(crate) fn count(&self, action: &str) {
        self.actions.with_label_values(&[action]).inc();
    }
}
