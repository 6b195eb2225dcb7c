//! Empties, truncates and overwrites each small file in a log dir written by Kafka, as a power failure might.
#![allow(clippy::disallowed_methods)]

use host::sim::CrashKind;

use super::golden::{agrees, dump, golden};
use super::*;
use crate::{LogDir, LogDirError, MetaProperties};

#[derive(Clone, Copy, Debug)]
enum Damage {
    Empty,
    Half,
    Garbage,
}

impl Damage {
    fn apply(self, bytes: &[u8]) -> Vec<u8> {
        match self {
            Damage::Empty => Vec::new(),
            Damage::Half => bytes[..(bytes.len() / 2 + 1).min(bytes.len())].to_vec(),
            Damage::Garbage => bytes.iter().map(|byte| !byte).collect(),
        }
    }
}

/// The files of Kafka's log dir below `dir`, by their paths in it.
fn stored(dir: &str) -> Vec<(String, Vec<u8>)> {
    let entries = std::fs::read_dir(golden("clean").join(dir)).expect("it is in the tree");
    let paths = entries.map(|entry| entry.expect("readable").path()).filter(|path| path.is_file());
    let named = paths.map(|path| {
        let name = path.file_name().expect("a name").to_string_lossy().into_owned();
        (format!("{dir}{name}"), std::fs::read(&path).expect("readable"))
    });
    named.collect()
}

/// Opens the log dir and its log as a broker does, and compares the log with Kafka's dump.
fn open_and_compare(fs: &Fs, meta: &MetaProperties, what: &str) {
    let path = Path::new("/d");
    let dir = LogDir::open(fs, path, &meta.cluster_id, meta.node_id, Uuid(7)).expect(what);
    let checkpoint = dir.checkpoint("clean", 0, None);
    let files = LogFiles {
        dir: dir.partition_dir("clean", 0),
        topic_id: None,
        recovery_point: checkpoint.recovery_point,
        log_start_offset: checkpoint.log_start_offset,
        cleaned_to: 0,
        high_watermark: 0,
        is_foreign: !dir.has_checksums(),
        clean: dir.was_clean(),
    };
    let mut log = Log::open(fs, &files, &LogConfig::default(), 0).expect(what);
    agrees(fs, &mut log, &dump("clean"), what);
}

#[test]
fn one_damaged_small_file_does_not_prevent_the_start() {
    let files: Vec<(String, Vec<u8>)> = [stored(""), stored("clean-0/")].concat();
    let is_small = |name: &str| !name.ends_with(".log") && !name.ends_with("dump.txt");
    let damaged: Vec<String> =
        files.iter().map(|(name, _)| name.clone()).filter(|name| is_small(name)).collect();
    assert!(damaged.len() > 15, "{damaged:?}");
    for name in damaged {
        for damage in [Damage::Empty, Damage::Half, Damage::Garbage] {
            for was_clean in [true, false] {
                let (files, name) = (files.clone(), name.clone());
                on_disk(move |fs| {
                    let path = Path::new("/d");
                    fs.create_dir_all(&path.join("clean-0")).expect("made");
                    for (file, bytes) in files.iter().filter(|(file, _)| was_clean || !file.starts_with('.'))
                    {
                        let bytes = if *file == name { damage.apply(bytes) } else { bytes.clone() };
                        fs.atomic_write(&path.join(file), &bytes).expect("written");
                    }
                    let what = format!("{name}, {damage:?}, stopped in order: {was_clean}");
                    let meta = MetaProperties::read(fs, path);
                    if name == "meta.properties" {
                        let Err(LogDirError::Damaged { file, .. }) = meta else { panic!("{what}: {meta:?}") };
                        // Applies the remedy that the message names.
                        fs.remove_file(&file).expect("removed");
                        let meta =
                            MetaProperties { cluster_id: "c".to_owned(), node_id: 1, directory_id: Uuid(7) };
                        open_and_compare(fs, &meta, &what);
                    } else {
                        open_and_compare(fs, &meta.expect("sound").expect("it is there"), &what);
                    }
                });
            }
        }
    }
}

#[test]
fn only_a_directory_that_still_has_logs_gets_its_identity_back() {
    on_disk(|fs| {
        let path = Path::new("/other");
        drop(LogDir::open(fs, path, "c", 1, Uuid(7)).expect("formatted"));
        fs.remove_file(&path.join("meta.properties")).expect("removed");
        for expected in [None, Some(Uuid(7))] {
            MetaProperties::restore(fs, path, 1);
            assert_eq!(
                MetaProperties::read(fs, path).expect("readable").map(|meta| meta.directory_id),
                expected
            );
            fs.create_dir_all(&path.join("t-0")).expect("made");
        }
    });
}

/// Two aborted transactions in one segment, whose index is damaged; everything is durable.
fn with_damaged_txn_index(fs: &Fs) {
    let config = LogConfig::default();
    let mut log = open(fs, false, &config);
    for sequence in 0..2 {
        append(&mut log, fs, &idempotent(sequence, true), &config);
        let abort = end_transaction_batch(false, ProducerId(9), 0, 3, 1);
        log.append_own(fs, abort, LeaderEpoch(0), 1, &config).expect("appended");
    }
    log.close(fs).expect("closed");
    ["/", "/d", "/d/t-0"].iter().for_each(|dir| fs.sync_dir(Path::new(dir)).expect("durable"));
    let index = files(true).dir.join("00000000000000000000.txnindex");
    let bytes = fs.read_to_end(&index).expect("it is there");
    fs.atomic_write(&index, &Damage::Half.apply(&bytes)).expect("written");
}

#[test]
fn a_damaged_transaction_index_is_rebuilt_even_after_another_crash() {
    let mut ends = [0, 0];
    for (operations, kind) in (1..80).flat_map(|n| [(n, CrashKind::Process), (n, CrashKind::Power)]) {
        let world = World::new(operations);
        let node = world.node("a");
        let run = |body: fn(&Fs) -> usize| run_job(&world, &node, body);
        let opened = |fs: &Fs| -> usize {
            let files = LogFiles { recovery_point: 4, ..files(false) };
            let Ok(log) = Log::open(fs, &files, &LogConfig::default(), 0) else { return 0 };
            log.search_txn_indexes(fs, Offset(0), Offset(4)).map_or(0, |aborted| aborted.len())
        };
        run(|fs| {
            with_damaged_txn_index(fs);
            0
        })
        .expect("made");
        node.crash_after_operations(operations);
        ends[usize::from(run(opened) == Some(2))] += 1;
        node.crash(kind);
        node.restart();
        assert_eq!(run(opened), Some(2), "{kind:?} after {operations} operations");
    }
    assert!(ends.iter().all(|count| *count > 5), "some openings were cut short, others not: {ends:?}");
}

#[test]
fn the_checksum_of_a_synced_transaction_index_survives_a_power_failure() {
    use crate::txn_index::{AbortedTransaction, TxnIndex};
    let index = |exists| TxnIndex::new(&Arc::from(Path::new("/d")), 0, exists);
    for seed in 0..20 {
        let world = World::new(seed);
        let node = world.node("a");
        let write = move |fs: &Fs| {
            fs.create_dir_all(Path::new("/d")).expect("created");
            let mut index = index(false);
            let aborted =
                AbortedTransaction { producer_id: 4, first_offset: 0, last_offset: 1, last_stable_offset: 2 };
            index.append(fs, aborted).and_then(|_| index.sync(fs)).expect("written");
            ["/d", "/"].iter().try_for_each(|dir| fs.sync_dir(Path::new(dir))).expect("synced");
        };
        let change_producer_id = move |fs: &Fs| {
            let file = fs.open(&index(true).path(), host::OpenMode::ReadWrite).expect("it is there");
            file.write_all_at(&[5], 9).expect("written");
            assert!(index(true).find_damage(fs, true).expect("read"), "seed {seed}");
        };
        for job in [Box::new(write) as Box<dyn FnOnce(&Fs) + Send>, Box::new(change_producer_id)] {
            let disk = node.host().disk(Path::new("/d"));
            world
                .block_on(Duration::from_secs(60), async move { disk.run(job).await })
                .expect("it ends")
                .expect("it runs");
            node.crash(CrashKind::Power);
            node.restart();
        }
    }
}

#[test]
fn a_log_is_not_lost_if_it_was_deleted_or_never_flushed() {
    on_disk(|fs| {
        let open = || LogDir::open(fs, Path::new("/d"), "c", 1, Uuid(500)).expect("it opens");
        let checkpoint = |recovery_point| crate::LogCheckpoint {
            topic_id: Some(Uuid(1)),
            recovery_point,
            log_start_offset: 0,
            high_watermark: 9,
            cleaned_to: 0,
        };
        let logs = [("gone", 0), ("emptied", 9), ("unflushed", 0), ("deleted", 9)];
        let stored = logs.map(|(name, flushed)| ((name.to_owned(), 0), checkpoint(flushed)));
        open().write_checkpoints(fs, &stored.into(), &crate::CheckpointKind::ALL).expect("written");
        for name in ["emptied-0", "unflushed-0", &format!("deleted-0.{:032x}-delete", 7)] {
            fs.create_dir_all(&Path::new("/d").join(name)).expect("created");
        }
        let dir = open();
        assert_eq!(logs.map(|(name, _)| dir.has_lost(name, 0, Uuid(1))), [true, true, false, false]);
        assert!(!dir.has_lost("gone", 0, Uuid(2)), "a later topic of the same name");
    });
}
