//! The search form, and the query that its fields describe.

use std::collections::BTreeSet;

use client::producer::partition_for_key;

use super::progress::Totals;
use super::start;
use crate::html::form::Field;
use crate::messages::cursor::Cursor;
use crate::messages::filter::Filter;
use crate::messages::read::{Query, Start};
use crate::messages::scan::Limits;
use crate::prelude::*;
use crate::topic::Topic;

/// The parameters that stay the same in all steps of a search.
const PARAMETERS: [&str; 10] =
    ["text", "key", "from", "partition", "header", "path", "limit", "uncommitted", "tail", "tz"];
const MB: u64 = 1_000_000;
const LIMITS_MB: [u32; 5] = [1, 10, 100, 1000, 10_000];
const DEFAULT_LIMIT_MB: u32 = 100;
const PAGE_ROWS: u64 = 50;
const TAIL_LIMITS: Limits = Limits { rows: 100, bytes: 8 << 20 };

pub(super) fn fields(visit: &Visit) -> Markup {
    let field = |name, label| Field::new(visit, name, label);
    let limits = LIMITS_MB.map(|mb| (mb.to_string(), format::bytes(u64::from(mb) * MB)));
    let has_more = ["header", "path", "uncommitted"].iter().any(|name| !visit.param(name).is_empty());
    html! {
        div.row {
            (field("text", "Text").hint("In key, value or headers").text())
            (field("key", "Key").hint("The whole key, or `hex:00ff`").text())
            (from_field(visit))
            (field("partition", "Partition").hint("A number, or `all`").text())
            (buttons())
        }
        details open[has_more] {
            summary { "Header, JSON path and limit" }
            div.row {
                (field("header", "Header").hint("`name` or `name=value`").text())
                (field("path", "JSON path").hint("`$.items[*].price > 10`").text())
                (field("limit", "Stop after reading").value(DEFAULT_LIMIT_MB).select(&limits))
                (field("uncommitted", "Include uncommitted").checkbox())
            }
        }
    }
}

pub(crate) fn from_field(visit: &Visit) -> Markup {
    let hint = format!("`oldest`, `1h`, offset or time ({})", visit.zone_name());
    Field::new(visit, "from", "From").hint(hint).text()
}

pub(crate) fn buttons() -> Markup {
    html! { (form::submit("Search")) button name="tail" value="on" { "Live tail" } }
}

pub(super) fn limit_bytes(visit: &Visit) -> u64 {
    u64::from(visit.param("limit").parse().unwrap_or(DEFAULT_LIMIT_MB).max(1)) * MB
}

/// Adds the search of this request to a URL.
pub(super) fn with_search(visit: &Visit, url: Url) -> Url {
    let given = PARAMETERS.into_iter().filter(|name| !visit.param(name).is_empty());
    given.fold(url, |url, name| url.with(name, visit.param(name)))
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
    let cursor = Cursor::parse(visit.param("cursor"), topic.partitions.len())?;
    Ok(Query { start, partitions, cursor, filter, limits })
}
