//! Shows the text of a schema, and the differences between two. Both are computed on a worker thread.

use admin::registry::diff::{self, Change, Line};
use admin::registry::{Definition, qualified};
use schemas::Format;

use super::version_link;
use crate::pages::messages::content;
use crate::prelude::*;
use crate::workers;

/// The limits of what a page shows of one text. `weir schema` prints all of it.
const BYTES_MAX: usize = 256 << 10;
const LINES_MAX: usize = 3000;
const CONTEXT_LINES: usize = 5;

/// The schema with its references, metadata and rules. References are in the context of `subject`.
pub(super) async fn schema(visit: &Visit, definition: &Definition, subject: &str) -> Result<Markup, Problem> {
    let owned = definition.clone();
    let (text, parts) = workers::run_urgent(visit, move || {
        let part = |(title, json): (&str, &Option<serde_json::Value>)| {
            Some(widgets::section(title, block(&diff::pretty(Format::Json, &json.as_ref()?.to_string()))))
        };
        let parts = [("Metadata", &owned.metadata), ("Rules", &owned.rule_set)].map(part);
        (block(&diff::pretty(owned.format, &owned.text)), parts)
    })
    .await?;
    let references = html! {
        ul.card.schema-links {
            @for reference in definition.references.iter().take(schemas::limits::REFERENCES_MAX) {
                li {
                    code { (widgets::name(&reference.name)) } ": "
                    (version_link(visit, &qualified(&reference.subject, subject), reference.version))
                }
            }
        }
    };
    Ok(html! {
        (text)
        @if !definition.references.is_empty() { (widgets::section("References", references)) }
        @for part in parts.into_iter().flatten() { (part) }
    })
}

pub(super) fn block(text: &str) -> Markup {
    let shown = &text[..text.floor_char_boundary(BYTES_MAX)];
    html! {
        pre.schema-text { @if shown.starts_with(['{', '[']) { (content::coloured(shown)) } @else { (widgets::text(shown)) } }
        @if shown.len() < text.len() { (cut_note("weir schema show")) }
    }
}

fn cut_note(command: &str) -> Markup {
    widgets::note(Tone::Neutral, html! { "The rest is too long for this page. Use " code { (command) } "." })
}

pub(super) async fn differences(visit: &Visit, old: Definition, new: Definition) -> Result<Markup, Problem> {
    Ok(workers::run_urgent(visit, move || table(&diff::listing(&old), &diff::listing(&new))).await?)
}

fn table(old: &str, new: &str) -> Markup {
    let lines = diff::compare(old, new);
    let hunks = diff::hunks(&lines, CONTEXT_LINES);
    if hunks.is_empty() {
        return widgets::empty("No differences.");
    }
    let count = |change| lines.iter().filter(|line| line.change == change).count();
    let all = hunks.iter().flat_map(|hunk| hunk.iter().enumerate());
    let mut bytes = 0;
    let fits = |(_, line): &(usize, &Line)| {
        bytes += line.text.len();
        bytes <= BYTES_MAX
    };
    let shown: Vec<(usize, &Line)> = all.clone().take(LINES_MAX).take_while(fits).collect();
    html! {
        div.table {
            table.schema-diff {
                caption { (format::counted(count(Change::Added), "line")) " added, " (count(Change::Removed)) " removed" }
                thead.visually-hidden {
                    tr { @for label in ["Old line", "New line", "Change", "Text"] { th scope="col" { (label) } } }
                }
                tbody {
                    @for (index, line) in &shown {
                        @if *index == 0 && line.old > 1 { tr.gap { td colspan="4" { "Unchanged lines" } } }
                        (row(line))
                    }
                }
            }
        }
        @if shown.len() < all.count() { (cut_note("weir schema diff")) }
    }
}

fn row(line: &Line) -> Markup {
    let class = match line.change {
        Change::Same => None,
        Change::Removed => Some("removed"),
        Change::Added => Some("added"),
    };
    html! {
        tr class=[class] {
            td { @if line.change != Change::Added { (line.old) } }
            td { @if line.change != Change::Removed { (line.new) } }
            td { (line.change.sign()) }
            td { (widgets::text(line.text)) }
        }
    }
}
