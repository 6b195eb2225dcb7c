//! Converts between Iceberg's schemas and the columns of `rows`.

use std::collections::{BTreeMap, BTreeSet};

use rows::{Column, Row, RowError, Type, Value};
use serde_json::{Value as Json, json};

use crate::Error;

/// In the comment of a field whose strings are JSON. A property could not name the field, because a catalog assigns new
/// ids when it creates a table.
const JSON_DOC: &str = "weir.json";
/// Iceberg's metadata columns. Spark cannot select a column of the table that has such a name.
pub const RESERVED: [&str; 7] =
    ["_file", "_pos", "_deleted", "_spec_id", "_partition", "_row_id", "_last_updated_sequence_number"];

/// Every column has an id.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Schema {
    pub columns: Vec<Column>,
    pub required: BTreeSet<i32>,
    /// The columns that identify a row.
    pub key_ids: Vec<i32>,
    /// The highest id that the table has ever used.
    pub last_id: i32,
    /// See `rows::Columns::twins`. A table property has them.
    pub twins: Vec<String>,
    /// The fields as the table has them, without types. They keep their comments and unknown attributes.
    fields: BTreeMap<i32, Json>,
}

pub(crate) fn id_of(json: &Json) -> Option<i32> {
    json.as_i64().and_then(|id| i32::try_from(id).ok())
}

impl Schema {
    pub(crate) fn parse(json: &Json, last_id: i32) -> Result<Schema, Error> {
        let key_ids = json["identifier-field-ids"].as_array().into_iter().flatten().filter_map(id_of);
        let mut schema = Schema { key_ids: key_ids.collect(), last_id, ..Schema::default() };
        schema.columns = schema.parse_fields(json)?;
        Ok(schema)
    }

    fn parse_fields(&mut self, json: &Json) -> Result<Vec<Column>, Error> {
        let mut columns = Vec::new();
        for field in json["fields"].as_array().into_iter().flatten() {
            let name = field["name"].as_str().unwrap_or_default();
            let is_json = field["doc"].as_str().is_some_and(|doc| doc.contains(JSON_DOC));
            let column = self.parse_column(field, name, ["id", "type", "required"], is_json)?;
            let mut rest = field.clone();
            rest["type"] = Json::Null;
            self.fields.extend(column.id.map(|id| (id, rest)));
            columns.push(column);
        }
        Ok(columns)
    }

    fn parse_column(
        &mut self,
        parent: &Json,
        name: &str,
        [id, kind, required]: [&str; 3],
        is_json: bool,
    ) -> Result<Column, Error> {
        let json = &parent[kind];
        let unsupported = || {
            Error::Refused(format!("the table's column {name:?} has the type {json}, which is not supported"))
        };
        let id = id_of(&parent[id]).ok_or_else(unsupported)?;
        if parent[required] == true || kind == "key" {
            self.required.insert(id);
        }
        let mut child = |name: &str, is_json| {
            self.parse_column(json, name, [&format!("{name}-id"), name, &format!("{name}-required")], is_json)
        };
        let kind = match (json.as_str(), json["type"].as_str()) {
            (Some("string"), _) if is_json => Type::Json,
            (Some(text), _) => primitive(text).ok_or_else(unsupported)?,
            (_, Some("list")) => Type::List(Box::new(child("element", is_json)?)),
            (_, Some("map")) => Type::Map(Box::new([child("key", false)?, child("value", is_json)?])),
            (_, Some("struct")) => Type::Struct(self.parse_fields(json)?),
            _ => return Err(unsupported()),
        };
        Ok(Column { id: Some(id), ..Column::new(name, kind) })
    }

    /// The schema with these columns. Those without an id get one, and take the role of a column that they replace.
    pub fn with_columns(&self, mut columns: Vec<Column>) -> Schema {
        let mut schema = self.clone();
        rows::assign_ids(&mut columns, &mut schema.last_id);
        for (old, new) in self.columns.iter().zip(&columns).filter_map(|(old, new)| old.id.zip(new.id)) {
            schema.key_ids.iter_mut().filter(|id| **id == old).for_each(|id| *id = new);
            if schema.required.remove(&old) {
                schema.required.insert(new);
            }
        }
        schema.columns = columns;
        schema
    }

    pub(crate) fn to_json(&self, id: i32) -> Json {
        let mut json = self.struct_json(&self.columns);
        json["schema-id"] = id.into();
        if !self.key_ids.is_empty() {
            json["identifier-field-ids"] = json!(self.key_ids);
        }
        json
    }

    fn is_required(&self, column: &Column) -> bool {
        column.id.is_some_and(|id| self.required.contains(&id))
    }

    fn struct_json(&self, columns: &[Column]) -> Json {
        let field = |column: &Column| {
            let mut field = column.id.and_then(|id| self.fields.get(&id).cloned()).unwrap_or_else(|| {
                let mut new = json!({"id": column.id, "name": column.name});
                if holds_json(&column.kind) {
                    new["doc"] = JSON_DOC.into();
                }
                new
            });
            field["required"] = self.is_required(column).into();
            field["type"] = self.type_json(&column.kind);
            field
        };
        json!({"type": "struct", "fields": columns.iter().map(field).collect::<Vec<_>>()})
    }

    fn type_json(&self, kind: &Type) -> Json {
        match kind {
            Type::Json => "string".into(),
            Type::Struct(columns) => self.struct_json(columns),
            Type::List(element) => json!({
                "type": "list", "element-id": element.id, "element": self.type_json(&element.kind),
                "element-required": self.is_required(element),
            }),
            Type::Map(pair) => json!({
                "type": "map", "key-id": pair[0].id, "key": self.type_json(&pair[0].kind),
                "value-id": pair[1].id, "value": self.type_json(&pair[1].kind),
                "value-required": self.is_required(&pair[1]),
            }),
            // `rows` uses the names of Iceberg.
            _ => kind.to_string().into(),
        }
    }

    /// The names that lead to a column through structs, and its type.
    pub(crate) fn find(&self, id: i32) -> Option<(Vec<String>, Type)> {
        fn find(columns: &[Column], id: i32) -> Option<(Vec<String>, Type)> {
            columns.iter().find_map(|column| {
                let (mut path, kind) = match &column.kind {
                    kind if column.id == Some(id) => (Vec::new(), kind.clone()),
                    Type::Struct(inner) => find(inner, id)?,
                    _ => return None,
                };
                path.insert(0, column.name.clone());
                Some((path, kind))
            })
        }
        find(&self.columns, id)
    }

    /// The first required column that is null, and then the columns around it. The `absent` fields are added later.
    pub fn unfilled(&self, row: &Row<'_>, absent: &[String]) -> Option<Vec<&Column>> {
        let present = self.columns.iter().filter(|it| !absent.contains(&it.name));
        if self.required.is_empty() { None } else { self.unfilled_field(row, present) }
    }

    fn unfilled_field<'c>(
        &self,
        row: &Row<'_>,
        columns: impl Iterator<Item = &'c Column>,
    ) -> Option<Vec<&'c Column>> {
        let mut relevant = columns.filter(|it| it.kind.is_nested() || self.is_required(it));
        relevant.find_map(|it| self.unfilled_part(rows::field(row, &it.name).unwrap_or(&Value::Null), it))
    }

    fn unfilled_part<'c>(&self, value: &Value<'_>, column: &'c Column) -> Option<Vec<&'c Column>> {
        let in_item = |item: &Value<'_>| self.unfilled_part(item, column.kind.children().last()?);
        let mut path = match (value, &column.kind) {
            (Value::Null, _) if self.is_required(column) => Vec::new(),
            (Value::Struct(row), Type::Struct(columns)) => self.unfilled_field(row, columns.iter())?,
            (Value::Struct(row), Type::Map(_)) => row.iter().find_map(|it| in_item(&it.1))?,
            (Value::Map(all), Type::Map(_)) => all.iter().find_map(|it| in_item(&it.1))?,
            (Value::List(all), Type::List(_)) => all.iter().find_map(in_item)?,
            _ => return None,
        };
        path.push(column);
        Some(path)
    }

    pub fn writer(&self) -> rows::ParquetWriter {
        let required: Vec<_> = self.required.iter().copied().collect();
        rows::ParquetWriter::new(&self.columns, rows::Compression::Zstd).require(&required)
    }

    /// The schema in which JSON is plain text, for copying rows exactly.
    pub(crate) fn without_json(mut self) -> Schema {
        fn convert(column: &mut Column) {
            if column.kind == Type::Json {
                column.kind = Type::String;
            }
            column.kind.children_mut().iter_mut().for_each(convert);
        }
        self.columns.iter_mut().for_each(convert);
        self
    }
}

fn primitive(text: &str) -> Option<Type> {
    if let Some(arguments) = text.strip_prefix("decimal(") {
        let (precision, scale) = arguments.strip_suffix(')')?.split_once(',')?;
        let precision = precision.trim().parse().ok().filter(|it| (1..=38).contains(it))?;
        return Some(Type::Decimal { precision, scale: scale.trim().parse().ok()? });
    }
    Type::PLAIN.into_iter().find(|kind| *kind != Type::Json && kind.to_string() == text)
}

fn holds_json(kind: &Type) -> bool {
    match kind {
        Type::List(element) => holds_json(&element.kind),
        Type::Map(pair) => holds_json(&pair[1].kind),
        _ => *kind == Type::Json,
    }
}

/// Fails for columns that a catalog or a reader would reject. They join nested names with dots, and ignore case.
pub fn check_names(columns: &[Column]) -> Result<(), RowError> {
    fn check(columns: &[Column], prefix: &str, seen: &mut BTreeSet<String>) -> Result<(), RowError> {
        for column in columns {
            let name = format!("{prefix}{}", column.name);
            if column.name.is_empty() || !seen.insert(name.to_lowercase()) {
                return Err(RowError(format!(
                    "the field name {name:?} is empty, or differs from another only in case or nesting"
                )));
            }
            check(column.kind.children(), &(name + "."), seen)?;
        }
        Ok(())
    }
    if let Some(column) = columns.iter().find(|it| RESERVED.contains(&it.name.as_str())) {
        return Err(RowError(format!("the field name {:?} is reserved by Iceberg", column.name)));
    }
    check(columns, "", &mut BTreeSet::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_keeps_its_comments_and_unknown_attributes() {
        let list = json!({"type": "list", "element-id": 4, "element": "string", "element-required": true});
        let json = json!({"type": "struct", "schema-id": 3, "identifier-field-ids": [1], "fields": [
            {"id": 1, "name": "id", "required": true, "type": "decimal(9, 2)", "doc": "The id", "future": 1},
            {"id": 2, "name": "tags", "required": false, "type": list, "doc": JSON_DOC},
            {"id": 3, "name": "body", "required": false, "type": "string", "doc": "The request as JSON text"},
        ]});
        let schema = Schema::parse(&json, 9).unwrap();
        assert!(holds_json(&schema.columns[1].kind) && !holds_json(&schema.columns[2].kind));
        assert_eq!(schema.to_json(3), json);
        let grown = schema.with_columns([&schema.columns[..], &[Column::new("new", Type::Int)]].concat());
        assert_eq!((grown.columns[3].id, grown.last_id), (Some(10), 10));
    }
}
