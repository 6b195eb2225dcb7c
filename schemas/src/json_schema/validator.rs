//! Applies a schema to a payload within a limit on work and on recursion.
//!
//! **Invariant:** every loop pays for its work with `spend`. A limit ends the whole check, so `not` and `anyOf`
//! cannot turn it into a match.

mod containers;
mod scalars;

use super::document::{Document, Item, TOKENS_MAX};
use super::model::{Counts, GeneralRules, Graph, NodeId, ROOT, excerpt};
use super::resources::ResourceId;
use crate::json::Kind;
use crate::{PayloadError, PayloadProblem};

/// A step is about the work of applying a simple subschema to one value. Usual schemas need less than one
/// step for each byte.
const STEPS_MIN: u64 = 10_000;
const STEPS_PER_BYTE: u64 = 128;
/// The same for a check that may give up.
const QUICK_STEPS_MIN: u64 = 16;
const QUICK_STEPS_PER_BYTE: u64 = 2;
/// Scanning or comparing this much text counts as one step.
const BYTES_PER_STEP: usize = 16;
/// The nesting of subschemas during a check: eight for each level of the deepest payload.
const DEPTH_MAX: usize = 512;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stop {
    Mismatch,
    /// The check cannot decide.
    Abort,
}

type Outcome<T = ()> = Result<T, Stop>;

/// A value, and whether an enclosing `unevaluated*` keyword needs to know which of its children were evaluated.
#[derive(Clone, Copy)]
struct Subject<'a> {
    value: Item<'a>,
    is_tracked: bool,
}

impl<'a> From<Item<'a>> for Subject<'a> {
    fn from(value: Item<'a>) -> Subject<'a> {
        Subject { value, is_tracked: false }
    }
}

struct Validator<'a> {
    graph: &'a Graph,
    steps_left: u64,
    /// The check gives up at a pattern, whose first use compiles it.
    is_quick: bool,
    depth: usize,
    /// Set while a mismatch only selects a branch, and so needs no message.
    is_probing: bool,
    error: Option<PayloadError>,
    /// The positions of evaluated children. Each tracked value owns the end of the list while it is checked.
    evaluated: Vec<u32>,
    /// The resources that the check has entered, for dynamic references.
    scope: Vec<ResourceId>,
}

pub(super) fn validate(graph: &Graph, document: &Document<'_>) -> Result<(), PayloadError> {
    let mut validator = Validator::new(graph, STEPS_MIN + STEPS_PER_BYTE * document.size_bytes() as u64);
    let outcome = validator.apply(ROOT, document.root().into());
    outcome.map_err(|_| validator.error.expect("a stop outside of a probe sets the error"))
}

/// False if the payload does not match, or if that takes much longer to decide than to read it.
pub(super) fn accepts_quickly(graph: &Graph, document: &Document<'_>) -> bool {
    let steps = QUICK_STEPS_MIN + QUICK_STEPS_PER_BYTE * document.size_bytes() as u64;
    let mut validator = Validator { is_quick: true, is_probing: true, ..Validator::new(graph, steps) };
    validator.apply(ROOT, document.root().into()).is_ok()
}

/// Whether a subschema accepts the document within `steps_left`, which it reduces.
pub(super) fn accepts(graph: &Graph, id: NodeId, document: &Document<'_>, steps_left: &mut u64) -> bool {
    let mut validator = Validator::new(graph, *steps_left);
    let outcome = validator.matches(id, document.root().into());
    *steps_left = validator.steps_left;
    outcome == Ok(true)
}

impl Validator<'_> {
    fn new(graph: &Graph, steps_left: u64) -> Validator<'_> {
        let evaluated = Vec::new();
        let scope = Vec::new();
        Validator {
            graph,
            steps_left,
            is_quick: false,
            depth: 0,
            is_probing: false,
            error: None,
            evaluated,
            scope,
        }
    }

    #[inline(always)]
    fn spend(&mut self, steps: u64) -> Outcome {
        self.steps_left =
            self.steps_left.checked_sub(steps).ok_or_else(|| self.abort(PayloadProblem::TooLarge.into()))?;
        Ok(())
    }

    #[inline(always)]
    fn spend_on(&mut self, text: &str) -> Outcome {
        self.spend((1 + text.len() / BYTES_PER_STEP) as u64)
    }

    #[cold]
    fn abort(&mut self, error: PayloadError) -> Stop {
        self.error = Some(error);
        Stop::Abort
    }

    #[cold]
    #[inline(never)]
    fn mismatch<T>(&mut self, reason: impl FnOnce() -> String) -> Outcome<T> {
        if !self.is_probing {
            self.error = Some(PayloadError::mismatch(reason()));
        }
        Err(Stop::Mismatch)
    }

    fn in_field(&mut self, stop: Stop, name: &str) -> Stop {
        self.error = self.error.take().map(|error| error.in_field(name));
        stop
    }

    fn in_item(&mut self, stop: Stop, index: usize) -> Stop {
        self.error = self.error.take().map(|error| error.in_item(index));
        stop
    }

    fn mark_evaluated(&mut self, subject: Subject<'_>, position: usize) -> Outcome {
        if subject.is_tracked {
            if self.evaluated.len() >= TOKENS_MAX {
                return Err(self.abort(PayloadProblem::TooLarge.into()));
            }
            self.evaluated.push(position as u32);
        }
        Ok(())
    }

    fn check_count(&mut self, limits: Counts, count: usize, unit: &str) -> Outcome {
        match (limits.min, limits.max) {
            (Some(min), _) if (count as u64) < min => {
                self.mismatch(|| format!("the number of {unit} is {count}, but must be at least {min}"))
            }
            (_, Some(max)) if count as u64 > max => {
                self.mismatch(|| format!("the number of {unit} is {count}, but must be at most {max}"))
            }
            _ => Ok(()),
        }
    }

    fn apply(&mut self, id: NodeId, subject: Subject<'_>) -> Outcome {
        self.spend(1)?;
        if self.depth == DEPTH_MAX {
            let reason =
                format!("the schema applies more than {DEPTH_MAX} nested subschemas; check its $ref");
            return Err(self.abort(PayloadError::mismatch(reason)));
        }
        let resource = self.graph.nodes[id].resource;
        let entered = self.scope.len();
        if !self.graph.dynamic_anchors.is_empty() && self.scope.last() != Some(&resource) {
            self.scope.push(resource);
        }
        self.depth += 1;
        let outcome = self.apply_keywords(id, subject);
        self.depth -= 1;
        self.scope.truncate(entered);
        outcome
    }

    fn apply_keywords(&mut self, id: NodeId, outer: Subject<'_>) -> Outcome {
        let node = &self.graph.nodes[id];
        let value = outer.value;
        if node.constant == Some(false) {
            return self.mismatch(|| "the schema allows no value here".to_owned());
        }
        if let Some(types) = node.types {
            self.check_type(types, value)?;
        }
        let unevaluated = match value.kind() {
            Kind::Array => node.array.as_ref().and_then(|rules| rules.unevaluated),
            Kind::Object => node.object.as_ref().and_then(|rules| rules.unevaluated),
            _ => None,
        };
        let subject = Subject { value, is_tracked: outer.is_tracked || unevaluated.is_some() };
        let first_mark = self.evaluated.len();
        match value.kind() {
            Kind::Null | Kind::Boolean => Ok(()),
            Kind::Number => {
                node.number.as_ref().map_or(Ok(()), |rules| self.check_number(rules, value.text()))
            }
            Kind::String => {
                node.string.as_ref().map_or(Ok(()), |rules| self.check_string(rules, value.text()))
            }
            Kind::Array => node.array.as_ref().map_or(Ok(()), |rules| self.check_array(rules, subject)),
            Kind::Object => node.object.as_ref().map_or(Ok(()), |rules| self.check_object(rules, subject)),
        }?;
        if let Some(target) = node.reference {
            self.apply(target, subject)?;
        }
        if let Some(rules) = &node.general {
            self.check_general(rules, subject)?;
        }
        unevaluated.map_or(Ok(()), |schema| self.check_unevaluated(schema, outer, first_mark))
    }

    fn matches(&mut self, id: NodeId, subject: Subject<'_>) -> Outcome<bool> {
        let was_probing = std::mem::replace(&mut self.is_probing, true);
        let marks = self.evaluated.len();
        let outcome = self.apply(id, subject);
        self.is_probing = was_probing;
        if outcome == Err(Stop::Mismatch) {
            self.evaluated.truncate(marks);
            return Ok(false);
        }
        outcome.map(|()| true)
    }

    fn check_general(&mut self, rules: &GeneralRules, subject: Subject<'_>) -> Outcome {
        if let Some(text) = &rules.unresolved {
            let reason = format!("the schema's $ref to {} has no target", excerpt(text));
            return Err(self.abort(PayloadError::mismatch(reason)));
        }
        for values in [&rules.enumeration, &rules.constant].into_iter().flatten() {
            self.check_values(values, subject.value)?;
        }
        if let Some((default, anchor)) = rules.dynamic_reference {
            self.spend(self.scope.len() as u64)?;
            let in_resource = |resource: &ResourceId| self.graph.dynamic_anchors.get(&(*resource, anchor?));
            let target = self.scope.iter().find_map(in_resource).copied();
            self.apply(target.unwrap_or(default), subject)?;
        }
        for branch in rules.all_of.iter().flatten() {
            self.apply(*branch, subject)?;
        }
        if let Some(branches) = &rules.any_of {
            self.check_union(branches, false, subject)?;
        }
        if let Some(branches) = &rules.one_of {
            self.check_union(branches, true, subject)?;
        }
        if let Some(forbidden) = rules.not
            && self.matches(forbidden, subject.value.into())?
        {
            return self.mismatch(|| "the value matches the schema under \"not\"".to_owned());
        }
        if let Some(condition) = rules.condition
            && let Some(branch) = if self.matches(condition, subject)? { rules.then } else { rules.otherwise }
        {
            self.apply(branch, subject)?;
        }
        Ok(())
    }

    fn check_union(&mut self, branches: &[NodeId], is_exclusive: bool, subject: Subject<'_>) -> Outcome {
        self.spend(branches.len() as u64)?;
        let graph = self.graph;
        let kind = subject.value.kind();
        let candidates = branches.iter().copied().filter(|branch| may_accept(graph, *branch, kind));
        // The only branch of the right type, such as that of an optional object, can name the wrong field.
        let mut first_two = candidates.clone();
        if let (Some(only), None) = (first_two.next(), first_two.next()) {
            return self.apply(only, subject);
        }
        let mut has_match = false;
        for branch in candidates {
            if self.matches(branch, subject)? {
                if is_exclusive && has_match {
                    return self.mismatch(|| "the value matches more than one branch of oneOf".to_owned());
                }
                has_match = true;
                if !is_exclusive && !subject.is_tracked {
                    break;
                }
            }
        }
        let keyword = if is_exclusive { "oneOf" } else { "anyOf" };
        if has_match { Ok(()) } else { self.mismatch(|| format!("the value matches no branch of {keyword}")) }
    }
}

/// Looks only at the `type` of the node and of its `$ref`.
fn may_accept(graph: &Graph, id: NodeId, kind: Kind) -> bool {
    let allows = |id: NodeId| graph.nodes[id].types.is_none_or(|types| scalars::includes(types, kind));
    allows(id) && graph.nodes[id].reference.is_none_or(allows)
}
