//! A broker that returns with its disk, long after its replicas were replaced.

use std::path::Path;

use admin::configs::{self, EntityKind};
use host::Fs;
use host::sim::CrashKind;
use protocol::bounds::CONTROLLER_LOG_ENTRIES_PER_SNAPSHOT;
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use protocol::messages::{DeleteTopicsRequest, IncrementalAlterConfigsRequest};
use tests::sim::Broken;

use super::rig::{BULK, LIVE, Rig, SECOND, layout};

/// The directories of the two topics, including stray and deleted ones.
pub(super) fn logs_on(rig: &Rig, id: i32) -> Vec<String> {
    let disk = rig.cluster.machine(id).host().disk(Path::new("/"));
    let list = |fs: &Fs| ["/data", "/other"].map(|dir| fs.list(Path::new(dir)).unwrap()).concat();
    let mut names = rig.run(async move { disk.run_slow(list).await }).unwrap();
    names.retain(|name| name.starts_with(BULK) || name.starts_with(LIVE));
    names
}

fn delete_topic(rig: &Rig, name: &str) {
    let topics = vec![DeleteTopicState { name: Some(name.into()), ..Default::default() }];
    let request = DeleteTopicsRequest { topics, timeout_ms: 5000, ..Default::default() };
    let client = rig.admin("node");
    assert_eq!(rig.run(async move { client.call(&request).await }).unwrap().responses[0].error_code, 0);
}

/// After its restart, the controller has only the snapshot and the entries that follow it.
fn replace_log_by_snapshot(rig: &mut Rig) {
    let client = rig.admin("node");
    rig.run(async move {
        for change in 0..CONTROLLER_LOG_ENTRIES_PER_SNAPSHOT {
            let resource = AlterConfigsResource {
                resource_type: configs::type_of(EntityKind::Group),
                resource_name: "g".into(),
                configs: vec![configs::set_or_delete(
                    "share.heartbeat.interval.ms",
                    Some(&(6000 + change).to_string()),
                )],
                ..Default::default()
            };
            let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
            assert_eq!(client.call(&request).await.unwrap().responses[0].error_code, 0);
        }
    });
    rig.pass(SECOND);
    rig.bounce(rig.cluster.active_controller(), SECOND);
    rig.pass(5 * SECOND);
}

#[test]
fn the_logs_of_moved_and_deleted_replicas_are_deleted_also_after_a_snapshot() {
    let mut rig = Rig::start(1, layout(4), Broken::default());
    rig.set("mode", "heal");
    rig.pass(5 * SECOND);
    rig.client.stop();
    rig.pass(SECOND);
    let before = logs_on(&rig, 14);
    assert!([BULK, LIVE].iter().all(|topic| before.iter().any(|name| name.starts_with(topic))));
    rig.cluster.crash(14, CrashKind::Process);
    rig.until("it is healed", |rig| rig.replicas_on(14) == 0 && rig.is_whole());
    rig.set("mode", "off");
    delete_topic(&rig, BULK);
    replace_log_by_snapshot(&mut rig);

    rig.cluster.restart(14);
    let deadline = rig.cluster.world.now() + 30 * SECOND;
    while !logs_on(&rig, 14).iter().any(|name| name.ends_with("-stray")) {
        assert!(
            rig.cluster.world.now() < deadline,
            "the log still shows the changes: {:?}",
            logs_on(&rig, 14)
        );
        rig.cluster.world.run_for(SECOND / 5000);
    }
    rig.until("the logs are deleted", |rig| logs_on(rig, 14).is_empty());
    rig.assert_has_all_records();
}
