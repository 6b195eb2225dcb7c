//! Statements that select rows by their keys. Keys and values travel as `RowBinary` in hexadecimal, so they stay exact.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use super::ClickHouse;
use super::binary::{BinaryRow, is_written};
use super::types::{DELETED, POSITION, VERSION, quoted};
use super::upserts::Upserts;
use crate::destination::Failure;
use crate::destinations::keyed::Mark;

/// For all keys of a statement, which may have 256 KiB by default.
pub(super) const KEY_BYTES_MAX: usize = 64 << 10;
const KEYS_MAX: usize = 10_000;

/// The `RowBinary` of `Stored::key`.
pub(super) type Key = Vec<u8>;

/// The last change of a key.
#[derive(Default)]
pub(super) struct Latest {
    pub(super) version: u64,
    pub(super) mark: Option<Mark>,
    /// None if it is deleted, or if no step needs it.
    pub(super) row: Option<BinaryRow>,
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    (0..text.len()).step_by(2).map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok()).collect()
}

fn in_hex(columns: &str) -> String {
    format!("hex(formatRow('RowBinary', {columns}))")
}

impl Upserts<'_> {
    fn key_names(&self) -> String {
        let names = self.stored.key.iter().map(|at| quoted(&self.stored.table.columns[*at].name, '`'));
        names.collect::<Vec<_>>().join(", ")
    }

    /// A table function that returns these keys.
    fn table_of(&self, keys: &[u8]) -> String {
        let columns = self.stored.key.iter().map(|at| &self.stored.table.columns[*at]);
        let structure: Vec<_> =
            columns.map(|it| format!("{} {}", quoted(&it.name, '`'), it.sql_type)).collect();
        let mut text = format!("format(RowBinary, {}, unhex('", quoted(&structure.join(", "), '\''));
        keys.iter().for_each(|byte| write!(text, "{byte:02x}").expect("a string accepts every write"));
        text + "'))"
    }

    /// One condition for each statement.
    fn conditions(&self, keys: &BTreeSet<&Key>) -> Vec<String> {
        let mut groups: Vec<Vec<u8>> = Vec::new();
        for key in keys {
            match groups.last_mut().filter(|group| group.len() + key.len() <= KEY_BYTES_MAX) {
                Some(group) => group.extend_from_slice(key),
                None => groups.push(key.to_vec()),
            }
        }
        groups
            .iter()
            .map(|it| format!("({}) IN (SELECT * FROM {})", self.key_names(), self.table_of(it)))
            .collect()
    }

    /// An array with a text for each column, which is empty unless it is one of `columns`.
    fn values(&self, columns: &BTreeSet<usize>) -> String {
        if columns.is_empty() {
            return "[]".to_owned();
        }
        let mut texts = Vec::new();
        for (at, column) in self.stored.table.columns.iter().enumerate() {
            let is_wanted = columns.contains(&at) && is_written(column);
            texts.push(if is_wanted { in_hex(&quoted(&column.name, '`')) } else { "''".to_owned() });
        }
        format!("[{}]", texts.join(", "))
    }

    fn row(&self, texts: &[String]) -> Result<BinaryRow, Failure> {
        let columns = &self.stored.table.columns;
        let values: Option<Vec<_>> = texts.iter().map(|it| from_hex(it)).collect();
        let values = values.filter(|it| it.len() == columns.len()).ok_or_else(|| self.invalid())?;
        Ok(BinaryRow::of_values(self.stored.format, columns, values))
    }

    fn invalid(&self) -> Failure {
        self.destination.server.unexpected(b"a stored row is not valid")
    }

    /// A replica that lacks recent rows must not respond.
    fn settings(&self) -> String {
        let json =
            if self.stored.has_json() { ", output_format_binary_write_json_as_string = 1" } else { "" };
        format!("SETTINGS select_sequential_consistency = 1{json}")
    }

    /// Reads rows only if there are `columns`.
    pub(super) async fn latest(
        &self,
        keys: &BTreeSet<&Key>,
        columns: &BTreeSet<usize>,
    ) -> Result<BTreeMap<Key, Latest>, Failure> {
        let name = &self.destination.name;
        let key = self.key_names();
        let position = if self.stored.has_positions { POSITION } else { "''" };
        let start = format!("SELECT {}, {}, {position}", in_hex(&key), self.values(columns));
        let mut found = BTreeMap::new();
        for condition in self.conditions(keys) {
            // FINAL would hide the deletes.
            let rest = if self.stored.has_versions {
                format!(
                    "toString({VERSION}), toUInt8({DELETED}) FROM {name} WHERE {condition} ORDER BY {VERSION} DESC LIMIT 1 BY {key}"
                )
            } else {
                format!("'0', 0 FROM {name} FINAL WHERE {condition}")
            };
            let rows: Vec<(String, Vec<String>, String, String, u8)> =
                self.destination.server.query(&format!("{start}, {rest} {}", self.settings())).await?;
            for (key, values, mark, version, deleted) in rows {
                let latest = Latest {
                    version: version.parse().map_err(|_| self.invalid())?,
                    mark: serde_json::from_str(&mark).ok(),
                    row: (deleted == 0 && !columns.is_empty()).then(|| self.row(&values)).transpose()?,
                };
                found.insert(from_hex(&key).ok_or_else(|| self.invalid())?, latest);
            }
        }
        Ok(found)
    }

    /// The next rows that are not deleted, with only their keys.
    pub(super) async fn keys_after(&self, last: Option<&Key>) -> Result<Vec<BinaryRow>, Failure> {
        let order = self.stored.sorting_key.join(", ");
        let first = &self.stored.sorting_key[0];
        // The first comparison lets the server use the primary index.
        let condition = last.map(|key| self.table_of(key)).map(|last| {
            format!("WHERE {first} >= (SELECT {first} FROM {last}) AND tuple({order}) > (SELECT tuple({order}) FROM {last})")
        });
        let statement = format!(
            "SELECT {} FROM {} FINAL {} ORDER BY {order} LIMIT {} {}",
            self.values(&self.stored.key.iter().copied().collect()),
            self.destination.name,
            condition.unwrap_or_default(),
            KEYS_MAX / self.stored.table.columns.len().div_ceil(100),
            self.settings()
        );
        let rows = self.destination.server.query::<[Vec<String>; 1]>(&statement).await?;
        rows.iter().map(|[values]| self.row(values)).collect()
    }

    /// For a table without `DELETED`. The subquery is constant, although the server cannot know that.
    pub(super) async fn delete_keys(&self, keys: &BTreeSet<&Key>) -> Result<(), Failure> {
        let ClickHouse { server, name, .. } = self.destination;
        for condition in self.conditions(keys) {
            let statement =
                format!("DELETE FROM {name} WHERE {condition} SETTINGS allow_nondeterministic_mutations = 1");
            server.execute(&statement).await?;
        }
        Ok(())
    }
}
