//! Parses Avro schemas and converts Avro's binary encoding to JSON.
//!
//! A union is shown as its value alone, so that JSON paths need no type names. Decimals are shown as numbers. Other
//! logical types are shown as their underlying type.

use std::collections::BTreeMap;

use serde_json::Value;

use super::DecodeError;
use super::input::Input;
use super::json_writer::JsonWriter;

/// The number of digits that fit into 128 bits.
const SCALE_MAX: u64 = 38;

enum Type {
    Null,
    Boolean,
    Long,
    Float,
    Double,
    String,
    /// `bytes`, or `fixed` if it has a size. It is a decimal if it has a scale.
    Bytes {
        size: Option<u64>,
        scale: Option<u64>,
    },
    Enum(Vec<String>),
    Array(Box<Type>),
    Map(Box<Type>),
    Union(Vec<Type>),
    Record(Vec<(String, Type)>),
    /// The full name of a record, enum or fixed type.
    Named(String),
}

/// A schema with the named types that it uses.
pub(crate) struct AvroSchema {
    root: Type,
    named: BTreeMap<String, Type>,
}

impl AvroSchema {
    /// Parses a schema and those that it references. The JSON parser limits the depth of the recursion.
    pub(crate) fn parse(source: &str, references: &[String]) -> Result<AvroSchema, String> {
        let mut schema = AvroSchema { root: Type::Null, named: BTreeMap::new() };
        for source in references.iter().map(String::as_str).chain([source]) {
            let json = serde_json::from_str(source).map_err(|error| error.to_string())?;
            schema.root = schema.parse_type(&json, "").ok_or("it is not a valid Avro schema")?;
        }
        Ok(schema)
    }

    fn parse_type(&mut self, json: &Value, namespace: &str) -> Option<Type> {
        if let Value::Array(branches) = json {
            // Avro forbids a union directly inside another. The writer's depth limit would not count it.
            let branch = |json| self.parse_type(json, namespace).filter(|t| !matches!(t, Type::Union(_)));
            return branches.iter().map(branch).collect::<Option<_>>().map(Type::Union);
        }
        let Some(name) = json.as_str().or_else(|| json["type"].as_str()) else {
            return self.parse_type(json.get("type")?, namespace);
        };
        Some(match name {
            "null" => Type::Null,
            "boolean" => Type::Boolean,
            "int" | "long" => Type::Long,
            "float" => Type::Float,
            "double" => Type::Double,
            "string" => Type::String,
            "bytes" => Type::Bytes { size: None, scale: decimal_scale(json) },
            "array" => Type::Array(Box::new(self.parse_type(&json["items"], namespace)?)),
            "map" => Type::Map(Box::new(self.parse_type(&json["values"], namespace)?)),
            "record" | "error" | "enum" | "fixed" if json.is_object() => {
                self.define(name, json, namespace)?
            }
            name => Type::Named(full_name(name, namespace)),
        })
    }

    fn define(&mut self, kind: &str, json: &Value, namespace: &str) -> Option<Type> {
        let name = full_name(json["name"].as_str()?, json["namespace"].as_str().unwrap_or(namespace));
        if name.len() > super::TYPE_NAME_BYTES_MAX {
            return None;
        }
        let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
        let text = |json: &Value| json.as_str().map(str::to_owned);
        let definition = match kind {
            "fixed" => Type::Bytes { size: Some(json["size"].as_u64()?), scale: decimal_scale(json) },
            "enum" => Type::Enum(json["symbols"].as_array()?.iter().map(text).collect::<Option<_>>()?),
            _ => {
                let field = |json: &Value| text(&json["name"]).zip(self.parse_type(&json["type"], namespace));
                Type::Record(json["fields"].as_array()?.iter().map(field).collect::<Option<_>>()?)
            }
        };
        self.named.insert(name.clone(), definition);
        Some(Type::Named(name))
    }

    pub(super) fn to_json(&self, bytes: &[u8]) -> Result<String, DecodeError> {
        let (mut input, mut out) = (Input(bytes), JsonWriter::for_input(bytes));
        match self.root {
            // Confluent's serializer writes top-level bytes without a length.
            Type::Bytes { size: None, scale: None } => out.bytes(input.take(bytes.len())?)?,
            _ => self.write(&self.root, &mut input, &mut out)?,
        }
        if input.0.is_empty() { Ok(out.finish()) } else { Err(DecodeError::Mismatch("bytes are left over")) }
    }

    fn write(&self, kind: &Type, input: &mut Input<'_>, out: &mut JsonWriter) -> Result<(), DecodeError> {
        match kind {
            Type::Null => out.literal("null"),
            Type::Boolean => out.literal(input.array::<1>()? != [0]),
            Type::Long => out.literal(input.zigzag()?),
            Type::Float => out.float(f32::from_le_bytes(input.array()?)),
            Type::Double => out.float(f64::from_le_bytes(input.array()?)),
            Type::String => out.utf8(with_length(input)?),
            Type::Bytes { size, scale } => {
                let bytes = if let Some(size) = size { input.take(*size)? } else { with_length(input)? };
                match scale.and_then(|scale| decimal(bytes, scale as usize)) {
                    Some(number) => out.literal(number),
                    None => out.bytes(bytes),
                }
            }
            Type::Enum(symbols) => out.string(input.choose(symbols)?.as_str()),
            Type::Union(branches) => self.write(input.choose(branches)?, input, out),
            Type::Array(item) => {
                out.open('[')?;
                for_each_item(input, &mut |input| self.write(item, input, out))?;
                out.close(']')
            }
            Type::Map(value) => {
                out.open('{')?;
                for_each_item(input, &mut |input| {
                    out.name(&String::from_utf8_lossy(with_length(input)?))?;
                    self.write(value, input, out)
                })?;
                out.close('}')
            }
            Type::Record(fields) => {
                out.open('{')?;
                for (name, kind) in fields {
                    out.name(name)?;
                    self.write(kind, input, out)?;
                }
                out.close('}')
            }
            Type::Named(name) => {
                // A short name may also refer to a type without a namespace.
                let found = self.named.get(name).or_else(|| self.named.get(name.rsplit('.').next()?));
                self.write(found.ok_or(DecodeError::Mismatch("a type is not defined"))?, input, out)
            }
        }
    }
}

fn full_name(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() { name.to_owned() } else { format!("{namespace}.{name}") }
}

fn decimal_scale(json: &Value) -> Option<u64> {
    let scale = json["scale"].as_u64().unwrap_or(0);
    (json["logicalType"] == "decimal" && scale <= SCALE_MAX).then_some(scale)
}

/// Formats a big-endian two's complement number. Returns None if it has more than 128 bits.
fn decimal(bytes: &[u8], scale: usize) -> Option<String> {
    let mut extended = [if *bytes.first()? < 0x80 { 0 } else { 0xff }; 16];
    extended[16usize.checked_sub(bytes.len())?..].copy_from_slice(bytes);
    let number = i128::from_be_bytes(extended);
    let mut digits = format!("{:0width$}", number.unsigned_abs(), width = scale + 1);
    if scale > 0 {
        digits.insert(digits.len() - scale, '.');
    }
    Some(if number < 0 { format!("-{digits}") } else { digits })
}

fn with_length<'a>(input: &mut Input<'a>) -> Result<&'a [u8], DecodeError> {
    let length = input.zigzag()?;
    input.take(length)
}

/// Reads the blocks of an array or map. A negative count is followed by the size of its block.
fn for_each_item(
    input: &mut Input<'_>,
    item: &mut dyn FnMut(&mut Input<'_>) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    loop {
        let count = input.zigzag()?;
        if count == 0 {
            return Ok(());
        }
        if count < 0 {
            input.zigzag()?;
        }
        (0..count.unsigned_abs()).try_for_each(|_| item(input))?;
    }
}
