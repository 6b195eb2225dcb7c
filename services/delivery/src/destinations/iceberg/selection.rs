//! Decides without I/O which records become rows, in which partitions, and which columns the table needs for them.

use std::collections::{BTreeMap, BTreeSet};

use iceberg::{Key, Metadata, Partition, Schema, Spec, TimeTypes};
use rows::{Column, Columns, Growth, Row, RowError, Type, Value};

use super::settings::Settings;
use crate::batch::{Batch, Record};
use crate::changes::{Change, Latest};
use crate::destination::{Failure, Rejection};

/// The columns that say where a row came from.
static ORIGIN: [(&str, Type); 3] = [
    ("_kafka_partition", Type::Int),
    ("_kafka_offset", Type::Long),
    ("_kafka_timestamp", Type::Timestamp { has_zone: true }),
];

/// The values that the table has for the fields in which Debezium sent a placeholder.
pub(super) type Stored = BTreeMap<Key, Row<'static>>;

pub(super) struct Selection {
    pub(super) schema: Schema,
    pub(super) partitions: BTreeMap<Partition, Vec<Latest>>,
    pub(super) key_columns: Vec<Column>,
    /// The keys whose stored rows are deleted, by the index of the record.
    pub(super) keys: BTreeMap<usize, Key>,
    pub(super) rejections: Vec<Rejection>,
    /// The keys and the fields whose stored values were missing.
    pub(super) wanted: (BTreeSet<Key>, BTreeSet<String>),
}

/// Columns that grow only in ways that Iceberg accepts.
struct ValidColumns {
    columns: Columns,
    last_valid: Columns,
}

impl ValidColumns {
    fn new(columns: Columns) -> ValidColumns {
        ValidColumns { last_valid: columns.clone(), columns }
    }

    /// `check` gets the columns before and after a change.
    fn add(
        &mut self,
        row: &Row<'_>,
        schema: Option<&[Column]>,
        check: impl FnOnce(&[Column], &[Column]) -> Result<(), RowError>,
    ) -> Result<(), RowError> {
        if self.columns.add(row, schema)? {
            let all = with_origin_columns(self.columns.to_vec());
            let before = self.last_valid.to_vec();
            // Another program may have created a table that already has such names.
            let names = iceberg::check_names(&all)
                .or_else(|error| iceberg::check_names(&before).map_or(Ok(()), |()| Err(error)));
            let checked = names.and_then(|()| check(&before, &all));
            checked.inspect_err(|_| self.columns = self.last_valid.clone())?;
            self.last_valid = self.columns.clone();
        }
        Ok(())
    }
}

fn is_origin(name: &str) -> bool {
    name.as_bytes().first() == Some(&b'_') && ORIGIN.iter().any(|(it, _)| *it == name)
}

fn with_origin_columns(mut columns: Vec<Column>) -> Vec<Column> {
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

/// The table's schema, with the origin columns if they may be added.
pub(super) fn first_schema(settings: &Settings, base: &Metadata) -> Result<Schema, Failure> {
    let schema = base.schema()?;
    Ok(match settings.growth {
        Growth::None => schema,
        _ => schema.with_columns(with_origin_columns(schema.columns.clone())),
    })
}

pub(super) fn check_reserved(row: &Row<'_>) -> Result<(), RowError> {
    let reserved = row.iter().find(|(name, _)| is_origin(name));
    reserved.map_or(Ok(()), |(name, _)| Err(RowError(format!("the field name {name:?} is reserved"))))
}

fn placeholder(names: &[String]) -> RowError {
    RowError(format!("the fields {names:?} have Debezium's placeholder, and no earlier value is available"))
}

/// One odd record must not give a key or a partition field a type that all other records fail in.
fn check_stable(
    settings: &Settings,
    key: &Row<'_>,
    before: &[Column],
    after: &[Column],
) -> Result<(), RowError> {
    let types = |columns: &[Column]| -> Vec<Option<Type>> {
        let of_key =
            key.iter().map(|(name, _)| columns.iter().find(|it| it.name == *name).map(|it| &it.kind));
        of_key.chain(settings.partition_by.source_types(columns)).map(|kind| kind.cloned()).collect()
    };
    let is_odd = |(old, new): (Option<Type>, Option<Type>)| {
        old.is_some() && old != new && matches!(new, Some(Type::Json | Type::Double))
    };
    if types(before).into_iter().zip(types(after)).any(is_odd) {
        return Err(RowError("a key or partition field has another type than in earlier records".to_owned()));
    }
    Ok(())
}

fn key_of(key: &Row<'_>, columns: &[Column]) -> Result<Key, RowError> {
    if key.len() != columns.len() || columns.iter().any(|it| rows::field(key, &it.name).is_none()) {
        let names: Vec<_> = columns.iter().map(|it| &it.name).collect();
        return Err(RowError(format!("the key does not have the fields of the table's key, {names:?}")));
    }
    Key::new(key, columns)
}

/// The columns, the key and the times of a new table. If no record has a row, the error holds the rejections of the batch.
pub(super) async fn first_columns(
    settings: &Settings,
    batch: &Batch,
) -> Result<(Vec<Column>, Vec<String>, TimeTypes), Vec<Rejection>> {
    let (mut columns, mut key_names) = (ValidColumns::new(Columns::default()), None);
    let mut time_types = TimeTypes::new();
    let (_, rejections) = settings
        .changes
        .latest(batch, 0..batch.records.len(), |_, change, lacks_values| {
            let (key, row, schema) = match change {
                Change::Upsert { unchanged, .. } if lacks_values => return Err(placeholder(unchanged)),
                Change::Upsert { key, row, columns, .. } => (key, row, *columns),
                Change::Append { row, columns } => (&Row::new(), row, *columns),
                Change::Delete { .. } | Change::Skip => return Ok(()),
            };
            if let Some((name, _)) =
                key.iter().find(|it| matches!(it.1, Value::Float(_) | Value::Double(_) | Value::Number(_)))
            {
                return Err(RowError(format!("the key field {name:?} is a floating-point number")));
            }
            check_reserved(row)?;
            settings.partition_by.check_row(row, &mut time_types)?;
            columns.add(row, schema, |before, after| check_stable(settings, key, before, after))?;
            key_names.get_or_insert_with(|| key.iter().map(|(name, _)| name.to_string()).collect());
            Ok(())
        })
        .await;
    key_names.map(|key| (with_origin_columns(columns.columns.to_vec()), key, time_types)).ok_or(rejections)
}

/// Decides on one change after the other.
struct Selector<'a> {
    base: &'a Metadata,
    origin: Origin,
    schema: Schema,
    spec: Spec,
    key_columns: Vec<Column>,
    stored: &'a Stored,
    columns: ValidColumns,
    /// Numbers the partitions, so that a record need not hold a copy of its own.
    numbers: BTreeMap<Partition, usize>,
    wanted: (BTreeSet<Key>, BTreeSet<String>),
}

/// The number of a record's partition if it has a row, and its key.
type Place = (Option<usize>, Option<Key>);

impl Selector<'_> {
    fn accept(
        &mut self,
        record: &Record,
        change: &Change<'_>,
        lacks_values: bool,
    ) -> Result<Place, RowError> {
        let (key, row, columns, unchanged) = match change {
            Change::Upsert { key, row, columns, unchanged } => {
                (Some(key_of(key, &self.key_columns)?), row, *columns, &unchanged[..])
            }
            Change::Append { row, columns } => (None, row, *columns, &[][..]),
            Change::Delete { key } => return Ok((None, Some(key_of(key, &self.key_columns)?))),
            Change::Skip => return Ok((None, None)),
        };
        if let Some(key) = key.filter(|_| lacks_values) {
            let has_all = |row: &Row<'_>| unchanged.iter().all(|name| rows::field(row, name).is_some());
            if !self.stored.get(&key).is_some_and(has_all) {
                self.wanted.0.insert(key);
                self.wanted.1.extend(unchanged.iter().cloned());
                return Err(placeholder(unchanged));
            }
        }
        check_reserved(row)?;
        let mut origin = Row::new();
        self.origin.add_to(&mut origin, record);
        self.schema.check_required(&[row, &origin], unchanged)?;
        let partition = self.spec.partition(&[row, &origin], unchanged)?;
        self.columns.add(row, columns, |_, after| self.base.check_new_columns(after))?;
        let count = self.numbers.len();
        Ok((Some(*self.numbers.entry(partition).or_insert(count)), key))
    }
}

impl Selection {
    pub(super) async fn new(
        settings: &Settings,
        base: &Metadata,
        batch: &Batch,
        indexes: &[usize],
        stored: &Stored,
    ) -> Result<Selection, Failure> {
        let schema = first_schema(settings, base)?;
        let mut selector = Selector {
            base,
            origin: Origin::of(&schema),
            spec: base.default_spec(&schema)?,
            key_columns: settings.key_columns(&schema)?,
            columns: ValidColumns::new(Columns::existing(&schema.columns, settings.growth)),
            schema,
            stored,
            numbers: BTreeMap::new(),
            wanted: Default::default(),
        };
        let mut places: Vec<Place> = vec![(None, None); batch.records.len()];
        let (mut latest, rejections) = settings
            .changes
            .latest(batch, indexes.iter().copied(), |index, change, lacks_values| {
                places[index] = selector.accept(&batch.records[index], change, lacks_values)?;
                Ok(())
            })
            .await;
        let Selector { schema, key_columns, columns, numbers, wanted, .. } = selector;
        // Two spellings of a key, such as those of one time, are the same key in the table.
        let last: BTreeMap<_, _> =
            latest.iter().filter_map(|it| Some((places[it.index].1?, it.index))).collect();
        latest.retain(|it| places[it.index].1.is_none_or(|key| last[&key] == it.index));
        let mut groups: Vec<Vec<Latest>> = vec![Vec::new(); numbers.len()];
        for change in latest {
            if let Some(number) = places[change.index].0 {
                groups[number].push(change);
            }
        }
        Ok(Selection {
            schema: schema.with_columns(columns.columns.to_vec()),
            partitions: numbers
                .into_iter()
                .map(|(it, number)| (it, std::mem::take(&mut groups[number])))
                .collect(),
            key_columns,
            keys: last.into_iter().map(|(key, index)| (index, key)).collect(),
            rejections,
            wanted,
        })
    }
}

/// The complete row of a selected record. `stored` has the table's values for its key.
pub(super) fn row<'a>(
    settings: &Settings,
    origin: Origin,
    batch: &'a Batch,
    change: &Latest,
    stored: Option<&Row<'static>>,
) -> Result<Row<'a>, RowError> {
    let (mut row, unchanged) = match settings.changes.resolve(batch, change)? {
        Change::Append { row, .. } => (row, Vec::new()),
        Change::Upsert { row, unchanged, .. } => (row, unchanged),
        Change::Delete { .. } | Change::Skip => return Err(RowError("the record has no row".to_owned())),
    };
    for name in &unchanged {
        let value = stored.and_then(|row| rows::field(row, name)).ok_or_else(|| placeholder(&unchanged))?;
        row.push((name.clone().into(), value.clone()));
    }
    origin.add_to(&mut row, &batch.records[change.index]);
    Ok(row)
}
