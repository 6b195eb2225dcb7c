//! Converts Protobuf's binary encoding to JSON. Fields that the schema does not define are shown by their number.

use std::collections::BTreeMap;

use prost_types::field_descriptor_proto::Type;

use super::DecodeError;
use super::input::{Input, from_zigzag};
use super::json::tokens;
use super::json_writer::JsonWriter;
use super::protobuf_schema::{Definition, Field, Message, ProtobufSchema};

/// The most fields that the decoder visits in one record.
const FIELDS_MAX: usize = 250_000;

/// Protobuf's wire types.
const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const WITH_LENGTH: u64 = 2;
const FIXED_32: u64 = 5;

const WRONG_TYPE: DecodeError = DecodeError::Mismatch("a field has another type");

/// A value as it is encoded.
#[derive(Clone, Copy)]
enum Raw<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// The resolved type of a field.
#[derive(Clone, Copy)]
enum Kind<'a> {
    Scalar(Type),
    Enum(&'a BTreeMap<i32, String>),
    Message(&'a Message),
    Unknown,
}

impl Kind<'_> {
    fn wire_type(self) -> u64 {
        match self {
            Kind::Scalar(Type::Double | Type::Fixed64 | Type::Sfixed64) => FIXED_64,
            Kind::Scalar(Type::Float | Type::Fixed32 | Type::Sfixed32) => FIXED_32,
            Kind::Scalar(Type::String | Type::Bytes) | Kind::Message(_) | Kind::Unknown => WITH_LENGTH,
            Kind::Scalar(_) | Kind::Enum(_) => VARINT,
        }
    }

    /// The value of a field that is not repeated: the last one, or the default.
    fn single<'a>(self, values: &[Raw<'a>]) -> Raw<'a> {
        let default = if self.wire_type() == WITH_LENGTH { Raw::Bytes(&[]) } else { Raw::Number(0) };
        values.last().copied().unwrap_or(default)
    }
}

/// Decodes a message that starts with the indexes of its type in the schema, as Confluent's serializers write it.
pub(super) fn to_json(schema: &ProtobufSchema, bytes: &[u8]) -> Result<String, DecodeError> {
    let named = |name: Option<&String>| match name.and_then(|name| schema.resolve("", name)) {
        Some(Definition::Message(message)) => Ok(message),
        _ => Err(DecodeError::Mismatch("its type is not defined")),
    };
    let mut input = Input(bytes);
    let (mut message, mut choices) = (named(schema.roots.first())?, &schema.roots);
    for _ in 0..input.zigzag()? {
        message = named(Some(input.choose(choices)?))?;
        choices = &message.nested;
    }
    let mut converter = Converter { schema, out: JsonWriter::for_input(bytes), fields_left: FIELDS_MAX };
    converter.message(message, input.0)?;
    Ok(converter.out.finish())
}

struct Converter<'s> {
    schema: &'s ProtobufSchema,
    out: JsonWriter,
    fields_left: usize,
}

impl<'s> Converter<'s> {
    fn count_fields(&mut self, count: usize) -> Result<(), DecodeError> {
        self.fields_left = self.fields_left.checked_sub(count).ok_or(DecodeError::TooLarge)?;
        Ok(())
    }

    /// Groups the values of a message by field number.
    fn split<'a>(&mut self, bytes: &'a [u8]) -> Result<BTreeMap<u64, Vec<Raw<'a>>>, DecodeError> {
        let (mut input, mut values) = (Input(bytes), BTreeMap::<u64, Vec<Raw<'a>>>::new());
        while !input.0.is_empty() {
            self.count_fields(1)?;
            let tag = input.varint()?;
            if tag >> 3 == 0 {
                return Err(DecodeError::Mismatch("a field has the number 0"));
            }
            values.entry(tag >> 3).or_default().push(read(&mut input, tag & 7)?);
        }
        Ok(values)
    }

    fn kind(&self, message: &Message, field: &Field) -> Kind<'s> {
        match self.schema.resolve(&message.name, &field.type_name) {
            Some(Definition::Message(message)) => Kind::Message(message),
            Some(Definition::Enum(symbols)) => Kind::Enum(symbols),
            None => field.scalar.map_or(Kind::Unknown, Kind::Scalar),
        }
    }

    fn message(&mut self, message: &Message, bytes: &[u8]) -> Result<(), DecodeError> {
        self.out.open('{')?;
        self.count_fields(message.fields.len())?;
        let mut by_number = self.split(bytes)?;
        for (number, field) in &message.fields {
            let (kind, values) = (self.kind(message, field), by_number.remove(number).unwrap_or_default());
            let has_default = field.omits_default && matches!(kind, Kind::Scalar(_) | Kind::Enum(_));
            if values.is_empty() && !has_default && !field.is_repeated {
                continue;
            }
            self.out.name(&field.name)?;
            match kind {
                Kind::Message(entry) if entry.is_map_entry => self.map(entry, &values)?,
                _ if field.is_repeated => self.list(kind, &values)?,
                _ => self.value(kind, kind.single(&values))?,
            }
        }
        for (number, values) in by_number {
            self.out.name(&number.to_string())?;
            self.list(Kind::Unknown, &values)?;
        }
        self.out.close('}')
    }

    fn list(&mut self, kind: Kind<'_>, values: &[Raw<'_>]) -> Result<(), DecodeError> {
        self.out.open('[')?;
        for value in values {
            match *value {
                Raw::Bytes(packed) if kind.wire_type() != WITH_LENGTH => {
                    let mut input = Input(packed);
                    while !input.0.is_empty() {
                        self.value(kind, read(&mut input, kind.wire_type())?)?;
                    }
                }
                value => self.value(kind, value)?,
            }
        }
        self.out.close(']')
    }

    fn map(&mut self, entry: &Message, entries: &[Raw<'_>]) -> Result<(), DecodeError> {
        let kind_of = |number| entry.fields.get(&number).map_or(Kind::Unknown, |f| self.kind(entry, f));
        let (key_kind, value_kind) = (kind_of(1), kind_of(2));
        self.out.open('{')?;
        for raw in entries {
            let Raw::Bytes(bytes) = *raw else { return Err(WRONG_TYPE) };
            let mut parts = self.split(bytes)?;
            let mut key = JsonWriter::for_input(bytes);
            scalar(&mut key, key_kind, key_kind.single(&parts.remove(&1).unwrap_or_default()))?;
            self.out.name(&tokens(&key.finish()).next().ok_or(WRONG_TYPE)?.unquoted())?;
            self.value(value_kind, value_kind.single(&parts.remove(&2).unwrap_or_default()))?;
        }
        self.out.close('}')
    }

    fn value(&mut self, kind: Kind<'_>, raw: Raw<'_>) -> Result<(), DecodeError> {
        match (kind, raw) {
            (Kind::Message(message), Raw::Bytes(bytes)) => self.message(message, bytes),
            _ => scalar(&mut self.out, kind, raw),
        }
    }
}

fn read<'a>(input: &mut Input<'a>, wire_type: u64) -> Result<Raw<'a>, DecodeError> {
    match wire_type {
        VARINT => input.varint().map(Raw::Number),
        FIXED_64 => Ok(Raw::Number(u64::from_le_bytes(input.array()?))),
        FIXED_32 => Ok(Raw::Number(u32::from_le_bytes(input.array()?).into())),
        WITH_LENGTH => input.varint().and_then(|length| input.take(length)).map(Raw::Bytes),
        _ => Err(DecodeError::Mismatch("a field is a group or has an unknown wire type")),
    }
}

fn scalar(out: &mut JsonWriter, kind: Kind<'_>, raw: Raw<'_>) -> Result<(), DecodeError> {
    let number = match (kind, raw) {
        (Kind::Scalar(Type::String), Raw::Bytes(bytes)) => return out.utf8(bytes),
        (Kind::Scalar(Type::Bytes) | Kind::Unknown, Raw::Bytes(bytes)) => return out.bytes(bytes),
        (_, Raw::Bytes(_)) => return Err(WRONG_TYPE),
        (_, Raw::Number(number)) => number,
    };
    match kind {
        Kind::Scalar(Type::Double) => out.float(f64::from_bits(number)),
        Kind::Scalar(Type::Float) => out.float(f32::from_bits(number as u32)),
        Kind::Scalar(Type::Bool) => out.literal(number != 0),
        Kind::Scalar(Type::Int32 | Type::Sfixed32) => out.literal(number as i32),
        Kind::Scalar(Type::Int64 | Type::Sfixed64) => out.literal(number.cast_signed()),
        Kind::Scalar(Type::Sint32 | Type::Sint64) => out.literal(from_zigzag(number)),
        Kind::Scalar(Type::Uint32 | Type::Uint64 | Type::Fixed32 | Type::Fixed64) | Kind::Unknown => {
            out.literal(number)
        }
        Kind::Enum(symbols) => match symbols.get(&(number as i32)) {
            Some(symbol) => out.string(symbol),
            None => out.literal(number as i32),
        },
        Kind::Scalar(_) | Kind::Message(_) => Err(WRONG_TYPE),
    }
}
