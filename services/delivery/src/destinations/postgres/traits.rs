//! The triggers, constraints and policies of a table that decide how rows may be written.

use super::catalog::TableName;
use super::connection::Connection;
use crate::destination::Failure;
use crate::destinations::tables::cell::Kind;
use crate::destinations::tables::{Table, TableColumn};

/// Returns one word for each trait of the table or of one of its partitions. A view has a rule. The bits of `tgtype`
/// mean: 1 for each row, 2 before, 4 insert, 8 delete.
const TRAITS: &str = "
    WITH parts AS (SELECT RELATION AS id UNION SELECT relid FROM pg_partition_tree(RELATION)),
        columns AS (SELECT a.* FROM parts JOIN pg_attribute a ON attrelid = id WHERE attnum > 0 AND NOT attisdropped)
    SELECT 'rule'::text FROM pg_class WHERE oid = RELATION AND relhasrules
    UNION SELECT 'view' FROM pg_class WHERE oid = RELATION AND relkind = 'v'
    UNION SELECT 'before insert statement' FROM pg_trigger WHERE tgrelid = RELATION AND tgtype & 7 = 6
    UNION SELECT 'policy' WHERE row_security_active(RELATION)
    UNION SELECT CASE WHEN NOT tgisinternal THEN 'trigger' WHEN tgconstrrelid = tgrelid THEN 'recursive'
        WHEN tgtype & 8 <> 0 THEN 'referenced' ELSE 'check' END FROM parts JOIN pg_trigger ON tgrelid = id
    UNION SELECT 'uniques'
        FROM parts JOIN pg_index ON indrelid = id WHERE indisunique OR indisexclusion GROUP BY id HAVING count(*) > 1
    UNION SELECT 'check' FROM parts JOIN pg_index ON indrelid = id WHERE indexprs IS NOT NULL OR indpred IS NOT NULL
    UNION SELECT 'check' FROM parts JOIN pg_constraint ON conrelid = id WHERE contype = 'c'
    UNION SELECT 'check' FROM columns JOIN pg_type t ON t.oid = atttypid LEFT JOIN pg_type e ON e.oid = t.typelem
        WHERE 'd' IN (t.typtype, e.typtype) OR attgenerated <> ''
    UNION SELECT CASE WHEN indexprs IS NULL AND indpred IS NULL AND attgenerated = '' THEN 'unique ' || attname::text
        ELSE 'computed unique' END
        FROM parts JOIN pg_index ON indrelid = id LEFT JOIN columns ON attrelid = id AND attnum = ANY (indkey)
        WHERE indisunique OR indisexclusion
    UNION SELECT 'collation' FROM columns JOIN pg_collation c ON c.oid = attcollation WHERE NOT collisdeterministic
    UNION SELECT 'counter ' || attname::text FROM columns LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
        WHERE attidentity <> '' OR pg_get_expr(adbin, adrelid) LIKE '%nextval(%'";

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Coupling {
    /// The server stores every row whose values it can parse, unless a required one is null.
    None,
    /// The server may reject a row, but the order of different keys has no effect.
    Checks,
    /// A change may affect other rows, or depend on them.
    #[default]
    Rows,
}

#[derive(Default)]
pub(super) struct Traits {
    pub(super) coupling: Coupling,
    /// The columns through which an update can affect other rows. None if any column can.
    pub(super) linking_columns: Option<Vec<usize>>,
    pub(super) takes_copy: bool,
    pub(super) takes_on_conflict: bool,
}

impl Traits {
    pub(super) async fn read(
        connection: &Connection,
        name: &TableName,
        table: &Table,
    ) -> Result<Traits, Failure> {
        let words = name.query(connection, TRAITS).await?.concat();
        let has = |wanted: &[&str]| words.iter().any(|word| wanted.contains(&word.as_str()));
        let mut counters = words.iter().filter_map(|word| word.strip_prefix("counter "));
        // Only the server knows which texts of such a key are equal.
        let is_opaque_key = |it: &TableColumn| {
            matches!(it.kind.without_null(), Kind::Parsed | Kind::Json | Kind::JsonText)
                && table.key.contains(&it.name)
        };
        let has_limit = |it: &TableColumn| {
            matches!(it.kind.without_null(), Kind::Parsed | Kind::Array(_)) && it.sql_type.contains('(')
        };
        let is_opaque = has(&["rule", "policy", "trigger", "recursive", "collation", "computed unique"])
            || table.columns.iter().any(is_opaque_key);
        let unique = words.iter().filter_map(|word| table.position(word.strip_prefix("unique ")?));
        let linking_columns = (!is_opaque).then(|| unique.collect());
        let has_counter = counters.any(|name| !table.key.iter().any(|it| it == name));
        let coupling = if is_opaque || has_counter || has(&["referenced", "uniques"]) {
            Coupling::Rows
        } else if has(&["check"]) || table.columns.iter().any(has_limit) {
            Coupling::Checks
        } else {
            Coupling::None
        };
        // `COPY` checks foreign keys only at its end, and an error before it reads rows breaks the connection.
        let takes_copy = !has(&["view", "policy", "recursive", "before insert statement"]);
        Ok(Traits { coupling, linking_columns, takes_copy, takes_on_conflict: !has(&["rule"]) })
    }
}
