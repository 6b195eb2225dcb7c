//! Finds the offset at which the fetched records and the leader's log diverge after an unclean leader election.
//!
//! ```text
//! fetched  | epoch 2 ... 50 | epoch 3 ....... 100 |
//! leader   | epoch 2 ............... 80 | epoch 4 ........ 300 |      they diverge at 50
//! ```
//!
//! Each batch contains its leader epoch. The leader reports the end offset of an epoch in its log; in the fetched
//! records that epoch may end earlier.

use wire::client::{CallError, Cluster, ClusterError, NamedPartition};

/// The end offsets of older epochs are dropped.
const EPOCHS_MAX: usize = 16;

/// The leader epochs of the fetched records with their end offsets, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Epochs(Vec<(i32, i64)>);

/// The leader's response to OffsetForLeaderEpoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EpochEnd {
    /// The largest epoch up to the requested one, and its end offset.
    End(i32, i64),
    /// The leader's log never had this epoch or no longer has it.
    Unknown,
}

/// Where the fetched records diverge from the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Divergence {
    Nowhere,
    At(i64),
    /// The logs diverge before all known epochs.
    Unknown,
}

impl Epochs {
    /// Records that `epoch` was fetched up to `next`. Legacy record formats have no epoch.
    pub(super) fn note(&mut self, epoch: i32, next: i64) {
        match self.0.last_mut() {
            _ if epoch < 0 => {}
            Some(last) if last.0 == epoch => last.1 = next,
            _ => {
                if self.0.len() == EPOCHS_MAX {
                    self.0.remove(0);
                }
                self.0.push((epoch, next));
            }
        }
    }

    pub fn last(&self) -> Option<i32> {
        self.0.last().map(|last| last.0)
    }

    /// Forgets the records at and after `offset`.
    pub(super) fn truncate(&mut self, offset: i64) {
        if let Some(index) = self.0.iter().position(|(_, end)| *end >= offset) {
            self.0.truncate(index + 1);
            self.0[index].1 = offset;
        }
    }

    /// Compares the last epoch with the leader's response, and drops epochs that the leader no longer has.
    fn compare(&mut self, source: EpochEnd, next: i64) -> Divergence {
        let EpochEnd::End(epoch, end) = source else { return Divergence::Unknown };
        if self.last() == Some(epoch) && end >= next {
            return Divergence::Nowhere;
        }
        self.0.retain(|own| own.0 <= epoch);
        let Some(own) = self.0.last_mut() else { return Divergence::Unknown };
        own.1 = own.1.min(end);
        Divergence::At(own.1.min(next))
    }

    /// Checks whether the leader still has the records fetched up to `next`.
    pub(super) async fn check(
        &mut self,
        source: &Cluster,
        partition: &NamedPartition,
        next: i64,
    ) -> Result<Divergence, ClusterError> {
        let mut divergence = Divergence::Nowhere;
        // Each response either removes an epoch or is one of the last two.
        for _ in 0..=2 * EPOCHS_MAX {
            let Some(last) = self.last() else { return Ok(divergence) };
            let until = if let Divergence::At(at) = divergence { at } else { next };
            let response = match end_of(source, partition, last, false).await {
                // The leader may have changed since the metadata was fetched.
                Err(error) if error.is_retriable() => end_of(source, partition, last, true).await,
                response => response,
            };
            match self.compare(response?, until) {
                Divergence::At(at) if divergence != Divergence::At(at) => divergence = Divergence::At(at),
                Divergence::Unknown => return Ok(Divergence::Unknown),
                _ => return Ok(divergence),
            }
        }
        Ok(divergence)
    }

    /// Formats the epochs as `2:50,3:100`, because Connect offsets hold only strings and numbers.
    pub fn to_text(&self) -> String {
        self.0.iter().map(|(epoch, end)| format!("{epoch}:{end}")).collect::<Vec<_>>().join(",")
    }

    pub fn of_text(text: &str) -> Epochs {
        let epoch = |one: &str| {
            let (epoch, end) = one.split_once(':')?;
            Some((epoch.parse().ok()?, end.parse().ok()?))
        };
        Epochs(text.split(',').filter_map(epoch).collect())
    }
}

async fn end_of(
    source: &Cluster,
    partition: &NamedPartition,
    leader_epoch: i32,
    fresh: bool,
) -> Result<EpochEnd, ClusterError> {
    match source.end_of_epoch(partition, leader_epoch, fresh).await {
        // The broker is too old to support the request. Assume no divergence.
        Err(ClusterError::Call(CallError::NoVersion { .. })) => Ok(EpochEnd::End(leader_epoch, i64::MAX)),
        found => Ok(found?.map_or(EpochEnd::Unknown, |(epoch, end)| EpochEnd::End(epoch, end))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copied() -> Epochs {
        Epochs::of_text("2:50,3:100")
    }

    #[test]
    fn a_log_that_only_grew_does_not_diverge() {
        for source in [EpochEnd::End(3, 100), EpochEnd::End(3, 200)] {
            let mut epochs = copied();
            assert_eq!(epochs.compare(source, 100), Divergence::Nowhere);
            assert_eq!(epochs, copied());
        }
    }

    #[test]
    fn logs_diverge_at_the_lower_end_of_the_common_epoch() {
        for (source, divergence, left) in [
            // The last records of the epoch are gone.
            (EpochEnd::End(3, 70), Divergence::At(70), "2:50,3:70"),
            // The source never had epoch 3, and went on in epoch 2 for longer than what was copied ...
            (EpochEnd::End(2, 80), Divergence::At(50), "2:50"),
            // ... or for less.
            (EpochEnd::End(2, 40), Divergence::At(40), "2:40"),
            (EpochEnd::End(1, 10), Divergence::Unknown, ""),
            (EpochEnd::Unknown, Divergence::Unknown, "2:50,3:100"),
        ] {
            let mut epochs = copied();
            assert_eq!(epochs.compare(source, 100), divergence, "{source:?}");
            assert_eq!(epochs.to_text(), left, "{source:?}");
        }
    }

    #[test]
    fn truncation_drops_later_epochs() {
        for (offset, left) in [(120, "2:50,3:100"), (70, "2:50,3:70"), (50, "2:50"), (10, "2:10")] {
            let mut epochs = copied();
            epochs.truncate(offset);
            assert_eq!(epochs.to_text(), left);
        }
    }

    #[test]
    fn only_the_newest_epochs_are_kept() {
        let mut epochs = Epochs::default();
        epochs.note(-1, 5);
        assert_eq!(epochs.last(), None);
        (0..20).for_each(|epoch| epochs.note(epoch, i64::from(epoch) * 10));
        epochs.note(19, 200);
        assert_eq!((epochs.0.len(), epochs.0[0], epochs.last()), (EPOCHS_MAX, (4, 40), Some(19)));
        assert_eq!(Epochs::of_text(&epochs.to_text()), epochs);
    }
}
