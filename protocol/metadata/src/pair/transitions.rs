//! How the state of a cluster changes with a step, and with what it learns about its partner.

use super::calls::Step;
use super::{Pair, Phase};

impl Pair {
    /// Whether the newest promotion is one of this cluster.
    fn owns_promotion(&self) -> bool {
        (self.promotion % 2 == 1) == self.is_founder
    }

    /// The number of this cluster's next promotion.
    pub fn next_promotion(&self) -> u32 {
        self.promotion.saturating_add(if self.owns_promotion() { 2 } else { 1 })
    }

    fn in_phase(&self, phase: Phase) -> Pair {
        Pair { phase, ..self.clone() }
    }

    /// This state with the partner's promotion.
    pub fn adopting(&self, other: &Pair, phase: Phase) -> Pair {
        Pair {
            promotion: other.promotion,
            epoch_floor: other.epoch_floor,
            failover_epoch: other.failover_epoch,
            was_lossless: other.was_lossless,
            is_unconfirmed: false,
            seal: None,
            ..self.in_phase(phase)
        }
    }

    /// Whether the partner has given up its role after this cluster had copied everything.
    fn is_handed_over_by(&self, other: &Pair) -> bool {
        let is_same_attempt = self.seal.is_some() && self.seal == other.seal;
        self.phase == Phase::Standby && is_same_attempt && other.promotion == self.next_promotion()
    }

    /// The state after this cluster has seen that of its partner. None if nothing changes.
    pub fn after_learning(&self, other: &Pair) -> Option<Pair> {
        if !self.is_partner(other) {
            return None;
        }
        if self.is_handed_over_by(other) {
            return Some(self.adopting(other, Phase::Primary));
        }
        // The epochs also rise when a primary starts, or a fail-over takes the number of an unfinished switchover.
        let is_corrected = other.promotion == self.promotion
            && other.owns_promotion()
            && other.epoch_floor > self.epoch_floor;
        if other.promotion > self.promotion || is_corrected {
            return Some(self.adopting(other, if self.phase.copies() { self.phase } else { Phase::Deposed }));
        }
        let is_confirmed =
            self.phase == Phase::Waiting || self.phase == Phase::Primary && self.is_unconfirmed;
        is_confirmed.then(|| Pair { is_unconfirmed: false, ..self.in_phase(Phase::Primary) })
    }

    /// Whether this state is the result of a step, so that a repetition succeeds without a change.
    pub fn has_taken(&self, step: &Step) -> bool {
        match step {
            Step::Read => true,
            Step::Create(it) => {
                let has_role = self.phase.is_primary() == it.primary.is_none();
                self.mirror == it.mirror && self.partner == it.partner && has_role
            }
            Step::Drain => matches!(self.phase, Phase::Draining | Phase::Sealed),
            Step::Seal => self.phase == Phase::Sealed,
            Step::Resume | Step::Promote | Step::EndWait => self.phase == Phase::Primary,
            Step::Accept(seal) => self.seal == Some(*seal),
            Step::HandOver | Step::FinishRejoin => self.phase == Phase::Standby,
            Step::BeginPromotion { .. } => self.phase == Phase::Promoting,
            Step::BeginRejoin => self.phase == Phase::Rejoining,
            Step::Learn(other) => self.after_learning(other).is_none(),
            Step::Dissolve => false,
        }
    }

    /// The state after a step. None if the phase does not allow it. A promotion begins with `epoch_floor`.
    pub fn after(&self, step: &Step, epoch_floor: i32) -> Option<Pair> {
        Some(match (step, self.phase) {
            (Step::Drain, Phase::Primary) => self.in_phase(Phase::Draining),
            (Step::Seal, Phase::Draining) => self.in_phase(Phase::Sealed),
            (Step::Resume, Phase::Draining | Phase::Sealed) | (Step::Promote, Phase::Promoting) => {
                self.in_phase(Phase::Primary)
            }
            (Step::Accept(seal), Phase::Standby) => Pair { seal: Some(*seal), ..self.clone() },
            (Step::HandOver, Phase::Sealed) => Pair {
                promotion: self.promotion.saturating_add(1),
                epoch_floor,
                was_lossless: true,
                is_unconfirmed: false,
                seal: Some(self.version),
                ..self.in_phase(Phase::Standby)
            },
            (
                &Step::BeginPromotion { point_ms, cuts },
                Phase::Standby | Phase::Deposed | Phase::Rejoining,
            ) => Pair {
                promotion: self.next_promotion(),
                epoch_floor,
                failover_epoch: epoch_floor,
                was_lossless: false,
                point_ms,
                cuts,
                seal: None,
                ..self.in_phase(Phase::Promoting)
            },
            (Step::BeginRejoin, Phase::Deposed | Phase::Standby) => self.in_phase(Phase::Rejoining),
            (Step::FinishRejoin, Phase::Rejoining) => self.in_phase(Phase::Standby),
            (Step::EndWait, Phase::Waiting) => Pair { is_unconfirmed: true, ..self.in_phase(Phase::Primary) },
            (Step::Learn(other), _) => return self.after_learning(other),
            _ => return None,
        })
    }
}
