//! Converts values to the types of columns, exactly or not at all.

use std::borrow::Cow;

use schemas::temporal;

use crate::column::{find_from, is_same_name};
use crate::fault::Fault;
use crate::number::{has_precision, unscaled_of_text};
use crate::{Column, Row, RowError, Type, Value};

pub(crate) const DAY_MICROS: i64 = 86_400_000_000;
pub(crate) const NO_COLUMN: &str = "there is no column with this name";

/// One value for each column. A field that has no column is an error unless it is null.
fn fit_fields<'r>(row: &'r Row<'_>, columns: &[Column]) -> Result<Vec<Value<'r>>, Fault> {
    let (mut values, mut next) = (vec![Value::Null; columns.len()], 0);
    for (name, value) in row.iter().filter(|(_, value)| !value.is_null()) {
        let at = find_from(columns, &mut next, |column| is_same_name(&column.name, name))
            .ok_or_else(|| no_column(name))?;
        values[at] = value.convert(&columns[at].kind).map_err(|fault| fault.in_field(name))?;
    }
    Ok(values)
}

#[cold]
pub(crate) fn no_column(name: &str) -> Fault {
    Fault::new(NO_COLUMN).in_field(name)
}

#[cold]
pub(crate) fn misfit(value: &Value, kind: &Type) -> Fault {
    Fault::new(format!("the value is {} that a column of type {kind} cannot hold", value.description()))
}

#[cold]
pub(crate) fn too_precise(value: &Value, kind: &Type) -> Fault {
    let value = value.description();
    Fault::new(format!("the value is {value} that a column of type {kind} cannot hold without rounding"))
}

#[cold]
pub(crate) fn null_key() -> Fault {
    Fault::new("the key of a map is null")
}

impl Value<'_> {
    /// Converts exactly, or fails with an error that names the field `name`. The result is `Null` or the variant of the
    /// type: `Long` for `Int`, a `String` of JSON text for `Json`, and a `Struct` with all columns in their order.
    pub fn fit(&self, kind: &Type, name: &str) -> Result<Value<'_>, RowError> {
        self.convert(kind).map_err(|fault| fault.in_field(name).into())
    }

    fn convert(&self, kind: &Type) -> Result<Value<'_>, Fault> {
        Ok(match (self, kind) {
            (Value::Null, _) => Value::Null,
            (Value::List(items), Type::List(element)) => {
                let items = items.iter().enumerate();
                let items =
                    items.map(|(at, item)| item.convert(&element.kind).map_err(|fault| fault.in_item(at)));
                Value::List(items.collect::<Result<_, _>>()?)
            }
            (Value::Map(entries), Type::Map(columns)) => {
                let mut converted = Vec::with_capacity(entries.len());
                for (key, value) in entries {
                    if key.is_null() {
                        return Err(null_key());
                    }
                    let value =
                        value.convert(&columns[1].kind).map_err(|fault| fault.in_field(&key.text()))?;
                    converted.push((key.convert(&columns[0].kind)?, value));
                }
                Value::Map(converted)
            }
            (Value::Struct(row), Type::Map(columns)) if columns[0].kind == Type::String => {
                let mut converted = Vec::with_capacity(row.len());
                for (name, value) in row {
                    let value = value.convert(&columns[1].kind).map_err(|fault| fault.in_field(name))?;
                    converted.push((Value::String(Cow::Borrowed(name)), value));
                }
                Value::Map(converted)
            }
            (Value::Struct(row), Type::Struct(columns)) => {
                let names = columns.iter().map(|column| column.name.clone().into());
                Value::Struct(names.zip(fit_fields(row, columns)?).collect())
            }
            _ => self.fit_primitive(kind).ok_or_else(|| misfit(self, kind))?,
        })
    }

    /// For a value that is not null.
    #[inline]
    pub(crate) fn fit_primitive(&self, kind: &Type) -> Option<Value<'_>> {
        Some(match (kind, self) {
            (Type::String, Value::String(text)) => Value::String(Cow::Borrowed(text)),
            (Type::Long, Value::Long(value)) => Value::Long(*value),
            (Type::Boolean, Value::Boolean(value)) => Value::Boolean(*value),
            (Type::Long, _) => Value::Long(self.exact_unscaled(0)?.try_into().ok()?),
            (Type::Int, _) => Value::Long(i32::try_from(self.exact_unscaled(0)?).ok()?.into()),
            (Type::Double, _) => Value::Double(self.exact_double()?),
            (Type::Float, _) => Value::Float(self.exact_float()?),
            (Type::Json, _) => Value::String(self.to_json().into()),
            (_, Value::String(text)) => parse(text, kind)?,
            (&Type::Decimal { precision, scale }, _) => {
                decimal(self.exact_unscaled(scale)?, precision, scale)?
            }
            (Type::Bytes, Value::Bytes(bytes)) => Value::Bytes(Cow::Borrowed(bytes)),
            (
                Type::String,
                Value::Date { .. } | Value::Time { .. } | Value::Timestamp { .. } | Value::Uuid(_),
            ) => Value::String(self.text()),
            (Type::Date, Value::Date { .. })
            | (Type::Time, Value::Time { micros: 0..DAY_MICROS })
            | (Type::Uuid, Value::Uuid(_)) => self.clone(),
            (Type::Timestamp { has_zone: wanted }, Value::Timestamp { has_zone, .. })
                if has_zone == wanted =>
            {
                self.clone()
            }
            _ => return None,
        })
    }
}

pub(crate) fn decimal(unscaled: i128, precision: u8, scale: u8) -> Option<Value<'static>> {
    has_precision(unscaled, precision).then_some(Value::Decimal { unscaled, scale })
}

pub(crate) fn whole_micros(nanos: i128) -> Option<i64> {
    i64::try_from(nanos / 1000).ok().filter(|_| nanos % 1000 == 0)
}

/// Also accepts the offsets `+0100` and `+01`, which Java and PostgreSQL write.
pub(crate) fn parse_timestamp(text: &str) -> Option<i128> {
    temporal::parse_timestamp(text).or_else(|| {
        let (start, minutes) = text.split_at_checked(text.rfind(['+', '-'])? + "+01".len())?;
        temporal::parse_timestamp(&format!("{start}:{}", if minutes.is_empty() { "00" } else { minutes }))
    })
}

/// Reads a time or a timestamp with all its digits.
pub(crate) fn parse_nanos(text: &str, kind: &Type) -> Option<i128> {
    let nanos = match kind {
        Type::Time => temporal::parse_time(text),
        Type::Timestamp { has_zone: true } => parse_timestamp(text),
        Type::Timestamp { has_zone: false } => temporal::parse_local_timestamp(text),
        _ => None,
    };
    // The parser turns a leap second into the second before it.
    nanos.filter(|_| !text.contains(":60"))
}

/// Reads the types that JSON can only carry as strings.
pub(crate) fn parse(text: &str, kind: &Type) -> Option<Value<'static>> {
    Some(match *kind {
        Type::Decimal { precision, scale } => decimal(unscaled_of_text(text, scale)?, precision, scale)?,
        Type::Date => Value::Date { days: temporal::parse_date(text)?.try_into().ok()? },
        Type::Time => Value::Time { micros: whole_micros(parse_nanos(text, kind)?)? },
        Type::Timestamp { has_zone } => {
            Value::Timestamp { micros: whole_micros(parse_nanos(text, kind)?)?, has_zone }
        }
        Type::Uuid if text.split('-').map(str::len).eq([8, 4, 4, 4, 12]) => {
            let mut digits = text.chars().filter(|c| *c != '-');
            let number =
                digits.try_fold(0, |sum: u128, digit| Some(sum << 4 | u128::from(digit.to_digit(16)?)))?;
            Value::Uuid(number.to_be_bytes())
        }
        _ => return None,
    })
}
