//! Tests `weir cluster restore --time`, and the users in a backup.

use std::time::{Duration, UNIX_EPOCH};

use tests::wait::LONG_WAIT;

use super::*;

const QUICK: &str = "weir.remote.copy.max.delay.ms=500";
const KEY: &str = "0123456789abcdef0123456789abcdef";

/// A time that is clearly after all that has happened, and before all that follows.
pub(super) fn moment() -> String {
    let pause = || std::thread::sleep(Duration::from_millis(1200));
    pause();
    let now_ms = UNIX_EPOCH.elapsed().unwrap().as_millis();
    pause();
    format!("@{now_ms}")
}

pub(super) fn wait_for_point(site: &Site, time: &str) {
    LONG_WAIT.until("the bucket has the point", || {
        site.cli.run(&format!("cluster restore --dry-run --time {time}")).code == 0
    });
}

#[test]
fn an_earlier_point_has_deleted_topics_expired_records_and_the_offsets_of_that_time() {
    let bucket = tempfile::tempdir().unwrap();
    let lost = Site::start(1, bucket.path(), &[CLUSTER_ID, QUICK]);
    let site = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID]);
    let (kept, deleted) = (lost.create("kept", &format!("-p 2 {TIERED}")), lost.create("deleted", TIERED));
    lost.fill("kept", 0, 3);
    lost.fill("deleted", 0, 2);
    lost.weir("group reset-offsets billing -t kept:0 --to-offset 1 --execute");
    let (before, late) =
        (Transaction::begin(&lost, "kept", "before"), Transaction::begin(&lost, "kept", "late"));
    before.end(true);
    let records = [lost.records("kept", "-p 0"), lost.records("deleted", "-p 0")];
    let time = moment();
    late.end(true);
    lost.fill("kept", 0, 1);
    lost.weir("group reset-offsets billing -t kept:0 --to-latest --execute");
    lost.weir("group reset-offsets new -t kept:0 --to-latest --execute");
    lost.create("later", "-p 1");
    wait_for_point(&site, &moment());
    lost.weir("config set topic kept retention.ms=1");
    lost.weir("topic delete deleted");
    wait_for_deleted_ms(&deleted);
    LONG_WAIT.until("retention has run", || read::<Manifest>(&kept.join("0/manifest")).unwrap().start() == 8);
    lost.wait_for_backup(2, 2);
    drop(lost);

    site.cli.assert_fails("cluster restore --time 2099-01-01", "The latest point before it is --time 20");
    site.cli.assert_fails("cluster restore --time 2001-01-01", "the history in the bucket begins at 20");
    site.cli.assert_fails("cluster restore --time soon", "is not a valid time");
    let report = site.cli.run(&format!("cluster restore --time {time}"));
    assert_eq!(report.code, 0, "{report:?}");
    for note in
        ["after the point and do not come back: later", "before they start: new", "in each partition: 1)"]
    {
        assert!(report.err.contains(note), "{note}: {report:?}");
    }
    assert_eq!([site.records("kept", "-p 0"), site.records("deleted", "-p 0")], records);
    assert_eq!(site.committed_offsets("kept"), [0, 1, 2, 3]);
    assert_eq!(site.cli.rows("group describe billing", &["current_offset"]), json!([[1]]));
    assert_eq!(site.cli.run(&format!("cluster restore --time {time}")).code, 0);
}

#[test]
fn a_partition_with_uncopied_records_limits_the_point_unless_it_is_ignored() {
    let bucket = tempfile::tempdir().unwrap();
    let lost = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    let site = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID]);
    lost.create("slow", TIERED);
    lost.create("quick", &format!("{TIERED} -c {QUICK}"));
    lost.create("local", "-p 1");
    lost.fill("local", 0, 1);
    lost.fill("quick", 0, 1);
    let early = moment();
    lost.fill("slow", 0, 1);
    lost.fill("quick", 0, 1);
    let late = moment();
    wait_for_point(&site, &format!("{late} --ignore-topic slow"));
    wait_for_point(&site, &early);
    drop(lost);

    site.cli
        .assert_fails(&format!("cluster restore --time {late}"), "partition 0 of slow (--ignore-topic slow");
    let ends = |options: &str| {
        let report = site.cli.run(&format!("cluster restore --dry-run -o json --time {options}")).out();
        let topics = serde_json::from_str::<Value>(&report).unwrap()["topics"].take();
        topics
            .as_array()
            .unwrap()
            .iter()
            .map(|topic| topic["end_offsets"][0].as_i64().unwrap())
            .collect::<Vec<_>>()
    };
    assert_eq!([ends("latest"), ends("latest --ignore-topic slow")], [[0, 1, 0], [0, 2, 0]]);
}

#[test]
fn users_are_restored_only_with_the_right_key_and_the_bucket_hides_them() {
    let (bucket, files_dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let lost = Site::start(1, bucket.path(), &[CLUSTER_ID, &format!("weir.remote.backup.key={KEY}")]);
    lost.weir("user set alice");
    lost.weir("user set bob");
    lost.create("t", TIERED);
    lost.wait_for_backup(1, 0);
    let users = lost.weir("user list");
    drop(lost);
    let has_name = |path: &PathBuf| String::from_utf8_lossy(&std::fs::read(path).unwrap()).contains("alice");
    assert!(!files(bucket.path()).keys().any(has_name));

    let site = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID]);
    let key_file = files_dir.path().join("key");
    let restore = format!("cluster restore --key-file {}", key_file.display());
    site.cli.assert_fails(&restore, "--key-file");
    std::fs::write(&key_file, KEY.to_uppercase()).unwrap();
    site.cli.assert_fails(&restore, "the key does not decrypt the users");
    assert_eq!(site.cli.rows("topic list", &["topic"]), json!([]));
    assert!(
        site.cli
            .run("cluster restore")
            .err
            .contains("(2) do not come back; run the command again with --key-file")
    );
    site.weir("user set bob");
    let utf_16: Vec<u8> = format!("\u{feff}{KEY}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(&key_file, utf_16).unwrap();
    let report = site.cli.run(&restore);
    assert!(report.code == 0 && report.err.contains("keep their passwords: bob"), "{report:?}");
    LONG_WAIT.until("the users are the same", || site.weir("user list") == users);

    let node = Node::unstarted(1, &["weir.remote.backup.key=short"]).remove(0);
    let refusal = tests::process::runtimes::output(node.command(), b"");
    assert!(refusal.code != 0 && refusal.err.contains("needs at least 32 characters"), "{}", refusal.err);
}

#[test]
fn a_point_has_the_log_start_of_its_time_also_after_tiering_was_turned_off() {
    let bucket = tempfile::tempdir().unwrap();
    let lost = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    let site = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID]);
    let dir = lost.create("t", &format!("-p 1 {TIERED} -c local.retention.ms=100"));
    lost.weir("produce t -v 0 -v 1 -v 2 -v 3");
    wait_for_copy(&dir, 0, 4);
    let manifest = || read::<Manifest>(&dir.join("0/manifest")).unwrap();
    let delete_before = |offset: i64| {
        lost.weir(&format!("topic delete-records t -p 0 --before {offset}"));
        LONG_WAIT.until("the bucket has the log start", || manifest().start() == offset);
    };
    delete_before(1);
    let time = moment();
    wait_for_point(&site, &time);
    delete_before(2);
    lost.weir("config set topic t remote.storage.enable=false remote.log.delete.on.disable=true");
    LONG_WAIT.until("tiering is off", || manifest().segments.is_empty());
    site.weir(&format!("cluster restore --time {time}"));
    assert_eq!(site.committed_offsets("t"), [1, 2, 3]);
}

#[test]
fn the_latest_point_precedes_a_topic_that_is_not_copied_yet_and_stays_for_a_second_run() {
    let bucket = tempfile::tempdir().unwrap();
    let source = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    let site = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID]);
    source.create("old", "-p 1");
    source.fill("old", 0, 1);
    source.create("t", &format!("-p 1 {TIERED} -c {QUICK}"));
    source.fill("t", 0, 1);
    wait_for_point(&site, &moment());
    source.weir("config set topic old remote.storage.enable=true");
    source.fill("t", 0, 1);
    wait_for_point(&site, &format!("{} --ignore-topic old", moment()));
    let until = |options: &str| {
        let report = site.weir(&format!("cluster restore -o json --time {options}"));
        serde_json::from_str::<Value>(&report).unwrap()["restored_until"].take()
    };
    let first = until("latest");
    assert_eq!(site.committed_offsets("t")[0], 0);
    assert_eq!(until("latest --ignore-topic old"), first);
}

#[test]
fn one_topic_is_restored_as_it_was_at_a_time_while_it_exists() {
    let bucket = tempfile::tempdir().unwrap();
    let site = Site::start(1, bucket.path(), &[CLUSTER_ID, QUICK]);
    site.create("t", &format!("-p 1 {TIERED}"));
    site.weir("group reset-offsets billing -t t:0 --to-earliest --execute");
    // This topic holds back the point of the cluster, but not that of another topic.
    site.create("slow", &format!("-p 1 {TIERED} -c weir.remote.copy.max.delay.ms=-1"));
    site.fill("slow", 0, 1);
    site.fill("t", 0, 3);
    let (records, time) = (site.records("t", "-p 0"), moment());
    site.fill("t", 0, 2);
    site.create("later", &format!("-p 1 {TIERED}"));
    let restore = format!("topic restore t --time {time}");
    LONG_WAIT.until("the bucket has the point", || {
        site.cli.run(&format!("{restore} --as old --dry-run")).code == 0
    });
    site.cli.assert_fails(&restore, "choose another name with --as");
    site.weir(&format!("{restore} --as old"));
    let values = |records: &[Value]| {
        Vec::from_iter(records.iter().map(|it| (it["offset"].clone(), it["value"].clone())))
    };
    assert_eq!(values(&site.records("old", "-p 0")), values(&records));
    assert_eq!(site.records("t", "-p 0").len(), 5);
    site.cli.assert_fails(&format!("topic restore slow --time {time} --as none"), "partition 0 of slow. ");
    site.cli
        .assert_fails(&format!("topic restore later --time {time} --as none"), "was not in the bucket at");
}
