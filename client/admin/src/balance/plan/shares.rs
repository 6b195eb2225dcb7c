//! The fair share of each broker, and the imbalance that measures the distance from it.
//!
//! The imbalance is the sum of the squared deviations, each in units of its tolerance. Shares respect racks: the only
//! broker of a rack must hold more than the others, and is not overloaded for that reason.

use std::collections::BTreeMap;

use super::planning::{Planning, Slot};
use super::{DiskState, Measure, Part};

/// In the order of `Measure`.
pub(super) const EVEN_MEASURES: [Measure; 4] =
    [Measure::Bytes, Measure::Replicas, Measure::Traffic, Measure::Leaders];

/// A smaller deviation of traffic, in bytes per second, justifies changes of leaders but no copy.
const NEGLIGIBLE_TRAFFIC: f64 = 500e3;
/// A gain below this is a rounding error.
const GAIN_MIN: f64 = 1e-9;

/// The load that a step shifts, for each of `EVEN_MEASURES`.
pub(super) type Weights = [f64; EVEN_MEASURES.len()];

/// One measure of one broker.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Level {
    pub load: f64,
    share: f64,
    /// The tolerated deviation.
    slack: f64,
    /// A deviation up to this justifies no copy.
    negligible: f64,
}

impl Level {
    /// Between -1 and 1 within the tolerance.
    pub(super) fn deviation(&self) -> f64 {
        (self.load - self.share) / self.slack
    }

    pub(super) fn is_far(&self) -> bool {
        (self.load - self.share).abs() > self.slack.max(self.negligible)
    }

    /// The growth of the squared deviation with `weight` more.
    fn growth(&self, weight: f64) -> f64 {
        weight * (2.0 * (self.load - self.share) + weight) / (self.slack * self.slack)
    }
}

impl Measure {
    fn slack_min(self) -> f64 {
        match self {
            Measure::Bytes => 4e6,
            Measure::Traffic | Measure::Written => 50e3,
            Measure::Replicas | Measure::Leaders => 0.999,
        }
    }

    /// The number of leaders is the cheapest to correct afterwards.
    fn importance(self) -> f64 {
        if self == Measure::Leaders { 0.1 } else { 1.0 }
    }

    /// What a step of this size must gain. Sizes and traffic vary, and a smaller gain could be reversed by noise.
    fn friction(self, size: f64) -> f64 {
        if matches!(self, Measure::Replicas | Measure::Leaders) { 0.0 } else { size * (0.8 + 0.2 * size) }
    }
}

/// The gain in all measures. None unless there is one, and also one in the `wanted` measure.
fn total_gain(wanted: Measure, gain_in: impl Fn(Measure) -> f64) -> Option<f64> {
    let gain = (gain_in(wanted) > GAIN_MIN).then(|| EVEN_MEASURES.into_iter().map(&gain_in).sum::<f64>());
    gain.filter(|gain| *gain > GAIN_MIN)
}

/// Retention deletes whole segments, so sizes fluctuate. On nearly empty disks, only a gross deviation counts.
pub(super) fn negligible_bytes(share: f64, total_bytes: f64, tolerance: f64) -> f64 {
    (total_bytes * tolerance / 10.0).min(share / 2.0)
}

/// A load to divide, and the least and the most that any rack can have of it.
#[derive(Default)]
struct Divisible {
    total: f64,
    rack_min: f64,
    rack_max: f64,
    /// What particular racks must have in addition to `rack_min`.
    pinned: BTreeMap<usize, f64>,
}

impl Divisible {
    /// The load for each unit of size in each rack. It is the same in all racks that are not at a limit.
    fn per_size(&self, rack_sizes: &BTreeMap<usize, f64>) -> impl Fn(usize) -> f64 {
        let of_rack = move |rate: f64, rack: &usize| {
            (rate * rack_sizes[rack])
                .min(self.rack_max)
                .max(self.rack_min + self.pinned.get(rack).unwrap_or(&0.0))
        };
        let mut rates = 0.0..self.total / rack_sizes.values().copied().fold(f64::INFINITY, f64::min);
        for _ in 0..f64::MANTISSA_DIGITS {
            let rate = rates.start.midpoint(rates.end);
            match rack_sizes.keys().map(|rack| of_rack(rate, rack)).sum::<f64>() < self.total {
                true => rates.start = rate,
                false => rates.end = rate,
            }
        }
        move |rack| of_rack(rates.end, &rack) / rack_sizes[&rack]
    }
}

impl Planning<'_> {
    pub(super) fn tolerance(&self) -> f64 {
        f64::from(self.goals.tolerance_percent) / 100.0
    }

    pub(super) fn level(&self, broker: usize, measure: Measure) -> &Level {
        &self.brokers[broker].levels[measure as usize]
    }

    pub(super) fn weights(&self, at: usize, is_leader: bool) -> Weights {
        EVEN_MEASURES.map(|measure| self.partitions[at].weight(measure, is_leader) as f64)
    }

    /// What the leader weighs more than a follower.
    pub(super) fn leadership_weight(&self, at: usize, measure: Measure) -> f64 {
        (self.partitions[at].weight(measure, true) - self.partitions[at].weight(measure, false)) as f64
    }

    /// The growth of the imbalance if a broker gets more load.
    pub(super) fn burden(&self, broker: usize, weights: &Weights) -> f64 {
        let burden = |measure: &Measure| {
            measure.importance() * self.level(broker, *measure).growth(weights[*measure as usize])
        };
        EVEN_MEASURES.iter().map(burden).sum()
    }

    /// The fall of the imbalance in one measure, less the friction, if `weight` shifts between two brokers.
    pub(super) fn gain_in(&self, measure: Measure, from: usize, to: usize, weight: f64) -> f64 {
        let source = self.level(from, measure);
        let target = self.level(to, measure);
        let friction = measure.friction(weight / source.slack.max(target.slack));
        -measure.importance() * (source.growth(-weight) + target.growth(weight) + friction)
    }

    pub(super) fn gain(&self, wanted: Measure, from: usize, to: usize, weights: &Weights) -> Option<f64> {
        total_gain(wanted, |measure| self.gain_in(measure, from, to, weights[measure as usize]))
    }

    /// The gain if the first two of three brokers each pass the leadership of a partition to the next.
    pub(super) fn relay_gain(
        &self,
        wanted: Measure,
        brokers: [usize; 3],
        partitions: [usize; 2],
    ) -> Option<f64> {
        let gain_in = |measure: Measure| {
            let [source, middle, target] = brokers.map(|broker| self.level(broker, measure));
            let [first, second] = partitions.map(|at| self.leadership_weight(at, measure));
            let friction = measure.friction(first.max(second) / source.slack.max(target.slack));
            let growth = source.growth(-first) + middle.growth(first - second) + target.growth(second);
            -measure.importance() * (growth + friction)
        };
        total_gain(wanted, gain_in).filter(|_| brokers[0] != brokers[2])
    }

    pub(super) fn skew(&self, measure: Measure) -> f64 {
        let skew = |level: &Level| {
            let distance = (level.load - level.share).abs();
            if distance > level.negligible { distance / level.share.max(level.negligible) } else { 0.0 }
        };
        self.sharing().map(|broker| skew(self.level(broker, measure))).fold(0.0, f64::max)
    }

    /// The steps of `Goal::Even` do not change the shares.
    pub(super) fn update_shares(&mut self) {
        let sharing: Vec<usize> = self.sharing().collect();
        let tolerance = self.tolerance();
        // The present size of a disk that grows says nothing about its capacity.
        let has_fixed_sizes = sharing.iter().all(|broker| self.disk_bytes(*broker) > 0.0)
            && self.disks.iter().all(|volume| !volume.disk.can_grow);
        for measure in EVEN_MEASURES {
            let is_by_size = measure == Measure::Bytes && has_fixed_sizes;
            let sizes: Vec<f64> = sharing
                .iter()
                .map(|broker| if is_by_size { self.disk_bytes(*broker) } else { 1.0 })
                .collect();
            let mut rack_sizes = BTreeMap::new();
            for (broker, size) in sharing.iter().zip(&sizes) {
                *rack_sizes.entry(self.brokers[*broker].rack).or_insert(0.0) += size;
            }
            let loads = [self.load_of_replicas(measure, rack_sizes.len()), self.load_of_leaders(measure)];
            let rates = loads.each_ref().map(|load| load.per_size(&rack_sizes));
            for (broker, size) in sharing.iter().zip(sizes) {
                let share: f64 = rates.iter().map(|rate| rate(self.brokers[*broker].rack) * size).sum();
                let negligible = match measure {
                    Measure::Bytes => negligible_bytes(share, self.disk_bytes(*broker), tolerance),
                    Measure::Traffic => NEGLIGIBLE_TRAFFIC,
                    _ => 0.0,
                };
                let level = &mut self.brokers[*broker].levels[measure as usize];
                level.share = share;
                level.slack = (share * tolerance).max(measure.slack_min());
                level.negligible = negligible.max(measure.slack_min());
            }
        }
    }

    fn disk_bytes(&self, broker: usize) -> f64 {
        let disks = self.disks[self.brokers[broker].disks.clone()].iter().map(|volume| volume.disk);
        disks.filter(|disk| disk.state != DiskState::Leaves).map(|disk| disk.total_bytes as f64).sum()
    }

    fn is_shared(&self, slot: &Slot) -> bool {
        matches!(self.brokers[slot.broker].part, Part::Shares | Part::Leaves)
    }

    fn load_of_replicas(&self, measure: Measure, racks: usize) -> Divisible {
        let mut load = Divisible::default();
        for (partition, slots) in self.partitions.iter().zip(&self.slots) {
            let weight = partition.weight(measure, false) as f64;
            let count = slots.iter().filter(|slot| self.is_shared(slot)).count();
            load.total += weight * count as f64;
            load.rack_min += if count >= racks { weight } else { 0.0 };
            load.rack_max += weight * (count.saturating_sub(racks) + 1) as f64;
        }
        load
    }

    fn load_of_leaders(&self, measure: Measure) -> Divisible {
        let mut load = Divisible { rack_max: f64::INFINITY, ..Divisible::default() };
        for (at, slots) in self.slots.iter().enumerate() {
            let Some(leader) = slots.first().filter(|slot| self.is_shared(slot)) else { continue };
            let weight = self.leadership_weight(at, measure);
            load.total += weight;
            if self.is_in_leader_rack(leader.broker) {
                *load.pinned.entry(self.brokers[leader.broker].rack).or_default() += weight;
            }
        }
        load
    }
}
