//! The functions that visit every level of a value.

use std::borrow::Cow;

use super::budget::{Machine, Outcome, STEP, error};
use super::compiler::Node;
use super::operators::{Class, class};
use super::paths::map_to_object;
use crate::json_parser::check_unique;
use crate::{Row, RowError, Value};

impl<'a> Machine<'a> {
    /// Filters the inner values first. As in jq, an array takes all outputs for an item, and an object the first.
    pub(super) fn walk(&mut self, filter: &'a Node, mut value: Value<'a>) -> Outcome<Vec<Value<'a>>> {
        map_to_object(&mut value);
        match &mut value {
            Value::List(items) => {
                for item in std::mem::take(items) {
                    items.extend(self.walk(filter, item)?);
                }
            }
            Value::Struct(row) => {
                for (name, item) in std::mem::take(row) {
                    row.extend(self.walk(filter, item)?.into_iter().next().map(|item| (name, item)));
                }
            }
            _ => {}
        }
        let mut outputs = Vec::new();
        self.run(filter, &value, &mut outputs)?;
        if matches!(outputs[..], [Cow::Borrowed(only)] if std::ptr::eq(only, &value)) {
            drop(outputs);
            return Ok(vec![value]);
        }
        outputs.into_iter().map(|output| self.own(output)).collect()
    }

    /// Turns `{"a": {"b": 1}}` into `{"a_b": 1}`.
    pub(super) fn flatten_keys(&mut self, input: &Value<'a>, separator: &Value) -> Outcome<Value<'a>> {
        if class(input) != Class::Object {
            return error(format!("expected an object, but found {}", input.description()));
        }
        self.pay_for(input)?;
        let separator = self.string(separator)?;
        let mut row = Row::new();
        self.flatten_into(&mut row, "", input, &separator)?;
        check_unique(row.iter().map(|(name, _)| &**name)).or_else(|fault| error(RowError::from(fault).0))?;
        Ok(Value::Struct(row))
    }

    fn flatten_into(
        &mut self,
        row: &mut Row<'a>,
        prefix: &str,
        object: &Value<'a>,
        separator: &str,
    ) -> Outcome {
        for (key, item) in self.keys(object)?.into_iter().zip(self.items(object)?) {
            self.pay(STEP + prefix.len() + separator.len())?;
            let name = format!("{prefix}{}", key.text());
            match class(item) {
                Class::Object => self.flatten_into(row, &(name + separator), item, separator)?,
                _ => row.push((name.into(), item.clone())),
            }
        }
        Ok(())
    }
}
