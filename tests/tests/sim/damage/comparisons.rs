//! Faults that leave the files of a replica valid, so that only a comparison with the other copies shows them.

use protocol::batch::Batch;
use protocol::messages::ListOffsetsRequest;
use protocol::messages::describe_producers_response::PartitionResponse;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::stored_batches::{COMPARE, COMPARE_BUCKET, DIFFERENT};
use tests::sim::connections::{Endpoints, RETRY_TIMEOUT};
use tests::sim::tiered::ENABLED;
use tests::sim::tiered::requests::OF_TOPIC;
use tests::sim::transactions::producer::{Library, Producer};

use super::*;

const OF_BROKER: i8 = 4;
/// The replica id that lets a follower respond to ListOffsets.
const ANY_REPLICA: i32 = -2;
const CHECKPOINTS: (&str, &str) = ("log.flush.offset.checkpoint.interval.ms", "1000");
const RETENTION_CHECKS: (&str, &str) = ("log.retention.check.interval.ms", "500");

fn three_brokers(settings: &'static [(&str, &str)], compacts: bool) -> Case {
    Case::with_topic(Layout { brokers: 3, settings, compacts, ..Layout::default() }, &[])
}

impl Case {
    fn request_comparison(&self, broker: i32, batch_action: i8) -> PartitionResponse {
        let topics =
            vec![TopicRequest { name: TOPIC.into(), partition_indexes: vec![0], ..Default::default() }];
        let mut request = DescribeProducersRequest {
            topics,
            batch_action,
            from_offset: 0,
            to_offset: 0,
            ..Default::default()
        };
        let node = self.client.node(broker).unwrap();
        self.run(async move {
            loop {
                // The first request to a broker that has restarted fails on the old connection.
                let Ok(mut response) = node.call(&request).await else { continue };
                let result = response.topics.remove(0).partitions.remove(0);
                assert_eq!(result.error_code, 0, "{result:?}");
                if !result.is_running {
                    return result;
                }
                request.continues = true;
            }
        })
    }

    /// The state, first and last offset, and detail of each finding. No replica may be left out.
    fn compare(&self, broker: i32) -> Vec<String> {
        let result = self.request_comparison(broker, COMPARE);
        assert!(result.omissions.is_empty(), "{result:?}");
        let findings = result.damage.iter();
        findings.map(|d| format!("{} {}-{}: {}", d.state, d.first_offset, d.last_offset, d.detail)).collect()
    }

    /// Leaves the machine up, without its program.
    fn shut_down(&self, id: i32) {
        let broker = self.cluster.live_brokers()[&id].clone();
        self.run(self.cluster.machine(id).host().spawn("stop", async move { broker.stop().await })).unwrap();
        self.cluster.crash(id, CrashKind::Process);
        self.cluster.machine(id).restart();
    }

    fn offsets(&self, broker: i32) -> Vec<i64> {
        self.places_in(broker, "t-0").into_keys().collect()
    }

    /// Cuts batches out of the files of a stopped broker, as if it had replicated a log with a gap.
    fn lose(&self, broker: i32, offsets: Range<i64>) {
        self.cluster.world.run_for(3 * SECOND);
        let places = self.places_in(broker, "t-0");
        self.cluster.crash(broker, CrashKind::Process);
        self.cluster.machine(broker).restart();
        self.on_disk(broker, move |fs| {
            for (path, place) in places.range(offsets).rev().map(|(_, place)| place) {
                let mut bytes = fs.read_to_end(path).unwrap();
                bytes.drain(place.start as usize..place.end as usize);
                fs.atomic_write(path, &bytes).unwrap();
            }
        });
        self.cluster.run(broker);
        self.cluster.world.run_for(5 * SECOND);
        self.settle();
    }

    /// Replaces the record at an offset with a later one of the same key.
    fn overwrite(&mut self, offset: i64) {
        let (_, value) =
            self.acknowledged.remove(self.acknowledged.iter().position(|r| r.0 == offset).unwrap());
        let (client, sent) = (self.client.clone(), value.clone());
        let (error, offset) = self.run(async move { client.produce(TOPIC, 0, &sent).await }).unwrap();
        assert_eq!(error, ErrorCode::None);
        self.acknowledged.push((offset, value));
    }
}

#[test]
fn a_gap_is_filled_from_another_replica_on_request_and_by_the_scrub() {
    let mut case = three_brokers(&[CHECKPOINTS], false);
    case.write(20);
    case.lose(12, 2..5);
    assert_eq!((case.request_repair(12, VERIFY).ok(), case.offsets(12).len()), (Some(vec![]), 17));
    assert_eq!(case.compare(11), [""; 0]);
    assert_eq!(case.compare(12), [format!("{REPAIRED} 2-4: found only by a comparison with broker 11")]);
    case.check();
    case.lose(11, 6..7);
    assert_eq!(case.offsets(11).len(), 19);
    case.configure((OF_BROKER, ""), "weir.log.scrub.interval.ms", "2000");
    case.cluster.world.run_for(6 * SECOND);
    case.check();
}

#[test]
fn valid_copies_that_disagree_are_reported_and_kept() {
    let mut case = three_brokers(&[], false);
    case.write(6);
    let (path, place) = case.places(13)[&3].clone();
    let file = path.clone();
    let changed = case.on_disk(13, move |fs| {
        let bytes = fs.read_to_end(&path).unwrap().split_off(place.start as usize);
        let Batch { mut header, payload } = Batch::read(&bytes.into()).unwrap();
        let mut payload = payload.to_vec();
        // The last byte is the number of headers, and the one before it belongs to the value.
        *payload.iter_mut().nth_back(1).unwrap() ^= 1;
        header.set_payload(&payload);
        let batch = Batch { header, payload: payload.into() }.to_bytes();
        fs.open(&path, OpenMode::ReadWrite).unwrap().write_all_at(&batch, place.start).unwrap();
        fs.read_to_end(&path).unwrap()
    });
    let different = |broker| format!("{DIFFERENT} 3-3: broker {broker} has other records");
    assert_eq!(case.compare(11), [different(13)]);
    assert_eq!(case.compare(13), [different(11), different(12)]);
    assert_eq!(case.on_disk(13, move |fs| fs.read_to_end(&file).unwrap()), changed);
    assert_eq!(case.read(), Some(case.acknowledged.clone()));
    case.cluster.crash(13, CrashKind::Process);
    case.cluster.world.run_for(5 * SECOND);
    let result = case.request_comparison(11, COMPARE);
    assert_eq!(result.damage, []);
    assert_eq!(
        result.omissions,
        ["not compared with broker 13: its replica is not in sync".into()] as [protocol::Str; 1]
    );
}

#[test]
fn a_wrong_list_of_aborted_transactions_is_reported_until_it_is_corrected() {
    let mut case = three_brokers(&[("transaction.state.log.num.partitions", "1")], false);
    case.write(2);
    let endpoints = Endpoints::of(&case.cluster);
    case.run(async move {
        let mut producer = Producer::init(&endpoints, "p", Library::Librdkafka, RETRY_TIMEOUT).await.unwrap();
        producer.send(TOPIC, &[(0, vec!["aborted".to_owned()])].into()).await.unwrap();
        producer.end(false).await.unwrap();
    });
    case.cluster.world.run_for(SECOND);
    case.write(2);
    assert_eq!(case.compare(11), [""; 0]);
    let index = case.places(12)[&3].0.with_extension("txnindex");
    // The last byte of the producer id.
    case.flip(12, &(index.clone(), 0..0), 9);
    assert_eq!(case.compare(11), [""; 0], "its checksum shows the damage");
    case.shut_down(12);
    case.flip(12, &(index.clone(), 0..0), 9);
    // Kafka writes no checksum.
    case.on_disk(12, move |fs| fs.remove_file(&index.with_extension("txncrc")).unwrap());
    case.cluster.run(12);
    case.cluster.world.run_for(5 * SECOND);
    assert_eq!(case.compare(11), [format!("{DIFFERENT} 2-2: broker 12 has other aborted transactions")]);
    assert_eq!(case.request_repair(12, VERIFY), Ok(vec![]));
    assert_eq!(case.compare(11), [""; 0]);
}

#[test]
fn compaction_explains_replaced_records_but_not_the_newest_of_a_key() {
    let mut case = three_brokers(&[CHECKPOINTS], true);
    case.configure((OF_BROKER, "13"), "log.cleaner.threads", "0");
    case.write(8);
    [1, 7].into_iter().for_each(|offset| case.overwrite(offset));
    case.write(16);
    case.cluster.world.run_for(5 * SECOND);
    assert_eq!((case.offsets(12).len(), case.offsets(13).len()), (24, 26));
    assert_eq!(BROKERS.map(|broker| case.compare(broker).len()), [0; 3]);
    case.lose(12, 3..5);
    assert_eq!(case.compare(12), [format!("{REPAIRED} 3-4: found only by a comparison with broker 11")]);
    assert_eq!(case.offsets(12), case.offsets(11));
    assert_eq!(case.run(equal_logs::check(&case.cluster)), [""; 0]);
}

#[test]
fn a_key_that_only_one_compacted_replica_has_is_not_brought_back() {
    let mut case = three_brokers(&[CHECKPOINTS], true);
    case.write(8);
    case.overwrite(6);
    case.write(16);
    case.cluster.world.run_for(5 * SECOND);
    // The logs look like this if broker 13 was offline for the whole life of a tombstone.
    [11, 12].into_iter().for_each(|broker| case.lose(broker, 3..4));
    let findings = case.compare(12);
    assert!(findings.len() == 1 && findings[0].starts_with("different 3-3: broker 13 has"), "{findings:?}");
    assert_eq!(BROKERS.map(|broker| case.offsets(broker).contains(&3)), [false, false, true]);
}

#[test]
fn an_object_in_the_bucket_is_copied_again_while_a_disk_has_its_records_and_reported_later() {
    let layout = Layout {
        brokers: 1,
        settings: &[ENABLED, ("remote.log.manager.task.interval.ms", "500"), CHECKPOINTS, RETENTION_CHECKS],
        ..Layout::default()
    };
    let mut case = Case::with_topic(layout, &[("remote.storage.enable", "true")]);
    case.write(30);
    case.cluster.world.run_for(3 * SECOND);
    let store = &case.cluster.store;
    let first = || {
        let mut objects = store.objects().into_iter().filter(|(key, _)| key.ends_with(".log"));
        objects.find(|(_, bytes)| {
            Batch::read(bytes).is_ok_and(|b| b.header.base_offset.0 == 0 && b.check_crc().is_ok())
        })
    };
    let damage = || {
        let (key, bytes) = first().expect("the bucket has an intact copy of the first batch");
        let mut bytes = bytes.to_vec();
        bytes[RECORD_BYTE as usize] ^= 1;
        store.insert(&key, bytes);
        key
    };
    let compare = || {
        let findings = case.request_comparison(11, COMPARE_BUCKET).damage;
        findings.iter().map(|d| (d.state.to_string(), d.first_offset, d.file.to_string())).collect::<Vec<_>>()
    };
    assert_eq!(compare(), []);
    case.lose(11, 2..4);
    assert_eq!(compare(), [(REPAIRED.to_owned(), 2, String::new())]);
    case.check();
    let key = damage();
    assert_eq!(compare(), [(REPAIRED.to_owned(), 0, key)]);
    damage();
    case.configure((OF_BROKER, ""), "weir.log.scrub.interval.ms", "2000");
    case.cluster.world.run_for(6 * SECOND);
    assert!(first().is_some(), "the scrub has copied the segment again");
    case.configure((OF_TOPIC, TOPIC), "local.retention.ms", "1");
    case.cluster.world.run_for(10 * SECOND);
    let key = damage();
    assert_eq!(compare(), [(DAMAGED.to_owned(), 0, key)]);
}

#[test]
fn a_segment_that_is_emptied_under_a_running_broker_is_repaired() {
    let mut case = three_brokers(&[CHECKPOINTS], false);
    for _ in 0..2 {
        case.write(10);
        case.cluster.world.run_for(4 * SECOND);
    }
    let (path, _) = case.places(12)[&0].clone();
    case.on_disk(12, move |fs| fs.open(&path, OpenMode::ReadWrite).unwrap().set_len(0).unwrap());
    case.request_repair(12, VERIFY).unwrap();
    case.check();
}

#[test]
fn a_compacted_replica_whose_files_have_changed_since_its_shutdown_compares_itself() {
    let mut case = three_brokers(&[CHECKPOINTS], true);
    case.write(8);
    case.overwrite(1);
    case.write(16);
    case.cluster.world.run_for(5 * SECOND);
    let (path, place) = case.places_in(12, "t-0")[&3].clone();
    case.shut_down(12);
    case.on_disk(12, move |fs| {
        let mut bytes = fs.read_to_end(&path).unwrap();
        bytes.drain(place.start as usize..place.end as usize);
        fs.atomic_write(&path, &bytes).unwrap();
    });
    case.cluster.run(12);
    case.cluster.world.run_for(15 * SECOND);
    assert!(case.offsets(12).contains(&3));
}

#[test]
fn an_offset_that_has_moved_within_a_compacted_gap_is_corrected() {
    let mut case = three_brokers(&[CHECKPOINTS], true);
    case.write(8);
    [1, 3].into_iter().for_each(|offset| case.overwrite(offset));
    case.write(16);
    case.cluster.world.run_for(5 * SECOND);
    for wrong in [1_i64, 3] {
        let (path, place) = case.places_in(12, "t-0")[&2].clone();
        case.on_disk(12, move |fs| {
            fs.open(&path, OpenMode::ReadWrite)
                .unwrap()
                .write_all_at(&wrong.to_be_bytes(), place.start)
                .unwrap();
        });
        assert_eq!(case.compare(11), [format!("{DIFFERENT} {wrong}-{wrong}: broker 12 has other offsets")]);
        assert_eq!(case.compare(12), [format!("{REPAIRED} 2-2: the record had the offset {wrong}")]);
        assert_eq!(case.run(equal_logs::check(&case.cluster)), [""; 0]);
    }
}

#[test]
fn a_lost_segment_is_repaired_after_the_topic_has_stopped_being_compacted() {
    let mut case = three_brokers(&[CHECKPOINTS], true);
    case.write(8);
    case.overwrite(1);
    case.write(16);
    case.cluster.world.run_for(5 * SECOND);
    case.configure((tests::sim::tiered::requests::OF_TOPIC, TOPIC), "cleanup.policy", "delete");
    let (path, _) = case.places_in(12, "t-0")[&0].clone();
    case.shut_down(12);
    case.on_disk(12, move |fs| fs.remove_file(&path).unwrap());
    case.cluster.run(12);
    case.cluster.world.run_for(15 * SECOND);
    assert!(!case.offsets(11).contains(&1), "compaction has left a gap");
    assert_eq!(case.offsets(12), case.offsets(11));
}

#[test]
fn lost_first_records_are_not_skipped_while_their_repair_waits_for_space() {
    let mut case = three_brokers(&[CHECKPOINTS], false);
    case.write(24);
    case.cluster.world.run_for(5 * SECOND);
    let (path, _) = case.places(12)[&0].clone();
    case.shut_down(12);
    case.on_disk(12, move |fs| fs.remove_file(&path).unwrap());
    let (sick, world) = (case.cluster.machine(12), &case.cluster.world);
    for other in [11, 13] {
        world.partition(sick, case.cluster.machine(other));
    }
    case.cluster.run(12);
    world.run_for(3 * SECOND);
    sick.set_disk_faults(host::sim::DiskFaults { capacity_bytes: 1000, ..Default::default() });
    world.heal_all();
    world.run_for(60 * SECOND);
    assert_eq!(case.counts(12), (1, 0));

    let partition = ListOffsetsPartition {
        timestamp: requests::EARLIEST,
        current_leader_epoch: -1,
        ..Default::default()
    };
    let topic = ListOffsetsTopic { name: TOPIC.into(), partitions: vec![partition], ..Default::default() };
    let request = ListOffsetsRequest { replica_id: ANY_REPLICA, topics: vec![topic], ..Default::default() };
    let node = case.client.node(12).unwrap();
    let mut response = case.run(async move { node.call(&request).await }).unwrap();
    assert_eq!(response.topics.remove(0).partitions[0].offset, 0);
}

#[test]
fn a_lost_marker_does_not_hide_itself_from_a_comparison() {
    let mut case = three_brokers(&[CHECKPOINTS, ("transaction.state.log.num.partitions", "1")], true);
    case.write(1);
    let endpoints = Endpoints::of(&case.cluster);
    case.run(async move {
        let mut producer = Producer::init(&endpoints, "p", Library::Librdkafka, RETRY_TIMEOUT).await.unwrap();
        producer.send(TOPIC, &[(0, vec!["committed".to_owned()])].into()).await.unwrap();
        producer.end(true).await.unwrap();
    });
    case.cluster.world.run_for(SECOND / 4);
    case.write(24);
    case.cluster.world.run_for(5 * SECOND);
    case.lose(12, 2..3);
    let dir = case.places_in(12, "t-0")[&0].0.parent().unwrap().to_owned();
    case.shut_down(12);
    case.on_disk(12, move |fs| {
        let snapshots = fs.list(&dir).unwrap().into_iter().filter(|name| name.ends_with(".snapshot"));
        snapshots.for_each(|name| fs.remove_file(&dir.join(name)).unwrap());
    });
    case.cluster.run(12);
    case.cluster.world.run_for(10 * SECOND);
    let replicas = case.cluster.live_brokers()[&12].replicas.all();
    let replica = replicas.iter().find(|it| *it.topic == *TOPIC).unwrap();
    assert_eq!(replica.offsets().last_stable.0, 1);
    assert_eq!(case.compare(12), [format!("{REPAIRED} 2-2: found only by a comparison with broker 11")]);
    assert_eq!(replica.offsets().last_stable.0, 27);
}
