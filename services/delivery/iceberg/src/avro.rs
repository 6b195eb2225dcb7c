//! Avro container files whose record fields have Iceberg's field ids. Fields are found by id, never by name.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value as Json;

const MAGIC: &[u8] = b"Obj\x01";
/// For all blocks of a file after decompression.
const CONTENT_BYTES_MAX: usize = 256 << 20;
/// Empty records and nulls take no bytes, so the size of a file does not limit their number.
const VALUES_PER_BYTE_MAX: usize = 4;
const DEPTH_MAX: usize = 16;
const BLOCK_BYTES: usize = 64 << 10;
const TRUNCATED: &str = "it is truncated";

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

enum Shape {
    Null,
    Boolean,
    Long,
    Float,
    Double,
    Bytes,
    Fixed { size: usize, is_decimal: bool },
    Array(Arc<Shape>),
    Union(Vec<Arc<Shape>>),
    Record(Vec<(i32, Arc<Shape>)>),
}

/// serde_json limits the depth of `json`.
fn shape(json: &Json, named: &mut BTreeMap<String, Arc<Shape>>) -> Result<Arc<Shape>, &'static str> {
    const UNKNOWN: &str = "its schema has a type that manifests do not use";
    if let Json::Array(branches) = json {
        let branches: Result<_, _> = branches.iter().map(|it| shape(it, named)).collect();
        return Ok(Arc::new(Shape::Union(branches?)));
    }
    let parsed = Arc::new(match json.as_str().or(json["type"].as_str()).ok_or(UNKNOWN)? {
        "null" => Shape::Null,
        "boolean" => Shape::Boolean,
        "int" | "long" => Shape::Long,
        "float" => Shape::Float,
        "double" => Shape::Double,
        "string" | "bytes" => Shape::Bytes,
        "fixed" => Shape::Fixed {
            size: json["size"].as_u64().ok_or(UNKNOWN)? as usize,
            is_decimal: json["logicalType"] == "decimal",
        },
        "array" => Shape::Array(shape(&json["items"], named)?),
        "record" => {
            let mut fields = Vec::new();
            for field in json["fields"].as_array().ok_or(UNKNOWN)? {
                let id = field["field-id"].as_i64().and_then(|id| i32::try_from(id).ok());
                fields.push((id.ok_or("a field of its schema has no id")?, shape(&field["type"], named)?));
            }
            Shape::Record(fields)
        }
        name => return named.get(name).cloned().ok_or(UNKNOWN),
    });
    if let Some(name) = json["name"].as_str() {
        named.insert(name.to_owned(), Arc::clone(&parsed));
    }
    Ok(parsed)
}

struct Input<'a> {
    bytes: &'a [u8],
    values_left: usize,
}

impl<'a> Input<'a> {
    fn new(bytes: &'a [u8]) -> Input<'a> {
        Input { bytes, values_left: (bytes.len() + 16) * VALUES_PER_BYTE_MAX }
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8], &'static str> {
        self.bytes.split_off(..count).ok_or(TRUNCATED)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], &'static str> {
        self.take(N)?.try_into().map_err(|_| TRUNCATED)
    }

    fn long(&mut self) -> Result<i64, &'static str> {
        let mut bits = 0u64;
        for shift in (0..70).step_by(7) {
            let [byte] = self.array()?;
            bits |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((bits >> 1) as i64 ^ -((bits & 1) as i64));
            }
        }
        Err("a number is too long")
    }

    fn sized(&mut self) -> Result<&'a [u8], &'static str> {
        let size = usize::try_from(self.long()?).map_err(|_| "a length is negative")?;
        self.take(size)
    }

    /// The number of items in the next block of an array or a map.
    fn count(&mut self) -> Result<u64, &'static str> {
        let count = self.long()?;
        if count < 0 {
            self.long()?;
        }
        Ok(count.unsigned_abs())
    }

    fn datum(&mut self, shape: &Shape, depth: usize) -> Result<Datum, &'static str> {
        let left = self.values_left.checked_sub(1).filter(|_| depth <= DEPTH_MAX);
        self.values_left = left.ok_or("it has too many values or levels")?;
        Ok(match shape {
            Shape::Null => Datum::Null,
            Shape::Boolean => Datum::Boolean(self.array()? != [0]),
            Shape::Long => Datum::Long(self.long()?),
            Shape::Float => Datum::Double(f64::from(f32::from_le_bytes(self.array()?)).to_bits()),
            Shape::Double => Datum::Double(u64::from_le_bytes(self.array()?)),
            Shape::Bytes => Datum::Bytes(self.sized()?.to_vec()),
            Shape::Fixed { size: size @ 1..=16, is_decimal: true } => {
                let bytes = self.take(*size)?;
                let sign = i128::from(bytes[0] as i8 >> 7);
                Datum::Decimal(bytes.iter().fold(sign, |sum, byte| sum << 8 | i128::from(*byte)))
            }
            Shape::Fixed { size, .. } => Datum::Bytes(self.take(*size)?.to_vec()),
            Shape::Array(item) => {
                let mut items = Vec::new();
                while let count @ 1.. = self.count()? {
                    for _ in 0..count {
                        items.push(self.datum(item, depth + 1)?);
                    }
                }
                Datum::Array(items)
            }
            Shape::Union(branches) => {
                let branch = usize::try_from(self.long()?).ok().and_then(|at| branches.get(at));
                self.datum(branch.ok_or("a union has no such branch")?, depth + 1)?
            }
            Shape::Record(fields) => {
                let values = fields.iter().map(|(id, shape)| Ok((*id, self.datum(shape, depth + 1)?)));
                Datum::Record(values.collect::<Result<_, &'static str>>()?)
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
    mut each: impl FnMut(Datum) -> Result<(), &'static str>,
) -> Result<Header<'_>, &'static str> {
    let mut input = Input::new(file.strip_prefix(MAGIC).ok_or("it is not an Avro file")?);
    let mut header = Header::new();
    while let count @ 1.. = input.count()? {
        for _ in 0..count {
            header.insert(input.sized()?, input.sized()?);
        }
    }
    let schema = header.get(&b"avro.schema"[..]).and_then(|text| serde_json::from_slice(text).ok());
    let shape = shape(&schema.ok_or("it has no valid schema")?, &mut BTreeMap::new())?;
    let codec = header.get(&b"avro.codec"[..]).copied().unwrap_or(b"null");
    let (marker, mut bytes_left) = (input.take(16)?, CONTENT_BYTES_MAX);
    while !input.bytes.is_empty() {
        let count = input.long()?;
        let content = decompress(codec, input.sized()?, bytes_left)?;
        bytes_left -= content.len();
        let mut block = Input::new(&content);
        for _ in 0..count {
            each(block.datum(&shape, 0)?)?;
        }
        if !block.bytes.is_empty() || input.take(16)? != marker {
            return Err("a block does not end where it should");
        }
    }
    Ok(header)
}

fn put_long(number: i64, out: &mut Vec<u8>) {
    let mut bits = (number << 1 ^ number >> 63) as u64;
    while bits >= 0x80 {
        out.push(bits as u8 | 0x80);
        bits >>= 7;
    }
    out.push(bits as u8);
}

fn put_sized(bytes: &[u8], out: &mut Vec<u8>) {
    put_long(bytes.len() as i64, out);
    out.extend(bytes);
}

/// Every union of a written schema is null and one other type.
fn put(datum: &Datum, shape: &Shape, out: &mut Vec<u8>) -> Result<(), &'static str> {
    match (shape, datum) {
        (_, Datum::Encoded(bytes)) => out.extend(bytes),
        (Shape::Union(_), Datum::Null) => out.push(0),
        (Shape::Union(branches), _) => {
            put_long(1, out);
            put(datum, &branches[1], out)?;
        }
        (Shape::Boolean, Datum::Boolean(flag)) => out.push(u8::from(*flag)),
        (Shape::Long, Datum::Long(number)) => put_long(*number, out),
        (Shape::Float, Datum::Double(bits)) => out.extend((f64::from_bits(*bits) as f32).to_le_bytes()),
        (Shape::Double, Datum::Double(bits)) => out.extend(bits.to_le_bytes()),
        (Shape::Bytes, Datum::Bytes(bytes)) => put_sized(bytes, out),
        (Shape::Fixed { size, .. }, Datum::Bytes(bytes)) if bytes.len() == *size => out.extend(bytes),
        (Shape::Fixed { size, .. }, Datum::Decimal(number)) => out.extend(&number.to_be_bytes()[16 - size..]),
        (Shape::Array(item), Datum::Array(items)) => {
            if !items.is_empty() {
                put_long(items.len() as i64, out);
            }
            items.iter().try_for_each(|it| put(it, item, out))?;
            out.push(0);
        }
        (Shape::Record(fields), Datum::Record(_)) => {
            fields.iter().try_for_each(|(id, shape)| put(datum.get(*id), shape, out))?;
        }
        _ => return Err("a value is missing or has the wrong type"),
    }
    Ok(())
}

/// Encodes some fields of a record in advance, which takes a twentieth of their memory.
pub(crate) struct Encoder(Vec<(i32, Arc<Shape>)>);

impl Encoder {
    pub(crate) fn new(fields: &[Json]) -> Encoder {
        let field = |it: &Json| {
            Some((it["field-id"].as_i64()? as i32, shape(&it["type"], &mut BTreeMap::new()).ok()?))
        };
        Encoder(fields.iter().map(|it| field(it).expect("the caller's own schema is valid")).collect())
    }

    /// Leaves out nulls and other fields.
    pub(crate) fn encode(&self, record: &Datum) -> Result<Vec<(i32, Datum)>, &'static str> {
        let encode = |(id, shape): &(i32, Arc<Shape>)| {
            let mut bytes = Vec::new();
            put(record.get(*id), shape, &mut bytes).map(|()| (*id, Datum::Encoded(bytes)))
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
    let shape = shape(schema, &mut BTreeMap::new())?;
    let own = [("avro.schema", schema.to_string()), ("avro.codec", "deflate".to_owned())];
    let mut file = MAGIC.to_vec();
    put_long((own.len() + header.len()) as i64, &mut file);
    for (name, value) in own.iter().chain(header) {
        put_sized(name.as_bytes(), &mut file);
        put_sized(value.as_bytes(), &mut file);
    }
    file.push(0);
    file.extend(marker.to_le_bytes());
    let (mut records, mut block, mut count) = (records.peekable(), Vec::new(), 0);
    while let Some(record) = records.next() {
        put(&record, &shape, &mut block)?;
        count += 1;
        if block.len() >= BLOCK_BYTES || records.peek().is_none() {
            let mut encoder = flate2::write::DeflateEncoder::new(Vec::new(), flate2::Compression::fast());
            let compressed = encoder.write_all(&block).and_then(|()| encoder.finish());
            put_long(std::mem::take(&mut count), &mut file);
            put_sized(&compressed.expect("a vector accepts every write"), &mut file);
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
            {"field-id": 1, "type": ["null", {"type": "array", "items": "long"}]},
            {"field-id": 2, "type": decimal},
            {"field-id": 3, "type": "d"},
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
        put_long(i64::MAX, &mut bytes);
        let result = Input::new(&bytes).datum(&Shape::Array(Arc::new(Shape::Null)), 0);
        assert_eq!(result, Err("it has too many values or levels"));
    }
}
