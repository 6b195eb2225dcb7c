//! The bytes between zones that remain when the records go through the bucket.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use metadata::zones::VIA;
use protocol::messages::produce_request::PartitionProduceData;
use tests::sim::client::{Client, produce_request};
use tests::sim::{Broken, Cluster, Layout};

use super::{LIMIT, SECOND, layout};

const ROUNDS: u64 = 3;
/// The key and the value each have this size.
const VALUE_BYTES: usize = 1000;

/// A producer in each zone writes a batch to every third partition. Returns the bytes between brokers for each batch.
fn bytes_of_an_append(partitions: i32, settings: &'static [(&'static str, &'static str)]) -> u64 {
    let cluster =
        Cluster::start(1, Layout { has_default_times: true, settings, ..layout() }, Broken::default());
    let clients =
        [0, 1, 2].map(|zone| Client::in_zone(cluster.world.host(), cluster.addresses(), None, Some(zone)));
    let admin = clients[0].clone();
    assert_eq!(
        cluster
            .world
            .block_on(LIMIT, async move { admin.create_topic("t", partitions, (3, 3), LIMIT).await }),
        Ok(true)
    );
    cluster.world.run_for(SECOND * (2 + partitions.unsigned_abs() / 500));
    let round = |number: u64| {
        let writes: Vec<_> =
            (number as i32..).zip(clients.clone()).map(|(third, client)| write(client, third % 3)).collect();
        cluster.world.block_on(LIMIT, join_all(writes)).unwrap();
        cluster.world.run_for(SECOND / 10);
    };
    round(0);
    let before = cluster.bytes_between_zones();
    (0..ROUNDS).for_each(round);
    (cluster.bytes_between_zones() - before) / ROUNDS / partitions as u64
}

async fn write(client: Client, third: i32) {
    let (topic, batch) =
        (client.topic("t").await.unwrap(), client.batch(Default::default(), &"v".repeat(VALUE_BYTES)));
    let mut by_leader: BTreeMap<i32, Vec<PartitionProduceData>> = BTreeMap::new();
    for partition in topic.partitions.iter().filter(|it| it.partition_index % 3 == third) {
        let (index, records) = (partition.partition_index, Some(batch.clone()));
        by_leader.entry(partition.leader_id).or_default().push(PartitionProduceData {
            index,
            records,
            ..Default::default()
        });
    }
    for (leader, data) in by_leader {
        let mut request = produce_request(("t", topic.topic_id), 0, batch.clone());
        (request.topic_data[0].partition_data, request.timeout_ms) = (data, 30_000);
        let session = client.node(leader).unwrap().session().await.unwrap();
        let response = session.call_within(LIMIT, &request).await.unwrap();
        assert_eq!(response.responses[0].partition_responses.iter().find(|it| it.error_code != 0), None);
    }
}

/// `PARTITIONS` sets their number. One request creates them, so it must be a little below 10,000.
#[test]
fn followers_get_references_instead_of_records() {
    let partitions = std::env::var("PARTITIONS").map_or(90, |count| count.parse().unwrap());
    let carried = bytes_of_an_append(partitions, &[(VIA, "bucket")]);
    println!("{partitions} partitions: {carried} bytes between zones for each append");
    assert!(carried < VALUE_BYTES as u64);
    assert!(bytes_of_an_append(9, &[(VIA, "network")]) > 4 * VALUE_BYTES as u64);
}
