//! Reads, creates and changes the definition of a table.

use std::collections::BTreeMap;
use std::fmt;

use super::connection::Connection;
use super::types::{Product, quoted};
use crate::changes::{Changes, Mode};
use crate::destination::Failure;
use crate::destinations::tables::cell::Kind;
use crate::destinations::tables::{Dialect, Table, TableColumn};
use crate::options::SettingError;

/// Only a column with this comment is widened. The types of other columns are the user's choice.
const COMMENT: &str = "Added by Weir, which widens its type if a value needs it";
/// The first half of the key of an advisory lock for changes of tables. The second is 0.
const DEFINITION_LOCK: i32 = 0x5765_6972;
/// A waiting `ALTER TABLE` blocks every new reader.
const ALTER_WAIT_MS: u32 = 5000;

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
        (atthasdef OR attidentity <> '' OR t.typdefault IS NOT NULL)::text, format_type(type, -1) || suffix,
        (attgenerated <> '')::text,
        CASE WHEN NOT EXISTS (SELECT FROM pg_depend WHERE refobjid = attrelid AND refobjsubid = a.attnum
            AND classid <> 'pg_constraint'::regclass AND classid <> 'pg_class'::regclass)
            THEN col_description(attrelid, a.attnum) END,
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
            Ok(()) => Ok(product.column_name(name).into_owned()),
            Err(why) => Err(SettingError::TableName(name.to_owned(), why)),
        };
        Ok(TableName { schema: checked(schema)?, table: checked(table)? })
    }

    /// The word RELATION in the statement stands for the id of the table.
    async fn query(&self, connection: &Connection, statement: &str) -> Result<Vec<Vec<String>>, Failure> {
        Ok(connection.query(&statement.replace("RELATION", RELATION), &[&self.schema, &self.table]).await?)
    }

    pub(super) async fn exists(&self, connection: &Connection) -> Result<bool, Failure> {
        let statement = "SELECT relkind::text FROM pg_catalog.pg_class WHERE oid = RELATION";
        match self.query(connection, statement).await?.concat().first().map(String::as_str) {
            None => Ok(false),
            Some("r" | "p") => Ok(true),
            Some(_) => Err(Failure::Refused(format!("{self} exists, but is not a table"))),
        }
    }

    /// For a missing table, the user must be allowed to create it.
    pub(super) async fn check_privileges(
        &self,
        connection: &Connection,
        names: &[&str],
    ) -> Result<(), Failure> {
        let (table, schema) = (self.to_string(), &self.schema);
        let checks = match self.exists(connection).await? {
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

/// Starts a transaction that waits for those of other tasks that define tables.
pub(super) async fn begin_definition(product: Product, connection: &Connection) -> Result<(), Failure> {
    connection.begin().await?;
    if product == Product::Postgres {
        let lock = format!("SELECT pg_advisory_xact_lock({DEFINITION_LOCK}, 0)");
        connection.run(&format!("{lock}; SET LOCAL lock_timeout = {ALTER_WAIT_MS}")).await?;
    }
    Ok(())
}

pub(super) struct Catalog {
    pub(super) product: Product,
    pub(super) table: TableName,
    pub(super) changes: Changes,
}

impl Catalog {
    /// Describes the table, and keeps its columns as they are until the transaction ends.
    pub(super) async fn lock(&self, connection: &Connection) -> Result<Table, Failure> {
        if !self.table.exists(connection).await? {
            return Ok(Table::default());
        }
        if self.product == Product::Postgres {
            connection.run(&format!("LOCK TABLE ONLY {} IN ROW EXCLUSIVE MODE", self.table)).await?;
        }
        self.describe(connection).await
    }

    pub(super) async fn describe(&self, connection: &Connection) -> Result<Table, Failure> {
        let mut table = Table::default();
        let statement = if self.product == Product::Postgres { COLUMNS } else { REDSHIFT_COLUMNS };
        for row in self.table.query(connection, statement).await? {
            let [name, sql_type, has_default, rest @ ..] = &row[..] else { continue };
            let (name, mut kind, has_default) =
                (name.clone(), self.product.kind(sql_type), has_default == "true");
            if self.changes.mode() == Mode::Debezium {
                kind = kind.for_debezium();
            }
            let mut column =
                TableColumn { name, sql_type: sql_type.clone(), kind, has_default, ..Default::default() };
            match (rest, &column.kind) {
                ([cast, is_generated, comment, is_owner], _) => {
                    (column.cast, column.is_widenable) = (cast.clone(), comment == COMMENT);
                    table.is_fixed = is_owner != "true";
                    if is_generated == "true" {
                        column.kind = Kind::Unwritable;
                    }
                }
                // Redshift cannot reject single rows, so the delivery checks NOT NULL.
                ([is_required], Kind::Nullable(kind)) if is_required == "true" => {
                    column.kind = (**kind).clone()
                }
                _ => {}
            }
            table.push(column);
        }
        if table.exists() && self.changes.mode() != Mode::Append {
            table.key = self.key(connection).await?;
        }
        Ok(table)
    }

    async fn key(&self, connection: &Connection) -> Result<Vec<String>, Failure> {
        let mut indexes: BTreeMap<(String, bool), Vec<String>> = BTreeMap::new();
        for row in self.table.query(connection, KEYS).await? {
            let Ok([index, is_primary, column]) = <[String; 3]>::try_from(row) else { continue };
            indexes.entry((index, is_primary == "true")).or_default().push(column);
        }
        let mut wanted = self.changes.key_fields().to_vec();
        wanted.sort();
        for ((_, is_primary), mut columns) in indexes {
            columns.sort();
            if columns == wanted || wanted.is_empty() && is_primary {
                return Ok(columns);
            }
        }
        Err(Failure::Refused(format!(
            "the table {} needs a primary key, or a unique index on exactly the columns of key.fields",
            self.table
        )))
    }

    /// Does nothing if another task has changed the table since it was `stored`.
    pub(super) async fn change(
        &self,
        connection: &Connection,
        stored: &Table,
        new: &Table,
    ) -> Result<(), Failure> {
        begin_definition(self.product, connection).await?;
        if self.describe(connection).await? == *stored {
            for statement in self.statements(stored, new) {
                connection.run(&statement).await?;
            }
        }
        Ok(connection.run("COMMIT").await?)
    }

    fn statements(&self, stored: &Table, new: &Table) -> Vec<String> {
        let (table, added) = (&self.table, &new.columns[stored.columns.len()..]);
        let definitions = added.iter().map(|column| format!("{} {}", quoted(&column.name), column.sql_type));
        let mut statements = Vec::new();
        if stored.exists() {
            statements.extend(definitions.map(|column| format!("ALTER TABLE {table} ADD COLUMN {column}")));
        } else {
            let fields = Some(self.changes.key_fields()).filter(|it| !it.is_empty()).unwrap_or(&new.key);
            let key: Vec<_> = fields.iter().map(|name| quoted(name)).collect();
            let key = (!key.is_empty()).then(|| format!("PRIMARY KEY ({})", key.join(", ")));
            let parts: Vec<_> = definitions.chain(key).collect();
            statements.push(format!("CREATE TABLE {table} ({})", parts.join(", ")));
        }
        for (old, column) in stored.columns.iter().zip(&new.columns).filter(|(old, new)| old != new) {
            let (name, sql_type) = (quoted(&column.name), &column.sql_type);
            // Through its text, 0.1 stays 0.1.
            let using = if old.sql_type == "real" {
                format!(" USING {name}::text::{sql_type}")
            } else {
                String::new()
            };
            statements.push(format!("ALTER TABLE {table} ALTER COLUMN {name} TYPE {sql_type}{using}"));
        }
        let widenable = added.iter().filter(|it| !self.product.wider_types(&it.sql_type, false).is_empty());
        statements.extend(
            widenable.map(|it| format!("COMMENT ON COLUMN {table}.{} IS '{COMMENT}'", quoted(&it.name))),
        );
        statements
    }
}
