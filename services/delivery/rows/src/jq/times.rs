//! The functions that read and write times.

use jiff::fmt::strtime;
use schemas::temporal::{self, EPOCH, NANOS_PER_SECOND};

use super::budget::{Machine, Outcome, STEP, error};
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
        millis
            .map_or_else(|| error("a string is not a date, a time or a timestamp"), |it| Ok(Value::Long(it)))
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
        nanos.map_or_else(|| error(reason), |nanos| Ok(seconds(nanos)))
    }

    /// Seconds since 1970, or a timestamp, in RFC 3339 and UTC.
    fn timestamp(&mut self, input: &Value) -> Outcome<String> {
        self.pay_for(input)?;
        self.pay(STEP)?;
        let nanos = match input.string_form() {
            Some(text) => parse_in_utc(&text),
            None => input.rounded_unscaled(9),
        };
        let time = nanos.and_then(temporal::format_timestamp);
        time.map_or_else(|| error("expected a timestamp, or the seconds of one, in the years 1 to 9999"), Ok)
    }

    pub(super) fn format_rfc3339(&mut self, input: &Value) -> Outcome<Value<'a>> {
        if self.keeps_fractions {
            return self.timestamp(input).map(|time| Value::String(time.into()));
        }
        self.format_time(input, &Value::String("%FT%TZ".into()))
    }

    pub(super) fn format_time(&mut self, input: &Value, format: &Value) -> Outcome<Value<'a>> {
        let time = self.timestamp(input)?;
        let fraction = format!("{:0<9}", time[19..].trim_matches(['.', 'Z']));
        let format = self.string(format)?;
        self.pay(5 * format.len())?;
        let mut text = String::new();
        let mut signs = format.chars();
        while let Some(sign) = signs.next() {
            if sign != '%' {
                text.push(sign);
                continue;
            }
            text += match signs.next() {
                Some('Y') => &time[..4],
                Some('m') => &time[5..7],
                Some('d') => &time[8..10],
                Some('H') => &time[11..13],
                Some('M') => &time[14..16],
                Some('S') => &time[17..19],
                Some('F') => &time[..10],
                Some('T') => &time[11..19],
                Some(digits @ '1'..='9') if signs.next() == Some('f') => {
                    &fraction[..usize::from(digits as u8 - b'0')]
                }
                Some('%') => "%",
                _ => return error("strftime only knows %Y, %m, %d, %H, %M, %S, %F, %T, %1f to %9f and %%"),
            };
        }
        Ok(Value::String(text.into()))
    }
}
