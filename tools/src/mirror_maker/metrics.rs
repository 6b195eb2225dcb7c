//! The metrics of flows, with the names that the Prometheus exporter gives to MirrorMaker's metrics.
//!
//! Rates, minimums, maximums and averages cover the last 30 to 60 seconds. Batches are not decoded, so ages use only
//! their first and maximum timestamps. Byte counts are sizes on the wire.
//!
//! The `prometheus` crate encodes the values during a scrape. Its `GaugeVec` would reorder the labels, and would merge
//! partition 1 of topic `a1` with partition 11 of topic `a`, because it hashes label values without a separator.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker::MetricsText;
use host::{Clock, Instant, Mutex};
use prometheus::proto::MetricType::{self, COUNTER, GAUGE};
use protocol::Str;
use protocol::batch::BatchHeader;
use wire::client::NamedPartition;

const WINDOW: Duration = Duration::from_secs(30);

/// Statistics of durations in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
struct Times {
    last: i64,
    min: i64,
    max: i64,
    sum: i64,
    count: i64,
}

impl Times {
    fn add(&mut self, ms: i64) {
        let is_first = self.count == 0;
        self.min = if is_first { ms } else { self.min.min(ms) };
        self.max = if is_first { ms } else { self.max.max(ms) };
        (self.last, self.sum, self.count) = (ms, self.sum + ms, self.count + 1);
    }

    /// Merges these samples with more recent ones.
    fn with(self, later: Times) -> Times {
        match (self.count, later.count) {
            (0, _) => later,
            (_, 0) => self,
            _ => Times {
                last: later.last,
                min: self.min.min(later.min),
                max: self.max.max(later.max),
                sum: self.sum + later.sum,
                count: self.count + later.count,
            },
        }
    }

    fn average(&self) -> f64 {
        self.sum as f64 / self.count.max(1) as f64
    }
}

/// The samples of one time window.
#[derive(Clone, Copy, Debug, Default)]
struct Window {
    records: u64,
    bytes: u64,
    ages: Times,
    latencies: Times,
}

/// The metrics of one partition, or of one group on a partition.
#[derive(Clone, Debug)]
struct Series {
    records: u64,
    bytes: u64,
    lag: i64,
    begun: Instant,
    current: Window,
    /// The immediately preceding window, if any.
    former: Option<Window>,
}

impl Series {
    fn new(now: Instant) -> Series {
        Series { records: 0, bytes: 0, lag: 0, begun: now, current: Window::default(), former: None }
    }

    fn turn(&mut self, now: Instant) {
        let passed = now - self.begun;
        if passed >= WINDOW {
            let current = std::mem::take(&mut self.current);
            (self.former, self.begun) = ((passed < 2 * WINDOW).then_some(current), now);
        }
    }

    /// Merges both windows and returns their total length in seconds.
    fn both(&self, now: Instant) -> (Window, f64) {
        let (former, current) = (self.former.unwrap_or_default(), self.current);
        let both = Window {
            records: former.records + current.records,
            bytes: former.bytes + current.bytes,
            ages: former.ages.with(current.ages),
            latencies: former.latencies.with(current.latencies),
        };
        let before = if self.former.is_some() { WINDOW } else { Duration::ZERO };
        (both, (now - self.begun + before).as_secs_f64().max(1.0))
    }
}

/// Source, target, group (empty for records), topic at the target, partition.
type Labels = (String, String, Str, Str, i32);

/// The metrics of all flows.
#[derive(Clone)]
pub(super) struct Metrics {
    clock: Clock,
    series: Arc<Mutex<BTreeMap<Labels, Series>>>,
}

/// The metrics of one flow.
#[derive(Clone)]
pub(super) struct FlowMetrics {
    metrics: Metrics,
    source: String,
    target: String,
}

type Column = (&'static str, MetricType, &'static str, fn(&Series, &Window, f64) -> f64);

const OF_RECORDS: [Column; 13] = [
    ("record_count", COUNTER, "Records that were copied.", |series, _, _| series.records as f64),
    ("record_rate", GAUGE, "Records copied per second.", |_, of, seconds| of.records as f64 / seconds),
    ("byte_count", COUNTER, "Bytes that were copied.", |series, _, _| series.bytes as f64),
    ("byte_rate", GAUGE, "Bytes copied per second.", |_, of, seconds| of.bytes as f64 / seconds),
    ("record_age_ms", GAUGE, "Age of the last record when it was read.", |_, of, _| of.ages.last as f64),
    ("record_age_ms_min", GAUGE, "Minimum record age when read.", |_, of, _| of.ages.min as f64),
    ("record_age_ms_max", GAUGE, "Maximum record age when read.", |_, of, _| of.ages.max as f64),
    ("record_age_ms_avg", GAUGE, "Average record age when read.", |_, of, _| of.ages.average()),
    (
        "replication_latency_ms",
        GAUGE,
        "Age of the last record when the target acknowledged it.",
        |_, of, _| of.latencies.last as f64,
    ),
    ("replication_latency_ms_min", GAUGE, "Minimum replication latency.", |_, of, _| of.latencies.min as f64),
    ("replication_latency_ms_max", GAUGE, "Maximum replication latency.", |_, of, _| of.latencies.max as f64),
    ("replication_latency_ms_avg", GAUGE, "Average replication latency.", |_, of, _| of.latencies.average()),
    ("replication_record_lag", GAUGE, "Offsets that are not copied yet.", |series, _, _| series.lag as f64),
];
const OF_GROUPS: [Column; 4] = [
    ("checkpoint_latency_ms", GAUGE, "Time taken to write the last checkpoint.", |_, of, _| {
        of.latencies.last as f64
    }),
    ("checkpoint_latency_ms_min", GAUGE, "Minimum checkpoint latency.", |_, of, _| of.latencies.min as f64),
    ("checkpoint_latency_ms_max", GAUGE, "Maximum checkpoint latency.", |_, of, _| of.latencies.max as f64),
    ("checkpoint_latency_ms_avg", GAUGE, "Average checkpoint latency.", |_, of, _| of.latencies.average()),
];

impl Metrics {
    pub(super) fn new(clock: &Clock) -> Metrics {
        Metrics { clock: clock.clone(), series: Arc::default() }
    }

    pub(super) fn of_flow(&self, source: &str, target: &str) -> FlowMetrics {
        FlowMetrics { metrics: self.clone(), source: source.to_owned(), target: target.to_owned() }
    }

    pub(super) fn text(&self) -> String {
        let (now, mut series, mut text) = (self.clock.now(), self.series.lock(), MetricsText::default());
        series.values_mut().for_each(|series| series.turn(now));
        for (connector, columns) in
            [("mirrorsourceconnector", &OF_RECORDS[..]), ("mirrorcheckpointconnector", &OF_GROUPS)]
        {
            for (name, kind, help, value) in columns {
                text.named_family(&format!("kafka_connect_mirror_{connector}_{name}"), *kind, help);
                for ((source, target, group, topic, partition), series) in series.iter() {
                    if group.is_empty() != (columns.len() == OF_RECORDS.len()) {
                        continue;
                    }
                    let (partition, (both, seconds)) = (partition.to_string(), series.both(now));
                    let mut labels = vec![("source", source.as_str()), ("target", target)];
                    labels.extend((!group.is_empty()).then_some(("group", group.as_str())));
                    labels.extend([("topic", topic.as_str()), ("partition", partition.as_str())]);
                    text.sample(&labels, value(series, &both, seconds));
                }
            }
        }
        text.into_text()
    }
}

impl FlowMetrics {
    fn change(&self, group: &Str, (topic, partition): (&Str, i32), change: impl FnOnce(&mut Series, i64)) {
        let clock = &self.metrics.clock;
        let labels = (self.source.clone(), self.target.clone(), group.clone(), topic.clone(), partition);
        let mut all = self.metrics.series.lock();
        let series = all.entry(labels).or_insert_with(|| Series::new(clock.now()));
        series.turn(clock.now());
        change(series, clock.wall_ms());
    }

    /// Removes the series of this flow that are not wanted, by group (empty for records) and target partition.
    pub(super) fn retain(&self, is_wanted: impl Fn(&Str, &NamedPartition) -> bool) {
        self.metrics.series.lock().retain(|(source, target, group, topic, partition), _| {
            (source, target) != (&self.source, &self.target) || is_wanted(group, &(topic.clone(), *partition))
        });
    }

    /// Records the age of a batch fetched from the source.
    pub(super) fn read(&self, of: (&Str, i32), header: &BatchHeader) {
        self.change(&Str::default(), of, |series, now_ms| {
            [header.base_timestamp, header.max_timestamp]
                .iter()
                .for_each(|at| series.current.ages.add(now_ms.saturating_sub(*at)));
        });
    }

    /// Counts records written to the target. `at_ms` holds the timestamps of the first and the last.
    pub(super) fn written(&self, of: (&Str, i32), records: u64, bytes: u64, at_ms: [i64; 2]) {
        self.change(&Str::default(), of, |series, now_ms| {
            (series.records, series.bytes) = (series.records + records, series.bytes + bytes);
            let current = &mut series.current;
            (current.records, current.bytes) = (current.records + records, current.bytes + bytes);
            at_ms.iter().for_each(|at| current.latencies.add(now_ms.saturating_sub(*at)));
        });
    }

    pub(super) fn set_lag(&self, of: (&Str, i32), lag: i64) {
        self.change(&Str::default(), of, |series, _| series.lag = lag);
    }

    /// Records the latency of writing a group's checkpoint.
    pub(super) fn checkpoint(&self, group: &Str, of: (&Str, i32), taken: Duration) {
        let taken_ms = i64::try_from(taken.as_millis()).unwrap_or(i64::MAX);
        self.change(group, of, |series, _| series.current.latencies.add(taken_ms));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn metrics_have_mirror_makers_names_and_labels() {
        let metrics = Metrics::new(host::real::host().clock());
        let flow = metrics.of_flow("a", "b");
        let topic = Str::from("a.\"orders\"");
        let now_ms = metrics.clock.wall_ms();
        flow.written((&topic, 3), 10, 1000, [now_ms - 5000, now_ms]);
        flow.checkpoint(&Str::from("g"), (&topic, 3), Duration::from_millis(7));
        let text = metrics.text();
        let labels = r#"{source="a",target="b",topic="a.\"orders\"",partition="3"}"#;
        for line in [
            format!("kafka_connect_mirror_mirrorsourceconnector_record_count{labels} 10"),
            format!("kafka_connect_mirror_mirrorsourceconnector_byte_rate{labels} 1000"),
            "# TYPE kafka_connect_mirror_mirrorsourceconnector_byte_count counter".to_owned(),
            r#"kafka_connect_mirror_mirrorcheckpointconnector_checkpoint_latency_ms{source="a",target="b",group="g",topic="a.\"orders\"",partition="3"} 7"#.to_owned(),
        ] {
            assert!(text.lines().any(|actual| actual == line), "{line}\n{text}");
        }
        let max = text.lines().find(|line| line.contains("replication_latency_ms_max{")).expect("a series");
        let max: i64 = max.rsplit(' ').next().and_then(|value| value.parse().ok()).expect("a number");
        assert!((5000..8000).contains(&max), "{max}");
    }

    #[test]
    fn old_samples_do_not_count_in_rates() {
        let at = |seconds| Instant::from_start(Duration::from_secs(seconds));
        let mut series = Series::new(at(0));
        series.current.records = 60;
        series.turn(at(40));
        assert_eq!((series.both(at(70)).0.records, series.both(at(70)).1), (60, 60.0));
        series.turn(at(200));
        assert_eq!(series.both(at(210)).0.records, 0);
    }
}
