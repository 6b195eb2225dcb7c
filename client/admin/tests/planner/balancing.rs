//! Tests of `Goal::Even`.

use super::*;

#[test]
fn a_balanced_cluster_is_unchanged() {
    assert_eq!(blocked(&layout(brokers("---"), dealt(30, 3, 10 * GB)), Goal::Even), []);
}

#[test]
fn new_brokers_get_their_share_with_few_other_moves() {
    let (plan, after) = planned(&layout(brokers("----"), dealt(60, 3, 10 * GB)), Goal::Even);
    let stored = loads(&after, Measure::Bytes);
    assert!(stored.iter().all(|bytes| (405 * GB..=495 * GB).contains(bytes)), "{stored:?}");
    assert_eq!(copies(&plan) * 10 * GB, stored[3], "only what the new one has");
    let leaders = loads(&after, Measure::Leaders);
    assert!(leaders.iter().all(|count| (13..=17).contains(count)), "{leaders:?}");
}

#[test]
fn large_partitions_are_spread_and_not_only_counted() {
    let partitions = [dealt(12, 3, GB / 100), vec![partition(&[1], 50 * GB); 6]].concat();
    let stored = loads(&planned(&layout(brokers("---"), partitions), Goal::Even).1, Measure::Bytes);
    assert!(stored.iter().all(|bytes| *bytes / GB == 100), "{stored:?}");
}

#[test]
fn larger_disks_get_more() {
    let mut brokers = brokers("--");
    brokers[1].disks = vec![disk(0, 3000 * GB)];
    let idle = |n: i32| Partition { traffic: Traffic::default(), ..partition(&[n % 2 + 1], 20 * GB) };
    let stored = loads(&planned(&layout(brokers, (0..40).map(idle).collect()), Goal::Even).1, Measure::Bytes);
    assert!(stored[1] > 2 * stored[0], "{stored:?}");
}

#[test]
fn the_only_broker_of_a_rack_keeps_its_replicas_and_is_not_skewed() {
    let before = layout(brokers("aabbc"), vec![partition(&[1, 3, 5], GB); 40]);
    let (plan, after) = planned(&before, Goal::Even);
    assert_eq!(loads(&after, Measure::Replicas), [20, 20, 20, 20, 40]);
    assert_eq!(causes(&plan), []);
    let skew = |layout: &Layout| survey(layout, &Goals::up_to(Goal::Even)).skew;
    assert!(skew(&before).iter().all(|(_, skew)| *skew > 0.99), "{:?}", skew(&before));
    assert!(skew(&after).iter().all(|(_, skew)| *skew <= 0.1), "{:?}", skew(&after));
}

#[test]
fn leaders_are_swapped_between_racks() {
    let (_, after) = planned(&layout(brokers("abc"), vec![partition(&[1, 2, 3], 0); 30]), Goal::Even);
    assert_eq!(loads(&after, Measure::Leaders), [10, 10, 10]);
}

#[test]
fn reads_are_spread_by_leaders_and_by_copies_only_if_those_do_not_suffice() {
    let spread = |mut partitions: Vec<Partition>| {
        for hot in partitions.iter_mut().filter(|partition| partition.replicas[0].broker == 1) {
            hot.traffic.leader_read = 10 * MB;
        }
        let (plan, after) = planned(&layout(brokers("----"), partitions), Goal::Even);
        assert_eq!(loads(&after, Measure::Traffic), [30 * MB; 4]);
        assert_eq!(causes(&plan), []);
        copies(&plan)
    };
    assert_eq!(spread((0..48).map(|n| partition(&[n % 4 + 1, (n + 1 + n % 3) % 4 + 1], 0)).collect()), 0);
    assert!((9..=18).contains(&spread((0..48).map(|n| partition(&[n % 4 + 1], 0)).collect())));
}

#[test]
fn a_broker_that_is_down_keeps_its_replicas_and_is_named() {
    let mut before = layout(brokers("----"), [dealt(9, 3, GB), vec![partition(&[4], 300 * GB)]].concat());
    before.brokers[3].part = Part::Down;
    assert_eq!(blocked(&before, Goal::Even), [Cause::BrokerDown { broker: 4 }]);
}

#[test]
fn missing_statistics_postpone_balancing() {
    let mut before = layout(brokers("----"), dealt(30, 3, GB));
    before.partitions[7].lacks_statistics = true;
    assert_eq!(blocked(&before, Goal::Even), [Cause::MissingStatistics]);
}

#[test]
fn a_new_disk_gets_its_share() {
    for bytes in [0, 10 * GB] {
        let mut before = layout(brokers("-"), vec![partition(&[1], bytes); 12]);
        before.brokers[0].disks.push(disk(1, 2000 * GB));
        let (plan, _) = planned(&before, Goal::Even);
        assert_eq!(plan.moves.iter().flat_map(|step| &step.placed).count(), 8, "{bytes}");
    }
}

#[test]
fn a_large_cluster_is_planned() {
    let (_, after) =
        planned(&layout(brokers(&"abc".repeat(11)[..31]), dealt(10_000, 30, GB / 10)), Goal::Even);
    let counts = loads(&after, Measure::Replicas);
    assert!(counts.iter().all(|count| (870..=1065).contains(count)), "{counts:?}");
}
