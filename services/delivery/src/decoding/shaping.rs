//! Applies the metadata columns and the declared types to a row, and derives the columns of the result.
//!
//! In Debezium's envelope, they apply to the rows `before` and `after`.

use rows::{Column, Mapping, Row, RowError, Type, Value};

use super::connect::Envelope;
use super::settings::Settings;
use crate::changes::Mode;

impl Settings {
    pub(super) fn has_own_columns(&self) -> bool {
        !self.metadata.is_empty() || !self.declarations.is_empty()
    }

    pub(super) fn removes_columns(&self) -> bool {
        self.expression.is_some() || self.deleted_field.is_some()
    }

    fn is_deleted_field(&self, name: &str) -> bool {
        self.deleted_field.as_deref() == Some(name)
    }

    pub(super) fn is_event(&self, row: &Row<'_>) -> bool {
        self.mode == Mode::Debezium && !row.iter().any(|(name, _)| self.is_deleted_field(name))
    }

    pub(super) fn shape_row<'a>(&self, row: &mut Row<'a>, metadata: Row<'a>) -> Result<(), RowError> {
        if !self.is_event(row) {
            return self.complete(row, metadata);
        }
        for (name, value) in row {
            if let ("before" | "after", Value::Struct(row)) = (&**name, value) {
                self.complete(row, metadata.clone())?;
            }
        }
        Ok(())
    }

    fn complete<'a>(&self, row: &mut Row<'a>, metadata: Row<'a>) -> Result<(), RowError> {
        for (name, value) in metadata {
            match rows::field(row, &name) {
                None => row.push((name, value)),
                Some(own) if *own == value => {}
                Some(_) => {
                    return Err(RowError(format!(
                        "the record has a field {name:?}; give the column another name in metadata.columns"
                    )));
                }
            }
        }
        self.convert(row)
    }

    /// Gives the fields of a row or a key their declared types.
    pub(super) fn convert(&self, row: &mut Row<'_>) -> Result<(), RowError> {
        for column in self.declared.iter().filter(|it| matches!(it.kind, Type::Decimal { .. } | Type::Json)) {
            let Some((_, value)) = row.iter_mut().find(|(name, _)| *name == column.name) else { continue };
            let decoded = match (&column.kind, value.as_str()) {
                (Type::Decimal { scale, .. }, _) => self.decimals.read(value, (*scale).into())?,
                // Debezium sends JSON as text.
                (_, Some(text)) if self.mode == Mode::Debezium && text.starts_with(['{', '[']) => {
                    rows::parse_json(text.as_bytes()).ok().map(Value::into_owned)
                }
                _ => None,
            };
            if let Some(decoded) = decoded {
                *value = decoded;
            }
        }
        self.declarations.convert(row);
        Ok(())
    }

    pub(super) fn shape_columns(
        &self,
        schema: Option<&[Column]>,
        envelope: Envelope,
        is_event: bool,
    ) -> Vec<Column> {
        let mut columns = schema.map_or_else(Vec::new, |schema| self.after_expression(schema, envelope));
        if is_event {
            columns = fields_of(columns, "after");
        }
        columns.retain(|column| !self.is_deleted_field(&column.name));
        self.metadata.add_to(&mut columns);
        // The tables of a pattern must not all gain a column that is declared for one of them.
        let is_complete = schema.is_some() && self.expression.as_ref().is_none_or(|it| it.only_filters());
        let columns = if is_complete {
            self.declarations.retype(&columns)
        } else {
            self.declarations.columns(&columns)
        };
        if is_event && !columns.is_empty() {
            vec![Column::new("after", Type::Struct(columns))]
        } else {
            columns
        }
    }

    fn after_expression(&self, schema: &[Column], envelope: Envelope) -> Vec<Column> {
        let Some(expression) = self.expression.as_ref().filter(|it| !it.only_filters()) else {
            return schema.to_vec();
        };
        let of_envelope =
            || expression.output_columns(&[Column::new("payload", Type::Struct(schema.to_vec()))]);
        match envelope {
            _ if self.mapping == Mapping::Basic => Vec::new(),
            Envelope::Absent => expression.output_columns(schema),
            Envelope::InInput => of_envelope(),
            Envelope::AlsoInOutput => fields_of(of_envelope(), "payload"),
        }
    }
}

fn fields_of(columns: Vec<Column>, name: &str) -> Vec<Column> {
    match columns.into_iter().find(|column| column.name == name) {
        Some(Column { kind: Type::Struct(fields), .. }) => fields,
        _ => Vec::new(),
    }
}
