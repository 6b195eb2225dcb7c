//! Protobuf's binary encoding and types.

use std::collections::BTreeMap;

use schemas::protobuf::{Field, Kind, Message, Raw, Reader, Types, WellKnown, WireType, from_zigzag};
use schemas::temporal::{self, NANOS_PER_SECOND};

use super::{Expansion, Size, large_decimal, weight};
use crate::fault::Fault;
use crate::fit::{parse, whole_micros};
use crate::number::from_big_endian;
use crate::{Column, Form, Row, Type, Value};

/// A message, or the number of one of its repeated fields.
type Tree<'t> = Expansion<(&'t str, u32)>;

pub(super) fn row_type(types: &Types, message: &Message) -> Option<Type> {
    message_type(types, message, &mut Tree::new())
}

/// Returns None if only the values show the type.
fn message_type<'t>(types: &'t Types, message: &'t Message, tree: &mut Tree<'t>) -> Option<Type> {
    Some(match message.well_known {
        Some(WellKnown::Timestamp) => Type::Timestamp { has_zone: true },
        Some(WellKnown::Duration) => Type::Decimal { precision: 28, scale: 9 },
        Some(WellKnown::Date) => Type::Date,
        Some(WellKnown::TimeOfDay) => Type::Time,
        Some(WellKnown::ConfluentDecimal) => return None,
        Some(WellKnown::Wrapper | WellKnown::GoogleDecimal) if !message.fields[0].is_repeated => {
            value_type(types, message.fields[0].kind, tree)?
        }
        Some(WellKnown::Wrapper | WellKnown::Value) => Type::Json,
        _ => tree.nested(
            (&message.name, 0),
            weight(message.fields.iter().map(|field| &*field.name)),
            |tree| {
                let column = |field: &'t Field| {
                    let kind = field_type(types, message, field, tree)?;
                    Some(Column::new(&field.name, kind).with_form(form(types, field)))
                };
                Some(Type::Struct(message.fields.iter().filter_map(column).collect()))
            },
        )?,
    })
}

fn form(types: &Types, field: &Field) -> Form {
    let is_time =
        |id| matches!(types.message(id).well_known, Some(WellKnown::Timestamp | WellKnown::TimeOfDay));
    match types.map_fields(field).map_or(field.kind, |(_, value)| value.kind) {
        Kind::String | Kind::Bytes => Form::Text,
        Kind::Bool => Form::Flag,
        Kind::Message(id) if is_time(id) => Form::Nanoseconds,
        _ => Form::Plain,
    }
}

fn field_type<'t>(
    types: &'t Types,
    message: &'t Message,
    field: &'t Field,
    tree: &mut Tree<'t>,
) -> Option<Type> {
    let id = (message.name.as_str(), field.number);
    match types.map_fields(field) {
        Some((key, value)) => tree.nested(id, 2, |tree| {
            Some(Type::map(value_type(types, key.kind, tree)?, value_type(types, value.kind, tree)?))
        }),
        None if field.is_repeated => {
            tree.nested(id, 1, |tree| value_type(types, field.kind, tree).map(Type::list))
        }
        None => value_type(types, field.kind, tree),
    }
}

fn value_type<'t>(types: &'t Types, kind: Kind, tree: &mut Tree<'t>) -> Option<Type> {
    Some(match kind {
        Kind::Double => Type::Double,
        Kind::Float => Type::Float,
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Type::Int,
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 | Kind::Uint32 | Kind::Fixed32 => Type::Long,
        Kind::Uint64 | Kind::Fixed64 => Type::Decimal { precision: 20, scale: 0 },
        Kind::Bool => Type::Boolean,
        Kind::String | Kind::Enum(_) => Type::String,
        Kind::Bytes => Type::Bytes,
        Kind::Message(id) => message_type(types, types.message(id), tree)?,
        Kind::Undefined => return None,
    })
}

pub(super) fn decode<'a>(
    types: &'a Types,
    message: &'a Message,
    bytes: &'a [u8],
) -> Result<Value<'a>, Fault> {
    Decoder { types, size: Size::default() }.message(message, &[(0, Raw::Delimited(bytes))], 0)
}

/// An encoded value with the position of its field.
type Found<'a> = (usize, Raw<'a>);

struct Decoder<'a> {
    types: &'a Types,
    size: Size,
}

impl<'a> Decoder<'a> {
    fn message(
        &mut self,
        message: &'a Message,
        parts: &[Found<'a>],
        depth: usize,
    ) -> Result<Value<'a>, Fault> {
        let row = self.fields(message, parts, depth)?;
        Ok(match message.well_known {
            Some(form) => well_known(form, row)?,
            None => Value::Struct(row),
        })
    }

    /// A message that occurs several times in its field is the merge of those `parts`. Unknown fields are skipped.
    fn fields(&mut self, message: &'a Message, parts: &[Found<'a>], depth: usize) -> Result<Row<'a>, Fault> {
        let mut found: Vec<Found> = Vec::new();
        // For each oneof: its last member, and where the last run of that member starts.
        let mut chosen = BTreeMap::new();
        for (_, part) in parts {
            let mut input = Reader(part.bytes());
            while !input.0.is_empty() {
                let (number, raw) = input.field()?;
                let Ok(at) = message.fields.binary_search_by_key(&number, |field| field.number) else {
                    continue;
                };
                self.size.add("", depth)?;
                if let Some(oneof) = message.fields[at].oneof
                    && chosen.get(&oneof).is_none_or(|(member, _)| *member != at)
                {
                    chosen.insert(oneof, (at, found.len()));
                }
                found.push((at, raw));
            }
        }
        let mut indexes = 0..;
        found.retain(|(at, _)| {
            let index = indexes.next();
            message.fields[*at].oneof.is_none_or(|oneof| index >= Some(chosen[&oneof].1))
        });
        found.sort_by_key(|(at, _)| *at);
        let (mut row, mut rest) = (Vec::with_capacity(message.fields.len()), &found[..]);
        for (position, field) in message.fields.iter().enumerate() {
            let (own, after) = rest.split_at(rest.iter().take_while(|(at, _)| *at == position).count());
            rest = after;
            let value = self.field(field, own, depth + 1).map_err(|fault| fault.in_field(&field.name))?;
            row.push((field.name.as_str().into(), value));
        }
        Ok(row)
    }

    fn field(&mut self, field: &'a Field, found: &[Found<'a>], depth: usize) -> Result<Value<'a>, Fault> {
        self.size.add(&field.name, depth)?;
        if let (Some((key, value)), Kind::Message(entry)) = (self.types.map_fields(field), field.kind) {
            return self.map(self.types.message(entry), [key.kind, value.kind], found, depth);
        }
        if !field.is_repeated {
            let is_null = found.is_empty() && !field.omits_default;
            return if is_null { Ok(Value::Null) } else { self.value(field.kind, found, depth) };
        }
        let (mut items, wire_type) = (Vec::new(), field.kind.wire_type());
        let mut push = |raw| {
            self.size.add("", depth + 1)?;
            items.push(
                self.value(field.kind, &[(0, raw)], depth + 1).map_err(|fault| fault.in_item(items.len()))?,
            );
            Ok::<(), Fault>(())
        };
        for (_, raw) in found {
            match raw {
                Raw::Delimited(packed) if wire_type != WireType::Delimited => {
                    let mut input = Reader(packed);
                    while !input.0.is_empty() {
                        push(input.plain_value(wire_type as u32)?)?;
                    }
                }
                _ => push(*raw)?,
            }
        }
        Ok(Value::List(items))
    }

    /// A key that occurs several times has its first position and its last value.
    fn map(
        &mut self,
        entry: &'a Message,
        kinds: [Kind; 2],
        found: &[Found<'a>],
        depth: usize,
    ) -> Result<Value<'a>, Fault> {
        let (mut entries, mut positions) = (Vec::new(), BTreeMap::new());
        for part in found {
            if !matches!(part.1, Raw::Delimited(_)) {
                return Err(wrong_wire_type());
            }
            let mut row = self.fields(entry, &[*part], depth)?.into_iter();
            let mut next = |kind| match (row.next(), kind) {
                (Some((_, value)), Kind::Message(_)) => Ok(value),
                (Some((_, Value::Null)) | None, _) => self.value(kind, &[], depth + 1),
                (Some((_, value)), _) => Ok(value),
            };
            let (key, value) = (next(kinds[0])?, next(kinds[1])?);
            let position = *positions.entry(key.text().into_owned()).or_insert(entries.len());
            match entries.get_mut(position) {
                Some(earlier) => *earlier = (key, value),
                None => entries.push((key, value)),
            }
        }
        Ok(Value::Map(entries))
    }

    /// Returns the default value if nothing was found.
    fn value(&mut self, kind: Kind, found: &[Found<'a>], depth: usize) -> Result<Value<'a>, Fault> {
        let is_group = |raw: &Raw| matches!((kind, raw), (Kind::Message(_), Raw::Group(_)));
        if kind != Kind::Undefined
            && !found.iter().all(|(_, raw)| raw.wire_type() == kind.wire_type() || is_group(raw))
        {
            return Err(wrong_wire_type());
        }
        let raw = found.last().map_or(Raw::default_of(kind.wire_type()), |(_, raw)| *raw);
        let number = raw.number();
        Ok(match kind {
            Kind::Double => Value::Double(f64::from_bits(number)),
            Kind::Float => Value::Float(f32::from_bits(number as u32)),
            Kind::Int32 | Kind::Sfixed32 => Value::Long((number as i32).into()),
            Kind::Uint32 | Kind::Fixed32 => Value::Long((number as u32).into()),
            Kind::Sint32 => Value::Long(from_zigzag((number as u32).into())),
            Kind::Sint64 => Value::Long(from_zigzag(number)),
            Kind::Int64 | Kind::Sfixed64 => Value::Long(number.cast_signed()),
            Kind::Uint64 | Kind::Fixed64 => Value::Decimal { unscaled: number.into(), scale: 0 },
            Kind::Bool => Value::Boolean(number != 0),
            Kind::String => Value::String(
                str::from_utf8(raw.bytes()).map_err(|_| Fault::new("a string is not UTF-8"))?.into(),
            ),
            Kind::Bytes => Value::Bytes(raw.bytes().into()),
            Kind::Enum(id) if self.types.enumeration(id).is_null_value() => Value::Null,
            Kind::Enum(id) => match self.types.enumeration(id).symbols.get(&(number as i32)) {
                Some(symbol) => self.size.add(symbol, depth).map(|()| Value::String(symbol.into()))?,
                None => Value::String((number as i32).to_string().into()),
            },
            Kind::Message(id) => self.message(self.types.message(id), found, depth)?,
            Kind::Undefined if found.is_empty() => Value::Null,
            Kind::Undefined => return Err(Fault::new("the schema does not define the type of the field")),
        })
    }
}

fn wrong_wire_type() -> Fault {
    Fault::new("the value has another wire type than its field")
}

/// A time with nanoseconds becomes text, and a message outside the range of its type stays a struct.
fn well_known(form: WellKnown, mut row: Row<'_>) -> Result<Value<'_>, Fault> {
    let long = |at: usize| if let Some((_, Value::Long(long))) = row.get(at) { i128::from(*long) } else { 0 };
    let is_fraction = |at| (0..NANOS_PER_SECOND).contains(&long(at));
    let text = |text: Option<String>| text.map(|text| Value::String(text.into()));
    let value = match form {
        WellKnown::Timestamp if is_fraction(1) => {
            let nanos = long(0) * NANOS_PER_SECOND + long(1);
            let exact = whole_micros(nanos).map(|micros| Value::Timestamp { micros, has_zone: true });
            exact.or_else(|| text(temporal::format_timestamp(nanos)))
        }
        WellKnown::Duration => {
            Some(Value::Decimal { unscaled: long(0) * NANOS_PER_SECOND + long(1), scale: 9 })
        }
        WellKnown::Date if long(0) > 0 => {
            parse(&format!("{:04}-{:02}-{:02}", long(0), long(1), long(2)), &Type::Date)
        }
        WellKnown::TimeOfDay
            if (0..3).all(|at| (0..60).contains(&long(at))) && long(0) < 24 && is_fraction(3) =>
        {
            let nanos = ((long(0) * 60 + long(1)) * 60 + long(2)) * NANOS_PER_SECOND + long(3);
            whole_micros(nanos)
                .map(|micros| Value::Time { micros })
                .or_else(|| text(temporal::format_time(nanos)))
        }
        WellKnown::ConfluentDecimal => {
            let bytes = if let Value::Bytes(bytes) = &row[0].1
                && !bytes.is_empty()
            {
                &bytes[..]
            } else {
                &[0]
            };
            Some(match (from_big_endian(bytes), u8::try_from(long(2))) {
                (Some(unscaled), Ok(scale @ ..=38)) => Value::Decimal { unscaled, scale },
                _ => large_decimal(bytes, long(2) as i32)?,
            })
        }
        WellKnown::Wrapper | WellKnown::GoogleDecimal | WellKnown::Value => {
            Some(row.drain(..).map(|(_, value)| value).find(|value| !value.is_null()).unwrap_or(Value::Null))
        }
        _ => None,
    };
    Ok(value.unwrap_or(Value::Struct(row)))
}
