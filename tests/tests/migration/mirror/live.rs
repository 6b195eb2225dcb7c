//! Tests a cut-over under load. Producers and a group use the target cluster before, during and after the cut-over.

use std::time::{Duration, Instant};

use super::{WAIT, source_file};
use tests::command::{weir, weir_json};
use tests::history::{self, Event};
use tests::kafka::Kafka;
use tests::load::{self, Load};
use tests::process::{CLUSTER_ID, Node, Server, runtimes};

const PARTITIONS: i32 = 2;
const ENDED_WITHIN: Duration = Duration::from_secs(60);

/// What was written through the copy is checked against its log, once it has been cut over.
fn check(here: &str, topic: &str, load: &mut Load) {
    assert_eq!(load.ended(), 0, "a client has ended by itself");
    assert!(load.stop_producing(ENDED_WITHIN), "a producer does not stop");
    let logs =
        load::read_logs(|args| runtimes::kcat(&[&["-b", here], args].concat(), b""), topic, PARTITIONS);
    load.await_readers(&logs, ENDED_WITHIN);
    assert_eq!(load.end(ENDED_WITHIN), Vec::<String>::new());
    let events: Vec<Event> = load.said().events.iter().map(|(_, event)| event.clone()).collect();
    let failed: Vec<&Event> = events.iter().filter(|event| matches!(event, Event::Failed { .. })).collect();
    let anomalies = history::check(&events, &logs);
    let notes: Vec<String> = load.said().notes.iter().map(|(_, note)| note.clone()).collect();
    let records = logs.values().map(Vec::len).sum::<usize>();
    assert!(anomalies.is_empty() && failed.is_empty(), "{anomalies:?}\n{failed:?}\n{}", notes.join("\n"));
    assert!(records > 500, "{records} records");
}

#[test]
fn a_cut_over_does_not_disrupt_producers_and_groups_that_moved_earlier() {
    if !runtimes::have("kafka") || !runtimes::have("librdkafka") || !runtimes::have("kcat") {
        return;
    }
    let mut kafka = Kafka::launch(&["offsets.topic.replication.factor=1"]);
    kafka.await_ready();
    let source = format!("127.0.0.1:{}", kafka.port());
    let settings =
        ["default.replication.factor=3", "min.insync.replicas=2", "offsets.topic.replication.factor=3"];
    let mut nodes = Node::cluster(3, &[&[CLUSTER_ID][..], &settings].concat());
    let here = Node::bootstrap_of(&nodes);
    let from = source_file(nodes[0].dir.path(), &source);
    for topic in ["calm", "crash"] {
        weir(&source, &["topic", "create", topic, "-p", "2"]).out();
    }
    let forward = ["--set", "forward.produce=true"];
    weir(
        &here,
        &[&["mirror", "create", "live", "--from", &from, "--topics", "calm|crash"][..], &forward].concat(),
    )
    .out();
    for topic in ["calm", "crash"] {
        let (leader, _) = nodes[0].wait_for_leader(topic, "all in sync", |(_, isr)| isr == 3);
        let (begun, mut load) = (Instant::now(), Load::start(&[], &here, topic, PARTITIONS, "classic"));
        WAIT.until("clients write and read through the copy", || {
            let is_so = load.is_acknowledged_since(begun, PARTITIONS) && !load.polled().is_empty();
            if is_so {
                Ok(())
            } else {
                Err(load.said().notes.iter().map(|(_, note)| format!("{note}\n")).collect())
            }
        });
        let reads_more = || {
            let position = || load.polled().values().sum::<i64>();
            let before = position();
            WAIT.until("the consumers read 200 more records", || position() >= before + 200);
        };
        reads_more();
        let from_then = Instant::now();
        let cutover = || weir_json(&here, &["mirror", "cutover", "live", "--from", &from, "--topic", topic]);
        let report = std::thread::scope(|scope| {
            let report = scope.spawn(cutover);
            if topic == "crash" {
                let node = &mut nodes[leader as usize - 1];
                node.kill();
                node.launch();
            }
            report.join().unwrap()
        });
        let cut_over = Instant::now();
        WAIT.until("producers go on", || load.is_acknowledged_since(cut_over, PARTITIONS));
        reads_more();
        let silence = load::silence(&load.said(), from_then, Instant::now());
        eprintln!("{topic}: longest time without an acknowledgement {silence:?}; {report}");
        check(&here, topic, &mut load);
    }
}
