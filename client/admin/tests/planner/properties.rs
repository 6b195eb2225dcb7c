//! Properties of the plans for random clusters. The checks share no code with the planner.

use std::collections::BTreeSet;

use super::*;

const SEEDS: u64 = 1000;
const GOALS: [Goal; 5] = [Goal::Replicas, Goal::Racks, Goal::Disks, Goal::Leaders, Goal::Even];

struct Dice(u64);

impl Dice {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % limit
    }

    /// The default, or one of `others`, each with a chance of 1 in 12.
    fn rarely<T: Copy + Default>(&mut self, others: &[T]) -> T {
        others.get(self.below(12) as usize).copied().unwrap_or_default()
    }

    /// Mostly small, and sometimes near `max`.
    fn skewed(&mut self, max: u64) -> u64 {
        (max / 100 * self.below(100)) >> self.below(8)
    }

    fn partition(&mut self, brokers: u64, factor: u64, bytes_max: u64) -> Partition {
        let mut ids = Vec::new();
        while (ids.len() as u64) < factor.min(brokers) {
            let id = 1 + self.below(brokers) as i32;
            if !ids.contains(&id) {
                ids.push(id);
            }
        }
        let traffic = Traffic {
            written: self.skewed(MB),
            leader_read: self.skewed(4 * MB),
            follower_read: self.rarely(&[MB / 10]),
        };
        Partition { traffic, ..partition(&ids, self.skewed(bytes_max)) }
    }

    /// A cluster with all kinds of faults, among them replicas on an unregistered broker.
    fn troubled_layout(&mut self) -> Layout {
        let kinds = 1 + self.below(5);
        let racks: String =
            (0..2 + self.below(8)).map(|_| char::from(b"abc-d"[self.below(kinds) as usize])).collect();
        let mut brokers = brokers(&racks);
        for broker in &mut brokers {
            broker.part = self.rarely(&[Part::Stays, Part::Down, Part::Leaves]);
            broker.is_demoted = self.below(50) == 0;
            let names = 0..1 + self.below(3) as usize;
            let random_disk = |name| Disk {
                state: self.rarely(&[DiskState::Cordoned, DiskState::Leaves]),
                can_grow: self.rarely(&[true]),
                ..disk(name, (3 + self.below(10)) * 100 * GB)
            };
            broker.disks = names.map(random_disk).collect();
        }
        let used = brokers.len() as u64 + 1 - self.below(3);
        let bytes_max = [MB, 20 * GB, 100 * GB, 400 * GB][self.below(4) as usize];
        let mut partitions = Vec::new();
        for _ in 0..self.below(80) {
            let factor = 1 + self.below(4);
            let mut partition = self.partition(used, factor, bytes_max);
            partition.freedom = self.rarely(&[Freedom::SameRacks, Freedom::Fixed]);
            for replica in &mut partition.replicas {
                let disks = brokers.get(replica.broker as usize - 1).map_or(1, |broker| broker.disks.len());
                replica.disk = Some(self.below(disks as u64) as usize);
                if self.below(8) == 0 {
                    replica.state = self.rarely(&[ReplicaState::Behind, ReplicaState::Lost]);
                }
            }
            partitions.push(partition);
        }
        layout(brokers, partitions)
    }
}

fn cases() -> impl Iterator<Item = (u64, Layout, Goals)> {
    (0..SEEDS).map(|seed| {
        let leader_rack = (seed % 3 == 0).then(|| "b".to_owned());
        let may_recreate = seed % 2 == 0;
        let mut layout = Dice(seed).troubled_layout();
        let replicas = layout.partitions.iter_mut().flat_map(|partition| &mut partition.replicas);
        replicas.filter(|it| may_recreate && it.state == ReplicaState::Lost).for_each(|it| it.disk = None);
        (seed, layout, Goals { leader_rack, may_recreate, ..Goals::up_to(Goal::Even) })
    })
}

fn broker_of(layout: &Layout, id: i32) -> Option<&Broker> {
    layout.brokers.get(id as usize - 1)
}

fn racks_of<'a>(layout: &'a Layout, ids: &[i32]) -> Vec<&'a String> {
    ids.iter().filter_map(|id| broker_of(layout, *id)?.rack.as_ref()).collect()
}

/// For each goal before `Goal::Even`, how far each partition or disk is from it.
fn faults(layout: &Layout, goals: &Goals) -> [Vec<u64>; 4] {
    let is_missing = |replica: &&Replica| {
        replica.state == ReplicaState::Lost
            || broker_of(layout, replica.broker).is_none_or(|broker| broker.part == Part::Leaves)
    };
    let pairs = |partition: &Partition| {
        let racks = racks_of(layout, &partition.brokers());
        racks.iter().map(|rack| racks.iter().filter(|other| *other == rack).count() as u64 - 1).sum()
    };
    let excess = |disk: &Disk| match disk.state {
        DiskState::Leaves => disk.total_bytes - disk.usable_bytes,
        _ => (disk.total_bytes / 5).saturating_sub(disk.usable_bytes),
    };
    let leader = |partition: &Partition| {
        let is_outside = |broker: &Broker| goals.leader_rack.is_some() && broker.rack != goals.leader_rack;
        let rank = |broker: &Broker| 2 * u64::from(broker.is_demoted) + u64::from(is_outside(broker));
        broker_of(layout, partition.replicas[0].broker).map_or(0, rank)
    };
    [
        layout
            .partitions
            .iter()
            .map(|partition| partition.replicas.iter().filter(is_missing).count() as u64)
            .collect(),
        layout.partitions.iter().map(pairs).collect(),
        layout.brokers.iter().flat_map(|broker| &broker.disks).map(excess).collect(),
        layout.partitions.iter().map(leader).collect(),
    ]
}

#[test]
fn no_plan_lowers_a_replica_count_or_breaks_a_constraint() {
    for (seed, layout, goals) in cases() {
        for step in plan(&layout, &goals).moves {
            let partition = &layout.partitions[step.partition];
            let part = |id: i32| broker_of(&layout, id).map_or(Part::Leaves, |broker| broker.part);
            assert_eq!(
                step.after.iter().collect::<BTreeSet<_>>().len(),
                partition.replicas.len(),
                "seed {seed}"
            );
            assert!(step.added().all(|id| part(id) == Part::Shares), "seed {seed}");
            for dropped in partition.replicas.iter().filter(|replica| !step.after.contains(&replica.broker)) {
                let may_leave = matches!(part(dropped.broker), Part::Shares | Part::Leaves);
                assert!(may_leave || dropped.state == ReplicaState::Lost, "seed {seed}");
            }
            let new_racks = racks_of(&layout, &step.after);
            let keeps_racks = racks_of(&layout, &step.before).iter().all(|rack| new_racks.contains(rack));
            assert!(
                partition.freedom == Freedom::Free
                    || (partition.freedom == Freedom::SameRacks && keeps_racks),
                "seed {seed}"
            );
        }
    }
}

/// Adds one goal at a time. In the first goal that a plan changes, no partition or disk may be worse off.
#[test]
fn no_plan_worsens_a_higher_goal() {
    for (seed, start, goals) in cases() {
        let check = |before: &Layout, up_to: Goal| {
            let after = applied(before, &plan(before, &Goals { up_to, ..goals.clone() }));
            let mut by_goal = faults(before, &goals).into_iter().zip(faults(&after, &goals));
            if let Some((old, new)) = by_goal.find(|(old, new)| old != new) {
                assert!(
                    old.iter().zip(&new).all(|(old, new)| new <= old),
                    "seed {seed}, {up_to:?}: {old:?} {new:?}"
                );
            }
            after
        };
        check(&start, Goal::Even);
        GOALS.into_iter().fold(start, |layout, goal| check(&layout, goal));
    }
}

#[test]
fn planning_again_gives_no_move_unless_the_plan_announced_more() {
    let mut continued = 0;
    for (seed, mut layout, goals) in cases() {
        let mut last = plan(&layout, &goals);
        for round in 0.. {
            layout = applied(&layout, &last);
            let next = plan(&layout, &goals);
            if next.moves.is_empty() {
                break;
            }
            assert!(causes(&last).contains(&Cause::Deferred) && round < 4, "seed {seed}: {next:?}");
            continued += 1;
            last = next;
        }
    }
    assert!(continued < SEEDS / 5, "{continued}");
}

#[test]
fn a_healthy_cluster_reaches_the_tolerance_in_one_plan_and_noise_causes_no_lasting_moves() {
    for seed in 0..50 {
        let mut dice = Dice(seed);
        let racks = ["-----", "abcabc", "abcab", "abcdabcd"][seed as usize % 4];
        let partitions = (0..300).map(|_| dice.partition(4, 3, 10 * GB)).collect();
        let (first, mut steady) = planned(&layout(brokers(racks), partitions), Goal::Even);
        assert_eq!((causes(&first), blocked(&steady, Goal::Even)), (vec![], vec![]), "seed {seed}");
        let mut corrections = 0;
        for _ in 0..30 {
            let mut noisy = steady.clone();
            for partition in &mut noisy.partitions {
                partition.bytes = partition.bytes * (95 + dice.below(11)) / 100;
                partition.traffic.leader_read = partition.traffic.leader_read * (95 + dice.below(11)) / 100;
            }
            let plan = plan(&noisy, &Goals::up_to(Goal::Even));
            corrections += usize::from(!plan.moves.is_empty());
            steady = applied(&steady, &plan);
        }
        assert!(corrections <= 3, "seed {seed}: {corrections}");
    }
}

/// The balancer changes all leaders, starts a few copies, and plans again.
#[test]
fn a_plan_that_is_executed_in_parts_converges_without_many_more_copies() {
    for seed in 0..100 {
        let mut dice = Dice(seed);
        let racks = ["-----", "abcabc", "abcab"][seed as usize % 3];
        let factor = 1 + dice.below(3);
        let partitions = (0..5 + dice.below(60)).map(|_| dice.partition(4, factor, 20 * GB)).collect();
        let mut cluster = layout(brokers(racks), partitions);
        let mut next = plan(&cluster, &Goals::up_to(Goal::Even));
        let copies_max = 2 * copies(&next) + 5;
        let mut copied = 0;
        for round in 0.. {
            let mut started = 0..3;
            next.moves.retain(|step| !step.copies_data() || started.next().is_some());
            if next.moves.is_empty() {
                break;
            }
            copied += copies(&next);
            assert!(copied <= copies_max && round < 100, "seed {seed}: {copied} copies in {round} rounds");
            cluster = applied(&cluster, &next);
            next = plan(&cluster, &Goals::up_to(Goal::Even));
        }
    }
}

/// The CPU time of this thread.
#[cfg(target_os = "linux")]
#[allow(clippy::disallowed_methods)] // The test measures the real process.
fn cpu_seconds() -> f64 {
    let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
    let fields = stat.rsplit_once(')').unwrap().1.split_whitespace();
    fields.skip(11).take(2).map(|ticks| ticks.parse::<f64>().unwrap() / 100.0).sum()
}

/// Ten brokers are new, one is lost, most partitions have two replicas in a rack, and each broker has an empty disk.
#[test]
#[cfg(target_os = "linux")]
#[ignore = "a measurement of optimized code: `make speed-limits`"]
fn a_hundred_thousand_partitions_on_a_hundred_brokers_take_under_ten_cpu_seconds() {
    let mut dice = Dice(1);
    let partitions = (0..100_000).map(|_| dice.partition(90, 3, GB)).collect();
    let mut before = layout(brokers(&"abc".repeat(34)[..100]), partitions);
    before.brokers[0].part = Part::Leaves;
    before.brokers.iter_mut().for_each(|broker| broker.disks.push(disk(1, 1000 * GB)));
    for hot in before.partitions.iter_mut().filter(|partition| partition.replicas[0].broker <= 10) {
        hot.traffic.leader_read *= 10;
    }
    let begun = cpu_seconds();
    let plan = plan(&before, &Goals::up_to(Goal::Even));
    let seconds = cpu_seconds() - begun;
    assert_eq!((causes(&plan), blocked(&applied(&before, &plan), Goal::Even)), (vec![], vec![]));
    assert!(seconds < 10.0, "{seconds} s");
}
