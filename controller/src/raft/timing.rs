//! The time-outs of the quorum. They start at their settings, and grow with the delays that this node observes.
//!
//! | time-out | starts at | grows with |
//! |---|---|---|
//! | a follower waits for its leader | `controller.quorum.fetch.timeout.ms` | pauses of a leader that was alive; slow responses |
//! | a candidate waits for votes | `controller.quorum.election.timeout.ms` | failed elections; slow responses |
//! | a leader waits for a majority | 1.5 times the first, at least 2 s | slow responses |
//! | a request waits for its response | `controller.quorum.request.timeout.ms` | time-outs (`peer.rs`); slow responses |
//!
//! **Invariant:** no time-out affects safety, and their growth is bounded. The failure of a leader teaches nothing, so
//! repeated crashes do not slow down elections.

use std::collections::BTreeMap;
use std::time::Duration;

use host::{Clock, Instant, Mutex};
use protocol::{Str, bounds};

use super::types::Vote;

/// Shorter than Kafka's defaults, which cannot grow.
const FETCH_TIMEOUT: Duration = Duration::from_millis(750);
const ELECTION_TIMEOUT: Duration = Duration::from_millis(250);
/// Smaller settings are raised to this.
const TIMEOUT_MIN: Duration = Duration::from_millis(50);
const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_millis(100);
/// Observed delays extend the wait for a leader or a majority by at most this time.
const EXTENSION_MAX: Duration = Duration::from_secs(4);
/// Failures double a time-out at most this often.
pub(crate) const DOUBLINGS_MAX: u32 = 3;
/// An observed delay counts half after this time.
const HALF_LIFE: Duration = Duration::from_secs(120);

/// The longest recent delay of one kind.
#[derive(Clone, Copy, Debug, Default)]
struct Peak {
    delay: Duration,
    at: Instant,
}

impl Peak {
    fn get(self, now: Instant) -> Duration {
        let halvings = now.saturating_since(self.at).as_secs() / HALF_LIFE.as_secs();
        self.delay / (1 << halvings.min(31))
    }

    fn record(&mut self, delay: Duration, now: Instant) {
        if delay >= self.get(now) {
            *self = Peak { delay, at: now };
        }
    }
}

/// The settings and observations of one controller.
#[derive(Debug)]
pub struct Timing {
    clock: Clock,
    fetch: Duration,
    election: Duration,
    request: Duration,
    observed: Mutex<Observed>,
}

#[derive(Debug, Default)]
struct Observed {
    /// The time between two requests of one leader.
    pause: Peak,
    /// The time for a vote or an append, here or at another voter. It includes a sync.
    response: Peak,
    /// The last requests of the two most recent leaders. A deposed leader that still sends was only slow.
    senders: [Option<(Vote, Instant)>; 2],
    /// The requests of leaders and candidates that this node is handling.
    handling: usize,
    /// When this node last accepted a leader's request or granted its vote.
    contact_at: Option<Instant>,
}

/// A request of a leader or candidate. Its sender cannot send the next one yet, so this time is no silence.
pub(super) struct Handling<'a> {
    timing: &'a Timing,
    sender: Vote,
    began: Instant,
}

impl Handling<'_> {
    /// Records that this node follows the sender, or has voted for it.
    pub(super) fn accept(self) {
        let (now, mut observed) = (self.timing.clock.now(), self.timing.observed.lock());
        observed.contact_at = Some(now);
        observed.response.record(now - self.began, now);
        if self.sender.committed {
            if observed.senders[0].is_none_or(|(vote, _)| vote != self.sender) {
                observed.senders[1] = observed.senders[0];
            }
            observed.senders[0] = Some((self.sender, now));
        }
    }
}

impl Drop for Handling<'_> {
    fn drop(&mut self) {
        self.timing.observed.lock().handling -= 1;
    }
}

impl Timing {
    pub fn new(clock: &Clock, properties: &BTreeMap<Str, Str>) -> Timing {
        let setting = |name: &str, default: Duration| {
            let ms = properties.get(name).and_then(|value| value.trim().parse::<u32>().ok());
            ms.map_or(default, |ms| Duration::from_millis(ms.into()).max(TIMEOUT_MIN))
        };
        Timing {
            clock: clock.clone(),
            fetch: setting("controller.quorum.fetch.timeout.ms", FETCH_TIMEOUT),
            election: setting("controller.quorum.election.timeout.ms", ELECTION_TIMEOUT),
            request: setting("controller.quorum.request.timeout.ms", bounds::CONTROLLER_CALL_TIMEOUT),
            observed: Mutex::default(),
        }
    }

    /// Begins to handle a request that was sent with this vote.
    pub(super) fn handle(&self, sender: Vote) -> Handling<'_> {
        let (now, mut observed) = (self.clock.now(), self.observed.lock());
        let known = observed.senders.iter_mut().flatten().find(|(vote, _)| *vote == sender);
        let pause = known.map(|(_, at)| now - std::mem::replace(at, now));
        // A longer pause was an outage, which no time-out should bridge.
        if let Some(pause) = pause.filter(|pause| *pause < self.leader_timeout_max()) {
            observed.pause.record(pause, now);
        }
        observed.handling += 1;
        Handling { timing: self, sender, began: now }
    }

    /// Records how long another voter took to respond.
    pub(super) fn record_response(&self, took: Duration) {
        self.observed.lock().response.record(took, self.clock.now());
    }

    /// The longest recent time for a vote or an append.
    pub(crate) fn response_time(&self) -> Duration {
        self.observed.lock().response.get(self.clock.now())
    }

    /// The last contact with a leader, or with the candidate that has this node's vote.
    pub(super) fn contact_at(&self) -> Option<Instant> {
        let observed = self.observed.lock();
        if observed.handling > 0 { Some(self.clock.now()) } else { observed.contact_at }
    }

    /// Whether this node refuses its vote. This ends before the time-out, so that the first candidate finds voters.
    pub(super) fn has_recent_contact(&self) -> bool {
        self.contact_at().is_some_and(|at| self.clock.now() < at + self.leader_timeout() * 2 / 3)
    }

    pub(super) fn heartbeat_interval(&self) -> Duration {
        HEARTBEAT_INTERVAL_MAX.min(self.fetch / 4)
    }

    /// How long a follower waits at least for a request of its leader.
    pub(super) fn leader_timeout(&self) -> Duration {
        let pause = self.observed.lock().pause.get(self.clock.now());
        (self.fetch.max(2 * pause) + 2 * self.response_time()).min(self.leader_timeout_max())
    }

    pub(super) fn leader_timeout_max(&self) -> Duration {
        self.fetch + EXTENSION_MAX
    }

    /// How long a candidate waits at least, after this many elections without a result.
    pub(super) fn election_timeout(&self, failures: u32) -> Duration {
        self.election * (1 << failures.min(DOUBLINGS_MAX)) + EXTENSION_MAX.min(2 * self.response_time())
    }

    /// How long a member may be silent until the leader gives up on it. The newest acknowledged heartbeat can be two
    /// responses old.
    pub(crate) fn member_timeout(&self) -> Duration {
        let initial = bounds::CONTROLLER_QUORUM_SILENCE_MAX.max(self.fetch * 3 / 2);
        initial + EXTENSION_MAX.min(2 * self.response_time())
    }

    /// The time-out of a request to a controller that has had none recently.
    pub(crate) fn request_timeout(&self) -> Duration {
        self.request + EXTENSION_MAX.min(2 * self.response_time())
    }

    /// No vote or heartbeat that waits longer is of any use.
    pub(crate) fn request_timeout_max(&self) -> Duration {
        ((self.request + EXTENSION_MAX) * (1 << DOUBLINGS_MAX)).max(2 * self.leader_timeout_max())
    }
}

#[cfg(test)]
mod tests {
    use host::sim::World;

    use super::*;
    use crate::raft::types::RaftId;

    fn leader(term: u64) -> Vote {
        Vote::new_committed(term, RaftId::default())
    }

    #[test]
    fn only_the_pause_of_a_live_leader_extends_the_wait_and_not_for_ever() {
        let world = World::new(1);
        let timing = Timing::new(world.host().clock(), &BTreeMap::new());
        timing.handle(leader(1)).accept();
        world.run_for(Duration::from_secs(1));
        timing.handle(leader(2)).accept();
        assert_eq!(timing.leader_timeout(), FETCH_TIMEOUT);
        drop(timing.handle(leader(1)));
        assert_eq!(timing.leader_timeout().as_millis(), 2000);
        world.run_for(2 * HALF_LIFE);
        timing.handle(leader(2)).accept();
        assert_eq!(timing.leader_timeout(), FETCH_TIMEOUT);
    }

    #[test]
    fn the_settings_replace_the_initial_timeouts() {
        let setting = |(name, ms): (&str, &str)| {
            (Str::from(format!("controller.quorum.{name}.timeout.ms")), Str::from(ms))
        };
        let properties = [("fetch", "10000"), ("election", "5000"), ("request", "7000")].map(setting).into();
        let timing = Timing::new(World::new(1).host().clock(), &properties);
        let timeouts = [
            timing.leader_timeout(),
            timing.member_timeout(),
            timing.request_timeout(),
            timing.election_timeout(0),
            timing.election_timeout(9),
        ];
        assert_eq!(timeouts.map(|timeout| timeout.as_secs()), [10, 15, 7, 5, 40]);
    }
}
