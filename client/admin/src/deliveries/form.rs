//! Describes the settings of each kind of destination, for a form. The crate `delivery` derives it from its tables.

use crate::{AdminError, units};

/// The settings that are durations, although their names have no unit.
const DURATIONS: [&str; 8] = [
    "interval",
    "window",
    "call.timeout",
    "record.age.max",
    "error.retry.time",
    "reject.retry.time",
    "retry.time",
    "retry.after.max",
];

#[derive(Clone, Copy, Debug)]
pub struct DestinationKind {
    /// For links.
    pub id: &'static str,
    pub summary: &'static str,
    /// The setting `to` starts with one of them.
    pub url_prefixes: &'static [&'static str],
    pub example_url: &'static str,
    /// The settings that most deliveries of this kind need.
    pub usual_settings: &'static [&'static str],
}

#[derive(Clone, Debug)]
pub struct DestinationForm {
    pub title: &'static str,
    pub kind: DestinationKind,
    /// Each name appears once, and the fields of a group are adjacent.
    pub fields: Vec<SettingField>,
}

#[derive(Clone, Debug, Default)]
pub struct SettingField {
    pub name: String,
    pub group: &'static str,
    pub default: Option<&'static str>,
    /// Markdown.
    pub meaning: &'static str,
    pub input: Input,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Input {
    #[default]
    Text,
    Json,
    /// With its range, such as `1 to 10`.
    Number(String),
    Duration(String),
    Choice(Vec<&'static str>),
}

/// Spells a duration or a size as the brokers of every release read it. They report an invalid duration.
pub fn with_stored_unit(name: &str, value: &str) -> Result<String, AdminError> {
    // Except in `interval`, brokers also read seconds without a unit, and milliseconds.
    let is_stored_form = name != "interval" && value.trim_end_matches("ms").parse::<i64>().is_ok();
    if DURATIONS.contains(&name.trim_start_matches("transform.")) && !is_stored_form {
        return Ok(units::stored_duration(value).unwrap_or_else(|_| value.to_owned()));
    }
    units::setting(name, value)
}
