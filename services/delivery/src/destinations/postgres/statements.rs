//! The SQL for steps. Values arrive as arrays of texts, which need no temporary table.
//!
//! In each statement, `t` is the table, and `s` has the values of the steps as `c1`, `c2` and so on.

use std::ops::Range;

use super::catalog::Catalog;
use super::step::{Action, Shape};
use super::traits::Traits;
use super::types::{literal, quoted};
use crate::destinations::tables::cell::Kind;
use crate::destinations::tables::{Table, TableColumn};

pub(super) const NO_ROW: &str =
    "the record has a placeholder for an unchanged value, but the table has no such row";

/// An error that only rolls back a step.
const UNDO: &str = "SQLSTATE 'WEIR1'";

/// A block takes no parameters, so it reads them from a cursor: the number of each step's branch, and its values.
pub(super) const DECLARE_STEPS: &str = "DECLARE weir_steps NO SCROLL CURSOR FOR \
    SELECT branch::int, texts::text[] FROM unnest($1, $2) AS u (branch, texts)";

/// Runs the steps of the cursor one at a time, without a round trip for each.
pub(super) fn sequence(branches: impl Iterator<Item = String>) -> String {
    let branches: Vec<_> =
        branches.enumerate().map(|(at, sql)| format!("weir.branch = {at} THEN {sql}")).collect();
    let block = format!(
        "#variable_conflict use_column\n\
         <<weir>> DECLARE steps refcursor := 'weir_steps'; branch int; texts text[]; \
         BEGIN LOOP FETCH steps INTO branch, texts; EXIT WHEN NOT FOUND; IF {} END IF; END LOOP; CLOSE steps; END",
        branches.join(" ELSIF ")
    );
    format!("DO {}", literal(&block))
}

pub(super) struct Statements<'a> {
    pub(super) catalog: &'a Catalog,
    pub(super) table: &'a Table,
    pub(super) traits: &'a Traits,
    pub(super) shape: &'a Shape,
}

impl Statements<'_> {
    pub(super) fn copy(&self) -> String {
        format!("COPY {} ({}) FROM STDIN", self.catalog.table, self.names())
    }

    /// Each takes one array for each column. A result means `NO_ROW`.
    pub(super) fn for_arrays(&self) -> Vec<String> {
        let source = format!(
            "(SELECT {} FROM unnest({}) AS u ({})) AS s",
            self.list(|number, it| Some(format!("c{number}::{} AS c{number}", it.cast))),
            self.list(|number, _| Some(format!("${number}"))),
            self.list(|number, _| Some(format!("c{number}"))),
        );
        self.missing_row(&source).into_iter().chain(self.changes(&source)).collect()
    }

    /// A branch of `sequence`.
    pub(super) fn for_one_step(&self, is_undone: bool) -> String {
        let values = self.list(|number, it| Some(format!("weir.texts[{number}]::{} AS c{number}", it.cast)));
        let source = format!("(SELECT {values}) AS s");
        let check = self
            .missing_row(&source)
            .map(|query| format!("IF EXISTS ({query}) THEN RAISE '{NO_ROW}'; END IF"));
        let sql: String = check.into_iter().chain(self.changes(&source)).map(|it| it + "; ").collect();
        match is_undone {
            true => format!("BEGIN {sql}RAISE {UNDO}; EXCEPTION WHEN {UNDO} THEN NULL; END; "),
            false => sql,
        }
    }

    fn column(&self, at: usize) -> &TableColumn {
        &self.table.columns[self.shape.columns[at]]
    }

    /// `item` gets each column of the shape with its number.
    fn list(&self, item: impl Fn(usize, &TableColumn) -> Option<String>) -> String {
        let items: Vec<_> =
            (0..self.shape.columns.len()).filter_map(|at| item(at + 1, self.column(at))).collect();
        items.join(", ")
    }

    fn names(&self) -> String {
        self.list(|_, it| Some(quoted(&it.name)))
    }

    /// Compares the row `t` with the columns of the key in a part of the shape.
    fn has_key_in(&self, part: Range<usize>) -> String {
        let key = part.filter(|at| self.table.is_key(self.shape.columns[*at]));
        let terms: Vec<_> =
            key.map(|at| format!("t.{} = s.c{}", quoted(&self.column(at).name), at + 1)).collect();
        terms.join(" AND ")
    }

    fn has_key(&self) -> String {
        self.has_key_in(0..self.shape.columns.len())
    }

    fn is_new(&self) -> String {
        format!("NOT EXISTS (SELECT FROM {} t WHERE {})", self.catalog.table, self.has_key())
    }

    fn missing_row(&self, source: &str) -> Option<String> {
        (self.shape.action == Action::Update)
            .then(|| format!("SELECT FROM {source} WHERE {} LIMIT 1", self.is_new()))
    }

    fn changes(&self, source: &str) -> Vec<String> {
        match self.shape.action {
            Action::Append => vec![self.insert(source)],
            Action::Upsert => self.upsert(source),
            Action::Update => self.update(source).into_iter().collect(),
            Action::Delete => {
                vec![format!("DELETE FROM {} t USING {source} WHERE {}", self.catalog.table, self.has_key())]
            }
            Action::Move => self.change_key(source),
            Action::Check => vec![format!("SELECT FROM {source} HAVING count(s.*) < 0")],
            Action::Truncate => unreachable!("a truncation has no values, and is never scheduled"),
        }
    }

    fn insert(&self, source: &str) -> String {
        format!(
            "INSERT INTO {} AS t ({}) OVERRIDING SYSTEM VALUE SELECT * FROM {source}",
            self.catalog.table,
            self.names()
        )
    }

    /// None if the shape has only the key.
    fn update(&self, source: &str) -> Option<String> {
        let assignments = self.assignments(|number, _| format!("s.c{number}"))?;
        Some(format!(
            "UPDATE {} t SET {assignments} FROM {source} WHERE {}",
            self.catalog.table,
            self.has_key()
        ))
    }

    fn upsert(&self, source: &str) -> Vec<String> {
        let mut on_conflict = String::new();
        if self.traits.takes_on_conflict {
            let key: Vec<_> = self.table.key.iter().map(|name| quoted(name)).collect();
            let assignments = self.assignments(|_, name| format!("excluded.{name}"));
            let action = assignments.map_or_else(|| "NOTHING".to_owned(), |it| format!("UPDATE SET {it}"));
            on_conflict = format!("ON CONFLICT ({}) DO {action}", key.join(", "));
        }
        // The server checks the constraints of a new row before it finds the conflict, and a part of a row may fail them.
        let mut columns = self.table.columns.iter().enumerate();
        let is_whole =
            columns.all(|(at, it)| it.has_default || self.shape.columns.binary_search(&at).is_ok());
        if self.traits.takes_on_conflict && is_whole {
            return vec![format!("{} {on_conflict}", self.insert(source))];
        }
        let insert = format!("{} WHERE {} {on_conflict}", self.insert(source), self.is_new());
        self.update(source).into_iter().chain([insert]).collect()
    }

    /// `value` gets the number and the quoted name of a column.
    fn assignments(&self, value: impl Fn(usize, &str) -> String) -> Option<String> {
        let assignments = self.list(|number, column| {
            let at = self.shape.columns[number - 1];
            if self.table.is_key(at) || column.is_identity && self.catalog.rules.is_debezium() {
                return None;
            }
            let name = quoted(&column.name);
            let value = value(number, &name);
            Some(format!(
                "{name} = {}",
                if self.shape.merged == Some(at) { self.merge(column, &value) } else { value }
            ))
        });
        (!assignments.is_empty()).then_some(assignments)
    }

    /// The overflow column loses the entries of the columns that the step sets, and gets those of `value`.
    fn merge(&self, column: &TableColumn, value: &str) -> String {
        let name = quoted(&column.name);
        let set = self.list(|_, it| Some(literal(&it.name)));
        let merged =
            format!("(coalesce(t.{name}::jsonb, '{{}}') - ARRAY[{set}]) || coalesce({value}::jsonb, '{{}}')");
        match column.is_required {
            true => format!("({merged})::{}", column.cast),
            false => format!("nullif({merged}, '{{}}')::{}", column.cast),
        }
    }

    fn change_key(&self, source: &str) -> Vec<String> {
        let table = &self.catalog.table;
        let length = self.table.key.len();
        let is_former = self.has_key_in(0..length);
        let delete = format!(
            "DELETE FROM {table} t USING {source} WHERE {} AND NOT ({is_former}) \
             AND EXISTS (SELECT FROM {table} t WHERE {is_former})",
            self.has_key_in(length..2 * length)
        );
        if !(0..length).any(|at| self.column(at).is_identity) {
            let set = self
                .list(|number, it| (number > length).then(|| format!("{} = s.c{number}", quoted(&it.name))));
            return vec![delete, format!("UPDATE {table} t SET {set} FROM {source} WHERE {is_former}")];
        }
        let written = self.table.columns.iter().enumerate().filter(|(_, it)| it.kind != Kind::Generated);
        let (names, values): (Vec<_>, Vec<_>) = written
            .map(|(at, column)| match self.shape.columns.iter().rposition(|it| *it == at) {
                Some(new) => (quoted(&column.name), format!("s.c{}", new + 1)),
                None => (quoted(&column.name), format!("t.{}", quoted(&column.name))),
            })
            .unzip();
        let insert = format!(
            "WITH moved AS (DELETE FROM {table} t USING {source} WHERE {is_former} RETURNING {}) \
             INSERT INTO {table} ({}) OVERRIDING SYSTEM VALUE SELECT * FROM moved",
            values.join(", "),
            names.join(", ")
        );
        vec![delete, insert]
    }
}
