//! Tests for appending to, reading, truncating and opening a log. Submodules simulate crashes against a model.

mod checks;
mod cleaning;
mod cleaning_cases;
mod crashes;
mod damaged_batches;
mod damaged_epochs;
mod damaged_files;
mod damaged_transactions;
mod derived_files;
mod golden;
mod lost_files;
mod model;
mod partial_batches;
mod repairs;
mod segments;
mod tiered;
mod transactions;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::sim::{Node, World};
use host::{Fs, Mutex};
use protocol::batch::{
    AppendRules, Batch, BatchBuilder, BatchOptions, TimestampType, batches, end_transaction_batch,
    validate_for_append,
};
use protocol::ids::{LeaderEpoch, Offset, ProducerId};

use super::*;

fn files(clean: bool) -> LogFiles {
    let topic_id = Some(Uuid(77));
    let dir = PathBuf::from("/d/t-0");
    LogFiles {
        dir,
        topic_id,
        recovery_point: 0,
        log_start_offset: 0,
        cleaned_to: 0,
        high_watermark: 0,
        is_foreign: false,
        clean,
    }
}

/// A batch of `count` records whose values contain `tag`.
fn batch(tag: u64, count: usize, timestamp: i64) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    for n in 0..count {
        builder.append(timestamp + n as i64, None, Some(format!("value-{tag}-{n}").as_bytes()), &[]);
    }
    builder.finish().to_bytes()
}

fn small_segments() -> LogConfig {
    LogConfig { segment_bytes: 2000, index_interval_bytes: 200, ..LogConfig::default() }
}

fn open(fs: &Fs, clean: bool, config: &LogConfig) -> Log {
    Log::open(fs, &files(clean), config, 0).expect("it opens")
}

/// Runs a disk job on a node. Returns None if the node crashes.
fn run_job<T: Send + 'static>(
    world: &World,
    node: &Node,
    job: impl FnOnce(&Fs) -> T + Send + 'static,
) -> Option<T> {
    let disk = node.host().disk(Path::new("/d"));
    world.block_on(Duration::from_secs(3600), async move { disk.run(job).await }).expect("it ends").ok()
}

/// Runs a test body inside a disk job of a simulated machine.
fn on_disk(body: impl FnOnce(&Fs) + Send + 'static) {
    let world = World::new(1);
    run_job(&world, &world.node("a"), body).expect("it runs");
}

impl Log {
    /// Validates and appends the batch of a producer, as the broker does.
    fn append_as_leader(
        &mut self,
        fs: &Fs,
        records: &Bytes,
        epoch: LeaderEpoch,
        rules: &AppendRules,
        config: &LogConfig,
    ) -> Result<Appended, AppendError> {
        let batch = validate_for_append(records, rules).expect("a valid batch");
        let AppendRules { timestamp_type, now_ms, .. } = *rules;
        self.append(
            fs,
            LeaderBatch { batch, origin: Origin::Producer, epoch, timestamp_type, now_ms },
            config,
        )
    }

    /// Appends a marker, or any other batch without a sequence check.
    fn append_own(
        &mut self,
        fs: &Fs,
        batch: Batch,
        epoch: LeaderEpoch,
        now_ms: i64,
        config: &LogConfig,
    ) -> Result<Appended, AppendError> {
        let origin = if batch.header.is_control() {
            Origin::Marker { transaction_version: 0 }
        } else {
            Origin::Coordinator
        };
        let timestamp_type = TimestampType::CreateTime;
        self.append(fs, LeaderBatch { batch, origin, epoch, timestamp_type, now_ms }, config)
    }
}

fn append(log: &mut Log, fs: &Fs, records: &Bytes, config: &LogConfig) -> Appended {
    log.append_as_leader(fs, records, LeaderEpoch(0), &AppendRules::default(), config).expect("appended")
}

/// Every record value from an offset on.
fn values(log: &mut Log, fs: &Fs, from: i64) -> Vec<(i64, String)> {
    let mut found = Vec::new();
    let mut at = from;
    while at < log.log_end_offset().0 {
        let limits = ReadLimits { upper: log.log_end_offset(), bytes_max: 500, at_least_one: true };
        let Ok(Read::Local(Slice { region: Some(region), .. })) = log.read(fs, Offset(at), limits) else {
            break;
        };
        let mut bytes = vec![0; region.length as usize];
        region.file.read_exact_at(&mut bytes, region.position).expect("the region is there");
        for batch in batches(Bytes::from(bytes)) {
            let batch = batch.expect("a sound batch");
            batch.check_crc().expect("a sound CRC");
            for record in batch.records(1 << 20).expect("records") {
                let record = record.expect("a record");
                if record.offset.0 >= at {
                    let value =
                        String::from_utf8_lossy(record.value.as_deref().unwrap_or_default()).into_owned();
                    found.push((record.offset.0, value));
                }
            }
            at = batch.header.next_offset().0.max(at);
        }
    }
    found
}

fn expected(tags: std::ops::Range<u64>, count: usize) -> Vec<(i64, String)> {
    tags.flat_map(|t| (0..count).map(move |n| (t as i64 * count as i64 + n as i64, format!("value-{t}-{n}"))))
        .collect()
}

#[test]
fn appended_records_are_read_back_across_segments_and_restarts() {
    on_disk(|fs| {
        let config = small_segments();
        let mut log = open(fs, false, &config);
        for tag in 0..100 {
            let appended = append(&mut log, fs, &batch(tag, 3, 1000 * tag as i64), &config);
            assert_eq!(
                (appended.first_offset.0, appended.last_offset.0),
                (tag as i64 * 3, tag as i64 * 3 + 2)
            );
        }
        assert!(log.segment_count() > 5);
        assert_eq!(values(&mut log, fs, 0), expected(0..100, 3));
        assert_eq!(values(&mut log, fs, 151)[0].0, 151, "reading begins in the middle of a batch");
        log.close(fs).expect("closed");
        assert!(
            log.append_as_leader(fs, &batch(1, 1, 1), LeaderEpoch(0), &AppendRules::default(), &config)
                .is_err()
        );
        for clean in [true, false] {
            let mut again = open(fs, clean, &config);
            assert_eq!(again.log_end_offset().0, 300);
            assert_eq!(again.topic_id(), Some(Uuid(77)));
            assert_eq!(values(&mut again, fs, 0), expected(0..100, 3), "clean {clean}");
        }
    });
}

#[test]
fn crash_recovery_reads_little_of_the_flushed_data() {
    on_disk(|fs| {
        let config = LogConfig::default();
        let mut log = open(fs, false, &config);
        let mut large = BatchBuilder::new(BatchOptions::default());
        large.append(0, None, Some(&[b'x'; 1_000_000]), &[]);
        let large = large.finish().to_bytes();
        for _ in 0..40 {
            append(&mut log, fs, &large, &config);
        }
        log.flush(fs).expect("flushed");
        let recovery_point = log.recovery_point().0;
        append(&mut log, fs, &large, &config);
        drop(log);
        let again = Log::open(fs, &LogFiles { recovery_point, ..files(false) }, &config, 0).expect("opened");
        assert_eq!(again.log_end_offset().0, 41);
        assert!(again.recovered_bytes() < 3 << 20, "checked {}", again.recovered_bytes());
        assert!(again.bytes_since_snapshot < 3 << 20, "for the producers {}", again.bytes_since_snapshot);
    });
}

#[test]
fn a_read_ends_below_its_upper_bound_and_gives_at_least_one_batch() {
    on_disk(|fs| {
        let config = LogConfig::default();
        let mut log = open(fs, false, &config);
        for tag in 0..50 {
            append(&mut log, fs, &batch(tag, 2, 0), &config);
        }
        let size = batch(0, 2, 0).len() as u64;
        let mut read = |from: i64, upper: i64, bytes_max: u64, at_least_one: bool| {
            let limits = ReadLimits { upper: Offset(upper), bytes_max, at_least_one };
            match log.read(fs, Offset(from), limits) {
                Ok(Read::Local(slice)) => slice.region.map_or(0, |r| r.length),
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(read(0, 0, 1000, true), 0);
        assert!(read(0, 2, 1 << 20, true) >= size - 4 && read(0, 2, 1 << 20, true) <= size + 4);
        assert_eq!(read(0, 100, size + 10, false), size + 10, "the last batch may be cut off, as in Kafka");
        assert_eq!(read(0, 100, size - 1, false), 0, "the first may not: consumers give up on it");
        assert_eq!(read(0, 100, 1, true), size);
        assert_eq!(read(100, 100, 1000, true), 0);
        assert_eq!(read(40, 41, 1000, true), 0, "the batch that holds the bound is not given");
        let limits = ReadLimits { upper: Offset(100), bytes_max: 1, at_least_one: true };
        assert!(matches!(log.read(fs, Offset(101), limits), Err(ReadError::OutOfRange { .. })));
        log.advance_log_start(fs, Offset(10), Authority::DeleteRecords).expect("moved");
        assert!(matches!(log.read(fs, Offset(9), limits), Err(ReadError::OutOfRange { start: 10, .. })));
    });
}

#[test]
fn offsets_are_found_by_timestamp() {
    on_disk(|fs| {
        let config = small_segments();
        let mut log = open(fs, false, &config);
        for tag in 0..60u64 {
            append(&mut log, fs, &batch(tag, 2, 1000 + 10 * tag as i64), &config);
        }
        for reopened in [false, true] {
            if reopened {
                log.close(fs).expect("closed");
                log = open(fs, true, &config);
            }
            let mut find = |t| {
                log.offset_of_timestamp(fs, t, usize::MAX).expect("read").map(|f| (f.offset.0, f.timestamp))
            };
            assert_eq!(find(0), Some((0, 1000)));
            assert_eq!(find(1001), Some((1, 1001)));
            assert_eq!(find(1002), Some((2, 1010)));
            assert_eq!(find(1305), Some((62, 1310)));
            assert_eq!(find(2000), None);
            assert_eq!(log.max_timestamp(fs, usize::MAX).expect("read").map(|f| f.offset.0), Some(119));
        }
    });
}

#[test]
fn log_append_time_replaces_the_producers_time() {
    on_disk(|fs| {
        let config = LogConfig::default();
        let mut log = open(fs, false, &config);
        let rules = AppendRules {
            timestamp_type: TimestampType::LogAppendTime,
            now_ms: 5000,
            ..AppendRules::default()
        };
        let appended =
            log.append_as_leader(fs, &batch(0, 2, 1), LeaderEpoch(3), &rules, &config).expect("appended");
        assert_eq!(appended.log_append_time_ms, 5000);
        assert_eq!(values(&mut log, fs, 0).len(), 2, "the CRC was made again");
        assert_eq!(
            log.offset_of_timestamp(fs, 5000, usize::MAX).expect("read").map(|f| f.leader_epoch),
            Some(Some(3))
        );
    });
}

#[test]
fn a_follower_keeps_offsets_and_epochs_and_may_have_gaps() {
    on_disk(|fs| {
        let config = small_segments();
        let mut log = open(fs, false, &config);
        let given = |base: i64, epoch: i32| {
            let mut b = protocol::batch::Batch::read(&batch(base as u64, 2, 0)).expect("a batch");
            (b.header.base_offset, b.header.leader_epoch) = (Offset(base), LeaderEpoch(epoch));
            b.to_bytes()
        };
        let follow =
            |log: &mut Log, records: Bytes| log.append_as_follower(fs, records, LeaderEpoch(9), 0, &config);
        for (base, epoch) in [(0, 1), (2, 1), (10, 4), (12, 4)] {
            follow(&mut log, given(base, epoch)).expect("appended").expect("one batch");
        }
        assert!(matches!(
            follow(&mut log, given(5, 4)),
            Err(AppendError::OffsetsOutOfOrder { expected: 14, found: 5 })
        ));
        let offsets: Vec<i64> = values(&mut log, fs, 0).iter().map(|(o, _)| *o).collect();
        assert_eq!(offsets, [0, 1, 2, 3, 10, 11, 12, 13]);
        assert_eq!(log.leader_epochs(), [(1, 0), (4, 10)]);
        assert_eq!(log.end_of_leader_epoch(1), Some((1, Offset(10))));
        assert_eq!(log.end_of_leader_epoch(3), Some((1, Offset(10))));
        assert_eq!(log.end_of_leader_epoch(4), Some((4, Offset(14))));
        assert_eq!(log.end_of_leader_epoch(5), None);
        log.truncate_to(fs, Offset(11), Authority::UncleanElection).expect("truncated");
        assert_eq!(log.log_end_offset().0, 4, "a batch goes as a whole, and the gap before it");
        assert_eq!(log.leader_epochs(), [(1, 0)]);
        log.truncate_fully_and_start_at(fs, Offset(500), Authority::UncleanElection).expect("truncated");
        follow(&mut log, given(500, 9)).expect("appended");
        assert_eq!((log.log_start_offset().0, log.log_end_offset().0), (500, 502));
        let reopened =
            Log::open(fs, &LogFiles { log_start_offset: 500, ..files(false) }, &config, 0).expect("it opens");
        assert_eq!((reopened.log_start_offset().0, reopened.log_end_offset().0), (500, 502));
    });
}

/// KAFKA-18723: a response refers to a range of the leader's file. The leader may have truncated that file and followed
/// another leader meanwhile.
#[test]
fn a_follower_takes_no_records_of_a_newer_epoch_than_it_fetched_under() {
    on_disk(|fs| {
        let config = LogConfig::default();
        let mut log = open(fs, false, &config);
        let given = |base: i64, epoch: i32| {
            let mut b = protocol::batch::Batch::read(&batch(base as u64, 2, 0)).expect("a batch");
            (b.header.base_offset, b.header.leader_epoch) = (Offset(base), LeaderEpoch(epoch));
            b.to_bytes()
        };
        let response = Bytes::from([given(0, 5), given(2, 6), given(4, 5)].concat());
        let under_five = log.append_as_follower(fs, response.clone(), LeaderEpoch(5), 0, &config);
        assert!(matches!(under_five, Ok(Some(Appended { last_offset: Offset(1), .. }))), "{under_five:?}");
        let rest = response.slice(given(0, 5).len()..);
        let nothing = log.append_as_follower(fs, rest.clone(), LeaderEpoch(5), 0, &config);
        assert!(matches!(nothing, Ok(None)), "{nothing:?}");
        log.append_as_follower(fs, rest, LeaderEpoch(6), 0, &config).expect("appended");
        assert_eq!(log.log_end_offset(), Offset(6));
    });
}

fn idempotent(sequence: i32, transactional: bool) -> Bytes {
    let options = BatchOptions {
        producer_id: ProducerId(9),
        producer_epoch: 0,
        base_sequence: sequence,
        transactional,
        ..BatchOptions::default()
    };
    let mut builder = BatchBuilder::new(options);
    builder.append(1, None, Some(b"x"), &[]);
    builder.finish().to_bytes()
}

#[test]
fn producers_and_transactions_survive_clean_and_unclean_restarts() {
    on_disk(|fs| {
        let config = small_segments();
        let mut log = open(fs, false, &config);
        for sequence in 0..40 {
            append(&mut log, fs, &idempotent(sequence, true), &config);
        }
        log.set_high_watermark(Offset(40));
        assert_eq!(log.last_stable_offset().0, 0, "the transaction is open");
        let abort = end_transaction_batch(false, ProducerId(9), 0, 3, 1);
        log.append_own(fs, abort, LeaderEpoch(0), 1, &config).expect("appended");
        append(&mut log, fs, &idempotent(40, true), &config);
        let aborted = log.search_txn_indexes(fs, Offset(0), Offset(42)).expect("read");
        assert_eq!(aborted.iter().map(|t| (t.first_offset, t.last_offset)).collect::<Vec<_>>(), [(0, 40)]);
        assert_eq!(log.search_txn_indexes(fs, Offset(41), Offset(42)).expect("read"), []);
        for round in 0..4 {
            if round % 2 == 0 {
                log.close(fs).expect("closed");
            }
            log = open(fs, round % 2 == 0, &config);
            log.set_high_watermark(Offset(42));
            assert_eq!(log.last_stable_offset().0, 41, "round {round}");
            assert_eq!(
                log.search_txn_indexes(fs, Offset(0), Offset(42)).expect("read").len(),
                1,
                "round {round}"
            );
            let again = append(&mut log, fs, &idempotent(40, true), &config);
            assert!(again.duplicate && again.first_offset.0 == 41);
            let gap = log.append_as_leader(
                fs,
                &idempotent(43, true),
                LeaderEpoch(0),
                &AppendRules::default(),
                &config,
            );
            assert!(matches!(gap, Err(AppendError::Producer(_))), "{gap:?}");
        }
    });
}

/// This producer's timestamps are from 1970, so they do not show when it wrote the records.
#[test]
fn a_producer_of_old_events_expires_by_its_idle_time_across_restarts() {
    on_disk(|fs| {
        let config = LogConfig { producer_expiration: Duration::from_secs(10), ..LogConfig::default() };
        let at = Duration::from_millis;
        let mut log = open(fs, false, &config);
        append(&mut log, fs, &idempotent(0, false), &config);
        log.expire_producers(at(100_000), &config);
        log.expire_producers(at(105_000), &config);
        assert!(append(&mut log, fs, &idempotent(0, false), &config).duplicate);
        log.close(fs).expect("closed");
        let mut log = open(fs, true, &config);
        log.expire_producers(at(3000), &config);
        log.expire_producers(at(7900), &config);
        assert!(append(&mut log, fs, &idempotent(0, false), &config).duplicate, "idle for 9.9 s");
        log.expire_producers(at(8000), &config);
        assert!(log.producers().is_empty());
    });
}

#[test]
fn a_failed_write_takes_the_log_offline_permanently() {
    let world = World::new(9);
    let node = world.node("a");
    let disk = node.host().disk(Path::new("/d"));
    let log = Arc::new(Mutex::new(None));
    let intact = host::sim::DiskFaults::default();
    let full = host::sim::DiskFaults { capacity_bytes: 0, ..intact.clone() };
    let failing = host::sim::DiskFaults { write_errors_per_million: 1_000_000, ..intact.clone() };
    let append_with = |faults: &host::sim::DiskFaults, sequence: i32| {
        node.set_disk_faults(faults.clone());
        let (disk, log) = (disk.clone(), Arc::clone(&log));
        let job = async move {
            let append = move |fs: &Fs| {
                let (mut log, config) = (log.lock(), LogConfig::default());
                let log = log.get_or_insert_with(|| open(fs, false, &config));
                let rules = AppendRules::default();
                let records = idempotent(sequence, false);
                let result = log.append_as_leader(fs, &records, LeaderEpoch(0), &rules, &config).map(drop);
                (result, log.failure().is_some(), log.flush(fs).is_err())
            };
            disk.run(append).await
        };
        world.block_on(Duration::from_secs(60), job).expect("it ends").expect("it runs")
    };
    assert!(matches!(append_with(&intact, 0), (Ok(()), false, false)));
    assert!(
        matches!(append_with(&full, 1), (Err(AppendError::Io(_)), false, false)),
        "a full disk is intact"
    );
    assert!(matches!(append_with(&intact, 1), (Ok(()), false, false)));
    assert!(matches!(append_with(&failing, 2), (Err(AppendError::Io(_)), true, true)));
    assert!(
        matches!(append_with(&intact, 2), (Err(AppendError::Io(_)), true, true)),
        "it is not tried again"
    );
    // A sequence gap would make a producer start a new epoch and write duplicates, here and in other partitions.
    assert!(matches!(append_with(&intact, 3), (Err(AppendError::Io(_)), true, true)), "nor judged");
    assert!(matches!(append_with(&intact, 0), (Err(AppendError::Io(_)), true, true)), "nor a repetition");
}

#[test]
fn segments_are_deleted_when_all_their_records_are_old_and_committed() {
    on_disk(|fs| {
        let config = small_segments();
        let mut log = open(fs, false, &config);
        for tag in 0..120 {
            append(&mut log, fs, &batch(tag, 2, 1000 * tag as i64), &config);
        }
        let bases: Vec<i64> = log.segments.iter().map(|s| s.base_offset).collect();
        assert!(bases.len() > 3);
        let old = Retention { age_ms_max: Some(1_000), size_bytes_max: None };
        // The time of the first segment's newest record. A millisecond earlier, the segment has not expired.
        let newest_ms = 1000 * (bases[1] / 2 - 1) + 1;
        assert_eq!(
            log.delete_unless_held(fs, old, None, newest_ms + 1_001).expect("done"),
            0,
            "nothing is committed"
        );
        log.set_high_watermark(log.log_end_offset());
        assert_eq!(log.delete_unless_held(fs, old, None, newest_ms + 1_000).expect("done"), 0);
        assert_eq!(log.delete_unless_held(fs, old, None, newest_ms + 1_001).expect("done"), 1);
        assert_eq!(log.log_start_offset().0, bases[1]);
        assert_eq!(log.delete_unless_held(fs, old, None, i64::MAX).expect("done"), bases.len() - 1);
        assert_eq!((log.log_start_offset().0, log.log_end_offset().0, log.segment_count()), (240, 240, 1));
        assert_eq!(log.delete_unless_held(fs, old, None, i64::MAX).expect("done"), 0, "an empty log stays");
        assert_eq!(append(&mut log, fs, &batch(1, 1, 5), &config).first_offset.0, 240);
    });
}

#[test]
fn a_log_that_is_too_large_keeps_at_least_its_limit() {
    on_disk(|fs| {
        let config = small_segments();
        let mut log = open(fs, false, &config);
        for tag in 0..120 {
            append(&mut log, fs, &batch(tag, 2, 5), &config);
        }
        log.set_high_watermark(log.log_end_offset());
        let limit = |bytes| Retention { age_ms_max: None, size_bytes_max: Some(bytes) };
        let size = log.size_bytes();
        assert_eq!(log.delete_unless_held(fs, limit(size), None, 1).expect("done"), 0);
        let first = log.segments[0].size_bytes;
        assert_eq!(log.delete_unless_held(fs, limit(size - first + 1), None, 1).expect("done"), 0);
        assert_eq!(log.delete_unless_held(fs, limit(size - first), None, 1).expect("done"), 1);
        assert_eq!(log.size_bytes(), size - first);
        assert!(log.delete_unless_held(fs, limit(0), None, 1).expect("done") > 1, "nothing need be kept");
        assert_eq!((log.size_bytes(), log.log_start_offset().0), (0, 240));
    });
}
