//! Tests which logs the cleaner selects and what it checkpoints.

use std::path::Path;

use protocol::batch::Compression;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{DescribeLogDirsRequest, ListOffsetsRequest};

use super::disk::SMALL_SEGMENTS;
use super::*;

/// A large record, always of the same key.
pub(super) fn update() -> Bytes {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(0, Some(b"key"), Some("x".repeat(104_000).as_bytes()), &[]);
    batch.finish().to_bytes()
}

#[test]
fn all_due_logs_are_cleaned_and_checkpointed() {
    with_broker(&[("log.cleaner.threads", "2")], async |rig: Rig| {
        let topics = ["a", "b", "c"];
        for topic in topics {
            rig.topic(topic, &[1], &[SMALL_SEGMENTS[0], ("cleanup.policy", "compact")]).await;
            for _ in 0..35 {
                assert_eq!(rig.produce(topic, 1, update()).await.error_code, 0);
            }
        }
        rig.sleep(20).await;
        for partition in rig.broker.replicas.all() {
            let bytes = partition.measure().log.size_bytes;
            assert!(bytes < 1 << 20, "{}: {bytes} bytes are left of 3.6 MB", partition.topic);
        }
        let disk = rig.broker.host.disk(Path::new("/data"));
        let path = Path::new("/data/cleaner-offset-checkpoint");
        let response = disk.run(move |fs| fs.read_to_end(path)).await.unwrap().expect("written");
        let response = String::from_utf8(response).unwrap();
        assert!(topics.iter().all(|topic| response.contains(&format!("{topic} 0 30"))), "{response}");
    });
}

#[test]
fn clients_see_how_much_of_a_compacted_log_is_dirty() {
    with_broker(&[], async |rig: Rig| {
        let never = ("min.cleanable.dirty.ratio", "1");
        rig.topic("compacted", &[1], &[SMALL_SEGMENTS[0], ("cleanup.policy", "compact"), never]).await;
        rig.topic("other", &[1], &[]).await;
        for _ in 0..15 {
            assert_eq!(rig.produce("compacted", 1, update()).await.error_code, 0);
        }
        let response =
            rig.call(4, &DescribeLogDirsRequest { topics: None, ..Default::default() }).await.results;
        let dirty = |name: &str| {
            let topic = response[0].topics.iter().find(|topic| topic.name == *name).expect("it is told of");
            topic.partitions[0].dirty_bytes
        };
        assert_eq!(dirty("other"), -1);
        // The active segment is not counted: it cannot be cleaned.
        assert!((1_000_000..1_500_000).contains(&dirty("compacted")), "{}", dirty("compacted"));
    });
}

#[test]
fn the_decompressed_size_limit_stops_produce_lookups_and_compaction_until_it_is_raised() {
    with_broker(&[], async |rig: Rig| {
        rig.topic("t", &[1], &[SMALL_SEGMENTS[0], ("cleanup.policy", "compact")]).await;
        let mut batch =
            BatchBuilder::new(BatchOptions { compression: Compression::Lz4, ..Default::default() });
        batch.append(0, Some(b"large"), Some(&[0; 5000]), &[]);
        let compressed = batch.finish().to_bytes();
        assert_eq!(rig.produce("t", 1, compressed.clone()).await.error_code, 0);
        for (limit, expected) in [("5000", ErrorCode::InvalidRecord), ("6000", ErrorCode::None)] {
            rig.set_of_all_brokers("max.decompressed.message.bytes", limit);
            rig.sleep(2).await;
            assert_eq!(code(rig.produce("t", 1, compressed.clone()).await.error_code), expected);
            for timestamp in [0, -3] {
                let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
                let topics = vec![ListOffsetsTopic { name: "t".into(), partitions }];
                let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
                assert_eq!(code(rig.call(9, &request).await.topics[0].partitions[0].error_code), expected);
            }
            for _ in 0..35 {
                assert_eq!(rig.produce("t", 1, update()).await.error_code, 0, "it is not compressed");
            }
            rig.sleep(40).await;
            let bytes = rig.broker.replicas.all()[0].measure().log.size_bytes;
            assert_eq!(bytes < 2 << 20, expected == ErrorCode::None, "{bytes} bytes with limit {limit}");
        }
    });
}

async fn files_of_logs(rig: &Rig, topics: &'static [&str]) -> Vec<Vec<String>> {
    let list = move |fs: &host::Fs| {
        topics.iter().map(|topic| fs.list(Path::new(&format!("/data/{topic}-0"))).unwrap()).collect()
    };
    rig.broker.host.disk(Path::new("/data")).run(list).await.unwrap()
}

/// The cleaner is working on one of the deleted logs, and the other waits for its turn.
#[test]
fn the_cleaner_leaves_the_successors_of_deleted_logs_untouched() {
    const TOPICS: &[&str] = &["a", "b"];
    let slow = [("log.cleaner.io.max.bytes.per.second", "200000"), ("log.cleaner.backoff.ms", "3600000")];
    with_broker(&slow, async |rig: Rig| {
        let settings = [SMALL_SEGMENTS[0], ("cleanup.policy", "compact")];
        let mut ids = Vec::new();
        for topic in TOPICS {
            ids.push(rig.topic(topic, &[1], &settings).await);
            for _ in 0..25 {
                assert_eq!(rig.produce(topic, 1, update()).await.error_code, 0);
            }
        }
        rig.set_of_all_brokers("log.cleaner.backoff.ms", "200");
        rig.sleep(1).await;
        for (topic, id) in TOPICS.iter().zip(ids) {
            // A segment that has just been rolled is closed, and not yet flushed.
            for _ in 0..10 {
                assert_eq!(rig.produce(topic, 1, update()).await.error_code, 0);
            }
            rig.delete(id).await;
            rig.topic(topic, &[1], &settings).await;
        }
        rig.topic("new", &[1], &settings).await;
        rig.sleep(60).await;
        let is_of_records = |name: &String| name.starts_with('0') || name == "cleaning";
        let mut files = files_of_logs(&rig, &["new", "a", "b"]).await;
        files.iter_mut().for_each(|names| names.retain(is_of_records));
        assert!(files.iter().all(|names| *names == files[0]), "{files:#?}");
        for topic in TOPICS {
            let written = rig.produce(topic, 1, update()).await;
            assert_eq!((written.error_code, written.base_offset), (0, 0));
        }
    });
}
