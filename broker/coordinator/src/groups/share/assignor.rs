//! The assignor of share groups. Every member gets a partition, and every partition gets a member.
//!
//! If all members have the same subscription, the partitions of all topics form one pool. Otherwise each topic is a pool
//! of its subscribers. Within a pool, all partitions have the same number of readers, the loads of the members differ by
//! at most one, and members keep their partitions where these two rules allow it.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ids::PartitionId;
use protocol::{CollectMap, Uuid};

use super::StateTopics;
use crate::groups::consumer::Partitions;

pub(super) const NAME: &str = "simple";

pub(super) struct Subscriber<'a> {
    pub(super) topics: BTreeSet<Uuid>,
    pub(super) previous: Option<&'a Partitions>,
}

/// Returns the partitions of each subscriber, in order.
pub(super) fn assign(subscribers: &[Subscriber<'_>], state: &StateTopics) -> Vec<Partitions> {
    let mut target = vec![Partitions::new(); subscribers.len()];
    for (topics, members) in pools(subscribers) {
        let previous = |member: &usize| {
            let held = topics.iter().filter_map(|topic| subscribers[*member].previous?.get_key_value(topic));
            held.flat_map(|(&topic_id, all)| {
                all.iter().map(move |&partition| PartitionId { topic_id, partition })
            })
            .collect()
        };
        let previous: Vec<BTreeSet<PartitionId>> = members.iter().map(previous).collect();
        let partitions: Vec<PartitionId> = topics.iter().flat_map(|topic| state.partitions(*topic)).collect();
        for (member, assigned) in members.into_iter().zip(spread(&partitions, &previous)) {
            for id in assigned {
                target[member].entry(id.topic_id).or_default().insert(id.partition);
            }
        }
    }
    target
}

/// The topics of each pool, and the indexes of its members.
fn pools(subscribers: &[Subscriber<'_>]) -> Vec<(Vec<Uuid>, Vec<usize>)> {
    if let [first, others @ ..] = subscribers
        && others.iter().all(|other| other.topics == first.topics)
    {
        return vec![(first.topics.iter().copied().collect(), (0..subscribers.len()).collect())];
    }
    let mut by_topic: BTreeMap<Uuid, Vec<usize>> = BTreeMap::new();
    for (index, subscriber) in subscribers.iter().enumerate() {
        subscriber.topics.iter().for_each(|topic| by_topic.entry(*topic).or_default().push(index));
    }
    by_topic.into_iter().map(|(topic, members)| (vec![topic], members)).collect()
}

/// Assigns one pool. `previous` and the result have one element for each member.
fn spread<P: Copy + Ord>(partitions: &[P], previous: &[BTreeSet<P>]) -> Vec<BTreeSet<P>> {
    let members = previous.len();
    let readers = members.div_ceil(partitions.len().max(1));
    let quota = readers * partitions.len() / members;
    let mut spare = readers * partitions.len() % members;
    let mut vacancies: BTreeMap<P, usize> = partitions.iter().map(|id| (*id, readers)).collect_map();
    let mut assigned = vec![BTreeSet::new(); members];

    for (kept, previous) in assigned.iter_mut().zip(previous) {
        let limit = quota + usize::from(spare > 0);
        for id in previous {
            if kept.len() < limit
                && let Some(vacant) = vacancies.get_mut(id).filter(|vacant| **vacant > 0)
            {
                *vacant -= 1;
                kept.insert(*id);
            }
        }
        spare -= usize::from(kept.len() > quota);
    }

    let mut by_load: BTreeSet<(usize, usize)> = assigned.iter().map(BTreeSet::len).zip(0..).collect();
    for (id, vacant) in vacancies {
        for _ in 0..vacant {
            let lightest = by_load.iter().find(|(_, member)| !assigned[*member].contains(&id));
            let (load, member) =
                *lightest.expect("a partition has at most as many readers as there are members");
            by_load.remove(&(load, member));
            by_load.insert((load + 1, member));
            assigned[member].insert(id);
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_stay_balanced_and_sticky_while_members_join_and_leave() {
        for count in 1..=13 {
            let partitions: Vec<usize> = (0..count).collect();
            let mut previous: Vec<BTreeSet<usize>> = Vec::new();
            for members in (1..=20).chain((1..20).rev()).chain([17, 3, 9]) {
                previous.reverse();
                previous.resize(members, BTreeSet::new());
                let next = spread(&partitions, &previous);
                let least = next.iter().map(BTreeSet::len).min().unwrap_or(0);
                assert!(least >= 1 && next.iter().all(|held| held.len() <= least + 1), "{next:?}");
                for partition in &partitions {
                    let readers = next.iter().filter(|held| held.contains(partition)).count();
                    assert_eq!(readers, members.div_ceil(count), "{next:?}");
                }
                assert_eq!(spread(&partitions, &next), next, "nothing moves without a change");
                previous = next;
            }
        }
    }

    #[test]
    fn a_new_member_takes_only_its_share() {
        let previous = [BTreeSet::new(), BTreeSet::from([1, 3, 5]), BTreeSet::from([0, 2, 4])];
        assert_eq!(spread(&[0, 1, 2, 3, 4, 5], &previous), [[4, 5], [1, 3], [0, 2]].map(BTreeSet::from));
    }
}
