//! Periodic leader elections on the active controller. They restore preferred leaders and elect leaders for partitions
//! that have none.
//!
//! ```text
//!   leader.imbalance.check.interval.seconds --> preferred leaders   (auto.leader.rebalance.enable)
//!   unclean.leader.election.interval.ms ------> missing leaders     (uncleanly where the topic allows it)
//! ```
//!
//! Each round runs a bounded number of elections. If work may remain, the next round starts immediately.

use std::sync::Arc;
use std::time::Duration;

use host::Instant;

use crate::decide::{self, Context, Decision, Settings};
use crate::node::Node;

/// The intervals of periodic leader elections.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Intervals {
    /// None: `auto.leader.rebalance.enable` is false.
    pub(crate) preferred: Option<Duration>,
    pub(crate) missing: Duration,
}

impl Intervals {
    /// Reads the intervals from `server.properties`, with Kafka's defaults. Invalid values were rejected earlier.
    pub(crate) fn of(settings: &Settings) -> Intervals {
        let number = |name| settings.static_value(name).trim().parse().unwrap_or(1).max(1);
        let is_balanced = settings.static_value("auto.leader.rebalance.enable").trim() != "false";
        let preferred = Duration::from_secs(number("leader.imbalance.check.interval.seconds"));
        Intervals {
            preferred: is_balanced.then_some(preferred),
            missing: Duration::from_millis(number("unclean.leader.election.interval.ms")),
        }
    }
}

/// A periodic job and its next due time.
struct Work {
    decide: fn(&Context<'_>) -> Decision<bool>,
    every: Duration,
    due: Instant,
}

/// Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>, intervals: Intervals) {
    let mut active = node.active.clone();
    let clock = node.host.clock().clone();
    loop {
        // The writer has stopped, so this controller is stopping.
        let Ok(epoch) = active.wait_for(|active| active.here).await.map(|active| active.epoch) else {
            return;
        };
        let work = |decide, every| Work { decide, every, due: clock.now() + every };
        let mut all: Vec<Work> =
            intervals.preferred.map(|every| work(decide::balance_leaders as _, every)).into_iter().collect();
        all.push(work(decide::elect_missing_leaders, intervals.missing));
        while node.active().here && node.active().epoch == epoch {
            let next = all.iter_mut().min_by_key(|work| work.due).expect("there is some work");
            // Cancellation is safe: neither branch consumes anything.
            tokio::select! {
                biased;
                _ = active.changed() => continue,
                () = clock.sleep_until(next.due) => {}
            }
            let decide = next.decide;
            let has_more = match node.perform(move |context, _| Ok(decide(context))).await {
                Ok(has_more) => has_more,
                Err(error) => {
                    tracing::info!(%error, "periodic leader election failed");
                    false
                }
            };
            next.due = if has_more { clock.now() } else { clock.now() + next.every };
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::Str;

    use super::*;

    #[test]
    fn intervals_come_from_the_properties() {
        let of = |pairs: &[(&str, &str)]| {
            let properties = pairs.iter().map(|(n, v)| (Str::from(*n), Str::from(*v))).collect();
            Intervals::of(&Settings { properties, ..Settings::default() })
        };
        assert_eq!(of(&[]).preferred, Some(Duration::from_secs(300)));
        assert_eq!(of(&[("auto.leader.rebalance.enable", "false")]).preferred, None);
        let often = of(&[
            ("leader.imbalance.check.interval.seconds", "7"),
            ("unclean.leader.election.interval.ms", "250"),
        ]);
        assert_eq!(
            (often.preferred, often.missing),
            (Some(Duration::from_secs(7)), Duration::from_millis(250))
        );
    }
}
