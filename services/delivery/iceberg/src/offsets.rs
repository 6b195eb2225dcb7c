//! How far a writer has come. A table property holds the offsets, because compaction and expiry remove summaries.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};

use crate::Error;
use crate::metadata::Metadata;

/// They change only together with the current snapshot, so the requirement on that snapshot also protects them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Offsets {
    pub(crate) property: String,
    /// For each partition, the first offset that is not in the table.
    pub next: BTreeMap<i32, i64>,
}

/// What a summary has of the offsets. A copy would multiply the metadata by the number of partitions.
pub(crate) fn checksum(text: &str) -> String {
    digest(&SHA256, text.as_bytes()).as_ref()[..8].iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Metadata {
    /// Fails if the table was rolled back, because it then lacks rows below these offsets.
    pub fn offsets(&self, writer: &str) -> Result<Offsets, Error> {
        let property = format!("weir.offsets.{writer}");
        let stored = self.properties.get(&property);
        let ancestry = self.ancestry(self.current().map(|it| it.snapshot_id));
        let latest = ancestry.iter().find_map(|it| it.summary.get(&property));
        let oldest = ancestry.last().map_or(0, |it| it.sequence_number);
        let is_abandoned = || {
            self.snapshots.iter().any(|it| it.sequence_number > oldest && it.summary.contains_key(&property))
        };
        if latest.map_or_else(is_abandoned, |latest| stored.is_none_or(|text| checksum(text) != *latest)) {
            return Err(Error::Refused(format!(
                "the table was rolled back, or its property {property} was changed: undo that, or reset the delivery"
            )));
        }
        Ok(Offsets { next: self.parse_property(&property)?, property })
    }
}
