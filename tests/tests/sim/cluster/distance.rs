//! Brokers that are so far apart that the fetches of followers overlap.

use std::time::Duration;

use futures_util::future::join_all;
use protocol::ErrorCode;
use tests::sim::client::{Client, produce_request, produced};
use tests::sim::{Broken, Cluster, Layout, chaos, seeds};

const ROUND_TRIP: Duration = Duration::from_millis(40);
const LIMIT: Duration = Duration::from_secs(600);
const NO_ROLL: (&str, &str) = ("log.roll.ms", "600000");

type Settings = &'static [(&'static str, &'static str)];

/// Sends a record every 3 ms for three times `replica.lag.time.max.ms`.
fn longest_replication(settings: Settings) -> f64 {
    longest_wait(1, settings, ROUND_TRIP, |number| 3 * number)
}

/// Sends 2,000 records, of which every hundredth is large. Returns the longest wait for followers after the first
/// sixth of them, in round trips.
fn longest_wait(seed: u64, settings: Settings, round_trip_min: Duration, due_ms: fn(u64) -> u64) -> f64 {
    let layout = Layout { controllers: 1, brokers: 3, settings, ..Layout::default() };
    let cluster = Cluster::start(seed, layout, Broken::default());
    cluster.world.set_latency(round_trip_min / 2, ROUND_TRIP / 2);
    let host = cluster.world.host();
    let client = Client::new(host.clone(), cluster.addresses());
    let run = async move {
        // A follower that leaves the ISR makes the writes fail.
        assert!(client.create_topic("t", 1, (3, 3), LIMIT).await);
        client.pause(Duration::from_secs(2)).await;
        let (node, id) = client.leader("t", 0).await.unwrap();
        let (client, node, clock) = (&client, &node, host.clock());
        let write = |number: u64| async move {
            clock.sleep(Duration::from_millis(due_ms(number))).await;
            let began = clock.now();
            let value = "v".repeat(if number % 100 == 99 { 4000 } else { 1 });
            let request = produce_request(("t", id), 0, client.batch(Default::default(), &value));
            assert_eq!(produced(&node.call(&request).await.unwrap()).unwrap().0, ErrorCode::None);
            clock.now() - began
        };
        join_all((0..2000).map(write)).await.into_iter().skip(333).max().unwrap()
    };
    (cluster.world.block_on(LIMIT, run).unwrap() - ROUND_TRIP).div_duration_f64(ROUND_TRIP)
}

#[test]
fn sim_a_record_reaches_distant_followers_in_one_round_trip() {
    let overlapping = longest_replication(&[NO_ROLL]);
    assert!((1.0..1.5).contains(&overlapping), "{overlapping}");
    let single = longest_replication(&[NO_ROLL, ("weir.replica.fetch.max.in.flight", "1")]);
    assert!(single > 1.9, "{single}");
}

#[test]
fn sim_overlapping_fetches_continue_after_incomplete_batches_and_new_segments() {
    let cut = longest_replication(&[("replica.fetch.max.bytes", "4000"), ("log.roll.ms", "1500")]);
    assert!(cut < 5.0, "{cut}");
}

#[test]
fn sim_the_last_record_of_a_burst_does_not_wait_for_a_fetch_to_time_out() {
    let settings = &[NO_ROLL, ("replica.fetch.wait.max.ms", "500"), ("replica.fetch.max.bytes", "5000")];
    for seed in seeds::selected(4) {
        let wait = longest_wait(seed, settings, ROUND_TRIP / 2, |number| 4 * number + number / 97 * 700);
        assert!(wait < 5.0, "WEIR_SIM_SEED={seed}: {wait}");
    }
}

#[test]
fn sim_distant_cluster_keeps_its_promises() {
    for seed in seeds::selected(12) {
        let outcome = seeds::outcome(chaos::run_distant, seed, Broken::default());
        assert!(outcome.broken.is_empty(), "WEIR_SIM_SEED={seed}: {:#?}", outcome.broken);
        assert!(outcome.happened[chaos::ACKNOWLEDGED] > 0, "WEIR_SIM_SEED={seed} shows nothing");
    }
}

#[test]
fn services_learn_how_much_longer_distant_brokers_take() {
    for (round_trip_ms, expected_seconds) in [(2, 0), (160, 3)] {
        let cluster =
            Cluster::start(1, Layout { controllers: 1, brokers: 1, ..Layout::default() }, Broken::default());
        cluster.world.run_for(Duration::from_secs(3));
        let delay = Duration::from_millis(round_trip_ms / 2);
        cluster.world.set_latency(delay, delay);
        let bootstrap = gateway::Bootstrap::Addresses(vec!["b11:9092".to_owned()]);
        let links = std::sync::Arc::new(gateway::Links::new(&cluster.world.host(), "test", bootstrap, None));
        let client = links.own_client(&Default::default(), Duration::from_millis(900));
        cluster.world.block_on(LIMIT, async move { drop(client.metadata(None).await) }).unwrap();
        cluster.world.run_for(Duration::from_secs(1));
        assert_eq!(links.network_time().as_secs(), expected_seconds);
    }
}
