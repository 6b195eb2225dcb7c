//! The values of the open row group, by column.
//!
//! Each column lists the slots in which it is not null. A slot is a row, a value of the enclosing struct, or an entry of
//! the enclosing list or map. A null therefore costs nothing, and a column can be added at any time. Parquet's
//! definition and repetition levels are computed only when the group is written.

use std::mem::take;

use bytes::Bytes;
use parquet::basic::{Repetition, Type as Physical};
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::data_type::{ByteArray, DataType};
use parquet::errors::{ParquetError, Result as Written};
use parquet::file::writer::SerializedRowGroupWriter;
use parquet::schema::types::TypePtr;

use super::types;
use crate::column::find_from;
use crate::fault::Fault;
use crate::fit::{misfit, no_column, null_key};
use crate::{Column, Row, Type, Value};

const SAMPLE_VALUES: usize = 2048;

pub(super) struct Buffer {
    column: Column,
    is_required: bool,
    slots: Vec<u32>,
    /// For each value, where its entries or bytes end.
    ends: Vec<u32>,
    data: Data,
    children: Vec<Buffer>,
}

enum Data {
    Nested,
    Boolean(Vec<bool>),
    Int(Vec<i32>),
    Long(Vec<i64>),
    Float(Vec<f32>),
    Double(Vec<f64>),
    Bytes(Vec<u8>),
}

/// Adds the fields of a row or struct in one slot, and their size to `size_bytes`.
pub(super) fn push_fields(
    fields: &mut [Buffer],
    slot: u32,
    row: &Row,
    size_bytes: &mut usize,
) -> Result<(), Fault> {
    let mut next = 0;
    for (name, value) in row.iter().filter(|(_, value)| !value.is_null()) {
        let at = find_from(fields, &mut next, |field| field.column.name == *name)
            .ok_or_else(|| no_column(name))?;
        if fields[at].slots.last() == Some(&slot) {
            return Err(Fault::new("the name occurs twice").in_field(name));
        }
        fields[at].push(slot, value, size_bytes).map_err(|fault| fault.in_field(name))?;
    }
    match fields.iter().find(|field| field.is_required && field.slots.last() != Some(&slot)) {
        Some(field) => Err(required().in_field(&field.column.name)),
        None => Ok(()),
    }
}

fn required() -> Fault {
    Fault::new("the column requires a value")
}

/// Gives buffers with values the columns that have grown from theirs.
pub(super) fn reshape(
    buffers: &mut Vec<Buffer>,
    columns: &[Column],
    size_bytes: &mut usize,
) -> Result<(), Fault> {
    for (buffer, column) in
        buffers.iter_mut().zip(columns).filter(|(buffer, column)| buffer.column != **column)
    {
        match (&buffer.column.kind, &column.kind) {
            (Type::List(_), Type::List(_))
            | (Type::Map(_), Type::Map(_))
            | (Type::Struct(_), Type::Struct(_)) => {
                reshape(&mut buffer.children, column.kind.children(), size_bytes)?;
                buffer.column = column.clone();
            }
            _ => {
                let mut changed = Buffer { is_required: buffer.is_required, ..Buffer::new(column) };
                for slot in &buffer.slots {
                    let value =
                        buffer.value(*slot).ok_or_else(|| Fault::new("a buffered value is invalid"))?;
                    changed.push(*slot, &value, size_bytes)?;
                }
                *buffer = changed;
            }
        }
    }
    buffers.extend(columns[buffers.len()..].iter().map(Buffer::new));
    Ok(())
}

impl Buffer {
    pub(super) fn new(column: &Column) -> Buffer {
        let data = match types::physical(&column.kind) {
            _ if column.kind.is_nested() => Data::Nested,
            Physical::BOOLEAN => Data::Boolean(Vec::new()),
            Physical::INT32 => Data::Int(Vec::new()),
            Physical::INT64 => Data::Long(Vec::new()),
            Physical::FLOAT => Data::Float(Vec::new()),
            Physical::DOUBLE => Data::Double(Vec::new()),
            _ => Data::Bytes(Vec::new()),
        };
        let mut children: Vec<_> = column.kind.children().iter().map(Buffer::new).collect();
        // Readers recognize lists and maps by these names.
        match &column.kind {
            Type::List(_) => children[0].column.name = "element".into(),
            Type::Map(_) => {
                (children[0].column.name, children[1].column.name) = ("key".into(), "value".into());
                children[0].is_required = true;
            }
            _ => {}
        }
        Buffer {
            column: column.clone(),
            is_required: false,
            slots: Vec::new(),
            ends: Vec::new(),
            data,
            children,
        }
    }

    pub(super) fn require(&mut self, ids: &[i32]) {
        self.is_required |= self.column.id.is_some_and(|id| ids.contains(&id));
        self.children.iter_mut().for_each(|child| child.require(ids));
    }

    pub(super) fn schema(&self) -> Written<TypePtr> {
        let repetition = if self.is_required { Repetition::REQUIRED } else { Repetition::OPTIONAL };
        if !self.column.kind.is_nested() {
            return types::primitive(&self.column, repetition);
        }
        if self.children.is_empty() {
            return Err(ParquetError::General(format!("the struct {} has no fields", self.column.name)));
        }
        types::group(
            &self.column,
            repetition,
            self.children.iter().map(Buffer::schema).collect::<Written<_>>()?,
        )
    }

    fn start(&self, index: usize) -> u32 {
        index.checked_sub(1).map_or(0, |before| self.ends[before])
    }

    /// After an error the caller must `truncate`.
    fn push(&mut self, slot: u32, value: &Value, size_bytes: &mut usize) -> Result<(), Fault> {
        if value.is_null() {
            return if self.is_required { Err(required()) } else { Ok(()) };
        }
        *size_bytes += 12;
        if matches!(self.data, Data::Nested) {
            self.push_nested(value, size_bytes)?;
        } else {
            self.push_primitive(value, size_bytes).ok_or_else(|| misfit(value, &self.column.kind))?;
        }
        self.slots.push(slot);
        Ok(())
    }

    fn push_nested(&mut self, value: &Value, size_bytes: &mut usize) -> Result<(), Fault> {
        let (first, children) = (self.ends.last().copied().unwrap_or(0), &mut self.children);
        let count = match (&self.column.kind, value) {
            (Type::Struct(_), Value::Struct(row)) => {
                return push_fields(children, self.slots.len() as u32, row, size_bytes);
            }
            (Type::List(_), Value::List(items)) => {
                for (at, item) in items.iter().enumerate() {
                    children[0]
                        .push(first + at as u32, item, size_bytes)
                        .map_err(|fault| fault.in_item(at))?;
                }
                items.len()
            }
            (Type::Map(_), Value::Map(entries)) => {
                for (slot, (key, value)) in (first..).zip(entries) {
                    if key.is_null() {
                        return Err(null_key());
                    }
                    children[0].push(slot, key, size_bytes)?;
                    children[1].push(slot, value, size_bytes).map_err(|fault| fault.in_field(&key.text()))?;
                }
                entries.len()
            }
            (Type::Map(entry), Value::Struct(row)) if entry[0].kind == Type::String => {
                for (slot, (name, value)) in (first..).zip(row) {
                    children[0].push(slot, &Value::String((**name).into()), size_bytes)?;
                    children[1].push(slot, value, size_bytes).map_err(|fault| fault.in_field(name))?;
                }
                row.len()
            }
            (kind, _) => return Err(misfit(value, kind)),
        };
        // An entry that is null has levels too.
        *size_bytes += 4 * count;
        self.ends.push(first + count as u32);
        Ok(())
    }

    #[inline]
    fn push_primitive(&mut self, value: &Value, size_bytes: &mut usize) -> Option<()> {
        let kind = &self.column.kind;
        if let Data::Bytes(data) = &mut self.data {
            let start = data.len();
            match (kind, value) {
                (Type::String, Value::String(text)) => data.extend_from_slice(text.as_bytes()),
                (Type::Json, _) => value.write_json(data),
                _ => match (value.fit_primitive(kind)?, kind) {
                    (Value::String(text), _) => data.extend_from_slice(text.as_bytes()),
                    (Value::Bytes(bytes), _) => data.extend_from_slice(&bytes),
                    (Value::Uuid(bytes), _) => data.extend(bytes),
                    (Value::Decimal { unscaled, .. }, Type::Decimal { precision, .. }) => {
                        data.extend(&unscaled.to_be_bytes()[16 - types::decimal_bytes(*precision)..]);
                    }
                    _ => return None,
                },
            }
            *size_bytes += data.len() - start;
            self.ends.push(data.len().try_into().ok()?);
            return Some(());
        }
        match (&mut self.data, kind, value) {
            (Data::Long(data), Type::Long, Value::Long(value)) => data.push(*value),
            (Data::Int(data), Type::Int, Value::Long(value)) => data.push((*value).try_into().ok()?),
            (Data::Boolean(data), _, Value::Boolean(value)) => data.push(*value),
            (Data::Double(data), _, _) => data.push(value.exact_double()?),
            _ => return self.push_converted(value),
        }
        Some(())
    }

    fn push_converted(&mut self, value: &Value) -> Option<()> {
        match (&mut self.data, value.fit_primitive(&self.column.kind)?) {
            (Data::Int(data), Value::Long(value)) => data.push(value.try_into().ok()?),
            (Data::Int(data), Value::Date { days }) => data.push(days),
            (Data::Int(data), Value::Decimal { unscaled, .. }) => data.push(unscaled.try_into().ok()?),
            (Data::Long(data), Value::Long(value)) => data.push(value),
            (Data::Long(data), Value::Time { micros } | Value::Timestamp { micros, .. }) => data.push(micros),
            (Data::Long(data), Value::Decimal { unscaled, .. }) => data.push(unscaled.try_into().ok()?),
            (Data::Float(data), Value::Float(value)) => data.push(value),
            _ => return None,
        }
        Some(())
    }

    /// Keeps the values of the slots below `slot_end`.
    pub(super) fn truncate(&mut self, slot_end: u32) {
        let count = self.slots.partition_point(|slot| *slot < slot_end);
        self.slots.truncate(count);
        self.ends.truncate(count);
        let end = self.ends.last().copied().unwrap_or(0);
        match &mut self.data {
            Data::Nested => {
                let end = if matches!(self.column.kind, Type::Struct(_)) { count as u32 } else { end };
                self.children.iter_mut().for_each(|child| child.truncate(end));
            }
            Data::Boolean(data) => data.truncate(count),
            Data::Int(data) => data.truncate(count),
            Data::Long(data) => data.truncate(count),
            Data::Float(data) => data.truncate(count),
            Data::Double(data) => data.truncate(count),
            Data::Bytes(data) => data.truncate(end as usize),
        }
    }

    fn value(&self, slot: u32) -> Option<Value<'_>> {
        let Ok(index) = self.slots.binary_search(&slot) else { return Some(Value::Null) };
        let (kind, children) = (&self.column.kind, &self.children);
        let range = || self.start(index)..self.ends[index];
        Some(match (&self.data, kind) {
            (Data::Boolean(data), _) => Value::Boolean(data[index]),
            (Data::Int(data), _) => types::from_integer(kind, data[index].into(), 1000)?,
            (Data::Long(data), _) => types::from_integer(kind, data[index].into(), 1000)?,
            (Data::Float(data), _) => Value::Float(data[index]),
            (Data::Double(data), _) => Value::Double(data[index]),
            (Data::Bytes(data), _) => {
                types::from_bytes(kind, &data[range().start as usize..range().end as usize])?
            }
            (_, Type::List(_)) => {
                Value::List(range().map(|at| children[0].value(at)).collect::<Option<_>>()?)
            }
            (_, Type::Map(_)) => {
                let entries = range().map(|at| children[0].value(at).zip(children[1].value(at)));
                Value::Map(entries.collect::<Option<_>>()?)
            }
            _ => {
                let mut row = Row::new();
                for child in children {
                    let value = Some(child.value(index as u32)?).filter(|value| !value.is_null());
                    row.extend(value.map(|value| (child.column.name.as_str().into(), value)));
                }
                Value::Struct(row)
            }
        })
    }

    /// Appends for each primitive column whether its first values repeat often enough for a dictionary.
    pub(super) fn find_repeating(&self, repeats: &mut Vec<bool>) {
        fn has_repeats<T: Ord>(values: impl Iterator<Item = T>) -> bool {
            let mut sample: Vec<T> = values.take(SAMPLE_VALUES).collect();
            sample.sort_unstable();
            sample.is_empty() || sample.windows(2).filter(|it| it[0] == it[1]).count() * 16 > sample.len()
        }
        let range = |at: usize| self.start(at) as usize..self.ends[at] as usize;
        let has_repeats = match &self.data {
            Data::Nested => return self.children.iter().for_each(|child| child.find_repeating(repeats)),
            Data::Boolean(_) => true,
            Data::Int(data) => has_repeats(data.iter().map(|value| i64::from(*value))),
            Data::Long(data) => has_repeats(data.iter().copied()),
            Data::Float(data) => has_repeats(data.iter().map(|value| i64::from(value.to_bits()))),
            Data::Double(data) => has_repeats(data.iter().map(|value| value.to_bits().cast_signed())),
            Data::Bytes(data) => has_repeats((0..self.ends.len()).map(|at| &data[range(at)])),
        };
        repeats.push(has_repeats);
    }

    /// Writes the primitive columns and empties the buffers. Appends the number of NaNs in each to `nans`.
    pub(super) fn write(
        &mut self,
        outer: &Levels,
        group: &mut SerializedRowGroupWriter<'_, Vec<u8>>,
        nans: &mut Vec<u64>,
    ) -> Written<()> {
        let (slots, ends) = (take(&mut self.slots), take(&mut self.ends));
        let mut levels = if self.is_required { outer.clone() } else { outer.of_optional(&slots) };
        if matches!(self.data, Data::Nested) {
            if !matches!(self.column.kind, Type::Struct(_)) {
                levels = levels.of_entries(&ends);
            }
            return self.children.iter_mut().try_for_each(|child| child.write(&levels, group, nans));
        }
        let mut writer = group.next_column()?.expect("the schema has the columns of the buffers");
        nans.push(match &self.data {
            Data::Float(data) => data.iter().filter(|value| value.is_nan()).count() as u64,
            Data::Double(data) => data.iter().filter(|value| value.is_nan()).count() as u64,
            _ => 0,
        });
        let arrays = |data: &mut Vec<u8>| {
            let (bytes, mut start) = (Bytes::from(take(data)), 0);
            ends.iter().map(move |end| {
                ByteArray::from(bytes.slice(std::mem::replace(&mut start, *end as usize)..*end as usize))
            })
        };
        match (&mut self.data, writer.untyped()) {
            (Data::Boolean(data), ColumnWriter::BoolColumnWriter(out)) => levels.write(take(data), out),
            (Data::Int(data), ColumnWriter::Int32ColumnWriter(out)) => levels.write(take(data), out),
            (Data::Long(data), ColumnWriter::Int64ColumnWriter(out)) => levels.write(take(data), out),
            (Data::Float(data), ColumnWriter::FloatColumnWriter(out)) => levels.write(take(data), out),
            (Data::Double(data), ColumnWriter::DoubleColumnWriter(out)) => levels.write(take(data), out),
            (Data::Bytes(data), ColumnWriter::ByteArrayColumnWriter(out)) => levels.write(arrays(data), out),
            (Data::Bytes(data), ColumnWriter::FixedLenByteArrayColumnWriter(out)) => {
                levels.write(arrays(data).map(Into::into), out)
            }
            _ => unreachable!("the buffer and the schema have the same physical type"),
        }?;
        writer.close()
    }
}

/// Parquet's levels down to one column. The positions whose definition level is `defined` have a value.
#[derive(Clone, Default)]
pub(super) struct Levels {
    definitions: Vec<i16>,
    /// Empty outside of lists and maps.
    repetitions: Vec<i16>,
    defined: i16,
    repeated: i16,
}

impl Levels {
    pub(super) fn of_rows(rows: u32) -> Levels {
        Levels { definitions: vec![0; rows as usize], ..Levels::default() }
    }

    fn of_optional(&self, slots: &[u32]) -> Levels {
        let (mut levels, mut slots) = (self.clone(), slots.iter().peekable());
        for (slot, level) in (0..).zip(levels.definitions.iter_mut().filter(|level| **level == self.defined))
        {
            *level += i16::from(slots.next_if_eq(&&slot).is_some());
        }
        Levels { defined: self.defined + 1, ..levels }
    }

    fn of_entries(&self, ends: &[u32]) -> Levels {
        let mut levels =
            Levels { defined: self.defined + 1, repeated: self.repeated + 1, ..Levels::default() };
        let (mut ends, mut start) = (ends.iter(), 0);
        for (at, level) in self.definitions.iter().enumerate() {
            let end =
                if *level == self.defined { *ends.next().expect("each list has an end") } else { start };
            let length = levels.definitions.len() + (end - start).max(1) as usize;
            levels.definitions.resize(length, *level + i16::from(end > start));
            levels.repetitions.push(self.repetitions.get(at).copied().unwrap_or(0));
            levels.repetitions.resize(length, levels.repeated);
            start = end;
        }
        levels
    }

    /// Writes in small batches, because the library needs 32 bytes for each string. A batch ends with a row.
    fn write<T: DataType>(
        &self,
        values: impl IntoIterator<Item = T::T>,
        out: &mut ColumnWriterImpl<'_, T>,
    ) -> Written<()> {
        let (mut values, mut batch, mut start) = (values.into_iter(), Vec::new(), 0);
        while start < self.definitions.len() {
            let mut end = self.definitions.len().min(start + 1024);
            while self.repetitions.get(end).is_some_and(|level| *level > 0) {
                end += 1;
            }
            let definitions = &self.definitions[start..end];
            batch.clear();
            batch.extend(
                values.by_ref().take(definitions.iter().filter(|level| **level == self.defined).count()),
            );
            out.write_batch(
                &batch,
                (self.defined > 0).then_some(definitions),
                self.repetitions.get(start..end),
            )?;
            start = end;
        }
        Ok(())
    }
}
