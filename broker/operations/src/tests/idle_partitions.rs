//! Tests that a fetch session leaves out idle partitions, and still reports every change of them.

use protocol::ids::PartitionId;
use protocol::messages::DeleteRecordsRequest;
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};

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
    with_broker(&[], async |rig: Rig| {
        rig.topic_of("t", PARTITIONS).await;
        let mut session = Session::open(&rig, -1).await;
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
        assert_eq!(responses, [(3, 0, 2, 2), (40, 0, 1, 1)]);
        assert!(clock.now() - began < Duration::from_millis(500));
    });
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
    with_broker(&[], async |rig: Rig| {
        let topic_id = rig.topic_of("t", PARTITIONS).await;
        let _session = Session::open(&rig, -1).await;
        let partition =
            Arc::downgrade(&rig.broker.replicas.find(PartitionId { topic_id, partition: 0 }).unwrap());
        rig.delete(topic_id).await;
        rig.until(|_| partition.upgrade().is_none()).await;
    });
}
