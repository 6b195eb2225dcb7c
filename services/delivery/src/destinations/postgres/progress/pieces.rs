//! The progress within a batch that takes several transactions. Each but the last appends the JSON of one `Piece`.

use std::collections::BTreeMap;

use super::{Details, PART_BYTES_MAX, Progress, StoredRejection, stored_rejections};
use crate::batch::{Batch, Plan, Record};
use crate::destination::{Failure, Rejection};
use crate::destinations::payload::{ascii_json, batch_id, guid};
use crate::destinations::postgres::connection::Connection;

type Piece = (Vec<StoredRejection>, Details);

/// The committed pieces of a batch.
#[derive(Default)]
pub(crate) struct Pieces {
    rejections: Vec<StoredRejection>,
    details: Details,
    /// The number of their rows.
    parts: usize,
}

impl Pieces {
    /// The first unwritten offset of each partition that they have advanced.
    pub(crate) fn ends(&self) -> &BTreeMap<i32, i64> {
        &self.details.offsets
    }

    pub(crate) fn rejections(&self, batch: &Batch) -> Vec<Rejection> {
        self.details.rejections(self.rejections.clone(), batch)
    }

    fn add(&mut self, (rejections, details): Piece) {
        self.rejections.extend(rejections);
        self.details.parts.extend(details.parts);
        for (partition, offset) in details.offsets {
            let end = self.details.offsets.entry(partition).or_insert(offset);
            *end = offset.max(*end);
        }
    }
}

/// The value of the column `task` in the rows of pieces.
pub(super) fn task(plan: &Plan) -> i64 {
    (1 << 32) + i64::from(plan.task)
}

fn has_id(plan: &Plan) -> String {
    format!("batch_id = '{}'", guid(batch_id(plan)))
}

impl Progress {
    fn rows_of_pieces(&self, plan: &Plan) -> String {
        format!("{} WHERE delivery_id = '{}' AND task = {}", self.table, plan.delivery_id, task(plan))
    }

    pub(crate) async fn pieces(&self, connection: &Connection, plan: &Plan) -> Result<Pieces, Failure> {
        self.read_pieces(connection, plan, &has_id(plan)).await
    }

    pub(super) async fn read_pieces(
        &self,
        connection: &Connection,
        plan: &Plan,
        condition: &str,
    ) -> Result<Pieces, Failure> {
        let statement =
            format!("SELECT rejections FROM {} AND {condition} ORDER BY part", self.rows_of_pieces(plan));
        let parts = connection.query(&statement, &[]).await?.concat();
        let mut pieces = Pieces { parts: parts.len(), ..Pieces::default() };
        for piece in serde_json::Deserializer::from_str(&parts.concat()).into_iter::<Piece>() {
            pieces.add(piece.map_err(|_| self.damaged(plan))?);
        }
        Ok(pieces)
    }

    /// False if another owner of the task has continued the batch.
    pub(crate) async fn has_only(
        &self,
        connection: &Connection,
        plan: &Plan,
        pieces: &Pieces,
    ) -> Result<bool, Failure> {
        let statement =
            format!("SELECT (max(part) + 1)::text FROM {} AND {}", self.rows_of_pieces(plan), has_id(plan));
        Ok(connection.query(&statement, &[]).await?.concat() == [pieces.parts.to_string()])
    }

    pub(crate) async fn store_piece(
        &self,
        connection: &Connection,
        batch: &Batch,
        records: &[Record],
        rejections: &[Rejection],
        pieces: &mut Pieces,
    ) -> Result<(), Failure> {
        let plan = &batch.plan;
        if pieces.parts == 0 {
            connection.run(&format!("DELETE FROM {}", self.rows_of_pieces(plan))).await?;
        }
        let mut details = Details::default();
        details.offsets.extend(records.iter().map(|it| (it.partition, it.offset + 1)));
        details.parts.extend(rejections.iter().map(|it| batch.records[it.index].part()));
        let piece = (stored_rejections(batch, rejections), details);
        let json = ascii_json(&piece);
        self.insert(connection, plan, task(plan), pieces.parts, &json).await?;
        pieces.parts += json.len().div_ceil(PART_BYTES_MAX);
        pieces.add(piece);
        Ok(())
    }
}
