//! Tests `weir topic restore`, `weir cluster restore` and the deletion of topics from a bucket that is a directory.

mod backups;
mod bundles;
mod compacted;
mod deliveries;
mod lost_objects;
mod points;
mod recovery;
#[allow(dead_code)] // Other tests use the rest.
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::ids::ProducerId;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{EndTxnRequest, InitProducerIdRequest, ProduceRequest};
use protocol::{Records, Str, Uuid};
use serde_json::{Value, json};
use tests::process::{CLUSTER_ID, Node};
use tests::wait::LONG_WAIT;
use tiered::backup::{Backup, ClusterState, GroupOffsets, PURGING};
use tiered::{Document, Manifest, SegmentIndex, TopicEntry};
use wire::client::{Cluster, ClusterOptions};

use tests::command::Cli;

const SETTINGS: &[&str] = &[
    "remote.log.storage.system.enable=true",
    "remote.log.manager.task.interval.ms=100",
    "weir.remote.backup.interval.ms=100",
    "offsets.topic.num.partitions=2",
    "offsets.topic.replication.factor=1",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
];
const OTHER_CLUSTER_ID: &str = "cluster.id=b3RoZXItY2x1c3Rlci1pZA";
const NO_GRACE: &str = "weir.remote.deleted.retention.ms=0";
/// Each record of `fill` takes more than half of a segment.
const TIERED: &str = "-c remote.storage.enable=true -c internal.segment.bytes=2048";

/// A running cluster and its directory in the bucket.
struct Site {
    nodes: Vec<Node>,
    cli: Cli,
    dir: PathBuf,
}

fn url(bucket: &Path) -> String {
    format!("file://{}", bucket.display())
}

fn read<D: Document>(path: &Path) -> Option<D> {
    Some(D::decode("test", &std::fs::read(path).ok()?).unwrap())
}

/// The files below a directory, with their inode numbers. The store replaces a file when it writes it.
fn files(dir: &Path) -> BTreeMap<PathBuf, u64> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => found.extend(files(&entry.path())),
            metadata => found.extend(metadata.map(|metadata| (entry.path(), metadata.ino()))),
        }
    }
    found
}

/// Without the progress, which brokers write regularly.
fn lasting_files(dir: &Path) -> BTreeMap<PathBuf, u64> {
    files(dir).into_iter().filter(|(path, _)| !path.parent().unwrap().ends_with("progress")).collect()
}

fn plant(path: &Path, bytes: &[u8]) {
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    let draft = path.with_extension("draft");
    std::fs::write(&draft, bytes).unwrap();
    std::fs::rename(draft, path).unwrap();
}

impl Site {
    /// The first setting is the cluster id.
    fn start(nodes: u32, bucket: &Path, settings: &[&str]) -> Site {
        let url = format!("weir.remote.storage.url={}", url(bucket));
        let nodes = Node::cluster(nodes, &[SETTINGS, &[&url], settings].concat());
        let dir = bucket.join(settings[0].strip_prefix("cluster.id=").unwrap());
        Site { cli: Cli(nodes[0].bootstrap()), nodes, dir }
    }

    fn weir(&self, line: &str) -> String {
        self.cli.run(line).out()
    }

    /// Returns the topic's directory in the bucket.
    fn create(&self, topic: &str, options: &str) -> PathBuf {
        let created = self.cli.rows(&format!("topic create {topic} {options}"), &["id"]);
        LONG_WAIT.until("the topic exists", || self.cli.run(&format!("topic offsets {topic}")).code == 0);
        self.dir.join("topics").join(created[0][0].as_str().unwrap())
    }

    /// Writes records that each begin a segment, unless only small ones precede them.
    fn fill(&self, topic: &str, partition: i32, count: usize) {
        for number in 0..count {
            self.weir(&format!("produce {topic} -p {partition} -k : -H h=v -v key{number}:{number:01200}"));
        }
    }

    /// A tiered topic with two partitions. The bucket has the first three of the four records of partition 0.
    fn create_filled(&self, topic: &str) -> PathBuf {
        let dir = self.create(topic, &format!("-p 2 {TIERED}"));
        self.fill(topic, 0, 4);
        wait_for_copy(&dir, 0, 3);
        LONG_WAIT.until("the entry has a lineage", || {
            read::<TopicEntry>(&dir.join("topic")).unwrap().lineage.is_some()
        });
        dir
    }

    /// All fields of all records, except the topic's name.
    fn records(&self, topic: &str, options: &str) -> Vec<Value> {
        let lines = self.weir(&format!("consume {topic} --from earliest -e -o json {options}"));
        let mut records: Vec<Value> = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        records.iter_mut().for_each(|record| record["topic"] = Value::Null);
        records
    }

    fn committed_offsets(&self, topic: &str) -> Vec<i64> {
        self.records(topic, "-p 0 --read-committed").iter().map(|r| r["offset"].as_i64().unwrap()).collect()
    }

    /// Writes an aborted transaction at offset 0, a committed one at 1, and two large records. Only the last of those
    /// and the markers stay in the active segment.
    fn write_open_transactions(&self, topic: &str, dir: &Path) {
        let (aborted, committed) =
            (Transaction::begin(self, topic, "a"), Transaction::begin(self, topic, "c"));
        self.fill(topic, 0, 2);
        aborted.end(false);
        committed.end(true);
        wait_for_copy(dir, 0, 3);
    }

    fn lineage(&self) -> String {
        let topics = self.cli.rows("topic list --internal", &["topic", "id"]);
        let offsets = topics.as_array().unwrap().iter().find(|row| row[0] == "__consumer_offsets");
        offsets.unwrap()[1].as_str().unwrap().to_owned()
    }

    /// Deletes a new topic and waits until its objects are gone, which takes several rounds over all directories.
    fn purge_a_topic(&self) -> PathBuf {
        let dir = self.create_filled("short-lived");
        self.weir("topic delete short-lived");
        LONG_WAIT.until("the objects are deleted", || files(&dir).is_empty());
        dir
    }

    fn wait_for_backup(&self, topics: usize, groups: usize) {
        LONG_WAIT.until("the backup is complete", || {
            let paths: Vec<PathBuf> = files(&self.dir.join("backups")).into_keys().collect();
            let named =
                |names: &'static [&str]| paths.iter().filter(|p| names.iter().any(|n| p.ends_with(n)));
            let shards = named(&["offsets-0", "offsets-1"]).filter_map(|p| read::<Backup<GroupOffsets>>(p));
            let mut clusters = named(&["cluster"]).filter_map(|path| read::<Backup<ClusterState>>(path));
            shards.map(|shard| shard.state.groups.len()).sum::<usize>() == groups
                && clusters.any(|cluster| cluster.state.topics.len() == topics)
        });
    }
}

fn wait_for_copy(dir: &Path, partition: i32, end: i64) {
    let path = dir.join(format!("{partition}/manifest"));
    LONG_WAIT
        .until("the segments are copied", || read::<Manifest>(&path).is_some_and(|found| found.end() == end));
}

fn wait_for_deleted_ms(dir: &Path) -> i64 {
    let deleted_ms = || read::<TopicEntry>(&dir.join("topic")).unwrap().deleted_ms;
    LONG_WAIT.until("the topic is marked as deleted", || deleted_ms().is_some());
    deleted_ms().unwrap()
}

/// An open transaction with one record in partition 0.
struct Transaction {
    runtime: tokio::runtime::Runtime,
    cluster: Cluster,
    end: EndTxnRequest,
}

impl Transaction {
    fn begin(site: &Site, topic: &str, id: &str) -> Transaction {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let options = ClusterOptions { retry_max: LONG_WAIT.timeout, ..Default::default() };
        let cluster =
            runtime.block_on(async { Cluster::new(&host::real::host(), [site.cli.0.clone()], options) });
        let (id, name) = (Str::from(id), Str::from(topic));
        let transactional_id = Some(id.clone());
        let init =
            InitProducerIdRequest { transactional_id, transaction_timeout_ms: 900_000, ..Default::default() };
        let call = cluster.call_transaction_coordinator(&id, &init, |response| response.error_code);
        let (_, producer) = runtime.block_on(call).unwrap();
        let (producer_id, producer_epoch) = (producer.producer_id, producer.producer_epoch);
        let mut batch = BatchBuilder::new(BatchOptions {
            transactional: true,
            producer_id: ProducerId(producer_id),
            producer_epoch,
            base_sequence: 0,
            ..Default::default()
        });
        batch.append(
            std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64,
            Some(id.as_bytes()),
            Some(id.as_bytes()),
            &[],
        );
        let records = Some(Records::from(batch.finish().to_bytes()));
        let partition_data = vec![PartitionProduceData { index: 0, records, ..Default::default() }];
        let produce = ProduceRequest {
            transactional_id: Some(id.clone()),
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![TopicProduceData { name, partition_data, ..Default::default() }],
        };
        // Version 12 adds the partition to the transaction.
        LONG_WAIT.until("the leader accepts the record", || {
            let brokers = runtime.block_on(cluster.refresh(Some(&[]))).unwrap().brokers;
            brokers.iter().any(|broker| {
                let node = cluster.broker(broker.node_id).unwrap();
                let response =
                    runtime.block_on(async { node.session().await?.call_up_to(12, &produce).await });
                response.unwrap().responses[0].partition_responses[0].error_code == 0
            })
        });
        let end = EndTxnRequest { transactional_id: id, producer_id, producer_epoch, ..Default::default() };
        Transaction { runtime, cluster, end }
    }

    fn end(self, committed: bool) {
        let request = EndTxnRequest { committed, ..self.end };
        let call =
            self.cluster.call_transaction_coordinator(&request.transactional_id, &request, |r| r.error_code);
        assert_eq!(self.runtime.block_on(call).unwrap().1.error_code, 0);
    }
}

#[test]
fn a_deleted_topic_is_restored_with_its_copied_records_and_settings() {
    let bucket = tempfile::tempdir().unwrap();
    let site = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    let throttle = "leader.replication.throttled.replicas";
    let dir = site.create("t", &format!("-p 2 {TIERED} -c {throttle}=0:1"));
    site.write_open_transactions("t", &dir);
    site.weir("topic alter t -p 3");
    site.weir("config set topic t retention.ms=-1");
    site.fill("t", 2, 6);
    site.weir("topic delete-records t -p 2 --before 2");
    wait_for_copy(&dir, 2, 5);
    LONG_WAIT.until("the bucket has the log start and the settings", || {
        read::<Manifest>(&dir.join("2/manifest")).unwrap().start() == 2
            && read::<TopicEntry>(&dir.join("topic")).unwrap().configs.contains_key("retention.ms")
    });
    let before = [site.records("t", "-p 0"), site.records("t", "-p 2")];
    site.cli.assert_fails("topic restore t", "no such deleted topic");

    site.weir("topic delete t");
    let deleted_ms = wait_for_deleted_ms(&dir);
    assert_eq!(site.cli.rows("topic restore --list", &["topic", "partitions"]), json!([["t", 3]]));
    let output = site.cli.run("topic restore t -o json");
    assert!(output.err.contains("only the records that were copied"), "{output:?}");
    assert!(output.err.contains("committed transactions were open"), "{output:?}");
    let report: Value = serde_json::from_str(&output.out()).unwrap();
    assert_eq!(
        (&report[0]["start_offsets"], &report[0]["end_offsets"]),
        (&json!([0, 0, 2]), &json!([5, 0, 5]))
    );
    let last_ms = before[0][2]["timestamp"].as_i64().unwrap();
    let around = [last_ms - 60_000, deleted_ms].map(protocol::calendar::in_utc);
    assert!((&*around[0]..=&*around[1]).contains(&report[0]["restored_until"].as_str().unwrap()), "{report}");
    assert!(wait_for_deleted_ms(&dir) > deleted_ms, "the grace period begins again");

    assert_eq!(site.records("t", "-p 0"), before[0][..3]);
    assert_eq!(site.records("t", "-p 2"), before[1][..3]);
    assert_eq!(site.committed_offsets("t"), [1, 2]);
    let configs = site.weir("config describe topic t");
    assert!(configs.contains("retention.ms") && !configs.contains(throttle), "{configs}");
    Transaction::begin(&site, "t", "a").end(true);
    LONG_WAIT.until("the new transaction is visible", || site.committed_offsets("t") == [1, 2, 5]);
    site.weir("topic alter t -p 4");
    (1..4).for_each(|partition| site.fill("t", partition, 1));

    // A second deleted topic of this name makes the name ambiguous.
    site.weir("topic delete t");
    site.create("t", "-p 1");
    site.cli.assert_fails("topic restore t", "select one with --id");
    let id = dir.file_name().unwrap().to_str().unwrap();
    site.cli.assert_fails(&format!("topic restore t --id {id}"), "never overwrites a topic");
    site.weir(&format!("topic restore t --id {id} --as first"));
    assert_eq!(site.records("first", "-p 0"), before[0][..3]);
}

#[test]
fn a_new_cluster_never_uses_the_producer_ids_of_a_lost_one() {
    let bucket = tempfile::tempdir().unwrap();
    let producer_id = || {
        let site = Site::start(1, bucket.path(), &[CLUSTER_ID]);
        site.create("t", TIERED);
        Transaction::begin(&site, "t", "a").end.producer_id
    };
    let (lost, new) = (producer_id(), producer_id());
    assert!(new > lost + 10_000, "{lost} and then {new}");
}

#[test]
fn an_interrupted_restore_resumes() {
    let bucket = tempfile::tempdir().unwrap();
    let mut site = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    let dir = site.create_filled("t");
    site.fill("t", 1, 3);
    wait_for_copy(&dir, 1, 2);
    let before = [site.records("t", "-p 0"), site.records("t", "-p 1")];
    site.weir("topic delete t");
    let name = read::<Manifest>(&dir.join("0/manifest")).unwrap().segments.pop().unwrap().name;
    let (object, aside) = (dir.join(format!("0/{name}.log")), bucket.path().join("aside"));
    std::fs::rename(&object, &aside).unwrap();
    site.cli.assert_fails("topic restore t", "run the command again to resume");

    let id = site.cli.rows("topic list", &["id"]);
    let target = site.dir.join("topics").join(id[0][0].as_str().unwrap());
    assert!(target.join("1/manifest").exists() && !target.join("0/manifest").exists());
    let mut copied = files(&target);
    copied.retain(|path, _| path.extension().is_some_and(|extension| extension == "log"));
    site.nodes[0].kill();
    site.nodes[0].launch();
    let early = site.nodes[0].weir(&["produce", "t", "-p", "0", "-v", "early", "--timeout", "1"]);
    assert!(!early.status.success(), "the partition waits for its records");

    std::fs::rename(&aside, &object).unwrap();
    let restore = || site.cli.rows("topic restore t", &["id", "end_offsets"]);
    assert_eq!(restore(), json!([[id[0][0], [3, 2]]]));
    let producers =
        |dir: &Path| read::<SegmentIndex>(&dir.join(format!("0/{name}.index"))).unwrap().producers;
    assert!(!producers(&dir).is_empty() && producers(&target).is_empty(), "producer ids may be used again");
    let after = files(&target);
    assert!(copied.iter().all(|(path, inode)| after.get(path) == Some(inode)), "nothing is copied twice");
    assert_eq!(site.records("t", "-p 0"), before[0][..3]);
    assert_eq!(site.records("t", "-p 1"), before[1][..2]);
    site.fill("t", 0, 3);
    wait_for_copy(&target, 0, 5);
    assert_eq!(restore(), json!([[id[0][0], [3, 2]]]), "a finished restore only repeats its report");
}

#[test]
fn objects_are_deleted_after_the_grace_period_and_only_on_evidence() {
    let bucket = tempfile::tempdir().unwrap();
    let mut site = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    let (live, deleted) = (site.create_filled("live"), site.create_filled("deleted"));
    let lineage = Some(site.lineage());
    let entry = TopicEntry { name: "x".into(), partitions: 1, lineage, ..Default::default() };
    let planted = |id, entry: Option<TopicEntry>| {
        let dir = site.dir.join("topics").join(Uuid(id).to_string());
        let draft = bucket.path().join("draft");
        entry.inspect(|entry| plant(&draft.join("topic"), &entry.encode()));
        plant(&draft.join("0/a.log"), b"records");
        std::fs::rename(draft, &dir).unwrap();
        dir
    };
    let ahead = planted(101, Some(TopicEntry { metadata_offset: i64::MAX, ..entry.clone() }));
    let without_lineage = planted(102, Some(TopicEntry { lineage: None, ..entry.clone() }));
    let without_entry = planted(103, None);
    // Controllers from an older backup have never heard of this topic, and their log has passed its offset.
    let forgotten = planted(105, Some(entry.clone()));
    let half_purged = planted(104, Some(TopicEntry { deleted_ms: Some(PURGING), ..entry }));
    let deleted_unseen = site.create_filled("unseen");
    let kept = || [&live, &ahead, &without_lineage, &without_entry, &forgotten].map(|dir| files(dir).len());
    let kept_before = kept();

    // The broker sees this deletion, so the entry needs no lineage.
    let path = deleted.join("topic");
    plant(&path, &TopicEntry { lineage: None, ..read(&path).unwrap() }.encode());
    let objects = files(&deleted).len();
    site.weir("topic delete deleted");
    wait_for_deleted_ms(&deleted);
    LONG_WAIT.until("the interrupted purge is finished", || files(&half_purged).is_empty());

    // This topic is deleted while the store is unavailable, and the broker restarts before it is back.
    let aside = tempfile::tempdir().unwrap();
    std::fs::rename(bucket.path(), aside.path().join("bucket")).unwrap();
    site.weir("topic delete unseen");
    LONG_WAIT.until("the broker reports the store", || {
        site.nodes[0].log().contains("cannot update or delete topics")
    });
    site.nodes[0].kill();
    std::fs::rename(aside.path().join("bucket"), bucket.path()).unwrap();
    site.nodes[0].launch();
    wait_for_deleted_ms(&deleted_unseen);
    assert_eq!(files(&deleted).len(), objects);

    site.weir(&format!("config set broker default {NO_GRACE}"));
    LONG_WAIT
        .until("the objects are deleted", || files(&deleted).is_empty() && files(&deleted_unseen).is_empty());
    site.cli.assert_fails("topic restore deleted", "no such deleted topic");
    site.nodes[0].kill();
    plant(&deleted.join("0/late.log"), b"from a former leader");
    site.nodes[0].launch();
    LONG_WAIT.until("the late object is deleted", || files(&deleted).is_empty());
    assert_eq!(kept(), kept_before);
    assert_eq!(read::<TopicEntry>(&forgotten.join("topic")).unwrap().deleted_ms, None);
    assert_eq!(read::<TopicEntry>(&ahead.join("topic")).unwrap().deleted_ms, None);
}

#[test]
fn two_clusters_share_a_bucket_and_a_drill_does_not_change_its_source() {
    let bucket = tempfile::tempdir().unwrap();
    let one = Site::start(1, bucket.path(), &[CLUSTER_ID, NO_GRACE]);
    let other = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID, NO_GRACE]);
    one.create_filled("t");
    one.create_filled("taken");
    one.wait_for_backup(2, 0);
    one.cli.assert_fails("cluster restore", "no backup of another cluster");
    let source = lasting_files(&one.dir);
    other.create_filled("taken");
    other.purge_a_topic();

    other.cli.assert_fails("cluster restore --from file:///elsewhere", "copies only within one location");
    other.cli.assert_fails("cluster restore --source unknown", "no backup of cluster unknown");
    let own = other.records("taken", "-p 0");
    other.cli.assert_fails("cluster restore", "topic taken exists and was not changed");
    assert_eq!(other.records("taken", "-p 0"), own);
    assert_eq!(other.records("t", "-p 0"), one.records("t", "-p 0")[..3]);
    let copy = other.cli.rows("topic list", &["id"]);
    other.weir("topic delete t");
    let copy = other.dir.join("topics").join(copy[0][0].as_str().unwrap());
    LONG_WAIT.until("the copy is deleted", || files(&copy).is_empty());
    assert_eq!(
        lasting_files(&one.dir),
        source,
        "an idle cluster writes only its progress, and the other one only reads"
    );

    let third = Site::start(1, bucket.path(), &["cluster.id=dGhpcmQtY2x1c3Rlci1pZA"]);
    third.cli.assert_fails("cluster restore", "the backups of several clusters");
    third
        .weir(&format!("cluster restore --source {}", OTHER_CLUSTER_ID.strip_prefix("cluster.id=").unwrap()));
    assert_eq!(third.records("taken", "-p 0"), own[..3]);
}

/// Returns the records of the tiered topic `t`, and the objects of the cluster.
fn lose_a_cluster(bucket: &Path) -> (Vec<Value>, BTreeMap<PathBuf, u64>) {
    let mut lost = Site::start(3, bucket, &[CLUSTER_ID]);
    lost.weir("config set broker default log.retention.ms=-1");
    lost.weir("config set group inside consumer.session.timeout.ms=50000");
    let dir = lost.create("t", &format!("-p 2 -r 3 {TIERED}"));
    lost.write_open_transactions("t", &dir);
    lost.create("plain", "-p 3 -r 1 -c cleanup.policy=compact");
    lost.fill("plain", 0, 1);
    for reset in ["inside --to-offset 2", "beyond -t plain:0 --to-latest", "queue --share --to-offset 1"] {
        lost.weir(&format!("group reset-offsets {reset} -t t:0 --execute"));
    }
    lost.wait_for_backup(2, 3);
    let records = lost.records("t", "-p 0");
    lost.nodes.iter_mut().for_each(Node::kill);
    (records, files(bucket))
}

#[test]
fn a_broker_that_is_down_during_a_restore_gets_its_replicas() {
    let bucket = tempfile::tempdir().unwrap();
    let (records, _) = lose_a_cluster(bucket.path());
    let mut site = Site::start(3, bucket.path(), &[OTHER_CLUSTER_ID, "offsets.topic.replication.factor=3"]);
    site.nodes[2].stop();
    LONG_WAIT.until("the broker is fenced", || site.weir("cluster describe").contains(" true "));
    site.weir("cluster restore");
    assert_eq!(site.records("t", "-p 0"), records[..3]);
    site.nodes[2].launch();
    site.weir("broker wait 3");
    let topics = site.cli.rows("topic list", &["topic", "replication_factor"]);
    assert_eq!(topics, json!([["plain", 1], ["t", 3]]));
}

#[test]
fn a_cluster_with_the_id_of_a_lost_one_deletes_nothing_and_restores_it() {
    let bucket = tempfile::tempdir().unwrap();
    let (records, objects) = lose_a_cluster(bucket.path());
    let mut site = Site::start(3, bucket.path(), &[CLUSTER_ID, NO_GRACE]);
    // This cluster's metadata log grows beyond the offsets in the entries of the lost one.
    site.create("many", "-p 100 -r 1");
    site.weir("topic delete many");
    site.purge_a_topic();
    assert_eq!(site.cli.rows("topic restore --list", &["topic"]), json!([]));

    let restore = format!("cluster restore --from {}/ -o json", url(bucket.path()));
    site.weir(&format!("{restore} --dry-run"));
    assert_eq!(site.cli.rows("topic list", &["topic"]), json!([]));
    let output = site.cli.run(&restore);
    assert!(output.err.contains("topics without tiered storage come back empty: plain"), "{output:?}");
    let report: Value = serde_json::from_str(&output.out()).unwrap();
    assert_eq!((&report["groups"], &report["topics"][1]["end_offsets"]), (&json!(3), &json!([5, 0])));
    assert!(report["restored_until"].is_string(), "{report}");
    let topics = site.cli.rows("topic list", &["topic", "partitions", "replication_factor"]);
    assert_eq!(topics, json!([["plain", 3, 1], ["t", 2, 3]]));
    assert_eq!(site.records("t", "-p 0"), records[..3]);
    assert_eq!(site.committed_offsets("t"), [1, 2]);
    for (entity, value) in [("topic plain", "compact"), ("broker default", "-1"), ("group inside", "50000")] {
        assert!(site.weir(&format!("config describe {entity}")).contains(value), "{entity}");
    }
    let offsets =
        |group: &str| site.cli.rows(&format!("group describe {group}"), &["topic", "current_offset"]);
    assert_eq!(offsets("inside"), json!([["t", 2]]));
    assert_eq!(offsets("beyond"), json!([["plain", 0], ["t", 5]]));
    assert_eq!(offsets("queue"), json!([["t", 1]]));
    site.weir("group reset-offsets inside -t t:0 --to-offset 1 --execute");
    site.weir(&restore);
    assert_eq!(offsets("inside"), json!([["t", 1]]), "a second run keeps committed offsets");

    // No replica may take the first batches of new producers for duplicates.
    site.fill("t", 0, 2);
    assert_eq!(site.committed_offsets("t"), [1, 2, 5, 6]);
    let (leader, _) = site.nodes[0].wait_for_leader("t", "all replicas are in sync", |(_, isr)| isr == 3);
    site.nodes[leader as usize - 1].stop();
    site.nodes[leader as usize - 1].launch();
    site.fill("t", 0, 2);
    assert_eq!(site.committed_offsets("t"), [1, 2, 5, 6, 7, 8]);
    let after = files(bucket.path());
    assert!(objects.iter().all(|(path, inode)| after.get(path) == Some(inode)), "the lost cluster is intact");

    // The cluster id now has two lineages.
    let small = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID]);
    let restore = format!("cluster restore --source {}", report["source"].as_str().unwrap());
    small.cli.assert_fails(&restore, "the backups of several clusters");
    small.weir(&format!("{restore}/{}", report["lineage"].as_str().unwrap()));
    assert_eq!(small.cli.rows("topic list", &["replication_factor"]), json!([[1], [1]]));
    assert_eq!(small.records("t", "-p 0"), records[..3]);
}
