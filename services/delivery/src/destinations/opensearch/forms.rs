//! Gives a field that is a union in only some versions of its schema the form that the mapping of its index has.

use std::collections::BTreeMap;

use rows::{Column, Form, Type};
use serde_json::Value as Json;

use super::documents::Edit;
use super::server::{Server, has_pipeline};
use crate::changes::Change;
use crate::destination::Failure;

/// The types of a mapping that take any object.
const OBJECT_TYPES: [&str; 4] = ["flat_object", "flattened", "nested", "object"];
/// With it, `rows::keep_forms` takes the value of a branch, and converts nothing.
const WITHOUT_BRANCHES: Type = Type::Boolean;

/// The columns for `rows::keep_forms` in one batch, by index and by the address of the schema.
#[derive(Default)]
pub(super) struct Forms(BTreeMap<(String, usize), Vec<Column>>);

fn key(edit: &Edit<'_>) -> Option<(String, usize)> {
    Some((edit.index.clone(), edit.schema()?.as_ptr().addr()))
}

impl Forms {
    /// Whether `apply` would read the mapping.
    pub(super) fn lacks(&self, edit: &Edit<'_>) -> bool {
        key(edit).is_some_and(|key| !self.0.contains_key(&key))
    }

    /// It changes nothing if the user may not read the mapping, or if that describes the output of a pipeline.
    pub(super) async fn apply(&mut self, server: &Server, edit: &mut Edit<'_>) -> Result<(), Failure> {
        let Some((key, schema)) = key(edit).zip(edit.schema()) else { return Ok(()) };
        if !self.0.contains_key(&key) {
            let definition = match server.definition(&edit.index).await {
                Ok(definition) if !has_pipeline(&definition) => definition,
                Ok(_) | Err(Failure::Refused(_)) => Json::Null,
                Err(failure) => return Err(failure),
            };
            self.0.insert(key.clone(), columns(schema, &definition["mappings"]));
        }
        if let Change::Append { row, .. } | Change::Upsert { row, .. } = &mut edit.change {
            rows::keep_forms(row, schema, &self.0[&key], &[]);
        }
        Ok(())
    }
}

fn columns(fields: &[Column], mapping: &Json) -> Vec<Column> {
    fields.iter().map(|it| Column::new(&it.name, stored_type(it, &mapping["properties"][&it.name]))).collect()
}

fn stored_type(field: &Column, mapping: &Json) -> Type {
    let is_union = field.form == Form::Union;
    match (&field.kind, mapping["properties"].as_object()) {
        (Type::List(element), _) => Type::list(stored_type(element, mapping)),
        (Type::Map(entry), Some(known)) => {
            Type::map(Type::String, known.values().next().map_or(Type::Json, |it| stored_type(&entry[1], it)))
        }
        (Type::Struct(parts), Some(known))
            if !is_union || parts.iter().any(|it| known.contains_key(&it.name)) =>
        {
            Type::Struct(columns(parts, mapping))
        }
        (_, Some(_)) if is_union => WITHOUT_BRANCHES,
        (_, Some(known)) => Type::Struct(known.keys().map(|name| Column::new(name, Type::Json)).collect()),
        _ if is_union && mapping["type"].as_str().is_some_and(|it| !OBJECT_TYPES.contains(&it)) => {
            WITHOUT_BRANCHES
        }
        _ => Type::Json,
    }
}
