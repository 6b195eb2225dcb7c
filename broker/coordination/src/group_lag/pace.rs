//! When a group is expected to commit. A delivery has no members, and waits for the end of each batch. Other groups show
//! their rhythm, such as that of Flink's checkpoints or of an hourly job.

use coordinator::CommitGaps;
use metadata::deliveries::Delivery;
use protocol::config::duration_ms;
use replica::replication::holds::SelectingDelivery;

const INTERVAL_DEFAULT_MS: i64 = 60_000;
const INTERVAL_MAX_MS: i64 = 3_600_000;
/// A pause is forgotten after this multiple of its length.
const PAUSES_KEPT: i64 = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Pace {
    /// Promptly, if the group has members.
    #[default]
    OfMembers,
    /// This many milliseconds after the first record of a batch.
    Batches(i64),
    /// Within this many milliseconds, judging by its last pauses.
    Periodic(i64),
    /// Not until a user asks for it: these are dead letters.
    OnRequest,
}

impl Pace {
    pub(super) fn of_delivery(reader: &SelectingDelivery, topic: &str) -> Pace {
        if !reader.selection.matches(topic) {
            Pace::OnRequest
        } else if reader.delivery.is_paused() {
            Pace::OfMembers
        } else {
            Pace::Batches(interval_ms(&reader.delivery))
        }
    }

    pub(super) fn wait_ms(self) -> i64 {
        if let Pace::Batches(ms) | Pace::Periodic(ms) = self { ms } else { 0 }
    }
}

/// The last two long times for which records have waited until the group committed. One alone could be an outage.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rhythm {
    earlier_pause_ms: i64,
    last_pause_ms: i64,
    last_commit_ms: i64,
}

impl Rhythm {
    /// A new coordinator has not seen the pauses, but each lay within a gap between two commits.
    pub(super) fn of(gaps: &CommitGaps, now_ms: i64) -> Rhythm {
        let mut rhythm = Rhythm::default();
        gaps.long_ms.iter().for_each(|(gap_ms, end_ms)| rhythm.note(*gap_ms, now_ms.min(*end_ms)));
        rhythm
    }

    /// `pause_ms` is how long the records of one partition had waited for a commit that has just come.
    pub(super) fn note(&mut self, pause_ms: i64, now_ms: i64) {
        if pause_ms < CommitGaps::LONG_MS_MIN {
            return;
        }
        let since_ms = now_ms - self.last_commit_ms;
        if pause_ms > 2 * since_ms {
            // Another partition ends the same pause.
            self.last_pause_ms = self.last_pause_ms.max(pause_ms);
            return;
        }
        let is_related = since_ms - pause_ms <= PAUSES_KEPT * self.last_pause_ms;
        let earlier_pause_ms = if is_related { self.last_pause_ms } else { 0 };
        *self = Rhythm { earlier_pause_ms, last_pause_ms: pause_ms, last_commit_ms: now_ms };
    }

    pub(super) fn pace(&self, now_ms: i64) -> Pace {
        let pause_ms = self.earlier_pause_ms.min(self.last_pause_ms);
        let is_current = pause_ms > 0 && now_ms - self.last_commit_ms <= PAUSES_KEPT * pause_ms;
        if is_current { Pace::Periodic(pause_ms + pause_ms / 2) } else { Pace::OfMembers }
    }
}

/// A function has `window` instead of `interval`. A rare spelling counts as the maximum, which gives no false alarm.
fn interval_ms(delivery: &Delivery) -> i64 {
    let text =
        ["interval", "window"].into_iter().map(|name| delivery.value(name).trim()).find(|it| !it.is_empty());
    let Some(text) = text else { return INTERVAL_DEFAULT_MS };
    let parsed = match text.strip_suffix("ms") {
        Some(number) => number.parse().ok(),
        None => {
            [text.to_owned(), format!("PT{text}"), format!("PT{text}S")].iter().find_map(|it| duration_ms(it))
        }
    };
    parsed.unwrap_or(INTERVAL_MAX_MS).clamp(0, INTERVAL_MAX_MS)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn pace(setting: (&str, &str), topic: &str) -> Pace {
        let values = [("topic", "t"), setting].map(|(name, value)| (name.into(), value.into()));
        let delivery = Delivery { name: "d".into(), values: Arc::new(values.into()) };
        Pace::of_delivery(&SelectingDelivery { selection: delivery.selection().unwrap(), delivery }, topic)
    }

    /// Each pause has its length and its end, in minutes.
    fn learned(pauses: &[(i64, i64)], now_minute: i64) -> Pace {
        let mut rhythm = Rhythm::default();
        pauses.iter().for_each(|(minutes, end)| rhythm.note(minutes * 60_000, end * 60_000));
        rhythm.pace(now_minute * 60_000)
    }

    #[test]
    fn a_rhythm_needs_two_pauses_in_a_row() {
        let hourly = Pace::Periodic(90 * 60_000);
        assert_eq!(learned(&[(60, 1000), (60, 1060)], 1119), hourly);
        assert_eq!(
            learned(&[(60, 1000), (60, 1060), (600, 1660)], 1700),
            hourly,
            "an outage changes nothing"
        );
        assert_eq!(learned(&[(60, 1000), (61, 1001)], 1002), Pace::OfMembers, "two partitions, one outage");
        assert_eq!(learned(&[(60, 1000), (60, 9000)], 9001), Pace::OfMembers, "two outages");
        assert_eq!(learned(&[(60, 1000), (60, 1060)], 1400), Pace::OfMembers, "it has not paused since");
    }

    #[test]
    fn the_pace_of_a_delivery_follows_from_its_settings() {
        for setting in
            [("interval", "5m"), ("interval", "PT4M60S"), ("window", "300"), ("window", "300000ms")]
        {
            assert_eq!(pace(setting, "t"), Pace::Batches(300_000));
        }
        assert_eq!(pace(("paused", "true"), "t"), Pace::OfMembers);
        assert_eq!(pace(("tasks", "1"), "d.dead-letters"), Pace::OnRequest);
    }
}
