//! Encodes keys and values that are given as JSON, with registered schemas.

use admin::registry::{Deleted, Version, VersionName, split_indexes};
use host::Host;
use protocol::batch::RecordHeader;
use schemas::framing::{KEY_HEADER, SchemaId, VALUE_HEADER};
use schemas::{Format, Origin, Schema, Style};

use crate::cli::{EncodeArgs, ProduceArgs};
use crate::commands::schema::connection::{Registry, Settings};
use crate::output::printable;

pub(super) struct Encoder {
    key: Option<Part>,
    value: Option<Part>,
    line_number: u64,
}

/// The keys or the values.
struct Part {
    name: &'static str,
    schema: Schema,
    /// A GUID goes into a header.
    id: SchemaId,
    message: Option<String>,
    style: Style,
}

pub(super) struct Encoded {
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Vec<u8>,
    pub(super) headers: Vec<RecordHeader>,
}

impl Encoder {
    /// None if no option asks for encoding.
    pub(super) async fn load(
        host: &Host,
        settings: &Settings,
        args: &ProduceArgs,
    ) -> Result<Option<Encoder>, String> {
        let options = &args.encoding;
        let latest =
            |name| VersionName { subject: format!("{}-{name}", args.topic), version: Version::Latest };
        let key = options.key_schema.clone().or(options.encode_keys.then(|| latest("key")));
        let value = options.value_schema.clone().or(options.encode.then(|| latest("value")));
        if key.is_none() && value.is_none() {
            return Ok(None);
        }
        let registry = settings.connect(host)?;
        let mut encoder = Encoder { key: None, value: None, line_number: 0 };
        if let Some(key) = key {
            encoder.key =
                Some(Part::load(&registry, "key", &key, options.key_message.clone(), options).await?);
        }
        if let Some(value) = value {
            encoder.value =
                Some(Part::load(&registry, "value", &value, options.value_message.clone(), options).await?);
        }
        Ok(Some(encoder))
    }

    /// Returns None for a blank line, which is no JSON.
    pub(super) fn encode(
        &mut self,
        (key, value): (Option<&[u8]>, &[u8]),
        headers: &[RecordHeader],
    ) -> Result<Option<Encoded>, String> {
        self.line_number += 1;
        if key.is_none() && self.value.is_some() && value.trim_ascii().is_empty() {
            return Ok(None);
        }
        let mut headers = headers.to_vec();
        let mut encode = |part: &Option<Part>, header, data: &[u8]| {
            let Some(part) = part else { return Ok(data.to_vec()) };
            part.encode(data, header, &mut headers).map_err(|reason| {
                let (name, line, reason) = (part.name, self.line_number, printable(&reason));
                let before = if line == 1 { "nothing was" } else { "only the lines before it were" };
                format!("cannot encode the {name} of line {line}: {reason}; {before} written")
            })
        };
        let key = key.map(|key| encode(&self.key, KEY_HEADER, key)).transpose()?;
        let value = encode(&self.value, VALUE_HEADER, value)?;
        Ok(Some(Encoded { key, value, headers }))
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
        let (client, subject) = (&registry.client, &wanted.subject);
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
        let style = if options.exact { Style::Exact } else { Style::Readable };
        Ok(Part { name, schema, id, message, style })
    }

    fn encode(
        &self,
        json: &[u8],
        header: &'static str,
        headers: &mut Vec<RecordHeader>,
    ) -> Result<Vec<u8>, String> {
        let json = str::from_utf8(json).map_err(|_| "it is not UTF-8")?;
        let payload = self.schema.encode(json, self.style, self.message.as_deref());
        let payload = payload.map_err(|error| error.to_string())?;
        if matches!(self.id, SchemaId::Number(_)) {
            return Ok(self.id.frame(&payload));
        }
        let (indexes, body) = split_indexes(self.schema.format(), &payload);
        headers.push(RecordHeader { key: header.into(), value: Some(self.id.frame(indexes).into()) });
        Ok(body.into())
    }
}
