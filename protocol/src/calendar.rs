//! Formats timestamps (milliseconds since 1970) as dates in UTC.
//!
//! **Invariant:** every `i64` has a date. Clients choose the timestamps of records, and a client that sends
//! microseconds by mistake is far beyond the year 9999, where jiff ends.

use jiff::SignedDuration;
use jiff::civil::datetime;

/// The Gregorian calendar repeats every 400 years.
const CYCLE_YEARS: i64 = 400;
const CYCLE_MS: i64 = 146_097 * 86_400_000;

/// `2026-11-24T10:00:00.000Z`
pub fn in_utc(time_ms: i64) -> String {
    let ms = time_ms.rem_euclid(60_000);
    format!("{}:{:02}.{:03}Z", date_and_minute(time_ms), ms / 1000, ms % 1000)
}

/// `2026-11-24T10:00Z`
pub fn minute_in_utc(time_ms: i64) -> String {
    format!("{}Z", date_and_minute(time_ms))
}

fn date_and_minute(time_ms: i64) -> String {
    let time = datetime(1970, 1, 1, 0, 0, 0, 0) + SignedDuration::from_millis(time_ms.rem_euclid(CYCLE_MS));
    let year = i64::from(time.year()) + time_ms.div_euclid(CYCLE_MS) * CYCLE_YEARS;
    let month = time.month();
    let day = time.day();
    let hour = time.hour();
    let minute = time.minute();
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_written_as_dates() {
        for (time_ms, date) in [
            (0, "1970-01-01T00:00Z"),
            (951_782_400_000, "2000-02-29T00:00Z"),
            (1_795_514_400_000, "2026-11-24T10:00Z"),
            (4_102_444_799_999, "2099-12-31T23:59Z"),
            (1_795_514_400_000_000, "58867-08-02T16:00Z"),
        ] {
            assert_eq!(minute_in_utc(time_ms), date);
        }
    }

    #[test]
    fn extreme_timestamps_have_dates() {
        for (time_ms, date) in [
            (i64::MIN, "-292275055-05-16T16:47:04.192Z"),
            (-1, "1969-12-31T23:59:59.999Z"),
            (253_402_300_799_999, "9999-12-31T23:59:59.999Z"),
            (253_402_300_800_000, "10000-01-01T00:00:00.000Z"),
            (i64::MAX, "292278994-08-17T07:12:55.807Z"),
        ] {
            assert_eq!(in_utc(time_ms), date);
        }
    }
}
