//! The table that has the last batch of each task, and that batch's rejections.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};

use super::catalog::{TableName, begin_definition};
use super::connection::Connection;
use super::types::Product;
use crate::batch::{Batch, Plan};
use crate::destination::{Failure, Rejection};
use crate::destinations::payload::{batch_id, guid};

/// Longer rejections take several rows, because a text in Redshift has at most 65,535 bytes.
const PART_BYTES_MAX: usize = 60_000;

pub(super) struct Progress {
    pub(super) product: Product,
    pub(super) table: TableName,
    pub(super) delivery: String,
}

/// The text of an id has only letters, digits, `-` and `_`.
fn condition(plan: &Plan) -> String {
    format!("delivery_id = '{}' AND task = {}", plan.delivery_id, plan.task)
}

impl Progress {
    pub(super) async fn create(&self, connection: &Connection) -> Result<(), Failure> {
        // `IF NOT EXISTS` alone needs the privilege to create tables.
        if !self.table.exists(connection).await? {
            begin_definition(self.product, connection).await?;
            let statement = format!(
                "CREATE TABLE IF NOT EXISTS {} (delivery_id varchar(36), task bigint, part integer, name varchar(1024), \
                 batch bigint NOT NULL, batch_id varchar(36), rejections varchar(65535), \
                 PRIMARY KEY (delivery_id, task, part)); COMMIT",
                self.table
            );
            connection.run(&statement).await?;
        }
        Ok(())
    }

    /// Waits for other transactions of the task. Returns the rejections if the batch is already committed.
    pub(super) async fn lock(
        &self,
        connection: &Connection,
        batch: &Batch,
    ) -> Result<Option<Vec<Rejection>>, Failure> {
        let (table, number, condition) = (&self.table, batch.plan.number, condition(&batch.plan));
        match self.product {
            Product::Postgres => lock_task(connection, &condition).await?,
            Product::Redshift => connection.run(&format!("LOCK {table}")).await?,
        }
        let statement =
            format!("SELECT batch::text, rejections, batch_id FROM {table} WHERE {condition} ORDER BY part");
        let parts = connection.query(&statement, &[]).await?;
        let Some(first) = parts.first() else { return Ok(None) };
        let damaged = || Failure::Refused(format!("the rows of {table} with {condition} are damaged"));
        let last: u64 = first.first().and_then(|it| it.parse().ok()).ok_or_else(damaged)?;
        // A former owner also gets this error, and then notices that it is fenced.
        if last > number || last == number && first.get(2) != Some(&guid(batch_id(&batch.plan))) {
            return Err(Failure::Refused(format!(
                "the database already has a batch {last}, so the offsets of the delivery were restored or another \
                 process runs this task: reset the delivery, or accept duplicates with DELETE FROM {table} WHERE \
                 {condition}"
            )));
        }
        if number - last > 1 {
            return Err(Failure::Refused(format!(
                "the database lacks the batches {} to {}, for example after a restore: reset the delivery, or accept \
                 the gap with DELETE FROM {table} WHERE {condition}",
                last + 1,
                number - 1
            )));
        }
        if last < number {
            return Ok(None);
        }
        let json: String = parts.iter().filter_map(|part| part.get(1)).map(String::as_str).collect();
        let stored: Vec<(i32, i64, String)> = serde_json::from_str(&json).map_err(|_| damaged())?;
        // By offset, because compaction may have removed records since the commit.
        let mut reasons: BTreeMap<_, _> = stored.into_iter().map(|it| ((it.0, it.1), it.2)).collect();
        let rejections = batch.records.iter().enumerate().filter_map(|(index, record)| {
            Some(Rejection { index, reason: reasons.remove(&(record.partition, record.offset))? })
        });
        Ok(Some(rejections.collect()))
    }

    pub(super) async fn store(
        &self,
        connection: &Connection,
        batch: &Batch,
        rejections: &[Rejection],
    ) -> Result<(), Failure> {
        let (table, Plan { delivery_id, task, number, .. }) = (&self.table, &batch.plan);
        let (records, id) = (&batch.records, guid(batch_id(&batch.plan)));
        let stored: Vec<_> = rejections
            .iter()
            .map(|it| (records[it.index].partition, records[it.index].offset, &it.reason))
            .collect();
        let json = ascii(&serde_json::to_string(&stored).expect("numbers and strings are valid JSON"));
        connection.run(&format!("DELETE FROM {table} WHERE {}", condition(&batch.plan))).await?;
        for (part, start) in (0..json.len()).step_by(PART_BYTES_MAX).enumerate() {
            let statement = format!(
                "INSERT INTO {table} (delivery_id, task, part, name, batch, batch_id, rejections) \
                 VALUES ('{delivery_id}', {task}, {part}, $1, {number}, '{id}', $2)"
            );
            connection
                .query(&statement, &[&self.delivery, &json[start..json.len().min(start + PART_BYTES_MAX)]])
                .await?;
        }
        Ok(())
    }
}

/// The same JSON in characters that every encoding of a database has.
fn ascii(json: &str) -> String {
    let mut ascii = String::with_capacity(json.len());
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte) if byte.is_ascii() => ascii.push(byte.into()),
            _ => ascii.push_str(&format!("\\u{unit:04x}")),
        }
    }
    ascii
}

/// A former owner that froze in the middle of `COPY` would keep the lock, because no time-out of the server ends that
/// wait. Its session is ended when it has been silent for longer than a request may take.
async fn lock_task(connection: &Connection, task: &str) -> Result<(), Failure> {
    let hash = digest(&SHA256, task.as_bytes());
    let key = hash.as_ref()[..7].iter().fold(0_u64, |key, byte| key << 8 | u64::from(*byte));
    if connection
        .query(&format!("SELECT ''::text WHERE pg_try_advisory_xact_lock({key})"), &[])
        .await?
        .is_empty()
    {
        let statements = format!(
            "SELECT pg_terminate_backend(pid) FROM pg_locks JOIN pg_stat_activity USING (pid) \
             WHERE locktype = 'advisory' AND granted AND classid = {} AND objid = {} AND objsubid = 1 \
             AND datname = current_database() AND usename = session_user AND wait_event = 'ClientRead' \
             AND state_change < clock_timestamp() - interval '{} ms'; SELECT pg_advisory_xact_lock({key})",
            key >> 32,
            key as u32,
            connection.timeout_ms()
        );
        connection.run(&statements).await?;
    }
    Ok(())
}
