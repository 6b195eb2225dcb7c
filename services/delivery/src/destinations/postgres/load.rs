//! Writes the rows of a batch inside its transaction, and finds those that the server rejects.

use std::collections::BTreeSet;

use protocol::CollectMap;
use rows::RowError;

use super::catalog::Catalog;
use super::connection::{Connection, QueryError};
use super::positions::Positions;
use super::schedule::{Schedule, undone};
use super::statements::{self, Statements};
use super::step::{Action, Shape, Step};
use super::traits::Traits;
use super::types::{Product, array};
use super::versions::Versions;
use crate::batch::{Batch, share_thread};
use crate::destination::{Failure, Rejection};
use crate::destinations::tables::Table;
use crate::destinations::tables::search::Search;

/// The records of one savepoint.
const ROWS_MAX: usize = 16_384;
/// Encoded rows are sent when they take this much memory.
const PENDING_BYTES_MAX: usize = 2 << 20;
/// Limits the branches of a sequence, and the shapes that a search remembers.
const SHAPES_MAX: usize = 64;
/// The server keeps the plans of a sequence, also if the table was tiny at its start.
const USE_INDEXES: &str = "SET LOCAL enable_seqscan = off";

pub(super) struct Load<'a> {
    pub(super) connection: &'a Connection,
    pub(super) catalog: &'a Catalog,
    pub(super) table: &'a Table,
    pub(super) batch: &'a Batch,
    pub(super) positions: Option<&'a Positions>,
    traits: Traits,
}

impl<'a> Load<'a> {
    pub(super) async fn new(
        connection: &'a Connection,
        catalog: &'a Catalog,
        table: &'a Table,
        batch: &'a Batch,
        positions: Option<&'a Positions>,
    ) -> Result<Load<'a>, Failure> {
        let traits = match catalog.product == Product::Postgres && table.exists() {
            true => Traits::read(connection, &catalog.table, table).await?,
            false => Traits::default(),
        };
        Ok(Load { connection, catalog, table, batch, positions, traits })
    }

    /// If the batch stops at a rejection, the one with the lowest index counts. It leaves out the records that
    /// `versions` does not admit afterwards.
    pub(super) async fn run(
        &self,
        mut indexes: &[usize],
        versions: &mut Versions,
    ) -> Result<Vec<Rejection>, Failure> {
        let mut search = Search::new(indexes.len(), ROWS_MAX);
        let mut rejections = Vec::new();
        let mut probed = BTreeSet::new();
        self.connection.run(&format!("{USE_INDEXES}; SAVEPOINT batch; SAVEPOINT attempt")).await?;
        while let Some(range) = search.range().filter(|it| versions.admits(indexes[it.start])) {
            let Err(error) = self.attempt(&indexes[range.clone()], versions).await else {
                search.succeeded(&range);
                self.connection.run("RELEASE attempt; SAVEPOINT attempt").await?;
                continue;
            };
            let reason = error.reason.ok_or(error.failure)?;
            self.connection.run("ROLLBACK TO attempt").await?;
            let Some(at) = search.failed(&range) else { continue };
            let index = indexes[at];
            self.probe(index, &mut probed).await?;
            rejections.push(Rejection { index, reason });
            if self.batch.stops_at_rejection {
                let end = self.batch.record_start(index);
                indexes = &indexes[..indexes.partition_point(|it| *it < end)];
                if indexes.len() == at {
                    break;
                }
                // The runner retries the whole record, so its earlier rows must not stay.
                self.connection.run("ROLLBACK TO batch; SAVEPOINT attempt").await?;
                search = Search::new(indexes.len(), ROWS_MAX);
            }
        }
        Ok(rejections)
    }

    /// Runs the statements of a record without rows. If that fails too, the record is not the cause.
    async fn probe(&self, index: usize, probed: &mut BTreeSet<Shape>) -> Result<(), QueryError> {
        let Ok(Step { shape, .. }) = self.step(index) else { return Ok(()) };
        if shape.action == Action::Truncate || probed.contains(&shape) {
            return Ok(());
        }
        self.admit(&mut Vec::new()).await?;
        self.send_group(&shape, &[]).await?;
        probed.extend((probed.len() < SHAPES_MAX).then_some(shape));
        self.connection.run("ROLLBACK TO attempt").await
    }

    async fn attempt(&self, indexes: &[usize], versions: &mut Versions) -> Result<(), QueryError> {
        let mut steps = Vec::new();
        let mut shapes = BTreeSet::new();
        let mut bytes = 0;
        for (at, index) in indexes.iter().enumerate() {
            share_thread(at).await;
            if !versions.admits(*index) {
                break;
            }
            let step = self.step(*index)?;
            versions.count(self.batch, *index, &step, self.table, &self.traits);
            let truncates = step.shape.action == Action::Truncate;
            if truncates || bytes >= PENDING_BYTES_MAX || shapes.len() >= SHAPES_MAX {
                self.send(std::mem::take(&mut steps)).await?;
                shapes.clear();
                bytes = 0;
            }
            if truncates {
                self.truncate(step).await?;
                continue;
            }
            if !shapes.contains(&step.shape) {
                shapes.insert(step.shape.clone());
            }
            bytes += step.bytes();
            steps.push(step);
        }
        self.send(steps).await
    }

    async fn admit(&self, steps: &mut Vec<Step>) -> Result<(), QueryError> {
        match self.positions {
            Some(positions) => positions.admit(self.connection, &self.batch.plan, self.table, steps).await,
            None => Ok(()),
        }
    }

    /// `TRUNCATE` would block readers, need another privilege, and remove newer rows from other partitions.
    async fn truncate(&self, step: Step) -> Result<(), QueryError> {
        let mut steps = vec![step];
        self.admit(&mut steps).await?;
        let Some(step) = steps.first() else { return Ok(()) };
        if !self.table.exists() {
            return self.check_no_table().await;
        }
        let delete = match self.positions {
            Some(positions) => {
                positions.truncate(&self.catalog.table, self.table, &self.batch.plan, step.position)
            }
            None => format!("DELETE FROM {}", self.catalog.table),
        };
        self.connection.run(&format!("SET LOCAL enable_seqscan TO DEFAULT; {delete}; {USE_INDEXES}")).await
    }

    async fn send(&self, mut steps: Vec<Step>) -> Result<(), QueryError> {
        if steps.is_empty() {
            return Ok(());
        }
        self.admit(&mut steps).await?;
        if !self.table.exists() {
            return self.check_no_table().await;
        }
        let schedule = Schedule::new(&steps, self.table, &self.traits);
        for (shape, steps) in &schedule.groups {
            self.send_group(shape, steps).await?;
        }
        self.send_sequence(&schedule.sequence).await
    }

    /// A delete without a table stores only its position, which has no effect on rows that are already written.
    async fn check_no_table(&self) -> Result<(), QueryError> {
        if self.catalog.describe(self.connection).await?.exists() {
            return Err(Failure::Unavailable(
                "another task has created the table at the same time".to_owned(),
            )
            .into());
        }
        Ok(())
    }

    fn statements<'s>(&'s self, shape: &'s Shape) -> Statements<'s> {
        Statements { catalog: self.catalog, table: self.table, traits: &self.traits, shape }
    }

    async fn send_group(&self, shape: &Shape, steps: &[&Step]) -> Result<(), QueryError> {
        if shape.action == Action::Append && self.traits.takes_copy {
            let mut lines = Vec::new();
            for step in steps {
                step.texts.iter().for_each(|text| write_field(text.as_deref(), &mut lines));
                lines.pop();
                lines.push(b'\n');
            }
            return self.connection.copy(&self.statements(shape).copy(), lines.into()).await;
        }
        let arrays: Vec<Vec<_>> = (0..shape.columns.len())
            .map(|at| steps.iter().map(|step| step.texts[at].as_deref()).collect())
            .collect();
        for statement in self.statements(shape).for_arrays() {
            if !self.connection.query_arrays(&statement, &arrays).await?.is_empty() {
                return Err(RowError(statements::NO_ROW.to_owned()).into());
            }
        }
        Ok(())
    }

    async fn send_sequence(&self, steps: &[&Step]) -> Result<(), QueryError> {
        if steps.is_empty() {
            return Ok(());
        }
        let of_steps: Vec<_> =
            steps.iter().map(|step| &step.shape).zip(undone(steps, self.table, &self.traits)).collect();
        let shapes: BTreeSet<_> = of_steps.iter().copied().collect();
        let numbers = shapes.iter().copied().zip(0_usize..).collect_map();
        let branches = of_steps.iter().map(|shape| Some(numbers[shape].to_string())).collect();
        let texts = steps.iter().map(|step| Some(array(step.texts.iter().map(Option::as_deref)))).collect();
        let block = statements::sequence(
            shapes.iter().map(|(shape, is_undone)| self.statements(shape).for_one_step(*is_undone)),
        );
        self.connection.query_arrays::<String>(statements::DECLARE_STEPS, &[branches, texts]).await?;
        self.connection.run(&block).await
    }
}

/// In the text format of `COPY`, with a tab after it.
fn write_field(text: Option<&str>, out: &mut Vec<u8>) {
    let Some(text) = text else { return out.extend(b"\\N\t") };
    for byte in text.bytes() {
        match byte {
            b'\\' => out.extend(b"\\\\"),
            b'\t' => out.extend(b"\\t"),
            b'\n' => out.extend(b"\\n"),
            b'\r' => out.extend(b"\\r"),
            // As an escape, it fails only its row and not the reading of the stream.
            0 => out.extend(b"\\000"),
            _ => out.push(byte),
        }
    }
    out.push(b'\t');
}
