//! Tests mirroring from Kafka 2.1, the oldest version whose clients Kafka 4 supports. Mirroring waits at records in
//! older message formats.

use super::{WAIT, copies, end, is_copied, make_groups, offsets, source_file, start_writer, until_written};
use tests::command::{weir, weir_json};
use tests::kafka::OldKafka;
use tests::process::{Node, free_port, runtimes};
use tests::wait::ensure;

#[test]
fn kafka_2_1_is_mirrored_and_older_message_formats_wait() {
    if !runtimes::have("old-kafka") || !runtimes::have("librdkafka") || !runtimes::have("kcat") {
        return;
    }
    let (dir, port, node) = (tempfile::tempdir().unwrap(), free_port(), Node::start(&[]));
    let _kafka = OldKafka::start(dir.path(), port);
    let (there, here) = (format!("127.0.0.1:{port}"), node.bootstrap());
    let create = |topic: &str, config: &str| {
        weir(&there, &["topic", "create", topic, "-p", "2", "-r", "1", "-c", config]).out()
    };
    create("orders", "retention.ms=123456789");
    create("ancient", "message.format.version=0.10.2");
    let writer = start_writer(&there, "orders");
    until_written(&there, "orders", 1500);
    end(writer);
    runtimes::kcat(&["-b", &there, "-P", "-t", "ancient", "-p", "0"], b"of another age\n");
    make_groups(&there, "orders", 5);

    let from = source_file(dir.path(), &there);
    weir(&here, &["mirror", "create", "old", "--from", &from, "--topics", "orders"]).out();
    WAIT.until("everything is copied", || is_copied(&here, "old", 2));
    let verified = weir_json(&here, &["mirror", "verify", "old", "--from", &from]);
    let batches: u64 = verified.as_array().unwrap().iter().map(|row| row["batches"].as_u64().unwrap()).sum();
    assert!(batches > 50, "{verified}");
    for group in ["group-0", "group-4"] {
        WAIT.until("a group is where it was", || match (offsets(&there, group), offsets(&here, group)) {
            (Ok(there), Ok(here)) if there == here && !there.is_empty() => Ok(()),
            other => Err(format!("{other:?}")),
        });
    }
    let retention = weir(&here, &["config", "describe", "topic", "orders", "-c", "retention.ms"]).out();
    assert!(retention.contains("123456789"), "{retention}");

    weir(&here, &["config", "set", "mirror", "old", "topics=orders,ancient"]).out();
    WAIT.until("the ancient topic says why it waits", || {
        let report = copies(&here, "old");
        let waits = report.iter().any(|copy| {
            copy["state"] == "waiting" && copy["obstacle"].as_str().unwrap().contains("before 0.11")
        });
        ensure(waits, format!("{report:?}"))
    });
}
