//! Reads, creates and changes the definition of a table.

use std::collections::BTreeMap;
use std::fmt;

use super::connection::Connection;
use super::progress::lock_key;
use super::step::Missing;
use super::types::{Product, quoted};
use crate::batch::Batch;
use crate::changes::Mode;
use crate::destination::{Failure, Rejection};
use crate::destinations::tables::cell::Kind;
use crate::destinations::tables::{Dialect, JSON_COMMENT, Rules, TABLE_COMMENT, Table, TableColumn};
use crate::options::SettingError;

/// The first half of the key of an advisory lock for changes of tables. The second is 0 for a new table.
const DEFINITION_LOCK: i32 = 0x5765_6972;
/// A waiting `ALTER TABLE` blocks every new reader.
const ALTER_WAIT_MS: u128 = 5000;
/// For a column of times that becomes text.
const TIME_FORMAT: &str = "SET LOCAL TIME ZONE 0; SET LOCAL DateStyle = ISO";

const RELATION: &str =
    "(SELECT c.oid FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
    WHERE n.nspname::text = $1 AND c.relname::text = $2)";

/// Follows domains and the elements of arrays to a base type. A view or a rule that uses a column prevents widening.
const COLUMNS: &str = "
    WITH RECURSIVE types (attnum, type, modifier, suffix, depth) AS (
        SELECT attnum, atttypid, atttypmod, '', 0 FROM pg_attribute
        WHERE attrelid = RELATION AND attnum > 0 AND NOT attisdropped
        UNION ALL
        SELECT attnum, CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END,
            CASE typtype WHEN 'd' THEN typtypmod ELSE modifier END, CASE typtype WHEN 'd' THEN suffix ELSE '[]' END, depth + 1
        FROM types JOIN pg_type t ON t.oid = type WHERE typtype = 'd' OR (typcategory = 'A' AND typlen = -1))
    SELECT DISTINCT ON (a.attnum) attname::text, format_type(type, modifier) || suffix,
        (atthasdef OR attidentity <> '' OR t.typdefault IS NOT NULL OR relkind = 'v')::text, attnotnull::text,
        format_type(type, -1) || suffix, (attgenerated <> '')::text, (attidentity = 'a')::text,
        col_description(attrelid, a.attnum),
        EXISTS (SELECT FROM pg_depend WHERE refclassid = 'pg_class'::regclass AND refobjid = attrelid
            AND refobjsubid = a.attnum AND classid <> 'pg_constraint'::regclass AND classid <> 'pg_class'::regclass)::text,
        pg_has_role(relowner, 'USAGE')::text
    FROM types JOIN pg_attribute a ON attrelid = RELATION AND a.attnum = types.attnum
        JOIN pg_class c ON c.oid = attrelid JOIN pg_type t ON t.oid = atttypid
    ORDER BY a.attnum, depth DESC";

const REDSHIFT_COLUMNS: &str = "
    SELECT attname::text, format_type(atttypid, atttypmod)::text, CASE WHEN atthasdef THEN 'true' ELSE '' END::text,
        CASE WHEN attnotnull THEN 'true' ELSE '' END::text
    FROM pg_catalog.pg_attribute WHERE attrelid = RELATION AND attnum > 0 AND NOT attisdropped ORDER BY attnum";

/// The unique indexes that `ON CONFLICT` can use.
const KEYS: &str = "
    SELECT indexrelid::text, indisprimary::text, attname::text
    FROM pg_index JOIN pg_attribute ON attrelid = indrelid AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])
    WHERE indrelid = RELATION AND indisunique AND indisvalid AND indimmediate AND indpred IS NULL AND indexprs IS NULL";

/// Readers come last, because they block only a change of the columns.
const LOCK_HOLDERS: &str = "
    SELECT format('; process %s holds %s', pid, mode) FROM pg_locks JOIN pg_database d ON d.oid = database
    WHERE relation = RELATION AND granted AND datname = current_database()
    ORDER BY mode = 'AccessShareLock', mode LIKE 'Row%', pid LIMIT 3";

struct Relation {
    is_view: bool,
    is_own: bool,
}

/// It is displayed in quotes, as SQL needs it.
#[derive(PartialEq, Eq)]
pub(super) struct TableName {
    schema: String,
    table: String,
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", quoted(&self.schema), quoted(&self.table))
    }
}

impl TableName {
    pub(super) fn new(product: Product, schema: &str, table: &str) -> Result<TableName, SettingError> {
        let checked = |name: &str| match product.check_identifier(name) {
            Ok(()) => Ok(product.folded(name).into_owned()),
            Err(why) => Err(SettingError::TableName(name.to_owned(), why)),
        };
        Ok(TableName { schema: checked(schema)?, table: checked(table)? })
    }

    /// The word RELATION in the statement stands for the id of the table.
    pub(super) async fn query(
        &self,
        connection: &Connection,
        statement: &str,
    ) -> Result<Vec<Vec<String>>, Failure> {
        Ok(connection.query(&statement.replace("RELATION", RELATION), &[&self.schema, &self.table]).await?)
    }

    pub(super) fn parts(&self) -> [&str; 2] {
        [&self.schema, &self.table]
    }

    /// None if the table does not exist.
    async fn relation(&self, connection: &Connection) -> Result<Option<Relation>, Failure> {
        let statement = "SELECT relkind::text, obj_description(oid, 'pg_class') FROM pg_catalog.pg_class WHERE oid = RELATION";
        let [kind, comment] = &self.query(connection, statement).await?.concat()[..] else { return Ok(None) };
        let is_view = kind == "v" && connection.server.product == Product::Postgres;
        if !is_view && kind != "r" && kind != "p" {
            return Err(Failure::Refused(format!("{self} exists, but is not a table")));
        }
        Ok(Some(Relation { is_view, is_own: comment == TABLE_COMMENT }))
    }

    pub(super) async fn create(
        &self,
        connection: &Connection,
        columns: &str,
        index: Option<&str>,
    ) -> Result<(), Failure> {
        // `IF NOT EXISTS` alone needs the privilege to create tables.
        if self.relation(connection).await?.is_some() {
            return Ok(());
        }
        begin_definition(connection, 0).await?;
        if self.relation(connection).await?.is_none() {
            let index = index.map(|it| format!("; CREATE INDEX ON {self} {it}")).unwrap_or_default();
            connection.run(&format!("CREATE TABLE IF NOT EXISTS {self} ({columns}){index}")).await?;
        }
        Ok(connection.run("COMMIT").await?)
    }

    /// For a table that a field names, if it is missing and cannot be created.
    pub(super) async fn rejections(
        &self,
        connection: &Connection,
        batch: &Batch,
    ) -> Result<Option<Vec<Rejection>>, Failure> {
        let statement = "SELECT ''::text FROM pg_catalog.pg_namespace \
            WHERE nspname::text = $1 AND (has_schema_privilege(oid, 'CREATE') OR RELATION IS NOT NULL)";
        if !batch.is_sparse || !self.query(connection, statement).await?.is_empty() {
            return Ok(None);
        }
        let reason = format!(
            "the table {self} does not exist, and its schema is missing or lacks the privilege CREATE for the user"
        );
        Ok(Some(Rejection::of_all(batch, &reason)))
    }

    /// The error of a write that has not got a lock.
    pub(super) async fn blocked(&self, connection: &Connection) -> Failure {
        let holders = self.query(connection, LOCK_HOLDERS).await.unwrap_or_default().concat().concat();
        Failure::Unavailable(format!(
            "a write to the table {self} waits for a lock of another transaction{holders}"
        ))
    }

    /// `CREATE TABLE Orders` creates `orders`, and the user probably means that table.
    pub(super) async fn check_case(&self, connection: &Connection) -> Result<(), Failure> {
        let lower = TableName { schema: self.schema.clone(), table: self.table.to_ascii_lowercase() };
        if lower != *self
            && self.relation(connection).await?.is_none()
            && lower.relation(connection).await?.is_some()
        {
            return Err(Failure::Refused(format!(
                "the table {self} does not exist, but {lower} does: write the name in lower case, or create the table"
            )));
        }
        Ok(())
    }

    /// For a missing table, the user must be allowed to create it.
    pub(super) async fn check_privileges(
        &self,
        connection: &Connection,
        names: &[&str],
    ) -> Result<(), Failure> {
        let (table, schema) = (self.to_string(), &self.schema);
        let checks = match self.relation(connection).await?.is_some() {
            true => names.iter().map(|name| ("table", &table, *name)).collect(),
            false => vec![("schema", schema, "CREATE")],
        };
        for (kind, object, name) in checks {
            let statement = format!("SELECT 'yes'::text WHERE has_{kind}_privilege($1, $2)");
            if connection.query(&statement, &[object, name]).await?.is_empty() {
                return Err(Failure::Refused(format!(
                    "the user lacks the privilege {name} on the {kind} {object}"
                )));
            }
        }
        Ok(())
    }
}

/// Starts a transaction that waits for those of other tasks that define tables under the same `lock`.
async fn begin_definition(connection: &Connection, lock: u32) -> Result<(), Failure> {
    connection.begin().await?;
    if connection.server.product == Product::Postgres {
        let lock = format!("SELECT pg_advisory_xact_lock({DEFINITION_LOCK}, {lock})");
        let wait_ms = connection.lock_wait.as_millis().min(ALTER_WAIT_MS);
        connection.run(&format!("{lock}; SET LOCAL lock_timeout = {wait_ms}; {TIME_FORMAT}")).await?;
    }
    Ok(())
}

/// The table of one delivery, and its dialect.
pub(super) struct Catalog {
    pub(super) product: Product,
    pub(super) table: TableName,
    pub(super) rules: Rules,
    pub(super) missing: Missing,
}

impl Catalog {
    /// Describes the table, and keeps its columns as they are until the transaction ends.
    pub(super) async fn lock(&self, connection: &Connection) -> Result<Table, Failure> {
        let Some(relation) = self.table.relation(connection).await? else { return Ok(Table::default()) };
        // The lock of a view would need privileges on all tables that it reads.
        if self.product == Product::Postgres && !relation.is_view {
            connection.run(&format!("LOCK TABLE ONLY {} IN ROW EXCLUSIVE MODE", self.table)).await?;
        }
        self.read(connection, &relation).await
    }

    pub(super) async fn describe(&self, connection: &Connection) -> Result<Table, Failure> {
        match self.table.relation(connection).await? {
            Some(relation) => self.read(connection, &relation).await,
            None => Ok(Table::default()),
        }
    }

    async fn read(&self, connection: &Connection, relation: &Relation) -> Result<Table, Failure> {
        let mut table = Table::default();
        let statement = if self.product == Product::Postgres { COLUMNS } else { REDSHIFT_COLUMNS };
        for row in self.table.query(connection, statement).await? {
            let [name, sql_type, has_default, is_required, rest @ ..] = &row[..] else { continue };
            let mut column = TableColumn {
                name: name.clone(),
                sql_type: sql_type.clone(),
                kind: self.kind(sql_type),
                has_default: has_default == "true",
                is_required: is_required == "true",
                is_added: relation.is_own,
                is_scalar: true,
                ..Default::default()
            };
            if let [cast, is_generated, is_identity, comment, is_used, is_owner] = rest {
                column.cast = cast.clone();
                column.is_identity = is_identity == "true";
                column.has_plain_unions = comment == JSON_COMMENT;
                column.is_added = comment == column.comment();
                column.is_widenable = column.is_added && is_used != "true";
                table.is_fixed = is_owner != "true" || relation.is_view;
                if is_generated == "true" {
                    column.kind = Kind::Generated;
                }
            } else if column.is_required {
                // Redshift cannot reject single rows, so the delivery checks NOT NULL.
                column.kind = column.kind.without_null().clone();
            }
            table.push(column);
        }
        table.is_own = relation.is_own;
        if table.exists() && self.rules.changes.mode() != Mode::Append {
            table.key = self.key(connection, &table, relation).await?;
        }
        Ok(table)
    }

    async fn key(
        &self,
        connection: &Connection,
        table: &Table,
        relation: &Relation,
    ) -> Result<Vec<String>, Failure> {
        let column =
            |name: &String| table.find(&self.rules, name).map_or(name, |at| &table.columns[at].name).clone();
        let mut key: Vec<_> = self.rules.changes.key_fields().iter().map(column).collect();
        key.sort();
        if !relation.is_view {
            key = self.unique_index(connection, &key).await?;
        }
        let is_writable =
            |name: &String| table.position(name).is_some_and(|at| table.columns[at].kind != Kind::Generated);
        if key.is_empty() || !key.iter().all(is_writable) {
            return Err(Failure::Refused(format!(
                "{} is a view or has a generated key: key.fields must name writable columns that identify a row",
                self.table
            )));
        }
        Ok(key)
    }

    /// The sorted columns of the index on `wanted`, or of the primary key if that is empty.
    async fn unique_index(&self, connection: &Connection, wanted: &[String]) -> Result<Vec<String>, Failure> {
        let mut indexes: BTreeMap<(String, bool), Vec<String>> = BTreeMap::new();
        for row in self.table.query(connection, KEYS).await? {
            let Ok([index, is_primary, column]) = <[String; 3]>::try_from(row) else { continue };
            indexes.entry((index, is_primary == "true")).or_default().push(column);
        }
        for ((_, is_primary), mut columns) in indexes {
            columns.sort();
            if columns == wanted || wanted.is_empty() && is_primary {
                return Ok(columns);
            }
        }
        Err(Failure::Refused(format!(
            "the table {} needs a primary key, or a unique index on exactly the columns of key.fields; one that is \
             DEFERRABLE, partial, invalid or on expressions does not count",
            self.table
        )))
    }

    /// Does nothing if another task has changed the table since it was `stored`.
    pub(super) async fn change(
        &self,
        connection: &Connection,
        stored: &Table,
        new: &Table,
        further_statement: Option<String>,
    ) -> Result<(), Failure> {
        // Widening can take long, and must not delay the changes of other tables.
        let lock = if stored.exists() { lock_key(&self.table.to_string()) as u32 >> 1 } else { 0 };
        begin_definition(connection, lock).await?;
        if self.describe(connection).await? == *stored {
            let mut statements = self.statements(stored, new);
            statements.extend(further_statement);
            connection.run(&statements.join("; ")).await?;
        }
        Ok(connection.run("COMMIT").await?)
    }

    pub(super) fn statements(&self, stored: &Table, new: &Table) -> Vec<String> {
        let (table, added) = (&self.table, &new.columns[stored.columns.len()..]);
        let definitions = added.iter().map(|column| format!("{} {}", quoted(&column.name), column.sql_type));
        let mut statements = Vec::new();
        if stored.exists() {
            statements.extend(definitions.map(|column| format!("ALTER TABLE {table} ADD COLUMN {column}")));
        } else {
            let fields =
                Some(self.rules.changes.key_fields()).filter(|it| !it.is_empty()).unwrap_or(&new.key);
            let key: Vec<_> = fields.iter().map(|name| quoted(name)).collect();
            let key = (!key.is_empty()).then(|| format!("PRIMARY KEY ({})", key.join(", ")));
            let parts: Vec<_> = definitions.chain(key).collect();
            statements.push(format!("CREATE TABLE {table} ({})", parts.join(", ")));
            statements.push(format!("COMMENT ON TABLE {table} IS '{TABLE_COMMENT}'"));
        }
        for (old, column) in stored.columns.iter().zip(&new.columns).filter(|(old, new)| old != new) {
            let (name, sql_type) = (quoted(&column.name), &column.sql_type);
            // Through its text, 0.1 stays 0.1. Debezium's source has used the plain cast.
            let using = if old.sql_type.starts_with("real") && !self.rules.is_debezium() {
                format!(" USING {name}::text::{sql_type}")
            } else {
                String::new()
            };
            statements.push(format!("ALTER TABLE {table} ALTER COLUMN {name} TYPE {sql_type}{using}"));
        }
        let marked = added.iter().filter(|_| self.product == Product::Postgres);
        statements.extend(
            marked.map(|it| format!("COMMENT ON COLUMN {table}.{} IS '{}'", quoted(&it.name), it.comment())),
        );
        statements
    }
}
