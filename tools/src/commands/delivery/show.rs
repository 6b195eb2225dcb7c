//! The output of `weir delivery list`, `describe` and `--dry-run`.

use admin::deliveries::{Description, Outcome, Preview, Trial};
use metadata::deliveries::{TO, TOPIC, group_of};
use serde_json::{Value, json};

use crate::output::{Format, Output};

const TASK_COLUMNS: [&str; 4] = ["task", "worker", "state", "error"];

pub(super) fn list(deliveries: &[Description]) -> Output {
    let mut output = Output::new(&[
        "delivery",
        "topic",
        "to",
        "state",
        "behind_seconds",
        "records_per_second",
        "dead_letters",
        "error",
    ]);
    for delivery in deliveries {
        output.row(vec![
            delivery.name.as_str().into(),
            delivery.setting(TOPIC).into(),
            delivery.setting(TO).into(),
            delivery.state.name().into(),
            behind_seconds(delivery),
            rate(delivery),
            delivery.counts.dead_letters.into(),
            delivery.error.as_deref().into(),
        ]);
    }
    output
}

fn behind_seconds(delivery: &Description) -> Value {
    delivery.oldest_undelivered_age_ms.map(|ms| ms.max(0) / 1000).into()
}

fn rate(delivery: &Description) -> Value {
    ((delivery.records_per_second * 10.0).round() / 10.0).into()
}

fn facts(delivery: &Description) -> Vec<(&'static str, Value)> {
    let last_error = delivery.last_error.as_ref();
    vec![
        ("delivery", delivery.name.as_str().into()),
        ("topic", delivery.setting(TOPIC).into()),
        ("to", delivery.setting(TO).into()),
        ("owner", delivery.owner.as_str().into()),
        ("state", delivery.state.name().into()),
        ("paused", delivery.is_paused().into()),
        ("error", delivery.error.as_deref().into()),
        ("pending", delivery.pending.as_deref().into()),
        ("restored", delivery.restored.as_deref().into()),
        ("behind_seconds", behind_seconds(delivery)),
        ("records_per_second", rate(delivery)),
        ("records", delivery.counts.records.into()),
        ("dead_letters", delivery.counts.dead_letters.into()),
        ("lost_offsets", delivery.counts.lost_offsets.into()),
        ("changed_batches", delivery.counts.changed_batches.into()),
        ("last_error", last_error.map(|error| error.message.as_str()).into()),
        ("last_error_age_seconds", last_error.map(|error| error.age_ms / 1000).into()),
        ("maintenance_error", delivery.maintenance_error.as_deref().into()),
        ("group", group_of(&delivery.name).into()),
        ("dead_letter_topic", delivery.dead_letter_topic().into()),
    ]
}

pub(super) fn details(delivery: &Description) -> Output {
    let mut all = facts(delivery);
    all.extend([
        ("settings", json!(delivery.definition())),
        ("secrets", json!(delivery.secrets)),
        ("gaps", json!(delivery.gaps)),
    ]);
    let mut output = Output::about("tasks", all, &TASK_COLUMNS);
    let mut tasks = Output::new(&TASK_COLUMNS);
    for task in &delivery.tasks {
        let row = vec![json!(task.name), json!(task.worker), json!(task.state), json!(task.error)];
        tasks.row(row.clone());
        output.row(row);
    }
    let mut settings = Output::new(&["setting", "value"]);
    let secrets = delivery.secrets.iter().map(|name| (name.as_str(), "(hidden)"));
    for (name, value) in delivery.definition().into_iter().chain(secrets) {
        settings.row(vec![name.into(), value.into()]);
    }
    let mut gaps = Output::new(&["partition", "first_lost_offset", "last_lost_offset"]);
    for gap in &delivery.gaps {
        gaps.row(vec![gap.partition.into(), gap.start_offset.into(), (gap.end_offset - 1).into()]);
    }
    let mut known = facts(delivery);
    known.retain(|(_, value)| !value.is_null());
    let mut text = table(&Output::about("rows", known, &[]));
    for part in [settings, tasks, gaps].iter().filter(|part| !part.is_empty()) {
        text.extend(["\n", &table(part)]);
    }
    output.with_text(text)
}

fn table(output: &Output) -> String {
    let mut text = Vec::new();
    output.write(Format::Table, &mut text).expect("a vector accepts all bytes");
    String::from_utf8_lossy(&text).into_owned()
}

/// A row stays JSON text, because parsing it could round its numbers.
pub(super) fn trial(trial: Trial) -> Output {
    let mut output = Output::new(&["partition", "offset", "result", "content"]);
    for Preview { partition, offset, outcome } in trial.previews {
        let (result, content) = match outcome {
            Outcome::Row(row) => ("row", Some(row)),
            Outcome::Tombstone => ("tombstone", None),
            Outcome::Filtered => ("filtered", None),
            Outcome::DeadLetter(reason) => ("dead-letter", Some(reason)),
        };
        output.row(vec![partition.into(), offset.into(), result.into(), content.into()]);
    }
    if output.is_empty() {
        output.note("the topic has no records to show");
    }
    match trial.destination_error {
        Some(why) => output.failure(format!("the destination failed its test: {why}")),
        None => output.note("the destination passed its test"),
    }
    output.note("this was a dry run; nothing was stored");
    output
}
