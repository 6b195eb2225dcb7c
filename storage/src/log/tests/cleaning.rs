//! Seeded tests of compaction against a history of records, with crashes at any step.
//!
//! After any cleaning and any crash:
//!
//!     a record       that remains is unchanged and has its original offset
//!     the newest     record of each key remains, unless it is a tombstone that was readable for `delete.retention.ms`
//!     transactions   a read_committed consumer sees no aborted records, and all remaining committed ones
//!     producers      continue with their next sequence number
//!     the end        of the log is that of its last batch: a copy of the log ends there too
//!
//! `WEIR_SIM_SEED` replays one seed; `WEIR_SIM_SEEDS` sets the number of seeds.

use std::collections::{BTreeMap, BTreeSet};

use host::sim::{CrashKind, DiskFaults};
use protocol::batch::{Batch, Record};

use super::checks::read_all;
use super::crashes::{Dice, seeds};
use super::*;
use crate::cleaner::{Cleaning, CleaningRules, CleaningStep};

const KEYS: u64 = 7;
const DELETE_RETENTION_MS: i64 = 1000;

/// Injected bugs that the simulation must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sabotage {
    None,
    /// The first cleaning that sees a tombstone removes it.
    EarlyTombstones,
    /// Old segments are deleted before the new one exists.
    SwapOutOfOrder,
    /// Gaps that a power loss left between segments are mistaken for compaction.
    NoMarks,
}

/// A record as it was appended.
#[derive(Clone, Debug)]
struct Entry {
    key: u64,
    value: Option<String>,
    producer: Option<i64>,
    /// The offset at which its transaction ended, and whether it committed.
    ended: Option<(i64, bool)>,
    /// The earliest time at which a tombstone may be removed.
    horizon_ms: i64,
}

#[derive(Clone, Debug, Default)]
struct History {
    entries: BTreeMap<i64, Entry>,
    /// The last sequence number of each producer, by the last offset of its batch.
    sequences: BTreeMap<i64, BTreeMap<i64, i32>>,
    log_start: i64,
    /// The part that survives a power loss.
    flushed_end: i64,
    end: i64,
    now_ms: i64,
    /// The values in the checkpoints.
    recovery_point: i64,
    cleaned_to: i64,
    cleanings: usize,
}

impl History {
    /// A crash has removed the records after `end`.
    fn cut(&mut self, end: i64) {
        self.entries.retain(|offset, _| *offset < end);
        for entry in self.entries.values_mut() {
            entry.ended = entry.ended.filter(|(marker, _)| *marker < end);
        }
        self.sequences.values_mut().for_each(|known| known.retain(|last, _| *last < end));
        self.end = end;
        self.flushed_end = self.flushed_end.min(end);
    }

    fn is_aborted(entry: &Entry) -> bool {
        matches!(entry.ended, Some((_, false)))
    }
}

type Shared = Arc<Mutex<History>>;
type Failed = Box<dyn std::error::Error>;

struct Life<'a> {
    fs: &'a Fs,
    log: Log,
    history: Shared,
    dice: Dice,
    sabotage: Sabotage,
    config: LogConfig,
    cleaning: Option<Cleaning>,
}

fn rules(dice: &mut Dice, sabotage: Sabotage) -> CleaningRules {
    CleaningRules {
        record_bytes_max: usize::MAX,
        delete_retention_ms: if sabotage == Sabotage::EarlyTombstones { -1 } else { DELETE_RETENTION_MS },
        segment_bytes: 1500,
        index_interval_bytes: 150,
        // The buffer holds at least one key.
        buffer_bytes: dice.below(300) as usize,
        secret: (1, 2),
        ignores_delete_horizons: false,
    }
}

impl Life<'_> {
    fn append(&mut self) -> Result<(), Failed> {
        let producer = [None, Some(5), Some(6), Some(7)][self.dice.below(4) as usize];
        let is_transactional = producer.is_some_and(|id| id < 7);
        let (base, now_ms) = {
            let history = self.history.lock();
            (history.end, history.now_ms)
        };
        let mut options = BatchOptions { transactional: is_transactional, ..BatchOptions::default() };
        let count = 1 + self.dice.below(4) as i32;
        if let Some(id) = producer {
            let next =
                self.history.lock().sequences.get(&id).and_then(|known| known.values().last().copied());
            let next = next.map_or(0, |last| last + 1);
            (options.producer_id, options.producer_epoch, options.base_sequence) = (ProducerId(id), 0, next);
        }
        let (mut builder, mut entries) = (BatchBuilder::new(options), Vec::new());
        for n in 0..count {
            let key = self.dice.below(KEYS);
            let size = self.dice.below(60) as usize;
            let value =
                (self.dice.below(4) > 0).then(|| format!("{}{}", base + i64::from(n), "x".repeat(size)));
            let bytes = value.as_ref().map(String::as_bytes);
            builder.append(now_ms, Some(&key.to_be_bytes()), bytes, &[]);
            let ended = None;
            entries.push(Entry { key, value, producer, ended, horizon_ms: i64::MAX });
        }
        {
            // A crash may lose the write; the test finds out after the restart.
            let mut history = self.history.lock();
            history.entries.extend((base..).zip(entries));
            if let Some(id) = producer {
                let (last, sequence) = (base + i64::from(count) - 1, options.base_sequence + count - 1);
                history.sequences.entry(id).or_default().insert(last, sequence);
            }
            history.end = base + i64::from(count);
        }
        self.log.append_own(self.fs, builder.finish(), LeaderEpoch(0), now_ms, &self.config)?;
        Ok(())
    }

    fn end_transaction(&mut self) -> Result<(), Failed> {
        let (id, commit) = (5 + self.dice.below(2) as i64, self.dice.below(2) == 0);
        let marker = {
            let mut history = self.history.lock();
            let marker = history.end;
            let of_it = |entry: &&mut Entry| entry.producer == Some(id) && entry.ended.is_none();
            history.entries.values_mut().filter(of_it).for_each(|entry| entry.ended = Some((marker, commit)));
            history.end += 1;
            end_transaction_batch(commit, ProducerId(id), 0, 1, history.now_ms)
        };
        self.log.append_own(self.fs, marker, LeaderEpoch(0), 0, &self.config)?;
        Ok(())
    }

    fn flush(&mut self) -> Result<(), Failed> {
        self.log.flush(self.fs)?;
        let end = self.log.log_end_offset();
        self.history.lock().flushed_end = end.0;
        self.log.set_high_watermark(end);
        Ok(())
    }

    /// Starts a cleaning, or advances it by a few steps.
    fn clean(&mut self) -> Result<(), Failed> {
        let now_ms = self.history.lock().now_ms;
        let Some(mut cleaning) = self.cleaning.take() else {
            let lags = CleaningLags { min_ms: 0, max_ms: i64::MAX };
            let found = self.log.cleanable(self.fs, lags, now_ms)?;
            if found.dirty_bytes > 0 || self.dice.below(3) == 0 {
                let rules = rules(&mut self.dice, self.sabotage);
                self.cleaning = Some(self.log.begin_cleaning(self.fs, &found, rules, now_ms)?);
                // The retention of every tombstone that this cleaning may see starts now.
                let horizon_ms = now_ms + DELETE_RETENTION_MS;
                let mut history = self.history.lock();
                let seen = history.entries.values_mut().filter(|entry| entry.value.is_none());
                seen.for_each(|entry| entry.horizon_ms = entry.horizon_ms.min(horizon_ms));
            }
            return Ok(());
        };
        let step = match cleaning.step(self.fs, 1 + self.dice.below(1500)) {
            // A source segment was deleted when the log start advanced.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            step => step?,
        };
        match step {
            CleaningStep::Again => {}
            CleaningStep::Cleaned(segment) => {
                if self.sabotage == Sabotage::SwapOutOfOrder {
                    for base in &segment.sources {
                        self.fs.remove_file(&self.log.dir().join(format!("{base:020}.log")))?;
                    }
                    self.fs.sync_dir(self.log.dir())?;
                }
                if !self.log.take_cleaned(self.fs, &segment)? {
                    return Ok(());
                }
            }
            CleaningStep::Done(to) => {
                self.log.finish_cleaning(self.fs, to)?;
                let mut history = self.history.lock();
                (history.cleaned_to, history.cleanings) = (to.offset.0, history.cleanings + 1);
                return Ok(());
            }
        }
        self.cleaning = Some(cleaning);
        Ok(())
    }

    fn advance_start(&mut self) -> Result<(), Failed> {
        let (start, end) = (self.history.lock().log_start, self.log.high_watermark().0);
        let to = start.max(start + (end - start) * self.dice.below(30) as i64 / 100);
        self.log.advance_log_start(self.fs, Offset(to), Authority::DeleteRecords)?;
        self.history.lock().log_start = to;
        Ok(())
    }

    fn step(&mut self) -> Result<(), Failed> {
        match self.dice.below(30) {
            0..=9 => self.append(),
            10..=12 => self.end_transaction(),
            13..=15 => self.flush(),
            16 | 17 => Ok(self.log.roll(self.fs)?),
            18 => self.advance_start(),
            19 | 20 => {
                let passed_ms = self.dice.below(600) as i64;
                self.history.lock().now_ms += passed_ms;
                Ok(())
            }
            21 => {
                // A segment that was cleaned twice is listed twice.
                let left: BTreeSet<PathBuf> = self.log.take_deleted().into_iter().collect();
                left.iter().try_for_each(|left| self.fs.remove_file(left))?;
                Ok(())
            }
            22 => check(self.fs, &mut self.log, &self.history.lock()),
            _ => self.clean(),
        }
    }
}

fn key_of(record: &Record) -> u64 {
    u64::from_be_bytes(record.key.as_deref().expect("a key").try_into().expect("eight bytes"))
}

/// Every readable batch with its records.
pub(super) fn read_records(fs: &Fs, log: &mut Log) -> io::Result<Vec<(Batch, Vec<Record>)>> {
    let batches = read_all(fs, log)?.into_iter().map(|bytes| {
        let batch = Batch::read(&bytes).expect("a sound batch");
        let records = batch.records(1 << 20).expect("sound").map(|record| record.expect("sound")).collect();
        (batch, records)
    });
    Ok(batches.collect())
}

/// The records that a read_committed client returns. It skips the transactions that are listed as aborted.
fn committed(fs: &Fs, log: &Log, read: &[(Batch, Vec<Record>)]) -> io::Result<Vec<i64>> {
    let mut aborted = log.search_txn_indexes(fs, log.log_start_offset(), log.log_end_offset())?;
    aborted.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
    let (mut open, mut shown) = (BTreeSet::new(), Vec::new());
    for (batch, records) in read {
        let header = &batch.header;
        while let Some(next) = aborted.pop_if(|next| next.first_offset <= header.last_offset().0) {
            open.insert(next.producer_id);
        }
        if header.is_control() {
            if matches!(marker_of(batch), Ok(Some(marker)) if !marker.commit) {
                open.remove(&header.producer_id.0);
            }
        } else if !header.is_transactional() || !open.contains(&header.producer_id.0) {
            shown.extend(records.iter().map(|record| record.offset.0));
        }
    }
    Ok(shown)
}

fn check(fs: &Fs, log: &mut Log, history: &History) -> Result<(), Failed> {
    let read = read_records(fs, log)?;
    if let Some((last, _)) = read.last() {
        let end = log.log_end_offset();
        assert_eq!(last.header.next_offset(), end, "a new replica comes to the end of the log");
    }
    let data = read.iter().filter(|(batch, _)| !batch.header.is_control()).flat_map(|(_, records)| records);
    let present: BTreeMap<i64, &Record> = data.map(|record| (record.offset.0, record)).collect();
    for (offset, record) in &present {
        let entry = history.entries.get(offset).unwrap_or_else(|| panic!("{offset} was never appended"));
        assert_eq!(key_of(record), entry.key, "the key at {offset}");
        assert_eq!(
            record.value.as_deref(),
            entry.value.as_ref().map(String::as_bytes),
            "the value at {offset}"
        );
    }
    let mut newest: BTreeMap<u64, i64> = BTreeMap::new();
    for (offset, entry) in history.entries.range(history.log_start..).filter(|(_, e)| !History::is_aborted(e))
    {
        newest.insert(entry.key, *offset);
    }
    for (key, offset) in newest {
        let entry = &history.entries[&offset];
        let may_be_removed = entry.value.is_none() && entry.horizon_ms <= history.now_ms;
        assert!(
            present.contains_key(&offset) || may_be_removed,
            "the newest record of key {key}, {offset}, is gone"
        );
    }
    let shown = committed(fs, log, &read)?;
    let stable = log.last_stable_offset().0;
    for (offset, _) in present.range(history.log_start..stable) {
        let is_shown = shown.contains(offset);
        let is_aborted = History::is_aborted(&history.entries[offset]);
        assert_eq!(is_shown, !is_aborted, "{offset}, aborted: {is_aborted}, is shown: {is_shown}");
    }
    for (id, known) in &history.sequences {
        let Some((last, sequence)) = known.last_key_value().filter(|(last, _)| **last >= history.log_start)
        else {
            continue;
        };
        let found = log.producers().producers().get(id).map(crate::Producer::last_sequence);
        assert_eq!(found, Some(*sequence), "the sequence of producer {id}, at {last}");
    }
    Ok(())
}

/// Whether the simulation injected the failure.
fn expect_injected(error: &Failed) {
    let text = error.to_string();
    assert!(["crashed", "os error 5"].iter().any(|known| text.contains(known)), "{text}");
}

/// One run of the process, until it crashes or has performed all operations.
fn live(world: &World, node: &Node, history: &Shared, sabotage: Sabotage, forgets_snapshots: bool) {
    let disk = node.host().disk(Path::new("/d"));
    let (shared, mut dice) = (Arc::clone(history), Dice::new(world.random()));
    let operations = 20 + world.random() % 150;
    let life = move |fs: &Fs| -> Result<(), Failed> {
        let config = LogConfig { segment_bytes: 1500, index_interval_bytes: 150, ..LogConfig::default() };
        fs.create_dir_all(Path::new("/d"))?;
        fs.sync_dir(Path::new("/"))?;
        if forgets_snapshots && fs.is_dir(&files(false).dir) {
            forget(fs, ".snapshot")?;
        }
        if sabotage == Sabotage::NoMarks && fs.is_dir(&files(false).dir) {
            forget(fs, ".unflushed")?;
        }
        let files = {
            let history = shared.lock();
            let recovery_point = history.recovery_point;
            // The cleaner's checkpoint may be lost.
            let cleaned_to = if dice.below(4) > 0 { history.cleaned_to } else { 0 };
            LogFiles { log_start_offset: history.log_start, recovery_point, cleaned_to, ..files(false) }
        };
        let mut log = Log::open(fs, &files, &config, 0)?;
        {
            let mut history = shared.lock();
            let end = log.log_end_offset().0;
            assert!(end >= history.flushed_end, "{end}, and {} was flushed", history.flushed_end);
            history.cut(end);
            history.log_start = log.log_start_offset().0;
            log.set_high_watermark(Offset(history.flushed_end));
            check(fs, &mut log, &history)?;
        }
        let mut life = Life { fs, log, history: shared, dice, sabotage, config, cleaning: None };
        for _ in 0..operations {
            life.step()?;
            if life.dice.below(2) == 0 {
                let recovery_point = life.log.recovery_point().0;
                life.history.lock().recovery_point = recovery_point;
            }
        }
        Ok(())
    };
    // A job returns no result if its node crashes.
    let ended = world.block_on(Duration::from_secs(3600), async move { disk.run(life_to_end(life)).await });
    if let Ok(Ok(Err(error))) = &ended {
        expect_injected(&error.clone().into());
    }
    assert!(ended.is_ok(), "{ended:?}");
}

/// Converts an error to text, so that the job can return it.
fn life_to_end(
    life: impl FnOnce(&Fs) -> Result<(), Failed> + Send + 'static,
) -> impl FnOnce(&Fs) -> Result<(), String> + Send + 'static {
    move |fs| life(fs).map_err(|error| error.to_string())
}

fn forget(fs: &Fs, suffix: &str) -> io::Result<()> {
    let dir = files(false).dir;
    for name in fs.list(&dir)?.iter().filter(|name| name.ends_with(suffix)) {
        fs.remove_file(&dir.join(name))?;
    }
    Ok(())
}

fn run_seed(seed: u64, sabotage: Sabotage) -> usize {
    let world = World::new(seed);
    let node = world.node("a");
    let history = Shared::default();
    for _ in 0..6 {
        match world.random() % 3 {
            0 => node.crash_after_operations(20 + world.random() % 600),
            1 => node.lose_power_after_operations(20 + world.random() % 600),
            _ => {}
        }
        live(&world, &node, &history, sabotage, world.random().is_multiple_of(3));
        node.crash(if world.random().is_multiple_of(2) { CrashKind::Process } else { CrashKind::Power });
        node.set_disk_faults(DiskFaults::default());
        node.restart();
    }
    live(&world, &node, &history, sabotage, true);
    history.lock().cleanings
}

#[test]
fn sim_cleaning_keeps_all_visible_records() {
    let (mut cleanings, mut count) = (0, 0);
    for seed in seeds() {
        match std::panic::catch_unwind(|| run_seed(seed, Sabotage::None)) {
            Ok(done) => cleanings += done,
            Err(_) => panic!("seed {seed} fails: WEIR_SIM_SEED={seed} replays it"),
        }
        count += 1;
    }
    assert!(count < 100 || cleanings > count, "{cleanings} cleanings in {count} seeds show little");
}

fn is_found(sabotage: Sabotage) -> bool {
    (0..2000).any(|seed| std::panic::catch_unwind(|| run_seed(seed, sabotage)).is_err())
}

#[test]
fn sim_detects_tombstones_that_are_removed_early() {
    assert!(is_found(Sabotage::EarlyTombstones));
}

#[test]
fn sim_detects_a_swap_in_the_wrong_order() {
    assert!(is_found(Sabotage::SwapOutOfOrder));
}

#[test]
fn sim_detects_power_loss_gaps_that_are_mistaken_for_compaction() {
    assert!(is_found(Sabotage::NoMarks));
}
