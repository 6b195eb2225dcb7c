//! Derives a new table from its first record, or with the defaults of 0.2 from its first batch.

use std::collections::BTreeMap;

use iceberg::{NewTable, TimeTypes};
use rows::{Column, Row, RowError, Value};

use super::origin::with_origin_columns;
use super::settings::Settings;
use super::shape::Shape;
use crate::batch::{Batch, Decoder, Record, share_thread};
use crate::changes::{Change, Mode, Position};
use crate::destination::{Failure, Rejection};

/// The deletes that arrived before the table existed, by partition and offset. A truncate has no key.
pub(super) type EarlyDeletes = BTreeMap<(i32, i64), (Option<Row<'static>>, Position)>;

pub(super) const EARLY_DELETES_MAX: usize = 10_000;

pub(super) enum Start<'a> {
    Table(NewTable<'a>),
    /// No record has a row.
    Nothing(Vec<Rejection>, EarlyDeletes),
}

struct Creation<'a> {
    settings: &'a Settings,
    decoder: &'a dyn Decoder,
    shape: Shape<'a>,
    time_types: TimeTypes,
    has_rows: bool,
}

impl<'a> Creation<'a> {
    /// `record` is None for the key of a delete.
    fn add(
        &mut self,
        key: &Row<'_>,
        mut row: Row<'_>,
        schema: Option<&'a [Column]>,
        record: Option<&Record>,
    ) -> Result<(), RowError> {
        if let Some((name, _)) =
            key.iter().find(|it| matches!(it.1, Value::Float(_) | Value::Double(_) | Value::Number(_)))
        {
            return Err(RowError(format!("the key field {name:?} is a floating-point number")));
        }
        let Settings { partition_by, fitting, .. } = self.settings;
        let root = |name: &str| partition_by.roots().find(|it| self.settings.is_same_name(it, name));
        if !self.has_rows {
            self.shape.key = key.iter().map(|(name, _)| root(name).unwrap_or(name).to_owned()).collect();
        }
        for (name, _) in &mut row {
            if let Some(root) = root(name).filter(|it| *it != &**name) {
                *name = root.to_owned().into();
            }
        }
        let overflows = fitting.overflow.is_some();
        match partition_by.check_row(&row, fitting.rounds || overflows, &mut self.time_types) {
            // The value goes to the overflow column, and so does not decide on a type.
            Err(_) if overflows => row.retain(|(name, _)| {
                rows::field(key, name).is_some()
                    || partition_by.roots().all(|it| !it.eq_ignore_ascii_case(name))
            }),
            checked => checked?,
        }
        self.shape.follow(&mut row, schema);
        self.shape.fit(&mut row, schema, record.is_none_or(|it| self.decoder.has_schema(it)))?;
        record.into_iter().for_each(|it| self.shape.count(it));
        self.has_rows = true;
        Ok(())
    }

    fn into_table(self) -> NewTable<'a> {
        let Creation { settings, shape, time_types, .. } = self;
        NewTable {
            columns: with_origin_columns(shape.columns),
            key: shape.key,
            has_identifier_fields: settings.has_identifier_fields,
            properties: &settings.properties,
            partition_by: &settings.partition_by,
            time_types,
            guesses: shape.inference.guesses,
        }
    }
}

/// Whether the key of a delete has the types of later keys, and the table can get all else later.
fn can_start_with_key(settings: &Settings) -> bool {
    (settings.changes.key_fields().is_empty() || settings.changes.mode() == Mode::Debezium)
        && settings.growth.adds()
        && settings.partition_by.roots().next().is_none()
}

pub(super) async fn start<'a>(
    settings: &'a Settings,
    batch: &'a Batch,
    stops: bool,
) -> Result<Start<'a>, Failure> {
    match settings.check_creation() {
        // A field of the records has named the table.
        Err(why) if batch.is_sparse => {
            return Ok(Start::Nothing(Rejection::of_all(batch, &why.to_string()), EarlyDeletes::new()));
        }
        checked => checked?,
    }
    let shape = Shape::of_new_table(settings);
    let mut creation =
        Creation { settings, decoder: &*batch.decoder, shape, time_types: TimeTypes::new(), has_rows: false };
    let mut rejections = Vec::new();
    let mut deletes = EarlyDeletes::new();
    for (index, record) in batch.records.iter().enumerate() {
        share_thread(index).await;
        let added = settings.changes.ordered(&*batch.decoder, record).and_then(|(change, position)| {
            let key = match change {
                Change::Append { row, columns } => {
                    return creation.add(&Row::new(), row, columns, Some(record));
                }
                Change::Upsert { key, row, columns, .. } => {
                    return creation.add(&key, row, columns, Some(record));
                }
                Change::Skip => return Ok(()),
                Change::Delete { key } | Change::Move { from: key, .. } => Some(rows::owned_row(key)),
                Change::Truncate => None,
            };
            if settings.changes.keeps_positions() && deletes.len() < EARLY_DELETES_MAX {
                if let Some(key) = key.as_ref().filter(|_| !creation.has_rows && can_start_with_key(settings))
                {
                    // The table stores the position of the delete. After an error, it stays in memory.
                    let _ = creation.add(key, key.clone(), None, None);
                }
                deletes.insert((record.partition, record.offset), (key, position));
            }
            Ok(())
        });
        rejections.extend(added.err().map(|RowError(reason)| Rejection { index, reason }));
        let is_decided = if creation.has_rows {
            settings.creates_from_one_record
        } else {
            stops && !rejections.is_empty()
        };
        if is_decided {
            break;
        }
    }
    if !creation.has_rows {
        return Ok(Start::Nothing(rejections, deletes));
    }
    Ok(Start::Table(creation.into_table()))
}
