//! Measures how long each broker has been in its present state, and how much of its maintenance is left.
//!
//! **Invariant:** no time is overestimated. Each starts when this broker sees a change, on the monotonic clock. Every
//! record about a broker replaces its registration in the image, so even a return between two images restarts its time.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use host::Instant;
use metadata::balancer::{self, MaintenanceNote};
use metadata::{Broker, Image};
use protocol::CollectMap;

/// A broker flaps if it has left this often within the observation time.
pub(crate) const FLAPS: usize = 3;

#[derive(Clone, Debug)]
struct Seen {
    /// None after the broker was unregistered.
    registration: Option<Arc<Broker>>,
    since: Instant,
    /// The latest ones outside of a maintenance, oldest first.
    departures: VecDeque<Instant>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Presence {
    began: Option<Instant>,
    now: Instant,
    brokers: BTreeMap<i32, Seen>,
    maintenance: BTreeMap<i32, (MaintenanceNote, Instant)>,
}

impl Presence {
    pub(crate) fn observe(&mut self, image: &Image, now: Instant) {
        self.now = now;
        self.began.get_or_insert(now);
        let earlier = std::mem::take(&mut self.maintenance);
        for (id, note) in balancer::maintenance(&image.configs) {
            let since = earlier.get(&id).filter(|(known, _)| *known == note).map_or(now, |(_, since)| *since);
            self.maintenance.insert(id, (note, since));
        }
        for broker in image.cluster.brokers() {
            let new = Seen { registration: None, since: now, departures: VecDeque::new() };
            self.brokers.entry(broker.id).or_insert(new);
        }
        for (id, seen) in &mut self.brokers {
            let is_expected = earlier.contains_key(id) || self.maintenance.contains_key(id);
            seen.update(image.cluster.broker(*id), is_expected, now);
        }
    }

    pub(crate) fn now(&self) -> Instant {
        self.now
    }

    /// The failure of a log directory also changes the registration.
    pub(crate) fn unchanged_for(&self, id: i32) -> Duration {
        self.now - self.brokers.get(&id).map(|seen| seen.since).or(self.began).unwrap_or(self.now)
    }

    pub(crate) fn flaps(&self, id: i32, window: Duration) -> bool {
        let departures = self.brokers.get(&id).into_iter().flat_map(|seen| &seen.departures);
        departures.filter(|at| self.now - **at < window).count() >= FLAPS
    }

    /// By broker. Zero if the maintenance has ended, but its note still exists.
    pub(crate) fn maintenance_left(&self, image: &Image) -> BTreeMap<i32, Duration> {
        let left = |id: i32, note: &MaintenanceNote, since: Instant| {
            let has_restarted =
                |it: &Broker| it.is_active() && note.until_restart_of.is_some_and(|epoch| epoch != it.epoch);
            match image.cluster.broker(id) {
                Some(broker) if !has_restarted(broker) => {
                    Duration::from_millis(note.duration_ms).saturating_sub(self.now - since)
                }
                _ => Duration::ZERO,
            }
        };
        self.maintenance.iter().map(|(id, (note, since))| (*id, left(*id, note, *since))).collect_map()
    }
}

impl Seen {
    fn update(&mut self, current: Option<&Arc<Broker>>, is_expected: bool, now: Instant) {
        match (std::mem::replace(&mut self.registration, current.cloned()), current) {
            (Some(before), Some(after)) if !Arc::ptr_eq(&before, after) => {
                self.since = now;
                let has_left = before.is_active() && (!after.is_active() || before.epoch != after.epoch);
                if has_left && !is_expected {
                    self.departures.push_back(now);
                }
                if self.departures.len() > FLAPS {
                    self.departures.pop_front();
                }
            }
            (Some(before), None) if before.is_active() => self.since = now,
            (None, Some(_)) => self.since = now,
            _ => {}
        }
    }
}
