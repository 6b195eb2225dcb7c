//! Tests restores from incomplete buckets, the options that select records, and the report.

use tests::wait::LONG_WAIT;

use super::*;

const COMPACTED: &str = "-p 1 -c cleanup.policy=compact -c weir.remote.backup.enable=true";

#[test]
fn acls_and_quotas_are_restored_and_the_report_counts_the_users() {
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
    LONG_WAIT.until("the backup is old", || lost.nodes[0].sample(age) > Some(1.0));
    std::fs::rename(aside.path().join("bucket"), bucket.path()).unwrap();
    LONG_WAIT.until("the backup is current", || lost.nodes[0].sample(age) < Some(1.0));
    lost.nodes[0].kill();

    let site = Site::start(1, bucket.path(), &settings);
    let output = site.cli.run("cluster restore");
    assert!(
        output.code == 0 && output.err.contains("the users of the source (1) do not come back"),
        "{output:?}"
    );
    LONG_WAIT.until("the ACLs and quotas are the same", || access(&site) == saved);
}

#[test]
fn missing_and_damaged_objects_are_reported_and_the_other_records_are_restored() {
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
    // Intact records would get a new index.
    plant(&path(1, "log"), &vec![0; segments[1].size_bytes as usize]);
    std::fs::remove_file(path(4, "log")).unwrap();
    let intact = std::fs::read(path(2, "log")).unwrap();
    plant(&path(2, "log"), &vec![0; intact.len()]);

    let site = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    site.cli.assert_fails("cluster restore --dry-run", "the objects of offsets 1 to 1, 4 to 4 are missing");
    site.cli.assert_fails("cluster restore --dry-run", "the checksum of offsets 2 to 2 is wrong");
    plant(&path(2, "log"), &intact);
    site.cli.assert_fails("cluster restore", "the bucket has lost records of these topics: t;");
    let output = site.cli.run("cluster restore --accept-differences");
    assert!(
        output.code == 0 && output.err.contains("has a gap") && output.err.contains("was lost: billing."),
        "{output:?}"
    );
    assert_eq!(site.committed_offsets("t"), [0, 2, 3]);

    // A second run copies what the restored partition lacks.
    let id = site.cli.rows("topic list", &["id"]);
    let copy = site.dir.join(format!("topics/{}/0/{}.log", id[0][0].as_str().unwrap(), segments[2].name));
    std::fs::remove_file(&copy).unwrap();
    site.weir("cluster restore --accept-differences");
    assert_eq!(std::fs::read(copy).unwrap(), intact);
}

#[test]
fn expired_records_and_the_deleted_topics_of_a_lost_cluster_are_restored() {
    let bucket = tempfile::tempdir().unwrap();
    let mut lost = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    let (expired, deleted) = (lost.create_filled("expired"), lost.create_filled("deleted"));
    let records = [lost.records("expired", "-p 0"), lost.records("deleted", "-p 0")];
    lost.weir("config set topic expired retention.ms=1");
    LONG_WAIT
        .until("retention has run", || read::<Manifest>(&expired.join("0/manifest")).unwrap().start() >= 3);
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

#[test]
fn a_store_that_cannot_be_read_is_not_taken_for_an_empty_one() {
    let (bucket, aside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut site = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    site.create("t", &format!("-p 1 {TIERED} -c local.retention.bytes=1"));
    site.fill("t", 0, 3);
    LONG_WAIT.until("the disk lacks records", || {
        site.cli.rows("topic describe t", &["local_start_offset"]) == json!([[2]])
    });
    site.cli.assert_fails("topic restore --list --source typo", "the bucket has no cluster typo");
    site.cli.assert_fails("topic restore t --set-aside --as u", "has no records that were set aside");
    site.cli.assert_fails("topic restore t --expired --as u --dry-run -c retention.ms=abc", "retention.ms");
    site.nodes[0].stop();
    std::fs::rename(&site.dir, aside.path().join("cluster")).unwrap();
    Node::launch_all(&mut site.nodes);
    LONG_WAIT.until("the size is unknown", || {
        site.cli.rows("topic describe t", &["remote_bytes"]) == json!([[null]])
    });
    let off = site
        .cli
        .run("config set topic t remote.storage.enable=false remote.log.delete.on.disable=true --dry-run");
    assert!(off.err.contains("the amount is unknown: a leader cannot read the object store"), "{off:?}");
    site.cli.assert_fails("topic restore --list", "lacks the mark");
    site.cli.assert_fails("topic set-aside", "lacks the mark");
}

#[test]
fn records_that_were_set_aside_outlast_tiering_and_are_named_by_a_restore() {
    let bucket = tempfile::tempdir().unwrap();
    let mut site = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    let dir = site.create("t", &format!("-p 1 {TIERED}"));
    site.fill("t", 0, 4);
    wait_for_copy(&dir, 0, 3);
    let records = site.records("t", "-p 0");
    site.nodes[0].kill();
    let is_later = |path: &&PathBuf| {
        path.file_stem().unwrap().to_str().unwrap().parse::<i64>().is_ok_and(|base| base > 0)
    };
    files(&site.nodes[0].data().join("t-0"))
        .keys()
        .filter(is_later)
        .for_each(|path| std::fs::remove_file(path).unwrap());
    Node::launch_all(&mut site.nodes);
    let manifest = || read::<Manifest>(&dir.join("0/manifest")).unwrap();
    LONG_WAIT.until("the records are set aside", || !manifest().abandoned.is_empty());
    assert!(
        site.cli.run("topic restore t --expired --as u --dry-run").err.contains("set aside do not come back")
    );
    site.weir("config set topic t remote.storage.enable=false remote.log.delete.on.disable=true");
    LONG_WAIT.until("tiering is off", || manifest().segments.is_empty());
    site.weir("topic restore t --set-aside --as lost");
    assert_eq!(site.records("lost", "-p 0"), records[1..3]);
}

#[test]
fn records_that_were_deleted_before_their_copy_are_reported_as_a_gap() {
    let bucket = tempfile::tempdir().unwrap();
    let site = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    let dir = site.create("t", &format!("-p 1 {TIERED}"));
    site.fill("t", 0, 2);
    wait_for_copy(&dir, 0, 1);
    site.weir("config set topic t remote.log.copy.disable=true");
    site.fill("t", 0, 3);
    site.weir("topic delete-records t -p 0 --before 3");
    site.weir("config set topic t remote.log.copy.disable=false");
    wait_for_copy(&dir, 0, 4);
    let report = site.cli.run("topic restore t --expired --as full");
    assert!(report.err.contains("offsets 1 to 2 were deleted before they were copied"), "{report:?}");
    assert_eq!(site.committed_offsets("full"), [0, 3]);
}

#[test]
fn the_backup_grows_old_while_the_topic_of_offsets_cannot_be_created() {
    let bucket = tempfile::tempdir().unwrap();
    let site = Site::start(1, bucket.path(), &[CLUSTER_ID, "offsets.topic.replication.factor=3"]);
    site.create("t", TIERED);
    let age = || site.nodes[0].sample("weir_remote_backup_age_seconds{part=\"cluster\"}");
    LONG_WAIT.until("the backup is old", || age() > Some(3.0));
}

#[test]
fn the_backup_of_a_compacted_topic_ages_while_a_transaction_is_open() {
    let bucket = tempfile::tempdir().unwrap();
    let site = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    site.create("t", COMPACTED);
    let age = || site.nodes[0].sample("weir_remote_backup_age_seconds{part=\"compacted\"}");
    let open = Transaction::begin(&site, "t", "open");
    LONG_WAIT.until("the backup is old", || age() > Some(5.0));
    open.end(true);
    LONG_WAIT.until("the backup is current", || age() < Some(5.0));
}

#[test]
fn groups_must_be_reset_only_if_a_topic_lacks_records_and_not_if_it_is_quiet() {
    let bucket = tempfile::tempdir().unwrap();
    let lost = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    let site = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID]);
    lost.create("quiet", COMPACTED);
    lost.create("empty", &format!("-p 1 {TIERED}"));
    lost.weir("produce quiet --key k -v once");
    let advice_after_a_commit_of = |group: &str, group_count| {
        points::moment();
        lost.weir(&format!("group reset-offsets {group} -t quiet:0 --to-latest --execute"));
        lost.wait_for_backup(2, group_count);
        points::wait_for_point(&site, &format!("{} --ignore-topic empty", points::moment()));
        let report = site.cli.run("cluster restore --dry-run").err;
        report.lines().find(|line| line.contains("Reset them")).map(str::to_owned)
    };
    assert_eq!(advice_after_a_commit_of("early", 1), None);
    // This record stays in the open segment.
    lost.fill("empty", 0, 1);
    let advice = advice_after_a_commit_of("late", 2).unwrap();
    assert!(advice.contains("late. Reset them") && advice.contains("--to-datetime"), "{advice}");
}
