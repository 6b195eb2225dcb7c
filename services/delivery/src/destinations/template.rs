//! Names with parts from a record, such as `day=!{timestamp:yyyy-MM-dd}/!{field:country}/`.
//!
//! **Invariant:** a name depends only on the record and the plan, so that a repeated batch gets the same names.

mod java_time;

use std::fmt::Write;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use rows::{Path, Row, RowError, Value};

use crate::batch::{Plan, Record};

const TEMPLATE_BYTES_MAX: usize = 512;
const TIME_LETTERS: [&str; 12] = ["yyyy", "yy", "MM", "M", "dd", "d", "DDD", "HH", "H", "mm", "YYYY", "ww"];
const VALUE_BYTES_MAX: usize = 255;

/// Appends a value in a form that is plain text in a name. The value is empty if the field is missing or null.
pub(super) type Escape = fn(&str, &mut String);

pub(super) struct Template {
    parts: Vec<Part>,
    /// None with the rules of Firehose: values stay as they are, and all of Java's time letters are known.
    escape: Option<Escape>,
    pub(super) zone: TimeZone,
}

enum Part {
    Text(String),
    /// One of `TIME_LETTERS`.
    Time(&'static str),
    JavaTime(String),
    Field(String, Path),
    Header(String),
    /// The same for all records of a batch.
    Random,
    Topic,
    Partition,
}

/// Each text follows the name of the setting.
#[derive(Debug, thiserror::Error)]
pub enum TemplateError {
    #[error("is longer than {TEMPLATE_BYTES_MAX} bytes")]
    TooLong,
    #[error("has a !{{ without }}")]
    UnclosedExpression,
    #[error("has an invalid field: {0}")]
    Field(RowError),
    #[error(
        "has the unknown expression {0:?}: use timestamp:PATTERN, field:NAME, header:NAME, \
         random, topic or partition"
    )]
    UnknownExpression(String),
    #[error("must use YYYY and ww together: the year of a date is yyyy")]
    WeekYear,
    #[error("has an unclosed quote in a time pattern")]
    UnclosedQuote,
    #[error("has {0:?} in a time pattern: use {known}, or quote it", known = TIME_LETTERS.join(", "))]
    TimeLetters(String),
    #[error("has the unknown letters {0:?} in a time pattern: quote them if they are text")]
    JavaLetters(String),
}

impl Template {
    pub(super) fn parse(text: &str, escape: Escape) -> Result<Template, TemplateError> {
        Template::new(text, Some(escape))
    }

    pub(super) fn new(text: &str, escape: Option<Escape>) -> Result<Template, TemplateError> {
        if text.len() > TEMPLATE_BYTES_MAX {
            return Err(TemplateError::TooLong);
        }
        let mut pieces = text.split("!{");
        let mut parts = vec![Part::Text(pieces.next().unwrap_or_default().to_owned())];
        for piece in pieces {
            let (expression, after) = piece.split_once('}').ok_or(TemplateError::UnclosedExpression)?;
            match expression.split_once(':').unwrap_or((expression, "")) {
                ("timestamp", pattern) if !pattern.is_empty() => {
                    parse_time(pattern, escape.is_none(), &mut parts)?
                }
                ("field", name) if !name.is_empty() => {
                    let path = Path::parse(name).map_err(TemplateError::Field)?;
                    parts.push(Part::Field(name.to_owned(), path));
                }
                ("header", name) if !name.is_empty() => parts.push(Part::Header(name.to_owned())),
                ("random", "") => parts.push(Part::Random),
                ("topic", "") => parts.push(Part::Topic),
                ("partition", "") => parts.push(Part::Partition),
                _ => {
                    return Err(TemplateError::UnknownExpression(expression.to_owned()));
                }
            }
            parts.push(Part::Text(after.to_owned()));
        }
        let has = |letters| parts.iter().any(|part| matches!(part, Part::Time(it) if *it == letters));
        if has("YYYY") != has("ww") {
            return Err(TemplateError::WeekYear);
        }
        Ok(Template { parts, escape, zone: TimeZone::UTC })
    }

    pub(super) fn has_firehose_rules(&self) -> bool {
        self.escape.is_none()
    }

    pub(super) fn has_fields(&self) -> bool {
        self.parts.iter().any(|part| matches!(part, Part::Field(..)))
    }

    pub(super) fn has_time(&self) -> bool {
        self.parts.iter().any(|part| matches!(part, Part::Time(_) | Part::JavaTime(_)))
    }

    /// The directories that every name starts with.
    pub(super) fn fixed_directory(&self) -> &str {
        let Some(Part::Text(start)) = self.parts.first() else { return "" };
        start.rsplit_once('/').map_or("", |(directory, _)| directory)
    }

    /// The name with `0` for each expression, to check the text around them.
    pub(super) fn example(&self) -> String {
        self.parts.iter().map(|part| if let Part::Text(text) = part { text.as_str() } else { "0" }).collect()
    }

    /// Replaces the content of `name`.
    pub(super) fn render(
        &self,
        plan: &Plan,
        record: &Record,
        row: &Row<'_>,
        name: &mut String,
    ) -> Result<(), RowError> {
        name.clear();
        let mut time = None;
        for part in &self.parts {
            match part {
                Part::Text(text) => name.push_str(text),
                Part::Header(header) => match record.header(header).unwrap_or_default() {
                    text if text.len() <= VALUE_BYTES_MAX => self.push(header, text, name)?,
                    _ => return Err(RowError(format!("the header {header:?} is too long for a name"))),
                },
                Part::Random => {
                    let seed = plan.delivery_id.0 as u64 ^ plan.number ^ u64::from(plan.task) << 48;
                    name.push_str(&format!("{:011x}", seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 20));
                }
                Part::Topic => self.push("topic", &plan.topic, name)?,
                Part::Partition => name.push_str(&record.position_in_topic().0.to_string()),
                Part::Time(letters) => {
                    let instant = instant_of(plan, record)?;
                    let time = *time.get_or_insert_with(|| self.zone.to_datetime(instant));
                    write_time(time, letters, name);
                }
                Part::JavaTime(letters) => {
                    name.extend(java_time::format(letters, instant_of(plan, record)?, &self.zone))
                }
                Part::Field(field, path) => {
                    let text = match path.get(row) {
                        None | Some(Value::Null) => "".into(),
                        Some(Value::List(_) | Value::Map(_) | Value::Struct(_)) => {
                            return Err(RowError(format!(
                                "the field {field:?} is nested and cannot be a name"
                            )));
                        }
                        Some(value @ (Value::Number(_) | Value::Double(_))) if self.has_firehose_rules() => {
                            without_final_zeros(&value.text()).to_owned().into()
                        }
                        Some(value) => value.text(),
                    };
                    if text.len() > VALUE_BYTES_MAX {
                        return Err(RowError(format!("the field {field:?} is too long for a name")));
                    }
                    self.push(field, &text, name)?;
                }
            }
        }
        Ok(())
    }

    fn push(&self, source: &str, value: &str, name: &mut String) -> Result<(), RowError> {
        match self.escape {
            Some(escape) => escape(value, name),
            None if value.is_empty() => {
                return Err(RowError(format!("{source:?} is missing, null or empty")));
            }
            None => name.push_str(value),
        }
        Ok(())
    }
}

/// Firehose has jq 1.6, which prints `1.50` as `1.5` and `1.0` as `1`.
fn without_final_zeros(number: &str) -> &str {
    let ends_with_fraction = number.contains('.') && !number.contains(['e', 'E']);
    if ends_with_fraction { number.trim_end_matches('0').trim_end_matches('.') } else { number }
}

fn parse_time(mut pattern: &str, is_java: bool, parts: &mut Vec<Part>) -> Result<(), TemplateError> {
    while let Some(first) = pattern.chars().next() {
        if first == '\'' {
            let (text, rest) = pattern[1..].split_once('\'').ok_or(TemplateError::UnclosedQuote)?;
            // In Java, two quotes stand for one.
            let has_quote = is_java && (text.is_empty() || rest.starts_with('\''));
            parts.push(Part::Text(text.to_owned() + if has_quote { "'" } else { "" }));
            pattern = rest;
            continue;
        }
        let (run, rest) = pattern.split_at(pattern.find(|c| c != first).unwrap_or(pattern.len()));
        parts.push(match TIME_LETTERS.into_iter().find(|letters| *letters == run) {
            _ if is_java && first.is_ascii_alphabetic() => {
                java_time::format(run, Timestamp::UNIX_EPOCH, &TimeZone::UTC)
                    .ok_or_else(|| TemplateError::JavaLetters(run.to_owned()))?;
                Part::JavaTime(run.to_owned())
            }
            // An optional section is always written.
            _ if is_java => Part::Text(run.replace(['[', ']'], "")),
            Some(letters) => Part::Time(letters),
            None if first.is_alphabetic() => {
                return Err(TemplateError::TimeLetters(run.to_owned()));
            }
            None => Part::Text(run.to_owned()),
        });
        pattern = rest;
    }
    Ok(())
}

/// A record without a timestamp has the time of its batch.
pub(super) fn time_ms(plan: &Plan, record: &Record) -> i64 {
    if record.timestamp_ms < 0 { plan.time_ms } else { record.timestamp_ms }
}

fn instant_of(plan: &Plan, record: &Record) -> Result<Timestamp, RowError> {
    let millis = time_ms(plan, record);
    Timestamp::from_millisecond(millis)
        .map_err(|_| RowError(format!("the timestamp {millis} is after the year 9999")))
}

fn write_time(time: DateTime, letters: &str, name: &mut String) {
    let number = match letters {
        "yyyy" => time.year(),
        "yy" => time.year() % 100,
        "MM" | "M" => time.month().into(),
        "dd" | "d" => time.day().into(),
        "DDD" => time.day_of_year(),
        "HH" | "H" => time.hour().into(),
        "mm" => time.minute().into(),
        "YYYY" => time.date().iso_week_date().year(),
        _ => time.date().iso_week_date().week().into(),
    };
    write!(name, "{number:0width$}", width = letters.len()).expect("a string accepts every write");
}
