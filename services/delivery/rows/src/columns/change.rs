//! Changes the shapes of open columns, and merges the types of schemas into columns.

use super::Change;
use super::draft::{Draft, Shape};
use crate::column::{NESTING_MAX, PRECISION_MAX, position_of};
use crate::{Column, Fault, Growth, Type};

impl Change<'_> {
    fn open(&mut self, name: &str) -> Result<Draft, Fault> {
        self.check_room(name, 1)?;
        self.count += 1;
        Ok(Draft::open(name))
    }

    /// Changes an open column so that it also holds values of the shape `wanted`.
    pub(super) fn reshape(&mut self, draft: &mut Draft, wanted: Shape, depth: usize) -> Result<(), Fault> {
        self.is_changed = true;
        let is_full = self.rules.overflow.is_some() && self.check_room(&draft.name, 2).is_err();
        match (&draft.shape, wanted) {
            (Shape::Unknown, Shape::List | Shape::Map | Shape::Struct) if depth >= NESTING_MAX || is_full => {
                draft.become_json()
            }
            (Shape::Unknown, wanted) => {
                draft.children = match wanted {
                    Shape::List => vec![self.open("element")?],
                    Shape::Map => vec![self.open("key")?, self.open("value")?],
                    _ => Vec::new(),
                };
                draft.shape = wanted;
            }
            (Shape::Primitive(own), Shape::Primitive(other)) => {
                draft.shape = Shape::Primitive(draft.join(own, &other))
            }
            (own, wanted) if *own == wanted => {}
            _ => draft.become_json(),
        }
        Ok(())
    }

    /// The keys of a table's map never change.
    pub(super) fn with_key(
        &mut self,
        key: &mut Draft,
        change: impl FnOnce(&mut Self, &mut Draft) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let (growth, rules) = (self.growth, self.rules);
        self.rules = rules.for_key();
        if key.is_fixed {
            self.growth = Growth::None;
        }
        let outcome = change(self, key);
        self.growth = growth;
        self.rules = rules;
        outcome
    }

    /// If a fixed column has another type than the schema, the values decide whether a row fits.
    pub(super) fn merge(&mut self, draft: &mut Draft, kind: &Type, depth: usize) -> Result<(), Fault> {
        draft.guess = None;
        if !draft.is_fixed {
            self.reshape(draft, Shape::of_type(kind), depth)?;
            draft.is_declared = true;
        }
        match (&draft.shape, kind) {
            (Shape::Struct, Type::Struct(fields)) => {
                self.merge_fields(&mut draft.children, fields, depth + 1)?
            }
            (Shape::List, Type::List(element)) => {
                self.merge(&mut draft.children[0], &element.kind, depth + 1)?
            }
            (Shape::Map, Type::Map(entry)) => {
                self.with_key(&mut draft.children[0], |change, key| {
                    change.merge(key, &entry[0].kind, depth + 1)
                })?;
                self.merge(&mut draft.children[1], &entry[1].kind, depth + 1)?;
            }
            (Shape::Primitive(own), _) if self.growth == Growth::AddAndWiden && is_widening(own, kind) => {
                draft.shape = Shape::Primitive(kind.clone());
            }
            _ => {}
        }
        Ok(())
    }

    /// A new column whose type the user has chosen behaves like one of the table.
    pub(super) fn fix_declared(&self, drafts: &mut [Draft], declared: &[Column]) {
        for column in declared {
            if let Some(at) = position_of(drafts, &column.name, self.rules.ignores_case)
                && drafts[at].shape == Shape::of_type(&column.kind)
                && !drafts[at].has_no_type()
            {
                drafts[at].is_fixed = true;
                self.fix_declared(&mut drafts[at].children, column.kind.children());
            }
        }
    }
}

pub(super) fn widest(kind: &Type) -> Option<Type> {
    match *kind {
        Type::Int => Some(Type::Long),
        Type::Float => Some(Type::Double),
        Type::Decimal { scale, .. } => Some(Type::Decimal { precision: PRECISION_MAX, scale }),
        _ => None,
    }
}

fn is_widening(old: &Type, new: &Type) -> bool {
    match (old, new) {
        (Type::Decimal { precision, scale }, Type::Decimal { precision: wider, scale: new_scale }) => {
            scale == new_scale && precision < wider
        }
        _ => widest(old).as_ref() == Some(new),
    }
}
