//! Avro container files whose record fields have Iceberg's field ids. Fields are found by id, never by name.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{Read, Write};

use bytes::Bytes;
use schemas::avro::{Field, Input, Kind, Schema, TypeId, Types, put_bytes, put_long};
use schemas::{Origin, PayloadError, PayloadProblem};
use serde_json::Value as Json;

const MAGIC: &[u8] = b"Obj\x01";
/// For all blocks of a file after decompression.
const CONTENT_BYTES_MAX: usize = 256 << 20;
/// Empty records and nulls take no bytes, so the size of a file does not limit their number.
const VALUES_PER_BYTE_MAX: usize = 4;
const DEPTH_MAX: usize = 16;
const BLOCK_BYTES: usize = 64 << 10;
const NO_SCHEMA: &str = "it has no valid schema";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Datum {
    Null,
    Boolean(bool),
    Long(i64),
    /// The bits of a double. A float is widened.
    Double(u64),
    Decimal(i128),
    /// Also a string or a fixed.
    Bytes(Vec<u8>),
    Array(Vec<Datum>),
    Record(Vec<(i32, Datum)>),
    /// A value that `Encoder` has prepared for writing.
    Encoded(Vec<u8>),
}

impl Datum {
    pub(crate) fn text(text: &str) -> Datum {
        Datum::Bytes(text.as_bytes().to_vec())
    }

    /// Null if the record has no such field.
    pub(crate) fn get(&self, id: i32) -> &Datum {
        let Datum::Record(fields) = self else { return &Datum::Null };
        fields.iter().find(|(it, _)| *it == id).map_or(&Datum::Null, |(_, value)| value)
    }

    pub(crate) fn take(&mut self, id: i32) -> Datum {
        let Datum::Record(fields) = self else { return Datum::Null };
        fields.iter().position(|(it, _)| *it == id).map_or(Datum::Null, |at| fields.swap_remove(at).1)
    }

    pub(crate) fn long(&self, id: i32) -> Option<i64> {
        if let Datum::Long(number) = self.get(id) { Some(*number) } else { None }
    }

    pub(crate) fn string(&self, id: i32) -> Option<&str> {
        if let Datum::Bytes(bytes) = self.get(id) { str::from_utf8(bytes).ok() } else { None }
    }
}

fn parse_schema(text: &str) -> Result<Schema, &'static str> {
    let mut json = serde_json::from_str(text).map_err(|_| NO_SCHEMA)?;
    name_fields_by_id(&mut json);
    Schema::parse(&json.to_string(), &[], Origin::Stored).map_err(|_| NO_SCHEMA)
}

/// The escaped names of two partition fields can be equal, which Avro forbids.
fn name_fields_by_id(json: &mut Json) {
    if let Some(id) = json["field-id"].as_u64() {
        json["name"] = format!("f{id}").into();
    }
    match json {
        Json::Array(items) => items.iter_mut().for_each(name_fields_by_id),
        Json::Object(members) => members.values_mut().for_each(name_fields_by_id),
        _ => {}
    }
}

fn field_id(field: &Field) -> Result<i32, &'static str> {
    let id = field.properties.iter().find(|(name, _)| name == "field-id");
    id.and_then(|(_, id)| id.as_number()?.parse().ok()).ok_or("a field of its schema has no id")
}

fn reason(error: &PayloadError) -> &'static str {
    match error.problem() {
        PayloadProblem::Mismatch(Cow::Borrowed(Input::INTEGER_TOO_LARGE)) => "a number is too long",
        PayloadProblem::Mismatch(Cow::Borrowed(reason)) => reason,
        _ => "it is truncated",
    }
}

/// Reads the records of one block of a file.
struct Decoder<'a> {
    types: &'a Types,
    input: Input<'a>,
    values_left: usize,
}

impl<'a> Decoder<'a> {
    fn new(types: &'a Types, bytes: &'a [u8]) -> Decoder<'a> {
        Decoder { types, input: Input::new(bytes), values_left: (bytes.len() + 16) * VALUES_PER_BYTE_MAX }
    }

    fn datum(&mut self, id: TypeId, depth: usize) -> Result<Datum, PayloadError> {
        let invalid = PayloadError::mismatch;
        let left = self.values_left.checked_sub(1).filter(|_| depth <= DEPTH_MAX);
        self.values_left = left.ok_or_else(|| invalid("it has too many values or levels"))?;
        let of = &self.types[id];
        let is_decimal = || of.property("logicalType").and_then(|it| it.as_str()) == Some("decimal");
        Ok(match &of.kind {
            Kind::Null => Datum::Null,
            Kind::Boolean => Datum::Boolean(self.input.array()? != [0]),
            Kind::Int | Kind::Long => Datum::Long(self.input.long()?),
            Kind::Float => Datum::Double(f64::from(f32::from_le_bytes(self.input.array()?)).to_bits()),
            Kind::Double => Datum::Double(u64::from_le_bytes(self.input.array()?)),
            Kind::Bytes | Kind::String => Datum::Bytes(self.input.bytes()?.to_vec()),
            Kind::Fixed { size: size @ 1..=16 } if is_decimal() => {
                Datum::Decimal(rows::from_big_endian(self.input.take(*size)?).expect("16 bytes fit"))
            }
            Kind::Fixed { size } => Datum::Bytes(self.input.take(*size)?.to_vec()),
            Kind::Array(item) => {
                let mut items = Vec::new();
                while let Some(block) = self.input.start_block()? {
                    for _ in 0..block.count {
                        items.push(self.datum(*item, depth + 1)?);
                    }
                }
                Datum::Array(items)
            }
            Kind::Union(branches) => {
                let branch = usize::try_from(self.input.long()?).ok().and_then(|at| branches.get(at));
                self.datum(*branch.ok_or_else(|| invalid("a union has no such branch"))?, depth + 1)?
            }
            Kind::Record(record) => {
                let mut values = Vec::with_capacity(record.fields.len());
                for field in &record.fields {
                    values.push((field_id(field).map_err(invalid)?, self.datum(field.type_id, depth + 1)?));
                }
                Datum::Record(values)
            }
            Kind::Enum(_) | Kind::Map(_) => {
                return Err(invalid("its schema has a type that manifests do not use"));
            }
        })
    }
}

fn decompress(codec: &[u8], block: &[u8], bytes_max: usize) -> Result<Vec<u8>, &'static str> {
    const DAMAGED: &str = "a block is damaged";
    const TOO_LARGE: &str = "it is larger than 256 MiB";
    let reader: Box<dyn Read + '_> = match codec {
        b"null" => Box::new(block),
        b"deflate" => Box::new(flate2::bufread::DeflateDecoder::new(block)),
        b"zstandard" => Box::new(zstd::Decoder::with_buffer(block).map_err(|_| DAMAGED)?),
        b"snappy" => {
            let (block, _checksum) = block.split_last_chunk::<4>().ok_or(DAMAGED)?;
            if snap::raw::decompress_len(block).map_err(|_| DAMAGED)? > bytes_max {
                return Err(TOO_LARGE);
            }
            return snap::raw::Decoder::new().decompress_vec(block).map_err(|_| DAMAGED);
        }
        _ => return Err("its compression is not supported"),
    };
    let mut content = Vec::new();
    reader.take(bytes_max as u64 + 1).read_to_end(&mut content).map_err(|_| DAMAGED)?;
    if content.len() > bytes_max { Err(TOO_LARGE) } else { Ok(content) }
}

pub(crate) type Header<'a> = BTreeMap<&'a [u8], &'a [u8]>;

/// Passes each record to `each`, and returns the header.
pub(crate) fn read(
    file: &[u8],
    each: impl FnMut(Datum) -> Result<(), &'static str>,
) -> Result<Header<'_>, &'static str> {
    let input = Input::new(file.strip_prefix(MAGIC).ok_or("it is not an Avro file")?);
    read_content(input, each).map_err(|error| reason(&error))
}

fn read_content(
    mut input: Input<'_>,
    mut each: impl FnMut(Datum) -> Result<(), &'static str>,
) -> Result<Header<'_>, PayloadError> {
    let invalid = PayloadError::mismatch;
    let mut header = Header::new();
    while let Some(block) = input.start_block()? {
        for _ in 0..block.count {
            header.insert(input.bytes()?, input.bytes()?);
        }
    }
    let schema = header.get(&b"avro.schema"[..]).and_then(|text| str::from_utf8(text).ok());
    let schema = schema.ok_or(NO_SCHEMA).and_then(parse_schema).map_err(invalid)?;
    let codec = header.get(&b"avro.codec"[..]).copied().unwrap_or(b"null");
    let (marker, mut bytes_left) = (input.take(16)?, CONTENT_BYTES_MAX);
    while !input.is_empty() {
        let count = input.long()?;
        let content = decompress(codec, input.bytes()?, bytes_left).map_err(invalid)?;
        bytes_left -= content.len();
        let mut block = Decoder::new(schema.types(), &content);
        for _ in 0..count {
            each(block.datum(schema.root(), 0)?).map_err(invalid)?;
        }
        if !block.input.is_empty() || input.take(16)? != marker {
            return Err(invalid("a block does not end where it should"));
        }
    }
    Ok(header)
}

/// Every union of a written schema is null and one other type.
fn put(datum: &Datum, types: &Types, id: TypeId, out: &mut Vec<u8>) -> Result<(), &'static str> {
    match (&types[id].kind, datum) {
        (_, Datum::Encoded(bytes)) => out.extend(bytes),
        (Kind::Union(_), Datum::Null) => out.push(0),
        (Kind::Union(branches), _) => {
            put_long(out, 1);
            put(datum, types, branches[1], out)?;
        }
        (Kind::Boolean, Datum::Boolean(flag)) => out.push(u8::from(*flag)),
        (Kind::Int | Kind::Long, Datum::Long(number)) => put_long(out, *number),
        (Kind::Float, Datum::Double(bits)) => out.extend((f64::from_bits(*bits) as f32).to_le_bytes()),
        (Kind::Double, Datum::Double(bits)) => out.extend(bits.to_le_bytes()),
        (Kind::Bytes | Kind::String, Datum::Bytes(bytes)) => put_bytes(out, bytes),
        (Kind::Fixed { size }, Datum::Bytes(bytes)) if bytes.len() == *size => out.extend(bytes),
        (Kind::Fixed { size }, Datum::Decimal(number)) => out.extend(&number.to_be_bytes()[16 - size..]),
        (Kind::Array(item), Datum::Array(items)) => {
            if !items.is_empty() {
                put_long(out, items.len() as i64);
            }
            items.iter().try_for_each(|it| put(it, types, *item, out))?;
            out.push(0);
        }
        (Kind::Record(record), Datum::Record(_)) => {
            record.fields.iter().try_for_each(|it| put(datum.get(field_id(it)?), types, it.type_id, out))?;
        }
        _ => return Err("a value is missing or has the wrong type"),
    }
    Ok(())
}

/// Encodes some fields of a record in advance, which takes a twentieth of their memory.
pub(crate) struct Encoder(Vec<(i32, Schema)>);

impl Encoder {
    pub(crate) fn new(fields: &[Json]) -> Encoder {
        let field =
            |it: &Json| Some((it["field-id"].as_i64()? as i32, parse_schema(&it["type"].to_string()).ok()?));
        Encoder(fields.iter().map(|it| field(it).expect("the caller's own schema is valid")).collect())
    }

    /// Leaves out nulls and other fields.
    pub(crate) fn encode(&self, record: &Datum) -> Result<Vec<(i32, Datum)>, &'static str> {
        let encode = |(id, schema): &(i32, Schema)| {
            let mut bytes = Vec::new();
            put(record.get(*id), schema.types(), schema.root(), &mut bytes)
                .map(|()| (*id, Datum::Encoded(bytes)))
        };
        self.0.iter().filter(|(id, _)| *record.get(*id) != Datum::Null).map(encode).collect()
    }
}

pub(crate) fn write(
    schema: &Json,
    header: &[(&str, String)],
    marker: u128,
    records: impl Iterator<Item = Datum>,
) -> Result<Bytes, &'static str> {
    let text = schema.to_string();
    let schema = parse_schema(&text)?;
    let own = [("avro.schema", text), ("avro.codec", "deflate".to_owned())];
    let mut file = MAGIC.to_vec();
    put_long(&mut file, (own.len() + header.len()) as i64);
    for (name, value) in own.iter().chain(header) {
        put_bytes(&mut file, name.as_bytes());
        put_bytes(&mut file, value.as_bytes());
    }
    file.push(0);
    file.extend(marker.to_le_bytes());
    let (mut records, mut block, mut count) = (records.peekable(), Vec::new(), 0);
    while let Some(record) = records.next() {
        put(&record, schema.types(), schema.root(), &mut block)?;
        count += 1;
        if block.len() >= BLOCK_BYTES || records.peek().is_none() {
            let mut encoder = flate2::write::DeflateEncoder::new(Vec::new(), flate2::Compression::fast());
            let compressed = encoder.write_all(&block).and_then(|()| encoder.finish());
            put_long(&mut file, std::mem::take(&mut count));
            put_bytes(&mut file, &compressed.expect("a vector accepts every write"));
            file.extend(marker.to_le_bytes());
            block.clear();
        }
    }
    Ok(file.into())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_with_different_ids_may_have_the_same_name() {
        let fields = [1, 2].map(|id| json!({"field-id": id, "name": "_1a", "type": "int"}));
        assert!(parse_schema(&json!({"type": "record", "name": "r", "fields": fields}).to_string()).is_ok());
    }

    fn records(file: &[u8]) -> Result<Vec<Datum>, &'static str> {
        let mut all = Vec::new();
        let each = |record| {
            all.push(record);
            Ok(())
        };
        read(file, each)?;
        Ok(all)
    }

    #[test]
    fn records_survive_and_damage_causes_no_panic() {
        let decimal = json!({"type": "fixed", "name": "d", "size": 3, "logicalType": "decimal"});
        let schema = json!({"type": "record", "name": "r", "fields": [
            {"field-id": 1, "name": "f1", "type": ["null", {"type": "array", "items": "long"}]},
            {"field-id": 2, "name": "f2", "type": decimal},
            {"field-id": 3, "name": "f3", "type": "d"},
        ]});
        let longs = Datum::Array([i64::MIN, -1, 0, i64::MAX].map(Datum::Long).into());
        let record =
            |first| Datum::Record(vec![(1, first), (2, Datum::Decimal(-300)), (3, Datum::Decimal(7))]);
        let written = [record(longs), record(Datum::Null), record(Datum::Array(Vec::new()))];
        let file = write(&schema, &[], 7, written.iter().cloned()).unwrap();
        assert_eq!(records(&file).unwrap(), written);
        for at in 0..file.len() {
            assert_ne!(records(&file[..at]).as_deref(), Ok(&written[..]));
            let mut damaged = file.to_vec();
            damaged[at] ^= 0xff;
            let _ = records(&damaged);
        }
    }

    #[test]
    fn an_endless_array_of_nulls_is_rejected() {
        let mut bytes = Vec::new();
        put_long(&mut bytes, i64::MAX);
        let schema = parse_schema(r#"{"type": "array", "items": "null"}"#).unwrap();
        let result = Decoder::new(schema.types(), &bytes).datum(schema.root(), 0);
        assert_eq!(result.map_err(|error| reason(&error)), Err("it has too many values or levels"));
    }
}
