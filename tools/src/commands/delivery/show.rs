//! The output of `weir delivery list`, `describe` and `export`.

use admin::deliveries::Description;
use metadata::deliveries::{DEFAULTS, TO, group_of};
use protocol::calendar::in_utc;
use protocol::properties::legible_line;
use serde_json::{Value, json};

use crate::output::{Output, tables};

const TASK_COLUMNS: [&str; 4] = ["task", "worker", "state", "error"];

pub(super) fn list(deliveries: &[Description]) -> Output {
    let mut output = Output::new(&[
        "delivery",
        "topic",
        "to",
        "state",
        "behind_seconds",
        "records_per_second",
        "waiting_dead_letters",
        "owner",
        "error",
        "dead_letters",
        "problems",
    ])
    .only_in_json(2);
    for delivery in deliveries {
        output.row(vec![
            delivery.name.as_str().into(),
            delivery.source().into(),
            delivery.setting(TO).into(),
            delivery.state.name().into(),
            behind_seconds(delivery),
            rate(delivery),
            delivery.waiting_dead_letters.into(),
            delivery.owner.as_str().into(),
            delivery.error.as_deref().into(),
            delivery.counts.dead_letters.into(),
            json!(delivery.problems),
        ]);
        for problem in &delivery.problems {
            output.note(format!("{}: {problem}", delivery.name));
        }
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
        ("topic", delivery.source().into()),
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
        ("last_write", delivery.last_write.as_ref().map(|it| in_utc(it.time_ms)).into()),
        ("last_write_place", delivery.last_write.as_ref().and_then(|it| it.place.as_deref()).into()),
        ("dead_letters", delivery.counts.dead_letters.into()),
        ("waiting_dead_letters", delivery.waiting_dead_letters.into()),
        ("lost_offsets", delivery.counts.lost_offsets.into()),
        ("changed_batches", delivery.counts.changed_batches.into()),
        ("last_error", last_error.map(|error| error.message.as_str()).into()),
        ("last_error_age_seconds", last_error.map(|error| error.age_ms / 1000).into()),
        ("maintenance_error", delivery.maintenance_error.as_deref().into()),
        ("defaults", delivery.defaults().into()),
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
        ("problems", json!(delivery.problems)),
        ("mostly_rejected", json!(delivery.mostly_rejected)),
        ("overflowed_fields", json!(delivery.overflowed_fields)),
        ("stopped_records", json!(delivery.stopped_records)),
        ("topics", json!(delivery.topics)),
    ]);
    let mut output = Output::about("tasks", all, &TASK_COLUMNS);
    let mut tasks = Output::new(&TASK_COLUMNS);
    for task in &delivery.tasks {
        let row = vec![json!(task.name), json!(task.worker), json!(task.state), json!(task.error)];
        tasks.row(row.clone());
        output.row(row);
    }
    let mut known = facts(delivery);
    known.retain(|(_, value)| !value.is_null());
    let secrets = delivery.secrets.iter().map(|name| (name.as_str(), "(hidden)"));
    let settings =
        delivery.definition().into_iter().chain(secrets).map(|(name, value)| [json!(name), json!(value)]);
    let stopped = delivery.stopped_records.iter().map(|it| [json!(it.position()), json!(it.reason)]);
    let topics = delivery.topics.iter().map(|it| [json!(it.name), json!(it.state), json!(it.error)]);
    let gaps = delivery
        .gaps
        .iter()
        .map(|it| [json!(it.topic), json!(it.partition), json!(it.start_offset), json!(it.end_offset - 1)]);
    let parts = [
        part(["problem"], delivery.problems.iter().map(|it| [json!(it)])),
        part(["stopped_at", "reason"], stopped),
        part(["setting", "value"], settings),
        tasks,
        part(["topic", "state", "error"], topics),
        part(["topic", "partition", "first_lost_offset", "last_lost_offset"], gaps),
    ];
    output.with_text(tables(&Output::about("rows", known, &[]), &parts))
}

fn part<const N: usize>(columns: [&'static str; N], rows: impl Iterator<Item = [Value; N]>) -> Output {
    let mut output = Output::new(&columns);
    rows.for_each(|row| output.row(row.into()));
    output
}

/// Secrets cannot be read, so the file refers to variables. Without them, `apply` fails instead of deleting secrets.
pub(super) fn file(delivery: &Description) -> Output {
    let mut output = Output::new(&["setting", "value"]);
    let mut settings: Vec<_> =
        delivery.definition().into_iter().map(|(name, value)| (name, value.to_owned())).collect();
    settings.push((DEFAULTS, delivery.defaults().to_owned()));
    for name in &delivery.secrets {
        let variable = name.to_ascii_uppercase().replace(['.', '-'], "_");
        settings.push((name, format!("${{env:{variable}}}")));
        output.note(format!("{name} cannot be read; before you apply the file, set the variable {variable}"));
    }
    if !delivery.secrets.is_empty() {
        let class = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";
        settings.extend([
            ("config.providers", "env".to_owned()),
            ("config.providers.env.class", class.to_owned()),
        ]);
    }
    let text = settings.iter().map(|(name, value)| legible_line(name, value)).collect();
    settings.into_iter().for_each(|(name, value)| output.row(vec![name.into(), value.into()]));
    output.with_text(text)
}
