//! A replica deletes a segment only if its copy is intact and has the same records and aborts. The leader repairs the
//! others, and an operator gives up those that have no copy.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bucket::Operation;
use bucket::sim::Outage;
use bytes::Bytes;
use host::Fs;
use protocol::messages::DescribeProducersRequest;
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::stored_batches::{COMPARE_BUCKET, REPAIRED};
use tests::sim::invariants::tiered_logs;
use tests::sim::transactions::producer::{Library, Producer};
use tiered::{Block, Document, SegmentIndex};

use super::case::{Case, HOUR, Log, ONE_BROKER, RECORD_BYTES, Setup, TOPIC, TWO_REPLICAS, simulate};

const ON_DISKS: &[(&str, &str)] = &[("local.retention.bytes", "-2")];
const NOT_COPIED: &[(&str, &str)] = &[("local.retention.bytes", "-2"), ("remote.log.copy.disable", "true")];
const FREED: [(&str, &str); 2] = [("local.retention.bytes", "1"), ("remote.log.copy.disable", "false")];

type Damage = fn(&Case, usize);

impl Case {
    /// The keys of the records and of the index of a segment.
    fn objects(&self, at: usize) -> (String, String) {
        let (keys, manifest) = (tiered_logs::layout().partition(self.id), self.manifest());
        (keys.records(&manifest.segments[at].name), keys.index(&manifest.segments[at].name))
    }

    fn flip_bit(&self, at: usize) {
        let (key, _) = self.objects(at);
        let mut bytes = self.cluster.store.object(&key).unwrap().to_vec();
        bytes[70] ^= 1;
        self.cluster.store.insert(&key, bytes);
    }

    fn change_index(&self, at: usize, change: impl FnOnce(&mut SegmentIndex)) {
        let (_, key) = self.objects(at);
        let mut index = SegmentIndex::decode(&key, &self.cluster.store.object(&key).unwrap()).unwrap();
        change(&mut index);
        self.cluster.store.insert(&key, index.encode());
    }

    /// Leaves valid objects without the second batch, as a leader with a gap in its log would write them.
    fn drop_batch(&self, at: usize) {
        let (key, _) = self.objects(at);
        let bytes = self.cluster.store.object(&key).unwrap();
        let bytes = Bytes::from([&bytes[..RECORD_BYTES], &bytes[2 * RECORD_BYTES..]].concat());
        self.change_index(at, |index| index.blocks = vec![Block::describe(&bytes, 0).unwrap()]);
        self.cluster.store.insert(&key, bytes);
    }

    fn error(&self, broker: i32) -> String {
        self.replica(broker).remote_status().unwrap().error.unwrap_or_default()
    }

    /// Writes transactions that cross segments, and returns the committed records.
    async fn write_transactions(&self) -> Log {
        let limit = Duration::from_secs(600);
        let mut producer = Producer::init(&self.endpoints, "p", Library::Java, limit).await.unwrap();
        for commits in [true, false, true, false, true, false, true] {
            for _ in 0..6 {
                let value = if commits { "keep" } else { "drop" };
                producer.send(TOPIC, &[(0, vec![value.to_owned()])].into()).await.unwrap();
            }
            producer.end(commits).await.unwrap();
        }
        self.sleep(3).await;
        let committed = self.read(0, true).await.unwrap();
        assert_eq!(committed.len(), 24);
        committed
    }
}

#[test]
fn a_damaged_object_is_copied_again_before_the_replicas_delete_their_segments() {
    let damages: [Damage; 3] =
        [Case::flip_bit, Case::drop_batch, |case, at| case.change_index(at, |it| it.blocks.clear())];
    for damage in damages {
        simulate(Setup { configs: ON_DISKS, ..TWO_REPLICAS }, async move |case: Case| {
            case.write(35).await;
            damage(&case, 1);
            case.configure(&FREED).await.unwrap();
            case.sleep(3).await;
            assert_eq!((case.local_start(11), case.local_start(12)), (30, 30));
            case.assert_log(0..35).await;
        });
    }
}

#[test]
fn a_follower_keeps_what_the_bucket_lacks_and_the_leader_takes_damaged_records_from_it() {
    for (damage, is_readable) in [(Case::flip_bit as Damage, false), (Case::drop_batch, true)] {
        simulate(TWO_REPLICAS, async move |case: Case| {
            case.cluster.store.cut_off(12, Outage::Rejecting);
            case.write(35).await;
            damage(&case, 1);
            case.cluster.store.end_outages();
            case.sleep(5).await;
            assert_eq!((case.local_start(11), case.local_start(12)), (30, 10));
            assert!(case.error(12).contains(&case.objects(1).0), "{}", case.error(12));
            if is_readable {
                case.kill(11).await;
            } else {
                // The leader learns of the damage from a consumer.
                for _ in 0..2 {
                    let _ = case.fetch(11, 10).await;
                }
            }
            case.sleep(5).await;
            assert_eq!(case.local_start(12), 30);
            case.assert_log(0..35).await;
        });
    }
}

fn transaction_indexes(fs: &Fs, dir: &Path) -> Vec<PathBuf> {
    let mut names = fs.list(dir).unwrap();
    names.retain(|name| name.ends_with(".txnindex"));
    names.sort();
    names.iter().map(|name| dir.join(name)).collect()
}

#[test]
fn a_damaged_transaction_index_does_not_reach_the_bucket() {
    // The last bytes of the producer id and of the first offset, and a file that is gone.
    for position in [Some(9), Some(17), None] {
        simulate(Setup { configs: NOT_COPIED, ..ONE_BROKER }, async move |case: Case| {
            let committed = case.write_transactions().await;
            let dir = case.replica(11).place().log_dir.join("t-0");
            let damage = move |fs: &Fs| {
                let path = transaction_indexes(fs, &dir).remove(0);
                let Some(position) = position else { return fs.remove_file(&path).unwrap() };
                let mut bytes = fs.read_to_end(&path).unwrap();
                bytes[position] ^= 4;
                fs.atomic_write(&path, &bytes).unwrap();
            };
            case.restart_after(11, damage).await;
            case.configure(&FREED[1..]).await.unwrap();
            let first_copies = case.manifest().segments;
            case.configure(&FREED).await.unwrap();
            assert_eq!(case.manifest().segments, first_copies, "the first copies are right");
            assert!(case.local_start(11) >= 30);
            assert_eq!(case.read(0, true).await, Ok(committed));
        });
    }
}

#[test]
fn a_wrong_list_of_aborts_in_the_bucket_is_replaced_before_the_segment_is_deleted() {
    simulate(Setup { configs: ON_DISKS, ..ONE_BROKER }, async |case: Case| {
        let committed = case.write_transactions().await;
        case.change_index(0, |index| assert!(index.aborted.pop().is_some()));
        case.configure(&FREED).await.unwrap();
        case.sleep(3).await;
        assert!(case.local_start(11) >= 30);
        assert_eq!(case.read(0, true).await, Ok(committed));
    });
}

#[test]
fn a_lost_index_is_rebuilt_with_its_aborts_and_its_producers() {
    simulate(ONE_BROKER, async |case: Case| {
        case.write_transactions().await;
        for (at, segment) in case.manifest().segments.iter().enumerate() {
            let (store, (_, key)) = (&case.cluster.store, case.objects(at));
            let before = SegmentIndex::decode(&key, &store.remove(&key).unwrap()).unwrap();
            assert_eq!(case.replica(11).check_in_bucket(segment).await, Ok(None));
            let after = SegmentIndex::decode(&key, &store.object(&key).unwrap()).unwrap();
            let open = |index: &SegmentIndex| index.producer_state().unwrap().open_transaction_count();
            assert_eq!(
                (open(&after), &after.blocks, &after.aborted),
                (open(&before), &before.blocks, &before.aborted)
            );
        }
    });
}

#[test]
fn giving_up_a_lost_object_keeps_all_other_records_and_the_outcomes_of_their_transactions() {
    let remove_both: Damage = |case, at| {
        let (records, index) = case.objects(at);
        [records, index].iter().for_each(|key| drop(case.cluster.store.remove(key)));
    };
    for (damage, at, set_aside) in [(Case::flip_bit as Damage, 1, 1), (remove_both, 2, 0)] {
        simulate(TWO_REPLICAS, async move |case: Case| {
            let mut committed = case.write_transactions().await;
            let segment = case.manifest().segments[at].clone();
            let lost = segment.base_offset..segment.end_offset;
            damage(&case, at);
            case.kill(12).await;
            case.restart(11).await;
            assert!(case.read(lost.start, false).await.is_err());
            assert!(case.error(11).contains("weir partition discard-damaged"), "{}", case.error(11));

            let discard =
                async |offsets, is_forced| case.replica(11).discard_in_bucket(offsets, is_forced).await;
            assert!(
                discard(lost.clone(), false)
                    .await
                    .unwrap_err()
                    .to_string()
                    .contains("broker 12 cannot be reached")
            );
            assert!(
                discard(lost.start..lost.end - 1, true)
                    .await
                    .unwrap_err()
                    .to_string()
                    .contains("no replica has")
            );
            assert_eq!(discard(0..i64::MAX, true).await.unwrap(), std::slice::from_ref(&lost));
            case.sleep(3).await;
            committed.retain(|(offset, _)| !lost.contains(offset));
            assert_eq!(case.read(0, true).await, Ok(committed));
            assert_eq!((case.error(11), case.manifest().abandoned.len()), (String::new(), set_aside));
        });
    }
}

#[test]
fn the_objects_that_never_change_are_renewed_and_a_missing_mark_is_written_again() {
    simulate(ONE_BROKER, async |case: Case| {
        case.write(35).await;
        let (store, mark) = (&case.cluster.store, tiered_logs::layout().mark());
        let mut keys = store.keys();
        keys.retain(|key| *key == mark || key.ends_with("/cluster"));
        let (mut steps, mut written) = (store.steps(), Vec::new());
        case.cluster.suspend(7 * HOUR).await;
        for _ in 0..70 {
            case.sleep(1).await;
            let sent = std::iter::from_fn(|| steps.try_recv().ok());
            written.extend(sent.filter(|step| step.operation == Operation::Put).map(|step| step.key));
        }
        assert!(keys.len() == 2 && keys.iter().all(|key| written.contains(key)), "{keys:?} {written:?}");

        let before: Vec<_> = keys.iter().map(|key| store.remove(key).unwrap()).collect();
        case.sleep(61).await;
        assert_eq!(store.object(&mark), before.last().cloned());
        assert!(store.object(&keys[0]).is_some());
    });
}

#[test]
fn a_bucket_without_its_newest_segment_serves_the_others_and_takes_it_back_or_gives_it_up() {
    for comes_back in [true, false] {
        simulate(ONE_BROKER, async move |case: Case| {
            case.write(35).await;
            let (store, (records, index)) = (&case.cluster.store, case.objects(2));
            store.remove(&tiered_logs::layout().partition(case.id).manifest());
            let lost = [records, index].map(|key| (store.remove(&key).unwrap(), key));
            case.restart(11).await;
            assert!(case.fetch(11, 0).await.is_ok() && case.read(20, false).await.is_err());
            if comes_back {
                lost.into_iter().for_each(|(bytes, key)| store.insert(&key, bytes));
                case.sleep(120).await;
                case.assert_log(0..35).await;
            } else {
                case.replica(11).discard_in_bucket(0..i64::MAX, false).await.unwrap();
                case.sleep(3).await;
                assert_eq!(case.read(0, false).await.unwrap().len(), 25);
            }
        });
    }
}

#[test]
fn a_comparison_with_the_bucket_repairs_the_manifest() {
    for is_outdated in [false, true] {
        simulate(ONE_BROKER, async move |case: Case| {
            case.write(15).await;
            let key = tiered_logs::layout().partition(case.id).manifest();
            let older = case.cluster.store.object(&key).unwrap();
            case.write(20).await;
            let before = case.manifest();
            case.cluster.store.insert(&key, if is_outdated { older } else { "damaged".into() });
            let topics =
                vec![TopicRequest { name: TOPIC.into(), partition_indexes: vec![0], ..Default::default() }];
            let mut request = DescribeProducersRequest {
                topics,
                batch_action: COMPARE_BUCKET,
                from_offset: 0,
                to_offset: i64::MAX,
                ..Default::default()
            };
            let result = loop {
                let result =
                    case.node(11).call(&request).await.unwrap().topics.remove(0).partitions.remove(0);
                request.continues = true;
                if !result.is_running {
                    break result;
                }
            };
            assert_eq!(Vec::from_iter(result.damage.iter().map(|range| range.state.as_str())), [REPAIRED]);
            assert_eq!(case.manifest().segments, before.segments);
        });
    }
}
