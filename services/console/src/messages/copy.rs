//! Copies selected messages to another topic, or dead letters back to their source.
//!
//! Keys and values are copied byte for byte, in offset order. The copies get the current time, because an old
//! timestamp could make retention delete them immediately.

use std::collections::{BTreeMap, BTreeSet};

use protocol::batch::Record;

use super::HEADERS_MAX;
use super::dead_letter::{Origin, is_dead_letter_header};
use super::source::{Selected, Source};
use super::write::{Message, Writer};
use crate::prelude::*;
use crate::workers;

/// Partitions and offsets.
pub(crate) type Selection = BTreeSet<(i32, i64)>;

#[derive(Clone, Copy)]
pub(crate) enum Headers {
    All,
    WithoutDeadLetter,
    None,
}

/// The first selected message and the others in its batch.
pub(crate) async fn first_records(
    source: Source<'_>,
    partition: i32,
    selection: &Selection,
) -> Result<Selected, Problem> {
    let offsets: Vec<i64> = selection.range(..=(partition, i64::MAX)).map(|(_, offset)| *offset).collect();
    source.records(partition, &offsets).await
}

/// What the user must know about the selected messages.
#[derive(Default)]
pub(crate) struct Survey {
    /// The number of dead letters by the topic that they came from. Empty if any message is not a dead letter.
    pub(crate) origins: BTreeMap<String, usize>,
    /// The number of messages of aborted and open transactions.
    pub(crate) uncommitted: usize,
    /// The first message with a value and the first tombstone, by whether they have a value.
    pub(crate) examples: BTreeMap<bool, Message>,
}

pub(crate) async fn survey(source: Source<'_>, mut selection: Selection) -> Result<Survey, Problem> {
    let (mut survey, count) = (Survey::default(), selection.len());
    while let Some(&(partition, _)) = selection.first() {
        let _permit = workers::reserve_reader(source.visit).await?;
        let Selected { records, uncommitted } = first_records(source, partition, &selection).await?;
        survey.uncommitted += uncommitted.map_or(0, |_| records.len());
        for record in records {
            selection.remove(&(partition, record.offset.0));
            if let Some(origin) = Origin::of(&record) {
                *survey.origins.entry(origin.topic).or_default() += 1;
            }
            let Record { key, value, headers, .. } = record;
            survey.examples.entry(value.is_some()).or_insert(Message { key, value, headers });
        }
    }
    if survey.origins.values().sum::<usize>() < count {
        survey.origins.clear();
    }
    Ok(survey)
}

pub(crate) struct Copier<'a> {
    source: Source<'a>,
    /// None sends each message to the topic and partition that its headers name.
    target: Option<&'a str>,
    headers: Headers,
    /// Whether messages of aborted and open transactions may become committed copies.
    allows_uncommitted: bool,
    writers: BTreeMap<String, Writer>,
}

impl<'a> Copier<'a> {
    pub(crate) fn new(
        source: Source<'a>,
        target: Option<&'a str>,
        headers: Headers,
        allows_uncommitted: bool,
    ) -> Copier<'a> {
        Copier { source, target, headers, allows_uncommitted, writers: BTreeMap::new() }
    }

    /// Stops at the first error. The selection then contains the messages that are left.
    pub(crate) async fn run(mut self, selection: &mut Selection) -> Result<(), Problem> {
        while let Some(&(partition, _)) = selection.first() {
            let _permit = workers::reserve_reader(self.source.visit).await?;
            let Selected { records, uncommitted } = first_records(self.source, partition, selection).await?;
            for record in records {
                let offset = record.offset.0;
                self.copy(record, uncommitted.is_some()).await?;
                selection.remove(&(partition, offset));
            }
        }
        Ok(())
    }

    async fn copy(&mut self, mut record: Record, mut is_uncommitted: bool) -> Result<(), Problem> {
        let (visit, offset) = (self.source.visit, record.offset);
        let refuse = |why: &str| Problem::invalid(format!("The record at offset {offset} {why}."));
        let origin = if self.target.is_none() { Origin::of(&record) } else { None };
        let name = self.target.or(origin.as_ref().map(|origin| origin.topic.as_str()));
        let name = name.ok_or_else(|| refuse("does not name a source topic"))?;
        if !self.writers.contains_key(name) {
            self.writers.insert(name.to_owned(), Writer::open(visit, name).await?);
        }
        let writer = self.writers.get_mut(name).expect("it was inserted above");
        let partition = origin.as_ref().and_then(|origin| origin.partition);
        let partition = partition.filter(|index| writer.topic.partition(*index).is_some());
        if let Some(origin) = origin.filter(|origin| origin.is_pointer) {
            let (partition, offset) =
                partition.zip(origin.offset).ok_or_else(|| refuse("does not name its original"))?;
            let mut original =
                Source::uncommitted(visit, &writer.topic).records(partition, &[offset]).await?;
            record = original.records.remove(0);
            is_uncommitted |= original.uncommitted.is_some();
        }
        if is_uncommitted && !self.allows_uncommitted {
            return Err(refuse("or its original belongs to an aborted or open transaction"));
        }
        let Record { key, value, mut headers, .. } = record;
        match self.headers {
            Headers::None => headers.clear(),
            _ if headers.len() > HEADERS_MAX => return Err(refuse("has too many headers")),
            Headers::WithoutDeadLetter => headers.retain(|header| !is_dead_letter_header(header)),
            Headers::All => {}
        }
        writer.write(visit, partition, Message { key, value, headers }).await?;
        Ok(())
    }
}
