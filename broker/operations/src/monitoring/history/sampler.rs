//! Turns the broker's counters into one sample of every series.

use std::collections::BTreeMap;

use coordination::group_lag::Lags;
use host::Instant;
use protocol::Str;
use protocol::history::Measure;
use replica::partition::Role;

use super::rings::Sample;
use crate::monitoring::collect::BrokerSources;

/// The measures of a topic and of the whole broker, in the order of `Sampler::counts`.
const TRAFFIC: [(Measure, Measure); 7] = [
    (Measure::TopicBytesIn, Measure::BytesIn),
    (Measure::TopicBytesOut, Measure::BytesOut),
    (Measure::TopicRecordsIn, Measure::RecordsIn),
    (Measure::TopicZoneProduced, Measure::ZoneProduced),
    (Measure::TopicZoneConsumed, Measure::ZoneConsumed),
    (Measure::TopicZoneReplicated, Measure::ZoneReplicated),
    (Measure::TopicZoneUnknown, Measure::ZoneUnknown),
];
const HOUR_MS: f64 = 3_600_000.0;

pub(super) struct Sampler {
    counted_at: Instant,
    counts: BTreeMap<Str, [u64; TRAFFIC.len()]>,
    lags: Sample,
}

impl Sampler {
    pub(super) fn new(now: Instant) -> Sampler {
        Sampler { counted_at: now, counts: BTreeMap::new(), lags: Sample::new() }
    }

    pub(super) fn set_lags(&mut self, lags: &Lags) {
        self.lags.clear();
        add(&mut self.lags, Measure::Groups, None, lags.groups.len() as f64);
        for group in &lags.groups {
            // An unknown lag leaves a gap in the chart.
            let lag = group.lag().map_or(f64::NAN, |lag| lag as f64);
            add(&mut self.lags, Measure::GroupLag, Some(&group.id), lag);
            add(&mut self.lags, Measure::Lag, None, lag);
        }
    }

    pub(super) fn sample(&mut self, sources: &BrokerSources) -> Sample {
        let mut sample = self.lags.clone();
        self.add_traffic(sources, &mut sample);
        add_disk_usage(sources, &mut sample);
        if let Some((median_ms, p99_ms)) = sources.metrics.produce_latency_ms() {
            add(&mut sample, Measure::ProduceMedianMs, None, median_ms);
            add(&mut sample, Measure::ProduceP99Ms, None, p99_ms);
        }
        let mut led = sources.logs.replicas.all();
        led.retain(|partition| partition.role() == Role::Leader);
        add(&mut sample, Measure::Leaders, None, led.len() as f64);
        for partition in led {
            let size_bytes = partition.measure().log.size_bytes as f64;
            add(&mut sample, Measure::TopicSizeBytes, Some(&partition.topic), size_bytes);
        }
        sample
    }

    fn add_traffic(&mut self, sources: &BrokerSources, sample: &mut Sample) {
        let now = sources.logs.host.clock().now();
        let seconds = (now - std::mem::replace(&mut self.counted_at, now)).as_secs_f64();
        let before = std::mem::take(&mut self.counts);
        for topic in sources.metrics.topics() {
            let counts = [
                topic.bytes_in.get(),
                topic.bytes_out.get(),
                topic.messages_in.get(),
                topic.zones.produced.get(),
                topic.zones.consumed.get(),
                topic.zones.replicated.get(),
                topic.zones.unknown_produced.get() + topic.zones.unknown_consumed.get(),
            ];
            let before = before.get(&topic.topic).copied().unwrap_or_default();
            // The first sample has no interval to divide by.
            for (at, (of_topic, of_broker)) in TRAFFIC.into_iter().enumerate().filter(|_| seconds > 0.01) {
                let rate = counts[at].saturating_sub(before[at]) as f64 / seconds;
                add(sample, of_topic, Some(&topic.topic), rate);
                add(sample, of_broker, None, rate);
            }
            self.counts.insert(topic.topic.clone(), counts);
        }
    }
}

fn add_disk_usage(sources: &BrokerSources, sample: &mut Sample) {
    let usages = sources.logs.log_dirs.all().filter(|dir| dir.is_usable()).filter_map(|dir| {
        let state = sources.storage_autoscaling.of(dir.files.path());
        let volume = state.volume()?;
        Some((100.0 * volume.used_bytes() as f64 / volume.total_bytes.max(1) as f64, state.full_in_ms()))
    });
    let Some((percent, full_in_ms)) = usages.max_by(|one, other| one.0.total_cmp(&other.0)) else { return };
    add(sample, Measure::DiskUsedPercent, None, percent);
    let growth = full_in_ms.map_or(0.0, |ms| (100.0 - percent) * HOUR_MS / ms.max(1) as f64);
    add(sample, Measure::DiskGrowthPercent, None, growth);
}

fn add(sample: &mut Sample, measure: Measure, name: Option<&Str>, value: f64) {
    if value != 0.0 {
        *sample.entry((measure, name.cloned().unwrap_or_default())).or_default() += value;
    }
}
