//! Tests groups and producers that move to the target before the cut-over. A group must consume each record once, and
//! the cut-over must not disrupt clients.

use super::group_types::{await_start_offset, set_start_offset};
use super::{WAIT, await_round_of_offsets, is_copied, source_file};
use tests::command::{weir, weir_json, weir_with_input};
use tests::process::{Node, runtimes};

fn produce(bootstrap: &str, lines: std::ops::Range<usize>) {
    let text: String = lines.map(|n| format!("record {n}\n")).collect();
    weir_with_input(bootstrap, &["produce", "orders"], text).out();
}

/// The first and the last offset of so many records that a member of the group reads before it leaves.
fn read(bootstrap: &str, records: usize) -> (usize, usize) {
    let count = records.to_string();
    // Without an offset it would wait for new records.
    let reset = ["-X", "auto.offset.reset=latest"];
    let group = ["-b", bootstrap, "-G", "g", "-q", "-c", &count, "-f", "%o\n", "orders"];
    let out = runtimes::kcat(&[&reset[..], &group].concat(), b"");
    let offsets: Vec<usize> = out.lines().map(|line| line.parse().unwrap()).collect();
    (offsets[0], offsets[offsets.len() - 1])
}

#[test]
fn a_group_that_moves_before_the_cut_over_resumes_at_its_offsets() {
    if !runtimes::have("kcat") {
        return;
    }
    let (source, here) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (source.bootstrap(), here.bootstrap());
    weir(&there, &["topic", "create", "orders"]).out();
    produce(&there, 0..1000);
    weir(&there, &["group", "reset-offsets", "g", "--topic", "orders", "--to-offset", "0", "--execute"])
        .out();
    assert_eq!(read(&there, 300), (0, 299));
    let from = source_file(source.dir.path(), &there);
    let create =
        ["mirror", "create", "m", "--from", &from, "--topics", "orders", "--set", "forward.produce=true"];
    weir(&here, &create).out();
    WAIT.until("the copy exists", || match weir(&here, &["topic", "offsets", "orders"]) {
        output if output.code == 0 => Ok(()),
        output => Err(output.err),
    });
    // The test has not waited for the group's offsets to be copied.
    assert_eq!(read(&here, 200), (300, 499));
    await_round_of_offsets(&there, &here, "orders");
    assert_eq!(read(&here, 200), (500, 699), "the source still has it at 300");
    let output = weir(&here, &["mirror", "cutover", "m", "--from", &from]);
    assert_eq!(output.code, 0, "{}", output.err);
    assert_eq!(read(&here, 300), (700, 999));
}

/// There is no super user, and resources without ACLs are open to all.
const RULES: &[&str] = &[
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
];

#[test]
fn producers_on_the_target_continue_while_writes_to_the_source_are_denied() {
    let (source, here) = (Node::start(RULES), Node::start(&[]));
    let (there, here) = (source.bootstrap(), here.bootstrap());
    weir(&there, &["topic", "create", "orders"]).out();
    let all = ["acl", "add", "--allow-principal", "User:*", "--operation", "all", "--topic", "orders"];
    weir(&there, &all).out();
    let from = source_file(source.dir.path(), &there);
    let create =
        ["mirror", "create", "m", "--from", &from, "--topics", "orders", "--set", "forward.produce=true"];
    weir(&here, &create).out();
    WAIT.until("the topic is copied", || is_copied(&here, "m", 1));
    let write = |to: &str| weir_with_input(to, &["produce", "orders"], "one more\n");
    let (written, done) = std::thread::scope(|scope| {
        let mut written = 3;
        (0..written).for_each(|_| drop(write(&here).out()));
        let cutover = scope.spawn(|| {
            weir(&here, &["mirror", "cutover", "m", "--from", &from, "--deny-writes", "--accept-differences"])
        });
        while !cutover.is_finished() {
            let output = write(&here);
            assert_eq!(output.code, 0, "record {written}: {}", output.err);
            written += 1;
        }
        (written, cutover.join().unwrap())
    });
    assert_eq!(done.code, 0, "{}", done.err);
    let output = write(&there);
    assert!(output.code != 0 && output.err.contains("TOPIC_AUTHORIZATION_FAILED"), "{}", output.err);
    assert_eq!(weir_json(&here, &["topic", "offsets", "orders"])[0]["latest"], written);
}

#[test]
fn a_consumer_that_assigns_its_partitions_continues_at_its_source_offset() {
    if !runtimes::have("kcat") {
        return;
    }
    let (mut source, here) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (source.bootstrap(), here.bootstrap());
    weir(&there, &["topic", "create", "orders"]).out();
    produce(&there, 0..1000);
    let from = source_file(source.dir.path(), &there);
    weir(&here, &["mirror", "create", "m", "--from", &from, "--topics", "orders"]).out();
    WAIT.until("the topic is copied", || is_copied(&here, "m", 1));
    // Two groups, because the periodic copy may happen to be in time for one.
    for group in ["g", "h"] {
        let reset = ["group", "reset-offsets", group, "--topic", "orders", "--to-offset", "300", "--execute"];
        weir(&there, &reset).out();
        let options = format!("-X group.id={group} -X auto.offset.reset=earliest");
        let args = format!("-b {here} -C -t orders -p 0 -o stored -c 1 -f %o {options}");
        assert_eq!(runtimes::kcat(&args.split(' ').collect::<Vec<_>>(), b"").trim(), "300");
    }
    // Tools do not need the source.
    source.kill();
    assert_eq!(weir_json(&here, &["group", "describe", "g"])[0]["current_offset"], 301);
}

#[test]
fn a_reset_at_the_source_is_copied_after_a_pause_and_a_restart() {
    let (source, mut node) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (source.bootstrap(), node.bootstrap());
    weir(&there, &["topic", "create", "orders"]).out();
    produce(&there, 0..20);
    let commit = |to: &str, group: &str, offset: i64| {
        weir(to, &format!("group reset-offsets {group} --topic orders --to-offset {offset} --execute")).out();
    };
    let reset = |offset: i64| {
        commit(&there, "g", offset);
        set_start_offset(&source, "queue", offset);
    };
    let await_offset = |node: &Node, offset: i64| {
        await_start_offset(node, "queue", offset);
        WAIT.until(&format!("the group has offset {offset}"), || {
            weir(&here, &["group", "describe", "g"]).code == 0
                && weir_json(&here, &["group", "describe", "g"])[0]["current_offset"] == offset
        });
    };
    let from = source_file(source.dir.path(), &there);
    commit(&there, "moved", 5);
    commit(&there, "replays", 18);
    reset(20);
    weir(&here, &["mirror", "create", "m", "--from", &from, "--topics", "orders"]).out();
    await_offset(&node, 20);

    weir(&here, &["mirror", "pause", "m"]).out();
    reset(9);
    weir(&here, &["mirror", "resume", "m"]).out();
    await_offset(&node, 9);

    // Like a consumer that uses assign(), this commits without joining the group.
    commit(&here, "moved", 15);
    commit(&here, "replays", 3);
    node.kill();
    reset(4);
    node.launch();
    await_offset(&node, 4);
    let cutover = format!("mirror cutover m --from {from} --still 1");
    let preview = weir(&here, &format!("{cutover} --dry-run"));
    assert!(preview.code == 0 && preview.err.contains("would wait, because group replays"), "{preview:?}");
    let refused = weir(&here, &format!("{cutover} --timeout 5"));
    assert!(refused.code != 0 && refused.err.contains("the copy has 3: unless a client"), "{refused:?}");
    commit(&there, "replays", 3);
    let cutover = weir(&here, &format!("{cutover} --timeout 20"));
    let warning = "group moved has offset 15 of orders-0 here, but 5 at the source";
    assert!(cutover.code == 0 && cutover.err.contains(warning), "{cutover:?}");
}
