//! Tests that `weir mirror verify` detects changed data, resumes where it stopped, and gives repeatable results.

use super::{WAIT, is_copied, source_file};
use tests::command::{Cli, weir, weir_json, weir_with_input};
use tests::process::{CLUSTER_ID, Node, free_port};

fn produce(bootstrap: &str, lines: usize) {
    let text: String = (0..lines).map(|n| format!("record {n}\n")).collect();
    weir_with_input(bootstrap, &["produce", "orders"], text).out();
}

#[test]
fn a_flipped_bit_is_reported_with_its_offset() {
    let (source, mut copy) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (source.bootstrap(), copy.bootstrap());
    weir(&there, &["topic", "create", "orders"]).out();
    (0..5).for_each(|_| produce(&there, 100));
    let from = source_file(source.dir.path(), &there);
    weir(&here, &["mirror", "create", "m", "--from", &from, "--topics", "orders"]).out();
    WAIT.until("everything is copied", || is_copied(&here, "m", 1));

    let file = source.dir.path().join("verified.json").display().to_string();
    let resumed =
        || weir_json(&here, &["mirror", "verify", "m", "--from", &from, "--resume", &file])[0].clone();
    let first = resumed();
    assert_eq!((&first["from"], &first["to"]), (&0.into(), &500.into()), "{first}");
    produce(&there, 100);
    WAIT.until("everything is copied", || is_copied(&here, "m", 1));
    let second = resumed();
    assert_eq!((&second["from"], &second["to"], &second["equal"]), (&500.into(), &600.into(), &true.into()));
    let whole = weir_json(&here, &["mirror", "verify", "m", "--from", &from])[0].clone();
    assert_eq!(whole["hash"], second["hash"], "in one go or in two");

    assert_eq!(copy.stop(), Some(0));
    let log = copy.data().join("orders-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&log).unwrap();
    let place = bytes.windows(9).position(|at| at == b"record 99").unwrap();
    bytes[place] ^= 1;
    std::fs::write(&log, bytes).unwrap();
    copy.launch();
    WAIT.until("it is there again", || is_copied(&here, "m", 1));
    let output = weir(&here, &["mirror", "verify", "m", "--from", &from]);
    assert!(output.code != 0, "{}", output.out);
    assert!(
        output.err.contains("at offset 0") && output.err.contains("does not match the data"),
        "{}",
        output.err
    );
}

#[test]
fn a_copy_starts_inside_of_a_batch_like_its_source_and_verify_reports_deleted_records() {
    let (source, copy) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (source.bootstrap(), copy.bootstrap());
    weir(&there, &["topic", "create", "orders"]).out();
    produce(&there, 100);
    weir(&there, &["topic", "delete-records", "orders", "--before", "77"]).out();
    let from = source_file(source.dir.path(), &there);
    weir(&here, &["mirror", "create", "m", "--from", &from, "--topics", "orders"]).out();
    WAIT.until("everything is copied", || is_copied(&here, "m", 1));
    assert_eq!(weir(&here, &["consume", "orders", "--from", "earliest", "-e"]).out().lines().count(), 23);
    weir(&here, &["mirror", "verify", "m", "--from", &from]).out();

    weir(&here, &["mirror", "pause", "m"]).out();
    weir(&there, &["topic", "delete-records", "orders", "--before", "80"]).out();
    produce(&there, 5);
    let output = weir(&here, &["mirror", "verify", "m", "--from", &from]);
    assert!(output.code != 0 && output.err.contains("the source has deleted up to 80"), "{}", output.err);
    assert_eq!(weir(&here, &["consume", "orders", "--from", "earliest", "-e"]).out().lines().count(), 23);
}

#[test]
fn another_topic_of_the_same_name_is_never_equal() {
    let (source, copy) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (Cli(source.bootstrap()), Cli(copy.bootstrap()));
    let create = |records| {
        there.run("topic create orders -p 1").out();
        produce(&there.0, records);
    };
    create(10);
    let from = source_file(source.dir.path(), &there.0);
    here.run(&format!("mirror create m --from {from} --topics orders")).out();
    let verify =
        format!("mirror verify m --from {from} --resume {}/verified.json", source.dir.path().display());
    here.run(&format!("{verify} --wait")).out();

    here.run("mirror pause m").out();
    there.run("topic delete orders").out();
    create(10);
    let failed = here.run(&verify);
    assert!(failed.code == 1 && failed.err.contains("deleted and created again"), "{failed:?}");
    produce(&there.0, 10);
    let refused = here.run(&format!("mirror cutover m --from {from}"));
    assert!(refused.code == 1 && refused.err.contains("deleted and created again"), "{refused:?}");

    here.run("topic delete orders").out();
    here.run("mirror resume m").out();
    let rows = here.rows(&format!("{verify} --wait"), &["from", "to", "equal"]);
    assert_eq!(rows, serde_json::json!([[0, 20, true]]), "the new copy is compared from its start");
}

#[test]
fn no_listener_of_the_copy_is_taken_for_its_source() {
    // Only an ordinary mirror may have the cluster id of its source.
    for (mode, of_source) in [("--topics orders", &[CLUSTER_ID][..]), ("--standby", &[])] {
        let [first, second, controller] = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
        let mut copy = Node::unstarted(1, &[CLUSTER_ID]).remove(0);
        copy.add_settings([
            format!("listeners=PLAINTEXT://{first},OTHER://{second},CONTROLLER://{controller}"),
            format!("controller.quorum.voters={}@{controller}", copy.id()),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,OTHER:PLAINTEXT,CONTROLLER:PLAINTEXT".into(),
        ]);
        copy.launch();
        let source = Node::start(of_source);
        let (there, here) = (source.bootstrap(), Cli(first.clone()));
        produce(&there, 10);
        let from = source_file(source.dir.path(), &there);
        here.run(&format!("mirror create m --from {from} {mode}")).out();
        here.run(&format!("mirror verify m --from {from} --wait")).out();
        for (listener, command) in
            [(&first, "verify"), (&first, "cutover"), (&second, "verify"), (&second, "cutover")]
        {
            let own = source_file(copy.dir.path(), listener);
            let refused = here.run(&format!("mirror {command} m --from {own}"));
            let is_named = refused.err.contains("names this cluster, not its source");
            assert!(refused.code == 1 && is_named, "{mode}: {refused:?}");
        }
    }
}

#[test]
fn a_deleted_topic_and_records_that_were_never_copied_are_named_and_the_rest_is_compared() {
    let (source, copy) = (Node::start(&[]), Node::start(&[]));
    let (there, here) = (Cli(source.bootstrap()), Cli(copy.bootstrap()));
    for topic in ["gone", "orders"] {
        there.run(&format!("topic create {topic} -p 1")).out();
    }
    let from = source_file(source.dir.path(), &there.0);
    here.run(&format!("mirror create m --from {from} --topics .*")).out();
    WAIT.until("everything is copied", || is_copied(&here.0, "m", 2));
    here.run("mirror pause m").out();
    there.run("topic delete gone").out();
    produce(&there.0, 10);
    there.run("topic delete-records orders --before 10").out();
    let failed = here.run(&format!("mirror verify m --from {from}"));
    assert!(failed.code == 1 && failed.err.contains("topic gone is not compared"), "{failed:?}");
    assert!(failed.err.contains("orders-0: offsets 0 to 9 are not copied"), "{failed:?}");

    let refused = here.run(&format!("mirror cutover m --from {from} --dry-run"));
    assert!(
        refused.code == 1 && refused.err.contains("topic gone: the source has deleted it"),
        "{refused:?}"
    );
    here.run("mirror resume m").out();
    here.run("mirror cutover m --source-is-lost --topic gone").out();
    assert!(!here.run(&format!("mirror cutover m --from {from} --dry-run")).err.contains("topic gone"));
}
