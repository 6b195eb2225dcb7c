//! Builds the graph of all subschemas that the root can reach. It uses a queue, so a long chain of `$ref`
//! needs no stack, and it compiles each subschema once, however many paths lead to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::keywords;
use super::model::{Graph, Node, NodeId, Type, Types, excerpt};
use super::pattern::{Pattern, Patterns};
use super::resources::{Draft, Location, ResourceId, Resources, address};
use super::uri::split_fragment;
use crate::json::Value;
use crate::{Origin, SchemaError};

const SUBSCHEMAS_MAX: usize = 200_000;
/// The size of all values of `enum` and `const`. A `$ref` into such a value makes its text count again.
const VALUE_BYTES_MAX: usize = 16 << 20;

pub(super) struct Compiler<'a> {
    resources: Resources<'a>,
    patterns: Patterns<'a>,
    origin: Origin,
    /// The source of each node, including those that are still to be compiled.
    locations: Vec<Location<'a>>,
    ids_by_address: BTreeMap<usize, NodeId>,
    anchor_numbers: BTreeMap<&'a str, usize>,
    current: Location<'a>,
    value_bytes: usize,
}

pub(super) fn compile(
    schema: &Value,
    references: &[(&str, Value)],
    origin: Origin,
) -> Result<Graph, SchemaError> {
    if !is_schema(schema) {
        let found = schema.description();
        return Err(SchemaError::invalid(format!("a schema must be an object or a boolean, not {found}")));
    }
    let root = Location { value: schema, resource: 0 };
    let mut compiler = Compiler {
        resources: Resources::new(schema, references)?,
        patterns: Patterns::default(),
        origin,
        locations: Vec::new(),
        ids_by_address: BTreeMap::new(),
        anchor_numbers: BTreeMap::new(),
        current: root,
        value_bytes: 0,
    };
    let mut graph = Graph { nodes: Vec::new(), dynamic_anchors: BTreeMap::new(), size_bytes: 0 };
    compiler.enqueue(root);
    compiler.compile_queue(&mut graph.nodes)?;
    if !compiler.anchor_numbers.is_empty() {
        compiler.compile_dynamic_anchors(&mut graph)?;
    }
    graph.nodes.shrink_to_fit();
    graph.size_bytes = graph.nodes.iter().map(Node::size_bytes).sum::<usize>()
        + compiler.patterns.size_bytes()
        + 2 * compiler.value_bytes;
    Ok(graph)
}

fn is_schema(value: &Value) -> bool {
    matches!(value, Value::Object(_) | Value::Bool(_))
}

impl<'a> Compiler<'a> {
    fn compile_queue(&mut self, nodes: &mut Vec<Node>) -> Result<(), SchemaError> {
        while let Some(location) = self.locations.get(nodes.len()).copied() {
            if self.locations.len() > SUBSCHEMAS_MAX {
                return Err(SchemaError::Limit { what: "subschemas", limit: SUBSCHEMAS_MAX });
            }
            self.current = location;
            let node = keywords::read(self, location.value).map_err(|error| {
                match self.resources.get(location.resource).reference {
                    Some(name) => error.in_reference(name),
                    None => error,
                }
            })?;
            nodes.push(Node { resource: location.resource, ..node });
        }
        Ok(())
    }

    /// A dynamic reference can lead to an anchor in any resource that a check can enter.
    fn compile_dynamic_anchors(&mut self, graph: &mut Graph) -> Result<(), SchemaError> {
        let mut entered = BTreeSet::new();
        let mut next = 0;
        while let Some(resource) = graph.nodes.get(next).map(|node| node.resource) {
            next += 1;
            if entered.insert(resource) {
                let anchors = self.resources.dynamic_anchors.range((resource, "")..(resource + 1, ""));
                for (name, value) in anchors.map(|((_, name), value)| (*name, *value)).collect::<Vec<_>>() {
                    let key = (resource, self.anchor_number(name));
                    graph.dynamic_anchors.insert(key, self.enqueue(Location { value, resource }));
                }
                self.compile_queue(&mut graph.nodes)?;
            }
        }
        Ok(())
    }

    fn enqueue(&mut self, location: Location<'a>) -> NodeId {
        *self.ids_by_address.entry(address(location.value)).or_insert_with(|| {
            self.locations.push(location);
            self.locations.len() - 1
        })
    }

    fn anchor_number(&mut self, name: &'a str) -> usize {
        let next = self.anchor_numbers.len();
        *self.anchor_numbers.entry(name).or_insert(next)
    }

    pub(super) fn draft(&self) -> Draft {
        self.resources.get(self.current.resource).draft
    }

    pub(super) fn is_strict(&self) -> bool {
        self.origin == Origin::New
    }

    /// Fails for a new schema. In a stored schema the caller ignores the value.
    pub(super) fn reject(&self, value: &Value, problem: &str) -> Result<(), SchemaError> {
        if !self.is_strict() {
            return Ok(());
        }
        let path = self.pointer_to(value, self.current.resource);
        Err(SchemaError::invalid(format!("{path} {problem}")))
    }

    /// Passes `converted` through, and rejects `value` if the conversion failed.
    pub(super) fn require<T>(
        &self,
        value: &Value,
        converted: Option<T>,
        expected: &str,
    ) -> Result<Option<T>, SchemaError> {
        if converted.is_none() {
            self.reject(value, &format!("must be {expected}"))?;
        }
        Ok(converted)
    }

    fn pointer_to(&self, value: &Value, resource: ResourceId) -> String {
        let reference = self.resources.get(resource).reference;
        let document = (0..resource).map(|id| self.resources.get(id)).find(|at| at.reference == reference);
        let root = document.unwrap_or(self.resources.get(resource)).root;
        format!("#{}", pointer(root, value).unwrap_or_default())
    }

    pub(super) fn subschema(&mut self, value: &'a Value) -> Result<Option<NodeId>, SchemaError> {
        let value = self.require(value, is_schema(value).then_some(value), "an object or a boolean")?;
        Ok(value.map(|value| self.enqueue(self.resources.locate(value, self.current.resource))))
    }

    /// The JSON text of a value of `enum` or `const`.
    pub(super) fn print(&mut self, value: &Value) -> Result<String, SchemaError> {
        let json = value.to_string();
        self.value_bytes += json.len();
        if self.value_bytes > VALUE_BYTES_MAX {
            return Err(SchemaError::Limit {
                what: "bytes of enum and const values",
                limit: VALUE_BYTES_MAX,
            });
        }
        Ok(json)
    }

    /// Patterns that are too large, or whose syntax is unknown, are accepted, as in Confluent's registry.
    pub(super) fn pattern(&mut self, source: &'a str, at: &Value) -> Result<Arc<Pattern>, SchemaError> {
        let pattern = self.patterns.get(source);
        if pattern.is_malformed() {
            self.reject(at, "is not a valid regular expression")?;
        }
        Ok(pattern)
    }

    /// Reads `$ref`, `$dynamicRef` or `$recursiveRef`.
    pub(super) fn reference(
        &mut self,
        node: &mut Node,
        keyword: &str,
        value: &'a Value,
    ) -> Result<(), SchemaError> {
        let Some(text) = self.require(value, value.as_str(), "a string")? else { return Ok(()) };
        match self.resources.find(self.current.resource, text)?.filter(|target| is_schema(target.value)) {
            Some(target) if keyword == "$ref" => node.reference = Some(self.enqueue(target)),
            Some(target) => {
                let name = split_fragment(text).1;
                let is_dynamic = self.resources.dynamic_anchors.contains_key(&(target.resource, name));
                let anchor = is_dynamic.then(|| self.anchor_number(name));
                node.general.get_or_insert_default().dynamic_reference = Some((self.enqueue(target), anchor));
            }
            // The meta-schemas are not built in. Any value that could be a schema passes, and for a
            // part of a meta-schema, any value.
            None if Draft::of_meta_schema(text).is_some() => {
                node.types.get_or_insert(Types::list().with(Type::Object).with(Type::Boolean));
            }
            None if Draft::of_meta_schema(split_fragment(text).0).is_some() => {}
            None => {
                let problem = format!(
                    "points to {}, which is not a subschema of this schema or of its references; \
                     URLs and files are never opened",
                    excerpt(text)
                );
                self.reject(value, &problem)?;
                node.general.get_or_insert_default().unresolved = Some(text.into());
            }
        }
        Ok(())
    }
}

/// Searches the document, so that valid schemas need not record any paths.
fn pointer(within: &Value, target: &Value) -> Option<String> {
    match within {
        _ if std::ptr::eq(within, target) => Some(String::new()),
        Value::Array(items) => {
            items.iter().enumerate().find_map(|(at, item)| Some(format!("/{at}{}", pointer(item, target)?)))
        }
        Value::Object(members) => members
            .iter()
            .find_map(|(name, member)| Some(format!("/{}{}", excerpt(name), pointer(member, target)?))),
        _ => None,
    }
}
