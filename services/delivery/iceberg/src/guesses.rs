//! The columns whose types a later value may still change. A table property has them.
//!
//! **Invariant:** the property is valid only for the commit that has set it, because another writer can store any value.

use std::collections::{BTreeMap, BTreeSet};

use rows::{Column, Guess};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::commit::set_property;
use crate::metadata::Metadata;

pub(crate) const PROPERTY: &str = "weir.guesses";

#[derive(Deserialize, Serialize)]
#[serde(remote = "Guess", rename_all = "kebab-case")]
enum StoredGuess {
    Nothing,
    EmptyObjects,
    Integers,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct GuessedColumn {
    #[serde(with = "StoredGuess")]
    pub guess: Guess,
    /// The type is final when `Guesses::total_bytes` reaches this.
    pub end: u64,
    /// No file with a lower sequence number has the column. Its first commit sets it.
    pub since: Option<i64>,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct Guesses {
    /// By their paths, with dots.
    pub columns: BTreeMap<String, GuessedColumn>,
    /// Of the records that the next commit adds.
    #[serde(skip)]
    pub added_bytes: u64,
    /// Of the committed records, since the table last had no guess.
    bytes: u64,
    sequence: i64,
}

impl Guesses {
    pub fn total_bytes(&self) -> u64 {
        self.bytes.saturating_add(self.added_bytes)
    }

    pub(crate) fn text(&self, sequence: i64, bytes: u64) -> String {
        let mut stored = Guesses { sequence, bytes, ..self.clone() };
        stored.columns.values_mut().for_each(|it| it.since = it.since.or(Some(sequence)));
        json!(stored).to_string()
    }

    /// For a commit on `base`. None if the table neither had nor has a guess.
    pub(crate) fn update(&self, base: &Metadata) -> Option<Json> {
        let before = base.guesses();
        let text = self.text(base.last_sequence_number + 1, before.bytes.saturating_add(self.added_bytes));
        (!self.columns.is_empty() || !before.columns.is_empty()).then(|| set_property(PROPERTY, &text))
    }

    /// The lowest sequence number of a file with a column that is in `old` and not in `new`.
    pub(crate) fn first_affected(&self, old: &[Column], new: &[Column]) -> i64 {
        let kept: BTreeSet<_> = leaves(new, "").into_iter().map(|(_, id)| id).collect();
        let replaced = leaves(old, "").into_iter().filter(|(_, id)| !kept.contains(id));
        replaced.map(|(path, _)| self.columns.get(&path)?.since).min().flatten().unwrap_or(i64::MIN)
    }
}

/// The path and the id of each column without children.
fn leaves(columns: &[Column], prefix: &str) -> Vec<(String, Option<i32>)> {
    let of_column = |column: &Column| match column.kind.children() {
        [] => vec![(format!("{prefix}{}", column.name), column.id)],
        children => leaves(children, &format!("{prefix}{}.", column.name)),
    };
    columns.iter().flat_map(of_column).collect()
}

impl Metadata {
    pub fn guesses(&self) -> Guesses {
        let stored = self.parse_property::<Guesses>(PROPERTY).ok();
        stored
            .filter(|it| it.sequence == self.last_sequence_number && !it.columns.is_empty())
            .unwrap_or_default()
    }
}
