//! Resets the offsets of a group after a preview.
//!
//! The form of the preview carries the new offsets, so the result equals the preview even if messages arrive meanwhile.

use admin::groups::GroupType;
use admin::groups::describe::Described;
use admin::groups::reset::{self, Move, Moves, Place};
use admin::moment;
use admin::offsets::Offsets;
use protocol::Str;
use wire::client::NamedPartition;

use super::{active_note, page, requested, url};
use crate::cells::{messages_link, numbers, partition_table};
use crate::pages::messages::parse_time;
use crate::prelude::*;

type Row = (NamedPartition, Move);

const PLACES: [(&str, &str); 6] = [
    ("earliest", "The earliest message"),
    ("latest", "The end"),
    ("age", "An age, such as 2h"),
    ("time", "A time, such as 2030-01-31 14:00"),
    ("offset", "An offset"),
    ("shift", "A shift, such as -100"),
];

pub(super) async fn show(visit: Visit) -> Outcome {
    let group = requested(&visit).await?;
    if !group.members.is_empty() {
        return page(&visit, &group).body(active_note(&visit, &group, "reset its offsets"));
    }
    let preview =
        if visit.param("to").is_empty() { Ok(Markup::default()) } else { preview(&visit, &group).await };
    let fields = html! {
        div.row {
            (form::Field::new(&visit, "to", "Reset to").select(&PLACES))
            (form::Field::new(&visit, "value", "Value").hint(format!("Times are in {}.", visit.zone_name())).text())
            (form::Field::new(&visit, "topics", "Topics").hint("Empty for all. Example: `orders bills:0,2`").text())
            (form::submit("Preview"))
        }
    };
    page(&visit, &group).error(preview.as_ref().err().map(String::as_str)).body(html! {
        div.card { (form::get(url(&visit, "reset", &group.name).with("tz", visit.zone_name()), fields)) }
        (preview.unwrap_or_default())
    })
}

fn place(visit: &Visit) -> Result<Place, String> {
    let value = visit.param("value").trim();
    let number = || value.replace(',', "").parse().map_err(|_| format!("{value:?} is not a whole number."));
    Ok(match visit.param("to") {
        "earliest" => Place::Earliest,
        "latest" => Place::Latest,
        "age" => Place::Time(visit.now_ms().saturating_sub(moment::duration_ms(value)?)),
        "time" => Place::Time(parse_time(value, visit.zone())?.as_millisecond()),
        "offset" => Place::Offset(number()?),
        "shift" => Place::Shift(number()?),
        other => return Err(format!("{other:?} is not a target for a reset.")),
    })
}

async fn preview(visit: &Visit, group: &Described) -> Result<Markup, String> {
    let topics: Vec<String> = visit.param("topics").split_whitespace().map(str::to_owned).collect();
    let place = place(visit)?;
    let Some(moves) = visit.part("Preview", reset::plan(visit.client(), group, &topics, place)).await else {
        return Ok(Markup::default());
    };
    if moves.is_empty() {
        return Err("This group has no offsets yet. Enter the topics to reset.".to_owned());
    }
    let sum = |of: fn(&Move) -> i64| format::count(moves.values().map(of).fold(0, i64::saturating_add));
    let changed = moves.values().filter(|moved| moved.current != Some(moved.new)).count();
    let fields = html! { (form::hidden("offsets", encode(&moves))) (form::danger("Reset to these offsets")) };
    let content = html! {
        @if let Place::Time(ms) = place { p { "The group continues at " (visit.time(ms)) "." } }
        @if group.kind == GroupType::Share {
            p { "In addition, all acknowledged messages after the new offset are delivered again." }
        }
        div.stats {
            (widgets::stat("Read again", sum(Move::repeated), "messages at most"))
            (widgets::stat("Skipped", sum(Move::skipped), "messages at most"))
            (widgets::stat("Lag afterwards", sum(|moved| moved.end - moved.new), "unread messages"))
            (widgets::stat("Partitions", format::count(changed), format!("of {} change", format::count(moves.len()))))
        }
        (table(visit, &moves))
        (form::post(url(visit, "reset", &group.name), fields))
    };
    Ok(widgets::section("Preview", content))
}

fn table(visit: &Visit, moves: &Moves) -> Markup {
    partition_table(visit, "New offsets", moves.clone().into_iter().collect())
        .column(numbers("Current offset", format::count, |row: &Row| row.1.current))
        .column(numbers("New offset", format::count, |row: &Row| Some(row.1.new)))
        .column(numbers("Read again", format::count, |row: &Row| Some(row.1.repeated())))
        .column(numbers("Skipped", format::count, |row: &Row| Some(row.1.skipped())))
        .column(Column::number("Read next", |row: &Row| messages_link(visit, &row.0, row.1.new)))
        .render()
}

/// `orders:0:17 orders:1:4`
fn encode(moves: &Moves) -> String {
    let words = moves.iter().map(|((topic, index), moved)| format!("{topic}:{index}:{}", moved.new));
    words.collect::<Vec<_>>().join(" ")
}

fn decode(text: &str) -> Option<Offsets> {
    let entry = |word: &str| {
        let [topic, index, offset] = word.split(':').collect::<Vec<_>>()[..] else { return None };
        Some((
            (Str::from(topic), index.parse().ok()?),
            offset.parse::<i64>().ok().filter(|offset| *offset >= 0)?,
        ))
    };
    text.split(' ').map(entry).collect()
}

pub(super) async fn apply(visit: Visit) -> Outcome {
    let group = requested(&visit).await?;
    let offsets =
        decode(visit.param("offsets")).ok_or_else(|| Problem::invalid("The new offsets are not valid."))?;
    reset::apply(visit.client(), &group, offsets).await?;
    visit.done(url(&visit, "show", &group.name), "The offsets were reset.")
}
