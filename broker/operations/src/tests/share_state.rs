//! Tests the share coordinator on the runtime: group commit, loading, pruning and metrics.

use coordinator::share_state::{ShareKey, ShareState, StateBatch};
use futures_util::future::try_join_all;
use protocol::InternalTopic;
use protocol::ids::Offset;
use replica::partition::Partition;

use super::metrics::value;
use super::restarting::two_lives;
use super::*;

const STATE_TOPIC: &str = InternalTopic::ShareGroupState.name();
const WRITES: i64 = 20;

fn key(rig: &Rig) -> ShareKey {
    let topic_id = rig.broker.metadata.current().topics.id("t").unwrap();
    ShareKey { group_id: "g".into(), topic_id, partition: 0 }
}

fn state_log(rig: &Rig) -> Arc<Partition> {
    rig.broker.replicas.all().into_iter().find(|partition| partition.topic == STATE_TOPIC).unwrap()
}

fn rejected(first_offset: i64, last_offset: i64) -> Vec<StateBatch> {
    vec![StateBatch {
        first_offset,
        last_offset,
        delivery_state: StateBatch::ARCHIVING,
        delivery_count: 1,
        cause: 1,
    }]
}

/// Initializes a share-partition, and rejects one record with each write.
async fn write_concurrently(rig: &Rig) {
    rig.topic("t", &[1], &[]).await;
    let (client, key) = (&rig.broker.share_state, key(rig));
    client.initialize(&key, 0, 0).await.unwrap();
    let write =
        |offset| client.write(&key, ShareState { batches: rejected(offset, offset), ..Default::default() });
    try_join_all((0..WRITES).map(write)).await.unwrap();
}

#[test]
fn concurrent_writes_share_a_batch_and_a_load_replays_each_of_them() {
    let first = async |rig: Rig| {
        rig.topic(STATE_TOPIC, &[1], &[]).await;
        write_concurrently(&rig).await;
        assert_eq!(batches(state_log(&rig).replay_from(Offset(1), 1 << 20).await.unwrap()).count(), 1);
        rig
    };
    two_lives(first, async |rig: Rig| {
        assert_eq!(
            rig.broker.share_state.read(&key(&rig), 1).await.unwrap().batches,
            rejected(0, WRITES - 1)
        );
    });
}

#[test]
fn the_first_call_creates_the_topic_and_its_log_is_pruned() {
    let settings = [
        ("share.coordinator.state.topic.num.partitions", "1"),
        ("share.coordinator.state.topic.replication.factor", "1"),
        ("share.coordinator.state.topic.min.isr", "1"),
    ];
    with_broker_for(Duration::from_secs(700), &settings, async |rig: Rig| {
        write_concurrently(&rig).await;
        rig.host.clock().sleep(Duration::from_secs(610)).await;
        let offsets = state_log(&rig).offsets();
        assert_eq!((offsets.log_start.0, offsets.log_end.0), (WRITES + 1, WRITES + 2));
        let pruned = format!("last_pruned_offset{{partition=\"0\",topic=\"{STATE_TOPIC}\"}}");
        for (series, expected) in [("write_total", WRITES), (pruned.as_str(), WRITES + 1)] {
            let series = format!("kafka_server_share_coordinator_metrics_{series}");
            assert_eq!(value(&rig.broker, &series).await, Some(expected as f64), "{series}");
        }
    });
}
