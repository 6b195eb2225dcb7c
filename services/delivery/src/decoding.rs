//! Turns records into rows: plain JSON, or the formats of a schema registry, and then the jq expression.
//!
//! `Decoding` loads the schemas of a batch before the batch is written, so that `RecordDecoder` needs no I/O.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use admin::registry::{RegistryClient, RegistryError};
use futures_util::future::BoxFuture;
use rows::{Column, Expression, Row, RowError, SchemaDecoder, Value};
use schemas::framing::{Framed, FramingError, KEY_HEADER, SchemaId, VALUE_HEADER};
use schemas::{Format, Origin, Schema};

use crate::batch::{Decoded, Decoder, Record};
use crate::destination::Failure;

/// The schemas in memory. A record that needs a further one in the same batch is a dead letter.
const SCHEMAS_MAX: usize = 1000;
/// After this many unusable ids, a batch asks the registry for no further one. Binary data can have any number of them.
const UNUSABLE_MAX: usize = 1000;

/// Where the schemas of records come from.
pub trait SchemaSource: Send + Sync {
    /// `subject` selects the context of a numeric id.
    fn schema<'a>(&'a self, id: SchemaId, subject: &'a str) -> BoxFuture<'a, Result<Schema, LoadError>>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoadError {
    /// The schema is unknown or invalid. Its records become dead letters.
    Unusable(String),
    /// The batch waits.
    Failed(Failure),
}

impl SchemaSource for RegistryClient {
    fn schema<'a>(&'a self, id: SchemaId, subject: &'a str) -> BoxFuture<'a, Result<Schema, LoadError>> {
        Box::pin(async move {
            let resolved = self.load(id, Some(subject)).await.map_err(|error| classify(&error))?;
            resolved.parse(Origin::Stored).map_err(|error| LoadError::Unusable(error.to_string()))
        })
    }
}

/// A 404 without the registry's own code comes from a wrong URL, which must not turn all records into dead letters.
fn classify(error: &RegistryError) -> LoadError {
    let text = error.to_string();
    if matches!(error, RegistryError::Schema(_)) || (error.is_not_found() && error.code() != Some(404)) {
        LoadError::Unusable(text)
    } else if error.is_transient() {
        LoadError::Failed(Failure::Unavailable(text))
    } else {
        LoadError::Failed(Failure::Refused(text))
    }
}

/// The setting `schemas`: the parts of a record that may have a schema id. Other binary data can look like one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Framing {
    #[default]
    KeysAndValues,
    Values,
    None,
}

/// A key and a value with the same id may be in different contexts of the registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Key,
    Value,
}

impl Framing {
    /// None if the part has no schema id. JSON text never starts like one.
    fn split(self, record: &Record, part: Part) -> Result<Option<Framed<'_>>, RowError> {
        let (data, name) = match (part, self) {
            (Part::Key, Framing::KeysAndValues) => (&record.key, KEY_HEADER),
            (Part::Value, Framing::KeysAndValues | Framing::Values) => (&record.value, VALUE_HEADER),
            _ => return Ok(None),
        };
        let Some(data) = data else { return Ok(None) };
        let header = record.headers.iter().rfind(|(key, _)| key == name);
        // Small integers from Java's serializers start like this, and no schema has the id 0.
        if part == Part::Key && header.is_none() && data.get(..5).is_none_or(|start| start == [0; 5]) {
            return Ok(None);
        }
        match Framed::split(data, header.and_then(|(_, value)| value.as_deref())) {
            Ok(framed) => Ok(Some(framed)),
            Err(FramingError::NoId) => Ok(None),
            Err(error) => Err(RowError(error.to_string())),
        }
    }
}

struct Loaded {
    format: Format,
    decoder: SchemaDecoder,
}

/// The decoder of one batch. The default reads plain JSON.
#[derive(Clone, Default)]
pub struct RecordDecoder {
    framing: Framing,
    expression: Option<Arc<Expression>>,
    schemas: BTreeMap<(Part, SchemaId), Result<Arc<Loaded>, RowError>>,
}

impl RecordDecoder {
    /// Reads plain JSON, and knows no schemas.
    pub fn json() -> RecordDecoder {
        RecordDecoder::default()
    }

    /// The ids whose records are rejected. They may be registered before the batch is repeated.
    pub fn unusable_ids(&self) -> impl Iterator<Item = SchemaId> {
        self.schemas.iter().filter(|(_, schema)| schema.is_err()).map(|((_, id), _)| *id)
    }

    fn with_schema<'a>(
        &'a self,
        framed: Framed<'a>,
        part: Part,
    ) -> Result<(Value<'a>, Option<&'a [Column]>), RowError> {
        let loaded = match self.schemas.get(&(part, framed.id)) {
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
}

impl Decoder for RecordDecoder {
    fn value<'a>(&'a self, record: &'a Record) -> Result<Decoded<'a>, RowError> {
        let Some(data) = &record.value else { return Ok(Decoded::Tombstone) };
        let (mut value, mut columns) = match self.framing.split(record, Part::Value)? {
            Some(framed) => self.with_schema(framed, Part::Value)?,
            None => (rows::parse_json(data)?, None),
        };
        if let Some(expression) = &self.expression {
            let Some(output) = expression.run(value)? else { return Ok(Decoded::Filtered) };
            value = output;
            columns = columns.filter(|_| expression.only_filters());
        }
        Ok(Decoded::Row { row: value.into_row("value"), columns })
    }

    fn has_expression(&self) -> bool {
        self.expression.is_some()
    }

    fn key<'a>(&'a self, record: &'a Record) -> Result<Option<Row<'a>>, RowError> {
        let Some(data) = &record.key else { return Ok(None) };
        let value = match self.framing.split(record, Part::Key)? {
            Some(framed) => self.with_schema(framed, Part::Key)?.0,
            None => plain_key(data),
        };
        Ok(Some(value.into_row("key")))
    }
}

/// Only an object is read as JSON. Otherwise the keys `1`, `"1"` and `1.0` would become one, or get different types.
fn plain_key(data: &[u8]) -> Value<'_> {
    if data.trim_ascii_start().starts_with(b"{")
        && let Ok(object) = rows::parse_json(data)
    {
        return object;
    }
    str::from_utf8(data).map_or(Value::Bytes(data.into()), |text| Value::String(text.into()))
}

/// Makes the decoders of one task, and caches their schemas.
pub struct Decoding {
    topic: String,
    framing: Framing,
    expression: Option<Arc<Expression>>,
    source: Option<Arc<dyn SchemaSource>>,
    cache: BTreeMap<(Part, SchemaId), Arc<Loaded>>,
}

impl Decoding {
    pub fn new(
        topic: &str,
        framing: Framing,
        expression: Option<Arc<Expression>>,
        source: Option<Arc<dyn SchemaSource>>,
    ) -> Decoding {
        Decoding { topic: topic.to_owned(), framing, expression, source, cache: BTreeMap::new() }
    }

    /// Loads the schemas of these records. An unknown id is requested again for each batch.
    pub async fn decoder(&mut self, records: &[Record]) -> Result<RecordDecoder, Failure> {
        let mut schemas = BTreeMap::new();
        let mut usable = 0;
        for record in records {
            for part in [Part::Value, Part::Key] {
                let Ok(Some(Framed { id, .. })) = self.framing.split(record, part) else { continue };
                if schemas.contains_key(&(part, id)) {
                    continue;
                }
                let loaded = if usable >= SCHEMAS_MAX {
                    Err(LoadError::Unusable(format!("the batch has more than {SCHEMAS_MAX} schemas")))
                } else if schemas.len() - usable >= UNUSABLE_MAX && !self.cache.contains_key(&(part, id)) {
                    Err(LoadError::Unusable(format!("the batch has more than {UNUSABLE_MAX} unknown ids")))
                } else {
                    self.load(part, id).await
                };
                usable += usize::from(loaded.is_ok());
                let schema = match loaded {
                    Ok(loaded) => Ok(loaded),
                    Err(LoadError::Unusable(reason)) => Err(RowError(reason)),
                    Err(LoadError::Failed(failure)) => return Err(failure),
                };
                schemas.insert((part, id), schema);
            }
        }
        if self.cache.len() > SCHEMAS_MAX {
            self.cache.retain(|key, _| schemas.contains_key(key));
        }
        Ok(RecordDecoder { framing: self.framing, expression: self.expression.clone(), schemas })
    }

    async fn load(&mut self, part: Part, id: SchemaId) -> Result<Arc<Loaded>, LoadError> {
        if let Some(loaded) = self.cache.get(&(part, id)) {
            return Ok(Arc::clone(loaded));
        }
        let Some(source) = &self.source else {
            return Err(LoadError::Unusable("the delivery has no schema registry".to_owned()));
        };
        let subject = format!("{}-{}", self.topic, if part == Part::Key { "key" } else { "value" });
        let schema = source.schema(id, &subject).await?;
        let format = schema.format();
        let decoder = SchemaDecoder::new(Arc::new(schema)).map_err(|error| LoadError::Unusable(error.0))?;
        let loaded = Arc::new(Loaded { format, decoder });
        self.cache.insert((part, id), Arc::clone(&loaded));
        Ok(loaded)
    }
}
