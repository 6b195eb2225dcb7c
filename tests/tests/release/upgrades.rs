//! Tests that this version reads all data written by released versions of Weir.
//!
//! `tests/released/RELEASE/` has an archive of each kind of directory, with a description of its contents. `make
//! released RELEASE=name` creates them with the current binary. Run it for each release that changes a format. With
//! `RELEASED_WEIR=path`, the nodes run that binary instead.

mod groups;
mod log_ins;
mod mirrors;
mod services;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use tests::archive::{pack, unpack};
use tests::command::{weir, weir_with_input};
use tests::member;
use tests::process::{CLUSTER_ID, Node, root};
use tests::wait::WAIT;

/// Stored times grow old, and nothing may expire by them before it was looked at.
const SETTINGS: &[&str] = &[CLUSTER_ID, "log.retention.ms=-1", "offsets.retention.minutes=2147483647"];

/// A kind of directory: its name, the number of nodes, and how they ended.
struct Kind {
    name: &'static str,
    nodes: u32,
    end: fn(&mut Node),
    /// The archive also has a bucket with remote records.
    is_tiered: bool,
    /// The archive also has a share group, a streams group and log-ins of the console.
    has_sessions: bool,
}

impl Kind {
    /// `bucket` is the directory of the object store.
    fn unstarted(&self, bucket: &Path) -> Vec<Node> {
        let url = format!("weir.remote.storage.url=file://{}", bucket.display());
        let tiering = [
            &url,
            "remote.log.storage.system.enable=true",
            "remote.log.manager.task.interval.ms=200",
            "weir.remote.backup.interval.ms=200",
            "weir.remote.deleted.retention.ms=9000000000000",
        ];
        let mut nodes =
            Node::unstarted(self.nodes, &[SETTINGS, if self.is_tiered { &tiering } else { &[] }].concat());
        for node in nodes.iter_mut().filter(|_| self.has_sessions) {
            node.add_settings(groups::SETTINGS.map(str::to_owned));
            log_ins::require(node);
        }
        nodes
    }
}

const STOPPED: Kind = Kind {
    name: "one",
    nodes: 1,
    end: |node| assert_eq!(node.stop(), Some(0)),
    is_tiered: false,
    has_sessions: false,
};
const KINDS: &[Kind] = &[
    STOPPED,
    Kind { name: "killed", end: Node::kill, ..STOPPED },
    Kind { name: "three", nodes: 3, ..STOPPED },
    Kind { name: "tiered", end: Node::kill, is_tiered: true, ..STOPPED },
    Kind { name: "sessions", end: Node::kill, is_tiered: true, has_sessions: true, ..STOPPED },
];
/// It has other contents than `KINDS`, so the module `services` writes and checks it.
const SERVICES: Kind = Kind { name: "services", end: Node::kill, is_tiered: true, ..STOPPED };

#[test]
fn directories_of_released_versions_open_whole() {
    if let Ok(release) = std::env::var("RELEASED") {
        return KINDS.iter().for_each(|kind| write(&root().join("tests/released").join(&release), kind));
    }
    KINDS.iter().for_each(|kind| releases_with(kind).iter().for_each(|release| open(release, kind)));
}

#[test]
fn buckets_of_released_versions_restore_a_lost_cluster() {
    for kind in KINDS.iter().filter(|kind| kind.is_tiered) {
        releases_with(kind).iter().for_each(|release| restore(release, kind));
    }
}

#[test]
fn directories_of_released_services_open_whole() {
    match std::env::var("RELEASED") {
        Ok(release) => services::write(&root().join("tests/released").join(release)),
        Err(_) => releases_with(&SERVICES).iter().for_each(|release| services::open(release)),
    }
}

#[test]
fn buckets_of_released_services_restore_a_lost_cluster() {
    releases_with(&SERVICES).iter().for_each(|release| services::restore(release));
}

#[test]
fn directories_of_released_mirrors_and_pairs_continue() {
    match std::env::var("RELEASED") {
        Ok(release) => mirrors::write_mirrors(&root().join("tests/released").join(release)),
        Err(_) => releases_with(&mirrors::MIRRORS).iter().for_each(|release| mirrors::open_mirrors(release)),
    }
}

#[test]
fn directories_of_released_parcels_and_bundles_continue() {
    match std::env::var("RELEASED") {
        Ok(release) => mirrors::write_parcels(&root().join("tests/released").join(release)),
        Err(_) => releases_with(&mirrors::PARCELS).iter().for_each(|release| mirrors::open_parcels(release)),
    }
}

fn releases_with(kind: &Kind) -> Vec<PathBuf> {
    let all = std::fs::read_dir(root().join("tests/released")).expect("directories are kept");
    let mut releases: Vec<PathBuf> = all.map(|release| release.expect("it can be listed").path()).collect();
    releases.retain(|release| archive(release, kind).exists());
    assert!(!releases.is_empty(), "no release has the archive {}", kind.name);
    releases
}

/// What clients found in the archive, and the value of `sessions` if it has them.
fn description(release: &Path, kind: &Kind) -> (Value, Option<Value>) {
    let text = std::fs::read_to_string(release.join(format!("{}.json", kind.name))).expect("it exists");
    let mut contents: Value = serde_json::from_str(&text).expect("JSON");
    let sessions = contents.as_object_mut().expect("an object").remove("sessions");
    assert_eq!(sessions.is_some(), kind.has_sessions);
    (contents, sessions)
}

/// Starts an empty node beside the bucket of an archive.
fn restore(release: &Path, kind: &Kind) {
    let what = format!("{} of {}", kind.name, release.display());
    let (expected, _) = description(release, kind);
    let bucket = tempfile::tempdir().expect("a temporary directory");
    unpack(&archive(release, kind), Some("bucket"), bucket.path());
    let mut nodes = kind.unstarted(bucket.path());
    Node::launch_all(&mut nodes);
    weir(
        &nodes[0].bootstrap(),
        &["cluster", "restore", "--from", &format!("file://{}", bucket.path().display())],
    )
    .out();

    let found = contents(&nodes[0]);
    let column = |rows: &Value, field: &str| -> Vec<Value> {
        rows.as_array().expect("rows").iter().map(|row| row[field].clone()).collect()
    };
    let shape = |all: &Value| -> BTreeMap<String, Value> {
        let names = column(&all["topics"], "topic").into_iter().map(|name| name.to_string());
        names.zip(column(&all["topics"], "partitions")).collect()
    };
    assert_eq!(shape(&found), shape(&expected), "{what}");
    let [records, all] = [&found, &expected].map(|it| it["records"]["tiered"].as_array().expect("records"));
    assert!(records.len() >= 4 && all.starts_with(records), "{what}: {records:?}");
    if kind.has_sessions {
        groups::check_restored(&nodes[0]);
    }
}

fn archive(release: &Path, kind: &Kind) -> PathBuf {
    release.join(format!("{}.tar.gz", kind.name))
}

/// Opens a stored directory twice: what the first start rewrote must open as well.
fn open(release: &Path, kind: &Kind) {
    let what = format!("{} of {}", kind.name, release.display());
    let (expected, sessions) = description(release, kind);
    let bucket = tempfile::tempdir().expect("a temporary directory");
    if kind.is_tiered {
        unpack(&archive(release, kind), Some("bucket"), bucket.path());
    }
    let mut nodes = kind.unstarted(bucket.path());
    for node in &nodes {
        let folder = format!("node-{}", node.id());
        unpack(&archive(release, kind), Some(&folder), node.dir.path());
    }
    let mut stored_level = None;
    for start in ["first", "second"] {
        Node::launch_all(&mut nodes);
        let mut found = contents(&nodes[0]);
        let stored_level = *stored_level.get_or_insert_with(|| weir_version(&nodes[0]));
        if start == "second" && stored_level < 3 {
            take_balancer_mode(&mut found);
        }
        assert_eq!(found, expected, "{what}, after its {start} start");
        if let Some(sessions) = &sessions {
            assert_eq!(groups::describe(&nodes[0]), sessions["groups"], "{what}, after its {start} start");
            log_ins::check(&nodes[0], &sessions["cookies"]);
            if start == "second" {
                groups::resume(&nodes[0], &sessions["groups"]);
            }
        }
        if start == "first" {
            finalize(&nodes[0], stored_level);
        } else if kind.is_tiered {
            let restored = nodes[0].weir(&["topic", "restore", "tiered-gone"]);
            assert!(restored.status.success(), "{what}: {restored:?}");
            let records = &contents(&nodes[0])["records"]["tiered-gone"];
            assert!(records.as_array().is_some_and(|records| records.len() >= 4), "{what}: {records}");
        }
        for node in &mut nodes {
            assert_eq!(node.stop(), Some(0), "{what}: {}", node.log());
        }
    }
}

/// Raising `weir.version` to 3 stores the mode of an upgraded cluster.
fn take_balancer_mode(contents: &mut Value) {
    let configs = contents["configs"].as_array_mut().expect("rows");
    let modes: Vec<Value> = configs.extract_if(.., |row| row["config"] == "weir.balancer.mode").collect();
    assert!(!modes.is_empty() && modes.iter().all(|row| row["value"] == "propose"), "{modes:?}");
}

fn weir_version(node: &Node) -> i64 {
    let output = weir(&node.bootstrap(), "cluster features -o json").out();
    let levels: Value = serde_json::from_str(&output).expect("JSON");
    let rows = levels["features"].as_array().expect("rows");
    let row = rows.iter().find(|row| row["feature"] == "weir.version").expect("the node supports it");
    row["finalized"].as_i64().unwrap_or(0)
}

/// Raises the feature levels as an operator does after an upgrade, and lowers `transaction.version` again.
fn finalize(node: &Node, stored_level: i64) {
    let latest = format!("metadata.version={}", metadata::MetadataVersion::LATEST.level());
    let weir_levels = (stored_level.max(2)..=4).map(|level| format!("weir.version={level}"));
    let transaction_levels = [2, 1].map(|level| format!("transaction.version={level}"));
    for level in std::iter::once(latest).chain(weir_levels).chain(transaction_levels) {
        // A controller may not have registered the features of this release yet.
        let set = || node.weir(&["cluster", "features", "set", &level]);
        WAIT.until_value(&format!("{level} is set"), set, |output| output.status.success());
    }
}

fn write(release: &Path, kind: &Kind) {
    let all = tempfile::tempdir().expect("a temporary directory");
    let bucket = all.path().join("bucket");
    std::fs::create_dir(&bucket).expect("it is new");
    let mut nodes = kind.unstarted(&bucket);
    if let Some(binary) = std::env::var_os("RELEASED_WEIR") {
        nodes.iter_mut().for_each(|node| node.binary = PathBuf::from(&binary));
    }
    Node::launch_all(&mut nodes);
    fill(&nodes[0], kind.nodes);
    if kind.is_tiered {
        fill_bucket(&nodes[0]);
    }
    let sessions = kind.has_sessions.then(|| {
        groups::fill(&nodes[0]);
        await_backup(&nodes[0], &bucket);
        json!({"groups": groups::describe(&nodes[0]), "cookies": log_ins::fill(&nodes[0])})
    });
    let mut contents = contents(&nodes[0]);
    contents.as_object_mut().expect("an object").extend(sessions.map(|it| ("sessions".to_owned(), it)));
    save(release, kind, &contents, &mut nodes, all.path());
}

/// Ends the nodes, and writes the description and the archive. The directory `all` contains the bucket.
fn save(release: &Path, kind: &Kind, contents: &Value, nodes: &mut [Node], all: &Path) {
    std::fs::create_dir_all(release).expect("it can be made");
    let contents = serde_json::to_string_pretty(contents).expect("it is JSON");
    std::fs::write(release.join(format!("{}.json", kind.name)), contents + "\n").expect("it can be written");
    nodes.iter_mut().for_each(kind.end);
    for node in nodes {
        let to = all.join(format!("node-{}", node.id()));
        std::fs::create_dir(&to).expect("it is new");
        // RocksDB's messages name the temporary directory.
        drop(std::fs::remove_file(node.data().join("__cluster_metadata-0/weir/LOG")));
        std::fs::rename(node.data(), to.join("data")).expect("both are temporary directories");
    }
    pack(all, &archive(release, kind));
}

/// Returns after a whole backup that began after the call.
fn await_backup(node: &Node, bucket: &Path) {
    for group in ["first-mark", "second-mark"] {
        weir(
            &node.bootstrap(),
            &["group", "reset-offsets", group, "-t", "tiered", "--to-offset", "1", "--execute"],
        )
        .out();
        WAIT.until(&format!("the bucket has the offsets of {group}"), || {
            Command::new("grep").args(["-rqs", group]).arg(bucket).status().expect("grep runs").success()
        });
    }
}

/// Gives a node everything that a release keeps: records of every compression with keys and headers, by both kinds of time,
/// in several segments, deleted ones, a deleted topic, configs of all kinds, offsets and members of groups.
fn fill(node: &Node, replicas: u32) {
    let do_it = |args: &[&str], input: &str| weir_with_input(&node.bootstrap(), args, input).out();
    let replicas = replicas.to_string();
    let create = |topic: &str, partitions: &str, config: &str| {
        let shape = ["--partitions", partitions, "--replication-factor", &replicas, "--config", config];
        do_it(&[&["topic", "create", topic][..], &shape].concat(), "");
    };
    create("codecs", "2", "message.timestamp.type=CreateTime");
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let lines: String = (0..8).map(|n| format!("key {n}:{codec} {n} {}\n", "text ".repeat(40))).collect();
        do_it(&["produce", "codecs", "-z", codec, "-k", ":", "-H", "codec=x", "-H", "empty="], &lines);
    }
    create("appended", "1", "message.timestamp.type=LogAppendTime");
    do_it(&["produce", "appended"], "one\ntwo\nthree\n");
    create("segments", "1", "segment.bytes=1048576");
    for part in 0..3 {
        let lines: String = (0..3).map(|n| format!("{part}.{n} {}\n", "-".repeat(200_000))).collect();
        do_it(&["produce", "segments", "-z", "none"], &lines);
    }
    do_it(&["topic", "delete-records", "segments", "--before", "4"], "");
    create("gone", "1", "cleanup.policy=delete");
    do_it(&["produce", "gone"], "x\n");
    do_it(&["topic", "delete", "gone"], "");
    create("compacted", "3", "cleanup.policy=compact");
    do_it(&["produce", "compacted", "-k", "="], "a=1\nb=2\na=3\n");
    do_it(&["config", "set", "broker", "default", "log.cleaner.threads=2"], "");
    do_it(&["config", "set", "broker", "1", "num.io.threads=9"], "");
    do_it(&["config", "set", "group", "members", "consumer.session.timeout.ms=50000"], "");
    member::join(&node.bootstrap(), "members", "codecs");
    for (group, topic, offset) in
        [("billing", "codecs", "3"), ("audit", "appended", "2"), ("audit", "segments", "5")]
    {
        do_it(&["group", "reset-offsets", group, "-t", topic, "--to-offset", offset, "--execute"], "");
    }
}

/// Creates two topics whose first records are only in the bucket, and deletes one of them.
fn fill_bucket(node: &Node) {
    for topic in ["tiered", "tiered-gone"] {
        let configs = ["remote.storage.enable=true", "local.retention.bytes=1", "segment.bytes=1048576"];
        weir(
            &node.bootstrap(),
            &[&["topic", "create", topic][..], &configs.map(|config| ["--config", config]).concat()].concat(),
        )
        .out();
        for part in 0..3 {
            let lines: String = (0..4).map(|n| format!("{part}.{n} {}\n", "-".repeat(200_000))).collect();
            weir_with_input(&node.bootstrap(), &["produce", topic, "-z", "none"], lines).out();
        }
        WAIT.until(&format!("{topic} is deleted from the disk"), || {
            !weir(&node.bootstrap(), &["topic", "describe", topic, "-o", "json"])
                .out()
                .contains("\"local_start_offset\": 0")
        });
    }
    weir(&node.bootstrap(), &["topic", "delete", "tiered-gone"]).out();
}

/// The state that clients see, in the fields that every release reports.
fn contents(node: &Node) -> Value {
    let lines = |args: &[&str]| -> Vec<Value> {
        let output = weir(&node.bootstrap(), &[args, &["-o", "json"]].concat()).out();
        let values = serde_json::Deserializer::from_str(&output).into_iter::<Value>();
        values
            .flat_map(|value| match value.expect("JSON") {
                Value::Array(rows) => rows,
                row => vec![row],
            })
            .collect()
    };
    let pick = |row: &Value, fields: &[&str]| -> Value {
        fields
            .iter()
            .map(|field| ((*field).to_owned(), row[*field].clone()))
            .collect::<serde_json::Map<_, _>>()
            .into()
    };
    let rows = |args: &[&str], fields: &[&str]| -> Vec<Value> {
        let mut rows: Vec<Value> = lines(args).iter().map(|row| pick(row, fields)).collect();
        rows.sort_by_key(Value::to_string);
        rows
    };
    let mut topics = rows(&["topic", "list", "--internal"], &["topic", "id", "partitions"]);
    topics.retain(|row| row["topic"].as_str().and_then(protocol::InternalTopic::of).is_none());
    let mut records = BTreeMap::new();
    for topic in topics.iter().map(|t| t["topic"].as_str().expect("a name").to_owned()) {
        let mut all = lines(&["consume", &topic, "--from", "earliest", "--exit-at-end"]);
        all.sort_by_key(|r| (r["partition"].as_i64(), r["offset"].as_i64()));
        records.insert(topic, all.iter().map(shortened).collect::<Vec<_>>());
    }
    let is_stored = |row: &Value| row["source"].as_str().is_some_and(|source| source.starts_with("DYNAMIC"));
    let kinds = ["topic", "broker", "group"].iter();
    let configs = kinds.flat_map(|kind| {
        rows(&["config", "describe", kind], &["entity", "name", "config", "value", "source"])
    });
    // A broker records this id when `weir.version` reaches 2.
    let configs = configs.filter(|row| row["config"] != "weir.remote.storage.id");
    let configs: Vec<Value> = configs.filter(is_stored).collect();
    json!({
        "topics": topics,
        "records": records,
        "offsets": rows(&["group", "describe"], &["group", "topic", "partition", "current_offset"]),
        "configs": configs,
    })
}

/// A record in one line; of a long value its length and checksum.
fn shortened(record: &Value) -> String {
    let mut record = record.clone();
    if let Some(value) = record["value"].as_str().filter(|value| value.len() > 100) {
        record["value"] =
            json!(format!("{} bytes, crc32c {:08x}", value.len(), crc32c::crc32c(value.as_bytes())));
    }
    record.to_string()
}

/// What a later release will write into `meta.properties` when its format cannot be read here.
#[test]
fn a_directory_of_a_newer_format_is_refused_before_anything_is_touched() {
    let mut node = Node::start(&[]);
    fill(&node, 1);
    node.stop();
    let meta = node.data().join("meta.properties");
    let text = std::fs::read_to_string(&meta).expect("a directory has one");
    assert!(text.contains("version=1\n"), "{text}");
    std::fs::write(&meta, text.replace("version=1\n", "version=3\n")).expect("it can be written");
    let before = files(&node.data());
    let refused = node.command().output().expect("weir runs");
    let message = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(
        !refused.status.success() && message.contains("meta.properties") && message.contains("newer release"),
        "{message}"
    );
    assert_eq!(files(&node.data()), before);
}

/// Every file below a directory: its size, and the checksum of what is in it.
fn files(dir: &Path) -> BTreeMap<PathBuf, (usize, u32)> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).expect("it can be listed") {
        let path = entry.expect("it can be listed").path();
        if path.is_dir() {
            found.extend(files(&path));
        } else {
            let bytes = std::fs::read(&path).expect("it can be read");
            found.insert(path, (bytes.len(), crc32c::crc32c(&bytes)));
        }
    }
    found
}
