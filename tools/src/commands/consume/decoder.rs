//! Decodes keys and values with the schemas that they name.

use std::collections::BTreeMap;

use admin::registry::RegistryError;
use host::Host;
use protocol::Str;
use protocol::batch::Record;
use schemas::framing::{Framed, KEY_HEADER, SchemaId, VALUE_HEADER};
use schemas::{JsonWriter, Origin, Schema, Style};
use wire::client::NamedPartition;

use crate::cli::ConsumeArgs;
use crate::commands::schema::connection::{Registry, Settings};
use crate::output::{Format, printable};

/// Binary data without a schema can look like any number of ids.
const CACHED_SCHEMAS_MAX: usize = 1000;

pub(super) struct Decoder {
    registry: Registry,
    key: Option<Part>,
    value: Option<Part>,
    style: Style,
    allows_undecodable: bool,
}

/// The keys or the values.
struct Part {
    name: &'static str,
    header: &'static str,
    /// The topic selects the context. An error means that the registry has no usable schema with this id.
    schemas: BTreeMap<(Str, SchemaId), Result<Schema, String>>,
}

pub(super) struct DecodedPart {
    pub(super) id: SchemaId,
    /// The Protobuf message, unless it is the first of its schema.
    pub(super) message: Option<String>,
    pub(super) json: String,
}

/// The parts that were decoded.
#[derive(Default)]
pub(super) struct Decoded {
    pub(super) key: Option<DecodedPart>,
    pub(super) value: Option<DecodedPart>,
}

impl Decoder {
    /// None if no option asks for decoding.
    pub(super) async fn new(
        host: &Host,
        settings: &Settings,
        args: &ConsumeArgs,
    ) -> Result<Option<Decoder>, String> {
        let options = &args.decoding;
        if !options.decode && !options.decode_keys {
            return Ok(None);
        }
        if options.decode_keys && args.target.format != Format::Json && args.template.is_none() {
            return Err(
                "--decode-keys needs `--output json` or --format, because the default output has no keys"
                    .to_owned(),
            );
        }
        let part = |name, header| Part { name, header, schemas: BTreeMap::new() };
        Ok(Some(Decoder {
            registry: settings.connect(host).await?,
            key: options.decode_keys.then(|| part("key", KEY_HEADER)),
            value: options.decode.then(|| part("value", VALUE_HEADER)),
            style: if options.exact { Style::Exact } else { Style::Readable },
            allows_undecodable: options.allow_undecodable,
        }))
    }

    pub(super) async fn decode(
        &mut self,
        (topic, partition): &NamedPartition,
        record: &Record,
    ) -> Result<Decoded, String> {
        let mut decoded = Decoded::default();
        let parts = [
            (&mut self.key, &record.key, &mut decoded.key),
            (&mut self.value, &record.value, &mut decoded.value),
        ];
        for (part, data, result) in parts {
            let (Some(part), Some(data)) = (part, data) else { continue };
            let header = record.headers.iter().rfind(|header| header.key == part.header.as_bytes());
            let header = header.and_then(|header| header.value.as_deref());
            let reason = match part.decode(&self.registry, topic, data, header, self.style).await {
                Ok(Ok(json)) => {
                    *result = Some(json);
                    continue;
                }
                Ok(Err(_)) if self.allows_undecodable => continue,
                Ok(Err(reason)) => {
                    format!("{}; --allow-undecodable prints such data as it is", printable(&reason))
                }
                Err(error) => self.registry.explain(&error),
            };
            let offset = record.offset.0;
            return Err(format!(
                "cannot decode the {} at offset {offset} of partition {partition} of {topic}: {reason}",
                part.name
            ));
        }
        Ok(decoded)
    }
}

impl Part {
    /// The outer error is a failure of the registry, and the inner one a fault of the data.
    async fn decode(
        &mut self,
        registry: &Registry,
        topic: &Str,
        data: &[u8],
        header: Option<&[u8]>,
        style: Style,
    ) -> Result<Result<DecodedPart, String>, RegistryError> {
        let framed = match Framed::split(data, header) {
            Ok(framed) => framed,
            Err(error) => return Ok(Err(error.to_string())),
        };
        let id = framed.id;
        let key = (topic.clone(), id);
        if !self.schemas.contains_key(&key) {
            let subject = format!("{topic}-{}", self.name);
            let schema = match Box::pin(registry.client.load(id, Some(&subject))).await {
                Ok(resolved) => {
                    resolved.parse(Origin::Stored).map_err(|error| format!("schema {id}: {error}"))
                }
                Err(RegistryError::Schema(error)) => Err(format!("schema {id}: {error}")),
                // Without a code of the registry, the URL is wrong.
                Err(error) if error.is_not_found() && error.code() != Some(404) => {
                    Err(format!("the registry has no schema {id}"))
                }
                Err(error) => return Err(error),
            };
            if self.schemas.len() >= CACHED_SCHEMAS_MAX {
                self.schemas.clear();
            }
            self.schemas.insert(key.clone(), schema);
        }
        Ok(self.schemas[&key].as_ref().map_err(String::clone).and_then(|schema| {
            let mut json = JsonWriter::for_input(data);
            let payload = framed.payload(schema.format());
            let decoded = schema.decode(&payload, style, &mut json);
            decoded.map_err(|error| format!("it does not match schema {id}: {error}"))?;
            let is_other_message =
                schema.format() == schemas::Format::Protobuf && payload.first() != Some(&0);
            let message = is_other_message.then(|| schema.record_name(&payload)).flatten().map(str::to_owned);
            Ok(DecodedPart { id, message, json: json.finish() })
        }))
    }
}
