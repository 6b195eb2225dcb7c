//! A pattern with several tasks, whose number changes while faults strike. Records have several rows, partitions wait at
//! rejected records, and the topics compete for memory.

use delivery::service::Budget;

use super::*;

const ROUNDS: u64 = 15;
const PARTITIONS: &[(&str, i32)] = &[("t", 0), ("t", 1), ("t", 2), ("t1", 0)];
/// The topic `t1` appears in this round.
const NEW_TOPIC_ROUND: u64 = 4;

fn definition(tasks: u32) -> Definition {
    definition_with(&[
        ("defaults", "0.3"),
        ("topic", ""),
        ("topic.pattern", "t.*"),
        ("tasks", &tasks.to_string()),
        ("jq", ".[]"),
        ("prefix", "!{topic}/!{field:p}/"),
        ("reject.retry.time", "300ms"),
    ])
}

#[derive(Clone, Copy)]
struct Version {
    number: u64,
    tasks: u32,
    broken: task::Broken,
}

impl Version {
    fn start(self, cluster: &Cluster, host: &Host, index: u32) -> watch::Receiver<Status> {
        let definition = definition(self.tasks);
        let destination = delivery::destinations::open(&definition, &context(cluster, host)).unwrap();
        let task = Task::new(connect(cluster, host, impatient()), definition, destination);
        let task =
            Task { version: self.number, index, budget: Budget::limited(3000), broken: self.broken, ..task };
        let status = task.status.subscribe();
        drop(host.spawn("delivery", task.run()));
        status
    }
}

/// Adds the rows and the dead letters that the values must become.
fn values(round: u64, expected: &mut BTreeSet<String>) -> Vec<String> {
    let value = |number: u64| {
        let rows = [0, 1, 2, 3].map(|row| format!(r#"{{"n":"{round} {number} {row}"}}"#));
        let rejected = match (round + number) % 11 {
            0 => format!("bad {round}"),
            5 => format!(r#"[{{"p":[{round}]}}]"#),
            _ => {
                expected.extend(rows.clone());
                return format!("[{}]", rows.join(","));
            }
        };
        expected.insert(rejected.clone());
        rejected
    };
    (0..8).map(value).collect()
}

/// Returns at a random time, or when an object has appeared whose batch is not yet committed.
fn run_until_strike(cluster: &Cluster) {
    let world = &cluster.world;
    world.run_for(Duration::from_millis(world.random() % 2500));
    let objects = cluster.store.keys().len();
    for _ in 0..world.random() % 3 * 400 {
        world.run_for(Duration::from_millis(2));
        if cluster.store.keys().len() > objects {
            return;
        }
    }
}

fn run(seed: u64, broken: task::Broken) -> Violations {
    let cluster = prepare(seed, Layout { controllers: 1, brokers: 3, ..Layout::default() });
    let world = &cluster.world;
    let mut expected = BTreeSet::new();
    let mut paused = Vec::<Node>::new();
    let mut version = Version { number: 0, tasks: 1, broken };
    cluster.store.set_faults(Faults { reset_after: Some(Duration::from_secs(1)), ..Faults::all(30_000) });
    for round in 0..ROUNDS {
        if round == NEW_TOPIC_ROUND {
            let admin = Client::new(world.host(), cluster.addresses());
            assert!(
                world
                    .block_on(LIMIT, async move { admin.create_topic("t1", 1, (3, 2), LIMIT).await })
                    .unwrap()
            );
        }
        let partitions = if round < NEW_TOPIC_ROUND { &PARTITIONS[..3] } else { PARTITIONS };
        produce_to(&cluster, partitions, &values(round, &mut expected), true);
        if !world.random().is_multiple_of(4) {
            version = Version { number: round + 1, tasks: 1 + world.random() as u32 % 3, broken };
        }
        let machines: Vec<Node> =
            (0..version.tasks).map(|index| world.node(&format!("w{round}-{index}"))).collect();
        (0..).zip(&machines).for_each(|(index, it)| drop(version.start(&cluster, &it.host(), index)));
        world.run_for(Duration::from_millis(world.random() % 200));
        paused.extract_if(.., |_| world.random().is_multiple_of(2)).for_each(|former| former.resume());
        // Otherwise the fault strikes the handover.
        if round % 3 > 0 {
            run_until_strike(&cluster);
        }
        for machine in machines {
            let fault = FAULTS[world.random() as usize % FAULTS.len()];
            strike(&cluster, fault, &machine);
            paused.extend(matches!(fault, Fault::Pause).then_some(machine));
        }
    }
    paused.iter().for_each(Node::resume);
    cluster.store.set_faults(Faults::default());
    finish(&cluster, version, &expected)
}

/// Like a node, it starts a task again that a former owner has fenced.
fn finish(cluster: &Cluster, version: Version, expected: &BTreeSet<String>) -> Violations {
    let start = |index| version.start(cluster, &cluster.world.host(), index);
    let mut statuses: Vec<_> = (0..version.tasks).map(start).collect();
    for _ in 0..20 {
        let was_complete = Violations::of(cluster, expected).lost == 0;
        for (index, status) in (0..).zip(&mut statuses).filter(|(_, it)| it.has_changed().is_err()) {
            *status = start(index);
        }
        cluster.world.run_for(Duration::from_secs(5));
        if was_complete && statuses.iter().all(|it| it.borrow().error.is_none()) {
            break;
        }
    }
    statuses.iter().for_each(|status| println!("{:?} after {:?}", *status.borrow(), cluster.world.now()));
    Violations::of(cluster, expected)
}

#[test]
fn sim_patterns_stops_and_changes_of_tasks_lose_and_repeat_nothing() {
    for seed in seeds::selected(2) {
        assert_eq!(run(seed, task::Broken::default()), Violations::default(), "seed {seed}");
    }
}

#[test]
fn sim_finds_a_handover_that_drops_the_open_plan() {
    let broken = task::Broken { drops_plan_in_handover: true, ..Default::default() };
    seeds::search(1, SEEDS * 2, |seed| run(seed, broken).repeated > 0);
}

#[test]
fn sim_finds_a_task_that_commits_past_a_stopped_record() {
    let broken = task::Broken { commits_past_stop: true, ..Default::default() };
    seeds::search(0, SEEDS, |seed| run(seed, broken).lost > 0);
}
