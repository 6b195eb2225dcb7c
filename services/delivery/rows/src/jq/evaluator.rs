//! Runs nodes. Each appends all of its outputs, so the recursion is only as deep as the expression. Outputs borrow from
//! the input where they can, and those before an error remain.

use std::borrow::Cow;
use std::rc::Rc;

use super::budget::{Machine, Outcome, STEP, Stop};
use super::compiler::{Node, Operation};
use super::operators::is_true;
use crate::{ConnectType, Value};

pub(super) type Outputs<'v, 'a> = Vec<Cow<'v, Value<'a>>>;

/// Drops an error that `try` can catch.
pub(super) fn caught<T>(outcome: Outcome<T>) -> Outcome<Option<T>> {
    match outcome {
        Err(Stop::Error(_)) => Ok(None),
        other => other.map(Some),
    }
}

impl<'a> Machine<'a> {
    pub(super) fn run<'v>(
        &mut self,
        node: &'a Node,
        input: &'v Value<'a>,
        out: &mut Outputs<'v, 'a>,
    ) -> Outcome {
        self.pay(STEP)?;
        match node {
            _ if self.has_unchanged_output(node, input) => out.push(Cow::Borrowed(input)),
            Node::Identity => out.push(Cow::Borrowed(input)),
            Node::Constant(value) => out.push(Cow::Borrowed(value)),
            Node::Variable(name, filter) => {
                let value = self.variable(name);
                self.detached(out, |machine, inner| machine.run(filter, &value, inner))?;
            }
            Node::Walk(filter) => {
                let value = self.copy(input)?;
                out.extend(self.walk(filter, value)?.into_iter().map(Cow::Owned));
            }
            Node::All(nodes) => nodes.iter().try_for_each(|node| self.run(node, input, out))?,
            Node::Pipe(nodes) => self.each(&nodes[0], input, |machine, value| match value {
                Cow::Borrowed(value) => machine.run(&nodes[1], value, out),
                Cow::Owned(value) => {
                    machine.detached(out, |machine, inner| machine.run(&nodes[1], &value, inner))
                }
            })?,
            Node::Bind(name, nodes) => self.each(&nodes[0], input, |machine, value| {
                let value = machine.own(value)?;
                machine.variables.push((name, Rc::new(value)));
                let outcome = machine.run(&nodes[1], input, out);
                machine.variables.pop();
                outcome
            })?,
            Node::If(nodes) => self.each(&nodes[0], input, |machine, test| {
                machine.run(&nodes[if machine.condition(&test)? { 1 } else { 2 }], input, out)
            })?,
            Node::Alternative(nodes) => self.alternative(nodes, input, out)?,
            Node::Try(body, handler) => self.attempt(body, handler.as_deref(), input, out)?,
            Node::First(node) => {
                let start = out.len();
                let outcome = self.run(node, input, out);
                out.truncate(start + 1);
                if out.len() > start { caught(outcome).map(drop)? } else { outcome? }
            }
            Node::Search(search) => self.search(search, input, out)?,
            Node::Array(node) => self.array(node, input, out)?,
            Node::Select { target, key, is_optional } => {
                self.each(target, input, |machine, target| match key {
                    Some(key) => machine.each(key, input, |machine, key| {
                        machine.select_from(&target, Some(&key), *is_optional, out)
                    }),
                    None => machine.select_from(&target, None, *is_optional, out),
                })?
            }
            Node::Apply(operation, arguments) => self.apply(*operation, arguments, input, out)?,
            Node::Update(nodes) => out.push(Cow::Owned(self.update(&nodes[0], &nodes[1], input)?)),
        }
        Ok(())
    }

    /// Visits the outputs of a node, and then returns its error.
    pub(super) fn each<'v>(
        &mut self,
        node: &'a Node,
        input: &'v Value<'a>,
        mut visit: impl FnMut(&mut Self, Cow<'v, Value<'a>>) -> Outcome,
    ) -> Outcome {
        match node {
            Node::Identity => self.pay(STEP).and_then(|()| visit(self, Cow::Borrowed(input))),
            Node::Constant(value) => self.pay(STEP).and_then(|()| visit(self, Cow::Borrowed(value))),
            _ => {
                let mut values = Vec::new();
                let outcome = self.run(node, input, &mut values);
                values.into_iter().try_for_each(|value| visit(self, value)).and(outcome)
            }
        }
    }

    /// Copies the outputs that borrow from a temporary value.
    fn detached<'t>(
        &mut self,
        out: &mut Outputs<'_, 'a>,
        produce: impl FnOnce(&mut Self, &mut Outputs<'t, 'a>) -> Outcome,
    ) -> Outcome
    where
        'a: 't,
    {
        let mut inner = Vec::new();
        let outcome = produce(self, &mut inner);
        for value in inner {
            out.push(Cow::Owned(self.own(value)?));
        }
        outcome
    }

    fn variable(&self, name: &str) -> Rc<Value<'a>> {
        let found = self.variables.iter().rfind(|(known, _)| *known == name);
        Rc::clone(&found.expect("the compiler has checked the names").1)
    }

    fn alternative<'v>(
        &mut self,
        nodes: &'a [Node; 2],
        input: &'v Value<'a>,
        out: &mut Outputs<'v, 'a>,
    ) -> Outcome {
        let start = out.len();
        caught(self.each(&nodes[0], input, |_, value| {
            out.extend(is_true(&value).then_some(value));
            Ok(())
        }))?;
        if out.len() == start { self.run(&nodes[1], input, out) } else { Ok(()) }
    }

    fn attempt<'v>(
        &mut self,
        body: &'a Node,
        handler: Option<&'a Node>,
        input: &'v Value<'a>,
        out: &mut Outputs<'v, 'a>,
    ) -> Outcome {
        match (self.run(body, input, out), handler) {
            (Err(Stop::Error(reason)), Some(handler)) => {
                let reason = Value::String(reason.into());
                self.detached(out, |machine, inner| machine.run(handler, &reason, inner))
            }
            (outcome, _) => caught(outcome).map(drop),
        }
    }

    fn array(&mut self, node: &'a Node, input: &Value<'a>, out: &mut Outputs<'_, 'a>) -> Outcome {
        let mut items = Vec::new();
        self.each(node, input, |machine, item| machine.own(item).map(|item| items.push(item)))?;
        out.push(Cow::Owned(Value::List(items)));
        Ok(())
    }

    #[allow(clippy::ptr_arg)] // The outputs can only borrow if the target does.
    fn select_from<'v>(
        &mut self,
        target: &Cow<'v, Value<'a>>,
        key: Option<&Value>,
        is_optional: bool,
        out: &mut Outputs<'v, 'a>,
    ) -> Outcome {
        let outcome = match target {
            Cow::Borrowed(target) => self.select(target, key, out),
            Cow::Owned(target) => self.detached(out, |machine, inner| machine.select(target, key, inner)),
        };
        if is_optional { caught(outcome).map(drop) } else { outcome }
    }

    fn select<'v>(
        &mut self,
        target: &'v Value<'a>,
        key: Option<&Value>,
        out: &mut Outputs<'v, 'a>,
    ) -> Outcome {
        match key {
            _ if self.is_placeholder(target) => out.push(Cow::Borrowed(target)),
            Some(key) => out.push(self.index(target, key)?.map_or(Cow::Owned(Value::Null), Cow::Borrowed)),
            None => out.extend(self.items(target)?.into_iter().map(Cow::Borrowed)),
        }
        Ok(())
    }

    /// As in jq, the left operand of an operator changes fastest, and otherwise the last argument.
    fn apply(
        &mut self,
        operation: Operation,
        nodes: &'a [Node],
        input: &Value<'a>,
        out: &mut Outputs<'_, 'a>,
    ) -> Outcome {
        let (mut values, mut ranges) = (Vec::with_capacity(nodes.len()), Vec::with_capacity(nodes.len()));
        for node in nodes {
            let start = values.len();
            self.run(node, input, &mut values)?;
            if values.len() == start {
                return Ok(());
            }
            ranges.push((start, start..values.len()));
        }
        let is_operator =
            matches!(operation, Operation::Math(_) | Operation::Compare(_) | Operation::Concatenate);
        loop {
            self.pay(STEP + nodes.len())?;
            let arguments: Vec<&Value> = ranges.iter().map(|(at, _)| &*values[*at]).collect();
            out.push(Cow::Owned(if self.has_unchanged_result(operation, nodes, input, &arguments)? {
                Value::String(ConnectType::PLACEHOLDER.into())
            } else {
                self.operate(operation, input, &arguments)?
            }));
            let advance = |(at, range): &mut (usize, std::ops::Range<usize>)| {
                *at = if *at + 1 < range.end { *at + 1 } else { range.start };
                *at > range.start
            };
            if !(if is_operator {
                ranges.iter_mut().any(advance)
            } else {
                ranges.iter_mut().rev().any(advance)
            }) {
                return Ok(());
            }
        }
    }
}
