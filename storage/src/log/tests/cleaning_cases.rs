//! Tests individual cases of records that compaction removes or keeps.

use std::io;

use super::*;
use crate::cleaner::{CleanedEnd, CleaningRules, CleaningStep};

const NO_LAGS: CleaningLags = CleaningLags { min_ms: 0, max_ms: i64::MAX };

fn keyed(key: &str, tag: u64) -> Bytes {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(1, Some(key.as_bytes()), Some(format!("value-{tag}").as_bytes()), &[]);
    builder.finish().to_bytes()
}

/// The first batch of a transaction of producer 5.
fn transactional(key: &str) -> Batch {
    let mut builder = BatchBuilder::new(BatchOptions {
        transactional: true,
        producer_id: ProducerId(5),
        producer_epoch: 0,
        base_sequence: 0,
        ..BatchOptions::default()
    });
    builder.append(1, Some(key.as_bytes()), Some(b"of a transaction"), &[]);
    builder.finish()
}

/// Cleans all finished segments, and returns the number of records without a key.
pub(super) fn clean(log: &mut Log, fs: &Fs, config: &LogConfig) -> io::Result<u64> {
    log.flush(fs)?;
    log.set_high_watermark(log.log_end_offset());
    clean_stable(log, fs, config, false)
}

/// Like `clean`, but leaves the recovery point and the high watermark as they are.
pub(super) fn clean_stable(
    log: &mut Log,
    fs: &Fs,
    config: &LogConfig,
    ignores_delete_horizons: bool,
) -> io::Result<u64> {
    let found = log.cleanable(fs, NO_LAGS, 1000)?;
    clean_found(log, fs, &found, config, ignores_delete_horizons)
}

fn clean_found(
    log: &mut Log,
    fs: &Fs,
    found: &Cleanable,
    config: &LogConfig,
    ignores_delete_horizons: bool,
) -> io::Result<u64> {
    let (end, unkeyed_records) = swap_cleaned(log, fs, found, config, ignores_delete_horizons)?;
    log.finish_cleaning(fs, end)?;
    Ok(unkeyed_records)
}

fn swap_cleaned(
    log: &mut Log,
    fs: &Fs,
    found: &Cleanable,
    config: &LogConfig,
    ignores_delete_horizons: bool,
) -> io::Result<(CleanedEnd, u64)> {
    let rules = CleaningRules {
        record_bytes_max: usize::MAX,
        delete_retention_ms: 0,
        segment_bytes: config.segment_bytes,
        index_interval_bytes: config.index_interval_bytes,
        buffer_bytes: 1 << 20,
        secret: (1, 2),
        ignores_delete_horizons,
    };
    let mut cleaning = log.begin_cleaning(fs, found, rules, 1000)?;
    loop {
        match cleaning.step(fs, 1000)? {
            CleaningStep::Again => {}
            CleaningStep::Cleaned(segment) => assert!(log.take_cleaned(fs, &segment)?),
            CleaningStep::Done(end) => return Ok((end, cleaning.stats().unkeyed_records)),
        }
    }
}

/// A standby that cuts its log below a replacement must copy the log again.
#[test]
fn after_a_crash_a_log_knows_which_records_may_have_replaced_others() {
    on_disk(|fs| {
        let config = small_segments();
        let mut log = open(fs, false, &config);
        // Only the first segment changes.
        for tag in 0..100 {
            append(&mut log, fs, &keyed(&(tag % 99).to_string(), tag), &config);
        }
        log.roll(fs).expect("rolled");
        log.flush(fs).expect("flushed");
        log.set_high_watermark(log.log_end_offset());
        let found = log.cleanable(fs, NO_LAGS, 1000).expect("looked at");
        let config_of_output = LogConfig { segment_bytes: 1, ..config };
        swap_cleaned(&mut log, fs, &found, &config_of_output, false).expect("cleaned");
        drop(log);
        let mut log = open(fs, false, &config);
        assert_eq!(values(&mut log, fs, 0)[0].0, 1, "the record at 99 has replaced the first one");
        assert_eq!((log.cleaned_to(), log.replacements_end()), (Offset(0), Offset(100)));

        log.truncate_fully_and_start_at(fs, Offset(0), Authority::Operator).expect("emptied");
        append(&mut log, fs, &keyed("k", 0), &config);
        assert_eq!(log.replacements_end(), Offset(0));
    });
}

/// A cut before the marker aborts the transaction, and the key would then have no value.
#[test]
fn the_replacements_include_the_marker_that_has_committed_them() {
    for (is_marker_cleaned, cleaned_to, replacements_end) in [(false, 2, 4), (true, 3, 3)] {
        on_disk(move |fs| {
            let config = small_segments();
            let mut log = open(fs, false, &config);
            append(&mut log, fs, &keyed("k", 0), &config);
            log.append_own(fs, transactional("k"), LeaderEpoch(0), 1, &config).expect("appended");
            if !is_marker_cleaned {
                log.roll(fs).expect("rolled");
            }
            let commit = end_transaction_batch(true, ProducerId(5), 0, 0, 1);
            log.append_own(fs, commit, LeaderEpoch(0), 1, &config).expect("appended");
            if is_marker_cleaned {
                log.roll(fs).expect("rolled");
            }
            append(&mut log, fs, &keyed("other", 0), &config);
            clean(&mut log, fs, &config).expect("cleaned");
            assert_eq!((log.cleaned_to().0, log.replacements_end().0), (cleaned_to, replacements_end));
        });
    }
}

/// Compaction was enabled later, so the topic has records without a key, which nothing replaces.
#[test]
fn records_without_a_key_outlive_every_cleaning() {
    on_disk(|fs| {
        let config = small_segments();
        let mut log = open(fs, false, &config);
        for tag in 0..100 {
            append(&mut log, fs, &batch(tag, 1, 5), &config);
            append(&mut log, fs, &keyed("k", tag), &config);
        }
        let first = clean(&mut log, fs, &config).expect("cleaned");
        for tag in 100..200 {
            append(&mut log, fs, &keyed("k", tag), &config);
        }
        let second = clean(&mut log, fs, &config).expect("cleaned");
        assert!(first > 80 && first + second == 100, "each is counted once: {first}, {second}");
        let left = values(&mut log, fs, 0);
        let mut unkeyed = (0..100).map(|tag| (tag * 2, format!("value-{tag}-0")));
        assert!(unkeyed.all(|record| left.contains(&record)), "{left:?}");
        assert!(left.len() < 160, "{} records with one key", left.len() - 100);
    });
}

/// Records with past or future timestamps both age from their append time.
#[test]
fn compaction_lags_count_from_the_append_time() {
    on_disk(|fs| {
        let config = small_segments();
        let hour_ms = 3_600_000;
        for timestamp in [5, 100 * hour_ms] {
            let dir = PathBuf::from(format!("/d/t-{timestamp}"));
            let mut log = Log::open(fs, &LogFiles { dir, ..files(false) }, &config, 0).expect("it opens");
            let rules = AppendRules { now_ms: 50 * hour_ms, ..AppendRules::default() };
            for tag in 0..60 {
                let appended =
                    log.append_as_leader(fs, &batch(tag, 2, timestamp), LeaderEpoch(0), &rules, &config);
                appended.expect("appended");
            }
            log.set_high_watermark(log.log_end_offset());
            let mut dirty = |min_ms, max_ms, now_ms| {
                let found = log.cleanable(fs, CleaningLags { min_ms, max_ms }, now_ms).expect("looked at");
                (found.dirty_bytes > 0, found.overdue_ms)
            };
            assert_eq!(dirty(hour_ms, i64::MAX, 51 * hour_ms - 200), (false, 0), "{timestamp}");
            assert!(dirty(hour_ms, i64::MAX, 51 * hour_ms + 200).0, "{timestamp}");
            assert_eq!(dirty(0, hour_ms, 51 * hour_ms - 200), (true, 0), "{timestamp}");
            assert!(dirty(0, hour_ms, 51 * hour_ms + 200).1 > 0, "{timestamp}");
        }
    });
}

#[test]
fn a_tombstone_stays_while_a_replica_is_out_of_sync() {
    on_disk(|fs| {
        let config = small_segments();
        let mut log = open(fs, false, &config);
        let mut tombstone = BatchBuilder::new(BatchOptions::default());
        tombstone.append(1, Some(b"deleted"), None, &[]);
        append(&mut log, fs, &tombstone.finish().to_bytes(), &config);
        for is_out_of_sync in [true, true, true, false] {
            append(&mut log, fs, &keyed("k", 0), &config);
            log.roll(fs).expect("rolled");
            log.flush(fs).expect("flushed");
            log.set_high_watermark(log.log_end_offset());
            clean_stable(&mut log, fs, &config, is_out_of_sync).expect("cleaned");
            let first = log.offset_of_timestamp(fs, 0, usize::MAX).expect("read").expect("a record");
            assert_eq!(first.offset == Offset(0), is_out_of_sync);
        }
    });
}

#[test]
fn an_open_transaction_replaces_no_value_if_segments_disappear_while_the_log_waits_for_the_cleaner() {
    on_disk(|fs| {
        let config = small_segments();
        let mut log = open(fs, false, &config);
        for key in ["expired", "k"] {
            append(&mut log, fs, &keyed(key, 0), &config);
            log.roll(fs).expect("rolled");
        }
        log.append_own(fs, transactional("k"), LeaderEpoch(0), 1, &config).expect("appended");
        log.roll(fs).expect("rolled");
        log.flush(fs).expect("flushed");
        log.set_high_watermark(log.log_end_offset());
        let found = log.cleanable(fs, NO_LAGS, 1000).expect("read");

        log.advance_log_start(fs, Offset(1), Authority::Retention).expect("deleted");
        clean_found(&mut log, fs, &found, &config, false).expect("cleaned");
        let first = log.offset_of_timestamp(fs, 0, usize::MAX).expect("read").expect("a record");
        assert_eq!((first.offset, log.cleaned_to()), (Offset(1), Offset(2)));
    });
}

#[test]
fn a_power_failure_does_not_undo_a_finished_cleaning() {
    for seed in 0..10 {
        let world = World::new(seed);
        let node = world.node("a");
        let run = |job: fn(&Fs)| {
            let disk = node.host().disk(Path::new("/d"));
            world.block_on(Duration::from_secs(60), async move { disk.run(job).await }).unwrap().unwrap();
        };
        run(|fs| {
            let config = small_segments();
            let mut log = open(fs, false, &config);
            fs.sync_dir(Path::new("/")).expect("synced");
            (0..2).for_each(|tag| _ = append(&mut log, fs, &keyed("k", tag), &config));
            log.roll(fs).expect("rolled");
            clean(&mut log, fs, &config).expect("cleaned");
        });
        node.crash(host::sim::CrashKind::Power);
        node.restart();
        run(|fs| {
            let first =
                open(fs, false, &small_segments()).offset_of_timestamp(fs, 0, usize::MAX).expect("read");
            assert_eq!(first.map(|first| first.offset), Some(Offset(1)));
        });
    }
}

#[test]
fn records_that_replace_cleaned_ones_do_not_count_as_cleaned() {
    on_disk(|fs| {
        let config = small_segments();
        let mut log = open(fs, false, &config);
        let fill = |log: &mut Log| {
            for tag in 0..100 {
                append(log, fs, &keyed("k", tag), &config);
            }
            log.flush(fs).expect("flushed");
            log.set_high_watermark(log.log_end_offset());
        };
        fill(&mut log);
        let found = log.cleanable(fs, NO_LAGS, 1000).expect("looked at");
        let (end, _) = swap_cleaned(&mut log, fs, &found, &config, false).expect("cleaned");
        assert!(end.offset.0 > 50);
        log.set_aside(fs).expect("set aside");
        fill(&mut log);
        log.finish_cleaning(fs, end).expect("finished");
        assert_eq!(log.cleaned_to(), Offset(0));
    });
}

/// A new replica of a compacted log with one key, whose leader epochs 0 to 3 each have 100 records.
fn copy_of_compacted_log(fs: &Fs, start: Offset) -> Log {
    let config = small_segments();
    let mut log = open(fs, false, &config);
    for tag in 0..400 {
        let epoch = LeaderEpoch(tag as i32 / 100);
        log.append_as_leader(fs, &keyed("k", tag), epoch, &AppendRules::default(), &config)
            .expect("appended");
        if tag % 130 == 0 {
            clean(&mut log, fs, &config).expect("cleaned");
        }
    }
    assert!(values(&mut log, fs, 0).len() < 100);
    let files = LogFiles { dir: PathBuf::from("/d/copy-0"), ..files(false) };
    let mut copy = Log::open(fs, &files, &config, 0).expect("it opens");
    copy.truncate_fully_and_start_at(fs, start, crate::Authority::LogStart).expect("restarted");
    for (batch, _) in super::cleaning::read_records(fs, &mut log).expect("read") {
        if batch.header.base_offset >= start {
            copy.append_as_follower(fs, batch.to_bytes(), LeaderEpoch(3), 0, &config).expect("copied");
        }
    }
    copy
}

/// Otherwise it would let a former leader keep records that were never committed.
#[test]
fn a_copy_of_a_compacted_log_knows_where_each_epoch_ends() {
    on_disk(|fs| {
        let copy = copy_of_compacted_log(fs, Offset::ZERO);
        for (epoch, end) in [(0, 100), (1, 200), (2, 300), (3, 400)] {
            assert_eq!(copy.certain_end_of_leader_epoch(epoch), Some((epoch, Offset(end))));
        }
    });
}

#[test]
fn a_copy_that_starts_in_a_gap_knows_the_epoch_of_that_gap() {
    on_disk(|fs| {
        let copy = copy_of_compacted_log(fs, Offset(110));
        assert_eq!(copy.certain_end_of_leader_epoch(0), Some((0, Offset(110))));
        assert_eq!(copy.certain_end_of_leader_epoch(1), Some((1, Offset(200))));
        assert_eq!(copy.certain_end_of_leader_epoch(2), Some((2, Offset(300))));
    });
}

#[test]
fn a_compacted_log_ends_with_a_batch_after_a_cut() {
    on_disk(|fs| {
        let config = LogConfig::default();
        let mut log = open(fs, false, &config);
        for keys in [&["a", "k"][..], &["k", "k", "b"]] {
            for key in keys {
                append(&mut log, fs, &keyed(key, 0), &config);
            }
            log.roll(fs).expect("rolled");
        }
        clean(&mut log, fs, &LogConfig { segment_bytes: 1, ..config }).expect("cleaned");
        assert_eq!(Vec::from_iter(values(&mut log, fs, 0).iter().map(|(offset, _)| *offset)), [0, 3, 4]);
        log.truncate_to(fs, Offset(3), Authority::Operator).expect("cut");
        assert_eq!(log.log_end_offset(), Offset(1));
    });
}

/// After a crash, the checkpoint of the recovery point can be older than a compaction.
#[test]
fn an_old_snapshot_does_not_reopen_a_transaction_that_compaction_has_removed() {
    on_disk(|fs| {
        let config = small_segments();
        let mut log = open(fs, false, &config);
        append(&mut log, fs, &idempotent(0, true), &config);
        log.roll(fs).expect("rolled");
        let path = crate::producer_snapshot::path(log.dir(), 1);
        let snapshot = fs.read_to_end(&path).expect("a roll writes it");
        let abort = end_transaction_batch(false, ProducerId(9), 1, 0, 1);
        log.append_own(fs, abort, LeaderEpoch(0), 1, &config).expect("appended");
        for tag in 0..4 {
            append(&mut log, fs, &keyed("k", tag), &config);
            log.roll(fs).expect("rolled");
            clean(&mut log, fs, &config).expect("cleaned");
        }
        let options = BatchOptions {
            producer_id: ProducerId(9),
            producer_epoch: 1,
            base_sequence: 0,
            transactional: true,
            ..BatchOptions::default()
        };
        let mut still_open = BatchBuilder::new(options);
        still_open.append(1, Some(b"k"), None, &[]);
        append(&mut log, fs, &still_open.finish().to_bytes(), &config);
        fs.atomic_write(&path, &snapshot).expect("written");
        log.rebuild_producers(fs, 1).expect("rebuilt");
        log.set_high_watermark(log.log_end_offset());
        assert_eq!(log.last_stable_offset(), Offset(6));
    });
}
