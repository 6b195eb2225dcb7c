//! Writes rejected records to the dead-letter topic, and turns dead letters into records again.

mod row_set;

use admin::Client;
use bytes::Bytes;
use client::consumer::Connections;
use client::producer::{NewRecord, Producer, ProducerOptions};
use protocol::batch::RecordHeader;
use protocol::{Str, Uuid};

pub(super) use self::row_set::RowSet;
use super::source::{Source, size_bytes};
use super::{TaskError, connections, describe, topics};
use crate::batch::{Origin, Record};
use crate::definition::Definition;
use crate::function::writer::Writer;
use crate::unpacking::Unpacking;

/// A larger letter has a record batch of its own. The dead-letter topic must accept twice this size.
const BATCH_BYTES: usize = 16 << 10;
const REASON_BYTES_MAX: usize = 1000;

/// They follow the record's own headers.
const HEADERS: [&str; 8] = [
    "weir.delivery",
    "weir.reason",
    "weir.topic",
    "weir.topic.id",
    "weir.partition",
    "weir.offset",
    "weir.timestamp",
    "weir.truncated",
];

/// It precedes `HEADERS` if the destination has stored the other rows of the record.
const ROWS_HEADER: &str = "weir.rows";

pub(super) fn producer_options() -> ProducerOptions {
    ProducerOptions { batch_bytes: BATCH_BYTES, buffer_bytes_max: 1 << 20, ..Default::default() }
}

pub(super) struct Letter<'a> {
    pub(super) record: &'a Record,
    pub(super) reason: &'a str,
    topic: &'a str,
    origin: Origin,
    /// The rejected rows. None stands for all.
    pub(super) rows: Option<&'a RowSet>,
}

impl<'a> Letter<'a> {
    pub(super) fn new(topic: &'a str, topic_id: Uuid, record: &'a Record, reason: &'a str) -> Letter<'a> {
        let own = Origin { topic_id, partition: record.partition, offset: record.offset };
        Letter { record, reason, topic, rows: None, origin: record.origin.as_deref().copied().unwrap_or(own) }
    }
}

/// Writes letters outside of a transaction, and creates their topic if it is missing.
pub(crate) async fn write(
    client: &Client,
    writer: &Writer,
    of: &Definition,
    records: &[Record],
    reason: &str,
) -> Result<(), TaskError> {
    topics::create_if_missing(client, &of.dead_letter_topic, &topics::OF_DEAD_LETTERS).await?;
    let (kafka, mut bytes_max) = (connections(client), usize::MAX);
    let (topic_id, _) = describe(&kafka, &of.topic).await?;
    let letters: Vec<_> =
        records.iter().map(|record| Letter::new(&of.topic, topic_id, record, reason)).collect();
    // A letter that may be too large is sent alone, so that the next attempt repeats no other.
    for letters in letters.chunk_by(|a, b| size_bytes(a.record).max(size_bytes(b.record)) <= BATCH_BYTES) {
        while let Err(error) = write_once(&kafka, writer, of, letters, bytes_max).await {
            bytes_max = lower_limit(letters, bytes_max, &error).ok_or(error)?;
        }
    }
    Ok(())
}

async fn write_once(
    kafka: &Connections,
    writer: &Writer,
    of: &Definition,
    letters: &[Letter<'_>],
    bytes_max: usize,
) -> Result<(), TaskError> {
    let producer = writer.take_producer().await?;
    send(kafka, &producer, of, letters, bytes_max).await?;
    Ok(producer.flush().await.map(|()| writer.keep(producer))?)
}

/// The `bytes_max` for the next attempt, if that can help. Reading the topic's limit would need a further permission.
pub(super) fn lower_limit(letters: &[Letter<'_>], bytes_max: usize, error: &TaskError) -> Option<usize> {
    let largest = letters.iter().map(|it| size_bytes(it.record)).filter(|bytes| *bytes <= bytes_max).max()?;
    (matches!(error, TaskError::TooLarge(_)) && largest > BATCH_BYTES).then_some(largest - largest / 16)
}

/// Queues letters in the producer. A record above `bytes_max` leaves only its reason and origin.
pub(super) async fn send(
    kafka: &Connections,
    producer: &Producer,
    of: &Definition,
    letters: &[Letter<'_>],
    bytes_max: usize,
) -> Result<(), TaskError> {
    if letters.is_empty() {
        return Ok(());
    }
    let (_, partitions) = describe(kafka, &of.dead_letter_topic).await?;
    let topic = Str::from(of.dead_letter_topic.as_str());
    for Letter { record, reason, topic: source, origin, rows } in letters {
        let is_whole = size_bytes(record) <= bytes_max;
        let values = [
            of.name.clone(),
            reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].to_owned(),
            (*source).to_owned(),
            origin.topic_id.to_string(),
            origin.partition.to_string(),
            origin.offset.to_string(),
            record.timestamp_ms.to_string(),
            (!is_whole).to_string(),
        ];
        let own =
            HEADERS.into_iter().zip(values).map(|(key, value)| (key.to_owned(), Some(Bytes::from(value))));
        let headers = record
            .headers
            .iter()
            .filter(|(key, _)| {
                is_whole
                    || of.unpacking.is_on() && key == crate::batch::PART_HEADER && record.part().is_some()
            })
            .cloned()
            .chain(rows.map(|rows| (ROWS_HEADER.to_owned(), Some(rows.to_string().into()))))
            .chain(own);
        let letter = Record {
            partition: origin.partition % partitions.max(1),
            timestamp_ms: kafka.host.clock().wall_ms(),
            key: record.key.clone().filter(|_| is_whole),
            value: record.value.clone().filter(|_| is_whole),
            headers: headers.collect(),
            ..Record::default()
        };
        produce(producer, &topic, letter).await?;
    }
    Ok(())
}

/// Queues one letter for its partition.
pub(super) async fn produce(producer: &Producer, topic: &Str, letter: Record) -> Result<(), TaskError> {
    let Record { partition, timestamp_ms, key, value, headers, .. } = letter;
    let headers: Vec<_> =
        headers.into_iter().map(|(key, value)| RecordHeader { key: key.into(), value }).collect();
    let record = NewRecord { timestamp_ms, key: key.as_deref(), value: value.as_deref(), headers: &headers };
    producer.send(topic, partition, record).await?;
    Ok(())
}

/// The values of `HEADERS`. None if the record is not a dead letter.
fn values_of(letter: &Record) -> Option<[&str; 8]> {
    let mut values = [""; 8];
    for (at, (key, value)) in letter.headers.last_chunk::<8>()?.iter().enumerate() {
        values[at] = str::from_utf8(value.as_deref().filter(|_| key == HEADERS[at])?).ok()?;
    }
    Some(values)
}

/// A truncated letter ends its batch, because the size of its record is unknown.
pub(super) fn weight(letter: &Record) -> usize {
    if matches!(values_of(letter), Some([.., "true"])) { 1 << 30 } else { size_bytes(letter) }
}

/// The topic of a letter's record. None if the letter is not one of this delivery. A pattern may no longer match it.
pub(super) fn topic_of<'a>(of: &Definition, letter: &'a Record) -> Option<&'a str> {
    let [name, _, topic, ..] = values_of(letter)?;
    (name == of.name && metadata::topic_name::check(topic).is_ok() && (of.has_pattern() || topic == of.topic))
        .then_some(topic)
}

pub(super) fn origin_of(letter: &Record) -> Option<Origin> {
    let [.., topic_id, partition, offset, _, _] = values_of(letter)?;
    Some(Origin {
        topic_id: topic_id.parse().ok()?,
        partition: partition.parse().ok().filter(|index| *index >= 0)?,
        offset: offset.parse().ok().filter(|offset| (0..i64::MAX).contains(offset))?,
    })
}

fn take_rows(letter: &mut Record) -> Option<RowSet> {
    letter.headers.last().filter(|(key, _)| key == ROWS_HEADER)?;
    let rows = RowSet::parse(letter.header(ROWS_HEADER)?)?;
    letter.headers.pop();
    Some(rows)
}

pub(super) enum Restored {
    /// With the rows that are missing, unless all are.
    Record(Record, Option<RowSet>),
    /// The letter is truncated, and the topic no longer has its record.
    Deleted(Origin),
    /// Another delivery or producer has written it.
    Foreign,
}

pub(super) async fn restore(
    kafka: &Connections,
    of: &Definition,
    mut letter: Record,
) -> Result<Restored, TaskError> {
    let Some(topic) = topic_of(of, &letter).map(str::to_owned) else { return Ok(Restored::Foreign) };
    let parse = |[.., timestamp, truncated]: [&str; 8]| {
        Some((origin_of(&letter)?, timestamp.parse().ok()?, truncated == "true"))
    };
    let Some((origin, timestamp_ms, is_truncated)) = values_of(&letter).and_then(parse) else {
        return Ok(Restored::Foreign);
    };
    letter.origin = Some(Box::new(origin));
    letter.headers.truncate(letter.headers.len() - HEADERS.len());
    let rows = take_rows(&mut letter);
    if !is_truncated {
        return Ok(Restored::Record(Record { timestamp_ms, ..letter }, rows));
    }
    let (topic_id, partitions) = topics::find(kafka, &topic).await?.unwrap_or_default();
    if topic_id != origin.topic_id || origin.partition >= partitions {
        return Ok(Restored::Deleted(origin));
    }
    let mut source =
        Source::of_range(kafka, (&topic, topic_id), origin.partition, origin.offset..origin.offset + 1);
    let mut records = source.read_some(1, usize::MAX).await?.records;
    if letter.part().is_some() {
        let unpacking = if of.unpacking.is_on() { &of.unpacking } else { &Unpacking::of_aggregates() };
        records = unpacking.apply(records);
        records.retain(|record| record.part() == letter.part());
    }
    Ok(match records.pop() {
        Some(Record { timestamp_ms, key, value, headers, .. }) => {
            Restored::Record(Record { timestamp_ms, key, value, headers, ..letter }, rows)
        }
        None => Restored::Deleted(origin),
    })
}
