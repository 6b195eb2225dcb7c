//! Table columns and values that the pages of groups, transactions, mirrors and brokers share.

use admin::ownership::Owner;
use maud::Render;
use protocol::access::{Operation, Resource};
use wire::client::NamedPartition;

use crate::prelude::*;

pub(crate) fn optional(value: Option<impl Render>) -> Markup {
    value.map_or_else(widgets::unknown, |value| value.render())
}

/// A sortable column of numbers that may be unknown.
pub(crate) fn numbers<'a, R: 'a>(
    label: &'a str,
    show: fn(i64) -> String,
    value: fn(&R) -> Option<i64>,
) -> Column<'a, R> {
    Column::number(label, move |row| optional(value(row).map(show)))
        .sorted(move |a, b| value(a).cmp(&value(b)))
}

/// A sortable column of names.
pub(crate) fn names<'a, R: 'a>(label: &'a str, name: fn(&R) -> &str) -> Column<'a, R> {
    Column::new(label, move |row| widgets::name(name(row))).sorted(move |a, b| name(a).cmp(name(b)))
}

/// A link to the first tab of a topic that the user may open.
pub(crate) fn topic_link(visit: &Visit, topic: &str) -> Markup {
    let url = visit.url("/topics").segment(topic);
    let may_read = visit.may(Operation::Read, Resource::topic(topic));
    widgets::link(if may_read { url } else { url.segment("partitions") }, topic)
}

pub(crate) fn group_link(visit: &Visit, group: &str) -> Markup {
    match visit.may(Operation::Describe, Resource::group(group)) {
        true => widgets::link(visit.url("/groups/show").with("id", group), group),
        false => widgets::name(group),
    }
}

/// Marks a topic or group in which a service keeps its state.
pub(crate) fn owner_badge(owner: Option<&Owner>) -> Markup {
    let label = owner.map(|owner| match owner {
        Owner::Coordinators => "internal",
        Owner::Registry => "schema registry",
        Owner::Pair => "saved records",
        Owner::Firehose(_) => "Firehose",
        Owner::Delivery(_) => "delivery",
    });
    html! { @if let Some(label) = label { " " (widgets::badge(Tone::Neutral, label)) } }
}

/// A table with a row for each partition. It starts with the columns for the topic and the partition number.
pub(crate) fn partition_table<'a, T: 'a>(
    visit: &'a Visit,
    caption: &'a str,
    rows: Vec<(NamedPartition, T)>,
) -> Table<'a, (NamedPartition, T)> {
    let topic = |row: &(NamedPartition, T)| topic_link(visit, &row.0.0);
    Table::new(visit, caption, rows)
        .column(Column::new("Topic", topic).sorted(|a, b| a.0.cmp(&b.0)))
        .column(Column::new("Partition", |row: &(NamedPartition, T)| html! { (row.0.1) }))
}

/// A link to the messages of a partition from an offset.
pub(crate) fn messages_link(visit: &Visit, (topic, index): &NamedPartition, offset: i64) -> Markup {
    let url = visit.url("/topics").segment(topic).with("partition", index).with("from", offset);
    html! { @if visit.may(Operation::Read, Resource::topic(topic)) { (widgets::link(url, "Show records")) } }
}

/// The first names of a list, and the number of the others.
pub(crate) fn some_of<T: ToString>(names: impl IntoIterator<Item = T>) -> Markup {
    const SHOWN_MAX: usize = 12;
    let mut names = names.into_iter();
    let shown: Vec<String> = names.by_ref().take(SHOWN_MAX).map(|name| name.to_string()).collect();
    let others = names.count();
    html! {
        @if shown.is_empty() { span.muted { "none" } }
        @for (at, name) in shown.iter().enumerate() { @if at > 0 { ", " } (widgets::name(name)) }
        @if others > 0 { span.muted { " and " (format::count(others)) " more" } }
    }
}
