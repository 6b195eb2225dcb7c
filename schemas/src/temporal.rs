//! Converts dates and times to and from RFC 3339 text.
//!
//! Values count from 1970-01-01 or from midnight, in days or nanoseconds. A `format_` function returns None
//! outside the years 1 to 9999, so that the caller can show the number. Fractions have 0, 3, 6 or 9 digits.

use jiff::SignedDuration;
use jiff::civil::{Date, DateTime, Time};

pub const NANOS_PER_SECOND: i128 = 1_000_000_000;
const NANOS_PER_DAY: i128 = 86_400 * NANOS_PER_SECOND;
pub const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Such as `2027-01-04`.
pub fn format_date(days: i64) -> Option<String> {
    let date = EPOCH.checked_add(SignedDuration::from_secs(days.checked_mul(86_400)?)).ok()?.date();
    (date.year() >= 1).then(|| date.to_string())
}

/// Such as `14:30:00.250`.
pub fn format_time(nanos: i128) -> Option<String> {
    if !(0..NANOS_PER_DAY).contains(&nanos) {
        return None;
    }
    let seconds = nanos / NANOS_PER_SECOND;
    let fraction = format_fraction((nanos % NANOS_PER_SECOND) as u32);
    Some(format!("{:02}:{:02}:{:02}{fraction}", seconds / 3600, seconds / 60 % 60, seconds % 60))
}

/// The fraction of a second with its dot, or nothing for zero.
pub fn format_fraction(nanos: u32) -> String {
    match nanos {
        0 => String::new(),
        _ if nanos.is_multiple_of(1_000_000) => format!(".{:03}", nanos / 1_000_000),
        _ if nanos.is_multiple_of(1000) => format!(".{:06}", nanos / 1000),
        _ => format!(".{nanos:09}"),
    }
}

/// Such as `2027-01-04T14:30:00`.
pub fn format_local_timestamp(nanos: i128) -> Option<String> {
    let date = format_date(nanos.div_euclid(NANOS_PER_DAY).try_into().ok()?)?;
    Some(format!("{date}T{}", format_time(nanos.rem_euclid(NANOS_PER_DAY))?))
}

/// Such as `2027-01-04T14:30:00Z`.
pub fn format_timestamp(nanos: i128) -> Option<String> {
    Some(format_local_timestamp(nanos)? + "Z")
}

pub fn parse_date(text: &str) -> Option<i64> {
    // jiff would also accept a time after the date, and drop it.
    let date: Date = text.parse().ok().filter(|_| text.len() == "2027-01-04".len())?;
    Some(date.duration_since(EPOCH.date()).as_secs() / 86_400)
}

pub fn parse_time(text: &str) -> Option<i128> {
    let is_plain = text.contains(':') && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b':' | b'.'));
    let time: Time = text.parse().ok().filter(|_| is_plain)?;
    Some(time.duration_since(Time::midnight()).as_nanos())
}

/// Rejects text with an offset.
pub fn parse_local_timestamp(text: &str) -> Option<i128> {
    let (date, time) = text.split_once(['T', 't', ' '])?;
    Some(i128::from(parse_date(date)?) * NANOS_PER_DAY + parse_time(time)?)
}

/// Requires `Z` or an offset such as `+01:00`. jiff's `Timestamp` ends before 9999-12-31, a common "never".
pub fn parse_timestamp(text: &str) -> Option<i128> {
    let (local, offset) = text.split_at(text.rfind(['Z', 'z', '+', '-'])?);
    let offset = match offset.split_at(1) {
        ("Z" | "z", "") => 0,
        ("+", time) if time.len() == "01:00".len() => parse_time(time)?,
        ("-", time) if time.len() == "01:00".len() => -parse_time(time)?,
        _ => return None,
    };
    Some(parse_local_timestamp(local)? - offset)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seeded::Random;

    #[test]
    fn timestamps_cover_the_years_1_to_9999() {
        for (seconds, text) in
            [(-62_135_596_800, "0001-01-01T00:00:00Z"), (253_402_300_799, "9999-12-31T23:59:59Z")]
        {
            assert_eq!(format_timestamp(seconds * NANOS_PER_SECOND).unwrap(), text);
            assert_eq!(parse_timestamp(text), Some(seconds * NANOS_PER_SECOND));
            assert_eq!(format_timestamp((seconds + seconds.signum()) * NANOS_PER_SECOND), None);
        }
        assert_eq!([i64::MIN, i64::MAX, i64::MAX / 86_400].map(format_date), [None, None, None]);
    }

    #[test]
    fn an_offset_is_applied_and_never_dropped() {
        assert_eq!(parse_timestamp("1996-12-19T16:39:57-08:00"), parse_timestamp("1996-12-20T00:39:57Z"));
        assert_eq!(parse_timestamp("1970-01-01T01:00:00.5+01:00"), Some(500_000_000));
        assert_eq!(parse_timestamp("1970-01-01T00:00:00"), None);
        assert_eq!(parse_local_timestamp("1970-01-01T00:00:00+01:00"), None);
        assert_eq!(parse_date("1970-01-01T10:00:00"), None);
    }

    #[test]
    fn mutated_timestamps_do_not_panic() {
        let mut random = Random(1);
        for _ in 0..5000 {
            parse_timestamp(&String::from_utf8_lossy(&random.mutate(b"1996-12-19T16:39:57.25-08:00")));
        }
    }
}
