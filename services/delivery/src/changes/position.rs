//! Decides which of two changes of a key is the newer one.

use rows::{Path, RowError, Type, Value};

use super::debezium::{Event, Operation};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    pub partition: i32,
    /// From `order.field`, or else the position in the log of Debezium's source.
    pub order: Option<i64>,
    pub timestamp_ms: i64,
}

impl Position {
    /// `stored` was applied earlier, so within a partition it has the lower offset.
    pub fn replaces(&self, stored: &Position) -> bool {
        match (self.order, stored.order) {
            _ if self.partition == stored.partition => true,
            (Some(own), Some(other)) if own != other => own > other,
            // A tombstone has no order. It follows its delete, which precedes a move to the key in that millisecond.
            (own, other) => {
                (self.timestamp_ms, own.is_some(), self.partition)
                    > (stored.timestamp_ms, other.is_some(), stored.partition)
            }
        }
    }

    /// Whether the source is sending its changes again, as after a restart.
    pub fn repeats(&self, stored: &Position) -> bool {
        self.order.zip(stored.order).is_some_and(|(own, other)| own < other)
    }
}

/// Where `Position::order` comes from.
#[derive(Clone, Debug)]
pub(super) enum Order {
    Source,
    Field(Path),
}

impl Order {
    pub(super) fn of(&self, event: &Event<'_>) -> Result<Option<i64>, RowError> {
        let Order::Field(path) = self else { return Ok(event.source_position().and_then(number)) };
        let value = path.get(&event.row).or_else(|| path.get(&event.envelope));
        match value.and_then(number) {
            // Debezium fills the required columns of a deleted row with zeros.
            order if event.operation != Operation::Upsert => Ok(order.filter(|order| *order != 0)),
            None if value != Some(&Value::Null) => Err(RowError(
                "the field of order.field is missing, or is neither an integer nor a time".to_owned(),
            )),
            order => Ok(order),
        }
    }
}

fn number(value: &Value<'_>) -> Option<i64> {
    match value {
        Value::Long(number) | Value::Timestamp { micros: number, .. } => Some(*number),
        Value::Date { days } => Some((*days).into()),
        Value::String(text) => text.parse().ok().or_else(|| {
            let time = |has_zone| value.rounded(&Type::Timestamp { has_zone });
            number(&time(true).or_else(|| time(false))?)
        }),
        Value::Null => None,
        _ => number(&value.fit(&Type::Long, "").ok()?),
    }
}
