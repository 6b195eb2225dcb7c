//! The unfinished records of a share group, and the members that hold them.

use admin::Remarks;
use admin::groups::describe::Described;
use admin::groups::in_flight::{self, InFlightRange};
use wire::client::NamedPartition;

use super::{page, requested};
use crate::cells::{messages_link, numbers, partition_table};
use crate::prelude::*;

type Row = (NamedPartition, InFlightRange);

/// The states that leaders report, each with its label, meaning and colour.
const STATES: [(&str, &str, &str, Tone); 4] = [
    ("acquired", "Acquired", "held by a member", Tone::Good),
    ("available", "Available", "ready for another delivery", Tone::Neutral),
    ("backoff", "In back-off", "delivered again later", Tone::Warning),
    ("dead-letter", "Dead letter", "waiting to be written", Tone::Bad),
];

pub(super) async fn show(visit: Visit) -> Outcome {
    let (group, mut remarks) = (requested(&visit).await?, Remarks::default());
    let rows = in_flight::read(visit.client(), &group.name, &mut remarks).await?;
    remarks.failures.iter().for_each(|why| visit.missing("Records in flight", why));
    page(&visit, &group).refreshing().body(html! {
        div.stats {
            @for (state, label, meaning, _) in STATES {
                @let count: i64 = rows.iter().filter(|row| row.1.state == *state).map(length).sum();
                (widgets::stat(label, format::count(count), meaning))
            }
        }
        (table(&visit, &group, rows))
    })
}

fn length((_, range): &Row) -> i64 {
    range.last_offset - range.first_offset + 1
}

fn table(visit: &Visit, group: &Described, rows: Vec<Row>) -> Markup {
    let offsets = |(_, range): &Row| {
        html! {
            (format::count(range.first_offset))
            @if range.last_offset > range.first_offset { "–" (format::count(range.last_offset)) }
        }
    };
    let state = |(_, range): &Row| match STATES.iter().find(|(state, ..)| range.state == **state) {
        Some((_, label, _, tone)) => widgets::badge(*tone, label.to_lowercase()),
        None => widgets::name(&range.state),
    };
    let holder = |(_, range): &Row| {
        html! {
            @if let Some(member) = group.member(&range.member_id) { (widgets::name(&member.client_id)) " " }
            @if !range.member_id.is_empty() { small { (widgets::name(&range.member_id)) } }
        }
    };
    partition_table(visit, "Records in flight", rows)
        .filter(|((topic, _), _)| topic.as_str())
        .column(Column::number("Offsets", offsets))
        .column(Column::new("State", state).sorted(|a, b| a.1.state.cmp(&b.1.state)))
        .column(numbers("Deliveries", format::count, |row: &Row| Some(row.1.delivery_count.into())))
        .column(numbers("Time left", format::duration, |row: &Row| {
            Some(row.1.remaining_ms).filter(|ms| *ms >= 0)
        }))
        .column(Column::new("Held by", holder).sorted(|a, b| a.1.member_id.cmp(&b.1.member_id)))
        .column(Column::number("Content", |row: &Row| messages_link(visit, &row.0, row.1.first_offset)))
        .empty("No records are in flight.")
        .render()
}
