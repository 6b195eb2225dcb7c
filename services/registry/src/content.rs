//! What an id stands for: a text with its references, metadata and rules.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use schemas::json::{self, Comments};
use schemas::{Format, Guid, GuidReference};
use serde::{Deserialize, Serialize};

use crate::contract::{Metadata, RuleSet};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Reference {
    pub(crate) name: String,
    /// Without a context, it is in the context of the schema that has the reference.
    pub(crate) subject: String,
    pub(crate) version: i32,
}

/// The parts that most schemas lack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Extras {
    pub(crate) references: Vec<Reference>,
    pub(crate) metadata: Option<Metadata>,
    pub(crate) rule_set: Option<RuleSet>,
}

impl Extras {
    pub(crate) fn has_contract(&self) -> bool {
        self.metadata.is_some() || self.rule_set.is_some()
    }
}

static NO_EXTRAS: Extras = Extras { references: Vec::new(), metadata: None, rule_set: None };

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Content {
    /// Different contents can have the same GUID.
    pub(crate) guid: Guid,
    pub(crate) format: Format,
    pub(crate) text: Box<str>,
    extras: Option<Box<Extras>>,
    /// An estimate of the memory that the content takes in the catalog.
    pub(crate) size_bytes: u32,
}

impl Content {
    pub(crate) fn new(format: Format, text: &str, extras: Extras) -> Content {
        let metadata = extras.metadata.as_ref().map(to_json);
        let rule_set = extras.rule_set.as_ref().map(to_json);
        let parse = |text: &Option<String>| json::parse(text.as_ref()?, Comments::Rejected).ok();
        let references = extras.references.iter();
        let hashed = references.clone().map(|it| GuidReference {
            name: &it.name,
            subject: &it.subject,
            version: it.version,
        });
        let guid = Guid::of(text, hashed, parse(&metadata).as_ref(), parse(&rule_set).as_ref());
        // Trees of short strings take several times the size of their JSON.
        let size_bytes = text.len()
            + references.map(|it| 200 + it.name.len() + 2 * it.subject.len()).sum::<usize>()
            + [metadata, rule_set].iter().flatten().map(|json| 16 * json.len()).sum::<usize>();
        let extras = (extras != NO_EXTRAS).then(|| Box::new(extras));
        Content {
            guid,
            format,
            text: text.into(),
            extras,
            size_bytes: size_bytes.try_into().unwrap_or(u32::MAX),
        }
    }

    /// Whether both must have one id.
    pub(crate) fn is_same(&self, other: &Content) -> bool {
        (self.guid, self.format, &self.text, &self.extras)
            == (other.guid, other.format, &other.text, &other.extras)
    }

    pub(crate) fn extras(&self) -> &Extras {
        self.extras.as_deref().unwrap_or(&NO_EXTRAS)
    }

    /// The fields of this content in a record or a response.
    pub(crate) fn fields(&self) -> Fields<'_> {
        let Extras { references, metadata, rule_set } = self.extras();
        Fields {
            schema_type: Some(self.format.name()),
            references,
            metadata: metadata.as_ref(),
            rule_set: rule_set.as_ref(),
            schema: &self.text,
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Fields<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) schema_type: Option<&'static str>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    pub(crate) references: &'a [Reference],
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<&'a Metadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<&'a RuleSet>,
    schema: &'a str,
}

impl<'a> Fields<'a> {
    pub(crate) fn with_text(self, schema: &'a str) -> Fields<'a> {
        Fields { schema, ..self }
    }
}

/// A schema with its id. It never changes, and all versions with that id share it.
#[derive(Debug)]
pub struct StoredSchema {
    pub(crate) id: i32,
    pub(crate) context: Arc<str>,
    pub(crate) content: Content,
    /// See `decide::matching`. It is 0 until a look-up needs it.
    pub(crate) fingerprint: AtomicU64,
}

impl StoredSchema {
    pub fn id(&self) -> i32 {
        self.id
    }

    pub fn format(&self) -> Format {
        self.content.format
    }

    pub fn text(&self) -> &str {
        &self.content.text
    }
}

pub(crate) fn to_json(value: &impl Serialize) -> String {
    // Most schemas fit, which saves copying the text as it grows.
    let mut json = Vec::with_capacity(1000);
    serde_json::to_writer(&mut json, value).expect("all keys are strings");
    String::from_utf8(json).expect("JSON is UTF-8")
}
