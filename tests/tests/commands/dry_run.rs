//! Tests that `--dry-run` changes nothing, and refuses what the change would refuse. Commands that need a damaged or
//! a larger cluster have their dry run in the test of that situation.

use std::fs;

use tests::command::{Arguments, weir, weir_command, weir_json};
use tests::kafka::CommandOutput;
use tests::process::{Node, free_port, runtimes};
use tests::secured::Secured;
use tests::wait::WAIT;

/// Each line is `CHANGE => PROBE`, where only the real change alters the output of the probe, or a command that fails
/// with and without `--dry-run`.
fn check(run: &dyn Fn(&str) -> CommandOutput, lines: &str) {
    for line in lines.lines().map(str::trim) {
        let Some((change, probe)) = line.split_once(" => ") else {
            assert_eq!([run(&format!("{line} --dry-run")).code, run(line).code], [1, 1], "{line}");
            continue;
        };
        let before = run(probe).out;
        let preview = run(&format!("{change} --dry-run"));
        assert!(preview.code == 0 && !preview.err.is_empty(), "{change}: {preview:?}");
        assert_eq!(run(probe).out, before, "{change}");
        run(&format!("{change} --execute")).out();
        WAIT.until(&format!("`{change}` has an effect"), || run(probe).out != before);
    }
}

fn run_beside(node: &Node, line: &str) -> CommandOutput {
    let mut command = weir_command(&node.bootstrap(), line);
    command.current_dir(node.dir.path());
    runtimes::output(command, b"")
}

#[test]
fn topics_groups_and_settings_are_unchanged() {
    let node = Node::start(&["offsets.topic.num.partitions=1"]);
    fs::write(node.dir.path().join("good"), "log.retention.ms=9000000").unwrap();
    fs::write(node.dir.path().join("bad"), "log.retention.ms=soon").unwrap();
    let run = |line: &str| run_beside(&node, line);
    assert!(run("produce t -v 1 --dry-run").err.contains("does not exist"));
    check(
        &run,
        "topic create t => topic list
         topic create t
         topic create u -r 2
         topic alter t -p 2 -c retention.ms=1d => topic describe t
         config set topic t retention.ms=2d => config describe topic t
         config delete topic t retention.ms => config describe topic t
         produce t -v 1 => topic offsets t
         produce t -k : -v 1
         group reset-offsets g -t t --to earliest => group list
         group delete-offsets g -t t:0 => group describe g
         group delete g => group list
         group delete g
         topic delete-records t --before 9
         topic delete-records t --before latest => topic offsets t
         topic delete t => topic list
         topic delete t
         topic delete __consumer_offsets
         quota set --user a producer_byte_rate=1MB => quota list
         quota set --user a no_such=1
         quota delete --user a producer_byte_rate => quota list
         configuration create c bad
         configuration create c good => configuration list
         configuration apply c => configuration history
         configuration delete c
         configuration rollback => configuration history
         configuration delete c => configuration list
         controller delete 1
         controller unregister 77
         partition verify absent
         broker delete 1
         cluster features set share.version=0 => cluster features list
         storage format -t id --set log.dirs=new => storage describe --set log.dirs=new
         storage format -t id --set log.dirs=new
         security init keys => security certificate keys ann --dry-run
         security init keys",
    );
    assert!(!node.dir.path().join("keys/ann.pem").exists());
    run("storage format -t id --check --set log.dirs=checked").out();
    assert!(!node.dir.path().join("checked").exists());
    run("cluster maintenance 1 --for 1h --dry-run").out();
    assert_eq!(weir_json(&node.bootstrap(), "cluster balancer")["maintenance"], serde_json::json!([]));
}

#[test]
fn schemas_and_deliveries_are_unchanged() {
    let lake = tempfile::tempdir().unwrap();
    let url = format!("file://{}/", lake.path().display());
    let node = Node::start(&[
        &format!("weir.registry.address=127.0.0.1:{}", free_port()),
        &format!("weir.delivery.allowed.destinations={url}"),
        "offsets.topic.num.partitions=1",
        "transaction.state.log.num.partitions=1",
    ]);
    for kind in ["int", "string", "nothing"] {
        fs::write(node.dir.path().join(format!("{kind}.avsc")), format!("\"{kind}\"")).unwrap();
    }
    let lines = format!(
        "schema create s nothing.avsc
         schema create s int.avsc => schema list
         schema create s string.avsc
         schema compatibility s --set NONE => schema compatibility s
         schema mode s --set IMPORT
         schema mode s --set READONLY => schema mode s
         schema delete s
         schema mode s --reset => schema mode s
         schema delete s => schema list
         schema delete s
         schema delete s --permanent => schema list --deleted
         topic delete _schemas
         topic create t => topic list
         delivery create d -t t --to {url}d => delivery list
         delivery alter d --interval 2 => delivery export d
         delivery apply d -t t --to {url}d => delivery export d
         delivery reset d --from 1h => delivery export d
         group delete weir.delivery.d
         delivery pause d => delivery resume d --dry-run
         delivery resend d
         delivery resume d => delivery resume d --dry-run
         delivery delete d => delivery export d
         delivery delete d"
    );
    check(&|line| run_beside(&node, line), &lines);
}

#[test]
fn mirrors_are_unchanged() {
    let [source, node] = ["cluster.id=source", "cluster.id=target"]
        .map(|id| Node::start(&[id, "offsets.topic.num.partitions=1"]));
    weir(&source.bootstrap(), "produce t -v 1").out();
    fs::write(node.dir.path().join("m"), format!("bootstrap.servers={}", source.bootstrap())).unwrap();
    let flows = format!(
        "clusters=a,b\na.bootstrap.servers={}\nb.bootstrap.servers={}\na->b.enabled=true",
        source.bootstrap(),
        node.bootstrap()
    );
    fs::write(node.dir.path().join("mm2"), flows).unwrap();
    let run = |line: &str| run_beside(&node, line);
    assert_eq!(run("mirror run mm2 --dry-run").out(), "SOURCE  TARGET\na       b\n");
    check(&run, "mirror create m --from m -t t => config describe mirror");
    WAIT.until("the record is copied", || run("consume t -f earliest -e").out == "1\n");
    check(
        &run,
        "mirror pause m => config describe mirror
         mirror resume m => config describe mirror
         mirror rollback m --from m
         mirror cutover m --from m --still 1 --without-groups => config describe topic t
         mirror rollback m --from m => config describe topic t
         mirror delete m => config describe mirror
         mirror delete m",
    );
}

#[test]
fn credentials_are_unchanged_and_a_missing_permission_is_reported() {
    let cluster =
        Secured::start(1, &["delegation.token.secret.key=of-this-test", "offsets.topic.num.partitions=1"]);
    let password = "a-password-of-this-test";
    let admin = |line: &str| cluster.admin(&line.to_list(), password);
    check(
        &admin,
        "user create ann --password-file - => user list
         user create ann
         user set ann --password-file - --iterations 4096 => user describe ann
         user key create ann --id KEY1 --secret-file - => user key list
         user key create ann --id KEY1 --secret-file -
         user key delete KEY1 => user key describe KEY1
         user key delete KEY1
         topic create t => topic list
         group reset-offsets g -t t --to 0 => group list
         acl create --allow-principal User:ann -t t --group g --operation Describe => acl list
         token create => token list",
    );
    let file = cluster.client_file("ann", "SCRAM-SHA-256", "ann", password);
    check(
        &|line| cluster.client(&file, &line.to_list(), ""),
        "topic delete t
         topic delete-records t --before 0
         produce t -v 1
         group delete g
         user set bob
         partition elect preferred t",
    );
    let tokens = admin("token list").out();
    let hmac = tokens.split_whitespace().last().unwrap();
    let lines = format!(
        "token renew {hmac} --for 1h => token list
         token delete {hmac} => token list
         token delete {hmac}
         acl delete --allow-principal User:ann -t t --operation Describe => acl list
         user delete ann => user list"
    );
    check(&admin, &lines);
}

#[test]
fn a_dry_run_of_verify_reads_no_records() {
    let node = Node::start(&[]);
    run_beside(&node, "produce t -v 1").out();
    let preview = run_beside(&node, "partition verify t --dry-run");
    assert!(preview.err.contains("checked 0 bytes") && preview.out().contains("unchecked"));
    assert!(run_beside(&node, "partition verify t").out().contains("intact"));
}
