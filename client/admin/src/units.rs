//! Parses the durations and sizes that users type, for all commands and the console.
//!
//!     500ms   90s   1h30m   7 days   P7D   5 (seconds)          64MiB   1.5GB   400Mbit   1024 (bytes)

use std::time::Duration;

use crate::{AdminError, ErrorKind, moment, pasted};

const DAY_MS: f64 = 86_400_000.0;
/// Fits into the signed 64 bits of Kafka's settings.
const QUANTITY_MAX: f64 = 9e18;

/// A duration in milliseconds, which may be negative. A number without a unit is in seconds.
pub fn duration_ms(text: &str) -> Result<i64, AdminError> {
    let text = pasted::name(text);
    let with_one_unit = || {
        let (number, unit) = number_and_unit(text)?;
        let ms = number * unit_ms(if unit.is_empty() { "s" } else { unit })?;
        (ms <= QUANTITY_MAX).then_some(ms.round() as i64)
    };
    moment::duration_ms(text).or_else(|error| with_one_unit().ok_or(error))
}

/// Like `duration_ms`, but not negative.
pub fn duration(text: &str) -> Result<Duration, AdminError> {
    let ms = u64::try_from(duration_ms(text)?);
    ms.map(Duration::from_millis).map_err(|_| invalid(format!("the duration {text:?} is negative")))
}

/// A duration that may well be days or months, such as a retention. Its unit must leave no doubt.
pub fn period(text: &str) -> Result<Duration, AdminError> {
    match number_and_unit(text) {
        Some((_, "")) => Err(invalid(format!("{text:?} needs a unit; examples: 90m, 36h, 7d"))),
        Some((_, "M")) => Err(invalid("M can mean minutes or months; write min or months".to_owned())),
        _ => duration(text),
    }
}

/// A duration as every release reads it in the settings of deliveries and functions.
pub fn stored_duration(text: &str) -> Result<String, AdminError> {
    if moment::duration_ms(text).is_ok() {
        return Ok(text.to_owned());
    }
    Ok(format!("{}s", duration(text)?.as_secs_f64()))
}

fn unit_ms(unit: &str) -> Option<f64> {
    Some(match unit.to_ascii_lowercase().as_str() {
        "ms" | "millisecond" | "milliseconds" => 1.0,
        "s" | "sec" | "second" | "seconds" => 1000.0,
        "m" | "min" | "minute" | "minutes" => 60_000.0,
        "h" | "hour" | "hours" => 3_600_000.0,
        "d" | "day" | "days" => DAY_MS,
        "w" | "week" | "weeks" => 7.0 * DAY_MS,
        "month" | "months" => 365.0 * DAY_MS / 12.0,
        "y" | "year" | "years" => 365.0 * DAY_MS,
        _ => return None,
    })
}

/// A size in bytes. kB, MB and GB count in thousands, and KiB, MiB and GiB in steps of 1,024.
pub fn size(text: &str) -> Result<u64, AdminError> {
    if let Ok(exact) = pasted::name(text).parse() {
        return Ok(exact);
    }
    let malformed = || invalid(format!("{text:?} is not a valid size; examples: 65536, 64MiB, 1.5GB"));
    let (number, unit) = number_and_unit(text).filter(|(_, unit)| !unit.is_empty()).ok_or_else(malformed)?;
    let bytes = number * unit_bytes(unit)?;
    (bytes == 0.0 || (1.0..=QUANTITY_MAX).contains(&bytes))
        .then_some(bytes.round() as u64)
        .ok_or_else(malformed)
}

fn unit_bytes(unit: &str) -> Result<f64, AdminError> {
    if unit.ends_with('b') && (!unit.ends_with("ib") || unit.starts_with(char::is_uppercase)) {
        return Err(invalid(format!("{unit} can mean bits or bytes; write B for bytes or bit for bits")));
    }
    if unit == "m" {
        return Err(invalid("m means minutes; for a size, write MB or MiB".to_owned()));
    }
    let lower = unit.to_ascii_lowercase();
    let power = lower.chars().next().and_then(|prefix| "kmgtp".find(prefix)).map_or(0, |at| at as i32 + 1);
    match &lower[usize::from(power > 0)..] {
        "" | "b" | "bytes" => Ok(1000f64.powi(power)),
        "i" | "ib" if power > 0 => Ok(1024f64.powi(power)),
        "bit" => Ok(1000f64.powi(power) / 8.0),
        _ => Err(invalid(format!("unknown unit {unit:?}; expected one such as B, MB, GiB or Mbit"))),
    }
}

/// Bytes per second, from a size and an optional unit of time: `50MiB`, `400Mbps`, `2TB/day`.
pub fn rate(text: &str) -> Result<f64, AdminError> {
    let text = text.replace("bps", "bit/s").replace("Bps", "B/s");
    let (amount, unit) = text.split_once('/').unwrap_or((&text, "s"));
    let ms = Some(pasted::name(unit)).filter(|unit| !unit.eq_ignore_ascii_case("m")).and_then(unit_ms);
    let ms = ms.ok_or_else(|| invalid("expected a rate per s, min, h, day or month".to_owned()))?;
    Ok(size(amount)? as f64 / (ms / 1000.0))
}

/// Converts a value with a unit to the unit in the name of its setting: `retention.ms=7d`, `segment.bytes=64MiB`.
/// Other values are unchanged.
pub fn setting(name: &str, value: &str) -> Result<String, AdminError> {
    let text = pasted::name(value);
    let is_quantity = text.starts_with(|first: char| first.is_ascii_digit() || first == 'P')
        && text.ends_with(char::is_alphabetic);
    let words: Vec<&str> = name.split(['.', '_']).collect();
    let converted = match words.as_slice() {
        _ if !is_quantity => return Ok(value.to_owned()),
        ["secret", ..] => return Ok(value.to_owned()),
        [.., "byte" | "throttled", "rate"] => rate(text).map(|rate| rate.round().to_string()),
        _ if name.contains("bytes.per.second") => rate(text).map(|rate| rate.round().to_string()),
        [.., "bytes"] | [.., "bytes", "max" | "min"] => size(text).map(|bytes| bytes.to_string()),
        [.., unit @ ("ms" | "seconds" | "minutes" | "hours")] | [.., unit @ "ms", "max" | "min"] => {
            count_of(unit, text)
        }
        _ => return Ok(value.to_owned()),
    };
    converted.map_err(|error| error.context(|why| format!("{name}: {why}")))
}

fn count_of(unit: &str, text: &str) -> Result<String, AdminError> {
    let ms = period(text)?.as_millis();
    let step = unit_ms(unit).expect("the caller has matched the unit") as u128;
    let is_rounded_to_zero = ms == 0 && text.contains(|digit| matches!(digit, '1'..='9'));
    match ms % step {
        0 if !is_rounded_to_zero => Ok((ms / step).to_string()),
        _ => Err(invalid(format!("{text} is not a whole number of {unit}"))),
    }
}

fn number_and_unit(text: &str) -> Option<(f64, &str)> {
    let (digits, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let number = pasted::name(digits).parse::<f64>().ok().filter(|number| number.is_sign_positive())?;
    Some((number, pasted::name(unit)))
}

fn invalid(message: String) -> AdminError {
    AdminError::new(ErrorKind::Invalid, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_sizes_are_read_with_and_without_units() {
        for text in ["90", "90s", "1.5m", "1m30s", "PT90S", "90000ms", " 90 seconds\u{a0}"] {
            assert_eq!(duration(text), Ok(Duration::from_secs(90)), "{text}");
            assert_eq!(moment::duration_ms(&stored_duration(text).unwrap()), Ok(90_000), "{text}");
        }
        for text in ["2048", "2KiB", "2 kib", "2.048kB", "16384bit"] {
            assert_eq!(size(text), Ok(2048), "{text}");
        }
        assert_eq!(size("9223372036854775807"), Ok(i64::MAX as u64));
        for text in ["", "-1", "-1s", "1,5m", "5Mb", "1é", "inf", "99999999999999999999999m"] {
            assert!(duration(text).is_err() && size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_setting_gets_the_unit_in_its_name() {
        for (name, value, expected) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", "5", "5"),
            ("retention.ms", "-1", "-1"),
            ("log.retention.hours", "P2D", "48"),
            ("segment.bytes", "64MiB", "67108864"),
            ("bytes.per.second.max", "50MB/s", "50000000"),
            ("producer_byte_rate", "1KiB", "1024"),
            ("table", "7d", "7d"),
        ] {
            assert_eq!(setting(name, value).unwrap(), expected, "{name}");
        }
        for (name, value) in [
            ("retention.ms", "6M"),
            ("retention.ms", "1GB"),
            ("retention.ms", "0.0001s"),
            ("retention.bytes", "5m"),
            ("log.roll.hours", "90m"),
        ] {
            assert!(setting(name, value).unwrap_err().to_string().starts_with(name), "{value}");
        }
    }
}
