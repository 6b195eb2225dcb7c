//! Arithmetic, comparison and the other operators.

use std::cmp::Ordering;

use jaq_core::ops::{Cmp, Math};

use super::budget::{Machine, Outcome, STEP, error};
use super::compiler::Operation;
use super::paths::map_to_object;
use crate::column::PRECISION_MAX;
use crate::fit::{decimal, parse};
use crate::number::{compare_texts, has_precision};
use crate::{Type, Value};

/// The types of JSON in jq's order. Times, UUIDs and bytes count as strings.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

pub(super) fn class(value: &Value) -> Class {
    match value {
        Value::Null => Class::Null,
        Value::Boolean(_) => Class::Boolean,
        Value::Long(_) | Value::Float(_) | Value::Double(_) | Value::Number(_) | Value::Decimal { .. } => {
            Class::Number
        }
        Value::List(_) => Class::Array,
        Value::Map(_) | Value::Struct(_) => Class::Object,
        _ => Class::String,
    }
}

pub(super) fn is_true(value: &Value) -> bool {
    !matches!(value, Value::Null | Value::Boolean(false))
}

/// An index. Long texts are not examined, because callers do not pay for them.
pub(super) fn integer(value: &Value) -> Option<i64> {
    match value {
        Value::Long(value) => Some(*value),
        Value::Number(text) if text.len() > 40 => None,
        _ => value.exact_unscaled(0)?.try_into().ok(),
    }
}

pub(super) fn double(value: &Value) -> Outcome<f64> {
    match value.exact_double() {
        Some(double) => Ok(double),
        None if class(value) == Class::Number => error("a number has too many digits for this calculation"),
        None => error(format!("expected a number, but found {}", value.description())),
    }
}

pub(super) fn is_whole(value: f64) -> bool {
    value.fract() == 0.0 && value.abs() < 9e15
}

/// A whole result is an integer, as it is in jq's output.
pub(super) fn from_double(value: f64) -> Outcome<Value<'static>> {
    if !value.is_finite() {
        return error("the result of a calculation is not a finite number");
    }
    Ok(if is_whole(value) { Value::Long(value as i64) } else { Value::Double(value) })
}

fn compare_numbers(left: &Value, right: &Value) -> Ordering {
    let rough = |value: &Value| value.text().parse().ok().filter(|double: &f64| !double.is_nan());
    let exact = || compare_texts(&left.number_text()?, &right.number_text()?);
    exact().or_else(|| rough(left).partial_cmp(&rough(right))).unwrap_or(Ordering::Equal)
}

/// Compares times by their value, because texts differ in their offsets and decimal places.
fn compare_times(left: &Value, right: &Value) -> Option<Ordering> {
    let kind = [left, right].into_iter().find_map(|value| match value {
        Value::Timestamp { has_zone, .. } => Some(Type::Timestamp { has_zone: *has_zone }),
        Value::Time { .. } => Some(Type::Time),
        _ => None,
    })?;
    let micros =
        |value: &Value| match value.as_str().and_then(|text| parse(text, &kind)).as_ref().unwrap_or(value) {
            Value::Timestamp { micros, .. } | Value::Time { micros } => Some(*micros),
            _ => None,
        };
    Some(micros(left)?.cmp(&micros(right)?))
}

/// Integers and decimals are added, subtracted and multiplied exactly. None for the calculations that use doubles.
fn calculate_exactly(math: Math, left: &Value, right: &Value) -> Outcome<Option<Value<'static>>> {
    let scale_of = |value: &Value| match value {
        Value::Long(_) => Some(0),
        Value::Number(text) if !text.contains(['.', 'e', 'E']) => Some(0),
        Value::Decimal { scale, .. } => Some(*scale),
        _ => None,
    };
    let Some((own, other)) = scale_of(left).zip(scale_of(right)) else { return Ok(None) };
    let common = own.max(other);
    let at_scales = |scales: [u8; 2]| left.exact_unscaled(scales[0]).zip(right.exact_unscaled(scales[1]));
    let aligned = at_scales([common; 2]);
    let (unscaled, scale) = match math {
        Math::Add => (aligned.and_then(|(a, b)| a.checked_add(b)), common),
        Math::Sub => (aligned.and_then(|(a, b)| a.checked_sub(b)), common),
        Math::Mul => (at_scales([own, other]).and_then(|(a, b)| a.checked_mul(b)), own.saturating_add(other)),
        Math::Rem => (aligned.and_then(|(a, b)| a.checked_rem(b)), common),
        Math::Div => (aligned.filter(|(a, b)| a.checked_rem(*b) == Some(0)).map(|(a, b)| a / b), 0),
    };
    match unscaled.filter(|unscaled| scale <= PRECISION_MAX && has_precision(*unscaled, PRECISION_MAX)) {
        Some(unscaled) if scale == 0 && i64::try_from(unscaled).is_ok() => {
            Ok(Some(Value::Long(unscaled as i64)))
        }
        Some(unscaled) => Ok(Some(Value::Decimal { unscaled, scale })),
        None if matches!(math, Math::Div | Math::Rem) => Ok(None),
        None => error("the result of a calculation has more than 38 digits"),
    }
}

/// Divides an integer that is too large for a double, such as nanoseconds, by a divisor of a power of ten.
fn decimal_quotient(left: &Value, right: &Value) -> Option<Value<'static>> {
    let divisor = right.exact_unscaled(0)?;
    let scale =
        (0..=PRECISION_MAX).find(|scale| 10_i128.pow((*scale).into()).checked_rem(divisor) == Some(0))?;
    decimal(left.exact_unscaled(0)?.checked_mul(10_i128.pow(scale.into()) / divisor)?, PRECISION_MAX, scale)
}

fn calculate(math: Math, left: &Value, right: &Value, keeps_fractions: bool) -> Outcome<Value<'static>> {
    let is_division = matches!(math, Math::Div);
    let exact = match calculate_exactly(math, left, right)? {
        Some(exact) if !(is_division && keeps_fractions) => return Ok(exact),
        exact => exact,
    };
    if is_division
        && left.exact_double().is_none()
        && let Some(quotient) = decimal_quotient(left, right)
    {
        return Ok(quotient);
    }
    if let Some(exact) = exact {
        return Ok(exact.exact_double().map_or(exact, Value::Double));
    }
    let left = double(left)?;
    let right = double(right)?;
    let result = match math {
        Math::Add => left + right,
        Math::Sub => left - right,
        Math::Mul => left * right,
        Math::Div => left / right,
        Math::Rem => return from_double(left.trunc() % right.trunc()),
    };
    if keeps_fractions && result.is_finite() { Ok(Value::Double(result)) } else { from_double(result) }
}

impl<'a> Machine<'a> {
    pub(super) fn operate(
        &mut self,
        operation: Operation,
        input: &Value<'a>,
        arguments: &[&Value<'a>],
    ) -> Outcome<Value<'a>> {
        Ok(match operation {
            Operation::Math(math) => {
                let left = self.copy(arguments[0])?;
                self.math(math, left, arguments[1])?
            }
            Operation::Compare(test) => {
                let order = self.compare(arguments[0], arguments[1])?;
                Value::Boolean(match test {
                    Cmp::Lt => order.is_lt(),
                    Cmp::Le => order.is_le(),
                    Cmp::Gt => order.is_gt(),
                    Cmp::Ge => order.is_ge(),
                    Cmp::Eq => order.is_eq(),
                    Cmp::Ne => order.is_ne(),
                })
            }
            Operation::Object => {
                let mut row = Vec::with_capacity(arguments.len() / 2);
                for [key, value] in arguments.as_chunks().0 {
                    let (name, value) = (self.name(key)?, self.copy(value)?);
                    self.insert(&mut row, name, value)?;
                }
                Value::Struct(row)
            }
            Operation::Concatenate => Value::String(
                arguments.iter().map(|part| self.string(part)).collect::<Outcome<String>>()?.into(),
            ),
            Operation::Slice => self.slice(arguments[0], arguments[1], arguments[2])?,
            Operation::Call(function) => function(self, input, arguments)?,
        })
    }

    fn slice(&mut self, target: &Value<'a>, start: &Value, end: &Value) -> Outcome<Value<'a>> {
        let range = |length: usize| {
            let bound = |bound: &Value, default| match integer(bound) {
                Some(at) => {
                    Ok((if at < 0 { at + length as i64 } else { at }).clamp(0, length as i64) as usize)
                }
                None if bound.is_null() => Ok(default),
                None => error("the bounds of a slice must be integers"),
            };
            let start = bound(start, 0)?;
            Ok(start..bound(end, length)?.max(start))
        };
        Ok(match target {
            Value::Null => Value::Null,
            Value::List(items) => Value::List(
                items[range(items.len())?].iter().map(|item| self.copy(item)).collect::<Outcome<_>>()?,
            ),
            _ => {
                let text = self.string(target)?;
                let range = range(text.chars().count())?;
                Value::String(text.chars().skip(range.start).take(range.len()).collect::<String>().into())
            }
        })
    }

    pub(super) fn math(&mut self, math: Math, mut left: Value<'a>, right: &Value<'a>) -> Outcome<Value<'a>> {
        self.pay_for(right)?;
        map_to_object(&mut left);
        let classes = (class(&left), class(right));
        Ok(match (math, left, right, classes) {
            (_, left, _, (Class::Number, Class::Number)) => {
                calculate(math, &left, right, self.expression.keeps_fractions)?
            }
            (Math::Add, Value::Null, ..) => right.clone(),
            (Math::Add, left, Value::Null, _) => left,
            (Math::Add, Value::String(text), _, (_, Class::String)) => {
                Value::String((text.into_owned() + &right.text()).into())
            }
            (Math::Add, left, _, (Class::String, Class::String)) => {
                Value::String([left.text(), right.text()].concat().into())
            }
            (Math::Div, left, _, (Class::String, Class::String)) => self.split(&left, right)?,
            (Math::Add, Value::List(mut items), Value::List(more), _) => {
                items.extend_from_slice(more);
                Value::List(items)
            }
            (Math::Sub, Value::List(items), Value::List(removed), _) => {
                let mut kept = Vec::new();
                for item in items {
                    if !self.any(removed, |machine, other| Ok(machine.compare(&item, other)?.is_eq()))? {
                        kept.push(item);
                    }
                }
                Value::List(kept)
            }
            (Math::Add | Math::Mul, mut left, _, (Class::Object, Class::Object)) => {
                for (key, new) in self.keys(right)?.into_iter().zip(self.items(right)?) {
                    let old = self.place(&mut left, &[key])?;
                    let is_merged =
                        matches!((math, class(old), class(new)), (Math::Mul, Class::Object, Class::Object));
                    *old = if is_merged {
                        self.math(math, std::mem::replace(old, Value::Null), new)?
                    } else {
                        new.clone()
                    };
                }
                left
            }
            (_, left, ..) => {
                return error(format!(
                    "cannot apply {} to {} and {}",
                    math.as_str(),
                    left.description(),
                    right.description()
                ));
            }
        })
    }

    pub(super) fn any<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        mut test: impl FnMut(&mut Self, T) -> Outcome<bool>,
    ) -> Outcome<bool> {
        for item in items {
            if test(self, item)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn compare(&mut self, left: &Value<'a>, right: &Value<'a>) -> Outcome<Ordering> {
        self.pay(STEP / 4)?;
        Ok(match (left, right) {
            _ if class(left) != class(right) => class(left).cmp(&class(right)),
            (Value::Null, _) => Ordering::Equal,
            (Value::Boolean(left), Value::Boolean(right)) => left.cmp(right),
            (Value::Long(left), Value::Long(right)) => left.cmp(right),
            (Value::String(left), Value::String(right)) => {
                self.pay(left.len().min(right.len()) / 8).map(|()| left.cmp(right))?
            }
            (Value::List(left), Value::List(right)) => {
                self.compare_each(left.iter().zip(right))?.then(left.len().cmp(&right.len()))
            }
            _ if class(left) == Class::Object => {
                let (left, right) = (self.sorted_entries(left)?, self.sorted_entries(right)?);
                let pairs = || left.iter().zip(&right);
                match self
                    .compare_each(pairs().map(|(a, b)| (&a.0, &b.0)))?
                    .then(left.len().cmp(&right.len()))
                {
                    Ordering::Equal => self.compare_each(pairs().map(|(a, b)| (a.1, b.1)))?,
                    order => order,
                }
            }
            _ => {
                self.pay_for(left).and_then(|()| self.pay_for(right))?;
                match class(left) {
                    Class::Number => compare_numbers(left, right),
                    _ => compare_times(left, right).unwrap_or_else(|| left.text().cmp(&right.text())),
                }
            }
        })
    }

    pub(super) fn compare_each<'v>(
        &mut self,
        pairs: impl Iterator<Item = (&'v Value<'a>, &'v Value<'a>)>,
    ) -> Outcome<Ordering>
    where
        'a: 'v,
    {
        let mut orders = pairs.map(|(left, right)| self.compare(left, right));
        orders.find(|order| !matches!(order, Ok(Ordering::Equal))).unwrap_or(Ok(Ordering::Equal))
    }

    pub(super) fn sorted_entries<'v>(
        &mut self,
        value: &'v Value<'a>,
    ) -> Outcome<Vec<(Value<'a>, &'v Value<'a>)>> {
        let mut entries: Vec<_> = self.keys(value)?.into_iter().zip(self.items(value)?).collect();
        entries.sort_by(|left, right| left.0.as_str().cmp(&right.0.as_str()));
        Ok(entries)
    }

    /// Sorts the positions of `keys`, and groups those of equal keys. It is a merge sort of its own, because a
    /// comparison can fail, and the order of times and strings together is not total.
    pub(super) fn groups(&mut self, keys: &[&Value<'a>]) -> Outcome<Vec<Vec<usize>>> {
        self.pay(keys.len() * STEP)?;
        self.merge_sort(keys, 0)
    }

    fn merge_sort(&mut self, keys: &[&Value<'a>], first: usize) -> Outcome<Vec<Vec<usize>>> {
        if keys.len() < 2 {
            return Ok(keys.iter().map(|_| vec![first]).collect());
        }
        let (middle, mut merged) = (keys.len() / 2, Vec::new());
        let mut left = self.merge_sort(&keys[..middle], first)?.into_iter().peekable();
        let mut right = self.merge_sort(&keys[middle..], first + middle)?.into_iter().peekable();
        while let (Some(own), Some(other)) = (left.peek(), right.peek()) {
            merged.extend(match self.compare(keys[own[0] - first], keys[other[0] - first])? {
                Ordering::Less => left.next(),
                Ordering::Greater => right.next(),
                Ordering::Equal => left.next().zip(right.next()).map(|(own, other)| [own, other].concat()),
            });
        }
        merged.extend(left.chain(right));
        Ok(merged)
    }
}
