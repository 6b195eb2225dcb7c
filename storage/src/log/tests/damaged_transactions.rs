//! Damages markers and the index of aborted transactions.

use host::sim::CrashKind;

use super::damaged_batches::*;
use super::repairs::{apply, copy, patch};
use super::*;

/// Writes transactions of one record each. They commit, abort, commit and abort, so the markers have odd offsets.
pub(super) fn write_transactions(fs: &Fs) -> Log {
    write_transactions_of(fs, &[(1, true), (1, false), (1, true), (1, false)])
}

/// Writes transactions with these numbers of batches. Each batch has one record.
fn write_transactions_of(fs: &Fs, transactions: &[(usize, bool)]) -> Log {
    let (files, config) = (LogFiles { recovery_point: 0, ..files_of("a-0", false) }, LogConfig::default());
    let mut log = Log::open(fs, &files, &config, 0).expect("it opens");
    let mut sequences = 0..;
    for (batch_count, is_commit) in transactions {
        for sequence in sequences.by_ref().take(*batch_count) {
            let options = BatchOptions {
                transactional: true,
                producer_id: ProducerId(9),
                producer_epoch: 0,
                base_sequence: sequence,
                ..Default::default()
            };
            let mut batch = BatchBuilder::new(options);
            batch.append(1, None, Some(b"value"), &[]);
            append(&mut log, fs, &batch.finish().to_bytes(), &config);
        }
        let marker = end_transaction_batch(*is_commit, ProducerId(9), 0, 3, 1);
        log.append_own(fs, marker, LeaderEpoch(0), 1, &config).expect("appended");
    }
    log.set_high_watermark(log.log_end_offset());
    log.flush(fs).expect("flushed");
    log
}

pub(super) fn aborted(fs: &Fs, log: &Log) -> Vec<(i64, i64, i64)> {
    let all = log.search_txn_indexes(fs, Offset(0), Offset(8)).expect("read");
    all.iter().map(|one| (one.producer_id, one.first_offset, one.last_offset)).collect()
}

#[test]
fn a_discarded_marker_is_written_again() {
    for offset in [1, 3, 5, 7] {
        on_disk(move |fs| {
            let mut log = write_transactions(fs);
            let position = log.segments[0].position_of(fs, offset).expect("read");
            change(fs, "a-0", (0, position + 65, 1), |old| old ^ 1);
            assert_eq!(scrub(fs, &mut log), [(offset, offset + 1)]);
            let mut patch = patch(fs, &mut log, &mut [], false);
            log.find_lost_markers(fs, &mut patch).expect("read");
            assert_eq!(patch.discard(&(0..8)).len(), 1);
            assert!(apply(fs, &mut log, patch).expect("written"));
            // A new replica has only the batches.
            let bytes = fs.read_to_end(&segment_path("a-0", 0)).expect("read").into();
            let files = LogFiles { recovery_point: 0, ..files_of("b-0", false) };
            let mut replica = Log::open(fs, &files, &config(), 0).expect("it opens");
            replica.append_copied(fs, bytes, 0, &LogConfig::default()).expect("appended");
            assert_eq!(aborted(fs, &replica), [(9, 2, 3), (9, 6, 7)], "{offset}");
            assert_eq!(replica.producers().open_transaction_count(), 0);
        });
    }
}

/// The aborted transactions of [`lose_abort`].
const BOTH_ABORTS: [(i64, i64, i64); 2] = [(9, 2, 3), (9, 4, 7)];

/// A log whose last marker is damaged and has no entry in the index. The copy of that marker is from a log in which
/// compaction has removed the first records of the transaction.
fn lose_abort(fs: &Fs) -> (Log, IntactRange) {
    let mut log = write_transactions_of(fs, &[(1, true), (1, false), (3, false)]);
    // A start reads no batch before the snapshot of the new segment.
    log.roll(fs).expect("rolled");
    append(&mut log, fs, &stored(0), &LogConfig::default());
    let mut source = copy(fs, &mut log, 7, 8);
    source.aborted.iter_mut().for_each(|one| one.first_offset = 6);
    let position = log.segments[0].position_of(fs, 7).expect("read");
    change(fs, "a-0", (0, position + 65, 1), |old| old ^ 1);
    assert_eq!(scrub(fs, &mut log), [(7, 8)]);
    log.segments[0].txn_index.truncate(fs, 7).expect("written");
    log.segments[0].txn_index.sync(fs).expect("synced");
    log.flush(fs).expect("flushed");
    fs.sync_dir(Path::new("/")).expect("synced");
    (log, source)
}

fn patch_from(fs: &Fs, log: &mut Log, source: &IntactRange) -> Patch {
    let mut patch = patch(fs, log, &mut [], false);
    patch.take(source, false);
    patch
}

#[test]
fn a_repaired_marker_aborts_the_records_that_its_source_has_compacted() {
    // The source lists the transaction from a later offset on, or not at all.
    for is_listed in [true, false] {
        on_disk(move |fs| {
            let (mut log, mut source) = lose_abort(fs);
            source.aborted.retain(|_| is_listed);
            let patch = patch_from(fs, &mut log, &source);
            assert!(apply(fs, &mut log, patch).expect("written"));
            assert_eq!(aborted(fs, &log), BOTH_ABORTS, "{is_listed}");
        });
    }
}

#[test]
fn a_marker_aborts_its_whole_transaction_if_its_first_repair_is_abandoned() {
    on_disk(|fs| {
        let (mut log, source) = lose_abort(fs);
        let mut first = patch_from(fs, &mut log, &source);
        assert!(log.begin_rewrite(fs, &mut first).expect("written"));
        let second = patch_from(fs, &mut log, &source);
        assert!(apply(fs, &mut log, second).expect("written"));
        assert_eq!(aborted(fs, &log), BOTH_ABORTS);
    });
}

#[test]
fn sim_a_crash_during_the_repair_of_a_marker_shows_no_aborted_record() {
    let mut ends = [0, 0];
    for (operations, kind) in (0..60).flat_map(|n| [(n, CrashKind::Process), (n, CrashKind::Power)]) {
        let world = World::new(operations);
        let node = world.node("a");
        let (mut log, patch, source) = run_job(&world, &node, |fs| {
            let (mut log, source) = lose_abort(fs);
            let patch = patch_from(fs, &mut log, &source);
            (log, patch, source)
        })
        .expect("prepared");
        node.crash_after_operations(operations);
        let is_finished = run_job(&world, &node, move |fs| apply(fs, &mut log, patch).is_ok());
        ends[usize::from(is_finished == Some(true))] += 1;
        node.crash(kind);
        node.restart();
        let found = run_job(&world, &node, move |fs| {
            let files = LogFiles { recovery_point: 10, ..files_of("a-0", false) };
            let mut log = Log::open(fs, &files, &LogConfig::default(), 0).expect("it opens");
            log.set_high_watermark(Offset(10));
            if !scrub(fs, &mut log).is_empty() {
                let patch = patch_from(fs, &mut log, &source);
                assert!(apply(fs, &mut log, patch).expect("written"));
            }
            (aborted(fs, &log), log.producers().open_transaction_count())
        });
        assert_eq!(found, Some((BOTH_ABORTS.to_vec(), 0)), "{kind:?} after {operations} operations");
    }
    assert!(ends.iter().all(|count| *count > 10), "some repairs were interrupted, others not: {ends:?}");
}

#[test]
fn a_scrub_corrects_each_field_of_the_index_of_aborted_transactions() {
    // The last bytes of the producer id, the first offset and the marker's offset of both entries.
    for (position, mask) in [(9, 1), (17, 2), (25, 4), (43, 1), (51, 2), (59, 8), (33, 16)] {
        on_disk(move |fs| {
            let mut log = write_transactions(fs);
            let correct = |log: &mut Log| {
                assert_eq!(scrub(fs, log), []);
                log.correct_txn_index(fs, 0).expect("written").is_some()
            };
            assert!(!correct(&mut log));
            let path = log.segments[0].txn_index.path();
            let mut bytes = fs.read_to_end(&path).expect("read");
            bytes[position] ^= mask;
            fs.atomic_write(&path, &bytes).expect("written");
            // The damage is older than the checksum.
            log.segments[0].txn_index.load(fs).expect("read");
            assert!(correct(&mut log) && !correct(&mut log), "{position}");
            assert_eq!(aborted(fs, &log), [(9, 2, 3), (9, 6, 7)], "{position}");
        });
    }
}
