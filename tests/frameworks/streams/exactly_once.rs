//! Kafka Streams with `exactly_once_v2`, across `kill -9` of the application and of a broker.
//!
//! The committed output must contain each count of each word once, and each joined pair once.

use std::path::Path;

use tests::process::{CLUSTER_ID, Node, runtimes};

use super::{Inputs, TOPICS, start};
use crate::frameworks::program::{
    Producer, SETTINGS, WAIT, await_records, create_topics, is_long, read, read_uncommitted,
};

const REPLICATED: &[&str] = &[
    CLUSTER_ID,
    "default.replication.factor=3",
    "min.insync.replicas=2",
    "offsets.topic.replication.factor=3",
    "transaction.state.log.replication.factor=3",
    "transaction.state.log.min.isr=2",
];

/// A static member replaces its killed predecessor without waiting for the session time-out.
const APPLICATION: &[&str] =
    &["processing.guarantee=exactly_once_v2", "replication.factor=-1", "group.instance.id=only"];

/// Sends more input, with the word `hold` in the middle.
pub(super) fn send(bootstrap: &str, inputs: &mut Inputs) {
    let lines = if is_long() { 1_000 } else { 100 };
    inputs.send_events(bootstrap, lines as u64 / 4);
    let from = inputs.lines.len();
    inputs.more_lines(lines);
    inputs.lines.insert(from + lines / 2, "hold".to_owned());
    let mut producer = Producer::start(bootstrap, "lines");
    producer.send(&inputs.lines[from..]);
    producer.finish();
}

/// Blocks the application in a transaction until `hold` is deleted. Returns an output record of that transaction.
pub(super) fn hold_in_transaction(bootstrap: &str, inputs: &mut Inputs, hold: &Path) -> String {
    std::fs::write(hold, "").unwrap();
    send(bootstrap, inputs);
    let record = format!("hold {}", inputs.words()["hold"]);
    WAIT.until_value("the transaction is open", || times_written(bootstrap, &record), |times| *times > 0);
    assert!(!read(bootstrap, "counts", "%k %s").contains(&record), "an uncommitted count is visible");
    record
}

fn times_written(bootstrap: &str, record: &str) -> usize {
    read_uncommitted(bootstrap, "counts", "%k %s").iter().filter(|found| *found == record).count()
}

pub(super) fn await_exact_output(bootstrap: &str, inputs: &Inputs) {
    let counts = |(word, total)| (1..=total).map(move |count| format!("{word} {count}"));
    await_records(
        bootstrap,
        "counts",
        "%k %s",
        &inputs.words().into_iter().flat_map(counts).collect::<Vec<_>>(),
    );
    await_records(bootstrap, "joined", "%k %s", &inputs.pairs().into_keys().collect::<Vec<_>>());
}

#[test]
fn streams_processes_each_record_once_across_kill_9() {
    if !runtimes::have("kafka") || !runtimes::have("kcat") {
        return;
    }
    let mut nodes = if is_long() {
        Node::cluster(3, &[SETTINGS, REPLICATED].concat())
    } else {
        vec![Node::start(SETTINGS)]
    };
    let b = Node::bootstrap_of(&nodes);
    create_topics(&nodes[0], 2, TOPICS);
    let hold = nodes[0].dir.path().join("hold");
    let mut inputs = Inputs::new();
    let mut app = start(&nodes[0], APPLICATION);
    send(&b, &mut inputs);
    await_exact_output(&b, &inputs);

    for victim in 0..nodes.len() {
        let record = hold_in_transaction(&b, &mut inputs, &hold);
        drop(app);
        std::fs::remove_file(&hold).unwrap();
        app = start(&nodes[0], APPLICATION);
        await_exact_output(&b, &inputs);
        assert!(times_written(&b, &record) > 1, "the record was aborted and written again");

        hold_in_transaction(&b, &mut inputs, &hold);
        nodes[victim].kill();
        std::fs::remove_file(&hold).unwrap();
        if nodes.len() > 1 {
            await_exact_output(&nodes[(victim + 1) % nodes.len()].bootstrap(), &inputs);
        }
        nodes[victim].launch();
        await_exact_output(&b, &inputs);
    }
    if is_long() {
        let record = hold_in_transaction(&b, &mut inputs, &hold);
        let list = || nodes[0].weir(&["transaction", "list"]);
        WAIT.until_value("the transaction times out", list, |listed| {
            listed.status.success() && !String::from_utf8_lossy(&listed.stdout).contains("Ongoing")
        });
        std::fs::remove_file(&hold).unwrap();
        await_exact_output(&b, &inputs);
        assert!(times_written(&b, &record) > 1, "the record was aborted and written again");
    }
    let log = app.end();
    assert!(!log.contains("FAILED"), "{log}");
    await_exact_output(&b, &inputs);
}
