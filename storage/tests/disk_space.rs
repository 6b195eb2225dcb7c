//! Tests how much space a segment takes on a real disk.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, clippy::disallowed_types, clippy::print_stderr)]

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use host::{Fs, OpenMode};
use protocol::Uuid;
use protocol::batch::{BatchBuilder, BatchOptions, TimestampType};
use protocol::ids::LeaderEpoch;
use storage::{LeaderBatch, Log, LogConfig, LogFiles, Origin};

const MIB: u64 = 1 << 20;
/// The overhead of a file: the rest of its last block, and blocks that list its extents.
const OVERHEAD_BYTES: u64 = 64 << 10;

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
    let probe = dir.join("probe");
    fs.open(&probe, OpenMode::Create).unwrap().allocate(0, MIB);
    // Other file systems than ext4 manage the space themselves.
    let allocates = measure(&probe).1 >= MIB;
    if !allocates {
        eprintln!("SKIPPED: allocating ahead needs a temporary directory on ext4 with 1 GiB of free space");
    }
    for count in 1..=80 {
        // On a busy disk, a slow allocation has paused the next ones.
        host::real::resume_allocations();
        let next =
            LeaderBatch { batch: batch.clone(), origin, epoch: LeaderEpoch(0), timestamp_type, now_ms: 0 };
        log.append(fs, next, &config).unwrap();
        let (length, beyond) = measure(&dir.join("00000000000000000000.log"));
        assert_eq!(length, count * batch.size_bytes() as u64);
        let is_large = length >= 64 * MIB;
        let most = OVERHEAD_BYTES + if is_large { length / 32 } else { 0 };
        assert!(!allocates || beyond < most, "{beyond} bytes beyond {length}");
        assert!(
            !allocates || !is_large || beyond >= OVERHEAD_BYTES,
            "no space is allocated ahead of {length} bytes"
        );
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
