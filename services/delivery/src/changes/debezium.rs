//! Debezium's change events, in envelopes or flattened, and its placeholders for large values that have not changed.

use rows::{Column, ConnectType, Row, RowError, Type, Value};

use super::{Mode, field};
use crate::batch::Decoder;

/// The headers of the delete and of the insert that a key change becomes.
pub(super) const NEW_KEY: &str = "__debezium.newkey";
pub(super) const OLD_KEY: &str = "__debezium.oldkey";
const PLACEHOLDER: &str = ConnectType::PLACEHOLDER;
/// How the placeholder appears in JSON for bytes and for an `hstore`.
const ENCODED_PLACEHOLDERS: [&str; 3] = [
    "5f5f646562657a69756d5f756e617661696c61626c655f76616c7565",
    "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==",
    r#"{"__debezium_unavailable_value":"__debezium_unavailable_value"}"#,
];
/// The only element of an array of UUIDs. It is derived from the placeholder.
const UUID_PLACEHOLDER: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Operation {
    #[default]
    Upsert,
    Delete,
    Truncate,
    Message,
}

/// A plain upsert is a flattened event too.
#[derive(Default)]
pub(super) struct Event<'a> {
    pub(super) operation: Operation,
    /// The new row, or what a delete has of the former one.
    pub(super) row: Row<'a>,
    pub(super) columns: Option<&'a [Column]>,
    pub(super) unchanged: Vec<String>,
    /// What an update has of the former row.
    pub(super) before: Row<'a>,
    /// Without its rows.
    pub(super) envelope: Row<'a>,
}

impl<'a> Event<'a> {
    pub(super) fn new(
        mode: Mode,
        deleted_field: Option<&str>,
        mut row: Row<'a>,
        columns: Option<&'a [Column]>,
    ) -> Result<Event<'a>, RowError> {
        let mut event = match deleted_field.and_then(|name| take(&mut row, name)) {
            None if mode == Mode::Debezium => Event::of_envelope(row, columns)?,
            None | Some(Value::Null) => Event { row, columns, ..Event::default() },
            Some(flag) => {
                let operation = match &*flag.text() {
                    "true" | "1" => Operation::Delete,
                    "false" | "0" => Operation::Upsert,
                    _ => {
                        return Err(RowError(
                            "the value of deleted.field is neither true nor false".to_owned(),
                        ));
                    }
                };
                Event { operation, row, columns, ..Event::default() }
            }
        };
        let placeholders = event.row.extract_if(.., |(_, value)| is_placeholder(value));
        event.unchanged = placeholders.map(|(name, _)| name.into_owned()).collect();
        event.before.retain(|(_, value)| !is_placeholder(value));
        Ok(event)
    }

    fn of_envelope(mut envelope: Row<'a>, columns: Option<&'a [Column]>) -> Result<Event<'a>, RowError> {
        let fail = |reason: &str| Err(RowError(reason.to_owned()));
        let operation = match field(&envelope, "op").and_then(Value::as_str) {
            Some("c" | "r" | "u") => Operation::Upsert,
            Some("d") => Operation::Delete,
            Some("t") => Operation::Truncate,
            Some("m") => Operation::Message,
            Some(_) => {
                return fail("the field \"op\" of the Debezium event is not one of c, r, u, d, m and t");
            }
            None => {
                return fail(
                    "the record is not a Debezium event, because it has no field \"op\"; flattened events need \
                     mode=upsert",
                );
            }
        };
        let before = match take(&mut envelope, "before") {
            Some(Value::Struct(before)) => before,
            _ => Row::new(),
        };
        if operation != Operation::Upsert {
            return Ok(Event { operation, row: before, envelope, ..Event::default() });
        }
        let row = match take(&mut envelope, "after") {
            Some(Value::Struct(row)) => row,
            Some(Value::String(_)) => {
                return fail(
                    "the field \"after\" of the Debezium event is a text; for MongoDB, add the transform \
                     ExtractNewDocumentState to the source, and use mode=upsert",
                );
            }
            _ => return fail("the field \"after\" of the Debezium event is not a row"),
        };
        let columns = columns.into_iter().flatten().find_map(|column| match &column.kind {
            Type::Struct(fields) if column.name == "after" => Some(&fields[..]),
            _ => None,
        });
        Ok(Event { row, columns, before, envelope, ..Event::default() })
    }
}

fn take<'a>(row: &mut Row<'a>, name: &str) -> Option<Value<'a>> {
    let at = row.iter().position(|(it, _)| it == name)?;
    Some(row.remove(at).1)
}

/// The key in one of the headers of a key change. None if the header is missing, or if its meaning is not certain.
pub(super) fn other_key<'a>(
    decoder: &dyn Decoder,
    header: Option<&'a str>,
    own: &Row<'a>,
) -> Option<Row<'a>> {
    let mut header = rows::parse_json(header?.as_bytes()).ok()?.into_row("key");
    if matches!(field(&header, "payload"), Some(Value::Struct(_))) {
        header = take(&mut header, "payload")?.into_row("key");
    }
    decoder.apply_declarations(&mut header).ok()?;
    let fields = own.iter().map(|(name, like)| Some((name.clone(), typed(take(&mut header, name)?, like)?)));
    fields.collect::<Option<Row>>().filter(|key| key != own)
}

/// The header has no schema, so a field gets the type that it has in the record's key.
fn typed<'a>(value: Value<'a>, like: &Value<'a>) -> Option<Value<'a>> {
    /// As milliseconds, this would be after the year 9999.
    const MICROS_MIN: i64 = 300_000_000_000_000;
    match (like, &value) {
        _ if std::mem::discriminant(like) == std::mem::discriminant(&value) => Some(value),
        (Value::Uuid(_), _) => ConnectType::Uuid.convert(&value),
        (Value::Bytes(_), _) => ConnectType::Bytes.convert(&value),
        (Value::Date { .. }, _) => ConnectType::Date.convert(&value),
        (Value::Decimal { scale, .. }, _) => {
            ConnectType::Decimal { precision: 38, scale: (*scale).into() }.convert(&value)
        }
        (Value::Number(_), _) => ConnectType::VariableDecimal.convert(&value),
        (Value::Timestamp { has_zone: true, .. }, Value::String(_)) => {
            ConnectType::ZonedTimestamp.convert(&value)
        }
        (&Value::Timestamp { has_zone, .. }, &Value::Long(micros @ MICROS_MIN..)) => {
            Some(Value::Timestamp { micros, has_zone })
        }
        (Value::Timestamp { micros, .. }, Value::Long(number)) => {
            [*micros, micros / 1000].contains(number).then(|| like.clone())
        }
        _ => None,
    }
}

pub(crate) fn is_placeholder(value: &Value<'_>) -> bool {
    match value {
        Value::String(text) => text == PLACEHOLDER || ENCODED_PLACEHOLDERS.contains(&&**text),
        Value::Bytes(bytes) => **bytes == *PLACEHOLDER.as_bytes(),
        Value::List(items) => match &items[..] {
            [id @ (Value::String(_) | Value::Uuid(_))] if id.text() == UUID_PLACEHOLDER => true,
            [item] => is_placeholder(item),
            _ => ConnectType::is_placeholder_list(items),
        },
        Value::Map(entries) => matches!(&entries[..], [(key, _)] if is_placeholder(key)),
        Value::Struct(fields) => matches!(&fields[..], [(name, _)] if name == PLACEHOLDER),
        _ => false,
    }
}
