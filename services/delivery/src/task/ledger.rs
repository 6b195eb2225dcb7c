//! The progress of a delivery, and its form as the offsets of a group.
//!
//! The partitions of a topic form lanes, each with batches of its own: partition `n` is in lane `n % lanes`. The metadata
//! of a lane's first partition has the `Header`. That of each partition has its own end in the open plan, so that no
//! metadata grows with the number of partitions.

use std::collections::BTreeMap;

use admin::deliveries::{OverflowedField, is_default};
use aws_lc_rs::digest::SHA256;
use client::consumer::{Connections, Positions};
use protocol::{Str, Uuid};
use serde::{Deserialize, Serialize};
use wire::client::CommittedOffset;

use super::TaskError;
use super::arrangement::KnownTables;
use super::staging::Staged;
use crate::batch::Plan;
use crate::definition::Definition;

const REASON_BYTES_MAX: usize = 250;
/// The JSON of a header's known tables and overflowed fields. With it, the metadata of an offset stays below 4 KiB.
const NAMES_BYTES_MAX: usize = 2250;

/// A topic that a delivery reads, and the group of its offsets.
#[derive(Clone)]
pub(super) struct Input {
    pub(super) group: String,
    pub(super) topic: String,
    pub(super) tasks: u32,
    pub(super) has_letters: bool,
    /// A pattern has selected the topic.
    pub(super) is_matched: bool,
    /// One task gets all partitions, because only a lane orders its changes. A pattern spreads its topics instead.
    pub(super) has_one_lane: bool,
}

impl Input {
    pub(super) fn records(of: &Definition, topic: &str) -> Input {
        Input {
            group: of.group(),
            topic: topic.to_owned(),
            tasks: of.tasks,
            has_letters: false,
            is_matched: of.has_pattern(),
            has_one_lane: of.keyed_changes().is_some_and(|it| it.keeps_positions()),
        }
    }

    pub(super) fn letters(of: &Definition) -> Input {
        Input {
            group: of.group() + ".resend",
            topic: of.dead_letter_topic.clone(),
            tasks: 1,
            has_letters: true,
            is_matched: false,
            has_one_lane: false,
        }
    }

    /// The task whose transactional id writes a lane. The topics of a pattern start at different tasks.
    pub(super) fn task_of(&self, lane: u32, header: &Header) -> u32 {
        let first = if self.is_matched { digest(self.topic.as_bytes()) >> 32 } else { 0 };
        ((first + u64::from(lane)) % u64::from(header.tasks)) as u32
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) delivery_id: u128,
    pub(super) topic_id: u128,
    pub(super) tasks: u32,
    /// The latest version of the definition that has started.
    pub(super) version: u64,
    /// Later partitions were added, and start at offset 0.
    pub(super) partitions: i32,
    /// The number of the open or next batch.
    pub(super) number: u64,
    /// The time of the open plan, and a digest of the settings and schemas that decide its result.
    pub(super) plan: Option<(i64, u64)>,
    /// The results of the transform for the open plan.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) staged: Option<Staged>,
    /// The earliest time of a further plan.
    pub(super) time_ms_min: i64,
    /// Set if the topic has fewer lanes than the delivery has tasks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lanes: Option<u32>,
    /// The lane has ended, because `version` has another number of tasks.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) is_sealed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) mostly_rejected: Option<MostlyRejected>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) tables: KnownTables,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) overflowed: Overflowed,
    /// Only for dead letters: the latest version of the definition that was a dismissal.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) dismissed_in: u64,
    /// See `Batch::history`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) history: u64,
    /// See `Task::failover`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) failover: u32,
}

impl Header {
    /// Counts the latest fields without their names until the others fit.
    pub(super) fn limit_overflowed(&mut self) {
        let fields = &mut self.overflowed.fields;
        let mut unnamed = OverflowedField::default();
        while !fields.is_empty()
            && serde_json::json!((&self.tables, &fields)).to_string().len() > NAMES_BYTES_MAX
        {
            unnamed.rows += fields.pop().map_or(0, |it| it.rows);
        }
        if unnamed.rows > 0 {
            unnamed.add_to(fields);
        }
    }

    pub(super) fn lane_count(&self) -> u32 {
        self.lanes.unwrap_or(self.tasks)
    }

    pub(super) fn has_lanes_of(&self, other: &Header) -> bool {
        (self.topic_id, self.tasks, self.lanes) == (other.topic_id, other.tasks, other.lanes)
    }

    /// Those of a lane, if the topic has `count`.
    pub(super) fn partitions_of(&self, lane: u32, count: i32) -> impl Iterator<Item = i32> + use<> {
        (lane as i32..count).step_by(self.lane_count() as usize)
    }
}

/// The values that went to the overflow column since the last dismissal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Overflowed {
    /// That of the definition when the latest ones were written.
    pub(super) version: u64,
    pub(super) fields: Vec<OverflowedField>,
}

/// A batch of which most records became dead letters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MostlyRejected {
    /// That of the definition. A resend or a dismissal in a later one ends the problem.
    pub(super) version: u64,
    pub(super) rejected: usize,
    pub(super) records: usize,
    /// That of the first one.
    pub(super) reason: String,
}

/// The record at the offset of a partition was rejected, and the partition waits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Stop {
    pub(super) since_ms: i64,
    pub(super) reason: String,
    /// A further rejection makes it a dead letter.
    pub(super) is_skipped: bool,
    /// How often `skip` had this position before the stop, for example for a former topic with this name.
    pub(super) former_skips: usize,
}

/// Two such reasons fit the metadata of an offset beside the largest header.
pub(crate) fn short_reason(reason: &str) -> String {
    reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].replace(char::is_control, " ")
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Metadata {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) header: Option<Header>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) end: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) stop: Option<Stop>,
    /// `admin::functions::stored` reads it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) function_error: Option<String>,
}

/// With its escapes, it must fit the 4 KiB of an offset's metadata.
pub(super) fn short_error(error: &TaskError) -> String {
    const BYTES_MAX: usize = 1500;
    let text = error.to_string();
    text[..text.floor_char_boundary(BYTES_MAX)].to_owned()
}

pub(super) fn digest(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(
        *aws_lc_rs::digest::digest(&SHA256, bytes).as_ref().first_chunk().expect("a digest has 32 bytes"),
    )
}

/// The metadata of a saved offset for a restored cluster. `topic_ids` are the former id of the topic and the new one.
///
/// The restored topic uses offsets again for other records. The task therefore starts under a new delivery id and
/// without its plan, so that no destination takes a new batch for one that it has.
pub fn restored_metadata(saved: &str, delivery_id: Uuid, topic_ids: (Uuid, Uuid), partitions: i32) -> String {
    let saved = serde_json::from_str::<Metadata>(saved).ok().and_then(|it| it.header);
    let header = saved.filter(|it| it.topic_id == topic_ids.0.0).map(|saved| Header {
        delivery_id: delivery_id.0,
        topic_id: topic_ids.1.0,
        version: 0,
        partitions: saved.partitions.min(partitions),
        number: 0,
        plan: None,
        staged: None,
        is_sealed: false,
        mostly_rejected: None,
        ..saved
    });
    serde_json::to_string(&Metadata { header, ..Metadata::default() }).expect("it has no maps")
}

/// Of one lane.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) header: Header,
    /// The first undelivered offset of each partition.
    pub(super) offsets: BTreeMap<i32, i64>,
    /// The ends of the open plan.
    pub(super) ends: BTreeMap<i32, i64>,
    /// Why a function does not finish the records of a partition.
    pub(super) errors: BTreeMap<i32, String>,
    pub(super) stops: BTreeMap<i32, Stop>,
}

impl Progress {
    /// Of all lanes, with a new delivery id and without offsets.
    pub(super) fn new(kafka: &Connections, input: &Input, topic: (Uuid, i32), version: u64) -> Progress {
        let (Uuid(topic_id), partitions) = topic;
        let tasks = input.tasks;
        let lanes = Some(if input.has_one_lane { 1 } else { partitions.unsigned_abs() })
            .filter(|count| *count < tasks);
        let header = Header { topic_id, tasks, version, partitions, lanes, ..Header::default() };
        let mut all = Progress { header, ..Progress::default() };
        all.change_id(kafka);
        all
    }

    /// In an ordered topic, all partitions wait for a rejected record, because later changes may depend on it.
    pub(super) fn waits(&self, partition: i32, input: &Input) -> bool {
        self.stops.contains_key(&partition) || input.has_one_lane && !self.stops.is_empty()
    }

    /// Keeps only the partitions that advance.
    pub(super) fn set_ends(&mut self, mut ends: BTreeMap<i32, i64>) {
        ends.retain(|partition, end| *end > self.offsets[partition]);
        self.ends = ends;
    }

    /// Keeps a plan that is already open.
    pub(super) fn open_plan(&mut self, kafka: &Connections, topic: &str, lane: u32, digest: u64) -> Plan {
        let time_ms = kafka.host.clock().wall_ms().max(self.header.time_ms_min);
        let (time_ms, _) = *self.header.plan.get_or_insert((time_ms, digest));
        let plan = Plan {
            delivery_id: Uuid(self.header.delivery_id),
            topic: topic.to_owned(),
            // Destinations identify a record by this id and its offset, which a fail-over uses again.
            topic_id: Uuid(self.header.topic_id ^ u128::from(self.header.failover)),
            task: lane,
            number: self.header.number,
            offsets: self.ends.iter().map(|(index, end)| (*index, self.offsets[index]..*end)).collect(),
            time_ms,
        };
        self.header.time_ms_min = self.header.time_ms_min.max(plan.next_time_ms());
        plan
    }

    pub(super) fn finish_plan(&mut self) {
        self.stops.retain(|partition, _| !self.ends.contains_key(partition));
        self.offsets.append(&mut self.ends);
        self.header.number += 1;
        self.header.plan = None;
        self.header.staged = None;
        self.errors.clear();
    }

    /// Continues at the offsets before the plan, whether or not the destination has its batch.
    pub(super) fn drop_plan(&mut self, kafka: &Connections) {
        self.ends.clear();
        self.finish_plan();
        self.change_id(kafka);
    }

    /// Under the old id, a destination would take the next batch for one that it has.
    pub(super) fn change_id(&mut self, kafka: &Connections) {
        self.header.delivery_id = Uuid::from_random(|| kafka.host.entropy().u128()).0;
        self.header.number = 0;
        self.header.plan = None;
    }

    /// The rules on which destinations rely to recognize a batch.
    pub(super) fn assert_follows(&self, former: &Progress) {
        let header = &self.header;
        assert!(header.has_lanes_of(&former.header) && header.version >= former.header.version);
        assert!(header.time_ms_min >= former.header.time_ms_min, "the times of plans rise");
        assert!(header.plan.is_some() || self.ends.is_empty(), "only a plan has ends");
        assert!(header.plan.is_none() || !header.is_sealed, "a sealed lane has no plan");
        assert!(self.ends.iter().all(|(partition, end)| *end > self.offsets[partition]), "a plan advances");
        if header.delivery_id != former.header.delivery_id {
            assert!(header.number == 0, "a new id counts its batches from 0");
        } else if header.number != former.header.number {
            assert!(
                header.number == former.header.number + 1 && former.header.plan.is_some(),
                "each batch has a plan"
            );
            for (partition, start) in &former.offsets {
                let end = former.ends.get(partition).unwrap_or(start);
                assert!((*start..=*end).contains(&self.offsets[partition]), "a batch ends within its plan");
            }
        } else if former.header.plan.is_some() {
            let is_same = header.plan == former.header.plan
                && self.ends == former.ends
                && self.offsets == former.offsets;
            assert!(is_same, "an open plan does not change");
        }
    }

    /// The offsets that differ from those of `stored`, and always the one with the header.
    pub(super) fn changes_from(&self, stored: &Progress, topic: &str) -> Positions {
        let topic = Str::from(topic);
        let mut changes = Positions::new();
        for (at, (partition, offset)) in self.offsets.iter().enumerate() {
            let metadata = Metadata {
                header: (at == 0).then(|| self.header.clone()),
                end: self.ends.get(partition).copied(),
                stop: self.stops.get(partition).cloned(),
                function_error: self.errors.get(partition).cloned(),
            };
            let is_stored = stored.offsets.get(partition) == Some(offset)
                && stored.ends.get(partition) == metadata.end.as_ref()
                && stored.stops.get(partition) == metadata.stop.as_ref()
                && stored.errors.get(partition) == metadata.function_error.as_ref();
            if at == 0 || !is_stored {
                let metadata = serde_json::to_string(&metadata).expect("it has no maps").into();
                changes.insert(
                    (topic.clone(), *partition),
                    CommittedOffset { offset: *offset, leader_epoch: -1, metadata },
                );
            }
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RELEASED: &str = r#"{"header":{"delivery_id":1,"topic_id":2,"tasks":1,"version":3,"partitions":1,"number":4,"plan":[5,6],"time_ms_min":7},"end":8}"#;

    fn planned() -> Progress {
        let header = serde_json::from_str::<Metadata>(RELEASED).unwrap().header.unwrap();
        Progress { header, offsets: [(0, 2)].into(), ends: [(0, 8)].into(), ..Progress::default() }
    }

    fn text(progress: &Progress) -> String {
        progress.changes_from(&Progress::default(), "t").pop_first().unwrap().1.metadata.to_string()
    }

    #[test]
    fn a_plain_delivery_stores_the_metadata_of_release_0_2() {
        assert_eq!(text(&planned()), RELEASED);
    }

    #[test]
    fn the_largest_metadata_leaves_room_for_long_numbers_and_a_transform() {
        let mut progress = planned();
        let reason = short_reason(&"\"".repeat(5000));
        progress.header.mostly_rejected =
            Some(MostlyRejected { version: 0, rejected: 2, records: 2, reason: reason.clone() });
        progress.stops.insert(0, Stop { since_ms: 0, reason, is_skipped: false, former_skips: 0 });
        (0..1000).for_each(|number| _ = progress.header.tables.admit(&[number.to_string()], 400));
        assert!(text(&progress).len() < 4096 - 500, "{}", text(&progress).len());
        let field = |at| OverflowedField { field: format!("\"{at}"), rows: 2, ..OverflowedField::default() };
        progress.header.overflowed.fields = (0..100).map(field).collect();
        progress.header.limit_overflowed();
        assert!(text(&progress).len() < 4096 - 400, "{}", text(&progress).len());
        assert_eq!(progress.header.overflowed.fields.iter().map(|it| it.rows).sum::<u64>(), 200);
    }

    #[test]
    #[should_panic(expected = "an open plan does not change")]
    fn a_plan_cannot_get_other_ends_under_its_id() {
        Progress { ends: [(0, 9)].into(), ..planned() }.assert_follows(&planned());
    }
}
