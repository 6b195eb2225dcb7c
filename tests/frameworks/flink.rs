//! Flink's exactly-once sink across `kill -9` of the job and the node, with a commit that the restarted job resumes.

use tests::process::{Node, runtimes};

use crate::frameworks::program::{
    Program, SETTINGS, WAIT, await_records, create_topics, read, read_uncommitted,
};

const RECORDS_PER_STEP: usize = 200;

/// The records of the topic `input`. Each of its two partitions goes to another subtask.
struct Input {
    bootstrap: String,
    values: Vec<String>,
}

impl Input {
    fn send(&mut self, partition: &str, values: Vec<String>) {
        let text = values.join("\n") + "\n";
        runtimes::kcat(&["-b", &self.bootstrap, "-P", "-t", "input", "-p", partition], text.as_bytes());
        self.values.extend(values);
    }

    fn send_step(&mut self, step: &str, partitions: &[&str]) {
        for partition in partitions {
            self.send(partition, (0..RECORDS_PER_STEP).map(|n| format!("{step}-{partition}-{n}")).collect());
        }
    }
}

fn run(naming_strategy: &str) {
    let mut node = Node::start(SETTINGS);
    let b = node.bootstrap();
    create_topics(&node, 2, &["input", "output"]);
    let dir = tempfile::tempdir().unwrap();
    let args = [&b, dir.path().to_str().unwrap(), naming_strategy];
    let mut input = Input { bootstrap: b.clone(), values: Vec::new() };
    let job = Program::start_engine("flink", dir.path(), &args);
    input.send_step("committed", &["0", "1"]);
    await_records(&b, "output", "%s", &input.values);

    // One subtask has an open transaction in a completed checkpoint. The other opens one after that checkpoint.
    input.send_step("checkpointed", &["0", "1"]);
    input.send("0", vec!["hold".to_owned()]);
    let held = || job.log().lines().find_map(|line| line.strip_prefix("HOLDING ").map(str::to_owned));
    let id = WAIT.until_value("a subtask is held", held, Option::is_some).unwrap();
    let checkpoint = dir.path().join(format!("checkpoints/chk-{id}"));
    WAIT.until_value("the checkpoint completes", || checkpoint.join("_metadata").exists(), |exists| *exists);
    input.send_step("replayed", &["1"]);
    let written =
        |prefix: &str| read_uncommitted(&b, "output", "%s").iter().filter(|v| v.starts_with(prefix)).count();
    WAIT.until_value("the other subtask writes", || written("replayed"), |count| *count == RECORDS_PER_STEP);
    drop(job);
    node.kill();
    node.launch();
    assert_eq!(written("hold"), 1);
    assert!(!read(&b, "output", "%s").iter().any(|value| value == "hold" || value.starts_with("replayed")));

    let _job =
        Program::start_engine("flink", dir.path(), &[&args[..], &[checkpoint.to_str().unwrap()]].concat());
    await_records(&b, "output", "%s", &input.values);
    assert_eq!(written("hold"), 1, "the new job commits the record that the killed job wrote");
    assert_eq!(
        written("replayed"),
        2 * RECORDS_PER_STEP,
        "the new job aborts these records and repeats them"
    );

    for step in ["first-kill", "second-kill", "third-kill"] {
        input.send_step(step, &["0", "1"]);
        node.kill();
        node.launch();
        await_records(&b, "output", "%s", &input.values);
    }
}

#[test]
#[ignore = "make frameworks"]
fn flink_resumes_a_commit_with_a_transactional_id_for_each_checkpoint() {
    run("INCREMENTING");
}

/// This strategy finds the transactions to abort with DescribeProducers and ListTransactions.
#[test]
#[ignore = "make frameworks"]
fn flink_resumes_a_commit_with_pooled_transactional_ids() {
    run("POOLING");
}
