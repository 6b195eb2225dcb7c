//! The open destinations of one topic: usually one, or one for each table that its fields name.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use tokio::sync::OwnedSemaphorePermit;

use super::TaskError;
use super::ledger::Progress;
use super::shared::Shared;
use crate::batch::{Batch, Plan, Record};
use crate::decoding::RecordDecoder;
use crate::destination::{Destination, Failure, Rejection};
use crate::destinations::Fields;

/// An idle table among many is maintained only in one of this many rounds, because each costs requests.
const IDLE_MAINTENANCE_ROUNDS: u64 = 15;

/// The batch of a planned lane for one table.
pub(super) fn batch(plan: Plan, lane: &Progress, records: Vec<Record>, decoder: &RecordDecoder) -> Batch {
    Batch {
        plan,
        starts: lane.offsets.clone(),
        records,
        decoder: Box::new(decoder.clone()),
        stops_at_rejection: false,
        is_sparse: false,
        history: lane.header.history,
        overflows: Default::default(),
    }
}

/// What one table gets of a batch.
pub(super) struct Part {
    pub(super) fields: Fields,
    pub(super) batch: Batch,
    /// None until it is written.
    pub(super) rejections: Option<Vec<Rejection>>,
}

impl Part {
    /// By field, the stored rows whose value is in the overflow column.
    pub(super) fn overflow_counts(&self) -> BTreeMap<String, u64> {
        let rejected: BTreeSet<usize> = self.rejections.iter().flatten().map(|it| it.index).collect();
        let stop = rejected.first().filter(|_| self.batch.stops_at_rejection);
        let end = stop.map_or(usize::MAX, |index| self.batch.record_start(*index));
        self.batch.overflows.counts(|index| index < end && !rejected.contains(&index))
    }
}

struct Table {
    destination: Box<dyn Destination>,
    /// The rounds of maintenance since the last batch.
    idle_rounds: u64,
    maintenance_error: Option<Failure>,
    check_error: Option<Failure>,
    /// A table that a field has named needs it to stay open.
    permit: Option<OwnedSemaphorePermit>,
}

impl Table {
    fn new(destination: Box<dyn Destination>) -> Table {
        Table { destination, idle_rounds: 0, maintenance_error: None, check_error: None, permit: None }
    }
}

pub(super) struct Tables {
    task: Arc<Shared>,
    pub(super) topic: String,
    open: BTreeMap<Fields, Table>,
}

/// For a task with routes or a function.
pub(super) fn open(task: &Shared, topic: &str, fields: &[String]) -> Result<Box<dyn Destination>, Failure> {
    if let Some(function) = &task.function {
        return Ok(function.for_topic(topic).into_destination());
    }
    let routes = task.routes.as_ref().expect("the only destination stays open");
    routes.open(topic, fields).map_err(|why| Failure::Refused(why.to_string()))
}

impl Tables {
    /// A task with routes needs no `destination`.
    pub(super) fn new(task: &Arc<Shared>, topic: &str, destination: Option<Box<dyn Destination>>) -> Tables {
        let only = destination.filter(|_| task.routes.is_none()).map(|it| (Fields::new(), Table::new(it)));
        Tables { task: Arc::clone(task), topic: topic.to_owned(), open: only.into_iter().collect() }
    }

    /// Writes the parts that are not yet written, and returns the first failure.
    pub(super) async fn write(&mut self, parts: &mut [Part]) -> Result<(), Failure> {
        let mut writes = Vec::new();
        for part in parts {
            if part.rejections.is_none() {
                let table = self.open.remove(&part.fields);
                writes.push(self.task.in_turn(Box::pin(write_part(&self.task, part, table))));
            }
        }
        let mut first = Ok(());
        for (result, table) in join_all(writes).await {
            self.open.extend(table);
            first = first.and(result);
        }
        first
    }

    /// See `Destination::write_errors`. Its result does not depend on the table.
    pub(super) async fn write_errors(
        &mut self,
        plan: &Plan,
        errors: [&[(&Record, &String)]; 2],
    ) -> Result<(), Failure> {
        if let Some(table) = self.open.values_mut().next() {
            return table.destination.write_errors(plan, errors).await;
        }
        open(&self.task, &self.task.definition.topic, &[])?.write_errors(plan, errors).await
    }

    /// See `Destination::backup`. All tables have the same one.
    pub(super) async fn write_backup(&mut self, batch: &Batch) -> Result<(), Failure> {
        let destination = match self.open.values_mut().next() {
            Some(table) => &mut table.destination,
            None => &mut open(&self.task, &self.task.definition.topic, &[])?,
        };
        let Some(backup) = destination.backup() else { return Ok(()) };
        backup.write(batch).await.map(drop)
    }

    /// See `Destination::check`. It is for a topic with one table.
    pub(super) async fn check(&mut self, next: Plan) -> Result<(), Failure> {
        let next = self.task.routes.as_ref().map(|routes| routes.plan_for(&next, &[])).unwrap_or(next);
        let table = match self.open.entry(Fields::new()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(Table::new(open(&self.task, &self.topic, &[])?)),
        };
        let result = self.task.in_turn(table.destination.check(&next)).await;
        table.check_error = result.clone().err().filter(|it| matches!(it, Failure::Refused(_)));
        result
    }

    /// Returns the first error of the tables' latest maintenance.
    pub(super) async fn maintain(&mut self) -> Option<Failure> {
        for table in self.open.values_mut() {
            if self.task.routes.is_none() || table.idle_rounds.is_multiple_of(IDLE_MAINTENANCE_ROUNDS) {
                table.maintenance_error = self.task.in_turn(table.destination.maintain()).await.err();
            }
            table.idle_rounds += 1;
        }
        self.open
            .values()
            .find_map(|table| table.check_error.clone().or_else(|| table.maintenance_error.clone()))
    }
}

/// Also returns the table, if it stays open.
async fn write_part(
    task: &Shared,
    part: &mut Part,
    table: Option<Table>,
) -> (Result<(), Failure>, Option<(Fields, Table)>) {
    let Part { fields, batch, rejections } = part;
    let mut table = match table.map_or_else(|| open(task, &batch.plan.topic, fields).map(Table::new), Ok) {
        Ok(table) => table,
        Err(failure) => return (Err(failure), None),
    };
    let result = table.destination.write(batch).await.map(|found| *rejections = Some(found));
    let label = || task.routes.as_ref().filter(|_| !fields.is_empty())?.label(&batch.plan.topic, fields);
    let result = result.map_err(|failure| match label() {
        Some(name) => TaskError::from(failure).after(&format!("table {name}")).into(),
        None => failure,
    });
    if result.is_ok()
        && let Some(place) = table.destination.written_place().or_else(label)
    {
        task.status.send_modify(|status| status.written_place = Some(place));
    }
    table.idle_rounds = 0;
    table.check_error = None;
    if !fields.is_empty() && table.permit.is_none() {
        table.permit = Arc::clone(&task.open_tables).try_acquire_owned().ok();
    }
    let stays_open = fields.is_empty() || table.permit.is_some();
    (result, stays_open.then(|| (fields.clone(), table)))
}
