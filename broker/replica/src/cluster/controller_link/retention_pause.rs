//! Reports that retention is paused. A broker without a stored time deletes nothing by age until the controller has
//! confirmed its clock, or for one day.

use std::time::Duration;

use host::{Clock, Instant};
use metadata::Image;

/// A shorter pause is normal while the brokers of a new cluster start.
const LOGGED_AFTER: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PauseReason {
    /// A broker that is down may be the only one that knows the right time.
    BrokerDown,
    ClocksNotConfirmed,
}

impl PauseReason {
    pub const ALL: [PauseReason; 2] = [PauseReason::BrokerDown, PauseReason::ClocksNotConfirmed];

    /// None if retention is running.
    pub fn of(clock: &Clock, image: &Image) -> Option<PauseReason> {
        let reason = || match image.cluster.brokers().any(|broker| broker.fenced) {
            true => PauseReason::BrokerDown,
            false => PauseReason::ClocksNotConfirmed,
        };
        (!clock.bounds().is_known()).then(reason)
    }

    pub fn label(self) -> &'static str {
        match self {
            PauseReason::BrokerDown => "broker_down",
            PauseReason::ClocksNotConfirmed => "clocks_not_confirmed",
        }
    }
}

/// Logs the start of a pause, a change of its reason, and its end.
#[derive(Default)]
pub(super) struct PauseLog {
    since: Option<Instant>,
    logged: Option<PauseReason>,
}

impl PauseLog {
    pub(super) fn update(&mut self, clock: &Clock, image: &Image) {
        let Some(reason) = PauseReason::of(clock, image) else {
            if self.logged.take().is_some() {
                logging::info!("retention has resumed: the time is confirmed");
            }
            return;
        };
        let now = clock.now();
        if now - *self.since.get_or_insert(now) < LOGGED_AFTER || self.logged.replace(reason) == Some(reason)
        {
            return;
        }
        let down: Vec<i32> =
            image.cluster.brokers().filter(|broker| broker.fenced).map(|broker| broker.id).collect();
        match reason {
            PauseReason::BrokerDown => logging::warn!(
                ?down,
                "retention is paused for up to 24 hours: this broker has a new disk, and its clock cannot be confirmed \
                 while brokers are down; start them, or remove them with `weir broker unregister ID`"
            ),
            PauseReason::ClocksNotConfirmed => logging::warn!(
                "retention is paused for up to 24 hours: this broker has a new disk, and the brokers do not agree on \
                 the time; check the time synchronization (NTP) of their machines"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use host::sim::World;
    use metadata::{Delta, Record};
    use protocol::messages::RegisterBrokerRecord;

    use super::*;

    #[test]
    fn a_lasting_pause_is_reported_with_its_reason_until_the_time_is_confirmed() {
        let world = World::new(1);
        let (clock, mut log) = (world.node("a").host().clock().clone(), PauseLog::default());
        assert_eq!(PauseReason::of(&clock, &Image::default()), Some(PauseReason::ClocksNotConfirmed));
        let mut delta = Delta::new(&Image::default());
        delta.apply(&Record::from(RegisterBrokerRecord { broker_id: 3, fenced: true, ..Default::default() }));
        let image = delta.finish();
        log.update(&clock, &image);
        assert_eq!(log.logged, None);
        world.run_for(LOGGED_AFTER);
        log.update(&clock, &image);
        assert_eq!(log.logged, Some(PauseReason::BrokerDown));
        clock.hear(clock.wall_ms());
        log.update(&clock, &image);
        assert_eq!((log.logged, PauseReason::of(&clock, &image)), (None, None));
    }
}
