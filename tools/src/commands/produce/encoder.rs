//! Encodes keys and values that are given as JSON, with registered schemas.

use std::collections::BTreeMap;

use admin::registry::{Deleted, Version, VersionName, split_indexes};
use host::Host;
use protocol::batch::RecordHeader;
use schemas::framing::{KEY_HEADER, SchemaId, VALUE_HEADER};
use schemas::{Format, Origin, Schema, Style};

use super::input::Input;
use crate::cli::{EncodeArgs, ProduceArgs};
use crate::commands::schema::connection::{Registry, Settings};
use crate::output::printable;

const CACHED_SCHEMAS_MAX: usize = 1000;

pub(super) struct Encoder<'a> {
    schemas: Schemas<'a>,
    /// The schemas that the options select. They have precedence over those that a record names.
    key: Option<Part>,
    value: Option<Part>,
    style: Style,
}

/// Connects to the registry when the first schema is needed.
struct Schemas<'a> {
    host: &'a Host,
    settings: &'a Settings,
    topic: &'a str,
    registry: Option<Registry>,
    by_id: BTreeMap<(&'static str, SchemaId), Part>,
}

/// A schema for keys or for values.
struct Part {
    schema: Schema,
    /// A GUID goes into a header.
    id: SchemaId,
    message: Option<String>,
}

impl<'a> Encoder<'a> {
    pub(super) async fn load(
        host: &'a Host,
        settings: &'a Settings,
        args: &'a ProduceArgs,
    ) -> Result<Encoder<'a>, String> {
        let options = &args.encoding;
        let latest =
            |name| VersionName { subject: format!("{}-{name}", args.topic), version: Version::Latest };
        let schemas = Schemas { host, settings, topic: &args.topic, registry: None, by_id: BTreeMap::new() };
        let style = if options.exact { Style::Exact } else { Style::Readable };
        let mut encoder = Encoder { schemas, key: None, value: None, style };
        if let Some(key) = options.key_schema.clone().or(options.encode_keys.then(|| latest("key"))) {
            let registry = encoder.schemas.registry().await?;
            encoder.key =
                Some(Part::load(registry, "key", &key, options.key_message.clone(), options).await?);
        }
        if let Some(value) = options.value_schema.clone().or(options.encode.then(|| latest("value"))) {
            let registry = encoder.schemas.registry().await?;
            encoder.value =
                Some(Part::load(registry, "value", &value, options.value_message.clone(), options).await?);
        }
        Ok(encoder)
    }

    /// A null key or value stays null.
    pub(super) async fn encode(&mut self, input: &mut Input<'_>, line: u64) -> Result<(), String> {
        for (name, header, selected, data) in [
            ("key", KEY_HEADER, &self.key, &mut input.key),
            ("value", VALUE_HEADER, &self.value, &mut input.value),
        ] {
            let failed = |why: String| format!("cannot encode the {name} of line {line}: {why}");
            let Some(json) = &data.bytes else { continue };
            let part = match (selected, &data.schema) {
                (Some(part), _) => part,
                (None, Some((id, _))) => Box::pin(self.schemas.with_id(name, *id)).await.map_err(failed)?,
                (None, None) => continue,
            };
            let message = part.message.as_deref().or(data.schema.as_ref().and_then(|it| it.1.as_deref()));
            let json = str::from_utf8(json).map_err(|_| failed("it is not UTF-8".to_owned()))?;
            let payload =
                part.schema.encode(json, self.style, message).map_err(|error| failed(error.to_string()))?;
            data.bytes = Some(part.frame(&payload, header, input.headers.to_mut()).into());
        }
        Ok(())
    }
}

impl Schemas<'_> {
    async fn registry(&mut self) -> Result<&Registry, String> {
        let registry = match self.registry.take() {
            Some(registry) => registry,
            None => self.settings.connect(self.host).await?,
        };
        Ok(self.registry.insert(registry))
    }

    async fn with_id(&mut self, name: &'static str, id: SchemaId) -> Result<&Part, String> {
        if !self.by_id.contains_key(&(name, id)) {
            let subject = format!("{}-{name}", self.topic);
            let registry = self.registry().await?;
            let resolved =
                registry.client.load(id, Some(&subject)).await.map_err(|error| registry.explain(&error))?;
            let schema = resolved.parse(Origin::Stored).map_err(|error| format!("schema {id}: {error}"))?;
            if self.by_id.len() >= CACHED_SCHEMAS_MAX {
                self.by_id.clear();
            }
            self.by_id.insert((name, id), Part { schema, id, message: None });
        }
        Ok(&self.by_id[&(name, id)])
    }
}

impl Part {
    async fn load(
        registry: &Registry,
        name: &'static str,
        wanted: &VersionName,
        message: Option<String>,
        options: &EncodeArgs,
    ) -> Result<Part, String> {
        let client = &registry.client;
        let subject = &wanted.subject;
        let explain = |error| registry.explain(&error);
        let found = client.version(subject, wanted.version, Deleted::Hidden).await.map_err(explain)?;
        let resolved = client.resolve(found.definition, &found.subject).await.map_err(explain)?;
        let schema = resolved.parse(Origin::Stored);
        let schema =
            schema.map_err(|error| printable(&format!("cannot use the schema of {subject}: {error}")))?;
        if message.is_some() && schema.format() != Format::Protobuf {
            return Err(format!(
                "--{name}-message needs a Protobuf schema, but {subject} uses {}",
                schema.format()
            ));
        }
        let id = match options.schema_header {
            true => SchemaId::Guid(found.guid.ok_or("--schema-header needs a registry that supports GUIDs")?),
            false => SchemaId::Number(found.id),
        };
        Ok(Part { schema, id, message })
    }

    /// If the record has a header with a schema id, the id goes there, because consumers prefer it.
    fn frame(&self, payload: &[u8], header: &'static str, headers: &mut Vec<RecordHeader>) -> Vec<u8> {
        let (indexes, body) = split_indexes(self.schema.format(), payload);
        match (headers.iter().rposition(|it| it.key == header.as_bytes()), self.id) {
            (None, SchemaId::Number(_)) => return self.id.frame(payload),
            (None, id) => {
                headers.push(RecordHeader { key: header.into(), value: Some(id.frame(indexes).into()) })
            }
            (Some(at), id) => headers[at].value = Some(id.frame(indexes).into()),
        }
        body.into()
    }
}
