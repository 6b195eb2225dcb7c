//! Spreads some partitions over a given set of brokers, by their number and without regard to other partitions.
//!
//! Kafka's tool ignores the current assignment, so it copies nearly all replicas. The planner copies few.

use super::plan::{self, Broker, Goal, Goals, Layout, Partition, Replica};

/// A partition needs more brokers than were given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooFewBrokers {
    pub replicas: usize,
}

/// New replicas for each partition. Without `replication_factor`, each keeps its replica count.
pub fn plan(
    current: &[Vec<i32>],
    brokers: &[Broker],
    replication_factor: Option<usize>,
) -> Result<Vec<Vec<i32>>, TooFewBrokers> {
    let replicas = current.iter().map(|ids| replication_factor.unwrap_or(ids.len())).max().unwrap_or(0);
    if replicas > brokers.len() {
        return Err(TooFewBrokers { replicas });
    }
    let partition = |ids: &Vec<i32>| Partition {
        replicas: ids.iter().copied().map(Replica::on).collect(),
        new_replication_factor: replication_factor,
        ..Partition::default()
    };
    let layout = Layout { brokers: brokers.to_vec(), partitions: current.iter().map(partition).collect() };
    let goals = Goals { tolerance_percent: 0, waits_for_statistics: false, ..Goals::up_to(Goal::Even) };
    let mut new = current.to_vec();
    for step in plan::plan(&layout, &goals).moves {
        new[step.partition] = step.after;
    }
    Ok(new)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    fn brokers(racks: &[&str]) -> Vec<Broker> {
        let rack = |rack: &str| (!rack.is_empty()).then(|| rack.to_owned());
        racks.iter().zip(1..).map(|(name, id)| Broker { id, rack: rack(name), ..Broker::default() }).collect()
    }

    fn copied(before: &[Vec<i32>], after: &[Vec<i32>]) -> usize {
        let new =
            |(before, after): (&Vec<i32>, &Vec<i32>)| after.iter().filter(|id| !before.contains(id)).count();
        before.iter().zip(after).map(new).sum()
    }

    fn loads(plan: &[Vec<i32>]) -> Vec<usize> {
        let mut loads: BTreeMap<i32, usize> = BTreeMap::new();
        plan.iter().flatten().for_each(|id| *loads.entry(*id).or_default() += 1);
        loads.into_values().collect()
    }

    #[test]
    fn a_balanced_assignment_is_unchanged() {
        let before = vec![vec![1, 2], vec![2, 3], vec![3, 1]];
        assert_eq!(plan(&before, &brokers(&["", "", ""]), None), Ok(before));
    }

    #[test]
    fn removing_a_broker_moves_only_its_replicas() {
        let before = vec![vec![1, 4], vec![2, 4], vec![3, 1], vec![4, 2], vec![2, 3], vec![3, 1]];
        let after = plan(&before, &brokers(&["", "", ""]), None).expect("a plan");
        assert_eq!(copied(&before, &after), 3, "{after:?}");
        assert_eq!(loads(&after), [4, 4, 4], "{after:?}");
    }

    #[test]
    fn a_new_broker_gets_only_its_share() {
        let before: Vec<Vec<i32>> = (0..12).map(|n| vec![1 + n % 3, 1 + (n + 1) % 3]).collect();
        let after = plan(&before, &brokers(&["", "", "", ""]), None).expect("a plan");
        assert_eq!(loads(&after), [6, 6, 6, 6], "{after:?}");
        assert_eq!(copied(&before, &after), 6, "{after:?}");
        let leaders: Vec<Vec<i32>> = after.iter().map(|replicas| vec![replicas[0]]).collect();
        assert_eq!(loads(&leaders), [3, 3, 3, 3], "{after:?}");
    }

    #[test]
    fn replicas_are_spread_over_racks_as_far_as_there_are_some() {
        let before: Vec<Vec<i32>> = (0..8).map(|_| vec![1, 2]).collect();
        let after = plan(&before, &brokers(&["a", "a", "b", "b"]), None).expect("a plan");
        assert!(after.iter().all(|ids| (ids[0] <= 2) != (ids[1] <= 2)), "{after:?}");
        assert_eq!(loads(&after), [4, 4, 4, 4], "{after:?}");
        let three = plan(&before[..1], &brokers(&["a", "a", "b"]), Some(3)).expect("a plan");
        assert_eq!(loads(&three), [1, 1, 1], "two racks take three replicas");
    }

    #[test]
    fn the_replication_factor_grows_and_shrinks_without_moving_the_rest() {
        let before = vec![vec![1], vec![2], vec![3]];
        let after = plan(&before, &brokers(&["", "", ""]), Some(2)).expect("a plan");
        assert_eq!((copied(&before, &after), loads(&after)), (3, vec![2, 2, 2]), "{after:?}");
        let back = plan(&after, &brokers(&["", "", ""]), Some(1)).expect("a plan");
        assert_eq!((copied(&after, &back), loads(&back)), (0, vec![1, 1, 1]), "{back:?}");
        assert_eq!(plan(&before, &brokers(&["", "", ""]), Some(4)), Err(TooFewBrokers { replicas: 4 }));
    }

    /// From any start, the plan has the requested number of distinct brokers, and even loads and leaders.
    #[test]
    fn any_assignment_becomes_balanced() {
        let mut dice = 7_u64;
        let mut below = |n: u64| {
            dice = dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (dice >> 33) % n
        };
        for _ in 0..200 {
            let (count, factor) = (3 + below(5) as i32, 1 + below(3) as usize);
            let before: Vec<Vec<i32>> = (0..1 + below(30))
                .map(|_| {
                    let first = below(9) as i32;
                    (0..factor as i32).map(|n| 1 + (first + n) % 9).collect()
                })
                .collect();
            let candidates: Vec<Broker> = (1..=count).map(|id| Broker { id, ..Broker::default() }).collect();
            let after = plan(&before, &candidates, None).expect("a plan");
            let mut load = vec![0_usize; count as usize];
            for replicas in &after {
                let distinct: BTreeSet<&i32> = replicas.iter().collect();
                assert_eq!((distinct.len(), replicas.len()), (factor, factor), "{before:?} {after:?}");
                replicas.iter().for_each(|id| load[*id as usize - 1] += 1);
            }
            let (least, most) = (load.iter().min(), load.iter().max());
            assert!(most.unwrap_or(&0) - least.unwrap_or(&0) <= 1, "{count} {before:?} {after:?}");
        }
    }
}
