//! Tests that a fetch session leaves out idle partitions, and still reports every change of them.

use ::metadata::Record;
use protocol::ids::PartitionId;
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::fetch_request::ReplicaState;
use protocol::messages::{DeleteRecordsRequest, RegisterBrokerRecord};

use super::fetch_waiting::{partitions, reads};
use super::fetching_by_session::{shown, topic};
use super::*;

const PARTITIONS: i32 = 50;

/// A client with a session for all partitions of the topic `t`.
struct Session {
    connection: Connection,
    /// The next request, without partitions.
    request: FetchRequest,
}

impl Session {
    /// All partitions of the new session are idle.
    async fn open(rig: &Rig, replica_id: i32) -> Session {
        let request = FetchRequest {
            replica_id,
            session_epoch: 0,
            max_wait_ms: 50,
            min_bytes: 1,
            ..Default::default()
        };
        let mut session = Session { connection: rig.connect().await, request };
        assert_eq!(session.send(vec![partitions("t", 0..PARTITIONS)]).await.len(), PARTITIONS as usize);
        assert_eq!(session.fetch(&[]).await, []);
        session
    }

    /// Fetches with these new offsets. Returns the index, error, high watermark and record count of each partition.
    async fn fetch(&mut self, offsets: &[(i32, i64)]) -> Vec<(i32, i16, i64, usize)> {
        self.send(vec![topic("t", Uuid::ZERO, offsets)]).await
    }

    async fn send(&mut self, topics: Vec<FetchTopic>) -> Vec<(i32, i16, i64, usize)> {
        let request = FetchRequest { topics, ..self.request.clone() };
        let response = self.connection.call(12, &request).await.unwrap();
        assert_eq!(response.error_code, 0);
        self.request.session_id = response.session_id;
        self.request.session_epoch += 1;
        shown(&response).concat()
    }
}

/// The replica ids of a consumer and of a follower.
const CLIENTS: [i32; 2] = [-1, 2];

/// Creates the topic `t` with the replicas that the client needs.
async fn create_topic(rig: &Rig, replica_id: i32) -> Uuid {
    let replicas = if replica_id < 0 { vec![1] } else { vec![1, replica_id] };
    let topic_id = rig.controller.create_topic("t", PARTITIONS, &replicas, &[]);
    rig.until(|rig| rig.broker.metadata.applied().topics.by_id(topic_id).is_some()).await;
    topic_id
}

#[test]
fn a_follower_reads_only_the_partitions_that_changed_or_are_named() {
    with_broker(&[], async |rig: Rig| {
        let id = create_topic(&rig, 2).await;
        let mut session = Session::open(&rig, 2).await;
        let before = reads(&rig, id);
        assert_eq!(session.fetch(&[]).await, []);
        assert_eq!(reads(&rig, id), before);
        rig.put("t", 7).await;
        assert_eq!(session.fetch(&[]).await, [(7, 0, 0, 1)]);
        assert_eq!(session.fetch(&[]).await, [(7, 0, 0, 1)], "the follower has not advanced");
        assert_eq!(reads(&rig, id), before + 2);
        assert_eq!(session.fetch(&[(7, 1)]).await, [(7, 0, 1, 0)]);
        assert_eq!(session.fetch(&[(8, 5)]).await, [(8, 1, -1, 0)]);
        assert_eq!(session.fetch(&[(8, 0)]).await, [(8, 0, 0, 0)], "the end of an error is reported");
    });
}

#[test]
fn no_partition_of_a_follower_starves_in_small_responses() {
    with_broker(&[], async |rig: Rig| {
        create_topic(&rig, 2).await;
        let mut session = Session::open(&rig, 2).await;
        session.request.max_bytes = 1;
        for partition in [4, 5, 6] {
            rig.put("t", partition).await;
        }
        for partition in [4, 5, 6, 4] {
            assert_eq!(session.fetch(&[]).await, [(partition, 0, 0, 1)]);
        }
    });
}

#[test]
fn the_session_of_a_follower_notices_that_another_incarnation_has_registered() {
    with_broker(&[], async |rig: Rig| {
        let register = || {
            let broker_epoch = rig.controller.image().end_offset;
            let record =
                RegisterBrokerRecord { broker_id: 2, broker_epoch, fenced: false, ..Default::default() };
            rig.controller.append(vec![Record::from(record)])
        };
        let replica_state = ReplicaState { replica_id: 2, replica_epoch: register(), ..Default::default() };
        let topics = vec![topic("", create_topic(&rig, 2).await, &[(0, 0)])];
        let mut request = FetchRequest { topics, replica_state, session_epoch: 0, ..Default::default() };
        let connection = rig.connect().await;
        for is_replaced in [false, false, false, true] {
            if is_replaced {
                let epoch = register();
                rig.until(|rig| rig.broker.metadata.current().end_offset > epoch).await;
            }
            let response = connection.call(17, &request).await.unwrap();
            let is_refused = shown(&response) == [[(0, ErrorCode::NotLeaderOrFollower.code(), -1, 0)]];
            assert_eq!((response.error_code, is_refused), (0, is_replaced));
            request.session_id = response.session_id;
            request.session_epoch += 1;
        }
    });
}

#[test]
fn a_fetch_that_ends_a_waiting_one_reports_what_that_has_seen() {
    with_broker(&[], async |rig: Rig| {
        create_topic(&rig, 2).await;
        let mut session = Session::open(&rig, 2).await;
        rig.put("t", 7).await;
        assert_eq!(session.fetch(&[]).await, [(7, 0, 0, 1)]);
        let topics = vec![topic("t", Uuid::ZERO, &[(7, 1)])];
        let waiting =
            FetchRequest { topics, max_wait_ms: 60_000, fetches_in_flight: 0, ..session.request.clone() };
        session.request.session_epoch += 1;
        session.request.fetches_in_flight = 1;
        let connection = session.connection.clone();
        let next = async {
            rig.host.clock().sleep(Duration::from_millis(10)).await;
            session.fetch(&[]).await
        };
        let (ended, next) = tokio::join!(connection.call(12, &waiting), next);
        assert_eq!(ended.map(|it| (it.error_code, it.responses.len())).unwrap(), (0, 0));
        assert_eq!(next, [(7, 0, 1, 0)]);
    });
}

#[test]
fn a_fetch_reads_only_the_partitions_that_changed_or_are_named() {
    with_broker(&[], async |rig: Rig| {
        let id = rig.topic_of("t", PARTITIONS).await;
        let mut session = Session::open(&rig, -1).await;
        let before = reads(&rig, id);
        let began = rig.host.clock().now();
        assert_eq!(session.fetch(&[]).await, []);
        assert!(rig.host.clock().now() - began >= Duration::from_millis(50), "it waits for idle partitions");
        assert_eq!(reads(&rig, id), before);
        rig.put("t", 7).await;
        assert_eq!(session.fetch(&[]).await, [(7, 0, 1, 1)]);
        assert_eq!(session.fetch(&[]).await, [(7, 0, 1, 1)], "the client has not advanced");
        assert_eq!(session.fetch(&[(7, 1), (8, 5)]).await, [(8, 1, -1, 0)]);
        assert_eq!(reads(&rig, id), before + 4);
        rig.host.clock().sleep(Duration::from_secs(1)).await;
        assert_eq!(session.fetch(&[]).await, [(8, 1, -1, 0)]);
        assert_eq!(reads(&rig, id), before + 4 + PARTITIONS as u64, "all are read once a second");
    });
}

#[test]
fn records_of_idle_partitions_end_the_wait_when_they_reach_min_bytes() {
    for replica_id in CLIENTS {
        with_broker(&[], async move |rig: Rig| {
            create_topic(&rig, replica_id).await;
            let mut session = Session::open(&rig, replica_id).await;
            session.request.max_wait_ms = 60_000;
            session.request.min_bytes = 3 * batch(&["x"]).to_bytes().len() as i32;
            let (clock, began) = (rig.host.clock(), rig.host.clock().now());
            let produce = async {
                for partition in [3, 40, 3] {
                    clock.sleep(Duration::from_millis(100)).await;
                    rig.put("t", partition).await;
                }
            };
            let (responses, ()) = tokio::join!(session.fetch(&[]), produce);
            let committed = |count: i64| if replica_id < 0 { count } else { 0 };
            assert_eq!(responses, [(3, 0, committed(2), 2), (40, 0, committed(1), 1)]);
            assert!(clock.now() - began < Duration::from_millis(500));
        });
    }
}

#[test]
fn a_fetch_that_waits_for_more_bytes_reads_a_partition_only_when_it_changes() {
    for replica_id in CLIENTS {
        with_broker(&[], async move |rig: Rig| {
            let id = create_topic(&rig, replica_id).await;
            let mut session = Session::open(&rig, replica_id).await;
            session.request.max_wait_ms = 60_000;
            session.request.min_bytes = PARTITIONS * batch(&["x"]).to_bytes().len() as i32;
            let before = reads(&rig, id);
            let produce = async {
                for partition in 0..PARTITIONS {
                    rig.host.clock().sleep(Duration::from_millis(10)).await;
                    rig.put("t", partition).await;
                }
            };
            let (responses, ()) = tokio::join!(session.fetch(&[]), produce);
            assert_eq!(responses.len(), PARTITIONS as usize);
            assert_eq!(reads(&rig, id) - before, PARTITIONS as u64, "{replica_id}");
        });
    }
}

#[test]
fn a_new_log_start_of_an_idle_partition_is_in_the_next_response() {
    with_broker(&[], async |rig: Rig| {
        rig.topic_of("t", PARTITIONS).await;
        let mut session = Session::open(&rig, -1).await;
        rig.put("t", 0).await;
        assert_eq!(session.fetch(&[(0, 1)]).await, [(0, 0, 1, 0)]);
        let partitions = vec![DeleteRecordsPartition { offset: 1, ..Default::default() }];
        let topics = vec![DeleteRecordsTopic { name: Str::from("t"), partitions, ..Default::default() }];
        rig.call(2, &DeleteRecordsRequest { topics, timeout_ms: 1000, ..Default::default() }).await;
        assert_eq!(session.fetch(&[]).await, [(0, 0, 1, 0)]);
        assert_eq!(session.fetch(&[]).await, []);
    });
}

#[test]
fn a_fetch_on_other_terms_reads_all_partitions() {
    with_broker(&[], async |rig: Rig| {
        let id = rig.topic_of("t", PARTITIONS).await;
        let mut session = Session::open(&rig, -1).await;
        for change in ["isolation", "connection", "metadata", "max_bytes"] {
            match change {
                "isolation" => session.request.isolation_level = 1,
                "connection" => session.connection = rig.connect().await,
                "metadata" => drop(rig.topic_of("other", 1).await),
                _ => session.request.max_bytes = -1,
            }
            let before = reads(&rig, id);
            let failed = session.fetch(&[]).await.len();
            assert_eq!(failed, if change == "max_bytes" { PARTITIONS as usize } else { 0 });
            assert_eq!(reads(&rig, id) - before, if failed > 0 { 0 } else { PARTITIONS as u64 }, "{change}");
        }
    });
}

#[test]
fn a_follower_gets_the_high_watermark_of_an_idle_partition() {
    with_broker(&[], async |rig: Rig| {
        let topic_id = rig.controller.create_topic("t", PARTITIONS, &[1, 2, 3], &[]);
        rig.until(|rig| rig.broker.metadata.current().topics.by_id(topic_id).is_some()).await;
        let (mut first, mut second) = (Session::open(&rig, 2).await, Session::open(&rig, 3).await);
        rig.put("t", 9).await;
        assert_eq!(first.fetch(&[]).await, [(9, 0, 0, 1)]);
        assert_eq!(first.fetch(&[(9, 1)]).await, [], "the other follower lacks the record");
        assert_eq!(second.fetch(&[]).await, [(9, 0, 0, 1)]);
        assert_eq!(second.fetch(&[(9, 1)]).await, [(9, 0, 1, 0)]);
        assert_eq!(first.fetch(&[]).await, [(9, 0, 1, 0)]);
    });
}

#[test]
fn an_abandoned_session_does_not_keep_a_deleted_partition() {
    for replica_id in CLIENTS {
        with_broker(&[], async move |rig: Rig| {
            let topic_id = create_topic(&rig, replica_id).await;
            let _session = Session::open(&rig, replica_id).await;
            let partition =
                Arc::downgrade(&rig.broker.replicas.find(PartitionId { topic_id, partition: 0 }).unwrap());
            rig.delete(topic_id).await;
            rig.until(|_| partition.upgrade().is_none()).await;
        });
    }
}
