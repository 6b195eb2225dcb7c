//! Tests that this version reads all data written by released versions of Weir.
//!
//! `tests/released/RELEASE/` has an archive of each kind of directory, with a description of its contents. `make
//! released RELEASE=name` creates them with the current binary. Run it for each release that changes a format.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tests::archive::{pack, unpack};
use tests::member;
use tests::process::{CLUSTER_ID, Node, root, runtimes, weir_binary};

/// Stored times grow old, and nothing may expire by them before it was looked at.
const SETTINGS: &[&str] = &[CLUSTER_ID, "log.retention.ms=-1", "offsets.retention.minutes=2147483647"];

/// A kind of directory: its name, the number of nodes, and how they ended.
struct Kind {
    name: &'static str,
    nodes: u32,
    end: fn(&mut Node),
    /// The archive also has a bucket with remote records.
    is_tiered: bool,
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
        Node::unstarted(self.nodes, &[SETTINGS, if self.is_tiered { &tiering } else { &[] }].concat())
    }
}

const KINDS: &[Kind] = &[
    Kind { name: "one", nodes: 1, end: |node| assert_eq!(node.stop(), Some(0)), is_tiered: false },
    Kind { name: "killed", nodes: 1, end: Node::kill, is_tiered: false },
    Kind { name: "three", nodes: 3, end: |node| assert_eq!(node.stop(), Some(0)), is_tiered: false },
    Kind { name: "tiered", nodes: 1, end: Node::kill, is_tiered: true },
];

#[test]
fn directories_of_released_versions_open_whole() {
    if let Ok(release) = std::env::var("RELEASED") {
        return KINDS.iter().for_each(|kind| write(&root().join("tests/released").join(&release), kind));
    }
    let mut opened = 0;
    for release in std::fs::read_dir(root().join("tests/released")).expect("directories are kept") {
        let release = release.expect("it can be listed").path();
        for kind in KINDS.iter().filter(|kind| archive(&release, kind).exists()) {
            open(&release, kind);
            opened += 1;
        }
    }
    assert!(opened >= KINDS.len(), "{opened} directories were opened");
}

fn archive(release: &Path, kind: &Kind) -> PathBuf {
    release.join(format!("{}.tar.gz", kind.name))
}

/// Opens a stored directory twice: what the first start rewrote must open as well.
fn open(release: &Path, kind: &Kind) {
    let what = format!("{} of {}", kind.name, release.display());
    let expected =
        std::fs::read_to_string(release.join(format!("{}.json", kind.name))).expect("what was in it");
    let expected: Value = serde_json::from_str(&expected).expect("JSON");
    let bucket = tempfile::tempdir().expect("a temporary directory");
    if kind.is_tiered {
        unpack(&archive(release, kind), Some("bucket"), bucket.path());
    }
    let mut nodes = kind.unstarted(bucket.path());
    for node in &nodes {
        let folder = format!("node-{}", node.id());
        unpack(&archive(release, kind), Some(&folder), node.dir.path());
    }
    for start in ["first", "second"] {
        Node::launch_all(&mut nodes);
        assert_eq!(contents(&nodes[0]), expected, "{what}, after its {start} start");
        if start == "first" {
            finalize(&nodes[0]);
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

/// Raises the feature levels as an operator does after an upgrade, and lowers `transaction.version` again.
fn finalize(node: &Node) {
    let latest = format!("metadata.version={}", metadata::MetadataVersion::LATEST.level());
    let deadline = Instant::now() + Duration::from_secs(60);
    for level in [&latest, "transaction.version=2", "transaction.version=1"] {
        // A controller may not have registered the features of this release yet.
        loop {
            let output = node.weir(&["cluster", "features", "set", level]);
            if output.status.success() {
                break;
            }
            assert!(Instant::now() < deadline, "{level}: {output:?}");
        }
    }
}

fn write(release: &Path, kind: &Kind) {
    std::fs::create_dir_all(release).expect("it can be made");
    let all = tempfile::tempdir().expect("a temporary directory");
    let bucket = all.path().join("bucket");
    std::fs::create_dir(&bucket).expect("it is new");
    let mut nodes = kind.unstarted(&bucket);
    Node::launch_all(&mut nodes);
    fill(&nodes[0], kind.nodes);
    if kind.is_tiered {
        fill_bucket(&nodes[0]);
    }
    let contents = serde_json::to_string_pretty(&contents(&nodes[0])).expect("it is JSON");
    std::fs::write(release.join(format!("{}.json", kind.name)), contents + "\n").expect("it can be written");
    nodes.iter_mut().for_each(kind.end);
    for node in &nodes {
        let to = all.path().join(format!("node-{}", node.id()));
        std::fs::create_dir(&to).expect("it is new");
        std::fs::rename(node.data(), to.join("data")).expect("both are temporary directories");
    }
    pack(all.path(), &archive(release, kind));
}

/// Gives a node everything that a release keeps: records of every compression with keys and headers, by both kinds of time,
/// in several segments, deleted ones, a deleted topic, configs of all kinds, offsets and members of groups.
fn fill(node: &Node, replicas: u32) {
    let do_it = |args: &[&str], input: &str| {
        let mut command = Command::new(weir_binary());
        command.env("WEIR_BOOTSTRAP", node.bootstrap()).args(args);
        runtimes::run(command, input.as_bytes())
    };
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
    let weir = |args: &[&str], input: &str| {
        let mut command = Command::new(weir_binary());
        command.env("WEIR_BOOTSTRAP", node.bootstrap()).args(args);
        runtimes::run(command, input.as_bytes())
    };
    let deadline = Instant::now() + Duration::from_secs(60);
    for topic in ["tiered", "tiered-gone"] {
        let configs = ["remote.storage.enable=true", "local.retention.bytes=1", "segment.bytes=1048576"];
        weir(
            &[&["topic", "create", topic][..], &configs.map(|config| ["--config", config]).concat()].concat(),
            "",
        );
        for part in 0..3 {
            let lines: String = (0..4).map(|n| format!("{part}.{n} {}\n", "-".repeat(200_000))).collect();
            weir(&["produce", topic, "-z", "none"], &lines);
        }
        while weir(&["topic", "describe", topic, "-o", "json"], "").contains("\"local_start_offset\": 0") {
            assert!(Instant::now() < deadline, "{topic} stays on the disk");
        }
    }
    weir(&["topic", "delete", "tiered-gone"], "");
}

/// What clients find, in the fields that every release tells.
fn contents(node: &Node) -> Value {
    let lines = |args: &[&str]| -> Vec<Value> {
        let mut command = Command::new(weir_binary());
        command.env("WEIR_BOOTSTRAP", node.bootstrap()).args(args).args(["-o", "json"]);
        let told = runtimes::run(command, b"");
        let values = serde_json::Deserializer::from_str(&told).into_iter::<Value>();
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
    let topics = rows(&["topic", "list"], &["topic", "id", "partitions"]);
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
    let told = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(
        !refused.status.success() && told.contains("meta.properties") && told.contains("newer release"),
        "{told}"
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
