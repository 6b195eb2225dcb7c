//! The summary of a new snapshot. Some engines count the rows of a table from it.

use std::collections::BTreeMap;

use crate::Error;
use crate::commit::{COMPACTION, Commit, MANIFESTS, NAME};
use crate::manifest::{Content, DataFile, Manifest};
use crate::metadata::Metadata;
use crate::table::Table;

type Measure = fn(&DataFile) -> i64;

/// The name of each sum, the prefix for its removed part, and what a file adds to it.
const SUMS: [(&str, &str, Measure); 6] = [
    ("data-files", "deleted", |it| (it.content == Content::Data).into()),
    ("delete-files", "removed", |it| (it.content != Content::Data).into()),
    ("records", "deleted", |it| if it.content == Content::Data { it.rows } else { 0 }),
    ("position-deletes", "removed", |it| if it.content == Content::PositionDeletes { it.rows } else { 0 }),
    ("equality-deletes", "removed", |it| if it.content == Content::EqualityDeletes { it.rows } else { 0 }),
    ("files-size", "removed", |it| it.size_bytes),
];

type Sums = [i64; SUMS.len()];

fn add(sums: Sums, file: &DataFile) -> Sums {
    std::array::from_fn(|at| sums[at].saturating_add(SUMS[at].2(file)))
}

impl Table {
    /// It reads the manifests only if the summary of the current snapshot lacks a total.
    async fn totals(&self, base: &Metadata) -> Result<Sums, Error> {
        let stored =
            SUMS.map(|(name, ..)| base.current()?.summary.get(&format!("total-{name}"))?.parse::<i64>().ok());
        if stored.iter().all(Option::is_some) {
            return Ok(stored.map(Option::unwrap_or_default));
        }
        let mut totals = Sums::default();
        for manifest in self.manifests_of(base.current()).await? {
            totals = self.entries(&manifest, false).await?.iter().map(|it| &it.file).fold(totals, add);
        }
        Ok(totals)
    }

    pub(crate) async fn summary(
        &self,
        base: &Metadata,
        commit: &Commit<'_>,
        manifests: &[Manifest],
    ) -> Result<BTreeMap<String, String>, Error> {
        let before = self.totals(base).await?;
        let added = commit.added.iter().copied().fold(Sums::default(), add);
        let removed = self.manifests.values().flatten().filter(|it| commit.removed.contains(&it.path));
        let removed = removed.fold(Sums::default(), add);
        assert!(removed[0] + removed[1] >= commit.removed.len() as i64, "only live files are removed");
        let operation = match added {
            _ if commit.name == COMPACTION => "replace",
            [_, 0, ..] if commit.removed.is_empty() => "append",
            [0, ..] => "delete",
            _ => "overwrite",
        };
        let mut summary = BTreeMap::from([
            ("operation".to_owned(), operation.to_owned()),
            (NAME.to_owned(), commit.name.to_owned()),
            (MANIFESTS.to_owned(), manifests.len().to_string()),
        ]);
        for (at, (name, removal, _)) in SUMS.into_iter().enumerate() {
            let total = before[at].saturating_add(added[at]).saturating_sub(removed[at]);
            summary.insert(format!("total-{name}"), total.to_string());
            let parts =
                [("added", added[at]), (removal, removed[at])].into_iter().filter(|(_, sum)| *sum > 0);
            summary.extend(parts.map(|(prefix, sum)| (format!("{prefix}-{name}"), sum.to_string())));
        }
        Ok(summary)
    }
}
