//! Compares the machine with a model that keeps one state for each record, over random operations.

use proptest::prelude::*;

use super::*;

const RECORDS: i64 = 60;
const BATCH_RECORDS: i64 = 4;
const LOCKS_MAX: i64 = 20;

#[derive(Clone, Debug)]
enum Step {
    Fetch {
        records_max: i64,
        is_strict: bool,
    },
    /// The offsets are relative to the start offset.
    Acknowledge(Range<i64>, AcknowledgeType),
    Skip(Range<i64>),
    Leave,
    Wait(i64),
    /// Replaces the write in progress, as after a failure.
    BeginWrite,
    FinishWrite,
    WriteDeadLetters,
    FailOver,
}

fn steps() -> impl Strategy<Value = Step> {
    let offsets = || (0..12i64, 1..4i64).prop_map(|(start, length)| start..start + length);
    prop_oneof![
        6 => (1..12i64, any::<bool>()).prop_map(|(records_max, is_strict)| Step::Fetch { records_max, is_strict }),
        16 => (offsets(), 0..5usize).prop_map(|(offsets, kind)| Step::Acknowledge(offsets, AcknowledgeType::ALL[kind])),
        1 => offsets().prop_map(Step::Skip),
        1 => Just(Step::Leave),
        3 => (0..LOCK_MS).prop_map(Step::Wait),
        3 => Just(Step::BeginWrite),
        3 => Just(Step::FinishWrite),
        2 => Just(Step::WriteDeadLetters),
        1 => Just(Step::FailOver),
    ]
}

/// The state and the delivery count, by offset.
type Records = Vec<(RecordState, i16)>;

struct Model {
    rig: Rig,
    records: Records,
    stored: Records,
    write: Option<((ShareState, Version), Records)>,
}

fn slice(records: &mut Records, offsets: Range<i64>) -> &mut [(RecordState, i16)] {
    &mut records[offsets.start as usize..offsets.end as usize]
}

const SKIPPED: (RecordState, i16) = (RecordState::Archived, 0);

impl Model {
    fn step(&mut self, member: &str, step: Step) {
        let (rig, start) =
            (&mut self.rig, self.records.iter().take_while(|record| record.0.is_finished()).count() as i64);
        assert_eq!(rig.machine.start_offset(), start);
        for (offsets, delivery) in rig.machine.ranges.within(0..RECORDS) {
            assert!(
                slice(&mut self.records, offsets)
                    .iter()
                    .all(|record| *record == (delivery.state.clone(), delivery.count))
            );
        }
        let absolute =
            |offsets: Range<i64>| (start + offsets.start).min(RECORDS)..(start + offsets.end).min(RECORDS);
        match step {
            Step::Fetch { records_max, is_strict } => {
                self.fetch(member, Demand { records_max, is_strict, range_records: 5 })
            }
            Step::Acknowledge(offsets, kind) => self.acknowledge(member, absolute(offsets), kind),
            Step::Skip(offsets) => {
                rig.machine.skip(absolute(offsets.clone()));
                for (state, _) in slice(&mut self.records, absolute(offsets)) {
                    if matches!(state, RecordState::Available | RecordState::BackingOff { .. }) {
                        *state = RecordState::Archived;
                    }
                }
            }
            Step::Leave => {
                rig.machine.release_member(&member.into(), &rig.settings, rig.now_ms);
                self.end_states(|state| state.is_held_by(&member.into()));
            }
            Step::Wait(ms) => {
                rig.wait(ms);
                let now_ms = rig.now_ms;
                self.end_states(|state| state.deadline_ms().is_some_and(|deadline_ms| deadline_ms <= now_ms));
            }
            Step::BeginWrite => self.write = Some((rig.machine.changes(), self.records.clone())),
            Step::FinishWrite => {
                let Some((write, records)) = self.write.take() else { return };
                rig.finish_write(write);
                self.stored = records;
            }
            Step::WriteDeadLetters => {
                let Some(DeadLetters { offsets, delivery_count, cause }) = rig.machine.dead_letters().next()
                else {
                    return;
                };
                assert!(
                    slice(&mut self.stored, offsets.clone())
                        .iter()
                        .all(|record| record.0 == RecordState::Archiving(cause))
                );
                slice(&mut self.records, offsets.clone()).fill((RecordState::Archived, delivery_count));
                rig.machine.archive(offsets);
            }
            Step::FailOver => self.fail_over(),
        }
    }

    fn fetch(&mut self, member: &str, demand: Demand) {
        let (rig, mut total) = (&mut self.rig, 0);
        let lock_limit = rig.machine.start_offset() + LOCKS_MAX;
        let first = slice(&mut self.records, 0..lock_limit.min(RECORDS))
            .iter()
            .position(|record| record.0 == RecordState::Available);
        let acquired = rig.fetch_with(member, demand);
        let skipped = self.records.iter().filter(|record| **record == SKIPPED).count() as i64;
        assert!(first.is_none_or(|first| acquired[0].0 == first as i64), "the oldest record comes first");
        for (start, end, count) in acquired.iter().copied() {
            assert!(end < lock_limit + skipped + BATCH_RECORDS);
            assert!(count < 5 || acquired == [(start, start + 1, 5)], "the last delivery is alone");
            total += end - start;
            for record in slice(&mut self.records, start..end) {
                assert_eq!(*record, (RecordState::Available, count - 1));
                *record = (rig.settings.locked(&member.into(), rig.now_ms), count);
            }
        }
        assert!(!demand.is_strict || total <= demand.records_max);
    }

    fn acknowledge(&mut self, member: &str, offsets: Range<i64>, kind: AcknowledgeType) {
        let (rig, records) = (&mut self.rig, slice(&mut self.records, offsets.clone()));
        let is_held = records.iter().all(|record| *record == SKIPPED || record.0.is_held_by(&member.into()));
        let is_held = is_held && offsets.end <= rig.machine.end_offset();
        assert!(offsets.is_empty() || rig.acknowledge(member, &[(offsets, kind)]).is_ok() == is_held);
        for (state, count) in records.iter_mut().filter(|record| is_held && **record != SKIPPED) {
            *state = match kind {
                Gap => RecordState::Archived,
                Accept => RecordState::Acknowledged,
                Release => rig.settings.released(*count, rig.now_ms),
                Reject => RecordState::Archiving(Cause::Rejected),
                Renew => rig.settings.locked(&member.into(), rig.now_ms),
            };
        }
    }

    /// Ends the locks and back-offs that match.
    fn end_states(&mut self, matches: impl Fn(&RecordState) -> bool) {
        for (state, count) in self.records.iter_mut().filter(|record| matches(&record.0)) {
            *state = match state {
                RecordState::BackingOff { .. } => RecordState::Available,
                _ => self.rig.settings.released(*count, self.rig.now_ms),
            };
        }
    }

    fn fail_over(&mut self) {
        self.rig.fail_over();
        (self.records, self.write) = (self.stored.clone(), None);
        for (state, count) in &mut self.records {
            *count -= i16::from(matches!(state, RecordState::Acquired { .. }));
            if !state.is_finished() && !matches!(state, RecordState::Archiving(_)) {
                *state = self.rig.settings.available(*count, self.rig.now_ms);
            }
        }
    }
}

proptest! {
    #[test]
    fn ranges_behave_like_single_records(
        backoff_ms in prop_oneof![Just(0i64), Just(1000)],
        steps in prop::collection::vec((prop_oneof![Just("a"), Just("b")], steps()), 0..400),
    ) {
        let mut rig = Rig::new(RECORDS / BATCH_RECORDS, BATCH_RECORDS);
        (rig.settings.record_locks_max, rig.settings.backoff_ms) = (LOCKS_MAX, backoff_ms);
        rig.settings.dead_letter_topic = Some("dlq.g".into());
        let records = vec![(RecordState::Available, 0); RECORDS as usize];
        let mut model = Model { rig, stored: records.clone(), records, write: None };
        for (member, step) in steps {
            model.step(member, step);
        }
    }
}
