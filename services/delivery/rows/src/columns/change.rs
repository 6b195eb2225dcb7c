//! Adds and changes columns within their limits, and merges the columns of schemas.

use super::draft::{Draft, Shape};
use crate::column::{
    COLUMNS_MAX, NAME_BYTES_MAX, NESTING_MAX, PRECISION_MAX, find_from, is_equal_without_case, position_of,
};
use crate::fault::{Fault, shown};
use crate::fit::NO_COLUMN;
use crate::{Column, Growth, Rules, Type};

/// Fields that can overflow leave these to keys, the overflow column and the columns of a destination.
const SPARE_COLUMNS: usize = 16;

/// The changes for one row.
pub(super) struct Change<'r> {
    pub(super) growth: Growth,
    pub(super) rules: Rules<'r>,
    pub(super) count: usize,
    pub(super) is_changed: bool,
    /// The outermost columns that values may have changed, by position. An error restores them.
    pub(super) originals: Vec<(usize, Draft)>,
}

pub(super) fn reserved() -> Fault {
    Fault::new("the name is reserved")
}

impl Change<'_> {
    pub(super) fn may_fail(&self) -> bool {
        self.rules.overflow.is_none() || !self.rules.key.is_empty()
    }

    fn check_room(&self, columns: usize) -> Result<(), Fault> {
        let spare = if self.rules.overflow.is_some() { SPARE_COLUMNS } else { 0 };
        if self.count + columns + spare > COLUMNS_MAX {
            return Err(Fault::new(format!("there would be more than {COLUMNS_MAX} columns")));
        }
        Ok(())
    }

    fn open(&mut self, name: &str) -> Result<Draft, Fault> {
        self.check_room(1)?;
        self.count += 1;
        self.is_changed = true;
        Ok(Draft::open(name))
    }

    /// Returns the position of the new column.
    pub(super) fn add_field(
        &mut self,
        fields: &mut Vec<Draft>,
        name: &str,
        is_nested: bool,
        depth: usize,
    ) -> Result<usize, Fault> {
        if self.growth == Growth::None {
            return Err(Fault::new(NO_COLUMN));
        }
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return Err(Fault::new(format!("the name of a column must have 1 to {NAME_BYTES_MAX} bytes")));
        }
        self.check_room(1)?;
        let is_overflow = self.rules.overflow.is_some_and(|column| is_equal_without_case(column, name));
        if depth == 0 && (is_overflow || self.rules.is_reserved(name)) {
            return Err(reserved());
        }
        // Spark, DuckDB and Hive cannot read a table that has both.
        if let Some(twin) = position_of(fields, name, true) {
            let twin = shown(&fields[twin].name);
            return Err(Fault::new(format!("the name differs only in case from the column {twin}")));
        }
        let may_share_path = |field: &Draft| {
            (is_nested && is_below(&field.name, name))
                || (!matches!(field.shape, Shape::Primitive(_)) && is_below(name, &field.name))
        };
        // Without an overflow column, the table rejects only a path that really occurs twice.
        if self.rules.overflow.is_some()
            && !self.rules.reserved.is_empty()
            && fields.iter().any(may_share_path)
        {
            return Err(reserved());
        }
        fields.push(self.open(name)?);
        Ok(fields.len() - 1)
    }

    /// Changes an open column so that it also holds values of the shape `wanted`.
    pub(super) fn reshape(&mut self, draft: &mut Draft, wanted: Shape, depth: usize) -> Result<(), Fault> {
        self.is_changed = true;
        let is_full = self.rules.overflow.is_some() && self.check_room(2).is_err();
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
        let Change { growth, rules, .. } = *self;
        self.rules = rules.for_key();
        if key.is_fixed {
            self.growth = Growth::None;
        }
        let outcome = change(self, key);
        self.growth = growth;
        self.rules = rules;
        outcome
    }

    pub(super) fn merge_fields(
        &mut self,
        fields: &mut Vec<Draft>,
        schema: &[Column],
        depth: usize,
    ) -> Result<(), Fault> {
        let mut next = 0;
        for Column { name, kind, .. } in schema {
            let found = find_from(fields, &mut next, |field| field.name == *name).or_else(|| {
                let twin = position_of(fields, name, self.rules.ignores_case);
                twin.filter(|at| position_of(schema, &fields[*at].name, false).is_none())
            });
            let position = found.map_or_else(|| self.add_field(fields, name, kind.is_nested(), depth), Ok);
            let merged = position.and_then(|at| self.merge(&mut fields[at], kind, depth));
            // In the other cases, only a value of the field needs a place.
            if self.growth != Growth::None && self.rules.overflow.is_none() {
                merged.map_err(|fault| fault.in_field(name))?;
            }
        }
        Ok(())
    }

    /// If a fixed column has another type than the schema, the values decide whether a row fits.
    fn merge(&mut self, draft: &mut Draft, kind: &Type, depth: usize) -> Result<(), Fault> {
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

/// Whether `name` looks like the path of a field inside `outer`.
fn is_below(name: &str, outer: &str) -> bool {
    let parts = name.split_at_checked(outer.len());
    parts.is_some_and(|(start, rest)| rest.starts_with('.') && is_equal_without_case(start, outer))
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
