//! The columns that a JSON Schema declares. Its payloads are plain JSON, so the columns that it leaves open are inferred
//! from the values.

use schemas::json::{self, Comments, Value as Json};

use super::{Expansion, columns_of, weight};
use crate::{COLUMNS_MAX, Column, Type};

/// The most references and alternatives that are followed in a row.
const STEPS_MAX: usize = 16;

pub(super) fn columns(text: &str) -> Vec<Column> {
    let Ok(root) = json::parse(text, Comments::Rejected) else { return Vec::new() };
    columns_of(column_type(&root, &root, &mut Expansion::new()))
}

/// Follows references within the document, and the only alternative that is not null.
fn resolve<'j>(root: &'j Json, mut schema: &'j Json) -> Option<&'j Json> {
    for _ in 0..STEPS_MAX {
        if let Some(target) = schema.get("$ref") {
            let mut names = target.as_str()?.strip_prefix('#')?.split('/');
            names.next().filter(|anchor| anchor.is_empty())?;
            schema = names.try_fold(root, |at, name| at.get(&name.replace("~1", "/").replace("~0", "~")))?;
        } else if let Some(Json::Array(choices)) =
            ["oneOf", "anyOf", "allOf"].iter().find_map(|key| schema.get(key))
            && schema.get("type").is_none()
        {
            schema = only(
                choices.iter().filter(|choice| choice.get("type").and_then(Json::as_str) != Some("null")),
            )?;
        } else {
            return Some(schema);
        }
    }
    None
}

fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    items.next().filter(|_| items.next().is_none())
}

fn column_type(root: &Json, schema: &Json, tree: &mut Expansion<*const Json>) -> Option<Type> {
    let schema = resolve(root, schema)?;
    let name = match schema.get("type") {
        Some(Json::Array(names)) => {
            match only(names.iter().filter_map(Json::as_str).filter(|name| *name != "null")) {
                Some(name) => name,
                None => return Some(Type::Json),
            }
        }
        Some(name) => name.as_str()?,
        None => schema.get("properties").map(|_| "object")?,
    };
    match (name, schema.get("properties")) {
        ("boolean", _) => Some(Type::Boolean),
        ("integer", _) => Some(Type::Long),
        ("number", _) => Some(Type::Double),
        ("string", _) => Some(Type::String),
        ("array", _) => {
            tree.nested(schema, 1, |tree| column_type(root, schema.get("items")?, tree).map(Type::list))
        }
        ("object", Some(Json::Object(properties))) => {
            tree.nested(schema, weight(properties.iter().map(|(name, _)| &**name)), |tree| {
                let columns = properties
                    .iter()
                    .take(COLUMNS_MAX)
                    .filter_map(|(name, of)| Some(Column::new(name, column_type(root, of, tree)?)));
                Some(columns.collect::<Vec<_>>()).filter(|columns| !columns.is_empty()).map(Type::Struct)
            })
        }
        // Its names are data, and would each become a column.
        ("object", _) if !tree.open.is_empty() => Some(Type::Json),
        _ => None,
    }
}
