//! Tests that commands read positions and units in the same way.

use serde_json::json;
use tests::command::Cli;
use tests::process::Node;

#[test]
fn a_position_selects_the_same_offset_in_every_command() {
    let node = Node::start(&["offsets.topic.num.partitions=1", "log.retention.ms=-1"]);
    let cli = Cli(node.bootstrap());
    cli.run(r#"produce t -i json -v {"value":0,"timestamp":5} -v {"value":1} -v {"value":2} -v {"value":3}"#)
        .out();
    cli.run("group reset-offsets other -t t --to 2 --execute").out();
    for (position, offset) in [
        ("beginning", 0),
        ("last:9", 0),
        ("1h", 1),
        ("-1h", 1),
        ("2001-01-01", 1),
        ("group:other", 2),
        ("3", 3),
        ("last:1", 3),
    ] {
        assert_eq!(cli.consume(&format!("t -n 1 --from {position}")), [offset]);
        for (line, column) in [
            ("topic offsets t --at", "at"),
            ("group reset-offsets g -t t --to", "new_offset"),
            ("topic delete-records t --dry-run --before", "log_start_offset"),
        ] {
            assert_eq!(
                cli.rows(&format!("{line} {position}"), &[column]),
                json!([[offset]]),
                "{line} {position}"
            );
        }
    }
    assert_eq!(cli.consume("t -e --from 1000000000000"), [1, 2, 3]);
    cli.assert_fails("consume t --from group:absent", "does not exist");
    cli.run("topic delete-records t --before last:1").out();
    assert_eq!(cli.rows("topic describe t", &["earliest", "latest"]), json!([[3, 4]]));
}

#[test]
fn settings_accept_units_and_a_mistake_changes_no_part_of_a_topic() {
    let node = Node::start(&[]);
    let cli = Cli(node.bootstrap());
    cli.run("topic create t -c retention.ms=7d -c segment.ms=1h").out();
    cli.run("topic alter t -c segment.bytes=2MiB --unset segment.ms").out();
    cli.assert_fails("topic alter t -p 1 -c retention.ms=1d", "was not altered");
    cli.assert_fails("topic alter t -p 2 -c no.such=1", "INVALID_CONFIG");
    cli.assert_fails("config set topic t retention.ms=6M", "minutes or months");
    let expected = json!([[{"retention.ms": "604800000", "segment.bytes": "2097152"}, 0]]);
    assert_eq!(cli.rows("topic describe t", &["configs", "size_bytes"]), expected);
    cli.run("quota create --user a producer_byte_rate=1KiB").out();
    cli.run("quota create --user b producer_byte_rate=5").out();
    cli.await_rows("quota describe --user a", &["value"], &json!([[1024]]));
}

#[test]
fn a_position_that_is_probably_a_mistake_gets_a_note() {
    let node = Node::start(&["offsets.topic.num.partitions=1", "log.retention.ms=-1"]);
    let cli = Cli(node.bootstrap());
    assert!(cli.run(r#"produce t -i json -v {"value":0,"timestamp":1795514400}"#).err.contains("in 1970"));
    cli.run("topic create u").out();
    cli.run("group reset-offsets other -t u --to 0 --execute").out();
    for (position, note) in [
        ("@1795514400", "not seconds"),
        ("2999-01-01", "in the future"),
        ("99", "the highest end offset is 1"),
        ("group:other", "has no offset in 1 of the partitions"),
    ] {
        for line in [
            "consume t -e --from",
            "topic offsets t --at",
            "group reset-offsets g -t t --to",
            "topic delete-records t --dry-run --before",
        ] {
            let result = cli.run(&format!("{line} {position}"));
            assert!(result.err.contains(note), "{line} {position}: {result:?}");
        }
    }
}

#[test]
fn a_share_group_that_starts_beyond_the_end_reads_the_next_record() {
    let node =
        Node::start(&["offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1"]);
    let cli = Cli(node.bootstrap());
    cli.run("produce t -v 0").out();
    cli.run("consume t --share s --from 2 -n 0").out();
    cli.run("produce t -v 1 -v 2").out();
    assert_eq!(cli.consume("t --share s -n 1"), [1]);
}
