//! The search form, and the query that its fields describe.

use std::collections::BTreeSet;

use client::producer::partition_for_key;

use super::progress::Totals;
use super::start;
use crate::html::form::Field;
use crate::messages::cursor::Cursor;
use crate::messages::decode::Choice;
use crate::messages::filter::Filter;
use crate::messages::json_path::PreviewField;
use crate::messages::read::{Query, Start};
use crate::messages::scan::Limits;
use crate::prelude::*;
use crate::topic::Topic;

/// The names and labels of the fields under "Options".
const OPTIONS: [(&str, &str); 8] = [
    ("key", "Key"),
    ("partition", "Partition"),
    ("header", "Header"),
    ("path", "JSON path"),
    ("fields", "Preview fields"),
    ("keyformat", "Key format"),
    ("valueformat", "Value format"),
    ("uncommitted", "Include uncommitted"),
];
const FROM_PRESETS: [(&str, &str); 6] = [
    ("", "Newest"),
    ("oldest", "Oldest"),
    ("5m", "Last 5 minutes"),
    ("1h", "Last hour"),
    ("24h", "Last 24 hours"),
    ("7d", "Last 7 days"),
];
const UNTIL_PRESETS: [(&str, &str); 4] =
    [("", "Now"), ("5m", "5 minutes ago"), ("1h", "1 hour ago"), ("24h", "24 hours ago")];
const MB: u64 = 1_000_000;
const LIMITS_MB: [u32; 5] = [1, 10, 100, 1000, 10_000];
const DEFAULT_LIMIT_MB: u32 = 100;
const PAGE_ROWS: u64 = 50;
const TAIL_LIMITS: Limits = Limits { rows: 100, bytes: 8 << 20 };

pub(super) fn fields(visit: &Visit, topic: &Topic) -> Markup {
    let [key, partition, header, path, fields, key_format, value_format, uncommitted] =
        OPTIONS.map(|(name, label)| Field::new(visit, name, label));
    let limits = LIMITS_MB.map(|mb| (mb.to_string(), format::bytes(u64::from(mb) * MB)));
    let formats = Choice::ALL.map(|(_, name, label)| (name, label));
    let active: Vec<_> = OPTIONS.into_iter().filter(|(name, _)| !visit.param(name).is_empty()).collect();
    html! {
        div.line {
            input name="text" value=(visit.param("text")) aria-label="Text" placeholder="Text in key, value or headers"
                autocomplete="off" autocapitalize="off" spellcheck="false";
            (from_field(visit))
            (moment_field(visit, "until", "Until", &UNTIL_PRESETS))
            (buttons())
        }
        details.options open[query(visit, topic).is_err()] {
            summary.button { "Options" }
            div.row {
                (key.hint("The whole key, or `hex:00ff`").text())
                (partition.hint("A number, or `all`").text())
                (header.hint("`name` or `name=value`").text())
                (path.hint("`$.items[*].price > 10`").text())
                (uncommitted.checkbox())
            }
            div.row {
                (fields.hint("Columns, such as `op, after.email`").text())
                (key_format.select(&formats))
                (value_format.select(&formats))
                (Field::new(visit, "limit", "Stop after reading").value(DEFAULT_LIMIT_MB).select(&limits))
            }
        }
        @if !active.is_empty() {
            div.row.chips {
                @for (name, label) in active {
                    a href=(with_search(visit, topic.url(visit)).without(name)) title="Remove" {
                        span.visually-hidden { "Remove " }
                        (label) @if name != "uncommitted" { ": " code { (widgets::name(visit.param(name))) } }
                    }
                }
            }
        }
    }
}

pub(crate) fn from_field(visit: &Visit) -> Markup {
    moment_field(visit, "from", "From", &FROM_PRESETS)
}

/// A text field that the script fills from presets and a date picker. The first preset is the default.
fn moment_field(visit: &Visit, name: &str, label: &str, presets: &[(&str, &str)]) -> Markup {
    let hint = format!("An offset, a duration such as 1h, or a time in {}", visit.zone_name());
    html! {
        div.field.moment {
            label for=(name) { span { (label) } }
            div.combination {
                input id=(name) name=(name) value=(visit.param(name)) placeholder=(presets[0].1.to_lowercase())
                    title=(hint) autocomplete="off" autocapitalize="off" spellcheck="false";
                details.picker {
                    summary aria-label={ "Choose " (label) } {}
                    div.panel {
                        @for (value, label) in presets { button type="button" value=(value) { (label) } }
                        label { "Date and time" input type="datetime-local" step="1"; }
                        small { (hint) }
                    }
                }
            }
        }
    }
}

pub(crate) fn buttons() -> Markup {
    html! { (form::submit("Search")) button name="tail" value="on" { "Live tail" } }
}

pub(super) fn limit_bytes(visit: &Visit) -> u64 {
    u64::from(visit.param("limit").parse().unwrap_or(DEFAULT_LIMIT_MB).max(1)) * MB
}

/// Adds the search of this request to a URL.
pub(super) fn with_search(visit: &Visit, url: Url) -> Url {
    let names = ["text", "from", "until", "limit", "tail", "tz"].into_iter();
    with_parameters(visit, url, names.chain(OPTIONS.map(|(name, _)| name)))
}

/// Adds the parameters that decide how a single message is shown.
pub(super) fn with_formats(visit: &Visit, url: Url) -> Url {
    with_parameters(visit, url, ["keyformat", "valueformat", "tz"].into_iter())
}

fn with_parameters<'a>(visit: &Visit, url: Url, names: impl Iterator<Item = &'a str>) -> Url {
    names
        .filter(|name| !visit.param(name).is_empty())
        .fold(url, |url, name| url.with(name, visit.param(name)))
}

/// The formats of keys and values.
pub(super) fn choices(visit: &Visit) -> Result<[Choice; 2], String> {
    Ok([Choice::parse(visit.param("keyformat"))?, Choice::parse(visit.param("valueformat"))?])
}

pub(super) fn preview_fields(visit: &Visit) -> Result<Vec<PreviewField>, String> {
    PreviewField::parse_list(visit.param("fields"))
}

pub(super) fn query(visit: &Visit, topic: &Topic) -> Result<Query, String> {
    let filter =
        Filter::parse(visit.param("text"), visit.param("key"), visit.param("header"), visit.param("path"))?;
    let partitions = match (visit.param("partition").trim(), &filter.key) {
        ("", Some(key)) if !key.is_structured() => {
            let partitions =
                key.encodings.iter().map(|bytes| partition_for_key(bytes, topic.partitions.len()));
            partitions.collect::<BTreeSet<i32>>().into_iter().collect()
        }
        ("" | "all", _) => topic.indexes(),
        (index, _) => vec![topic.parse_partition(index)?],
    };
    let (start, limits) = if visit.param("tail").is_empty() {
        let totals = Totals::of_earlier_steps(visit);
        let rows = (PAGE_ROWS - totals.found % PAGE_ROWS) as usize;
        let bytes = limit_bytes(visit).saturating_sub(totals.bytes);
        (start::parse(visit.param("from"), visit.zone(), visit.now_ms())?, Limits { rows, bytes })
    } else {
        (Start::Tail, TAIL_LIMITS)
    };
    let until = start::parse_until(visit.param("until"), visit.zone(), visit.now_ms())?;
    let until = until.filter(|_| start != Start::Tail);
    preview_fields(visit)?;
    let cursor = Cursor::parse(visit.param("cursor"), topic.partitions.len())?;
    Ok(Query { start, until, choices: choices(visit)?, partitions, cursor, filter, limits })
}
