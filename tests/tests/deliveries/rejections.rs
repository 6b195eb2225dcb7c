//! A rejected change, from the stop to its dismissal.

use serde_json::Value;
use tests::command::Cli;
use tests::process::{Node, runtimes};
use tests::wait::{LONG_WAIT, ensure};

use crate::deliveries::support::Lake;

fn await_description(cli: &Cli, what: &str, condition: impl Fn(&Value) -> bool) {
    LONG_WAIT.until(what, || {
        let output = cli.run("delivery describe d -o json");
        let described: Value = serde_json::from_str(&output.out).map_err(|_| output.err)?;
        ensure(condition(&described), &described)
    });
}

#[test]
fn a_new_upsert_stops_at_a_record_until_it_is_skipped() {
    let lake = Lake::new();
    let mut node = Node::start(&[&lake.setting()]);
    let cli = Cli(node.bootstrap());
    cli.run("topic create t -p 1").out();
    let options = "--mode upsert --interval 1s --set reject.retry.time=1s";
    cli.run(&format!("delivery create d --topic t --to iceberg+{}/t {options}", lake.url())).out();
    runtimes::run(cli.command("produce t -k |"), b"a|{\"n\":1}\nb|bad\nc|{\"n\":3}\n");
    await_description(&cli, "it stops", |it| {
        it["state"] == "stopped" && it["stopped_records"][0]["offset"] == 1
    });
    assert_eq!(node.committed_offset("weir.delivery.d"), Some(1));
    cli.run("delivery skip d").out();
    node.wait_for_committed_offset("weir.delivery.d", 3);
    node.stop();
    node.launch();
    await_description(&cli, "the letter waits", |it| {
        it["waiting_dead_letters"] == 1 && it["problems"][0].is_string()
    });
    let changed = cli.run("delivery alter d --dead-letter-topic other");
    assert!(changed.err.contains("d.dead-letters (1) are no longer counted"), "{changed:?}");
    cli.run("delivery alter d --unset dead.letter.topic").out();
    cli.run("delivery dismiss d").out();
    assert!(node.committed_offset("weir.delivery.d.resend") > Some(0));
    await_description(&cli, "no problem remains", |it| {
        it["state"] == "running" && it["problems"][0].is_null()
    });
}
