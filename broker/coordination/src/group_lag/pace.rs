//! When a group is expected to commit. A delivery has no members, and waits for the end of each batch.

use metadata::deliveries::Delivery;
use protocol::config::duration_ms;
use replica::replication::holds::SelectingDelivery;

const INTERVAL_DEFAULT_MS: i64 = 60_000;
const INTERVAL_MAX_MS: i64 = 3_600_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Pace {
    /// Promptly, if the group has members.
    #[default]
    OfMembers,
    /// This many milliseconds after the first record of a batch.
    Batches(i64),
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
        if let Pace::Batches(ms) = self { ms } else { 0 }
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
