//! Damages the batches of a log, and checks that no reader takes the damage for a gap.

use std::ops::Range;

use host::OpenMode;

use super::*;
use crate::Damage;

/// The logs of these tests have this many batches of two records, in four segments. All batches have the same size.
pub(super) const BATCHES: i64 = 60;
pub(super) const PER_SEGMENT: i64 = 16;

pub(super) fn stored(number: i64) -> Bytes {
    batch(100 + number.unsigned_abs(), 2, 1000 + number * 10)
}

pub(super) fn config() -> LogConfig {
    LogConfig { segment_bytes: stored(0).len() as u64 * PER_SEGMENT as u64, ..small_segments() }
}

pub(super) fn files_of(name: &str, clean: bool) -> LogFiles {
    LogFiles { dir: Path::new("/d").join(name), recovery_point: 2 * BATCHES, ..files(clean) }
}

/// A closed log whose leader epoch changes every 10 batches.
pub(super) fn write_log(fs: &Fs, name: &str) {
    let files = LogFiles { recovery_point: 0, ..files_of(name, false) };
    let mut log = Log::open(fs, &files, &config(), 0).expect("it opens");
    for number in 0..BATCHES {
        let epoch = LeaderEpoch(number as i32 / 10);
        log.append_as_leader(fs, &stored(number), epoch, &AppendRules::default(), &config())
            .expect("appended");
    }
    log.close(fs).expect("closed");
}

pub(super) fn reopen(fs: &Fs, name: &str, clean: bool) -> Log {
    let mut log = Log::open(fs, &files_of(name, clean), &config(), 0).expect("it opens");
    log.set_high_watermark(log.log_end_offset());
    log
}

pub(super) fn segment_path(name: &str, number: i64) -> PathBuf {
    files_of(name, true).dir.join(format!("{:020}.log", number / PER_SEGMENT * PER_SEGMENT * 2))
}

/// Changes `count` bytes from a byte of a batch on.
pub(super) fn change(
    fs: &Fs,
    name: &str,
    (number, byte, count): (i64, u64, usize),
    change: impl Fn(u8) -> u8,
) {
    let file = fs.open(&segment_path(name, number), OpenMode::ReadWrite).expect("it exists");
    let (mut bytes, position) =
        (vec![0; count], (number % PER_SEGMENT) as u64 * stored(0).len() as u64 + byte);
    file.read_exact_at(&mut bytes, position).expect("read");
    file.write_all_at(&bytes.into_iter().map(change).collect::<Vec<u8>>(), position).expect("written");
    file.sync().expect("synced");
}

/// Checks the whole log, and returns its damaged offsets as first and end.
pub(super) fn scrub(fs: &Fs, log: &mut Log) -> Vec<(i64, i64)> {
    let mut point = CheckPoint::at(0);
    while let Some(check) = log.begin_check(fs, point, 500, Depth::Disk).expect("begun") {
        point = log.finish_check(check.run()).expect("checked");
    }
    log.damage().into_iter().map(|damage| (damage.offsets.start, damage.offsets.end)).collect()
}

fn limits(log: &Log) -> ReadLimits {
    ReadLimits { upper: log.log_end_offset(), bytes_max: 1 << 20, at_least_one: true }
}

fn is_damage<T>(result: Result<T, ReadError>) -> bool {
    matches!(result, Err(ReadError::Io(error)) if Damage::of(&error).is_some())
}

pub(super) fn records(numbers: Range<i64>) -> Vec<(i64, String)> {
    numbers.flat_map(|n| (0..2).map(move |i| (n * 2 + i, format!("value-{}-{i}", 100 + n)))).collect()
}

#[test]
fn every_flipped_bit_damages_exactly_its_batch() {
    on_disk(|fs| {
        write_log(fs, "t-0");
        // The first and last of a segment, of an epoch and of the log, and one that the index names.
        for number in [0, 3, 9, 15, 16, 20, 50, 58, 59] {
            for byte in (0..64).chain([stored(0).len() as u64 - 1]) {
                for bit in [0, 3, 7] {
                    change(fs, "t-0", (number, byte, 1), |old| old ^ (1 << bit));
                    let (mut log, what) =
                        (reopen(fs, "t-0", true), format!("batch {number}, byte {byte}, bit {bit}"));
                    assert_eq!(log.log_end_offset().0, 2 * BATCHES, "{what}");
                    assert_eq!(scrub(fs, &mut log), [(2 * number, 2 * number + 2)], "{what}");
                    assert!(is_damage(log.read(fs, Offset(2 * number + 1), limits(&log))), "{what}");
                    assert_eq!(values(&mut log, fs, 0), records(0..number), "{what}");
                    assert_eq!(values(&mut log, fs, 2 * number + 2), records(number + 1..BATCHES), "{what}");
                    log.close(fs).expect("closed");
                    change(fs, "t-0", (number, byte, 1), |old| old ^ (1 << bit));
                }
            }
        }
    });
}

#[test]
fn a_read_or_list_at_an_unreadable_header_fails_without_an_earlier_check() {
    on_disk(|fs| {
        write_log(fs, "t-0");
        change(fs, "t-0", (4, 8, 4), |_| 0);
        let mut log = reopen(fs, "t-0", true);
        assert!(is_damage(log.read(fs, Offset(8), limits(&log))));
        let mut log = reopen(fs, "t-0", true);
        assert_eq!(values(&mut log, fs, 10), records(5..BATCHES));
        let mut log = reopen(fs, "t-0", true);
        let list = log.list_batches(fs, Offset(0)..Offset(100), limits(&log)).expect("listed");
        assert_eq!((list.batches.len(), list.end), (4, Offset(8)));
        assert!(is_damage(log.list_batches(fs, Offset(8)..Offset(100), limits(&log))));
    });
}

#[test]
fn a_read_without_room_for_a_batch_looks_at_no_header() {
    on_disk(|fs| {
        write_log(fs, "t-0");
        change(fs, "t-0", (4, 8, 4), |_| 0);
        let mut log = reopen(fs, "t-0", true);
        let no_room = ReadLimits { bytes_max: 60, at_least_one: false, ..limits(&log) };
        assert!(matches!(log.read(fs, Offset(8), no_room), Ok(Read::Local(Slice { region: None, .. }))));
        assert!(is_damage(log.read(fs, Offset(8), ReadLimits { bytes_max: 61, ..no_room })));
    });
}

#[test]
fn a_list_ends_before_a_batch_with_a_wrong_record_offset_or_epoch() {
    for byte in [7, 15, 70] {
        on_disk(move |fs| {
            write_log(fs, "t-0");
            change(fs, "t-0", (4, byte, 1), |old| old ^ 0x10);
            let mut log = reopen(fs, "t-0", true);
            let list = log.list_batches(fs, Offset(0)..Offset(20), limits(&log)).expect("listed");
            assert_eq!((list.batches.len(), list.end), (4, Offset(8)), "byte {byte}");
        });
    }
}

#[test]
fn a_lookup_by_time_does_not_skip_a_damaged_batch() {
    for (byte, count) in [(8, 4), (35, 8), (70, 1)] {
        on_disk(move |fs| {
            write_log(fs, "t-0");
            change(fs, "t-0", (15, byte, count), |_| 0);
            let mut log = reopen(fs, "t-0", true);
            let mut find = |timestamp| {
                log.offset_of_timestamp(fs, timestamp, 1 << 20).map(|found| found.map(|f| f.offset.0))
            };
            assert!(find(1150).is_err_and(|error| Damage::of(&error).is_some()), "byte {byte}");
            assert_eq!((find(1020).expect("intact"), find(1200).expect("intact")), (Some(4), Some(40)));
            let retention = Retention { age_ms_max: Some(0), size_bytes_max: None };
            assert_eq!(
                log.delete_unless_held(fs, retention, None, 1150).expect("checked"),
                0,
                "its time still counts"
            );
        });
    }
}

#[test]
fn a_wrong_index_entry_is_neither_damage_nor_a_gap() {
    on_disk(|fs| {
        write_log(fs, "t-0");
        let path = segment_path("t-0", 0).with_extension("index");
        let index = fs.read_to_end(&path).expect("read");
        for (byte, bit) in (0..index.len()).flat_map(|byte| [(byte, 1), (byte, 4), (byte, 128)]) {
            let mut changed = index.clone();
            changed[byte] ^= bit;
            fs.atomic_write(&path, &changed).expect("written");
            let mut log = reopen(fs, "t-0", true);
            (0..PER_SEGMENT)
                .for_each(|n| assert_eq!(values(&mut log, fs, 2 * n), records(n..BATCHES), "byte {byte}"));
            assert_eq!(scrub(fs, &mut log), []);
        }
    });
}

#[test]
fn recovery_keeps_the_batches_after_damage_in_flushed_data() {
    // The checkpoint is current, lost after a clean shutdown, or older than the flush of the damaged segment.
    for (number, clean, recovery_point) in [(58, false, 120), (59, false, 120), (59, true, 0), (20, false, 0)]
    {
        on_disk(move |fs| {
            write_log(fs, "t-0");
            change(fs, "t-0", (number, 0, 70), |_| 0);
            let files = LogFiles { recovery_point, ..files_of("t-0", clean) };
            let mut log = Log::open(fs, &files, &config(), 0).expect("it opens");
            assert_eq!((log.log_end_offset().0, log.leader_epochs().len()), (2 * BATCHES, 6), "{number}");
            log.append_as_leader(fs, &stored(BATCHES), LeaderEpoch(5), &AppendRules::default(), &config())
                .expect("appended");
            assert_eq!(values(&mut log, fs, 2 * number + 2), records(number + 1..BATCHES + 1));
            assert_eq!(scrub(fs, &mut log), [(2 * number, 2 * number + 2)]);
        });
    }
}

#[test]
fn a_truncation_inside_damage_removes_all_of_it() {
    on_disk(|fs| {
        write_log(fs, "t-0");
        change(fs, "t-0", (4, 0, 2 * stored(0).len()), |_| 0);
        let mut log = reopen(fs, "t-0", true);
        log.truncate_to(fs, Offset(12), Authority::UncleanElection).expect("truncated");
        assert_eq!((log.log_end_offset().0, scrub(fs, &mut log)), (12, vec![(8, 12)]));
        log.truncate_to(fs, Offset(10), Authority::UncleanElection).expect("truncated");
        assert_eq!((log.log_end_offset().0, scrub(fs, &mut log)), (8, vec![]));
    });
}

#[test]
fn batches_inside_a_damaged_record_are_not_taken_for_batches_of_the_log() {
    for (byte, count) in [(8, 4), (17, 4)] {
        on_disk(move |fs| {
            let config = LogConfig::default();
            let mut log = open(fs, false, &config);
            let mut inner = batch(7, 1, 0).to_vec();
            protocol::batch::set_base_offset(&mut inner, Offset(1));
            let mut outer = BatchBuilder::new(BatchOptions::default());
            for _ in 0..3 {
                outer.append(0, None, Some(&inner), &[]);
            }
            append(&mut log, fs, &outer.finish().to_bytes(), &config);
            append(&mut log, fs, &batch(1, 1, 0), &config);
            change(fs, "t-0", (0, byte, count), |_| 0);
            assert_eq!(scrub(fs, &mut log), [(0, 3)]);
        });
    }
}

#[test]
fn compaction_stops_at_a_wrong_offset() {
    on_disk(|fs| {
        write_log(fs, "t-0");
        change(fs, "t-0", (4, 7, 1), |old| old + 4);
        let mut log = reopen(fs, "t-0", true);
        let error = super::cleaning_cases::clean(&mut log, fs, &config()).expect_err("it is damaged");
        assert_eq!(Damage::of(&error).map(|damage| damage.offsets.start), Some(8));
    });
}

#[test]
fn a_log_that_loses_its_topic_id_before_the_first_flush_is_not_adopted() {
    on_disk(|fs| {
        let mut log = open(fs, false, &config());
        append(&mut log, fs, &stored(0), &config());
        fs.atomic_write(&log.dir().join("partition.metadata"), b"").expect("emptied");
        let other = LogFiles { topic_id: Some(Uuid(78)), recovery_point: 50, ..files(false) };
        assert!(matches!(Log::open(fs, &other, &config(), 0), Err(OpenError::OtherTopic { .. })));
        let mut log = open(fs, false, &config());
        log.flush(fs).expect("flushed");
        assert!(fs.list(log.dir()).expect("listed").iter().all(|name| !name.ends_with(".topic-id")));
        assert!(matches!(Log::open(fs, &other, &config(), 0), Err(OpenError::OtherTopic { .. })));
    });
}

#[tokio::test]
#[allow(clippy::disallowed_methods)]
async fn a_closed_segment_occupies_only_its_size_and_can_be_checked_without_the_cache() {
    use std::os::unix::fs::MetadataExt;

    let dir = tempfile::tempdir().expect("a directory");
    let files = LogFiles { dir: dir.path().join("t-0"), ..files(false) };
    let (path, config) = (files.dir.join("00000000000000000000.log"), LogConfig::default());
    let job = move |fs: &Fs| {
        let mut log = Log::open(fs, &files, &config, 0).expect("it opens");
        let mut large = BatchBuilder::new(BatchOptions::default());
        large.append(0, None, Some(&vec![7; 1_000_001]), &[]);
        let large = large.finish();
        for _ in 0..68 {
            log.append_own(fs, large.clone(), LeaderEpoch(0), 0, &config).expect("appended");
        }
        log.roll(fs).expect("rolled");
        let file = std::fs::metadata(&path).expect("it exists");
        assert!(file.blocks() * 512 < file.len() + (256 << 10), "{} blocks", file.blocks());
        let position = 66 * large.size_bytes() as u64 + 100;
        fs.open(&path, OpenMode::ReadWrite)
            .and_then(|file| file.write_all_at(&[8], position))
            .expect("written");
        let check = log.begin_check(fs, CheckPoint::at(65), 4 << 20, Depth::Disk).expect("begun");
        log.finish_check(check.expect("it has records").run()).expect("checked");
        assert_eq!(log.damage().iter().map(|damage| damage.offsets.start).collect::<Vec<_>>(), [66]);
    };
    host::real::host().disk(dir.path()).run_slow(job).await.expect("it runs");
}
