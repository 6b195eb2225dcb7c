//! Joining, reconciling, leaving and restarting in streams groups.

use protocol::config::Configs;
use protocol::messages::streams_group_heartbeat_request::{Endpoint, KeyValue};

use super::*;
use crate::groups::config::StreamsConfig;

fn static_thread(id: &str) -> StreamThread {
    StreamThread { instance: Some(id.into()), ..StreamThread::new(id) }
}

#[test]
fn malformed_heartbeats_are_rejected() {
    let faults: [fn(&mut Request); 9] = [
        |r| r.member_id = " ".into(),
        |r| r.rack_id = Some("".into()),
        |r| r.rebalance_timeout_ms = -1,
        |r| r.topology = None,
        |r| r.member_epoch = 1,
        |r| r.standby_tasks = None,
        |r| (r.member_epoch, r.topology) = (-2, None),
        |r| r.topology.as_mut().unwrap().subtopologies[0].source_topic_regex.push(".*".into()),
        |r| {
            let tag = |n: i32| KeyValue {
                key: n.to_string().into(),
                value: "v".repeat(30_000).into(),
                ..Default::default()
            };
            r.client_tags = Some((0..40).map(tag).collect());
        },
    ];
    let mut app = App::new(1);
    for fault in faults {
        let mut request = StreamThread::new("a").request();
        fault(&mut request);
        assert_eq!(app.send(request).unwrap_err(), ErrorCode::InvalidRequest);
    }
    assert_eq!(app.0.shard.group_count(), 0);
}

#[test]
fn the_first_assignment_waits_for_more_members() {
    let mut app = App::new(2);
    app.set("streams.initial.rebalance.delay.ms", "3000");
    let [mut a, mut b] = ["a", "b"].map(StreamThread::new);
    assert_eq!(statuses(&a.beat(&mut app)), [StatusCode::AssignmentDelayed as i8]);
    app.0.pass(2_999);
    b.beat(&mut app).unwrap();
    assert_eq!((a.epoch, b.tasks.len(), app.describe().group_state.as_str()), (1, 0, "Assigning"));
    app.0.pass(1);
    assert!(statuses(&a.beat(&mut app)).is_empty());
    assert_eq!(a.counts(), [2, 0, 0]);
}

#[test]
fn a_delayed_assignment_does_not_pause_members_with_tasks() {
    let mut app = App::new(2);
    app.set("streams.assignment.interval.ms", "1000");
    let [mut a] = app.start(["a"]);
    assert_eq!(statuses(&StreamThread::new("b").beat(&mut app)), [StatusCode::AssignmentDelayed as i8]);
    assert!(statuses(&a.beat(&mut app)).is_empty());
}

#[test]
fn a_task_moves_after_its_revocation_and_a_lost_assignment_is_sent_again() {
    let mut app = App::new(2);
    let ([mut a], mut b) = (app.start(["a"]), StreamThread::new("b"));
    b.beat(&mut app).unwrap();
    a.beat(&mut app).unwrap();
    b.beat(&mut app).unwrap();
    assert_eq!((a.tasks.len(), b.tasks.len()), (2, 0));
    for thread in [&mut a, &mut b] {
        app.send(thread.request()).unwrap();
        thread.beat(&mut app).unwrap();
        assert_eq!((thread.epoch, thread.tasks.len()), (3, 2));
    }
    for member_epoch in [1, 4] {
        assert_eq!(
            app.send(Request { member_epoch, ..a.request() }).unwrap_err(),
            ErrorCode::FencedMemberEpoch
        );
    }
    a.tasks.insert(TaskId { subtopology: "0".into(), partition: 2 }, Role::Active);
    assert_eq!(a.beat(&mut app).unwrap_err(), ErrorCode::InvalidRequest);
}

#[test]
fn a_member_that_never_acknowledges_is_removed_after_its_rebalance_timeout() {
    let mut app = App::new(2);
    let ([a], mut b) = (app.start(["a"]), StreamThread::new("b"));
    for _ in 0..REBALANCE_MS / 5_000 {
        b.beat(&mut app).unwrap();
        app.send(a.request()).unwrap();
        app.0.pass(5_000);
    }
    assert_eq!(app.send(a.request()).unwrap_err(), ErrorCode::UnknownMemberId);
    b.beat(&mut app).unwrap();
    assert_eq!(b.tasks.len(), 4);
}

#[test]
fn a_session_ends_one_timeout_after_the_last_heartbeat_or_the_load() {
    let mut app = App::new(2);
    let [mut a, _] = app.start(["a", "b"]);
    app.0.fail_over();
    app.0.pass(10_000);
    a.beat(&mut app).unwrap();
    for (ms, members) in [(34_999, 2), (1, 1), (9_999, 1), (1, 0)] {
        app.0.pass(ms);
        assert_eq!(app.describe().members.len(), members);
    }
}

#[test]
fn a_static_process_that_restarts_with_another_process_id_keeps_its_tasks() {
    let mut app = App::new(2);
    app.set("streams.num.standby.replicas", "1");
    let mut threads = ["a1", "a2", "a3", "a4", "b1", "b2", "b3", "b4"].map(static_thread);
    app.settle(&mut threads);
    let before = threads.clone();
    let intruder = Request { member_id: "x".into(), ..static_thread("a1").request() };
    assert_eq!(app.send(intruder).unwrap_err(), ErrorCode::UnreleasedInstanceId);
    app.0.pass(4_000);
    threads[..4].iter_mut().for_each(|thread| drop(thread.leave(&mut app, -2)));
    threads[4..].iter_mut().for_each(|thread| drop(thread.beat(&mut app)));
    app.0.pass(44_000);
    for thread in &mut threads[..4] {
        (thread.id, thread.process) = (format!("new {}", thread.id).into(), "new".into());
        thread.beat(&mut app).unwrap();
    }
    app.settle(&mut threads);
    assert_eq!(app.send(before[0].request()).unwrap_err(), ErrorCode::FencedInstanceId);
    assert_eq!(threads.map(|thread| thread.tasks), before.map(|thread| thread.tasks));
}

#[test]
fn a_full_group_accepts_only_returning_members() {
    let mut app = App::new(1);
    let server = [("node.id", "1"), ("group.streams.max.size", "1")];
    app.0.shard.config.streams =
        StreamsConfig::new(&Configs::parse(protocol::config::server(), server).unwrap());
    let mut a = static_thread("a");
    a.beat(&mut app).unwrap();
    a.leave(&mut app, -2).unwrap();
    assert_eq!(StreamThread::new("b").beat(&mut app).unwrap_err(), ErrorCode::GroupMaxSizeReached);
    a.id = "again".into();
    a.beat(&mut app).unwrap();
}

#[test]
fn a_shutdown_request_lasts_until_the_group_is_empty() {
    let mut app = App::new(1);
    let [a, mut b] = app.start(["a", "b"]);
    app.send(Request { shutdown_application: true, member_epoch: -1, ..a.request() }).unwrap();
    assert_eq!(statuses(&b.beat(&mut app)), [StatusCode::ShutdownApplication as i8]);
    b.leave(&mut app, -1).unwrap();
    assert!(statuses(&b.beat(&mut app)).is_empty());
}

#[test]
fn standbys_avoid_the_zone_of_their_active_task_by_tag_or_else_by_rack() {
    for uses_tags in [true, false] {
        let mut app = App::new(6);
        app.set("streams.num.standby.replicas", "1");
        let mut threads = app.start(["a", "b", "c"]);
        if uses_tags {
            app.set("streams.rack.aware.assignment.tags", "zone");
            assert_eq!(statuses(&threads[0].beat(&mut app)), [StatusCode::MissingClientTags as i8]);
        }
        for (thread, zone) in threads.iter_mut().zip(["east", "east", "west"]) {
            let client_tags =
                Some(vec![KeyValue { key: "zone".into(), value: zone.into(), ..Default::default() }]);
            let rack_id = (!uses_tags).then(|| zone.into());
            thread.send(&mut app, Request { client_tags, rack_id, ..thread.request() }).unwrap();
        }
        app.settle(&mut threads);
        assert_eq!(threads.map(|thread| thread.counts()), [[4, 1, 0], [4, 1, 0], [4, 4, 0]]);
    }
}

#[test]
fn endpoints_are_sent_after_a_change_and_after_a_load() {
    let mut app = App::new(2);
    let [a, b] = app.start(["a", "b"]);
    let endpoints = |app: &mut App, endpoint_information_epoch| {
        app.send(Request { endpoint_information_epoch, ..b.request() })
            .unwrap()
            .response
            .partitions_by_user_endpoint
    };
    let user_endpoint = Some(Endpoint { host: "a".into(), port: 80, ..Default::default() });
    app.send(Request { user_endpoint, ..a.request() }).unwrap();
    let list = endpoints(&mut app, 0).unwrap();
    let served: Vec<_> =
        list[0].active_partitions.iter().map(|t| (t.topic.as_str(), t.partitions.clone())).collect();
    assert_eq!(served, [("lines", vec![0]), ("words", vec![0])]);
    assert_eq!(endpoints(&mut app, 1), None);
    app.0.fail_over();
    assert_eq!((endpoints(&mut app, 0), endpoints(&mut app, 0)), (Some(list), None));
}

#[test]
fn ten_thousand_joins_cause_few_assignments_and_endpoint_lists() {
    let mut app = App::new(5_000);
    let (mut epochs, mut lists) = (std::collections::BTreeSet::new(), 0);
    for number in 0..10_000 {
        let thread = StreamThread {
            process: (number / 4).to_string().into(),
            ..StreamThread::new(&number.to_string())
        };
        let request = Request { user_endpoint: (number > 0).then(Endpoint::default), ..thread.request() };
        let response = app.send(request).unwrap().response;
        epochs.insert(response.member_epoch);
        lists += usize::from(response.partitions_by_user_endpoint.is_some());
        app.0.pass(i64::from(number % 4 == 0));
    }
    assert!(
        epochs.len() <= 5 && lists <= 100 && app.0.log.len() < 60_000,
        "{epochs:?} {lists} {}",
        app.0.log.len()
    );
}
