//! The limits of one run. Every step, and every byte that is read or created, is paid for from one budget, and nothing is
//! refunded. The budget therefore bounds both time and memory.

use std::borrow::Cow;
use std::rc::Rc;

use super::Expression;
use super::formats::shorten_numbers;
use super::operators::{Class, class, is_whole};
use crate::Value;
use crate::value::{DEPTH_MAX, VALUES_MAX};

/// The cost of a step or a value. A byte costs 1.
pub(super) const STEP: usize = 64;
const BUDGET_MIN: usize = 1 << 20;
const BUDGET_PER_INPUT: usize = 128;
const BUDGET_MAX: usize = 64 << 20;
const OUTPUT_BYTES_MIN: usize = 1024;

pub(super) enum Stop {
    /// `try` catches it.
    Error(String),
    Limit(&'static str),
}

pub(super) type Outcome<T = ()> = Result<T, Stop>;

pub(super) fn error<T>(reason: impl Into<String>) -> Outcome<T> {
    Err(Stop::Error(reason.into()))
}

pub(super) fn or_error<T>(found: Option<T>, reason: &str) -> Outcome<T> {
    found.map_or_else(|| error(reason), Ok)
}

pub(super) const TOO_DEEP: Stop = Stop::Limit("a value has more than 64 levels");

#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    values: usize,
    bytes: usize,
}

impl Size {
    pub(super) fn of(value: &Value) -> Outcome<Size> {
        let mut size = Size::default();
        size.add(value, 0).map(|()| size)
    }

    fn add(&mut self, value: &Value, depth: usize) -> Outcome {
        self.values += 1;
        match value {
            Value::String(text) | Value::Number(text) => self.bytes += text.len(),
            Value::Bytes(bytes) => self.bytes += bytes.len(),
            Value::List(_) | Value::Map(_) | Value::Struct(_) if depth == DEPTH_MAX => return Err(TOO_DEEP),
            Value::List(items) => items.iter().try_for_each(|item| self.add(item, depth + 1))?,
            Value::Map(entries) => entries.iter().try_for_each(|(key, value)| {
                self.add(key, depth + 1).and_then(|()| self.add(value, depth + 1))
            })?,
            Value::Struct(row) => row.iter().try_for_each(|(name, value)| {
                self.bytes += name.len();
                self.add(value, depth + 1)
            })?,
            _ => {}
        }
        Ok(())
    }

    pub(super) fn cost(self) -> usize {
        self.values * STEP + self.bytes
    }

    /// Destinations keep the outputs of a whole batch, so these must stay in proportion to the records.
    pub(super) fn check_outputs(self, outputs: &[Cow<'_, Value>], text_bytes: usize) -> Outcome {
        // Several rows often repeat the outer fields of their record.
        let (factor, reason) = match outputs {
            [_] => (8, "its output is more than 8 times as large as the record"),
            _ => (64, "its outputs are more than 64 times as large as the record, or have too many values"),
        };
        let bytes = |size: Size| size.bytes + 4 * size.values;
        let mut total = Size::default();
        for output in outputs {
            total.add(output, 0)?;
            if total.values > VALUES_MAX
                || bytes(total) > OUTPUT_BYTES_MIN + 2 * text_bytes + factor * bytes(self)
            {
                return Err(Stop::Limit(reason));
            }
        }
        Ok(())
    }
}

pub(super) struct Machine<'a> {
    budget: usize,
    pub(super) expression: &'a Expression,
    pub(super) variables: Vec<(&'a str, Rc<Value<'a>>)>,
    /// The value of `now`.
    pub(super) time_ms: i64,
}

impl<'a> Machine<'a> {
    pub(super) fn new(expression: &'a Expression, input: Size, time_ms: i64) -> Machine<'a> {
        let budget = (BUDGET_MIN + BUDGET_PER_INPUT * input.cost()).min(BUDGET_MAX);
        Machine { budget, expression, variables: Vec::new(), time_ms }
    }

    pub(super) fn pay(&mut self, cost: usize) -> Outcome {
        let left = self.budget.checked_sub(cost);
        self.budget = left.unwrap_or(0);
        left.map(drop).ok_or(Stop::Limit("it needs too much time or memory for this record"))
    }

    /// Pays for reading or creating the whole value.
    pub(super) fn pay_for(&mut self, value: &Value) -> Outcome {
        self.pay(Size::of(value)?.cost())
    }

    pub(super) fn copy(&mut self, value: &Value<'a>) -> Outcome<Value<'a>> {
        self.pay_for(value).map(|()| value.clone())
    }

    pub(super) fn own(&mut self, value: Cow<'_, Value<'a>>) -> Outcome<Value<'a>> {
        match value {
            Cow::Borrowed(value) => self.copy(value),
            Cow::Owned(value) => Ok(value),
        }
    }

    /// The text of a value that is a string in JSON.
    pub(super) fn string<'v>(&mut self, value: &'v Value) -> Outcome<Cow<'v, str>> {
        let Some(text) = value.string_form() else {
            return error(format!("expected a string, but found {}", value.description()));
        };
        self.pay(STEP + text.len()).map(|()| text)
    }

    /// The result of `tostring`. Escapes can make it longer than the value.
    pub(super) fn text<'v>(&mut self, value: &'v Value) -> Outcome<Cow<'v, str>> {
        self.pay_for(value)?;
        let text = match value {
            // As in jq, a whole result has no fraction in a string.
            Value::Double(double) if self.expression.keeps_fractions && is_whole(*double) => {
                double.to_string().into()
            }
            _ if self.expression.prints_like_1_6 && class(value) != Class::String => {
                let mut short = value.clone();
                shorten_numbers(&mut short);
                Cow::Owned(short.to_json())
            }
            _ => value.text(),
        };
        self.pay(text.len()).map(|()| text)
    }
}
