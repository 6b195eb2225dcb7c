//! The parts of a delivery's description that come from its definition and from the reports of its tasks.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::deliveries::{Description, TopicDescription};
use metadata::deliveries::{Delivery, OWNER, PENDING, RESTORED, SECRET_PREFIX, STATE};
use protocol::problems::{Finding, ProblemKind};

use super::messages::Report;
use crate::definition::interval_of;

/// A delivery is behind if a record waits this long after the interval.
const DELAY_MAX: Duration = Duration::from_mins(15);

pub(super) fn of_definition(delivery: &Delivery) -> Description {
    let (secrets, settings): (BTreeMap<_, _>, _) = (delivery.values.iter())
        .filter(|(name, _)| !STATE.contains(&name.as_str()))
        .map(|(name, value)| (name.to_string(), without_function_key(value)))
        .partition(|(name, _)| name.starts_with(SECRET_PREFIX));
    Description {
        name: delivery.name.to_string(),
        version: delivery.version(),
        owner: delivery.value(OWNER).to_owned(),
        settings,
        secrets: secrets.into_keys().collect(),
        pending: delivery.values.get(PENDING).map(ToString::to_string),
        restored: delivery.values.get(RESTORED).map(ToString::to_string),
        ..Description::default()
    }
}

/// The URL may come from `weir.aws.functions`, which the owner is not allowed to read.
fn without_function_key(value: &str) -> String {
    match value.split_once('?') {
        Some((url, _)) if crate::function::is_url(url) => format!("{url}?[hidden]"),
        _ => value.to_owned(),
    }
}

/// The description must already have its waiting dead letters.
pub(super) fn add_reports(description: &mut Description, reports: &[&Report]) {
    let mut topics: Vec<&TopicDescription> = reports.iter().flat_map(|it| &it.topics).collect();
    topics.sort_by(|a, b| a.name.cmp(&b.name).then(b.state.cmp(&a.state)));
    topics.dedup_by(|a, b| a.name == b.name);
    description.topics = topics.into_iter().cloned().collect();
    description.stopped_records = reports.iter().flat_map(|it| &it.stopped_records).cloned().collect();
    description.maintenance_error = reports.iter().find_map(|it| it.maintenance_error.clone());
    if description.waiting_dead_letters > 0 {
        description.mostly_rejected = reports.iter().find_map(|it| it.mostly_rejected.clone());
    }
    for field in reports.iter().flat_map(|it| &it.overflowed_fields) {
        field.clone().add_to(&mut description.overflowed_fields);
    }
    description.problems = problems(description);
}

fn problems(description: &Description) -> Vec<String> {
    let Description { name, waiting_dead_letters, .. } = description;
    let mut problems = Vec::from_iter(description.mostly_rejected.clone());
    if *waiting_dead_letters > 0 {
        let letters = if *waiting_dead_letters == 1 { "dead letter waits" } else { "dead letters wait" };
        problems.push(format!(
            "{waiting_dead_letters} {letters} in {}; see `weir delivery resend {name}` and `weir delivery dismiss {name}`",
            description.dead_letter_topic()
        ));
    }
    problems.extend(
        description.maintenance_error.iter().map(|why| format!("maintenance of the table fails: {why}")),
    );
    problems.extend(description.overflow_problems());
    problems
}

pub(super) fn interval(description: &Description) -> Duration {
    interval_of(description.settings.get("interval").map_or("", String::as_str)).unwrap_or_default()
}

/// Its part of the cluster's problems.
pub(super) fn findings(description: &Description) -> Vec<Finding> {
    let name = description.name.as_str();
    let mut found = description.findings();
    let age = Duration::from_millis(description.oldest_undelivered_age_ms.unwrap_or(0).max(0) as u64);
    if age > interval(description) + DELAY_MAX {
        found.push(
            ProblemKind::DeliveryBehind.of(name, format!("a record has waited {} min", age.as_secs() / 60)),
        );
    }
    if let count @ 1.. = description.counts.lost_offsets {
        let finding = ProblemKind::DeliveryLostRecords.of(name, format!("offsets: {count}"));
        found.push(Finding { count: Some(count), ..finding });
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delivery_is_behind_a_quarter_of_an_hour_after_its_interval() {
        let is_behind = |minutes: i64| {
            let settings = BTreeMap::from([("interval".to_owned(), "10m".to_owned())]);
            let late = Description {
                settings,
                oldest_undelivered_age_ms: Some(minutes * 60_000),
                ..Description::default()
            };
            findings(&late).iter().any(|it| it.kind == ProblemKind::DeliveryBehind)
        };
        assert_eq!([25, 26].map(is_behind), [false, true]);
    }
}
