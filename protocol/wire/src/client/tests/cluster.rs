//! Tests the cluster client against two stub brokers that take turns as leader.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use host::Mutex;
use host::sim::World;
use protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use protocol::messages::*;
use protocol::{ErrorCode, Records, Str, Uuid};

use crate::client::{Cluster, ClusterError, ClusterOptions, Coordinator, FetchOptions, Node};
use crate::{Api, Context, Reply, Server, ServerConfig, Table, api_versions_response};

/// What both brokers see.
#[derive(Default)]
struct Shared {
    leader: AtomicI32,
    log: Mutex<Vec<Bytes>>,
    /// Errors that the next produce requests get, before anything else.
    failures: Mutex<VecDeque<ErrorCode>>,
}

struct Broker {
    id: i32,
    shared: Arc<Shared>,
    table: OnceLock<Arc<Table<Broker>>>,
}

impl Broker {
    fn leads(&self) -> Result<(), ErrorCode> {
        if self.shared.leader.load(Ordering::SeqCst) == self.id {
            Ok(())
        } else {
            Err(ErrorCode::NotLeaderOrFollower)
        }
    }
}

const TOPIC_ID: Uuid = Uuid(77);

async fn api_versions(
    broker: Arc<Broker>,
    context: Context,
    request: ApiVersionsRequest,
) -> Reply<ApiVersionsResponse> {
    api_versions_response(broker.table.get().unwrap(), &context, &request).into()
}

async fn metadata(broker: Arc<Broker>, _: Context, request: MetadataRequest) -> Reply<MetadataResponse> {
    let named = |id: i32| MetadataResponseBroker {
        node_id: id,
        host: format!("b{id}").into(),
        port: 9092,
        ..MetadataResponseBroker::default()
    };
    let partition = MetadataResponsePartition {
        leader_id: broker.shared.leader.load(Ordering::SeqCst),
        leader_epoch: 5,
        ..MetadataResponsePartition::default()
    };
    let topic = |name: Option<Str>| match name.as_deref() {
        Some("t") => MetadataResponseTopic {
            name,
            topic_id: TOPIC_ID,
            partitions: vec![partition.clone()],
            ..MetadataResponseTopic::default()
        },
        _ => MetadataResponseTopic {
            error_code: ErrorCode::InvalidTopicException.code(),
            name,
            ..MetadataResponseTopic::default()
        },
    };
    let names = request.topics.map_or(vec![Some("t".into())], |t| t.into_iter().map(|t| t.name).collect());
    MetadataResponse {
        brokers: vec![named(1), named(2)],
        topics: names.into_iter().map(topic).collect(),
        ..MetadataResponse::default()
    }
    .into()
}

/// The leader is also the coordinator.
async fn find_coordinator(
    broker: Arc<Broker>,
    _: Context,
    request: FindCoordinatorRequest,
) -> Reply<FindCoordinatorResponse> {
    let node_id = broker.shared.leader.load(Ordering::SeqCst);
    let (key, host) = (request.coordinator_keys[0].clone(), format!("b{node_id}").into());
    let found =
        find_coordinator_response::Coordinator { key, node_id, host, port: 9092, ..Default::default() };
    Reply::Now(FindCoordinatorResponse { coordinators: vec![found], ..Default::default() })
}

async fn produce(broker: Arc<Broker>, _: Context, request: ProduceRequest) -> Reply<ProduceResponse> {
    assert_eq!(request.topic_data[0].topic_id, TOPIC_ID);
    let failure = broker.shared.failures.lock().pop_front();
    let mut response = PartitionProduceResponse::default();
    match failure.map_or_else(|| broker.leads(), Err) {
        Ok(()) => {
            let mut log = broker.shared.log.lock();
            response.base_offset = log.len() as i64;
            log.push(request.topic_data[0].partition_data[0].records.as_ref().unwrap().to_bytes().unwrap());
        }
        Err(code) => response.error_code = code.code(),
    }
    if request.acks == 0 {
        return Reply::Nothing;
    }
    let topic =
        TopicProduceResponse { partition_responses: vec![response], ..TopicProduceResponse::default() };
    ProduceResponse { responses: vec![topic], ..ProduceResponse::default() }.into()
}

async fn fetch(broker: Arc<Broker>, _: Context, request: FetchRequest) -> Reply<FetchResponse> {
    let wanted = &request.topics[0].partitions[0];
    assert_eq!((wanted.current_leader_epoch, request.session_epoch), (5, -1));
    let mut response = PartitionData::default();
    match broker.leads() {
        Ok(()) => {
            let log = broker.shared.log.lock();
            response.high_watermark = log.len() as i64;
            response.records =
                Some(Records::from(log.get(wanted.fetch_offset as usize).cloned().unwrap_or_default()));
        }
        Err(code) => response.error_code = code.code(),
    }
    let topic =
        FetchableTopicResponse { topic_id: TOPIC_ID, partitions: vec![response], ..Default::default() };
    FetchResponse { responses: vec![topic], ..FetchResponse::default() }.into()
}

async fn list_offsets(
    broker: Arc<Broker>,
    _: Context,
    request: ListOffsetsRequest,
) -> Reply<ListOffsetsResponse> {
    let wanted = &request.topics[0].partitions[0];
    let end = broker.shared.log.lock().len() as i64;
    let mut response = ListOffsetsPartitionResponse {
        offset: if wanted.timestamp == -1 { end } else { 0 },
        ..Default::default()
    };
    if let Err(code) = broker.leads() {
        response.error_code = code.code();
    }
    let topic =
        ListOffsetsTopicResponse { partitions: vec![response], ..ListOffsetsTopicResponse::default() };
    ListOffsetsResponse { topics: vec![topic], ..ListOffsetsResponse::default() }.into()
}

fn start(world: &World, shared: &Arc<Shared>) -> Cluster {
    shared.leader.store(1, Ordering::SeqCst);
    for id in [1, 2] {
        let host = world.node(&format!("b{id}")).host();
        let broker = Arc::new(Broker { id, shared: Arc::clone(shared), table: OnceLock::new() });
        let rows = [
            Api::new(api_versions),
            Api::new(metadata),
            Api::new(find_coordinator),
            Api::new(produce),
            Api::new(fetch),
            Api::new(list_offsets),
        ];
        let table = Arc::new(Table::new(rows));
        assert!(broker.table.set(Arc::clone(&table)).is_ok());
        let config = ServerConfig::new("PLAINTEXT", format!("b{id}:9092"));
        let started = async move { Server::start(&host, config, table.with(broker)).await.unwrap() };
        world.block_on(Duration::from_secs(1), started).unwrap();
    }
    let bootstrap = ["nowhere:1".to_owned(), "b2:9092".to_owned()];
    Cluster::new(&world.host(), bootstrap, ClusterOptions::default())
}

#[test]
fn records_go_to_the_leader_and_come_back() {
    let (world, shared) = (World::new(1), Arc::default());
    let cluster = start(&world, &shared);
    let done = world.block_on(Duration::from_secs(60), async move {
        let topic = Str::from("t");
        for (offset, text) in [b"one", b"two"].into_iter().enumerate() {
            let records = Records::from(Bytes::from_static(text));
            let produced = cluster.produce_batch(&topic, 0, records, -1).await.unwrap().unwrap();
            assert_eq!(produced.base_offset, offset as i64);
        }
        let records = Records::from(Bytes::from_static(b"unanswered"));
        assert_eq!(cluster.produce_batch(&topic, 0, records, 0).await.unwrap(), None);
        assert_eq!(cluster.offset_for(&topic, 0, -2).await.unwrap(), 0);
        assert_eq!(
            cluster.offset_for(&topic, 0, -1).await.unwrap(),
            3,
            "acks=0 went before on the same connection"
        );
        let fetched = cluster.fetch(&topic, 0, 1, FetchOptions::default()).await.unwrap();
        assert_eq!(
            (fetched.records.to_bytes().unwrap(), fetched.high_watermark),
            (Bytes::from_static(b"two"), 3)
        );
    });
    assert_eq!(done, Ok(()));
}

#[test]
fn a_moved_leader_is_found() {
    let (world, shared): (_, Arc<Shared>) = (World::new(2), Arc::default());
    let cluster = start(&world, &shared);
    let done = world.block_on(Duration::from_secs(60), async move {
        let topic = Str::from("t");
        for round in 0..6 {
            shared.leader.store(1 + round % 2, Ordering::SeqCst);
            let records = Records::from(Bytes::from(vec![round as u8]));
            let produced = cluster.produce_batch(&topic, 0, records, -1).await.unwrap().unwrap();
            assert_eq!(produced.base_offset, i64::from(round));
            shared.leader.store(2 - round % 2, Ordering::SeqCst);
            let fetched = cluster.fetch(&topic, 0, i64::from(round), FetchOptions::default()).await.unwrap();
            assert_eq!(fetched.records.to_bytes().unwrap()[..], [round as u8]);
            assert_eq!(cluster.leader(&topic, 0, false).await.unwrap().broker_id, 2 - round % 2);
        }
    });
    assert_eq!(done, Ok(()));
}

#[test]
fn retriable_errors_are_retried_and_others_are_returned() {
    let (world, shared): (_, Arc<Shared>) = (World::new(3), Arc::default());
    let cluster = start(&world, &shared);
    let inner = Arc::clone(&shared);
    let done = world.block_on(Duration::from_secs(600), async move {
        let topic = Str::from("t");
        let records = Records::from(Bytes::from_static(b"x"));
        inner.failures.lock().extend([ErrorCode::NotEnoughReplicas, ErrorCode::KafkaStorageError]);
        cluster.produce_batch(&topic, 0, records.clone(), -1).await.unwrap();
        inner.failures.lock().push_back(ErrorCode::MessageTooLarge);
        let refused = cluster.produce_batch(&topic, 0, records.clone(), -1).await.unwrap_err();
        assert_eq!(refused.code(), Some(ErrorCode::MessageTooLarge));
        assert_eq!(refused.to_string(), "MESSAGE_TOO_LARGE for t-0");
        let unknown = cluster.produce_batch(&Str::from("other"), 0, records.clone(), -1).await.unwrap_err();
        assert_eq!(unknown.code(), Some(ErrorCode::InvalidTopicException));
        let no_partition = cluster.leader(&topic, 9, false).await.unwrap_err();
        assert_eq!(no_partition.code(), Some(ErrorCode::UnknownTopicOrPartition));
        // Without a leader, it retries until the time-out.
        inner.leader.store(9, Ordering::SeqCst);
        let leaderless = cluster.produce_batch(&topic, 0, records, -1).await.unwrap_err();
        assert_eq!(leaderless.code(), Some(ErrorCode::LeaderNotAvailable));
    });
    assert_eq!(done, Ok(()));
    let took = world.now();
    assert!((Duration::from_secs(55)..Duration::from_secs(75)).contains(&took), "{took:?}");
    assert_eq!(shared.log.lock().len(), 1);
}

#[test]
fn a_call_without_any_server_eventually_fails() {
    let world = World::new(4);
    let none = Cluster::new(&world.host(), [], ClusterOptions::default());
    let wrong = Cluster::new(&world.host(), ["nowhere:1".to_owned()], ClusterOptions::default());
    let done = world.block_on(Duration::from_secs(600), async move {
        assert!(matches!(none.refresh(None).await, Err(ClusterError::NoBootstrap)));
        assert!(matches!(wrong.refresh(None).await, Err(ClusterError::Call(_))));
    });
    assert_eq!(done, Ok(()));
}

#[test]
fn a_client_that_fails_fast_waits_once_for_a_coordinator_that_refuses_connections() {
    const DEAD: i32 = 3;
    let (world, shared) = (World::new(5), Arc::new(Shared::default()));
    start(&world, &shared);
    drop(world.node("b3"));
    let (host, options) = (world.host(), ClusterOptions { retry_unconnected: false, ..Default::default() });
    let cluster = Cluster::new(&host, ["b2:9092".to_owned()], options);
    let done = world.block_on(Duration::from_secs(600), async move {
        let clock = host.clock();
        // The coordinator's id, and the seconds until it was found or given up.
        let reach = || async {
            let (coordinator, began) = (Coordinator::of_group(&cluster, &Str::from("g")), clock.now());
            let found = coordinator.with_retries(|node: Node| async move { Ok(node.session().await?) }).await;
            (found.ok().map(|(id, _)| id), (clock.now() - began).as_secs())
        };
        shared.leader.store(DEAD, Ordering::SeqCst);
        let moves = async {
            clock.sleep(Duration::from_secs(9)).await;
            shared.leader.store(1, Ordering::SeqCst);
        };
        assert!(matches!(tokio::join!(reach(), moves).0, (Some(1), 9..12)));
        shared.leader.store(DEAD, Ordering::SeqCst);
        assert!(matches!(reach().await, (None, 12..16)));
        assert!(matches!(reach().await, (None, 0..2)));
    });
    assert_eq!(done, Ok(()));
}

#[test]
fn silent_brokers_delay_a_call_only_briefly_and_never_beyond_its_limit() {
    let world = World::new(6);
    start(&world, &Arc::default());
    let silent = ["s1", "s2", "s3"];
    silent.iter().for_each(|name| world.partition(world.driver(), &world.node(name)));
    let mut options = ClusterOptions { retry_max: Duration::from_secs(10), ..Default::default() };
    options.node.connect_timeout = Duration::from_secs(5);
    for (last, succeeds, seconds) in [(Some("b2"), true, 1), (None, false, 10)] {
        let bootstrap = silent.into_iter().chain(last).map(|name| format!("{name}:9092"));
        let (cluster, began) = (Cluster::new(&world.host(), bootstrap, options.clone()), world.now());
        let result =
            world.block_on(Duration::from_secs(60), async move { cluster.refresh(None).await.is_ok() });
        assert_eq!((result, (world.now() - began).as_secs()), (Ok(succeeds), seconds));
    }
}

#[test]
fn a_silent_address_does_not_hide_the_error_of_a_broker_that_responds() {
    let world = World::new(7);
    start(&world, &Arc::default());
    world.partition(world.driver(), &world.node("silent"));
    let mut options = ClusterOptions::default();
    options.node.connection.response_bytes_max = 1;
    let cluster = Cluster::new(&world.host(), ["b1:9092", "silent:9092"].map(str::to_owned), options);
    let error = world
        .block_on(Duration::from_secs(600), async move { cluster.refresh(None).await })
        .unwrap()
        .unwrap_err();
    assert!(error.to_string().contains("exceeds the limit"), "{error}");
}
