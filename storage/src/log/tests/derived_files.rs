//! Changes each bit of the files that are derived from the batches. No result may change.

use super::damaged_batches::{change, config, files_of, reopen, scrub, write_log};
use super::damaged_transactions::{aborted, write_transactions};
use super::repairs::{apply, patch};
use super::*;

fn with_each_bit_flipped(fs: &Fs, path: &Path, mut check: impl FnMut(usize)) {
    let intact = fs.read_to_end(path).expect("read");
    assert!(!intact.is_empty());
    for bit in 0..intact.len() * 8 {
        let mut bytes = intact.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        fs.atomic_write(path, &bytes).expect("written");
        check(bit);
    }
}

#[test]
fn damaged_leader_epochs_are_rebuilt() {
    on_disk(|fs| {
        write_log(fs, "t-0");
        let expected = reopen(fs, "t-0", true).leader_epochs().to_vec();
        with_each_bit_flipped(fs, Path::new("/d/t-0/leader-epoch-checkpoint"), |bit| {
            let mut log = reopen(fs, "t-0", bit % 2 == 0);
            assert_eq!(log.leader_epochs(), expected, "bit {bit}");
            assert_eq!(scrub(fs, &mut log), [], "bit {bit}");
        });
    });
}

#[test]
fn a_damaged_time_index_neither_expires_nor_skips_a_record() {
    on_disk(|fs| {
        let mut log = open(fs, false, &config());
        // The segment ends with late records.
        let timestamps = (0..8).map(|number| 50_000 + number * 10).chain([1000; 6]);
        for timestamp in timestamps {
            append(&mut log, fs, &batch(100, 2, timestamp), &config());
        }
        log.roll(fs).expect("rolled");
        log.close(fs).expect("closed");
        with_each_bit_flipped(fs, Path::new("/d/t-0/00000000000000000000.timeindex"), |bit| {
            let mut log = open(fs, true, &config());
            log.set_high_watermark(log.log_end_offset());
            let retention = Retention { age_ms_max: Some(10_000), size_bytes_max: None };
            assert_eq!(log.delete_unless_held(fs, retention, None, 60_070).expect("read"), 0, "bit {bit}");
            for number in 0..8 {
                let found = log.offset_of_timestamp(fs, 50_000 + number * 10, usize::MAX).expect("read");
                assert_eq!(found.map(|found| found.offset.0), Some(2 * number), "bit {bit}");
            }
        });
    });
}

#[test]
fn a_segment_does_not_expire_early_if_its_only_recent_batch_is_damaged() {
    on_disk(|fs| {
        let mut log = open(fs, false, &config());
        let new_file = Path::new("/d/now");
        fs.atomic_write(new_file, b"now").expect("written");
        let now_ms =
            fs.open(new_file, host::OpenMode::ReadWrite).and_then(|file| file.modified_ms()).expect("read");
        for timestamp in [now_ms, 1000, 1000] {
            append(&mut log, fs, &batch(100, 2, timestamp), &config());
        }
        log.roll(fs).expect("rolled");
        log.close(fs).expect("closed");
        fs.remove_file(Path::new("/d/t-0/00000000000000000000.timeindex")).expect("removed");
        change(fs, "t-0", (0, 70, 1), |byte| byte ^ 1);
        let mut log = open(fs, true, &config());
        log.set_high_watermark(log.log_end_offset());
        let retention = Retention { age_ms_max: Some(10_000), size_bytes_max: None };
        assert_eq!(log.delete_unless_held(fs, retention, None, now_ms + 5000).expect("read"), 0);
        assert_eq!(log.delete_unless_held(fs, retention, None, now_ms + 15_000).expect("read"), 1);
    });
}

#[test]
fn an_open_log_never_uses_a_damaged_transaction_index() {
    on_disk(|fs| {
        let mut log = write_transactions(fs);
        with_each_bit_flipped(fs, &log.segments[0].txn_index.path(), |bit| {
            assert!(log.search_txn_indexes(fs, Offset(0), Offset(8)).is_err(), "bit {bit}");
            assert_eq!(log.aborted_transactions(fs, Offset(0), Offset(8)).expect("rebuilt").len(), 2);
            assert_eq!(aborted(fs, &log), [(9, 2, 3), (9, 6, 7)], "bit {bit}");
        });
    });
}

/// No flush is due after such a start, so the rebuild must not replace flushed entries with unflushed ones.
#[test]
fn a_start_that_rebuilds_another_index_keeps_the_checksum_of_the_aborted_transactions() {
    for suffix in ["index", "timeindex"] {
        on_disk(move |fs| {
            let mut log = write_transactions(fs);
            log.close(fs).expect("closed");
            let path = log.segments[0].txn_index.path();
            fs.atomic_write(&path.with_extension(suffix), &[0xff; 25]).expect("written");
            let open = |clean| {
                let files = LogFiles { recovery_point: 8, ..files_of("a-0", clean) };
                Log::open(fs, &files, &LogConfig::default(), 0).expect("it opens")
            };
            assert_eq!(aborted(fs, &open(true)), [(9, 2, 3), (9, 6, 7)]);
            let mut entries = fs.read_to_end(&path).expect("read");
            let end_of_first_producer_id = 9;
            entries[end_of_first_producer_id] ^= 1;
            fs.atomic_write(&path, &entries).expect("written");
            assert_eq!(aborted(fs, &open(false)), [(9, 2, 3), (9, 6, 7)], "{suffix}");
        });
    }
}

#[test]
fn a_transaction_index_that_a_truncation_has_emptied_is_not_damaged() {
    on_disk(|fs| {
        let mut log = write_transactions(fs);
        log.truncate_to(fs, Offset(2), Authority::Operator).expect("truncated");
        log.close(fs).expect("closed");
        let mut index = crate::txn_index::TxnIndex::new(&files_of("a-0", true).dir.into(), 0, true);
        assert!(!index.find_damage(fs, true).expect("read"));
    });
}

#[test]
fn damaged_leader_epochs_do_not_return_when_their_checksum_is_lost_later() {
    on_disk(|fs| {
        write_log(fs, "t-0");
        let dir = Path::new("/d/t-0");
        fs.atomic_write(&dir.join("leader-epoch-checkpoint"), b"0\n1\n77 0\n").expect("written");
        let rebuilt = reopen(fs, "t-0", false).leader_epochs().to_vec();
        let checksum = fs.list(dir).expect("listed").into_iter().find(|name| name.ends_with(".crc"));
        fs.remove_file(&dir.join(checksum.expect("it exists"))).expect("removed");
        assert_eq!(reopen(fs, "t-0", false).leader_epochs(), rebuilt);
    });
}

#[test]
fn a_damaged_offset_index_neither_hides_an_abort_nor_cuts_off_the_first_batch() {
    on_disk(|fs| {
        super::lost_files::write_aborts(fs, "a-0");
        with_each_bit_flipped(fs, Path::new("/d/a-0/00000000000000000000.index"), |bit| {
            let files = LogFiles { recovery_point: 60, ..files_of("a-0", true) };
            let mut log = Log::open(fs, &files, &config(), 0).expect("it opens");
            for from in (0..21).step_by(3).map(Offset) {
                let limits = ReadLimits { upper: Offset(60), bytes_max: 100, at_least_one: true };
                let Ok(Read::Local(slice)) = log.read(fs, from, limits) else { panic!("bit {bit}") };
                let listed = log.aborted_in_slice(fs, from, &slice).expect("read");
                assert_eq!(listed.first().map(|first| first.first_offset), Some(from.0), "bit {bit}");
                let region = log.without_partial_batch(fs, slice).expect("read").region.expect("records");
                let (_, first) = log.first_batch_from(fs, from).expect("read").expect("a batch");
                assert!(region.length >= first.header.size_bytes() as u64, "bit {bit}");
            }
        });
    });
}

#[test]
fn a_time_index_that_was_built_beside_damage_finds_the_repaired_batch() {
    on_disk(|fs| {
        let open_log = |name, recovery_point| {
            let files = LogFiles { recovery_point, ..files_of(name, false) };
            let mut log = Log::open(fs, &files, &config(), 0).expect("it opens");
            log.set_high_watermark(log.log_end_offset());
            log
        };
        for name in ["a-0", "b-0"] {
            let mut log = open_log(name, 0);
            for timestamp in [50_000].into_iter().chain(1000..1009) {
                append(&mut log, fs, &batch(100, 2, timestamp), &config());
            }
            log.flush(fs).expect("flushed");
        }
        change(fs, "a-0", (0, 70, 1), |byte| byte ^ 1);
        let [mut log, source] = ["a-0", "b-0"].map(|name| open_log(name, 20));
        assert_eq!(scrub(fs, &mut log), [(0, 2)]);
        let patch = patch(fs, &mut log, &mut [source], false);
        assert!(apply(fs, &mut log, patch).expect("written"));
        let found = log.offset_of_timestamp(fs, 50_000, usize::MAX).expect("read");
        assert_eq!(found.map(|found| found.offset), Some(Offset(0)));
    });
}

#[test]
fn a_flushed_log_with_an_empty_partition_metadata_is_kept_before_its_first_checkpoint() {
    on_disk(|fs| {
        write_log(fs, "t-0");
        fs.atomic_write(Path::new("/d/t-0/partition.metadata"), b"").expect("written");
        assert!(
            !LogFiles { recovery_point: 0, ..files_of("t-0", false) }.have_lost_topic_id(fs).expect("read")
        );
    });
}
