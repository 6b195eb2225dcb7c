//! Finds the columns that a series of rows needs, starting from none or from those of a table.
//!
//! A column of the table is fixed: it can at most be widened, and a value that does not fit rejects its row. A new
//! column is open: it moves to a type that holds all of its values, and `Json` holds any.

use crate::column::{COLUMNS_MAX, NESTING_MAX, PRECISION_MAX, find_from, is_same_name};
use crate::fault::{Fault, shown};
use crate::fit::{misfit, no_column, null_key};
use crate::number::{DOUBLE_INTEGER_MAX, is_short};
use crate::{Column, Row, RowError, Type, Value};

const NAME_BYTES_MAX: usize = 255;
/// The number of merged schemas that are recognized without merging them again.
const SCHEMAS_MAX: usize = 8;

/// How the columns of an existing table may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    None,
    /// New columns, also in structs.
    Add,
    /// Also int to long, float to double, and more digits for a decimal.
    AddAndWiden,
}

/// The columns that a series of rows needs. `default()` starts without any, for a new file or table.
#[derive(Clone, Debug)]
pub struct Columns {
    fields: Vec<Draft>,
    growth: Growth,
    schemas: Vec<Vec<Column>>,
}

impl Default for Columns {
    fn default() -> Columns {
        Columns::existing(&[], Growth::AddAndWiden)
    }
}

impl Columns {
    /// The columns keep their order and ids. A table must remember which of its text columns are `Json`.
    pub fn existing(columns: &[Column], growth: Growth) -> Columns {
        Columns { fields: columns.iter().map(Draft::fixed).collect(), growth, schemas: Vec::new() }
    }

    /// Makes room for a row and the columns of its schema, and returns whether the columns may have changed. After an
    /// error they are unchanged. Every accepted row fits the final columns.
    pub fn add(&mut self, row: &Row<'_>, schema: Option<&[Column]>) -> Result<bool, RowError> {
        let schema = schema.filter(|schema| !self.schemas.iter().any(|known| known == schema));
        if schema.is_none() && fields_hold(&self.fields, row) {
            return Ok(false);
        }
        let mut fields = self.fields.clone();
        let mut change = Change { growth: self.growth, count: count(&fields) };
        change.merge_fields(&mut fields, schema.unwrap_or_default(), 0)?;
        change.grow_fields(&mut fields, row, 0)?;
        self.fields = fields;
        if let Some(schema) = schema {
            self.schemas.truncate(SCHEMAS_MAX - 1);
            self.schemas.insert(0, schema.to_vec());
        }
        Ok(true)
    }

    /// New columns come last and have no id. A field that was always null and is in no schema has no column.
    pub fn to_vec(&self) -> Vec<Column> {
        self.fields.iter().map(Draft::to_column).collect()
    }
}

#[derive(Clone, Debug, Default)]
struct Draft {
    name: String,
    id: Option<i32>,
    is_fixed: bool,
    /// A schema has given it its type.
    is_declared: bool,
    /// It holds an integer that a double cannot hold.
    has_large_integer: bool,
    shape: Shape,
    children: Vec<Draft>,
}

#[derive(Clone, Debug, Default, PartialEq)]
enum Shape {
    /// It has had no value yet.
    #[default]
    Unknown,
    Primitive(Type),
    List,
    Map,
    Struct,
}

impl Shape {
    fn of_type(kind: &Type) -> Shape {
        match kind {
            Type::List(_) => Shape::List,
            Type::Map(_) => Shape::Map,
            Type::Struct(_) => Shape::Struct,
            _ => Shape::Primitive(kind.clone()),
        }
    }

    fn of_value(value: &Value) -> Shape {
        let widest = |scale| Type::Decimal { precision: PRECISION_MAX, scale };
        Shape::Primitive(match value {
            Value::Null => return Shape::Unknown,
            Value::List(_) => return Shape::List,
            Value::Map(_) => return Shape::Map,
            Value::Struct(_) => return Shape::Struct,
            Value::Boolean(_) => Type::Boolean,
            Value::Long(_) => Type::Long,
            Value::Float(_) => Type::Float,
            Value::Number(text) if text != "-0" && !text.contains(['.', 'e', 'E']) => widest(0),
            Value::Double(_) | Value::Number(_) => Type::Double,
            Value::Decimal { scale, .. } if *scale > PRECISION_MAX => Type::Json,
            Value::Decimal { scale, .. } => widest(*scale),
            Value::Date { .. } => Type::Date,
            Value::Time { .. } => Type::Time,
            Value::Timestamp { has_zone, .. } => Type::Timestamp { has_zone: *has_zone },
            Value::String(_) => Type::String,
            Value::Uuid(_) => Type::Uuid,
            Value::Bytes(_) => Type::Bytes,
        })
    }
}

fn count(drafts: &[Draft]) -> usize {
    drafts.iter().map(|draft| 1 + count(&draft.children)).sum()
}

fn fields_hold(fields: &[Draft], row: &Row) -> bool {
    let mut next = 0;
    row.iter().all(|(name, value)| {
        value.is_null()
            || find_from(fields, &mut next, |field| is_same_name(&field.name, name))
                .is_some_and(|at| fields[at].holds(value))
    })
}

impl Draft {
    fn open(name: &str) -> Draft {
        Draft { name: name.to_owned(), ..Draft::default() }
    }

    fn fixed(column: &Column) -> Draft {
        let children = column.kind.children().iter().map(Draft::fixed).collect();
        let shape = Shape::of_type(&column.kind);
        Draft { id: column.id, is_fixed: true, shape, children, ..Draft::open(&column.name) }
    }

    fn to_column(&self) -> Column {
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
        Column { name: self.name.clone(), kind, id: self.id }
    }

    /// An object fits the map of a table.
    fn takes_objects(&self) -> bool {
        self.is_fixed && self.shape == Shape::Map && self.children[0].shape == Shape::Primitive(Type::String)
    }

    /// Whether the value needs no change.
    fn holds(&self, value: &Value) -> bool {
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
    fn join(&self, own: &Type, other: &Type) -> Type {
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

    fn become_json(&mut self) {
        (self.shape, self.children) = (Shape::Primitive(Type::Json), Vec::new());
    }
}

/// The changes for one row. They apply to a copy of the columns.
struct Change {
    growth: Growth,
    count: usize,
}

impl Change {
    fn open(&mut self, name: &str) -> Result<Draft, Fault> {
        if self.count >= COLUMNS_MAX {
            return Err(Fault::new(format!("there would be more than {COLUMNS_MAX} columns")));
        }
        self.count += 1;
        Ok(Draft::open(name))
    }

    /// Finds or adds a field. Returns None if no columns may be added.
    fn field<'d>(
        &mut self,
        fields: &'d mut Vec<Draft>,
        next: &mut usize,
        name: &str,
    ) -> Result<Option<&'d mut Draft>, Fault> {
        if let Some(at) = find_from(fields, next, |field| field.name == name) {
            return Ok(Some(&mut fields[at]));
        }
        if self.growth == Growth::None {
            return Ok(None);
        }
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return Err(Fault::new(format!("the name of a column must have 1 to {NAME_BYTES_MAX} bytes")));
        }
        let added = self.open(name)?;
        // Spark, DuckDB and Hive cannot read a table that has both.
        if let Some(twin) = fields.iter().find(|field| is_equal_without_case(&field.name, name)) {
            return Err(Fault::new(format!(
                "the name differs only in case from the column {}",
                shown(&twin.name)
            )));
        }
        fields.push(added);
        Ok(fields.last_mut())
    }

    /// Changes an open column so that it also holds values of the shape `wanted`.
    fn reshape(&mut self, draft: &mut Draft, wanted: Shape, depth: usize) -> Result<(), Fault> {
        match (&draft.shape, wanted) {
            (Shape::Unknown, Shape::List | Shape::Map | Shape::Struct) if depth >= NESTING_MAX => {
                draft.become_json()
            }
            (Shape::Unknown, wanted) => {
                draft.children = match wanted {
                    Shape::List => vec![self.open("element")?],
                    Shape::Map => vec![self.open("key")?, self.open("value")?],
                    _ => Vec::new(),
                };
                draft.shape = wanted;
            }
            (Shape::Primitive(own), Shape::Primitive(other)) => {
                draft.shape = Shape::Primitive(draft.join(own, &other))
            }
            (own, wanted) if *own == wanted => {}
            _ => draft.become_json(),
        }
        Ok(())
    }

    /// The keys of a table's map never change.
    fn with_key(
        &mut self,
        key: &mut Draft,
        change: impl FnOnce(&mut Change, &mut Draft) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        if key.is_fixed {
            change(&mut Change { growth: Growth::None, count: 0 }, key)
        } else {
            change(self, key)
        }
    }

    fn merge_fields(
        &mut self,
        fields: &mut Vec<Draft>,
        schema: &[Column],
        depth: usize,
    ) -> Result<(), Fault> {
        let mut next = 0;
        for Column { name, kind, .. } in schema {
            let field = self.field(fields, &mut next, name);
            let merged = field.and_then(|field| field.map_or(Ok(()), |field| self.merge(field, kind, depth)));
            merged.map_err(|fault| fault.in_field(name))?;
        }
        Ok(())
    }

    /// If a fixed column has another type than the schema, the values decide whether a row fits.
    fn merge(&mut self, draft: &mut Draft, kind: &Type, depth: usize) -> Result<(), Fault> {
        if !draft.is_fixed {
            self.reshape(draft, Shape::of_type(kind), depth)?;
            draft.is_declared = true;
        }
        match (&draft.shape, kind) {
            (Shape::Struct, Type::Struct(fields)) => {
                self.merge_fields(&mut draft.children, fields, depth + 1)?
            }
            (Shape::List, Type::List(element)) => {
                self.merge(&mut draft.children[0], &element.kind, depth + 1)?
            }
            (Shape::Map, Type::Map(entry)) => {
                self.with_key(&mut draft.children[0], |change, key| {
                    change.merge(key, &entry[0].kind, depth + 1)
                })?;
                self.merge(&mut draft.children[1], &entry[1].kind, depth + 1)?;
            }
            (Shape::Primitive(own), _) if self.growth == Growth::AddAndWiden && is_widening(own, kind) => {
                draft.shape = Shape::Primitive(kind.clone());
            }
            _ => {}
        }
        Ok(())
    }

    fn grow_fields(&mut self, fields: &mut Vec<Draft>, row: &Row, depth: usize) -> Result<(), Fault> {
        let mut next = 0;
        for (name, value) in row.iter().filter(|(_, value)| !value.is_null()) {
            let field = self.field(fields, &mut next, name).map_err(|fault| fault.in_field(name))?;
            self.grow(field.ok_or_else(|| no_column(name))?, value, depth)
                .map_err(|fault| fault.in_field(name))?;
        }
        Ok(())
    }

    fn grow(&mut self, draft: &mut Draft, value: &Value, depth: usize) -> Result<(), Fault> {
        if value.is_null() || (matches!(draft.shape, Shape::Primitive(_)) && draft.holds(value)) {
            return Ok(());
        }
        // One time that is out of range must not turn the column of a new table into text.
        if let (
            Shape::Primitive(kind @ (Type::Time | Type::Timestamp { .. })),
            Value::Long(_) | Value::Number(_),
        ) = (&draft.shape, value)
            && draft.is_declared
        {
            return Err(misfit(value, kind));
        }
        if !draft.is_fixed {
            self.reshape(draft, Shape::of_value(value), depth)?;
        }
        let takes_objects = draft.takes_objects();
        let children = &mut draft.children;
        match (&draft.shape, value) {
            (Shape::Struct, Value::Struct(row)) => self.grow_fields(children, row, depth + 1),
            (Shape::List, Value::List(items)) => items.iter().enumerate().try_for_each(|(at, item)| {
                self.grow(&mut children[0], item, depth + 1).map_err(|fault| fault.in_item(at))
            }),
            (Shape::Map, Value::Map(entries)) => entries.iter().try_for_each(|(key, value)| {
                if key.is_null() {
                    return Err(null_key());
                }
                self.with_key(&mut children[0], |change, draft| change.grow(draft, key, depth + 1))?;
                self.grow(&mut children[1], value, depth + 1).map_err(|fault| fault.in_field(&key.text()))
            }),
            (_, Value::Struct(row)) if takes_objects => row.iter().try_for_each(|(name, value)| {
                self.grow(&mut children[1], value, depth + 1).map_err(|fault| fault.in_field(name))
            }),
            (Shape::Primitive(kind), _) if !draft.is_fixed => {
                draft.has_large_integer |= *kind == Type::Long && value.exact_double().is_none();
                if value.fit_primitive(kind).is_none() {
                    draft.become_json();
                }
                Ok(())
            }
            (Shape::Primitive(kind), _) => {
                let wider = widest(kind).filter(|_| self.growth == Growth::AddAndWiden);
                let wider = wider.filter(|wider| value.fit_primitive(wider).is_some());
                draft.shape = Shape::Primitive(wider.ok_or_else(|| misfit(value, kind))?);
                Ok(())
            }
            _ => Err(misfit(value, &draft.to_column().kind)),
        }
    }
}

fn is_equal_without_case(left: &str, right: &str) -> bool {
    if left.is_ascii() && right.is_ascii() {
        return left.eq_ignore_ascii_case(right);
    }
    left.chars().flat_map(char::to_lowercase).eq(right.chars().flat_map(char::to_lowercase))
}

fn widest(kind: &Type) -> Option<Type> {
    match *kind {
        Type::Int => Some(Type::Long),
        Type::Float => Some(Type::Double),
        Type::Decimal { scale, .. } => Some(Type::Decimal { precision: PRECISION_MAX, scale }),
        _ => None,
    }
}

fn is_widening(old: &Type, new: &Type) -> bool {
    match (old, new) {
        (Type::Decimal { precision, scale }, Type::Decimal { precision: wider, scale: new_scale }) => {
            scale == new_scale && precision < wider
        }
        _ => widest(old).as_ref() == Some(new),
    }
}
