//! A steered client has the brokers of one zone only, but keeps the rate that the quota gave it on all brokers.

use protocol::messages::AlterClientQuotasRequest;
use protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};

use super::*;

/// The throttle times of a write and a read of one record, at 10 kB/s.
fn throttle_seconds(via: &'static str, record_bytes: usize) -> [i32; 2] {
    let mut case = Case::start(via);
    let create = move |node: Node| async move {
        let replicas: [&[i32]; 3] = [&[ENTRY, 13, LEADER], &[13, LEADER, ENTRY], &[LEADER, ENTRY, 13]];
        requests::create_topic(&node, "wide", &replicas, &[(VIA, via), (metadata::steering::ENABLE, "true")])
            .await
    };
    case.topic_id = case.at(LEADER, create).unwrap();
    let limit = |key: &'static str| OpData { key: key.into(), value: 10_000.0, ..Default::default() };
    let entity =
        vec![EntityData { entity_type: "client-id".into(), entity_name: None, ..Default::default() }];
    let ops = vec![limit("producer_byte_rate"), limit("consumer_byte_rate")];
    let entries = vec![EntryData { entity, ops, ..Default::default() }];
    let quotas = AlterClientQuotasRequest { entries, ..Default::default() };
    case.at(LEADER, move |node| async move { node.call(&quotas).await }).unwrap();
    case.cluster.world.run_for(SECOND);

    let batch = case.client.batch(Default::default(), &"v".repeat(record_bytes));
    let write = produce_request(("wide", case.topic_id), 0, batch);
    let written = case.at(ENTRY, move |node| async move { node.call(&write).await }).unwrap();
    case.cluster.world.run_for(60 * SECOND);
    let read = case.fetch_request(from(0));
    let read = case.at(ENTRY, move |node| async move { node.call(&read).await }).unwrap();
    [written.throttle_time_ms, read.throttle_time_ms].map(|ms| ms / 1000)
}

#[test]
fn a_broker_counts_a_third_of_the_bytes_of_a_steered_client() {
    let of_a_third = throttle_seconds("network", 100_000);
    assert!(of_a_third.iter().all(|seconds| *seconds > 0));
    assert_eq!(throttle_seconds("auto", 300_000), of_a_third);
}
