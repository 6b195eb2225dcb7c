//! Tests restores without manifests, indexes or the object `cluster`, a cluster that waits for its restore, and the check
//! of a running cluster's backup.

use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::{MetadataRequest, UpdateFeaturesRequest};
use protocol::{ApiKey, ErrorCode};
use tests::command::weir_with_input;
use tests::process::{free_port, http, requests};

use super::points::{moment, wait_for_point};
use super::*;

const QUICK: &str = "weir.remote.copy.max.delay.ms=500";
/// Puts every record into a segment of the bucket. A copy delay would leave the last ones in bundles.
const ROLLING: &str = "-c segment.ms=250";

fn objects(dir: &Path, suffix: &str) -> Vec<PathBuf> {
    files(dir).into_keys().filter(|path| path.to_str().unwrap().ends_with(suffix)).collect()
}

/// A cluster at `weir.version` 3, in whose backup each partition has its own objects.
fn without_bundles(bucket: &Path) -> Site {
    const UNSAFE_DOWNGRADE: i8 = 3;
    let site = Site::start(1, bucket, &[CLUSTER_ID]);
    let (feature, upgrade_type) = ("weir.version".into(), UNSAFE_DOWNGRADE);
    let feature_updates =
        vec![FeatureUpdateKey { feature, max_version_level: 3, upgrade_type, ..Default::default() }];
    let request = UpdateFeaturesRequest { feature_updates, timeout_ms: 5000, ..Default::default() };
    assert_eq!(call(&site, &request).error_code, 0);
    site
}

fn call<R: protocol::Request>(site: &Site, request: &R) -> R::Response {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let cluster = Cluster::new(&host::real::host(), [site.cli.0.clone()], ClusterOptions::default());
        let brokers = cluster.refresh(Some(&[])).await.unwrap().brokers;
        cluster.broker(brokers[0].node_id).unwrap().call(request).await.unwrap()
    })
}

#[test]
fn a_restore_rebuilds_manifests_and_indexes_and_names_the_objects_that_move_its_point() {
    let bucket = tempfile::tempdir().unwrap();
    let lost = without_bundles(bucket.path());
    let site = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID]);
    let dir = lost.create("t", &format!("-p 4 {TIERED} {ROLLING}"));
    let state = lost.create("state", "-p 1 -c cleanup.policy=compact -c weir.remote.backup.enable=true");
    lost.fill("t", 3, 1);
    wait_for_copy(&dir, 3, 1);
    let earlier = std::fs::read(dir.join("3/manifest")).unwrap();
    (0..4).for_each(|partition| lost.fill("t", partition, 3));
    lost.fill("state", 0, 2);
    lost.weir("group reset-offsets billing -t t:0 --to-offset 1 --execute");
    let time = moment();
    lost.weir("group reset-offsets billing -t t:0 --to-offset 2 --execute");
    wait_for_point(&site, &time);
    wait_for_point(&site, &moment());
    let all = |site: &Site| {
        [("t", 0), ("t", 1), ("t", 3), ("state", 0)].map(|(it, p)| site.records(it, &format!("-p {p}")))
    };
    let (records, backups) = (all(&lost), lost.dir.join("backups"));
    drop(lost);

    std::fs::remove_file(dir.join("0/manifest")).unwrap();
    plant(&objects(&dir.join("0"), ".index")[2], b"damaged");
    plant(&dir.join("1/manifest"), b"damaged");
    plant(&dir.join("3/manifest"), &earlier);
    std::fs::remove_file(&objects(&state, "/manifest")[0]).unwrap();
    std::fs::remove_file(&objects(&backups, "/cluster")[0]).unwrap();
    std::fs::remove_dir_all(dir.join("2")).unwrap();
    let preview = site.cli.run("cluster restore --dry-run");
    assert_eq!(preview.code, 1);
    for text in
        ["0/manifest", ".index", "1/manifest", "0 of state", "/cluster is", "partition 2 of t are missing"]
    {
        assert!(preview.err.contains(text), "{text}: {preview:?}");
    }
    site.cli.assert_fails("cluster restore --time latest", "0 to 2 of partition 2 of t are missing");

    std::fs::remove_file(&objects(&backups, ".log")[0]).unwrap();
    let restore = "cluster restore --time latest --ignore-topic t";
    site.cli.assert_fails(restore, "of __consumer_offsets are missing");
    site.weir(&format!("{restore} --ignore-topic __consumer_offsets"));
    assert_eq!(all(&site), records);
    assert_eq!(site.cli.rows("group describe billing", &["current_offset"]), json!([[2]]));
}

/// Requests the metadata of a topic as a producer does.
fn request_topic(site: &Site, name: &str) {
    let topics = Some(vec![MetadataRequestTopic { name: Some(name.into()), ..Default::default() }]);
    let response =
        call(site, &MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() });
    assert_eq!(response.topics[0].error_code, ErrorCode::UnknownTopicOrPartition.code());
}

#[test]
fn a_cluster_that_waits_for_its_restore_keeps_consumers_out_until_their_offsets_are_back() {
    let bucket = tempfile::tempdir().unwrap();
    let lost = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    lost.create_filled("t");
    lost.create("taken", "-p 1");
    lost.weir("group reset-offsets billing -t t:0 --to-offset 1 --execute");
    lost.wait_for_backup(2, 1);
    drop(lost);

    let settings =
        [OTHER_CLUSTER_ID, "weir.remote.restore.pending=true", "group.initial.rebalance.delay.ms=0"];
    let site = Site::start(1, bucket.path(), &settings);
    request_topic(&site, "t");
    assert!(site.cli.run("cluster health").out.contains("closed to applications"));
    site.create("taken", "-p 2");
    assert_eq!(site.cli.rows("topic list", &["topic"]), json!([["taken"]]));
    site.cli.assert_fails("cluster restore", "the cluster keeps consumers and producers out");
    assert_ne!(site.cli.run("consume t -g early --from earliest -n 1 --timeout 2").code, 0);
    site.weir("topic delete taken");
    site.weir("cluster restore");
    let record: Value = serde_json::from_str(&site.weir("consume t -g billing -n 1 -o json")).unwrap();
    assert_eq!(record["offset"], 1);
    let again = site.cli.run("cluster restore");
    assert!(again.code == 0 && again.err.contains("group billing keeps the offsets"), "{again:?}");
}

/// Sends requests as a client that is not `weir`. Returns the errors of the topic's metadata, a read and a creation.
fn errors_of_application(site: &Site) -> [i64; 3] {
    let connection = std::net::TcpStream::connect(&site.cli.0).unwrap();
    let send =
        |key, body, place| requests::send(&connection, key, body).pointer(place).unwrap().as_i64().unwrap();
    let partitions = json!([{"partitionIndex": 0, "timestamp": -1, "currentLeaderEpoch": -1}]);
    let offsets = json!({"replicaId": -1, "topics": [{"name": "taken", "partitions": partitions}]});
    let topic = json!({"name": "own", "numPartitions": 1, "replicationFactor": 1});
    [
        send(ApiKey::Metadata, json!({"topics": [{"name": "t"}]}), "/topics/0/errorCode"),
        send(ApiKey::ListOffsets, offsets, "/topics/0/partitions/0/errorCode"),
        send(ApiKey::CreateTopics, json!({"topics": [topic], "timeoutMs": 9000}), "/topics/0/errorCode"),
    ]
}

#[test]
fn a_restoring_cluster_is_closed_to_applications_and_services_until_its_acls_are_back() {
    const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    const OPEN: &str = "allow.everyone.if.no.acl.found=true";
    let bucket = tempfile::tempdir().unwrap();
    let lost = Site::start(1, bucket.path(), &[CLUSTER_ID, AUTHORIZER, OPEN]);
    lost.weir("config set broker default min.insync.replicas=2");
    lost.weir("acl add --allow-principal User:ann --topic payroll --operation Read");
    lost.create_filled("t");
    lost.create("taken", "-p 1");
    lost.wait_for_backup(2, 0);
    drop(lost);

    let port = free_port();
    let registry = format!("weir.registry.address=127.0.0.1:{port}");
    let mut node = [OTHER_CLUSTER_ID, "weir.remote.restore.pending=true", &registry, AUTHORIZER, OPEN];
    let site = Site::start(1, bucket.path(), &node);
    site.create("taken", "-p 1");
    let retriable = [ErrorCode::LeaderNotAvailable, ErrorCode::NotLeaderOrFollower, ErrorCode::NotController];
    assert_eq!(errors_of_application(&site), retriable.map(|it| i64::from(it.code())));
    site.weir("produce taken -v early");
    assert_eq!(http(port, "/subjects").unwrap().0, 500);
    site.weir("cluster restore");
    LONG_WAIT.until("the registry serves", || http(port, "/subjects").unwrap().0 == 200);
    assert_eq!(errors_of_application(&site), [0; 3]);
    assert_eq!(site.cli.rows("config describe topic t -c min.insync.replicas", &["value"]), json!([["2"]]));
    drop(site);

    // Without an authorizer, the ACLs cannot come back.
    node[0] = "cluster.id=dGhpcmQtY2x1c3Rlci1pZA";
    let site = Site::start(1, bucket.path(), &node[..2]);
    let source = CLUSTER_ID.trim_start_matches("cluster.id=");
    site.cli.assert_fails(&format!("cluster restore --source {source}"), "keeps consumers and producers out");
    assert_eq!(errors_of_application(&site)[1], i64::from(retriable[1].code()));
}

#[test]
fn a_client_whose_user_or_acl_is_not_restored_yet_gets_no_error_after_which_it_gives_up() {
    let mut node = Node::start(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ]);
    let (own, sasl, controller) = (node.port, free_port(), node.controller_port);
    node.stop();
    node.add_settings([
        format!("listeners=PLAINTEXT://:{own},SASL_PLAINTEXT://:{sasl},CONTROLLER://:{controller}")
            .replace("//:", "//127.0.0.1:"),
        format!("advertised.listeners=PLAINTEXT://127.0.0.1:{own},SASL_PLAINTEXT://127.0.0.1:{sasl}"),
        "sasl.enabled.mechanisms=SCRAM-SHA-256".to_owned(),
        "weir.remote.restore.pending=true".to_owned(),
    ]);
    Node::launch_all(std::slice::from_mut(&mut node));
    let cli = Cli(node.bootstrap());
    cli.run("acl add --allow-principal User:ann --group private").out();
    let connect = |port| std::net::TcpStream::connect(("127.0.0.1", port)).unwrap();
    let are_dropped = || {
        let log_in = connect(sasl);
        requests::send(&log_in, ApiKey::SaslHandshake, json!({"mechanism": "SCRAM-SHA-256"}));
        let find = json!({"coordinatorKeys": ["private"]});
        [
            requests::is_dropped(&log_in, ApiKey::SaslAuthenticate, &json!({})),
            requests::is_dropped(&connect(own), ApiKey::FindCoordinator, &find),
        ]
    };
    assert_eq!(are_dropped(), [true; 2]);
    cli.assert_fails("group describe private", "GROUP_AUTHORIZATION_FAILED");
    cli.assert_fails("config set broker 1 weir.remote.restore.pending=false", "only for the whole cluster");
    cli.run("config set broker default weir.remote.restore.pending=false").out();
    LONG_WAIT.until("clients are refused", || are_dropped() == [false; 2]);
    // These members of the lost cluster have not reached this one while it was closed.
    requests::send(&connect(own), ApiKey::FindCoordinator, json!({"coordinatorKeys": ["g"]}));
    for key in [ApiKey::ConsumerGroupHeartbeat, ApiKey::ShareGroupHeartbeat] {
        let heartbeat = json!({"groupId": "g", "memberId": "m", "memberEpoch": 3});
        let code = || requests::send(&connect(own), key, heartbeat.clone())["errorCode"].clone();
        LONG_WAIT
            .until_value("the member must join again", code, |it| *it == ErrorCode::UnknownMemberId.code());
    }
}

#[test]
fn a_restore_also_opens_a_broker_that_is_the_only_one_to_wait_for_it() {
    let bucket = tempfile::tempdir().unwrap();
    let lost = Site::start(1, bucket.path(), &[CLUSTER_ID]);
    lost.create_filled("t");
    lost.wait_for_backup(1, 0);
    drop(lost);

    let mut site = Site::start(3, bucket.path(), &[OTHER_CLUSTER_ID]);
    site.create("own", "-p 1");
    site.nodes[2].stop();
    site.nodes[2].add_settings(["weir.remote.restore.pending=true".to_owned()]);
    Node::launch_all(&mut site.nodes[2..]);
    let is_closed = || site.cli.run("cluster health").out.contains("closed to applications");
    LONG_WAIT.until("the health check finds the broker", is_closed);
    site.weir("cluster restore");
    LONG_WAIT.until("the broker is open", || !is_closed());
}

#[test]
fn a_running_cluster_checks_its_own_backup_and_the_list_of_sources_names_the_original() {
    let bucket = tempfile::tempdir().unwrap();
    let source = Site::start(1, bucket.path(), &[CLUSTER_ID, QUICK]);
    let dir = source.create("t", &format!("-p 1 {TIERED} {ROLLING}"));
    source.fill("t", 0, 2);
    wait_for_copy(&dir, 0, 2);
    let check = "cluster restore --dry-run --own --max-age";
    LONG_WAIT.until("the backup has a point", || source.cli.run(&format!("{check} 1h")).code == 0);
    let report: Value = serde_json::from_str(&source.weir("cluster restore --dry-run -o json")).unwrap();
    assert!(
        report["latest_point"].is_string() && report["topics"][0]["end_offsets"] == json!([2]),
        "{report}"
    );
    source.cli.assert_fails(&format!("{check} 0s"), "the backup is older than --max-age");

    let rehearsal = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID]);
    rehearsal.weir("cluster restore");
    rehearsal.wait_for_backup(1, 0);
    let list =
        Site::start(1, bucket.path(), &["cluster.id=dGhpcmQtY2x1c3Rlci1pZA"]).cli.run("cluster restore").err;
    let original = format!("{}/{}", source.dir.file_name().unwrap().display(), source.lineage());
    assert!(list.contains(&format!("{original}  (original; topics: 1, records until 20")), "{list}");
    assert!(list.contains(&format!("(restored from {original}; ")), "{list}");

    plant(&objects(&dir, ".log")[0], b"damaged");
    source
        .cli
        .assert_fails(&format!("{check} 1h"), "the objects of offsets 0 to 0 are missing or unreadable");
}

#[test]
fn the_offsets_of_share_groups_are_saved_within_the_copy_delay_and_a_point_without_them_names_the_group() {
    let bucket = tempfile::tempdir().unwrap();
    let source =
        Site::start(1, bucket.path(), &[CLUSTER_ID, QUICK, "weir.remote.backup.interval.ms=3600000"]);
    source.create("t", &format!("-p 1 {TIERED}"));
    source.fill("t", 0, 1);
    source.weir("group reset-offsets queue --share -t t:0 --to-offset 1 --execute");
    source.wait_for_backup(1, 1);
    wait_for_point(&source, &moment());
    let backups = source.dir.join("backups");
    drop(source);

    let is_of_shares =
        |path: &PathBuf| ["/offsets-", "/shares-"].iter().any(|it| path.to_str().unwrap().contains(it));
    files(&backups).into_keys().filter(is_of_shares).for_each(|path| std::fs::remove_file(path).unwrap());
    let report = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID]).cli.run("cluster restore --time latest");
    assert!(report.code == 0 && report.err.contains("before they start: queue"), "{report:?}");
}

#[test]
fn a_damaged_backup_is_copied_again_and_lost_offsets_come_from_their_log() {
    let bucket = tempfile::tempdir().unwrap();
    let lost = without_bundles(bucket.path());
    let site = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID]);
    let state = lost.create("state", "-p 1 -c cleanup.policy=compact -c weir.remote.backup.enable=true");
    lost.fill("state", 0, 2);
    let other = lost.create("other", "-p 1 -c cleanup.policy=compact -c weir.remote.backup.enable=true");
    lost.fill("other", 0, 2);
    lost.weir("group reset-offsets billing -t state:0 --to-offset 1 --execute");
    wait_for_point(&site, &moment());
    for object in [state, other].map(|dir| objects(&dir, ".log").remove(0)) {
        plant(&object, &vec![0; std::fs::read(&object).unwrap().len()]);
    }
    assert!(lost.weir("partition verify state").contains("repaired"));
    let (records, backups) = (lost.records("state", "-p 0"), lost.dir.join("backups"));
    drop(lost);
    for path in files(&backups).keys().filter(|path| path.to_str().unwrap().contains("/offsets-")) {
        std::fs::remove_file(path).unwrap();
    }
    let restored = site.cli.run("cluster restore");
    assert!(restored.code == 1 && restored.err.contains("partition 0 of other"), "{restored:?}");
    site.weir("cluster restore --accept-differences");
    site.fill("other", 0, 1);
    assert_eq!(site.records("state", "-p 0"), records);
    assert_eq!(site.cli.rows("group describe billing", &["current_offset"]), json!([[1]]));
}

#[test]
fn a_backup_whose_manifest_was_deleted_is_copied_again() {
    let bucket = tempfile::tempdir().unwrap();
    let lost = Site::start(1, bucket.path(), &[CLUSTER_ID, QUICK]);
    let site = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID]);
    let state = lost.create("state", "-p 1 -c cleanup.policy=compact -c weir.remote.backup.enable=true");
    lost.fill("state", 0, 2);
    wait_for_point(&site, &moment());
    let manifests = || files(&state).into_keys().filter(|path| path.to_str().unwrap().contains("manifest"));
    std::fs::remove_file(manifests().next().unwrap()).unwrap();
    lost.weir("partition verify state");
    assert_eq!(manifests().count(), 1);
    let records = lost.records("state", "-p 0");
    drop(lost);
    site.weir("cluster restore");
    assert_eq!(site.records("state", "-p 0"), records);
}

#[test]
fn a_restore_keeps_inherited_settings_and_fails_for_a_difference_that_is_a_risk() {
    let bucket = tempfile::tempdir().unwrap();
    let settings = [
        CLUSTER_ID,
        "log.retention.hours=-1",
        "message.max.bytes=5000000",
        "offsets.topic.replication.factor=2",
    ];
    let lost = Site::start(3, bucket.path(), &settings);
    lost.create_filled("t");
    lost.wait_for_backup(1, 0);
    drop(lost);

    let settings = [OTHER_CLUSTER_ID, "log.roll.ms=7654321", "offsets.topic.replication.factor=1"];
    let site = Site::start(3, bucket.path(), &settings);
    site.weir("config set broker default message.max.bytes=2000000");
    let output = site.cli.run("cluster restore");
    let said =
        ["of topic __consumer_offsets is 2 in the backup", "keeps consumers and producers out", "7654321"];
    assert!(output.code == 1 && said.iter().all(|text| output.err.contains(text)), "{output:?}");
    assert!(!output.err.contains("null"), "{output:?}");
    for (name, value) in [("retention.ms", "-1"), ("max.message.bytes", "5000000")] {
        assert_eq!(
            site.cli.rows(&format!("config describe topic t -c {name}"), &["value"]),
            json!([[value]])
        );
    }
    site.weir("cluster restore --accept-differences");
    assert_eq!(site.records("t", "-p 0").len(), 3);
}

#[test]
fn deleted_records_in_the_first_batch_of_a_compacted_topic_do_not_return() {
    let bucket = tempfile::tempdir().unwrap();
    let lost = Site::start(1, bucket.path(), &[CLUSTER_ID, QUICK]);
    let site = Site::start(1, bucket.path(), &[OTHER_CLUSTER_ID]);
    lost.create("state", "-p 1 -c cleanup.policy=compact,delete -c weir.remote.backup.enable=true");
    weir_with_input(&lost.cli.0, "produce state -k :", "a:1\nb:2\nc:3\nd:4\ne:5\n").out();
    wait_for_point(&site, &moment());
    lost.weir("topic delete-records state --before 3");
    wait_for_point(&site, &moment());
    let records = lost.records("state", "-p 0");
    drop(lost);
    site.weir("cluster restore");
    assert_eq!((records.len(), site.records("state", "-p 0")), (2, records));
}
