//! Tests of offsets that are committed in transactions.

use proptest::prelude::*;

use super::consumer::{Client, id_of, topics};
use super::*;

const PRODUCER: i64 = 7;

impl Bench {
    fn commit_as(&mut self, producer_id: i64, commit: Commit) -> Result<(), ErrorCode> {
        let commit = Commit { version: 3, ..commit };
        let codes =
            self.call(|ticket| GroupOperation::CommitInTransaction { commit, producer_id, ticket })?;
        assert_eq!(codes, [ErrorCode::None]);
        Ok(())
    }

    /// Commits an offset of `t-0` without a member, in a transaction if a producer is given.
    fn store(&mut self, producer_id: Option<i64>, offset: i64) {
        let commit = commit("", -1, "t", offset, self.moment());
        match producer_id {
            Some(producer_id) => assert_eq!(self.commit_as(producer_id, commit), Ok(())),
            None => assert!(self.commit(commit).is_ok()),
        }
    }

    fn stable(&mut self) -> Result<Option<i64>, ErrorCode> {
        let partitions = Some(vec![("t".into(), 0)]);
        let fetch = Fetch { group: GROUP.into(), member: None, partitions, require_stable: true };
        self.fetch(fetch).remove(0).committed.map(|committed| committed.map(|c| c.offset))
    }
}

/// DeleteGroups, OffsetDelete and the deletion of the topic.
const DELETIONS: [fn(&mut Bench); 3] = [
    |bench| assert_ne!(bench.delete_group(), ErrorCode::NonEmptyGroup),
    |bench| {
        let (group, partitions) = (GROUP.into(), vec![("t".into(), 0)]);
        drop(bench.call(|ticket| GroupOperation::DeleteOffsets { group, partitions, ticket }));
    },
    |bench| bench.call(|ticket| GroupOperation::TopicsDeleted(vec!["t".into()], ticket)),
];

#[test]
fn a_marker_does_not_replace_a_newer_offset() {
    let mut bench = Bench::new();
    bench.store(Some(PRODUCER), 5);
    assert_eq!(bench.committed("t"), None);
    bench.store(None, 3);
    assert_eq!(bench.stable(), Err(ErrorCode::UnstableOffsetCommit));
    bench.shard.replay_end_of_transaction(PRODUCER, true);
    assert_eq!(bench.stable(), Ok(Some(3)));
}

#[test]
fn a_marker_does_not_restore_a_deleted_offset() {
    for delete in DELETIONS {
        let mut bench = Bench::new();
        bench.store(Some(PRODUCER), 5);
        delete(&mut bench);
        assert_eq!((bench.stable(), &bench.log[1].value), (Ok(None), &None));
        bench.shard.replay_end_of_transaction(PRODUCER, true);
        assert_eq!(bench.stable(), Ok(None));
    }
}

#[test]
fn a_pending_offset_delays_the_expiry_of_its_partition_and_group() {
    for committed in [None, Some(1)] {
        let mut bench = Bench::with(GroupConfig { retention_ms: 1_000, ..config() });
        committed.into_iter().for_each(|offset| bench.store(None, offset));
        bench.store(Some(PRODUCER), 5);
        bench.pass(config().retention_check_interval_ms);
        assert_eq!((bench.committed("t"), bench.shard.group_count()), (committed, 1));
        bench.shard.replay_end_of_transaction(PRODUCER, false);
        bench.pass(config().retention_check_interval_ms);
        assert_eq!((bench.committed("t"), bench.shard.group_count()), (None, 0));
    }
}

#[test]
fn a_classic_group_checks_the_member_only_if_the_producer_names_one() {
    let mut bench = Bench::new();
    let send = |bench: &mut Bench, member: &str, generation| {
        bench.commit_as(PRODUCER, commit(member, generation, "t", 5, bench.moment()))
    };
    assert_eq!(send(&mut bench, "a", 1), Err(ErrorCode::GroupIdNotFound));
    let (a, _) = bench.join_as_new(consumer("a"));
    bench.pass(2 * DELAY_MS);
    assert_eq!(bench.state(), State::CompletingRebalance);
    assert_eq!(send(&mut bench, &a, 1), Ok(()));
    assert_eq!(send(&mut bench, "", -1), Ok(()));
    assert_eq!(send(&mut bench, &a, 0), Err(ErrorCode::IllegalGeneration));
    assert_eq!(send(&mut bench, "other", 1), Err(ErrorCode::UnknownMemberId));

    bench.sync(&a, 1, &[]);
    bench.pass(SESSION_MS - 1);
    assert_eq!(send(&mut bench, &a, 1), Ok(()));
    bench.pass(1);
    assert_eq!(bench.state(), State::Empty, "the commit did not renew the session");
}

#[test]
fn a_consumer_group_accepts_epochs_since_the_assignment_of_the_partition() {
    let (mut bench, topics) = (Bench::new(), topics(&[("t", 1), ("u", 1)]));
    let mut a = Client::new("a");
    assert_eq!(bench.send_heartbeat(&mut a, &topics), Ok(()));
    let first = a.epoch;
    bench.pass(1_000);
    a.topics.push("u".into());
    assert_eq!(bench.send_heartbeat(&mut a, &topics), Ok(()));
    for (member, epoch, topic, expected) in [
        ("a", a.epoch, "u", Ok(())),
        ("a", first, "t", Ok(())),
        ("a", first, "u", Err(ErrorCode::StaleMemberEpoch)),
        ("a", a.epoch + 1, "t", Err(ErrorCode::StaleMemberEpoch)),
        ("b", a.epoch, "t", Err(ErrorCode::UnknownMemberId)),
        ("", -1, "t", Ok(())),
    ] {
        let mut commit = commit(member, epoch, topic, 5, bench.moment());
        commit.offsets[0].1.topic_id = id_of(topic);
        assert_eq!(bench.commit_as(PRODUCER, commit), expected, "{member} {epoch} {topic}");
    }
}

#[test]
fn the_deliberate_bug_shows_pending_offsets() {
    let mut bench = Bench::with(GroupConfig { shows_offsets_early: true, ..config() });
    bench.store(Some(PRODUCER), 5);
    assert_eq!(bench.stable(), Ok(Some(5)));
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Store(Option<i64>),
    End(i64, bool),
    Delete(usize),
}

#[derive(Clone, Debug)]
enum Logged {
    Record(Entry, Option<i64>),
    Marker(i64, bool),
}

fn load(log: &[Logged]) -> GroupShard {
    let mut shard = GroupShard::new(config());
    for logged in log {
        match logged {
            Logged::Record(entry, transaction) => shard.replay(entry, *transaction),
            Logged::Marker(producer_id, is_commit) => {
                shard.replay_end_of_transaction(*producer_id, *is_commit)
            }
        }
    }
    shard
}

/// Keeps the markers, and for each key the newest record that is not aborted. All transactions must have ended.
fn compact(log: &[Logged]) -> Vec<Logged> {
    let (mut kept, mut keys, mut outcomes) = (Vec::new(), Vec::new(), BTreeMap::new());
    for logged in log.iter().rev() {
        match logged {
            Logged::Marker(producer_id, is_commit) => drop(outcomes.insert(*producer_id, *is_commit)),
            Logged::Record(_, Some(producer_id)) if !outcomes[producer_id] => continue,
            Logged::Record(entry, _) if keys.contains(&entry.key) => continue,
            Logged::Record(entry, _) => keys.push(entry.key.clone()),
        }
        kept.insert(0, logged.clone());
    }
    kept
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => prop::option::weighted(0.8, 0..3i64).prop_map(Step::Store),
        3 => (0..3i64, any::<bool>()).prop_map(|(producer_id, is_commit)| Step::End(producer_id, is_commit)),
        1 => (0..DELETIONS.len()).prop_map(Step::Delete),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_load_restores_the_offsets_before_and_after_compaction(steps in prop::collection::vec(step(), 1..20)) {
        let (mut bench, mut log) = (Bench::new(), Vec::new());
        let ends = (0..3).map(|producer_id| Step::End(producer_id, true));
        for (offset, step) in (0..).zip(steps.into_iter().chain(ends)) {
            match step {
                Step::Store(transaction) => bench.store(transaction, offset),
                Step::Delete(way) => DELETIONS[way](&mut bench),
                Step::End(producer_id, is_commit) => {
                    bench.shard.replay_end_of_transaction(producer_id, is_commit);
                    log.push(Logged::Marker(producer_id, is_commit));
                }
            }
            let transaction = if let Step::Store(transaction) = step { transaction } else { None };
            log.extend(bench.log.drain(..).map(|entry| Logged::Record(entry, transaction)));
            let loaded = load(&log);
            assert_eq!(loaded.offsets(), bench.shard.offsets());
            assert_eq!(loaded.group_count(), bench.shard.group_count());
        }
        assert_eq!(load(&compact(&log)).offsets(), bench.shard.offsets());
    }
}
