//! Searches for a sample message: it builds a few candidates for each value, and takes the first that is valid.

mod scalars;

use std::collections::{BTreeMap, BTreeSet};

pub(super) use self::scalars::example;
use super::document::{Document, Purpose};
use super::model::{ArrayRules, Graph, Node, NodeId, ObjectRules, ROOT, Type};
use super::validator;
use crate::json::{self, Comments, Value};
use crate::limits::PAYLOAD_DEPTH_MAX;
use crate::sample::{Effort, KEY};

/// The first attempts for a value include its optional parts. As many further ones leave them out.
const FULL_ATTEMPTS: usize = 6;
const CHECK_STEPS_MAX: u64 = 5_000_000;

pub(super) fn sample(graph: &Graph) -> Option<Value> {
    let mut sampler = Sampler {
        graph,
        effort: Effort::default(),
        check_steps: CHECK_STEPS_MAX,
        depth: 0,
        closed: BTreeSet::new(),
    };
    sampler.value(&[ROOT], 0)
}

struct Sampler<'a> {
    graph: &'a Graph,
    effort: Effort,
    check_steps: u64,
    depth: usize,
    /// The subschemas of the enclosing values, and those for which no value was found.
    closed: BTreeSet<Vec<NodeId>>,
}

#[derive(Clone, Copy)]
struct Attempt {
    /// Selects branches, types and scalars.
    choice: usize,
    /// Distinguishes the items of an array.
    variant: usize,
    has_optional: bool,
}

impl<'a> Sampler<'a> {
    /// A value that all of these subschemas accept.
    fn value(&mut self, ids: &[NodeId], variant: usize) -> Option<Value> {
        self.effort.spend(ids.len())?;
        if self.depth == PAYLOAD_DEPTH_MAX || !self.closed.insert(ids.to_vec()) {
            return None;
        }
        self.depth += 1;
        let value = (0..2 * FULL_ATTEMPTS).find_map(|count| {
            let attempt = Attempt { choice: variant + count, variant, has_optional: count < FULL_ATTEMPTS };
            let nodes = self.applied_nodes(ids, count)?;
            let example = nodes.iter().find_map(|node| node.example.as_deref()).filter(|_| variant == 0);
            let example = example.and_then(|value| self.if_valid(ids, value.clone()));
            example.or_else(|| self.candidate(&nodes, attempt).and_then(|value| self.if_valid(ids, value)))
        });
        self.depth -= 1;
        if value.is_some() {
            self.closed.remove(ids);
        }
        value
    }

    fn if_valid(&mut self, ids: &[NodeId], value: Value) -> Option<Value> {
        let text = value.to_string();
        self.effort.spend(text.len())?;
        let document = Document::parse(text.as_bytes(), Purpose::Check).ok()?;
        ids.iter()
            .all(|id| validator::accepts(self.graph, *id, &document, &mut self.check_steps))
            .then_some(value)
    }

    /// Follows references and `allOf`, and one branch of each alternative.
    fn applied_nodes(&mut self, ids: &[NodeId], mut choice: usize) -> Option<Vec<&'a Node>> {
        let graph = self.graph;
        let mut nodes = BTreeMap::new();
        let mut pending = ids.to_vec();
        while let Some(id) = pending.pop() {
            self.effort.spend(0)?;
            let node = &graph.nodes[id];
            if nodes.insert(id, node).is_some() {
                continue;
            }
            pending.extend(node.reference);
            let Some(rules) = &node.general else { continue };
            pending.extend(rules.dynamic_reference.map(|(target, _)| target));
            pending.extend(rules.all_of.iter().flatten());
            for branches in [&rules.any_of, &rules.one_of].into_iter().flatten() {
                // Generators write an optional value as null or its type. The type is the better sample.
                let is_null =
                    |id: &NodeId| graph.nodes[*id].types.is_some_and(|it| it.iter().eq([Type::Null]));
                let start = usize::from(branches.first().is_some_and(is_null));
                pending.push(*pick(branches, start + choice)?);
                choice /= branches.len();
            }
            if rules.condition.is_some() {
                let branches = [[None, None], [rules.condition, rules.then], [rules.otherwise, None]];
                pending.extend(pick(&branches, choice)?.iter().flatten());
                choice /= branches.len();
            }
        }
        Some(nodes.into_values().collect())
    }

    fn candidate(&mut self, nodes: &[&'a Node], attempt: Attempt) -> Option<Value> {
        let mut general = nodes.iter().filter_map(|node| node.general.as_deref());
        let constant = general.clone().find_map(|rules| rules.constant.as_ref());
        if let Some(values) = constant.or_else(|| general.find_map(|rules| rules.enumeration.as_ref())) {
            let sample = json::parse(
                values.samples.get(attempt.choice).or(values.samples.first())?,
                Comments::Rejected,
            )
            .ok()?;
            let mut others = values.strings.iter().filter(|text| Some(&***text) != sample.as_str());
            let other = attempt.choice.checked_sub(values.samples.len()).and_then(|at| others.nth(at));
            return Some(other.map_or(sample, |text| Value::from(&**text)));
        }
        match pick(&types(nodes), attempt.choice - attempt.variant)? {
            Type::Null => Some(Value::Null),
            Type::Boolean => Some(Value::Bool(attempt.choice.is_multiple_of(2))),
            Type::Integer | Type::Number => scalars::number(nodes, attempt.choice),
            Type::String => scalars::string(nodes, attempt.choice, &mut self.effort).map(Value::String),
            Type::Array => {
                self.array(&Vec::from_iter(nodes.iter().filter_map(|it| it.array.as_deref())), attempt)
            }
            Type::Object => {
                self.object(&Vec::from_iter(nodes.iter().filter_map(|it| it.object.as_deref())), attempt)
            }
        }
    }

    fn has_optional(&self, attempt: Attempt) -> bool {
        attempt.has_optional && self.effort.allows_optional(self.depth)
    }

    fn array(&mut self, all: &[&ArrayRules], attempt: Attempt) -> Option<Value> {
        let contained = |rules: &ArrayRules| rules.contains.map_or(0, |_| rules.contained.min.unwrap_or(1));
        let required =
            all.iter().map(|it| it.length.min.unwrap_or(0).max(contained(it))).max().unwrap_or(0) as usize;
        let shown = all.iter().map(|rules| rules.tuple.as_ref().map_or(1, Vec::len)).max().unwrap_or(0);
        let is_unique = all.iter().any(|rules| rules.is_unique);
        let mut items = Vec::new();
        while items.len() < required || items.len() < shown && self.has_optional(attempt) {
            self.effort.spend(all.len())?;
            let at = items.len();
            let mut ids: Vec<NodeId> = Vec::new();
            for rules in all {
                let in_tuple =
                    rules.tuple.as_ref().and_then(|tuple| tuple.get(at).copied().or(rules.additional));
                ids.extend(in_tuple.or(rules.items));
                ids.extend(rules.contains.filter(|_| (at as u64) < contained(rules)));
            }
            let Some(item) = self.value(&ids, attempt.variant + if is_unique { at } else { 0 }) else {
                break;
            };
            items.push(item);
        }
        Some(Value::Array(items))
    }

    fn object(&mut self, all: &[&ObjectRules], attempt: Attempt) -> Option<Value> {
        let mut names = BTreeMap::<&str, bool>::new();
        for (name, property) in all.iter().flat_map(|rules| &rules.properties) {
            self.effort.spend(name.len())?;
            *names.entry(name).or_default() |= property.is_required;
        }
        let count_min = all.iter().filter_map(|rules| rules.length.min).max().unwrap_or(0) as usize;
        let mut members = Vec::new();
        for (name, is_required) in names {
            if is_required {
                members.push(self.member(all, name, attempt)?);
            } else if self.has_optional(attempt) || members.len() < count_min {
                members.extend(self.member(all, name, attempt));
            }
        }
        let is_map = all.iter().any(|rules| rules.additional.is_some() || !rules.patterns.is_empty());
        for at in members.len()..count_min.max(usize::from(is_map && self.has_optional(attempt))) {
            let Some(member) = self.new_name(all, at).and_then(|name| self.member(all, &name, attempt))
            else {
                break;
            };
            members.push(member);
        }
        // Subschemas are numbered in the order of the text.
        members.sort_by_cached_key(|(name, _)| {
            all.iter().find_map(|it| it.properties.get(name.as_str())?.schema)
        });
        Some(Value::Object(members))
    }

    fn new_name(&mut self, all: &[&ObjectRules], variant: usize) -> Option<String> {
        if let Some(names) = all.iter().find_map(|rules| rules.names) {
            return self.value(&[names], variant)?.as_str().map(str::to_owned);
        }
        match all.iter().find_map(|rules| rules.patterns.first()) {
            Some((pattern, _)) => pattern.example(0, variant, &mut self.effort),
            None => Some(scalars::numbered(KEY, variant)),
        }
    }

    fn member(&mut self, all: &[&ObjectRules], name: &str, attempt: Attempt) -> Option<(String, Value)> {
        let mut ids: Vec<NodeId> = Vec::new();
        for rules in all {
            self.effort.spend(0)?;
            let count = ids.len();
            ids.extend(rules.properties.get(name).and_then(|property| property.schema));
            for (pattern, id) in &rules.patterns {
                self.check_steps = self.check_steps.checked_sub(pattern.steps(name))?;
                ids.extend(pattern.is_match(name, &mut self.check_steps).ok()?.then_some(*id));
            }
            if ids.len() == count {
                ids.extend(rules.additional);
            }
        }
        Some((name.to_owned(), self.value(&ids, attempt.variant)?))
    }
}

fn pick<T>(items: &[T], choice: usize) -> Option<&T> {
    items.get(choice.checked_rem(items.len())?)
}

/// The types that all nodes allow. Without `type`, the other keywords show which ones are meant.
fn types(nodes: &[&Node]) -> Vec<Type> {
    let allows = |node: &Node, wanted: Type| {
        node.types
            .is_none_or(|it| it.contains(wanted) || wanted == Type::Integer && it.contains(Type::Number))
    };
    let describes = |node: &Node, wanted: Type| match wanted {
        Type::Object => node.object.is_some(),
        Type::Array => node.array.is_some(),
        Type::String => node.string.is_some(),
        Type::Integer | Type::Number => node.number.is_some(),
        Type::Boolean | Type::Null => false,
    };
    let mut types = vec![Type::String, Type::Integer, Type::Boolean, Type::Object, Type::Array, Type::Null];
    types.retain(|it| nodes.iter().all(|node| allows(node, *it)));
    let is_described = |it: &Type| nodes.iter().any(|node| describes(node, *it));
    if nodes.iter().all(|node| node.types.is_none()) && types.iter().any(is_described) {
        types.retain(is_described);
    }
    types
}
