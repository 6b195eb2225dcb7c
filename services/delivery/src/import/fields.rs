//! Translates the transforms that change the fields of a value.

use std::collections::{BTreeMap, BTreeSet};

use super::flow::{Flow, Key, identifier, quoted};
use super::transforms::{Parameters, TransformError};

/// Connect counts a date, whose text has 10 signs, in days, and other times in milliseconds.
const TO_NUMBER: &str = "if . == true then 1 elif . == false then 0 else \
    (tomillis / if length == 10 then 86400000 else 1 end)? // tonumber end";
const TO_BOOLEAN: &str =
    r#"if type == "number" then trunc != 0 else tostring | ascii_downcase == "true" end"#;

/// The fields that a delivery adds, or reads as the key, after jq.
fn late_fields(flow: &Flow) -> impl Iterator<Item = &String> {
    let key = if let Key::OfValue(fields) = &flow.key { fields.as_slice() } else { &[] };
    flow.metadata.keys().chain(key)
}

/// Applies a filter to a field, unless it is null or missing.
pub(super) fn update(flow: &mut Flow, field: &str, filter: &str) -> Result<(), TransformError> {
    if late_fields(flow).any(|it| it == field) {
        return Err(TransformError::LateField(field.to_owned()));
    }
    flow.steps.push(format!("(.{} | values) |= ({filter})", identifier(field)));
    Ok(())
}

/// Makes the types, the metadata and the key follow their fields. None stands for a removed field.
fn follow(flow: &mut Flow, new_name: impl Fn(&String) -> Option<String>) {
    for fields in [&mut flow.types, &mut flow.metadata] {
        *fields = fields.iter().filter_map(|(name, it)| Some((new_name(name)?, *it))).collect();
    }
    if let Key::OfValue(fields) = &flow.key {
        let renamed: Option<Vec<_>> = fields.iter().map(new_name).collect();
        flow.key = renamed.map_or_else(|| Key::Unknown("transforms".to_owned()), Key::OfValue);
    }
}

/// An empty list keeps all fields.
pub(super) fn include(flow: &mut Flow, names: &[String]) {
    if !names.is_empty() {
        let list: Vec<_> = names.iter().map(|it| quoted(it)).collect();
        flow.steps.push(format!("with_entries(select(.key | IN({})))", list.join(", ")));
        let names: BTreeSet<_> = names.iter().collect();
        follow(flow, |name| names.contains(name).then(|| name.clone()));
    }
}

pub(super) fn exclude(flow: &mut Flow, names: &[String]) {
    if !names.is_empty() {
        let paths: Vec<_> = names.iter().map(|it| format!(".{}", identifier(it))).collect();
        flow.steps.push(format!("del({})", paths.join(", ")));
        let names: BTreeSet<_> = names.iter().collect();
        follow(flow, |name| (!names.contains(name)).then(|| name.clone()));
    }
}

fn rename(flow: &mut Flow, names: &BTreeMap<String, String>) {
    if !names.is_empty() {
        flow.steps.push(format!("with_entries(.key |= ({}[.] // .))", serde_json::json!(names)));
        follow(flow, |name| Some(names.get(name).unwrap_or(name).clone()));
    }
}

pub(super) fn replace(own: &mut Parameters, flow: &mut Flow) -> Result<(), TransformError> {
    exclude(flow, &[own.list("exclude"), own.list("blacklist")].concat());
    include(flow, &[own.list("include"), own.list("whitelist")].concat());
    rename(flow, &own.pairs("renames")?);
    Ok(())
}

pub(super) fn insert(own: &mut Parameters, flow: &mut Flow) -> Result<(), TransformError> {
    for part in ["topic", "partition", "offset", "timestamp", "static"] {
        let Some(field) = own.take(&format!("{part}.field")) else { continue };
        // The suffix says whether the field is optional.
        let field = field.strip_suffix(['!', '?']).unwrap_or(&field);
        let text = match part {
            "static" => own.require("static.value")?,
            "topic" if flow.topics.is_routed() => flow.topics.only_name()?.to_owned(),
            _ => {
                flow.metadata.insert(field.to_owned(), part);
                continue;
            }
        };
        flow.steps.push(format!(".{} = {}", identifier(field), quoted(&text)));
    }
    Ok(())
}

pub(super) fn mask(own: &mut Parameters, flow: &mut Flow) -> Result<(), TransformError> {
    let filter = match own.take("replacement").map(|it| quoted(&it)) {
        Some(text) => format!(r#"if type == "number" then {text} | tonumber else {text} end"#),
        None => "zero".to_owned(),
    };
    own.list("fields").iter().try_for_each(|field| update(flow, field, &filter))
}

pub(super) fn cast(own: &mut Parameters, flow: &mut Flow) -> Result<(), TransformError> {
    flow.has_cast = true;
    let to_integer = format!("{TO_NUMBER} | trunc");
    for (field, target) in own.pairs("spec")? {
        let (kind, filter) = match target.to_lowercase().as_str() {
            "int8" | "int16" | "int32" => ("int", to_integer.as_str()),
            "int64" => ("long", to_integer.as_str()),
            "float32" => ("float", TO_NUMBER),
            "float64" => ("double", TO_NUMBER),
            "boolean" => ("boolean", TO_BOOLEAN),
            "string" => ("string", "tostring"),
            _ => return Err(TransformError::Parameter("spec".to_owned())),
        };
        update(flow, &field, filter)?;
        flow.types.insert(field, kind);
    }
    Ok(())
}

pub(super) fn flatten(own: &mut Parameters, flow: &mut Flow) {
    flow.null_structs = if flow.unwrap.is_some() || flow.hides_tombstones { "fill-nested" } else { "fill" };
    let delimiter = own.take_even_empty("delimiter");
    flow.steps.push(format!("flatten_keys({})", quoted(delimiter.as_deref().unwrap_or("."))));
}

pub(super) fn extract(own: &mut Parameters, flow: &mut Flow) -> Result<(), TransformError> {
    let field = own.require("field")?;
    if flow.metadata.contains_key(&field) {
        return Err(TransformError::LateField(field));
    }
    // With `schemas.enable=false`, Connect sees the wrapper that a delivery has already removed.
    let filter = match field.as_str() {
        "payload" if !flow.changes_values() => r#"if has("payload") then .payload else . end"#.to_owned(),
        _ => format!(".{}", identifier(&field)),
    };
    flow.steps.push(format!("{filter} | values"));
    flow.hides_tombstones = true;
    follow(flow, |_| None);
    Ok(())
}

pub(super) fn hoist(own: &mut Parameters, flow: &mut Flow) -> Result<(), TransformError> {
    if let Some(field) = late_fields(flow).chain(flow.types.keys()).next() {
        return Err(TransformError::LateField(field.clone()));
    }
    flow.steps.push(format!("{{{}: .}}", quoted(&own.require("field")?)));
    Ok(())
}
