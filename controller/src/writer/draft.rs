//! Collects the records of several decisions into one Raft entry.

use bytes::Bytes;
use metadata::{Delta, Image, Record, record};
use protocol::bounds;

use crate::raft::batches::{self, Stamp};
use crate::raft::types::Proposal;

/// The state of the active controller during one epoch.
pub(super) struct ActiveTerm {
    pub(super) term: u64,
    /// The committed state plus all proposed records.
    pub(super) image: Image,
}

/// An entry under construction. The next decision uses its image.
pub(super) struct Draft {
    pub(super) base_offset: i64,
    pub(super) delta: Delta,
    /// Control batches that the entry begins with, one record each.
    control: Vec<Bytes>,
    values: Vec<Bytes>,
    values_bytes: usize,
}

impl ActiveTerm {
    pub(super) fn draft(&self) -> Draft {
        let delta = Delta::new(&self.image);
        Draft {
            base_offset: self.image.end_offset,
            delta,
            control: Vec::new(),
            values: Vec::new(),
            values_bytes: 0,
        }
    }
}

impl Draft {
    pub(super) fn control(&mut self, batch: Bytes) {
        assert!(self.values.is_empty(), "control batches come first");
        self.control.push(batch);
        self.delta.skip_offsets(1);
    }

    /// Finalizes a level of `kraft.version`.
    pub(super) fn raise(&mut self, level: i16, stamp: Stamp) {
        self.control(batches::kraft_version(self.delta.image().end_offset, stamp, level));
        self.delta.set_kraft_version(level);
    }

    pub(super) fn add(&mut self, records: &[Record]) {
        for record in records {
            self.delta.apply(record);
            // A feature level applies to its own record and to later ones.
            let level = self.delta.image().features.metadata_version();
            let value = record::encode(record, level)
                .expect("decide makes records that the finalized level can carry");
            self.values_bytes += value.len();
            self.values.push(value);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.values.is_empty() && self.control.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.values.len() >= bounds::CONTROLLER_PROPOSAL_RECORDS_MAX
            || self.values_bytes >= bounds::CONTROLLER_PROPOSAL_BYTES_MAX
    }

    /// The entry, and the image after it.
    pub(super) fn finish(self, term: u64, stamp: Stamp) -> (Proposal, Image) {
        let mut offset = self.base_offset + self.control.len() as i64;
        let mut parts = self.control;
        for chunk in self.values.chunks(bounds::CONTROLLER_SNAPSHOT_BATCH_RECORDS_MAX) {
            parts.push(batches::data(offset, stamp, chunk));
            offset += chunk.len() as i64;
        }
        // The buffer has no spare capacity, which the bounds of the log would not count.
        let bytes = parts.concat();
        (Proposal { epoch: term, base_offset: self.base_offset, batch: bytes.into() }, self.delta.finish())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_holds_no_more_memory_than_its_length() {
        let (mut draft, stamp) =
            (ActiveTerm { term: 1, image: Image::default() }.draft(), Stamp { epoch: 1, timestamp_ms: 0 });
        draft.raise(1, stamp);
        let batch = draft.finish(1, stamp).0.batch.try_into_mut().expect("it is not shared");
        assert_eq!(batch.capacity(), batch.len());
    }
}
