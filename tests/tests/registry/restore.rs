//! The bucket has `_schemas` without any setting, so a restored cluster decodes its records.

use std::path::Path;
use std::time::UNIX_EPOCH;

use serde_json::json;
use tests::command::weir;
use tests::process::Node;
use tests::wait::LONG_WAIT;

use crate::registry::records;
use crate::registry::support::{self, Api, framed};

const OTHER_CLUSTER_ID: &str = "cluster.id=b3RoZXItY2x1c3Rlci1pZA";

fn bucket_settings(bucket: &Path) -> [String; 4] {
    [
        "remote.log.storage.system.enable=true".to_owned(),
        format!("weir.remote.storage.url=file://{}", bucket.display()),
        "remote.log.manager.task.interval.ms=100".to_owned(),
        "offsets.topic.num.partitions=1".to_owned(),
    ]
}

fn start(bucket: &Path, settings: &[&str]) -> (Node, Api) {
    let own = bucket_settings(bucket);
    support::start(&[&own.each_ref().map(String::as_str), settings].concat())
}

fn wait_until_succeeds(node: &Node, command: &str) {
    LONG_WAIT.until_value(command, || weir(&node.bootstrap(), command), |output| output.code == 0);
}

fn has_backup(node: &Node) -> bool {
    let configs = weir(&node.bootstrap(), "config describe topic _schemas").out();
    configs.lines().any(|line| line.contains("weir.remote.backup.enable") && line.contains("true"))
}

#[test]
fn a_point_in_time_has_the_schemas_of_its_records() {
    let bucket = tempfile::tempdir().unwrap();
    let (lost, old) =
        start(bucket.path(), &["weir.remote.backup.interval.ms=100", "weir.remote.copy.max.delay.ms=500"]);
    let (node, api) = start(bucket.path(), &[OTHER_CLUSTER_ID]);
    let (there, here) = (lost.bootstrap(), node.bootstrap());
    assert_eq!(api.get("/subjects").ok(), json!([]));
    old.register("other", "AVRO", r#""long""#);
    weir(
        &there,
        "topic create orders -p 1 -c remote.storage.enable=true -c confluent.value.schema.validation=true",
    )
    .out();
    wait_until_succeeds(&node, "cluster restore --dry-run --time latest");
    let id = old.register("orders-value", "AVRO", r#""string""#);
    records::write(&there, "orders", b"key", Some(&framed(id, b"\x0ahello")), None);
    let before = old.get("/schemas").ok();
    // Append times are exact to 100 ms.
    let restore = format!("cluster restore --time @{}", UNIX_EPOCH.elapsed().unwrap().as_millis() + 200);
    wait_until_succeeds(&node, &format!("{restore} --dry-run"));
    old.delete("/subjects/orders-value").ok();
    old.delete("/subjects/orders-value?permanent=true").ok();
    let later = UNIX_EPOCH.elapsed().unwrap().as_millis();
    wait_until_succeeds(&node, &format!("cluster restore --dry-run --time @{later}"));
    drop(lost);

    weir(&here, &restore).out();
    assert_eq!(api.get("/schemas").ok(), before);
    assert_eq!(records::read(&here, "orders")[0].value.as_deref(), Some(&framed(id, b"\x0ahello")[..]));
    records::write(&here, "orders", b"key", Some(&framed(id, b"\x0aagain")), None);
    assert_eq!(api.register("new", "AVRO", r#""int""#), id + 1);
    assert!(has_backup(&node));
}

#[test]
fn schemas_reach_a_later_bucket_long_before_the_backup_interval_ends() {
    let bucket = tempfile::tempdir().unwrap();
    let (mut lost, old) = support::start(&["weir.remote.backup.interval.ms=3600000"]);
    let (node, api) = start(bucket.path(), &[OTHER_CLUSTER_ID]);
    old.register("first", "AVRO", r#""long""#);
    assert!(!has_backup(&lost));
    lost.stop();
    lost.add_settings(bucket_settings(bucket.path()));
    lost.launch();
    let wait_for_all_records = || {
        let end = records::read(&lost.bootstrap(), records::SCHEMAS).last().unwrap().offset.0 + 1;
        let preview = || weir(&node.bootstrap(), "cluster restore --dry-run -o json").out;
        LONG_WAIT.until_value("the bucket has all schemas", preview, |report| {
            serde_json::from_str(report)
                .is_ok_and(|report: serde_json::Value| report["topics"][0]["end_offsets"] == json!([end]))
        });
    };
    wait_for_all_records();
    old.register("second", "JSON", "{}");
    wait_for_all_records();
    weir(&node.bootstrap(), "cluster restore").out();
    assert_eq!(api.get("/schemas").ok(), old.get("/schemas").ok());
}

#[test]
fn a_topic_with_validation_is_restored_after_the_cluster_has_a_registry() {
    let bucket = tempfile::tempdir().unwrap();
    let (lost, old) =
        start(bucket.path(), &["weir.remote.backup.interval.ms=100", "weir.remote.copy.max.delay.ms=500"]);
    let settings = bucket_settings(bucket.path());
    let mut node = Node::start(&[&settings.each_ref().map(String::as_str)[..], &[OTHER_CLUSTER_ID]].concat());
    let (there, here) = (lost.bootstrap(), node.bootstrap());
    let id = old.register("orders-value", "AVRO", r#""string""#);
    let configs = "-c remote.storage.enable=true -c confluent.value.schema.validation=true";
    weir(&there, &format!("topic create orders -p 1 {configs}")).out();
    records::write(&there, "orders", b"key", Some(&framed(id, b"\x0ahello")), None);
    let wait_for_records_of = |topics: usize| {
        let preview = || weir(&here, "cluster restore --dry-run -o json");
        LONG_WAIT.until_value("the bucket has the records", preview, |output| {
            let report: serde_json::Value = serde_json::from_str(&output.out).unwrap_or_default();
            let has_records = |topic: usize| report["topics"][topic]["end_offsets"][0].as_i64() > Some(0);
            (0..topics).all(has_records) && format!("{}{}", output.out, output.err).contains("orders")
        });
    };
    wait_for_records_of(1);

    let refused = weir(&here, "cluster restore");
    assert!(refused.code == 1 && refused.err.contains("weir.registry.address"), "{refused:?}");
    node.stop();
    let api = Api::add_to(&mut node);
    node.launch();
    wait_for_records_of(2);
    drop(lost);
    weir(&here, "cluster restore").out();
    let consume =
        format!("consume orders --from earliest --max 1 --decode --registry http://127.0.0.1:{}", api.port);
    assert!(weir(&here, &consume).out().contains(r#""hello""#));
    assert!(weir(&here, "config describe topic orders").out().contains("confluent.value.schema.validation"));
}
