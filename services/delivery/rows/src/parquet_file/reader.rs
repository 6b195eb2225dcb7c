//! Reads the rows of a file, which other programs may have written.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::{ConvertedType, Repetition};
use parquet::column::reader::{ColumnReader, ColumnReaderImpl};
use parquet::data_type::{DataType, Int96};
use parquet::schema::types::{Type as Node, TypePtr};

use super::ParquetError;
use super::footer::{ParquetFooter, Pieces};
use super::types::{self, Stored};
use crate::fault::shown;
use crate::value::DEPTH_MAX;
use crate::{Column, Row, Type, Value, owned_row};

/// The rows that are decoded in one step.
const BATCH_ROWS: usize = 256;

type Read<T> = Result<T, ParquetError>;

/// The rows of a file in their order. It ends after the first error.
pub struct ParquetReader {
    footer: ParquetFooter,
    pieces: Arc<Pieces>,
    columns: Vec<Column>,
    parts: Vec<(String, Option<Part>)>,
    leaves: Vec<Leaf>,
    groups_left: Range<usize>,
    group_rows_left: usize,
    batch_rows_left: usize,
}

impl ParquetReader {
    /// Reads `columns`, by id if both the column and the file have ids, and otherwise by name. Each row has all of them
    /// in their order, with null for those that the file lacks. A `Json` column gives parsed values.
    pub fn new(file: Bytes, columns: &[Column]) -> Read<ParquetReader> {
        ParquetReader::open(ParquetFooter::parse(&file)?, vec![(0, file)], Some(columns))
    }

    /// Reads all columns of the file.
    pub fn all(file: Bytes) -> Read<ParquetReader> {
        ParquetReader::open(ParquetFooter::parse(&file)?, vec![(0, file)], None)
    }

    /// Reads one row group from the pieces that `ParquetFooter::ranges` names, each with its position in the file.
    pub fn of_group(
        footer: &ParquetFooter,
        group: usize,
        columns: &[Column],
        pieces: Vec<(u64, Bytes)>,
    ) -> Read<ParquetReader> {
        let reader = ParquetReader::open(footer.clone(), pieces, Some(columns))?;
        Ok(ParquetReader { groups_left: group..group + 1, ..reader })
    }

    fn open(
        footer: ParquetFooter,
        pieces: Vec<(u64, Bytes)>,
        wanted: Option<&[Column]>,
    ) -> Read<ParquetReader> {
        let fields = describe_all(footer.fields(), (0, 0), 0, &mut 0)?;
        let columns = match wanted {
            Some(columns) => columns.to_vec(),
            None => fields.iter().map(Field::to_column).collect::<Read<_>>()?,
        };
        let mut leaves = Vec::new();
        let parts = select(&fields, &columns, &mut leaves)?;
        Ok(ParquetReader {
            groups_left: 0..footer.groups(),
            footer,
            pieces: Arc::new(Pieces(pieces)),
            columns,
            parts,
            leaves,
            group_rows_left: 0,
            batch_rows_left: 0,
        })
    }

    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// Of the whole file.
    pub fn rows(&self) -> u64 {
        (0..self.footer.groups()).map(|group| self.footer.group_rows(group)).fold(0, u64::saturating_add)
    }

    /// Unlike `next`, it does not copy the names. Do not call it after an error.
    pub fn next_row(&mut self) -> Read<Option<Row<'_>>> {
        while self.batch_rows_left == 0 {
            if self.group_rows_left == 0 {
                let Some(group) = self.groups_left.next() else { return Ok(None) };
                for leaf in &mut self.leaves {
                    leaf.reader = Some(self.footer.column(group, leaf.position, &self.pieces)?);
                }
                self.group_rows_left = self.footer.group_rows(group).try_into().map_err(|_| damaged())?;
            }
            self.batch_rows_left = self.group_rows_left.min(BATCH_ROWS);
            self.group_rows_left -= self.batch_rows_left;
            self.leaves.iter_mut().try_for_each(|leaf| leaf.load(self.batch_rows_left))?;
        }
        self.batch_rows_left -= 1;
        assemble_fields(&self.parts, &mut self.leaves).map(Some)
    }
}

impl ParquetFooter {
    /// The bytes of the file that `ParquetReader::of_group` needs for these columns.
    pub fn ranges(&self, group: usize, columns: &[Column]) -> Read<Vec<Range<u64>>> {
        let reader = ParquetReader::of_group(self, group, columns, Vec::new())?;
        Ok(self.ranges_at(group, reader.leaves.iter().map(|leaf| leaf.position)))
    }
}

impl Iterator for ParquetReader {
    type Item = Read<Row<'static>>;

    fn next(&mut self) -> Option<Self::Item> {
        let row = self.next_row().map(|row| row.map(owned_row));
        if row.is_err() {
            self.groups_left = 0..0;
            self.group_rows_left = 0;
            self.batch_rows_left = 0;
        }
        row.transpose()
    }
}

fn damaged() -> ParquetError {
    ParquetError("the Parquet file is damaged: its columns do not match its rows".into())
}

#[derive(Clone, Copy, PartialEq)]
enum Nesting {
    Primitive,
    List,
    Map,
    Struct,
}

/// A column of the file.
struct Field {
    name: String,
    id: Option<i32>,
    nesting: Nesting,
    /// The definition level from which it is not null, and the number of lists and maps around it.
    levels: (i16, i16),
    children: Vec<Field>,
    /// For a primitive column of a supported type: its position among those of the file.
    stored: Option<(usize, Stored)>,
}

fn describe_all(
    nodes: &[TypePtr],
    levels: (i16, i16),
    depth: usize,
    position: &mut usize,
) -> Read<Vec<Field>> {
    nodes.iter().map(|node| describe(node, repetition(node), levels, depth + 1, position)).collect()
}

fn repetition(node: &Node) -> Repetition {
    let info = node.get_basic_info();
    if info.has_repetition() { info.repetition() } else { Repetition::REQUIRED }
}

fn describe(
    node: &Node,
    own: Repetition,
    outer: (i16, i16),
    depth: usize,
    position: &mut usize,
) -> Read<Field> {
    if depth > DEPTH_MAX {
        return Err(ParquetError(format!("the Parquet file has columns with more than {DEPTH_MAX} levels")));
    }
    let info = node.get_basic_info();
    let levels = (outer.0 + i16::from(own == Repetition::OPTIONAL), outer.1);
    let entry_levels = (levels.0 + 1, levels.1 + 1);
    let as_element = |node: &Node, position: &mut usize| {
        describe(node, Repetition::REQUIRED, entry_levels, depth + 1, position).map(|element| vec![element])
    };
    let mut stored = None;
    let (nesting, children) = if own == Repetition::REPEATED {
        (Nesting::List, as_element(node, position)?)
    } else if node.is_primitive() {
        stored = Stored::of(node).map(|stored| (*position, stored));
        *position += 1;
        (Nesting::Primitive, Vec::new())
    } else {
        let entries = match node.get_fields() {
            [only] if repetition(only) == Repetition::REPEATED => Some(only),
            _ => None,
        };
        let inner =
            entries.filter(|entries| entries.is_group()).map_or(&[][..], |entries| entries.get_fields());
        match (info.converted_type(), entries) {
            // Older writers have no group around the element.
            (ConvertedType::LIST, Some(entries))
                if inner.len() != 1 || entries.name() == "array" || entries.name().ends_with("_tuple") =>
            {
                (Nesting::List, as_element(entries, position)?)
            }
            (ConvertedType::LIST, Some(_)) => {
                (Nesting::List, describe_all(inner, entry_levels, depth, position)?)
            }
            (ConvertedType::MAP | ConvertedType::MAP_KEY_VALUE, Some(_)) if inner.len() == 2 => {
                (Nesting::Map, describe_all(inner, entry_levels, depth, position)?)
            }
            _ => (Nesting::Struct, describe_all(node.get_fields(), levels, depth, position)?),
        }
    };
    Ok(Field {
        name: node.name().into(),
        id: info.has_id().then(|| info.id()),
        nesting,
        levels,
        children,
        stored,
    })
}

impl Field {
    fn unsupported(&self) -> ParquetError {
        ParquetError(format!("the column {} of the Parquet file has an unsupported type", shown(&self.name)))
    }

    fn to_column(&self) -> Read<Column> {
        let child = |at: usize, name: &str| {
            self.children[at].to_column().map(|own| Column { name: name.into(), ..own })
        };
        let kind = match self.nesting {
            Nesting::Primitive => self.stored.as_ref().ok_or_else(|| self.unsupported())?.1.kind.clone(),
            Nesting::List => Type::List(Box::new(child(0, "element")?)),
            Nesting::Map => Type::Map(Box::new([child(0, "key")?, child(1, "value")?])),
            Nesting::Struct => Type::Struct(self.children.iter().map(Field::to_column).collect::<Read<_>>()?),
        };
        Ok(Column { id: self.id, ..Column::new(&self.name, kind) })
    }
}

/// A column that is read.
struct Part {
    nesting: Nesting,
    levels: (i16, i16),
    /// Never empty. The levels of the first leaf show where the column is null and where its entries end.
    leaves: Range<usize>,
    children: Vec<(String, Option<Part>)>,
    /// Replaces the children if the file has none of them, because only a leaf shows whether a struct is null.
    probe: Option<Box<Part>>,
}

fn select(fields: &[Field], wanted: &[Column], leaves: &mut Vec<Leaf>) -> Read<Vec<(String, Option<Part>)>> {
    let has_ids = fields.iter().any(|field| field.id.is_some());
    let select_one = |column: &Column| {
        let by_id = has_ids && column.id.is_some();
        let field =
            fields.iter().find(|field| if by_id { field.id == column.id } else { field.name == column.name });
        Ok((column.name.clone(), field.map(|field| Part::new(field, &column.kind, leaves)).transpose()?))
    };
    wanted.iter().map(select_one).collect()
}

impl Part {
    fn new(field: &Field, wanted: &Type, leaves: &mut Vec<Leaf>) -> Read<Part> {
        let (start, mut children, mut probe) = (leaves.len(), Vec::new(), None);
        match (field.nesting, wanted) {
            (Nesting::Primitive, _) if !wanted.is_nested() => leaves.push(Leaf::new(field, wanted)?),
            (Nesting::List, Type::List(_)) | (Nesting::Map, Type::Map(_)) => {
                for (child, column) in field.children.iter().zip(wanted.children()) {
                    children.push((String::new(), Some(Part::new(child, &column.kind, leaves)?)));
                }
            }
            (Nesting::Struct, Type::Struct(columns)) => {
                children = select(&field.children, columns, leaves)?;
                if leaves.len() == start {
                    let first = field.children.first().ok_or_else(|| field.unsupported())?;
                    probe = Some(Box::new(Part::new(first, &first.to_column()?.kind, leaves)?));
                }
            }
            _ => {
                let name = shown(&field.name);
                return Err(ParquetError(format!(
                    "the column {name} of the Parquet file is not of type {wanted}"
                )));
            }
        }
        Ok(Part {
            nesting: field.nesting,
            levels: field.levels,
            leaves: start..leaves.len(),
            children,
            probe,
        })
    }

    fn assemble(&self, leaves: &mut [Leaf]) -> Read<Value<'_>> {
        let (first, (defined, repeated)) = (self.leaves.start, self.levels);
        let level = leaves[first].definition()?;
        let skip = |leaves: &mut [Leaf]| leaves[self.leaves.clone()].iter_mut().for_each(|leaf| leaf.at += 1);
        if level < defined {
            skip(leaves);
            return Ok(Value::Null);
        }
        if self.nesting == Nesting::Primitive {
            skip(leaves);
            return leaves[first].values.next().ok_or_else(damaged);
        }
        if self.nesting == Nesting::Struct {
            self.probe.as_ref().map(|probe| probe.assemble(leaves)).transpose()?;
            return assemble_fields(&self.children, leaves).map(Value::Struct);
        }
        let (mut items, mut entries, mut has_more) = (Vec::new(), Vec::new(), level > defined);
        if !has_more {
            skip(leaves);
        }
        while has_more {
            let item = assemble(&self.children[0].1, leaves)?;
            match self.children.get(1) {
                Some((_, value)) => entries.push((item, assemble(value, leaves)?)),
                None => items.push(item),
            }
            has_more = leaves[first].repetitions.get(leaves[first].at).is_some_and(|level| *level > repeated);
        }
        Ok(if self.nesting == Nesting::Map { Value::Map(entries) } else { Value::List(items) })
    }
}

fn assemble<'p>(part: &'p Option<Part>, leaves: &mut [Leaf]) -> Read<Value<'p>> {
    part.as_ref().map_or(Ok(Value::Null), |part| part.assemble(leaves))
}

fn assemble_fields<'p>(parts: &'p [(String, Option<Part>)], leaves: &mut [Leaf]) -> Read<Row<'p>> {
    let mut row = Row::with_capacity(parts.len());
    for (name, part) in parts {
        row.push((name.into(), assemble(part, leaves)?));
    }
    Ok(row)
}

/// A primitive column with its levels and values for the rows of one batch.
struct Leaf {
    name: String,
    position: usize,
    stored: Stored,
    wanted: Type,
    has_definitions: bool,
    reader: Option<ColumnReader>,
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    at: usize,
    values: std::vec::IntoIter<Value<'static>>,
}

impl Leaf {
    fn new(field: &Field, wanted: &Type) -> Read<Leaf> {
        let (position, mut stored) = field.stored.clone().ok_or_else(|| field.unsupported())?;
        // Writers differ in these annotations, and the table's type decides.
        if let (Type::Timestamp { .. }, Type::Timestamp { .. })
        | (Type::Bytes | Type::String | Type::Json, Type::Bytes | Type::String | Type::Json)
        | (Type::Bytes, Type::Uuid) = (&stored.kind, wanted)
        {
            stored.kind = wanted.clone();
        }
        Ok(Leaf {
            name: field.name.clone(),
            position,
            stored,
            wanted: wanted.clone(),
            has_definitions: field.levels.0 > 0,
            reader: None,
            definitions: Vec::new(),
            repetitions: Vec::new(),
            at: 0,
            values: Vec::new().into_iter(),
        })
    }

    fn definition(&self) -> Read<i16> {
        if self.has_definitions { self.definitions.get(self.at).copied().ok_or_else(damaged) } else { Ok(0) }
    }

    fn load(&mut self, rows: usize) -> Read<()> {
        let (stored, mut reader) = (self.stored.clone(), self.reader.take().ok_or_else(damaged)?);
        let integer = |signed: i128, unsigned: i128| {
            types::from_integer(
                &stored.kind,
                if stored.is_unsigned { unsigned } else { signed },
                stored.unit_nanos,
            )
        };
        let bytes = |bytes: &[u8]| types::from_bytes(&stored.kind, bytes).map(Value::into_owned);
        match &mut reader {
            ColumnReader::BoolColumnReader(from) => {
                self.read(from, rows, |value| Some(Value::Boolean(value)))
            }
            ColumnReader::Int32ColumnReader(from) => {
                self.read(from, rows, |value| integer(value.into(), value.cast_unsigned().into()))
            }
            ColumnReader::Int64ColumnReader(from) => {
                self.read(from, rows, |value| integer(value.into(), value.cast_unsigned().into()))
            }
            ColumnReader::Int96ColumnReader(from) => self.read(from, rows, |value| integer(nanos(&value), 0)),
            ColumnReader::FloatColumnReader(from) => self.read(from, rows, |value| Some(Value::Float(value))),
            ColumnReader::DoubleColumnReader(from) => {
                self.read(from, rows, |value| Some(Value::Double(value)))
            }
            ColumnReader::ByteArrayColumnReader(from) => self.read(from, rows, |value| bytes(value.data())),
            ColumnReader::FixedLenByteArrayColumnReader(from) => {
                self.read(from, rows, |value| bytes(value.data()))
            }
        }?;
        self.reader = Some(reader);
        Ok(())
    }

    fn read<T: DataType>(
        &mut self,
        from: &mut ColumnReaderImpl<T>,
        rows: usize,
        decode: impl Fn(T::T) -> Option<Value<'static>>,
    ) -> Read<()> {
        let mut raw = Vec::new();
        (self.definitions, self.repetitions, self.at) = (Vec::new(), Vec::new(), 0);
        if from.read_records(rows, Some(&mut self.definitions), Some(&mut self.repetitions), &mut raw)?.0
            != rows
        {
            return Err(damaged());
        }
        let keeps_value = self.stored.kind == self.wanted || self.wanted == Type::Json;
        let convert = |value: Value<'static>| match keeps_value {
            true => Some(value),
            false => value.fit_primitive(&self.wanted).map(Value::into_owned),
        };
        let values: Option<Vec<_>> = raw.into_iter().map(|raw| convert(decode(raw)?)).collect();
        let (name, wanted) = (shown(&self.name), &self.wanted);
        let misfit = || {
            ParquetError(format!("the column {name} of the Parquet file has a value that is not a {wanted}"))
        };
        self.values = values.ok_or_else(misfit)?.into_iter();
        Ok(())
    }
}

/// Spark's default timestamp has the nanoseconds of the day, and then the Julian day. Before 1970, Arrow writes negative
/// nanoseconds.
fn nanos(value: &Int96) -> i128 {
    const EPOCH_DAY: i128 = 2_440_588;
    let part = |at: usize| i128::from(value.data()[at]);
    (part(2) - EPOCH_DAY) * 86_400_000_000_000 + i128::from((part(1) << 32 | part(0)) as i64)
}
