//! Decides without I/O which records become rows, in which partitions, and which columns the table needs for them.

use std::collections::BTreeMap;

use iceberg::{Guesses, Metadata, Partition, Schema, Spec, Table};
use protocol::CollectMap;
use rows::{Column, Row, RowError, Value};

use super::creation::EarlyDeletes;
use super::history::{Draft, Effects, History, Source};
use super::origin::{Origin, with_origin_columns};
use super::settings::Settings;
use super::shape::Shape;
use crate::batch::{Batch, share_thread};
use crate::changes::{Change, KeyAction, Position};
use crate::destination::{Failure, Rejection};

/// A batch, and the state of the table that it is written to.
pub(super) struct Target<'a> {
    pub(super) settings: &'a Settings,
    pub(super) batch: &'a Batch,
    pub(super) base: &'a Metadata,
    /// With the origin columns if they may be added.
    pub(super) schema: Schema,
    pub(super) spec: Spec,
    pub(super) origin: Origin,
    pub(super) key_columns: Vec<Column>,
    pub(super) stops: bool,
}

impl<'a> Target<'a> {
    pub(super) fn new(
        settings: &'a Settings,
        batch: &'a Batch,
        base: &'a Metadata,
    ) -> Result<Target<'a>, Failure> {
        let mut schema = base.schema()?;
        if settings.growth.adds() {
            schema = schema.with_columns(with_origin_columns(schema.columns.clone()));
        }
        Ok(Target {
            settings,
            batch,
            base,
            spec: base.default_spec(&schema)?,
            origin: Origin::of(&schema),
            key_columns: settings.key_columns(base, &schema)?,
            schema,
            stops: batch.stops_at_rejection,
        })
    }

    pub(super) fn shape(&self) -> Shape<'a> {
        Shape::new(self.settings, self.base, &self.schema, &self.key_columns, self.settings.growth)
    }

    pub(super) fn fixed_shape(&self, schema: &Schema) -> Shape<'a> {
        Shape::new(self.settings, self.base, schema, &self.key_columns, self.settings.growth.fixed())
    }

    pub(super) fn change(&self, index: usize) -> Result<Change<'a>, RowError> {
        self.settings.changes.change(&*self.batch.decoder, &self.batch.records[index])
    }

    /// The values of a fitted or stored row that are in its overflow column, as a struct.
    pub(super) fn put_aside<'r>(&self, row: &'r Row<'_>) -> Option<Value<'r>> {
        let name = self.settings.fitting.overflow.as_deref()?;
        match &row.iter().find(|it| rows::is_equal_without_case(&it.0, name))?.1 {
            Value::String(text) => rows::parse_json(text.as_bytes()).ok(),
            value => Some(value.clone()),
        }
    }

    /// Fails if a required column of a fitted row is null, because its value is missing or does not fit.
    pub(super) fn check_required(&self, row: &Row<'_>, absent: &[String]) -> Result<(), RowError> {
        let Some(path) = self.schema.unfilled(row, absent) else { return Ok(()) };
        let Column { name, kind, .. } = path[0];
        let aside = self.put_aside(row);
        let value = path.iter().rfold(aside.as_ref(), |outer, column| outer?.member(&column.name));
        Err(RowError(match value.and_then(|it| it.fit(kind, name).err()) {
            Some(misfit) => format!("{misfit}, and the table requires the field"),
            None => format!("the field {name:?} is missing or null, but the table requires it"),
        }))
    }

    /// For a batch that the table already has.
    pub(super) async fn note_overflows(&self) {
        let mut shape = self.fixed_shape(&self.schema);
        for index in 0..self.batch.records.len() {
            share_thread(index).await;
            if let Ok(Change::Append { mut row, columns } | Change::Upsert { mut row, columns, .. }) =
                self.change(index)
            {
                shape.follow(&mut row, columns);
                if shape.fit(&mut row, None, self.has_schema(index)).is_ok() {
                    self.batch.overflows.note(index, shape.overflowed());
                }
            }
        }
    }

    pub(super) fn has_schema(&self, index: usize) -> bool {
        self.batch.decoder.has_schema(&self.batch.records[index])
    }
}

#[derive(Default)]
pub(super) struct Selection {
    pub(super) schema: Schema,
    pub(super) guesses: Guesses,
    /// In the order of their records.
    pub(super) rows: Vec<Draft>,
    pub(super) partitions: Vec<Partition>,
    pub(super) effects: Effects,
    pub(super) rejections: Vec<Rejection>,
}

/// Decides on one change after the other.
struct Selector<'a> {
    target: &'a Target<'a>,
    shape: Shape<'a>,
    key_columns: Vec<Column>,
    history: History<'a>,
    appended: Vec<Draft>,
    /// Numbers the partitions, so that a record need not hold a copy of its own.
    numbers: BTreeMap<Partition, usize>,
}

impl<'a> Selector<'a> {
    fn apply(&mut self, index: usize, change: Change<'a>, position: Position) -> Result<(), RowError> {
        match change {
            Change::Skip => {}
            Change::Append { mut row, columns } => {
                self.shape.follow(&mut row, columns);
                let draft = self.draft(index, row, columns, Vec::new())?;
                self.appended.push(draft);
            }
            Change::Upsert { mut key, mut row, columns, unchanged } => {
                if self.shape.follow(&mut row, columns) {
                    self.key_columns = self
                        .shape
                        .columns
                        .iter()
                        .filter(|it| self.shape.key.contains(&it.name))
                        .cloned()
                        .collect();
                }
                let key = self.shape.key_of(&mut key, &self.key_columns)?;
                let former = if unchanged.is_empty() { None } else { self.history.row(key, index) };
                let action = match unchanged.is_empty() {
                    true => KeyAction::Replace,
                    false => KeyAction::Update { has_row: former.is_some() },
                };
                let Some(applied) = self.history.state(key, position).decide(action, position)? else {
                    // As in the first batch of a table, an older change still adds its columns. It is never rejected.
                    let _ = self.shape.fit(&mut row, columns, self.target.has_schema(index));
                    return Ok(());
                };
                let draft = self.draft(index, row, columns, kept_values(former, unchanged)?)?;
                self.history.put(key, applied, draft);
            }
            Change::Delete { mut key } => {
                self.history.delete(self.shape.key_of(&mut key, &self.key_columns)?, position)?
            }
            Change::Move { mut from, mut to } => {
                let keys = [
                    self.shape.key_of(&mut from, &self.key_columns)?,
                    self.shape.key_of(&mut to, &self.key_columns)?,
                ];
                self.shape.fit(&mut to, None, true)?;
                self.history.move_row(keys, position, index)?;
            }
            Change::Truncate => self.history.truncate(position),
        }
        Ok(())
    }

    fn draft(
        &mut self,
        index: usize,
        mut row: Row<'_>,
        columns: Option<&[Column]>,
        kept: Vec<(String, Source)>,
    ) -> Result<Draft, RowError> {
        let target = self.target;
        let absent: Vec<_> = kept.iter().map(|it| self.shape.column_name(&it.0).to_owned()).collect();
        let place = |row: &mut Row<'_>| {
            target.origin.add_to(row, &target.batch.records[index]);
            target.check_required(row, &absent)?;
            match target.spec.partition(row, &absent) {
                Err(_) if !absent.is_empty() => Ok(None),
                partition => partition.map(Some),
            }
        };
        let partition = self.shape.fit_if(&mut row, columns, target.has_schema(index), place)?;
        target.batch.overflows.note(index, self.shape.overflowed());
        self.shape.count(&target.batch.records[index]);
        let count = self.numbers.len();
        let partition = partition.map(|it| *self.numbers.entry(it).or_insert(count));
        Ok(Draft { index, base: Source::Record(index), kept, partition, twins: self.shape.twins.len() })
    }
}

/// Where the values for placeholders are.
fn kept_values(former: Option<Draft>, names: Vec<String>) -> Result<Vec<(String, Source)>, RowError> {
    let kept = names.iter().map(|name| Some((name.clone(), former.as_ref()?.source_of(name))));
    kept.collect::<Option<_>>().ok_or_else(|| {
        RowError(format!(
            "the fields {names:?} have Debezium's placeholder, and no earlier value is available"
        ))
    })
}

impl Selection {
    /// `table` has indexed the keys of the target. If the target stops, a rejection ends the selection.
    pub(super) async fn new(
        target: &Target<'_>,
        table: &Table,
        early: &EarlyDeletes,
        indexes: &[usize],
    ) -> Selection {
        let Target { settings, batch, .. } = *target;
        let mut selector = Selector {
            target,
            shape: target.shape(),
            key_columns: target.key_columns.clone(),
            history: History::new(table, settings.changes.keeps_positions()),
            appended: Vec::new(),
            numbers: BTreeMap::new(),
        };
        for (key, position) in early.values() {
            // No row has a key that does not fit the table.
            let _ = selector.apply(
                0,
                key.clone().map_or(Change::Truncate, |key| Change::Delete { key }),
                *position,
            );
        }
        let mut rejections = Vec::new();
        for &index in indexes {
            share_thread(index).await;
            let change = settings.changes.ordered(&*batch.decoder, &batch.records[index]);
            if let Err(RowError(reason)) =
                change.and_then(|(change, position)| selector.apply(index, change, position))
            {
                rejections.push(Rejection { index, reason });
                if target.stops {
                    break;
                }
            }
        }
        let Selector { shape, history, appended: mut rows, numbers, .. } = selector;
        assert!(
            history.rows.keys().all(|key| history.effects.removes(table, *key)),
            "a key keeps only one row"
        );
        rows.extend(history.rows.into_values());
        rows.sort_by_key(|it| it.index);
        let partitions = numbers.into_iter().map(|(it, number)| (number, it)).collect_map();
        Selection {
            rows,
            partitions: partitions.into_values().collect(),
            effects: history.effects,
            ..Selection::without_rows(target, shape, rejections)
        }
    }

    pub(super) fn without_rows(
        target: &Target<'_>,
        shape: Shape<'_>,
        rejections: Vec<Rejection>,
    ) -> Selection {
        let mut schema = target.schema.with_columns(shape.columns);
        schema.twins = shape.twins;
        Selection { schema, guesses: shape.inference.guesses, rejections, ..Selection::default() }
    }

    /// The columns that the table must be rewritten for.
    pub(super) fn replaced_columns(&self, target: &Target<'_>) -> Vec<&str> {
        let pairs = self.schema.columns.iter().zip(&target.schema.columns);
        pairs.filter(|(new, old)| iceberg::is_replaced(old, new)).map(|(new, _)| new.name.as_str()).collect()
    }
}
