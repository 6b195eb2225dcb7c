//! The setting `types.decode`: reads dates, times and bytes as if `column.types` had declared the table's types.

use rows::{Cast, Column, Row, Type, Value};

use super::settings::Settings;

impl Settings {
    pub(super) fn decode_row(&self, row: &mut Row<'_>, columns: &[Column]) {
        if !self.decodes_types {
            return;
        }
        for column in columns.iter().filter(|it| is_encoded(&it.kind)) {
            if let Some((_, value)) = row.iter_mut().find(|it| self.is_same_name(&column.name, &it.0)) {
                self.decode(value, &column.kind);
            }
        }
    }

    fn decode(&self, value: &mut Value<'_>, kind: &Type) {
        match (value, kind) {
            (Value::Struct(row), Type::Struct(columns)) => self.decode_row(row, columns),
            (Value::List(items), Type::List(element)) => {
                items.iter_mut().for_each(|it| self.decode(it, &element.kind))
            }
            (Value::Struct(entries), Type::Map(pair)) => {
                entries.iter_mut().for_each(|it| self.decode(&mut it.1, &pair[1].kind))
            }
            (Value::Map(entries), Type::Map(pair)) => {
                entries.iter_mut().for_each(|it| self.decode(&mut it.1, &pair[1].kind))
            }
            // The units are those of Kafka Connect.
            (value, Type::Date | Type::Time | Type::Timestamp { .. } | Type::Bytes) => {
                Cast { kind: kind.clone(), unit_nanos: (*kind != Type::Date).then_some(1_000_000) }
                    .apply(value, false)
            }
            _ => {}
        }
    }
}

fn is_encoded(kind: &Type) -> bool {
    matches!(kind, Type::Date | Type::Time | Type::Timestamp { .. } | Type::Bytes)
        || kind.children().iter().any(|it| is_encoded(&it.kind))
}
