//! Gives plain JSON the types of a schema that the user has named.

use super::ConnectType;
use crate::column::find_from;
use crate::{Column, Row, Type, Value};

/// A value that its column does not hold exactly stays as it is.
pub(super) fn convert_row(row: &mut Row<'_>, columns: &[Column]) {
    let mut next = 0;
    for (name, value) in row {
        if let Some(at) = find_from(columns, &mut next, |column| column.name == *name) {
            convert(value, &columns[at].kind);
        }
    }
}

fn convert(value: &mut Value<'_>, kind: &Type) {
    let converted = match (&mut *value, kind) {
        (Value::Null, _) | (_, Type::String | Type::Json) => None,
        (Value::Struct(row), Type::Struct(columns)) => return convert_row(row, columns),
        (Value::List(items), Type::List(element)) => {
            return items.iter_mut().for_each(|item| convert(item, &element.kind));
        }
        (Value::Struct(row), Type::Map(entry)) => {
            let entries = std::mem::take(row).into_iter().map(|(key, value)| (Value::String(key), value));
            let mut entries: Vec<_> = entries.collect();
            for (key, value) in &mut entries {
                convert(key, &entry[0].kind);
                convert(value, &entry[1].kind);
            }
            Some(Value::Map(entries))
        }
        // Protobuf's JSON has large integers and the keys of maps as strings.
        (Value::String(text), Type::Int | Type::Long) => {
            text.parse().ok().filter(|number: &i64| number.to_string() == **text).map(Value::Long)
        }
        (encoded, Type::Bytes) => ConnectType::Bytes.convert(encoded),
        (other, _) => other.fit_primitive(kind).map(Value::into_owned),
    };
    if let Some(converted) = converted {
        *value = converted;
    }
}
