//! The form fields for the value of a topic setting: an amount with a unit, a list of the valid values, or a text.

use protocol::config::{self, Check, Type};

use crate::html::form::Field;
use crate::prelude::*;

/// The name that the user may type, the label and the size of each unit. The first is that of the setting.
type Units = &'static [(&'static str, &'static str, i64)];

const TIMES: Units = &[
    ("ms", "milliseconds", 1),
    ("s", "seconds", 1000),
    ("min", "minutes", 60_000),
    ("h", "hours", 3_600_000),
    ("d", "days", 86_400_000),
];
const SIZES: Units = &[
    ("b", "bytes", 1),
    ("kb", "kB", 1000),
    ("kib", "KiB", 1 << 10),
    ("mb", "MB", 1_000_000),
    ("mib", "MiB", 1 << 20),
    ("gb", "GB", 1_000_000_000),
    ("gib", "GiB", 1 << 30),
    ("tb", "TB", 1_000_000_000_000),
];
pub(crate) const CLEANUP_POLICIES: [(&str, &str); 3] = [
    ("delete", "Delete old messages"),
    ("compact", "Compact: keep the newest message of each key"),
    ("compact,delete", "Compact, and delete old messages"),
];

fn units(setting: &str) -> Option<Units> {
    match setting.rsplit('.').next() {
        Some("ms") => Some(TIMES),
        Some("bytes") => Some(SIZES),
        _ => None,
    }
}

/// The values with a meaning of their own. They appear in the list of units, after an equals sign.
fn special_values(setting: &str) -> &'static [(&'static str, &'static str)] {
    let default = config::topic().get(setting).map(|definition| definition.default);
    match setting {
        "retention.ms" | "retention.bytes" => &[("=-1", "no limit")],
        "local.retention.ms" | "local.retention.bytes" => &[("=-1", "no limit"), ("=-2", "as the retention")],
        _ if default == Some(config::Default::Text("9223372036854775807")) => {
            &[("=9223372036854775807", "no limit")]
        }
        _ => &[],
    }
}

/// The fields `value` and, for a time or size, `unit`.
pub(crate) fn fields(visit: &Visit, setting: &str, label: &str, current: &str) -> Markup {
    let field = Field::new(visit, "value", label).value(current);
    let definition = config::topic().get(setting).map(|definition| (definition.kind, definition.check));
    let mut options: Vec<(&str, &str)> = match definition {
        _ if units(setting).is_some() => return amount_fields(visit, setting, label, current),
        _ if setting == "cleanup.policy" => CLEANUP_POLICIES.to_vec(),
        Some((Type::Boolean, _)) => vec![("true", "true"), ("false", "false")],
        Some((_, Check::OneOf(items) | Check::OneOfIgnoringCase(items))) => {
            items.split(',').map(|item| (item, item)).collect()
        }
        Some((_, Check::Range { min: Some(min), max: Some(max) })) => {
            return field.hint(format!("From {min} to {max}")).text();
        }
        _ => return field.text(),
    };
    if !options.iter().any(|(value, _)| *value == current) {
        options.insert(0, (current, if current.is_empty() { "(empty)" } else { current }));
    }
    field.select(&options)
}

/// Shows the value in the largest unit that keeps it exact.
fn amount_fields(visit: &Visit, setting: &str, label: &str, current: &str) -> Markup {
    let (units, special) = (units(setting).unwrap_or(TIMES), special_values(setting));
    let (amount, unit) =
        match (special.iter().find(|(value, _)| value[1..] == *current), current.parse::<i64>()) {
            (Some((value, _)), _) => (String::new(), *value),
            (None, Ok(number @ 1..)) => {
                let (name, _, size) =
                    units.iter().rfind(|(.., size)| number % size == 0).unwrap_or(&units[0]);
                ((number / size).to_string(), *name)
            }
            (None, Ok(_)) => (current.to_owned(), units[0].0),
            (None, Err(_)) => (String::new(), units[units.len() - 1].0),
        };
    let options: Vec<_> =
        units.iter().map(|(name, label, _)| (*name, *label)).chain(special.iter().copied()).collect();
    html! {
        div.row.amount {
            (Field::new(visit, "value", label).value(amount).text())
            (Field::new(visit, "unit", "Unit").value(unit).select(&options))
        }
    }
}

/// The value that the fields describe, as brokers expect it.
pub(crate) fn submitted(visit: &Visit, setting: &str) -> Result<String, Problem> {
    parse(setting, visit.param("value").trim(), visit.param("unit")).map_err(Problem::invalid)
}

/// A unit in the text, as in `30d`, replaces the selected one.
pub(crate) fn parse(setting: &str, text: &str, selected: &str) -> Result<String, String> {
    let Some(units) = units(setting) else { return Ok(text.to_owned()) };
    let number = text.trim_end_matches(char::is_alphabetic);
    let (number, typed) = (number.trim(), text[number.len()..].to_lowercase());
    let size = |wanted: &str| {
        // People write both `5m` and `5min`.
        let is_wanted =
            |name: &str, label: &str| name == wanted || label == wanted || (name, wanted) == ("min", "m");
        units.iter().find(|(name, label, _)| is_wanted(name, label)).map(|(.., size)| *size)
    };
    let size = match (typed.as_str(), selected.strip_prefix('=')) {
        ("", Some(special)) if text.is_empty() => return Ok(special.to_owned()),
        ("", None) if text.is_empty() => return Ok(String::new()),
        // A negative number is a special value, which has no unit.
        ("", _) if number.starts_with('-') && number.parse::<i64>().is_ok() => return Ok(number.to_owned()),
        ("", Some(_)) => return Err(format!("Select a unit for {text}.")),
        ("", None) if selected.is_empty() => Some(1),
        ("", None) => size(selected),
        (typed, _) => size(typed),
    };
    let example = if units == TIMES { "30d" } else { "500 MB" };
    let exact = size.and_then(|size| multiplied(number, size));
    exact.map(|value| value.to_string()).ok_or_else(|| {
        format!("{text:?} is not a valid amount for {setting}. Enter a number and select its unit, or write {example}.")
    })
}

/// None unless the product is a whole number that fits.
fn multiplied(number: &str, size: i64) -> Option<i64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let divisor = 10u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    let product = digits.checked_mul(size.unsigned_abs().into()).filter(|it| it.is_multiple_of(divisor))?;
    i64::try_from(product / divisor).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_amount_is_converted_exactly_or_rejected() {
        for (setting, text, unit, expected) in [
            ("retention.ms", "30", "d", Some("2592000000")),
            ("retention.ms", "30d", "=-1", Some("2592000000")),
            ("retention.ms", "1.5 hours", "d", Some("5400000")),
            ("retention.ms", "5m", "", Some("300000")),
            ("retention.ms", "", "=-1", Some("-1")),
            ("retention.bytes", "-1", "gb", Some("-1")),
            ("retention.bytes", "2 GiB", "b", Some("2147483648")),
            ("flush.ms", "9223372036854775806", "", Some("9223372036854775806")),
            ("compression.type", "zstd", "", Some("zstd")),
            ("retention.ms", "30", "=-1", None),
            ("retention.ms", "0.0001", "s", None),
            ("retention.ms", "1,5", "d", None),
            ("retention.ms", "-1d", "", None),
            ("retention.ms", "9223372036854775807", "s", None),
            ("retention.bytes", "5m", "b", None),
        ] {
            assert_eq!(parse(setting, text, unit).ok().as_deref(), expected, "{text} {unit}");
        }
    }
}
