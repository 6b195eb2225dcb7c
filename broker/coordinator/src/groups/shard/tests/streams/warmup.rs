//! Warm-up tasks: a stateful task moves only when its destination has nearly restored the stores.

use super::*;

/// Process `a` runs all tasks, and then `b` joins and reports `restored`.
fn scale_out(partitions: i32, restored: (i64, i64)) -> (App, [StreamThread; 2]) {
    let mut app = App::new(partitions);
    let [a] = app.start(["a"]);
    let mut threads = [a, StreamThread { restored: Some(restored), ..StreamThread::new("b") }];
    app.settle(&mut threads);
    (app, threads)
}

/// Returns the seconds until `b` has no warm-up task. It restores `records` between two heartbeats.
fn warmup_seconds(end_offset: i64, records: i64) -> Option<i64> {
    let (mut app, mut threads) = scale_out(2, (0, end_offset));
    (1..150).find_map(|beats| {
        app.0.pass(5_000);
        threads[1].restored = Some((beats * records, end_offset));
        app.settle(&mut threads);
        (threads[1].counts() == [2, 0, 0]).then_some(beats * 5)
    })
}

#[test]
fn a_warmup_becomes_active_in_place_when_its_lag_is_acceptable() {
    let (mut app, [mut a, mut b]) = scale_out(2, (END_OFFSET - 10_001, END_OFFSET));
    assert_eq!((a.counts(), b.counts()), ([3, 0, 0], [1, 0, 1]), "only the stateless task has moved");
    assert_eq!(b.beat(&mut app).unwrap().response.task_offset_interval_ms, 2_500);
    b.restored = Some((END_OFFSET - 10_000, END_OFFSET));
    for _ in 0..2 {
        assert_eq!(b.beat(&mut app).unwrap().response.heartbeat_interval_ms, 200);
        assert_eq!(b.counts(), [1, 0, 1]);
        a.beat(&mut app).unwrap();
    }
    assert_eq!(b.beat(&mut app).unwrap().response.heartbeat_interval_ms, 5_000);
    assert_eq!((a.counts(), b.counts()), ([2, 0, 0], [2, 0, 0]));
}

#[test]
fn warmups_are_limited_and_continue_after_a_load() {
    let (mut app, mut threads) = scale_out(10, (0, END_OFFSET));
    let before = threads[1].tasks.clone();
    assert_eq!(threads[1].counts(), [5, 0, 2]);
    app.0.fail_over();
    // This causes an assignment before `b` has reported to the new coordinator.
    app.set("streams.rack.aware.assignment.tags", "zone");
    app.settle(&mut threads);
    assert_eq!(threads[1].tasks, before);
    threads[1].restored = Some((END_OFFSET, END_OFFSET));
    app.settle(&mut threads);
    assert_eq!(threads.map(|thread| thread.counts()), [[10, 0, 0]; 2]);
}

#[test]
fn only_a_warmup_with_an_unknown_lag_has_time_limits() {
    assert_eq!(warmup_seconds(END_OFFSET, 0), None);
    assert_eq!(warmup_seconds(i64::MAX, 0), Some(15));
    assert_eq!(warmup_seconds(i64::MAX, 1), Some(600));
}

#[test]
fn the_settings_of_the_group_can_end_running_warmups() {
    for (name, value) in
        [("streams.num.warmup.replicas", "0"), ("streams.acceptable.recovery.lag", "1000000")]
    {
        let (mut app, mut threads) = scale_out(6, (0, END_OFFSET));
        app.set(name, value);
        app.settle(&mut threads);
        assert_eq!(threads[1].counts(), [6, 0, 0]);
    }
}

#[test]
fn a_standby_takes_over_from_a_failed_process_until_its_replacement_is_warm() {
    let mut app = App::new(2);
    app.set("streams.num.standby.replicas", "1");
    let reporting =
        |id, offset| StreamThread { restored: Some((offset, END_OFFSET)), ..StreamThread::new(id) };
    let mut threads = [reporting("a", END_OFFSET), reporting("b", END_OFFSET)];
    app.settle(&mut threads);
    threads[0].leave(&mut app, -1).unwrap();
    threads[0] = reporting("c", 0);
    app.settle(&mut threads);
    assert_eq!(threads.map(|thread| thread.counts()), [[1, 1, 1], [3, 0, 0]]);
}
