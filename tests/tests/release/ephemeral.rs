//! Tests `weir server --ephemeral`: its addresses, and that it leaves nothing behind.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use tests::command::{Cli, stdout};
use tests::process::{http, signal, wait_or_kill, weir_binary};
use tests::wait::{LONG_WAIT, WAIT};

const ADDRESSES: [&str; 4] = ["bootstrap_servers", "console_url", "schema_registry_url", "aws_endpoint_url"];

fn server(temporary: &Path) -> Command {
    let mut command = Command::new(weir_binary());
    command.args(["server", "--ephemeral"]).env("TMPDIR", temporary).current_dir(temporary);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    command
}

fn read_addresses(node: &mut Child) -> Value {
    let mut line = String::new();
    BufReader::new(node.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    serde_json::from_str(&line).unwrap()
}

fn port(addresses: &Value, name: &str) -> u16 {
    addresses[name].as_str().unwrap().split_once("127.0.0.1:").unwrap().1.parse().unwrap()
}

fn cli(addresses: &Value) -> Cli {
    Cli(addresses["bootstrap_servers"].as_str().unwrap().to_owned())
}

/// The number of entries in a directory, and of the processes that have it as their working directory.
fn entries_and_processes(temporary: &Path) -> (usize, usize) {
    let path = temporary.canonicalize().unwrap();
    let all = std::fs::read_dir("/proc").unwrap().flatten();
    let processes = all.filter(|entry| entry.path().join("cwd").read_link().is_ok_and(|dir| dir == path));
    (std::fs::read_dir(temporary).unwrap().count(), processes.count())
}

#[test]
fn fifty_nodes_that_start_together_do_not_collide() {
    let temporary = tempfile::tempdir().unwrap();
    let mut nodes: Vec<Child> = (0..50).map(|_| server(temporary.path()).spawn().unwrap()).collect();
    let mut ports = BTreeSet::new();
    for node in &mut nodes {
        let addresses = read_addresses(node);
        ports.extend(ADDRESSES.map(|name| port(&addresses, name)));
        assert_eq!(http(port(&addresses, "console_url"), "/readyz").unwrap().0, 200);
        cli(&addresses).run("topic create same-name").out();
    }
    assert_eq!((ports.len(), entries_and_processes(temporary.path())), (200, (50, 100)));
    nodes.iter_mut().for_each(|node| drop(node.stdin.take()));
    for node in &mut nodes {
        assert!(wait_or_kill(node, LONG_WAIT.timeout).success());
    }
    WAIT.until("nothing is left", || entries_and_processes(temporary.path()) == (0, 0));
}

#[test]
fn a_signal_removes_the_data_and_the_environment_cannot_move_it() {
    let temporary = tempfile::tempdir().unwrap();
    for name in ["-TERM", "-INT", "-KILL"] {
        let mut command = server(temporary.path());
        command.env("WEIR_METADATA_LOG_DIR", temporary.path().join("other"));
        let mut node = command.spawn().unwrap();
        let addresses = read_addresses(&mut node);
        let lake = format!("file://{}/deliveries/lake", addresses["directory"].as_str().unwrap());
        cli(&addresses).run("produce orders --value {}").out();
        cli(&addresses).run(&format!("delivery create lake -t orders --from earliest --to {lake}")).out();
        signal(node.id(), name);
        assert_eq!(wait_or_kill(&mut node, WAIT.timeout).success(), name != "-KILL");
        WAIT.until("nothing is left", || entries_and_processes(temporary.path()) == (0, 0));
    }
}

#[test]
fn a_delivery_takes_over_from_a_group_in_a_directory_with_special_characters() {
    let temporary = tempfile::TempDir::with_prefix("My Übung@2 50%").unwrap();
    let mut node = server(temporary.path()).spawn().unwrap();
    let addresses = read_addresses(&mut node);
    let (cli, directory) = (cli(&addresses), addresses["directory"].as_str().unwrap());
    let warns = |name: &str| {
        let mut create = cli.command(&format!("delivery create {name} -t orders --from group:g"));
        let output = create.arg(format!("--to=file://{directory}/deliveries/{name}")).output().unwrap();
        (stdout(&output) + &*String::from_utf8_lossy(&output.stderr)).contains("group g still has members")
    };
    cli.run("produce orders --value {}").out();
    cli.run("consume orders --group g --from earliest --max 1").out();
    assert!(!warns("first"));
    let mut member = cli.command("consume orders --group g --max 1").spawn().unwrap();
    WAIT.until("the member has joined", || cli.run("group list").out().contains("Stable"));
    assert!(warns("second"));
    cli.run("produce orders --value {}").out();
    assert!(wait_or_kill(&mut member, WAIT.timeout).success());
    drop(node.stdin.take());
    assert!(wait_or_kill(&mut node, WAIT.timeout).success());
}

#[test]
fn a_killed_test_process_or_group_leaves_no_node_and_no_directory() {
    let temporary = tempfile::tempdir().unwrap();
    for sign in ["", "-"] {
        let mut command = Command::new("bash");
        command.args(["-c", r#"exec 3> >(exec "$0" server --ephemeral); read -r"#]).arg(weir_binary());
        command.env("TMPDIR", temporary.path()).current_dir(temporary.path()).process_group(0);
        let mut test = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        read_addresses(&mut test);
        assert_eq!(entries_and_processes(temporary.path()), (1, 3));
        let kill = format!("kill -KILL -- {sign}{}", test.id());
        stdout(&Command::new("bash").args(["-c", &kill]).output().unwrap());
        test.wait().unwrap();
        WAIT.until("nothing is left", || entries_and_processes(temporary.path()) == (0, 0));
    }
}

#[test]
fn a_failed_start_names_its_cause_and_leaves_nothing() {
    let temporary = tempfile::tempdir().unwrap();
    let assert_fails = |command: &mut Command, cause: &str| {
        let output = command.stdin(Stdio::null()).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && output.stdout.is_empty() && error.contains(cause), "{output:?}");
        WAIT.until("nothing is left", || entries_and_processes(temporary.path()) == (0, 0));
    };
    assert_fails(&mut server(temporary.path()), "needs an open standard input");
    assert_fails(server(temporary.path()).args(["--set", "log.dirs=mine"]), "log.dirs cannot be set");
    assert_fails(server(temporary.path()).args(["--set", "num.partitions=many"]), "num.partitions");
    assert_fails(server(temporary.path()).args(["--config", "server.properties"]), "cannot be used with");
    let sasl = "--set=listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT";
    let options = [sasl, "--set=sasl.enabled.mechanisms=SCRAM-SHA-256"];
    assert_fails(server(temporary.path()).args(options), "; set inter.broker.listener.name");
    assert_fails(server(temporary.path()).env("TMPDIR", "missing"), "set TMPDIR");
    assert_fails(&mut server(tempfile::TempDir::with_prefix("a,b").unwrap().path()), "has a comma");
}
