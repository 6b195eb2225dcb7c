//! A subset of jq with limited time and memory.
//!
//! jaq parses the text. The evaluation is our own, because jaq's has no limits, and its values would lose the types of
//! timestamps, decimals and bytes.

mod budget;
mod compiler;
mod evaluator;
mod functions;
mod operators;
mod paths;

use std::borrow::Cow;

use crate::{RowError, Value};
use budget::{Machine, Size, Stop};
use compiler::Node;

/// A compiled jq expression.
#[derive(Clone, Debug)]
pub struct Expression {
    root: Node,
    text_bytes: usize,
}

impl Expression {
    pub fn compile(text: &str) -> Result<Expression, RowError> {
        let root =
            compiler::compile(text).map_err(|reason| RowError(format!("invalid jq expression: {reason}")))?;
        Ok(Expression { root, text_bytes: text.len() })
    }

    /// None if there is no output. More than one output is an error.
    pub fn run<'a>(&'a self, input: Value<'a>) -> Result<Option<Value<'a>>, RowError> {
        self.evaluate(input).map_err(|stop| {
            let reason = match &stop {
                Stop::Error(reason) => &reason[..reason.floor_char_boundary(500)],
                Stop::Limit(reason) => reason,
            };
            RowError(format!("the jq expression failed: {}", reason.replace(char::is_control, " ")))
        })
    }

    fn evaluate<'a>(&'a self, input: Value<'a>) -> Result<Option<Value<'a>>, Stop> {
        let size = Size::of(&input)?;
        let (mut machine, mut outputs) = (Machine::for_input(size), Vec::new());
        machine.run(&self.root, &input, &mut outputs)?;
        if outputs.len() > 1 {
            return Err(Stop::Limit("it has more than one output; collect them with [...]"));
        }
        let output = match outputs.pop() {
            None => return Ok(None),
            Some(Cow::Borrowed(output)) if std::ptr::eq(output, &input) => None,
            Some(output) => Some(output.into_owned()),
        };
        drop(outputs);
        if let Some(output) = &output {
            Size::of(output)?.check_output(size, self.text_bytes)?;
        }
        Ok(Some(output.unwrap_or(input)))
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
