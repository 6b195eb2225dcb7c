//! Stores the rows of a batch, and commits them.

use std::collections::{BTreeMap, BTreeSet};

use iceberg::{Commit, DataFile, Guesses, LogUpdate, Offsets, Removal, Schema, Table};

use super::appends::Appends;
use super::creation::EarlyDeletes;
use super::files::Files;
use super::history::Effects;
use super::selection::{Selection, Target};
use super::{assembly, commit_name, note};
use crate::destination::{Failure, Rejection};

/// The stored rows of a batch. They can be committed again after a conflict.
pub(super) struct Written {
    schema: Schema,
    guesses: Guesses,
    files: Vec<DataFile>,
    /// The offsets after the records that it covers.
    ends: BTreeMap<i32, i64>,
    pub(super) effects: Effects,
    pub(super) rejections: Vec<Rejection>,
}

pub(super) enum Outcome {
    Written(Box<Written>),
    /// The table must first be rewritten for this schema.
    NeedsRewrite(Schema, Guesses),
}

/// `indexes` are the records that the table lacks.
pub(super) async fn write(
    target: &Target<'_>,
    table: &Table,
    early: &EarlyDeletes,
    indexes: &[usize],
) -> Result<Outcome, Failure> {
    let mut accepted = indexes.to_vec();
    let mut rejections = Vec::new();
    let mut end = target.batch.records.len();
    let mut written = loop {
        let found = match attempt(target, table, early, &accepted).await? {
            Ok(Outcome::Written(written)) => break written,
            Ok(outcome) => return Ok(outcome),
            Err(found) => note::in_order(found),
        };
        if target.stops {
            end = target.batch.record_start(found[0].index);
            accepted.retain(|index| *index < end);
            rejections = found[..1].to_vec();
        } else {
            let rejected: BTreeSet<_> = found.iter().map(|it| it.index).collect();
            accepted.retain(|index| !rejected.contains(index));
            rejections.extend(found);
        }
    };
    rejections.append(&mut written.rejections);
    assert!(!target.stops || rejections.len() <= 1, "a batch stops at its first rejection");
    written.rejections = note::in_order(rejections);
    let records = &target.batch.records;
    let covered = &indexes[..indexes.partition_point(|index| *index < end)];
    let runs = covered.chunk_by(|one, next| records[*one].partition == records[*next].partition);
    let last = runs.map(|run| &records[run[run.len() - 1]]).map(|it| (it.partition, it.offset));
    for (partition, offset) in early.keys().copied().chain(last) {
        written.ends.insert(partition, offset + 1);
    }
    Ok(Outcome::Written(written))
}

/// The inner error has rejections that need another attempt without their records.
async fn attempt(
    target: &Target<'_>,
    table: &Table,
    early: &EarlyDeletes,
    indexes: &[usize],
) -> Result<Result<Outcome, Vec<Rejection>>, Failure> {
    let (writers, mut selection) = match Appends::encode(target, indexes).await {
        Some(encoded) => encoded,
        None => (BTreeMap::new(), Selection::new(target, table, early, indexes).await),
    };
    if !selection.replaced_columns(target).is_empty() {
        // The batch finds its twins again after the rewrite.
        selection.schema.twins.clone_from(&target.schema.twins);
        return Ok(Ok(Outcome::NeedsRewrite(selection.schema, selection.guesses)));
    }
    if target.stops && !selection.rejections.is_empty() {
        return Ok(Err(selection.rejections));
    }
    let mut files = Files::new(table, target.base);
    for (partition, writer) in writers {
        files.add(partition, writer).await?;
    }
    let late = Box::pin(assembly::write(target, table, &selection, &mut files)).await?;
    if !late.is_empty() {
        return Ok(Err(late));
    }
    let Selection { schema, guesses, effects, rejections, .. } = selection;
    let written =
        Written { schema, guesses, files: files.finish().await?, ends: BTreeMap::new(), effects, rejections };
    Ok(Ok(Outcome::Written(Box::new(written))))
}

impl Written {
    async fn removal(&self, target: &Target<'_>, table: &Table) -> Result<Removal, Failure> {
        let mut keys: Vec<_> = self.effects.changes.keys().copied().collect();
        if self.effects.has_truncate() {
            if table.keys().all(|key| self.effects.removes(table, key)) {
                return Ok(table.removal_of_all());
            }
            keys = table.keys().filter(|key| self.effects.removes(table, *key)).collect();
            keys.dedup();
        }
        Ok(Box::pin(table.write_removal(target.base, &keys, target.settings.copies_on_write)).await?)
    }

    /// False after a conflict.
    pub(super) async fn commit(
        &self,
        target: &Target<'_>,
        table: &mut Table,
        mut offsets: Offsets,
    ) -> Result<bool, Failure> {
        let Written { effects, ends, .. } = self;
        // The record at which a batch stops is beyond its offsets, so a repetition decides on it again.
        let rejections = if target.stops { &[] } else { &self.rejections[..] };
        if self.files.is_empty()
            && effects.changes.is_empty()
            && !effects.has_truncate()
            && rejections.is_empty()
            && self.schema.columns == target.schema.columns
            && self.guesses.columns == target.base.guesses().columns
        {
            return Ok(true);
        }
        let removal = self.removal(target, table).await?;
        for (partition, end) in ends {
            let earlier = offsets.next.insert(*partition, *end);
            assert!(earlier < Some(*end), "the offsets of a table only rise");
        }
        let log = LogUpdate { changes: &effects.changes, truncate: effects.last_truncate, ends };
        let commit = Commit {
            name: &commit_name(&target.batch.plan),
            note: Some(&note::write(target.batch, rejections)),
            schema: &self.schema,
            added: self.files.iter().chain(&removal.added).collect(),
            removed: removal.removed,
            offsets: Some(offsets),
            log: target.settings.changes.keeps_positions().then_some(log),
            guesses: self.guesses.clone(),
            merges_manifests: target.settings.maintenance.is_some(),
        };
        Ok(table.commit(target.base, commit).await?)
    }
}
