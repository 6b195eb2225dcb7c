//! Tests restores from incomplete buckets, the options that select records, and the report.

use super::*;

#[test]
fn acls_and_quotas_come_back_and_the_report_counts_the_users() {
    let bucket = tempfile::tempdir().unwrap();
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let settings = [CLUSTER_ID, authorizer, "super.users=User:ANONYMOUS"];
    let mut lost = Site::start(1, bucket.path(), &settings);
    lost.weir("user set alice");
    lost.weir("acl add --allow-principal User:alice --producer --topic t");
    lost.weir("quota set --user alice --client-id-default producer_byte_rate=1000 request_percentage=0.1");
    lost.create("t", TIERED);
    lost.wait_for_backup(1, 0);
    let access = |site: &Site| [site.weir("acl list"), site.weir("quota list")];
    let saved = access(&lost);
    assert!(saved.iter().all(|text| text.contains("alice")), "{saved:?}");

    // The age grows while the store is unavailable.
    let (aside, age) = (tempfile::tempdir().unwrap(), "weir_remote_backup_age_seconds{part=\"cluster\"}");
    std::fs::rename(bucket.path(), aside.path().join("bucket")).unwrap();
    lost.weir("config set topic t retention.ms=-1");
    wait_until("the backup is old", || lost.nodes[0].sample(age) > Some(1.0));
    std::fs::rename(aside.path().join("bucket"), bucket.path()).unwrap();
    wait_until("the backup is current", || lost.nodes[0].sample(age) < Some(1.0));
    lost.nodes[0].kill();

    let site = Site::start(1, bucket.path(), &settings);
    let told = site.cli.run("cluster restore");
    assert!(told.code == 0 && told.err.contains("the users of the source (1) do not come back"), "{told:?}");
    wait_until("the ACLs and quotas are the same", || access(&site) == saved);
}

#[test]
fn missing_and_damaged_objects_are_reported_and_the_other_records_come_back() {
    let bucket = tempfile::tempdir().unwrap();
    let mut lost = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    let dir = lost.create("t", &format!("-p 1 {TIERED}"));
    lost.fill("t", 0, 6);
    wait_for_copy(&dir, 0, 5);
    lost.weir("group reset-offsets billing -t t:0 --to-latest --execute");
    lost.wait_for_backup(1, 1);
    lost.nodes[0].kill();
    let segments = read::<Manifest>(&dir.join("0/manifest")).unwrap().segments;
    let path = |at: usize, kind: &str| dir.join(format!("0/{}.{kind}", segments[at].name));
    std::fs::remove_file(path(1, "index")).unwrap();
    std::fs::remove_file(path(4, "log")).unwrap();
    let intact = std::fs::read(path(2, "log")).unwrap();
    plant(&path(2, "log"), &vec![0; intact.len()]);

    let site = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    site.cli.assert_fails("cluster restore --dry-run", "the objects of offsets 1 to 1, 4 to 4 are missing");
    site.cli.assert_fails("cluster restore --dry-run", "the checksum of offsets 2 to 2 is wrong");
    plant(&path(2, "log"), &intact);
    let told = site.cli.run("cluster restore");
    assert!(
        told.code == 0 && told.err.contains("has a gap") && told.err.contains("was lost: billing."),
        "{told:?}"
    );
    assert_eq!(site.committed_offsets("t"), [0, 2, 3]);

    // A second run copies what the restored partition lacks.
    let id = site.cli.rows("topic list", &["id"]);
    let copy = site.dir.join(format!("topics/{}/0/{}.log", id[0][0].as_str().unwrap(), segments[2].name));
    std::fs::remove_file(&copy).unwrap();
    site.weir("cluster restore");
    assert_eq!(std::fs::read(copy).unwrap(), intact);
}

#[test]
fn expired_records_and_the_deleted_topics_of_a_lost_cluster_come_back() {
    let bucket = tempfile::tempdir().unwrap();
    let mut lost = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    let (expired, deleted) = (lost.create_filled("expired"), lost.create_filled("deleted"));
    let records = [lost.records("expired", "-p 0"), lost.records("deleted", "-p 0")];
    lost.weir("config set topic expired retention.ms=1");
    wait_until("retention has run", || read::<Manifest>(&expired.join("0/manifest")).unwrap().start() >= 3);
    lost.weir("topic restore expired --expired --as again");
    assert_eq!(lost.records("again", "-p 0")[..3], records[0][..3]);
    lost.weir("topic delete deleted again");
    wait_for_deleted_ms(&deleted);
    lost.wait_for_backup(1, 0);
    lost.nodes[0].kill();

    let site = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID]);
    assert!(site.cli.run("cluster restore").err.contains("the bucket also has topics that were deleted"));
    site.weir("topic restore deleted");
    assert_eq!(site.records("deleted", "-p 0"), records[1][..3]);
}
