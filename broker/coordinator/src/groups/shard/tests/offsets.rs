//! Tests of committed offsets: commit checks, fetches, deletion and expiry.

use protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupMetadataValue, GroupValue, OffsetCommitKey,
};

use super::consumer::{Client, topics};
use super::*;
use crate::groups::records;

const DAY_MS: i64 = 24 * 3600 * 1000;

fn simple(bench: &Bench, topic: &str, offset: i64) -> Commit {
    commit("", -1, topic, offset, bench.moment())
}

fn of_member(bench: &Bench, member: &Str, generation: i32, offset: i64) -> Commit {
    commit(member, generation, "t", offset, bench.moment())
}

#[test]
fn a_consumer_with_manual_assignment_commits_without_a_member_id() {
    let mut bench = Bench::new();
    assert_eq!(bench.committed("t"), None);
    let first = simple(&bench, "t", 7);
    assert_eq!(bench.commit(first), Ok(vec![ErrorCode::None]));
    assert_eq!(bench.committed("t"), Some(7));
    let back = simple(&bench, "t", 3);
    assert_eq!(bench.commit(back), Ok(vec![ErrorCode::None]));
    assert_eq!(bench.committed("t"), Some(3), "offsets may go back: that is what reset-offsets does");
    let in_generation = of_member(&bench, &"m".into(), 1, 9);
    assert_eq!(bench.commit(in_generation), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn a_group_with_members_accepts_commits_only_from_its_generation() {
    let mut bench = Bench::new();
    let (a, b) = bench.two_members();
    let good = of_member(&bench, &a, 1, 5);
    assert_eq!(bench.commit(good), Ok(vec![ErrorCode::None]));
    for (commit, code) in [
        (of_member(&bench, &a, 0, 6), ErrorCode::IllegalGeneration),
        (of_member(&bench, &"stranger".into(), 1, 6), ErrorCode::UnknownMemberId),
        (simple(&bench, "t", 6), ErrorCode::UnknownMemberId),
        (Commit { instance_id: Some("i".into()), ..of_member(&bench, &a, 1, 6) }, ErrorCode::UnknownMemberId),
    ] {
        assert_eq!(bench.commit(commit), Err(code));
    }
    assert_eq!(bench.committed("t"), Some(5));
    // The old generation can commit during the joins. The new one must first wait for its assignment.
    let (_, join_c) = bench.join_as_new(consumer("c"));
    let last = of_member(&bench, &a, 1, 6);
    assert_eq!(bench.commit(last), Ok(vec![ErrorCode::None]));
    let (join_a, join_b) = (bench.join(again(consumer("a"), &a)), bench.join(again(consumer("b"), &b)));
    assert_eq!(bench.joined(join_c).generation_id, 2);
    assert_eq!((bench.joined(join_a).error_code, bench.joined(join_b).error_code), (0, 0));
    let early = of_member(&bench, &a, 2, 7);
    assert_eq!(bench.commit(early), Err(ErrorCode::RebalanceInProgress));
}

#[test]
fn a_commit_extends_the_session() {
    let mut bench = Bench::new();
    let (a, b) = bench.two_members();
    bench.pass(SESSION_MS - 1);
    let alive = of_member(&bench, &a, 1, 5);
    assert_eq!(bench.commit(alive), Ok(vec![ErrorCode::None]));
    bench.pass(SESSION_MS - 1);
    assert_eq!(bench.heartbeat(&a, 1), ErrorCode::RebalanceInProgress);
    assert_eq!(bench.heartbeat(&b, 1), ErrorCode::UnknownMemberId);
}

#[test]
fn long_metadata_is_refused_for_its_partition_alone_and_a_huge_commit_as_a_whole() {
    let mut bench = Bench::with(GroupConfig { metadata_chars_max: 10, batch_bytes_max: 300, ..config() });
    let mut two = simple(&bench, "t", 1);
    let mut long = two.offsets[0].clone();
    long.0.1 = 1;
    long.1.metadata = "x".repeat(11).into();
    two.offsets.push(long);
    // Java counts \u{e9} as one character, and a code point above 16 bits as two.
    for (partition, metadata) in
        [(2, "\u{e9}".repeat(10)), (3, "\u{1f600}".repeat(5)), (4, "\u{1f600}".repeat(6))]
    {
        let mut of_letters = two.offsets[0].clone();
        (of_letters.0.1, of_letters.1.metadata) = (partition, metadata.into());
        two.offsets.push(of_letters);
    }
    let (fits, too_long) = (ErrorCode::None, ErrorCode::OffsetMetadataTooLarge);
    assert_eq!(bench.commit(two), Ok(vec![fits, too_long, fits, fits, too_long]));
    let mut huge = simple(&bench, "t", 2);
    huge.offsets = (0..50).map(|n| (("t".into(), n), huge.offsets[0].1.clone())).collect();
    assert_eq!(bench.commit(huge), Err(ErrorCode::InvalidCommitOffsetSize));
    assert_eq!(bench.committed("t"), Some(1));
}

#[test]
fn offsets_of_subscribed_topics_and_groups_with_members_are_not_deleted() {
    let mut bench = Bench::new();
    let (a, b) = bench.two_members();
    for topic in ["t", "u"] {
        let commit = commit(&a, 1, topic, 5, bench.moment());
        assert_eq!(bench.commit(commit), Ok(vec![ErrorCode::None]));
    }
    let partitions = vec![("t".into(), 0), ("u".into(), 0), ("never".into(), 0)];
    let ticket =
        bench.submit(|ticket| GroupOperation::DeleteOffsets { group: GROUP.into(), partitions, ticket });
    let codes = vec![ErrorCode::GroupSubscribedToTopic, ErrorCode::None, ErrorCode::None];
    assert_eq!(bench.take_response(ticket), Some(Ok(codes)));
    assert_eq!((bench.committed("t"), bench.committed("u")), (Some(5), None));
    assert_eq!(bench.delete_group(), ErrorCode::NonEmptyGroup);
    bench.leave(&[(&a, None), (&b, None)]);
    bench.pass(REBALANCE_MS);
    assert_eq!(bench.delete_group(), ErrorCode::None);
    assert_eq!(bench.committed("t"), None);
    let replayed = bench.replayed();
    assert_eq!(
        (replayed.group_count(), replayed.offsets().has_any(GROUP)),
        (0, false),
        "all of it is written"
    );
}

#[test]
fn offsets_of_an_empty_group_expire_from_when_it_became_empty() {
    let mut bench = Bench::new();
    let (a, b) = bench.two_members();
    let commit = of_member(&bench, &a, 1, 5);
    assert_eq!(bench.commit(commit), Ok(vec![ErrorCode::None]));
    for _ in 0..10 * DAY_MS / (SESSION_MS / 2) {
        bench.pass(SESSION_MS / 2);
        bench.heartbeat(&a, 1);
        bench.heartbeat(&b, 1);
    }
    assert_eq!(bench.committed("t"), Some(5), "however old: the group has members");
    bench.leave(&[(&a, None), (&b, None)]);
    bench.pass(7 * DAY_MS);
    assert_eq!(bench.committed("t"), Some(5), "it became empty a round's time later");
    bench.pass(REBALANCE_MS + 600_000);
    assert_eq!(bench.committed("t"), None);
    assert_eq!(
        (bench.shard.group_count(), bench.replayed().group_count()),
        (0, 0),
        "and the group with them"
    );
}

#[test]
fn offsets_without_members_expire_from_their_commit_or_at_the_requested_time() {
    let mut bench = Bench::new();
    let old = simple(&bench, "old", 1);
    let mut own = simple(&bench, "own", 1);
    own.offsets[0].1.expire_timestamp = bench.moment().wall_ms + DAY_MS;
    assert!(bench.commit(old).is_ok() && bench.commit(own).is_ok());
    bench.pass(2 * DAY_MS);
    assert_eq!((bench.committed("old"), bench.committed("own")), (Some(1), None));
    let young = simple(&bench, "young", 2);
    assert!(bench.commit(young).is_ok());
    bench.pass(6 * DAY_MS);
    assert_eq!((bench.committed("old"), bench.committed("young")), (None, Some(2)));
}

#[test]
fn offsets_of_a_delivery_stay_until_it_is_deleted() {
    let mut bench = Bench::new();
    bench.image = std::sync::Arc::new(
        metadata::Image::default().with(&[protocol::messages::ConfigRecord {
            resource_type: metadata::ResourceType::DELIVERY.0,
            resource_name: "d".into(),
            name: "topic".into(),
            value: Some("t".into()),
            ..Default::default()
        }
        .into()]),
    );
    let offsets =
        [("d", "t"), ("d.resend", "letters"), ("d", "former"), ("deleted", "t"), ("deleted.resend", "t")];
    let offsets = offsets.map(|(name, topic)| (format!("weir.delivery.{name}"), topic));
    for (group, topic) in &offsets {
        let mut commit = simple(&bench, topic, 5);
        commit.group = group.as_str().into();
        assert!(bench.commit(commit).is_ok());
    }
    let are_kept = |bench: &Bench| {
        let has =
            |group: &str, topic: &str| bench.shard.offsets().of_group(group).any(|(it, _)| it.0 == *topic);
        offsets.each_ref().map(|(group, topic)| has(group, topic))
    };
    bench.pass(30 * DAY_MS);
    assert_eq!(are_kept(&bench), [true, true, false, false, false]);
    bench.image = std::sync::Arc::default();
    bench.pass(DAY_MS);
    assert_eq!(are_kept(&bench), [false; 5]);
}

#[test]
fn a_stable_group_expires_only_offsets_of_unsubscribed_topics() {
    let mut bench = Bench::new();
    let (a, b) = bench.two_members();
    for topic in ["t", "left"] {
        let commit = commit(&a, 1, topic, 5, bench.moment());
        assert!(bench.commit(commit).is_ok());
    }
    for _ in 0..8 * DAY_MS / (SESSION_MS / 2) {
        bench.pass(SESSION_MS / 2);
        bench.heartbeat(&a, 1);
        bench.heartbeat(&b, 1);
    }
    assert_eq!((bench.committed("t"), bench.committed("left")), (Some(5), None));
}

#[test]
fn offsets_of_deleted_topics_are_forgotten() {
    let mut bench = Bench::new();
    for topic in ["t", "u"] {
        let commit = simple(&bench, topic, 5);
        assert!(bench.commit(commit).is_ok());
    }
    bench.submit(|ticket| GroupOperation::TopicsDeleted(vec!["t".into()], ticket));
    assert_eq!((bench.committed("t"), bench.committed("u")), (None, Some(5)));
    assert_eq!(bench.replayed().offsets(), bench.shard.offsets());
}

#[test]
fn offsets_of_a_transaction_hold_once_it_is_committed() {
    let mut bench = Bench::new();
    let before = simple(&bench, "t", 1);
    assert!(bench.commit(before).is_ok());
    let key = OffsetCommitKey { group: GROUP.into(), topic: "t".into(), partition: 0 };
    let pending = |offset| {
        let value = OffsetCommitValue { offset, expire_timestamp: -1, ..Default::default() };
        records::offset(key.clone(), Some(value))
    };
    let stable = Fetch {
        group: GROUP.into(),
        member: None,
        partitions: Some(vec![("t".into(), 0)]),
        require_stable: true,
    };
    bench.shard.replay(&pending(5), Some(77));
    bench.shard.replay(&pending(6), Some(88));
    assert_eq!(bench.committed("t"), Some(1));
    assert_eq!(bench.fetch(stable.clone())[0].committed, Err(ErrorCode::UnstableOffsetCommit));
    bench.shard.replay_end_of_transaction(88, false);
    assert_eq!(bench.fetch(stable.clone())[0].committed, Err(ErrorCode::UnstableOffsetCommit));
    bench.shard.replay_end_of_transaction(77, true);
    assert!(bench.fetch(stable)[0].committed.is_ok());
    assert_eq!(bench.committed("t"), Some(5), "what was aborted never was");
}

#[test]
fn groups_are_listed_and_described_by_state() {
    let mut bench = Bench::new();
    let (a, _) = bench.two_members();
    let list = |bench: &mut Bench, states: &[&str], types: &[&str]| {
        let words = |words: &[&str]| words.iter().map(|w| Str::from(*w)).collect();
        bench.call(|ticket| GroupOperation::List { states: words(states), types: words(types), ticket }).len()
    };
    assert_eq!(list(&mut bench, &[], &[]), 1);
    assert_eq!(list(&mut bench, &["STABLE", "Empty"], &["Classic"]), 1);
    assert_eq!((list(&mut bench, &["Empty"], &[]), list(&mut bench, &[], &["consumer"])), (0, 0));
    let describe = |bench: &mut Bench| bench.call(|ticket| GroupOperation::Describe(GROUP.into(), ticket));
    let response = describe(&mut bench);
    assert_eq!(
        (&*response.group_state, &*response.protocol_data, response.members.len()),
        ("Stable", "range", 2)
    );
    assert_eq!(
        response.members.iter().find(|m| m.member_id == a).expect("A is there").member_assignment,
        "of a"
    );
    bench.join_as_new(consumer("c"));
    let response = describe(&mut bench);
    assert_eq!((&*response.group_state, &*response.protocol_data), ("PreparingRebalance", ""));
    assert!(
        response.members.iter().all(|m| m.member_metadata.is_empty()),
        "there is no protocol that shows the subscription"
    );
    let assignment = response.members.iter().find(|m| m.member_id == a).map(|m| m.member_assignment.clone());
    assert_eq!(assignment.as_deref(), Some(b"of a".as_slice()), "what it has until the round ends");
}

#[test]
fn groups_are_measured_page_by_page_each_once() {
    let mut bench = Bench::new();
    for group in ["a", "b", "c", "d", "e"] {
        for topic in ["t", "u"] {
            let commit = Commit { group: group.into(), ..simple(&bench, topic, 7) };
            assert_eq!(bench.commit(commit), Ok(vec![ErrorCode::None]));
        }
    }
    let (mut response, mut after, mut pages) = (Vec::new(), None, 0);
    loop {
        // A group with two offsets takes three places.
        let page = bench.shard.measure(after.as_ref(), 6);
        pages += 1;
        after = page.groups.last().map(|group| group.id.clone());
        response.extend(page.groups);
        if !page.has_more {
            break;
        }
    }
    let ids: Vec<&str> = response.iter().map(|group| group.id.as_str()).collect();
    assert_eq!((ids, pages), (vec!["a", "b", "c", "d", "e"], 3));
    assert!(
        response.iter().all(|group| group.state == "Empty" && group.members == 0 && group.offsets.len() == 2)
    );
}

const HOUR_MS: i64 = 3600 * 1000;

/// Offsets are retained for an hour.
fn short_retention() -> Bench {
    Bench::with(GroupConfig { retention_ms: HOUR_MS, retention_check_interval_ms: 60_000, ..config() })
}

/// Members of a consumer group that live for some time and commit nothing.
fn live(bench: &mut Bench, clients: &mut [&mut Client], all: &Arc<Topics>, ms: i64) {
    for _ in 0..ms / 20_000 {
        bench.pass(20_000);
        for client in &mut *clients {
            assert_eq!(bench.send_heartbeat(client, all), Ok(()));
        }
    }
}

fn leave(bench: &mut Bench, client: &mut Client, all: &Arc<Topics>) {
    let request = ConsumerGroupHeartbeatRequest { member_epoch: -1, ..client.request() };
    assert!(bench.beat(request, all).is_ok());
    client.epoch = 0;
}

/// A consumer group whose only member committed offset 5 of `t` two hours ago and has just left.
fn left_alone() -> (Bench, Client, Arc<Topics>) {
    let (mut bench, all) = (short_retention(), topics(&[("t", 1)]));
    let mut a = Client::new("a");
    bench.converge(&mut [&mut a], &all);
    let commit = commit("a", a.epoch, "t", 5, bench.moment());
    assert_eq!(bench.commit(commit), Ok(vec![ErrorCode::None]));
    live(&mut bench, &mut [&mut a], &all, 2 * HOUR_MS);
    leave(&mut bench, &mut a, &all);
    (bench, a, all)
}

#[test]
fn offsets_of_an_empty_consumer_group_expire_from_when_it_became_empty() {
    let (mut bench, mut a, all) = left_alone();
    bench.pass(HOUR_MS - 60_000);
    assert_eq!(
        bench.committed("t"),
        Some(5),
        "the commit is three hours old, the group was left an hour ago"
    );
    bench.fail_over();
    assert_eq!(bench.committed("t"), Some(5));
    // A member that rejoins restarts the retention time.
    assert_eq!(bench.send_heartbeat(&mut a, &all), Ok(()));
    leave(&mut bench, &mut a, &all);
    bench.pass(HOUR_MS - 60_000);
    assert_eq!(bench.committed("t"), Some(5));
    bench.fail_over();
    bench.pass(120_000);
    assert_eq!((bench.committed("t"), bench.replayed().group_count()), (None, 0));
}

#[test]
fn offsets_of_an_empty_consumer_group_of_an_earlier_release_expire_from_the_first_load() {
    let (mut bench, ..) = left_alone();
    // Earlier releases wrote the same records without the time.
    for entry in &mut bench.log {
        if let Ok(records::Change::Modern(record)) = records::read(entry)
            && let (key, Some(GroupValue::ConsumerGroupMetadata(value))) = *record
        {
            let value = ConsumerGroupMetadataValue { empty_since: -1, ..value };
            *entry = records::modern(&key, Some(&GroupValue::ConsumerGroupMetadata(value)));
        }
    }
    bench.fail_over();
    for _ in 0..3 {
        bench.pass(HOUR_MS / 4);
        assert_eq!(bench.committed("t"), Some(5));
        bench.fail_over();
    }
    bench.pass(HOUR_MS / 4 + 60_000);
    assert_eq!(bench.committed("t"), None, "later loads do not begin it anew");
}

#[test]
fn offsets_of_a_topic_stay_while_its_only_consumer_is_absent_from_an_active_group() {
    let (mut bench, all) = (short_retention(), topics(&[("t", 1), ("u", 1)]));
    let (mut a, mut b) = (Client::new("a"), Client { topics: vec!["u".into()], ..Client::new("b") });
    bench.converge(&mut [&mut a, &mut b], &all);
    let commit = commit("a", a.epoch, "t", 5, bench.moment());
    assert_eq!(bench.commit(commit), Ok(vec![ErrorCode::None]));
    live(&mut bench, &mut [&mut a, &mut b], &all, 2 * HOUR_MS);
    leave(&mut bench, &mut a, &all);
    live(&mut bench, &mut [&mut b], &all, HOUR_MS - 120_000);
    assert_eq!(bench.committed("t"), Some(5));
    live(&mut bench, &mut [&mut b], &all, 300_000);
    assert_eq!(bench.committed("t"), None);
}

#[test]
fn offsets_that_were_set_for_an_empty_group_stay_for_their_time() {
    let (mut bench, ..) = left_alone();
    bench.pass(HOUR_MS - 120_000);
    let reset = simple(&bench, "t", 3);
    assert_eq!(bench.commit(reset), Ok(vec![ErrorCode::None]));
    bench.pass(HOUR_MS - 60_000);
    assert_eq!(bench.committed("t"), Some(3));
}

#[test]
fn a_clock_that_jumps_ahead_expires_no_offsets() {
    let (mut bench, ..) = left_alone();
    bench.pass(60_000);
    bench.jump_ms = 30 * DAY_MS;
    bench.pass(HOUR_MS / 2);
    assert_eq!(bench.committed("t"), Some(5));
    bench.jump_ms = 0;
    bench.pass(HOUR_MS);
    assert_eq!(bench.committed("t"), None);
}

#[test]
fn a_refused_member_leaves_the_age_of_an_empty_classic_group_as_it_is() {
    let (mut bench, all) = (short_retention(), topics(&[("t", 1)]));
    let (_, join) = bench.join_as_new(consumer("a"));
    bench.pass(2 * DELAY_MS);
    let member = bench.joined(join).member_id;
    bench.sync(&member, 1, &[(&member, "of a")]);
    let early = of_member(&bench, &member, 1, 5);
    assert_eq!(bench.commit(early), Ok(vec![ErrorCode::None]));
    for _ in 0..2 * HOUR_MS / 5_000 {
        bench.pass(5_000);
        assert_eq!(bench.heartbeat(&member, 1), ErrorCode::None);
    }
    bench.leave(&[(&member, None)]);
    bench.pass(REBALANCE_MS);
    bench.shard.config.consumer_size_max = 0;
    assert!(bench.send_heartbeat(&mut Client::new("b"), &all).is_err());
    bench.pass(HOUR_MS / 2);
    bench.fail_over();
    bench.pass(HOUR_MS / 4);
    assert_eq!(bench.committed("t"), Some(5));
}
