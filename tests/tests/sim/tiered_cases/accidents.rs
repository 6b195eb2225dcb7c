//! Operators restore old disks, brokers start with an empty store, and objects vanish. The seed selects the order, the
//! replicas and the numbers of records.
//!
//! **Invariant:** a record that has a copy after an accident stays readable. After old disks were restored, it may
//! instead be restorable from what was set aside.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use bucket::sim::{Outage, SimStore};
use host::Fs;
use host::sim::CrashKind;
use protocol::batch::{BatchOptions, batches};
use tests::sim::chaos::Outcome;
use tests::sim::findings::Findings;
use tests::sim::invariants::tiered_logs;
use tests::sim::tiered::requests::{EARLIEST, LATEST};
use tests::sim::{Broken, seeds};

use super::case::{Case, HOUR, ONE_BROKER, Setup, TWO_REPLICAS, simulate_seed};

const SEEDS: u64 = 8;
const DELETED: &str = "the only copy of a record was deleted";
const UNREADABLE: &str = "a record that had a copy is not readable";
const OLD_DISKS: &str = "old disks were restored";
const EMPTY_STORE: &str = "a broker started with an empty disk and an empty store";
const VANISHED: &str = "objects vanished";
const CONFIGS: &[(&str, &str)] = &[("retention.ms", "-1"), ("unclean.leader.election.enable", "true")];

#[test]
fn sim_accidents_never_cost_the_only_copy_of_a_record() {
    seeds::check(run, SEEDS, &[OLD_DISKS, EMPTY_STORE, VANISHED], 1);
}

/// With this seed, the machines are paused while a heartbeat's response is on its way.
#[test]
fn a_heartbeat_from_before_a_pause_does_not_set_the_time_back() {
    assert_eq!(run(1_798_732_180_021, Broken::default()).broken, [""; 0]);
}

#[test]
fn sim_finds_a_leader_that_deletes_what_it_has_set_aside() {
    seeds::find(
        run,
        0,
        SEEDS,
        broker::Broken { deletes_set_aside_segments: true, ..Default::default() },
        DELETED,
    );
}

#[test]
fn sim_finds_a_broker_that_trusts_an_empty_store() {
    seeds::find(run, 0, SEEDS, broker::Broken { ignores_store_mark: true, ..Default::default() }, UNREADABLE);
}

#[test]
fn sim_finds_a_replica_that_deletes_segments_whose_objects_have_vanished() {
    seeds::find(run, 0, SEEDS, broker::Broken { trusts_listed_objects: true, ..Default::default() }, DELETED);
}

type Files = Vec<(PathBuf, Vec<u8>)>;

struct Run {
    case: Case,
    /// The values that consumers must get, and those that may instead be set aside.
    readable: BTreeSet<String>,
    restorable: BTreeSet<String>,
    findings: Findings,
}

fn run(seed: u64, broken: Broken) -> Outcome {
    let setup = Setup { configs: CONFIGS, ..if seed.is_multiple_of(2) { ONE_BROKER } else { TWO_REPLICAS } };
    let Findings { broken, happened } = simulate_seed(seed, broken, setup, async move |case: Case| {
        let mut run = Run {
            case,
            readable: BTreeSet::new(),
            restorable: BTreeSet::new(),
            findings: Findings::default(),
        };
        for step in 0..3 {
            run.write(12, 30).await;
            let accident = [OLD_DISKS, EMPTY_STORE, VANISHED][((seed / 2 + step) % 3) as usize];
            match accident {
                OLD_DISKS => run.restore_old_disks().await,
                EMPTY_STORE => run.start_with_empty_store().await,
                _ => run.lose_objects().await,
            }
            run.findings.happened.insert(accident, 1);
            run.case.skip(13 * HOUR).await;
            run.check(accident).await;
            if !run.findings.broken.is_empty() {
                break;
            }
        }
        run.findings
    });
    Outcome { broken, happened, ..Outcome::default() }
}

fn read_files(fs: &Fs, dir: &Path, files: &mut Files) {
    for path in fs.list(dir).unwrap().into_iter().map(|name| dir.join(name)) {
        match fs.is_dir(&path) {
            true => read_files(fs, &path, files),
            false => files.push((path.clone(), fs.read_to_end(&path).unwrap())),
        }
    }
}

impl Run {
    fn below(&self, bound: u64) -> u64 {
        self.case.admin.client.below(bound)
    }

    fn brokers(&self) -> Vec<i32> {
        self.case.cluster.brokers.iter().map(|(id, _)| *id).collect()
    }

    async fn write(&mut self, least: u64, most: u64) {
        let (case, start) = (&self.case, self.case.offset(LATEST).await);
        case.write((least + self.below(most - least)) as usize).await;
        let written = case.written(start..case.offset(LATEST).await);
        self.readable.extend(written.into_iter().map(|(_, value)| value));
    }

    /// The values in the objects of these segments.
    fn values_in<'a>(&self, names: impl Iterator<Item = &'a str>) -> BTreeSet<String> {
        let keys = tiered_logs::layout().partition(self.case.id);
        let objects = names.filter_map(|name| self.case.cluster.store.object(&keys.records(name)));
        let value = |batch: protocol::batch::Batch| {
            batch.records(1 << 20).ok()?.next()?.ok()?.value.map(|v| v.to_vec())
        };
        let values = objects.flat_map(|bytes| batches(bytes).flatten().filter_map(value));
        values.map(|value| String::from_utf8(value).unwrap()).collect()
    }

    fn copied(&self) -> BTreeSet<String> {
        self.values_in(self.case.manifest().segments.iter().map(|segment| segment.name.as_str()))
    }

    /// Stops the machines, runs a job on each disk, and starts them again.
    async fn with_disks<T: Send + 'static, J: FnOnce(&Fs) -> T + Send + 'static>(
        &self,
        jobs: Vec<(i32, J)>,
        replaces_disks: bool,
    ) -> Vec<(i32, T)> {
        let (cluster, mut results) = (&self.case.cluster, Vec::new());
        jobs.iter().for_each(|(id, _)| cluster.crash(*id, CrashKind::Process));
        self.case.sleep(3).await;
        for (id, job) in jobs {
            if replaces_disks {
                cluster.machine(id).replace_disk();
            }
            results.push((
                id,
                cluster.machine(id).restart().disk("/data".as_ref()).run_slow(job).await.unwrap(),
            ));
        }
        results.iter().for_each(|(id, _)| cluster.run(*id));
        self.case.sleep(8).await;
        results
    }

    /// The controller is restored too, so leader epochs are used again.
    async fn restore_old_disks(&mut self) {
        let back_up = |fs: &Fs| {
            let mut files = Files::new();
            let dirs = ["/data", "/other"].map(Path::new);
            dirs.into_iter().filter(|dir| fs.is_dir(dir)).for_each(|dir| read_files(fs, dir, &mut files));
            files
        };
        let machines = self.brokers().into_iter().chain([1]);
        let backups = self.with_disks(machines.map(|id| (id, back_up)).collect(), false).await;
        let in_backup = self.readable.clone();
        self.write(20, 50).await;
        self.restorable.extend(self.copied());
        self.readable = in_backup;
        // During an outage, the log grows past its old end before the leader can compare it with the manifest.
        self.case.cluster.store.set_outage((self.below(3) > 0).then_some(Outage::Rejecting));
        let restore = |files: Files| {
            move |fs: &Fs| {
                for (path, bytes) in files {
                    fs.create_dir_all(path.parent().unwrap()).unwrap();
                    fs.atomic_write(&path, &bytes).unwrap();
                }
            }
        };
        self.with_disks(backups.into_iter().map(|(id, files)| (id, restore(files))).collect(), true).await;
        // The restored controller may give a used epoch to another leader.
        self.case.admin.client.promises().leaders.clear();
        self.write(1, 60).await;
        self.case.cluster.store.end_outages();
        self.case.sleep(5).await;
        self.write(12, 30).await;
    }

    async fn start_with_empty_store(&mut self) {
        let (case, brokers) = (self.case.clone(), self.brokers());
        self.readable = &self.readable & &self.copied();
        let nothing = || brokers.iter().map(|id| (*id, |_: &Fs| ())).collect();
        brokers.iter().for_each(|id| case.cluster.use_store(*id, SimStore::new(0)));
        self.with_disks(nothing(), true).await;
        for id in &brokers {
            if case.send(case.node(*id), BatchOptions::default(), case.now_ms(), "early").await.is_ok() {
                self.readable.insert("early".to_owned());
            }
            case.cluster.use_store(*id, case.cluster.store.clone());
        }
        self.with_disks(nothing(), false).await;
    }

    /// The objects vanish while the partition is idle and the disks still have their records.
    async fn lose_objects(&mut self) {
        let case = self.case.clone();
        case.configure(&[("local.retention.bytes", "-2")]).await.unwrap();
        let start = case.offset(LATEST).await;
        self.write(30, 60).await;
        let (manifest, keys) = (case.manifest(), tiered_logs::layout().partition(case.id));
        for (at, segment) in manifest.segments_from(start).iter().enumerate() {
            let vanished = match if at == 1 { 0 } else { self.below(4) } {
                0 => vec![keys.records(&segment.name), keys.index(&segment.name)],
                1 => vec![keys.records(&segment.name)],
                2 => vec![keys.index(&segment.name)],
                _ => Vec::new(),
            };
            // A replica may have deleted the start of the first segment.
            vanished.iter().filter(|_| at > 0).for_each(|key| drop(case.cluster.store.remove(key)));
        }
        if self.below(3) == 0 {
            case.cluster.store.remove(&keys.manifest());
        }
        case.configure(&[("local.retention.bytes", "1")]).await.unwrap();
        case.sleep(10).await;
    }

    async fn check(&mut self, accident: &str) {
        let case = &self.case;
        let read = case.read(case.offset(EARLIEST).await, false).await.unwrap_or_default();
        let read: BTreeSet<String> = read.into_iter().map(|(_, value)| value).collect();
        let on_disks =
            case.written(case.offset(LATEST).await.min(case.manifest().end())..case.offset(LATEST).await);
        let mut kept = self.values_in(case.manifest().names());
        kept.extend(on_disks.into_iter().map(|(_, value)| value).chain(read.iter().cloned()));
        let deleted = self.readable.union(&self.restorable).filter(|value| !kept.contains(*value)).count();
        let errors = self.brokers().into_iter().filter_map(|id| case.replica(id).remote_status()?.error);
        let mut broken: Vec<String> = errors.map(|error| format!("tiering fails: {error}")).collect();
        for (violation, count) in [(DELETED, deleted), (UNREADABLE, self.readable.difference(&read).count())]
        {
            broken.extend((count > 0).then(|| format!("{violation}: {count} records after {accident}")));
        }
        self.findings.broken.extend(broken);
    }
}
