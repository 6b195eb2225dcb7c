//! The schemas that Kafka Connect's JSON converter writes into each record, with `schemas.enable=true`.

use std::collections::BTreeMap;

use schemas::avro::TimeUnit;

use super::{ConnectType, Mapping, Size, columns_of};
use crate::fault::Fault;
use crate::{Column, RowError, Type, Value};

/// Gives payloads the types of one schema.
#[derive(Debug)]
pub struct ConnectSchema {
    root: Node,
    columns: Vec<Column>,
}

/// The JSON parser has limited its size and depth.
#[derive(Debug)]
enum Node {
    Unknown,
    Plain(Type),
    Short,
    Logical(ConnectType),
    /// With the basic mapping, it always has a fraction.
    VariableFraction,
    List(Box<Node>),
    Map(Box<[Node; 2]>),
    /// Each field has its position.
    Struct(BTreeMap<String, (usize, Node)>),
}

impl ConnectSchema {
    /// None if the value is not a schema of Connect. An empty schema leaves the payload as it is.
    pub fn new(schema: &Value<'_>, mapping: Mapping) -> Option<ConnectSchema> {
        let root = if mapping == Mapping::Basic { Node::basic(schema) } else { Node::new(schema, mapping) };
        let is_valid = match schema {
            Value::Struct(members) => {
                members.is_empty() || mapping == Mapping::Basic || !matches!(root, Node::Unknown)
            }
            other => other.is_null(),
        };
        is_valid.then(|| ConnectSchema { columns: columns_of(root.column_type()), root })
    }

    /// Those of `payload.into_row("value")`.
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    pub fn convert(&self, payload: &mut Value<'_>) -> Result<(), RowError> {
        Ok(self.root.convert(payload, &mut Size::default())?)
    }

    /// The type at the source of a field whose column is text or JSON. For a list, that of its elements.
    pub fn sql_type(&self, path: &[&str]) -> Option<&'static str> {
        let node = path.iter().try_fold(&self.root, |node, name| match node {
            Node::Struct(fields) => fields.get(*name).map(|(_, node)| node),
            _ => None,
        })?;
        let node = if let Node::List(element) = node { &**element } else { node };
        match node {
            Node::Logical(logical) => logical.sql_type(),
            Node::Short => Some("smallint"),
            _ => None,
        }
    }
}

fn text<'v>(object: &'v Value<'_>, name: &str) -> Option<&'v str> {
    object.member(name)?.as_str()
}

fn logical_type(schema: &Value<'_>) -> Option<ConnectType> {
    ConnectType::named(text(schema, "name")?, |name| text(schema.member("parameters")?, name))
}

impl Node {
    fn new(schema: &Value<'_>, mapping: Mapping) -> Node {
        let is_ignored = text(schema, "name").is_some_and(|name| mapping.ignores(name));
        if let Some(logical) = logical_type(schema).filter(|_| !is_ignored) {
            return Node::Logical(logical);
        }
        let child = |name| schema.member(name).map_or(Node::Unknown, |it| Node::new(it, mapping));
        match text(schema, "type").or_else(|| schema.member("fields").map(|_| "struct")) {
            Some("boolean") => Node::Plain(Type::Boolean),
            Some("int16") => Node::Short,
            Some("int8" | "int32") => Node::Plain(Type::Int),
            Some("int64") => Node::Plain(Type::Long),
            Some("float" | "float32") => Node::Plain(Type::Float),
            Some("double" | "float64") => Node::Plain(Type::Double),
            Some("string") => Node::Plain(Type::String),
            Some("bytes") => Node::Logical(ConnectType::Bytes),
            Some("array") => Node::List(Box::new(child("items"))),
            Some("map") => Node::Map(Box::new([child("keys"), child("values")])),
            Some("struct") => Node::with_fields(schema, &|it| Node::new(it, mapping)),
            _ => Node::Unknown,
        }
    }

    /// Converts only bytes, decimals, and numbers for dates and times.
    fn basic(schema: &Value<'_>) -> Node {
        use ConnectType::{Bytes, Date, Decimal, Time, Timestamp, VariableDecimal, ZonedTimestamp};
        match (logical_type(schema), text(schema, "type")) {
            (_, Some("string")) | (Some(Time(TimeUnit::Nanos) | Timestamp(TimeUnit::Nanos)), _) => {
                Node::Unknown
            }
            (Some(logical @ (Date | Time(_) | Timestamp(_))), _) => Node::Logical(logical),
            (Some(ZonedTimestamp), _) => Node::Logical(Timestamp(TimeUnit::Millis)),
            (Some(Decimal { scale, .. }), _) => Node::Logical(Decimal { precision: 38, scale }),
            (Some(VariableDecimal), _) => Node::VariableFraction,
            (_, Some("bytes")) => Node::Logical(Bytes),
            _ => match schema.member("items").filter(|items| items.member("fields").is_none()) {
                Some(items) => Node::List(Box::new(Node::basic(items))),
                None => Node::with_fields(schema, &Node::basic),
            },
        }
    }

    fn with_fields(schema: &Value<'_>, node: &dyn Fn(&Value<'_>) -> Node) -> Node {
        let Some(Value::List(fields)) = schema.member("fields") else {
            return Node::Struct(BTreeMap::new());
        };
        let fields = fields.iter().enumerate();
        Node::Struct(
            fields.filter_map(|(at, of)| Some((text(of, "field")?.to_owned(), (at, node(of))))).collect(),
        )
    }

    fn column_type(&self) -> Option<Type> {
        Some(match self {
            Node::Unknown | Node::VariableFraction => return None,
            Node::Plain(kind) => kind.clone(),
            Node::Short => Type::Int,
            Node::Logical(logical) => logical.column_type(),
            Node::List(element) => Type::list(element.column_type()?),
            Node::Map(entry) => Type::map(entry[0].column_type()?, entry[1].column_type()?),
            Node::Struct(fields) => {
                let columns: BTreeMap<usize, Column> = fields
                    .iter()
                    .filter_map(|(name, (at, node))| Some((*at, Column::new(name, node.column_type()?))))
                    .collect();
                (!columns.is_empty()).then(|| Type::Struct(columns.into_values().collect()))?
            }
        })
    }

    /// A value of another type stays as it is, for the destination to judge.
    fn convert(&self, value: &mut Value<'_>, size: &mut Size) -> Result<(), Fault> {
        let converted = match (self, &mut *value) {
            (Node::Plain(Type::Float), number @ (Value::Long(_) | Value::Number(_) | Value::String(_))) => {
                number.text().parse().ok().map(Value::Float)
            }
            (Node::Plain(Type::Double), number @ (Value::Long(_) | Value::Number(_) | Value::String(_))) => {
                number.text().parse().ok().map(Value::Double)
            }
            (Node::Logical(logical), encoded) => logical.convert_checked(encoded)?,
            (Node::VariableFraction, encoded) => {
                match ConnectType::VariableDecimal.convert_checked(encoded)? {
                    Some(Value::Number(text)) if !text.contains(['.', 'e']) => {
                        Some(Value::Number(format!("{text}.0").into()))
                    }
                    other => other,
                }
            }
            (Node::List(element), Value::List(items)) => {
                let mut items = items.iter_mut().enumerate();
                return items
                    .try_for_each(|(at, item)| element.convert(item, size).map_err(|it| it.in_item(at)));
            }
            (Node::Struct(fields), Value::Struct(row)) => {
                return row.iter_mut().try_for_each(|(name, value)| match fields.get(&**name) {
                    Some((_, node)) => node.convert(value, size).map_err(|fault| fault.in_field(name)),
                    None => Ok(()),
                });
            }
            (Node::Map(entry), map @ (Value::Struct(_) | Value::List(_))) => {
                let entries = entries(std::mem::replace(map, Value::Null));
                let mut entries = entries.ok_or_else(|| Fault::new("an entry of a map is not a pair"))?;
                for (key, value) in &mut entries {
                    entry[0].convert(key, size)?;
                    entry[1].convert(value, size)?;
                }
                Some(Value::Map(entries))
            }
            _ => None,
        };
        if let Some(converted) = converted {
            size.add(converted.as_str().unwrap_or_default(), 0)?;
            *value = converted;
        }
        Ok(())
    }
}

/// The converter writes a map as an object if its keys are strings, and otherwise as an array of pairs.
fn entries(map: Value<'_>) -> Option<Vec<(Value<'_>, Value<'_>)>> {
    match map {
        Value::Struct(row) => Some(row.into_iter().map(|(key, value)| (Value::String(key), value)).collect()),
        Value::List(pairs) => pairs
            .into_iter()
            .map(|pair| match pair {
                Value::List(pair) => <[Value; 2]>::try_from(pair).ok().map(|[key, value]| (key, value)),
                _ => None,
            })
            .collect(),
        _ => None,
    }
}
