//! Transactions in a switchover and a fail-over.

use metadata::pair::Phase;

use super::*;
use crate::transactions::shard::pair::GRACE_MS;

impl Bench {
    fn enter(&mut self, phase: Phase) {
        self.shard.phase = Some(phase);
        self.call(TransactionShard::expire);
    }

    fn switch_over(&mut self) -> Bench {
        self.enter(Phase::Sealed);
        let described = self.perform(TransactionOperation::Describe);
        let mut next = Bench::new(self.version);
        next.enter(Phase::Standby);
        assert_eq!(next.perform(|_, ticket| TransactionOperation::Replace(vec![described], ticket)), Ok(()));
        next.reload();
        next
    }
}

#[test]
fn the_new_primary_confirms_the_last_commit_and_begins_the_next_transaction() {
    for version in [1, 2] {
        let mut old = Bench::in_state(version, State::Ongoing, 5);
        old.enter(Phase::Draining);
        assert_eq!(old.add(epoch(5), &[1]), ErrorCode::None);
        let next = old.end(epoch(5), COMMIT).unwrap();
        old.write_markers();
        assert_eq!(old.add(next, &[0]), ErrorCode::CoordinatorNotAvailable);
        let mut new = old.switch_over();
        assert_eq!(old.init(None), Err(ErrorCode::CoordinatorNotAvailable.into()));
        assert_eq!(new.end(epoch(5), COMMIT), Ok(next));
        assert_eq!(new.add(next, &[0]), ErrorCode::None);
    }
}

#[test]
fn a_transaction_that_a_switchover_aborts_cannot_continue_at_the_new_primary() {
    for version in [1, 2] {
        let mut old = Bench::in_state(version, State::Ongoing, 5);
        old.enter(Phase::Draining);
        old.advance(GRACE_MS);
        assert_eq!(old.write_markers().1, ABORT);
        let mut new = old.switch_over();
        assert_eq!(new.add(epoch(5), &[1]), ProducerFenced);
        assert_eq!(new.end(epoch(5), COMMIT), Err(ProducerFenced.into()));
    }
}

#[test]
fn a_commit_from_an_earlier_time_as_the_primary_is_forgotten_in_a_failover() {
    let mut bench = Bench::in_state(1, State::CompleteCommit, 5);
    let forget =
        |bench: &mut Bench| bench.perform(|_, ticket| TransactionOperation::Replace(Vec::new(), ticket));
    bench.enter(Phase::Primary);
    assert_eq!(forget(&mut bench), Err(ErrorCode::InvalidRequest));
    bench.enter(Phase::Promoting);
    assert_eq!(forget(&mut bench), Ok(()));
    bench.reload();
    assert_eq!(bench.end(epoch(5), COMMIT), Err(InvalidProducerIdMapping.into()));
}
