//! Seeded tests that compare a log with a model after random operations and crashes.
//!
//! Operations run until a process crash, a power failure or disk errors stop the node, during or between operations.
//! The test then reopens the log and checks:
//!
//!     process   every batch that was appended is there, unless a sync may have failed
//!     power     every batch below the flushed end is there
//!     both      the log is a byte-exact prefix of the model, without gaps, torn writes or truncated batches;
//!               indexes, timestamps, epochs, producers and aborted transactions agree with the batches
//!
//! `WEIR_SIM_SEED` replays one seed; `WEIR_SIM_SEEDS` sets the number of seeds.

use host::sim::{CrashKind, DiskFaults};
use protocol::batch::Batch;

use super::checks::{check, read_all};
use super::model::{InFlight, Model, Stored};
use super::*;

const FAULT: &str = "the fault is not noticed";

/// Injected bugs that the simulation must detect; see the tests at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sabotage {
    None,
    /// A flush reports success but does nothing.
    NoFlush,
    /// A torn batch passes the CRC check.
    NoCrc,
    /// Recovery trusts the page cache, even after a failed sync.
    BelievesCache,
}

/// The inputs of a process start, apart from the disk.
struct Boot {
    recovery_point: i64,
    /// Only flushed records must survive, because the power failed or a sync may have failed.
    is_forgetful: bool,
    dice: Dice,
    sabotage: Sabotage,
    preallocate: bool,
}

/// Numbers for a job's decisions, drawn from the world's seed. The regression tests below have fixed seeds
/// that depend on this sequence, so it cannot be replaced with `host::Entropy`.
#[derive(Clone)]
pub(super) struct Dice(u64);

impl Dice {
    pub(super) fn new(seed: u64) -> Dice {
        Dice(seed)
    }

    pub(super) fn below(&mut self, n: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % n
    }
}

fn config(preallocate: bool) -> LogConfig {
    LogConfig {
        preallocate,
        segment_bytes: 1500,
        index_interval_bytes: 150,
        segment_index_bytes: 200,
        ..LogConfig::default()
    }
}

type Shared = Arc<Mutex<Model>>;

struct Life<'a> {
    fs: &'a Fs,
    log: Log,
    model: Shared,
    dice: Dice,
    sabotage: Sabotage,
    config: LogConfig,
    /// The shutdown was clean and wrote the checkpoint.
    is_reopened: bool,
}

type Failed = Box<dyn std::error::Error>;
type Done = Result<(), Failed>;

impl Life<'_> {
    /// A batch with the next tag. It has a sequence number if `producer` is set.
    fn batch(&mut self, producer: Option<i64>, transactional: bool) -> Batch {
        let count = 1 + self.dice.below(4) as i32;
        let size = self.dice.below(120) as usize;
        let mut model = self.model.lock();
        let tag = model.operations_done;
        let mut options = BatchOptions { transactional, ..BatchOptions::default() };
        if let Some(id) = producer {
            let sequence = model.sequences.entry(id).or_insert(0);
            (options.producer_id, options.producer_epoch, options.base_sequence) =
                (ProducerId(id), 0, *sequence);
            *sequence += count;
        }
        let mut builder = BatchBuilder::new(options);
        for n in 0..count {
            let value = format!("{tag}-{n}-{}", "x".repeat(size));
            builder.append(1000 + tag as i64 * 10 + i64::from(n), None, Some(value.as_bytes()), &[]);
        }
        builder.finish()
    }

    fn append(&mut self, batch: Batch) -> Done {
        let (end, epoch) = self.model.lock().end_and_epoch();
        let stored = Stored::new(batch.clone(), end, epoch);
        self.model.lock().in_flight = InFlight { appended: vec![stored.clone()], cut_to: None };
        let appended = self.log.append_own(self.fs, batch, LeaderEpoch(epoch), 0, &self.config)?;
        assert_eq!((appended.first_offset.0, appended.duplicate), (end, false));
        let mut model = self.model.lock();
        model.batches.push(stored);
        model.in_flight = InFlight::default();
        Ok(())
    }

    /// Several batches of a leader in one append, with a gap before them.
    fn follow(&mut self) -> Done {
        let gap = self.dice.below(4) as i64;
        let mut base = self.model.lock().end() + gap;
        let mut appended = Vec::new();
        for _ in 0..=self.dice.below(6) {
            let batch = self.batch(None, false);
            let (_, epoch) = self.model.lock().end_and_epoch();
            let stored = Stored::new(batch, base, epoch);
            base = stored.next() + self.dice.below(2) as i64;
            appended.push(stored);
        }
        let records: Vec<u8> = appended.iter().flat_map(|s| s.bytes.to_vec()).collect();
        self.model.lock().in_flight = InFlight { appended: appended.clone(), cut_to: None };
        let epoch = LeaderEpoch(self.model.lock().epoch);
        self.log
            .append_as_follower(self.fs, Bytes::from(records), epoch, 0, &self.config)?
            .expect("whole batches");
        self.model.lock().batches.extend(appended);
        Ok(())
    }

    fn flush(&mut self) -> Done {
        if self.sabotage == Sabotage::NoFlush {
            let end = self.model.lock().end();
            self.model.lock().flushed_end = end;
            return Ok(());
        }
        let flush = self.log.prepare_flush(self.fs)?;
        if self.dice.below(3) == 0 {
            // Other operations continue while the disk is busy.
            let batch = self.batch(None, false);
            self.append(batch)?;
        }
        let result = flush.run(self.fs);
        self.log.finish_flush(&flush, result)?;
        assert_eq!(self.log.recovery_point(), flush.end());
        let flushed = flush.end().0;
        self.model.lock().flushed_end = flushed;
        Ok(())
    }

    fn cut(&mut self) -> Done {
        let (start, end) = self.model.lock().bounds();
        let to = start + (end - start) * (40 + self.dice.below(60) as i64) / 100;
        self.model.lock().in_flight = InFlight { appended: Vec::new(), cut_to: Some(to) };
        self.log.truncate_to(self.fs, Offset(to), Authority::UncleanElection)?;
        self.model.lock().cut(to);
        let end = self.model.lock().end();
        assert_eq!(self.log.log_end_offset().0, end);
        Ok(())
    }

    fn advance_start(&mut self) -> Done {
        let (start, end) = self.model.lock().bounds();
        let to = start + (end - start) * self.dice.below(50) as i64 / 100;
        self.log.advance_log_start(self.fs, Offset(to), Authority::DeleteRecords)?;
        self.model.lock().log_start = to.max(start);
        Ok(())
    }

    fn reopen(&mut self) -> Done {
        self.log.close(self.fs)?;
        let (log_start_offset, end) = self.model.lock().bounds();
        let files = LogFiles { log_start_offset, recovery_point: end, ..files(true) };
        self.log = loop {
            match Log::open(self.fs, &files, &self.config, 0) {
                Err(OpenError::Io { source, .. }) if host::is_transient(&source) => {}
                opened => break opened?,
            }
        };
        // A log whose records are all below its start has no epoch, so it is scanned.
        let is_read_again = self.log.recovered_bytes() > 0 && end > log_start_offset;
        assert!(!is_read_again, "after a stop in order nothing is read again");
        self.model.lock().flushed_end = end;
        self.is_reopened = true;
        Ok(())
    }

    fn step(&mut self) -> Done {
        self.model.lock().operations_done += 1;
        match self.dice.below(24) {
            0 | 1 => self.flush()?,
            2 => self.log.roll(self.fs)?,
            3 => self.cut()?,
            4 => self.advance_start()?,
            5 => self.reopen()?,
            6 => self.model.lock().epoch += 1,
            7 | 8 => self.follow()?,
            9 => check(self.fs, &mut self.log, &self.model.lock())?,
            10 | 11 => {
                let (commit, id) = (self.dice.below(2) == 0, 5 + self.dice.below(2) as i64);
                self.append(end_transaction_batch(commit, ProducerId(id), 0, 1, 1))?;
            }
            n @ 12..=17 => {
                let (id, transactional) =
                    if n < 15 { (5 + self.dice.below(2) as i64, true) } else { (7, false) };
                let batch = self.batch(Some(id), transactional);
                self.append(batch)?;
            }
            _ => {
                let batch = self.batch(None, false);
                self.append(batch)?;
            }
        }
        self.model.lock().in_flight = InFlight::default();
        Ok(())
    }

    /// After an error that leaves the log online, the operation had no effect or a partial one.
    fn settle(&mut self) {
        let (start, end) = (self.log.log_start_offset().0, self.log.log_end_offset().0);
        let mut model = self.model.lock();
        let in_flight = std::mem::take(&mut model.in_flight);
        model.batches.extend(in_flight.appended);
        model.batches.retain(|batch| batch.next() <= end);
        assert_eq!(model.end(), end);
        model.log_start = start;
        model.learn_sequences();
    }
}

/// Opens the log after a crash, and reduces the model to the records that must have survived.
fn reopen_after_crash<'a>(fs: &'a Fs, model: Shared, boot: &Boot) -> Result<Life<'a>, Failed> {
    if boot.sabotage == Sabotage::NoCrc {
        forge_checksums(fs)?;
    }
    // The log dir itself is made durable by `LogDir::open`.
    fs.create_dir_all(Path::new("/d"))?;
    fs.sync_dir(Path::new("/"))?;
    let log_start_offset = model.lock().log_start;
    let files = LogFiles { log_start_offset, recovery_point: boot.recovery_point, ..files(false) };
    let config = config(boot.preallocate);
    let mut log = Log::open(fs, &files, &config, 0)?;
    let found = read_all(fs, &mut log)?;
    {
        let mut model = model.lock();
        let in_flight = std::mem::take(&mut model.in_flight);
        let certain = if boot.is_forgetful { model.flushed_end } else { model.end() };
        let end = log.log_end_offset().0;
        let least = certain.min(in_flight.cut_to.map_or(i64::MAX, |to| {
            let mut cut = model.clone();
            cut.cut(to);
            cut.end()
        }));
        assert!(end >= least, "the log ends at {end}, and up to {least} it was promised");
        let log_start = model.log_start.max(log.log_start_offset().0);
        model.batches.extend(in_flight.appended);
        model.batches.retain(|b| b.next() <= end);
        model.log_start = log_start;
        let expected: Vec<Bytes> = model.visible().map(|b| b.bytes.clone()).collect();
        let describe = || format!("found {:?}, expected {:?}", offsets(&found), offsets(&expected));
        assert!(found == expected, "the log holds the first batches of the model: {}", describe());
        assert!(model.end() == end || found.is_empty(), "the log ends with its last batch");
        model.flushed_end = model.flushed_end.min(end);
        model.learn_sequences();
        check(fs, &mut log, &model)?;
    }
    let (dice, sabotage) = (boot.dice.clone(), boot.sabotage);
    Ok(Life { fs, log, model, dice, sabotage, config, is_reopened: false })
}

fn offsets(batches: &[Bytes]) -> Vec<(i64, i64)> {
    let ends = |b: &Bytes| Batch::read(b).map(|b| (b.header.base_offset.0, b.header.last_offset().0));
    batches.iter().map(|b| ends(b).expect("a batch")).collect()
}

/// Corrects the checksum of every torn batch, as if recovery did not verify it.
fn forge_checksums(fs: &Fs) -> Done {
    let dir = files(false).dir;
    if !fs.is_dir(&dir) {
        return Ok(());
    }
    for name in fs.list(&dir)?.iter().filter(|n| n.ends_with(".log")) {
        let file = fs.open(&dir.join(name), host::OpenMode::ReadWrite)?;
        let bytes = Bytes::from(fs.read_to_end(&dir.join(name))?);
        let mut at = 0;
        while let Ok(batch) = Batch::read(&bytes.slice(at..)) {
            let crc = protocol::batch::crc_of(&batch.header, &batch.payload);
            file.write_all_at(&crc.to_be_bytes(), at as u64 + 17)?;
            at += batch.size_bytes();
        }
    }
    Ok(())
}

/// Disk failures, crashes and too many open files are expected, and do not fail the test.
fn expect_injected(error: &Failed) {
    let text = error.to_string();
    assert!(["crashed", "os error 5", "os error 24"].iter().any(|known| text.contains(known)), "{text}");
}

/// One run of the process, until it crashes or has performed all operations. Returns a recovery point that a checkpoint
/// may hold, and whether the log was opened.
fn live(world: &World, node: &Node, model: &Shared, boot: Boot) -> (i64, bool) {
    let disk = node.host().disk(Path::new("/d"));
    let point = Arc::new(Mutex::new((boot.recovery_point, false)));
    let (shared, known) = (Arc::clone(model), Arc::clone(&point));
    let operations = 5 + world.random() % 40;
    let opened = disk;
    let life_in_job = move |fs: &Fs| {
        let mut life = match reopen_after_crash(fs, shared, &boot) {
            Ok(life) => life,
            Err(error) => return expect_injected(&error),
        };
        known.lock().1 = true;
        for _ in 0..operations {
            let done = life.step();
            // Checkpoints are periodic, so one may precede a truncation and exceed the log end.
            let (now, mut known) = (life.log.recovery_point().0, known.lock());
            if life.dice.below(2) == 0 || std::mem::take(&mut life.is_reopened) {
                known.0 = now;
            }
            if let Err(error) = done {
                expect_injected(&error);
                if life.log.failure().is_some() || !error.to_string().contains("os error 24") {
                    return;
                }
                life.settle();
            }
        }
    };
    // A job returns no result if its node crashes.
    let ended = world.block_on(Duration::from_secs(3600), async move { opened.run(life_in_job).await });
    assert!(ended.is_ok(), "{ended:?}");
    *point.lock()
}

/// Runs one log through several restarts.
fn run_seed(seed: u64, sabotage: Sabotage) {
    let world = World::new(seed);
    let node = world.node("a");
    if sabotage == Sabotage::BelievesCache {
        node.keep_cache();
    }
    let model = Shared::default();
    let preallocate = seed.is_multiple_of(7);
    let (mut is_forgetful, mut recovery_point) = (false, 0);
    for _ in 0..5 {
        let is_failing = world.random() % 4 == 1;
        let open_errors_per_million = if seed % 11 == 1 { 20_000 } else { 0 };
        let (write_errors_per_million, sync_errors_per_million) =
            if is_failing { (2_000, 100_000) } else { (0, 0) };
        node.set_disk_faults(DiskFaults {
            write_errors_per_million,
            sync_errors_per_million,
            open_errors_per_million,
            ..DiskFaults::default()
        });
        match world.random() % 3 {
            _ if is_failing => {}
            0 => node.crash_after_operations(20 + world.random() % 400),
            _ => {}
        }
        let boot = Boot { recovery_point, is_forgetful, dice: Dice(world.random()), sabotage, preallocate };
        let (point, opened) = live(&world, &node, &model, boot);
        recovery_point = point;
        let crash = if world.random().is_multiple_of(2) { CrashKind::Process } else { CrashKind::Power };
        node.crash(crash);
        node.set_disk_faults(DiskFaults::default());
        node.restart();
        // A log that could not be opened in between has seen both crashes.
        is_forgetful = crash == CrashKind::Power || is_failing || is_forgetful && !opened;
    }
    let boot = Boot { recovery_point, is_forgetful, dice: Dice(0), sabotage, preallocate };
    assert!(live(&world, &node, &model, boot).1, "it opens on a healthy disk");
}

pub(super) fn seeds() -> std::ops::Range<u64> {
    host::sim::seeds(200)
}

fn fails(seed: u64, sabotage: Sabotage) -> bool {
    std::panic::catch_unwind(|| run_seed(seed, sabotage)).is_err()
}

#[test]
fn sim_crashes_lose_no_acknowledged_records() {
    for seed in seeds() {
        assert!(!fails(seed, Sabotage::None), "seed {seed} fails: WEIR_SIM_SEED={seed} replays it");
    }
}

/// Two processes in a row crash during a truncation, and a power loss could then restore the truncated records.
#[test]
fn sim_a_crash_during_truncation_and_a_power_loss_restore_no_truncated_records() {
    run_seed(1179, Sabotage::None);
}

/// Recovery rewrites an aborted transaction below the recovery point. A crash and a power loss must not lose it.
#[test]
fn sim_rebuilt_index_entries_survive_two_crashes() {
    run_seed(3911, Sabotage::None);
}

/// Recovery drops a durable aborted transaction, and may crash before its replacement is durable.
#[test]
fn sim_recovery_keeps_the_records_below_the_recovery_point() {
    run_seed(7628, Sabotage::None);
}

/// The index of a segment that is rolled right after a flush must become durable with the next flush.
#[test]
fn sim_the_index_of_a_rolled_segment_is_durable_with_the_next_flush() {
    run_seed(8184, Sabotage::None);
}

/// A partly deleted segment must not reappear without its aborted transactions.
#[test]
fn sim_an_interrupted_deletion_exposes_no_aborted_records() {
    run_seed(2011, Sabotage::None);
}

/// An interrupted truncation must not leave a truncated transaction in the index of aborted transactions.
#[test]
fn sim_an_interrupted_truncation_leaves_no_aborted_transaction_behind() {
    run_seed(1983, Sabotage::None);
}

/// A segment that is rolled during a flush must not count as durable, nor must its index.
#[test]
fn sim_the_index_of_a_segment_rolled_during_a_flush_does_not_count_as_durable() {
    run_seed(75_585, Sabotage::None);
}

/// A checkpoint from before a truncation wrongly reports the new records at those offsets as durable.
#[test]
fn sim_a_checkpoint_from_before_a_truncation_is_not_trusted() {
    run_seed(227, Sabotage::None);
}

#[test]
fn sim_detects_a_flush_that_does_nothing() {
    assert!((0..40).any(|seed| fails(seed, Sabotage::NoFlush)), "{FAULT}");
}

#[test]
fn sim_detects_a_recovery_that_skips_the_checksums() {
    assert!((0..100).any(|seed| fails(seed, Sabotage::NoCrc)), "{FAULT}");
}

#[test]
fn sim_detects_a_recovery_that_trusts_the_page_cache() {
    assert!((0..200).any(|seed| fails(seed, Sabotage::BelievesCache)), "{FAULT}");
}
