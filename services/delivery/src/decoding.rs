//! Turns records into rows. A value passes four steps: its format (plain JSON, Kafka Connect's JSON, or a format of a
//! schema registry), the jq expression, the metadata columns, and the declared types.
//!
//! `Decoding` loads the schemas of a batch before the batch is written, so that `RecordDecoder` needs no I/O.

mod connect;
pub(crate) mod framing;
mod markers;
mod memo;
mod metadata_columns;
mod null_structs;
mod record_decoder;
mod settings;
mod shaping;
mod source;

use std::collections::BTreeMap;
use std::sync::Arc;

use rows::{RowError, SchemaDecoder, Value};
use schemas::Format;
use schemas::framing::{Framed, SchemaId};

pub use self::framing::Framing;
use self::framing::Part;
pub use self::record_decoder::RecordDecoder;
pub use self::settings::Settings;
pub(crate) use self::settings::{REGISTRY_URL, REGISTRY_USER, TABLES};
pub use self::source::{LoadError, SchemaSource};
use crate::batch::Record;
use crate::destination::Failure;

/// The schemas in memory. A record that needs a further one in the same batch is a dead letter.
const SCHEMAS_MAX: usize = 1000;
/// After this many unusable ids, a batch asks the registry for no further one. Binary data can have any number of them.
const UNUSABLE_MAX: usize = 1000;

struct Loaded {
    format: Format,
    decoder: SchemaDecoder,
}

/// The schemas of the registry that one batch needs.
#[derive(Clone, Default)]
struct BatchSchemas {
    by_id: BTreeMap<(Part, SchemaId), Result<Arc<Loaded>, RowError>>,
    /// For plain JSON, from `schema.subject`.
    named: Option<(SchemaId, Arc<Loaded>)>,
}

/// Makes the decoders of one topic, and caches their schemas.
pub struct Decoding {
    topic: String,
    settings: Settings,
    source: Option<Arc<dyn SchemaSource>>,
    cache: BTreeMap<(Part, SchemaId), Arc<Loaded>>,
    named: Option<(SchemaId, Arc<Loaded>)>,
}

impl Decoding {
    pub fn new(topic: &str, settings: Settings, source: Option<Arc<dyn SchemaSource>>) -> Decoding {
        Decoding { topic: topic.to_owned(), settings, source, cache: BTreeMap::new(), named: None }
    }

    /// Loads the schemas of these records. An unknown id is requested again for each batch.
    pub async fn decoder(&mut self, records: &[Record]) -> Result<RecordDecoder, Failure> {
        let mut schemas = BTreeMap::new();
        let mut usable = 0;
        for record in records {
            for part in [Part::Value, Part::Key] {
                let Ok(Some(Framed { id, .. })) = self.settings.framing.split(record, part) else { continue };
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
        if let Some(subject) = &self.settings.subject {
            let subject = subject.replace("!{topic}", &self.topic);
            self.load_latest(&subject).await.map_err(|error| match error {
                LoadError::Unusable(why) => {
                    Failure::Refused(format!("cannot use schema.subject {subject:?}: {why}"))
                }
                LoadError::Failed(failure) => failure,
            })?;
        }
        let schemas = BatchSchemas { by_id: schemas, named: self.named.clone() };
        Ok(RecordDecoder::new(&self.topic, self.settings.clone(), schemas))
    }

    async fn load(&mut self, part: Part, id: SchemaId) -> Result<Arc<Loaded>, LoadError> {
        if let Some(loaded) = self.cache.get(&(part, id)) {
            return Ok(Arc::clone(loaded));
        }
        let subject = format!("{}-{}", self.topic, if part == Part::Key { "key" } else { "value" });
        let loaded = self.fetch(id, &subject).await?;
        self.cache.insert((part, id), Arc::clone(&loaded));
        Ok(loaded)
    }

    async fn load_latest(&mut self, subject: &str) -> Result<(), LoadError> {
        let id = self.source()?.latest(subject).await?;
        if self.named.as_ref().is_none_or(|(known, _)| *known != id) {
            self.named = Some((id, self.fetch(id, subject).await?));
        }
        Ok(())
    }

    fn source(&self) -> Result<&dyn SchemaSource, LoadError> {
        self.source
            .as_deref()
            .ok_or_else(|| LoadError::Unusable("the delivery has no schema registry".to_owned()))
    }

    async fn fetch(&self, id: SchemaId, subject: &str) -> Result<Arc<Loaded>, LoadError> {
        let schema = self.source()?.schema(id, subject).await?;
        let format = schema.format();
        Ok(Arc::new(Loaded { format, decoder: SchemaDecoder::new(Arc::new(schema), self.settings.mapping) }))
    }
}

fn text_or_bytes(data: &[u8]) -> Value<'_> {
    str::from_utf8(data).map_or(Value::Bytes(data.into()), |text| Value::String(text.into()))
}
