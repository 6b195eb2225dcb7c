//! Encodes metrics with the `prometheus` crate: those of a registry, and values that are read during a scrape.
//!
//! The latter become the crate's constant samples and are not registered. A series is therefore absent while its value is
//! unknown, and labels keep their order.

use prometheus::proto::{Counter, Gauge, LabelPair, Metric, MetricFamily, MetricType};
use prometheus::{Registry, TextEncoder};

use super::names::Name;

/// Metric families in the Prometheus text format. Families without samples are left out.
#[derive(Debug, Default)]
pub struct MetricsText {
    text: String,
    /// Not encoded yet.
    family: MetricFamily,
}

impl MetricsText {
    /// Starts a family of counters or gauges, to which the following samples belong. `name` must be a valid metric name.
    pub fn named_family(&mut self, name: &str, kind: MetricType, help: &str) {
        self.end_family();
        self.family.set_name(name.to_owned());
        self.family.set_field_type(kind);
        self.family.set_help(help.to_owned());
    }

    pub fn family(&mut self, name: &Name) {
        self.named_family(name.name, name.kind, name.help);
    }

    /// Adds a sample to the current family. Label values may contain any text.
    pub fn sample(&mut self, labels: &[(&str, &str)], value: f64) {
        let pair = |(name, value): &(&str, &str)| {
            let mut pair = LabelPair::default();
            pair.set_name((*name).to_owned());
            pair.set_value((*value).to_owned());
            pair
        };
        let mut metric = Metric::from_label(labels.iter().map(pair).collect());
        // An empty sum of floats is -0.0, which the encoder would print with its sign.
        let value = if value == 0.0 { 0.0 } else { value };
        if self.family.get_field_type() == MetricType::COUNTER {
            let mut counter = Counter::default();
            counter.set_value(value);
            metric.set_counter(counter);
        } else {
            let mut gauge = Gauge::default();
            gauge.set_value(value);
            metric.set_gauge(gauge);
        }
        self.family.mut_metric().push(metric);
    }

    /// A family of one series without labels.
    pub fn single(&mut self, name: &Name, value: f64) {
        self.family(name);
        self.sample(&[], value);
    }

    /// Adds all metrics of a registry, ordered by name.
    pub fn gather(&mut self, registry: &Registry) {
        self.encode(&registry.gather());
    }

    pub fn into_text(mut self) -> String {
        self.end_family();
        // The encoder prints infinity as Rust does, not as the text format defines it.
        self.text.replace(" inf\n", " +Inf\n").replace(" -inf\n", " -Inf\n")
    }

    fn end_family(&mut self) {
        let family = std::mem::take(&mut self.family);
        if !family.get_metric().is_empty() {
            self.encode(&[family]);
        }
    }

    fn encode(&mut self, families: &[MetricFamily]) {
        TextEncoder::new()
            .encode_utf8(families, &mut self.text)
            .expect("each family has a name and a sample");
    }
}
