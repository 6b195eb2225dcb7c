//! The topology of a streams group, as drawings and as a table.

use admin::groups::topology::{Node, ONLY_TOPICS, Subtopology, Topology};

use super::{drawing, page, requested};
use crate::cells::{names, some_of};
use crate::prelude::*;

const DRAWINGS_MAX: usize = 24;

type Row<'a> = (&'a Subtopology, &'a Node);

pub(super) async fn show(visit: Visit) -> Outcome {
    let group = requested(&visit).await?;
    let Some(topology) = &group.topology else {
        return page(&visit, &group).body(widgets::empty("This group has no valid topology."));
    };
    page(&visit, &group).style(drawing::STYLE).body(html! {
        @if !topology.has_processors { (widgets::note(Tone::Neutral, format!("The {ONLY_TOPICS}."))) }
        div.topology { @for part in topology.subtopologies.iter().take(DRAWINGS_MAX) { (figure(part)) } }
        @if topology.subtopologies.len() > DRAWINGS_MAX {
            p.muted { "Only the first " (DRAWINGS_MAX) " subtopologies are drawn. The table lists all." }
        }
        (widgets::section("Nodes", table(&visit, topology)))
    })
}

fn figure(part: &Subtopology) -> Markup {
    html! {
        figure.card {
            figcaption { "Subtopology " (widgets::name(&part.id)) }
            (drawing::render(&part.nodes))
            @if !part.changelog_topics.is_empty() { p { small { "Changelogs: " (some_of(&part.changelog_topics)) } } }
        }
    }
}

fn table<'a>(visit: &'a Visit, topology: &'a Topology) -> Markup {
    let rows = topology.subtopologies.iter().flat_map(|part| part.nodes.iter().map(move |node| (part, node)));
    Table::new(visit, "Nodes", rows)
        .filter(|row| row.1.name.as_str())
        .column(names("Subtopology", |row: &Row<'a>| row.0.id.as_str()))
        .column(names("Node", |row: &Row<'a>| row.1.name.as_str()))
        .column(names("Type", |row: &Row<'a>| row.1.kind.name()))
        .column(Column::new("Topics", |row: &Row<'a>| some_of(&row.1.topics)))
        .column(Column::new("Stores", |row: &Row<'a>| some_of(&row.1.stores)))
        .column(Column::new("Sends to", |row: &Row<'a>| some_of(&row.1.successors)))
        .render()
}
