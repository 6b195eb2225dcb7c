//! Tests the rolling and deletion of segments.

use std::collections::BTreeSet;

use super::*;
use crate::log::append::SEGMENTS_BY_RECORD_TIME_MAX;

/// Appends a batch at a time of the wall clock.
fn append_at(log: &mut Log, fs: &Fs, timestamp: i64, now_ms: i64, config: &LogConfig) -> bool {
    let rules = AppendRules { now_ms, ..AppendRules::default() };
    let appended = log.append_as_leader(fs, &batch(1, 1, timestamp), LeaderEpoch(0), &rules, config);
    appended.expect("appended").rolled
}

#[test]
fn a_segment_ages_by_its_records_time_and_by_the_brokers() {
    on_disk(|fs| {
        let config = LogConfig { segment_ms: 1000, ..LogConfig::default() };
        let mut log = open(fs, false, &config);
        assert!(!append_at(&mut log, fs, 5000, 1, &config));
        assert!(!append_at(&mut log, fs, 6000, 900, &config));
        assert!(!append_at(&mut log, fs, -1, 900, &config), "a batch without a time is not younger");
        assert!(append_at(&mut log, fs, 6001, 2, &config));
        assert!(!append_at(&mut log, fs, 6001, 1002, &config));
        assert!(append_at(&mut log, fs, 6001, 1003, &config), "the records' time stands still");
        assert!(!append_at(&mut log, fs, 6001, 10, &config), "the clock was set back");
        assert!(append_at(&mut log, fs, 6001, 1011, &config));
        let mut log =
            Log::open(fs, &LogFiles { dir: "/d/t-1".into(), ..files(false) }, &config, 0).expect("it opens");
        assert!(!append_at(&mut log, fs, -1, 10_000, &config));
        assert!(!append_at(&mut log, fs, -1, 11_000, &config));
        assert!(append_at(&mut log, fs, -1, 11_001, &config));
        assert!(!append_at(&mut log, fs, 5, 12_001, &config), "the new segment began later");
    });
}

/// A topic of constant timestamps is cleaned, too, on a broker that restarts more often than `segment.ms`.
#[test]
fn a_segment_keeps_its_age_after_a_restart() {
    on_disk(|fs| {
        let config = LogConfig { segment_ms: 1000, ..LogConfig::default() };
        let mut log = open(fs, false, &config);
        assert!(!append_at(&mut log, fs, 5, 2_000_000, &config));
        log.close(fs).expect("closed");
        let mut log = open(fs, true, &config);
        assert!(!append_at(&mut log, fs, 5, 2_000_900, &config));
        assert!(append_at(&mut log, fs, 5, 2_001_001, &config));
    });
}

#[test]
fn events_of_many_years_do_not_make_a_segment_for_each_batch() {
    on_disk(|fs| {
        let config = LogConfig { segment_ms: 1000, ..LogConfig::default() };
        let mut log = open(fs, false, &config);
        for n in 0..SEGMENTS_BY_RECORD_TIME_MAX as i64 + 50 {
            append_at(&mut log, fs, n * 2000, 5, &config);
        }
        assert_eq!(log.segment_count(), SEGMENTS_BY_RECORD_TIME_MAX + 1);
    });
}

#[test]
fn records_without_a_time_expire_by_that_of_their_file_on_each_replica_and_after_a_restart() {
    on_disk(|fs| {
        let config = small_segments();
        let retention = Retention { age_ms_max: Some(1000), size_bytes_max: None };
        let mut log = open(fs, false, &config);
        for tag in 0..60 {
            let given = batch(tag, 1, -1);
            if tag % 2 == 0 {
                append(&mut log, fs, &given, &config);
            } else {
                let mut given = protocol::batch::Batch::read(&given).expect("a batch");
                given.header.base_offset = log.log_end_offset();
                given.header.leader_epoch = LeaderEpoch(0);
                log.append_as_follower(fs, given.to_bytes(), LeaderEpoch(0), 0, &config).expect("appended");
            }
        }
        assert!(log.segment_count() > 2);
        let written_ms = log.segments[0].modified_ms(fs).expect("a time");
        log.close(fs).expect("closed");
        for (clean, now_ms, are_left) in [(true, written_ms + 900, true), (false, written_ms + 2000, false)] {
            let mut log = open(fs, clean, &config);
            log.set_high_watermark(log.log_end_offset());
            log.delete_unless_held(fs, retention, None, now_ms).expect("looked at");
            assert_eq!(log.log_start_offset() < log.log_end_offset(), are_left, "{now_ms} - {written_ms}");
        }
    });
}

#[test]
fn future_timestamps_are_reported_when_they_delay_retention() {
    on_disk(|fs| {
        let config = small_segments();
        let retention = Retention { age_ms_max: Some(1000), size_bytes_max: None };
        let mut log = open(fs, false, &config);
        append(&mut log, fs, &batch(0, 1, i64::MAX / 2), &config);
        log.set_high_watermark(log.log_end_offset());
        let written_ms = log.segments[0].modified_ms(fs).expect("a time");
        for (age_ms, has_warned) in [(0, false), (1000, false), (1001, true)] {
            let deleted =
                log.delete_unless_held(fs, retention, None, written_ms + age_ms).expect("looked at");
            assert_eq!((deleted, log.segments[0].warned_of_future), (0, has_warned), "after {age_ms} ms");
        }
    });
}

#[test]
fn jitter_rolls_each_segment_earlier_by_a_different_time() {
    on_disk(|fs| {
        let config = LogConfig { segment_ms: 1000, segment_jitter_ms: 900, ..LogConfig::default() };
        let ends = |name: &str| {
            let dir = PathBuf::from("/d").join(name);
            let mut log = Log::open(fs, &LogFiles { dir, ..files(false) }, &config, 0).expect("it opens");
            append_at(&mut log, fs, 0, 0, &config);
            let ends = (1..2000).find(|time| append_at(&mut log, fs, *time, 0, &config));
            ends.expect("it ends")
        };
        let all: std::collections::BTreeSet<i64> = (0..8).map(|n| ends(&format!("t-{n}"))).collect();
        assert!(all.len() > 5, "not all at once: {all:?}");
        assert!(all.iter().all(|end| (101..=1001).contains(end)), "{all:?}");
    });
}

#[test]
fn deleted_segments_are_kept_until_the_caller_collects_them() {
    on_disk(|fs| {
        let config = small_segments();
        let mut log = open(fs, false, &config);
        for tag in 0..120 {
            append(&mut log, fs, &batch(tag, 2, 5), &config);
        }
        log.set_high_watermark(log.log_end_offset());
        let start = log.segments[2].base_offset;
        log.advance_log_start(fs, Offset(start), Authority::DeleteRecords).expect("deleted");
        let deleted = log.take_deleted();
        let logs = deleted.iter().filter(|path| path.to_string_lossy().ends_with(".log.deleted")).count();
        assert_eq!(logs, 2);
        assert!(deleted.iter().all(|path| fs.exists(path)));
        assert_eq!(log.take_deleted(), Vec::<PathBuf>::new());
        let files = LogFiles { log_start_offset: start, ..files(false) };
        let mut reopened = Log::open(fs, &files, &config, 0).expect("it opens");
        let left: BTreeSet<PathBuf> = reopened.take_deleted().into_iter().collect();
        assert_eq!(
            left,
            deleted.into_iter().collect(),
            "opening the log finds the files that were not removed"
        );
        assert_eq!(reopened.log_start_offset().0, start);
    });
}

/// After a power loss, an entry has its length and an older write of its first eight bytes; its offset is zero.
#[test]
fn a_torn_entry_of_a_time_index_hides_no_timestamp() {
    on_disk(|fs| {
        let config = LogConfig { index_interval_bytes: 1, ..LogConfig::default() };
        let mut log = open(fs, false, &config);
        for (tag, timestamp) in [(1, 1000), (2, 2000), (3, 1500)] {
            append(&mut log, fs, &batch(tag, 2, timestamp), &config);
        }
        log.close(fs).expect("closed");
        let path = Path::new("/d/t-0/00000000000000000000.timeindex");
        let file = fs.open(path, host::OpenMode::ReadWrite).expect("it is there");
        assert_eq!(file.len().expect("a length"), 12, "one entry");
        file.write_all_at(&[0; 4], 8).expect("written");
        let files = LogFiles { recovery_point: 6, ..files(false) };
        let mut log = Log::open(fs, &files, &config, 0).expect("it opens");
        let newest =
            log.max_timestamp(fs, usize::MAX).expect("read").map(|found| (found.timestamp, found.offset.0));
        assert_eq!(newest, Some((2001, 3)));
    });
}
