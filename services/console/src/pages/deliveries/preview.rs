//! Shows the result of a trial: the test of the destination, the rows, and the columns of the tables.

use admin::deliveries::{ColumnForecast, Outcome as RowOutcome, Preview, TableForecast, Trial};

use crate::messages::decode::Decoded;
use crate::pages::messages::content;
use crate::prelude::*;
use crate::problem::capitalized;

const ROW_BYTES_MAX: usize = 2000;

pub(super) fn render(trial: &Trial) -> Markup {
    html! {
        @match &trial.destination_error {
            Some(why) => (widgets::note(Tone::Bad, html! { "The destination failed its test: " (widgets::sentence(why)) })),
            None => (widgets::note(Tone::Good, "The destination passed its test.")),
        }
        @if trial.skipped_records > 0 {
            p.note.warning {
                "The delivery would skip " (format::counted(trial.skipped_records, "stored record")) ". Start at "
                code { "earliest" } " to deliver all."
            }
        }
        @for note in &trial.notes { p.muted { (widgets::sentence(&capitalized(note))) } }
        @if trial.previews.is_empty() { (widgets::empty("There are no records for a preview.")) }
        @else { (table("Rows", ["Record", "Row"], trial.previews.iter().map(row))) }
        @for TableForecast { name, columns } in &trial.tables {
            @let title = if trial.tables.len() == 1 { "Columns".to_owned() } else { format!("Columns of {name}") };
            @let is_new = columns.iter().all(|it| it.is_changed);
            (table(&title, ["Column", "Type"], columns.iter().map(|it| column(it, is_new))))
        }
    }
}

/// It has no pages, because their links would leave the form.
fn table(title: &str, headings: [&str; 2], rows: impl Iterator<Item = Markup>) -> Markup {
    html! {
        h2 { (widgets::name(title)) }
        div.table { table {
            thead { tr { @for heading in headings { th scope="col" { (heading) } } } }
            tbody { @for cells in rows { tr { (cells) } } }
        } }
    }
}

fn row(preview: &Preview) -> Markup {
    html! {
        td.muted { (widgets::text(&preview.topic)) " " span.nowrap { (preview.partition) ":" (preview.offset) } }
        td {
            @match &preview.outcome {
                RowOutcome::Row(json) => (content::inline(&Decoded::plain(Some(json.as_bytes())).truncated(ROW_BYTES_MAX))),
                RowOutcome::Tombstone => (widgets::badge(Tone::Neutral, "tombstone")),
                RowOutcome::Filtered => (widgets::badge(Tone::Neutral, "filtered")),
                RowOutcome::DeadLetter(why) => { (widgets::badge(Tone::Bad, "rejected")) " " (widgets::sentence(why)) }
            }
        }
    }
}

fn column(column: &ColumnForecast, is_in_new_table: bool) -> Markup {
    html! {
        td { (widgets::name(&column.name)) }
        td {
            code { (widgets::text(&column.kind)) }
            @if column.is_changed && !is_in_new_table { " " (widgets::badge(Tone::Neutral, "new or wider")) }
        }
    }
}
