//! Writes the rows of a batch inside its transaction, and finds those that the server rejects.

use std::collections::{BTreeMap, BTreeSet};

use rows::RowError;

use super::catalog::Catalog;
use super::connection::{Connection, QueryError};
use super::types::{quoted, text};
use crate::batch::{Batch, share_thread};
use crate::changes::{Change, Mode};
use crate::destination::{Failure, Rejection};
use crate::destinations::tables::cell::{Cell, Kind};
use crate::destinations::tables::search::Search;
use crate::destinations::tables::{Table, TableColumn};

/// The records of one savepoint.
const ROWS_MAX: usize = 16_384;
/// Encoded rows are sent when they take this much memory.
const PENDING_BYTES_MAX: usize = 2 << 20;
/// The memory of a value in an array, without its text.
const VALUE_BYTES: usize = 32;

pub(super) struct Load<'a> {
    pub(super) connection: &'a Connection,
    pub(super) catalog: &'a Catalog,
    pub(super) table: &'a Table,
    pub(super) batch: &'a Batch,
}

/// Deletes come first, because they may free a unique value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Action {
    Delete,
    /// For a row with unchanged fields, which must exist.
    Update,
    Upsert,
    Copy,
}

/// The rows of one statement.
#[derive(Default)]
struct Group {
    lines: Vec<u8>,
    arrays: Vec<Vec<Option<String>>>,
}

/// By the action and the positions of its columns.
type Groups = BTreeMap<(Action, Vec<usize>), Group>;

impl From<RowError> for QueryError {
    fn from(error: RowError) -> QueryError {
        QueryError::Row(error.0)
    }
}

impl Load<'_> {
    pub(super) async fn run(&self, indexes: &[usize]) -> Result<Vec<Rejection>, Failure> {
        let (mut search, mut rejections) = (Search::new(indexes.len(), ROWS_MAX), Vec::new());
        self.connection.run("SAVEPOINT attempt").await?;
        while let Some(range) = search.range() {
            match self.attempt(&indexes[range.clone()]).await {
                Ok(rejected) => {
                    search.succeeded(&range);
                    rejections.extend(rejected);
                    self.connection.run("RELEASE attempt; SAVEPOINT attempt").await?;
                }
                Err(QueryError::Row(reason)) => {
                    rejections
                        .extend(search.failed(&range).map(|at| Rejection { index: indexes[at], reason }));
                    self.connection.run("ROLLBACK TO attempt").await?;
                }
                Err(QueryError::Failed(failure)) => return Err(failure),
            }
        }
        Ok(rejections)
    }

    /// Keys are reduced within the attempt, so that the change before a bad one still applies.
    async fn attempt(&self, indexes: &[usize]) -> Result<Vec<Rejection>, QueryError> {
        let (batch, changes) = (self.batch, &self.catalog.changes);
        let (mut groups, mut keys, mut bytes) = (Groups::new(), BTreeSet::new(), 0);
        let is_append = changes.mode() == Mode::Append;
        let (latest, rejections) = match is_append {
            true => Default::default(),
            false => changes.latest(batch, indexes.iter().copied(), |_, _, _| Ok(())).await,
        };
        let appended = indexes.iter().filter(|_| is_append);
        let appended = appended.map(|index| changes.change(&*batch.decoder, &batch.records[*index]));
        let resolved = latest.iter().map(|latest| changes.resolve(batch, latest));
        for (at, change) in appended.chain(resolved).enumerate() {
            share_thread(at).await;
            let change = change?;
            let key = self.loose_key(&change)?;
            // The statements of the groups do not keep the order of the changes.
            if bytes >= PENDING_BYTES_MAX || key.as_ref().is_some_and(|key| keys.contains(key)) {
                self.send(std::mem::take(&mut groups)).await?;
                (keys, bytes) = (BTreeSet::new(), 0);
            }
            keys.extend(key);
            bytes += self.encode(&change, &mut groups)?;
        }
        self.send(groups).await?;
        Ok(rejections)
    }

    /// The same for all spellings that the server may take for one key, such as `1.5` and `1.50`.
    fn loose_key(&self, change: &Change<'_>) -> Result<Option<Vec<String>>, RowError> {
        let (Change::Upsert { key, .. } | Change::Delete { key }) = change else { return Ok(None) };
        let cells = self.table.cells(&self.catalog.product, key)?.into_iter().flatten();
        let loose = |cell| match cell {
            Cell::Decimal(digits, _) => format!("{digits:?}"),
            other => text(other).unwrap_or_default().trim_end().to_lowercase(),
        };
        Ok(Some(cells.map(loose).collect()))
    }

    /// Returns the memory that the row takes.
    fn encode(&self, change: &Change<'_>, groups: &mut Groups) -> Result<usize, RowError> {
        let (action, row, unchanged) = match change {
            Change::Skip => return Ok(0),
            Change::Append { row, .. } => (Action::Copy, row, &[][..]),
            Change::Delete { key } => (Action::Delete, key, &[][..]),
            Change::Upsert { row, unchanged, .. } if unchanged.is_empty() => (Action::Upsert, row, &[][..]),
            Change::Upsert { row, unchanged, .. } => (Action::Update, row, &unchanged[..]),
        };
        let mut cells = self.table.cells(&self.catalog.product, row)?;
        let is_sent = |at: &usize| {
            let column = &self.table.columns[*at];
            let becomes_null =
                || action != Action::Delete && !column.has_default && !unchanged.contains(&column.name);
            column.kind != Kind::Unwritable && (cells[*at].is_some() || becomes_null())
        };
        let positions: Vec<_> = (0..cells.len()).filter(is_sent).collect();
        if positions.is_empty() {
            return Err(RowError("the record has no field that a column can store".to_owned()));
        }
        let texts: Vec<_> = positions.iter().map(|at| cells[*at].take().and_then(text)).collect();
        let bytes = texts.iter().map(|text| VALUE_BYTES + text.as_deref().map_or(0, str::len)).sum();
        let group = groups.entry((action, positions)).or_default();
        if action == Action::Copy {
            texts.iter().for_each(|text| write_field(text.as_deref(), &mut group.lines));
            group.lines.pop();
            group.lines.push(b'\n');
        } else {
            group.arrays.resize_with(texts.len(), Vec::new);
            group.arrays.iter_mut().zip(texts).for_each(|(array, text)| array.push(text.map(String::from)));
        }
        Ok(bytes)
    }

    async fn send(&self, groups: Groups) -> Result<(), QueryError> {
        for ((action, positions), group) in groups {
            let columns: Vec<_> = positions.iter().map(|at| &self.table.columns[*at]).collect();
            let statement = self.statement(action, &columns);
            if action == Action::Copy {
                self.connection.copy(&statement, group.lines.into()).await?;
            } else if self.connection.query_arrays(&statement, &group.arrays).await? {
                let reason =
                    "the record has a placeholder for an unchanged value, but the table has no such row";
                return Err(QueryError::Row(reason.to_owned()));
            }
        }
        Ok(())
    }

    /// Keyed rows arrive as arrays, which need no temporary table. Only an update of a missing row has a result.
    fn statement(&self, action: Action, columns: &[&TableColumn]) -> String {
        let table = &self.catalog.table;
        let list = |item: &dyn Fn(usize, &TableColumn) -> Option<String>, separator| {
            let items: Vec<_> = columns.iter().enumerate().filter_map(|(at, it)| item(at + 1, it)).collect();
            items.join(separator)
        };
        let names = list(&|_, it| Some(quoted(&it.name)), ", ");
        if action == Action::Copy {
            return format!("COPY {table} ({names}) FROM STDIN");
        }
        let is_key = |column: &TableColumn| self.table.key.contains(&column.name);
        let source = format!(
            "(SELECT {} FROM unnest({}) AS u ({names})) AS s",
            list(&|_, it| Some(format!("{0}::{1} AS {0}", quoted(&it.name), it.cast)), ", "),
            list(&|number, _| Some(format!("${number}")), ", "),
        );
        let same_key = list(&|_, it| is_key(it).then(|| format!("t.{0} = s.{0}", quoted(&it.name))), " AND ");
        let set =
            |from| list(&|_, it| (!is_key(it)).then(|| format!("{0} = {from}.{0}", quoted(&it.name))), ", ");
        match action {
            Action::Update => {
                let missing =
                    format!("SELECT FROM {source} WHERE NOT EXISTS (SELECT FROM {table} t WHERE {same_key})");
                match set("s") {
                    set if set.is_empty() => format!("{missing} LIMIT 1"),
                    set => format!(
                        "WITH w AS (UPDATE {table} t SET {set} FROM {source} WHERE {same_key}) {missing} LIMIT 1"
                    ),
                }
            }
            Action::Upsert => {
                let (key, set) = (list(&|_, it| is_key(it).then(|| quoted(&it.name)), ", "), set("excluded"));
                let update = if set.is_empty() { "NOTHING".to_owned() } else { format!("UPDATE SET {set}") };
                format!(
                    "INSERT INTO {table} AS t ({names}) OVERRIDING SYSTEM VALUE SELECT * FROM {source} \
                     ON CONFLICT ({key}) DO {update}"
                )
            }
            _ => format!("DELETE FROM {table} t USING {source} WHERE {same_key}"),
        }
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
