//! Resets the offsets of a group after a preview.
//!
//! The form of the preview carries the new offsets, so the result equals the preview even if messages arrive meanwhile.
//! It also carries the old offsets, and is rejected if the group has left them.

use std::collections::{BTreeMap, BTreeSet};

use admin::groups::GroupType;
use admin::groups::describe::Described;
use admin::groups::positions;
use admin::groups::reset::{self, Move, Moves, Place};
use admin::offsets::{self, EARLIEST, LATEST};
use admin::{Remarks, pasted, units};
use protocol::Str;
use wire::client::NamedPartition;

use super::{active_note, owner_note, page, requested, url};
use crate::cells::{messages_link, numbers, partition_table};
use crate::pages::messages::{CONTROLS_SCRIPT, parse_time};
use crate::prelude::*;

type Row = (NamedPartition, Move);
/// The old and the new offset of each partition.
type Previewed = BTreeMap<NamedPartition, (Option<i64>, i64)>;

/// The form offers the partitions below this number.
const OFFERED_PARTITIONS_MAX: i32 = 1000;
const PLACES: [(&str, &str); 6] = [
    ("earliest", "The earliest record"),
    ("latest", "The end"),
    ("age", "An age, such as 2h"),
    ("time", "A time, such as 2030-01-31 14:00"),
    ("offset", "An offset"),
    ("shift", "A shift, such as -100"),
];

pub(super) async fn show(visit: Visit) -> Outcome {
    let group = requested(&visit).await?;
    if let Some(note) = owner_note(&visit, &group) {
        return page(&visit, &group).body(note);
    }
    if !group.members.is_empty() {
        return page(&visit, &group).body(active_note(&visit, &group, "reset its offsets"));
    }
    let preview =
        if visit.param("to").is_empty() { Ok(Markup::default()) } else { preview(&visit, &group).await };
    let choices = choices(&visit, &group).await;
    let fields = html! {
        div.row {
            (form::Field::new(&visit, "to", "Reset to").select(&PLACES))
            (value_field(&visit))
        }
        (choices)
        (form::submit("Preview"))
    };
    page(&visit, &group).script(CONTROLS_SCRIPT).error(preview.as_ref().err().map(String::as_str)).body(
        html! {
            div.card { (form::get(url(&visit, "reset", &group.name).with("tz", visit.zone_name()), fields)) }
            (preview.unwrap_or_default())
        },
    )
}

/// The date picker fills this field, and selects a time as the target.
fn value_field(visit: &Visit) -> Markup {
    let hint = format!("Times are in {}.", visit.zone_name());
    html! {
        div.field {
            label for="value" { span { "Value" } }
            div.combination {
                input id="value" name="value" value=(visit.param("value")) autocomplete="off" autocapitalize="off"
                    spellcheck="false" aria-description=(hint);
                details.picker {
                    summary aria-label="Choose a time" {}
                    div.panel { label { "Date and time" input type="datetime-local" step="1" data-selects="time"; } }
                }
            }
            small { (hint) }
        }
    }
}

/// The topics and partitions in which the group has offsets.
async fn choices(visit: &Visit, group: &Described) -> Markup {
    let mut remarks = Remarks::default();
    let all =
        visit.part("Topics", positions::read(visit.client(), group, &mut remarks)).await.unwrap_or_default();
    let topics: BTreeSet<&str> =
        all.keys().map(|(topic, _)| topic.as_str()).chain(visit.params("topics")).collect();
    let last = all.keys().map(|(_, index)| *index).max().unwrap_or(0).min(OFFERED_PARTITIONS_MAX - 1);
    let topics = topics.into_iter().filter(|topic| !topic.is_empty()).map(str::to_owned);
    html! {
        @if !all.is_empty() { (form::choices(visit, "topics", "Topics (all, if none is selected)", topics)) }
        details open[all.is_empty() || !visit.param("other").is_empty() || !visit.param("partitions").is_empty()] {
            summary { "Single partitions, or another topic" }
            div.stack {
                (form::choices(visit, "partitions", "Partitions", (0..=last).map(|index| index.to_string())))
                (form::Field::new(visit, "other", "Another topic").hint("One in which the group has no offsets yet").text())
            }
        }
    }
}

/// The selected topics, as `orders` or `orders:0,2`. Empty for all.
async fn selection(visit: &Visit) -> Result<Vec<String>, String> {
    let names = visit.params("topics").into_iter().chain([pasted::name(visit.param("other"))]);
    let names: Vec<String> = names.flat_map(str::split_whitespace).map(str::to_owned).collect();
    let wanted: BTreeSet<&str> = visit.params("partitions").into_iter().collect();
    match (wanted.is_empty(), names.is_empty()) {
        (true, _) => return Ok(names),
        (false, true) => return Err("Select the topics of these partitions.".to_owned()),
        (false, false) => {}
    }
    let mut selection = Vec::new();
    for topic in visit.client().topics(&names).await? {
        let name = topic.name.unwrap_or_default();
        let indexes = topic.partitions.iter().map(|partition| partition.partition_index.to_string());
        let indexes: Vec<String> = indexes.filter(|index| wanted.contains(index.as_str())).collect();
        if indexes.is_empty() {
            return Err(format!("Topic {name} has none of the selected partitions."));
        }
        selection.push(format!("{name}:{}", indexes.join(",")));
    }
    Ok(selection)
}

fn place(visit: &Visit) -> Result<Place, String> {
    let value = visit.param("value").trim();
    let number = || value.replace(',', "").parse().map_err(|_| format!("{value:?} is not a whole number."));
    Ok(match visit.param("to") {
        "earliest" => Place::Earliest,
        "latest" => Place::Latest,
        "age" => Place::Time(visit.now_ms().saturating_sub(units::period(value)?.as_millis() as i64)),
        "time" => Place::Time(parse_time(value, visit.zone())?.as_millisecond()),
        "offset" => Place::Offset(number()?),
        "shift" => Place::Shift(number()?),
        other => return Err(format!("{other:?} is not a target for a reset.")),
    })
}

async fn preview(visit: &Visit, group: &Described) -> Result<Markup, String> {
    let topics = selection(visit).await?;
    let place = place(visit)?;
    let plan = reset::plan(visit.client(), group, &topics, place);
    let Some((moves, _)) = visit.part("Preview", plan).await else {
        return Ok(Markup::default());
    };
    if moves.is_empty() {
        return Err("This group has no offsets yet. Enter a topic to reset.".to_owned());
    }
    let sum = |of: fn(&Move) -> i64| format::count(moves.values().map(of).fold(0, i64::saturating_add));
    let changed = moves.values().filter(|moved| moved.current != Some(moved.new)).count();
    let fields = html! { (form::hidden("offsets", encode(&moves))) (form::danger("Reset to these offsets")) };
    let content = html! {
        @if let Place::Time(ms) = place { p { "The group continues at " (visit.time(ms)) "." } }
        @if group.kind == GroupType::Share {
            p { "In addition, all acknowledged records after the new offset are delivered again." }
        }
        div.stats {
            (widgets::stat("Read again", sum(Move::repeated), "records at most"))
            (widgets::stat("Skipped", sum(Move::skipped), "records at most"))
            (widgets::stat("Lag afterwards", sum(|moved| moved.end - moved.new), "unread records"))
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

/// `orders:0:17:40 orders:1:4:`, with the new offset before the old one.
fn encode(moves: &Moves) -> String {
    let word = |((topic, index), moved): (&NamedPartition, &Move)| {
        format!(
            "{topic}:{index}:{}:{}",
            moved.new,
            moved.current.map(|old| old.to_string()).unwrap_or_default()
        )
    };
    moves.iter().map(word).collect::<Vec<_>>().join(" ")
}

fn decode(text: &str) -> Option<Previewed> {
    let entry = |word: &str| {
        let [topic, index, new, old] = word.split(':').collect::<Vec<_>>()[..] else { return None };
        let old = if old.is_empty() { None } else { Some(old.parse().ok()?) };
        Some((
            (Str::from(topic), index.parse().ok()?),
            (old, new.parse::<i64>().ok().filter(|new| *new >= 0)?),
        ))
    };
    text.split(' ').map(entry).collect()
}

pub(super) async fn apply(visit: Visit) -> Outcome {
    let group = requested(&visit).await?;
    let previewed =
        decode(visit.param("offsets")).ok_or_else(|| Problem::invalid("The new offsets are not valid."))?;
    if let Some(why) = Box::pin(outdated(&visit, &group, &previewed)).await? {
        return Err(Problem::invalid(format!(
            "Nothing was changed, because {why} since the preview. Preview the reset again."
        )));
    }
    let offsets = previewed.into_iter().map(|(key, (_, new))| (key, new)).collect();
    reset::apply(visit.client(), &group, offsets).await?;
    visit.done(url(&visit, "show", &group.name), "The offsets were reset.")
}

/// Why the reset would have another effect than its preview showed.
async fn outdated(
    visit: &Visit,
    group: &Described,
    previewed: &Previewed,
) -> Result<Option<String>, Problem> {
    let client = visit.client();
    let mut remarks = Remarks::default();
    let positions = positions::read(client, group, &mut remarks).await?;
    if let Some(why) = remarks.failures.pop() {
        return Err(why.into());
    }
    let keys: Vec<NamedPartition> = previewed.keys().cloned().collect();
    let begins = offsets::at(client, &keys, EARLIEST).await?;
    let ends = offsets::at(client, &keys, LATEST).await?;
    Ok(previewed.iter().find_map(|(key, (old, new))| {
        let (topic, index) = key;
        if positions.get(key).and_then(|position| position.current) != *old {
            return Some(format!("the offset of the group in {topic}-{index} has changed"));
        }
        // Consumers would apply `auto.offset.reset` to an offset outside of the log.
        let is_in_log = begins
            .get(key)
            .zip(ends.get(key))
            .is_some_and(|(begin, end)| (begin..=end.max(begin)).contains(&new));
        (!is_in_log).then(|| format!("offset {new} of {topic}-{index} has been deleted"))
    }))
}
