//! The values of the open row group, by column.
//!
//! Each column lists the slots in which it is not null. A slot is a row, a value of the enclosing struct, or an entry of
//! the enclosing list or map. A null therefore costs nothing, and a column can be added at any time. Parquet's
//! definition and repetition levels are computed only when the group is written.

use std::mem::take;

use bytes::Bytes;
use parquet::basic::{Repetition, Type as Physical};
use parquet::column::writer::ColumnWriter;
use parquet::data_type::ByteArray;
use parquet::errors::{ParquetError, Result as Written};
use parquet::file::properties::WriterPropertiesPtr;
use parquet::file::writer::SerializedRowGroupWriter;
use parquet::schema::types::{ColumnDescPtr, TypePtr};

use super::levels::Levels;
use super::pages::Strings;
use super::slots::Slots;
use super::{SAMPLE_VALUES, is_worth_a_dictionary, types};
use crate::column::{find_from, is_same_name};
use crate::fault::Fault;
use crate::fit::{misfit, no_column, null_key};
use crate::{Column, Row, Type, Value};

/// The memory of a value, without its text.
const VALUE_BYTES: usize = 12;

pub(super) struct Buffer {
    column: Column,
    is_required: bool,
    slots: Slots,
    /// For each value, where its entries or bytes end.
    ends: Vec<u32>,
    data: Data,
    children: Vec<Buffer>,
}

/// A row group that is being written.
pub(super) struct Group<'a> {
    pub(super) writer: SerializedRowGroupWriter<'a, Vec<u8>>,
    /// The primitive columns that it still lacks.
    pub(super) columns: std::vec::IntoIter<ColumnDescPtr>,
    pub(super) properties: WriterPropertiesPtr,
    /// Gets the number of NaNs in each column.
    pub(super) nans: &'a mut Vec<u64>,
}

impl Group<'_> {
    pub(super) fn close(self) -> Written<()> {
        self.writer.close().map(drop)
    }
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
    let (mut next, mut filled) = (0, 0);
    for (name, value) in row.iter().filter(|(_, value)| !value.is_null()) {
        let at = find_from(fields, &mut next, |field| is_same_name(&field.column.name, name))
            .ok_or_else(|| no_column(name))?;
        let field = &mut fields[at];
        if field.slots.ends_with(slot) {
            return Err(Fault::new("the name occurs twice").in_field(name));
        }
        if field.push_usual(slot, value, size_bytes).is_none() {
            field.push(slot, value, size_bytes).map_err(|fault| fault.in_field(name))?;
        }
        filled += 1;
    }
    if filled == fields.len() {
        return Ok(());
    }
    match fields.iter().find(|field| field.is_required && !field.slots.ends_with(slot)) {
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
                for slot in buffer.slots.iter() {
                    let value =
                        buffer.value(slot).ok_or_else(|| Fault::new("a buffered value is invalid"))?;
                    changed.push(slot, &value, size_bytes)?;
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
            slots: Slots::default(),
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

    /// Like `push`, for the most frequent pairs of a type and a value. None, without a change, for other pairs.
    #[inline(always)]
    fn push_usual(&mut self, slot: u32, value: &Value, size_bytes: &mut usize) -> Option<()> {
        match (value, &self.column.kind, &mut self.data) {
            (Value::String(text), Type::String, Data::Bytes(data)) => {
                self.ends.push((data.len() + text.len()).try_into().ok()?);
                data.extend_from_slice(text.as_bytes());
                *size_bytes += text.len();
            }
            (Value::Long(value), Type::Long, Data::Long(data)) => data.push(*value),
            (Value::Long(value), Type::Int, Data::Int(data)) => data.push((*value).try_into().ok()?),
            (Value::Boolean(value), _, Data::Boolean(data)) => data.push(*value),
            (Value::Number(_) | Value::Double(_), _, Data::Double(data)) => data.push(value.exact_double()?),
            (
                Value::Timestamp { micros, has_zone },
                Type::Timestamp { has_zone: wanted },
                Data::Long(data),
            ) if has_zone == wanted => data.push(*micros),
            _ => return None,
        }
        *size_bytes += VALUE_BYTES;
        self.slots.push(slot);
        Some(())
    }

    /// After an error the caller must `truncate`.
    fn push(&mut self, slot: u32, value: &Value, size_bytes: &mut usize) -> Result<(), Fault> {
        if value.is_null() {
            return if self.is_required { Err(required()) } else { Ok(()) };
        }
        if self.push_usual(slot, value, size_bytes).is_some() {
            return Ok(());
        }
        *size_bytes += VALUE_BYTES;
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

    fn push_primitive(&mut self, value: &Value, size_bytes: &mut usize) -> Option<()> {
        let kind = &self.column.kind;
        if let Data::Bytes(data) = &mut self.data {
            let start = data.len();
            match kind {
                Type::Json => value.write_json(data),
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
        match (&mut self.data, value.fit_primitive(&self.column.kind)?) {
            (Data::Int(data), Value::Long(value)) => data.push(value.try_into().ok()?),
            (Data::Int(data), Value::Date { days }) => data.push(days),
            (Data::Int(data), Value::Decimal { unscaled, .. }) => data.push(unscaled.try_into().ok()?),
            (Data::Long(data), Value::Long(value)) => data.push(value),
            (Data::Long(data), Value::Time { micros } | Value::Timestamp { micros, .. }) => data.push(micros),
            (Data::Long(data), Value::Decimal { unscaled, .. }) => data.push(unscaled.try_into().ok()?),
            (Data::Float(data), Value::Float(value)) => data.push(value),
            (Data::Double(data), Value::Double(value)) => data.push(value),
            _ => return None,
        }
        Some(())
    }

    /// Keeps the values of the slots below `slot_end`.
    pub(super) fn truncate(&mut self, slot_end: u32) {
        self.slots.keep_below(slot_end);
        let count = self.slots.len();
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
        let Some(index) = self.slots.position(slot) else { return Some(Value::Null) };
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
            sample.is_empty() || is_worth_a_dictionary(sample.chunk_by(T::eq).count(), sample.len())
        }
        let range = |at: usize| self.start(at) as usize..self.ends[at] as usize;
        let has_repeats = match &self.data {
            Data::Nested => return self.children.iter().for_each(|child| child.find_repeating(repeats)),
            Data::Boolean(_) => true,
            Data::Int(data) => has_repeats(data.iter().map(|value| i64::from(*value))),
            Data::Long(data) => has_repeats(data.iter().copied()),
            Data::Float(data) => has_repeats(data.iter().map(|value| i64::from(value.to_bits()))),
            Data::Double(data) => has_repeats(data.iter().map(|value| value.to_bits().cast_signed())),
            // `Strings` decides for each row group.
            Data::Bytes(_) if types::physical(&self.column.kind) == Physical::BYTE_ARRAY => false,
            Data::Bytes(data) => has_repeats((0..self.ends.len()).map(|at| &data[range(at)])),
        };
        repeats.push(has_repeats);
    }

    /// Writes the primitive columns and empties the buffers.
    pub(super) fn write(&mut self, outer: &Levels, group: &mut Group<'_>) -> Written<()> {
        self.write_values(outer, group)?;
        self.slots = Slots::default();
        recycle(&mut self.ends);
        match &mut self.data {
            Data::Nested => {}
            Data::Boolean(data) => recycle(data),
            Data::Int(data) => recycle(data),
            Data::Long(data) => recycle(data),
            Data::Float(data) => recycle(data),
            Data::Double(data) => recycle(data),
            Data::Bytes(data) => recycle(data),
        }
        Ok(())
    }

    fn write_values(&mut self, outer: &Levels, group: &mut Group<'_>) -> Written<()> {
        let ends = &self.ends;
        let mut levels = if self.is_required { outer.clone() } else { outer.of_optional(&self.slots) };
        if matches!(self.data, Data::Nested) {
            if !matches!(self.column.kind, Type::Struct(_)) {
                levels = levels.of_entries(ends);
            }
            return self.children.iter_mut().try_for_each(|child| child.write(&levels, group));
        }
        let column = group.columns.next().expect("the schema has the columns of the buffers");
        group.nans.push(match &self.data {
            Data::Float(data) => data.iter().filter(|value| value.is_nan()).count() as u64,
            Data::Double(data) => data.iter().filter(|value| value.is_nan()).count() as u64,
            _ => 0,
        });
        if let (Data::Bytes(data), Physical::BYTE_ARRAY) = (&self.data, column.physical_type()) {
            let (chunk, closed) = Strings { bytes: data, ends }.encode(&levels, column, &group.properties)?;
            return group.writer.append_column(&chunk, closed);
        }
        let mut writer = group.writer.next_column()?.expect("the schema has this column");
        let arrays = |data: &mut Vec<u8>| {
            let (bytes, mut start) = (Bytes::from(take(data)), 0);
            ends.iter().map(move |end| {
                ByteArray::from(bytes.slice(std::mem::replace(&mut start, *end as usize)..*end as usize))
            })
        };
        match (&mut self.data, writer.untyped()) {
            (Data::Boolean(data), ColumnWriter::BoolColumnWriter(out)) => {
                levels.write(data.iter().copied(), out)
            }
            (Data::Int(data), ColumnWriter::Int32ColumnWriter(out)) => {
                levels.write(data.iter().copied(), out)
            }
            (Data::Long(data), ColumnWriter::Int64ColumnWriter(out)) => {
                levels.write(data.iter().copied(), out)
            }
            (Data::Float(data), ColumnWriter::FloatColumnWriter(out)) => {
                levels.write(data.iter().copied(), out)
            }
            (Data::Double(data), ColumnWriter::DoubleColumnWriter(out)) => {
                levels.write(data.iter().copied(), out)
            }
            (Data::Bytes(data), ColumnWriter::FixedLenByteArrayColumnWriter(out)) => {
                levels.write(arrays(data).map(Into::into), out)
            }
            _ => unreachable!("the buffer and the schema have the same physical type"),
        }?;
        writer.close()
    }
}

/// Keeps the memory for a row group like the last one.
fn recycle<T>(values: &mut Vec<T>) {
    values.shrink_to(values.len() * 2);
    values.clear();
}
