//! Reads, checks, creates and alters the definition of a table.

use rows::{Row, RowError};

use super::ClickHouse;
use super::binary::{BinaryRow, Format, is_written};
use super::types::{DELETED, POSITION, Types, VERSION, arguments, quoted};
use crate::destination::Failure;
use crate::destinations::keyed::Mark;
use crate::destinations::tables::cell::Kind;
use crate::destinations::tables::{COLUMN_COMMENT, JSON_COMMENT, Rules, TABLE_COMMENT, Table, TableColumn};

/// The least number of parts whose tokens a table must remember.
const WINDOW_MIN: u64 = 100;
/// Replaces `COLUMN_COMMENT` for a `String` that does not hold JSON.
const TEXT_COMMENT: &str = "Added by Weir for text";

/// A table as the server has it.
#[derive(Default)]
pub(super) struct Stored {
    pub(super) table: Table,
    pub(super) types: Types,
    pub(super) format: Format,
    /// The number of parts whose tokens it remembers. None if it does not deduplicate.
    pub(super) window: Option<u64>,
    /// An insert can then be stored in part.
    pub(super) is_partitioned: bool,
    pub(super) is_distributed: bool,
    /// The delivery writes `VERSION` and `DELETED`.
    pub(super) has_versions: bool,
    pub(super) has_positions: bool,
    pub(super) truncate: Option<Mark>,
    /// The columns of the key, in the order of the table.
    pub(super) key: Vec<usize>,
    /// The same in quotes, in the order of the sorting key.
    pub(super) sorting_key: Vec<String>,
}

impl Stored {
    pub(super) fn encode(
        &self,
        rules: &Rules,
        row: &Row<'_>,
        has_schema: bool,
    ) -> Result<BinaryRow, RowError> {
        let cells = self.table.cells(&self.types, rules, row, has_schema)?;
        Ok(BinaryRow::new(self.format, &self.table.columns, cells))
    }

    /// Servers without this type do not know its settings.
    pub(super) fn has_json(&self) -> bool {
        fn contains(kind: &Kind) -> bool {
            match kind {
                Kind::Nullable(kind) | Kind::Defaulted(kind) | Kind::Array(kind) => contains(kind),
                Kind::Map(kinds) => contains(&kinds[1]),
                Kind::Tuple(members) => members.iter().any(|(_, kind)| contains(kind)),
                kind => *kind == Kind::JsonObject,
            }
        }
        self.table.columns.iter().any(|column| contains(&column.kind))
    }
}

impl ClickHouse {
    /// Selects the table in a system table that has its name in `column`.
    fn condition(&self, column: &str) -> String {
        format!("database = {} AND {column} = {}", quoted(&self.database, '\''), quoted(&self.table, '\''))
    }

    pub(super) async fn describe(&self) -> Result<Stored, Failure> {
        let mut stored = Stored::default();
        stored.types.converts = self.rules.fitting.converts;
        stored.types.has_null_as_default = self.has_null_as_default;
        let statement = format!(
            "SELECT engine, engine_full, sorting_key, partition_key, comment, timezone() FROM system.tables WHERE {}",
            self.condition("name")
        );
        let found = self.server.query::<[String; 6]>(&statement).await?.pop();
        let Some([engine, definition, sorting_key, partition_key, comment, zone]) = found else {
            return Ok(stored);
        };
        let parameters = definition.strip_prefix(&format!("{engine}(")).map(arguments).unwrap_or_default();
        stored.has_versions = self.is_keyed() && parameters.ends_with(&[VERSION, DELETED]);
        stored.types.zone = zone;
        stored.is_partitioned = !partition_key.is_empty();
        stored.is_distributed = engine == "Distributed";
        stored.table.is_own = comment == TABLE_COMMENT;
        // The other engines pass rows on, to tables that would lack a new column.
        stored.table.is_fixed =
            !engine.ends_with("MergeTree") && !["Null", "Memory"].contains(&engine.as_str());
        self.read_columns(&mut stored).await?;
        if self.is_keyed() {
            let list = sorting_key.strip_prefix('(').unwrap_or(&sorting_key);
            stored.sorting_key = arguments(list).into_iter().map(str::to_owned).collect();
            self.check_upserts(&stored, &engine)?;
        }
        stored.window = self.window(&engine, &definition).await?;
        Ok(stored)
    }

    async fn read_columns(&self, stored: &mut Stored) -> Result<(), Failure> {
        let statement = format!(
            "SELECT name, type, default_kind, default_expression, comment, toString(is_in_sorting_key), \
             toString(is_in_partition_key) FROM system.columns WHERE {} ORDER BY position",
            self.condition("table")
        );
        for row in self.server.query::<[String; 7]>(&statement).await? {
            let [name, sql_type, default_kind, default, comment, is_key, is_partitioning] = row;
            let own_types = [(VERSION, "UInt64"), (DELETED, "UInt8"), (POSITION, "String")];
            let own_type = own_types.iter().find(|it| stored.has_versions && it.0 == name).map(|it| it.1);
            // A deletion has only the key, and must reach the partition of its row.
            let is_outside_of_key = self.is_keyed() && is_partitioning == "1" && is_key != "1";
            if is_outside_of_key || own_type.is_some_and(|it| it != sql_type.replace("Bool", "UInt8")) {
                return Err(self.not_for_upserts());
            }
            if own_type.is_some() && name == POSITION {
                stored.has_positions = true;
                stored.truncate = serde_json::from_str(default.trim_matches('\'')).ok();
            }
            let kind = match default_kind.as_str() {
                _ if own_type.is_some() => Kind::Unwritable,
                "" | "DEFAULT" => stored.types.column_kind(&name, &sql_type),
                "EPHEMERAL" if !self.is_keyed() => stored.types.column_kind(&name, &sql_type),
                _ => Kind::Generated,
            };
            if self.is_keyed() && is_key == "1" {
                stored.key.push(stored.table.columns.len());
                stored.table.key.push(name.clone());
            }
            stored.types.parents.extend(name.match_indices('.').map(|(at, _)| name[..at].to_owned()));
            let is_added = [COLUMN_COMMENT, TEXT_COMMENT, JSON_COMMENT].contains(&comment.as_str());
            let has_default = !default_kind.is_empty();
            let is_widenable = is_added && is_key != "1" && is_partitioning != "1";
            stored.table.push(TableColumn {
                name,
                sql_type,
                kind,
                has_default,
                is_added,
                is_widenable,
                is_scalar: comment == TEXT_COMMENT,
                has_plain_unions: comment == JSON_COMMENT,
                ..Default::default()
            });
        }
        let columns = &mut stored.table.columns;
        // Only one format has defaults, and only the other makes widening safe.
        if columns.iter().any(|it| it.has_default && is_written(it)) {
            columns.iter_mut().for_each(|it| it.is_widenable = false);
        } else if columns.iter().any(|it| it.is_widenable) {
            stored.format = Format::WithTypes;
        }
        stored.table.key.sort();
        Ok(())
    }

    async fn window(&self, engine: &str, definition: &str) -> Result<Option<u64>, Failure> {
        let is_replicated = engine.starts_with("Replicated") || engine.starts_with("Shared");
        let setting = format!("{}replicated_deduplication_window", if is_replicated { "" } else { "non_" });
        let window = match definition.rsplit_once(&format!(" {setting} = ")) {
            Some((_, rest)) => rest.split(',').next().unwrap_or_default().trim_matches('\'').to_owned(),
            None => {
                let statement =
                    format!("SELECT value FROM system.merge_tree_settings WHERE name = '{setting}'");
                self.server.texts(&statement).await?.concat()
            }
        };
        let window =
            window.parse().ok().filter(|window| *window >= WINDOW_MIN && engine.ends_with("MergeTree"));
        // The versions of upserts make a repetition harmless.
        if window.is_none() && self.is_exactly_once && !self.is_keyed() {
            return Err(Failure::Refused(format!(
                "{} does not deduplicate: it must be a MergeTree with {setting} of at least {WINDOW_MIN}; or set \
                 guarantee=at-least-once",
                self.name
            )));
        }
        Ok(window)
    }

    fn check_upserts(&self, stored: &Stored, engine: &str) -> Result<(), Failure> {
        let table = &stored.table;
        let wanted = self.rules.changes.key_fields();
        let is_key = |name: &String| table.find(&self.rules, name).is_some_and(|at| table.is_key(at));
        // An expression in the sorting key would merge the rows of different keys.
        let is_column = |part: &String| table.key.iter().any(|it| it == part || quoted(it, '`') == *part);
        let has_key = stored.sorting_key.iter().all(is_column)
            && !stored.key.is_empty()
            && stored.key.iter().all(|at| is_written(&table.columns[*at]))
            && (wanted.is_empty() || wanted.len() == table.key.len() && wanted.iter().all(is_key));
        if !has_key || !engine.ends_with("ReplacingMergeTree") || self.is_exactly_once && !stored.has_versions
        {
            return Err(self.not_for_upserts());
        }
        if self.lacks_positions(stored) && !self.rules.growth.adds() {
            return Err(Failure::Refused(format!(
                "{} needs the column {POSITION} String: add it, or set order.check=false",
                self.name
            )));
        }
        Ok(())
    }

    fn not_for_upserts(&self) -> Failure {
        Failure::Refused(format!(
            "{} cannot take upserts: it must be a ReplacingMergeTree({VERSION}, {DELETED}) with {VERSION} UInt64, \
             ordered by exactly the fields of the key, and partitioned by no other field; with \
             guarantee=at-least-once, the engine may have other parameters",
            self.name
        ))
    }

    pub(super) fn lacks_positions(&self, stored: &Stored) -> bool {
        stored.has_versions && !stored.has_positions && self.rules.changes.keeps_positions()
    }

    /// The expressions of the partition key, the sorting key and the indexes.
    pub(super) async fn key_expressions(&self) -> Result<Vec<String>, Failure> {
        let keys = format!(
            "SELECT arrayJoin([partition_key, sorting_key]) FROM system.tables WHERE {}",
            self.condition("name")
        );
        let indexes =
            format!("SELECT expr FROM system.data_skipping_indices WHERE {}", self.condition("table"));
        let mut expressions = self.server.texts(&keys).await?;
        match self.server.texts(&indexes).await {
            Ok(found) => expressions.extend(found),
            // The user may lack the permission to list them.
            Err(Failure::Refused(_)) => {}
            Err(failure) => return Err(failure),
        }
        expressions.retain(|it| !it.is_empty());
        Ok(expressions)
    }

    /// Of a column that a delivery adds or widens.
    fn definition(&self, column: &TableColumn) -> String {
        let TableColumn { name, sql_type, is_scalar, .. } = column;
        let comment = if *is_scalar && sql_type.contains("String") { TEXT_COMMENT } else { column.comment() };
        let comment =
            if self.rules.has_new_defaults { format!(" COMMENT '{comment}'") } else { String::new() };
        format!("{} {sql_type}{comment}", quoted(name, '`'))
    }

    pub(super) async fn widen(&self, column: &TableColumn) -> Result<(), Failure> {
        let table = &self.name;
        let name = quoted(&column.name, '`');
        let sql_type = &column.sql_type;
        // The server changes the type first. If a stored value then failed, the column could not be read.
        self.server.execute(&format!("SELECT count(CAST({name} AS {sql_type})) FROM {table}")).await?;
        let widened = self.definition(&TableColumn { is_scalar: true, ..column.clone() });
        self.server.execute(&format!("ALTER TABLE {table} MODIFY COLUMN {widened}")).await
    }

    /// Creates the table, or adds the columns that it lacks.
    pub(super) async fn change(&self, stored: &Stored, new: &Table) -> Result<(), Failure> {
        let name = &self.name;
        let added = new.columns[stored.table.columns.len()..].iter();
        let mut added: Vec<_> = added.map(|it| self.definition(it)).collect();
        if stored.table.exists() {
            added.extend(self.lacks_positions(stored).then(|| position_column(None)));
            let added = added.join(", ADD COLUMN IF NOT EXISTS ");
            return self
                .server
                .execute(&format!("ALTER TABLE {name} ADD COLUMN IF NOT EXISTS {added}"))
                .await;
        }
        let mut engine = "MergeTree ORDER BY tuple()".to_owned();
        if self.is_keyed() {
            let fields =
                Some(self.rules.changes.key_fields()).filter(|it| !it.is_empty()).unwrap_or(&new.key);
            let key = fields.iter().map(|name| quoted(name, '`')).collect::<Vec<_>>().join(", ");
            engine = format!("ReplacingMergeTree({VERSION}, {DELETED}) ORDER BY ({key})");
            added.push(format!("{VERSION} UInt64, {DELETED} UInt8"));
            added.extend(self.rules.changes.keeps_positions().then(|| position_column(self.early_truncate)));
        }
        let statement = format!(
            "CREATE TABLE IF NOT EXISTS {name} ({}) ENGINE = {engine} \
             SETTINGS non_replicated_deduplication_window = 1000 COMMENT '{TABLE_COMMENT}'",
            added.join(", ")
        );
        self.server.execute(&statement).await
    }

    pub(super) async fn last_truncate(&self) -> Result<Option<Mark>, Failure> {
        let table = self.condition("table");
        let statement =
            format!("SELECT default_expression FROM system.columns WHERE {table} AND name = '{POSITION}'");
        Ok(serde_json::from_str(self.server.texts(&statement).await?.concat().trim_matches('\'')).ok())
    }

    /// Unlike a comment, the default of a column reaches all replicas.
    pub(super) async fn store_truncate(&self, mark: Mark) -> Result<(), Failure> {
        self.server
            .execute(&format!("ALTER TABLE {} MODIFY COLUMN {}", self.name, position_column(Some(mark))))
            .await
    }
}

fn position_column(truncate: Option<Mark>) -> String {
    format!("{POSITION} String DEFAULT {}", quoted(&truncate.map(Mark::to_json).unwrap_or_default(), '\''))
}
