//! Tests how much space a segment takes on a real disk.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, clippy::disallowed_types)]

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use host::{Fs, OpenMode};
use protocol::Uuid;
use protocol::batch::{BatchBuilder, BatchOptions, TimestampType};
use protocol::ids::LeaderEpoch;
use storage::{LeaderBatch, Log, LogConfig, LogFiles, Origin};

const MIB: u64 = 1 << 20;
/// The overhead of a file: the rest of its last block, and blocks that list its extents.
const OVERHEAD_BYTES: u64 = 64 << 10;
/// A longer allocation pauses the next ones.
const SLOW_ALLOCATION: Duration = Duration::from_millis(5);

/// The length of a file, and the disk space beyond it.
fn measure(path: &Path) -> (u64, u64) {
    let file = std::fs::metadata(path).unwrap();
    (file.len(), (file.blocks() * 512).saturating_sub(file.len()))
}

fn check(fs: &Fs, dir: &Path) {
    let files = LogFiles {
        dir: dir.to_owned(),
        topic_id: Some(Uuid(7)),
        recovery_point: 0,
        log_start_offset: 0,
        cleaned_to: 0,
        high_watermark: 0,
        is_foreign: false,
        clean: false,
    };
    let config = LogConfig::default();
    let mut log = Log::open(fs, &files, &config, 0).unwrap();
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(0, None, Some(&vec![b'x'; 1_000_000]), &[]);
    let (batch, origin, timestamp_type) = (builder.finish(), Origin::Producer, TimestampType::CreateTime);
    let (probe, began) = (dir.join("probe"), Instant::now());
    fs.open(&probe, OpenMode::Create).unwrap().allocate(0, MIB);
    let mut may_be_paused = began.elapsed() > SLOW_ALLOCATION;
    // Other file systems than ext4 manage the space themselves.
    let allocates = measure(&probe).1 >= MIB;
    for count in 1..=80 {
        let next =
            LeaderBatch { batch: batch.clone(), origin, epoch: LeaderEpoch(0), timestamp_type, now_ms: 0 };
        let began = Instant::now();
        log.append(fs, next, &config).unwrap();
        let is_slow = began.elapsed() > SLOW_ALLOCATION;
        let (length, beyond) = measure(&dir.join("00000000000000000000.log"));
        assert_eq!(length, count * batch.size_bytes() as u64);
        let (is_large, least) = (length >= 64 * MIB, if may_be_paused { 0 } else { OVERHEAD_BYTES });
        let expected = if is_large { least..length / 32 + OVERHEAD_BYTES } else { 0..OVERHEAD_BYTES };
        may_be_paused |= is_large && is_slow;
        assert!(!allocates || expected.contains(&beyond), "{beyond} bytes beyond {length}");
    }
}

#[test]
fn only_a_large_segment_allocates_space_ahead_and_only_a_fraction() {
    let temporary = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (_entered, dir) = (runtime.enter(), temporary.path().join("orders-0"));
    let disk = host::real::host().disk(temporary.path());
    runtime.block_on(disk.run_slow(move |fs| check(fs, &dir))).unwrap();
}
