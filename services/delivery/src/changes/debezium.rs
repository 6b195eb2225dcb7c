//! Debezium's change events, and its placeholders for large values that an update did not change.

use rows::{Column, Row, RowError, Type, Value};

use super::take;

const PLACEHOLDER: &str = "__debezium_unavailable_value";
/// How the placeholder appears in JSON for bytes and for an `hstore`.
const ENCODED_PLACEHOLDERS: [&str; 2] = [
    "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==",
    r#"{"__debezium_unavailable_value":"__debezium_unavailable_value"}"#,
];
/// The only element of an array of UUIDs. It is derived from the placeholder.
const UUID_PLACEHOLDER: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";

pub(super) enum Event<'a> {
    Upsert { row: Row<'a>, columns: Option<&'a [Column]>, unchanged: Vec<String>, before: Row<'a> },
    Delete { before: Row<'a> },
    Message,
}

pub(super) fn event<'a>(mut envelope: Row<'a>, columns: Option<&'a [Column]>) -> Result<Event<'a>, RowError> {
    let fail = |reason: &str| Err(RowError(reason.to_owned()));
    let Value::String(operation) = take(&mut envelope, "op") else {
        return fail("the record is not a Debezium event, because it has no field \"op\"");
    };
    let mut before = match take(&mut envelope, "before") {
        Value::Struct(before) => before,
        _ => Row::new(),
    };
    before.retain(|(_, value)| !is_placeholder(value));
    match &*operation {
        "c" | "r" | "u" => {
            let Value::Struct(mut row) = take(&mut envelope, "after") else {
                return fail("the field \"after\" of the Debezium event is not a row");
            };
            let placeholders = row.extract_if(.., |(_, value)| is_placeholder(value));
            let unchanged = placeholders.map(|(name, _)| name.into_owned()).collect();
            let columns = columns.into_iter().flatten().find_map(|column| match &column.kind {
                Type::Struct(fields) if column.name == "after" => Some(&fields[..]),
                _ => None,
            });
            Ok(Event::Upsert { row, columns, unchanged, before })
        }
        "d" => Ok(Event::Delete { before }),
        "m" => Ok(Event::Message),
        "t" => fail("the source table was truncated, and a delivery does not truncate its destination"),
        _ => fail("the field \"op\" of the Debezium event is not one of c, r, u, d, m and t"),
    }
}

fn is_placeholder(value: &Value<'_>) -> bool {
    match value {
        Value::String(text) => text == PLACEHOLDER || ENCODED_PLACEHOLDERS.contains(&&**text),
        Value::Bytes(bytes) => **bytes == *PLACEHOLDER.as_bytes(),
        Value::List(items) => match &items[..] {
            [Value::String(text)] if text == UUID_PLACEHOLDER => true,
            [item] => is_placeholder(item),
            // An array of integers has the placeholder's bytes.
            _ => {
                items.len() == PLACEHOLDER.len()
                    && items
                        .iter()
                        .zip(PLACEHOLDER.bytes())
                        .all(|(item, byte)| *item == Value::Long(byte.into()))
            }
        },
        Value::Map(entries) => matches!(&entries[..], [(key, _)] if is_placeholder(key)),
        Value::Struct(fields) => matches!(&fields[..], [(name, _)] if name == PLACEHOLDER),
        _ => false,
    }
}
