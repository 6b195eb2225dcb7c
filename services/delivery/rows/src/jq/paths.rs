//! Reads and changes the fields and items of values. A map counts as an object, and becomes one when it is changed.

use std::borrow::Cow;

use super::budget::{Machine, Outcome, STEP, TOO_DEEP, error, or_error};
use super::compiler::Node;
use super::evaluator::caught;
use super::operators::integer;
use crate::value::DEPTH_MAX;
use crate::{Row, Value};

/// A path, and the value that the input has there.
type Place<'v, 'a> = (Vec<Value<'a>>, Option<&'v Value<'a>>);

fn cannot_index<T>(target: &Value, key: &Value) -> Outcome<T> {
    error(format!("cannot index {} with {}", target.description(), key.description()))
}

/// A negative index counts from the end.
fn position(index: i64, length: usize) -> Option<usize> {
    usize::try_from(if index < 0 { index + length as i64 } else { index }).ok()
}

impl<'a> Machine<'a> {
    fn find(&mut self, row: &Row, name: &str) -> Outcome<Option<usize>> {
        let found = row.iter().position(|(known, _)| known == name);
        self.pay(found.unwrap_or(row.len()) * (1 + name.len() / 16)).map(|()| found)
    }

    pub(super) fn insert(&mut self, row: &mut Row<'a>, name: Cow<'a, str>, value: Value<'a>) -> Outcome {
        match self.find(row, &name)? {
            Some(at) => row[at].1 = value,
            None => row.push((name, value)),
        }
        Ok(())
    }

    pub(super) fn name(&mut self, key: &Value<'a>) -> Outcome<Cow<'a, str>> {
        let text = self.string(key)?;
        Ok(if let Value::String(name) = key { name.clone() } else { text.into_owned().into() })
    }

    pub(super) fn index<'v>(&mut self, target: &'v Value<'a>, key: &Value) -> Outcome<Option<&'v Value<'a>>> {
        Ok(match (target, integer(key)) {
            (Value::Null, _) => None,
            (Value::List(items), Some(index)) => position(index, items.len()).and_then(|at| items.get(at)),
            (Value::Struct(row), None) => {
                let name = self.string(key)?;
                self.find(row, &name)?.map(|at| &row[at].1)
            }
            (Value::Map(entries), _) => {
                let name = self.text(key)?;
                self.pay(entries.len() * (16 + name.len() / 16))?;
                entries.iter().find(|(known, _)| known.text() == name).map(|(_, value)| value)
            }
            _ => return cannot_index(target, key),
        })
    }

    pub(super) fn items<'v>(&mut self, target: &'v Value<'a>) -> Outcome<Vec<&'v Value<'a>>> {
        let items: Vec<_> = match target {
            Value::List(items) => items.iter().collect(),
            Value::Struct(row) => row.iter().map(|(_, value)| value).collect(),
            Value::Map(entries) => entries.iter().map(|(_, value)| value).collect(),
            _ => return error(format!("cannot iterate over {}", target.description())),
        };
        self.pay(items.len() * STEP).map(|()| items)
    }

    /// In the order of `items`.
    pub(super) fn keys(&mut self, target: &Value<'a>) -> Outcome<Vec<Value<'a>>> {
        let keys: Vec<_> = match target {
            Value::List(items) => (0..items.len() as i64).map(Value::Long).collect(),
            Value::Struct(row) => row.iter().map(|(name, _)| Value::String(name.clone())).collect(),
            Value::Map(entries) => {
                entries.iter().map(|(key, _)| Value::String(key.text().into_owned().into())).collect()
            }
            _ => return error(format!("{} has no keys", target.description())),
        };
        keys.iter().try_for_each(|key| self.pay_for(key)).map(|()| keys)
    }

    /// Creates the place if it is missing.
    fn enter<'v>(&mut self, target: &'v mut Value<'a>, key: &Value<'a>) -> Outcome<&'v mut Value<'a>> {
        self.pay(STEP)?;
        if target.is_null() {
            *target =
                if integer(key).is_some() { Value::List(Vec::new()) } else { Value::Struct(Vec::new()) };
        }
        map_to_object(target);
        match (target, integer(key)) {
            (Value::List(items), Some(index)) => {
                let at = or_error(position(index, items.len()), "a negative index is out of range")?;
                self.pay(at.saturating_sub(items.len()).saturating_mul(STEP))?;
                items.resize(items.len().max(at + 1), Value::Null);
                Ok(&mut items[at])
            }
            (Value::Struct(row), None) => {
                let name = self.name(key)?;
                let at = self.find(row, &name)?.unwrap_or_else(|| {
                    row.push((name, Value::Null));
                    row.len() - 1
                });
                Ok(&mut row[at].1)
            }
            (target, _) => cannot_index(target, key),
        }
    }

    pub(super) fn place<'v>(
        &mut self,
        root: &'v mut Value<'a>,
        path: &[Value<'a>],
    ) -> Outcome<&'v mut Value<'a>> {
        if path.len() > DEPTH_MAX {
            return Err(TOO_DEEP);
        }
        path.iter().try_fold(root, |target, key| self.enter(target, key))
    }

    pub(super) fn get<'v>(&mut self, root: &'v Value<'a>, path: &[Value]) -> Outcome<Option<&'v Value<'a>>> {
        self.pay(path.len() * STEP)?;
        path.iter()
            .try_fold(Some(root), |target, key| target.map_or(Ok(None), |target| self.index(target, key)))
    }

    fn delete(&mut self, root: &mut Value<'a>, path: &[Value<'a>]) -> Outcome {
        let Some((key, outer)) = path.split_last() else {
            *root = Value::Null;
            return Ok(());
        };
        if self.get(root, path)?.is_none() {
            return Ok(());
        }
        let target = self.place(root, outer)?;
        map_to_object(target);
        match (target, integer(key)) {
            (Value::List(items), Some(index)) => {
                let at = position(index, items.len()).expect("the item exists");
                self.pay((items.len() - at) * 2).map(|()| drop(items.remove(at)))
            }
            (Value::Struct(row), _) => {
                let name = self.text(key)?;
                self.pay(row.len() * (4 + name.len() / 16)).map(|()| row.retain(|(known, _)| *known != name))
            }
            _ => Ok(()),
        }
    }

    /// Replaces the value at each path with the first output of `filter`, or deletes it if there is none.
    pub(super) fn update(
        &mut self,
        paths: &'a Node,
        filter: &'a Node,
        input: &Value<'a>,
    ) -> Outcome<Value<'a>> {
        let (mut root, mut deleted) = (self.copy(input)?, Vec::new());
        for (path, _) in self.places(paths, (Vec::new(), Some(input)))? {
            let (old, mut outputs) = (self.get(&root, &path)?.unwrap_or(&Value::Null), Vec::new());
            self.run(filter, old, &mut outputs)?;
            let new = outputs.into_iter().next().map(|new| self.own(new)).transpose()?;
            match new {
                Some(new) => *self.place(&mut root, &path)? = new,
                None => deleted.push(Value::List(path)),
            }
        }
        // From the end, because a deletion moves the items behind it.
        for group in self.groups(&deleted.iter().collect::<Vec<_>>())?.iter().rev() {
            if let Value::List(path) = &deleted[group[0]] {
                self.delete(&mut root, path)?;
            }
        }
        Ok(root)
    }

    fn places<'v>(&mut self, node: &'a Node, from: Place<'v, 'a>) -> Outcome<Vec<Place<'v, 'a>>> {
        from.0.iter().try_for_each(|key| self.pay_for(key))?;
        self.pay(STEP)?;
        let (input, mut places) = (from.1.unwrap_or(&Value::Null), Vec::new());
        match node {
            Node::All(nodes) => {
                for node in nodes {
                    places.extend(self.places(node, from.clone())?);
                }
            }
            Node::Pipe(nodes) => {
                for place in self.places(&nodes[0], from)? {
                    places.extend(self.places(&nodes[1], place)?);
                }
            }
            Node::If(nodes) => self.each(&nodes[0], input, |machine, test| {
                places.extend(
                    machine.places(&nodes[if machine.condition(&test)? { 1 } else { 2 }], from.clone())?,
                );
                Ok(())
            })?,
            Node::Select { target, key, is_optional } => {
                for place in self.places(target, from)? {
                    let outcome = self.inner_places(&place, key.as_deref(), input, &mut places);
                    if *is_optional { caught(outcome).map(drop)? } else { outcome? }
                }
            }
            _ => places.push(from),
        }
        Ok(places)
    }

    fn inner_places<'v>(
        &mut self,
        (path, target): &Place<'v, 'a>,
        key: Option<&'a Node>,
        input: &Value<'a>,
        places: &mut Vec<Place<'v, 'a>>,
    ) -> Outcome {
        let target = target.unwrap_or(&Value::Null);
        let mut push = |machine: &mut Self, key: &Value<'a>, value| {
            let path = path.iter().chain([key]).map(|key| machine.copy(key)).collect::<Outcome<_>>()?;
            places.push((path, value));
            Ok(())
        };
        let Some(key) = key else {
            let items = self.items(target)?;
            return self
                .keys(target)?
                .iter()
                .zip(items)
                .try_for_each(|(key, item)| push(self, key, Some(item)));
        };
        self.each(key, input, |machine, key| {
            let value = machine.index(target, &key)?;
            match (target, integer(&key)) {
                (Value::List(items), Some(index)) => push(
                    machine,
                    &Value::Long(position(index, items.len()).map_or(index, |at| at as i64)),
                    value,
                ),
                _ => push(machine, &key, value),
            }
        })
    }
}

pub(super) fn map_to_object(value: &mut Value) {
    if let Value::Map(entries) = value {
        *value = Value::Struct(
            entries.drain(..).map(|(key, value)| (key.text().into_owned().into(), value)).collect(),
        );
    }
}
