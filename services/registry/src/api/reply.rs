//! The status, the headers and the JSON of a response.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::header::{ACCEPT, CONTENT_TYPE, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderMap, HeaderValue, Response, StatusCode};
use bytes::Bytes;
use serde::Serialize;
use serde_json::json;

use super::audience::Audience;
use super::{Call, Outcome};
use crate::catalog::Version;
use crate::content::{Content, Fields, Reference, to_json};
use crate::parser::Parser;
use crate::{RegistryError, StoredSchema, subject};

const CONTENT_TYPES: [&str; 3] =
    ["application/vnd.schemaregistry.v1+json", "application/vnd.schemaregistry+json", "application/json"];
const CHUNK_BYTES: usize = 64 << 10;

pub(crate) enum Body {
    Whole(Bytes),
    /// A list of schemas is printed while it is sent, because it can be as large as the catalog.
    Chunks(Box<dyn Iterator<Item = Bytes> + Send>),
}

impl Body {
    pub(crate) fn collect(self) -> Bytes {
        match self {
            Body::Whole(bytes) => bytes,
            Body::Chunks(chunks) => chunks.collect::<Vec<_>>().concat().into(),
        }
    }
}

pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) body: Body,
}

impl Reply {
    pub(super) fn json(value: &impl Serialize) -> Reply {
        Reply::text(to_json(value))
    }

    pub(super) fn text(text: String) -> Reply {
        Reply { status: 200, body: Body::Whole(text.into()) }
    }

    pub(super) fn list_of_versions(
        versions: Vec<(Arc<str>, Version)>,
        aliases: BTreeMap<String, Vec<String>>,
        audience: Audience,
    ) -> Reply {
        let mut items = versions.into_iter().enumerate();
        let next_chunk = move || {
            let mut chunk = Vec::new();
            while chunk.len() < CHUNK_BYTES
                && let Some((at, (subject, version))) = items.next()
            {
                chunk.extend((at > 0).then_some(b','));
                let mut json = SchemaJson::of_version(&subject, &version);
                json.aliases = aliases.get(&*subject);
                chunk.extend(to_json(&json.for_audience(audience)).as_bytes());
            }
            (!chunk.is_empty()).then(|| chunk.into())
        };
        let chunks =
            [Bytes::from("[")].into_iter().chain(std::iter::from_fn(next_chunk)).chain([Bytes::from("]")]);
        Reply { status: 200, body: Body::Chunks(Box::new(chunks)) }
    }

    pub(crate) fn into_response(self, request: &HeaderMap) -> Response<Body> {
        let accepted = request.get(ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let content_type =
            CONTENT_TYPES.into_iter().find(|name| accepted.contains(name)).unwrap_or(CONTENT_TYPES[0]);
        let mut response = Response::new(self.body);
        *response.status_mut() =
            StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        if self.status == 401 {
            headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"schema registry\""));
        }
        response
    }
}

/// Some clients reject an error with any other field.
impl From<RegistryError> for Reply {
    fn from(error: RegistryError) -> Reply {
        Reply {
            status: error.status(),
            ..Reply::json(&json!({"error_code": error.code, "message": error.message}))
        }
    }
}

/// A schema in a response.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SchemaJson<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) subject: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    guid: Option<String>,
    #[serde(flatten)]
    fields: Fields<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) max_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ts: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    aliases: Option<&'a Vec<String>>,
}

impl<'a> SchemaJson<'a> {
    pub(super) fn of(content: &'a Content) -> SchemaJson<'a> {
        let guid = Some(content.guid.to_string());
        SchemaJson {
            subject: None,
            version: None,
            id: None,
            guid,
            fields: content.fields(),
            max_id: None,
            ts: None,
            deleted: None,
            aliases: None,
        }
    }

    pub(super) fn of_version(subject: &'a str, version: &'a Version) -> SchemaJson<'a> {
        SchemaJson {
            subject: Some(subject),
            version: Some(version.number),
            id: Some(version.schema.id),
            ..SchemaJson::of(&version.schema.content).with_state(version)
        }
    }

    pub(super) fn with_state(self, version: &Version) -> SchemaJson<'a> {
        SchemaJson { ts: Some(version.time_ms), deleted: Some(version.is_deleted), ..self }
    }

    pub(super) fn for_audience(self, audience: Audience) -> SchemaJson<'a> {
        match audience {
            Audience::Tolerant => self,
            Audience::Other => SchemaJson { ts: None, deleted: self.deleted.filter(|it| *it), ..self },
            Audience::OldJava => SchemaJson { guid: None, ts: None, deleted: None, ..self },
        }
    }
}

impl Call {
    /// Responds with `json`, or only with the text, in the form that the parameter `format` selects.
    pub(super) async fn reply_with_schema(
        &self,
        schema: &Arc<StoredSchema>,
        json: SchemaJson<'_>,
        only_text: bool,
    ) -> Outcome {
        let formatted =
            match self.request.parameter("format").filter(|form| schema.format().forms().contains(form)) {
                Some(form) => {
                    let schema = Arc::clone(schema);
                    let form = form.to_owned();
                    let print = move |parser: &Parser| {
                        parser.stored(&schema)?.formatted_text(&form).map_err(RegistryError::invalid_schema)
                    };
                    self.registry.with_parser(print).await?
                }
                None => None,
            };
        let text = formatted.as_deref().unwrap_or(schema.text());
        if only_text {
            return Ok(Reply::text(text.to_owned()));
        }
        let qualify = |it: &Reference| Reference {
            subject: subject::qualify(&schema.context, &it.subject),
            ..it.clone()
        };
        let is_qualified =
            self.request.parameter("referenceFormat") == Some("qualified") && !schema.context.is_empty();
        let qualified = is_qualified.then(|| Vec::from_iter(json.fields.references.iter().map(qualify)));
        let mut fields = json.fields.with_text(text);
        fields.references = qualified.as_deref().unwrap_or(fields.references);
        Ok(Reply::json(&SchemaJson { fields, ..json }.for_audience(self.request.audience)))
    }
}
