//! Avro's binary encoding and types.

use schemas::avro::{self, Input, Kind, Logical, Schema, TimeUnit, TypeId, Types};
use schemas::temporal;

use super::{ConnectType, Expansion, Mapping, Size, large_decimal, weight};
use crate::column::{COLUMNS_MAX, find_from};
use crate::fault::Fault;
use crate::fit::{DAY_MICROS, parse};
use crate::json_parser::check_unique;
use crate::number::from_big_endian;
use crate::{Column, Form, Type, Value};

const DURATION_PARTS: [&str; 3] = ["months", "days", "milliseconds"];

pub(super) fn row_type(schema: &Schema, mapping: Mapping) -> Type {
    let mut tree = Expansion::new();
    // Debezium's envelope has the row twice, and only one of them becomes the table.
    if mapping != Mapping::Basic
        && type_at(schema, &["after"]).is_some()
        && type_at(schema, &["op"]).is_some()
    {
        tree.count_max = 2 * COLUMNS_MAX;
    }
    column_type(schema.types(), mapping, schema.root(), &mut tree)
}

fn connect_type(of: &avro::Type, mapping: Mapping) -> Option<ConnectType> {
    if mapping == Mapping::Basic || !matches!(of.kind, Kind::Int | Kind::Long | Kind::Bytes | Kind::String) {
        return None;
    }
    let name = of.property("connect.name")?.as_str().filter(|name| !mapping.ignores(name))?;
    ConnectType::named(name, |name| of.property("connect.parameters")?.get(name)?.as_str())
}

fn logical_of(of: &avro::Type, mapping: Mapping) -> Option<Logical> {
    let name = || of.property("connect.name")?.as_str();
    of.logical.filter(|_| mapping != Mapping::Kafka || !name().is_some_and(|name| mapping.ignores(name)))
}

/// The other branch of a union with null, or else the type itself.
fn without_null(types: &Types, id: TypeId) -> &avro::Type {
    match &types[id].kind {
        Kind::Union(branches) if choices(types, branches).nth(1).is_none() => {
            &types[choices(types, branches).next().unwrap_or(id)]
        }
        _ => &types[id],
    }
}

fn type_at<'s>(schema: &'s Schema, path: &[&str]) -> Option<&'s avro::Type> {
    let types = schema.types();
    path.iter().try_fold(without_null(types, schema.root()), |of, name| {
        let Kind::Record(record) = &of.kind else { return None };
        Some(without_null(types, record.fields.iter().find(|field| field.name == *name)?.type_id))
    })
}

pub(super) fn sql_type(schema: &Schema, path: &[&str]) -> Option<&'static str> {
    let of = type_at(schema, path)?;
    let of = if let Kind::Array(item) = &of.kind { without_null(schema.types(), *item) } else { of };
    match connect_type(of, Mapping::All) {
        Some(connect) => connect.sql_type(),
        None if of.property("connect.type").and_then(|it| it.as_str()) == Some("int16") => Some("smallint"),
        None => (logical_type(of.logical?) == Type::Json).then_some("numeric"),
    }
}

/// Reads the integers of plain JSON with the units of the schema.
pub(super) fn convert_times(types: &Types, id: TypeId, value: &mut Value<'_>) {
    let of = without_null(types, id);
    match (&of.kind, &mut *value) {
        (Kind::Int, Value::Long(number)) if i32::try_from(*number).is_err() => {}
        (Kind::Int | Kind::Long, Value::Long(number)) => *value = from_integer(of.logical, *number),
        (Kind::Array(item), Value::List(items)) => {
            items.iter_mut().for_each(|it| convert_times(types, *item, it))
        }
        (Kind::Map(item), Value::Struct(row)) => {
            row.iter_mut().for_each(|(_, it)| convert_times(types, *item, it))
        }
        (Kind::Record(record), Value::Struct(row)) => {
            let mut next = 0;
            for (name, value) in row {
                if let Some(at) = find_from(&record.fields, &mut next, |field| field.name == *name) {
                    convert_times(types, record.fields[at].type_id, value);
                }
            }
        }
        _ => {}
    }
}

fn column(name: &str, types: &Types, mapping: Mapping, id: TypeId, tree: &mut Expansion<TypeId>) -> Column {
    let mut of = without_null(types, id);
    while let Kind::Array(item) | Kind::Map(item) = &of.kind {
        of = without_null(types, *item);
    }
    let form = match (&of.kind, logical_of(of, mapping)) {
        _ if connect_type(of, mapping).is_some() => Form::Plain,
        (Kind::Union(_), _) => Form::Union,
        (Kind::String | Kind::Bytes, None) => Form::Text,
        (_, Some(Logical::Date)) => Form::Count { unit_micros: DAY_MICROS },
        (_, Some(Logical::Time(unit) | Logical::Timestamp(unit) | Logical::LocalTimestamp(unit)))
            if unit != TimeUnit::Nanos =>
        {
            Form::Count { unit_micros: unit.nanos() as i64 / 1000 }
        }
        _ => Form::Plain,
    };
    Column::new(name, column_type(types, mapping, id, tree)).with_form(form)
}

fn column_type(types: &Types, mapping: Mapping, id: TypeId, tree: &mut Expansion<TypeId>) -> Type {
    let of = &types[id];
    if let Some(connect) = connect_type(of, mapping) {
        return connect.column_type();
    }
    let mut nested = |children, expand: &dyn Fn(&mut Expansion<TypeId>) -> Type| {
        tree.nested(id, children, |tree| Some(expand(tree))).unwrap_or(Type::Json)
    };
    match (&of.kind, logical_of(of, mapping)) {
        (_, Some(logical)) => logical_type(logical),
        (Kind::Null, _) => Type::Json,
        (Kind::Boolean, _) => Type::Boolean,
        (Kind::Int, _) => Type::Int,
        (Kind::Long, _) => Type::Long,
        (Kind::Float, _) => Type::Float,
        (Kind::Double, _) => Type::Double,
        (Kind::Bytes | Kind::Fixed { .. }, _) => Type::Bytes,
        (Kind::String | Kind::Enum(_), _) => string_type(of, mapping),
        (Kind::Array(item), _) => nested(1, &|tree| Type::list(column_type(types, mapping, *item, tree))),
        (Kind::Map(item), _) => {
            nested(2, &|tree| Type::map(Type::String, column_type(types, mapping, *item, tree)))
        }
        (Kind::Record(record), _) => {
            nested(weight(record.fields.iter().map(|field| &*field.name)), &|tree| {
                let fields = record.fields.iter();
                Type::Struct(fields.map(|it| column(&it.name, types, mapping, it.type_id, tree)).collect())
            })
        }
        (Kind::Union(branches), _) => match choices(types, branches).collect::<Vec<_>>()[..] {
            [only] => column_type(types, mapping, only, tree),
            ref several => nested(weight(several.iter().map(|id| types[*id].name())), &|tree| {
                let branch = |id: &TypeId| column(&branch_name(&types[*id]), types, mapping, *id, tree);
                Type::Struct(several.iter().map(branch).collect())
            }),
        },
    }
}

fn choices(types: &Types, branches: &[TypeId]) -> impl Iterator<Item = TypeId> {
    branches.iter().copied().filter(|id| !matches!(types[*id].kind, Kind::Null))
}

/// A union of several types is a struct with a field for each. The full name is unique, but many readers fail on dots.
fn branch_name(of: &avro::Type) -> String {
    of.name().replace('.', "_")
}

fn string_type(of: &avro::Type, mapping: Mapping) -> Type {
    match of.property("connect.name").and_then(|name| name.as_str()).filter(|name| !mapping.ignores(name)) {
        Some("io.debezium.time.ZonedTimestamp") => Type::Timestamp { has_zone: true },
        Some("io.debezium.data.Uuid") => Type::Uuid,
        _ => Type::String,
    }
}

fn logical_type(logical: Logical) -> Type {
    use TimeUnit::Nanos;
    match logical {
        Logical::Decimal { precision: precision @ ..=38, scale } => {
            Type::Decimal { precision: precision as u8, scale: scale as u8 }
        }
        Logical::Decimal { .. } | Logical::BigDecimal | Logical::VariableScaleDecimal => Type::Json,
        Logical::Uuid => Type::Uuid,
        Logical::Date => Type::Date,
        Logical::Time(Nanos) | Logical::Timestamp(Nanos) | Logical::LocalTimestamp(Nanos) => Type::String,
        Logical::Time(_) => Type::Time,
        Logical::Timestamp(_) => Type::Timestamp { has_zone: true },
        Logical::LocalTimestamp(_) => Type::Timestamp { has_zone: false },
        Logical::Duration => Type::Struct(DURATION_PARTS.map(|name| Column::new(name, Type::Long)).into()),
    }
}

pub(super) fn decode<'a>(
    schema: &'a Schema,
    mapping: Mapping,
    payload: &'a [u8],
) -> Result<Value<'a>, Fault> {
    let root = &schema.types()[schema.root()];
    // Confluent's serializer writes top-level bytes without a length.
    if matches!(root.kind, Kind::Bytes) {
        return from_bytes(root.logical, payload);
    }
    let mut decoder =
        Decoder { types: schema.types(), mapping, input: Input::new(payload), size: Size::default() };
    let value = decoder.value(schema.root(), "", 0)?;
    decoder.input.finish()?;
    Ok(value)
}

struct Decoder<'a> {
    types: &'a Types,
    mapping: Mapping,
    input: Input<'a>,
    size: Size,
}

impl<'a> Decoder<'a> {
    fn value(&mut self, id: TypeId, name: &str, depth: usize) -> Result<Value<'a>, Fault> {
        self.size.add(name, depth)?;
        let (types, of) = (self.types, &self.types[id]);
        if let Some(connect) = connect_type(of, self.mapping) {
            return self.connect_value(&of.kind, connect);
        }
        let logical = logical_of(of, self.mapping);
        Ok(match &of.kind {
            Kind::Null => Value::Null,
            Kind::Boolean => Value::Boolean(self.input.boolean()?),
            Kind::Int => from_integer(logical, self.input.int()?.into()),
            Kind::Long => from_integer(logical, self.input.long()?),
            Kind::Float => Value::Float(f32::from_le_bytes(self.input.array()?)),
            Kind::Double => Value::Double(f64::from_le_bytes(self.input.array()?)),
            Kind::Bytes => from_bytes(logical, self.input.bytes()?)?,
            Kind::Fixed { size } => from_bytes(logical, self.input.take(*size)?)?,
            Kind::String => {
                let (text, kind) = (
                    self.input.string()?,
                    logical.map_or_else(|| string_type(of, self.mapping), logical_type),
                );
                parse(text, &kind).unwrap_or(Value::String(text.into()))
            }
            Kind::Enum(symbols) => {
                let symbol = &symbols.symbols[self.input.symbol(symbols.symbols.len())?];
                self.size.add(symbol, depth)?;
                Value::String(symbol.into())
            }
            Kind::Array(item) => Value::List(self.blocks(|decoder, at| {
                decoder.value(*item, "", depth + 1).map_err(|fault| fault.in_item(at))
            })?),
            Kind::Map(item) => {
                let entries = self.blocks(|decoder, _| {
                    let key = decoder.input.string()?;
                    let value = decoder.value(*item, "", depth + 1).map_err(|fault| fault.in_field(key))?;
                    Ok((Value::String(key.into()), value))
                })?;
                check_unique(entries.iter().filter_map(|(key, _)| key.as_str()))?;
                Value::Map(entries)
            }
            Kind::Union(branches) => {
                let id = *self.input.branch(branches)?;
                if matches!(types[id].kind, Kind::Null) || choices(types, branches).nth(1).is_none() {
                    return self.value(id, "", depth);
                }
                let name = branch_name(&types[id]);
                let value = self.value(id, &name, depth + 1)?;
                Value::Struct(vec![(name.into(), value)])
            }
            Kind::Record(_) if logical.is_some() => {
                let scale = self.input.int()?;
                large_decimal(self.input.bytes()?, scale)?
            }
            Kind::Record(record) => {
                let mut row = Vec::with_capacity(record.fields.len());
                for avro::Field { name, type_id, .. } in &record.fields {
                    row.push((
                        name.into(),
                        self.value(*type_id, name, depth + 1).map_err(|fault| fault.in_field(name))?,
                    ));
                }
                Value::Struct(row)
            }
        })
    }

    fn connect_value(&mut self, kind: &Kind, connect: ConnectType) -> Result<Value<'a>, Fault> {
        let encoded = match kind {
            Kind::Int => Value::Long(self.input.int()?.into()),
            Kind::Long => Value::Long(self.input.long()?),
            Kind::Bytes => Value::Bytes(self.input.bytes()?.into()),
            _ => Value::String(self.input.string()?.into()),
        };
        let Some(value) = connect.convert_checked(&encoded)? else { return Ok(encoded) };
        self.size.add(value.as_str().unwrap_or_default(), 0)?;
        Ok(value)
    }

    fn blocks<T>(&mut self, read: impl Fn(&mut Self, usize) -> Result<T, Fault>) -> Result<Vec<T>, Fault> {
        let mut items = Vec::new();
        while let Some(block) = self.input.start_block()? {
            for _ in 0..block.count {
                items.push(read(self, items.len())?);
            }
            self.input.end_block(&block)?;
        }
        Ok(items)
    }
}

/// A number outside the range of its logical type stays a number.
fn from_integer(logical: Option<Logical>, number: i64) -> Value<'static> {
    let micros = |unit: TimeUnit| number.checked_mul(unit.nanos() as i64 / 1000);
    let text =
        |format: fn(i128) -> Option<String>| format(number.into()).map(|text| Value::String(text.into()));
    // JSON has every timestamp outside the years 1 to 9999 in microseconds. Only milliseconds can overflow.
    let timestamp = |unit, has_zone| match micros(unit) {
        Some(micros) => Value::Timestamp { micros, has_zone },
        None => Value::Number(format!("{number}000").into()),
    };
    let value = match logical {
        Some(Logical::Date) => Some(Value::Date { days: number as i32 }),
        Some(Logical::Time(TimeUnit::Nanos)) => text(temporal::format_time),
        Some(Logical::Timestamp(TimeUnit::Nanos)) => text(temporal::format_timestamp),
        Some(Logical::LocalTimestamp(TimeUnit::Nanos)) => text(temporal::format_local_timestamp),
        Some(Logical::Time(unit)) => micros(unit)
            .filter(|micros| (0..DAY_MICROS).contains(micros))
            .map(|micros| Value::Time { micros }),
        Some(Logical::Timestamp(unit)) => Some(timestamp(unit, true)),
        Some(Logical::LocalTimestamp(unit)) => Some(timestamp(unit, false)),
        _ => None,
    };
    value.unwrap_or(Value::Long(number))
}

fn from_bytes(logical: Option<Logical>, bytes: &[u8]) -> Result<Value<'_>, Fault> {
    Ok(match logical {
        Some(Logical::Decimal { precision, scale }) => {
            match from_big_endian(bytes).filter(|_| precision <= 38) {
                Some(unscaled) => Value::Decimal { unscaled, scale: scale as u8 },
                None => large_decimal(bytes, scale)?,
            }
        }
        Some(Logical::BigDecimal) => {
            let mut input = Input::new(bytes);
            let (unscaled, scale) = (input.bytes()?, input.int()?);
            input.finish()?;
            large_decimal(unscaled, scale)?
        }
        Some(Logical::Uuid) => Value::Uuid(Input::new(bytes).array()?),
        Some(Logical::Duration) => {
            let parts = bytes.as_chunks().0.iter().map(|part| Value::Long(u32::from_le_bytes(*part).into()));
            Value::Struct(DURATION_PARTS.map(Into::into).into_iter().zip(parts).collect())
        }
        _ => Value::Bytes(bytes.into()),
    })
}
