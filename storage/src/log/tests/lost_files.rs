//! Removes and shortens the files of a log. Opening it must find the loss, and delete nothing because of it.

use std::ops::Range;

use host::OpenMode;

use super::checks::read_all;
use super::damaged_batches::*;
use super::repairs::{apply, patch};
use super::*;

const END: i64 = 2 * BATCHES;

fn committed(name: &str) -> LogFiles {
    LogFiles { high_watermark: END, ..files_of(name, false) }
}

fn open_with(fs: &Fs, files: &LogFiles) -> Log {
    let mut log = Log::open(fs, files, &config(), 0).expect("it opens");
    log.set_high_watermark(log.log_end_offset());
    log
}

fn damaged(log: &Log) -> Option<Range<i64>> {
    let damage = log.damage();
    Some(damage.first()?.offsets.start..damage.last()?.offsets.end)
}

/// Removes the files of the segment with a batch: all of them, or only the one with the records.
fn remove(fs: &Fs, name: &str, number: i64, is_all: bool) {
    let path = segment_path(name, number);
    let suffixes =
        if is_all { &["log", "index", "timeindex", "snapshot", "txnindex", "txncrc"][..] } else { &["log"] };
    for path in suffixes.iter().map(|suffix| path.with_extension(suffix)).filter(|path| fs.exists(path)) {
        fs.remove_file(&path).expect("removed");
    }
}

fn repair(fs: &Fs, log: &mut Log, source: &mut Log) {
    while !log.damage().is_empty() {
        let patch = patch(fs, log, std::slice::from_mut(source), false);
        assert!(patch.is_useful() && apply(fs, log, patch).expect("written"));
    }
    assert_eq!(read_all(fs, log).expect("read"), read_all(fs, source).expect("read"));
}

fn strays(fs: &Fs) -> Vec<PathBuf> {
    let names = fs.list(Path::new("/d")).expect("listed").into_iter();
    names.filter(|name| name.ends_with("-stray")).map(|name| Path::new("/d").join(name)).collect()
}

#[test]
fn lost_segments_are_damage_until_a_repair_brings_them_back() {
    let cases: [(&[i64], _); 6] = [
        (&[0], 0..32),
        (&[0, 16], 0..64),
        (&[16], 32..64),
        (&[16, 32], 32..96),
        (&[48], 96..END),
        (&[0, 16, 32, 48], 0..END),
    ];
    for ((numbers, lost), is_all) in cases.into_iter().flat_map(|case| [(case.clone(), false), (case, true)])
    {
        on_disk(move |fs| {
            ["a-0", "b-0"].iter().for_each(|name| write_log(fs, name));
            numbers.iter().for_each(|number| remove(fs, "a-0", *number, is_all));
            drop(open_with(fs, &committed("a-0")));
            // The second start has no checkpoints, and must still know of the loss.
            let mut log = open_with(fs, &LogFiles { recovery_point: 0, ..files_of("a-0", false) });
            assert_eq!((log.log_start_offset().0, log.log_end_offset().0), (0, END), "{numbers:?}");
            assert_eq!(damaged(&log), Some(lost), "{numbers:?} {is_all}");
            repair(fs, &mut log, &mut reopen(fs, "b-0", true));
            assert_eq!(damaged(&open_with(fs, &committed("a-0"))), None);
        });
    }
}

#[test]
fn a_segment_that_ends_early_at_a_batch_boundary_is_damage_also_in_a_compacted_log() {
    for (number, lost, cleaned_to) in [(20, 40..64, 0), (20, 40..64, 96), (50, 100..END, 0)] {
        on_disk(move |fs| {
            ["a-0", "b-0"].iter().for_each(|name| write_log(fs, name));
            let file = fs.open(&segment_path("a-0", number), OpenMode::ReadWrite).expect("it exists");
            file.set_len((number % PER_SEGMENT) as u64 * stored(0).len() as u64).expect("shortened");
            let mut log = open_with(fs, &LogFiles { cleaned_to, ..committed("a-0") });
            assert_eq!(damaged(&log), Some(lost));
            repair(fs, &mut log, &mut reopen(fs, "b-0", true));
        });
    }
}

#[test]
fn a_deleted_file_explains_a_missing_compacted_segment_only_while_its_replacement_is_unfinished() {
    for (is_interrupted, lost) in [(false, Some(32..64)), (true, None)] {
        on_disk(move |fs| {
            write_log(fs, "a-0");
            let [first, second] = [0, PER_SEGMENT].map(|number| segment_path("a-0", number));
            fs.rename(&second, &second.with_extension("log.deleted")).expect("renamed");
            if is_interrupted {
                fs.rename(&first, &first.with_extension("log.swap")).expect("renamed");
            }
            assert_eq!(damaged(&open_with(fs, &LogFiles { cleaned_to: 96, ..committed("a-0") })), lost);
        });
    }
}

#[test]
fn a_lost_first_segment_is_repaired_from_a_log_start_inside_a_batch() {
    on_disk(|fs| {
        let mut logs = ["a-0", "b-0"].map(|name| {
            write_log(fs, name);
            let mut log = reopen(fs, name, true);
            log.advance_log_start(fs, Offset(41), Authority::DeleteRecords).expect("deleted");
            log
        });
        // No checkpoint has the new start yet.
        assert_eq!(damaged(&open_with(fs, &committed("a-0"))), None);
        remove(fs, "a-0", 16, true);
        let mut log = open_with(fs, &committed("a-0"));
        assert_eq!((log.log_start_offset().0, damaged(&log).map(|lost| lost.end)), (41, Some(64)));
        repair(fs, &mut log, &mut logs[1]);
    });
}

#[test]
fn a_log_start_without_a_checksum_deletes_no_segment() {
    for (stored, start) in [(10, 10), (32, 0), (70, 0), (9100, 0)] {
        on_disk(move |fs| {
            write_log(fs, "a-0");
            let log = open_with(
                fs,
                &LogFiles { log_start_offset: stored, is_foreign: true, ..files_of("a-0", false) },
            );
            assert_eq!(
                (log.log_start_offset().0, log.segment_count(), log.log_end_offset().0),
                (start, 4, END)
            );
        });
    }
}

#[test]
fn the_log_start_of_an_earlier_release_is_checked_against_the_leader_epochs() {
    on_disk(|fs| {
        let foreign =
            |name, log_start_offset| LogFiles { log_start_offset, is_foreign: true, ..files_of(name, true) };
        ["a-0", "b-0"].iter().for_each(|name| write_log(fs, name));
        let mut log = reopen(fs, "a-0", true);
        log.advance_log_start(fs, Offset(10), Authority::DeleteRecords).expect("deleted");
        log.close(fs).expect("closed");
        assert_eq!(open_with(fs, &foreign("a-0", 30)).log_start_offset().0, 10);
        remove(fs, "b-0", 0, true);
        assert_eq!(damaged(&open_with(fs, &foreign("b-0", 0))), Some(0..32));
    });
}

#[test]
fn a_gap_that_an_earlier_release_left_is_accepted_until_a_comparison_disputes_it() {
    on_disk(|fs| {
        ["a-0", "b-0"].iter().for_each(|name| write_log(fs, name));
        remove(fs, "a-0", 16, true);
        drop(open_with(fs, &LogFiles { is_foreign: true, ..files_of("a-0", true) }));
        let mut log = open_with(fs, &committed("a-0"));
        assert!(!log.note_missing(fs, 70..80).expect("read") && log.damage().is_empty());
        assert!(log.note_missing(fs, 40..42).expect("written"));
        assert_eq!(damaged(&log), Some(32..64));
        repair(fs, &mut log, &mut reopen(fs, "b-0", true));
    });
}

#[test]
fn a_truncation_sets_committed_records_aside_and_deletes_only_uncommitted_ones() {
    on_disk(|fs| {
        write_log(fs, "a-0");
        let mut log = reopen(fs, "a-0", true);
        let all = read_all(fs, &mut log).expect("read");
        log.set_high_watermark(Offset(100));
        log.truncate_to(fs, Offset(100), Authority::UncommittedTail).expect("truncated");
        assert_eq!(strays(fs), [] as [PathBuf; 0]);
        log.truncate_to(fs, Offset(40), Authority::UncommittedTail).expect("truncated");
        assert_eq!(read_all(fs, &mut log).expect("read"), all[..20]);
        let mut stray =
            open_with(fs, &LogFiles { dir: strays(fs).remove(0), log_start_offset: 40, ..files(false) });
        assert_eq!(read_all(fs, &mut stray).expect("read"), all[20..50]);
    });
}

#[test]
fn recovery_sets_committed_batches_after_an_unflushed_damaged_one_aside() {
    on_disk(|fs| {
        write_log(fs, "a-0");
        change(fs, "a-0", (50, 70, 1), |byte| !byte);
        let log = open_with(fs, &LogFiles { recovery_point: 96, ..committed("a-0") });
        assert_eq!(log.log_end_offset().0, 100);
        let saved = fs.read_to_end(&strays(fs)[0].join(format!("{:020}.log", 100))).expect("it exists");
        assert_eq!(saved.len(), 10 * stored(0).len());
    });
}

#[test]
fn a_wrong_offset_in_the_output_of_an_interrupted_compaction_deletes_no_other_segment() {
    on_disk(|fs| {
        write_log(fs, "a-0");
        let first = segment_path("a-0", 0);
        change(fs, "a-0", (PER_SEGMENT - 1, 6, 1), |byte| byte ^ 1);
        fs.rename(&first, &first.with_extension("log.swap")).expect("renamed");
        let landmark = Landmark::Compacted.suffix(2 * PER_SEGMENT);
        fs.atomic_write(&segment_path("a-0", PER_SEGMENT).with_extension(landmark), &[]).expect("written");
        assert_eq!(damaged(&open_with(fs, &committed("a-0"))), Some(30..32));
    });
}

/// Twenty aborted transactions of two records each, in several segments.
pub(super) fn write_aborts(fs: &Fs, name: &str) -> Vec<(i64, i64)> {
    write_transactions(fs, name, |_| false)
}

/// Returns the first and the last offset of the aborted ones.
fn write_transactions(fs: &Fs, name: &str, commits: fn(i32) -> bool) -> Vec<(i64, i64)> {
    let mut log = open_with(fs, &LogFiles { recovery_point: 0, ..files_of(name, false) });
    for sequence in 0..40 {
        let (producer_id, base_sequence) = (ProducerId(9), sequence);
        let options = BatchOptions {
            transactional: true,
            producer_id,
            producer_epoch: 0,
            base_sequence,
            ..Default::default()
        };
        let mut batch = BatchBuilder::new(options);
        batch.append(1, None, Some(b"value"), &[]);
        append(&mut log, fs, &batch.finish().to_bytes(), &config());
        if sequence % 2 == 1 {
            let marker = end_transaction_batch(commits(sequence / 2), producer_id, 0, 3, 1);
            log.append_own(fs, marker, LeaderEpoch(0), 1, &config()).expect("appended");
        }
    }
    log.close(fs).expect("closed");
    aborts(fs, &log)
}

fn aborts(fs: &Fs, log: &Log) -> Vec<(i64, i64)> {
    let all = log.search_txn_indexes(fs, Offset(0), log.log_end_offset()).expect("read");
    all.iter().map(|one| (one.first_offset, one.last_offset)).collect()
}

#[test]
fn a_changed_or_missing_index_of_aborted_transactions_is_rebuilt() {
    let changes: [fn(&mut Vec<u8>); 3] = [|bytes| bytes[17] ^= 1, |bytes| bytes.truncate(34), Vec::clear];
    for change in changes {
        on_disk(move |fs| {
            let (written, path) =
                (write_aborts(fs, "a-0"), segment_path("a-0", 0).with_extension("txnindex"));
            let mut bytes = fs.read_to_end(&path).expect("it exists");
            change(&mut bytes);
            if bytes.is_empty() { fs.remove_file(&path) } else { fs.atomic_write(&path, &bytes) }
                .expect("changed");
            let log = open_with(fs, &LogFiles { recovery_point: 60, ..files_of("a-0", true) });
            assert_eq!((written.len(), aborts(fs, &log)), (20, written));
        });
    }
}

#[test]
fn the_repair_of_a_lost_segment_brings_its_aborted_transactions_back() {
    on_disk(|fs| {
        let [written, _] = ["a-0", "b-0"].map(|name| write_aborts(fs, name));
        let files = |name| LogFiles { recovery_point: 60, ..files_of(name, false) };
        let second = open_with(fs, &files("a-0")).segments[1].path();
        for suffix in ["log", "txnindex", "txncrc"] {
            fs.remove_file(&second.with_extension(suffix)).expect("removed");
        }
        repair(fs, &mut open_with(fs, &files("a-0")), &mut open_with(fs, &files("b-0")));
        assert_eq!(aborts(fs, &open_with(fs, &files("a-0"))), written);
    });
}

#[test]
fn a_repair_completes_aborted_transactions_that_recovery_has_listed_without_their_first_batch() {
    for is_lost in [false, true] {
        on_disk(move |fs| {
            let [written, _] = ["a-0", "b-0"].map(|name| write_aborts(fs, name));
            let files = |name| LogFiles { recovery_point: 0, ..files_of(name, false) };
            if is_lost {
                remove(fs, "a-0", 0, false);
            } else {
                change(fs, "a-0", (0, 65, 1), |byte| !byte);
            }
            let mut log = open_with(fs, &files("a-0"));
            assert_ne!(aborts(fs, &log), written);
            repair(fs, &mut log, &mut open_with(fs, &files("b-0")));
            assert_eq!(aborts(fs, &log), written);
        });
    }
}

#[test]
fn a_tiered_log_keeps_its_start_without_its_mark_and_knows_its_lost_local_segments() {
    on_disk(|fs| {
        write_log(fs, "a-0");
        assert_eq!(reopen(fs, "a-0", true).delete_copied_segments(fs, Offset(32)).expect("deleted"), 1);
        fs.remove_file(&committed("a-0").dir.join("tiered")).expect("removed");
        remove(fs, "a-0", 16, true);
        let log = open_with(fs, &committed("a-0"));
        assert_eq!((log.log_start_offset().0, log.local_log_start_offset().0), (0, 32));
        assert_eq!(damaged(&log), Some(32..64));
    });
}

#[test]
fn the_repair_of_a_large_loss_fills_several_segments() {
    on_disk(|fs| {
        let config = LogConfig::default();
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(1, None, Some(&vec![7; 1_000_000]), &[]);
        let large = builder.finish().to_bytes();
        let [_, mut source] = ["a-0", "b-0"].map(|name| {
            let mut log = open_with(fs, &LogFiles { recovery_point: 0, ..files_of(name, false) });
            for _ in 0..70 {
                append(&mut log, fs, &large, &config);
            }
            log.flush(fs).expect("flushed");
            log
        });
        remove(fs, "a-0", 0, true);
        let mut log = open_with(fs, &LogFiles { recovery_point: 70, ..committed("a-0") });
        repair(fs, &mut log, &mut source);
        let bases: Vec<i64> = log.segments.iter().map(|segment| segment.base_offset).collect();
        assert_eq!(bases, [0, 68, 70]);
    });
}

#[test]
fn a_clean_shutdown_counts_only_if_the_logs_are_unchanged() {
    let changes: [fn(&Fs) -> io::Result<()>; 5] = [
        |_| Ok(()),
        |fs| fs.remove_file(&segment_path("a-0", 16)),
        |fs| fs.open(&segment_path("a-0", 50), OpenMode::ReadWrite)?.set_len(0),
        |fs| fs.atomic_write(Path::new("/d/a-0/partition.metadata"), b"version: 0"),
        |fs| fs.remove_dir_all(Path::new("/d/a-0")),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        on_disk(move |fs| {
            let open = || crate::LogDir::open(fs, Path::new("/d"), "c", 1, Uuid(500)).expect("it opens");
            write_log(fs, "a-0");
            open().close(fs, crate::CleanShutdown { broker_epoch: 7, unconfirmed: None }).expect("closed");
            change(fs).expect("changed");
            assert_eq!(open().was_clean(), number == 0, "change {number}");
        });
    }
}

fn remove_named(fs: &Fs, part: &str) {
    let dir = Path::new("/d/a-0");
    for name in fs.list(dir).expect("listed").iter().filter(|name| name.contains(part)) {
        fs.remove_file(&dir.join(name)).expect("removed");
    }
}

#[test]
fn a_loss_is_found_and_repaired_without_the_leader_epochs() {
    for (number, lost) in [(0, 0..32), (16, 32..64), (48, 96..END)] {
        on_disk(move |fs| {
            ["a-0", "b-0"].iter().for_each(|name| write_log(fs, name));
            remove(fs, "a-0", number, true);
            remove_named(fs, "leader-epoch");
            let [mut log, mut source] = ["a-0", "b-0"].map(|name| open_with(fs, &committed(name)));
            assert_eq!(damaged(&log), Some(lost));
            repair(fs, &mut log, &mut source);
            assert_eq!(log.leader_epochs().last(), source.leader_epochs().last());
        });
    }
}

#[test]
fn aborted_transactions_come_back_after_all_their_files_were_removed() {
    on_disk(|fs| {
        let written = write_aborts(fs, "a-0");
        remove_named(fs, ".txn");
        let mut log = open_with(fs, &LogFiles { recovery_point: 60, ..files_of("a-0", true) });
        assert_eq!(aborts(fs, &log), written);
        remove_named(fs, ".txn");
        log.replace_lost_files(fs).expect("rebuilt");
        assert_eq!(aborts(fs, &log), written);
    });
}

#[test]
fn an_open_log_survives_the_removal_of_its_indexes_and_of_an_expired_segment() {
    on_disk(|fs| {
        write_log(fs, "a-0");
        let mut log = open_with(fs, &LogFiles { recovery_point: 0, ..files_of("a-0", false) });
        let before = read_all(fs, &mut log).expect("read");
        log.segments.iter_mut().for_each(Segment::release);
        remove_named(fs, "index");
        assert_eq!(read_all(fs, &mut log).expect("read"), before);
        remove(fs, "a-0", 0, true);
        log.advance_log_start(fs, Offset(32), Authority::Retention).expect("deleted");
    });
}

#[test]
fn a_changed_name_of_a_segment_or_landmark_loses_nothing() {
    for (from, to) in [("032.log", "034.log"), ("0096.log", "4096.log"), ("001.", "003.")] {
        on_disk(move |fs| {
            write_log(fs, "a-0");
            reopen(fs, "a-0", true)
                .advance_log_start(fs, Offset(1), Authority::DeleteRecords)
                .expect("deleted");
            let files = LogFiles { log_start_offset: 1, ..committed("a-0") };
            let names = fs.list(&files.dir).expect("listed");
            let name = names.iter().find(|name| name.contains(from)).expect("it exists");
            fs.rename(&files.dir.join(name), &files.dir.join(name.replacen(from, to, 1))).expect("renamed");
            let log = open_with(fs, &files);
            assert_eq!(
                (log.log_start_offset().0, log.log_end_offset().0, damaged(&log)),
                (1, END, None),
                "{to}"
            );
        });
    }
}

#[test]
fn a_changed_offset_of_the_last_unflushed_batch_does_not_extend_the_log() {
    on_disk(|fs| {
        write_log(fs, "a-0");
        change(fs, "a-0", (BATCHES - 1, 5, 1), |byte| byte ^ 1);
        let log = open_with(fs, &LogFiles { recovery_point: 96, ..committed("a-0") });
        assert_eq!((log.log_end_offset().0, strays(fs).len()), (END - 2, 1));
    });
}

#[test]
fn a_transaction_whose_commit_marker_was_damaged_is_committed_after_the_repair() {
    on_disk(|fs| {
        let [written, _] = ["a-0", "b-0"].map(|name| write_transactions(fs, name, |number| number == 0));
        let files = |name| LogFiles { recovery_point: 0, ..files_of(name, false) };
        let marker =
            open_with(fs, &files("b-0")).segments[0].locate(fs, 2).expect("read").expect("it exists");
        let file = fs.open(&segment_path("a-0", 0), OpenMode::ReadWrite).expect("it exists");
        file.write_all_at(&[0xff], marker.end() - 1).expect("written");
        let mut log = open_with(fs, &files("a-0"));
        assert_eq!(damaged(&log), Some(2..3));
        repair(fs, &mut log, &mut open_with(fs, &files("b-0")));
        assert_eq!(aborts(fs, &log), written);
    });
}

#[test]
fn a_copy_of_a_compacted_log_claims_no_leader_epoch_for_its_gaps() {
    on_disk(|fs| {
        let mut log = open_with(fs, &LogFiles { recovery_point: 0, ..files_of("a-0", false) });
        for (offset, epoch, complete) in [(0, 0, (0, 0)), (21, 2, (2, 21))] {
            let (base_offset, leader_epoch) = (Offset(offset), LeaderEpoch(epoch));
            let mut batch =
                BatchBuilder::new(BatchOptions { base_offset, leader_epoch, ..Default::default() });
            batch.append(1, None, Some(b"value"), &[]);
            log.append_as_follower(fs, batch.finish().to_bytes(), leader_epoch, 0, &config())
                .expect("appended");
            assert_eq!(log.complete_leader_epochs(), [complete]);
        }
    });
}

#[test]
fn a_read_does_not_create_a_removed_segment_and_the_log_stays_usable() {
    on_disk(|fs| {
        ["a-0", "b-0"].iter().for_each(|name| write_log(fs, name));
        let [mut log, mut source] = ["a-0", "b-0"].map(|name| open_with(fs, &committed(name)));
        [0, 48].iter().for_each(|number| remove(fs, "a-0", *number, false));
        assert!(read_all(fs, &mut log).is_err() && !fs.exists(&segment_path("a-0", 0)));
        for log in [&mut log, &mut source] {
            let retention = Retention { age_ms_max: Some(1 << 40), size_bytes_max: None };
            assert_eq!(log.delete_unless_held(fs, retention, None, 0).expect("read"), 0);
            log.roll(fs).expect("rolled");
        }
        assert_eq!(scrub(fs, &mut log).len(), 2);
        repair(fs, &mut log, &mut source);
    });
}

#[test]
fn a_damaged_time_index_does_not_make_a_compacted_gap_a_loss() {
    on_disk(|fs| {
        write_log(fs, "a-0");
        remove(fs, "a-0", 16, true);
        let path = segment_path("a-0", 0).with_extension("timeindex");
        let mut index = fs.read_to_end(&path).expect("read");
        *index.last_mut().expect("it has an entry") ^= 32;
        fs.atomic_write(&path, &index).expect("written");
        assert_eq!(damaged(&open_with(fs, &LogFiles { cleaned_to: 96, ..committed("a-0") })), None);
    });
}

#[test]
fn a_segment_that_is_removed_before_a_clean_shutdown_leaves_no_gap() {
    for (number, is_open) in [(16, true), (16, false), (48, true), (48, false)] {
        on_disk(move |fs| {
            ["a-0", "b-0"].iter().for_each(|name| write_log(fs, name));
            let [mut log, mut source] = ["a-0", "b-0"].map(|name| open_with(fs, &committed(name)));
            if is_open {
                log.segments[number as usize / 16].log_file(fs).expect("opened");
            }
            remove(fs, "a-0", number, false);
            log.close(fs).expect("closed");
            let mut log = open_with(fs, &LogFiles { clean: true, ..committed("a-0") });
            assert_eq!(scrub(fs, &mut log).is_empty(), is_open, "{number}");
            repair(fs, &mut log, &mut source);
        });
    }
}

#[test]
fn an_empty_segment_among_the_offsets_of_another_hides_no_record() {
    for offset in [40, 41, 100] {
        on_disk(move |fs| {
            ["a-0", "b-0"].iter().for_each(|name| write_log(fs, name));
            fs.atomic_write(Path::new(&format!("/d/a-0/{offset:020}.log")), b"").expect("written");
            let [mut log, mut source] = ["a-0", "b-0"].map(|name| open_with(fs, &committed(name)));
            assert_eq!(scrub(fs, &mut log), []);
            assert_eq!(read_all(fs, &mut log).expect("read"), read_all(fs, &mut source).expect("read"));
        });
    }
}

#[test]
fn a_removed_segment_that_is_still_open_keeps_its_records_on_a_full_disk() {
    let world = World::new(1);
    let node = world.node("a");
    let run = |job: Box<dyn FnOnce(&Fs) -> Log + Send>| {
        let disk = node.host().disk(Path::new("/d"));
        world.block_on(Duration::from_secs(60), async move { disk.run(job).await }).unwrap().unwrap()
    };
    let mut log = run(Box::new(|fs| {
        write_log(fs, "a-0");
        let mut log = open_with(fs, &committed("a-0"));
        log.segments[1].log_file(fs).expect("opened");
        remove(fs, "a-0", 16, false);
        log
    }));
    node.set_disk_faults(host::sim::DiskFaults { capacity_bytes: 0, ..Default::default() });
    let mut log = run(Box::new(move |fs| {
        assert!(log.segments[1].replace_if_removed(fs).is_err());
        log
    }));
    node.set_disk_faults(host::sim::DiskFaults::default());
    run(Box::new(move |fs| {
        assert_eq!(scrub(fs, &mut log), []);
        assert!(fs.exists(&segment_path("a-0", 16)));
        log
    }));
}

#[test]
fn a_lost_end_that_begins_a_leader_epoch_is_repaired_without_the_leader_epochs() {
    on_disk(|fs| {
        ["a-0", "b-0"].iter().for_each(|name| write_log(fs, name));
        let file = fs.open(&segment_path("a-0", 50), OpenMode::ReadWrite).expect("it exists");
        file.set_len(2 * stored(0).len() as u64).expect("shortened");
        remove_named(fs, "leader-epoch");
        let [mut log, mut source] = ["a-0", "b-0"].map(|name| open_with(fs, &committed(name)));
        repair(fs, &mut log, &mut source);
    });
}

#[test]
fn a_lost_unflushed_file_does_not_turn_a_new_leader_epoch_into_damage() {
    on_disk(|fs| {
        let config = small_segments();
        let mut log = open(fs, false, &config);
        append(&mut log, fs, &batch(0, 1, 5), &config);
        log.flush(fs).expect("flushed");
        log.append_as_leader(fs, &batch(1, 1, 5), LeaderEpoch(1), &AppendRules::default(), &config)
            .expect("appended");
        log.roll(fs).expect("rolled");
        fs.remove_file(&log.dir().join(format!("{:020}.unflushed", 2))).expect("removed");
        drop(log);
        let log =
            Log::open(fs, &LogFiles { recovery_point: 1, ..files(false) }, &config, 0).expect("it opens");
        assert_eq!(log.damage(), []);
        assert_eq!(log.leader_epochs(), [(0, 0), (1, 1)]);
    });
}

#[test]
fn an_unflushed_log_keeps_its_topic_id_if_the_repaired_file_is_lost() {
    use crate::partition_metadata::{NAME, repair, text};
    on_disk(|fs| {
        let topic_id = Uuid(77 << 100);
        let files = LogFiles { topic_id: Some(topic_id), ..files(false) };
        let config = small_segments();
        append(&mut Log::open(fs, &files, &config, 0).expect("it opens"), fs, &batch(0, 1, 5), &config);
        let path = files.dir.join(NAME);
        fs.atomic_write(&path, text(Uuid(topic_id.0 ^ 1)).as_bytes()).expect("damaged");
        assert!(repair(fs, &files.dir, topic_id).expect("repaired"));
        fs.remove_file(&path).expect("removed");
        assert!(!files.have_lost_topic_id(fs).expect("read"));
    });
}
