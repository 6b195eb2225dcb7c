//! The output of `--dry-run`.

use admin::deliveries::operations::{Change, FROM};
use admin::deliveries::{Outcome, Preview, TableForecast, Trial};
use serde_json::{Value, json};

use crate::output::{Output, tables};

const COLUMNS: [&str; 5] = ["partition", "offset", "result", "topic", "content"];

/// The JSON is an array with an item for each row. The first item also has the tables and the skipped records.
pub(super) fn output(trial: Trial, change: &Change) -> Output {
    let mut rows = Output::new(&COLUMNS);
    let mut output = Output::new(&COLUMNS).with_optional(&["tables", "skipped_records"]);
    for preview in trial.previews {
        let mut cells = cells(preview);
        rows.row(cells.clone());
        if output.is_empty() {
            cells.extend([json!(trial.tables), trial.skipped_records.into()]);
        }
        output.row(cells);
    }
    if output.is_empty() {
        output.note("the topic has no records to show");
    }
    output.remarks.notes.extend(trial.notes);
    output.remarks.notes.extend(note_of_skipped(trial.skipped_records, change, "use --from earliest"));
    match trial.destination_error {
        Some(why) => output.failure(format!("the destination failed its test: {why}")),
        None => output.note("the destination passed its test"),
    }
    output.note("this was a dry run; nothing was stored");
    output.with_text(tables(&rows, &[columns(&trial.tables)]))
}

/// It omits the remedy if the user has chosen the start, because the destination may have the earlier records.
pub(super) fn note_of_skipped(count: u64, change: &Change, remedy: &str) -> Option<String> {
    let has_default_start =
        matches!(change, Change::Create(it) | Change::Apply(it) if !it.contains_key(FROM));
    let records = if count == 1 { "record" } else { "records" };
    (count > 0).then(|| match has_default_start {
        true => format!("the delivery skips {count} stored {records}; to deliver all records, {remedy}"),
        false => format!("the delivery skips {count} stored {records} before its position `from`"),
    })
}

/// A row stays JSON text, because parsing it could round its numbers.
fn cells(Preview { topic, partition, offset, outcome }: Preview) -> Vec<Value> {
    let (result, content) = match outcome {
        Outcome::Row(row) => ("row", Some(row)),
        Outcome::Tombstone => ("tombstone", None),
        Outcome::Filtered => ("filtered", None),
        Outcome::DeadLetter(reason) => ("dead-letter", Some(reason)),
    };
    vec![partition.into(), offset.into(), result.into(), topic.into(), content.into()]
}

fn columns(forecasts: &[TableForecast]) -> Output {
    let mut output = Output::new(&["table", "column", "type", "change"]);
    for table in forecasts {
        for column in &table.columns {
            let change = column.is_changed.then_some("added or widened");
            output.row(vec![json!(table.name), json!(column.name), json!(column.kind), change.into()]);
        }
    }
    output
}
