//! Simulates single transactions in situations that random faults rarely create.

use std::sync::Arc;
use std::time::Duration;

use host::sim::CrashKind;
use protocol::ErrorCode;
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::messages::{CreateAclsRequest, DeleteTopicsRequest, ListGroupsRequest, MetadataRequest};
use tests::sim::chaos::transactions::STATE_TOPIC;
use tests::sim::client::Client;
use tests::sim::connections::{Connections, Endpoints, RETRY_TIMEOUT, Route};
use tests::sim::tiered::requests::{self, Read};
use tests::sim::transactions::consumer;
use tests::sim::transactions::producer::{GroupMetadata, Library, Producer, Writes};
use tests::sim::{Broken, Cluster, Layout, committer, security};

const TIMEOUT_S: u64 = 60;
/// `transaction.max.timeout.ms` plus five minutes.
const LATE_S: u64 = TIMEOUT_S + 300;
const LIBRARIES: [Library; 2] = [Library::Librdkafka, Library::Java];
const COORDINATOR: i32 = 11;
const UNVERIFIED: (&str, &str) = ("transaction.partition.verification.enable", "false");
const OPEN: &str = "(open)";

/// Broker 11 is the coordinator. Topic `a` has its only replica on broker 12, and `b` on broker 13.
struct Case {
    cluster: Arc<Cluster>,
    endpoints: Endpoints,
    admin: Connections,
}

fn simulate<F: Future<Output = ()> + Send + 'static>(
    layout: Layout,
    scenario: impl FnOnce(Case) -> F + Send + 'static,
) {
    let shared = [
        ("transaction.state.log.num.partitions", "1"),
        ("transaction.state.log.min.isr", "1"),
        ("transaction.max.timeout.ms", "60000"),
        ("log.cleaner.backoff.ms", "15000"),
    ];
    let settings = [&shared, layout.settings].concat().leak();
    let layout = Layout { controllers: 1, brokers: 3, flushes: true, settings, ..layout };
    let cluster = Arc::new(Cluster::start(1, layout, Broken::default()));
    let endpoints = Endpoints::of(&cluster);
    let case = Case { cluster: Arc::clone(&cluster), admin: endpoints.connect(), endpoints };
    let run = async move {
        case.create("a", 12).await;
        case.create("b", 13).await;
        case.producer("creates the state topic", Library::Java).await;
        case.place(STATE_TOPIC, &[COORDINATOR]).await;
        scenario(case).await;
    };
    cluster.world.block_on(Duration::from_secs(3600), run).unwrap();
}

fn record(value: &str) -> Writes {
    [(0, vec![value.to_owned()])].into()
}

impl Case {
    async fn sleep(&self, seconds: u64) {
        self.admin.client.pause(Duration::from_secs(seconds)).await;
    }

    async fn create(&self, topic: &str, broker: i32) {
        assert!(self.admin.client.create_topic(topic, 1, (3, 1), 6 * RETRY_TIMEOUT).await);
        self.place(topic, &[broker]).await;
    }

    async fn place(&self, topic: &str, replicas: &[i32]) {
        assert_eq!(self.admin.client.reassign((topic, 0), replicas.to_vec()).await, Some(ErrorCode::None));
        loop {
            self.sleep(1).await;
            let partition = self.admin.client.topic(topic).await.unwrap().partitions.remove(0);
            if partition.replica_nodes == replicas && partition.isr_nodes.len() == replicas.len() {
                return;
            }
        }
    }

    async fn delete(&self, topic: &'static str) {
        let topics = vec![DeleteTopicState { name: Some(topic.into()), ..Default::default() }];
        let request = DeleteTopicsRequest { topics, timeout_ms: 2000, ..Default::default() };
        let response = self.admin.client.node(COORDINATOR).unwrap().call(&request).await.unwrap();
        assert_eq!(response.responses[0].error_code, 0);
    }

    async fn producer(&self, id: &str, library: Library) -> Producer {
        let producer =
            Producer::init(&self.endpoints, id, library, Duration::from_secs(TIMEOUT_S)).await.unwrap();
        assert_eq!(producer.is_version_2, library == Library::Java);
        producer
    }

    /// Opens a transaction that has written its id to both topics.
    async fn open(&self, id: &str, library: Library) -> Producer {
        let mut producer = self.producer(id, library).await;
        for topic in ["a", "b"] {
            producer.send(topic, &record(id)).await.unwrap();
        }
        producer
    }

    /// The committed values after one second, followed by `OPEN` if a transaction blocks the rest.
    async fn read(&self, topic: &'static str) -> Vec<String> {
        self.sleep(1).await;
        let attempt = |node, topic_id| consumer::read_all(node, topic_id, 0);
        let read = self.admin.retry(&Route::Leader(topic, 0), RETRY_TIMEOUT, attempt).await.unwrap();
        let open = (read.last_stable < read.high_watermark).then(|| OPEN.to_owned());
        read.records.into_iter().map(|record| record.value).chain(open).collect()
    }

    /// Writes to `a` without telling the coordinator, and commits another transaction behind that record.
    async fn hang(&self) {
        self.producer("hanging", Library::Librdkafka).await.produce("a", &record("hanging")).await.unwrap();
        self.open("behind", Library::Java).await.end(true).await.unwrap();
    }

    fn cut_clients_from(&self, broker: i32) {
        self.cluster.world.partition(self.cluster.world.driver(), self.cluster.machine(broker));
    }
}

async fn commit(producer: &mut Producer, topic: &'static str, value: &str) {
    producer.begin().await.unwrap();
    producer.send(topic, &record(value)).await.unwrap();
    producer.end(true).await.unwrap();
}

#[test]
fn sim_leader_aborts_a_hanging_transaction_when_it_is_late() {
    simulate(Layout { settings: &[UNVERIFIED], ..Layout::default() }, |case| async move {
        case.hang().await;
        case.sleep(LATE_S - 10).await;
        assert_eq!(case.read("a").await, [OPEN]);
        case.sleep(80).await;
        assert_eq!(case.read("a").await, ["behind"]);
    });
}

#[test]
fn sim_leader_ends_all_hanging_transactions_although_other_partitions_cannot_commit() {
    let settings = &[UNVERIFIED, ("replica.lag.time.max.ms", "600000")];
    simulate(Layout { settings, ..Layout::default() }, |case| async move {
        let stuck: [&str; 12] = std::array::from_fn(|number| &*format!("stuck-{number}").leak());
        case.place("b", &[12]).await;
        for topic in stuck {
            case.create(topic, 12).await;
            case.place(topic, &[12, 13]).await;
        }
        for id in ["first", "second", "third"] {
            let mut producer = case.producer(id, Library::Librdkafka).await;
            for topic in stuck.into_iter().chain(["a", "b"]) {
                producer.produce(topic, &record(id)).await.unwrap();
            }
        }
        case.open("behind", Library::Java).await.end(true).await.unwrap();
        case.sleep(LATE_S - 10).await;
        case.cluster.world.partition(case.cluster.machine(12), case.cluster.machine(13));
        // The next check starts within 40 s, and waits 10 s for the markers that cannot be committed.
        case.sleep(55).await;
        for topic in ["a", "b"] {
            assert_eq!(case.read(topic).await, ["behind"]);
        }
    });
}

#[test]
fn sim_leader_keeps_a_hanging_transaction_if_aborts_are_disabled() {
    let settings = &[UNVERIFIED, ("weir.transaction.abort.hanging.enable", "false")];
    simulate(Layout { settings, ..Layout::default() }, |case| async move {
        case.hang().await;
        case.sleep(LATE_S + 70).await;
        assert_eq!(case.read("a").await, [OPEN]);
    });
}

#[test]
fn sim_leader_keeps_a_late_transaction_whose_coordinator_is_unavailable() {
    for is_down in [true, false] {
        simulate(Layout::default(), move |case| async move {
            let (cluster, mut producer) = (&case.cluster, case.open("late", Library::Java).await);
            cluster.crash(13, CrashKind::Process);
            producer.end(true).await.unwrap();
            assert_eq!(case.read("a").await, ["late"]);
            match is_down {
                true => cluster.crash(COORDINATOR, CrashKind::Power),
                false => cluster.world.partition(cluster.machine(COORDINATOR), cluster.machine(13)),
            }
            cluster.restart(13);
            case.sleep(LATE_S + 80).await;
            assert_eq!(case.read("b").await, [OPEN]);
            match is_down {
                true => cluster.restart(COORDINATOR),
                false => cluster.world.heal_all(),
            }
            case.sleep(40).await;
            assert_eq!(case.read("b").await, ["late"]);
        });
    }
}

#[test]
fn sim_transaction_ends_although_one_of_its_topics_was_deleted() {
    for library in LIBRARIES {
        simulate(Layout::default(), move |case| async move {
            let (mut before, mut after) =
                (case.open("before", library).await, case.open("after", library).await);
            case.cluster.crash(13, CrashKind::Process);
            before.end(true).await.unwrap();
            case.sleep(3).await;
            case.delete("b").await;
            after.end(true).await.unwrap();
            commit(&mut before, "a", "third").await;
            commit(&mut after, "a", "fourth").await;
            assert_eq!(case.read("a").await, ["before", "after", "third", "fourth"]);
        });
    }
}

#[test]
fn sim_transaction_does_not_block_a_recreated_topic() {
    for library in LIBRARIES {
        simulate(Layout::default(), move |case| async move {
            let (mut idle, mut active) =
                (case.open("idle", library).await, case.open("active", library).await);
            case.delete("b").await;
            case.create("b", 12).await;
            idle.end(true).await.unwrap();
            // Version 2 requires sequence number 0 in a log that does not know the producer.
            let error = active.send("b", &record("aborted")).await.err();
            assert_eq!(error, active.is_version_2.then_some(ErrorCode::OutOfOrderSequenceNumber));
            active.end(false).await.unwrap();
            commit(&mut active, "b", "new").await;
            assert_eq!(case.read("a").await, ["idle"]);
            assert_eq!(case.read("b").await, ["new"]);
        });
    }
}

#[test]
fn sim_markers_wait_for_an_offline_partition_without_delaying_other_transactions() {
    for library in LIBRARIES {
        simulate(Layout::default(), move |case| async move {
            let (mut waiting, mut other) =
                (case.open("waiting", library).await, case.producer("other", library).await);
            commit(&mut other, "a", "other").await;
            case.cluster.crash(13, CrashKind::Power);
            waiting.end(true).await.unwrap();
            // This lasts longer than the time-out, which must not overrule the commit.
            assert_commits_are_fast(&case, &mut other, TIMEOUT_S + 15).await;
            case.cluster.restart(13);
            case.sleep(10).await;
            commit(&mut waiting, "b", "next").await;
            assert_eq!(case.read("b").await, ["waiting", "next"]);
        });
    }
}

#[test]
fn sim_markers_wait_for_a_follower_without_delaying_other_partitions_of_the_leader() {
    let settings = &[("replica.lag.time.max.ms", "30000")];
    simulate(Layout { settings, ..Layout::default() }, |case| async move {
        case.place("b", &[12]).await;
        case.place("b", &[12, 13]).await;
        let mut other = case.producer("other", Library::Java).await;
        let mut waiting = case.open("waiting", Library::Java).await;
        case.cluster.world.partition(case.cluster.machine(12), case.cluster.machine(13));
        waiting.end(true).await.unwrap();
        assert_commits_are_fast(&case, &mut other, 10).await;
        assert_eq!(case.read("b").await, [OPEN]);
        case.cluster.world.heal_all();
        case.sleep(10).await;
        assert_eq!(case.read("b").await, ["waiting"]);
    });
}

/// Commits one transaction each second, and reads it.
async fn assert_commits_are_fast(case: &Case, producer: &mut Producer, count: u64) {
    for number in 0..count {
        let (start, value) = (case.cluster.world.now(), number.to_string());
        commit(producer, "a", &value).await;
        assert!(
            case.cluster.world.now() - start < Duration::from_millis(500),
            "transaction {number} is slow"
        );
        assert_eq!(case.read("a").await.last(), Some(&value));
    }
}

/// In version 1, the commit looks like a retry of the last commit that the old coordinator knows.
#[test]
fn sim_replaced_coordinator_does_not_confirm_a_commit() {
    simulate(Layout::default(), |case| async move {
        let cluster = &case.cluster;
        case.place(STATE_TOPIC, &[COORDINATOR, 12, 13]).await;
        let mut producer = case.producer("p", Library::Librdkafka).await;
        commit(&mut producer, "a", "first").await;
        case.sleep(1).await;
        for other in [1, 12, 13] {
            cluster.world.partition(cluster.machine(COORDINATOR), cluster.machine(other));
        }
        case.cut_clients_from(COORDINATOR);
        cluster.world.reset_connections(cluster.world.driver(), cluster.machine(COORDINATOR));
        case.sleep(4).await;
        producer.send("a", &record("second")).await.unwrap();
        cluster.crash(12, CrashKind::Process);
        cluster.crash(13, CrashKind::Process);
        cluster.world.heal(cluster.world.driver(), cluster.machine(COORDINATOR));
        assert!(producer.end(true).await.is_err_and(|code| code.is_retriable()));
    });
}

#[test]
fn sim_replaced_coordinator_does_not_report_old_offsets() {
    const SETTINGS: &[(&str, &str)] = &[("offsets.topic.num.partitions", "1"), ("min.insync.replicas", "2")];
    for has_lost_followers in [false, true] {
        simulate(Layout { settings: SETTINGS, ..Layout::default() }, move |case| async move {
            let (cluster, client) = (&case.cluster, &case.admin.client);
            let topic = ("a", client.topic("a").await.unwrap().topic_id);
            while committer::commit(client, topic, 9).await != Some(true) {
                case.sleep(1).await;
            }
            let former = committer::coordinator(client).await.unwrap();
            let node = client.node(former).unwrap();
            let cut_from = |other| cluster.world.partition(cluster.machine(former), cluster.machine(other));
            assert_eq!(committer::committed(&node, topic, true).await, Some(9));
            let followers = [11, 12, 13].into_iter().filter(|id| *id != former);
            if has_lost_followers {
                followers
                    .clone()
                    .for_each(|id| cluster.world.partition(cluster.machine(id), cluster.machine(1)));
                case.sleep(20).await;
                let all =
                    node.call(&MetadataRequest { topics: None, ..Default::default() }).await.unwrap().topics;
                let offsets = all.iter().find(|it| it.name.as_deref() == Some("__consumer_offsets")).unwrap();
                assert_eq!(offsets.partitions[0].isr_nodes, [former]);
                assert_eq!(committer::committed(&node, topic, true).await, Some(9));
            }
            followers.clone().chain([1]).for_each(cut_from);
            followers.for_each(|id| cluster.world.heal(cluster.machine(id), cluster.machine(1)));
            // All reads of the former coordinator would wait for a commit that it received.
            let others = cluster.addresses().into_iter().filter(|(id, _)| *id != former).collect();
            let others = Client::new(cluster.world.host(), others);
            while committer::commit(&others, topic, 10).await != Some(true) {
                case.sleep(1).await;
            }
            for require_stable in [false, true] {
                assert_eq!(committer::committed(&node, topic, require_stable).await, None);
            }
            let listed = node.call(&ListGroupsRequest::default()).await.unwrap();
            assert_eq!(
                (listed.error_code, listed.groups.len()),
                (0, 1),
                "tools do not wait for the confirmation"
            );
        });
    }
}

#[test]
fn sim_replaced_leader_does_not_make_a_consumer_reset_its_position() {
    simulate(Layout::default(), |case| async move {
        let (cluster, client) = (&case.cluster, &case.admin.client);
        case.place("a", &[12, 11, 13]).await;
        let (former, topic_id) = client.leader("a", 0).await.unwrap();
        let error_at = async |offset| requests::fetch(&former, Read::at(topic_id, 0, offset)).await.err();
        assert_eq!(error_at(2).await, Some(ErrorCode::OffsetOutOfRange));
        for other in [1, 11, 13] {
            cluster.world.partition(cluster.machine(12), cluster.machine(other));
        }
        let others = cluster.addresses().into_iter().filter(|(id, _)| *id != 12).collect();
        let others = Client::new(cluster.world.host(), others);
        while !matches!(others.produce("a", 0, "new").await, Some((ErrorCode::None, 1..))) {
            case.sleep(1).await;
        }
        assert!(error_at(2).await.is_some_and(|code| code.is_retriable()));
    });
}

#[test]
fn sim_reading_offsets_writes_nothing_and_needs_the_followers_or_the_controllers() {
    const SETTINGS: &[(&str, &str)] = &[("offsets.topic.num.partitions", "1"), ("min.insync.replicas", "2")];
    for loses_controller in [false, true] {
        simulate(Layout { settings: SETTINGS, ..Layout::default() }, move |case| async move {
            let (cluster, client) = (&case.cluster, &case.admin.client);
            let topic = ("a", client.topic("a").await.unwrap().topic_id);
            while committer::commit(client, topic, 9).await != Some(true) {
                case.sleep(1).await;
            }
            let id = committer::coordinator(client).await.unwrap();
            let (node, replicas) = (client.node(id).unwrap(), cluster.live_brokers()[&id].replicas.all());
            let log = replicas.iter().find(|replica| *replica.topic == *"__consumer_offsets").unwrap();
            let (end, began) = (log.offsets().log_end, cluster.world.now());
            let silent = if loses_controller { 1 } else { 11 + (id + 2) % 3 };
            assert_ne!(silent, id);
            cluster.world.partition(cluster.machine(id), cluster.machine(silent));
            assert_eq!(committer::committed(&node, topic, true).await, Some(9));
            assert!((cluster.world.now() - began).as_millis() < 2000);
            assert_eq!(log.offsets().log_end, end);
        });
    }
}

#[test]
fn sim_user_needs_only_acls_for_its_transactional_id_topics_and_group() {
    const TOPIC: i8 = 2;
    const GROUP: i8 = 3;
    const TRANSACTIONAL_ID: i8 = 5;
    const READ: i8 = 3;
    const WRITE: i8 = 4;
    const ALLOW: i8 = 3;
    let allow = |(resource_type, name, operation): (i8, &'static str, i8)| AclCreation {
        resource_type,
        resource_name: name.into(),
        principal: "User:app".into(),
        host: "*".into(),
        operation,
        permission_type: ALLOW,
        ..Default::default()
    };
    for library in LIBRARIES {
        simulate(Layout { is_secured: true, ..Layout::default() }, move |mut case| async move {
            let acls = [
                (TRANSACTIONAL_ID, "mine", WRITE),
                (TOPIC, "a", READ),
                (TOPIC, "b", WRITE),
                (GROUP, "g", READ),
            ];
            let request = CreateAclsRequest { creations: acls.map(allow).into(), ..Default::default() };
            case.admin.client.any().call(&request).await.unwrap();
            case.sleep(1).await;
            case.endpoints.security = Some(security::client_of("app"));
            let foreign = Producer::init(&case.endpoints, "foreign", library, RETRY_TIMEOUT).await;
            assert_eq!(foreign.err(), Some(ErrorCode::TransactionalIdAuthorizationFailed));

            let mut producer = case.producer("mine", library).await;
            let topic_id = case.admin.client.promises().topics["a"];
            producer.send("b", &record("output")).await.unwrap();
            producer
                .send_offsets(&GroupMetadata::without_member("g"), ("a", topic_id), &[(0, 7)].into())
                .await
                .unwrap();
            // All SASL sessions expire, also those between brokers.
            case.sleep(5).await;
            producer.end(true).await.unwrap();
            assert_eq!(case.read("b").await, ["output"]);
            let attempt = |node, _| consumer::offsets(node, "g", topic_id, vec![0], true);
            assert_eq!(
                case.admin.retry(&Route::Group("g".into()), RETRY_TIMEOUT, attempt).await,
                Ok([(0, Some(7))].into())
            );
            assert_eq!(producer.send("a", &record("denied")).await, Err(ErrorCode::TopicAuthorizationFailed));
        });
    }
}
