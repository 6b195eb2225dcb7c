//! Tests that internal topics get the right settings whichever request creates them, and that retention skips them.

use protocol::InternalTopic;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::{FindCoordinatorRequest, MetadataRequest};

use super::metrics::commit;
use super::*;

const SETTINGS: [(&str, &str); 2] =
    [("offsets.topic.num.partitions", "7"), ("offsets.topic.replication.factor", "1")];

/// The topic of groups as the controller has it, after one question to a broker that has none.
fn offsets_topic_after<F: Future<Output = ()> + Send>(trigger: impl FnOnce(Rig) -> F + Send + 'static) {
    with_broker(&SETTINGS, async |rig: Rig| {
        let controller = Arc::clone(&rig.controller);
        let clock = rig.broker.host.clock().clone();
        trigger(rig).await;
        clock.sleep(Duration::from_secs(1)).await;
        let image = controller.image();
        let topic = InternalTopic::ConsumerOffsets.name();
        assert_eq!(image.topics.by_name(topic).expect("it was created").partition_count(), 7);
        let configs = image.configs.values(&::metadata::ConfigResource::topic(topic)).unwrap();
        let configs: Vec<(&str, &str)> = configs.iter().map(|(n, v)| (n.as_str(), v.as_str())).collect();
        let expected =
            [("cleanup.policy", "compact"), ("compression.type", "producer"), ("segment.bytes", "104857600")];
        assert_eq!(configs, expected);
    });
}

#[test]
fn a_monitor_that_reads_the_offsets_topic_first_makes_the_one_that_groups_need() {
    offsets_topic_after(async |rig: Rig| {
        let name = Some(Str::from_static(InternalTopic::ConsumerOffsets.name()));
        let topics = Some(vec![MetadataRequestTopic { name, ..Default::default() }]);
        rig.call(12, &MetadataRequest { topics, ..Default::default() }).await;
    });
}

#[test]
fn find_coordinator_creates_the_same_offsets_topic() {
    offsets_topic_after(async |rig: Rig| {
        rig.call(1, &FindCoordinatorRequest { key: "g".into(), ..Default::default() }).await;
    });
}

#[test]
fn retention_deletes_no_committed_offsets_whatever_the_topic_is_set_to() {
    let settings = [
        ("log.retention.ms", "5000"),
        ("log.initial.task.delay.ms", "1000"),
        ("log.retention.check.interval.ms", "1000"),
    ];
    with_broker(&settings, async |rig: Rig| {
        let offsets = InternalTopic::ConsumerOffsets.name();
        rig.topic("t", &[1], &[]).await;
        rig.topic(offsets, &[1], &[("cleanup.policy", "compact,delete")]).await;
        assert_eq!(rig.produce("t", 1, batch(&["old"]).to_bytes()).await.error_code, 0);
        commit(&rig, "billing", &[1]).await;
        rig.broker.host.clock().sleep(Duration::from_secs(30)).await;
        let log_start = |topic: &str| {
            let partition = rig.broker.replicas.all().into_iter().find(|p| p.topic == *topic).unwrap();
            partition.offsets().log_start.0
        };
        assert_eq!((log_start("t"), log_start(offsets)), (1, 0));
    });
}
