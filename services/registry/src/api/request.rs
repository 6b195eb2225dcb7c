//! The path, the parameters and the body of a request.

use axum::http::Method;
use axum::http::request::Parts;
use bytes::Bytes;
use percent_encoding::percent_decode_str;
use schemas::Format;
use schemas::limits::{REFERENCES_MAX, SCHEMA_BYTES_MAX};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::audience::Audience;
use crate::catalog::Wanted;
use crate::content::{Extras, Reference};
use crate::contract::{RuleSet, or_default};
use crate::decide::matching::Submission;
use crate::{RegistryError, subject};

/// The size of a config, of metadata or of a rule set, as JSON.
const SETTINGS_BYTES_MAX: usize = 256 << 10;

pub(super) struct Request {
    pub(super) method: Method,
    /// Decoded, and without the prefix `/contexts/NAME`.
    pub(super) segments: Vec<String>,
    /// The context that this prefix names.
    pub(super) context: Option<String>,
    pub(super) audience: Audience,
    parameters: Vec<(String, String)>,
    pub(super) body: Bytes,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaBody<'a> {
    #[serde(default, deserialize_with = "or_default")]
    schema: String,
    schema_type: Option<String>,
    #[serde(borrow)]
    references: Option<&'a RawValue>,
    #[serde(borrow)]
    metadata: Option<&'a RawValue>,
    #[serde(borrow)]
    rule_set: Option<&'a RawValue>,
    #[serde(borrow)]
    id: Option<&'a RawValue>,
    #[serde(borrow)]
    version: Option<&'a RawValue>,
    #[serde(default, deserialize_with = "or_default")]
    schema_tags_to_add: Vec<serde::de::IgnoredAny>,
    #[serde(default, deserialize_with = "or_default")]
    schema_tags_to_remove: Vec<serde::de::IgnoredAny>,
}

#[derive(Deserialize)]
struct ReferenceBody<'a> {
    name: String,
    subject: String,
    #[serde(borrow)]
    version: &'a RawValue,
}

impl Request {
    pub(super) fn of(head: &Parts, body: Bytes) -> Result<Request, RegistryError> {
        let path = head.uri.path().trim_start_matches('/');
        let segments = path
            .split_terminator('/')
            .map(|segment| percent_decode_str(segment).decode_utf8().map(String::from));
        let mut segments: Vec<String> = segments
            .collect::<Result<_, _>>()
            .map_err(|_| RegistryError::bad_request("The path is not UTF-8"))?;
        let mut context = None;
        if segments.len() > 2 && segments[0] == "contexts" {
            context = Some(subject::context_named(&segments[1]));
            segments.drain(..2);
        }
        let parameters =
            form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()).into_owned().collect();
        Ok(Request {
            method: head.method.clone(),
            segments,
            context,
            audience: Audience::of(&head.headers),
            parameters,
            body,
        })
    }

    /// The full name of a subject in the path or in a parameter.
    pub(super) fn subject(&self, name: &str) -> String {
        let context = self.context.as_deref().unwrap_or_default();
        if name.starts_with(":*:") { name.to_owned() } else { subject::qualify(context, name) }
    }

    pub(super) fn parameters<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.parameters.iter().filter(move |(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn parameter<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        self.parameters(name).next()
    }

    pub(super) fn flag(&self, name: &str) -> bool {
        self.parameter(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Whether `deleted` and `deletedOnly` select an item.
    pub(super) fn deleted_filter(&self) -> impl Fn(bool) -> bool + use<> {
        let with_deleted = self.flag("deleted");
        let only_deleted = self.flag("deletedOnly");
        move |is_deleted| if only_deleted { is_deleted } else { with_deleted || !is_deleted }
    }

    /// Applies `offset` and `limit`. A limit of -1 selects all items.
    pub(super) fn page<T>(&self, items: impl IntoIterator<Item = T>) -> Result<Vec<T>, RegistryError> {
        let number = |name| match self.parameter(name).filter(|text| !text.is_empty()).map(str::parse::<i64>)
        {
            Some(Err(_)) => {
                Err(RegistryError::bad_request(format!("The parameter {name} must be an integer")))
            }
            parsed => Ok(parsed.and_then(Result::ok).and_then(|number| usize::try_from(number).ok())),
        };
        let limit = number("limit")?.filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        Ok(items.into_iter().skip(number("offset")?.unwrap_or(0)).take(limit).collect())
    }

    /// The body of a request for a config or a mode.
    pub(super) fn settings(&self) -> Result<Map<String, Value>, RegistryError> {
        if self.body.len() > SETTINGS_BYTES_MAX {
            return Err(RegistryError::new(
                413,
                format!("The request has more than {SETTINGS_BYTES_MAX} bytes"),
            ));
        }
        self.json()
    }

    /// Like `settings`, but also reads booleans in quotes.
    pub(super) fn config(&self) -> Result<Map<String, Value>, RegistryError> {
        let mut config = self.settings()?;
        for name in ["normalize", "validateFields", "validateNewSchemas", "validateRules"] {
            let text = config.get(name).and_then(Value::as_str);
            if let Some(flag) = text.and_then(|text| text.to_ascii_lowercase().parse::<bool>().ok()) {
                config.insert(name.to_owned(), flag.into());
            }
        }
        Ok(config)
    }

    fn json<'a, T: Deserialize<'a>>(&'a self) -> Result<T, RegistryError> {
        let text = self.body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&self.body);
        match text.trim_ascii_start().first() {
            None => Err(RegistryError::new(422, "The request has no body")),
            Some(b'{') => serde_json::from_slice(text)
                .map_err(|error| RegistryError::bad_request(format!("Invalid request body: {error}"))),
            Some(_) => Err(RegistryError::bad_request("The request body must be a JSON object in UTF-8")),
        }
    }

    pub(super) fn submission(&self) -> Result<Submission, RegistryError> {
        let body: SchemaBody = self.json()?;
        if body.schema.len() > SCHEMA_BYTES_MAX {
            return Err(RegistryError::too_large(format!("it has more than {SCHEMA_BYTES_MAX} bytes")));
        }
        if !body.schema_tags_to_add.is_empty() || !body.schema_tags_to_remove.is_empty() {
            return Err(RegistryError::not_permitted(
                "Weir does not edit the tags of a schema; send the schema with its tags",
            ));
        }
        let name = body.schema_type.as_deref().filter(|name| !name.is_empty()).unwrap_or("AVRO");
        let format = Format::from_name(name)
            .ok_or_else(|| RegistryError::new(42201, format!("Invalid schema type {name}")))?;
        let references: Vec<ReferenceBody> = part("references", body.references)?.unwrap_or_default();
        if references.len() > REFERENCES_MAX {
            return Err(RegistryError::invalid_schema(format!(
                "it has more than {REFERENCES_MAX} references"
            )));
        }
        let reference = |it: ReferenceBody| {
            let version = integer(it.version).ok_or_else(|| {
                RegistryError::invalid_schema(format!("the reference {:?} has no valid version", it.name))
            })?;
            Ok(Reference { name: it.name, subject: it.subject, version })
        };
        let references = references.into_iter().map(reference).collect::<Result<_, RegistryError>>()?;
        let rule_set: Option<RuleSet> = part("ruleSet", body.rule_set)?;
        rule_set.iter().try_for_each(RuleSet::check)?;
        let id = body
            .id
            .map(|id| integer(id).ok_or_else(|| RegistryError::invalid_schema("the id must be below 2^31")));
        let version = body.version.map(|it| {
            integer(it).filter(|it| *it >= -1).ok_or_else(|| RegistryError::invalid_version(it.get()))
        });
        Ok(Submission {
            format,
            text: body.schema,
            extras: Extras { references, metadata: part("metadata", body.metadata)?, rule_set },
            id: id.transpose()?.filter(|id| *id >= 0),
            version: version.transpose()?.filter(|version| *version != 0),
            normalize: self.flag("normalize"),
            is_forced: self.flag("force"),
        })
    }
}

fn part<'a, T: Deserialize<'a>>(name: &str, json: Option<&'a RawValue>) -> Result<Option<T>, RegistryError> {
    let Some(json) = json else { return Ok(None) };
    if json.get().len() > SETTINGS_BYTES_MAX {
        return Err(RegistryError::too_large(format!(
            "the field {name} has more than {SETTINGS_BYTES_MAX} bytes"
        )));
    }
    serde_json::from_str(json.get())
        .map_err(|error| RegistryError::invalid_schema(format!("in the field {name}: {error}")))
}

/// Also reads a number in quotes.
fn integer(json: &RawValue) -> Option<i32> {
    json.get().trim_matches('"').parse().ok()
}

pub(super) fn parse_version(text: &str) -> Result<Wanted, RegistryError> {
    match text.trim().parse() {
        Ok(-1) => Ok(Wanted::Latest),
        Ok(number @ 1..) => Ok(Wanted::Number(number)),
        _ if text.trim().eq_ignore_ascii_case("latest") => Ok(Wanted::Latest),
        _ => Err(RegistryError::invalid_version(text)),
    }
}
