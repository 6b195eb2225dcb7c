//! Before a reset, dismisses the dead letters whose resend would store a record twice.
//!
//! An offset dismisses all letters before it, so those that must keep waiting are written again in its transaction.

use std::collections::BTreeMap;

use client::consumer::Connections;
use protocol::Uuid;
use wire::client::{EARLIEST, LATEST};

use super::journal::Journal;
use super::lanes::{Lanes, Scope};
use super::ledger::{Input, Progress};
use super::source::{Source, offsets_at};
use super::{TaskError, describe, letters};
use crate::batch::Record;
use crate::definition::Definition;

const STEP_BYTES: usize = 1 << 20;

pub(super) struct OutdatedLetters<'a> {
    pub(super) kafka: &'a Connections,
    pub(super) definition: &'a Definition,
    /// By topic id and partition: the letters of records from this offset on are outdated.
    pub(super) starts: BTreeMap<(Uuid, i32), i64>,
}

impl OutdatedLetters<'_> {
    pub(super) async fn dismiss(&self) -> Result<(), TaskError> {
        let input = Input::letters(self.definition);
        let (topic_id, partitions) = describe(self.kafka, &input.topic).await?;
        let earliest = offsets_at(self.kafka, &input.topic, 0..partitions, EARLIEST).await?;
        let ends = offsets_at(self.kafka, &input.topic, 0..partitions, LATEST).await?;
        if earliest == ends {
            return Ok(());
        }
        let session = Journal::new(self.kafka, &input.group, 0).open().await?;
        let stored = Lanes::read(self.kafka, &input, Scope::All).await?.progress(0).unwrap_or_default();
        let mut next = Progress::new(self.kafka, &input, (topic_id, partitions), stored.header.version);
        next.header.overflowed = stored.header.overflowed;
        next.header.dismissed_in = stored.header.dismissed_in;
        next.offsets = earliest;
        for (partition, offset) in &mut next.offsets {
            *offset = stored.offsets.get(partition).map_or(*offset, |handled| (*handled).max(*offset));
        }
        for (partition, end) in ends {
            let start = next.offsets[&partition];
            let up_to = |end| Source::of_range(self.kafka, (&input.topic, topic_id), partition, start..end);
            let mut source = up_to(self.end_of_outdated(up_to(end)).await?);
            while !source.is_finished() {
                let read = source.read_some(usize::MAX, STEP_BYTES).await?;
                let transaction = session.begin().await?;
                for letter in read.records {
                    if self.is_outdated(&letter) == Some(false) {
                        letters::produce(&transaction.producer, &input.topic.as_str().into(), letter).await?;
                    }
                }
                next.offsets.extend(read.ends);
                transaction.commit(next.changes_from(&Progress::default(), &input.topic)).await?;
            }
        }
        Ok(())
    }

    /// None if the letter is not one of this delivery.
    fn is_outdated(&self, letter: &Record) -> Option<bool> {
        letters::topic_of(self.definition, letter)?;
        let origin = letters::origin_of(letter)?;
        Some(
            self.starts
                .get(&(origin.topic_id, origin.partition))
                .is_some_and(|start| origin.offset >= *start),
        )
    }

    async fn end_of_outdated(&self, mut source: Source) -> Result<i64, TaskError> {
        let mut end = 0;
        while !source.is_finished() {
            let letters = source.read_some(usize::MAX, STEP_BYTES).await?.records;
            end =
                letters.iter().rfind(|it| self.is_outdated(it) == Some(true)).map_or(end, |it| it.offset + 1);
        }
        Ok(end)
    }
}
