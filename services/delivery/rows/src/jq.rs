//! A subset of jq with limited time and memory.
//!
//! jaq parses the text. The evaluation is our own, because jaq's has no limits, and its values would lose the types of
//! timestamps, decimals and bytes.

mod budget;
mod compiler;
mod evaluator;
mod formats;
mod functions;
mod nested;
mod operators;
mod paths;
mod patterns;
mod placeholders;
mod times;
mod types;

use std::borrow::Cow;

use crate::{RowError, Value};
use budget::{Machine, Size, Stop};
use compiler::Node;

/// The most rows of one record.
pub const OUTPUTS_MAX: usize = 10_000;

/// A compiled jq expression.
#[derive(Clone, Debug)]
pub struct Expression {
    root: Node,
    text_bytes: usize,
    keeps_fractions: bool,
    follows_placeholders: bool,
    prints_like_1_6: bool,
}

impl Expression {
    pub fn compile(text: &str) -> Result<Expression, RowError> {
        Expression::new(text, false)
    }

    /// Also permits `now`, which is the time that `run_at` gets. A clock would give a repeated batch other results.
    pub fn compile_with_time(text: &str) -> Result<Expression, RowError> {
        Expression::new(text, true)
    }

    fn new(text: &str, has_time: bool) -> Result<Expression, RowError> {
        let root = compiler::compile(text, has_time)
            .map_err(|reason| RowError(format!("invalid jq expression: {reason}")))?;
        Ok(Expression {
            root,
            text_bytes: text.len(),
            keeps_fractions: false,
            follows_placeholders: false,
            prints_like_1_6: false,
        })
    }

    /// Makes the type of a result independent of its value: a quotient, or a calculation with a double, is a double
    /// also if it is whole. `todate` then keeps the fraction of a second.
    pub fn keeping_fractions(self, keeps_fractions: bool) -> Expression {
        Expression { keeps_fractions, ..self }
    }

    /// What is computed from Debezium's placeholder alone is the placeholder. Any other use of it is an error.
    pub fn following_placeholders(self, follows_placeholders: bool) -> Expression {
        Expression { follows_placeholders, ..self }
    }

    /// Firehose has jq 1.6, which prints `1.0` as `1`, and whose `@uri` keeps more signs than later releases do.
    pub fn printing_like_1_6(self, prints_like_1_6: bool) -> Expression {
        Expression { prints_like_1_6, ..self }
    }

    /// None if there is no output. More than one output is an error.
    pub fn run<'a>(&'a self, input: Value<'a>) -> Result<Option<Value<'a>>, RowError> {
        self.run_at(input, 0)
    }

    pub fn run_at<'a>(&'a self, input: Value<'a>, time_ms: i64) -> Result<Option<Value<'a>>, RowError> {
        let mut outputs = self.outputs(input, time_ms)?;
        if outputs.len() > 1 {
            return Err(Stop::Limit("it has more than one output; collect them with [...]").into());
        }
        if self.prints_like_1_6 {
            outputs.iter_mut().for_each(formats::shorten_numbers);
        }
        Ok(outputs.pop())
    }

    pub fn run_all<'a>(&'a self, input: Value<'a>) -> Result<Vec<Value<'a>>, RowError> {
        self.outputs(input, 0)
    }

    fn outputs<'a>(&'a self, input: Value<'a>, time_ms: i64) -> Result<Vec<Value<'a>>, RowError> {
        let size = Size::of(&input)?;
        let mut outputs = Vec::new();
        let outcome = Machine::new(self, size, time_ms).run(&self.root, &input, &mut outputs);
        if outputs.len() > OUTPUTS_MAX {
            return Err(RowError(format!(
                "the jq expression makes more than {OUTPUTS_MAX} rows of one record"
            )));
        }
        outcome?;
        if matches!(outputs[..], [Cow::Borrowed(only)] if std::ptr::eq(only, &input)) {
            drop(outputs);
            return Ok(vec![input]);
        }
        size.check_outputs(&outputs, self.text_bytes)?;
        Ok(outputs.into_iter().map(Cow::into_owned).collect())
    }

    /// False if no input can have more than one output.
    pub fn may_have_several_outputs(&self) -> bool {
        may_branch(&self.root)
    }

    /// Whether the output is always the input, as for `select(...)`, so that the columns of a schema still apply.
    pub fn only_filters(&self) -> bool {
        only_filters(&self.root)
    }
}

fn only_filters(node: &Node) -> bool {
    match node {
        Node::Identity => true,
        Node::All(nodes) => nodes.iter().all(only_filters),
        Node::Pipe(nodes) => nodes.iter().all(only_filters),
        Node::If(nodes) => nodes[1..].iter().all(only_filters),
        Node::Bind(_, nodes) => only_filters(&nodes[1]),
        Node::Try(body, None) => only_filters(body),
        _ => false,
    }
}

fn may_branch(node: &Node) -> bool {
    match node {
        Node::Identity | Node::Constant(_) | Node::First(_) | Node::Array(_) | Node::Update(_) => false,
        Node::Search(search) => search.may_branch(),
        Node::All(nodes) => !nodes.is_empty(),
        Node::Pipe(nodes) | Node::Bind(_, nodes) | Node::Alternative(nodes) => nodes.iter().any(may_branch),
        Node::If(nodes) => nodes.iter().any(may_branch),
        Node::Apply(_, nodes) => nodes.iter().any(may_branch),
        Node::Variable(_, node) | Node::Walk(node) => may_branch(node),
        Node::Try(body, handler) => may_branch(body) || handler.as_deref().is_some_and(may_branch),
        Node::Select { target, key, .. } => may_branch(target) || key.as_deref().is_none_or(may_branch),
    }
}

impl From<Stop> for RowError {
    fn from(stop: Stop) -> RowError {
        let reason = match &stop {
            Stop::Error(reason) => &reason[..reason.floor_char_boundary(500)],
            Stop::Limit(reason) => reason,
        };
        RowError(format!("the jq expression failed: {}", reason.replace(char::is_control, " ")))
    }
}
