//! Passes the parts of a value to the columns inside its column. A list or a map is stored completely or not at all.

use super::Change;
use super::draft::{Draft, Shape};
use super::nested_store::NestedStore;
use crate::fit::{misfit, null_key};
use crate::{Fault, Overflow, Rest, Store, Type, Value};

impl Change<'_> {
    pub(super) fn fit_parts<'a>(
        &mut self,
        draft: &mut Draft,
        value: &mut Value<'a>,
        depth: usize,
    ) -> Rest<'a> {
        if value.is_null() {
            return Ok(Value::Null);
        }
        // With an overflow column, one odd value does not turn a new column into JSON.
        let is_open = !draft.is_fixed && (self.rules.overflow.is_none() || draft.has_no_type());
        let is_json = self.rules.has_nested_json && draft.shape == Shape::Unknown && value.is_nested();
        let wanted = if is_json { Shape::Primitive(Type::Json) } else { Shape::of_value(value) };
        if is_open && !matches!(draft.shape, Shape::Primitive(_)) && draft.shape != wanted {
            self.reshape(draft, wanted, depth)?;
        }
        match (&draft.shape, value) {
            (Shape::Primitive(_), value) if draft.holds(value) => Ok(Value::Null),
            (Shape::Primitive(_), value) => match self.fit_value(draft, value) {
                Err(_) if is_open && self.become_text(draft, value) => Ok(Value::Null),
                outcome => outcome.map(|()| Value::Null),
            },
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

    /// The last resort of an open column, whose values all fit as text or JSON. False if the column stays.
    fn become_text(&mut self, draft: &mut Draft, value: &Value<'_>) -> bool {
        let kind = draft.outer_type();
        // One time that is out of range must not turn the column of a new table into text.
        let is_odd_time = draft.is_declared
            && matches!(kind, Type::Time | Type::Timestamp { .. })
            && matches!(value, Value::Long(_) | Value::Number(_) | Value::Time { .. });
        if is_odd_time || self.rules.overflow.is_some() && value.rounded(&kind).is_some() {
            return false;
        }
        let is_text = value.primitive_type().is_some_and(|own| draft.join(&kind, &own) == Type::String)
            && value.fit_primitive(&Type::String).is_some();
        draft.shape = Shape::Primitive(if is_text { Type::String } else { Type::Json });
        self.is_changed = true;
        true
    }

    /// Returns whether the whole item has a place.
    fn fit_item(&mut self, draft: &mut Draft, value: &mut Value<'_>, depth: usize) -> Result<bool, Fault> {
        match NestedStore::place(self, draft, value, depth + 1) {
            Err(_) if self.rules.overflow.is_some() => Ok(false),
            outcome => outcome.map(|rest| rest.is_null()),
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
            self.with_key(draft, |change, draft| {
                NestedStore::place(change, draft, key, depth + 1).map(drop)
            })?;
        }
        Ok(())
    }
}
