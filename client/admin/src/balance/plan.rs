//! Plans replica moves that balance brokers or drain some of them.
//!
//! ```text
//! measure    goal for each broker                changed by
//! bytes      the same fraction of its disks      moving a replica (copies data)
//! written    equal bytes per second              moving a replica
//! replicas   equal count                         moving a replica
//! leaders    equal count                         changing the preferred leader (copies nothing)
//! led        equal bytes per second as leader    changing the preferred leader
//! ```
//!
//! If a broker deviates from its share by more than the tolerance, the planner moves a replica from or to it. The move
//! must improve the overall balance by more than the copy costs.
//!
//! **Invariants:** every step reduces the sum of the squared shares, so planning terminates. Balancing never worsens
//! the rack spread of a partition. The same input gives the same plan.

use std::collections::BTreeSet;

/// A broker and its capacity.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Broker {
    pub id: i32,
    /// A broker without a rack counts as a rack of its own.
    pub rack: Option<String>,
    /// The capacity of all its disks, or 0 if unknown.
    pub total_bytes: u64,
    pub usable_bytes: u64,
    pub part: Part,
}

/// The role of a broker in a plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Part {
    #[default]
    Shares,
    /// The broker is down or cordoned. It keeps its replicas and gets no new ones.
    Stays,
    /// The broker is being drained.
    Leaves,
}

/// A partition and the load of each of its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    /// The preferred leader first.
    pub replicas: Vec<i32>,
    pub bytes: u64,
    /// Per second.
    pub written_bytes: u64,
}

/// A quantity to balance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Measure {
    Bytes,
    Written,
    Replicas,
    Leaders,
    Led,
}

const OF_REPLICAS: &[Measure] = &[Measure::Bytes, Measure::Written, Measure::Replicas];
const OF_LEADERS: &[Measure] = &[Measure::Leaders, Measure::Led];

/// A deviation of up to this many bytes per second is negligible.
const WRITTEN_TOLERATED: f64 = 1e6;
/// The cost of copying all data, in units of imbalance.
const COPY_WEIGHT: f64 = 0.05;
/// One part in this many of each disk must stay free.
const FREE_PART: u64 = 20;

/// Why a replica cannot be placed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// Every eligible broker already has a replica of this partition.
    TooFewBrokers { partition: usize },
    /// The broker lacks the disk space for its new replicas.
    NoRoom { broker: i32, bytes: u64 },
}

/// Returns new replicas for each partition. `tolerance` is the allowed deviation from a broker's share, such as 0.1.
pub fn plan(brokers: &[Broker], partitions: &[Partition], tolerance: f64) -> Result<Vec<Vec<i32>>, Obstacle> {
    let mut planning = Planning::new(brokers, partitions, tolerance);
    planning.empty_leaving_brokers()?;
    planning.level(OF_REPLICAS);
    planning.level(OF_LEADERS);
    planning.refuse_full()?;
    Ok(planning.ids())
}

/// Moves only the replicas of the brokers being drained.
pub fn drain(brokers: &[Broker], partitions: &[Partition]) -> Result<Vec<Vec<i32>>, Obstacle> {
    let mut planning = Planning::new(brokers, partitions, 0.0);
    planning.empty_leaving_brokers()?;
    planning.refuse_full()?;
    Ok(planning.ids())
}

/// The load of a broker under the given assignment.
pub fn has(partitions: &[Partition], replicas: &[Vec<i32>], broker: i32, measure: Measure) -> u64 {
    let held = partitions.iter().zip(replicas).filter(|(_, ids)| match measure {
        Measure::Leaders | Measure::Led => ids.first() == Some(&broker),
        _ => ids.contains(&broker),
    });
    held.map(|(partition, _)| partition.weight(measure)).sum()
}

impl Partition {
    fn weight(&self, measure: Measure) -> u64 {
        match measure {
            Measure::Bytes => self.bytes,
            Measure::Written | Measure::Led => self.written_bytes,
            Measure::Replicas | Measure::Leaders => 1,
        }
    }
}

/// The distribution of one measure over the brokers.
struct Level {
    measure: Measure,
    total: f64,
    /// Each broker's target fraction of the total.
    shares: Vec<f64>,
    loads: Vec<f64>,
}

impl Level {
    /// The broker's term in the imbalance. The sum over all brokers is at least 1.
    fn squares(&self, broker: usize, more: f64) -> f64 {
        let part = (self.loads[broker] + more) / self.total;
        part * part / self.shares[broker]
    }

    /// The change in the sum of squares if `weight` moves between two brokers.
    fn change(&self, from: usize, to: usize, weight: f64) -> f64 {
        let takes = self.squares(to, weight) - self.squares(to, 0.0);
        if self.shares[from] > 0.0 {
            takes + self.squares(from, -weight) - self.squares(from, 0.0)
        } else {
            takes
        }
    }
}

struct Planning<'a> {
    brokers: &'a [Broker],
    partitions: &'a [Partition],
    tolerance: f64,
    /// Indexes into `brokers`.
    before: Vec<Vec<usize>>,
    replicas: Vec<Vec<usize>>,
    rack_count: usize,
    levels: Vec<Level>,
}

/// The move of one replica or one preferred leadership.
#[derive(Clone, Copy)]
struct Step {
    partition: usize,
    from: usize,
    to: usize,
}

impl<'a> Planning<'a> {
    fn new(brokers: &'a [Broker], partitions: &'a [Partition], tolerance: f64) -> Planning<'a> {
        let place = |id: &i32| brokers.iter().position(|broker| broker.id == *id);
        let places = |partition: &Partition| partition.replicas.iter().filter_map(place).collect();
        let before: Vec<Vec<usize>> = partitions.iter().map(places).collect();
        let sharing = || brokers.iter().filter(|broker| broker.part == Part::Shares);
        let racks: BTreeSet<&String> = sharing().filter_map(|broker| broker.rack.as_ref()).collect();
        let rack_count = racks.len() + sharing().filter(|broker| broker.rack.is_none()).count();
        let mut planning = Planning {
            brokers,
            partitions,
            tolerance,
            replicas: before.clone(),
            before,
            rack_count,
            levels: Vec::new(),
        };
        let measures = OF_REPLICAS.iter().chain(OF_LEADERS);
        planning.levels = measures.filter_map(|measure| planning.level_of(*measure)).collect();
        planning
    }

    /// Returns `None` if there is nothing to distribute.
    fn level_of(&self, measure: Measure) -> Option<Level> {
        let mut loads = vec![0.0; self.brokers.len()];
        for (partition, replicas) in self.partitions.iter().zip(&self.replicas) {
            let counted = if OF_LEADERS.contains(&measure) { 1 } else { replicas.len() };
            for broker in replicas.iter().take(counted) {
                loads[*broker] += partition.weight(measure) as f64;
            }
        }
        let is_counted = |part: Part| part != Part::Stays;
        let total: f64 =
            loads.iter().zip(self.brokers).filter(|(_, b)| is_counted(b.part)).map(|(load, _)| load).sum();
        let sharing: Vec<&Broker> =
            self.brokers.iter().filter(|broker| broker.part == Part::Shares).collect();
        let is_by_size = measure == Measure::Bytes && sharing.iter().all(|broker| broker.total_bytes > 0);
        let size = |broker: &Broker| if is_by_size { broker.total_bytes as f64 } else { 1.0 };
        let sizes: f64 = sharing.iter().map(|broker| size(broker)).sum();
        let share = |broker: &Broker| if broker.part == Part::Shares { size(broker) / sizes } else { 0.0 };
        let shares = self.brokers.iter().map(share).collect();
        (total > 0.0 && !sharing.is_empty()).then_some(Level { measure, total, shares, loads })
    }

    /// Moves replicas off the drained brokers. The largest go first, while most targets are available.
    fn empty_leaving_brokers(&mut self) -> Result<(), Obstacle> {
        let mut leaving: Vec<(usize, usize)> = Vec::new();
        for (partition, replicas) in self.replicas.iter().enumerate() {
            let leaves = |broker: &&usize| self.brokers[**broker].part == Part::Leaves;
            leaving.extend(replicas.iter().filter(leaves).map(|broker| (partition, *broker)));
        }
        leaving.sort_by_key(|(partition, _)| std::cmp::Reverse(self.partitions[*partition].bytes));
        for (partition, from) in leaving {
            let steps = self.targets(partition).map(|to| Step { partition, from, to });
            let rank = |step: &Step| (self.crowd_after(step), self.score(OF_REPLICAS, step));
            let ranked = steps.map(|step| (rank(&step), step));
            let best = ranked.min_by(|(a, _), (b, _)| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)));
            let Some((_, step)) = best else { return Err(Obstacle::TooFewBrokers { partition }) };
            self.take(&step);
        }
        Ok(())
    }

    /// The brokers that may get a replica of a partition.
    fn targets(&self, partition: usize) -> impl Iterator<Item = usize> {
        let here = &self.replicas[partition];
        (0..self.brokers.len()).filter(|to| self.brokers[*to].part == Part::Shares && !here.contains(to))
    }

    /// The number of replicas that avoidably share a rack with an earlier replica.
    fn crowd(&self, replicas: &[usize]) -> usize {
        let racks: Vec<&String> = replicas.iter().filter_map(|b| self.brokers[*b].rack.as_ref()).collect();
        let distinct: BTreeSet<&&String> = racks.iter().collect();
        let unavoidable = replicas.len().saturating_sub(self.rack_count);
        (racks.len() - distinct.len()).saturating_sub(unavoidable)
    }

    fn crowd_after(&self, step: &Step) -> usize {
        let after = self.replicas[step.partition].iter().map(|b| if *b == step.from { step.to } else { *b });
        self.crowd(&after.collect::<Vec<_>>())
    }

    /// A negative score is an improvement. Moving a replica back to its original broker costs no copy.
    fn score(&self, measures: &[Measure], step: &Step) -> f64 {
        let partition = &self.partitions[step.partition];
        let levels = self.levels.iter().filter(|level| measures.contains(&level.measure));
        let change: f64 =
            levels.map(|l| l.change(step.from, step.to, partition.weight(l.measure) as f64)).sum();
        let is_copied = measures == OF_REPLICAS && !self.before[step.partition].contains(&step.to);
        let stored = self.levels.iter().find(|level| level.measure == Measure::Bytes);
        let copied = stored.filter(|_| is_copied).map_or(0.0, |level| partition.bytes as f64 / level.total);
        change + COPY_WEIGHT * copied
    }

    fn take(&mut self, step: &Step) {
        let replicas = &mut self.replicas[step.partition];
        let (from, to) =
            (replicas.iter().position(|b| *b == step.from), replicas.iter().position(|b| *b == step.to));
        let Some(from) = from else { return };
        match to {
            // Change the preferred leader.
            Some(to) => replicas.swap(from, to),
            None => replicas[from] = step.to,
        }
        let is_led = from == 0;
        for level in &mut self.levels {
            let moves = if OF_LEADERS.contains(&level.measure) { is_led } else { to.is_none() };
            if moves {
                let weight = self.partitions[step.partition].weight(level.measure) as f64;
                level.loads[step.from] -= weight;
                level.loads[step.to] += weight;
            }
        }
    }

    /// Applies steps until every broker is near its share or no step improves the balance.
    fn level(&mut self, measures: &[Measure]) {
        let mut hopeless = BTreeSet::new();
        while let Some((measure, broker)) = self.furthest(measures, &hopeless) {
            if !self.bring_nearer(measures, measure, broker) {
                hopeless.insert((measure, broker));
            }
        }
    }

    /// Applies steps for one broker, best first, if their score is still close to the initial one. Rescanning all
    /// partitions for each step would be too slow. Returns whether any step was applied.
    fn bring_nearer(&mut self, measures: &[Measure], measure: Measure, broker: usize) -> bool {
        let Some(distance) = self.distance(measure, broker) else { return false };
        let mut steps = self.steps(measures, broker, distance > 0.0);
        steps.sort_by(|(a, _), (b, _)| a.total_cmp(b));
        let mut has_changed = false;
        for (score, step) in steps {
            if self.distance(measure, broker).is_none() {
                break;
            }
            if self.may_take(measures, &step) && self.score(measures, &step) < score * 0.7 {
                self.take(&step);
                has_changed = true;
            }
        }
        has_changed
    }

    /// The measure and broker with the largest deviation beyond the tolerance.
    fn furthest(
        &self,
        measures: &[Measure],
        hopeless: &BTreeSet<(Measure, usize)>,
    ) -> Option<(Measure, usize)> {
        let all = measures.iter().flat_map(|measure| (0..self.brokers.len()).map(|at| (*measure, at)));
        let far = all.filter(|of| !hopeless.contains(of));
        let far = far.filter_map(|(measure, at)| Some((self.distance(measure, at)?.abs(), (measure, at))));
        far.max_by(|(a, _), (b, _)| a.total_cmp(b)).map(|(_, found)| found)
    }

    /// The relative deviation of a broker from its share, or `None` if it is within the tolerance.
    fn distance(&self, measure: Measure, broker: usize) -> Option<f64> {
        let level = self.levels.iter().find(|level| level.measure == measure)?;
        let share = level.shares[broker] * level.total;
        let surplus = level.loads[broker] - share;
        let is_far = surplus.abs() > self.tolerated(measure, &self.brokers[broker])
            && surplus.abs() > share * self.tolerance;
        (share > 0.0 && is_far).then_some(surplus / share)
    }

    /// The absolute deviation that is too small to justify a copy.
    fn tolerated(&self, measure: Measure, broker: &Broker) -> f64 {
        match measure {
            Measure::Bytes => broker.total_bytes as f64 * self.tolerance / 10.0,
            Measure::Written | Measure::Led => WRITTEN_TOLERATED,
            Measure::Replicas | Measure::Leaders => 0.999,
        }
    }

    /// All improving steps from or to a broker.
    fn steps(&self, measures: &[Measure], broker: usize, has_more: bool) -> Vec<(f64, Step)> {
        let mut found = Vec::new();
        let mut consider = |step: Step| {
            let score = self.score(measures, &step);
            if score < -1e-9 {
                found.push((score, step));
            }
        };
        for (partition, replicas) in self.replicas.iter().enumerate() {
            let (is_here, is_leader) = (replicas.contains(&broker), replicas.first() == Some(&broker));
            let others = || replicas.iter().copied().filter(|other| *other != broker);
            match (measures == OF_LEADERS, has_more) {
                (true, true) if is_leader => {
                    others().for_each(|to| consider(Step { partition, from: broker, to }));
                }
                (true, false) if is_here && !is_leader => {
                    consider(Step { partition, from: replicas[0], to: broker });
                }
                (false, true) if is_here => {
                    self.targets(partition).for_each(|to| consider(Step { partition, from: broker, to }));
                }
                (false, false) if !is_here => {
                    others().for_each(|from| consider(Step { partition, from, to: broker }));
                }
                _ => {}
            }
        }
        found
    }

    /// Whether a step is still possible and does not worsen the rack spread.
    fn may_take(&self, measures: &[Measure], step: &Step) -> bool {
        let (replicas, shares) =
            (&self.replicas[step.partition], |broker: usize| self.brokers[broker].part == Part::Shares);
        let fits = match measures == OF_LEADERS {
            true => replicas.first() == Some(&step.from) && replicas.contains(&step.to),
            false => replicas.contains(&step.from) && !replicas.contains(&step.to),
        };
        fits && shares(step.from) && shares(step.to) && self.crowd_after(step) <= self.crowd(replicas)
    }

    /// Rejects a plan that would fill a disk, because that would block producers.
    fn refuse_full(&self) -> Result<(), Obstacle> {
        for (at, broker) in self.brokers.iter().enumerate().filter(|(_, broker)| broker.total_bytes > 0) {
            let comes = |(_, (before, after)): &(&Partition, (&Vec<usize>, &Vec<usize>))| {
                after.contains(&at) && !before.contains(&at)
            };
            let all = self.partitions.iter().zip(self.before.iter().zip(&self.replicas));
            let bytes: u64 = all.filter(comes).map(|(partition, _)| partition.bytes).sum();
            if bytes > 0 && bytes > broker.usable_bytes.saturating_sub(broker.total_bytes / FREE_PART) {
                return Err(Obstacle::NoRoom { broker: broker.id, bytes });
            }
        }
        Ok(())
    }

    fn ids(&self) -> Vec<Vec<i32>> {
        let ids = |replicas: &Vec<usize>| replicas.iter().map(|broker| self.brokers[*broker].id).collect();
        self.replicas.iter().map(ids).collect()
    }
}

#[cfg(test)]
mod tests;
