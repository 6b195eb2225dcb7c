//! Counters and gauges that are updated when an event happens. An update is one relaxed addition without a lookup.

use std::sync::atomic::{AtomicU64, Ordering};

use prometheus::core::Collector;
use prometheus::proto::MetricType;
use prometheus::{IntCounter, IntGauge, Opts, Registry};

use super::names::Name;

impl Name {
    /// Registers one series of this counter.
    pub fn counter(&self, registry: &Registry, labels: &[(&str, &str)]) -> IntCounter {
        register(registry, IntCounter::with_opts(self.options(MetricType::COUNTER, labels)))
    }

    /// Registers one series of this gauge.
    pub fn gauge(&self, registry: &Registry, labels: &[(&str, &str)]) -> IntGauge {
        register(registry, IntGauge::with_opts(self.options(MetricType::GAUGE, labels)))
    }

    fn options(&self, kind: MetricType, labels: &[(&str, &str)]) -> Opts {
        assert_eq!(self.kind, kind, "{}", self.name);
        let options = Opts::new(self.name, self.help);
        labels.iter().fold(options, |options, (label, value)| options.const_label(*label, *value))
    }
}

fn register<M: Collector + Clone + 'static>(registry: &Registry, metric: prometheus::Result<M>) -> M {
    let metric = metric.expect("the names are valid");
    registry.register(Box::new(metric.clone())).expect("each series is registered once");
    metric
}

/// A counter of a topic or partition, which is not registered.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn inc(&self) {
        self.inc_by(1);
    }

    pub fn inc_by(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Increments a gauge until it is dropped.
#[derive(Debug)]
pub struct Held(IntGauge);

impl Held {
    pub fn new(gauge: &IntGauge) -> Held {
        gauge.inc();
        Held(gauge.clone())
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.0.dec();
    }
}
