//! Spreads objects over columns with dotted names, and arrays of objects over the arrays of a `Nested` column.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use protocol::CollectMap;
use rows::{Growth, Row, Value};

use crate::destinations::tables::{Rules, Table};

/// The most values in the arrays of one field. An item gets a value for each member, also for those that it lacks.
const VALUES_MAX: usize = 500_000;

pub(super) struct Nesting<'t> {
    pub(super) table: &'t Table,
    pub(super) rules: &'t Rules,
    /// See `Types::parents`.
    pub(super) parents: &'t BTreeSet<String>,
}

impl Nesting<'_> {
    pub(super) fn flatten(&self, row: &mut Row<'_>) {
        if !self.parents.is_empty() {
            std::mem::take(row).into_iter().for_each(|(name, value)| self.spread(name, value, row));
        }
    }

    /// The column of a field, or else those of its members.
    pub(super) fn columns_of(&self, name: &str) -> Vec<usize> {
        if let Some(at) = self.table.find(self.rules, name) {
            return vec![at];
        }
        let Some(parent) = self.parent(name) else { return Vec::new() };
        let prefix = format!("{parent}.");
        (0..self.table.columns.len()).filter(|at| self.table.columns[*at].name.starts_with(&prefix)).collect()
    }

    fn parent(&self, name: &str) -> Option<&String> {
        let is_similar =
            |it: &&String| self.rules.fitting.ignores_case && rows::is_equal_without_case(it, name);
        self.parents.get(name).or_else(|| self.parents.iter().find(is_similar))
    }

    /// A value that cannot be spread keeps its name, which no new column can have.
    fn spread<'a>(&self, name: Cow<'a, str>, value: Value<'a>, flat: &mut Row<'a>) {
        let parent = self.table.find(self.rules, &name).is_none().then(|| self.parent(&name)).flatten();
        match (parent, value) {
            (Some(parent), Value::Struct(members)) => {
                for (member, value) in members {
                    self.spread(format!("{parent}.{member}").into(), value, flat);
                }
            }
            (Some(parent), Value::List(items)) => match self.arrays(parent, &items) {
                Some(arrays) => flat.extend(arrays),
                None => flat.push((parent.clone().into(), Value::List(items))),
            },
            (_, value) => flat.push((name, value)),
        }
    }

    /// None unless all items are objects whose members have columns.
    fn arrays<'a>(&self, parent: &str, items: &[Value<'a>]) -> Option<Row<'a>> {
        let columns = self.columns_of(parent);
        if columns.len() * items.len() > VALUES_MAX {
            return None;
        }
        let mut arrays: BTreeMap<_, _> =
            columns.into_iter().map(|at| (at, vec![Value::Null; items.len()])).collect_map();
        for (number, item) in items.iter().enumerate() {
            let Value::Struct(members) = item else { return None };
            for (member, value) in members.iter().filter(|(_, value)| !value.is_null()) {
                match self
                    .table
                    .find(self.rules, &format!("{parent}.{member}"))
                    .and_then(|at| arrays.get_mut(&at))
                {
                    Some(array) if array[number].is_null() => array[number] = value.clone(),
                    None if self.rules.growth == Growth::Ignore => {}
                    _ => return None,
                }
            }
        }
        let field =
            |(at, array): (usize, _)| (self.table.columns[at].name.clone().into(), Value::List(array));
        Some(arrays.into_iter().map(field).collect())
    }
}
