//! Tests the backup of compacted topics.

use tests::wait::LONG_WAIT;

use super::points::{moment, wait_for_point};
use super::*;

const BACKED_UP: &str = "-c cleanup.policy=compact -c weir.remote.backup.enable=true";
const EAGER: &str = "-c internal.segment.bytes=100 -c min.cleanable.dirty.ratio=0";
const CLEANER: &str = "log.cleaner.backoff.ms=100";

impl Site {
    fn set(&self, topic: &str, pairs: &[&str]) {
        pairs.iter().for_each(|pair| drop(self.weir(&format!("produce {topic} -p 0 -k : -v {pair}"))));
    }

    /// The offset and the value of the newest record of each key.
    fn table(&self, topic: &str) -> BTreeMap<String, (Value, Value)> {
        let entry =
            |record: Value| (record["key"].to_string(), (record["offset"].clone(), record["value"].clone()));
        self.records(topic, "-p 0").into_iter().map(entry).collect()
    }
}

/// The manifests of the generations of partition 0, oldest first.
fn generations(dir: &Path) -> Vec<Manifest> {
    files(&dir.join("backup/0"))
        .keys()
        .filter(|path| path.ends_with("manifest"))
        .filter_map(|path| read(path))
        .collect()
}

pub(super) fn wait_for_generation(dir: &Path, end: i64) {
    LONG_WAIT
        .until("the log is copied", || generations(dir).last().is_some_and(|newest| newest.end() == end));
}

#[test]
fn a_compacted_topic_is_restored_with_values_that_compaction_removed_later() {
    let bucket = tempfile::tempdir().unwrap();
    let lost = Site::start(1, bucket.path(), &[CLUSTER_ID, CLEANER]);
    let site = Site::start(3, bucket.path(), &[OTHER_CLUSTER_ID]);
    let dir = lost.create("state", &format!("-p 2 -c cleanup.policy=compact {EAGER}"));
    lost.set("state", &["a:1", "a:2", "b:1", "c:1"]);
    LONG_WAIT.until("the log is compacted", || lost.records("state", "-p 0").len() == 3);
    lost.weir("config set topic state weir.remote.backup.enable=true");
    wait_for_point(&site, &moment());
    let (early, time) = (lost.table("state"), moment());
    lost.set("state", &["a:3", "b:2", "d:1"]);
    LONG_WAIT.until("the log is compacted again", || lost.records("state", "-p 0").len() == 4);
    wait_for_point(&site, &moment());
    let newest = lost.table("state");
    lost.weir("topic delete state");
    wait_for_deleted_ms(&dir);
    lost.weir("topic restore state");
    assert_eq!(lost.table("state"), newest);
    drop(lost);

    site.weir(&format!("cluster restore --time {time}"));
    assert_eq!(site.table("state"), early);
    site.set("state", &["e:1"]);
    assert_eq!(site.table("state")["\"e\""].0, 4);
}

#[test]
fn a_backup_whose_records_the_log_has_lost_is_set_aside() {
    let bucket = tempfile::tempdir().unwrap();
    let mut site = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    let other = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID]);
    let dir = site.create("state", &format!("-p 1 {BACKED_UP}"));
    site.set("state", &["a:1", "b:1"]);
    wait_for_point(&other, &moment());
    let (table, time) = (site.table("state"), moment());
    site.set("state", &["c:1"]);
    wait_for_point(&other, &moment());
    let newest = site.table("state");
    site.nodes[0].kill();
    std::fs::remove_dir_all(site.nodes[0].data().join("state-0")).unwrap();
    Node::launch_all(&mut site.nodes);
    let set_aside = |site: &Site| site.nodes[0].sample("weir_remote_set_aside_bytes");
    LONG_WAIT
        .until("a new generation begins", || generations(&dir).len() == 2 && set_aside(&site) > Some(0.0));
    assert_eq!(site.cli.rows("topic set-aside", &["topic", "end_offset"]), json!([["state", 3]]));
    wait_for_point(&other, &moment());
    other.weir(&format!("cluster restore --time {time}"));
    assert_eq!(other.table("state"), table);
    site.weir("topic set-aside state --discard --dry-run");
    site.weir("topic restore state --set-aside --as lost");
    assert_eq!(site.table("lost"), newest);
    site.weir(&format!("config set broker default {NO_GRACE}"));
    site.weir("topic set-aside state --discard");
    LONG_WAIT.until("the alert ends", || set_aside(&site) == Some(0.0));
    assert_eq!(generations(&dir).len(), 1);

    site.weir("config set topic state weir.remote.backup.enable=false");
    LONG_WAIT.until("the backup is deleted", || files(&dir.join("backup")).is_empty());
}

#[test]
fn a_backup_that_cannot_work_is_refused() {
    let bucket = tempfile::tempdir().unwrap();
    let site = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    site.cli.assert_fails("topic create t -c weir.remote.backup.enable=true", "needs a compacted topic");
    site.create("t", BACKED_UP);
    site.cli.assert_fails("config set topic t cleanup.policy=delete", "needs a compacted topic");
    let node = Node::start(&[]);
    Cli(node.bootstrap()).assert_fails(&format!("topic create t {BACKED_UP}"), "needs a bucket");
}
