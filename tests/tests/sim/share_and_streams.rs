//! Simulates share groups and streams groups under random faults. `sim::chaos::{shares, streams}` describe the runs.
//!
//! `WEIR_SIM_SEED` replays one seed, and `RUST_LOG=info,tests=debug` shows its faults and requests. `WEIR_SIM_SEEDS`
//! sets the number of seeds.

use std::time::Duration;

use broker::Broken;
use protocol::messages::read_share_group_state_request::{PartitionData, ReadStateData};
use protocol::messages::{FindCoordinatorRequest, ReadShareGroupStateRequest};
use protocol::{ErrorCode, Uuid};
use tests::sim::chaos::{shares, streams};
use tests::sim::client::Client;
use tests::sim::shares::ledger::{
    ACCEPTED, DEAD_LETTER, DELIVERED_AFTER_END, HELD_TWICE, LOST, REDELIVERED, RENEWED,
};
use tests::sim::streams::ledger::{ACTIVE_TWICE, MOVED, MOVED_BY_RESTART, WARMED_UP};
use tests::sim::{Cluster, Layout, seeds};

const SEEDS: u64 = 24;

#[test]
fn sim_share_groups_finish_each_record_under_faults() {
    seeds::check(shares::run, SEEDS, &[ACCEPTED, REDELIVERED, RENEWED, DEAD_LETTER], 5);
}

#[test]
fn sim_streams_groups_run_each_task_once_under_faults() {
    seeds::check(streams::run, SEEDS, &[MOVED, WARMED_UP], 1);
}

#[test]
fn sim_finds_a_record_that_two_members_hold() {
    seeds::find(
        shares::run,
        0,
        SEEDS,
        Broken { shares_records_twice: true, ..Default::default() },
        HELD_TWICE,
    );
}

#[test]
fn sim_finds_an_accept_that_is_confirmed_before_it_is_stored() {
    seeds::find(
        shares::run,
        2,
        SEEDS,
        Broken { acknowledges_before_write: true, ..Default::default() },
        DELIVERED_AFTER_END,
    );
}

#[test]
fn sim_finds_a_share_coordinator_that_does_not_fence() {
    seeds::find(
        shares::run,
        2,
        SEEDS,
        Broken { ignores_share_epochs: true, ..Default::default() },
        DELIVERED_AFTER_END,
    );
}

#[test]
fn sim_finds_a_dropped_dead_letter() {
    seeds::find(shares::run, 0, SEEDS, Broken { drops_dead_letters: true, ..Default::default() }, LOST);
}

#[test]
fn sim_finds_a_task_that_starts_before_it_is_released() {
    seeds::find(
        streams::run,
        0,
        SEEDS,
        Broken { activates_tasks_early: true, ..Default::default() },
        ACTIVE_TWICE,
    );
}

#[test]
fn sim_finds_an_assignor_that_ignores_the_owners_of_tasks() {
    seeds::find(
        streams::run,
        0,
        SEEDS,
        Broken { forgets_task_owners: true, ..Default::default() },
        MOVED_BY_RESTART,
    );
}

#[test]
fn sim_both_group_types_repeat_the_trace_of_a_seed() {
    for run in [shares::run, streams::run] {
        assert_eq!(run(4, Default::default()).trace, run(4, Default::default()).trace);
    }
}

#[test]
fn only_a_share_coordinator_that_still_leads_reports_missing_state() {
    let settings = &[
        ("share.coordinator.state.topic.num.partitions", "1"),
        ("share.coordinator.write.timeout.ms", "700"),
    ];
    let layout = Layout { controllers: 1, brokers: 3, settings, ..Layout::default() };
    let cluster = std::sync::Arc::new(Cluster::start(1, layout, Default::default()));
    cluster.world.run_for(Duration::from_secs(3));
    let (inner, client) = (cluster.clone(), Client::new(cluster.world.host(), cluster.addresses()));
    let run = async move {
        let coordinator_keys = vec![format!("g:{}:0", Uuid(7)).into()];
        client
            .any()
            .call(&FindCoordinatorRequest { key_type: 2, coordinator_keys, ..Default::default() })
            .await
            .unwrap();
        client.pause(Duration::from_secs(2)).await;
        let leader = client.topic("__share_group_state").await.unwrap().partitions[0].leader_id;
        let topic = ReadStateData {
            topic_id: Uuid(7),
            partitions: vec![PartitionData::default()],
            ..Default::default()
        };
        let request =
            ReadShareGroupStateRequest { group_id: "g".into(), topics: vec![topic], ..Default::default() };
        for expected in [ErrorCode::InvalidRequest, ErrorCode::CoordinatorNotAvailable] {
            let response = client.node(leader).unwrap().call(&request).await.unwrap();
            assert_eq!(ErrorCode::from_code(response.results[0].partitions[0].error_code), expected);
            for other in [1, 11, 12, 13].into_iter().filter(|id| *id != leader) {
                inner.world.partition(inner.machine(leader), inner.machine(other));
            }
        }
    };
    cluster.world.block_on(Duration::from_secs(60), run).unwrap();
}
