//! Decides what to do when the source lacks the next offset of a copy.
//!
//! ```text
//!   source          [500 ............ 900]     copy [0 .. 300]      overtaken: 300 to 499 are gone
//!   source  [0 .... 250]                       copy [0 .. 300]      cut: the source has lost 250 to 299, an unclean election
//!   source          [500 ............ 900]     copy []              it begins there
//!   source  [0 . 7 .... 80 ..... 300 . 412]    copy [0 .. 300]      compacted, and paused for too long: deletions are missing
//! ```
//!
//! MirrorMaker 2 silently ignores these cases. In Weir, the mirror's configuration determines the action.

use metadata::mirrors::OnDivergence;
use protocol::Str;
use protocol::ids::Offset;

use super::status::CopyState;
use crate::local_copy::MirrorPosition;

/// How a copy differs from its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Divergence {
    /// Nothing was copied yet.
    BeginsLater { start: Offset },
    /// Retention at the source deleted records before they were copied.
    Overtaken { from: Offset, start: Offset },
    /// The copy has records that the source no longer has.
    Cut { end: Offset, here: Offset },
    /// The source has the offset, but not the leader epoch of the preceding record.
    Unrelated { here: Offset, last_epoch: i32 },
    /// The source has another record at a copied offset.
    Replaced { at: Offset },
    /// The source may have removed tombstones for local keys before they were copied.
    Outdated { here: Offset },
}

/// How a copy is realigned with its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Remedy {
    /// Skips to this offset and leaves a gap.
    ResumeAt(Offset),
    CutTo(Offset),
    RestartAt(Offset),
    /// Like `RestartAt`, but local offsets get records again. Consumers and followers wait for that.
    CopyAgainFrom(Offset),
}

impl Remedy {
    /// Whether offsets that have records now get records again.
    pub(super) fn reuses_offsets(self) -> bool {
        matches!(self, Remedy::CutTo(_) | Remedy::CopyAgainFrom(_))
    }

    /// The copy resumes at this offset or at its log end, whichever is greater. A truncation or restart cancels an
    /// earlier skip, because the source may reuse those offsets.
    pub(super) fn skips_to(self) -> Offset {
        match self {
            Remedy::ResumeAt(offset) => offset,
            Remedy::CutTo(_) | Remedy::RestartAt(_) | Remedy::CopyAgainFrom(_) => Offset::ZERO,
        }
    }
}

impl Divergence {
    /// Classifies a fetch position that the source rejected. The source's log runs from `start` to `end`.
    pub(super) fn of(position: MirrorPosition, start: Offset, end: Offset) -> Divergence {
        let here = position.offset;
        match here {
            _ if position.is_new => Divergence::BeginsLater { start },
            _ if here < start => Divergence::Overtaken { from: here, start },
            _ if here > end => Divergence::Cut { end, here },
            _ => Divergence::Unrelated { here, last_epoch: position.last_epoch },
        }
    }

    /// Selects the remedy that the mirror's setting allows. `source_start` is the source's log start offset.
    pub(super) fn remedy(self, setting: OnDivergence, source_start: Offset) -> Result<Remedy, CopyState> {
        match (self, setting) {
            (Divergence::BeginsLater { start }, _) => Ok(Remedy::RestartAt(start)),
            // Copying again loses no data, so it is allowed with every setting.
            (Divergence::Outdated { .. }, _) => Ok(Remedy::CopyAgainFrom(source_start)),
            (_, OnDivergence::Fail)
            | (Divergence::Unrelated { .. } | Divergence::Replaced { .. }, OnDivergence::Skip) => {
                Err(CopyState::Diverged(self.to_message()))
            }
            (Divergence::Overtaken { start, .. }, OnDivergence::Skip) => Ok(Remedy::ResumeAt(start)),
            // A truncation that removes nothing would be retried forever.
            (Divergence::Cut { end, here }, OnDivergence::Skip) if end >= here => {
                Err(CopyState::Diverged(self.to_message()))
            }
            (Divergence::Cut { end, .. }, OnDivergence::Skip) => Ok(Remedy::CutTo(end)),
            (Divergence::Overtaken { .. }, OnDivergence::Restart) => Ok(Remedy::RestartAt(source_start)),
            (_, OnDivergence::Restart) => Ok(Remedy::CopyAgainFrom(source_start)),
        }
    }

    /// A standby drops only the records that its primary has deleted. A rejoin saves all others first.
    pub(super) fn remedy_in_pair(self, source_start: Offset) -> Result<Remedy, CopyState> {
        match self {
            Divergence::Overtaken { start, .. } => Ok(Remedy::RestartAt(start)),
            Divergence::Cut { here, .. }
            | Divergence::Unrelated { here, .. }
            | Divergence::Replaced { at: here } => Err(CopyState::Diverged(format!(
                "the primary lacks records that were copied before offset {here}; run `weir mirror rejoin`, which \
                 saves them"
            ))),
            _ => self.remedy(OnDivergence::Fail, source_start),
        }
    }

    pub(super) fn to_message(self) -> String {
        const CURE: &str = "set on.divergence=skip to continue with the source's records, or restart to copy the \
             partition again";
        match self {
            Divergence::BeginsLater { start } => format!("the source begins at {start}"),
            Divergence::Overtaken { from, start } => format!(
                "the source has deleted offsets {from} to {} before they were copied (retention); {CURE}; after restart, \
                 groups start where auto.offset.reset says, as they would at the source",
                start.0 - 1
            ),
            Divergence::Cut { end, here } => format!(
                "the source has lost offsets {end} to {}, which were already copied (an unclean \
                 election or a restore); {CURE}",
                here.0 - 1
            ),
            Divergence::Unrelated { here, last_epoch } => format!(
                "the source does not know leader epoch {last_epoch} of the copied record before \
                 offset {here}, so it has a different log; set on.divergence=restart to copy that log"
            ),
            Divergence::Replaced { at } => format!(
                "the source has another record at offset {at} than the copy, for example because it was restored \
                 from a snapshot; set on.divergence=restart to copy its log again"
            ),
            Divergence::Outdated { here } => format!(
                "the copy lacked offset {here} for longer than delete.retention.ms, and the source has compacted the topic since: it is copied \
                 again, so that deleted keys are deleted here"
            ),
        }
    }
}

/// Explains why a remedy waits for the groups that may have passed the offset `at`. The copy begins at `log_start`.
pub(super) fn groups_in_the_way(groups: &[Str], at: Offset, log_start: Offset) -> String {
    let cure = match at < log_start {
        true => {
            "they cannot be reset that far, so stop them, delete the copy, and reset them when the mirror has recreated it"
                .to_owned()
        }
        false => format!(
            "stop them, and reset those that are still named 20 s later with `weir group reset-offsets \
             --to-offset {at}`, only in this partition"
        ),
    };
    format!(
        "the source may have other records from offset {at} on, and {} group(s) in this cluster could skip them: {}; {cure}",
        groups.len(),
        first_names(groups)
    )
}

/// Explains why the copy of a recreated topic waits for the groups that are reading it.
pub(super) fn groups_in_recreated_topic(groups: &[Str]) -> String {
    format!(
        "it was recreated at the source, and {} group(s) in this cluster could skip its new records: {}; stop them, and \
         reset them with `weir group reset-offsets --to-earliest` when the topic is being copied again",
        groups.len(),
        first_names(groups)
    )
}

fn first_names(groups: &[Str]) -> String {
    const NAMES_MAX: usize = 10;
    groups.iter().take(NAMES_MAX).map(Str::as_str).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(offset: i64) -> MirrorPosition {
        MirrorPosition { offset: Offset(offset), last_epoch: 1, is_new: offset == 0 }
    }

    #[test]
    fn each_divergence_reports_its_offsets_and_gets_the_configured_remedy() {
        let of = |here, start, end| Divergence::of(at(here), Offset(start), Offset(end));
        let begins = of(0, 500, 900);
        assert_eq!(begins.remedy(OnDivergence::Fail, Offset(500)), Ok(Remedy::RestartAt(Offset(500))));
        let overtaken = of(300, 500, 900);
        let why = overtaken.remedy(OnDivergence::Fail, Offset(500)).expect_err("it stops");
        assert!(why.name() == "diverged" && why.obstacle().contains("300 to 499"), "{why:?}");
        assert_eq!(overtaken.remedy(OnDivergence::Skip, Offset(500)), Ok(Remedy::ResumeAt(Offset(500))));
        let cut = of(300, 0, 250);
        let why = cut.remedy(OnDivergence::Fail, Offset(0)).expect_err("it stops");
        assert!(why.obstacle().contains("250 to 299"), "{why:?}");
        assert_eq!(cut.remedy(OnDivergence::Skip, Offset(0)), Ok(Remedy::CutTo(Offset(250))));
        assert_eq!(cut.remedy(OnDivergence::Restart, Offset(0)), Ok(Remedy::CopyAgainFrom(Offset(0))));
        let nothing = Divergence::Cut { end: Offset(300), here: Offset(300) };
        assert!(nothing.remedy(OnDivergence::Skip, Offset(0)).is_err(), "it would be tried again for ever");
        let unrelated = of(300, 0, 400);
        assert!(unrelated.remedy(OnDivergence::Skip, Offset(0)).is_err(), "nothing can be skipped");
        assert_eq!(unrelated.remedy(OnDivergence::Restart, Offset(7)), Ok(Remedy::CopyAgainFrom(Offset(7))));
        let outdated = Divergence::Outdated { here: Offset(300) };
        assert_eq!(outdated.remedy(OnDivergence::Fail, Offset(0)), Ok(Remedy::CopyAgainFrom(Offset(0))));
    }

    #[test]
    fn a_truncation_or_a_restart_undoes_an_earlier_skip() {
        assert_eq!(Remedy::ResumeAt(Offset(500)).skips_to(), Offset(500));
        assert_eq!(Remedy::CutTo(Offset(250)).skips_to(), Offset::ZERO);
        assert_eq!(Remedy::RestartAt(Offset(7)).skips_to(), Offset::ZERO);
    }
}
