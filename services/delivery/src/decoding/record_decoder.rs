//! Decodes the records of one batch, without I/O.

use std::borrow::Cow;
use std::sync::Arc;

use rows::{Column, Expression, Mapping, Row, RowError, Value};
use schemas::framing::{Framed, SchemaId};

use super::connect::{ConnectJson, Envelope, Known};
use super::framing::Part;
use super::markers::{Markers, unify_placeholders};
use super::memo::Memo;
use super::settings::{KeyFormat, Settings};
use super::{BatchSchemas, text_or_bytes};
use crate::batch::{Decoded, Decoder, Record};
use crate::changes::Mode;

/// Each row of an expanded record has a copy of its headers.
const COPIED_HEADER_BYTES_MAX: usize = 16 << 20;

/// The decoder of one batch. The default reads plain JSON and that of Kafka Connect.
#[derive(Clone, Default)]
pub struct RecordDecoder {
    topic: String,
    settings: Settings,
    schemas: BatchSchemas,
    connect: Arc<ConnectJson>,
    shapes: Arc<Memo<Shape>>,
}

/// The columns that the settings make of those of a schema.
struct Shape {
    /// The address of the schema's columns, which live as long as the decoder.
    input: Option<usize>,
    envelope: Envelope,
    is_event: bool,
    columns: Vec<Column>,
}

/// A value with the types of its schema.
struct Input<'a> {
    value: Value<'a>,
    columns: Option<&'a [Column]>,
    envelope: Envelope,
}

impl RecordDecoder {
    pub(super) fn new(topic: &str, settings: Settings, schemas: BatchSchemas) -> RecordDecoder {
        let connect = Arc::new(ConnectJson::new(settings.mapping));
        RecordDecoder { topic: topic.to_owned(), settings, schemas, connect, shapes: Arc::default() }
    }

    /// Reads JSON, and knows no schema ids.
    pub fn json() -> RecordDecoder {
        RecordDecoder::default()
    }

    /// The ids whose records are rejected, and that of `schema.subject`. They may differ when the batch is repeated.
    pub fn unusable_ids(&self) -> impl Iterator<Item = SchemaId> {
        let unusable =
            self.schemas.by_id.iter().filter(|(_, schema)| schema.is_err()).map(|((_, id), _)| *id);
        unusable.chain(self.schemas.named.as_ref().map(|(id, _)| *id))
    }

    /// Whether a record can become several rows.
    pub fn may_expand(&self) -> bool {
        self.settings.expands
    }

    /// One record for each row. None if there is at most one, which `value` gives for the record itself.
    pub fn expand(&self, record: &Record) -> Result<Option<Vec<Record>>, RowError> {
        let Some(expression) = self.expression(record).filter(|_| self.may_expand()) else { return Ok(None) };
        let Some(Input { mut value, envelope, .. }) = self.input(record)? else { return Ok(None) };
        let markers = Markers::read(&self.settings, &mut value, envelope);
        let outputs = expression.run_all(value)?;
        if outputs.len() <= 1 {
            return Ok(None);
        }
        let header_bytes: usize =
            record.headers.iter().map(|header| size_of_val(header) + header.0.len()).sum();
        if header_bytes * outputs.len() > COPIED_HEADER_BYTES_MAX {
            return Err(RowError(format!(
                "the record has too many headers to become {} rows",
                outputs.len()
            )));
        }
        let records = (0..).zip(outputs).map(|(number, mut output)| {
            envelope.remove_from(&mut output);
            markers.apply_to(&mut output)?;
            let mut packed = Vec::new();
            rows::pack(&output, &mut packed);
            Ok(Record { value: Some(packed.into_boxed_slice().into()), row: Some(number), ..record.clone() })
        });
        records.collect::<Result<_, _>>().map(Some)
    }

    /// The rows of an expanded record have passed it already.
    fn expression(&self, record: &Record) -> Option<&Expression> {
        self.settings.expression.as_deref().filter(|_| record.row.is_none())
    }

    /// None for a tombstone.
    #[inline]
    fn input<'a>(&'a self, record: &'a Record) -> Result<Option<Input<'a>>, RowError> {
        let Some(data) = &record.value else { return Ok(None) };
        let (mut value, columns) = match self.settings.framing.split(record, Part::Value)? {
            Some(framed) => self.with_schema(framed, Part::Value)?,
            None if record.row.is_some() => (rows::unpack(data)?, None),
            None => {
                if self.settings.mapping != Mapping::Basic
                    && let Some((payload, schema)) = self.connect.read(data)?
                {
                    return self.of_connect(payload, schema);
                }
                let mut value = rows::parse_json(data)?;
                let named = self.schemas.named.as_ref().filter(|_| !self.settings.has_fixed_columns);
                let columns = named.map(|(_, named)| named.decoder.convert(&mut value));
                (value, columns.transpose()?)
            }
        };
        self.settings.null_structs.apply(&mut value, columns.unwrap_or_default());
        Ok(Some(Input { value, columns, envelope: Envelope::Absent }))
    }

    /// An expression such as `.payload` gets the envelope, unless the row itself has a field of that name.
    fn of_connect<'a>(
        &self,
        mut payload: Value<'a>,
        schema: Option<&'a Known>,
    ) -> Result<Option<Input<'a>>, RowError> {
        if payload.is_null() {
            return Ok(None);
        }
        let columns = schema.map(|known| known.schema.columns()).filter(|columns| !columns.is_empty());
        self.settings.null_structs.apply(&mut payload, columns.unwrap_or_default());
        let is_own = |name: &&str| matches!(&payload, Value::Struct(row) if rows::field(row, name).is_some());
        let wanted = &self.settings.envelope_fields;
        if wanted.iter().all(is_own) {
            return Ok(Some(Input { value: payload, columns, envelope: Envelope::Absent }));
        }
        let schema = schema.filter(|_| wanted.contains(&"schema"));
        let schema = schema.map_or(Ok(Value::Null), |known| rows::parse_json(known.text.as_bytes()))?;
        let value = Value::Struct(vec![("schema".into(), schema), ("payload".into(), payload)]);
        Ok(Some(Input { value, columns, envelope: Envelope::InInput }))
    }

    fn with_schema<'a>(
        &'a self,
        framed: Framed<'a>,
        part: Part,
    ) -> Result<(Value<'a>, Option<&'a [Column]>), RowError> {
        let loaded = match self.schemas.by_id.get(&(part, framed.id)) {
            Some(Ok(loaded)) => loaded,
            unusable => {
                let reason = unusable.and_then(|it| it.as_ref().err()).map_or("it is not loaded", |it| &it.0);
                let name = if part == Part::Key { "key" } else { "value" };
                return Err(RowError(format!(
                    "cannot use schema {} of the {name}: {reason}; if the {name} has no schema, change the \
                     setting schemas",
                    framed.id
                )));
            }
        };
        let (value, columns) = match framed.payload(loaded.format) {
            Cow::Borrowed(payload) => loaded.decoder.decode(payload)?,
            Cow::Owned(payload) => {
                let (value, columns) = loaded.decoder.decode(&payload)?;
                (value.into_owned(), columns)
            }
        };
        Ok((value, Some(columns)))
    }

    /// Without room for another shape, the values decide the columns.
    fn shaped_columns(
        &self,
        schema: Option<&[Column]>,
        envelope: Envelope,
        is_event: bool,
    ) -> Option<&[Column]> {
        let input = schema.map(|columns| columns.as_ptr().addr());
        let known = self
            .shapes
            .iter()
            .find(|shape| shape.input == input && shape.envelope == envelope && shape.is_event == is_event);
        let shape = known.or_else(|| {
            let columns = self.settings.shape_columns(schema, envelope, is_event);
            self.shapes.push(Shape { input, envelope, is_event, columns }).ok()
        })?;
        Some(&shape.columns[..]).filter(|columns| !columns.is_empty())
    }

    fn key_value<'a>(&'a self, record: &'a Record, data: &'a [u8]) -> Result<Value<'a>, RowError> {
        match self.settings.key_format {
            KeyFormat::Text => return Ok(text_or_bytes(data)),
            KeyFormat::Integer => return integer_key(data),
            KeyFormat::Auto => {}
        }
        if let Some(framed) = self.settings.framing.split(record, Part::Key)? {
            return Ok(self.with_schema(framed, Part::Key)?.0);
        }
        if self.settings.reads_connect_json()
            && let Some((payload, _)) = self.connect.read(data)?
        {
            return Ok(payload);
        }
        Ok(plain_key(data))
    }
}

impl Decoder for RecordDecoder {
    fn value<'a>(&'a self, record: &'a Record) -> Result<Decoded<'a>, RowError> {
        let Some(Input { mut value, mut columns, mut envelope }) = self.input(record)? else {
            return Ok(Decoded::Tombstone);
        };
        if let Some(expression) = self.expression(record) {
            let markers = Markers::read(&self.settings, &mut value, envelope);
            let Some(output) = expression.run(value)? else { return Ok(Decoded::Filtered) };
            value = output;
            envelope = envelope.remove_from(&mut value);
            markers.apply_to(&mut value)?;
        } else if self.settings.follows_placeholders {
            unify_placeholders(&mut value);
        }
        let mut name = "value";
        // Release 0.2 reads Connect's JSON after the expression.
        let is_read_late = self.settings.mapping == Mapping::Basic && self.settings.mode != Mode::Append;
        if is_read_late
            && columns.is_none()
            && let Some((payload, _)) = self.connect.take_payload(&mut value)?
        {
            if payload.is_null() {
                return Ok(Decoded::Tombstone);
            }
            value = payload;
            name = "key";
        }
        let mut row = value.into_row(name);
        let has_own_columns = self.settings.has_own_columns();
        if has_own_columns {
            let metadata = self.settings.metadata.fields(&self.topic, self, record)?;
            self.settings.shape_row(&mut row, metadata)?;
        }
        if has_own_columns || (columns.is_some() && self.settings.removes_columns()) {
            columns = self.shaped_columns(columns, envelope, self.settings.is_event(&row));
        }
        Ok(Decoded::Row { row, columns })
    }

    fn key<'a>(&'a self, record: &'a Record) -> Result<Option<Row<'a>>, RowError> {
        let Some(data) = &record.key else { return Ok(None) };
        let value = self.key_value(record, data)?;
        if value.is_null() && self.settings.mapping != Mapping::Basic {
            return Ok(None);
        }
        let mut key = value.into_row("key");
        self.settings.convert(&mut key)?;
        Ok(Some(key))
    }

    fn apply_declarations(&self, key: &mut Row<'_>) -> Result<(), RowError> {
        self.settings.convert(key)
    }

    fn unfiltered<'a>(&'a self, record: &'a Record) -> Option<Row<'a>> {
        if self.settings.expands || self.settings.routes_by_field {
            return None;
        }
        let Input { mut value, envelope, .. } = self.input(record).ok()??;
        envelope.remove_from(&mut value);
        Some(value.into_row("value"))
    }

    fn declared_columns(&self) -> Result<Vec<Column>, RowError> {
        let named = self.schemas.named.as_ref().map(|(_, named)| named.decoder.columns()).transpose()?;
        let mut columns = named.unwrap_or_default().to_vec();
        if columns.is_empty() && self.settings.declarations.is_empty() {
            return Err(RowError("columns.fixed needs columns in schema.subject or column.types".to_owned()));
        }
        self.settings.metadata.add_to(&mut columns);
        Ok(self.settings.declarations.columns(&columns))
    }

    fn has_expression(&self) -> bool {
        self.settings.expression.is_some()
    }

    fn is_other_json(&self, record: &Record) -> bool {
        let only_filters = self.settings.expression.as_ref().is_none_or(|it| it.only_filters());
        if only_filters && record.row.is_none() {
            let is_object = record.value.as_ref().is_none_or(|it| it.trim_ascii_end().ends_with(b"}"));
            return !is_object && !self.has_schema(record);
        }
        let Ok(Some(Input { value, .. })) = self.input(record) else { return false };
        let output = match self.expression(record) {
            Some(expression) => expression.run(value).unwrap_or_default(),
            None => Some(value),
        };
        output.is_some_and(|it| !matches!(it, Value::Struct(_)))
    }

    fn has_schema(&self, record: &Record) -> bool {
        matches!(self.settings.framing.split(record, Part::Value), Ok(Some(_)))
            || (self.settings.reads_connect_json() && self.connect.schema_of(record).is_some())
    }

    fn sql_type(&self, record: &Record, field: &str) -> Option<&str> {
        if self.settings.mapping != Mapping::All || self.settings.declared.iter().any(|it| it.name == field) {
            return None;
        }
        let is_event = self.settings.mode == Mode::Debezium;
        let in_event = ["after", field];
        let mut paths = [&in_event[..], &in_event[1..]].into_iter().skip(usize::from(!is_event));
        let sql_type = match self.settings.framing.split(record, Part::Value).ok()? {
            Some(framed) => {
                let loaded = self.schemas.by_id.get(&(Part::Value, framed.id))?.as_ref().ok()?;
                paths.find_map(|path| loaded.decoder.sql_type(path))?
            }
            None => {
                let known = self.connect.schema_of(record)?;
                paths.find_map(|path| known.schema.sql_type(path))?
            }
        };
        if self.expression(record).is_none_or(Expression::only_filters) {
            return Some(sql_type);
        }
        // A field that the expression has computed has no column.
        let Ok(Decoded::Row { columns: Some(columns), .. }) = self.value(record) else { return None };
        let after = columns.iter().find(|column| is_event && column.name == "after");
        after
            .map_or(columns, |after| after.kind.children())
            .iter()
            .any(|it| it.name == field)
            .then_some(sql_type)
    }
}

/// Only an object is read as JSON. Otherwise the keys `1`, `"1"` and `1.0` would become one, or get different types.
fn plain_key(data: &[u8]) -> Value<'_> {
    if data.trim_ascii_start().starts_with(b"{")
        && let Ok(object) = rows::parse_json(data)
    {
        return object;
    }
    text_or_bytes(data)
}

/// As Java's serializers write it.
fn integer_key(data: &[u8]) -> Result<Value<'static>, RowError> {
    let number = rows::from_big_endian(data).filter(|_| matches!(data.len(), 2 | 4 | 8));
    let number =
        number.ok_or_else(|| RowError("key.format=integer needs a key of 2, 4 or 8 bytes".to_owned()))?;
    Ok(Value::Long(number as i64))
}
