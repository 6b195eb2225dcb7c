//! Tests the share-partition machine on a log of equally large batches.
#![allow(clippy::unwrap_used)]

mod model;

use metadata::Image;
use protocol::config::{self, Configs};

use super::AcknowledgeType::{Accept, Gap, Reject, Release, Renew};
use super::*;
use crate::share_state::{ShareState, merge_batches};

const LOCK_MS: i64 = 30_000;

struct Rig {
    machine: SharePartition,
    settings: DeliverySettings,
    stored: ShareState,
    log: Vec<Range<i64>>,
    now_ms: i64,
}

impl Rig {
    fn new(batches: i64, batch_records: i64) -> Rig {
        let settings = DeliverySettings::of(&Image::default(), &Configs::new(config::server()), "g");
        let stored = ShareState { start_offset: 0, ..ShareState::default() };
        let log = (0..batches).map(|index| index * batch_records..(index + 1) * batch_records).collect();
        Rig { machine: SharePartition::load(&stored, &settings, 0), settings, stored, log, now_ms: 0 }
    }

    /// Returns the start, end and delivery count of each range.
    fn fetch_with(&mut self, member: &str, demand: Demand) -> Vec<(i64, i64, i16)> {
        let wanted =
            self.machine.wanted(self.log.last().unwrap().end, demand, &self.settings).unwrap_or_default();
        let mut batches = self.log.clone();
        batches.retain(|batch| batch.start < wanted.end && batch.end > wanted.start);
        let acquired = self.machine.acquire(&member.into(), &batches, demand, &self.settings, self.now_ms);
        acquired.iter().map(|range| (range.offsets.start, range.offsets.end, range.delivery_count)).collect()
    }

    fn fetch(&mut self, member: &str, records_max: i64) -> Vec<(i64, i64, i16)> {
        self.fetch_with(member, Demand { records_max, is_strict: false, range_records: records_max })
    }

    fn acknowledge(
        &mut self,
        member: &str,
        all: &[(Range<i64>, AcknowledgeType)],
    ) -> Result<(), AcknowledgeError> {
        let all: Vec<_> = all
            .iter()
            .cloned()
            .map(|(offsets, kind)| Acknowledgement { batch_end: offsets.end, offsets, kind })
            .collect();
        self.machine.acknowledge(&member.into(), &all, &self.settings, self.now_ms)
    }

    fn wait(&mut self, ms: i64) -> i64 {
        self.now_ms += ms;
        self.machine.expire(&self.settings, self.now_ms)
    }

    fn finish_write(&mut self, (change, version): (ShareState, Version)) {
        let batches = merge_batches(&self.stored.batches, &change.batches, change.start_offset);
        self.stored = ShareState { batches, ..change };
        self.machine.mark_stored(version);
    }

    fn write(&mut self) {
        self.finish_write(self.machine.changes());
    }

    fn fail_over(&mut self) {
        self.machine = SharePartition::load(&self.stored, &self.settings, self.now_ms);
    }
}

#[test]
fn a_fetch_gets_whole_batches_unless_its_limit_is_strict() {
    let mut rig = Rig::new(10, 10);
    assert_eq!(rig.fetch("a", 15), [(0, 20, 1)]);
    assert_eq!(
        rig.fetch_with("b", Demand { records_max: 15, is_strict: true, range_records: 1 }),
        [(20, 35, 1)]
    );
    let in_ranges = Demand { records_max: 40, is_strict: false, range_records: 15 };
    assert_eq!(rig.fetch_with("c", in_ranges), [(35, 50, 1), (50, 70, 1), (70, 80, 1)]);
    assert!(rig.machine.is_stored(), "acquisitions need no write");
}

#[test]
fn an_invalid_acknowledgement_changes_nothing() {
    let mut rig = Rig::new(3, 10);
    assert_eq!(rig.acknowledge("a", &[(0..1, Accept)]), Err(AcknowledgeError::NotHeld(0)));
    rig.fetch("a", 10);
    rig.fetch("b", 10);
    rig.settings.may_renew = false;
    for (second, error) in [
        ((5..11, Accept), AcknowledgeError::NotHeld(10)),
        ((4..6, Release), AcknowledgeError::NotHeld(4)),
        ((5..i64::MAX, Gap), AcknowledgeError::NotDelivered(i64::MAX - 1)),
        ((5..6, Renew), AcknowledgeError::RenewDisabled),
    ] {
        assert_eq!(rig.acknowledge("a", &[(0..5, Accept), second]), Err(error));
        assert!(rig.machine.is_stored());
    }
}

#[test]
fn malformed_acknowledgement_batches_are_rejected() {
    let parse = |batches: &[(i64, i64, &[i8])]| Acknowledgement::parse(batches.iter().copied(), false);
    let runs = [(3..5, Accept), (5..6, Reject)].map(|(offsets, kind)| Acknowledgement {
        offsets,
        kind,
        batch_end: 6,
    });
    assert_eq!(parse(&[(3, 5, &[1, 1, 3])]).unwrap(), runs);
    assert!(parse(&[(-1, i64::MAX, &[1])]).is_some());
    assert_eq!(parse(&[(3, 5, &[1]), (4, 6, &[1])]), None);
    let alternating = [1, 2].repeat(50_000);
    let malformed: [(i64, i64, &[i8]); 8] = [
        (1, 0, &[1]),
        (0, 0, &[]),
        (0, 2, &[1, 1]),
        (0, 0, &[4]),
        (0, 0, &[5]),
        (0, 0, &[-1]),
        (i64::MIN, i64::MAX, &[1, 1]),
        (0, 99_999, &alternating),
    ];
    for batch in malformed {
        assert_eq!(parse(&[batch]), None);
    }
}

#[test]
fn only_renewed_locks_outlast_the_lock_duration() {
    let mut rig = Rig::new(1, 10);
    rig.fetch("a", 10);
    assert_eq!(rig.wait(LOCK_MS - 1), 0);
    rig.acknowledge("a", &[(2..4, Renew)]).unwrap();
    assert_eq!(rig.wait(1), 8);
    assert_eq!(rig.fetch("b", 10), [(0, 2, 2), (4, 10, 2)]);
    assert_eq!(rig.machine.deadline_ms(), Some(2 * LOCK_MS - 1));
}

#[test]
fn a_poison_record_is_the_only_one_that_reaches_the_delivery_limit() {
    let mut rig = Rig::new(1, 8);
    rig.settings.dead_letter_topic = Some("dlq.g".into());
    let mut sizes = Vec::new();
    while let [(start, end, _)] = rig.fetch("a", 100)[..] {
        if (start..end).contains(&2) {
            sizes.push(end - start);
            rig.wait(LOCK_MS);
        } else {
            rig.acknowledge("a", &[(start..end, Accept)]).unwrap();
        }
    }
    assert_eq!(sizes, [8, 8, 8, 4, 1]);
    rig.write();
    let expected = DeadLetters { offsets: 2..3, delivery_count: 5, cause: Cause::DeliveryLimit };
    assert_eq!(rig.machine.dead_letters().collect::<Vec<_>>(), [expected]);
    assert_eq!(rig.stored.delivery_complete_count, 5);
}

#[test]
fn the_back_off_doubles_up_to_an_hour_and_begins_again_after_a_fail_over() {
    let mut rig = Rig::new(1, 1);
    rig.settings.backoff_ms = 1_000_000;
    rig.fetch("a", 1);
    for (count, wait_ms) in [(2, 1_000_000), (3, 2_000_000), (4, 3_600_000)] {
        rig.acknowledge("a", &[(0..1, Release)]).unwrap();
        if count == 3 {
            rig.write();
            rig.fail_over();
        }
        rig.wait(wait_ms - 1);
        assert_eq!(rig.fetch("a", 1), []);
        rig.wait(1);
        assert_eq!(rig.fetch("a", 1), [(0, 1, count)]);
    }
}

#[test]
fn a_reject_on_the_last_delivery_keeps_its_cause_after_a_fail_over() {
    let mut rig = Rig::new(1, 2);
    (rig.settings.delivery_count_max, rig.settings.dead_letter_topic) = (2, Some("dlq.g".into()));
    rig.fetch("a", 2);
    rig.wait(LOCK_MS);
    rig.fetch("a", 2);
    rig.acknowledge("a", &[(0..1, Reject), (1..2, Release)]).unwrap();
    assert_eq!(rig.machine.dead_letters().count(), 0, "the state is not stored yet");
    rig.write();
    rig.fail_over();
    let causes: Vec<_> = rig.machine.dead_letters().map(|letters| letters.cause).collect();
    assert_eq!(causes, [Cause::Rejected, Cause::DeliveryLimit]);
}

#[test]
fn one_unfinished_record_stops_new_deliveries_at_the_lock_limit() {
    let mut rig = Rig::new(1000, 100);
    assert_eq!(rig.fetch("a", 100_000), [(0, 2000, 1)]);
    rig.acknowledge("a", &[(1..2000, Accept)]).unwrap();
    assert_eq!(rig.fetch("b", 100_000), []);
    assert_eq!(rig.machine.ranges.iter().count(), 3);
    rig.wait(LOCK_MS);
    assert_eq!(rig.fetch("b", 100_000), [(0, 1, 2)]);
}

#[test]
fn a_start_offset_at_the_largest_offset_delivers_nothing() {
    let mut rig = Rig::new(1, 1);
    rig.stored.start_offset = i64::MAX;
    rig.fail_over();
    assert_eq!(rig.fetch("a", 1), []);
    assert_eq!(rig.acknowledge("a", &[(0..i64::MAX, Accept)]), Ok(()));
}
