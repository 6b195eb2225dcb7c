//! Applies changes with keys to a `ReplacingMergeTree`, in rounds of one insert each.
//!
//! **Invariant:** a row carries its own position and version, so a batch may be repeated after any round.

use std::collections::BTreeSet;

use rows::{Row, RowError, Value};

use super::ClickHouse;
use super::binary::BinaryRow;
use super::catalog::Stored;
use super::insert::{Insert, Token};
use super::lookups::KEY_BYTES_MAX;
use super::round::{Operation, ROUND_BYTES_MAX, Round, Step, Writes, version_of};
use super::types::{DELETED, POSITION, VERSION};
use crate::batch::{Batch, share_thread};
use crate::changes::Change;
use crate::destination::Failure;
use crate::destinations::keyed::{Age, Mark, Versions};
use crate::destinations::payload::batch_id;
use crate::destinations::rejections::Rejections;
use crate::destinations::tables::{Dialect, Rules};

/// The most steps of a round that need a stored row.
const READS_MAX: usize = 2000;

pub(super) struct Upserts<'a> {
    pub(super) destination: &'a ClickHouse,
    pub(super) stored: &'a Stored,
    batch: &'a Batch,
    rejections: &'a mut Rejections,
    versions: Versions,
    checks_order: bool,
    truncate: Option<Mark>,
    reads_max: usize,
}

impl<'a> Upserts<'a> {
    pub(super) fn new(
        destination: &'a ClickHouse,
        stored: &'a Stored,
        batch: &'a Batch,
        rejections: &'a mut Rejections,
    ) -> Upserts<'a> {
        let checks_order = stored.has_positions && destination.rules.changes.keeps_positions();
        let truncate = stored.truncate.filter(|_| checks_order);
        Upserts {
            destination,
            stored,
            batch,
            rejections,
            versions: Versions::default(),
            checks_order,
            truncate,
            reads_max: READS_MAX,
        }
    }

    pub(super) async fn write(&mut self, records: &[usize]) -> Result<(), Failure> {
        self.write_early_deletes().await?;
        let mut steps = Vec::new();
        let mut size = 0;
        for (at, &index) in records.iter().enumerate() {
            share_thread(at).await;
            let new = self.steps(index).unwrap_or_else(|why| {
                self.rejections.add(self.batch, index, why.0);
                Vec::new()
            });
            for step in new {
                let is_truncate = step.operation == Operation::Truncate;
                if is_truncate || size > ROUND_BYTES_MAX {
                    self.apply(std::mem::take(&mut steps)).await?;
                    size = 0;
                }
                if !is_truncate {
                    size += size_of::<Step>() + step.row.memory_bytes();
                    steps.push(step);
                } else if self.rejections.allows(index) {
                    self.truncate(&step).await?;
                }
            }
        }
        self.apply(steps).await?;
        // Another task's truncate may have missed the rows that this task was writing.
        if self.checks_order
            && let Some(mark) = self.destination.last_truncate().await?
            && self.truncate.replace(mark) != Some(mark)
        {
            self.delete_older(mark, version_of(mark.position())).await?;
        }
        Ok(())
    }

    /// Stores the positions of the deletes that came before the table. No row has a key that does not fit.
    async fn write_early_deletes(&self) -> Result<(), Failure> {
        let Upserts { destination, stored, checks_order, .. } = *self;
        let Some(name) = destination.rules.changes.key_fields().first().filter(|_| checks_order) else {
            return Ok(());
        };
        for deletes in destination.early_deletes.chunks(READS_MAX) {
            let mut steps = Vec::new();
            for (key, mark) in deletes {
                let key = vec![(name.as_str().into(), Value::String(key.as_str().into()))];
                let row = stored.encode(&destination.rules, &key, false).ok();
                steps.extend(row.map(|row| self.delete(row, *mark, version_of(mark.position()))));
            }
            self.send(&self.plan(&steps).await?).await?;
        }
        Ok(())
    }

    /// A delete that is not a record of the batch.
    fn delete(&self, row: BinaryRow, mark: Mark, version: u64) -> Step {
        let key = row.values(self.stored.format, &self.stored.key);
        Step { record: 0, operation: Operation::Delete, key, row, mark, version }
    }

    /// None, one, or two for a move.
    fn steps(&mut self, index: usize) -> Result<Vec<Step>, RowError> {
        let Upserts { destination, stored, batch, checks_order, .. } = *self;
        let record = &batch.records[index];
        let (change, position) =
            stored.table.change(&stored.types, &destination.rules, &*batch.decoder, record)?;
        let mut step = |operation, row: Row<'_>| {
            let row = stored.encode(&destination.rules, &row, batch.decoder.has_schema(record))?;
            let key = row.values(stored.format, &stored.key);
            if key.len() > KEY_BYTES_MAX / 2 {
                return Err(RowError(format!("the key has more than {} bytes", KEY_BYTES_MAX / 2)));
            }
            let lowest = batch.plan.version(record);
            let version = match operation {
                _ if checks_order => version_of(position),
                Operation::Truncate => self.versions.of_truncate(lowest).unsigned_abs(),
                _ => self.versions.of_change(&key, lowest).unsigned_abs(),
            };
            let mark = Mark::new(batch, record, position);
            let mark = if operation == Operation::Delete { mark.deleting() } else { mark };
            Ok(Step { record: index, operation, key, row, mark, version })
        };
        Ok(match change {
            Change::Skip | Change::Append { .. } => Vec::new(),
            Change::Truncate => vec![step(Operation::Truncate, Row::new())?],
            Change::Delete { key } => vec![step(Operation::Delete, key)?],
            Change::Upsert { row, unchanged, .. } => {
                vec![step(upsert(&destination.rules, stored, unchanged), row)?]
            }
            Change::Move { from, to } => {
                let delete = step(Operation::Delete, from)?;
                vec![step(Operation::Copy { from: delete.key.clone() }, to)?, delete]
            }
        })
    }

    async fn apply(&mut self, mut steps: Vec<Step>) -> Result<(), Failure> {
        let mut done = 0;
        loop {
            steps.drain(..std::mem::take(&mut done));
            steps.retain(|step| self.rejections.allows(step.record));
            if steps.is_empty() {
                return Ok(());
            }
            let reads: Vec<_> = (0..steps.len()).filter(|at| steps[*at].source().is_some()).collect();
            let length = reads.get(self.reads_max).copied().unwrap_or(steps.len());
            let writes = match self.plan(&steps[..length]).await {
                // The stored rows may be too large for one response.
                Err(Failure::Refused(_)) if reads.len().min(self.reads_max) > 1 => {
                    self.reads_max = reads.len().min(self.reads_max) / 2;
                    continue;
                }
                result => result?,
            };
            let mut rejected = self.send(&writes).await?;
            if rejected.is_empty() {
                done = writes.length;
                rejected = writes.rejections;
            }
            rejected.into_iter().for_each(|(index, why)| self.rejections.add(self.batch, index, why.0));
        }
    }

    async fn plan<'s>(&self, steps: &'s [Step]) -> Result<Writes<'s>, Failure>
    where
        'a: 's,
    {
        let sources: BTreeSet<_> = steps.iter().filter_map(Step::source).collect();
        let mut columns = BTreeSet::new();
        let mut others = BTreeSet::new();
        for step in steps {
            match &step.operation {
                Operation::Update { kept, overflow, .. } => {
                    columns.extend(kept.iter().chain(overflow).copied())
                }
                Operation::Copy { .. } => columns.extend(0..self.stored.table.columns.len()),
                _ => {}
            }
            if self.stored.has_positions && !sources.contains(&step.key) {
                others.insert(&step.key);
            }
        }
        let mut latest = self.latest(&sources, &columns).await?;
        latest.extend(self.latest(&others, &BTreeSet::new()).await?);
        let Upserts { stored, checks_order, truncate, .. } = *self;
        Ok(Round { stored, checks_order, truncate, latest, sources }
            .decide(steps, self.batch.stops_at_rejection))
    }

    /// Returns the records that the server rejects. The round must then be planned again without them.
    async fn send(&self, writes: &Writes<'_>) -> Result<Vec<(usize, RowError)>, Failure> {
        let Upserts { destination, stored, batch, .. } = *self;
        let own_columns: &[&str] = match (stored.has_versions, stored.has_positions) {
            (true, true) => &[VERSION, DELETED, POSITION],
            (true, false) => &[VERSION, DELETED],
            (false, _) => &[],
        };
        let encode = |at: usize| Ok(writes.rows[at].1.clone());
        let insert = Insert { destination, stored, batch, own_columns, encode: &encode };
        let rows: Vec<_> = (0..writes.rows.len()).collect();
        // Without versions, a repeated delete removes later rows, so they must be stored again.
        let token = if stored.has_versions { Token::OfRows(batch_id(&batch.plan)) } else { Token::Random };
        let Some(why) = insert.send(&rows, token).await? else {
            self.delete_keys(&writes.deletes).await?;
            return Ok(Vec::new());
        };
        let mut bad_keys = BTreeSet::new();
        let mut rejected = Vec::new();
        for rejection in insert.check(&rows, batch.stops_at_rejection).await? {
            let step = writes.rows[rejection.index].0;
            // It may only have inherited the bad value.
            if !step.source().is_some_and(|key| bad_keys.contains(key)) {
                rejected.push((step.record, RowError(rejection.reason)));
            }
            bad_keys.insert(&step.key);
        }
        if rejected.is_empty() { Err(insert.unexplained(&why)) } else { Ok(rejected) }
    }

    async fn truncate(&mut self, step: &Step) -> Result<(), Failure> {
        let destination = self.destination;
        if !self.stored.has_versions {
            return destination.server.execute(&format!("TRUNCATE TABLE {}", destination.name)).await;
        }
        if self.checks_order {
            match step.mark.compare(destination.last_truncate().await?) {
                Age::Newer => destination.store_truncate(step.mark).await?,
                Age::Same => {}
                Age::Superseded | Age::Older => return Ok(()),
            }
            self.truncate = Some(step.mark);
        }
        self.delete_older(step.mark, step.version).await
    }

    async fn delete_older(&self, mark: Mark, version: u64) -> Result<(), Failure> {
        let mut last = None;
        loop {
            let rows = self.keys_after(last.as_ref()).await?;
            let steps: Vec<_> = rows.into_iter().map(|row| self.delete(row, mark, version)).collect();
            if steps.is_empty() {
                return Ok(());
            }
            let writes = self.plan(&steps).await?;
            if let Some((_, why)) = self.send(&writes).await?.pop() {
                return Err(Failure::Refused(format!(
                    "{} rejects a delete of a truncate: {why}",
                    self.destination.name
                )));
            }
            last = Some(steps[writes.length - 1].key.clone());
        }
    }
}

fn upsert(rules: &Rules, stored: &Stored, mut placeholders: Vec<String>) -> Operation {
    let Stored { table, types, .. } = stored;
    let mut kept: Vec<_> =
        placeholders.iter().flat_map(|field| types.columns_of(table, rules, field)).collect();
    if kept.is_empty() {
        return Operation::Replace;
    }
    kept.sort_unstable();
    Operation::Update { kept, overflow: table.overflow(types, rules), field: placeholders.swap_remove(0) }
}
