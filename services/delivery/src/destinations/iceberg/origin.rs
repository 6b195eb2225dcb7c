//! The columns that say where a row came from.

use iceberg::Schema;
use rows::{Column, Row, RowError, Type, Value};

use crate::batch::Record;

pub(super) static ORIGIN: [(&str, Type); 3] = [
    ("_kafka_partition", Type::Int),
    ("_kafka_offset", Type::Long),
    ("_kafka_timestamp", Type::Timestamp { has_zone: true }),
];

pub(super) fn is_origin(name: &str) -> bool {
    name.as_bytes().first() == Some(&b'_') && ORIGIN.iter().any(|(it, _)| *it == name)
}

pub(super) fn with_origin_columns(mut columns: Vec<Column>) -> Vec<Column> {
    for (name, kind) in &ORIGIN {
        if !columns.iter().any(|it| it.name == *name) {
            columns.push(Column::new(*name, kind.clone()));
        }
    }
    columns
}

/// Which of the origin columns a table has.
#[derive(Clone, Copy)]
pub(super) struct Origin([bool; 3]);

impl Origin {
    pub(super) fn of(schema: &Schema) -> Origin {
        Origin(ORIGIN.each_ref().map(|(name, _)| schema.columns.iter().any(|it| it.name == *name)))
    }

    pub(super) fn add_to(self, row: &mut Row<'_>, record: &Record) {
        let (Origin([has_partition, has_offset, has_time]), (partition, offset)) =
            (self, record.position_in_topic());
        if has_partition {
            row.push((ORIGIN[0].0.into(), Value::Long(partition.into())));
        }
        if has_offset {
            row.push((ORIGIN[1].0.into(), Value::Long(offset)));
        }
        if has_time {
            let time = match record.timestamp_ms.checked_mul(1000) {
                Some(micros @ 0..) => Value::Timestamp { micros, has_zone: true },
                _ => Value::Null,
            };
            row.push((ORIGIN[2].0.into(), time));
        }
    }
}

pub(super) fn check_reserved(row: &Row<'_>) -> Result<(), RowError> {
    let reserved = row.iter().find(|(name, _)| is_origin(name));
    reserved.map_or(Ok(()), |(name, _)| Err(RowError(format!("the field name {name:?} is reserved"))))
}
