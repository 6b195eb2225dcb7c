//! Finds a place for each value of a row: its column, a new or wider column, or the overflow column.
//!
//! The functions return the rest of a value, which has the shape of the value and only the fields that did not fit. It
//! is null if everything has a column. A list or a map is stored completely or not at all.

use std::mem::replace;

use super::change::{Change, reserved, widest};
use super::draft::{Draft, Shape};
use crate::column::{find_from, is_same_name, match_fields, position_of};
use crate::fault::Fault;
use crate::fit::{misfit, null_key, too_precise};
use crate::{Growth, Overflow, Row, Type, Value};

type Rest<'a> = Result<Value<'a>, Fault>;

impl Change<'_> {
    pub(super) fn fit_fields<'a>(
        &mut self,
        fields: &mut Vec<Draft>,
        row: &mut Row<'a>,
        depth: usize,
    ) -> Result<Overflow<'a>, Fault> {
        let rules = self.rules;
        let mut overflow = Overflow::default();
        let positions = self.positions(fields, row);
        for ((name, value), position) in row.iter_mut().zip(positions) {
            if value.is_null() || (depth == 0 && rules.overflow == Some(&**name)) {
                continue;
            }
            let column = position.map_or(&**name, |at| &fields[at].name);
            if depth == 0 && rules.key.iter().any(|key| key == name || key == column) {
                self.rules = rules.for_key();
            }
            let outcome = self.fit_field(fields, position, name, value, depth);
            let rest = self.or_aside(outcome, value).map_err(|fault| fault.in_field(name))?;
            self.rules = rules;
            overflow.push(name.clone(), rest);
            if let Some(at) = position.filter(|at| fields[*at].name != *name) {
                *name = fields[at].name.clone().into();
            }
        }
        Ok(overflow)
    }

    fn positions(&self, fields: &[Draft], row: &Row<'_>) -> Vec<Option<usize>> {
        let mut next = 0;
        let exact = |name: &str| find_from(fields, &mut next, |field| is_same_name(&field.name, name));
        let similar = |name: &str, value: &Value<'_>| {
            let found =
                (self.rules.ignores_case && !value.is_null()).then(|| position_of(fields, name, true))?;
            found.filter(|at| self.rules.overflow != Some(&*fields[*at].name))
        };
        match_fields(row, fields.len(), exact, similar)
    }

    fn fit_field<'a>(
        &mut self,
        fields: &mut Vec<Draft>,
        position: Option<usize>,
        name: &str,
        value: &mut Value<'a>,
        depth: usize,
    ) -> Rest<'a> {
        let at = match position {
            None => self.add_field(fields, name, is_nested(value), depth)?,
            Some(_) if depth == 0 && self.rules.is_reserved(name) => return Err(reserved()),
            Some(at) if fields[at].holds(value) => return Ok(Value::Null),
            Some(at) => at,
        };
        if depth == 0 && self.may_fail() {
            self.originals.push((at, fields[at].clone()));
        }
        self.fit(&mut fields[at], value, depth)
    }

    fn or_aside<'a>(&self, outcome: Rest<'a>, value: &mut Value<'a>) -> Rest<'a> {
        match outcome {
            Err(_) if self.rules.overflow.is_some() => Ok(replace(value, Value::Null)),
            outcome => outcome,
        }
    }

    /// Returns whether the whole item has a place.
    fn fit_item(&mut self, draft: &mut Draft, value: &mut Value<'_>, depth: usize) -> Result<bool, Fault> {
        let outcome = self.fit(draft, value, depth + 1);
        Ok(self.or_aside(outcome, value)?.is_null())
    }

    fn fit<'a>(&mut self, draft: &mut Draft, value: &mut Value<'a>, depth: usize) -> Rest<'a> {
        self.revise(draft, value);
        let rest = self.place(draft, value, depth);
        draft.has_misfit |= !matches!(rest, Ok(Value::Null));
        rest
    }

    fn place<'a>(&mut self, draft: &mut Draft, value: &mut Value<'a>, depth: usize) -> Rest<'a> {
        if value.is_null() || (matches!(draft.shape, Shape::Primitive(_)) && draft.holds(value)) {
            return Ok(Value::Null);
        }
        // With an overflow column, one odd value does not turn a new column into JSON.
        let is_open = !draft.is_fixed && (self.rules.overflow.is_none() || draft.has_no_type());
        let is_json = self.rules.has_nested_json && draft.shape == Shape::Unknown && is_nested(value);
        let wanted = if is_json { Shape::Primitive(Type::Json) } else { Shape::of_value(value) };
        if is_open && !matches!(draft.shape, Shape::Primitive(_)) && draft.shape != wanted {
            self.reshape(draft, wanted, depth)?;
        }
        match (&draft.shape, value) {
            (Shape::Primitive(kind), value) => {
                let kind = kind.clone();
                self.fit_primitive(draft, &kind, value, is_open)
            }
            (Shape::Struct, Value::Struct(row)) => {
                self.fit_fields(&mut draft.children, row, depth + 1).map(Overflow::into_value)
            }
            (_, value) => {
                let original = self.rules.overflow.map(|_| value.clone());
                let is_complete = self.fit_items(draft, value, depth)?;
                let Some(original) = original.filter(|_| !is_complete) else { return Ok(Value::Null) };
                *value = Value::Null;
                Ok(original)
            }
        }
    }

    /// Returns whether each item of a list or a map has a place.
    fn fit_items(&mut self, draft: &mut Draft, value: &mut Value<'_>, depth: usize) -> Result<bool, Fault> {
        let takes_objects = draft.takes_objects();
        let mut is_complete = true;
        match (&draft.shape, value) {
            (Shape::List, Value::List(items)) => {
                for (at, item) in items.iter_mut().enumerate() {
                    is_complete &=
                        self.fit_item(&mut draft.children[0], item, depth).map_err(|it| it.in_item(at))?;
                }
            }
            (Shape::Map, Value::Map(entries)) => {
                self.fit_keys(&mut draft.children[0], entries, depth)?;
                for (key, item) in entries {
                    let fits = self.fit_item(&mut draft.children[1], item, depth);
                    is_complete &= fits.map_err(|fault| fault.in_field(&key.text()))?;
                }
            }
            (_, Value::Struct(row)) if takes_objects => {
                for (name, item) in row {
                    is_complete &=
                        self.fit_item(&mut draft.children[1], item, depth).map_err(|it| it.in_field(name))?;
                }
            }
            (_, value) => return Err(misfit(value, &draft.outer_type())),
        }
        Ok(is_complete)
    }

    fn fit_keys(
        &mut self,
        draft: &mut Draft,
        entries: &mut [(Value<'_>, Value<'_>)],
        depth: usize,
    ) -> Result<(), Fault> {
        for (key, _) in entries {
            if key.is_null() {
                return Err(null_key());
            }
            self.with_key(draft, |change, draft| change.fit(draft, key, depth + 1).map(drop))?;
        }
        Ok(())
    }

    /// Tries what changes least first. An open column can become text or JSON, so its values need no conversion.
    fn fit_primitive<'a>(
        &mut self,
        draft: &mut Draft,
        kind: &Type,
        value: &mut Value<'a>,
        is_open: bool,
    ) -> Rest<'a> {
        let wider = self.wider(draft, kind, value);
        let keeps_meaning = |wider: &&Type| *wider == kind || !matches!(wider, Type::Json | Type::String);
        if let Some(wider) = wider.as_ref().filter(keeps_meaning) {
            self.retype(draft, wider, value);
            return Ok(Value::Null);
        }
        if !is_open && let Some(converted) = self.converted(value, kind) {
            self.retype(draft, kind, &converted);
            *value = converted;
            return Ok(Value::Null);
        }
        // One time that is out of range must not turn the column of a new table into text.
        let is_odd_time = draft.is_declared
            && matches!(kind, Type::Time | Type::Timestamp { .. })
            && matches!(value, Value::Long(_) | Value::Number(_) | Value::Time { .. });
        match (value.rounded(kind), wider) {
            (Some(rounded), _) if self.rules.rounds => *value = rounded,
            (Some(rounded), _) if self.rules.overflow.is_some() => return Ok(replace(value, rounded)),
            (_, Some(wider)) if is_open && !is_odd_time => self.retype(draft, &wider, value),
            (Some(_), _) => return Err(too_precise(value, kind)),
            (None, _) => return Err(misfit(value, kind)),
        }
        Ok(Value::Null)
    }

    /// The type that the column could get for this value.
    fn wider(&self, draft: &Draft, kind: &Type, value: &Value<'_>) -> Option<Type> {
        let holds = |wider: &Type| *wider == Type::Json || value.fit_primitive(wider).is_some();
        match Shape::of_value(value) {
            _ if draft.is_fixed => widest(kind).filter(|_| self.growth == Growth::AddAndWiden).filter(holds),
            Shape::Primitive(own) => Some(draft.join(kind, &own)).filter(holds).or(Some(Type::Json)),
            _ => Some(Type::Json),
        }
    }

    /// The overflow column is the better place for a nested value, because it does not look like a string there.
    pub(super) fn converted(&self, value: &Value<'_>, kind: &Type) -> Option<Value<'static>> {
        if self.rules.converts && !(is_nested(value) && self.rules.overflow.is_some()) {
            return value.converted(kind);
        }
        value.fit_primitive(kind).map(Value::into_owned)
    }

    fn retype(&mut self, draft: &mut Draft, kind: &Type, value: &Value<'_>) {
        let shape = Shape::Primitive(kind.clone());
        if !draft.is_fixed && *kind == Type::Long && value.exact_double().is_none() {
            self.is_changed |= !replace(&mut draft.has_large_integer, true);
        }
        self.is_changed |= draft.shape != shape;
        draft.shape = shape;
    }
}

fn is_nested(value: &Value<'_>) -> bool {
    matches!(value, Value::List(_) | Value::Map(_) | Value::Struct(_))
}
