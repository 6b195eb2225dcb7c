//! The table with the position of each key's last change, so that an older change never replaces a newer one.
//!
//! **Invariant:** a task changes a row only while it has locked the row's position. A truncation excludes all other tasks.

use std::collections::BTreeMap;

use rows::RowError;

use super::catalog::TableName;
use super::connection::{Connection, QueryError};
use super::progress::lock_key;
use super::step::{Action, Step};
use super::types::{array, literal, quoted};
use crate::batch::{Batch, Plan};
use crate::changes::{Applied, KeyAction, KeyState, Position};
use crate::destination::Failure;
use crate::destinations::tables::Table;

const COLUMNS: &str = "scope bigint, key text COLLATE \"C\", name text COLLATE \"C\", key_columns text, topic text, \
    topic_id uuid, topic_partition integer, topic_offset bigint, source_order bigint, timestamp_ms bigint, \
    deleted_at timestamptz, PRIMARY KEY (scope, key, name)";
const INDEX: &str = "(scope, deleted_at) WHERE deleted_at IS NOT NULL";
/// The key of a row is an array. That of a topic's last truncation is the name of the topic.
const IS_ROW: &str = "key LIKE '{%'";
const DELETE_RETENTION_DAYS: u32 = 30;
const PRUNED_MAX: usize = 500_000;

pub(super) struct Positions {
    pub(super) table: TableName,
    /// Its name as a literal. The delivery id would change with the number of tasks.
    delivery: String,
    /// Identifies the table of the rows.
    scope: u64,
}

/// The positions of some keys.
struct Known {
    /// The key of the last truncation.
    truncation: String,
    /// None for a position in another topic, which cannot be compared.
    stored: BTreeMap<String, Option<Applied>>,
    /// With their offsets.
    changed: BTreeMap<String, (Applied, i64)>,
}

impl Known {
    fn state(&self, key: &str) -> KeyState {
        let last = |key: &str| self.changed.get(key).map(|it| it.0).or_else(|| *self.stored.get(key)?);
        KeyState { last: last(key), truncate: last(&self.truncation).map(|it| it.position) }
    }

    /// Returns whether the step must be applied. Only its statement finds out whether a row exists.
    fn admit(&mut self, step: &mut Step) -> Result<bool, RowError> {
        let key = step.keys.first().unwrap_or(&self.truncation).clone();
        let state = self.state(&key);
        let may_have_row = state.last.map_or(state.truncate.is_none(), |it| !it.is_delete);
        if let [_, new_key] = &step.keys[..] {
            match self.state(new_key).decide(KeyAction::Copy { from: state, has_row: true }, step.position)? {
                None => step.drop_new_key(),
                Some(copy) if may_have_row && state.last.is_some() => {
                    self.changed.insert(new_key.clone(), (copy, step.offset));
                }
                Some(_) => {}
            }
        }
        let action = match step.shape.action {
            Action::Update => KeyAction::Update { has_row: may_have_row },
            Action::Delete | Action::Move => KeyAction::Delete,
            _ => KeyAction::Replace,
        };
        let Some(mut applied) = state.decide(action, step.position)? else { return Ok(false) };
        applied.is_delete |= step.shape.action == Action::Truncate;
        self.changed.insert(key, (applied, step.offset));
        Ok(true)
    }
}

fn topic_id(plan: &Plan) -> String {
    format!("'{:032x}'::uuid", plan.topic_id.0)
}

/// Another delivery may identify the rows of the table by other columns.
fn key_columns(table: &Table) -> String {
    literal(&array(table.key.iter().map(Some)))
}

/// None for another topic.
fn parse(fields: &[String]) -> Option<Applied> {
    let [partition, order, timestamp_ms, is_delete] = fields else { return None };
    let position = Position::new(partition.parse().ok()?, order.parse().ok(), timestamp_ms.parse().ok()?);
    Some(Applied { position, is_delete: is_delete == "true" })
}

impl Positions {
    pub(super) fn new(table: TableName, delivery: &str, target: &TableName) -> Positions {
        Positions { table, delivery: literal(delivery), scope: lock_key(&target.to_string()) }
    }

    /// Selects the positions of this delivery and table.
    fn condition(&self) -> String {
        format!("scope = {} AND name = {}", self.scope, self.delivery)
    }

    /// Forgets the keys that were deleted long ago.
    pub(super) async fn prune(&self, connection: &Connection) -> Result<(), QueryError> {
        let Positions { table, scope, .. } = self;
        let statements = format!(
            "DELETE FROM {table} WHERE ctid = ANY (ARRAY(SELECT ctid FROM {table} WHERE scope = {scope} AND {IS_ROW} \
             AND deleted_at < now() - interval '{DELETE_RETENTION_DAYS} days' \
             LIMIT {PRUNED_MAX} FOR UPDATE SKIP LOCKED)); COMMIT"
        );
        connection.begin().await?;
        connection.run(&statements).await
    }

    pub(super) async fn create(&self, connection: &Connection) -> Result<(), Failure> {
        self.table.create(connection, COLUMNS, Some(INDEX)).await
    }

    pub(super) async fn lock(&self, connection: &Connection, truncates: bool) -> Result<(), QueryError> {
        let kind = if truncates { "" } else { "_shared" };
        connection.run(&format!("SELECT pg_advisory_xact_lock{kind}({})", self.scope)).await
    }

    /// The statement for a table that is created again.
    pub(super) fn forget_rows(&self) -> String {
        format!("DELETE FROM {} WHERE scope = {} AND deleted_at IS NULL", self.table, self.scope)
    }

    /// Forgets the changes that the task is going to read again, as after a reset.
    pub(super) async fn rewind(&self, connection: &Connection, batch: &Batch) -> Result<(), QueryError> {
        let mut starts = batch.starts.clone();
        starts.extend(batch.plan.offsets.iter().map(|(partition, range)| (*partition, range.start)));
        let (partitions, offsets) =
            starts.iter().map(|it| (Some(it.0.to_string()), Some(it.1.to_string()))).unzip();
        let statement = format!(
            "DELETE FROM {} USING unnest($1::int[], $2::bigint[]) AS u (number, start) \
             WHERE {} AND topic_id = {} AND topic_partition = number AND topic_offset >= start",
            self.table,
            self.condition(),
            topic_id(&batch.plan)
        );
        connection.query_arrays::<String>(&statement, &[partitions, offsets]).await.map(drop)
    }

    /// Removes the steps that are older than the last change of their key, and stores the positions of the others.
    pub(super) async fn admit(
        &self,
        connection: &Connection,
        plan: &Plan,
        table: &Table,
        steps: &mut Vec<Step>,
    ) -> Result<(), QueryError> {
        let mut known = self.read(connection, plan, steps).await?;
        for mut step in std::mem::take(steps) {
            steps.extend(known.admit(&mut step)?.then_some(step));
        }
        self.write(connection, plan, table, known).await
    }

    async fn read(&self, connection: &Connection, plan: &Plan, steps: &[Step]) -> Result<Known, QueryError> {
        let select = format!(
            "SELECT key, CASE WHEN topic_id = {} THEN topic_partition::text END, \
             source_order::text, timestamp_ms::text, (deleted_at IS NOT NULL)::text FROM {} WHERE {}",
            topic_id(plan),
            self.table,
            self.condition()
        );
        // One lookup for each key. With old statistics, a join could read all keys of the scope.
        let statement = format!(
            "SELECT p.* FROM unnest($1) AS u (wanted), LATERAL ({select} AND key = wanted FOR UPDATE) AS p \
             UNION ALL {select} AND key = {}",
            literal(&plan.topic)
        );
        let mut keys: Vec<_> =
            steps.iter().flat_map(|step| &step.keys).map(|key| Some(key.as_str())).collect();
        keys.sort_unstable();
        keys.dedup();
        let rows = connection.query_arrays(&statement, &[keys]).await?;
        let stored =
            rows.iter().filter_map(|row| row.split_first()).map(|(key, rest)| (key.clone(), parse(rest)));
        Ok(Known { stored: stored.collect(), truncation: plan.topic.clone(), changed: BTreeMap::new() })
    }

    async fn write(
        &self,
        connection: &Connection,
        plan: &Plan,
        table: &Table,
        known: Known,
    ) -> Result<(), QueryError> {
        let mut arrays: [Vec<Option<String>>; 7] = Default::default();
        for (key, (Applied { position, is_delete }, offset)) in known.changed {
            let texts = [
                Some(known.stored.contains_key(&key).to_string()),
                Some(key),
                Some(position.partition.to_string()),
                Some(offset.to_string()),
                position.order.map(|it| it.to_string()),
                Some(position.timestamp_ms.to_string()),
                Some(is_delete.to_string()),
            ];
            arrays.iter_mut().zip(texts).for_each(|(array, text)| array.push(text));
        }
        let insert = format!(
            "INSERT INTO {} SELECT {}, k, {}, {}, {}, {}, p::int, o::bigint, s::bigint, t::bigint, \
             CASE WHEN d::boolean THEN now() END FROM u",
            self.table,
            self.scope,
            self.delivery,
            key_columns(table),
            literal(&plan.topic),
            topic_id(plan)
        );
        let columns = [
            "key_columns",
            "topic",
            "topic_id",
            "topic_partition",
            "topic_offset",
            "source_order",
            "timestamp_ms",
            "deleted_at",
        ];
        let set = columns.map(|name| format!("{name} = excluded.{name}")).join(", ");
        // A new key had no row to lock, so another task may have added it since.
        let statement = format!(
            "WITH u (is_stored, k, p, o, s, t, d) AS (SELECT * FROM unnest($1, $2, $3, $4, $5, $6, $7)), \
             updated AS ({insert} WHERE is_stored = 'true' ON CONFLICT (scope, key, name) DO UPDATE SET {set}), \
             added AS ({insert} WHERE is_stored = 'false' ON CONFLICT DO NOTHING RETURNING 1) \
             SELECT WHERE (SELECT count(*) FROM added) < (SELECT count(*) FROM u WHERE is_stored = 'false')"
        );
        if connection.query_arrays(&statement, &arrays).await?.is_empty() {
            return Ok(());
        }
        Err(Failure::Unavailable("another task has changed the same key at the same time".to_owned()).into())
    }

    /// The statement that deletes all rows except those of other topics, and those with a newer change.
    /// The condition is that of `Position::replaces`.
    pub(super) fn truncate(
        &self,
        target: &TableName,
        table: &Table,
        plan: &Plan,
        position: Position,
    ) -> String {
        let Position { partition, order, timestamp_ms, .. } = position;
        let order = order.map_or_else(|| "NULL::bigint".to_owned(), |it| it.to_string());
        let keys = format!("{} WHERE scope = {} AND {IS_ROW}", self.table, self.scope);
        let topic = literal(&plan.topic);
        let is_own = format!("name = {} AND topic = {topic}", self.delivery);
        let columns = table.key.iter().filter_map(|name| table.position(name)).map(|at| &table.columns[at]);
        let terms: Vec<_> = columns
            .zip(1..)
            .map(|(it, number)| format!("t.{} = p.texts[{number}]::{}", quoted(&it.name), it.cast))
            .collect();
        format!(
            "WITH older AS (DELETE FROM {keys} AND {is_own} AND (topic_id <> {} OR topic_partition = {partition} OR \
             CASE WHEN {order} <> source_order THEN {order} > source_order \
             ELSE ({timestamp_ms}, {order} IS NOT NULL, {partition}) > (timestamp_ms, source_order IS NOT NULL, topic_partition) END) \
             RETURNING key), \
             kept AS (SELECT key FROM {keys} AND ({is_own} OR topic <> {topic} AND deleted_at IS NULL) AND key_columns = {} \
             EXCEPT TABLE older), \
             p AS MATERIALIZED (SELECT key::text[] AS texts FROM kept) \
             DELETE FROM {target} t WHERE NOT EXISTS (SELECT FROM p WHERE {})",
            topic_id(plan),
            key_columns(table),
            terms.join(" AND ")
        )
    }
}
