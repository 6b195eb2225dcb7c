//! The roles of the two clusters as their operator sees them, and the findings of a run.

use tests::sim::findings::Findings;

pub(super) const TWO_WRITERS: &str = "both clusters accept writes";
pub(super) const STUCK: &str = "no progress";

#[derive(Default)]
pub(super) struct Ledger {
    /// The cluster to which the bootstrap name points.
    pub(super) primary: usize,
    /// The primary that was given up, until it is deposed.
    pub(super) lost: Option<usize>,
    /// Whether the fail-over cuts to whole transactions.
    pub(super) cuts: bool,
    pub(super) findings: Findings,
}

impl Ledger {
    pub(super) fn lose_primary(&mut self) {
        self.lost = Some(self.primary);
    }
}
