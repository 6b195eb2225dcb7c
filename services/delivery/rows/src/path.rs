//! Paths to fields, for keys, prefixes and partitions. They need no jq.

use crate::fault::shown;
use crate::{Row, RowError, Value, field, parse_json};

/// A field of a row: `a.b`, `.a.b`, `.a[0]` or `."a.b"`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Path {
    first: String,
    rest: Vec<Step>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    Name(String),
    Index(usize),
}

impl Path {
    pub fn parse(text: &str) -> Result<Path, RowError> {
        let parse = || {
            let (first, mut text) = name(text.strip_prefix('.').unwrap_or(text))?;
            let mut rest = Vec::new();
            while !text.is_empty() {
                let (step, after) = match text.strip_prefix('[') {
                    Some(text) => {
                        let (index, after) = text.split_once(']')?;
                        (Step::Index(index.parse().ok()?), after)
                    }
                    None => name(text.strip_prefix('.')?).map(|(name, after)| (Step::Name(name), after))?,
                };
                rest.push(step);
                text = after;
            }
            Some(Path { first, rest })
        };
        parse().ok_or_else(|| {
            RowError(format!("invalid field path '{}'; write it as a.b, a[0] or \"a name\".b", shown(text)))
        })
    }

    /// A name also selects an entry of a map.
    pub fn get<'r, 'a>(&self, row: &'r Row<'a>) -> Option<&'r Value<'a>> {
        self.rest.iter().try_fold(field(row, &self.first)?, |value, step| match (value, step) {
            (Value::Struct(row), Step::Name(name)) => field(row, name),
            (Value::Map(entries), Step::Name(name)) => {
                entries.iter().find(|(key, _)| key.text() == *name).map(|(_, value)| value)
            }
            (Value::List(items), Step::Index(index)) => items.get(*index),
            _ => None,
        })
    }
}

/// Splits a name, with or without quotes, from the start of `text`.
pub(crate) fn name(text: &str) -> Option<(String, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let is_in_name = |c: char| c.is_alphanumeric() || "_-@$#:".contains(c);
        let (name, after) = text.split_at(text.find(|c| !is_in_name(c)).unwrap_or(text.len()));
        return (!name.is_empty()).then(|| (name.to_owned(), after));
    };
    let mut is_escaped = false;
    let end = quoted.find(|c| {
        let is_end = c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    })?;
    let (literal, after) = text.split_at(end + 2);
    Some((parse_json(literal.as_bytes()).ok()?.as_str()?.to_owned(), after))
}
