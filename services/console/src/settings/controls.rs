//! The form fields for the value of a setting: an amount with a unit, a list of the valid values, or a text.

use protocol::config::{self, Check, Definition, Type};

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
    ("delete", "Delete old records"),
    ("compact", "Compact: keep the newest record of each key"),
    ("compact,delete", "Compact, and delete old records"),
];

/// A name that topics and brokers share has the same values for both.
fn definition(setting: &str) -> Option<&'static Definition> {
    config::topic().get(setting).or_else(|| config::server().get(setting))
}

fn units(setting: &str) -> Option<Units> {
    match setting.rsplit('.').next() {
        Some("ms") => Some(TIMES),
        Some("bytes") => Some(SIZES),
        _ => None,
    }
}

/// The values with a meaning of their own. They appear in the list of units, after an equals sign.
fn special_values(setting: &str) -> &'static [(&'static str, &'static str)] {
    let default = definition(setting).map(|definition| definition.default);
    match setting.trim_start_matches("log.") {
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
    let definition = definition(setting).map(|definition| (definition.kind, definition.check));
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
    let units = units(setting).unwrap_or(TIMES);
    let special = special_values(setting);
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
    let Some(units) = units(setting) else { return Ok(admin::units::setting(setting, text)?) };
    let number = text.trim_end_matches(char::is_alphabetic);
    let unit = match (&text[number.len()..], selected.strip_prefix('=')) {
        ("", special) if text.is_empty() => return Ok(special.unwrap_or_default().to_owned()),
        // A negative number is a special value, which has no unit.
        ("", _) if text.parse::<i64>().is_ok_and(i64::is_negative) => return Ok(text.to_owned()),
        ("", Some(_)) => return Err(format!("Select a unit for {text}.")),
        ("", None) => selected,
        (typed, _) => typed,
    };
    let listed = units.iter().find(|(name, label, _)| name.eq_ignore_ascii_case(unit) || *label == unit);
    let amount = match listed {
        Some((.., 1)) if number.trim().parse::<i64>().is_ok() => number.trim().to_owned(),
        Some((_, label, _)) if units == SIZES => format!("{number}{label}"),
        _ => format!("{number}{unit}"),
    };
    let example = if units == TIMES { "30d" } else { "500 MB" };
    let converted = admin::units::setting(setting, &amount).ok();
    converted.filter(|value| value.parse::<i64>().is_ok()).ok_or_else(|| {
        format!("{text:?} is not a valid amount for {setting}. Enter a number and select its unit, or write {example}.")
    })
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
