//! A column whose type may still change, and the values that it holds as it is.

use super::Guess;
use crate::column::{Named, PRECISION_MAX, find_from, is_same_name};
use crate::number::{DOUBLE_INTEGER_MAX, is_short};
use crate::{Column, Row, Type, Value};

#[derive(Clone, Debug, Default)]
pub(crate) struct Draft {
    pub(super) name: String,
    pub(super) id: Option<i32>,
    pub(super) is_fixed: bool,
    /// A schema has given it its type.
    pub(super) is_declared: bool,
    /// It holds an integer that a double cannot hold.
    pub(super) has_large_integer: bool,
    /// A part of a value has had no place in it.
    pub(super) has_misfit: bool,
    /// Only of a fixed column.
    pub(super) guess: Option<Guess>,
    pub(super) shape: Shape,
    pub(super) children: Vec<Draft>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) enum Shape {
    /// It has had no value yet.
    #[default]
    Unknown,
    Primitive(Type),
    List,
    Map,
    Struct,
}

impl Shape {
    pub(super) fn of_type(kind: &Type) -> Shape {
        match kind {
            Type::List(_) => Shape::List,
            Type::Map(_) => Shape::Map,
            Type::Struct(_) => Shape::Struct,
            _ => Shape::Primitive(kind.clone()),
        }
    }

    pub(super) fn of_value(value: &Value) -> Shape {
        match value {
            Value::Null => Shape::Unknown,
            Value::List(_) => Shape::List,
            Value::Map(_) => Shape::Map,
            Value::Struct(_) => Shape::Struct,
            _ => Shape::Primitive(value.primitive_type().unwrap_or(Type::Json)),
        }
    }
}

pub(super) fn count(drafts: &[Draft]) -> usize {
    drafts.iter().map(|draft| 1 + count(&draft.children)).sum()
}

pub(super) fn fields_hold(fields: &[Draft], row: &Row) -> bool {
    let mut next = 0;
    row.iter().all(|(name, value)| {
        value.is_null()
            || find_from(fields, &mut next, |field| is_same_name(&field.name, name))
                .is_some_and(|at| fields[at].holds(value))
    })
}

impl Named for Draft {
    fn name(&self) -> &str {
        &self.name
    }
}

impl Draft {
    pub(super) fn open(name: &str) -> Draft {
        Draft { name: name.to_owned(), ..Draft::default() }
    }

    pub(super) fn fixed(column: &Column) -> Draft {
        let children = column.kind.children().iter().map(Draft::fixed).collect();
        let shape = Shape::of_type(&column.kind);
        Draft { id: column.id, is_fixed: true, shape, children, ..Draft::open(&column.name) }
    }

    pub(super) fn to_column(&self) -> Column {
        let child = |at: usize| self.children[at].to_column();
        let kind = match &self.shape {
            Shape::Unknown => Type::Json,
            // Parquet has no struct without fields.
            Shape::Struct if self.children.is_empty() && !self.is_fixed => Type::Json,
            Shape::Primitive(kind) => kind.clone(),
            Shape::List => Type::List(Box::new(child(0))),
            Shape::Map => Type::Map(Box::new([child(0), child(1)])),
            Shape::Struct => Type::Struct(self.children.iter().map(Draft::to_column).collect()),
        };
        // Iceberg cannot replace the element of a list alone.
        let is_replaced = matches!(&kind, Type::List(element) if element.id.is_none());
        Column { id: self.id.filter(|_| !is_replaced), ..Column::new(&self.name, kind) }
    }

    /// The type without its children, for messages.
    pub(super) fn outer_type(&self) -> Type {
        match &self.shape {
            Shape::Unknown => Type::Json,
            Shape::Primitive(kind) => kind.clone(),
            Shape::List => Type::list(Type::Json),
            Shape::Map => Type::map(Type::Json, Type::Json),
            Shape::Struct => Type::Struct(Vec::new()),
        }
    }

    /// It has had only nulls and empty objects.
    pub(super) fn has_no_type(&self) -> bool {
        matches!(self.shape, Shape::Unknown | Shape::Struct) && self.children.is_empty()
    }

    /// An object fits the map of a table.
    pub(super) fn takes_objects(&self) -> bool {
        self.is_fixed && self.shape == Shape::Map && self.children[0].shape == Shape::Primitive(Type::String)
    }

    /// Whether the value needs no change.
    pub(super) fn holds(&self, value: &Value) -> bool {
        if let Some(guess) = self.guess {
            return guess.holds(value);
        }
        let children = &self.children;
        match (&self.shape, value) {
            (_, Value::Null)
            | (Shape::Primitive(Type::Json), _)
            | (Shape::Primitive(Type::String), Value::String(_)) => true,
            (Shape::Primitive(Type::Double), Value::Number(text)) if is_short(text) => true,
            (Shape::Primitive(Type::Long), Value::Long(long))
                if long.unsigned_abs() <= DOUBLE_INTEGER_MAX =>
            {
                true
            }
            (Shape::Primitive(kind), _) => {
                (self.is_fixed || self.is_natural(kind, value)) && value.fit_primitive(kind).is_some()
            }
            (Shape::List, Value::List(items)) => items.iter().all(|item| children[0].holds(item)),
            (Shape::Map, Value::Map(entries)) => entries
                .iter()
                .all(|(key, value)| !key.is_null() && children[0].holds(key) && children[1].holds(value)),
            (Shape::Struct, Value::Struct(row)) => fields_hold(children, row),
            (_, Value::Struct(row)) => {
                self.takes_objects() && row.iter().all(|(_, value)| children[1].holds(value))
            }
            _ => false,
        }
    }

    /// An open column makes fewer conversions than a fixed one, so that its values also fit each later type.
    fn is_natural(&self, kind: &Type, value: &Value) -> bool {
        match (kind, value) {
            (Type::Long, Value::Long(_)) => self.has_large_integer || value.exact_double().is_some(),
            // JSON Schema counts 3.0 as an integer.
            (Type::Long, Value::Number(_)) => self.is_declared && value.exact_double().is_some(),
            (Type::Int | Type::Double | Type::Decimal { .. }, Value::Long(_))
            | (Type::Double, Value::Float(_) | Value::Number(_))
            | (Type::Decimal { .. }, Value::Decimal { .. } | Value::Number(_))
            | (Type::String, _) => true,
            _ => Shape::of_value(value) == self.shape,
        }
    }

    /// The narrowest type that holds the values of this column and those of `other`.
    pub(super) fn join(&self, own: &Type, other: &Type) -> Type {
        use Type::{Date, Decimal, Double, Float, Int, Json, Long, String, Time, Timestamp, Uuid};
        let digits = |kind: &Type| match *kind {
            Int => Some((10, 0)),
            Long => Some((19, 0)),
            Decimal { precision, scale } => Some((precision.saturating_sub(scale), scale)),
            _ => None,
        };
        match (own, other) {
            _ if own == other => own.clone(),
            (Int | Long, Int | Long) => Long,
            (Int | Long | Float | Double, Int | Long | Float | Double) if !self.has_large_integer => Double,
            (
                String | Date | Time | Timestamp { .. } | Uuid,
                String | Date | Time | Timestamp { .. } | Uuid,
            ) => String,
            _ => {
                let (Some(own), Some(other)) = (digits(own), digits(other)) else { return Json };
                let scale = own.1.max(other.1);
                let precision = own.0.max(other.0).saturating_add(scale);
                if precision <= PRECISION_MAX { Decimal { precision, scale } } else { Json }
            }
        }
    }

    pub(super) fn prefer_doubles(&mut self) {
        let is_guess = !self.is_fixed && !self.is_declared && !self.has_large_integer;
        if is_guess && self.shape == Shape::Primitive(Type::Long) {
            self.shape = Shape::Primitive(Type::Double);
        }
        let keys = usize::from(self.shape == Shape::Map);
        self.children.iter_mut().skip(keys).for_each(Draft::prefer_doubles);
    }

    pub(super) fn become_json(&mut self) {
        self.shape = Shape::Primitive(Type::Json);
        self.children.clear();
    }
}
