//! Parses the positions in a log that users type, and finds their offsets.

use std::ops::Range;
use std::str::FromStr;

use wire::client::NamedPartition;

use crate::groups::describe::describe;
use crate::groups::positions;
use crate::offsets::{EARLIEST, LATEST, MAX_TIMESTAMP, Offsets, at};
use crate::{AdminError, Client, ErrorKind, Remarks, moment, pasted, units};

/// A smaller number is never a time in milliseconds. This one is in 1973.
pub const TIMESTAMP_MS_MIN: i64 = 100_000_000_000;
/// What `date +%s` prints. As milliseconds, these are in 1970.
pub const TIMESTAMPS_IN_SECONDS: Range<i64> = 1_000_000_000..10_000_000_000;
/// The values of the setting `from`, for messages.
pub const STORED_FORMS: &str =
    "earliest, latest or a time such as 2026-11-24T10:00:00Z, an offset, last:10, or group:NAME";
const IN_SECONDS: &str = "the time is in 1970, because @ takes milliseconds and not seconds";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Position {
    Earliest,
    Latest,
    /// From `TIMESTAMP_MS_MIN` on, a number beyond the end of all partitions is a time.
    Offset(i64),
    /// This many offsets before the end of each partition.
    Last(i64),
    /// Milliseconds since 1970; not negative.
    Time(i64),
    /// Milliseconds before now.
    Ago(i64),
    /// The committed offsets of a group.
    Group(String),
    /// The record with the highest timestamp.
    MaxTimestamp,
}

impl FromStr for Position {
    type Err = AdminError;

    /// A time without a zone is in UTC.
    fn from_str(text: &str) -> Result<Position, AdminError> {
        let time = || moment::time_ms(pasted::name(text)).ok().map(|ms| Position::Time(ms.max(0)));
        Position::without_date(text).or_else(time).ok_or_else(|| {
            let forms = "earliest, latest, an offset, last:10, an age (1h), a time (2026-11-24T10:00:00Z, \
                         @1795514400000) or group:NAME";
            AdminError::new(ErrorKind::Invalid, format!("{text:?} is not a valid position; expected {forms}"))
        })
    }
}

impl Position {
    /// Parses every form except dates, whose meaning depends on a time zone.
    pub fn without_date(text: &str) -> Option<Position> {
        if let Some(group) = text.strip_prefix("group:") {
            return (!group.is_empty()).then(|| Position::Group(group.to_owned()));
        }
        let text = pasted::name(text);
        let lower = text.to_ascii_lowercase();
        let count = |digits: &str| digits.parse::<i64>().ok().filter(|count| *count >= 0);
        match lower.as_str() {
            "earliest" | "beginning" | "oldest" | "start" | "trim_horizon" | "@-2" => {
                Some(Position::Earliest)
            }
            "latest" | "end" | "newest" | "@-1" => Some(Position::Latest),
            "max-timestamp" | "@-3" => Some(Position::MaxTimestamp),
            time if time.starts_with('@') => count(&time[1..]).map(Position::Time),
            last if last.starts_with("last:") || last.starts_with("last ") => {
                count(&last["last:".len()..]).map(Position::Last)
            }
            number => count(number).map(Position::Offset).or_else(|| {
                let age = text.strip_prefix('-').or(text.strip_suffix(" ago")).unwrap_or(text);
                units::period(age).ok()?.as_millis().try_into().ok().map(Position::Ago)
            }),
        }
    }

    /// Parses only an offset and `last:COUNT`, as `stored` spells them.
    pub fn by_offset(text: &str) -> Option<Position> {
        let is_stored_form = text.trim_start_matches("last:").bytes().all(|byte| byte.is_ascii_digit());
        Position::without_date(text).filter(|_| is_stored_form)
    }

    /// For an offset and `last:COUNT`, the nearest offset in a log with these bounds. Otherwise `first`.
    pub fn between(&self, first: i64, end: i64) -> i64 {
        match self {
            Position::Offset(offset) => end.min(*offset).max(first),
            Position::Last(count) => end.saturating_sub(*count).max(first),
            _ => first,
        }
    }

    /// A note for a valid position that is probably a mistake. `offsets` reports the failures of requests.
    pub async fn warning(&self, client: &Client, partitions: &[NamedPartition]) -> Option<String> {
        match self {
            Position::Time(ms) if TIMESTAMPS_IN_SECONDS.contains(ms) => Some(IN_SECONDS.to_owned()),
            Position::Time(ms) if *ms > client.host.clock().wall_ms() => {
                Some("the time is in the future; a time without a zone is in UTC".to_owned())
            }
            Position::Offset(1..TIMESTAMP_MS_MIN) => self.absence(client, partitions).await,
            Position::Group(name) => {
                let known = Box::pin(committed(client, name)).await.ok()?;
                let missing = partitions.iter().filter(|key| !known.contains_key(*key)).count();
                (missing > 0).then(|| {
                    format!("group {name} has no offset in {missing} of the partitions; there, the position is earliest")
                })
            }
            _ => None,
        }
    }

    /// Why none of the partitions has this position. None if that is unknown.
    pub async fn absence(&self, client: &Client, partitions: &[NamedPartition]) -> Option<String> {
        match self {
            Position::Offset(offset) => {
                let end = Box::pin(at(client, partitions, LATEST)).await.ok()?.into_values().max()?;
                (end < *offset)
                    .then(|| format!("no partition has the offset {offset}; the highest end offset is {end}"))
            }
            Position::Group(name) => match Box::pin(committed(client, name)).await {
                Ok(known) if partitions.is_empty() || partitions.iter().any(|it| known.contains_key(it)) => {
                    None
                }
                Ok(_) => Some(format!("group {name} has no offsets of this topic")),
                Err(error) => (error.kind() == ErrorKind::NotFound).then(|| error.to_string()),
            },
            _ => None,
        }
    }

    /// The timestamp for ListOffsets, if one request can find the position.
    pub fn timestamp(&self, now_ms: i64) -> Option<i64> {
        match self {
            Position::Earliest => Some(EARLIEST),
            Position::Latest => Some(LATEST),
            Position::MaxTimestamp => Some(MAX_TIMESTAMP),
            Position::Time(ms) => Some(*ms),
            Position::Ago(ms) => Some(now_ms.saturating_sub(*ms).max(0)),
            Position::Offset(_) | Position::Last(_) | Position::Group(_) => None,
        }
    }

    /// The offset in each partition. It is the end where all records are older than a time, and the start where a
    /// group has no offset. A number that the user gave may be outside of the log.
    pub async fn offsets(
        &self,
        client: &Client,
        partitions: &[NamedPartition],
    ) -> Result<Offsets, AdminError> {
        let mut ends = at(client, partitions, LATEST).await?;
        let timestamp = match self {
            Position::Latest => return Ok(ends),
            Position::Offset(ms @ TIMESTAMP_MS_MIN..) if ends.values().all(|end| end < ms) => *ms,
            Position::Offset(offset) => return Ok(ends.into_keys().map(|key| (key, *offset)).collect()),
            other => other.timestamp(client.host.clock().wall_ms()).unwrap_or(EARLIEST),
        };
        let found = at(client, partitions, timestamp).await?;
        let committed = match self {
            Position::Group(name) => committed(client, name).await?,
            _ => Offsets::new(),
        };
        for (key, end) in &mut ends {
            let Some(offset) = found.get(key).copied().filter(|offset| *offset >= 0) else { continue };
            *end = match self {
                Position::Last(_) => self.between(offset, *end),
                _ => offset.max(committed.get(key).copied().unwrap_or(0)),
            };
        }
        Ok(ends)
    }
}

async fn committed(client: &Client, name: &str) -> Result<Offsets, AdminError> {
    let missing = || AdminError::new(ErrorKind::NotFound, format!("group {name} does not exist"));
    let group = describe(client, name).await?.ok_or_else(missing)?;
    let mut remarks = Remarks::default();
    let positions = positions::read(client, &group, &mut remarks).await?;
    let offsets = positions.into_iter().filter_map(|(key, position)| Some((key, position.current?)));
    match remarks.failures.pop() {
        Some(why) => Err(AdminError::new(ErrorKind::Unavailable, why)),
        None => Ok(offsets.collect()),
    }
}

/// The setting `from` of a delivery or a function. Release 0.2 reads it too, unless it counts offsets.
pub fn stored(text: &str, now_ms: i64) -> Result<String, AdminError> {
    let time = |ms: i64| jiff::Timestamp::from_millisecond(ms).map_or(format!("@{ms}"), |it| it.to_string());
    let invalid = |why: &str| AdminError::new(ErrorKind::Invalid, format!("from is {text:?}, but {why}"));
    let unusable = || invalid(&format!("must be {STORED_FORMS}, or an age such as 1h"));
    Ok(match text.parse::<Position>().map_err(|_| unusable())? {
        Position::Earliest | Position::Offset(0) => "earliest".to_owned(),
        Position::Latest => "latest".to_owned(),
        Position::Group(_) => text.to_owned(),
        Position::Time(ms) if TIMESTAMPS_IN_SECONDS.contains(&ms) => return Err(invalid(IN_SECONDS)),
        Position::Time(_) => pasted::name(text).to_owned(),
        Position::Offset(ms @ TIMESTAMP_MS_MIN..) => time(ms),
        Position::Ago(ms) => time(now_ms.saturating_sub(ms).max(0)),
        Position::Offset(offset) => offset.to_string(),
        Position::Last(count) => format!("last:{count}"),
        Position::MaxTimestamp => return Err(unusable()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_is_read() {
        for (texts, expected) in [
            (&["earliest", "Beginning", "TRIM_HORIZON "][..], Position::Earliest),
            (&["latest", "end"], Position::Latest),
            (&["42"], Position::Offset(42)),
            (&["last:10", "last 10"], Position::Last(10)),
            (&["1h", "-1h", "PT1H", "60 minutes ago"], Position::Ago(3_600_000)),
            (&["@1000", "1970-01-01T00:00:01Z"], Position::Time(1000)),
            (&["1969-12-31T23:59:59.999Z"], Position::Time(0)),
            (&["group:A:b"], Position::Group("A:b".to_owned())),
        ] {
            for text in texts {
                assert_eq!(text.parse::<Position>().as_ref(), Ok(&expected), "{text}");
            }
        }
        for text in ["", "-1", "1.5", "6M", "last:", "last:-1", "group:", "soon", "é"] {
            assert!(text.parse::<Position>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_stored_position_does_not_depend_on_the_clock() {
        assert_eq!(stored("beginning", 0).unwrap(), "earliest");
        assert_eq!(moment::time_ms(&stored("1s", 2500).unwrap()), Ok(1500));
        assert_eq!(moment::time_ms(&stored("1795514400000", 0).unwrap()), Ok(1_795_514_400_000));
        assert_eq!(stored("Last 10", 0).unwrap(), "last:10");
        assert!(stored("@1795514400", 0).is_err());
    }
}
