//! The work that keeps the number of files and the size of the metadata bounded. Commits merge the manifests.

mod compaction;
mod expiry;

use crate::Error;
use crate::table::Table;

#[derive(Clone, Copy, Debug)]
pub struct Maintenance {
    /// A snapshot expires when it is older, or when `snapshots_max` newer ones exist.
    pub snapshot_age_ms_max: i64,
    pub snapshots_max: usize,
}

impl Table {
    /// A writer must not commit a file that is older, because orphans are recognised by their age.
    pub const UNCOMMITTED_AGE_MS_MAX: i64 = 6 * 3_600_000;

    /// Does a limited amount of work. Several writers may call it at the same time.
    pub async fn maintain(&mut self, settings: &Maintenance) -> Result<(), Error> {
        // A file that compaction cannot read must not let the snapshots pile up.
        let compacted = self.compact().await;
        self.expire(settings).await?;
        self.delete_orphans().await?;
        compacted
    }
}
