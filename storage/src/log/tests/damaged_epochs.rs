//! Damages the leader epoch of a batch or the list of epochs, and checks that a repair changes only the damaged one.

use super::damaged_batches::*;
use super::repairs::{apply, patch};
use super::*;

const EPOCHS: [(i32, i64); 6] = [(0, 0), (1, 20), (2, 40), (3, 60), (4, 80), (5, 100)];

fn intact(fs: &Fs) -> [Log; 1] {
    write_log(fs, "intact-0");
    [reopen(fs, "intact-0", true)]
}

fn flipped(fs: &Fs, number: i64, bits: u8) {
    write_log(fs, "t-0");
    change(fs, "t-0", (number, 15, 1), |old| old ^ bits);
}

/// Writes a list without a checksum, as Kafka and earlier releases do.
fn store_list(fs: &Fs, entries: &[(i32, i64)]) {
    let dir = files_of("t-0", true).dir;
    for name in fs.list(&dir).expect("listed").iter().filter(|name| name.ends_with(".crc")) {
        fs.remove_file(&dir.join(name)).expect("removed");
    }
    let lines: Vec<String> = entries.iter().map(|(epoch, start)| format!("{epoch} {start}")).collect();
    let path = dir.join("leader-epoch-checkpoint");
    crate::checkpoint::write(fs, &path, &lines).expect("written");
}

/// Repairs one batch, and checks that the segments and the stored list are those of a log without damage.
fn repair(fs: &Fs, mut log: Log, number: i64, has_source: bool) {
    let mut sources = intact(fs);
    assert_eq!(scrub(fs, &mut log), [(2 * number, 2 * number + 2)]);
    let mut patch = patch(fs, &mut log, &mut sources[..usize::from(has_source)], false);
    assert_eq!(patch.is_useful(), has_source, "batch {number}: the list alone decides nothing");
    patch.confirm_own();
    assert!(patch.is_exact() && apply(fs, &mut log, patch).expect("written"), "batch {number}");
    assert_eq!((scrub(fs, &mut log), log.leader_epochs()), (vec![], &EPOCHS[..]), "batch {number}");
    let bytes = |name| fs.read_to_end(&segment_path(name, number)).expect("read");
    assert!(bytes("t-0") == bytes("intact-0"), "batch {number}");
    log.close(fs).expect("closed");
    assert_eq!(reopen(fs, "t-0", true).leader_epochs(), EPOCHS);
}

#[test]
fn recovery_keeps_an_epoch_that_begins_in_damage_after_the_checkpoint() {
    on_disk(|fs| {
        write_log(fs, "t-0");
        change(fs, "t-0", (20, 0, 70), |_| 0);
        let files = LogFiles { recovery_point: 0, ..files_of("t-0", false) };
        let log = Log::open(fs, &files, &config(), 0).expect("it opens");
        assert_eq!(log.leader_epochs(), EPOCHS);
        repair(fs, log, 20, true);
    });
}

#[test]
fn recovery_finds_no_damage_where_each_segment_has_one_batch_of_a_new_epoch() {
    for is_list_lost in [false, true] {
        on_disk(move |fs| {
            let files = LogFiles { recovery_point: 2, ..files_of("t-0", false) };
            let mut log = Log::open(fs, &files, &config(), 0).expect("it opens");
            for epoch in 0..5 {
                log.append_as_leader(fs, &stored(0), LeaderEpoch(epoch), &AppendRules::default(), &config())
                    .expect("appended");
                log.roll(fs).expect("rolled");
            }
            log.close(fs).expect("closed");
            if is_list_lost {
                store_list(fs, &[]);
            }
            let log = Log::open(fs, &files, &config(), 0).expect("it opens");
            assert_eq!(log.damage(), []);
            assert_eq!(log.leader_epochs(), [(0, 0), (1, 2), (2, 4), (3, 6), (4, 8)]);
        });
    }
}

#[test]
fn a_wrong_epoch_is_repaired_from_a_copy_or_by_its_neighbours() {
    // The first and last of the log, of a segment and of an epoch. Only a copy can correct an epoch that fits.
    let alone = [(0, 64), (4, 4), (15, 1), (16, 64), (19, 1), (20, 64), (59, 1)].map(|case| (case, false));
    let with_copy = [(4, 4), (10, 1), (29, 1), (59, 64)].map(|case| (case, true));
    for ((number, bits), has_source) in alone.into_iter().chain(with_copy) {
        on_disk(move |fs| {
            flipped(fs, number, bits);
            repair(fs, reopen(fs, "t-0", true), number, has_source);
        });
    }
}

#[test]
fn recovery_does_not_list_a_wrong_epoch() {
    // In flushed data and in the active segment, also at the boundary between two epochs.
    for (number, bits) in [(25, 64), (53, 64), (49, 64), (50, 64), (50, 4), (25, 1)] {
        on_disk(move |fs| {
            flipped(fs, number, bits);
            let files = LogFiles { recovery_point: 0, ..files_of("t-0", false) };
            let log = Log::open(fs, &files, &config(), 0).expect("it opens");
            assert_eq!(log.latest_leader_epoch(), Some(5), "batch {number}");
            repair(fs, log, number, true);
        });
    }
}

#[test]
fn a_wrong_list_is_corrected_and_changes_no_batch() {
    for (start, number) in [(38, 19), (42, 20)] {
        for has_source in [false, true] {
            on_disk(move |fs| {
                write_log(fs, "t-0");
                store_list(fs, &EPOCHS.map(|entry| if entry.0 == 2 { (2, start) } else { entry }));
                repair(fs, reopen(fs, "t-0", true), number, has_source);
            });
        }
    }
}

#[test]
fn a_copy_repairs_the_first_batch_of_an_epoch_after_the_list_was_lost() {
    on_disk(|fs| {
        write_log(fs, "t-0");
        change(fs, "t-0", (20, 0, 70), |_| 0);
        store_list(fs, &[]);
        repair(fs, reopen(fs, "t-0", true), 20, true);
    });
}

#[test]
fn discarding_keeps_the_records_of_a_batch_whose_epoch_nothing_confirms() {
    on_disk(|fs| {
        flipped(fs, 59, 64);
        let mut log = reopen(fs, "t-0", true);
        assert_eq!(scrub(fs, &mut log), [(118, 120)]);
        let mut patch = patch(fs, &mut log, &mut [], false);
        patch.confirm_own();
        assert!(!patch.is_useful() && patch.discard(&(118..120)).is_empty());
        assert!(apply(fs, &mut log, patch).expect("written"));
        assert_eq!((scrub(fs, &mut log), values(&mut log, fs, 0)), (vec![], records(0..BATCHES)));
    });
}

#[test]
fn records_of_an_earlier_epoch_replace_an_epoch_without_records() {
    on_disk(|fs| {
        write_log(fs, "t-0");
        let mut log = reopen(fs, "t-0", true);
        log.begin_leader_epoch(fs, 9).expect("begun");
        log.append_as_leader(fs, &stored(BATCHES), LeaderEpoch(7), &AppendRules::default(), &config())
            .expect("appended");
        assert_eq!((log.last_record_epoch(), scrub(fs, &mut log)), (Some(7), vec![]));
    });
}
