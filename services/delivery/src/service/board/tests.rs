//! When the dispatcher gives a job to a worker, and what it then shows.

use std::sync::Arc;

use protocol::Str;

use super::*;

fn at(seconds: u64) -> Instant {
    Instant::from_start(Duration::from_secs(seconds))
}

fn facts(settings: &[(&str, &str)]) -> Facts {
    let values =
        settings.iter().chain(&[("version", "7")]).map(|(name, value)| (Str::from(*name), Str::from(*value)));
    let delivery = Delivery { name: Str::from("d"), values: Arc::new(values.collect()) };
    Facts {
        deliveries: [("d".to_owned(), delivery)].into(),
        brokers: [1].into(),
        runs_on_brokers: false,
        is_suspended: false,
        owner_memory_bytes: None,
    }
}

/// Returns the roles that the worker gets.
fn poll(board: &mut Board, facts: &Facts, (worker_id, seconds): (u64, u64), running: &[Role]) -> Vec<Role> {
    let report = Report { version: 7, state: State::Running, ..Report::default() };
    let reports =
        running.iter().map(|role| (Job { delivery: "d".to_owned(), role: *role }, report.clone())).collect();
    board.apply_poll(Poll { worker_id, memory_bytes: 1 << 30, reports, ..Poll::default() }, at(seconds));
    board.update(facts, at(seconds));
    board.jobs_of(worker_id).into_iter().map(|job| job.role).collect()
}

const BOTH: [Role; 2] = [Role::Task(0), Role::Task(1)];

#[test]
fn a_new_dispatcher_leaves_tasks_where_they_run() {
    let (mut board, facts) = (Board::default(), facts(&[("tasks", "2")]));
    assert_eq!(poll(&mut board, &facts, (1, 0), &BOTH[1..]), BOTH[1..]);
    assert_eq!(poll(&mut board, &facts, (2, 2), &BOTH[..1]), BOTH[..1]);
    assert_eq!(poll(&mut board, &facts, (1, 5), &BOTH[1..]), BOTH[1..]);
    // The second worker has failed.
    assert_eq!(poll(&mut board, &facts, (1, 11), &BOTH[1..]), BOTH[1..]);
    assert_eq!(poll(&mut board, &facts, (1, 12), &BOTH[1..]), BOTH);
}

#[test]
fn a_task_moves_only_after_its_worker_has_stopped_it() {
    let (mut board, facts) = (Board::default(), facts(&[("tasks", "2")]));
    poll(&mut board, &facts, (1, 0), &BOTH);
    assert_eq!(poll(&mut board, &facts, (2, 4), &[]), []);
    assert_eq!(poll(&mut board, &facts, (1, 4), &BOTH), BOTH[1..]);
    assert_eq!(poll(&mut board, &facts, (2, 5), &[]), []);
    poll(&mut board, &facts, (1, 5), &BOTH[1..]);
    assert_eq!(poll(&mut board, &facts, (2, 5), &[]), BOTH[..1]);
}

#[test]
fn a_reset_waits_for_all_tasks() {
    let (mut board, facts) = (Board::default(), facts(&[("pending", "reset")]));
    poll(&mut board, &facts, (1, 0), &BOTH);
    assert_eq!(poll(&mut board, &facts, (1, 4), &BOTH[..1]), []);
    assert_eq!(poll(&mut board, &facts, (1, 5), &[]), [Role::Reset]);
}

#[test]
fn the_description_says_why_a_task_waits_and_has_no_secret() {
    let (mut board, facts) = (
        Board::default(),
        facts(&[
            ("batch.bytes", "1073741824"),
            ("to", "function+https://f/?code=s3cret"),
            ("secret.a", "s3cret"),
        ]),
    );
    let describe = |board: &mut Board, seconds| board.describe(&facts.deliveries["d"], at(seconds), 0);
    assert_eq!(describe(&mut board, 0).state, State::Starting);
    assert_eq!(describe(&mut board, 4).error.as_deref(), Some(NO_WORKER));
    poll(&mut board, &facts, (1, 4), &[]);
    poll(&mut board, &facts, (1, 8), &[]);
    let description = describe(&mut board, 8);
    assert_eq!(description.state, State::Waiting);
    assert!(
        description.error.as_ref().unwrap().starts_with(&format!("{NO_MEMORY}: it needs 2147483648 bytes"))
    );
    assert_eq!(description.secrets, ["secret.a"]);
    assert!(!format!("{description:?}").contains("s3cret"));
}

#[test]
fn only_a_running_function_reserves_its_whole_batches() {
    for (to, paused, count) in
        [("s3://a", "false", 32), ("function+https://f", "true", 32), ("function+https://f", "false", 16)]
    {
        let facts = facts(&[("tasks", "32"), ("to", to), ("paused", paused)]);
        let mut board = Board::default();
        poll(&mut board, &facts, (1, 0), &[]);
        assert_eq!(poll(&mut board, &facts, (1, 4), &[]).len(), count, "{to} {paused}");
    }
}
