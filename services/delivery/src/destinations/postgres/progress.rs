//! The table that has the last batch of each task, and that batch's rejections and offsets.
//!
//! The rows of task `n` have the format of release 0.2. `Details` is in those of task `-1 - n`, which it does not read.

mod losses;
mod pieces;

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use protocol::CollectMap;
use serde::{Deserialize, Serialize};

use self::losses::Written;
pub(super) use self::pieces::Pieces;
use super::catalog::TableName;
use super::connection::Connection;
use super::types::Product;
use crate::batch::{Batch, Plan, Record};
use crate::destination::{Failure, Rejection};
use crate::destinations::payload::{ascii_json, batch_id, guid};

const COLUMNS: &str = "delivery_id varchar(36), task bigint, part integer, name varchar(1024), batch bigint NOT NULL, \
    batch_id varchar(36), rejections varchar(65535), PRIMARY KEY (delivery_id, task, part)";
/// Longer rejections take several rows, because a text in Redshift has at most 65,535 bytes.
const PART_BYTES_MAX: usize = 60_000;

pub(super) struct Progress {
    pub(super) table: TableName,
    delivery: String,
    written: host::Mutex<Option<Written>>,
}

/// The last batch of a task in the table.
struct Last {
    number: u64,
    id: String,
    /// As JSON.
    rejections: String,
    details: Details,
}

/// What the table says about a batch.
pub(super) enum State {
    /// The task has not written under this delivery id.
    First,
    Next,
    Committed(Vec<Rejection>),
}

/// The partition, the offset and the reason. An index would change if compaction removes records after the commit.
type StoredRejection = (i32, i64, String);

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Details {
    /// The first offset of each partition that the table lacks.
    offsets: BTreeMap<i32, i64>,
    /// `Record::part` of each rejection.
    parts: Vec<Option<u32>>,
    /// The records after the rejection were not written.
    is_stopped: bool,
}

fn details_task(plan: &Plan) -> i64 {
    -1 - i64::from(plan.task)
}

/// Selects the rows of the task, and those that have one of the other numbers as their task.
fn condition_with(plan: &Plan, others: &[i64]) -> String {
    let others: Vec<_> = others.iter().map(i64::to_string).collect();
    format!("delivery_id = '{}' AND task IN ({}, {})", plan.delivery_id, plan.task, others.join(", "))
}

fn stored_rejections(batch: &Batch, rejections: &[Rejection]) -> Vec<StoredRejection> {
    let records = &batch.records;
    rejections
        .iter()
        .map(|it| (records[it.index].partition, records[it.index].offset, it.reason.clone()))
        .collect()
}

/// The text of an id has only letters, digits, `-` and `_`.
fn condition(plan: &Plan) -> String {
    format!("delivery_id = '{}' AND task = {}", plan.delivery_id, plan.task)
}

impl Progress {
    pub(super) fn new(table: TableName, delivery: &str) -> Progress {
        Progress { table, delivery: delivery.to_owned(), written: host::Mutex::default() }
    }

    pub(super) async fn create(&self, connection: &Connection) -> Result<(), Failure> {
        self.table.create(connection, COLUMNS, None).await
    }

    fn damaged(&self, plan: &Plan) -> Failure {
        Failure::Refused(format!("the rows of {} with {} are damaged", self.table, condition(plan)))
    }

    async fn read(&self, connection: &Connection, plan: &Plan) -> Result<Option<Last>, Failure> {
        let statement = format!(
            "SELECT batch::text, rejections, batch_id, task::text FROM {} WHERE {} ORDER BY part",
            self.table,
            condition_with(plan, &[details_task(plan)])
        );
        let rows = connection.query(&statement, &[]).await?;
        let (details, parts): (Vec<_>, Vec<_>) =
            rows.iter().partition(|row| row.last().is_some_and(|task| task.starts_with('-')));
        let Some(first) = parts.first() else { return Ok(None) };
        // Release 0.2 leaves the details of an earlier batch.
        let json = |rows: &[&Vec<String>]| -> String {
            rows.iter()
                .filter(|row| row.get(2) == first.get(2))
                .filter_map(|row| row.get(1))
                .map(String::as_str)
                .collect()
        };
        Ok(Some(Last {
            number: first.first().and_then(|it| it.parse().ok()).ok_or_else(|| self.damaged(plan))?,
            id: first.get(2).cloned().unwrap_or_default(),
            rejections: json(&parts),
            details: serde_json::from_str(&json(&details)).unwrap_or_default(),
        }))
    }

    /// Waits for other transactions of the task.
    pub(super) async fn lock(&self, connection: &Connection, batch: &Batch) -> Result<State, Failure> {
        let table = &self.table;
        let number = batch.plan.number;
        let condition = condition(&batch.plan);
        match connection.server.product {
            Product::Postgres => lock_task(connection, &condition).await?,
            Product::Redshift => connection.run(&format!("LOCK {table}")).await?,
        }
        let stored = self.read_complete(connection, &batch.plan, batch.is_sparse).await?;
        let Some(Last { number: last, id, rejections, details }) = stored else { return Ok(State::First) };
        // A former owner also gets this error, and then notices that it is fenced.
        if last > number || last == number && id != guid(batch_id(&batch.plan)) {
            return Err(Failure::Refused(format!(
                "the database already has a batch {last}, so the offsets of the delivery were restored or another \
                 process runs this task: reset the delivery, or accept duplicates with DELETE FROM {table} WHERE \
                 {condition}"
            )));
        }
        if last < number {
            return Ok(State::Next);
        }
        let stored = serde_json::from_str(&rejections).map_err(|_| self.damaged(&batch.plan))?;
        Ok(State::Committed(details.rejections(stored, batch)))
    }

    pub(super) async fn store(
        &self,
        connection: &Connection,
        batch: &Batch,
        rejections: &[Rejection],
    ) -> Result<(), Failure> {
        let plan = &batch.plan;
        let condition = condition_with(plan, &[details_task(plan), pieces::task(plan)]);
        connection.run(&format!("DELETE FROM {} WHERE {condition}", self.table)).await?;
        self.insert(
            connection,
            plan,
            plan.task.into(),
            0,
            &ascii_json(&stored_rejections(batch, rejections)),
        )
        .await?;
        self.insert(connection, plan, details_task(plan), 0, &ascii_json(&Details::new(batch, rejections)))
            .await
    }

    async fn insert(
        &self,
        connection: &Connection,
        plan: &Plan,
        task: i64,
        first_part: usize,
        json: &str,
    ) -> Result<(), Failure> {
        let Plan { delivery_id, number, .. } = plan;
        let id = guid(batch_id(plan));
        for (part, start) in (first_part..).zip((0..json.len()).step_by(PART_BYTES_MAX)) {
            let statement = format!(
                "INSERT INTO {} (delivery_id, task, part, name, batch, batch_id, rejections) \
                 VALUES ('{delivery_id}', {task}, {part}, $1, {number}, '{id}', $2)",
                self.table
            );
            connection
                .query(&statement, &[&self.delivery, &json[start..json.len().min(start + PART_BYTES_MAX)]])
                .await?;
        }
        Ok(())
    }
}

impl Details {
    fn new(batch: &Batch, rejections: &[Rejection]) -> Details {
        let stop = rejections.first().filter(|_| batch.stops_at_rejection);
        let mut offsets = batch.starts.clone();
        match stop {
            Some(stop) => offsets.extend(batch.ends_before(stop.index)),
            None => {
                offsets.extend(batch.plan.offsets.iter().map(|(partition, range)| (*partition, range.end)))
            }
        }
        let parts = rejections.iter().map(|it| batch.records[it.index].part()).collect();
        Details { offsets, parts, is_stopped: stop.is_some() }
    }

    /// Those of a batch that is repeated.
    fn rejections(&self, stored: Vec<StoredRejection>, batch: &Batch) -> Vec<Rejection> {
        let parts = self.parts.iter().copied().chain(std::iter::repeat(None));
        let mut reasons =
            stored.into_iter().zip(parts).map(|(it, part)| ((it.0, it.1, part), it.2)).collect_map();
        let rejections = batch.records.iter().enumerate().filter_map(|(index, record)| {
            let part = record.part().filter(|_| !self.parts.is_empty());
            Some(Rejection { index, reason: reasons.remove(&(record.partition, record.offset, part))? })
        });
        let mut rejections: Vec<_> = rejections.collect();
        if self.is_stopped && rejections.is_empty() {
            let is_unwritten =
                |it: &Record| self.offsets.get(&it.partition).is_none_or(|end| it.offset >= *end);
            let reason = "the batch ended at an earlier record, which the topic no longer has".to_owned();
            rejections
                .extend(batch.records.iter().position(is_unwritten).map(|index| Rejection { index, reason }));
        }
        rejections
    }
}

/// The key of an advisory lock. Releases must agree on it.
pub(super) fn lock_key(name: &str) -> u64 {
    digest(&SHA256, name.as_bytes()).as_ref()[..7].iter().fold(0, |key, byte| key << 8 | u64::from(*byte))
}

/// A former owner that froze in the middle of `COPY` would keep the lock, because no time-out of the server ends that
/// wait. Its session is ended when it has been silent for longer than a request may take.
async fn lock_task(connection: &Connection, task: &str) -> Result<(), Failure> {
    let key = lock_key(task);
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
