//! Debezium's placeholder stands for a value that has not changed. What is computed from it alone has not changed either,
//! and becomes a placeholder too. Any other use is an error that `try` cannot catch.

use jaq_core::ops::Cmp;

use super::budget::{Machine, Outcome, Stop};
use super::compiler::{Node, Operation};
use super::operators::is_true;
use crate::{ConnectType, Value};

const UNAVAILABLE: Stop = Stop::Limit(
    "it needs a value for which Debezium sent a placeholder; set REPLICA IDENTITY FULL at the source",
);

fn is_constant(node: &Node) -> bool {
    matches!(node, Node::Constant(_))
}

fn is_path(node: &Node) -> bool {
    match node {
        Node::Select { target, .. } => is_path(target),
        _ => matches!(node, Node::Identity),
    }
}

/// Like its placeholder, a large value differs from the constants of an expression.
fn compares_with_constant(operation: Operation, nodes: &[Node]) -> bool {
    matches!(operation, Operation::Compare(Cmp::Eq | Cmp::Ne))
        && nodes.iter().any(is_constant)
        && nodes.iter().any(is_path)
}

impl Machine<'_> {
    pub(super) fn is_placeholder(&self, value: &Value<'_>) -> bool {
        self.expression.follows_placeholders && value.as_str() == Some(ConnectType::PLACEHOLDER)
    }

    /// Whether the input is a placeholder, and the node can read nothing else.
    pub(super) fn has_unchanged_output(&self, node: &Node, input: &Value<'_>) -> bool {
        self.is_placeholder(input)
            && self.variables.is_empty()
            && match node {
                Node::Constant(_) | Node::All(_) => false,
                Node::Apply(operation, nodes) => !compares_with_constant(*operation, nodes),
                _ => true,
            }
    }

    pub(super) fn has_unchanged_result(
        &self,
        operation: Operation,
        nodes: &[Node],
        input: &Value<'_>,
        arguments: &[&Value<'_>],
    ) -> Outcome<bool> {
        if !self.expression.follows_placeholders
            || matches!(operation, Operation::Object)
            || compares_with_constant(operation, nodes)
        {
            return Ok(false);
        }
        let implicit = matches!(operation, Operation::Call(_)).then_some(input);
        let explicit = nodes.iter().zip(arguments).filter(|(node, _)| !is_constant(node));
        let mut kinds =
            explicit.map(|(_, it)| self.is_placeholder(it)).chain(implicit.map(|it| self.is_placeholder(it)));
        let is_unchanged = kinds.next().unwrap_or(false);
        if kinds.all(|it| it == is_unchanged) { Ok(is_unchanged) } else { Err(UNAVAILABLE) }
    }

    pub(super) fn condition(&self, test: &Value<'_>) -> Outcome<bool> {
        if self.is_placeholder(test) { Err(UNAVAILABLE) } else { Ok(is_true(test)) }
    }
}
