//! Tracks broker sessions on the active controller.
//!
//! ```text
//!   heartbeat ---------------------> the session is renewed
//!   connection reset or closed ----> it expires early only if the broker's listener is gone too (`fencing.rs`)
//!   no heartbeat ------------------> it expires after broker.session.timeout.ms
//!   new active controller ---------> every broker gets the full time-out, or one second if it refuses connections
//! ```
//!
//! **Invariant:** this module is pure; callers pass in the time. A broker whose session expires is fenced once.
//! Unfencing is left to its next heartbeat.

use std::collections::BTreeMap;
use std::time::Duration;

use host::Instant;

use crate::decide::{Contact, HeartbeatFacts};
use crate::progress::Progress;

/// The id that the listener assigns to a connection.
pub type ConnectionId = u64;

/// The session of one broker.
#[derive(Clone, Debug)]
struct Session {
    epoch: i64,
    deadline: Instant,
    /// The connections on which the broker sent registrations or heartbeats.
    connections: Vec<ConnectionId>,
    /// The metadata offset that the broker has applied, according to its heartbeats.
    metadata_offset: i64,
    /// How far the broker has read the metadata, according to its fetches.
    progress: Progress,
    controlled_shutdown_offset: Option<i64>,
    is_active: bool,
}

/// The last known state of a broker that follows the metadata log.
#[derive(Clone, Copy, Debug)]
pub struct Follower {
    pub id: i32,
    /// The offset after the broker's last record.
    pub end_offset: i64,
    pub silence: Duration,
    /// When the broker was last caught up.
    pub caught_up: Option<Instant>,
}

/// The sessions of all brokers with the active controller of one epoch.
#[derive(Debug)]
pub struct Liveness {
    timeout: Duration,
    sessions: BTreeMap<i32, Session>,
    /// The brokers whose listeners have refused this controller.
    refusals: BTreeMap<i32, Refusal>,
}

#[derive(Debug)]
struct Refusal {
    epoch: i64,
    /// The same incarnation made contact afterwards, so its advertised address does not work from here.
    was_alive: bool,
}

impl Liveness {
    pub fn new(timeout: Duration) -> Liveness {
        Liveness { timeout, sessions: BTreeMap::new(), refusals: BTreeMap::new() }
    }

    /// `broker.session.timeout.ms`
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// A new epoch begins: every registered broker that is not fenced gets the full time-out.
    pub fn begin(&mut self, brokers: impl IntoIterator<Item = (i32, i64, bool)>, now: Instant) {
        self.sessions.clear();
        for (id, epoch, fenced) in brokers {
            if !fenced {
                self.session(id, epoch, now).is_active = true;
            }
        }
    }

    fn session(&mut self, id: i32, epoch: i64, now: Instant) -> &mut Session {
        let deadline = now + self.timeout;
        let fresh = || Session {
            epoch,
            deadline,
            connections: Vec::new(),
            metadata_offset: -1,
            progress: Progress::default(),
            controlled_shutdown_offset: None,
            is_active: false,
        };
        let session = self.sessions.entry(id).or_insert_with(fresh);
        if session.epoch != epoch {
            // Discard the state of the previous incarnation.
            *session = fresh();
        }
        session
    }

    /// Gives a broker the full time-out without a heartbeat.
    pub fn watch(&mut self, id: i32, epoch: i64, now: Instant) {
        self.session(id, epoch, now);
    }

    /// Whether this incarnation has a session, but no connection.
    pub fn is_disconnected(&self, id: i32, epoch: i64) -> bool {
        self.sessions.get(&id).is_some_and(|session| session.epoch == epoch && session.connections.is_empty())
    }

    /// Shortens the session to `deadline`, unless the broker has connected meanwhile.
    pub fn is_missing(&mut self, id: i32, epoch: i64, deadline: Instant) {
        if self.is_disconnected(id, epoch)
            && let Some(session) = self.sessions.get_mut(&id)
        {
            session.deadline = session.deadline.min(deadline);
        }
    }

    /// Records that a broker's listener refuses connections. False if it has done so while the broker was alive.
    pub fn trusts_refusal(&mut self, id: i32, epoch: i64) -> bool {
        let is_known = |refusal: &Refusal| refusal.epoch == epoch && refusal.was_alive;
        let was_alive = self.refusals.get(&id).is_some_and(is_known);
        self.refusals.insert(id, Refusal { epoch, was_alive });
        !was_alive
    }

    /// Whether the broker made contact recently. This determines whether another incarnation may take its id.
    pub fn last_contact(&self, id: i32, now: Instant) -> Contact {
        match self.sessions.get(&id).filter(|session| now < session.deadline) {
            Some(session) if !session.connections.is_empty() => Contact::Recent,
            // This includes a broker whose connections just closed, which was alive a moment ago.
            Some(_) => Contact::Pending,
            None => Contact::Ended,
        }
    }

    /// Records a broker's fetch at `offset` while the log ends at `end`.
    pub fn fetched(&mut self, id: i32, offset: i64, end: i64, now: Instant) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.progress.update(offset, end, now);
        }
    }

    /// Records a registration or heartbeat. Returns true if it is the broker's first on this connection.
    pub fn record_contact(
        &mut self,
        id: i32,
        epoch: i64,
        connection: ConnectionId,
        metadata_offset: i64,
        now: Instant,
    ) -> bool {
        if let Some(refusal) = self.refusals.get_mut(&id) {
            refusal.was_alive |= refusal.epoch == epoch;
        }
        let deadline = now + self.timeout;
        let session = self.session(id, epoch, now);
        session.deadline = deadline;
        session.metadata_offset = session.metadata_offset.max(metadata_offset);
        let is_new = !session.connections.contains(&connection);
        if is_new {
            session.connections.push(connection);
        }
        is_new
    }

    /// The brokers that are connected.
    pub fn followers(&self, now: Instant) -> impl Iterator<Item = Follower> {
        let connected = self.sessions.iter().filter(|(_, session)| !session.connections.is_empty());
        connected.map(move |(id, session)| {
            let left = if session.deadline > now { session.deadline - now } else { Duration::ZERO };
            Follower {
                id: *id,
                end_offset: session.progress.has.unwrap_or(session.metadata_offset + 1),
                silence: self.timeout.saturating_sub(left),
                caught_up: session.progress.caught_up(),
            }
        })
    }

    /// The session state needed to handle a heartbeat.
    pub fn facts(&self, id: i32) -> HeartbeatFacts {
        let active = self.sessions.values().filter(|s| s.is_active);
        HeartbeatFacts {
            controlled_shutdown_offset: self.sessions.get(&id).and_then(|s| s.controlled_shutdown_offset),
            lowest_active_offset: active.map(|s| s.metadata_offset).min(),
        }
    }

    /// Records a broker's state after a decision whose records end at `end_offset`.
    pub fn decided(&mut self, id: i32, is_active: bool, in_controlled_shutdown: bool, end_offset: i64) {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.is_active = is_active;
            session.controlled_shutdown_offset = match session.controlled_shutdown_offset {
                begun @ Some(_) if in_controlled_shutdown => begun,
                _ if in_controlled_shutdown => Some(end_offset - 1),
                _ => None,
            };
        }
    }

    /// Returns the ids and epochs of the brokers for which this was the last connection.
    pub fn closed(&mut self, connection: ConnectionId) -> Vec<(i32, i64)> {
        let mut disconnected = Vec::new();
        for (id, session) in &mut self.sessions {
            if session.connections == [connection] {
                disconnected.push((*id, session.epoch));
            }
            session.connections.retain(|c| *c != connection);
        }
        disconnected
    }

    /// The ids and epochs of brokers whose sessions have expired. Each is returned once.
    pub fn expire(&mut self, now: Instant) -> Vec<(i32, i64)> {
        let silent: Vec<(i32, i64)> =
            self.sessions.iter().filter(|(_, s)| s.deadline <= now).map(|(id, s)| (*id, s.epoch)).collect();
        for (id, _) in &silent {
            self.sessions.remove(id);
        }
        silent
    }

    /// When the next session expires unless a heartbeat arrives.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.sessions.values().map(|s| s.deadline).min()
    }

    pub fn forget(&mut self, id: i32) {
        self.sessions.remove(&id);
        self.refusals.remove(&id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(9);

    fn at(ms: u64) -> Instant {
        Instant::from_start(Duration::from_millis(ms))
    }

    fn live() -> Liveness {
        let mut live = Liveness::new(TIMEOUT);
        live.record_contact(1, 10, 100, 5, at(0));
        live.decided(1, true, false, 6);
        live
    }

    #[test]
    fn a_silent_broker_expires_once_after_the_session_timeout() {
        let mut live = live();
        assert_eq!(live.expire(at(8_999)), []);
        assert_eq!(live.expire(at(9_000)), [(1, 10)]);
        assert_eq!(live.expire(at(20_000)), []);
    }

    #[test]
    fn a_closed_connection_alone_does_not_shorten_a_session() {
        let mut lost = live();
        assert_eq!(lost.closed(100), [(1, 10)]);
        assert_eq!(lost.next_deadline(), Some(at(9_000)));
        lost.is_missing(1, 10, at(1_100));
        assert_eq!(lost.expire(at(1_099)), []);
        assert_eq!(lost.expire(at(1_100)), [(1, 10)]);

        let mut back = live();
        back.closed(100);
        back.is_missing(1, 10, at(1_100));
        back.record_contact(1, 10, 101, 5, at(1_050));
        assert_eq!(back.expire(at(1_100)), []);
        assert_eq!(back.next_deadline(), Some(at(10_050)));
    }

    #[test]
    fn a_refusal_proves_nothing_if_the_incarnation_has_outlived_one() {
        let mut live = live();
        assert!(live.trusts_refusal(1, 10));
        live.record_contact(1, 10, 101, 5, at(500));
        assert!(!live.trusts_refusal(1, 10));
        live.record_contact(1, 11, 102, 5, at(900));
        assert!(live.trusts_refusal(1, 11));
    }

    #[test]
    fn one_of_two_connections_may_close() {
        let mut live = live();
        live.record_contact(1, 10, 101, 5, at(10));
        assert_eq!(live.closed(100), []);
        assert_eq!(live.last_contact(1, at(30)), Contact::Recent);
        assert_eq!(live.closed(999), [], "an unknown connection");
    }

    #[test]
    fn a_new_active_controller_grants_the_full_timeout_and_an_old_incarnation_has_no_session() {
        let mut live = live();
        live.begin([(1, 10, false), (2, 11, true)], at(5_000));
        assert_eq!(live.next_deadline(), Some(at(14_000)));
        assert_eq!(live.last_contact(1, at(5_000)), Contact::Pending, "it may live, for all that is known");
        assert_eq!(live.last_contact(2, at(5_000)), Contact::Ended, "it is fenced");
        live.record_contact(1, 12, 7, 0, at(6_000));
        assert_eq!(live.last_contact(1, at(6_000)), Contact::Recent);
    }

    #[test]
    fn a_broker_that_refuses_connections_expires_early_unless_it_makes_contact() {
        let mut live = Liveness::new(TIMEOUT);
        live.begin([(1, 10, false), (2, 11, false)], at(0));
        live.record_contact(2, 11, 200, 5, at(100));
        live.is_missing(1, 10, at(1_000));
        live.is_missing(2, 11, at(1_000));
        live.is_missing(1, 9, at(500));
        assert_eq!(live.expire(at(999)), []);
        assert_eq!(live.expire(at(1_000)), [(1, 10)]);
    }

    #[test]
    fn a_controlled_shutdown_is_tracked_from_its_own_offset() {
        let mut live = live();
        live.record_contact(2, 11, 200, 9, at(0));
        live.decided(2, true, false, 9);
        live.decided(1, false, true, 21);
        live.decided(1, false, true, 30);
        assert_eq!(live.facts(1).controlled_shutdown_offset, Some(20));
        assert_eq!(live.facts(1).lowest_active_offset, Some(9));
    }
}
