//! The transactions of a batch: usually one, or several if a row changes very often, or a column its type.

use super::Postgres;
use super::connection::{Connection, QueryError};
use super::load::Load;
use super::positions::Positions;
use super::progress::{Pieces, State};
use super::redshift;
use super::versions::Versions;
use crate::batch::Batch;
use crate::changes::Mode;
use crate::destination::{Failure, Rejection};
use crate::destinations::rejections::Rejections;
use crate::destinations::tables::layout::Layout;
use crate::destinations::tables::{PLANS_MAX, Table};

impl Postgres {
    pub(super) async fn commit(
        &self,
        connection: &Connection,
        batch: &Batch,
    ) -> Result<Vec<Rejection>, Failure> {
        let (catalog, positions) = (&self.catalog, self.positions.as_ref());
        // The rows that Redshift has rejected, in the order of the batch.
        let mut bad_rows: Vec<Rejection> = Vec::new();
        let mut attempts = 0..PLANS_MAX;
        while attempts.next().is_some() {
            connection.begin().await?;
            let state = self.progress.lock(connection, batch).await?;
            if let State::Committed(rejections) = state {
                connection.run("ROLLBACK").await?;
                // The layout notes the overflowed fields in the batch.
                catalog.describe(connection).await?.layout(catalog, &catalog.rules, batch).await;
                return Ok(rejections);
            }
            let stored = catalog.lock(connection).await?;
            let (mut pieces, layout) = self.next_layout(connection, batch, &stored).await?;
            if layout.table != stored {
                // In a transaction of its own, because it blocks readers, and two tasks with locks would deadlock.
                connection.run("ROLLBACK").await?;
                let forget = positions.filter(|_| !stored.exists()).map(Positions::forget_rows);
                catalog.change(connection, &stored, &layout.table, forget).await?;
                continue;
            }
            if let Some(positions) = positions {
                positions.lock(connection, !layout.truncates.is_empty()).await?;
                if matches!(state, State::First) && pieces.ends().is_empty() {
                    positions.rewind(connection, batch).await?;
                }
            }
            let load = Load::new(connection, catalog, &stored, batch, positions).await?;
            let (mut rejections, mut indexes) = self.check_rows(&load, &layout, &bad_rows).await;
            let earlier = pieces.rejections(batch);
            match &self.staging {
                _ if indexes.is_empty() => {}
                None => {
                    let known = rejections.clone().finish();
                    let write = self.write_pieces(load, &indexes, &known, &mut pieces, &layout);
                    let Some(found) = Box::pin(write).await? else {
                        attempts = 0..PLANS_MAX;
                        continue;
                    };
                    rejections.exclude(batch, found, &mut indexes);
                }
                Some(staging) => match Box::pin(staging.load(&load, &indexes)).await {
                    Err(QueryError { reason: Some(_), .. }) if bad_rows.is_empty() => {
                        connection.run("ROLLBACK").await?;
                        bad_rows = Box::pin(staging.search(&load, &indexes)).await?;
                        continue;
                    }
                    result => result?,
                },
            }
            rejections.exclude(batch, earlier, &mut indexes);
            let rejections = rejections.finish();
            self.progress.store(connection, batch, &rejections).await?;
            connection.run("COMMIT").await?;
            return Ok(rejections);
        }
        Err(Failure::Unavailable(format!(
            "the columns of the table {} keep changing, or another process runs this task",
            self.catalog.table
        )))
    }

    /// The rejections that are known before the rows are sent, and the records that remain.
    async fn check_rows(
        &self,
        load: &Load<'_>,
        layout: &Layout,
        bad_rows: &[Rejection],
    ) -> (Rejections, Vec<usize>) {
        let mut known = [&layout.rejections[..], bad_rows].concat();
        if self.staging.is_some() {
            known.extend(redshift::check(load, &layout.accepted).await);
        }
        let mut rejections = Rejections::default();
        let mut indexes = layout.accepted.clone();
        rejections.exclude(load.batch, known, &mut indexes);
        (rejections, indexes)
    }

    /// It ends before a change of a type. The server then converts the earlier rows, as it does those of earlier batches.
    async fn next_layout(
        &self,
        connection: &Connection,
        batch: &Batch,
        stored: &Table,
    ) -> Result<(Pieces, Layout), Failure> {
        let rules = &self.catalog.rules;
        let splits = rules.has_new_defaults && self.staging.is_none();
        let pieces = match rules.changes.mode() {
            Mode::Append if !splits => Pieces::default(),
            _ => self.progress.pieces(connection, &batch.plan).await?,
        };
        let until = |end| stored.layout_from(&self.catalog, rules, batch, pieces.ends(), end);
        let mut layout = until(batch.records.len()).await;
        if let Some(end) = layout.first_retyping.take().filter(|_| splits) {
            layout = until(end).await;
            layout.first_retyping = Some(end);
        }
        Ok((pieces, layout))
    }

    /// Returns the server's rejections, and leaves the last transaction open. None if the table or the progress has
    /// changed between two transactions, or at the end of `layout`. `known` has the other rejections, in their order.
    async fn write_pieces(
        &self,
        mut load: Load<'_>,
        mut indexes: &[usize],
        mut known: &[Rejection],
        pieces: &mut Pieces,
        layout: &Layout,
    ) -> Result<Option<Vec<Rejection>>, Failure> {
        let Load { connection, catalog, table, batch, positions, .. } = load;
        let mut found = Vec::new();
        let mut start = 0;
        loop {
            let mut versions = Versions::default();
            let mut rejections = load.run(indexes, &mut versions).await?;
            found.extend_from_slice(&rejections);
            indexes = &indexes[indexes.partition_point(|it| versions.admits(*it))..];
            let end = if indexes.is_empty() { layout.first_retyping } else { versions.end };
            let Some(end) = end.filter(|_| !batch.stops_at_rejection || found.is_empty()) else {
                return Ok(Some(found));
            };
            let (passed, later) = known.split_at(known.partition_point(|it| it.index < end));
            rejections.extend_from_slice(passed);
            self.progress
                .store_piece(connection, batch, &batch.records[start..end], &rejections, pieces)
                .await?;
            connection.run("COMMIT").await?;
            if indexes.is_empty() {
                return Ok(None);
            }
            known = later;
            start = end;

            connection.begin().await?;
            self.progress.lock(connection, batch).await?;
            if !self.progress.has_only(connection, &batch.plan, pieces).await?
                || catalog.lock(connection).await? != *table
            {
                connection.run("ROLLBACK").await?;
                return Ok(None);
            }
            if let Some(positions) = positions {
                positions.lock(connection, !layout.truncates.is_empty()).await?;
            }
            load = Load::new(connection, catalog, table, batch, positions).await?;
        }
    }
}
