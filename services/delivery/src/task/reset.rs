//! Sets the offsets of a delivery to its setting `from`.

use std::collections::BTreeMap;

use admin::position::Position;
use client::consumer::{Connections, Positions};
use wire::client::{EARLIEST, LATEST};

use super::TaskError;
use super::journal::Journal;
use super::lanes::{Lanes, Scope};
use super::ledger::{Input, Progress};
use super::outdated_letters::OutdatedLetters;
use super::source::offsets_of_topics;
use super::topics::{self, Selected};
use crate::definition::Definition;

/// Sets the offsets to `from`, under a new delivery id. A new delivery needs this once. Stop the tasks before it, and
/// repeat it after an error.
pub async fn reset(kafka: &Connections, definition: &Definition) -> Result<(), TaskError> {
    reset_at(kafka, definition, None).await
}

/// Like `reset`, but with a `version` it is fenced if a later version of the definition has started.
pub async fn reset_at(
    kafka: &Connections,
    definition: &Definition,
    version: Option<u64>,
) -> Result<(), TaskError> {
    let mut selected = topics::select(kafka, &definition.selection).await?;
    selected.retain(|_, topic| topic.is_readable);
    check_topics(definition, &selected)?;
    let mut by_task: BTreeMap<u32, Vec<(Input, Positions)>> = BTreeMap::new();
    let mut letters = OutdatedLetters { kafka, definition, starts: BTreeMap::new() };
    let is_new_history = definition.is_keyed()
        && definition.from == EARLIEST
        && definition.from_group.is_none()
        && definition.from_offset.is_none();
    for (topic, offsets) in starts(kafka, definition, &selected).await? {
        let input = Input::records(definition, &topic);
        let Selected { id, partitions, .. } = selected[&topic];
        let former = Lanes::read(kafka, &input, Scope::Overview).await?;
        former.check_version(version.unwrap_or(u64::MAX))?;
        // Without offsets, all letters of the topic are from a deleted delivery with this name.
        let is_new = !former.has_any();
        letters
            .starts
            .extend(offsets.iter().map(|(index, start)| ((id, *index), if is_new { 0 } else { *start })));
        let mut all =
            Progress { offsets, ..Progress::new(kafka, &input, (id, partitions), version.unwrap_or(0)) };
        all.header.history = match is_new_history {
            true => kafka.host.entropy().u64(),
            false => former.progress(0).map_or(0, |it| it.header.history),
        };
        for lane in 0..all.header.lane_count() {
            by_task
                .entry(input.task_of(lane, &all.header))
                .or_default()
                .push((input.clone(), former.successor(&all, lane, &topic)));
        }
    }
    // A reset must not need the permissions for a resend.
    Box::pin(letters.dismiss())
        .await
        .or_else(|error| if error.needs_action() { Ok(()) } else { Err(error) })?;
    for (task, lanes) in by_task {
        let session = Journal::new(kafka, &definition.group(), task).open().await?;
        let mut positions = Positions::new();
        for (input, of_lane) in lanes {
            if let Some(version) = version {
                Lanes::read(kafka, &input, Scope::Overview).await?.check_version(version)?;
            }
            positions.extend(of_lane);
        }
        session.commit(positions).await?;
    }
    Ok(())
}

/// Fails if there are too many topics, or if the only one has fewer partitions than the delivery has tasks.
pub(super) fn check_topics(of: &Definition, selected: &BTreeMap<String, Selected>) -> Result<(), TaskError> {
    match selected.get(&of.topic).map(|topic| topic.partitions.unsigned_abs()) {
        Some(count) if count < of.tasks => {
            Err(TaskError::Stopped(format!("tasks is {}, but the topic has {count} partitions", of.tasks)))
        }
        _ if selected.len() > topics::selected_max(of) => Err(topics::too_many(of)),
        _ => Ok(()),
    }
}

/// The offsets that `from` selects, by topic and partition.
pub(super) async fn starts(
    kafka: &Connections,
    of: &Definition,
    selected: &BTreeMap<String, Selected>,
) -> Result<BTreeMap<String, BTreeMap<i32, i64>>, TaskError> {
    let mut starts = offsets_of_topics(kafka, selected, of.from).await?;
    if let Some(position) = &of.from_offset {
        let ends = offsets_of_topics(kafka, selected, LATEST).await?;
        if let Position::Offset(offset) = position
            && let Some(end) = ends.values().flat_map(BTreeMap::values).max().filter(|end| *end < offset)
        {
            return Err(TaskError::Stopped(format!(
                "from is {offset}, but the highest end offset is {end}; change from"
            )));
        }
        for (topic, offsets) in &mut starts {
            offsets.iter_mut().for_each(|(index, at)| *at = position.between(*at, ends[topic][index]));
        }
    }
    if let Some(group) = &of.from_group
        && !adopt_offsets(kafka, group, &mut starts).await?
    {
        let topics =
            if of.has_pattern() { "the topics that match".to_owned() } else { format!("topic {}", of.topic) };
        return Err(TaskError::Stopped(format!("group {group} has no offsets of {topics}; change from")));
    }
    Ok(starts)
}

/// Replaces the offsets that the group has committed. Returns whether it has any of them.
pub(super) async fn adopt_offsets(
    kafka: &Connections,
    group: &str,
    offsets: &mut BTreeMap<String, BTreeMap<i32, i64>>,
) -> Result<bool, TaskError> {
    let mut has_any = false;
    for ((topic, index), committed) in kafka.cluster.confirmed_offsets(&group.into()).await? {
        if let Some(offset) = offsets.get_mut(topic.as_str()).and_then(|it| it.get_mut(&index)) {
            *offset = committed.offset;
            has_any = true;
        }
    }
    Ok(has_any)
}
