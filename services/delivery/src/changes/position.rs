//! Decides which of two changes of a key is the newer one.

use rows::{Path, Row, RowError, Type, Value};

use super::debezium::{Event, Operation};
use super::field;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    pub partition: i32,
    /// From `order.field`, or else the position in the log of Debezium's source.
    pub order: Option<i64>,
    pub timestamp_ms: i64,
    /// The change gives a row another key, which must be free. It is not stored.
    pub needs_free_key: bool,
    /// The place of its transaction in the source's log, if `order` is not in the order of commits. It is not stored.
    pub commit: Option<i64>,
}

impl Position {
    pub fn new(partition: i32, order: Option<i64>, timestamp_ms: i64) -> Position {
        Position { partition, order, timestamp_ms, ..Position::default() }
    }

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
    pub(super) fn locate(&self, event: &Event<'_>, position: &mut Position) -> Result<(), RowError> {
        position.order = self.of(event)?;
        if matches!(self, Order::Source) && position.order.is_some() {
            position.commit = commit_position(event);
        }
        Ok(())
    }

    fn of(&self, event: &Event<'_>) -> Result<Option<i64>, RowError> {
        let Order::Field(path) = self else { return Ok(source_position(event)) };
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

/// It rises with each change of a row. A packed position is even, which leaves room for a move before it.
fn source_position(event: &Event<'_>) -> Option<i64> {
    let Some(Value::Struct(source)) = field(&event.envelope, "source") else {
        return number(field(&event.row, "__lsn").or_else(|| field(&event.row, "__source_lsn"))?);
    };
    let integer = |name| field(source, name).and_then(number);
    let is_snapshot = text(&event.envelope, "op") == Some("r");
    match text(source, "connector") {
        Some("mysql" | "mariadb" | "sqlserver") if is_snapshot => None,
        // With GTIDs, Debezium can fail over to a server whose files have lower numbers.
        Some("mysql" | "mariadb") if field(source, "gtid").is_none() => {
            let file = text(source, "file")?.rsplit_once('.')?.1.parse().ok()?;
            packed(&[(file, 24), (integer("pos")?, 38)])
        }
        Some("sqlserver") => sql_server_position(text(source, "change_lsn")?),
        _ => integer("lsn").or_else(|| integer("scn")),
    }
}

/// Debezium sends transactions in the order of their commits, although their changes interleave in the log.
fn commit_position(event: &Event<'_>) -> Option<i64> {
    let Some(Value::Struct(source)) = field(&event.envelope, "source") else {
        return previous_commit(
            text(&event.row, "__sequence").or_else(|| text(&event.row, "__source_sequence"))?,
        );
    };
    match text(source, "connector")? {
        "postgresql" => previous_commit(text(source, "sequence")?),
        "sqlserver" => sql_server_position(text(source, "commit_lsn")?),
        "oracle" => number(field(source, "commit_scn")?),
        _ => None,
    }
}

/// The sequence is `["PREVIOUS COMMIT","CHANGE"]`. It starts with null until Debezium has seen a commit.
fn previous_commit(sequence: &str) -> Option<i64> {
    sequence.strip_prefix("[\"")?.split_once('"')?.0.parse().ok()
}

fn sql_server_position(lsn: &str) -> Option<i64> {
    let mut parts = lsn.split(':');
    let mut next = || i64::from_str_radix(parts.next()?, 16).ok();
    packed(&[(next()?, 24), (next()?, 27), (next()?, 11)])
}

fn text<'r>(row: &'r Row<'_>, name: &str) -> Option<&'r str> {
    field(row, name)?.as_str()
}

/// Each part has its number of bits. None if it needs more.
fn packed(parts: &[(i64, u32)]) -> Option<i64> {
    let append = |sum: i64, &(part, bits): &(i64, u32)| (part >> bits == 0).then_some((sum << bits) | part);
    parts.iter().try_fold(0, append)?.checked_mul(2)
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
