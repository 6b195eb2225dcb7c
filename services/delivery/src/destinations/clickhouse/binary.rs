//! Rows in the variants of the format `RowBinary`. The server's parsers of text would round some numbers.

use jiff::civil::Time;
use rows::{Row, Value};

use crate::destinations::tables::TableColumn;
use crate::destinations::tables::cell::{Cell, EPOCH, Kind};

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Format {
    /// A byte before each field says whether it has a value.
    #[default]
    WithDefaults,
    /// The server checks the types, so it cannot misread rows while another task widens a column.
    WithTypes,
}

impl Format {
    pub(super) fn name(self) -> &'static str {
        match self {
            Format::WithDefaults => "RowBinaryWithDefaults",
            Format::WithTypes => "RowBinaryWithNamesAndTypes",
        }
    }

    pub(super) fn write_header(self, columns: &[&TableColumn], out: &mut Vec<u8>) {
        if self == Format::WithTypes {
            write_length(columns.len(), out);
            columns.iter().for_each(|column| write_text(&column.name, out));
            columns.iter().for_each(|column| write_text(&column.sql_type, out));
        }
    }

    pub(super) fn before_value(self) -> &'static [u8] {
        if self == Format::WithDefaults { &[0] } else { &[] }
    }

    /// Without a `DEFAULT`, the server would store 0 in an enum, which no query can read.
    fn write_missing(self, column: &TableColumn, out: &mut Vec<u8>) {
        if self == Format::WithDefaults && column.has_default {
            return out.push(1);
        }
        out.extend(self.before_value());
        write_default(&column.kind, out);
    }
}

pub(super) fn is_written(column: &TableColumn) -> bool {
    !matches!(column.kind, Kind::Unwritable | Kind::Generated)
}

/// It has a field for each column of the table, which is empty unless the column is written.
#[derive(Clone, Default)]
pub(super) struct BinaryRow {
    pub(super) bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl BinaryRow {
    pub(super) fn new(format: Format, columns: &[TableColumn], cells: Vec<Option<Cell<'_>>>) -> BinaryRow {
        let mut row = BinaryRow { bytes: Vec::new(), ends: Vec::with_capacity(columns.len()) };
        for (column, cell) in columns.iter().zip(cells) {
            match (&column.kind, cell) {
                _ if !is_written(column) => {}
                (_, None) | (Kind::Defaulted(_), Some(Cell::Null)) => {
                    format.write_missing(column, &mut row.bytes)
                }
                (kind, Some(cell)) => {
                    row.bytes.extend(format.before_value());
                    write(kind, &cell, &mut row.bytes);
                }
            }
            row.ends.push(row.bytes.len());
        }
        row
    }

    /// From the server's `RowBinary` of each column. An empty one gets its default.
    pub(super) fn of_values(format: Format, columns: &[TableColumn], values: Vec<Vec<u8>>) -> BinaryRow {
        let mut row = BinaryRow::default();
        for (column, value) in columns.iter().zip(values) {
            if is_written(column) && value.is_empty() {
                format.write_missing(column, &mut row.bytes);
            } else if is_written(column) {
                row.bytes.extend(format.before_value());
                row.bytes.extend(value);
            }
            row.ends.push(row.bytes.len());
        }
        row
    }

    fn field(&self, at: usize) -> &[u8] {
        &self.bytes[at.checked_sub(1).map_or(0, |before| self.ends[before])..self.ends[at]]
    }

    /// The members of a field that is the text of a JSON object.
    pub(super) fn object(&self, format: Format, at: usize, kind: &Kind) -> Option<Row<'_>> {
        let mut bytes = self.field(at).strip_prefix(format.before_value())?;
        if matches!(kind, Kind::Nullable(_)) {
            bytes = bytes.strip_prefix(&[0])?;
        }
        let length_end = bytes.iter().position(|byte| byte & 0x80 == 0)?;
        let Ok(Value::Struct(members)) = rows::parse_json(&bytes[length_end + 1..]) else { return None };
        Some(members)
    }

    /// These columns as `RowBinary`. They must have values.
    pub(super) fn values(&self, format: Format, columns: &[usize]) -> Vec<u8> {
        columns
            .iter()
            .flat_map(|at| self.field(*at).iter().skip(format.before_value().len()))
            .copied()
            .collect()
    }

    /// Takes these columns, which must be sorted, from another row.
    pub(super) fn with(&self, columns: &[usize], other: &BinaryRow) -> BinaryRow {
        let mut row = BinaryRow::default();
        for at in 0..self.ends.len() {
            row.bytes.extend(if columns.binary_search(&at).is_ok() {
                other.field(at)
            } else {
                self.field(at)
            });
            row.ends.push(row.bytes.len());
        }
        row
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes.len() + size_of_val(self.ends.as_slice())
    }
}

pub(super) fn write_text(text: &str, out: &mut Vec<u8>) {
    write_length(text.len(), out);
    out.extend(text.as_bytes());
}

fn decimal_bytes(precision: i64) -> usize {
    4 << (usize::from(precision > 9) + usize::from(precision > 18))
}

/// The default of the type.
fn write_default(kind: &Kind, out: &mut Vec<u8>) {
    let zeros = match kind {
        Kind::Nullable(_) | Kind::Defaulted(_) => return write(kind, &Cell::Null, out),
        Kind::Tuple(members) => return members.iter().for_each(|(_, kind)| write_default(kind, out)),
        Kind::Enum { values, .. } => {
            return write(kind, &Cell::Integer(values.first().map_or(0, |it| it.1.into())), out);
        }
        Kind::JsonObject => return write_text("{}", out),
        Kind::Integer { bytes, .. }
        | Kind::Date { bytes, .. }
        | Kind::Timestamp { bytes, .. }
        | Kind::Bytes { length: Some(bytes) } => *bytes,
        Kind::Decimal(Some((precision, _))) => decimal_bytes(*precision),
        Kind::Float | Kind::Address { is_v6: false } => 4,
        Kind::Double => 8,
        Kind::Uuid | Kind::Address { is_v6: true } => 16,
        // False, or a length.
        _ => 1,
    };
    out.resize(out.len() + zeros, 0);
}

fn write_length(mut length: usize, out: &mut Vec<u8>) {
    while length >= 0x80 {
        out.push(length as u8 | 0x80);
        length >>= 7;
    }
    out.push(length as u8);
}

/// `kind` has made the cell.
fn write(kind: &Kind, cell: &Cell<'_>, out: &mut Vec<u8>) {
    let mut integer = |number: i128, bytes: usize| out.extend(&number.to_le_bytes()[..bytes]);
    match (kind, cell) {
        (Kind::Defaulted(kind), Cell::Null) => write_default(kind, out),
        (Kind::Defaulted(kind), _) => write(kind, cell, out),
        (_, Cell::Null) => out.push(1),
        (Kind::Nullable(kind), _) => {
            out.push(0);
            write(kind, cell, out);
        }
        (_, Cell::Boolean(flag)) => out.push((*flag).into()),
        (_, Cell::Float(number)) => out.extend(number.to_le_bytes()),
        (_, Cell::Double(number)) => out.extend(number.to_le_bytes()),
        (_, Cell::Uuid(number)) => out.extend(number.rotate_left(64).to_le_bytes()),
        (Kind::Integer { bytes, .. } | Kind::Enum { bytes, .. }, Cell::Integer(number)) => {
            integer(*number, *bytes)
        }
        (Kind::Decimal(Some((precision, scale))), Cell::Decimal(digits, _)) => {
            integer(digits.unscaled(*scale).expect("the number fits 38 digits"), decimal_bytes(*precision));
        }
        (Kind::Date { bytes, .. }, Cell::Date(date)) => {
            integer(
                (date.to_datetime(Time::midnight()).duration_since(EPOCH).as_hours() / 24).into(),
                *bytes,
            );
        }
        (Kind::Timestamp { digits, bytes, .. }, Cell::Timestamp(time)) => {
            integer(time.duration_since(EPOCH).as_nanos() / 10_i128.pow(9 - digits), *bytes);
        }
        (Kind::Bytes { length }, Cell::Bytes(bytes)) => {
            if length.is_none() {
                write_length(bytes.len(), out);
            }
            out.extend(&**bytes);
        }
        (Kind::Array(kind), Cell::Array(items)) => {
            write_length(items.len(), out);
            items.iter().for_each(|item| write(kind, item, out));
        }
        (Kind::Tuple(members), Cell::Array(items)) => {
            members.iter().zip(items).for_each(|((_, kind), item)| write(kind, item, out));
        }
        (Kind::JsonObject, Cell::Text(text)) => write_text(text, out),
        (Kind::Address { .. }, Cell::Bytes(bytes)) => out.extend(&**bytes),
        (Kind::Map(kinds), Cell::Map(entries)) => {
            write_length(entries.len(), out);
            for (kind, cell) in entries.iter().flat_map(|entry| kinds.iter().zip(entry)) {
                write(kind, cell, out);
            }
        }
        _ => unreachable!("no type of ClickHouse makes this cell"),
    }
}
