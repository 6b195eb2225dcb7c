//! Tests that deliveries come back with a cluster.

use std::path::Path;

use serde_json::Value;
use tests::process::CLUSTER_ID;
use tests::wait::LONG_WAIT;
use tiered::backup::{Backup, BackupKey, ClusterState, GroupOffsets};

use super::{OTHER_CLUSTER_ID, Site, TIERED, files, read, url, wait_for_copy};

const KEY: &str = "the-key-of-this-test-has-32-characters";
const SECRET: &str = "not-for-the-bucket";

fn saved<D: tiered::Document>(site: &Site, name: &str) -> Option<D> {
    read(&site.dir.join("backups").join(site.lineage()).join(name))
}

/// Waits until the backup has this offset of the delivery, with a metadata that satisfies `is_wanted`.
fn saved_state(site: &Site, offset: i64, is_wanted: impl Fn(&Value) -> bool) -> Value {
    let state = || {
        let shards = ["offsets-0", "offsets-1"].map(|name| saved::<Backup<GroupOffsets>>(site, name));
        let group =
            shards.into_iter().flatten().find_map(|mut it| it.state.groups.remove("weir.delivery.d"))?;
        let (found, metadata) = group.offsets.into_values().next()?.remove(&0)?;
        serde_json::from_str(&metadata).ok().filter(|state| found == offset && is_wanted(state))
    };
    LONG_WAIT.until("the backup has the offset", || state().is_some());
    state().unwrap()
}

fn has_secret(bucket: &Path) -> bool {
    files(bucket).keys().any(|path| String::from_utf8_lossy(&std::fs::read(path).unwrap()).contains(SECRET))
}

/// The delivered values without their padding, sorted.
fn delivered(lake: &Path) -> Vec<String> {
    let mut ends = Vec::new();
    for text in files(lake).keys().filter_map(|path| std::fs::read_to_string(path).ok()) {
        ends.extend(text.lines().map(|line| line.trim_start_matches('0').to_owned()));
    }
    ends.sort();
    ends
}

#[test]
fn a_pattern_continues_at_its_offsets_and_the_key_of_a_function_comes_back() {
    let [bucket, lake] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let key_file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&key_file, KEY).unwrap();
    let allowed = format!("weir.delivery.allowed.destinations={}/", url(lake.path()));
    let key = format!("weir.remote.backup.key={KEY}");
    let produce = |site: &Site, value: &str| site.weir(&format!("produce t -v {value:0>1200}"));
    let lost = Site::start(1, bucket.path(), &[CLUSTER_ID, &allowed, &key]);
    lost.weir(&format!(
        "config set broker default weir.aws.functions=f=function+http://127.0.0.1/?code={SECRET}"
    ));
    let topic_dir = lost.create("t", &format!("-p 1 {TIERED}"));
    lost.weir(&format!(
        "delivery create d --topic-pattern t.* --to {} --format raw --interval 1s",
        url(lake.path())
    ));
    produce(&lost, "copied");
    produce(&lost, "lost");
    wait_for_copy(&topic_dir, 0, 1);
    saved_state(&lost, 2, |_| true);
    drop(lost);
    assert!(!has_secret(bucket.path()));

    let site = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID, &allowed, &key]);
    site.weir(&format!("cluster restore --key-file {}", key_file.path().display()));
    assert!(site.weir("config describe broker default").contains(SECRET));
    site.weir("delivery resume d");
    produce(&site, "new");
    LONG_WAIT.until("the new record arrives", || delivered(lake.path()).iter().any(|it| it == "new"));
    assert_eq!(delivered(lake.path()), ["copied", "lost", "new"]);
}

#[test]
fn a_restored_delivery_is_paused_and_delivers_new_records_at_reused_offsets() {
    let (bucket, dir) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let [lake, aside, key_file, secret] = ["lake", "aside", "key", "secret"].map(|it| dir.path().join(it));
    std::fs::create_dir(&lake).unwrap();
    std::fs::write(&key_file, KEY).unwrap();
    std::fs::write(&secret, SECRET).unwrap();
    let allowed = format!("weir.delivery.allowed.destinations={}/", url(dir.path()));
    let key = format!("weir.remote.backup.key={KEY}");
    let lost = Site::start(1, bucket.path(), &[CLUSTER_ID, &allowed, &key]);
    let topic_dir = lost.create("t", &format!("-p 1 {TIERED}"));
    let produce = |site: &Site, value: &str| site.weir(&format!("produce t -v {value:0>1200}"));
    produce(&lost, "delivered");
    lost.weir(&format!(
        "delivery create d --topic t --to {} --format raw --interval 1s --from earliest --owner User:alice \
         --set compression=none --secret aws.secret.access.key=@{}",
        url(&lake),
        secret.display()
    ));
    saved_state(&lost, 1, |_| true);
    lost.weir("delivery pause d");
    // The destination fails, so the plan stays open. It ends after the records in the bucket.
    std::fs::rename(&lake, &aside).unwrap();
    std::fs::write(&lake, "").unwrap();
    produce(&lost, "copied");
    produce(&lost, "lost");
    wait_for_copy(&topic_dir, 0, 2);
    lost.cli.run("delivery resume d");
    let former = saved_state(&lost, 1, |state| state["end"] == 3);
    drop(lost);
    std::fs::remove_file(&lake).unwrap();
    std::fs::rename(&aside, &lake).unwrap();
    assert!(!has_secret(bucket.path()));

    let site = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID, &allowed, &key]);
    let report = site.cli.run("cluster restore");
    assert!(report.code == 0 && report.err.contains("secrets of delivery d do not come back"), "{report:?}");
    assert!(site.weir("delivery describe d").contains("missing: secret.aws.secret.access.key"));
    site.weir(&format!("cluster restore --key-file {}", key_file.display()));
    let backup_key = BackupKey::new(KEY, &site.lineage());
    LONG_WAIT.until("the delivery has its secret", || {
        let delivery =
            saved::<Backup<ClusterState>>(&site, "cluster").and_then(|mut it| it.state.deliveries.pop());
        delivery.and_then(|it| it.decrypt(&backup_key)).is_some_and(|it| it.values().eq([SECRET]))
    });
    site.cli.await_rows("delivery list", &["state"], &serde_json::json!([["paused"]]));
    assert!(site.weir("delivery describe d").contains("User:alice"));
    let state = saved_state(&site, 1, |_| true);
    assert_ne!(state["header"]["delivery_id"], former["header"]["delivery_id"]);
    assert!(state["header"]["number"] == 0 && state["header"]["plan"].is_null() && state["end"].is_null());

    produce(&site, "new");
    assert_eq!(delivered(&lake), ["delivered"]);
    let resumed = site.cli.run("delivery resume d");
    assert!(resumed.code == 0 && format!("{resumed:?}").contains("may appear twice"), "{resumed:?}");
    saved_state(&site, 3, |_| true);
    assert_eq!(delivered(&lake), ["copied", "delivered", "new"]);
}
