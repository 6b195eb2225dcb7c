//! Parses the fields "From" and "Until": `oldest`, an offset, a duration before now, or a time.

use admin::position::{Position, TIMESTAMP_MS_MIN};
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use crate::format;
use crate::messages::read::{Start, Until};

pub(super) fn parse(text: &str, zone: &TimeZone, now_ms: i64) -> Result<Start, String> {
    let text = admin::pasted::name(text);
    let time_ms = match whole_number(text).map(Position::Offset).or_else(|| Position::without_date(text)) {
        None if text.is_empty() => return Ok(Start::Newest),
        None => parse_time(text, zone)?.as_millisecond(),
        Some(Position::Latest) => return Ok(Start::Newest),
        Some(Position::Earliest) => return Ok(Start::Offset(0)),
        Some(Position::Offset(offset)) => return Ok(Start::Offset(offset)),
        Some(Position::Last(count)) => return Ok(Start::Last(count)),
        Some(Position::Time(time_ms)) => time_ms,
        Some(Position::Ago(ms)) => now_ms.saturating_sub(ms),
        Some(Position::Group(_) | Position::MaxTimestamp) => {
            return Err(format!(
                "Only `weir consume` can start at {text}. Enter an offset, an age or a time."
            ));
        }
    };
    // Negative times have special meanings in ListOffsets.
    Ok(Start::Time(time_ms.max(0)))
}

pub(super) fn parse_until(text: &str, zone: &TimeZone, now_ms: i64) -> Result<Option<Until>, String> {
    Ok(match parse(text, zone, now_ms)? {
        Start::Newest | Start::Tail => None,
        Start::Last(_) => return Err(format!("{text} can only be a start.")),
        Start::Time(time_ms) | Start::Offset(time_ms @ TIMESTAMP_MS_MIN..) => Some(Until::Time(time_ms)),
        Start::Offset(offset) => Some(Until::Offset(offset)),
    })
}

/// Parses digits, which may be in groups of three as pages show them.
fn whole_number(text: &str) -> Option<i64> {
    let number = text.replace(',', "").parse::<i64>().ok().filter(|number| *number >= 0)?;
    (!text.contains(',') || format::count(number) == text).then_some(number)
}

/// Parses a timestamp, a time with a UTC offset, or one as the console shows it. The zone's abbreviation is optional.
pub(crate) fn parse_time(text: &str, zone: &TimeZone) -> Result<Timestamp, String> {
    // Some zones have an offset such as +03 as their abbreviation.
    if let Ok(time) = text.replace(" +", "+").replace(" -", "-").parse() {
        return Ok(time);
    }
    if let Some(ms) = whole_number(text.trim_start_matches('@')).filter(|ms| *ms >= TIMESTAMP_MS_MIN) {
        return Timestamp::from_millisecond(ms).map_err(|_| format!("{text} is not a time in milliseconds."));
    }
    let (local, abbreviation) = text.split_at(text.trim_end_matches(char::is_alphabetic).len());
    let local: DateTime = local
        .trim()
        .parse()
        .map_err(|_| format!("{text:?} is not a valid time. Example: 2026-10-25 02:30."))?;
    if abbreviation == "UTC" {
        return TimeZone::UTC.to_timestamp(local).map_err(|error| error.to_string());
    }
    let is_meant = |time: &Timestamp| {
        abbreviation.is_empty() || zone.to_offset_info(*time).abbreviation() == abbreviation
    };
    let found = occurrences(local, zone).find(is_meant);
    found.ok_or_else(|| format!("The clocks in {} never show {text}.", zone.iana_name().unwrap_or("UTC")))
}

/// The moments at which the zone's clocks show this time, the earliest first.
fn occurrences(local: DateTime, zone: &TimeZone) -> impl Iterator<Item = Timestamp> {
    let ambiguous = zone.to_ambiguous_timestamp(local);
    [ambiguous.earlier(), ambiguous.later()]
        .into_iter()
        .flatten()
        .filter(move |time| zone.to_datetime(*time) == local)
}

/// The other moment with the same local time, in the hour that repeats when clocks go back.
pub(super) fn other_occurrence(time_ms: i64, zone: &TimeZone) -> Option<i64> {
    let time = Timestamp::from_millisecond(time_ms).ok()?;
    occurrences(zone.to_datetime(time), zone).find(|other| *other != time).map(Timestamp::as_millisecond)
}

/// A text that means the same moment in every zone and on every day.
pub(super) fn exact(time_ms: i64, zone: &TimeZone) -> String {
    let with_offset = |time: Timestamp| time.display_with_offset(zone.to_offset(time)).to_string();
    Timestamp::from_millisecond(time_ms).map_or_else(|_| format!("@{time_ms}"), with_offset)
}

pub(super) fn is_exact(text: &str) -> bool {
    text.starts_with('@') || text.parse::<Timestamp>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;
    /// Half an hour before the clocks in Berlin go back.
    const BEFORE_CHANGE_MS: i64 = 1_792_888_200_000;

    #[test]
    fn local_times_are_resolved_when_clocks_change() {
        let zone = TimeZone::get("Europe/Berlin").unwrap();
        let first = BEFORE_CHANGE_MS;
        let second = BEFORE_CHANGE_MS + HOUR_MS;
        for (text, expected) in [
            ("2026-10-25 02:30", first),
            ("2026-10-25 02:30:00 CET", second),
            ("2026-10-25 01:30:00 UTC", second),
            ("2026-10-25 02:30:00.007 CET", second + 7),
            ("2026-10-25T02:30", first),
            ("2026-10-25T02:30:00+01:00", second),
            ("2026-10-25 04:30:00 +03", second),
            ("2026-10-24 22:30:00 -03", second),
            ("1h", first),
            ("1960-01-01", 0),
        ] {
            assert_eq!(parse(text, &zone, second), Ok(Start::Time(expected)), "{text}");
        }
        assert_eq!(parse("last:10", &zone, 0), Ok(Start::Last(10)));
        assert_eq!(parse("beginning", &zone, 0), Ok(Start::Offset(0)));
        assert_eq!(parse("1,200\u{a0}", &zone, 0), Ok(Start::Offset(1200)));
        assert_eq!(parse_time("1792888200000", &zone).map(Timestamp::as_millisecond), Ok(first));
        assert_eq!(exact(first, &zone), "2026-10-25T02:30:00+02:00");
        assert_eq!([first, first - HOUR_MS].map(|ms| other_occurrence(ms, &zone)), [Some(second), None]);
        for text in ["2026-03-29 02:30", "2026-10-25 02:30 EST", "-1", "1,2", "soon", "é"] {
            assert!(parse(text, &zone, 0).is_err(), "{text}");
        }
    }
}
