//! A mirror, a pair with saved records and a deleted topic, and replication and backups through a bucket.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use tests::archive::{pack, unpack};
use tests::command::Cli;
use tests::process::{Node, runtimes};
use tests::wait::{LONG_WAIT, ensure};

use super::{Kind, SETTINGS, STOPPED, archive, finalize, weir_version};

pub(super) const MIRRORS: Kind = Kind { name: "mirrors", ..STOPPED };
pub(super) const PARCELS: Kind = Kind { name: "parcels", ..STOPPED };

/// West has become the primary of east, and `third` has an ordinary mirror of it.
const CLUSTERS: [&str; 3] = ["east", "west", "third"];
const FOR_EVER: &str = "deleted.topics.grace.ms=9000000000000";

fn clusters() -> [Node; 3] {
    CLUSTERS.map(|name| {
        let id = format!("cluster.id=released-{name}");
        let settings = [&id, "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"];
        Node::unstarted(1, &[&SETTINGS[1..], &settings].concat()).remove(0)
    })
}

fn zones(count: u32, bucket: &Path) -> Vec<Node> {
    let url = format!("weir.remote.storage.url=file://{}", bucket.display());
    let settings = [
        &url,
        "broker.rack=zone-{id}",
        "remote.log.storage.system.enable=true",
        "weir.remote.copy.max.delay.ms=1000",
        "weir.remote.backup.interval.ms=200",
    ];
    Node::unstarted(count, &[SETTINGS, &settings].concat())
}

fn launch_released(nodes: &mut [Node]) {
    if let Some(binary) = std::env::var_os("RELEASED_WEIR") {
        nodes.iter_mut().for_each(|node| node.binary = binary.clone().into());
    }
    Node::launch_all(nodes);
}

/// Runs a command of the node's own release.
fn administer(node: &Node, line: &str) {
    let mut command = Command::new(&node.binary);
    command.args(["-b", &node.bootstrap()]).args(line.split(' '));
    runtimes::run(command, b"");
}

/// Counts records, because the markers of a replay take offsets too.
fn await_records(cli: &Cli, topic: &str, count: usize) {
    LONG_WAIT.until(&format!("{topic} has {count} records"), || {
        let output = cli.run(&format!("consume {topic} -f earliest -e"));
        ensure(output.out.lines().count() == count, format!("{output:?}"))
    });
}

fn save(nodes: &mut [Node], all: &Path, to: &Path) {
    nodes.iter_mut().for_each(Node::kill);
    for (index, node) in nodes.iter().enumerate() {
        // RocksDB's messages name the temporary directory.
        drop(std::fs::remove_file(node.data().join("__cluster_metadata-0/weir/LOG")));
        std::fs::create_dir(all.join(index.to_string())).unwrap();
        std::fs::rename(node.data(), all.join(format!("{index}/data"))).unwrap();
    }
    std::fs::create_dir_all(to.parent().unwrap()).unwrap();
    pack(all, to);
}

fn launch_saved(nodes: &mut [Node], from: &Path) {
    for (index, node) in nodes.iter().enumerate() {
        unpack(from, Some(&index.to_string()), node.dir.path());
    }
    Node::launch_all(nodes);
}

/// A file of client properties for the node.
fn link(node: &Node) -> String {
    let file = node.dir.path().join("link.properties");
    std::fs::write(&file, format!("bootstrap.servers={}", node.bootstrap())).unwrap();
    file.display().to_string()
}

pub(super) fn write_mirrors(release: &Path) {
    let mut nodes = clusters();
    launch_released(&mut nodes);
    let [east, west, third] = nodes.each_ref().map(|node| Cli(node.bootstrap()));
    for topic in ["t", "gone"] {
        east.create(topic, 1);
        east.produce(topic, 0..10);
    }
    administer(&nodes[1], &format!("mirror create dr --standby --from {}", link(&nodes[0])));
    ["t", "gone"].iter().for_each(|topic| await_records(&west, topic, 10));
    administer(&nodes[1], "mirror pause dr");
    east.produce("t", 10..14);
    administer(&nodes[1], "mirror failover dr --force --execute");
    administer(&nodes[1], "mirror rejoin dr --execute");
    administer(&nodes[0], &format!("config set mirror dr {FOR_EVER}"));
    administer(&nodes[1], "topic delete gone");
    // Before `weir.version` 4, the standby marks the copy. From then on, it keeps only the logs.
    let is_marked = || east.run("config describe topic gone").out.contains("deleted-at-");
    let has_only_logs = || east.run("storage stray list").out.contains(" deleted");
    LONG_WAIT.until("the standby has followed the deletion", || is_marked() || has_only_logs());
    administer(&nodes[2], &format!("mirror create old --topics t --from {}", link(&nodes[1])));
    await_records(&third, "t", 10);
    // When the archive is opened, these ports belong to other tests.
    for (node, mirror) in nodes.iter().zip(["dr", "dr", "old"]) {
        administer(node, &format!("config set mirror {mirror} bootstrap.servers=127.0.0.1:1"));
    }
    save(&mut nodes, tempfile::tempdir().unwrap().path(), &archive(release, &MIRRORS));
}

pub(super) fn open_mirrors(release: &Path) {
    let mut nodes = clusters();
    launch_saved(&mut nodes, &archive(release, &MIRRORS));
    let [east, west, third] = nodes.each_ref().map(|node| Cli(node.bootstrap()));
    for (cli, mirror, source) in [(&east, "dr", &west), (&west, "dr", &east), (&third, "old", &west)] {
        cli.run(&format!("config set mirror {mirror} bootstrap.servers={}", source.0)).out();
    }
    west.produce("t", 20..22);
    [&east, &third].iter().for_each(|cli| await_records(cli, "t", 12));
    nodes.iter().for_each(|node| finalize(node, weir_version(node)));

    west.run("mirror replay dr --execute").out();
    [&east, &third].iter().for_each(|cli| await_records(cli, "t", 16));
    east.run("config delete topic gone weir.mirror").out();
    third.run(&format!("mirror cutover old --still 1s --from {}", link(&nodes[1]))).out();
    east.run("mirror switchover dr --execute").out();
    for (cli, topic, count) in [(&east, "gone", 10), (&east, "t", 16), (&third, "t", 16)] {
        cli.produce(topic, 30..32);
        assert_eq!(cli.consume(&format!("{topic} -f earliest -e")).len(), count + 2);
    }
}

/// Writes to the topic `views` until a batch has gone through the bucket, and waits for its backup. Returns the number
/// of records in the topic.
fn write_through_bucket(nodes: &[Node], bucket: &Path) -> usize {
    let cli = Cli(Node::bootstrap_of(nodes));
    LONG_WAIT.until("a batch goes through the bucket", || {
        cli.produce("views", 0..2);
        nodes.iter().any(|node| node.sample("weir_replication_bytes_total{path=\"bucket\"}") > Some(0.0))
    });
    let count = cli.consume("views -f earliest -e").len();
    let check = format!("cluster restore --from file://{} --own --dry-run", bucket.display());
    LONG_WAIT.until("the backup has all records", || {
        let output = cli.run(&format!("{check} -o json"));
        let report: Value = serde_json::from_str(&output.out).unwrap_or_default();
        ensure(report["topics"][0]["end_offsets"] == json!([count / 2, count / 2]), format!("{output:?}"))
    });
    count
}

pub(super) fn write_parcels(release: &Path) {
    let all = tempfile::tempdir().unwrap();
    let bucket = all.path().join("bucket");
    std::fs::create_dir(&bucket).unwrap();
    let mut nodes = zones(3, &bucket);
    launch_released(&mut nodes);
    administer(
        &nodes[0],
        "topic create views -p 2 -r 3 -c weir.replication.via=bucket -c remote.storage.enable=true",
    );
    write_through_bucket(&nodes, &bucket);
    save(&mut nodes, all.path(), &archive(release, &PARCELS));
}

pub(super) fn open_parcels(release: &Path) {
    let bucket = tempfile::tempdir().unwrap();
    unpack(&archive(release, &PARCELS), Some("bucket"), bucket.path());
    let mut nodes = zones(3, bucket.path());
    launch_saved(&mut nodes, &archive(release, &PARCELS));
    let stored = Cli(nodes[0].bootstrap()).consume("views -f earliest -e").len();
    finalize(&nodes[0], weir_version(&nodes[0]));
    let count = write_through_bucket(&nodes, bucket.path());
    assert!(stored >= 2 && count > stored);

    nodes.iter_mut().for_each(Node::kill);
    let mut empty = zones(3, bucket.path());
    Node::launch_all(&mut empty);
    let cli = Cli(empty[0].bootstrap());
    cli.run(&format!("cluster restore --from file://{}", bucket.path().display())).out();
    assert_eq!(cli.consume("views -f earliest -e").len(), count);
}
