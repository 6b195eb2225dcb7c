//! The functions that read and write times.

use jiff::civil::DateTime;
use jiff::fmt::strtime::{self, BrokenDownTime, Config, PosixCustom};
use jiff::tz::Offset;
use schemas::temporal::{self, EPOCH, NANOS_PER_SECOND};

use super::budget::{Machine, Outcome, STEP, or_error};
use super::functions::string;
use crate::Value;
use crate::fit::parse_timestamp;

fn seconds(nanos: i128) -> Value<'static> {
    match nanos % NANOS_PER_SECOND {
        0 => Value::Long((nanos / NANOS_PER_SECOND) as i64),
        _ => Value::Decimal { unscaled: nanos, scale: 9 },
    }
}

fn parse_with(format: &str, text: &str) -> Option<i128> {
    let parts = strtime::parse(format, text).ok()?;
    let offset = i128::from(parts.offset().map_or(0, |offset| offset.seconds()));
    Some(parts.to_datetime().ok()?.duration_since(EPOCH).as_nanos() - offset * NANOS_PER_SECOND)
}

fn parse_in_utc(text: &str) -> Option<i128> {
    parse_timestamp(text)
        .or_else(|| temporal::parse_local_timestamp(text))
        .or_else(|| temporal::parse_local_timestamp(&format!("{text}T00:00")))
}

/// Replaces a conversion such as `%Z`, but not the end of `%%Z`.
fn replace(format: &str, conversion: &str, new: &str) -> String {
    format.split("%%").map(|part| part.replace(conversion, new)).collect::<Vec<_>>().join("%%")
}

fn format_with(format: &str, time: DateTime) -> Option<String> {
    let mut parts = BrokenDownTime::from(time);
    parts.set_offset(Some(Offset::UTC));
    parts.to_string_with_config(&Config::new().custom(PosixCustom::new()), replace(format, "%Z", "UTC")).ok()
}

pub(super) fn is_format(format: &str, is_for_parsing: bool) -> bool {
    let only_writes = ["%c", "%q", "%r", "%x", "%X"].iter().any(|it| replace(format, it, "") != format);
    format_with(format, EPOCH).is_some() && !(is_for_parsing && only_writes)
}

/// As in jq, the result has the digits of the text, whatever its offset is.
fn parse_local(format: &str, text: &str) -> Option<DateTime> {
    let mut parts = [("%z", "UTC"), ("%:z", "GMT"), ("Z", "Z")].into_iter().find_map(|(offset, zone)| {
        strtime::parse(replace(&replace(format, "%z", offset), "%Z", zone), text).ok()
    })?;
    if let Some(instant) = parts.timestamp() {
        return Some(Offset::UTC.to_datetime(instant));
    }
    if parts.to_date().is_err() {
        parts.set_year(parts.year().or(Some(1900))).ok()?;
        parts.set_month(parts.month().or(Some(1))).ok()?;
        parts.set_day(parts.day().or(Some(1))).ok()?;
    }
    parts.to_datetime().ok()
}

/// jq's array for a time. Its month, weekday and day of the year start at 0.
fn parts_of(time: DateTime) -> Value<'static> {
    let mut parts = vec![Value::Long(time.year().into())];
    parts.extend([time.month() - 1, time.day(), time.hour(), time.minute()].map(|it| Value::Long(it.into())));
    parts.push(seconds(i128::from(time.second()) * NANOS_PER_SECOND + i128::from(time.subsec_nanosecond())));
    parts.push(Value::Long(time.weekday().to_sunday_zero_offset().into()));
    parts.push(Value::Long((time.day_of_year() - 1).into()));
    Value::List(parts)
}

/// A part may exceed its range, as after `.[3] += 9`.
fn nanos_of_parts(parts: &[Value]) -> Option<i128> {
    let part = |at: usize| i32::try_from(parts.get(at)?.exact_unscaled(0)?).ok().map(i128::from);
    let months = part(0)? * 12 + part(1)?;
    let first_day = temporal::parse_date(&format!("{:04}-{:02}-01", months / 12, months % 12 + 1))?;
    let minutes = ((i128::from(first_day) + part(2)? - 1) * 24 + part(3)?) * 60 + part(4)?;
    (minutes * 60 * NANOS_PER_SECOND).checked_add(parts.get(5)?.rounded_unscaled(9)?)
}

impl<'a> Machine<'a> {
    /// Since 1970, or for a time since midnight.
    pub(super) fn millis(&mut self, input: &Value) -> Outcome<Value<'a>> {
        let millis = match *input {
            Value::Date { days } => Some(i64::from(days) * 86_400_000),
            Value::Time { micros } | Value::Timestamp { micros, .. } => Some(micros.div_euclid(1000)),
            _ => {
                let text = self.string(input)?;
                parse_in_utc(&text)
                    .or_else(|| temporal::parse_time(&text))
                    .map(|nanos| nanos.div_euclid(1_000_000) as i64)
            }
        };
        or_error(millis.map(Value::Long), "a string is not a date, a time or a timestamp")
    }

    /// The seconds since 1970.
    pub(super) fn parse_time(&mut self, input: &Value, format: Option<&Value>) -> Outcome<Value<'a>> {
        let text = self.string(input)?;
        let (nanos, reason) = match format {
            None => (parse_timestamp(&text), "a string is not a timestamp with a time zone"),
            Some(format) => {
                (parse_with(&self.string(format)?, &text), "a string is not a time in this format")
            }
        };
        or_error(nanos.map(seconds), reason)
    }

    /// Seconds since 1970, a timestamp or its parts, in RFC 3339 and UTC.
    fn timestamp(&mut self, input: &Value) -> Outcome<String> {
        self.pay_for(input)?;
        self.pay(STEP)?;
        let nanos = match (input, input.string_form()) {
            (Value::List(parts), _) => nanos_of_parts(parts),
            (_, Some(text)) => parse_in_utc(&text),
            (_, None) => input.rounded_unscaled(9),
        };
        let time = nanos.and_then(temporal::format_timestamp);
        or_error(time, "expected a timestamp, or the seconds of one, in the years 1 to 9999")
    }

    pub(super) fn format_rfc3339(&mut self, input: &Value) -> Outcome<Value<'a>> {
        if self.expression.keeps_fractions {
            return self.timestamp(input).map(string);
        }
        self.format_time(input, &Value::String("%FT%TZ".into()))
    }

    fn civil_time(&mut self, input: &Value) -> Outcome<DateTime> {
        Ok(self.timestamp(input)?.trim_end_matches('Z').parse().expect("it is in RFC 3339"))
    }

    pub(super) fn time_parts(&mut self, input: &Value) -> Outcome<Value<'a>> {
        self.pay(8 * STEP)?;
        Ok(parts_of(self.civil_time(input)?))
    }

    pub(super) fn whole_seconds(&mut self, input: &Value) -> Outcome<Value<'a>> {
        let nanos = self.civil_time(input)?.duration_since(EPOCH).as_nanos();
        Ok(Value::Long(nanos.div_euclid(NANOS_PER_SECOND) as i64))
    }

    pub(super) fn parse_time_parts(&mut self, input: &Value, format: &Value) -> Outcome<Value<'a>> {
        self.pay(8 * STEP)?;
        let time = parse_local(&self.string(format)?, &self.string(input)?);
        or_error(time.map(parts_of), "a string is not a time in this format")
    }

    pub(super) fn format_time(&mut self, input: &Value, format: &Value) -> Outcome<Value<'a>> {
        let time = self.civil_time(input)?;
        let format = self.string(format)?;
        // A conversion can have a width.
        self.pay(STEP * format.len())?;
        or_error(format_with(&format, time).map(string), "the time cannot be written in this format")
    }
}
