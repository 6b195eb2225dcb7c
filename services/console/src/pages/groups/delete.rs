//! Deletes a group without members, or the offsets of a group in one topic.

use std::collections::BTreeSet;

use admin::Remarks;
use admin::groups::{GroupType, offsets, positions, share_offsets};
use wire::client::NamedPartition;

use super::{active_note, owner_note, page, requested, url};
use crate::cells::{numbers, partition_table};
use crate::prelude::*;

pub(super) async fn show(visit: Visit) -> Outcome {
    let group = requested(&visit).await?;
    if let Some(note) = owner_note(&visit, &group) {
        return page(&visit, &group).body(note);
    }
    if !group.members.is_empty() {
        return page(&visit, &group).body(active_note(&visit, &group, "delete it"));
    }
    let fields = html! {
        h2 { "Delete this group" }
        p { "This deletes the group and all of its offsets. Its topics and their records stay." }
        (form::danger("Delete group"))
    };
    page(&visit, &group).body(html! { div.card { (form::post(visit.here(), fields)) } })
}

pub(super) async fn apply(visit: Visit) -> Outcome {
    let id = visit.param("id");
    admin::groups::delete(visit.client(), id).await?;
    visit.done(visit.url("/groups"), format!("Deleted group {id}."))
}

pub(super) async fn offsets(visit: Visit) -> Outcome {
    let group = requested(&visit).await?;
    if let Some(note) = owner_note(&visit, &group) {
        return page(&visit, &group).body(note);
    }
    let topic = visit.param("topic");
    let is_share = group.kind == GroupType::Share;
    let mut remarks = Remarks::default();
    let mut all = positions::read(visit.client(), &group, &mut remarks).await?;
    remarks.failures.iter().for_each(|why| visit.missing("Offsets", why));
    let is_read = all.iter().any(|(key, it)| (is_share || key.0 == topic) && !it.members.is_empty());
    all.retain(|_, position| is_share || position.current.is_some());
    let topics: BTreeSet<(&str, &str)> =
        all.keys().map(|(topic, _)| (topic.as_str(), topic.as_str())).collect();
    let rows: Vec<(NamedPartition, Option<i64>)> =
        all.iter().filter(|(key, _)| key.0 == topic).map(|(key, it)| (key.clone(), it.current)).collect();
    let here = url(&visit, "delete-offsets", &group.name);
    if visit.is_post() {
        let indexes: Vec<i32> = rows.iter().map(|((_, index), _)| *index).collect();
        match is_share {
            _ if indexes.is_empty() => {
                return Err(Problem::invalid(format!("The group has no offsets in {topic}.")));
            }
            true => share_offsets::delete(visit.client(), &group.name, topic).await?,
            false => offsets::delete(visit.client(), &group.name, topic, &indexes).await?,
        }
        // A group without members can disappear with its last offset.
        let next = if topics.len() > 1 { url(&visit, "show", &group.name) } else { visit.url("/groups") };
        return visit.done(next, format!("Deleted the offsets of {topic}."));
    }
    let options: Vec<_> = topics.into_iter().collect();
    let choice = html! {
        div.row { (form::Field::new(&visit, "topic", "Topic").select(&options)) (form::submit("Preview")) }
    };
    page(&visit, &group).body(html! {
        h2 { "Delete offsets of a topic" }
        @if options.is_empty() { (widgets::empty("This group has no offsets.")) }
        @else { div.card { (form::get(here.clone(), choice)) } }
        @if is_read { (active_note(&visit, &group, "delete these offsets")) }
        @else if !rows.is_empty() { (preview(&visit, here.with("topic", topic), rows)) }
    })
}

fn preview(visit: &Visit, target: Url, rows: Vec<(NamedPartition, Option<i64>)>) -> Markup {
    let count = format::counted(rows.len(), "offset");
    let offset = numbers("Offset", format::count, |row: &(NamedPartition, Option<i64>)| row.1);
    html! {
        p.note.warning {
            "This deletes " (count) ". If the group reads the topic again, its " code { "auto.offset.reset" }
            " decides where it starts. The records and the offsets in other topics stay."
        }
        (partition_table(visit, "Offsets to delete", rows).column(offset).render())
        (form::post(target, form::danger("Delete these offsets")))
    }
}
