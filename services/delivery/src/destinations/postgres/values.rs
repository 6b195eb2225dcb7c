//! The values that only PostgreSQL stores, and Debezium's encodings, for which the column's type replaces a schema.

use std::borrow::Cow;
use std::fmt::{Display, LowerExp};
use std::ops::Range;

use rows::{ConnectType, Value, field};
use schemas::avro::TimeUnit;

use super::catalog::Catalog;
use super::types::{element, split_type, text};
use crate::destinations::tables::cell::{Cell, Converted, Kind};
use crate::destinations::tables::{Dialect, Reading};

const DAY_MICROS: i64 = 86_400_000_000;
/// The calendar repeats after 400 years.
const CYCLE_DAYS: i64 = 146_097;
/// As milliseconds, the years 2001 to 2065. As microseconds, three weeks of 1970.
const LIKELY_MILLIS: Range<i64> = 1_000_000_000_000..3_000_000_000_000;
/// Debezium reads a negative scale as a number of 11 bits without a sign.
const SCALES: i64 = 2048;

/// A column, or the elements of one.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) sql_type: &'a str,
    pub(super) kind: &'a Kind,
    pub(super) is_added: bool,
    pub(super) reading: Reading,
}

impl Target<'_> {
    pub(super) fn cell<'r>(self, value: &'r Value<'_>) -> Converted<Cell<'r>> {
        if let (Kind::Array(kind), Value::List(items)) = (self.kind.without_null(), value) {
            let cells = items.iter().map(|item| Target { kind, ..self }.cell(item));
            return cells.collect::<Converted<_>>().map(Cell::Array);
        }
        match self.decoded(value)? {
            Some(value) => self.decoded_cell(&value).map(Cell::into_owned),
            None => self.decoded_cell(value),
        }
    }

    /// Without the schema of an extension.
    fn type_name(self) -> String {
        let (name, _) = split_type(self.sql_type.trim_end_matches("[]"));
        name.rsplit('.').next().unwrap_or_default().to_owned()
    }

    /// What the server's assignment to a narrower type gives, if the user permits rounding.
    fn assigned(self, value: &Value<'_>) -> Option<Value<'static>> {
        let whole = |number: f64| Value::Double(number.round_ties_even());
        Some(match (self.kind.without_null(), value) {
            _ if !self.reading.rounds || self.is_added => return None,
            (Kind::Integer { .. }, Value::Float(number)) => whole((*number).into()),
            (Kind::Integer { .. }, Value::Double(number)) => whole(*number),
            (Kind::Integer { .. }, Value::Decimal { .. }) => {
                Value::Number(text(Kind::Decimal(Some((19, 0))).cell(value, true).ok()?)?.into_owned().into())
            }
            (Kind::Date { .. }, Value::Timestamp { micros, .. }) if micros.saturating_abs() != i64::MAX => {
                Value::Date { days: micros.div_euclid(DAY_MICROS).try_into().ok()? }
            }
            (Kind::Text { chars_max, .. }, Value::String(text)) if text.len() > *chars_max => {
                let (kept, rest) = text.split_at(text.char_indices().nth(*chars_max)?.0);
                rest.bytes().all(|byte| byte == b' ').then(|| Value::String(kept.to_owned().into()))?
            }
            _ => return None,
        })
    }

    /// None if the value stays as it is.
    fn decoded(self, value: &Value<'_>) -> Converted<Option<Value<'static>>> {
        let is_array = self.sql_type.ends_with("[]");
        let unit = |digits: u32| if digits <= 3 && !is_array { TimeUnit::Millis } else { TimeUnit::Micros };
        let encoding = match (self.kind.without_null(), value) {
            _ if self.reading.has_schema => return Ok(self.assigned(value)),
            (Kind::Decimal(Some((_, scale))), Value::String(_)) => {
                let read = self.catalog.rules.changes.decimals().read(value, scale.rem_euclid(SCALES) as i32);
                return read.map_err(|_| "it is valid both as digits and as Base64; set decimal.format");
            }
            _ if !self.catalog.rules.is_debezium() || !self.catalog.rules.has_new_defaults => {
                return Ok(None);
            }
            (Kind::Decimal(_), Value::Struct(_)) => ConnectType::VariableDecimal,
            (Kind::Date { .. }, _) => ConnectType::Date,
            (Kind::Time { digits }, _) => ConnectType::Time(unit(*digits)),
            (Kind::Timestamp { .. }, Value::String(_)) => ConnectType::ZonedTimestamp,
            (Kind::Timestamp { digits: 4.., .. }, Value::Long(number)) if LIKELY_MILLIS.contains(number) => {
                return Ok(None);
            }
            (Kind::Timestamp { digits, .. }, _) => ConnectType::Timestamp(unit(*digits)),
            (Kind::Parsed, Value::Long(_)) if self.sql_type.starts_with("interval") => {
                ConnectType::Duration(TimeUnit::Micros)
            }
            (Kind::Parsed, Value::String(_)) if ["bit", "bit varying"].contains(&&*self.type_name()) => {
                ConnectType::Bits { length: 0 }
            }
            _ => return Ok(None),
        };
        Ok(encoding.convert(value))
    }

    fn decoded_cell<'r>(self, value: &'r Value<'_>) -> Converted<Cell<'r>> {
        let rules = &self.catalog.rules;
        let is_typed = self.reading.has_schema || rules.is_debezium();
        let special = match (self.kind.without_null(), value) {
            (Kind::Parsed, _) => self.parsed(value),
            (Kind::Text { chars_max: usize::MAX, .. }, _) if self.is_added && rules.has_new_defaults => {
                self.printed(value)
            }
            // As in the JDBC sinks.
            (Kind::Json, Value::String(json)) if is_typed && !self.is_added && rules.has_new_defaults => {
                rows::parse_json(json.as_bytes()).is_ok().then(|| json.to_string())
            }
            // The source has converted its stored values in this way.
            (Kind::Double, Value::Float(float)) if rules.is_debezium() => {
                return Ok(Cell::Double((*float).into()));
            }
            (Kind::Time { .. }, Value::Time { micros: DAY_MICROS }) => Some("24:00:00".to_owned()),
            (Kind::Decimal(_), Value::String(_) | Value::Float(_) | Value::Double(_)) if is_typed => {
                special_number(&value.text())
            }
            (Kind::Date { .. } | Kind::Timestamp { .. }, _) => {
                let cell = self.kind.cell(value, self.reading.rounds);
                return cell
                    .or_else(|why| self.distant_time(value).map(|it| Cell::Text(it.into())).ok_or(why));
            }
            _ => None,
        };
        special.map_or_else(|| self.kind.cell(value, self.reading.rounds), |text| Ok(Cell::Text(text.into())))
    }

    /// A float or a time as the server prints it, so that it equals those that were stored when the column became text.
    fn printed(self, value: &Value<'_>) -> Option<String> {
        let (sql_type, zone) = match *value {
            Value::Float(number) => return printed_float(number, f32::DIGITS),
            Value::Double(number) => return printed_float(number, f64::DIGITS),
            Value::Date { .. } => ("date", ""),
            Value::Time { .. } => ("time without time zone", ""),
            Value::Timestamp { has_zone, .. } => {
                ("timestamp with time zone", if has_zone { "+00" } else { "" })
            }
            _ => return None,
        };
        let kind = self.catalog.kind(sql_type);
        let cell = Target { sql_type, kind: &kind, ..self }.decoded_cell(value).ok()?;
        Some(text(cell)?.replace('T', " ").replace('Z', zone))
    }

    /// The infinities, and times outside of the years 1 to 9999.
    fn distant_time(self, value: &Value<'_>) -> Option<String> {
        let infinity =
            |is_negative: bool| Some(if is_negative { "-infinity" } else { "infinity" }.to_owned());
        let (cycles, near) = match *value {
            Value::String(ref text) if text == "infinity" || text == "-infinity" => {
                return Some(text.to_string());
            }
            Value::Date { days } if days.saturating_abs() == i32::MAX => return infinity(days < 0),
            Value::Timestamp { micros, .. } if micros.saturating_abs() == i64::MAX => {
                return infinity(micros < 0);
            }
            Value::Date { days } => (
                i64::from(days).div_euclid(CYCLE_DAYS),
                Value::Date { days: days.rem_euclid(CYCLE_DAYS as i32) },
            ),
            Value::Timestamp { micros, has_zone } => {
                let cycle = CYCLE_DAYS * DAY_MICROS;
                (micros.div_euclid(cycle), Value::Timestamp { micros: micros.rem_euclid(cycle), has_zone })
            }
            _ => return None,
        };
        let near = text(self.kind.cell(&near, self.reading.rounds).ok()?)?;
        let (year, rest) = near.split_once('-')?;
        Some(match year.parse::<i64>().ok()? + 400 * cycles {
            year @ 1.. => format!("{year:04}-{rest}"),
            year => format!("{:04}-{rest} BC", 1 - year),
        })
    }

    /// None if the value is already what the server parses, or cannot become that.
    fn parsed(self, value: &Value<'_>) -> Option<String> {
        match (&*self.type_name(), value) {
            ("oid", Value::Long(number @ 0..)) => Some(number.to_string()),
            ("bit" | "bit varying", Value::Boolean(flag)) => Some(u8::from(*flag).to_string()),
            // Debezium drops the leading zeros.
            ("bit", Value::String(bits)) if self.catalog.rules.is_debezium() => {
                let length = usize::from(u16::try_from(*split_type(self.sql_type).1.first()?).ok()?);
                Some(format!("{bits:0>length$}"))
            }
            ("point", Value::Struct(fields)) => {
                Some(format!("({},{})", field(fields, "x")?.text(), field(fields, "y")?.text()))
            }
            ("geometry" | "geography", Value::Struct(fields)) => {
                let hex = text(Kind::Base64.cell(field(fields, "wkb")?, false).ok()?)?;
                let srid =
                    field(fields, "srid").filter(|it| !it.is_null()).map(|it| format!("SRID={};", it.text()));
                Some(srid.unwrap_or_default() + hex.trim_start_matches("\\x"))
            }
            ("vector" | "halfvec", Value::List(_)) => Some(value.to_json()),
            ("hstore", Value::String(json)) => hstore(&rows::parse_json(json.as_bytes()).ok()?),
            ("hstore", _) => hstore(value),
            _ => None,
        }
    }
}

/// None unless the number is finite.
fn printed_float(number: impl Display + LowerExp, digits: u32) -> Option<String> {
    let scientific = format!("{number:e}");
    let (mantissa, exponent) = scientific.split_once('e')?;
    let exponent: i64 = exponent.parse().ok()?;
    let is_plain = (-4..i64::from(digits)).contains(&exponent);
    Some(if is_plain { number.to_string() } else { format!("{mantissa}e{exponent:+03}") })
}

/// The names in capitals are those of Debezium's `decimal.handling.mode=string`.
fn special_number(text: &str) -> Option<String> {
    let name = match text {
        "NaN" | "NAN" => "NaN",
        "Infinity" | "POSITIVE_INFINITY" => "Infinity",
        "-Infinity" | "NEGATIVE_INFINITY" => "-Infinity",
        _ => return None,
    };
    Some(name.to_owned())
}

fn hstore(value: &Value<'_>) -> Option<String> {
    let pair = |key: &str, value: &Value<'_>| {
        let value: Option<Cow<'_, str>> = (!value.is_null()).then(|| value.text());
        format!("{}=>{}", element(Some(key)), element(value.as_deref()))
    };
    let pairs: Vec<_> = match value {
        Value::Struct(fields) => fields.iter().map(|(key, value)| pair(key, value)).collect(),
        Value::Map(entries) => entries.iter().map(|(key, value)| pair(&key.text(), value)).collect(),
        _ => return None,
    };
    Some(pairs.join(","))
}
