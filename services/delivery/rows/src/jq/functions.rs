//! The functions that are written in Rust. Each pays for what it reads and creates.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use jaq_core::ops::Math;

use super::budget::{Machine, Outcome, STEP, error, or_error};
use super::formats;
use super::operators::{Class, class, double, from_double};
use crate::number::parse_number;
use crate::{Value, parse_json};

/// Takes the input and the arguments.
pub(super) type Function = for<'a> fn(&mut Machine<'a>, &Value<'a>, &[&Value<'a>]) -> Outcome<Value<'a>>;

pub(super) fn string(text: impl Into<String>) -> Value<'static> {
    Value::String(text.into().into())
}

pub(super) fn find(name: &str, arguments: usize) -> Option<Function> {
    of_strings(name, arguments)
        .or_else(|| of_other_types(name, arguments))
        .or_else(|| formats::find(name).filter(|_| arguments == 0))
}

fn of_strings(name: &str, arguments: usize) -> Option<Function> {
    Some(match (name, arguments) {
        ("tostring", 0) => |machine, input, _| machine.text(input).map(string),
        ("tojson", 0) => |machine, input, _| {
            if machine.expression.prints_like_1_6 && class(input) != Class::String {
                return machine.text(input).map(string);
            }
            let text = machine.pay_for(input).map(|()| input.to_json())?;
            machine.pay(text.len()).map(|()| string(text))
        },
        ("fromjson", 0) => |machine, input, _| machine.parse(input),
        ("tonumber", 0) => |machine, input, _| match class(input) {
            Class::Number => machine.copy(input),
            _ => or_error(parse_number(&machine.string(input)?), "a string is not a number"),
        },
        ("utf8bytelength", 0) => |machine, input, _| Ok(Value::Long(machine.string(input)?.len() as i64)),
        ("ascii_downcase", 0) => |machine, input, _| Ok(string(machine.string(input)?.to_ascii_lowercase())),
        ("ascii_upcase", 0) => |machine, input, _| Ok(string(machine.string(input)?.to_ascii_uppercase())),
        ("trim", 0) => |machine, input, _| Ok(string(machine.string(input)?.trim())),
        ("startswith", 1) => |machine, input, with| {
            Ok(Value::Boolean(machine.string(input)?.starts_with(&*machine.string(with[0])?)))
        },
        ("endswith", 1) => |machine, input, with| {
            Ok(Value::Boolean(machine.string(input)?.ends_with(&*machine.string(with[0])?)))
        },
        ("ltrimstr", 1) => {
            |machine, input, with| machine.strip(input, with[0], |text, part| text.strip_prefix(part))
        }
        ("rtrimstr", 1) => {
            |machine, input, with| machine.strip(input, with[0], |text, part| text.strip_suffix(part))
        }
        ("split", 1) => |machine, input, with| machine.split(input, with[0]),
        ("join", 1) => |machine, input, with| machine.join(input, with[0]),
        ("@base64", 0) => |machine, input, _| Ok(string(STANDARD.encode(&*machine.text(input)?))),
        ("@base64d", 0) => |machine, input, _| {
            let bytes = STANDARD_NO_PAD.decode(machine.string(input)?.trim_end_matches('=')).ok();
            let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
            or_error(text.map(string), "a string is not the base64 of UTF-8 text")
        },
        ("now", 0) => |machine, _, _| Ok(Value::Decimal { unscaled: machine.time_ms.into(), scale: 3 }),
        ("gmtime", 0) => |machine, input, _| machine.time_parts(input),
        ("mktime", 0) => |machine, input, _| machine.whole_seconds(input),
        ("strptime", 1) => |machine, input, with| machine.parse_time_parts(input, with[0]),
        ("strftime", 1) => |machine, input, with| machine.format_time(input, with[0]),
        ("todate", 0) => |machine, input, _| machine.format_rfc3339(input),
        ("fromdate", 0 | 1) => |machine, input, with| machine.parse_time(input, with.first().copied()),
        ("tomillis", 0) => |machine, input, _| machine.millis(input),
        ("error", 1) => |machine, _, with| error(machine.text(with[0])?),
        _ => return None,
    })
}

fn of_other_types(name: &str, arguments: usize) -> Option<Function> {
    Some(match (name, arguments) {
        ("type", 0) => |_, input, _| {
            Ok(Value::String(
                ["null", "boolean", "number", "string", "array", "object"][class(input) as usize].into(),
            ))
        },
        ("zero", 0) => |_, input, _| Ok(zero(input)),
        ("length", 0) => |machine, input, _| machine.length(input),
        ("floor", 0) => |machine, input, _| machine.round(input, f64::floor, |_, _| false),
        ("ceil", 0) => |machine, input, _| machine.round(input, f64::ceil, |rest, _| rest > 0),
        ("round", 0) => {
            |machine, input, _| machine.round(input, f64::round, |_, is_nearer_above| is_nearer_above)
        }
        ("keys_unsorted", 0) => |machine, input, _| machine.keys(input).map(Value::List),
        ("keys", 0) => |machine, input, _| {
            Ok(Value::List(machine.sorted_entries(input)?.into_iter().map(|entry| entry.0).collect()))
        },
        ("has", 1) => |machine, input, with| Ok(Value::Boolean(machine.index(input, with[0])?.is_some())),
        ("contains", 1) => |machine, input, with| machine.contains(input, with[0]).map(Value::Boolean),
        ("indices", 1) => |machine, input, with| machine.indices(input, with[0]),
        ("add", 0) => |machine, input, _| {
            machine
                .items(input)?
                .into_iter()
                .try_fold(Value::Null, |sum, item| machine.math(Math::Add, sum, item))
        },
        ("reverse", 0) => |machine, input, _| {
            let items = if input.is_null() { &[] } else { list(input)? };
            items.iter().rev().map(|item| machine.copy(item)).collect::<Outcome<_>>().map(Value::List)
        },
        ("flatten", 0) => |machine, input, _| {
            let mut items = Vec::new();
            machine.pay_for(input)?;
            flatten(list(input)?, &mut items);
            Ok(Value::List(items))
        },
        ("flatten_keys", 1) => |machine, input, with| machine.flatten_keys(input, with[0]),
        ("to_entries", 0) => |machine, input, _| {
            let entries = machine.keys(input)?.into_iter().zip(machine.items(input)?);
            let entry = |(key, item)| {
                Ok(Value::Struct(vec![("key".into(), key), ("value".into(), machine.copy(item)?)]))
            };
            entries.map(entry).collect::<Outcome<_>>().map(Value::List)
        },
        ("from_entries", 0) => |machine, input, _| machine.object_of_entries(input),
        ("getpath", 1) => |machine, input, with| {
            machine.get(input, list(with[0])?)?.map_or(Ok(Value::Null), |value| machine.copy(value))
        },
        ("setpath", 2) => |machine, input, with| {
            let (mut root, value) = (machine.copy(input)?, machine.copy(with[1])?);
            *machine.place(&mut root, list(with[0])?)? = value;
            Ok(root)
        },
        ("_group", 1) => |machine, input, with| {
            let (items, keys) = (list(input)?, machine.items(with[0])?);
            machine.pay_for(input)?;
            let group = |group: Vec<usize>| {
                Value::List(group.iter().filter_map(|at| items.get(*at).cloned()).collect())
            };
            Ok(Value::List(machine.groups(&keys)?.into_iter().map(group).collect()))
        },
        _ => return None,
    })
}

fn zero(like: &Value<'_>) -> Value<'static> {
    match *like {
        Value::Null => Value::Null,
        Value::Boolean(_) => Value::Boolean(false),
        Value::Long(_) => Value::Long(0),
        Value::Float(_) => Value::Float(0.0),
        Value::Double(_) | Value::Number(_) => Value::Double(0.0),
        Value::Decimal { scale, .. } => Value::Decimal { unscaled: 0, scale },
        Value::Date { .. } => Value::Date { days: 0 },
        Value::Time { .. } => Value::Time { micros: 0 },
        Value::Timestamp { has_zone, .. } => Value::Timestamp { micros: 0, has_zone },
        Value::String(_) => string(""),
        Value::Uuid(_) => Value::Uuid([0; 16]),
        Value::Bytes(_) => Value::Bytes(Vec::new().into()),
        Value::List(_) => Value::List(Vec::new()),
        Value::Map(_) => Value::Map(Vec::new()),
        Value::Struct(_) => Value::Struct(Vec::new()),
    }
}

pub(super) fn list<'v, 'a>(value: &'v Value<'a>) -> Outcome<&'v [Value<'a>]> {
    match value {
        Value::List(items) => Ok(items),
        _ => error(format!("expected an array, but found {}", value.description())),
    }
}

fn flatten<'a>(items: &[Value<'a>], out: &mut Vec<Value<'a>>) {
    for item in items {
        match item {
            Value::List(inner) => flatten(inner, out),
            _ => out.push(item.clone()),
        }
    }
}

impl<'a> Machine<'a> {
    fn parse(&mut self, input: &Value) -> Outcome<Value<'a>> {
        let text = self.string(input)?;
        // Each value but the first follows one of these signs.
        self.pay(text.bytes().filter(|byte| b",[{".contains(byte)).count() * STEP)?;
        parse_json(text.as_bytes()).map(Value::into_owned).or_else(|failure| error(failure.0))
    }

    fn length(&mut self, input: &Value<'a>) -> Outcome<Value<'a>> {
        Ok(Value::Long(match input {
            Value::Null => 0,
            Value::List(items) => items.len(),
            Value::Map(entries) => entries.len(),
            Value::Struct(row) => row.len(),
            _ if class(input) == Class::Number => {
                let is_negative = self.compare(input, &Value::Long(0))?.is_lt();
                return if is_negative {
                    self.math(Math::Sub, Value::Long(0), input)
                } else {
                    self.copy(input)
                };
            }
            _ => self.string(input)?.chars().count(),
        } as i64))
    }

    /// For a decimal, `goes_up` gets the distance from the integer below, and whether the one above is the nearest.
    fn round(
        &mut self,
        input: &Value<'a>,
        round: fn(f64) -> f64,
        goes_up: fn(i128, bool) -> bool,
    ) -> Outcome<Value<'a>> {
        self.pay_for(input)?;
        match *input {
            Value::Long(_) => Ok(input.clone()),
            Value::Decimal { unscaled, scale: scale @ ..=38 } => {
                let one = 10_i128.pow(scale.into());
                let rest = unscaled.rem_euclid(one);
                let is_nearer_above = rest > one - rest || (rest == one - rest && unscaled > 0);
                let whole = unscaled.div_euclid(one) + i128::from(goes_up(rest, is_nearer_above));
                Ok(i64::try_from(whole).map_or(Value::Decimal { unscaled: whole, scale: 0 }, Value::Long))
            }
            _ => from_double(round(double(input)?)),
        }
    }

    fn strip(
        &mut self,
        input: &Value<'a>,
        part: &Value,
        strip: for<'t> fn(&'t str, &str) -> Option<&'t str>,
    ) -> Outcome<Value<'a>> {
        if class(input) == Class::String
            && let Some(rest) = strip(&self.string(input)?, &self.string(part)?)
        {
            return Ok(string(rest));
        }
        self.copy(input)
    }

    pub(super) fn split(&mut self, input: &Value, separator: &Value) -> Outcome<Value<'a>> {
        let (text, separator) = (self.string(input)?, self.string(separator)?);
        let parts = text
            .split(&*separator)
            .filter(|part| !(part.is_empty() && (separator.is_empty() || text.is_empty())));
        parts.map(|part| self.pay(STEP).map(|()| string(part))).collect::<Outcome<_>>().map(Value::List)
    }

    fn join(&mut self, input: &Value<'a>, separator: &Value) -> Outcome<Value<'a>> {
        let mut text = String::new();
        for (at, item) in self.items(input)?.into_iter().enumerate() {
            if at > 0 {
                text += &self.string(separator)?;
            }
            match class(item) {
                Class::Null => {}
                Class::Array | Class::Object => return error(format!("cannot join {}", item.description())),
                _ => text += &self.text(item)?,
            }
        }
        Ok(string(text))
    }

    fn contains(&mut self, whole: &Value<'a>, part: &Value<'a>) -> Outcome<bool> {
        self.pay(STEP)?;
        match (class(whole), class(part)) {
            (Class::String, Class::String) => Ok(self.string(whole)?.contains(&*self.string(part)?)),
            (Class::Array, Class::Array) => {
                let is_missing = |machine: &mut Self, part| {
                    Ok(!machine.any(list(whole)?, |machine, item| machine.contains(item, part))?)
                };
                Ok(!self.any(list(part)?, is_missing)?)
            }
            (Class::Object, Class::Object) => {
                let entries = self.keys(part)?.into_iter().zip(self.items(part)?);
                let has_missing =
                    self.any(entries, |machine, (key, part)| match machine.index(whole, &key)? {
                        Some(item) => Ok(!machine.contains(item, part)?),
                        None => Ok(true),
                    });
                Ok(!has_missing?)
            }
            _ => Ok(self.compare(whole, part)?.is_eq()),
        }
    }

    fn indices(&mut self, whole: &Value<'a>, part: &Value<'a>) -> Outcome<Value<'a>> {
        let mut found = Vec::new();
        match whole {
            Value::Null => return Ok(Value::Null),
            Value::List(items) => {
                let part = list(part).unwrap_or(std::slice::from_ref(part));
                for (at, window) in items.windows(part.len().max(1)).enumerate() {
                    self.pay(STEP)?;
                    let is_equal = !part.is_empty() && self.compare_each(window.iter().zip(part))?.is_eq();
                    found.extend(is_equal.then_some(Value::Long(at as i64)));
                }
            }
            _ => {
                let (text, part) = (self.string(whole)?, self.string(part)?);
                let (mut counted_bytes, mut characters) = (0, 0);
                for (start, _) in text.match_indices(&*part).filter(|_| !part.is_empty()) {
                    self.pay(STEP)?;
                    characters += text[counted_bytes..start].chars().count();
                    counted_bytes = start;
                    found.push(Value::Long(characters as i64));
                }
            }
        }
        Ok(Value::List(found))
    }

    fn object_of_entries(&mut self, input: &Value<'a>) -> Outcome<Value<'a>> {
        let mut row = Vec::new();
        for entry in self.items(input)? {
            let mut first_of = |names: &[&str]| {
                let found = names.iter().map(|name| self.index(entry, &Value::String((*name).into())));
                found.filter_map(Result::transpose).next().unwrap_or(Ok(&Value::Null))
            };
            let (key, value) =
                (first_of(&["key", "k", "name", "Name", "K", "Key"])?, first_of(&["value", "v", "Value"])?);
            if key.is_null() {
                return error("an entry has no key");
            }
            let (name, value) = (self.text(key)?.into_owned(), self.copy(value)?);
            self.insert(&mut row, name.into(), value)?;
        }
        Ok(Value::Struct(row))
    }
}
