//! Repairs damaged logs from other copies, also with crashes in between.

use host::sim::CrashKind;

use super::damaged_batches::*;
use super::*;

pub(super) fn copy(fs: &Fs, log: &mut Log, from: i64, to: i64) -> IntactRange {
    let check = log.begin_check(fs, CheckPoint::at(from), 1 << 20, Depth::Records).expect("begun");
    let (checked, range) = check.expect("it has the offset").copy(to);
    log.finish_copy(fs, checked, range).expect("read").expect("it has not changed")
}

/// A patch for the first damage, with all that the sources have.
pub(super) fn patch(fs: &Fs, log: &mut Log, sources: &mut [Log], allows_gaps: bool) -> Patch {
    let (damage, mut patch) = log.begin_repair(fs, 0).expect("begun").expect("it is damaged");
    patch.take_own().expect("read");
    for source in sources {
        let mut from = damage.offsets.start;
        while from < damage.offsets.end && !patch.is_full() {
            let range = copy(fs, source, from, damage.offsets.end);
            patch.take(&range, allows_gaps);
            from = range.offsets.end;
        }
    }
    patch
}

pub(super) fn apply(fs: &Fs, log: &mut Log, mut patch: Patch) -> io::Result<bool> {
    if patch.is_exact() {
        return log.repair_in_place(fs, &patch);
    }
    Ok(log.begin_rewrite(fs, &mut patch)?
        && patch.rewrite(fs).and_then(|()| log.finish_rewrite(fs, &patch))?)
}

/// A log in which the batches from `first` to `last` are zeroed.
fn zeroed(fs: &Fs, name: &str, first: i64, last: i64) -> Log {
    write_log(fs, name);
    change(fs, name, (first, 0, (last + 1 - first) as usize * stored(0).len()), |_| 0);
    let mut log = reopen(fs, name, true);
    assert_eq!(scrub(fs, &mut log), [(2 * first, 2 * last + 2)]);
    log
}

#[test]
fn a_repair_combines_the_intact_batches_of_damaged_copies() {
    on_disk(|fs| {
        write_log(fs, "intact-0");
        let mut log = zeroed(fs, "a-0", 6, 13);
        let patch = patch(fs, &mut log, &mut [zeroed(fs, "b-0", 8, 10), zeroed(fs, "c-0", 11, 15)], false);
        assert!(patch.is_exact() && apply(fs, &mut log, patch).expect("written"));
        assert_eq!((scrub(fs, &mut log), values(&mut log, fs, 0)), (vec![], records(0..BATCHES)));
        let bytes = |name| fs.read_to_end(&segment_path(name, 0)).expect("read");
        assert!(bytes("a-0") == bytes("intact-0"));
        let saved = fs.read_to_end(&log.dir().join("00000000000000000012.damaged")).expect("set aside");
        assert_eq!(saved, vec![0; 8 * stored(0).len()]);
    });
}

#[test]
fn offsets_without_a_copy_stay_damaged_until_they_are_discarded() {
    // In a closed segment, and at the end of the log.
    for first in [6, 55] {
        on_disk(move |fs| {
            let (mut log, lost) = (zeroed(fs, "a-0", first, first + 4), 2 * first + 2..2 * first + 6);
            let partial = patch(fs, &mut log, &mut [zeroed(fs, "b-0", first + 1, first + 2)], true);
            assert!(apply(fs, &mut log, partial).expect("written"));
            log.close(fs).expect("closed");
            let mut log = reopen(fs, "a-0", true);
            assert_eq!(scrub(fs, &mut log), [(lost.start, lost.end)]);
            let mut rest = patch(fs, &mut log, &mut [], false);
            assert!(!rest.is_useful() && rest.discard(&(0..lost.end - 1)).is_empty());
            assert_eq!(rest.discard(&lost), std::slice::from_ref(&lost));
            assert!(apply(fs, &mut log, rest).expect("written"));
            let expected = [records(0..first + 1), records(first + 3..BATCHES)].concat();
            for mut log in [log, reopen(fs, "a-0", false)] {
                assert_eq!((scrub(fs, &mut log), values(&mut log, fs, 0)), (vec![], expected.clone()));
                assert_eq!(log.log_end_offset().0, 2 * BATCHES);
            }
        });
    }
}

#[test]
fn a_copy_with_another_epoch_or_an_unexplained_gap_repairs_nothing() {
    on_disk(|fs| {
        let mut log = zeroed(fs, "a-0", 4, 5);
        let mut other = Log::open(fs, &files_of("b-0", false), &config(), 0).expect("it opens");
        for number in 0..8 {
            other
                .append_as_leader(fs, &stored(number), LeaderEpoch(7), &AppendRules::default(), &config())
                .expect("appended");
        }
        let mut patch = patch(fs, &mut log, &mut [other], true);
        let gap = |committed_end| IntactRange { offsets: 8..12, committed_end, ..IntactRange::default() };
        patch.take(&gap(12), false);
        patch.take(&gap(11), true);
        assert!(!patch.is_useful());
        patch.take(&gap(12), true);
        assert!(apply(fs, &mut log, patch).expect("written"));
        assert_eq!(values(&mut log, fs, 0), [records(0..4), records(6..BATCHES)].concat());
    });
}

#[test]
fn a_segment_that_has_lost_all_its_bytes_is_damaged_and_repaired() {
    on_disk(|fs| {
        write_log(fs, "a-0");
        write_log(fs, "b-0");
        let source = reopen(fs, "b-0", true);
        let (base, end) = (source.segments[1].base_offset, source.segments[1].end_offset);
        let path = source.segments[1].path().to_string_lossy().replace("b-0", "a-0");
        fs.open(Path::new(&path), host::OpenMode::ReadWrite)
            .and_then(|file| file.set_len(0))
            .expect("emptied");
        let mut log = reopen(fs, "a-0", true);
        assert_eq!(scrub(fs, &mut log), [(base, end)]);
        let patch = patch(fs, &mut log, &mut [source], false);
        assert!(apply(fs, &mut log, patch).expect("written"));
        assert_eq!(values(&mut log, fs, 0), records(0..BATCHES));
    });
}

#[test]
fn a_patch_from_before_a_truncation_is_not_written() {
    on_disk(|fs| {
        let mut log = zeroed(fs, "a-0", 4, 4);
        let patch = patch(fs, &mut log, &mut [zeroed(fs, "b-0", 9, 9)], false);
        log.truncate_to(fs, Offset(6), Authority::UncleanElection).expect("truncated");
        assert!(!apply(fs, &mut log, patch).expect("it does not fail"));
    });
}

#[test]
fn a_repaired_marker_ends_the_transaction_that_recovery_left_open() {
    on_disk(|fs| {
        let config = LogConfig::default();
        let [_, source] = ["a-0", "b-0"].map(|name| {
            let files = LogFiles { recovery_point: 0, ..files_of(name, false) };
            let mut log = Log::open(fs, &files, &config, 0).expect("it opens");
            append(&mut log, fs, &idempotent(0, true), &config);
            let abort = end_transaction_batch(false, ProducerId(9), 0, 3, 1);
            log.append_own(fs, abort, LeaderEpoch(0), 1, &config).expect("appended");
            append(&mut log, fs, &stored(0), &config);
            log.flush(fs).expect("flushed");
            log
        });
        change(fs, "a-0", (0, idempotent(0, true).len() as u64 + 65, 1), |old| old ^ 1);
        let files = LogFiles { recovery_point: 4, ..files_of("a-0", false) };
        let mut log = Log::open(fs, &files, &config, 0).expect("it opens");
        log.set_high_watermark(Offset(4));
        assert_eq!(log.last_stable_offset(), Offset(0));
        let patch = patch(fs, &mut log, &mut [source], false);
        assert!(apply(fs, &mut log, patch).expect("written"));
        assert_eq!(log.last_stable_offset(), Offset(4));
        assert_eq!(log.search_txn_indexes(fs, Offset(0), Offset(4)).expect("read").len(), 1);
    });
}

#[test]
fn sim_a_crash_during_a_repair_loses_no_intact_batch() {
    let mut ends = [0, 0];
    for (operations, is_exact) in (0..50).flat_map(|n| [(n, true), (n, false)]) {
        let world = World::new(operations);
        let node = world.node("a");
        let prepare = move |fs: &Fs| {
            let mut log = zeroed(fs, "a-0", 4, 8);
            let other = if is_exact { 12 } else { 6 };
            let patch = patch(fs, &mut log, &mut [zeroed(fs, "b-0", other, other)], false);
            fs.sync_dir(Path::new("/")).expect("synced");
            (log, patch)
        };
        let (mut log, first) = run_job(&world, &node, prepare).expect("prepared");
        node.crash_after_operations(operations);
        let is_finished = run_job(&world, &node, move |fs| apply(fs, &mut log, first).is_ok());
        ends[usize::from(is_finished == Some(true))] += 1;
        node.crash(if operations % 3 == 0 { CrashKind::Process } else { CrashKind::Power });
        node.restart();
        let finish = |fs: &Fs| {
            let mut log = reopen(fs, "a-0", false);
            assert!(scrub(fs, &mut log).iter().all(|(first, end)| *first >= 8 && *end <= 18));
            write_log(fs, "c-0");
            while !log.damage().is_empty() {
                let patch = patch(fs, &mut log, &mut [reopen(fs, "c-0", true)], false);
                assert!(apply(fs, &mut log, patch).expect("written"));
            }
            (0..PER_SEGMENT).all(|n| values(&mut log, fs, 2 * n) == records(n..BATCHES))
        };
        assert_eq!(run_job(&world, &node, finish), Some(true), "after {operations} operations");
    }
    assert!(ends.iter().all(|count| *count > 10), "some repairs were interrupted, others not: {ends:?}");
}
