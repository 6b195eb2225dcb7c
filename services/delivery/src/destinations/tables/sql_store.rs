//! What the columns of an SQL table can store. `Table::cells` converts and rounds, so values stay as they are here.

use rows::{COLUMNS_MAX, Column, Fault, Growth, Planner, RowError, Store, Type, Value};

use super::cell::{Converted, Kind};
use super::{Dialect, Reading, Rules, Table, TableColumn};
use crate::batch::{Decoder, Record};

pub(super) const NOTES_MAX: usize = 20;

/// A table as it is before one record.
pub(super) struct SqlStore<'a> {
    pub(super) dialect: &'a dyn Dialect,
    pub(super) rules: &'a Rules,
    /// As it is before the batch.
    pub(super) stored: &'a Table,
    pub(super) table: &'a Table,
    pub(super) decoder: &'a dyn Decoder,
    pub(super) record: &'a Record,
    pub(super) has_schema: bool,
    pub(super) growth: Growth,
    pub(super) key_names: &'a [String],
    /// Why the first fields are in the overflow column.
    pub(super) notes: Vec<String>,
}

impl SqlStore<'_> {
    fn check(&self, column: &TableColumn, value: &Value<'_>, rounds: bool) -> Converted<()> {
        let reading = Reading { rounds, has_schema: self.has_schema };
        self.table.cell(self.dialect, self.rules, column, value, reading).map(drop)
    }

    fn is_key(&self, name: &str) -> bool {
        self.key_names.iter().any(|it| it == name)
    }

    fn may_widen(&self, column: &TableColumn) -> bool {
        column.is_widenable && self.growth == Growth::AddAndWiden
    }

    fn retyped(&self, column: &TableColumn, sql_type: String) -> TableColumn {
        TableColumn { kind: self.dialect.kind(&sql_type), sql_type, ..column.clone() }
    }

    /// The type of the column `name` for the field of a schema.
    fn type_of(&self, field: &Column, name: &str) -> String {
        let source = self.decoder.sql_type(self.record, &field.name);
        let named = source.and_then(|source| self.dialect.source_type(source, &field.kind));
        named.unwrap_or_else(|| self.dialect.new_type(Some(&field.kind), self.is_key(name)))
    }

    fn declared(&self, column: &TableColumn) -> Option<&Column> {
        self.rules.fitting.declared.iter().find(|it| it.name == column.name)
    }
}

impl Store for SqlStore<'_> {
    type Column = TableColumn;
    const ADDS_ABSENT_FIELDS: bool = false;
    const HAS_CONSTRAINTS: bool = true;

    fn similar(&self, _: &[TableColumn], name: &str, _: &rows::Rules<'_>) -> Option<usize> {
        self.table.find(self.rules, &self.dialect.column_name(name))
    }

    /// In plain JSON, only the fields of one record show that two such names are different fields.
    fn permits_twin(&self, at: usize) -> bool {
        let is_plain = self.rules.has_new_defaults && !self.has_schema && !self.rules.is_debezium();
        !is_plain || at >= self.table.columns.len()
    }

    fn columns_max(&self, name: &str, _: &rows::Rules<'_>) -> usize {
        if self.is_key(name) { usize::MAX } else { COLUMNS_MAX }
    }

    fn new_column(
        &self,
        columns: &[TableColumn],
        name: &str,
        field: Option<&Column>,
        value: &Value<'_>,
        _: &rows::Rules<'_>,
    ) -> Result<TableColumn, Fault> {
        let name = self.dialect.column_name(name).into_owned();
        if columns.iter().any(|it| it.name == name) {
            return Err(Fault::new("it has the same column as another field"));
        }
        self.dialect.check_name(&name).map_err(|why| Fault::new(format!("it cannot be a column: {why}")))?;
        let kind = field.map_or_else(|| inferred(value), |it| Some(it.kind.clone()));
        let sql_type = match field {
            Some(field) => self.type_of(field, &name),
            None => self.dialect.new_type(kind.as_ref(), self.is_key(&name)),
        };
        let is_scalar = kind.is_none_or(|it| it != Type::Json && !it.is_nested());
        let column =
            TableColumn { name, is_added: true, is_widenable: true, is_scalar, ..Default::default() };
        let mut column = self.retyped(&column, sql_type);
        column.has_plain_unions = self.has_schema
            && self.rules.has_new_defaults
            && column.kind.row_type() == Type::Json
            && field.is_some_and(|it| it.kind.is_nested() && !it.has_union());
        Ok(column)
    }

    fn lacks_column(&self) -> Fault {
        Fault::new(match self.table.is_fixed {
            true => "it has no column, and the user does not own the table, or it is a view",
            false => "it has no column, and schema.evolution=none",
        })
    }

    fn follow(
        planner: &mut Planner<'_, Self>,
        column: &mut TableColumn,
        field: &Column,
        _: usize,
    ) -> Result<(), Fault> {
        let store = &planner.store;
        if store.rules.has_new_defaults
            && store.may_widen(column)
            && let wanted = store.type_of(field, &column.name)
            && wanted != column.sql_type
            && let Some(common) = store.dialect.common_type(&column.sql_type, &wanted)
        {
            *column = store.retyped(column, common);
        }
        Ok(())
    }

    fn holds(&self, column: &TableColumn, value: &Value<'_>) -> bool {
        self.check(column, value, false).is_ok()
    }

    fn wider(&self, column: &TableColumn, value: &Value<'_>, _: Growth) -> Vec<TableColumn> {
        let Rules { has_new_defaults, .. } = *self.rules;
        let is_new = !has_new_defaults && self.stored.position(&column.name).is_none();
        let is_text = matches!(value, Value::String(_));
        if !is_new && !self.may_widen(column)
            || is_text && !has_new_defaults
            || self.declared(column).is_some()
        {
            return Vec::new();
        }
        // Without a schema, only a value shows that the source's column has become text.
        if is_text
            && self.rules.is_debezium()
            && matches!(
                (column.kind.without_null(), self.has_schema),
                (Kind::Integer { .. } | Kind::Boolean, _) | (Kind::Decimal(None), false)
            )
        {
            let text = self.dialect.new_type(Some(&Type::String), self.is_key(&column.name));
            let common = self.dialect.common_type(&column.sql_type, &text);
            return common.map(|it| self.retyped(column, it)).into_iter().collect();
        }
        let types = self.dialect.wider_types(&column.sql_type, is_new).iter();
        types.map(|it| self.retyped(column, (*it).to_owned())).collect()
    }

    fn rounded(&self, column: &TableColumn, value: &Value<'_>) -> Option<Value<'static>> {
        self.check(column, value, true).ok().map(|()| value.clone().into_owned())
    }

    /// It adds the remedy if the column has not got its declared type.
    fn misfit(&self, column: &TableColumn, value: &Value<'_>) -> Fault {
        let why = self.check(column, value, false).err().unwrap_or_default();
        let declared = self.declared(column).filter(|_| column.is_added);
        match declared.map(|it| self.type_of(it, &column.name)) {
            Some(wanted) if wanted != column.sql_type => column.misfit(&format!(
                "{why}; column.types needs ALTER TABLE or a new table to give the column the type {wanted}"
            )),
            _ => column.misfit(why),
        }
    }

    fn is_required(&self, column: &TableColumn) -> bool {
        column.is_required
    }

    fn note_overflow(&mut self, name: &str, why: Fault) {
        if let Some(column) = self.rules.fitting.overflow.as_ref().filter(|_| self.notes.len() < NOTES_MAX) {
            self.notes.push(format!(
                "the column {column} gets a value for the {}",
                RowError::from(why.in_field(name))
            ));
        }
    }
}

/// None for a JSON number with a fraction.
fn inferred(value: &Value<'_>) -> Option<Type> {
    match value {
        Value::Number(_) => None,
        Value::Decimal { scale, .. } => Some(Type::Decimal { precision: 38.max(*scale), scale: *scale }),
        _ => Some(value.primitive_type().unwrap_or(Type::Json)),
    }
}
