//! Random histories of a streams group, with lost responses, restarts, compaction and fail-overs.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;

const THREADS: [&str; 6] = ["a1", "a2", "b1", "b2", "c1", "d1"];

#[derive(Clone, Copy, Debug)]
enum Step {
    Heartbeat,
    LoseResponse,
    Leave,
    CatchUp,
    FailOver { keeps_tombstones: bool },
    SetStandbys(u8),
    Resize(i32),
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => Just(Step::Heartbeat),
        3 => Just(Step::LoseResponse),
        2 => Just(Step::Leave),
        2 => Just(Step::CatchUp),
        1 => any::<bool>().prop_map(|keeps_tombstones| Step::FailOver { keeps_tombstones }),
        1 => (0..3u8).prop_map(Step::SetStandbys),
        1 => (1..7i32).prop_map(Step::Resize),
    ]
}

fn durable_state(app: &mut App) -> DescribedGroup {
    let mut group = app.describe();
    for member in &mut group.members {
        (member.task_offsets, member.task_end_offsets) = (Vec::new(), Vec::new());
    }
    group
}

fn perform(app: &mut App, thread: &mut StreamThread, step: Step) {
    match step {
        Step::Heartbeat => {
            assert_eq!(thread.beat(app).err().filter(|code| *code != ErrorCode::FencedMemberEpoch), None)
        }
        Step::LoseResponse => drop(app.send(thread.request())),
        Step::Leave => {
            drop(thread.leave(app, if thread.instance.is_some() { -2 } else { -1 }));
            thread.id = format!("{}+", thread.id).into();
        }
        Step::CatchUp => thread.restored = Some((END_OFFSET, END_OFFSET)),
        Step::FailOver { keeps_tombstones } => {
            let before = durable_state(app);
            app.compact(keeps_tombstones);
            app.0.fail_over();
            assert_eq!(durable_state(app), before);
        }
        Step::SetStandbys(count) => app.set("streams.num.standby.replicas", &count.to_string()),
        Step::Resize(partitions) => app.resize(partitions),
    }
}

/// Returns the number of active tasks.
fn check_ownership(threads: &[StreamThread]) -> usize {
    let (mut active, mut open) = (BTreeSet::new(), BTreeSet::new());
    for thread in threads {
        for (task, role) in &thread.tasks {
            assert!(*role != Role::Active || active.insert(task), "{task:?} is active twice");
            assert!(open.insert((&thread.process, task)), "a process has {task:?} twice");
        }
    }
    active.len()
}

fn run(steps: &[(usize, Step)]) -> (App, [StreamThread; 6]) {
    let mut app = App::new(4);
    let mut threads = THREADS.map(|id| StreamThread {
        instance: id.starts_with(['b', 'c']).then(|| id.into()),
        restored: (id != "d1").then_some((0, END_OFFSET)),
        ..StreamThread::new(id)
    });
    threads[0].beat(&mut app).unwrap();
    for (index, step) in steps {
        perform(&mut app, &mut threads[*index], *step);
        check_ownership(&threads);
    }
    (app, threads)
}

fn check_convergence(app: &mut App, threads: &mut [StreamThread]) {
    app.resize(6);
    threads.iter_mut().for_each(|thread| perform(app, thread, Step::CatchUp));
    app.settle(threads);
    assert_eq!(check_ownership(threads), 12);
    assert!(threads.iter().all(|thread| matches!(thread.counts(), [2, _, 0])), "{threads:#?}");
}

#[test]
fn a_thread_that_missed_a_change_of_role_keeps_the_task_from_its_process() {
    use Step::{CatchUp, Heartbeat, Leave, LoseResponse};
    let start = [(0, CatchUp), (3, Heartbeat), (0, Heartbeat), (3, Heartbeat), (0, Heartbeat), (0, Leave)];
    let rest = [(3, LoseResponse), (0, Heartbeat), (2, Heartbeat), (3, LoseResponse), (2, Heartbeat)];
    let (mut app, mut threads) = run(&[&start[..], &rest].concat());
    check_convergence(&mut app, &mut threads);
}

proptest! {
    #[test]
    fn no_task_is_active_twice_and_the_group_becomes_balanced(
        steps in prop::collection::vec((0..THREADS.len(), any_step()), 0..120),
    ) {
        let (mut app, mut threads) = run(&steps);
        check_convergence(&mut app, &mut threads);
    }

    /// An operation that exceeds a batch is not atomic, so a crash can leave any prefix of its records.
    #[test]
    fn a_group_recovers_from_any_prefix_of_its_log(
        steps in prop::collection::vec((0..THREADS.len(), any_step()), 0..40),
        end in any::<prop::sample::Index>(),
    ) {
        let (mut app, mut threads) = run(&steps);
        app.0.log.truncate(end.index(app.0.log.len()));
        app.0.fail_over();
        app.0.pass(45_000);
        check_convergence(&mut app, &mut threads);
    }
}
