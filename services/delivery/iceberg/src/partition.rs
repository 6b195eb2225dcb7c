//! Partition specs, and the transforms that compute the partition of a row.

use std::collections::BTreeMap;

use jiff::SignedDuration;
use rows::{Column, Row, RowError, Type, Value};
use schemas::temporal::EPOCH;
use serde_json::{Value as Json, json};

use crate::Error;
use crate::avro::Datum;
use crate::schema::{Schema, id_of};

const FIELDS_MAX: usize = 16;
/// Manifests and manifest lists repeat the values of partitions.
const VALUE_BYTES_MAX: usize = 1024;
pub(crate) const FIRST_FIELD_ID: i32 = 1000;
const HOUR_MICROS: i64 = 3_600_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Transform {
    Identity,
    Year,
    Month,
    Day,
    Hour,
    Bucket(i32),
    Truncate(i32),
    Void,
}

impl Transform {
    /// Reads the form of table metadata, such as `bucket[16]`.
    fn parse(text: &str) -> Option<Transform> {
        let (name, rest) = text.split_once('[').unwrap_or((text, ""));
        let width = rest.strip_suffix(']').and_then(|it| it.parse().ok()).filter(|width| *width > 0);
        Some(match (name, rest) {
            ("identity", "") => Transform::Identity,
            ("year", "") => Transform::Year,
            ("month", "") => Transform::Month,
            ("day", "") => Transform::Day,
            ("hour", "") => Transform::Hour,
            ("void", "") => Transform::Void,
            ("bucket", _) => Transform::Bucket(width?),
            ("truncate", _) => Transform::Truncate(width?),
            _ => return None,
        })
    }

    fn is_temporal(self) -> bool {
        matches!(self, Transform::Year | Transform::Month | Transform::Day | Transform::Hour)
    }

    /// None if the transform does not apply to the type.
    fn result(self, source: &Type) -> Option<Type> {
        use {Transform as T, Type::*};
        match (self, source) {
            (_, Json | List(_) | Map(_) | Struct(_)) => None,
            (T::Identity | T::Void, _) => Some(source.clone()),
            (_, Boolean | Float | Double) => None,
            (T::Day, Date | Timestamp { .. }) => Some(Date),
            (T::Year | T::Month, Date | Timestamp { .. })
            | (T::Hour, Timestamp { .. })
            | (T::Bucket(_), _) => Some(Int),
            (T::Truncate(_), Int | Long | Decimal { .. } | String | Bytes) => Some(source.clone()),
            _ => None,
        }
    }

    /// None if the result is out of range.
    fn apply(self, value: &Value<'_>) -> Option<Datum> {
        let days = match *value {
            Value::Date { days } => i64::from(days),
            Value::Timestamp { micros, .. } => micros.div_euclid(24 * HOUR_MICROS),
            _ => 0,
        };
        Some(match (self, value, datum(value)?) {
            (Transform::Void, ..) | (_, Value::Null, _) => Datum::Null,
            (Transform::Identity, _, datum) => datum,
            (Transform::Year, ..) => Datum::Long(months(days).div_euclid(12)),
            (Transform::Month, ..) => Datum::Long(months(days)),
            (Transform::Day, ..) => Datum::Long(days),
            (Transform::Hour, _, Datum::Long(micros)) => Datum::Long(micros.div_euclid(HOUR_MICROS)),
            (Transform::Bucket(count), _, datum) => {
                Datum::Long(i64::from((murmur3(&single_value(&datum, &Type::Long)) & i32::MAX) % count))
            }
            (Transform::Truncate(width), Value::String(text), _) => {
                Datum::text(&text[..text.char_indices().nth(width as usize).map_or(text.len(), |(at, _)| at)])
            }
            (Transform::Truncate(width), _, Datum::Bytes(bytes)) => {
                Datum::Bytes(bytes[..bytes.len().min(width as usize)].to_vec())
            }
            (Transform::Truncate(width), _, Datum::Long(it)) => {
                Datum::Long(it.checked_sub(it.rem_euclid(width.into()))?)
            }
            (Transform::Truncate(width), _, Datum::Decimal(it)) => {
                Datum::Decimal(it.checked_sub(it.rem_euclid(width.into()))?)
            }
            _ => return None,
        })
    }
}

/// A value that `Value::fit` has converted. None if it is nested.
pub(crate) fn datum(value: &Value<'_>) -> Option<Datum> {
    Some(match value {
        Value::Null => Datum::Null,
        Value::Boolean(flag) => Datum::Boolean(*flag),
        Value::Long(it) | Value::Time { micros: it } | Value::Timestamp { micros: it, .. } => {
            Datum::Long(*it)
        }
        Value::Date { days } => Datum::Long(i64::from(*days)),
        Value::Float(number) => Datum::Double(f64::from(*number).to_bits()),
        Value::Double(number) => Datum::Double(number.to_bits()),
        Value::Decimal { unscaled, .. } => Datum::Decimal(*unscaled),
        Value::String(text) => Datum::text(text),
        Value::Uuid(bytes) => Datum::Bytes(bytes.to_vec()),
        Value::Bytes(bytes) => Datum::Bytes(bytes.to_vec()),
        Value::Number(_) | Value::List(_) | Value::Map(_) | Value::Struct(_) => return None,
    })
}

/// Iceberg's binary form of one value.
pub(crate) fn single_value(datum: &Datum, kind: &Type) -> Vec<u8> {
    match datum {
        Datum::Boolean(flag) => vec![u8::from(*flag)],
        Datum::Long(number) if matches!(kind, Type::Int | Type::Date) => {
            (*number as i32).to_le_bytes().into()
        }
        Datum::Long(number) => number.to_le_bytes().into(),
        Datum::Double(bits) => bits.to_le_bytes().into(),
        Datum::Decimal(number) => {
            let sign_bits = number.leading_zeros().max(number.leading_ones()) as usize;
            number.to_be_bytes()[(sign_bits - 1) / 8..].to_vec()
        }
        Datum::Bytes(bytes) => bytes.clone(),
        Datum::Null | Datum::Array(_) | Datum::Record(_) | Datum::Encoded(_) => Vec::new(),
    }
}

/// The months from January 1970 to a day. jiff ends in the year 9999, but the calendar repeats every 400 years.
fn months(days: i64) -> i64 {
    const CYCLE_DAYS: i64 = 146_097;
    let date = EPOCH.date() + SignedDuration::from_hours(24 * days.rem_euclid(CYCLE_DAYS));
    (days.div_euclid(CYCLE_DAYS) * 400 + i64::from(date.year()) - 1970) * 12 + i64::from(date.month()) - 1
}

/// MurmurHash3 for x86 with 32 bits. Its state starts at 0.
fn murmur3(bytes: &[u8]) -> i32 {
    let mut hash = 0u32;
    for chunk in bytes.chunks(4) {
        let word = chunk.iter().rev().fold(0u32, |word, byte| word << 8 | u32::from(*byte));
        hash ^= word.wrapping_mul(0xcc9e_2d51).rotate_left(15).wrapping_mul(0x1b87_3593);
        if chunk.len() == 4 {
            hash = hash.rotate_left(13).wrapping_mul(5).wrapping_add(0xe654_6b64);
        }
    }
    hash ^= bytes.len() as u32;
    hash = (hash ^ hash >> 16).wrapping_mul(0x85eb_ca6b);
    hash = (hash ^ hash >> 13).wrapping_mul(0xc2b2_ae35);
    (hash ^ hash >> 16) as i32
}

/// The type that a column can grow to.
pub(crate) fn widest(kind: &Type) -> Type {
    match *kind {
        Type::Int => Type::Long,
        Type::Decimal { scale, .. } => Type::Decimal { precision: 38, scale },
        _ => kind.clone(),
    }
}

/// The rows that may share a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    pub(crate) spec_id: i32,
    /// A record, sorted by field id.
    pub(crate) values: Datum,
}

pub(crate) struct Field {
    pub(crate) id: i32,
    pub(crate) name: String,
    pub(crate) result: Type,
    transform: Transform,
    path: Vec<String>,
    source: Type,
}

/// A partition spec with the types of its columns.
pub struct Spec {
    pub(crate) id: i32,
    pub(crate) fields: Vec<Field>,
    pub(crate) fields_json: Json,
}

impl Spec {
    pub(crate) fn parse(json: &Json, schema: &Schema) -> Result<Spec, Error> {
        let field = |json: &Json| {
            let transform = Transform::parse(json["transform"].as_str()?)?;
            let (path, source) = schema.find(id_of(&json["source-id"])?)?;
            let (id, name) = (id_of(&json["field-id"])?, json["name"].as_str()?.to_owned());
            Some(Field { id, name, result: transform.result(&source)?, transform, path, source })
        };
        let unsupported =
            |json: &Json| Error::Refused(format!("the table's partition field {json} is not supported"));
        let fields = json["fields"].as_array().into_iter().flatten();
        let fields = fields.map(|it| field(it).ok_or_else(|| unsupported(it))).collect::<Result<_, _>>()?;
        Ok(Spec { id: id_of(&json["spec-id"]).unwrap_or(0), fields, fields_json: json["fields"].clone() })
    }

    /// The partition of a row whose `absent` fields are not known yet. It stays the same when a column is widened.
    pub fn partition(&self, row: &Row<'_>, absent: &[String]) -> Result<Partition, RowError> {
        let mut values = Vec::with_capacity(self.fields.len());
        for field in &self.fields {
            if absent.contains(&field.path[0]) {
                return Err(RowError(format!("the partition field {:?} has no value", field.path[0])));
            }
            let first = rows::field(row, &field.path[0]);
            let value = field.path[1..].iter().fold(first, |value, name| value?.member(name));
            let name = &field.path[field.path.len() - 1];
            let value = value.unwrap_or(&Value::Null).fit(&widest(&field.source), name)?;
            // Truncation rounds down, so it can leave the range of the column.
            let is_in_range = |result: &Datum| match (result, &field.result) {
                (Datum::Long(number), Type::Int) => {
                    i32::try_from(*number).is_ok()
                        || matches!(value, Value::Long(it) if i32::try_from(it).is_err())
                }
                (Datum::Bytes(bytes), _) => bytes.len() <= VALUE_BYTES_MAX,
                _ => true,
            };
            let result = field.transform.apply(&value).filter(is_in_range);
            values.push((
                field.id,
                result.ok_or_else(|| {
                    RowError(format!("the field {name:?} is too long or out of range for its partition"))
                })?,
            ));
        }
        values.sort();
        Ok(Partition { spec_id: self.id, values: Datum::Record(values) })
    }
}

/// The types of the columns that have texts under a time transform, by name. JSON has no times.
pub type TimeTypes = BTreeMap<String, Type>;

/// How a new table is partitioned, such as `day(time), bucket(16, user.id), country`.
#[derive(Clone, Debug, Default)]
pub struct PartitionBy(Vec<(String, Transform, String)>);

impl PartitionBy {
    pub fn parse(mut text: &str) -> Result<PartitionBy, Error> {
        let mut fields: Vec<(String, Transform, String)> = Vec::new();
        while !text.trim().is_empty() {
            let end = match text.find([',', '(']) {
                Some(at) if text[at..].starts_with('(') => text.find(')').map(|at| at + 1),
                at => at,
            };
            let (term, rest) = text.split_at(end.unwrap_or(text.len()));
            let field = Self::term(term.trim()).ok_or_else(|| {
                Error::Refused(format!(
                    "{:?} is not a column, year(COLUMN), month(COLUMN), day(COLUMN), hour(COLUMN), \
                     bucket(N, COLUMN) or truncate(N, COLUMN)",
                    term.trim()
                ))
            })?;
            let is_same = |it: Transform| {
                std::mem::discriminant(&it) == std::mem::discriminant(&field.1)
                    || it.is_temporal() && field.1.is_temporal()
            };
            if fields.len() == FIELDS_MAX || fields.iter().any(|it| it.2 == field.2 && is_same(it.1)) {
                return Err(Error::Refused(format!(
                    "it has more than {FIELDS_MAX} fields, or repeats {:?}",
                    field.2
                )));
            }
            fields.push(field);
            text = rest.trim_start().strip_prefix(',').unwrap_or(rest);
        }
        Ok(PartitionBy(fields))
    }

    fn term(term: &str) -> Option<(String, Transform, String)> {
        let (transform, column) = match term.split_once('(') {
            None => ("identity".to_owned(), term),
            Some((name, rest)) => match rest.strip_suffix(')')?.split_once(',') {
                Some((width, column)) => (format!("{}[{}]", name.trim(), width.trim()), column),
                None => (name.trim().to_owned(), rest.strip_suffix(')')?),
            },
        };
        let is_valid =
            !column.trim().split('.').any(|name| name.is_empty() || name.contains([',', '(', ')']));
        let parsed = Transform::parse(&transform).filter(|_| is_valid)?;
        Some((transform, parsed, column.trim().to_owned()))
    }

    /// The types that the source columns have, if they exist.
    pub fn source_types<'a>(&self, columns: &'a [Column]) -> Vec<Option<&'a Type>> {
        self.0.iter().map(|(_, _, name)| column(columns, name).map(|it| &it.kind)).collect()
    }

    /// The paths of the source columns, with dots.
    pub fn sources(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(_, _, name)| name.as_str())
    }

    /// The top-level fields that have the source columns.
    pub fn roots(&self) -> impl Iterator<Item = &str> {
        self.sources().filter_map(|name| name.split('.').next())
    }

    /// Fails for a row that would give a source column a type that its transform does not accept. The first text under a
    /// time transform decides on its type.
    pub fn check_row(
        &self,
        row: &Row<'_>,
        may_round: bool,
        time_types: &mut TimeTypes,
    ) -> Result<(), RowError> {
        const TIMES: [Type; 3] =
            [Type::Timestamp { has_zone: true }, Type::Timestamp { has_zone: false }, Type::Date];
        for (text, transform, name) in &self.0 {
            let first = name.split('.').next().unwrap_or_default();
            if let Some((twin, _)) = row.iter().find(|(it, _)| it != first && it.eq_ignore_ascii_case(first))
            {
                return Err(RowError(format!(
                    "the field name {twin:?} differs only in case from the partition field {first:?}"
                )));
            }
            let Some(value) = value(row, name).filter(|it| !it.is_null()) else { continue };
            let is_accepted = match value {
                _ if transform.is_temporal() => {
                    let fits = |it: &&Type| {
                        transform.result(it).is_some()
                            && (value.fit(it, name).is_ok() || may_round && value.rounded(it).is_some())
                    };
                    let kind =
                        time_types.get(name).map_or(&TIMES[..], std::slice::from_ref).iter().find(fits);
                    kind.cloned().map(|kind| time_types.insert(name.clone(), kind)).is_some()
                }
                Value::List(_) | Value::Map(_) | Value::Struct(_) => false,
                Value::Boolean(_) | Value::Float(_) | Value::Double(_) | Value::Number(_) => {
                    *transform == Transform::Identity
                }
                _ => true,
            };
            if !is_accepted {
                let advice = match transform.is_temporal() {
                    true if value.as_str().is_some()
                        && TIMES
                            .iter()
                            .any(|it| value.fit(it, name).is_err() && value.rounded(it).is_some()) =>
                    {
                        "; it is finer than microseconds, which rounding=true permits"
                    }
                    true => "; it needs an RFC 3339 time, or a unit in column.types",
                    false => "",
                };
                return Err(RowError(format!(
                    "the partition transform {text} does not apply to the value of the field {name:?}{advice}"
                )));
            }
        }
        Ok(())
    }

    /// Gives each source column a type that its transform accepts.
    pub(crate) fn adapt(&self, columns: &mut Vec<Column>, time_types: &TimeTypes) {
        for (_, transform, name) in &self.0 {
            let kind = source(columns, name);
            match kind {
                Type::String | Type::Json | Type::List(_) | Type::Map(_) | Type::Struct(_)
                    if transform.is_temporal() =>
                {
                    *kind = time_types.get(name).cloned().unwrap_or(Type::Timestamp { has_zone: true });
                }
                Type::Json | Type::List(_) | Type::Map(_) | Type::Struct(_) => *kind = Type::String,
                _ => {}
            }
        }
    }

    /// `columns` have been adapted, and have ids.
    pub(crate) fn to_json(&self, columns: &[Column]) -> Result<Json, Error> {
        let mut fields = Vec::new();
        for ((text, transform, name), id) in self.0.iter().zip(FIRST_FIELD_ID..) {
            let column = column(columns, name).filter(|it| transform.result(&it.kind).is_some());
            let column = column.ok_or_else(|| {
                Error::Refused(format!("the partition transform {text} does not apply to the type of {name:?}: change partition.by"))
            })?;
            let mut name = name.clone();
            if *transform != Transform::Identity {
                name = format!("{}_{}", name.replace('.', "_"), text.split('[').next().unwrap_or_default());
                while columns.iter().any(|it| it.name.eq_ignore_ascii_case(&name)) {
                    name.push('_');
                }
            }
            fields.push(json!({"field-id": id, "source-id": column.id, "name": name, "transform": text}));
        }
        Ok(json!({"spec-id": 0, "fields": fields}))
    }
}

/// The type of the column with a dotted name. A missing column is added as a string.
fn source<'a>(columns: &'a mut Vec<Column>, name: &str) -> &'a mut Type {
    let nested = name.split_once('.').filter(|_| !columns.iter().any(|it| it.name == name));
    let first = nested.map_or(name, |(first, _)| first);
    let at = columns.iter().position(|it| it.name == first).unwrap_or_else(|| {
        columns.push(Column::new(first, Type::String));
        columns.len() - 1
    });
    let kind = &mut columns[at].kind;
    if nested.is_some() && !matches!(kind, Type::Struct(_)) {
        *kind = Type::Struct(Vec::new());
    }
    match (kind, nested) {
        (Type::Struct(inner), Some((_, rest))) => source(inner, rest),
        (kind, _) => kind,
    }
}

fn value<'r, 'a>(row: &'r Row<'a>, name: &str) -> Option<&'r Value<'a>> {
    row.iter().find_map(|(own, it)| match (name.strip_prefix(&**own)?, it) {
        ("", _) => Some(it),
        (rest, Value::Struct(inner)) => value(inner, rest.strip_prefix('.')?),
        _ => None,
    })
}

fn column<'a>(columns: &'a [Column], name: &str) -> Option<&'a Column> {
    columns.iter().find_map(|it| match (name.strip_prefix(&it.name)?, &it.kind) {
        ("", _) => Some(it),
        (rest, Type::Struct(inner)) => column(inner, rest.strip_prefix('.')?),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The examples of the specification.
    #[test]
    fn hashes_are_those_of_iceberg() {
        let hash = |value: Value<'_>| murmur3(&single_value(&datum(&value).unwrap(), &Type::Long));
        assert_eq!(hash(Value::Long(34)), 2_017_239_379);
        assert_eq!(hash(Value::Decimal { unscaled: 1420, scale: 2 }), -500_754_589);
        assert_eq!(hash(Value::Date { days: 17_486 }), -653_330_422);
        assert_eq!(hash(Value::String("iceberg".into())), 1_210_000_089);
        assert_eq!(hash(Value::Bytes(vec![0, 1, 2, 3].into())), -188_683_207);
    }

    #[test]
    fn transforms_round_down() {
        let before_1970 = Value::Timestamp { micros: -1, has_zone: true };
        for transform in [Transform::Year, Transform::Month, Transform::Day, Transform::Hour] {
            assert_eq!(transform.apply(&before_1970), Some(Datum::Long(-1)));
        }
        // 2024-02-29 and 2024-03-01.
        assert_eq!([-719_162, -1, 2_932_897].map(months), [-1969 * 12, -1, 8030 * 12]);
        assert_eq!([months(19_782), months(19_783)], [54 * 12 + 1, 54 * 12 + 2]);
        assert_eq!(Transform::Truncate(10).apply(&Value::Long(-1)), Some(Datum::Long(-10)));
        assert_eq!(Transform::Truncate(10).apply(&Value::Long(i64::MIN)), None);
        assert_eq!(Transform::Truncate(2).apply(&Value::String("äöü".into())), Some(Datum::text("äö")));
        assert_eq!(single_value(&Datum::Decimal(128), &Type::Long), [0, 128]);
        assert_eq!(single_value(&Datum::Decimal(-128), &Type::Long), [128]);
    }

    #[test]
    fn partition_by_rejects_what_a_catalog_would() {
        assert_eq!(PartitionBy::parse("day(a), bucket(16, b.c) ,d").unwrap().0.len(), 3);
        for text in
            ["bucket(0, a)", "bucket(a)", "week(a)", "day(a", "a,,b", "day(a), hour(a)", "day(1, a)", ")"]
        {
            assert!(PartitionBy::parse(text).is_err(), "{text}");
        }
    }
}
