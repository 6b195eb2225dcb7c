//! Takes the leaderships from one slow broker, and returns them to it or to the preferred rack. The order of the
//! replicas does not change.

use std::collections::BTreeMap;

use admin::balance::plan::Reason;
use metadata::Partition;
use metadata::balancer::{self, Action, Mode, SLOW_BROKER};
use protocol::CollectMap;

use super::Round;
use crate::situation::{Situation, waiting};
use crate::slowness::{BROKERS_MIN, Slowness};

impl Round<'_> {
    pub(super) fn demote_or_restore(&mut self, slowness: &Slowness) {
        let Situation { image, settings, .. } = self.situation;
        let stored = balancer::slow_broker(&image.configs);
        let may_demote = settings.mode == Mode::Balance && image.cluster.brokers().count() >= BROKERS_MIN;
        let found =
            slowness.slow_brokers().find(|id| may_demote && !self.situation.maintenance.contains_key(id));
        let Some(slow) = stored.or(found) else { return };
        self.decision.status.slow_broker = Some(slow);
        if !may_demote || slowness.has_recovered(slow) || self.situation.is_lost_broker(slow) {
            let is_due =
                |it: &Partition| it.preferred_leader() == slow && it.leader != slow && it.isr.contains(&slow);
            let reason = format!("broker {slow} no longer counts as slow");
            // The note stays until a round finds nothing left to return.
            if !self.elect(&reason, |it| (image.cluster.is_active(slow) && is_due(it)).then_some(slow)) {
                self.note(SLOW_BROKER, None);
            }
            return;
        }
        if stored.is_none() {
            self.note(SLOW_BROKER, Some(slow.to_string()));
        }
        let reason = format!("broker {slow} is much slower than the others");
        let mut gained: BTreeMap<i32, usize> =
            image.cluster.brokers().filter(|it| it.is_active()).map(|it| (it.id, 0)).collect_map();
        gained.retain(|id, _| *id != slow && !self.situation.maintenance.contains_key(id));
        slowness.slow_brokers().for_each(|id| _ = gained.remove(&id));
        self.elect(&reason, |partition| {
            let able = partition.isr.iter().filter(|id| partition.leader == slow && gained.contains_key(id));
            let leader = *able.min_by_key(|id| gained[*id])?;
            *gained.entry(leader).or_default() += 1;
            Some(leader)
        });
        let message = format!("{reason}: they lead its partitions and balancing waits, until it recovers");
        self.decision.status.obstacles.push(waiting(message, None));
    }

    /// The planner sees only the order of the replicas, which a restart of the leader does not change.
    pub(super) fn return_leaders_to_rack(&mut self) {
        let Situation { image, settings, .. } = self.situation;
        let Some(rack) = settings.goals.leader_rack.as_deref() else { return };
        if settings.mode < Mode::Heal
            || !self.situation.is_settled()
            || self.decision.status.slow_broker.is_some()
        {
            return;
        }
        let is_inside = |id| {
            image.cluster.broker(id).is_some_and(|it| it.is_active() && it.rack.as_deref() == Some(rack))
        };
        self.elect(&Reason::LeaderRack.to_string(), |it| {
            let first = it.preferred_leader();
            let is_outside = it.has_leader() && !is_inside(it.leader) && !it.is_reassigning();
            (is_outside && is_inside(first) && it.isr.contains(&first)).then_some(first)
        });
    }

    /// Returns whether any partition needs another leader.
    fn elect(&mut self, reason: &str, mut new_leader: impl FnMut(&Partition) -> Option<i32>) -> bool {
        let image = self.situation.image;
        let mut is_needed = false;
        for topic in image.topics.iter().filter(|topic| !balancer::has_opted_out(&image.configs, &topic.name))
        {
            for (index, partition) in topic.partitions.iter() {
                let Some(leader) = new_leader(partition) else { continue };
                is_needed = true;
                let key = (topic.name.clone(), *index);
                if !self.actions.contains_key(&key) {
                    self.act(&key, Action::Elect { leader, reason: reason.to_owned() });
                }
            }
        }
        is_needed
    }
}
