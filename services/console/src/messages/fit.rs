//! Compares a new message with those in its topic, and warns if consumers would not treat it as the user expects.
//!
//! Clients partition keys differently, so the check searches for the key instead of guessing the partitioner. It reads
//! a limited amount. For a tombstone, which fails silently, an incomplete search is a warning too.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::producer::partition_for_key;
use protocol::access::Operation;
use protocol::batch::{Record, RecordHeader};

use super::decode::{Decoder, Evidence, Part};
use super::filter::{Filter, format_bytes};
use super::read::{self, Query, Start};
use super::scan::{Limits, Row};
use super::source::{Source, Uncommitted};
use super::write::Message;
use crate::prelude::*;
use crate::topic::Topic;

const SAMPLE_LIMITS: Limits = Limits { rows: 50, bytes: 4 << 20 };
const SEARCH_LIMITS: Limits = Limits { rows: 50, bytes: 16 << 20 };
const SEARCH_STEPS_MAX: usize = 4;
/// Longer keys are not searched.
const KEY_BYTES_MAX: usize = 10_000;

/// What the check keeps of a message.
struct Shape {
    key: Option<Vec<u8>>,
    /// Whether the value has a schema id. None for a tombstone.
    is_framed: Option<bool>,
}

impl Shape {
    fn of(key: Option<&[u8]>, value: Option<&[u8]>, headers: &[RecordHeader]) -> Shape {
        let is_framed = |value| matches!(Part::Value.framed(value, headers), Some(Ok((_, Evidence::Strong))));
        Shape {
            key: key.filter(|key| key.len() <= KEY_BYTES_MAX).map(<[u8]>::to_vec),
            is_framed: value.map(is_framed),
        }
    }

    fn of_record(record: &Record, _: &mut Decoder) -> Shape {
        Shape::of(record.key.as_deref(), record.value.as_deref(), &record.headers)
    }
}

/// The newest messages that match a filter.
#[derive(Default)]
struct Found {
    rows: Vec<Row<Shape>>,
    /// Whether there are no others.
    is_all: bool,
}

/// Sentences for the user. Without a partition, the key selects one.
pub(crate) async fn warnings(
    visit: &Visit,
    topic: &Topic,
    message: &Message,
    partition: Option<i32>,
) -> Vec<String> {
    let new = Shape::of(message.key.as_deref(), message.value.as_deref(), &message.headers);
    let (source, count) = (Source::uncommitted(visit, topic), topic.partitions.len());
    let sample = Box::pin(newest(source, Filter::default(), SAMPLE_LIMITS, 1)).await.unwrap_or_default();
    let mut warnings = Vec::from_iter(of_framing(&new, &sample.rows));
    let Some(key) = &new.key else { return warnings };
    let filter = Filter::parse("", &format_bytes(key), "", "").expect("every key can be entered");
    let same_key =
        Box::pin(newest(source, filter, SEARCH_LIMITS, SEARCH_STEPS_MAX)).await.unwrap_or_default();
    let target = partition.unwrap_or_else(|| partition_for_key(key, count));
    warnings.extend(of_key(key, target, &same_key.rows));
    if count > 1 && same_key.rows.is_empty() && !same_key.is_all {
        let is_elsewhere = |row: &Row<Shape>| {
            row.summary.key.as_ref().is_some_and(|key| partition_for_key(key, count) != row.partition)
        };
        let unknown = format!(
            "The record goes to partition {target}, but the console could not find out which partition has this key."
        );
        if partition.is_none() && sample.rows.iter().any(is_elsewhere) {
            warnings.push(format!(
                "{unknown} The producers of this topic select partitions differently than the console."
            ));
        } else if new.is_framed.is_none() {
            warnings.push(format!("{unknown} A tombstone deletes the key only in its own partition."));
        }
    }
    warnings
}

/// None if the topic cannot be read.
async fn newest(source: Source<'_>, filter: Filter, limits: Limits, steps_max: usize) -> Option<Found> {
    source.topic.require(Operation::Read).ok()?;
    let mut query = Query { filter, ..Query::new(Start::Newest, source.topic.indexes(), limits) };
    let mut found = Found::default();
    for _ in 0..steps_max {
        let step = read::step(source, &query, Arc::new(Shape::of_record)).await.ok()?;
        let is_last = step.scan.is_complete();
        found.is_all = step.scan.unread() == 0 && step.scan.failures.is_empty();
        found
            .rows
            .extend(step.scan.rows.into_iter().filter(|row| row.uncommitted != Some(Uncommitted::Aborted)));
        query.cursor = step.cursor;
        if is_last {
            break;
        }
    }
    Some(found)
}

/// Warns if the value lacks the schema id that at least half of the newest values have.
fn of_framing(new: &Shape, sample: &[Row<Shape>]) -> Option<String> {
    let values = || sample.iter().filter_map(|row| row.summary.is_framed);
    let (framed, all) = (values().filter(|is_framed| *is_framed).count(), values().count());
    (new.is_framed == Some(false) && framed > 0 && framed * 2 >= all).then(|| {
        format!(
            "{framed} of the {all} newest values have a schema id, as Avro, Protobuf and JSON Schema serializers write \
             it. This value has none, so consumers that use the schema will fail on it."
        )
    })
}

/// Warns if the key has a value in another partition, or with other bytes. `same_key` is newest first.
fn of_key(key: &[u8], target: i32, same_key: &[Row<Shape>]) -> Option<String> {
    let mut has_value = BTreeMap::new();
    for row in same_key {
        has_value
            .entry((row.partition, row.summary.key.as_deref()?))
            .or_insert(row.summary.is_framed.is_some());
    }
    let ((partition, stored), _) =
        has_value.into_iter().find(|(place, has_value)| *has_value && *place != (target, key))?;
    let consequence = "A new value does not replace the old one, and a tombstone does not delete it.";
    Some(match stored == key {
        true => format!(
            "This key is in partition {partition}, but the record goes to partition {target}. {consequence}"
        ),
        false => format!(
            "Partition {partition} has a key that looks like this one, but has other bytes: `{}`. {consequence}",
            format_bytes(stored)
        ),
    })
}
