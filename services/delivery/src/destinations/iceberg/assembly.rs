//! Builds the selected rows from their records and from stored values, and writes them one file at a time.

use std::collections::{BTreeMap, BTreeSet};

use iceberg::{Partition, Place, Table};
use protocol::CollectMap;
use rows::{Column, Row, RowError, Value};

use super::files::{FILE_BYTES_MAX, Files};
use super::history::{Draft, Source};
use super::origin::is_origin;
use super::selection::{Selection, Target};
use super::shape::Shape;
use crate::batch::share_thread;
use crate::changes::Change;
use crate::destination::{Failure, Rejection};

/// For the stored values that are in memory at the same time.
const STORED_BYTES_MAX: usize = 16 << 20;

struct Assembly<'a> {
    target: &'a Target<'a>,
    selection: &'a Selection,
    shape: Shape<'a>,
    stored: BTreeMap<Place, Row<'static>>,
    rejections: Vec<Rejection>,
}

/// Returns the rejections that only a complete row reveals. The files are useless if there are any.
pub(super) async fn write(
    target: &Target<'_>,
    table: &Table,
    selection: &Selection,
    files: &mut Files<'_>,
) -> Result<Vec<Rejection>, Failure> {
    let shape = target.fixed_shape(&selection.schema);
    let mut assembly = Assembly { target, selection, shape, stored: BTreeMap::new(), rejections: Vec::new() };
    let waiting = selection.rows.iter().filter_map(|it| Some((it.place()?, it))).collect_map();
    let mut ready: Vec<_> = selection.rows.iter().filter(|it| it.place().is_none()).collect();
    assert_eq!(waiting.len() + ready.len(), selection.rows.len(), "no two rows continue one stored row");
    let mut places: BTreeSet<_> = waiting.keys().copied().collect();
    let columns = assembly.stored_columns();
    while !ready.is_empty() || !places.is_empty() {
        assembly.stored.clear();
        assembly.stored = table.take_rows(&mut places, &columns, STORED_BYTES_MAX).await?;
        ready.extend(assembly.stored.keys().map(|place| waiting[place]));
        assembly.write_rows(std::mem::take(&mut ready), files).await?;
    }
    Ok(assembly.rejections)
}

impl<'a> Assembly<'a> {
    fn stored_columns(&self) -> Vec<Column> {
        let rows = &self.selection.rows;
        let needs_all = rows.iter().any(|it| matches!(it.base, Source::Stored(_)));
        let kept = rows.iter().flat_map(|it| &it.kept).map(|it| it.0.as_str());
        let names: BTreeSet<_> = kept
            .chain(self.target.settings.fitting.overflow.as_deref())
            .map(|it| self.shape.column_name(it))
            .collect();
        let is_needed =
            |it: &&Column| !is_origin(&it.name) && (needs_all || names.contains(it.name.as_str()));
        self.target.schema.columns.iter().filter(is_needed).cloned().collect()
    }

    async fn write_rows(&mut self, drafts: Vec<&Draft>, files: &mut Files<'_>) -> Result<(), Failure> {
        let mut partitions: BTreeMap<Partition, Vec<&Draft>> = BTreeMap::new();
        for draft in drafts {
            share_thread(draft.index).await;
            let partition = match draft.partition {
                Some(number) => Ok(self.selection.partitions[number].clone()),
                None => self.row(draft).and_then(|row| self.target.spec.partition(&row, &[])),
            };
            match partition {
                Ok(partition) => partitions.entry(partition).or_default().push(draft),
                Err(RowError(reason)) => self.rejections.push(Rejection { index: draft.index, reason }),
            }
        }
        for (partition, drafts) in partitions {
            let mut writer = self.selection.schema.writer();
            for draft in drafts {
                share_thread(draft.index).await;
                if let Err(RowError(reason)) = self.row(draft).and_then(|row| writer.push(&row)) {
                    self.rejections.push(Rejection { index: draft.index, reason });
                }
                if writer.size_bytes() >= FILE_BYTES_MAX {
                    files
                        .add(
                            partition.clone(),
                            std::mem::replace(&mut writer, self.selection.schema.writer()),
                        )
                        .await?;
                }
            }
            files.add(partition, writer).await?;
        }
        Ok(())
    }

    fn row_of_record(&mut self, index: usize) -> Result<Row<'a>, RowError> {
        let (Change::Append { mut row, columns } | Change::Upsert { mut row, columns, .. }) =
            self.target.change(index)?
        else {
            return Err(RowError("the record has no row".to_owned()));
        };
        self.shape.follow(&mut row, columns);
        Ok(row)
    }

    /// The overflow column has the value if its own column could not hold it.
    fn stored_value(&self, place: Place, field: &str) -> Option<Value<'static>> {
        let row = &self.stored[&place];
        let name = self.shape.column_name(field);
        let overflow = self.target.put_aside(row);
        let aside =
            overflow.into_iter().flat_map(|it| it.into_row("")).find(|it| it.0 == name || it.0 == field);
        match (rows::field(row, name), aside) {
            (Some(value), Some((_, aside))) => Some(rows::joined(value.clone(), aside.into_owned())),
            (None, Some((_, aside))) => Some(aside.into_owned()),
            (value, None) => value.cloned(),
        }
    }

    fn row(&mut self, draft: &Draft) -> Result<Row<'a>, RowError> {
        self.shape.twins = self.selection.schema.twins[..draft.twins].to_vec();
        let mut row = match draft.base {
            Source::Record(index) => self.row_of_record(index)?,
            Source::Stored(place) => self.stored[&place].clone(),
        };
        let mut earlier = BTreeMap::new();
        for (name, source) in &draft.kept {
            let value = match *source {
                Source::Stored(place) => self.stored_value(place, name),
                Source::Record(index) => {
                    let fields = earlier.remove(&index).map_or_else(|| self.row_of_record(index), Ok)?;
                    let fields = earlier.entry(index).or_insert(fields);
                    fields
                        .iter()
                        .find(|it| self.target.settings.is_same_name(&it.0, name))
                        .map(|it| it.1.clone())
                }
            };
            row.extend(value.map(|value| (name.clone().into(), value)));
        }
        if draft.base != Source::Record(draft.index)
            && let Change::Move { mut to, .. } = self.target.change(draft.index)?
        {
            self.shape.key_of(&mut to, &self.target.key_columns)?;
            row.retain(|(name, _)| to.iter().all(|it| !self.target.settings.is_same_name(&it.0, name)));
            row.extend(to);
        }
        self.shape.fit(&mut row, None, self.target.has_schema(draft.index))?;
        self.target.origin.add_to(&mut row, &self.target.batch.records[draft.index]);
        Ok(row)
    }
}
