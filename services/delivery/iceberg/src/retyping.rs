//! The changes of a column's type that Iceberg does not allow, and that a rewrite of the table can follow.
//!
//! **Invariant:** types only move from integers over decimals and doubles to JSON or text, so that records with
//! alternating schemas cause one rewrite.

use rows::{Column, Type, Value};

const PRECISION_MAX: u8 = 38;

/// The column that replaces `stored` so that it holds the values of `wanted`. None if Iceberg's own widening suffices,
/// or if the stored values have no obvious conversion. The result has no ids.
pub fn retyped(stored: &Column, wanted: &Type) -> Option<Column> {
    replacement(stored, wanted, false)
}

/// Like `retyped`, for a type that the user has declared. Any column can then become JSON.
pub fn retyped_as_declared(stored: &Column, wanted: &Type) -> Option<Column> {
    replacement(stored, wanted, true)
}

fn replacement(stored: &Column, wanted: &Type, is_declared: bool) -> Option<Column> {
    use Type::*;
    let retyped = |stored: &Column, wanted: &Type| replacement(stored, wanted, is_declared);
    let decimal =
        |digits: u8, scale: u8| Decimal { precision: digits.saturating_add(scale).min(PRECISION_MAX), scale };
    let kind = match (&stored.kind, wanted) {
        (List(own), List(other)) => List(Box::new(retyped(own, &other.kind)?)),
        (Map(own), Map(other)) => Map(Box::new([without_ids(&own[0]), retyped(&own[1], &other[1].kind)?])),
        (Struct(own), Struct(others)) => {
            let changed = |it: &Column| retyped(it, &others.iter().find(|other| other.name == it.name)?.kind);
            let fields: Vec<_> = own.iter().map(changed).collect();
            fields.iter().flatten().next()?;
            Struct(
                fields
                    .into_iter()
                    .zip(own)
                    .map(|(new, old)| new.unwrap_or_else(|| without_ids(old)))
                    .collect(),
            )
        }
        (&Decimal { precision, scale }, &Decimal { precision: other, scale: finer }) if finer > scale => {
            decimal(precision.saturating_sub(scale).max(other.saturating_sub(finer)), finer)
        }
        (own @ (Int | Long), &Decimal { precision, scale }) => {
            decimal(precision.saturating_sub(scale).max(if *own == Int { 10 } else { 19 }), scale)
        }
        (Int | Long | Decimal { .. }, Float | Double) => Double,
        (own, Json) if is_declared && *own != Json => Json,
        (Boolean, Int | Long)
        | (Date, Timestamp { .. })
        | (Timestamp { has_zone: false }, Timestamp { has_zone: true })
        | (Boolean | Int | Long | Float | Double | Decimal { .. }, Json | String)
        | (Date | Time | Timestamp { .. } | Uuid, String) => wanted.clone(),
        _ => return None,
    };
    Some(Column::new(&stored.name, kind))
}

/// Whether the column, or one inside it, has got another id.
pub fn is_replaced(old: &Column, new: &Column) -> bool {
    has_change(old, new, &|old, new| old.id != new.id)
}

/// Whether `is_changed` holds for a column and its replacement, or for a column inside them.
pub fn has_change(old: &Column, new: &Column, is_changed: &impl Fn(&Column, &Column) -> bool) -> bool {
    let mut pairs = old.kind.children().iter().zip(new.kind.children());
    is_changed(old, new) || pairs.any(|(old, new)| has_change(old, new, is_changed))
}

fn is_empty_object(json: &str) -> bool {
    matches!(rows::parse_json(json.as_bytes()), Ok(Value::Struct(row)) if row.iter().all(|it| it.1.is_null()))
}

fn without_ids(column: &Column) -> Column {
    let mut kind = column.kind.clone();
    kind.children_mut().iter_mut().for_each(|child| *child = without_ids(child));
    Column::new(&column.name, kind)
}

/// Converts a value for the type of the column that has replaced its own. Returns whether it has rounded a number.
pub fn cast(value: &mut Value<'_>, kind: &Type) -> bool {
    let mut has_rounded = false;
    match (&mut *value, kind) {
        (Value::String(json), Type::Struct(_)) if is_empty_object(json) => *value = Value::Struct(Vec::new()),
        (Value::Null | Value::String(_), _) => {}
        (Value::List(items), Type::List(element)) => {
            items.iter_mut().for_each(|it| has_rounded |= cast(it, &element.kind))
        }
        (Value::Map(entries), Type::Map(pair)) => {
            entries.iter_mut().for_each(|it| has_rounded |= cast(&mut it.1, &pair[1].kind))
        }
        (Value::Struct(fields), Type::Struct(columns)) => {
            for (name, value) in fields {
                if let Some(column) = columns.iter().find(|it| it.name == *name) {
                    has_rounded |= cast(value, &column.kind);
                }
            }
        }
        (_, Type::String) => *value = Value::String(value.text().into_owned().into()),
        (Value::Boolean(flag), Type::Int | Type::Long) => *value = Value::Long((*flag).into()),
        (Value::Long(_) | Value::Decimal { .. }, Type::Double) => {
            has_rounded = value.fit(kind, "").is_err();
            *value = Value::Double(value.text().parse().expect("it is the text of a number"));
        }
        (Value::Timestamp { has_zone, .. }, Type::Timestamp { has_zone: true }) => *has_zone = true,
        (Value::Date { days }, &Type::Timestamp { has_zone }) => {
            // The infinite dates become the infinite timestamps.
            let micros = i64::from(*days).saturating_mul(86_400_000_000).max(-i64::MAX);
            *value = Value::Timestamp { micros, has_zone };
        }
        _ => {}
    }
    has_rounded
}
