//! Prints a schema as Java's `Schema.toString()` does. Ids and GUIDs depend on every byte of this text.

use std::collections::BTreeSet;

use super::defaults::{Matcher, sorted_members, with_sorted_keys};
use super::{Field, Kind, Logical, Name, Named, Order, Type, TypeId, Types};
use crate::SchemaError;
use crate::json::Value;
use crate::limits::JSON_DEPTH_MAX;

const TOO_DEEP: SchemaError = SchemaError::Limit { what: "levels of nesting", limit: JSON_DEPTH_MAX };

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Form {
    Stored,
    /// Like `Normalized`, but defaults and empty documentation stay as they are.
    Sorted,
    Normalized,
}

type Members = Vec<(String, Value)>;

/// Defines each named type at its first use, unless it is in `known`. This can nest types more deeply than the
/// given text did, so the result is checked: the parser must accept it again.
pub(super) fn print(
    types: &Types,
    root: TypeId,
    known: &[TypeId],
    form: Form,
) -> Result<String, SchemaError> {
    let mut printer =
        Printer { types, known: known.iter().copied().collect(), form, defaults: Matcher::new(types) };
    let json = printer.any_type(root, "", 0)?;
    if depth(&json) > JSON_DEPTH_MAX { Err(TOO_DEEP) } else { Ok(json.to_string()) }
}

struct Printer<'a> {
    types: &'a Types,
    known: BTreeSet<TypeId>,
    form: Form,
    defaults: Matcher<'a>,
}

impl Printer<'_> {
    fn any_type(&mut self, id: TypeId, namespace: &str, depth: usize) -> Result<Value, SchemaError> {
        let printed = &self.types[id];
        if depth > JSON_DEPTH_MAX {
            return Err(TOO_DEEP);
        }
        if let Some(named) = printed.named.as_ref().filter(|_| !self.known.insert(id)) {
            return Ok(relative(&named.name, namespace).into());
        }
        let mut members = self.head(printed, namespace);
        match &printed.kind {
            Kind::Union(branches) => {
                let mut list = Vec::with_capacity(branches.len());
                for branch in branches {
                    list.push(self.any_type(*branch, namespace, depth + 1)?);
                }
                return Ok(Value::Array(list));
            }
            Kind::Array(item) => put(&mut members, "items", self.any_type(*item, namespace, depth + 1)?),
            Kind::Map(item) => put(&mut members, "values", self.any_type(*item, namespace, depth + 1)?),
            Kind::Fixed { size } => put(&mut members, "size", Value::Number(size.to_string())),
            Kind::Enum(symbols) => {
                put(&mut members, "symbols", strings(symbols.symbols.iter().map(String::as_str)));
                put_text(&mut members, "default", symbols.default.as_deref());
            }
            Kind::Record(record) => {
                let namespace = printed.named.as_ref().map_or("", |named| named.name.namespace());
                let mut list = Vec::with_capacity(record.fields.len());
                for field in &record.fields {
                    let field_type = self.any_type(field.type_id, namespace, depth + 3)?;
                    list.push(self.field(field, field_type));
                }
                put(&mut members, "fields", Value::Array(list));
            }
            _ if printed.properties.is_empty() => return Ok(printed.name().into()),
            _ => {}
        }
        members.extend(self.properties(printed));
        if let Some(named) = printed.named.as_ref().filter(|named| !named.aliases.is_empty()) {
            put(&mut members, "aliases", self.aliases(named));
        }
        Ok(Value::Object(members))
    }

    fn head(&self, printed: &Type, namespace: &str) -> Members {
        let is_stored = self.form == Form::Stored;
        let is_error = matches!(&printed.kind, Kind::Record(record) if record.is_error && is_stored);
        let mut members = Vec::new();
        put(&mut members, "type", if is_error { "error" } else { printed.kind.keyword() }.into());
        if let Some(Named { name, doc, .. }) = printed.named.as_deref() {
            put(&mut members, "name", name.short().into());
            put_text(&mut members, "namespace", Some(name.namespace()).filter(|own| *own != namespace));
            put_text(
                &mut members,
                "doc",
                doc.as_deref().filter(|doc| self.form != Form::Normalized || !doc.is_empty()),
            );
        }
        members
    }

    fn properties(&self, printed: &Type) -> Members {
        if self.form == Form::Stored {
            return printed.properties.clone();
        }
        let first: &[&str] = match Logical::standard(printed) {
            Some(Logical::Decimal { scale: 0, .. }) => &["logicalType", "precision"],
            Some(Logical::Decimal { .. }) => &["logicalType", "precision", "scale"],
            Some(_) => &["logicalType"],
            None => &[],
        };
        let mut members = sorted_members(&printed.properties);
        members.sort_by_key(|(key, _)| !first.contains(&key.as_str()));
        members
    }

    fn aliases(&self, named: &Named) -> Value {
        let mut aliases: Vec<&Name> = named.aliases.iter().collect();
        if self.form != Form::Stored {
            aliases.sort();
        }
        strings(aliases.into_iter().map(|alias| relative(alias, named.name.namespace())))
    }

    fn field(&mut self, field: &Field, field_type: Value) -> Value {
        let mut aliases: Vec<&str> = field.aliases.iter().map(String::as_str).collect();
        let (default, properties) = match self.form {
            Form::Stored => (field.default.clone(), field.properties.clone()),
            Form::Sorted => {
                aliases.sort_unstable();
                (field.default.as_ref().map(with_sorted_keys), sorted_members(&field.properties))
            }
            Form::Normalized => {
                aliases.sort_unstable();
                let default =
                    field.default.as_ref().map(|value| self.defaults.normalize(field.type_id, value));
                (default, sorted_members(&field.properties))
            }
        };
        let mut members = Vec::new();
        put(&mut members, "name", field.name.as_str().into());
        put(&mut members, "type", field_type);
        put_text(&mut members, "doc", field.doc.as_deref());
        members.extend(default.map(|default| ("default".to_owned(), default)));
        put_text(&mut members, "order", (field.order != Order::Ascending).then(|| field.order.keyword()));
        if !aliases.is_empty() {
            put(&mut members, "aliases", strings(aliases.into_iter()));
        }
        members.extend(properties);
        Value::Object(members)
    }
}

/// The short name, unless it would refer to another type.
fn relative<'a>(name: &'a Name, namespace: &str) -> &'a str {
    let is_keyword = matches!(name.short(), "record" | "enum" | "array" | "map" | "union" | "fixed")
        || Kind::PRIMITIVES.iter().any(|kind| kind.keyword() == name.short());
    if name.namespace() == namespace && !is_keyword { name.short() } else { name.full() }
}

fn put(members: &mut Members, key: &str, value: Value) {
    members.push((key.to_owned(), value));
}

fn put_text(members: &mut Members, key: &str, text: Option<&str>) {
    members.extend(text.map(|text| (key.to_owned(), text.into())));
}

fn strings<'a>(texts: impl Iterator<Item = &'a str>) -> Value {
    Value::Array(texts.map(Value::from).collect())
}

fn depth(json: &Value) -> usize {
    match json {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(members) => 1 + members.iter().map(|(_, value)| depth(value)).max().unwrap_or(0),
        _ => 0,
    }
}
