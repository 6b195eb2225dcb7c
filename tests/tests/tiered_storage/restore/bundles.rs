//! Tests the commands with records that are only in bundles.

use super::points::{moment, wait_for_point};
use super::*;

/// The long interval keeps the broker from merging or checking the bundles by itself.
const BUNDLED: &[&str] =
    &[CLUSTER_ID, "weir.remote.copy.max.delay.ms=500", "weir.remote.backup.interval.ms=3600000"];

/// The bundles that have this text, and its position in each.
fn bundles_with(site: &Site, text: &str) -> Vec<(PathBuf, usize)> {
    let find = |path: PathBuf| {
        let at = std::fs::read(&path).ok()?.windows(text.len()).position(|bytes| bytes == text.as_bytes())?;
        Some((path, at))
    };
    files(&site.dir.join("bundles")).into_keys().filter_map(find).collect()
}

#[test]
fn the_check_finds_damaged_and_missing_bundles_and_verify_repairs_them() {
    let bucket = tempfile::tempdir().unwrap();
    let site = Site::start(1, bucket.path(), BUNDLED);
    site.create("t", "-p 1 -c remote.storage.enable=true");
    site.create("state", "-p 1 -c cleanup.policy=compact -c weir.remote.backup.enable=true");
    site.wait_for_backup(2, 0);
    wait_for_point(&site, &moment());
    for value in ["first", "second"] {
        ["t", "state"]
            .iter()
            .for_each(|topic| drop(site.weir(&format!("produce {topic} -k : -v {value}:{value}-{topic}"))));
        wait_for_point(&site, &moment());
    }
    let check = "cluster restore --dry-run --own";
    for topic in ["t", "state"] {
        let (path, at) = bundles_with(&site, &format!("first-{topic}")).remove(0);
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[at] ^= 1;
        plant(&path, &bytes);
        site.cli.assert_fails(check, "the objects of offsets 0 to 0 are missing or unreadable");
        assert!(site.weir(&format!("partition verify {topic}")).contains("repaired"));
        LONG_WAIT.until("the backup is intact", || site.cli.run(check).code == 0);
    }
    site.weir("produce t -v newest");
    wait_for_point(&site, &moment());
    std::fs::remove_file(bundles_with(&site, "newest").remove(0).0).unwrap();
    site.cli.assert_fails(check, "the objects of offsets 2 to 2 of partition 0 of t are missing");
    assert!(site.weir("partition verify t").contains("repaired"));

    let records = ["t", "state"].map(|topic| site.records(topic, "-p 0"));
    for (topic, records) in ["t", "state"].into_iter().zip(records) {
        site.weir(&format!("topic delete {topic}"));
        site.weir(&format!("topic restore {topic}"));
        assert_eq!(site.records(topic, "-p 0"), records);
    }
}

#[test]
fn records_come_back_after_a_trim_inside_a_segment_and_after_a_change_to_compaction() {
    let bucket = tempfile::tempdir().unwrap();
    let lost = Site::start(1, bucket.path(), &BUNDLED[..2]);
    let site = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID]);
    let dir = lost.create("t", "-p 1 -c remote.storage.enable=true");
    lost.fill("t", 0, 3);
    lost.wait_for_backup(1, 0);
    let time = moment();
    wait_for_point(&site, &time);
    lost.weir("topic delete-records t -p 0 --before 2");
    let has_start = || read::<Manifest>(&dir.join("0/manifest")).is_some_and(|it| it.start() == 2);
    LONG_WAIT.until("the bucket has the log start", has_start);
    lost.weir("topic restore t --expired --as full");
    assert_eq!(lost.committed_offsets("full"), [0, 1, 2]);

    lost.weir("config set topic t remote.storage.enable=false remote.log.delete.on.disable=true");
    lost.fill("t", 0, 2);
    lost.weir("config set topic t cleanup.policy=compact weir.remote.backup.enable=true");
    super::compacted::wait_for_generation(&dir, 5);
    wait_for_point(&site, &moment());
    site.weir(&format!("cluster restore --time {time}"));
    assert_eq!(site.committed_offsets("t"), [0, 1, 2]);
}

#[test]
fn without_a_copy_delay_lost_offsets_come_from_their_log_in_the_bundles() {
    let bucket = tempfile::tempdir().unwrap();
    let lost = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    let site = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID]);
    lost.create("state", "-p 1 -c cleanup.policy=compact -c weir.remote.backup.enable=true");
    lost.fill("state", 0, 2);
    for offset in [2, 1] {
        lost.weir(&format!("group reset-offsets billing -t state:0 --to-offset {offset} --execute"));
        wait_for_point(&site, &moment());
    }
    assert!(!bundles_with(&lost, "billing").is_empty());
    let (records, backups) = (lost.records("state", "-p 0"), lost.dir.join("backups"));
    drop(lost);
    for path in files(&backups).keys().filter(|path| path.to_str().unwrap().contains("/offsets-")) {
        std::fs::remove_file(path).unwrap();
    }
    site.weir("cluster restore");
    assert_eq!(site.records("state", "-p 0"), records);
    assert_eq!(site.cli.rows("group describe billing", &["current_offset"]), json!([[1]]));
}
