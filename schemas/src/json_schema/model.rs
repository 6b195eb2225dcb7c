//! A compiled schema: one node for each subschema. A `$ref` is an edge, so the graph can have cycles.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::pattern::Pattern;
use super::resources::ResourceId;
use crate::json::Value;

pub(super) type NodeId = usize;
pub(super) const ROOT: NodeId = 0;
/// The memory of an entry in a set of texts, without its text.
const ENTRY_BYTES: usize = 48;

#[derive(Debug)]
pub(super) struct Graph {
    pub(super) nodes: Vec<Node>,
    /// Empty unless the schema uses `$dynamicRef` or `$recursiveRef`. Anchor names are numbered.
    pub(super) dynamic_anchors: BTreeMap<(ResourceId, usize), NodeId>,
    /// An estimate of the memory, with patterns and the values of `enum`.
    pub(super) size_bytes: usize,
}

#[derive(Debug, Default)]
pub(super) struct Node {
    /// Set for the schemas `true` and `false`.
    pub(super) constant: Option<bool>,
    pub(super) types: Option<Types>,
    pub(super) has_default: bool,
    /// A value for sample messages. It need not be valid.
    pub(super) example: Option<Box<Value>>,
    /// Has `"connect.type": "bytes"`.
    pub(super) is_connect_bytes: bool,
    pub(super) resource: ResourceId,
    pub(super) reference: Option<NodeId>,
    pub(super) number: Option<Box<NumberRules>>,
    pub(super) string: Option<Box<StringRules>>,
    pub(super) array: Option<Box<ArrayRules>>,
    pub(super) object: Option<Box<ObjectRules>>,
    pub(super) general: Option<Box<GeneralRules>>,
}

impl Node {
    /// An estimate of the memory, without patterns and the texts of `enum`.
    pub(super) fn size_bytes(&self) -> usize {
        let object = self.object.as_ref().map_or(0, |rules| {
            let dependent =
                rules.dependent_names.iter().flat_map(|(name, others)| others.iter().chain([name]));
            let names = rules.properties.keys().chain(rules.dependent_schemas.keys()).chain(dependent);
            names.map(|name| 2 * (ENTRY_BYTES + name.len())).sum::<usize>()
        });
        let general = self.general.as_ref().map_or(0, |rules| {
            let values = rules.enumeration.as_ref().map_or(0, |it| it.strings.len() + it.others.len());
            size_of::<GeneralRules>() + values * ENTRY_BYTES + rules.unresolved.as_deref().map_or(0, str::len)
        });
        2 * size_of::<Node>() + object + general + self.number.as_deref().map_or(0, NumberRules::size_bytes)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Type {
    Null,
    Boolean,
    Integer,
    Number,
    String,
    Array,
    Object,
}

impl Type {
    pub(super) const ALL: [Type; 7] =
        [Type::Null, Type::Boolean, Type::Integer, Type::Number, Type::String, Type::Array, Type::Object];

    pub(super) fn name(self) -> &'static str {
        ["null", "boolean", "integer", "number", "string", "array", "object"][self as usize]
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Types {
    bits: u8,
    /// The keyword's value is an array, which compares like an `anyOf`.
    pub(super) is_list: bool,
}

impl Types {
    pub(super) fn list() -> Types {
        Types { bits: 0, is_list: true }
    }

    pub(super) fn with(self, added: Type) -> Types {
        Types { bits: self.bits | 1 << added as u8, ..self }
    }

    pub(super) fn contains(self, wanted: Type) -> bool {
        self.bits & 1 << wanted as u8 != 0
    }

    pub(super) fn iter(self) -> impl Iterator<Item = Type> {
        Type::ALL.into_iter().filter(move |candidate| self.contains(*candidate))
    }

    /// Such as "null or string".
    pub(super) fn names(self) -> String {
        self.iter().map(Type::name).collect::<Vec<_>>().join(" or ")
    }
}

/// Limits on a number of characters, items or properties.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) min: Option<u64>,
    pub(super) max: Option<u64>,
}

/// Holds the text of JSON numbers.
#[derive(Debug, Default)]
pub(super) struct NumberRules {
    pub(super) minimum: Option<Box<str>>,
    pub(super) maximum: Option<Box<str>>,
    pub(super) exclusive_minimum: Option<Box<str>>,
    pub(super) exclusive_maximum: Option<Box<str>>,
    pub(super) multiple_of: Option<Box<str>>,
    /// In draft 4, `exclusiveMinimum` and `exclusiveMaximum` are flags.
    pub(super) excludes_minimum: bool,
    pub(super) excludes_maximum: bool,
}

impl NumberRules {
    pub(super) fn size_bytes(&self) -> usize {
        [&self.minimum, &self.maximum, &self.exclusive_minimum, &self.exclusive_maximum, &self.multiple_of]
            .into_iter()
            .flatten()
            .map(|text| text.len())
            .sum()
    }
}

#[derive(Debug, Default)]
pub(super) struct StringRules {
    pub(super) length: Counts,
    pub(super) pattern: Option<Arc<Pattern>>,
}

#[derive(Debug, Default)]
pub(super) struct ArrayRules {
    pub(super) length: Counts,
    pub(super) is_unique: bool,
    /// The schema of all items. It excludes `tuple`.
    pub(super) items: Option<NodeId>,
    pub(super) tuple: Option<Vec<NodeId>>,
    /// The schema of the items after `tuple`. It has no effect without one.
    pub(super) additional: Option<NodeId>,
    pub(super) unevaluated: Option<NodeId>,
    pub(super) contains: Option<NodeId>,
    pub(super) contained: Counts,
    /// Since 2020-12, `unevaluatedItems` skips the items that match `contains`.
    pub(super) contains_evaluates: bool,
}

#[derive(Debug, Default)]
pub(super) struct ObjectRules {
    pub(super) length: Counts,
    /// The names in `properties` and in `required`.
    pub(super) properties: BTreeMap<Box<str>, Property>,
    /// The same if they are few, and otherwise empty. A search of this list compares mostly lengths.
    pub(super) few_properties: Vec<(Box<str>, Property)>,
    pub(super) required_count: usize,
    pub(super) patterns: Vec<(Arc<Pattern>, NodeId)>,
    pub(super) additional: Option<NodeId>,
    pub(super) unevaluated: Option<NodeId>,
    pub(super) names: Option<NodeId>,
    pub(super) dependent_names: BTreeMap<Box<str>, BTreeSet<Box<str>>>,
    pub(super) dependent_schemas: BTreeMap<Box<str>, NodeId>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Property {
    pub(super) schema: Option<NodeId>,
    pub(super) is_required: bool,
}

/// The keywords that apply to values of every type.
#[derive(Debug, Default)]
pub(super) struct GeneralRules {
    pub(super) enumeration: Option<Values>,
    pub(super) constant: Option<Values>,
    pub(super) all_of: Option<Vec<NodeId>>,
    pub(super) any_of: Option<Vec<NodeId>>,
    pub(super) one_of: Option<Vec<NodeId>>,
    pub(super) not: Option<NodeId>,
    pub(super) condition: Option<NodeId>,
    pub(super) then: Option<NodeId>,
    pub(super) otherwise: Option<NodeId>,
    /// The default target, and the number of the anchor that can replace it.
    pub(super) dynamic_reference: Option<(NodeId, Option<usize>)>,
    /// The text of a `$ref` without a target. Only stored schemas have one.
    pub(super) unresolved: Option<Box<str>>,
}

/// The values of an `enum` or `const`.
#[derive(Debug, Default)]
pub(super) struct Values {
    pub(super) strings: BTreeSet<Box<str>>,
    /// The equality keys of all other values.
    pub(super) others: BTreeSet<Box<str>>,
    /// The first values as JSON, for messages.
    pub(super) summary: String,
    /// The first value and a few that are no strings, as JSON, for sample messages.
    pub(super) samples: Vec<String>,
}

impl Values {
    pub(super) fn is_subset(&self, of: &Values) -> bool {
        self.strings.is_subset(&of.strings) && self.others.is_subset(&of.others)
    }
}

/// Shortens a name or pattern for a message.
pub(super) fn excerpt(text: &str) -> &str {
    &text[..text.floor_char_boundary(200)]
}
