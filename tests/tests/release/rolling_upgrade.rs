//! Follows `docs/operating/upgrade.md` on three nodes under load: an upgrade, a rollback, a second upgrade, and the new
//! feature levels. No record may be lost or duplicated. `make upgrade` builds the earlier release and runs this test.

mod workload;

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use tests::command::{stdout, weir, weir_command};
use tests::process::{CLUSTER_ID, Node, runtimes, weir_binary};
use tests::wait::WAIT;
use workload::Workload;

const SETTINGS: &[&str] = &[
    CLUSTER_ID,
    "group.initial.rebalance.delay.ms=0",
    "log.initial.task.delay.ms=0",
    "log.retention.check.interval.ms=500",
    "min.insync.replicas=2",
    "offsets.topic.num.partitions=3",
    "offsets.topic.replication.factor=3",
    "remote.log.manager.task.interval.ms=200",
    "remote.log.storage.system.enable=true",
    "share.coordinator.state.topic.num.partitions=3",
    "share.coordinator.state.topic.replication.factor=3",
    "transaction.state.log.num.partitions=3",
    "transaction.state.log.replication.factor=3",
    "weir.remote.backup.interval.ms=1000",
];
const FINALIZE: &str = "cluster features set metadata.version=4.4 transaction.version=2 share.version=2 \
    streams.version=1 weir.version=4";

#[test]
#[ignore = "needs the binary of an earlier release in RELEASED_WEIR; run `make upgrade`"]
fn an_upgrade_and_its_rollback_lose_and_duplicate_nothing() {
    let old =
        std::fs::canonicalize(std::env::var_os("RELEASED_WEIR").expect("RELEASED_WEIR is set")).unwrap();
    let new = weir_binary();
    assert!(["java", "librdkafka", "kcat"].into_iter().all(runtimes::have));
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("weir.remote.storage.url=file://{}", bucket.path().display());
    let mut nodes = Node::unstarted(3, &[SETTINGS, &[&url]].concat());
    for node in &mut nodes {
        stdout(&node.command().arg("--check").output().unwrap());
        node.binary.clone_from(&old);
    }
    Node::launch_all(&mut nodes);
    let bootstrap = Node::bootstrap_of(&nodes);
    let mut workload = Workload::start(&nodes);
    let release = stdout(&Command::new(&old).arg("--version").output().unwrap());

    workload.run_during("the old release", || ());
    workload.run_during("the upgrade", || restart_all(&mut nodes, &new));
    workload.run_during("the rollback", || restart_all(&mut nodes, &old));
    // The old release reads the objects that the new one has written.
    workload.read_tiered();
    workload.run_during("the second upgrade", || restart_all(&mut nodes, &new));
    assert_eq!(has_marked_store(&bootstrap), !release.starts_with("weir 0.1"));
    workload.run_during("the new feature levels", || {
        let dry_run = || weir(&bootstrap, &format!("{FINALIZE} --dry-run"));
        WAIT.until_value("all nodes support the levels", dry_run, |output| output.code == 0);
        weir(&bootstrap, FINALIZE).out();
        WAIT.until("the store is marked", || has_marked_store(&bootstrap));
    });
    workload.run_during("a restart at the new levels", || restart_all(&mut nodes, &new));
    workload.verify();
    for log in nodes.iter().map(Node::log) {
        assert!(!log.contains("panicked"), "{log}");
        log.lines().filter(|line| line.contains(" ERROR ")).for_each(|line| println!("{line}"));
    }
}

/// A broker records the id of the store when `weir.version` reaches 2.
fn has_marked_store(bootstrap: &str) -> bool {
    weir(bootstrap, "config describe broker default").out().contains("weir.remote.storage.id")
}

/// Restarts each node with `binary` when `weir cluster rolling-restart` requests it.
fn restart_all(nodes: &mut [Node], binary: &Path) {
    let bootstrap = Node::bootstrap_of(nodes);
    let mut command = weir_command(&bootstrap, "cluster rolling-restart --pause 2 --timeout 120");
    let mut restart = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let mut restarted = 0;
    for line in BufReader::new(restart.stderr.take().unwrap()).lines().map(Result::unwrap) {
        println!("  {line}");
        if !line.contains("restart it now") {
            continue;
        }
        if nodes.iter().any(|node| node.binary != weir_binary()) {
            let output = weir(&bootstrap, FINALIZE);
            assert!(output.code == 1 && output.err.contains("weir.version"), "an old node runs: {output:?}");
        }
        let node = nodes.iter_mut().find(|node| line.starts_with(&format!("node {} ", node.id()))).unwrap();
        assert_eq!(node.stop(), Some(0));
        binary.clone_into(&mut node.binary);
        node.launch();
        restarted += 1;
    }
    assert!(restart.wait().unwrap().success());
    assert_eq!(restarted, nodes.len());
}
