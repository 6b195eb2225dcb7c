//! What happens to a record that cannot be decoded, or that the destination rejects.

use std::time::Duration;

use crate::options::{Choice, Options, Seconds, SettingError, Text, settings};

const RETRY_TIME_BEFORE_STOP: Duration = Duration::from_secs(30);

settings! { SETTINGS;
    ON_REJECT: Choice<bool> = Choice(&[("dead-letter", false), ("stop", true)]), "on.reject", Output,
        "What follows a [rejection](../guides/deliveries.md#rejected-records). The default is `stop` for upserts and Debezium \
         with `defaults=0.3`, and otherwise `dead-letter`.";
    RETRY_TIME: Seconds = Seconds(0..=86_400), "reject.retry.time", Output,
        "How long a rejected record is retried before that. The default is `30s` before a stop, and `0s` before a dead \
         letter.";
    SKIP: Text = Text, "skip", Operation,
        "Set by `weir delivery skip`: the records, as `TOPIC:PARTITION:OFFSET,...`, whose rejection makes a dead letter.";
}

#[derive(Clone, Default)]
pub(crate) struct Policy {
    stops: bool,
    retry_time: Duration,
    skipped: Vec<(String, i32, i64)>,
}

impl Policy {
    pub(super) fn new(options: &mut Options) -> Result<Policy, SettingError> {
        let stops =
            options.find(&ON_REJECT)?.unwrap_or(options.has_new_defaults() && super::is_keyed(options));
        let default_time = if stops { RETRY_TIME_BEFORE_STOP } else { Duration::ZERO };
        let mut skipped = Vec::new();
        for text in options.find(&SKIP)?.iter().flat_map(|list| list.split(',')) {
            let invalid = || SettingError::value(SKIP.name, text, "have the form TOPIC:PARTITION:OFFSET");
            skipped.push(parse_position(text.trim()).ok_or_else(invalid)?);
        }
        Ok(Policy { stops, retry_time: options.find(&RETRY_TIME)?.unwrap_or(default_time), skipped })
    }

    /// Whether a partition waits at a rejected record.
    pub(crate) fn waits(&self) -> bool {
        self.stops || !self.retry_time.is_zero()
    }

    /// Whether a person must act on a record that has waited this long.
    pub(crate) fn has_stopped(&self, waited: Duration) -> bool {
        self.stops && waited >= self.retry_time
    }

    /// Whether the next rejection of a record that has waited this long makes it a dead letter.
    pub(crate) fn gives_up(&self, waited: Duration) -> bool {
        !self.stops && waited >= self.retry_time
    }

    /// How often `skip` has this position.
    pub(crate) fn skips(&self, topic: &str, partition: i32, offset: i64) -> usize {
        self.skipped.iter().filter(|it| it.0 == topic && it.1 == partition && it.2 == offset).count()
    }
}

fn parse_position(text: &str) -> Option<(String, i32, i64)> {
    let (topic, numbers) = text.split_once(':')?;
    let (partition, offset) = numbers.split_once(':')?;
    Some((topic.to_owned(), partition.parse().ok()?, offset.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_keyed_deliveries_stop_by_default() {
        let waits = |defaults, mode| {
            Policy::new(&mut Options::new([("defaults", defaults), ("mode", mode)])).unwrap().waits()
        };
        assert!(waits("0.3", "upsert") && waits("0.3", "debezium"));
        assert!(!waits("0.3", "append") && !waits("0.2", "upsert") && !waits("", "debezium"));
    }
}
