//! For some types of PostgreSQL's arrays, Debezium sends null instead of a placeholder if a large value has not changed.

use rows::{Column, RowError, Type, Value};

use super::debezium::Event;
use super::field;

/// PostgreSQL stores the largest values apart when a row exceeds about twice this size.
const LARGE_BYTES: usize = 1000;

/// The setting `null.arrays`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NullArrays {
    /// Rejects the large array. The null that would erase it looks like any other.
    Check,
    Keep,
    Store,
}

impl NullArrays {
    pub(super) fn handle<'t>(
        self,
        event: &mut Event<'_>,
        sql_type: impl Fn(&str) -> Option<&'t str>,
    ) -> Result<(), RowError> {
        // Only with REPLICA IDENTITY FULL, an update has the former row.
        if self == NullArrays::Store || !event.before.is_empty() || !is_from_postgres(event) {
            return Ok(());
        }
        for Column { name, kind, .. } in event.columns.unwrap_or_default() {
            let Type::List(element) = kind else { continue };
            let Some(item_bytes) = item_bytes(&element.kind, || sql_type(name)) else { continue };
            let Some(at) = event.row.iter().position(|it| it.0 == *name) else { continue };
            match (self, &event.row[at].1) {
                (NullArrays::Check, Value::List(items)) if items.len() * item_bytes >= LARGE_BYTES => {
                    return Err(RowError(format!(
                        "Debezium can erase the large array {name:?} in updates of other columns; give the source table \
                         REPLICA IDENTITY FULL and set null.arrays=store, or set null.arrays=keep"
                    )));
                }
                (NullArrays::Keep, Value::Null)
                    if field(&event.envelope, "op").and_then(Value::as_str) == Some("u") =>
                {
                    event.row.remove(at);
                    event.unchanged.push(name.clone());
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn is_from_postgres(event: &Event<'_>) -> bool {
    let Some(Value::Struct(source)) = field(&event.envelope, "source") else { return false };
    field(source, "connector").and_then(Value::as_str) == Some("postgresql")
}

/// None if Debezium has a placeholder for arrays of this type.
fn item_bytes<'t>(kind: &Type, sql_type: impl FnOnce() -> Option<&'t str>) -> Option<usize> {
    match kind {
        Type::Boolean => Some(1),
        Type::Int => (sql_type() == Some("smallint")).then_some(2),
        Type::Float => Some(4),
        Type::Double | Type::Time | Type::Timestamp { .. } => Some(8),
        Type::Decimal { .. } | Type::Json => Some(12),
        _ => None,
    }
}
