//! What may happen to a value that does not fit its column.

use std::borrow::Cow;

use crate::{Column, Row, Value};

/// How the columns of an existing table may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    None,
    /// Like `None`, but the fields that have no column are dropped.
    Ignore,
    /// New columns, also in structs.
    Add,
    /// Also wider types, such as long for int.
    AddAndWiden,
}

impl Growth {
    pub fn adds(self) -> bool {
        matches!(self, Growth::Add | Growth::AddAndWiden)
    }

    /// For columns that cannot change.
    pub fn fixed(self) -> Growth {
        if self.adds() { Growth::None } else { self }
    }
}

/// The choices of a delivery. The default rejects every row that does not fit exactly.
#[derive(Clone, Debug, Default)]
pub struct Fitting {
    /// The JSON column for values that have no other place.
    pub overflow: Option<String>,
    pub rounds: bool,
    pub ignores_case: bool,
    /// A value may change its type if it loses nothing, such as a number in a text column.
    pub converts: bool,
    /// The new column of an object or an array in plain JSON has the type `Json`.
    pub has_nested_json: bool,
    /// The columns whose types the user has chosen.
    pub declared: Vec<Column>,
}

impl Fitting {
    pub fn rules(&self, has_schema: bool) -> Rules<'_> {
        Rules {
            overflow: self.overflow.as_deref(),
            rounds: self.rounds,
            ignores_case: self.ignores_case,
            converts: self.converts,
            has_nested_json: self.has_nested_json && !has_schema,
            declared: &self.declared,
            key: &[],
            reserved: &[],
            twins: &[],
        }
    }
}

/// A `Fitting` for one row and its table.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rules<'a> {
    pub overflow: Option<&'a str>,
    pub rounds: bool,
    pub ignores_case: bool,
    pub converts: bool,
    pub has_nested_json: bool,
    pub declared: &'a [Column],
    /// These fields are never rounded or moved to the overflow column.
    pub key: &'a [String],
    /// The names that the destination keeps for itself. With any, a name `a.b` also conflicts with a nested column `a`.
    pub reserved: &'a [&'a str],
    /// What `Columns::twins` has reported for earlier rows. These fields take no column of another name.
    pub twins: &'a [String],
}

impl<'a> Rules<'a> {
    pub(crate) fn for_key(self) -> Rules<'a> {
        Rules { overflow: None, rounds: false, has_nested_json: false, ..self }
    }

    pub(crate) fn is_reserved(&self, name: &str) -> bool {
        self.reserved.iter().any(|reserved| reserved.eq_ignore_ascii_case(name))
    }
}

/// Collects the value of the overflow column: an object with the fields that did not fit.
#[derive(Debug, Default)]
pub struct Overflow<'a>(Row<'a>);

impl<'a> Overflow<'a> {
    pub fn push(&mut self, name: Cow<'a, str>, value: Value<'a>) {
        if !value.is_null() {
            self.0.push((name, value));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| &**name)
    }

    /// Null if it is empty.
    pub fn into_value(self) -> Value<'a> {
        if self.is_empty() { Value::Null } else { Value::Struct(self.0) }
    }
}

/// Puts the parts of a value back that went to the overflow column.
pub fn joined(value: Value<'static>, aside: Value<'static>) -> Value<'static> {
    match (value, aside) {
        (value, Value::Null) => value,
        (Value::Struct(mut fields), Value::Struct(others)) => {
            for (name, other) in others {
                let own =
                    fields.iter().position(|it| it.0 == name).map_or(Value::Null, |at| fields.remove(at).1);
                fields.push((name, joined(own, other)));
            }
            Value::Struct(fields)
        }
        (Value::Map(entries), aside @ Value::Struct(_)) => {
            let fields = entries.into_iter().map(|(key, value)| (key.text().into_owned().into(), value));
            joined(Value::Struct(fields.collect()), aside)
        }
        (Value::List(items), Value::List(others)) if others.len() <= items.len() => {
            let others = others.into_iter().chain(std::iter::repeat(Value::Null));
            Value::List(items.into_iter().zip(others).map(|(item, other)| joined(item, other)).collect())
        }
        (_, aside) => aside,
    }
}
