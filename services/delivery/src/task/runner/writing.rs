//! Writes the pending records in batches, and commits each batch's result: its offsets, dead letters and stop.

use std::collections::BTreeMap;
use std::sync::Arc;

use admin::deliveries::OverflowedField;
use futures_util::FutureExt;

use super::Runner;
use super::planning::Planned;
use crate::batch::{Batch, Plan, ends_without};
use crate::decoding::RecordDecoder;
use crate::destination::Failure;
use crate::destinations::error_output::{BACKUP, BATCH_EXPIRED};
use crate::task::arrangement::Rejected;
use crate::task::ledger::{Header, MostlyRejected, Progress, short_reason};
use crate::task::letters::Letter;
use crate::task::pending::Pending;
use crate::task::source::Collected;
use crate::task::tables::{Part, batch};
use crate::task::{Step, TaskError};

impl Runner {
    pub(super) async fn write(
        &mut self,
        Collected { records, ends, gaps, .. }: Collected,
    ) -> Result<(), TaskError> {
        self.enter(Step::Planning);
        gaps.into_iter().for_each(|(partition, offsets)| self.note_gap(partition, offsets));
        let mut pending = Pending::new(records, ends);
        if self.input.has_letters {
            return Box::pin(self.write_letters(pending)).await;
        }
        pending.records = self.task.definition.unpacking.apply(pending.records);
        self.write_records(pending).await
    }

    pub(super) async fn write_records(&mut self, pending: Pending) -> Result<(), TaskError> {
        match self.task.transform.is_some() && !pending.records.is_empty() {
            true => Box::pin(self.write_transformed(pending)).await,
            false => self.write_batches(pending).await,
        }
    }

    pub(super) async fn write_batches(&mut self, mut pending: Pending) -> Result<(), TaskError> {
        loop {
            self.running_batch = Some(Arc::clone(&self.task.gate).read_owned().await);
            let result = self.write_batch(&mut pending).boxed().await;
            self.running_batch = None;
            result?;
            pending.keep_open(&self.stored, &self.input);
            if pending.ends.is_empty() {
                return Ok(());
            }
            self.enter(Step::Planning);
            self.note_oldest(&pending.records);
        }
    }

    /// Leaves the records for later batches in `pending`.
    async fn write_batch(&mut self, pending: &mut Pending) -> Result<(), TaskError> {
        let stops_at_rejection = self.stops_at_rejection(pending);
        let Planned { plan, mut progress, decoder, mut arrangement, mut rest } = self.plan(pending).await?;
        self.commit_plan(&progress).await?;
        self.write_backup(&plan, pending).boxed().await?;
        let is_sparse =
            self.task.splits_batches() || self.input.has_letters && self.task.definition.has_pattern();
        let mut parts = arrangement.parts(pending, |fields, records| {
            let plan =
                self.task.routes.as_ref().map_or_else(|| plan.clone(), |it| it.plan_for(&plan, fields));
            Batch { stops_at_rejection, is_sparse, ..batch(plan, &progress, records, &decoder) }
        });
        parts.retain(|part| !is_sparse || !part.batch.records.is_empty());
        self.write_parts(&mut parts, is_sparse).await?;
        self.enter(Step::Committing);
        parts.iter().for_each(|part| self.add_overflows(part, &mut progress.header));
        let has_several_tables = parts.len() > 1;
        let mut stop = arrangement.stop.take();
        let mut rejected = arrangement.finish(pending, parts);
        if self.task.broken.drops_dead_letters || self.task.broken.commits_past_stop && stops_at_rejection {
            rejected.clear();
        }
        // A database would take a gap in the numbers of its batches for a loss.
        let mut needs_new_id = rejected.values().any(|it| it.reason.starts_with(BATCH_EXPIRED));
        if stops_at_rejection && let Some((index, first)) = std::mem::take(&mut rejected).pop_first() {
            // The other tables have got later records, and must take them again after this one.
            needs_new_id = has_several_tables && pending.records.len() > 1;
            rest.splice(..0, pending.records.drain(index..));
            progress.set_ends(ends_without(progress.ends.clone(), &rest));
            stop = Some(first.reason);
        }
        progress.finish_plan();
        if needs_new_id {
            progress.change_id(&self.task.kafka);
        }
        if let Some(reason) = stop {
            self.stop_at(&mut progress, &rest[0], &reason);
        }
        self.commit_result(progress, &plan, pending, &rejected).await?;
        pending.records = rest;
        pending.dropped = 0;
        Ok(())
    }

    fn add_overflows(&self, part: &Part, header: &mut Header) {
        let Header { overflowed, .. } = header;
        let table = self.task.table_name(&self.tables.topic, &part.fields);
        let repaired = part.batch.overflows.repaired();
        overflowed.fields.retain(|it| it.table != table || !repaired.contains(&it.field));
        for (field, rows) in part.overflow_counts() {
            overflowed.version = self.task.version;
            OverflowedField { table: table.clone(), field, rows, topic: String::new() }
                .add_to(&mut overflowed.fields);
        }
        header.limit_overflowed();
    }

    async fn commit_plan(&mut self, planned: &Progress) -> Result<(), TaskError> {
        if *planned != self.stored && !self.task.broken.skips_plan {
            self.commit(planned.clone(), &[]).await?;
        }
        if self.task.broken.commits_before_write {
            let mut finished = planned.clone();
            finished.finish_plan();
            self.commit(finished, &[]).await?;
        }
        Ok(())
    }

    async fn write_backup(&mut self, plan: &Plan, pending: &Pending) -> Result<(), TaskError> {
        if self.input.has_letters || !self.task.definition.options.contains(BACKUP.name) {
            return Ok(());
        }
        let batch =
            batch(plan.clone(), &Progress::default(), pending.originals(plan), &RecordDecoder::json());
        while let Err(failure) = self.tables.write_backup(&batch).await {
            self.wait_with_batch(failure).await?;
        }
        Ok(())
    }

    async fn write_parts(&mut self, parts: &mut [Part], is_sparse: bool) -> Result<(), TaskError> {
        self.enter(Step::Writing);
        while let Err(failure) = self.tables.write(parts).await {
            match failure {
                // With several tables, the others would get those records twice.
                Failure::Behind(text, offsets) if !is_sparse => return self.go_back(text, &offsets).await,
                failure => self.wait_with_batch(failure).await?,
            }
        }
        Ok(())
    }

    /// Without it, a loss in the destination would stay unnoticed until the next record.
    pub(super) async fn verify(&mut self) -> Result<(), TaskError> {
        if self.stored.header.number == 0 || self.task.splits_batches() {
            return Ok(());
        }
        let next = self.stored.clone().open_plan(&self.task.kafka, &self.tables.topic, self.lane, 0);
        match self.tables.check(next).await {
            Err(Failure::Behind(text, offsets)) => return self.go_back(text, &offsets).await,
            Err(failure @ Failure::Refused(_)) => {
                self.status.send_modify(|it| it.maintenance_error = Some(failure))
            }
            _ => {}
        }
        Ok(())
    }

    /// Always fails, so that the runner reads from `offsets`. A partition that they lack was added after them.
    async fn go_back(&mut self, reason: String, offsets: &BTreeMap<i32, i64>) -> Result<(), TaskError> {
        let mut next = Progress { stops: BTreeMap::new(), ..self.stored.clone() };
        next.drop_plan(&self.task.kafka);
        for (partition, offset) in &mut next.offsets {
            *offset = offsets.get(partition).map_or(0, |stored| (*stored).clamp(0, *offset));
        }
        self.commit(next, &[]).await?;
        Err(TaskError::Unavailable(reason))
    }

    async fn commit_result(
        &mut self,
        mut next: Progress,
        plan: &Plan,
        pending: &Pending,
        rejected: &BTreeMap<usize, Rejected>,
    ) -> Result<(), TaskError> {
        let mut letters = Vec::new();
        let mut of_transform = Vec::new();
        let mut of_destination = Vec::new();
        for (index, Rejected { reason, rows }) in rejected {
            let record = &pending.records[*index];
            let errors =
                if pending.failure(record).is_some() { &mut of_transform } else { &mut of_destination };
            let original = pending.original(record);
            errors.push((original, reason));
            let mut letter = Letter::new(&plan.topic, protocol::Uuid(next.header.topic_id), original, reason);
            letter.rows = rows.as_ref();
            letters.push(letter);
        }
        while !letters.is_empty()
            && let Err(failure) = self.tables.write_errors(plan, [&of_transform, &of_destination]).await
        {
            self.wait_with_batch(failure).await?;
        }
        let records = pending.records.len() + pending.dropped;
        if letters.len() * 2 < records {
            next.header.mostly_rejected = None;
        } else if letters.len() * 2 > records && letters.len() > 1 && !self.input.has_letters {
            let reason = short_reason(letters[0].reason);
            next.header.mostly_rejected =
                Some(MostlyRejected { version: self.task.version, rejected: letters.len(), records, reason });
        }
        self.commit(next, &letters).await?;
        self.note_delivered(records, letters.len());
        Ok(())
    }
}
