//! Fits rows to the columns of a table, and changes the columns in ways that Iceberg or a rewrite accepts.

use std::collections::BTreeSet;

use iceberg::{Guesses, Key, Metadata, Schema};
use rows::{Column, Columns, Growth, Row, RowError, Rules, Type, Value};

use super::inference::Inference;
use super::origin::{ORIGIN, check_reserved, with_origin_columns};
use super::settings::Settings;
use crate::batch::Record;
use crate::changes::{Mode, WHOLE_KEY};
use crate::destination::Failure;

/// The number of record schemas that are recognized without comparing them again.
const SCHEMAS_MAX: usize = 8;

pub(super) struct Shape<'a> {
    settings: &'a Settings,
    /// None for a new table.
    base: Option<&'a Metadata>,
    growth: Growth,
    drafts: Columns,
    last_valid: Columns,
    /// New and replaced columns have no id.
    pub(super) columns: Vec<Column>,
    pub(super) inference: Inference,
    /// See `Columns::twins`. Each row appends its own.
    pub(super) twins: Vec<String>,
    pub(super) has_changed: bool,
    pub(super) key: Vec<String>,
    reserved: Vec<&'a str>,
    may_overflow: bool,
    follows_types: bool,
    /// The columns that cannot be replaced.
    pinned: Vec<String>,
    /// Schemas of records, with the columns that have since got another type.
    schemas: Vec<(&'a [Column], Vec<Column>)>,
}

impl<'a> Shape<'a> {
    pub(super) fn of_new_table(settings: &'a Settings) -> Shape<'a> {
        Shape {
            settings,
            base: None,
            growth: Growth::AddAndWiden,
            drafts: Columns::default(),
            last_valid: Columns::default(),
            columns: Vec::new(),
            inference: settings
                .inference(Guesses::default(), settings.partition_by.sources().map(str::to_owned)),
            twins: Vec::new(),
            key: Vec::new(),
            reserved: ORIGIN.iter().map(|it| it.0).chain(iceberg::RESERVED).collect(),
            may_overflow: true,
            follows_types: settings.rewrites,
            pinned: Vec::new(),
            schemas: Vec::new(),
            has_changed: false,
        }
    }

    pub(super) fn new(
        settings: &'a Settings,
        base: &'a Metadata,
        schema: &Schema,
        key: &[Column],
        growth: Growth,
    ) -> Shape<'a> {
        let has_column = |name: &str| schema.columns.iter().any(|it| it.name.eq_ignore_ascii_case(name));
        let free = base.partition_names().chain(iceberg::RESERVED).filter(|name| !has_column(name));
        let key: Vec<_> = key.iter().map(|it| it.name.clone()).collect();
        let pinned = base.pinned_paths(schema);
        let mut inference = if base.is_own() && growth.adds() {
            settings.inference(base.guesses(), pinned.iter().map(|path| path.join(".")))
        } else {
            Inference::default()
        };
        let mut drafts = Columns::existing(&schema.columns, growth);
        inference.restore(&mut drafts, &key);
        Shape {
            settings,
            base: Some(base),
            growth,
            last_valid: drafts.clone(),
            drafts,
            columns: schema.columns.clone(),
            inference,
            twins: schema.twins.clone(),
            key,
            reserved: free.chain(ORIGIN.iter().map(|it| it.0)).collect(),
            may_overflow: base.is_own() || settings.fitting.overflow.as_deref().is_some_and(has_column),
            follows_types: settings.rewrites && base.is_own(),
            pinned: pinned.into_iter().filter_map(|path| path.into_iter().next()).collect(),
            schemas: Vec::new(),
            has_changed: false,
        }
    }

    /// The name of a field's column, if it has one.
    pub(super) fn column_name<'n>(&'n self, field: &'n str) -> &'n str {
        self.columns
            .iter()
            .find(|it| self.settings.is_same_name(&it.name, field))
            .filter(|_| !self.twins.iter().any(|it| it == field))
            .map_or(field, |it| &it.name)
    }

    /// Gives the fields of a key the names of their columns, and numbers the form that a text column stores.
    pub(super) fn key_of(&self, key: &mut Row<'_>, columns: &[Column]) -> Result<Key, RowError> {
        self.settings.decode_row(key, columns);
        match_whole_key(key, columns);
        for (name, value) in key.iter_mut() {
            let Some(column) = columns.iter().find(|it| self.settings.is_same_name(&it.name, name)) else {
                continue;
            };
            if *name != column.name {
                *name = column.name.clone().into();
            }
            if column.kind == Type::String && (self.follows_types || self.settings.fitting.converts) {
                iceberg::cast(value, &column.kind);
            }
        }
        if key.len() != columns.len() || columns.iter().any(|it| rows::field(key, &it.name).is_none()) {
            let names: Vec<_> = columns.iter().map(|it| &it.name).collect();
            let own: Vec<_> = key.iter().map(|it| &it.0).collect();
            return Err(RowError(format!(
                "the record's key has the fields {own:?}, and the table's key {names:?}; choose one with key.fields"
            )));
        }
        Key::new(key, columns)
    }

    /// Replaces the columns whose type the record's schema has changed, and converts the values of an earlier schema.
    /// Returns whether the schema was new.
    pub(super) fn follow(&mut self, row: &mut Row<'_>, schema: Option<&'a [Column]>) -> bool {
        let Some(schema) = schema else { return false };
        let is_new = self.follows_types && self.follow_types(row, schema);
        rows::keep_forms(row, schema, &self.columns, &self.key);
        is_new
    }

    fn follow_types(&mut self, row: &mut Row<'_>, schema: &'a [Column]) -> bool {
        let known = self.schemas.iter().position(|it| std::ptr::eq(it.0, schema));
        if known.is_none() {
            self.add_schema(schema);
        }
        for column in &self.schemas[known.unwrap_or(0)].1 {
            if let Some((_, value)) =
                row.iter_mut().find(|it| self.settings.is_same_name(&column.name, &it.0))
            {
                // The planner rounds, and keeps the exact value.
                let mut cast = value.clone();
                if !iceberg::cast(&mut cast, &column.kind) || self.settings.follows_with_rounding() {
                    *value = cast;
                }
            }
        }
        known.is_none()
    }

    fn add_schema(&mut self, schema: &'a [Column]) {
        let mut casts = Vec::new();
        let mut has_replaced = false;
        for at in 0..self.columns.len() {
            let column = &self.columns[at];
            let Some(field) = schema.iter().find(|it| self.settings.is_same_name(&column.name, &it.name))
            else {
                continue;
            };
            let new = self.declared(column).or_else(|| iceberg::retyped(column, &field.kind));
            if let Some(new) = new.filter(|new| self.may_become(new)) {
                self.columns[at] = new;
                has_replaced = true;
            }
            let column = &self.columns[at];
            casts.extend(iceberg::retyped(field, &column.kind).map(|_| column.clone()));
        }
        // An open column would become JSON if an earlier schema came after a later one.
        if has_replaced || !casts.is_empty() {
            self.drafts = Columns::existing(&self.columns, self.growth);
            self.inference.restore(&mut self.drafts, &self.key);
            self.last_valid = self.drafts.clone();
        }
        self.has_changed |= has_replaced;
        self.schemas.truncate(if has_replaced { 0 } else { SCHEMAS_MAX - 1 });
        self.schemas.insert(0, (schema, casts));
    }

    fn may_become(&self, new: &Column) -> bool {
        let is_usable = !self.key.contains(&new.name) || !matches!(new.kind, Type::Double | Type::Json);
        is_usable && self.growth.adds() && !self.pinned.contains(&new.name)
    }

    fn declared_type(&self, column: &Column) -> Option<&Type> {
        let mut declared = self.settings.fitting.declared.iter();
        declared.find(|it| self.settings.is_same_name(&column.name, &it.name)).map(|it| &it.kind)
    }

    /// The replacement of a column that lacks its declared type.
    fn declared(&self, column: &Column) -> Option<Column> {
        // Debezium sends JSON as text, so such a column already has it.
        let has_json = self.settings.changes.mode() == Mode::Debezium && column.kind == Type::String;
        iceberg::retyped_as_declared(column, self.declared_type(column)?).filter(|_| !has_json)
    }

    /// See `Destination::check_declarations` and `Table::columns_beyond_double`.
    pub(super) fn check_declarations(&self, wide_ids: &BTreeSet<i32>) -> Result<(), Failure> {
        let may_round = |old: &Column, new: &Column| match (&old.kind, &new.kind) {
            (Type::Decimal { precision, .. }, Type::Double) => *precision > 15,
            (Type::Long, Type::Double) => old.id.is_some_and(|id| wide_ids.contains(&id)),
            _ => false,
        };
        if let Some(twin) = self.settings.fitting.declared.iter().find(|it| self.twins.contains(&it.name)) {
            return Err(Failure::Refused(format!(
                "column.types would change the column of another field, whose name differs only in case from {:?}; \
                 rename the field with jq",
                twin.name
            )));
        }
        for column in &self.columns {
            let Some(wanted) = self.declared_type(column) else { continue };
            let fault = match self.declared(column) {
                None if can_hold(&column.kind, wanted) => continue,
                Some(new)
                    if !self.settings.fitting.rounds && iceberg::has_change(column, &new, &may_round) =>
                {
                    "would round its stored values, which needs rounding=true"
                }
                Some(new) if self.may_become(&new) && self.follows_types => continue,
                Some(new) if self.may_become(&new) => {
                    "needs a rewrite of the table, which schema.rewrite=true permits"
                }
                _ => "needs a new table",
            };
            return Err(Failure::Refused(format!(
                "the column {:?} has the type {}, and its type in column.types {fault}",
                column.name, column.kind
            )));
        }
        Ok(())
    }

    /// See `Columns::overflowed`.
    pub(super) fn overflowed(&self) -> &[String] {
        self.drafts.overflowed()
    }

    /// Changes the row and the columns so that they fit.
    pub(super) fn fit(
        &mut self,
        row: &mut Row<'_>,
        schema: Option<&[Column]>,
        has_schema: bool,
    ) -> Result<(), RowError> {
        self.fit_if(row, schema, has_schema, |_| Ok(()))
    }

    /// Like `fit`, but the columns stay as they are if `accept` fails for the changed row.
    pub(super) fn fit_if<T>(
        &mut self,
        row: &mut Row<'_>,
        schema: Option<&[Column]>,
        has_schema: bool,
        accept: impl FnOnce(&mut Row<'_>) -> Result<T, RowError>,
    ) -> Result<T, RowError> {
        self.settings.decode_row(row, &self.columns);
        if self.key == [WHOLE_KEY] {
            match_whole_key(row, &self.columns);
        }
        let mut rules =
            Rules { key: &self.key, twins: &self.twins, ..self.settings.fitting.rules(has_schema) };
        rules.overflow = rules.overflow.filter(|_| self.may_overflow);
        match rules.overflow {
            Some(_) => rules.reserved = &self.reserved,
            None if self.growth == Growth::Ignore => {}
            None => check_reserved(row)?,
        }
        let fitted = self.drafts.fit(row, schema, &rules);
        let may_differ = fitted.map_err(|error| self.explain(error, schema))?;
        self.twins.extend_from_slice(self.drafts.twins());
        let accepted = check_reserved(row).and_then(|()| accept(row));
        if !may_differ {
            return accepted;
        }
        let columns = self.drafts.to_vec();
        let accepted =
            self.check(&columns).and(accepted).inspect_err(|_| self.drafts = self.last_valid.clone())?;
        if self.settings.settles_types {
            self.drafts.settle();
            self.has_changed |= self.inference.collect(&mut self.drafts, &self.key);
        }
        self.last_valid = self.drafts.clone();
        self.has_changed |= self.columns != columns;
        self.columns = columns;
        Ok(accepted)
    }

    /// Call it for each record that has become a row.
    pub(super) fn count(&mut self, record: &Record) {
        if self.inference.count(record) {
            self.inference.collect(&mut self.drafts, &self.key);
            self.last_valid = self.drafts.clone();
        }
    }

    fn explain(&self, error: RowError, schema: Option<&[Column]>) -> RowError {
        let has_changed = |column: &&Column| {
            let field = schema.into_iter().flatten().find(|it| it.name == column.name);
            field.is_some_and(|it| iceberg::retyped(column, &it.kind).is_some())
        };
        match self.columns.iter().find(has_changed) {
            Some(Column { name, .. }) => RowError(format!(
                "{error}; Iceberg cannot give the column {name:?} its new type: replace it, or see schema.rewrite"
            )),
            None => error,
        }
    }

    fn check(&self, columns: &[Column]) -> Result<(), RowError> {
        // Another program may have created a table that already has such names.
        iceberg::check_names(&with_origin_columns(columns.to_vec()))
            .or_else(|error| iceberg::check_names(&self.columns).map_or(Ok(()), |()| Err(error)))?;
        self.base.map_or_else(|| self.check_stable(columns), |base| base.check_new_columns(columns))
    }

    /// One odd record must not give a key or a partition field a type that all other records fail in.
    fn check_stable(&self, after: &[Column]) -> Result<(), RowError> {
        let types = |columns: &[Column]| -> Vec<Option<Type>> {
            let of_key =
                self.key.iter().map(|name| columns.iter().find(|it| it.name == *name).map(|it| &it.kind));
            of_key.chain(self.settings.partition_by.source_types(columns)).map(|kind| kind.cloned()).collect()
        };
        let is_odd = |(old, new): (Option<Type>, Option<Type>)| {
            old.is_some() && old != new && matches!(new, Some(Type::Json | Type::Double))
        };
        if types(&self.columns).into_iter().zip(types(after)).any(is_odd) {
            return Err(RowError(
                "a key or partition field has another type than in earlier records".to_owned(),
            ));
        }
        Ok(())
    }
}

/// Whether a column stores the values of a declared type without being replaced.
fn can_hold(stored: &Type, declared: &Type) -> bool {
    let is_number =
        |it: &Type| matches!(it, Type::Int | Type::Long | Type::Float | Type::Double | Type::Decimal { .. });
    let holds_child = |child: &Column| {
        let own = stored.children().iter().find(|it| rows::is_equal_without_case(&it.name, &child.name));
        own.is_none_or(|own| can_hold(&own.kind, &child.kind))
    };
    match (stored, declared) {
        (Type::Json, _) => true,
        (Type::String, _) => declared.children().is_empty() && *declared != Type::Bytes,
        (Type::List(_), Type::List(_))
        | (Type::Map(_), Type::Map(_))
        | (Type::Struct(_), Type::Struct(_)) => declared.children().iter().all(holds_child),
        _ => stored == declared || is_number(stored) && is_number(declared),
    }
}

/// A record's key without fields is text or bytes, depending on its content. Its column has one type for all.
fn match_whole_key(row: &mut Row<'_>, columns: &[Column]) {
    let Some(column) = columns.iter().find(|it| it.name == WHOLE_KEY) else { return };
    let Some((_, value)) = row.iter_mut().find(|it| it.0 == WHOLE_KEY) else { return };
    *value = match (&*value, &column.kind) {
        (Value::String(text), Type::Bytes) => Value::Bytes(text.as_bytes().to_vec().into()),
        (Value::Bytes(bytes), Type::String) => match str::from_utf8(bytes) {
            Ok(text) => Value::String(text.to_owned().into()),
            Err(_) => return,
        },
        _ => return,
    };
}
