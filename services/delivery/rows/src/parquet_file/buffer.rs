//! The values of the open row group, by column.
//!
//! Each column lists the slots in which it is not null. A slot is a row, a value of the enclosing struct, or an entry of
//! the enclosing list or map. A null therefore costs nothing, and a column can be added at any time. Parquet's
//! definition and repetition levels are computed only when the group is written.

use parquet::basic::{Repetition, Type as Physical};
use parquet::errors::{ParquetError, Result as Written};
use parquet::schema::types::TypePtr;

use super::levels::Levels;
use super::pages::Values;
use super::slots::Slots;
use super::types;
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
    /// See `Values`.
    bytes: Vec<u8>,
    /// For each value, where its entries end, or its bytes if their number varies.
    ends: Vec<u32>,
    children: Vec<Buffer>,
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
            bytes: Vec::new(),
            ends: Vec::new(),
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

    fn values(&self) -> Values<'_> {
        Values { bytes: &self.bytes, ends: &self.ends, width: types::width(&self.column.kind) }
    }

    /// Like `push`, for the most frequent pairs of a type and a value. None, without a change, for other pairs.
    #[inline(always)]
    fn push_usual(&mut self, slot: u32, value: &Value, size_bytes: &mut usize) -> Option<()> {
        let bytes = &mut self.bytes;
        match (value, &self.column.kind) {
            (Value::String(text), Type::String) => {
                self.ends.push((bytes.len() + text.len()).try_into().ok()?);
                bytes.extend_from_slice(text.as_bytes());
                *size_bytes += text.len();
            }
            (Value::Long(value), Type::Long) => bytes.extend_from_slice(&value.to_le_bytes()),
            (Value::Long(value), Type::Int) => {
                bytes.extend_from_slice(&i32::try_from(*value).ok()?.to_le_bytes())
            }
            (Value::Boolean(value), Type::Boolean) => bytes.push((*value).into()),
            (Value::Number(_) | Value::Double(_), Type::Double) => {
                bytes.extend_from_slice(&value.exact_double()?.to_le_bytes())
            }
            (Value::Timestamp { micros, has_zone }, Type::Timestamp { has_zone: wanted })
                if has_zone == wanted =>
            {
                bytes.extend_from_slice(&micros.to_le_bytes())
            }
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
        if self.column.kind.is_nested() {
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
        let (kind, bytes) = (&self.column.kind, &mut self.bytes);
        let (start, width) = (bytes.len(), types::width(kind));
        let is_array = matches!(types::physical(kind), Physical::BYTE_ARRAY | Physical::FIXED_LEN_BYTE_ARRAY);
        match kind {
            Type::Json => value.write_json(bytes),
            _ => match value.fit_primitive(kind)? {
                Value::String(text) => bytes.extend_from_slice(text.as_bytes()),
                Value::Bytes(own) => bytes.extend_from_slice(&own),
                Value::Uuid(own) => bytes.extend(own),
                Value::Decimal { unscaled, .. } if is_array => {
                    bytes.extend(&unscaled.to_be_bytes()[16 - width..])
                }
                Value::Decimal { unscaled, .. } => bytes.extend(&unscaled.to_le_bytes()[..width]),
                Value::Long(number)
                | Value::Time { micros: number }
                | Value::Timestamp { micros: number, .. } => bytes.extend(&number.to_le_bytes()[..width]),
                Value::Date { days } => bytes.extend(days.to_le_bytes()),
                Value::Float(number) => bytes.extend(number.to_le_bytes()),
                Value::Double(number) => bytes.extend(number.to_le_bytes()),
                _ => return None,
            },
        }
        if is_array {
            *size_bytes += bytes.len() - start;
        }
        if width == 0 {
            self.ends.push(bytes.len().try_into().ok()?);
        }
        Some(())
    }

    /// Keeps the values of the slots below `slot_end`.
    pub(super) fn truncate(&mut self, slot_end: u32) {
        self.slots.keep_below(slot_end);
        let count = self.slots.len();
        self.ends.truncate(count);
        let end =
            if matches!(self.column.kind, Type::Struct(_)) { count } else { self.values().start(count) };
        self.bytes.truncate(end);
        self.children.iter_mut().for_each(|child| child.truncate(end as u32));
    }

    fn value(&self, slot: u32) -> Option<Value<'_>> {
        let Some(index) = self.slots.position(slot) else { return Some(Value::Null) };
        let (kind, children, values) = (&self.column.kind, &self.children, self.values());
        let range = || values.start(index) as u32..self.ends[index];
        Some(match kind {
            Type::List(_) => Value::List(range().map(|at| children[0].value(at)).collect::<Option<_>>()?),
            Type::Map(_) => {
                let entries = range().map(|at| children[0].value(at).zip(children[1].value(at)));
                Value::Map(entries.collect::<Option<_>>()?)
            }
            Type::Struct(_) => {
                let mut row = Row::new();
                for child in children {
                    let value = Some(child.value(index as u32)?).filter(|value| !value.is_null());
                    row.extend(value.map(|value| (child.column.name.as_str().into(), value)));
                }
                Value::Struct(row)
            }
            _ => types::from_plain(kind, values.get(index))?,
        })
    }

    /// Passes the primitive columns to `out`, and empties the buffers.
    pub(super) fn write(
        &mut self,
        outer: &Levels,
        out: &mut impl FnMut(Values<'_>, &Levels) -> Written<()>,
    ) -> Written<()> {
        let mut levels = if self.is_required { outer.clone() } else { outer.of_optional(&self.slots) };
        if matches!(self.column.kind, Type::List(_) | Type::Map(_)) {
            levels = levels.of_entries(&self.ends);
        }
        self.children.iter_mut().try_for_each(|child| child.write(&levels, out))?;
        if !self.column.kind.is_nested() {
            out(self.values(), &levels)?;
        }
        self.slots = Slots::default();
        recycle(&mut self.ends);
        recycle(&mut self.bytes);
        Ok(())
    }
}

/// Keeps the memory for a row group like the last one.
fn recycle<T>(values: &mut Vec<T>) {
    values.shrink_to(values.len() * 2);
    values.clear();
}
