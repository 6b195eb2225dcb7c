//! Gives the values of a record with a schema the form that their columns have from another version of that schema.

use crate::column::{find_from, is_same_name};
use crate::{Column, Row, Type, Value};

/// What a schema says about a field in addition to its type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Form {
    #[default]
    Plain,
    /// The value is a struct with one field, which is its branch.
    Union,
    /// A date, a time or a timestamp that is encoded as an integer.
    Count { unit_micros: i64 },
    /// A time or a timestamp that is a text if it has digits below a microsecond.
    Nanoseconds,
    /// A string and bytes have the same encoding.
    Text,
    /// A boolean that is encoded as the integer 0 or 1.
    Flag,
}

impl Column {
    /// Whether the field or one of its parts is a union of several types.
    pub fn has_union(&self) -> bool {
        self.form == Form::Union || self.kind.children().iter().any(Column::has_union)
    }

    /// Replaces each union in a value of this field with the value of its branch. An object keeps the name of its branch
    /// if another branch has objects too.
    pub fn unwrap_unions(&self, value: &mut Value<'_>) {
        match (&mut *value, &self.kind) {
            (Value::Struct(row), Type::Struct(fields)) => {
                let mut next = 0;
                for (name, part) in row.iter_mut() {
                    if let Some(at) = find_from(fields, &mut next, |it| is_same_name(&it.name, name)) {
                        fields[at].unwrap_unions(part);
                    }
                }
                let objects =
                    fields.iter().filter(|it| matches!(it.kind, Type::Struct(_) | Type::Map(_))).count();
                let is_distinct =
                    |it: &Value<'_>| objects < 2 || !matches!(it, Value::Struct(_) | Value::Map(_));
                if let Some((_, chosen)) = row.pop_if(|it| self.form == Form::Union && is_distinct(&it.1)) {
                    *value = chosen;
                }
            }
            (Value::List(items), Type::List(element)) => {
                items.iter_mut().for_each(|it| element.unwrap_unions(it))
            }
            (Value::Map(entries), Type::Map(entry)) => {
                entries.iter_mut().for_each(|it| entry[1].unwrap_unions(&mut it.1))
            }
            _ => {}
        }
    }
}

/// Fields in `key` stay as they are, so that no two keys become equal.
pub fn keep_forms(row: &mut Row<'_>, schema: &[Column], stored: &[Column], key: &[String]) {
    let (mut next_value, mut next_column) = (0, 0);
    for field in schema.iter().filter(|field| !key.contains(&field.name)) {
        if let Some(at) = find_from(row, &mut next_value, |it| is_same_name(&it.0, &field.name)) {
            let column = find_from(stored, &mut next_column, |it| is_same_name(&it.name, &field.name));
            keep_form(&mut row[at].1, field, column.map(|at| &stored[at].kind));
        }
    }
}

/// `stored` is None for a new column.
fn keep_form(value: &mut Value<'_>, field: &Column, stored: Option<&Type>) {
    let inner = || stored.and_then(|kind| kind.children().last()).map(|column| &column.kind);
    match (&mut *value, &field.kind, stored) {
        (Value::Null, ..) | (.., Some(Type::Json)) => {}
        (Value::Struct(row), Type::Struct(branches), Some(kind))
            if field.form == Form::Union && !has_any_of(kind, branches) =>
        {
            let Some((name, chosen)) = row.pop() else { return };
            *value = chosen;
            if let Some(branch) = branches.iter().find(|branch| branch.name == name) {
                keep_form(value, branch, stored);
            }
        }
        (Value::Struct(row), Type::Struct(fields), None | Some(Type::Struct(_))) => {
            keep_forms(row, fields, stored.map_or(&[], Type::children), &[])
        }
        (Value::List(items), Type::List(element), None | Some(Type::List(_))) => {
            items.iter_mut().for_each(|item| keep_form(item, element, inner()))
        }
        (Value::Map(entries), Type::Map(entry), None | Some(Type::Map(_))) => {
            entries.iter_mut().for_each(|(_, item)| keep_form(item, &entry[1], inner()))
        }
        (_, kind, Some(Type::Struct(branches))) => {
            if let Some(name) = branch_name(kind).filter(|name| branches.iter().any(|it| it.name == *name)) {
                *value = Value::Struct(vec![(name.into(), std::mem::replace(value, Value::Null))]);
            }
        }
        _ => {
            if let Some(converted) = converted(value, field.form, stored.unwrap_or(&field.kind)) {
                *value = converted;
            }
        }
    }
}

fn has_any_of(stored: &Type, branches: &[Column]) -> bool {
    let is_branch = |column: &Column| branches.iter().any(|branch| branch.name == column.name);
    matches!(stored, Type::Struct(columns) if columns.iter().any(is_branch))
}

/// The name of a type as a branch of an Avro union.
fn branch_name(kind: &Type) -> Option<&'static str> {
    Some(match kind {
        Type::Boolean => "boolean",
        Type::Int => "int",
        Type::Long => "long",
        Type::Float => "float",
        Type::Double => "double",
        Type::String => "string",
        Type::Bytes => "bytes",
        _ => return None,
    })
}

/// None if the value stays as it is.
fn converted(value: &Value<'_>, form: Form, kind: &Type) -> Option<Value<'static>> {
    let is_number =
        matches!(kind, Type::Int | Type::Long | Type::Float | Type::Double | Type::Decimal { .. });
    match (form, value, kind) {
        (Form::Nanoseconds, Value::String(_), Type::Time | Type::Timestamp { .. }) => value.rounded(kind),
        (Form::Count { .. }, Value::Date { days }, _) if is_number => Some(Value::Long((*days).into())),
        (Form::Count { unit_micros }, Value::Time { micros } | Value::Timestamp { micros, .. }, _)
            if is_number =>
        {
            Some(Value::Long(micros / unit_micros))
        }
        (Form::Flag, Value::Boolean(flag), _) if is_number => Some(Value::Long((*flag).into())),
        (Form::Text, Value::Bytes(bytes), Type::String) => {
            Some(Value::String(str::from_utf8(bytes).ok()?.to_owned().into()))
        }
        (Form::Text, Value::String(text), Type::Bytes) => Some(Value::Bytes(text.as_bytes().to_vec().into())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_of_several_records_keeps_the_name_of_its_branch() {
        let record = |name| Column::new(name, Type::Struct(vec![Column::new("id", Type::Long)]));
        let text = Column::new("string", Type::String);
        for (branches, json, expected) in [
            (vec![record("Card"), text.clone()], r#"{"Card":{"id":1}}"#, r#"{"id":1}"#),
            (vec![record("Card"), record("Bank")], r#"{"Bank":{"id":1}}"#, r#"{"Bank":{"id":1}}"#),
            (vec![record("Card"), record("Bank"), text], r#"{"string":"cash"}"#, r#""cash""#),
        ] {
            let union = Column { form: Form::Union, ..Column::new("p", Type::Struct(branches)) };
            let mut value = crate::parse_json(json.as_bytes()).expect(json);
            union.unwrap_unions(&mut value);
            assert_eq!(value.to_json(), expected);
        }
    }
}
