//! Notices that the database has lost committed batches, as after a failover or a restore.

use std::collections::BTreeMap;

use super::{Last, Progress, condition};
use crate::batch::{Batch, Plan};
use crate::destination::Failure;
use crate::destinations::postgres::connection::Connection;
use crate::destinations::postgres::types::Product;

/// Differs for another server, after a restart, and for a database that was created again.
const INSTANCE: &str = "SELECT extract(epoch FROM pg_postmaster_start_time())::text || ' ' || oid::text \
    FROM pg_database WHERE datname = current_database() AND NOT pg_is_in_recovery()";

/// What this process knows about a task's batches, for the losses that the table does not show.
#[derive(Clone, Default)]
pub(super) struct Written {
    /// Identifies the task and the delivery id.
    condition: String,
    /// The result of `INSTANCE` in the latest transaction.
    instance: String,
    last_number: Option<u64>,
    /// The offsets before batch 0. Empty if they are not known.
    origin: BTreeMap<i32, i64>,
}

impl Progress {
    /// Fails if batches before `next` are lost.
    pub(crate) async fn check(&self, connection: &Connection, next: &Plan) -> Result<(), Failure> {
        self.create(connection).await?;
        connection.begin().await?;
        self.read_complete(connection, next, false).await?;
        Ok(connection.run("ROLLBACK").await?)
    }

    pub(crate) fn note_commit(&self, batch: &Batch) {
        if let Some(written) = self.written.lock().as_mut() {
            written.last_number = Some(batch.plan.number);
            if batch.plan.number == 0 && !batch.is_sparse {
                written.origin.clone_from(&batch.starts);
            }
        }
    }

    /// A standby may still receive the batches that it lacks.
    async fn instance(&self, connection: &Connection) -> Result<String, Failure> {
        if connection.server.product == Product::Redshift {
            return Ok(String::new());
        }
        let instance = connection.query(INSTANCE, &[]).await?.concat().pop();
        instance.ok_or_else(|| Failure::Unavailable("the server is a read-only standby".to_owned()))
    }

    /// Like `read`, but fails if batches before `next` are lost.
    pub(super) async fn read_complete(
        &self,
        connection: &Connection,
        next: &Plan,
        is_sparse: bool,
    ) -> Result<Option<Last>, Failure> {
        let instance = self.instance(connection).await?;
        let last = self.read(connection, next).await?;
        let condition = condition(next);
        let mut written =
            self.written.lock().clone().filter(|it| it.condition == condition).unwrap_or_default();
        if last.is_none() {
            // On the same instance, a user has deleted the rows.
            if written.last_number.is_some() && written.instance != instance && next.number > 0 {
                return Err(self
                    .loss(connection, next, 0, written.origin, "by pausing and resuming it")
                    .await?);
            }
            written = Written::default();
        }
        let expected = if is_sparse {
            written.last_number.filter(|it| *it < next.number)
        } else {
            next.number.checked_sub(1)
        };
        let remedy = format!("with DELETE FROM {} WHERE {condition}", self.table);
        let last_number = written.last_number.max(last.as_ref().map(|it| it.number));
        *self.written.lock() = Some(Written { condition, instance, last_number, ..written });
        match last {
            Some(last) if Some(last.number) < expected => {
                let offsets = if is_sparse { BTreeMap::new() } else { last.details.offsets };
                Err(self.loss(connection, next, last.number + 1, offsets, &remedy).await?)
            }
            last => Ok(last),
        }
    }

    /// `offsets` are those before the batch `first`. They are empty if the task cannot go back.
    async fn loss(
        &self,
        connection: &Connection,
        next: &Plan,
        first: u64,
        mut offsets: BTreeMap<i32, i64>,
        remedy: &str,
    ) -> Result<Failure, Failure> {
        let gap = format!(
            "the database lacks the batches {first} to {}, for example after a restore",
            next.number - 1
        );
        if offsets.is_empty() {
            return Ok(Failure::Refused(format!("{gap}: reset the delivery, or accept the gap {remedy}")));
        }
        offsets.extend(self.read_pieces(connection, next, &format!("batch = {first}")).await?.ends());
        Ok(Failure::Behind(gap, offsets))
    }
}
