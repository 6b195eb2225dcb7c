//! Tests of plans for clusters that are balanced, gain or lose a broker, or lack disk space.

use super::*;

const GB: u64 = 1_000_000_000;

fn brokers(racks: &[&str]) -> Vec<Broker> {
    let rack = |rack: &str| (!rack.is_empty()).then(|| rack.to_owned());
    let broker = |(name, id): (&&str, i32)| Broker {
        id,
        rack: rack(name),
        total_bytes: 1000 * GB,
        usable_bytes: 900 * GB,
        part: Part::Shares,
    };
    racks.iter().zip(1..).map(broker).collect()
}

fn partition(replicas: &[i32], bytes: u64) -> Partition {
    Partition { replicas: replicas.to_vec(), bytes, written_bytes: bytes / 1000 }
}

/// Three replicas each, dealt evenly to the first brokers.
fn dealt(count: i32, brokers: i32, bytes: u64) -> Vec<Partition> {
    (0..count)
        .map(|n| partition(&[n % brokers + 1, (n + 1) % brokers + 1, (n + 2) % brokers + 1], bytes))
        .collect()
}

fn loads(partitions: &[Partition], plan: &[Vec<i32>], brokers: &[Broker], measure: Measure) -> Vec<u64> {
    brokers.iter().map(|broker| has(partitions, plan, broker.id, measure)).collect()
}

fn copied(partitions: &[Partition], plan: &[Vec<i32>]) -> u64 {
    let new = |p: &Partition, ids: &Vec<i32>| ids.iter().filter(|id| !p.replicas.contains(id)).count() as u64;
    partitions.iter().zip(plan).map(|(p, ids)| new(p, ids) * p.bytes).sum()
}

#[test]
fn a_balanced_cluster_is_unchanged() {
    let partitions = dealt(30, 3, 10 * GB);
    let plan = plan(&brokers(&["", "", ""]), &partitions, 0.1).expect("a plan");
    assert!(partitions.iter().zip(&plan).all(|(before, after)| before.replicas == *after), "{plan:?}");
}

#[test]
fn new_brokers_get_their_share_with_few_other_moves() {
    let partitions = dealt(60, 3, 10 * GB);
    let brokers = brokers(&["", "", "", ""]);
    let plan = plan(&brokers, &partitions, 0.1).expect("a plan");
    let stored = loads(&partitions, &plan, &brokers, Measure::Bytes);
    assert!(stored.iter().all(|bytes| (405 * GB..=495 * GB).contains(bytes)), "{stored:?}");
    assert_eq!(copied(&partitions, &plan), stored[3], "only what the new one has");
    let leaders = loads(&partitions, &plan, &brokers, Measure::Leaders);
    assert!(leaders.iter().all(|count| (13..=17).contains(count)), "{leaders:?}");
}

#[test]
fn large_partitions_are_spread_and_not_only_counted() {
    let mut partitions = dealt(12, 3, GB / 100);
    partitions.extend((0..6).map(|_| partition(&[1], 50 * GB)));
    let brokers = brokers(&["", "", ""]);
    let plan = plan(&brokers, &partitions, 0.1).expect("a plan");
    let stored = loads(&partitions, &plan, &brokers, Measure::Bytes);
    assert!(stored.iter().all(|bytes| *bytes / GB == 100), "{stored:?}");
}

#[test]
fn larger_disks_get_more() {
    let mut brokers = brokers(&["", ""]);
    (brokers[1].total_bytes, brokers[1].usable_bytes) = (3000 * GB, 2900 * GB);
    let partitions: Vec<Partition> =
        (0..40).map(|n| Partition { written_bytes: 0, ..partition(&[n % 2 + 1], 20 * GB) }).collect();
    let plan = plan(&brokers, &partitions, 0.1).expect("a plan");
    let stored = loads(&partitions, &plan, &brokers, Measure::Bytes);
    assert!(stored[1] > stored[0], "{stored:?}");
}

#[test]
fn racks_are_kept_apart() {
    let brokers = brokers(&["a", "a", "b", "b", "c"]);
    let partitions: Vec<Partition> = (0..40).map(|_| partition(&[1, 3, 5], GB)).collect();
    let plan = plan(&brokers, &partitions, 0.1).expect("a plan");
    let rack = |id: &i32| brokers[*id as usize - 1].rack.clone();
    for ids in &plan {
        assert_eq!(ids.iter().map(rack).collect::<BTreeSet<_>>().len(), 3, "{ids:?}");
    }
    assert_eq!(loads(&partitions, &plan, &brokers, Measure::Replicas), [20, 20, 20, 20, 40]);
}

#[test]
fn a_drain_moves_only_the_replicas_of_its_broker() {
    let mut brokers = brokers(&["a", "b", "c", "a"]);
    brokers[3].part = Part::Leaves;
    let mut partitions = dealt(12, 3, GB);
    partitions.extend([partition(&[4, 2], 5 * GB), partition(&[3, 4, 2], 7 * GB)]);
    let plan = drain(&brokers, &partitions).expect("a plan");
    assert!(partitions[..12].iter().zip(&plan).all(|(before, after)| before.replicas == *after));
    assert_eq!(plan[13], [3, 1, 2], "the rack that it left");
    assert!(!plan[12].contains(&4) && plan[12][1] == 2, "{plan:?}");
}

#[test]
fn a_drain_reports_too_few_brokers_and_full_disks() {
    let mut brokers = brokers(&["", "", ""]);
    brokers[0].part = Part::Leaves;
    let partitions = dealt(3, 3, GB);
    assert_eq!(drain(&brokers, &partitions), Err(Obstacle::TooFewBrokers { partition: 0 }));
    let partitions = [partition(&[1, 3], 600 * GB)];
    brokers[1].usable_bytes = 500 * GB;
    assert_eq!(drain(&brokers, &partitions), Err(Obstacle::NoRoom { broker: 2, bytes: 600 * GB }));
}

#[test]
fn a_down_or_cordoned_broker_keeps_its_replicas_and_gets_no_more() {
    let mut brokers = brokers(&["", "", "", ""]);
    brokers[3].part = Part::Stays;
    let mut partitions = dealt(10, 3, GB);
    partitions.push(partition(&[4], 300 * GB));
    let plan = plan(&brokers, &partitions, 0.1).expect("a plan");
    assert_eq!(loads(&partitions, &plan, &brokers, Measure::Replicas)[3], 1);
}

/// For any input, the plan keeps replica counts and rack spread, and no broker is far above the mean.
#[test]
fn any_assignment_becomes_balanced() {
    let mut dice = 7_u64;
    let mut below = |n: u64| {
        dice = dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (dice >> 33) % n
    };
    for _ in 0..100 {
        let count = 3 + below(5) as i32;
        let racks: Vec<&str> = (0..count).map(|n| ["a", "b", "c"][n as usize % 3]).collect();
        let brokers = brokers(&racks);
        let partitions: Vec<Partition> = (0..100 + below(100))
            .map(|_| {
                let first = below(3) as i32;
                partition(&[first + 1, (first + 1) % 3 + 1], (1 + below(5)) * GB)
            })
            .collect();
        let plan = plan(&brokers, &partitions, 0.1).expect("a plan");
        for (before, after) in partitions.iter().zip(&plan) {
            let distinct: BTreeSet<_> = after.iter().map(|id| racks[*id as usize - 1]).collect();
            assert_eq!(
                (after.len(), distinct.len()),
                (before.replicas.len(), before.replicas.len()),
                "{plan:?}"
            );
        }
        let stored = loads(&partitions, &plan, &brokers, Measure::Replicas);
        let mean = stored.iter().sum::<u64>() as f64 / f64::from(count);
        // A rack of its own has more to take than the others.
        let most = *stored.iter().max().expect("brokers") as f64;
        assert!(most < mean * 2.0, "{stored:?}");
    }
}

#[test]
fn a_large_cluster_is_planned() {
    let brokers = brokers(&["a", "b", "c"].repeat(11)[..31]);
    let partitions = dealt(10_000, 30, GB / 10);
    let plan = plan(&brokers, &partitions, 0.1).expect("a plan");
    let counts = loads(&partitions, &plan, &brokers, Measure::Replicas);
    assert!(counts.iter().all(|count| (870..=1065).contains(count)), "{counts:?}");
}
