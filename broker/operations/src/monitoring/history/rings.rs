//! The samples of each series, in rings of a fixed size.
//!
//! **Invariant:** at most `NAMED_RINGS_MAX` series of topics and groups have a ring, about 6 MB in total. The others
//! have only their newest value.

use std::collections::{BTreeMap, VecDeque};

use protocol::Str;
use protocol::history::{Measure, Scope};
use protocol::messages::describe_cluster_response::Series;

/// Four hours at the default interval.
const SAMPLES_MAX: usize = 1440;
const NAMED_RINGS_MAX: usize = 1000;

/// The values of all series at one time. A missing series is zero. The series of the whole broker have an empty name.
pub(super) type Sample = BTreeMap<(Measure, Str), f64>;

#[derive(Debug, Default)]
pub(super) struct Rings {
    /// The newest value of a ring is its first.
    rings: BTreeMap<(Measure, Str), VecDeque<f32>>,
    newest: Sample,
    length: usize,
}

impl Rings {
    /// Adds the sample for each of `intervals`.
    pub(super) fn push(&mut self, sample: Sample, intervals: usize) {
        let intervals = intervals.min(SAMPLES_MAX);
        self.add_rings(&sample);
        self.rings.retain(|key, ring| {
            let value = sample.get(key).copied().unwrap_or_default() as f32;
            ring.truncate(SAMPLES_MAX - intervals);
            (0..intervals).for_each(|_| ring.push_front(value));
            ring.iter().any(|value| *value != 0.0)
        });
        self.length = (self.length + intervals).min(SAMPLES_MAX);
        self.newest = sample;
    }

    /// Gives the free rings to the largest values. Sizes get none, because idle topics would occupy all of them.
    /// Pages show only the newest value of a topic's traffic between zones.
    fn add_rings(&mut self, sample: &Sample) {
        let is_named = |(measure, _): &(Measure, Str)| measure.scope() != Scope::Cluster;
        let free = NAMED_RINGS_MAX - self.rings.keys().filter(|key| is_named(key)).count();
        let (mut named, of_broker): (Vec<_>, Vec<_>) = sample
            .iter()
            .filter(|(key, value)| **value != 0.0 && key.0 != Measure::TopicSizeBytes)
            .filter(|(key, _)| !(Measure::TopicZoneProduced..=Measure::TopicZoneUnknown).contains(&key.0))
            .filter(|(key, _)| !self.rings.contains_key(*key))
            .partition(|(key, _)| is_named(key));
        named.sort_by(|one, other| other.1.total_cmp(one.1));
        for (key, _) in named.into_iter().take(free).chain(of_broker) {
            let mut ring = VecDeque::with_capacity(SAMPLES_MAX);
            if !self.newest.contains_key(key) {
                ring.resize(self.length, 0.0);
            }
            self.rings.insert(key.clone(), ring);
        }
    }

    /// All samples of the named series or, without a name, the newest value of each series.
    pub(super) fn read(&self, measure: Measure, name: Option<&Str>) -> Vec<Series> {
        let series = |name: &Str, newest_first| Series {
            measure: measure as i8,
            name: name.clone(),
            newest_first,
            ..Default::default()
        };
        let Some(name) = name else {
            let all = self.newest.range((measure, Str::default())..).take_while(|(key, _)| key.0 == measure);
            return all.map(|((_, name), value)| series(name, vec![*value])).collect();
        };
        let key = (measure, name.clone());
        let values = match (self.rings.get(&key), self.newest.get(&key)) {
            (Some(ring), _) => ring.iter().copied().map(f64::from).collect(),
            (None, Some(newest)) => vec![*newest],
            (None, None) => vec![0.0; self.length],
        };
        vec![series(name, values)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lags(groups: std::ops::Range<u32>) -> Sample {
        groups.map(|group| ((Measure::GroupLag, Str::from(group.to_string())), f64::from(group))).collect()
    }

    fn lag(rings: &Rings, group: &str) -> Vec<f64> {
        rings.read(Measure::GroupLag, Some(&Str::from(group))).remove(0).newest_first
    }

    #[test]
    fn a_series_is_zero_while_samples_omit_it() {
        let mut rings = Rings::default();
        rings.push(Sample::new(), 1);
        rings.push(lags(7..8), 2);
        rings.push(Sample::new(), 1);
        assert_eq!(lag(&rings, "7"), [0.0, 7.0, 7.0, 0.0]);
        assert_eq!(lag(&rings, "8"), [0.0; 4]);
    }

    #[test]
    fn memory_is_bounded_and_idle_series_release_their_rings() {
        let mut rings = Rings::default();
        rings.push(lags(1..15_001), SAMPLES_MAX - 1);
        rings.push(lags(1..15_001), 5);
        assert_eq!(
            rings.rings.values().map(VecDeque::capacity).sum::<usize>(),
            NAMED_RINGS_MAX * SAMPLES_MAX
        );
        assert_eq!((lag(&rings, "15000").len(), lag(&rings, "1")), (SAMPLES_MAX, vec![1.0]));
        assert_eq!(rings.read(Measure::GroupLag, None).len(), 15_000);
        rings.push(lags(1..2), usize::MAX);
        rings.push(lags(1..2), 2);
        assert_eq!((rings.rings.len(), lag(&rings, "1")), (1, vec![1.0, 1.0]));
    }
}
