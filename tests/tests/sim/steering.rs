//! Consumers at followers, and clients that take the follower in their zone for the leader.

mod control_bytes;
mod quotas;

use std::time::Duration;

use futures_util::future::join3;
use metadata::zones::VIA;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{
    FetchRequest, MetadataRequest, OffsetForLeaderEpochRequest, WriteTxnMarkersRequest,
};
use protocol::{ErrorCode, Uuid};
use tests::sim::client::{Client, produce_request, produced};
use tests::sim::tiered::requests::{self, EARLIEST, LATEST, OF_TOPIC};
use tests::sim::zones::CLUSTER_DEFAULT;
use tests::sim::{Broken, Cluster, Layout, security};
use wire::client::{Node, NodeOptions, Target};

const SECOND: Duration = Duration::from_secs(1);
const LIMIT: Duration = Duration::from_secs(600);
const LEADER: i32 = 11;
/// The follower in the client's zone.
const ENTRY: i32 = 12;
const PARTITION: (&str, i32) = ("t", 0);
const LAYOUT_SETTINGS: &[(&str, &str)] = &[("weir.replication.bucket.window.ms", "5")];

struct Case {
    cluster: Cluster,
    client: Client,
    topic_id: Uuid,
}

fn layout() -> Layout {
    Layout { controllers: 1, brokers: 3, racks: 3, settings: LAYOUT_SETTINGS, ..Layout::default() }
}

impl Case {
    fn start(via: &'static str) -> Case {
        Case::on(Cluster::start(1, layout(), Broken::default()), via)
    }

    fn on(cluster: Cluster, via: &'static str) -> Case {
        cluster.world.run_for(5 * SECOND);
        let security = cluster.layout.is_secured.then(security::client);
        let client = Client::in_zone(cluster.world.host(), cluster.addresses(), security, Some(ENTRY % 3));
        let mut case = Case { cluster, client, topic_id: Uuid::ZERO };
        let create = move |node: Node| async move {
            requests::create_topic(&node, "t", &[&[LEADER, ENTRY, 13]], &[(VIA, via)]).await
        };
        case.topic_id = case.at(LEADER, create).unwrap();
        case.cluster.world.run_for(SECOND);
        case
    }

    fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> T {
        self.cluster.world.block_on(LIMIT, work).unwrap()
    }

    fn at<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        id: i32,
        work: impl FnOnce(Node) -> F,
    ) -> T {
        self.run(work(self.client.node(id).unwrap()))
    }

    fn produce(&self, id: i32) -> impl Future<Output = i64> + Send + use<> {
        let request = produce_request(("t", self.topic_id), 0, self.client.batch(Default::default(), "v"));
        let node = self.client.node(id).unwrap();
        async move {
            let (error, offset) = produced(&node.call(&request).await.unwrap()).unwrap();
            assert_eq!(error, ErrorCode::None);
            offset
        }
    }

    fn fetch_request(&self, partition: FetchPartition) -> FetchRequest {
        let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..partition }];
        let topics =
            vec![FetchTopic { topic: "t".into(), topic_id: self.topic_id, partitions, ..Default::default() }];
        FetchRequest { topics, min_bytes: 1, ..Default::default() }
    }

    fn fetch(&self, id: i32, version: i16, partition: FetchPartition) -> PartitionData {
        let request = self.fetch_request(partition);
        let call = move |node: Node| async move { node.session().await?.call_up_to(version, &request).await };
        self.at(id, call).unwrap().responses.remove(0).partitions.remove(0)
    }

    fn fetch_error(&self, id: i32, version: i16, offset: i64) -> ErrorCode {
        ErrorCode::from_code(self.fetch(id, version, from(offset)).error_code)
    }

    /// The leader that Metadata names, and its epoch.
    fn leader(&self, client: &Client, steering: i8) -> (i32, i32) {
        let (node, request) =
            (client.node(13).unwrap(), MetadataRequest { topics: None, steering, ..Default::default() });
        let topics = self.run(async move { node.call(&request).await }).unwrap().topics;
        let partition = &topics.iter().find(|topic| topic.topic_id == self.topic_id).unwrap().partitions[0];
        (partition.leader_id, partition.leader_epoch)
    }

    fn configure(&self, resource: (i8, &'static str), setting: (&'static str, &'static str)) {
        self.at(LEADER, move |node| async move { requests::configure(&node, resource, &[setting]).await })
            .unwrap();
        self.cluster.world.run_for(SECOND);
    }

    /// For each of 21 records on a quiet topic: how much later the follower's consumer gets it. Sorted.
    fn delays_at_follower(&self) -> Vec<Duration> {
        let host = self.cluster.world.host();
        let consumers = Client::new(host.clone(), self.cluster.addresses());
        let delay = |offset: i64| {
            let read = |id: i32| {
                let request = FetchRequest { max_wait_ms: 1800, ..self.fetch_request(from(offset)) };
                let (node, clock) = (consumers.node(id).unwrap(), host.clock().clone());
                async move {
                    let response = node.call(&request).await.unwrap();
                    assert!(!response.responses[0].partitions[0].records.as_ref().unwrap().is_empty());
                    clock.now()
                }
            };
            let (client, produce) = (self.client.clone(), self.produce(LEADER));
            let write = async move {
                client.pause(Duration::from_millis(200 + client.below(800))).await;
                produce.await
            };
            let (at_leader, at_follower, _) = self.run(join3(read(LEADER), read(ENTRY), write));
            at_follower.saturating_since(at_leader)
        };
        let mut delays: Vec<Duration> = (0..21).map(delay).collect();
        delays.sort_unstable();
        delays
    }
}

fn from(fetch_offset: i64) -> FetchPartition {
    FetchPartition { fetch_offset, ..Default::default() }
}

#[test]
fn a_consumer_at_a_follower_waits_at_most_two_round_trips_longer() {
    for (via, round_trip_ms) in [("network", 2), ("network", 40), ("bucket", 2)] {
        let (case, round_trip) = (Case::start(via), Duration::from_millis(round_trip_ms));
        case.cluster.world.set_latency(round_trip * 2 / 5, round_trip / 2);
        let delays = case.delays_at_follower();
        println!("{via}, round trip {round_trip:?}: median {:?}, maximum {:?}", delays[10], delays[20]);
        assert!(delays[20] <= 2 * round_trip, "{delays:?}");
    }
}

#[test]
fn only_a_follower_with_consumers_gets_a_response_for_a_high_watermark() {
    let case = Case::start("network");
    let followers_that_know = || {
        let offset = case.run(case.produce(LEADER));
        case.cluster.world.run_for(SECOND / 10);
        let brokers = case.cluster.live_brokers();
        [ENTRY, 13].map(|id| brokers[&id].replicas.all()[0].offsets().high_watermark.0 > offset)
    };
    assert_eq!(followers_that_know(), [false, false]);
    assert_eq!(case.fetch_error(ENTRY, 11, 0), ErrorCode::None);
    assert_eq!(followers_that_know(), [true, false]);
    let before = case.cluster.bytes_between_zones();
    case.cluster.world.run_for(61 * SECOND);
    assert!(case.cluster.bytes_between_zones() - before < 50_000, "idle fetches wait");
    assert_eq!(followers_that_know(), [false, false]);
}

#[test]
fn a_follower_reports_the_offsets_that_the_leader_lacks() {
    for via in ["network", "bucket"] {
        let case = Case::start(via);
        case.run(case.produce(LEADER));
        case.at(LEADER, |node| async move { requests::delete_records(&node, PARTITION, 1).await }).unwrap();
        let errors = [0, 1, 2].map(|offset| case.fetch_error(ENTRY, 11, offset));
        assert_eq!(errors, [ErrorCode::OffsetOutOfRange, ErrorCode::None, ErrorCode::OffsetOutOfRange]);
    }
}

#[test]
fn a_leader_that_stops_refuses_its_waiting_consumers() {
    for via in ["network", "bucket"] {
        let case = Case::start(via);
        let broker = case.cluster.live_brokers().remove(&LEADER).unwrap();
        let host = case.cluster.machine(LEADER).host();
        let clock = host.clock().clone();
        drop(host.spawn("stop", async move {
            clock.sleep(SECOND / 2).await;
            broker.stop().await;
        }));
        let request = FetchRequest { max_wait_ms: 1800, ..case.fetch_request(from(0)) };
        let response = case.at(LEADER, |node| async move { node.call(&request).await }).unwrap();
        let error = ErrorCode::from_code(response.responses[0].partitions[0].error_code);
        assert_eq!(error, ErrorCode::NotLeaderOrFollower, "{via}");
    }
}

#[test]
fn an_entry_serves_records_that_only_its_own_retention_has_deleted() {
    let settings = &[("log.retention.check.interval.ms", "500"), ("log.initial.task.delay.ms", "0")];
    let case = Case::on(Cluster::start(1, Layout { settings, ..layout() }, Broken::default()), "bucket");
    case.run(case.produce(ENTRY));
    case.configure((CLUSTER_DEFAULT.0, "12"), ("log.retention.ms", "1"));
    case.cluster.world.run_for(10 * SECOND);
    assert_eq!(case.cluster.live_brokers()[&ENTRY].replicas.all()[0].offsets().log_start.0, 1);
    for version in [4, 17] {
        let data = case.fetch(ENTRY, version, from(0));
        assert_eq!(data, case.fetch(LEADER, version, from(0)));
        assert!(!data.records.unwrap().is_empty());
    }
}

/// Whether a follower that is cut off makes a consumer leave an offset that the leader has.
fn moves_a_consumer(via: &'static str, broker: broker::Broken) -> [bool; 2] {
    let layout = Layout { has_default_times: true, ..layout() };
    let case = Case::on(Cluster::start(1, layout, Broken { broker, ..Default::default() }), via);
    case.run(case.produce(LEADER));
    let cluster = &case.cluster;
    [1, LEADER]
        .into_iter()
        .for_each(|id| cluster.world.partition(cluster.machine(ENTRY), cluster.machine(id)));
    cluster.world.run_for(15 * SECOND);
    let next = case.run(case.produce(LEADER)) + 1;
    [-1, 0].map(|last_fetched_epoch| {
        let request = case.fetch_request(FetchPartition { last_fetched_epoch, ..from(next) });
        let node = Node::new(&cluster.world.host(), Target::address("b12:9092"), NodeOptions::default());
        let response = case.run(async move { node.call(&request).await }).unwrap();
        let data = &response.responses[0].partitions[0];
        data.error_code == ErrorCode::OffsetOutOfRange.code() || data.diverging_epoch.end_offset >= 0
    })
}

#[test]
fn only_the_leader_decides_range_and_divergence() {
    for via in ["network", "bucket"] {
        assert_eq!(moves_a_consumer(via, broker::Broken::default()), [false; 2]);
        assert_eq!(
            moves_a_consumer(via, broker::Broken { follower_decides_truncation: true, ..Default::default() }),
            [true; 2]
        );
    }
}

#[test]
fn metadata_and_errors_name_the_entry_while_it_is_in_sync() {
    let case = Case::start("network");
    assert_eq!(case.leader(&case.client, 0), (LEADER, 0));
    assert_eq!(case.fetch_error(ENTRY, 4, 0), ErrorCode::NotLeaderOrFollower);
    case.configure((OF_TOPIC, "t"), (VIA, "bucket"));
    assert_eq!(case.leader(&case.client, 0), (ENTRY, 1));
    assert_eq!(case.fetch_error(ENTRY, 4, 0), ErrorCode::None);
    let hint = case.fetch(LEADER, 17, FetchPartition { current_leader_epoch: 0, ..from(0) }).current_leader;
    assert_eq!((hint.leader_id, hint.leader_epoch), (ENTRY, 1));

    let cluster = &case.cluster;
    cluster.world.partition(cluster.machine(ENTRY), cluster.machine(LEADER));
    let request = produce_request(("t", case.topic_id), 0, case.client.batch(Default::default(), "v"));
    drop(case.at(LEADER, move |node| async move { node.call(&request).await }));
    cluster.world.run_for(5 * SECOND);
    assert_eq!(case.leader(&case.client, 0), (LEADER, 2));
    assert_eq!(case.fetch_error(ENTRY, 11, 0), ErrorCode::NotLeaderOrFollower);
    cluster.world.heal_all();
    cluster.world.run_for(15 * SECOND);
    assert_eq!(case.leader(&case.client, 0), (ENTRY, 3));
}

#[test]
fn commands_and_services_see_the_true_leader_unless_they_opt_in() {
    let case = Case::start("bucket");
    case.configure(CLUSTER_DEFAULT, ("weir.zone.listeners", "PLAINTEXT=r0"));
    let plain = Client::new(case.cluster.world.host(), case.cluster.addresses());
    assert_eq!([0, 1].map(|wish| case.leader(&plain, wish).0), [LEADER, ENTRY]);
    assert_eq!([-1, 0].map(|wish| case.leader(&case.client, wish).0), [LEADER, ENTRY]);
}

/// The results of the requests that need the leader: an offset for each, or 0 for the marker.
async fn leader_requests(node: Node) -> [Result<i64, ErrorCode>; 5] {
    let result = |code: i16, value: i64| if code == 0 { Ok(value) } else { Err(ErrorCode::from_code(code)) };
    let topics =
        vec![WritableTxnMarkerTopic { name: "t".into(), partition_indexes: vec![0], ..Default::default() }];
    let markers = vec![WritableTxnMarker { producer_id: 7, topics, ..Default::default() }];
    let aborted = node.call(&WriteTxnMarkersRequest { markers, ..Default::default() }).await.unwrap();
    let partitions = vec![OffsetForLeaderPartition::default()];
    let topics = vec![OffsetForLeaderTopic { topic: "t".into(), partitions, ..Default::default() }];
    let ends = node.call(&OffsetForLeaderEpochRequest { topics, ..Default::default() }).await.unwrap();
    let end = &ends.topics[0].partitions[0];
    [
        result(aborted.markers[0].topics[0].partitions[0].error_code, 0),
        result(end.error_code, end.end_offset),
        requests::delete_records(&node, PARTITION, 1).await,
        requests::list_offset(&node, PARTITION, EARLIEST).await.map(|found| found.offset),
        requests::list_offset(&node, PARTITION, LATEST).await.map(|found| found.offset),
    ]
}

#[test]
fn an_entry_relays_the_requests_of_authorized_clients() {
    let case =
        Case::on(Cluster::start(1, Layout { is_secured: true, ..layout() }, Broken::default()), "bucket");
    case.run(case.produce(ENTRY));
    for (client_id, address) in [("weir_zone=r0", "b12:9092"), ("weir-relay", "b11:9092")] {
        let mut options =
            NodeOptions { security: Some(security::client_of("app")), ..NodeOptions::default() };
        options.connection.client_id = Some(client_id.into());
        let results = case.run(leader_requests(Node::new(
            &case.cluster.world.host(),
            Target::address(address),
            options,
        )));
        assert_eq!(results[0], Err(ErrorCode::ClusterAuthorizationFailed));
        assert_eq!(results[1..], [Err(ErrorCode::TopicAuthorizationFailed); 4]);
    }
    assert_eq!(case.at(ENTRY, leader_requests), [0, 2, 1, 1, 2].map(Ok));
    case.configure((OF_TOPIC, "t"), (VIA, "network"));
    assert_eq!(case.at(ENTRY, leader_requests), [Err(ErrorCode::NotLeaderOrFollower); 5]);
}
