//! Decides which leader epoch a repaired batch gets. No checksum covers the epoch of a batch or the log's list of epochs,
//! so either may be the damaged one.
//!
//! | the batch is | its epoch is |
//! |---|---|
//! | another copy | the listed one, or that of the next batch. Epoch and offset identify the history before them |
//! | a committed copy that follows an accepted one, or whose listed epoch is guessed | any that fits |
//! | another copy of a batch whose records are intact here | also the one in the own header, or any that fits if it is committed |
//! | intact here, and no source has a copy | the one in the own header if it fits; else the listed one if a neighbour has it |
//!
//! An epoch fits if it is neither below that of the previous batch nor above that of the next one.
//!
//! **Invariant:** the list alone changes no batch, unless the operator gives up the damaged offsets.

use protocol::batch::BatchHeader;

use crate::leader_epochs::{epoch_in, has_listed_epoch};

/// What a log knows about the leader epochs of a damaged range.
#[derive(Clone, Debug)]
pub(crate) struct KnownEpochs {
    pub(crate) listed: Vec<(i32, i64)>,
    /// The list was rebuilt without the range, and all earlier batches are committed.
    pub(crate) is_guessed: bool,
    /// The epochs of the batches before and after the range, if they are intact and agree with the list.
    pub(crate) previous: Option<i32>,
    pub(crate) next: Option<i32>,
}

impl KnownEpochs {
    pub(super) fn fits(&self, epoch: i32) -> bool {
        (self.previous.unwrap_or(0)..=self.next.unwrap_or(i32::MAX)).contains(&epoch)
    }

    /// Whether another copy belongs to the history of this log. `own` is the batch here, if only its epoch is in doubt.
    pub(super) fn accepts(&self, copy: &BatchHeader, committed_end: i64, own: Option<&BatchHeader>) -> bool {
        let epoch = copy.leader_epoch.0;
        let confirms = |own: &BatchHeader| {
            // A producer's retry can put the same records at the same offsets of a replica that has diverged.
            let is_committed = copy.next_offset().0 <= committed_end;
            (own.base_offset, own.crc) == (copy.base_offset, copy.crc)
                && (own.leader_epoch.0 == epoch && epoch >= self.previous.unwrap_or(0)
                    || is_committed && self.fits(epoch))
        };
        has_listed_epoch(&self.listed, copy) || self.next == Some(epoch) || own.is_some_and(confirms)
    }

    /// The epoch that the neighbours confirm for a batch that disagrees with the list.
    pub(super) fn confirmed(&self, own: &BatchHeader) -> Option<i32> {
        if self.fits(own.leader_epoch.0) {
            // Without a next batch, even an epoch that no leader has had would fit.
            return self.next.map(|_| own.leader_epoch.0);
        }
        let listed = epoch_in(&self.listed, own.base_offset.0);
        listed.filter(|_| listed == self.previous || listed == self.next)
    }
}
