//! Which brokers and disks are missing or lost, and whether the balancer must wait. It needs no measurements.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin::balancer::Obstacle;
use admin::words::{format_duration, list_at_most};
use metadata::balancer::{self, Mode};
use metadata::{Image, Partition};
use protocol::Str;

use crate::presence::{FLAPS, Presence};
use crate::settings::Settings;

const NAMED_BROKERS_MAX: usize = 10;

/// A reason to start no move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Hold {
    Restore,
    Rack(Str),
    Brokers(Vec<i32>),
}

pub(crate) struct Situation<'a> {
    pub(crate) image: &'a Image,
    pub(crate) settings: &'a Settings,
    pub(crate) presence: &'a Presence,
    /// The time that is left, by broker.
    pub(crate) maintenance: BTreeMap<i32, Duration>,
    /// The number of replicas that are offline, by broker. It omits topics that opt out, and brokers in maintenance.
    offline: BTreeMap<i32, usize>,
    pub(crate) hold: Option<Hold>,
}

pub(crate) fn waiting(message: String, left: Option<Duration>) -> Obstacle {
    Obstacle { message, blocks_healing: false, ends_in_ms: left.map(|it| it.as_millis() as u64) }
}

pub(crate) fn obstacle(message: String, blocks_healing: bool) -> Obstacle {
    Obstacle { message, blocks_healing, ends_in_ms: None }
}

pub(crate) fn is_offline(image: &Image, partition: &Partition, id: i32) -> bool {
    image.cluster.broker(id).is_none_or(|broker| !partition.may_be_in_sync(broker))
}

impl<'a> Situation<'a> {
    pub(crate) fn of(image: &'a Image, settings: &'a Settings, presence: &'a Presence) -> Situation<'a> {
        let mut maintenance = presence.maintenance_left(image);
        maintenance.retain(|_, left| !left.is_zero());
        let mut offline = BTreeMap::new();
        let topics =
            image.topics.iter().filter(|topic| !balancer::has_opted_out(&image.configs, &topic.name));
        for partition in topics.flat_map(|topic| topic.partitions.values()) {
            for id in partition.replicas.iter().filter(|id| is_offline(image, partition, **id)) {
                *offline.entry(*id).or_default() += 1;
            }
        }
        offline.retain(|id, _| !maintenance.contains_key(id));
        let hold = if settings.is_restoring { Some(Hold::Restore) } else { hold_of(image, &offline) };
        Situation { image, settings, presence, maintenance, offline, hold }
    }

    /// Whether the offline replicas of a broker are to be replaced.
    fn is_overdue(&self, id: i32) -> bool {
        !self.maintenance.contains_key(&id) && self.presence.unchanged_for(id) >= self.settings.lost_after
    }

    pub(crate) fn is_lost_broker(&self, id: i32) -> bool {
        !self.image.cluster.is_active(id) && self.is_overdue(id)
    }

    /// The maintenance of a restart does not count, because a rolling restart also tries brokers that are lost.
    pub(crate) fn is_down_on_purpose(&self, id: i32) -> bool {
        !self.image.cluster.is_active(id)
            && self.maintenance.contains_key(&id)
            && balancer::maintenance(&self.image.configs)
                .get(&id)
                .is_some_and(|it| it.until_restart_of.is_none())
    }

    pub(crate) fn is_lost_replica(&self, partition: &Partition, id: i32) -> bool {
        is_offline(self.image, partition, id) && self.is_overdue(id)
    }

    pub(crate) fn lost_replicas(&self) -> usize {
        self.offline.iter().filter(|(id, _)| self.is_overdue(**id)).map(|(_, count)| count).sum()
    }

    pub(crate) fn flaps(&self, id: i32) -> bool {
        self.presence.flaps(id, self.settings.observation_time()) && !self.is_lost_broker(id)
    }

    /// The time until the last broker that has joined has been there for one interval.
    pub(crate) fn settles_in(&self) -> Duration {
        let active = self.image.cluster.brokers().filter(|broker| broker.is_active());
        let newest = active.map(|broker| self.presence.unchanged_for(broker.id)).min();
        self.settings.interval.saturating_sub(newest.unwrap_or_default())
    }

    /// Whether no broker is expected to leave or to return. Only urgent moves start otherwise.
    pub(crate) fn is_settled(&self) -> bool {
        self.offline.keys().all(|id| self.is_overdue(*id))
            && self.hold.is_none()
            && self.maintenance.is_empty()
            && self.settles_in().is_zero()
            && !self.image.cluster.brokers().any(|broker| self.flaps(broker.id))
    }

    pub(crate) fn obstacles(&self) -> Vec<Obstacle> {
        let lost = self.lost_replicas();
        let mut all: Vec<Obstacle> =
            self.hold.iter().map(|hold| obstacle(hold.explain(), lost > 0)).collect();
        if lost > 0 && self.settings.mode == Mode::Propose {
            let first =
                if self.image.features.has_weir_formats_3() { "" } else { "weir.version=3 and then " };
            let message = format!(
                "{lost} lost replicas are not replaced in the mode propose: set {first}weir.balancer.mode=heal"
            );
            all.push(obstacle(message, true));
        }
        for (id, count) in self.offline.iter().filter(|(id, _)| !self.is_overdue(**id)) {
            let what = if self.image.cluster.is_active(*id) { "a log directory of broker" } else { "broker" };
            let message = format!(
                "{what} {id} is missing; its {count} replicas count as lost after weir.balancer.lost.after.ms"
            );
            all.push(waiting(message, Some(self.settings.lost_after - self.presence.unchanged_for(*id))));
        }
        for broker in self.image.cluster.brokers().filter(|broker| self.flaps(broker.id)) {
            let window = format_duration(self.settings.observation_time().as_millis() as i64);
            let message = format!(
                "broker {} flaps: it has left {FLAPS} times within {window}, so it gets no replicas and balancing waits",
                broker.id
            );
            all.push(waiting(message, None));
        }
        if let Some(left) = self.maintenance.values().max() {
            let ids = list_at_most(self.maintenance.keys(), NAMED_BROKERS_MAX);
            all.push(waiting(
                format!("brokers in maintenance keep their replicas, and balancing waits: {ids}"),
                Some(*left),
            ));
        }
        all
    }
}

/// An unregistered broker does not count, because an operator has declared that it will not return.
fn hold_of(image: &Image, offline: &BTreeMap<i32, usize>) -> Option<Hold> {
    let registered = offline.keys().filter_map(|id| image.cluster.broker(*id));
    let missing: Vec<_> = registered.filter(|broker| !broker.is_active()).collect();
    let active = image.cluster.brokers().filter(|broker| broker.is_active());
    let live_racks: BTreeSet<&Str> = active.filter_map(|broker| broker.rack.as_ref()).collect();
    match missing.iter().filter_map(|broker| broker.rack.as_ref()).find(|rack| !live_racks.contains(rack)) {
        Some(rack) => Some(Hold::Rack(rack.clone())),
        None => (missing.len() > 1).then(|| Hold::Brokers(missing.iter().map(|broker| broker.id).collect())),
    }
}

impl Hold {
    fn explain(&self) -> String {
        const GIVE_UP: &str = "or run `weir broker drain ID --execute` for a broker that will not return";
        match self {
            Hold::Restore => "a restore of the cluster is pending, so no replica moves".to_owned(),
            Hold::Rack(rack) => {
                format!(
                    "the whole rack {rack} is missing, so no replica moves: start a broker there, {GIVE_UP}"
                )
            }
            Hold::Brokers(ids) => format!(
                "several brokers are missing ({}), so no replica moves: start them, {GIVE_UP}",
                list_at_most(ids, NAMED_BROKERS_MAX)
            ),
        }
    }
}
