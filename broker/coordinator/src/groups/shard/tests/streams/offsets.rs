//! The offsets of streams groups, and the conversion from and to classic groups.

use super::*;

/// Commits with OffsetCommit and with TxnOffsetCommit, which must agree.
fn commit_both(app: &mut App, member: &str, epoch: i32, partition: i32) -> Result<(), ErrorCode> {
    let mut commit = commit(member, epoch, "words", 7, app.0.moment());
    commit.offsets[0].0.1 = partition;
    let result = app.0.commit(commit.clone());
    assert_eq!(
        result,
        app.0.call(|ticket| GroupOperation::CommitInTransaction { commit, producer_id: 1, ticket })
    );
    result.map(drop)
}

#[test]
fn an_older_epoch_commits_only_for_tasks_that_the_member_has_run_since() {
    let mut app = App::new(2);
    let [mut a, mut b] = app.start(["a", "b"]);
    assert_eq!(commit_both(&mut app, "a", 2, 1), Err(ErrorCode::StaleMemberEpoch));
    b.leave(&mut app, -1).unwrap();
    a.beat(&mut app).unwrap();
    app.0.fail_over();
    assert_eq!(commit_both(&mut app, "a", 2, 0), Ok(()));
    assert_eq!(commit_both(&mut app, "a", 4, 1), Ok(()));
    assert_eq!(commit_both(&mut app, "a", 3, 1), Err(ErrorCode::StaleMemberEpoch));
    assert_eq!(commit_both(&mut app, "a", 5, 0), Err(ErrorCode::StaleMemberEpoch));
    assert_eq!(commit_both(&mut app, "b", 3, 1), Err(ErrorCode::UnknownMemberId));
    let fetch =
        Fetch { group: GROUP.into(), member: Some((a.id, 3)), partitions: None, require_stable: false };
    assert_eq!(app.0.call(|ticket| GroupOperation::Fetch(fetch, ticket)), Err(ErrorCode::StaleMemberEpoch));
}

#[test]
fn an_empty_group_converts_from_classic_and_back_with_its_offsets() {
    let mut app = App::new(1);
    let (first, second) = app.0.two_members();
    app.0.commit(commit(&first, 1, "lines", 7, app.0.moment())).unwrap();
    assert_eq!(StreamThread::new("a").beat(&mut app).unwrap_err(), ErrorCode::GroupIdNotFound);
    app.0.leave(&[(&first, None), (&second, None)]);
    let [mut a] = app.start(["a"]);
    for keeps_tombstones in [true, false] {
        app.compact(keeps_tombstones);
        app.0.fail_over();
        assert_eq!((app.0.committed("lines"), app.describe().members.len()), (Some(7), 1));
    }
    let ticket = app.0.join(consumer("c"));
    assert_eq!(app.0.joined(ticket).error_code, ErrorCode::InconsistentGroupProtocol.code());
    a.leave(&mut app, -1).unwrap();
    app.0.two_members();
    app.0.fail_over();
    assert_eq!((app.0.committed("lines"), app.0.state()), (Some(7), State::Stable));
}

#[test]
fn an_empty_group_expires_without_a_trace_one_retention_after_its_last_member() {
    let mut app = App::new(1);
    let [mut a] = app.start(["a"]);
    let long_ago = Moment { wall_ms: 0, ..app.0.moment() };
    app.0.commit(commit("a", a.epoch, "lines", 7, long_ago)).unwrap();
    assert_eq!(app.0.delete_group(), ErrorCode::NonEmptyGroup);
    a.leave(&mut app, -1).unwrap();
    app.0.pass(app.0.shard.config.retention_ms - 1);
    app.0.fail_over();
    assert_eq!(app.0.committed("lines"), Some(7));
    app.0.pass(app.0.shard.config.retention_check_interval_ms);
    assert_eq!(app.0.replayed().group_count(), 0);
    app.compact(false);
    assert_eq!(app.0.log, []);
}
