//! Checks and normalizes the defaults of fields.

use super::{Kind, Record, Type, TypeId, Types, numbers};
use crate::SchemaError;
use crate::json::Value;

/// A default may fit any branch of a union, so nested unions of records can take exponential time.
const STEPS_MAX: usize = 5_000_000;

/// Checks the defaults of the records in `added`.
pub(super) fn check(types: &Types, added: &[Type]) -> Result<(), SchemaError> {
    let mut matcher = Matcher { types, steps: 0 };
    for owner in added {
        let Kind::Record(record) = &owner.kind else { continue };
        for field in &record.fields {
            if field.default.as_ref().is_none_or(|default| matcher.fits(field.type_id, default)) {
                continue;
            }
            if matcher.steps > STEPS_MAX {
                return Err(SchemaError::Limit { what: "ways to match its defaults", limit: STEPS_MAX });
            }
            let owner = owner.name();
            let name = &field.name;
            let expected = types[field.type_id].name();
            return Err(SchemaError::invalid(format!(
                "field {owner}.{name}: the default is not a valid {expected}"
            )));
        }
    }
    Ok(())
}

/// The depth of a default limits the recursion.
pub(super) struct Matcher<'a> {
    types: &'a Types,
    steps: usize,
}

impl Matcher<'_> {
    pub(super) fn new(types: &Types) -> Matcher<'_> {
        Matcher { types, steps: 0 }
    }

    /// Like Java, it accepts any string for an enum or a fixed type.
    fn fits(&mut self, id: TypeId, value: &Value) -> bool {
        self.steps += 1 + value.as_number().map_or(0, |text| text.len() / 32);
        if self.steps > STEPS_MAX {
            return false;
        }
        match (&self.types[id].kind, value) {
            (Kind::Null, Value::Null) | (Kind::Boolean, Value::Bool(_)) => true,
            (Kind::Int, _) => value.as_i64().is_some_and(|number| i32::try_from(number).is_ok()),
            (Kind::Long, _) => value.as_i64().is_some(),
            (Kind::Float | Kind::Double, _) => numbers::float_text(value).is_some(),
            (Kind::String | Kind::Bytes | Kind::Enum(_) | Kind::Fixed { .. }, Value::String(_)) => true,
            (Kind::Array(item), Value::Array(items)) => items.iter().all(|value| self.fits(*item, value)),
            (Kind::Map(item), Value::Object(members)) => {
                members.iter().all(|(_, value)| self.fits(*item, value))
            }
            (Kind::Union(branches), _) => self.branch(branches, value).is_some(),
            (Kind::Record(record), Value::Object(members)) => self.fits_record(record, members),
            _ => false,
        }
    }

    fn branch(&mut self, branches: &[TypeId], value: &Value) -> Option<TypeId> {
        for branch in branches {
            if self.fits(*branch, value) {
                return Some(*branch);
            } else if self.steps > STEPS_MAX {
                break;
            }
        }
        None
    }

    fn fits_record(&mut self, record: &Record, members: &[(String, Value)]) -> bool {
        self.steps += record.fields.len() + members.len();
        let mut required = record.fields.iter().filter(|field| field.default.is_none()).count();
        for (key, value) in members {
            let Some(field) = record.position(key).map(|at| &record.fields[at]) else { continue };
            if !self.fits(field.type_id, value) {
                return false;
            }
            required -= usize::from(field.default.is_none());
        }
        required == 0
    }

    /// Sorts keys, and spells each number as its type requires: `1` becomes `1.0` for a double.
    pub(super) fn normalize(&mut self, id: TypeId, value: &Value) -> Value {
        match (&self.types[id].kind, value) {
            (Kind::Double, Value::Number(text)) => numbers::double(text.parse().unwrap_or(f64::NAN)),
            (Kind::Float, Value::Number(text)) => {
                let narrow = text.parse().unwrap_or(f64::NAN) as f32;
                numbers::double(narrow.to_string().parse().unwrap_or(f64::NAN))
            }
            (Kind::Array(item), Value::Array(items)) => {
                Value::Array(items.iter().map(|value| self.normalize(*item, value)).collect())
            }
            (Kind::Map(item), Value::Object(members)) => self.normalize_members(members, &|_| Some(*item)),
            (Kind::Record(record), Value::Object(members)) => {
                self.normalize_members(members, &|key| Some(record.fields[record.position(key)?].type_id))
            }
            (Kind::Union(branches), _) => match self.branch(branches, value) {
                Some(branch) => self.normalize(branch, value),
                None => with_sorted_keys(value),
            },
            _ => with_sorted_keys(value),
        }
    }

    fn normalize_members(
        &mut self,
        members: &[(String, Value)],
        type_of: &dyn Fn(&str) -> Option<TypeId>,
    ) -> Value {
        let mut sorted = Vec::with_capacity(members.len());
        for (key, value) in members {
            let value = type_of(key).map_or_else(|| with_sorted_keys(value), |id| self.normalize(id, value));
            sorted.push((key.clone(), value));
        }
        sort(&mut sorted);
        Value::Object(sorted)
    }
}

pub(super) fn with_sorted_keys(value: &Value) -> Value {
    match value {
        Value::Array(items) => Value::Array(items.iter().map(with_sorted_keys).collect()),
        Value::Object(members) => Value::Object(sorted_members(members)),
        other => other.clone(),
    }
}

pub(super) fn sorted_members(members: &[(String, Value)]) -> Vec<(String, Value)> {
    let mut sorted: Vec<_> =
        members.iter().map(|(key, value)| (key.clone(), with_sorted_keys(value))).collect();
    sort(&mut sorted);
    sorted
}

/// Java compares strings by UTF-16 units.
fn sort(members: &mut [(String, Value)]) {
    members.sort_by(|a, b| a.0.encode_utf16().cmp(b.0.encode_utf16()));
}
