//! JSON Schema, drafts 4, 6, 7, 2019-09 and 2020-12.
//!
//! `compiler` turns the text into the graph of `model`. `validator` applies the graph to a `document`, and
//! `compatibility` compares two graphs.

mod compatibility;
mod compiler;
mod document;
mod keywords;
mod model;
mod pattern;
mod resources;
mod sample;
#[cfg(test)]
mod tests;
mod text;
mod uri;
mod validator;

use crate::json::{self, Comments, Value};
use crate::limits::check_schema_size;
use crate::{Incompatibility, JsonWriter, Origin, PayloadError, Policy, Reference, SchemaError, Style};
use document::{Document, Purpose};
use model::Graph;

#[derive(Debug)]
pub struct Schema {
    stored_text: Box<str>,
    title: Option<Box<str>>,
    graph: Graph,
}

impl Schema {
    /// A `$ref` can only point into `text` or `references`. With `Origin::Stored`, malformed keywords are
    /// ignored, and an unknown `$ref` only fails the payloads that reach it.
    pub fn parse(text: &str, references: &[Reference], origin: Origin) -> Result<Schema, SchemaError> {
        check_schema_size(text, references)?;
        let root = json::parse(text, Comments::Rejected)?;
        let mut named = Vec::new();
        for Reference { name, text } in references {
            let value = json::parse(text, Comments::Rejected);
            named.push((name.as_str(), value.map_err(|error| SchemaError::from(error).in_reference(name))?));
        }
        let graph = compiler::compile(&root, &named, origin)?;
        let title = root.get("title").and_then(Value::as_str).map(Box::from);
        Ok(Schema { stored_text: text::stored(root).into(), title, graph })
    }

    /// Compact JSON with the keys in their given order.
    pub fn stored_text(&self) -> &str {
        &self.stored_text
    }

    /// Compact JSON with sorted keys.
    pub fn normalized_text(&self) -> String {
        text::normalized(json::parse(&self.stored_text, Comments::Rejected).expect("stored text is JSON"))
    }

    /// Empty if `reader` accepts the data of `writer` under the rules of Confluent's registry.
    pub fn incompatibilities(reader: &Schema, writer: &Schema, policy: Policy) -> Vec<Incompatibility> {
        compatibility::compare(&reader.graph, &writer.graph, policy)
    }

    /// The graph has only the subschemas that a payload can reach.
    pub(crate) fn shrink_to_checks(&mut self) -> usize {
        self.stored_text = Box::default();
        self.graph.size_bytes + self.title.as_deref().map_or(0, str::len)
    }

    pub(crate) fn top_level_fields(&self) -> Vec<&str> {
        let properties = self.graph.nodes[model::ROOT].object.iter().flat_map(|rules| &rules.properties);
        properties.filter(|(_, property)| property.schema.is_some()).map(|(name, _)| &**name).collect()
    }

    pub(crate) fn sample(&self) -> Option<String> {
        sample::sample(&self.graph).map(|json| json.to_string())
    }

    /// The `title` of the schema.
    pub fn record_name(&self, _payload: &[u8]) -> Option<&str> {
        self.title.as_deref()
    }

    pub fn check(&self, payload: &[u8]) -> Result<(), PayloadError> {
        validator::validate(&self.graph, &Document::parse(payload, Purpose::Check)?)
    }

    /// False if the payload does not match, or if the check would take much longer than reading it.
    pub fn accepts_quickly(&self, payload: &[u8]) -> bool {
        Document::parse(payload, Purpose::Check).is_ok_and(|it| validator::accepts_quickly(&self.graph, &it))
    }

    /// Writes the payload without white space. It need not match the schema, because users must be able to
    /// read such records too. Both styles are the same.
    pub fn decode(&self, payload: &[u8], _style: Style, out: &mut JsonWriter) -> Result<(), PayloadError> {
        out.literal(Document::parse(payload, Purpose::Display)?.compact())
    }

    /// Removes white space and checks the result.
    pub fn encode(&self, json: &str) -> Result<Vec<u8>, PayloadError> {
        // The work limit depends on the size, so check the same bytes as the broker will.
        let payload = Document::parse(json.as_bytes(), Purpose::Check)?.compact().into_bytes();
        self.check(&payload)?;
        Ok(payload)
    }
}
