//! Logs whose old segments are in tiered storage.

use host::sim::CrashKind;

use super::*;
use crate::BatchFile;

const EVERYTHING: Offset = Offset(i64::MAX);

/// 100 committed records in several segments. The first half has leader epoch 0, the second epoch 3.
fn filled(fs: &Fs) -> Log {
    let config = small_segments();
    let mut log = open(fs, false, &config);
    for n in 0..100 {
        let epoch = LeaderEpoch(if n < 50 { 0 } else { 3 });
        log.append_as_leader(fs, &batch(n, 1, n as i64), epoch, &AppendRules::default(), &config)
            .expect("appended");
    }
    log.set_high_watermark(Offset(100));
    log
}

fn read(log: &mut Log, fs: &Fs, from: i64) -> Result<Read, ReadError> {
    log.read(fs, Offset(from), ReadLimits { upper: EVERYTHING, bytes_max: 500, at_least_one: true })
}

#[test]
fn a_restart_does_not_raise_the_log_start_to_the_first_local_segment() {
    for is_clean in [true, false] {
        on_disk(move |fs| {
            let mut log = filled(fs);
            assert!(log.delete_copied_segments(fs, Offset(90)).expect("deleted") > 1);
            let local_start = log.local_log_start_offset();
            assert!((51..=90).contains(&local_start.0), "{local_start}");
            if is_clean {
                log.close(fs).expect("closed");
            }
            let files = LogFiles { log_start_offset: 7, ..files(is_clean) };
            let mut log = Log::open(fs, &files, &small_segments(), 0).expect("it opens");
            assert_eq!((log.log_start_offset(), log.local_log_start_offset()), (Offset(7), local_start));
            assert_eq!(log.leader_epochs(), [(0, 7), (3, 50)]);
            assert_eq!(log.high_watermark(), local_start, "copied records are committed");
            assert!(matches!(read(&mut log, fs, 7), Ok(Read::Remote)));
            assert!(matches!(read(&mut log, fs, 6), Err(ReadError::OutOfRange { .. })));
            assert_eq!(values(&mut log, fs, local_start.0).len() as i64, 100 - local_start.0);
        });
    }
}

#[test]
fn a_log_without_remote_records_keeps_its_start_without_a_checkpoint() {
    on_disk(|fs| {
        let mut log = filled(fs);
        log.delete_copied_segments(fs, Offset(30)).expect("deleted");
        let nothing = Retention { age_ms_max: Some(0), size_bytes_max: Some(0) };
        assert_eq!(
            log.delete_unless_held(fs, nothing, None, i64::MAX).expect("checked"),
            0,
            "older records are remote"
        );
        log.advance_log_start(fs, Offset(90), Authority::DeleteRecords).expect("advanced");
        let log = open(fs, false, &small_segments());
        assert_eq!((log.log_start_offset(), log.has_remote_records()), (Offset(90), false));
    });
}

#[test]
fn uncommitted_segments_are_neither_offered_nor_deleted() {
    on_disk(|fs| {
        let mut log = filled(fs);
        let end = Offset(log.end_of_segment(0));
        log.high_watermark = end.0 - 1;
        assert!(log.closed_segment(fs, Offset(0), log.last_stable_offset()).expect("read").is_none());
        assert_eq!(log.delete_copied_segments(fs, EVERYTHING).expect("checked"), 0);
        let rest = log.closed_segment(fs, Offset(5), end).expect("read").expect("it is closed");
        assert_eq!(rest.offsets, Offset(5)..end);
        assert_eq!(
            rest.region.length + log.remainder(fs, end).expect("read").bytes,
            log.remainder(fs, Offset(5)).expect("read").bytes
        );
        assert!(log.closed_segment(fs, Offset(99), EVERYTHING).expect("read").is_none(), "it is active");
    });
}

#[test]
fn a_closed_segment_has_its_aborts_and_producers_also_without_a_snapshot() {
    on_disk(|fs| {
        let config = LogConfig::default();
        let mut log = open(fs, false, &config);
        append(&mut log, fs, &idempotent(0, true), &config);
        log.roll(fs).expect("rolled");
        let end = log.log_end_offset();
        let abort = end_transaction_batch(false, ProducerId(9), 0, 3, 1);
        log.append_own(fs, abort, LeaderEpoch(0), 1, &config).expect("appended");
        fs.remove_file(&producer_snapshot::path(log.dir(), end.0)).expect("a roll writes it");
        let segment = log.closed_segment(fs, Offset(0), EVERYTHING).expect("read").expect("it is closed");
        assert_eq!(
            segment.aborted.iter().map(|a| (a.first_offset, a.last_offset)).collect::<Vec<_>>(),
            [(0, end.0)]
        );
        let producers = ProducerState::from_snapshot(segment.producer_snapshot).expect("sound");
        assert_eq!(producers.first_unstable_offset(), Some(0), "the marker is in the next segment");
    });
}

#[test]
fn a_transaction_stays_open_when_its_first_segment_is_deleted_without_a_snapshot() {
    on_disk(|fs| {
        let config = LogConfig::default();
        let mut log = open(fs, false, &config);
        append(&mut log, fs, &idempotent(0, true), &config);
        log.roll(fs).expect("rolled");
        let end = log.log_end_offset();
        log.set_high_watermark(end);
        fs.remove_file(&producer_snapshot::path(log.dir(), end.0)).expect("a roll writes it");
        assert_eq!(log.delete_copied_segments(fs, end).expect("deleted"), 1);
        assert_eq!(log.remote_part(fs).expect("read").producers.first_unstable_offset(), Some(0));
        assert_eq!(open(fs, false, &config).producers().first_unstable_offset(), Some(0));
    });
}

#[test]
fn a_truncation_into_the_remote_records_keeps_the_log_start() {
    on_disk(|fs| {
        let mut log = filled(fs);
        log.delete_copied_segments(fs, Offset(90)).expect("deleted");
        log.truncate_to(fs, Offset(20), Authority::UncleanElection).expect("truncated");
        assert_eq!((log.log_start_offset(), log.log_end_offset()), (Offset(0), Offset(20)));
        assert_eq!(log.last_record_epoch(), Some(0));
    });
}

#[test]
fn lost_epochs_of_remote_records_are_restored_from_the_manifest() {
    on_disk(|fs| {
        let mut log = filled(fs);
        log.delete_copied_segments(fs, Offset(90)).expect("deleted");
        fs.remove_file(&log.dir().join("leader-epoch-checkpoint")).expect("it is durable");
        let mut log = open(fs, false, &small_segments());
        assert_eq!(log.leader_epoch_of(Offset(0)), None);
        log.adopt_earlier_epochs(&[(0, 0), (3, 50)], Offset(90));
        assert_eq!(log.leader_epochs(), [(0, 0), (3, 50)]);
    });
}

#[test]
fn a_log_with_remote_records_keeps_its_topic_id_across_a_power_failure() {
    for seed in 0..10 {
        let world = World::new(seed);
        let node = world.node("a");
        let run = |body: fn(&Fs)| run_job(&world, &node, body).expect("it runs");
        run(|fs| {
            filled(fs).delete_copied_segments(fs, Offset(90)).expect("deleted");
            ["/d", "/"].into_iter().for_each(|dir| fs.sync_dir(Path::new(dir)).expect("synced"));
        });
        node.crash(CrashKind::Power);
        node.restart();
        run(|fs| {
            let recreated = LogFiles { topic_id: Some(Uuid(78)), ..files(false) };
            let opened = Log::open(fs, &recreated, &small_segments(), 0);
            assert!(matches!(opened, Err(crate::OpenError::OtherTopic { .. })));
        });
    }
}

#[test]
fn a_crash_while_a_log_continues_after_the_bucket_leaves_an_old_an_empty_or_the_new_log() {
    let mut ends = [0; 3];
    for (operations, kind) in (1..90).flat_map(|n| [(n, CrashKind::Process), (n, CrashKind::Power)]) {
        let world = World::new(operations);
        let node = world.node("a");
        let run = |body: fn(&Fs) -> usize| run_job(&world, &node, body);
        let prepare = |fs: &Fs| {
            let mut log = open(fs, false, &LogConfig::default());
            append(&mut log, fs, &idempotent(0, true), &LogConfig::default());
            log.flush(fs).and_then(|()| fs.sync_dir(Path::new("/"))).map_or(1, |()| 0)
        };
        assert_eq!(run(prepare), Some(0));
        node.crash_after_operations(operations);
        let _ = run(|fs| {
            let Ok(mut log) = Log::open(fs, &files(false), &LogConfig::default(), 0) else { return 0 };
            let (leader_epochs, producers) = (vec![(0, 0), (4, 300)], log.producers().clone());
            usize::from(
                log.continue_after(
                    fs,
                    RemotePart { offsets: Offset(0)..Offset(500), leader_epochs, producers },
                )
                .is_ok(),
            )
        });
        node.crash(kind);
        node.restart();
        let found = run(|fs| {
            let log = open(fs, false, &LogConfig::default());
            assert_eq!(log.log_start_offset(), Offset(0));
            if log.log_end_offset() < Offset(500) {
                return usize::from(log.log_end_offset() == Offset(0));
            }
            assert_eq!((log.local_log_start_offset(), log.last_record_epoch()), (Offset(500), Some(4)));
            assert_eq!(log.producers().first_unstable_offset(), Some(0));
            2
        });
        ends[found.expect("it opens")] += 1;
    }
    assert!(ends.iter().all(|count| *count > 2), "{ends:?}");
}

#[test]
fn a_batch_file_returns_the_whole_batches_within_the_limits() {
    for piece_bytes in [50, 1000, 1 << 20] {
        check_batch_file(piece_bytes);
    }
}

fn check_batch_file(piece_bytes: usize) {
    on_disk(move |fs| {
        let (mut bytes, mut ends) = (Vec::new(), vec![0]);
        for n in 0..400 {
            let mut one = batch(n, if n % 97 == 0 { 900 } else { 2 }, 0).to_vec();
            protocol::batch::set_base_offset(&mut one, Offset(n as i64 * 1000));
            bytes.extend(one);
            ends.push(bytes.len() as u64);
        }
        let file = fs.open(Path::new("/block"), host::OpenMode::Create).expect("created");
        let mut file = BatchFile::new(file);
        for piece in bytes.chunks(piece_bytes) {
            file.append(&piece.chunks(piece_bytes.div_ceil(3)).collect::<Vec<_>>()).expect("written");
        }
        for (first, bytes_max, upper) in (0..400).step_by(7).flat_map(|first| {
            [(first, 0, 400), (first, 300, 400), (first, 20_000, 400), (first, u64::MAX, first + 90)]
        }) {
            let limits = ReadLimits { upper: Offset(upper as i64 * 1000), bytes_max, at_least_one: true };
            let (region, _) =
                file.read(Offset(first as i64 * 1000 + 1), limits).expect("read").expect("a batch");
            let fitting =
                ends[first + 1..=upper.min(400)].iter().rfind(|end| **end - ends[first] <= bytes_max);
            let end = *fitting.unwrap_or(&ends[first + 1]);
            assert_eq!(
                (region.position, region.position + region.length),
                (ends[first], end),
                "{first} {bytes_max}"
            );
        }
        let small = ReadLimits { upper: EVERYTHING, bytes_max: 10, at_least_one: false };
        assert!(file.read(Offset(0), small).expect("read").is_none());
    });
}
