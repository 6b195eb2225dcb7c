//! The work that keeps the number of files and the size of the metadata bounded. Commits merge the manifests.

mod compaction;
mod expiry;

use crate::Error;
use crate::table::Table;

/// A limit that is not set has a default only in a table that Weir has created.
#[derive(Clone, Copy, Debug)]
pub struct Maintenance {
    /// A snapshot expires when it is older, or when `snapshots_max` newer ones exist.
    pub snapshot_age_ms_max: Option<i64>,
    pub snapshots_max: Option<usize>,
}

impl Table {
    /// A writer must not commit a file that is older, because orphans are recognised by their age.
    pub const UNCOMMITTED_AGE_MS_MAX: i64 = 6 * 3_600_000;

    /// Does a limited amount of work. Several writers may call it at the same time.
    pub async fn maintain(&mut self, settings: &Maintenance) -> Result<(), Error> {
        let Some(base) = self.load().await?.filter(|it| !it.is_managed()) else { return Ok(()) };
        // A file that compaction cannot read must not let the snapshots pile up.
        let compacted = self.compact(base).await;
        self.expire(settings).await?;
        self.delete_orphans().await?;
        compacted
    }
}
