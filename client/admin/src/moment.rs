//! Parses times and durations in the formats of stored settings and of Kafka's tools. For what users type, `units`
//! and `position` add further forms.
//!
//!     2026-11-24T10:00:00.000Z   2026-11-24T10:00+01:00   2026-11-24   @1795514400000     UTC unless it says otherwise
//!     P7D   PT1H30M   90m   36h   7d                                                      ISO 8601, or a number and a unit

use std::str::FromStr;

use jiff::civil::{Date, Time};
use schemas::temporal::EPOCH;

use crate::{AdminError, ErrorKind};

const MS_PER_DAY: i64 = 86_400_000;

/// Parses a time into milliseconds since the Unix epoch.
pub fn time_ms(text: &str) -> Result<i64, AdminError> {
    let wrong = || {
        AdminError::new(
            ErrorKind::Invalid,
            format!(
                "{text:?} is not a valid time; examples: 2026-11-24T10:00:00Z, 2026-11-24T10:00:00.500+01:00, \
             @1795514400000 (ms)"
            ),
        )
    };
    if let Some(ms) = text.strip_prefix('@') {
        return ms.parse().map_err(|_| wrong());
    }
    parse_time(text).ok_or_else(wrong)
}

fn parse_time(text: &str) -> Option<i64> {
    let (date, time) = text.split_once(['T', ' ']).unwrap_or((text, "00:00:00Z"));
    let [year, month, day] = numbers::<i16>(date, '-')?;
    let date = Date::new(year, month.try_into().ok()?, day.try_into().ok()?).ok()?;
    let (clock, zone_ms) = split_zone(time)?;
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, "0"));
    let [hour, minute, second] = match clock.matches(':').count() {
        1 => numbers(&format!("{clock}:00"), ':')?,
        _ => numbers(clock, ':')?,
    };
    let clock = Time::new(hour, minute, second, 0).ok()?;
    let is_fraction = (1..=9).contains(&fraction.len()) && fraction.bytes().all(|b| b.is_ascii_digit());
    let ms: i64 = if is_fraction { format!("{fraction:0<3}")[..3].parse().ok()? } else { return None };
    Some(date.to_datetime(clock).duration_since(EPOCH).as_secs() * 1000 + ms - zone_ms)
}

/// Splits a time of day from its UTC offset in milliseconds.
fn split_zone(time: &str) -> Option<(&str, i64)> {
    if let Some(clock) = time.strip_suffix(['Z', 'z']) {
        return Some((clock, 0));
    }
    let Some(at) = time.rfind(['+', '-']) else { return Some((time, 0)) };
    let (clock, zone) = time.split_at(at);
    let digits = zone[1..].replace(':', "");
    let (hours, minutes) = match digits.len() {
        2 => (digits.parse::<i64>().ok()?, 0),
        4 => (digits.get(..2)?.parse::<i64>().ok()?, digits[2..].parse::<i64>().ok()?),
        _ => return None,
    };
    let ms = (hours * 60 + minutes) * 60_000;
    (hours <= 18 && minutes < 60).then_some((clock, if zone.starts_with('-') { -ms } else { ms }))
}

fn numbers<T: FromStr>(text: &str, separator: char) -> Option<[T; 3]> {
    let mut parts = text.split(separator).map(|part| {
        let is_number = !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
        if is_number { part.parse::<T>().ok() } else { None }
    });
    let three = [parts.next()??, parts.next()??, parts.next()??];
    parts.next().is_none().then_some(three)
}

/// Parses a duration into milliseconds.
pub fn duration_ms(text: &str) -> Result<i64, AdminError> {
    let wrong = || {
        AdminError::new(
            ErrorKind::Invalid,
            format!("{text:?} is not a valid duration; examples: P7D, PT1H30M, 90m"),
        )
    };
    let upper = text.to_ascii_uppercase();
    let (negative, rest) = match upper.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, upper.as_str()),
    };
    let parsed = match rest.strip_prefix('P') {
        Some(iso) => {
            let (days, time) = iso.split_once('T').map_or((iso, None), |(days, time)| (days, Some(time)));
            let of_time = match time {
                Some("") => None,
                Some(time) => units(time, &[('H', 3_600_000), ('M', 60_000), ('S', 1000)]),
                None if days.is_empty() => None,
                None => Some(0),
            };
            let of_days = units(days, &[('W', 7 * MS_PER_DAY), ('D', MS_PER_DAY)]);
            of_days.zip(of_time).and_then(|(days, time)| days.checked_add(time))
        }
        None if rest.is_empty() => None,
        None => units(rest, &[('D', MS_PER_DAY), ('H', 3_600_000), ('M', 60_000), ('S', 1000)]),
    };
    parsed.map(|ms| if negative { -ms } else { ms }).ok_or_else(wrong)
}

/// Sums numbers with units, which must be in the order of `known`. Numbers may have a fraction.
fn units(mut text: &str, known: &[(char, i64)]) -> Option<i64> {
    let (mut sum, mut left) = (0i64, known);
    while !text.is_empty() {
        let end = text.find(|c: char| c.is_ascii_alphabetic())?;
        let unit = text[end..].chars().next()?;
        let at = left.iter().position(|(name, _)| *name == unit)?;
        let (whole, fraction) = text[..end].split_once('.').unwrap_or((&text[..end], "0"));
        let is_number = |t: &str| (1..=15).contains(&t.len()) && t.bytes().all(|b| b.is_ascii_digit());
        if !is_number(whole) || !is_number(fraction) {
            return None;
        }
        let part: f64 = format!("0.{fraction}").parse().ok()?;
        sum = sum.checked_add(whole.parse::<i64>().ok()?.checked_mul(left[at].1)?)?;
        sum = sum.checked_add((part * left[at].1 as f64).round() as i64)?;
        left = &left[at + 1..];
        text = &text[end + 1..];
    }
    Some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_in_every_form() {
        for (text, ms) in [
            ("1970-01-01", 0),
            ("1970-01-01T00:00:00.001Z", 1),
            ("2000-02-29T12:00:00Z", 951_825_600_000),
            ("2026-11-24T10:00:00.500+01:00", 1_795_510_800_500),
            ("2026-11-24T09:00:00.5Z", 1_795_510_800_500),
            ("2026-11-24T09:00:00.500", 1_795_510_800_500),
            ("2026-11-24T03:30-0530", 1_795_510_800_000),
            ("1969-12-31T23:59:59.999Z", -1),
            ("0000-01-01T00:00+18:00", -62_167_284_000_000),
            ("9999-12-31T23:59:59.999-18:00", 253_402_365_599_999),
            ("2026-1-2 3:4", 1_767_323_040_000),
            ("@1795510800500", 1_795_510_800_500),
        ] {
            assert_eq!(time_ms(text), Ok(ms), "{text}");
        }
    }

    #[test]
    fn durations_are_read_in_every_form() {
        for (text, ms) in [
            ("P7D", 7 * MS_PER_DAY),
            ("PT1H30M", 5_400_000),
            ("P1DT0.5S", MS_PER_DAY + 500),
            ("90m", 5_400_000),
            ("1h30m", 5_400_000),
            ("-PT1S", -1000),
        ] {
            assert_eq!(duration_ms(text), Ok(ms), "{text}");
        }
    }

    #[test]
    fn invalid_times_and_durations_are_rejected() {
        for text in [
            "",
            "yesterday",
            "2026-13-01",
            "2026-02-29",
            "2026-11-24T25:00:00Z",
            "2026-11-24T10",
            "2100-02-29",
            "10000-01-01",
            "2026-257-01",
            "2026-11-24T23:59:60Z",
            "2026-11-24T10:00+1é1",
            "@x",
            "1-2",
        ] {
            assert!(time_ms(text).is_err(), "{text}");
        }
        for text in
            ["", "P", "PT", "5", "PT5", "P1H", "M5", "1m1h", "PT99999999999999999S", "P106751991167DT24H"]
        {
            assert!(duration_ms(text).is_err(), "{text}");
        }
    }
}
