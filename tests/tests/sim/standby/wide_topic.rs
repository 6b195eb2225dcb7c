//! Measures how long a switchover of 1,000 partitions rejects writes.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use metadata::pair::Phase;
use protocol::ErrorCode;
use protocol::messages::metadata_response::MetadataResponseTopic;
use tests::sim::client::{Client, produce_request, produced};
use tests::sim::{Broken, Layout};

use super::operator::Command;
use super::sites::{SECOND, Sites};

const TOPIC: &str = "wide";
const PARTITIONS: i32 = 1000;

/// Returns the partitions of one broker that have acknowledged a record.
async fn write_at(
    client: &Client,
    topic: &MetadataResponseTopic,
    broker: i32,
    pending: &BTreeSet<i32>,
) -> Option<Vec<i32>> {
    let led =
        topic.partitions.iter().filter(|it| it.leader_id == broker && pending.contains(&it.partition_index));
    let request = led
        .map(|it| {
            produce_request(
                (TOPIC, topic.topic_id),
                it.partition_index,
                client.batch(Default::default(), "v"),
            )
        })
        .reduce(|mut all, mut one| {
            all.topic_data[0].partition_data.append(&mut one.topic_data[0].partition_data);
            all
        })?;
    let results = client.node(broker)?.call(&request).await.ok()?.responses.pop()?.partition_responses;
    Some(results.iter().filter(|result| result.error_code == 0).map(|result| result.index).collect())
}

async fn write_to_every_partition(client: Client) {
    let mut pending: BTreeSet<i32> = (0..PARTITIONS).collect();
    while !pending.is_empty() {
        client.pause(SECOND / 20).await;
        let Some(topic) = client.topic(TOPIC).await else { continue };
        let written = join_all((11..=13).map(|broker| write_at(&client, &topic, broker, &pending))).await;
        for partition in written.into_iter().flatten().flatten() {
            pending.remove(&partition);
        }
    }
}

/// Writes to random partitions until the cluster refuses.
async fn write_steadily(client: Client) {
    let topic = client.topic(TOPIC).await.unwrap();
    loop {
        let partition = &topic.partitions[client.below(PARTITIONS as u64) as usize];
        let batch = client.batch(Default::default(), "v");
        let request = produce_request((TOPIC, topic.topic_id), partition.partition_index, batch);
        let response = client.node(partition.leader_id).unwrap().call(&request).await;
        if !matches!(response.ok().as_ref().and_then(produced), Some((ErrorCode::None, _))) {
            return;
        }
        client.pause(SECOND / 50).await;
    }
}

/// The time begins when new transactions are refused, and ends when every partition has acknowledged a record.
#[test]
fn a_switchover_of_1000_partitions_rejects_writes_for_at_most_5_seconds() {
    let layout = Layout { has_default_times: true, flushes: false, ..Sites::layout() };
    let sites = Sites::start_with(1, layout, Broken::default());
    let [old, new] = [0, 1].map(|site| sites.connect(site).client);
    sites.create_topic(TOPIC, PARTITIONS);
    sites.run(write_to_every_partition(old.clone()));
    sites.pass(10 * SECOND);
    drop(sites.world().host().spawn("writer", write_steadily(old)));

    let attempt = sites.begin(Command::Switchover);
    sites.until("the switchover begins", || sites.states()[0].phase != Phase::Primary);
    let began = sites.world().now();
    sites.until("the standby is promoted", || sites.states()[1].phase == Phase::Primary);
    sites.run(write_to_every_partition(new));
    let rejected = sites.world().now() - began;
    println!("writes were rejected for {rejected:?}");

    sites.complete(Command::Switchover, attempt, None);
    sites.await_progress();
    assert_eq!(sites.finish().broken, Vec::<String>::new());
    assert!(rejected <= 5 * SECOND, "{rejected:?}");
}
