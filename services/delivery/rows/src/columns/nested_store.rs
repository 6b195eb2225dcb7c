//! What the columns of Iceberg and Parquet can store.

use super::Change;
use super::change::widest;
use super::draft::{Draft, Shape};
use crate::column::{COLUMNS_MAX, NAME_BYTES_MAX, is_equal_without_case, position_of};
use crate::fit::{misfit, too_precise};
use crate::planner::reserved;
use crate::{Column, Fault, Growth, Rest, Rules, Store, Type, Value};

/// Fields that can overflow leave these to keys, the overflow column and the columns of a destination.
const SPARE_COLUMNS: usize = 16;

/// It permits no twins, because Spark, DuckDB and Hive cannot read a table that has them.
pub(crate) struct NestedStore;

impl Store for NestedStore {
    type Column = Draft;
    const ADDS_ABSENT_FIELDS: bool = true;
    const HAS_CONSTRAINTS: bool = false;

    fn similar(&self, drafts: &[Draft], name: &str, rules: &Rules<'_>) -> Option<usize> {
        rules.ignores_case.then(|| position_of(drafts, name, true))?
    }

    fn columns_max(&self, _: &str, rules: &Rules<'_>) -> usize {
        COLUMNS_MAX - if rules.overflow.is_some() { SPARE_COLUMNS } else { 0 }
    }

    fn new_column(
        &self,
        drafts: &[Draft],
        name: &str,
        field: Option<&Column>,
        value: &Value<'_>,
        rules: &Rules<'_>,
    ) -> Result<Draft, Fault> {
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return Err(Fault::new(format!("the name of a column must have 1 to {NAME_BYTES_MAX} bytes")));
        }
        let is_nested = field.map_or(value.is_nested(), |it| it.kind.is_nested());
        let may_share_path = |other: &Draft| {
            (is_nested && is_below(&other.name, name))
                || (!matches!(other.shape, Shape::Primitive(_)) && is_below(name, &other.name))
        };
        // Without an overflow column, the table rejects only a path that really occurs twice.
        if rules.overflow.is_some() && !rules.reserved.is_empty() && drafts.iter().any(may_share_path) {
            return Err(reserved());
        }
        Ok(Draft::open(name))
    }

    fn follow(change: &mut Change<'_>, draft: &mut Draft, field: &Column, depth: usize) -> Result<(), Fault> {
        let merged = change.merge(draft, &field.kind, depth);
        if depth == 0 {
            change.fix_declared(std::slice::from_mut(draft), change.rules.declared);
        }
        merged
    }

    fn holds(&self, draft: &Draft, value: &Value<'_>) -> bool {
        draft.holds(value)
    }

    fn place<'a>(
        change: &mut Change<'_>,
        draft: &mut Draft,
        value: &mut Value<'a>,
        depth: usize,
    ) -> Rest<'a> {
        change.revise(draft, value);
        let rest = change.fit_parts(draft, value, depth);
        draft.has_misfit |= !matches!(rest, Ok(Value::Null));
        rest
    }

    fn wider(&self, draft: &Draft, value: &Value<'_>, growth: Growth) -> Vec<Draft> {
        let wider = match (&draft.shape, Shape::of_value(value)) {
            (Shape::Primitive(kind), _) if draft.is_fixed => {
                widest(kind).filter(|_| growth == Growth::AddAndWiden)
            }
            (Shape::Primitive(kind), Shape::Primitive(own)) => Some(draft.join(kind, &own)),
            _ => None,
        };
        let retyped = |kind: Type| Draft {
            has_large_integer: draft.has_large_integer
                || !draft.is_fixed && kind == Type::Long && value.exact_double().is_none(),
            shape: Shape::Primitive(kind),
            ..draft.clone()
        };
        wider.filter(|kind| !matches!(kind, Type::Json | Type::String)).map(retyped).into_iter().collect()
    }

    /// A column that can still become text or JSON needs no conversion.
    fn converted(&self, draft: &Draft, value: &Value<'_>, rules: &Rules<'_>) -> Option<Value<'static>> {
        (draft.is_fixed || rules.overflow.is_some()).then(|| converted(value, &draft.outer_type(), rules))?
    }

    fn rounded(&self, draft: &Draft, value: &Value<'_>) -> Option<Value<'static>> {
        if let Shape::Primitive(kind) = &draft.shape { value.rounded(kind) } else { None }
    }

    fn misfit(&self, draft: &Draft, value: &Value<'_>) -> Fault {
        let describe = if self.rounded(draft, value).is_some() { too_precise } else { misfit };
        describe(value, &draft.outer_type())
    }
}

/// The overflow column is the better place for a nested value, because it does not look like a string there.
pub(super) fn converted(value: &Value<'_>, kind: &Type, rules: &Rules<'_>) -> Option<Value<'static>> {
    if rules.converts && !(value.is_nested() && rules.overflow.is_some()) {
        return value.converted(kind);
    }
    value.fit_primitive(kind).map(Value::into_owned)
}

/// Whether `name` looks like the path of a field inside `outer`.
fn is_below(name: &str, outer: &str) -> bool {
    let parts = name.split_at_checked(outer.len());
    parts.is_some_and(|(start, rest)| rest.starts_with('.') && is_equal_without_case(start, outer))
}
