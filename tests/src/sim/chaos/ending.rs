//! The end of a cluster's life: restarts of all nodes, first without and then with damaged files, and the deletion of
//! its topics.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::Ordering;

use host::Fs;
use host::sim::CrashKind;

use super::{Chaos, LIMIT, RECOVERY_MAX, SECOND};
use crate::random::Random;
use crate::sim::harm::{self, Files, Harm};
use crate::sim::invariants::in_sync;
use crate::sim::life;

impl Chaos {
    /// Returns the first broken promise. The writers must have ended.
    pub(super) fn check_ending(&mut self) -> Result<(), String> {
        self.audit()?;
        self.check_descriptors()?;
        for has_damage in [false, true, true] {
            let harms = self.restart_all(has_damage);
            let checked = self.audit().and_then(|()| self.check_no_alarm());
            checked.map_err(|fault| format!("{fault}, after a restart with the damage {harms:?}"))?;
        }
        self.delete_topics()?;
        self.check_descriptors()
    }

    fn audit(&mut self) -> Result<(), String> {
        let faults = self.with_whole_disks(|chaos| {
            let lacking = chaos.wait(RECOVERY_MAX, |chaos| in_sync::unready(&chaos.cluster));
            if !lacking.is_empty() {
                return vec![format!("not in sync: {lacking:?}")];
            }
            let audit = |topic: &life::Topic| {
                let audited = chaos.cluster.world.block_on(LIMIT, topic.connect().audit());
                audited.unwrap_or_else(|stuck| Err(format!("lost or unreadable: {stuck}"))).err()
            };
            chaos.topics.iter().filter_map(audit).collect()
        });
        faults.into_iter().next().map_or(Ok(()), Err)
    }

    /// No broker may report damaged records, because the run damages none.
    pub(super) fn check_no_alarm(&self) -> Result<(), String> {
        for (id, broker) in self.cluster.live_brokers() {
            for dir in broker.log_dirs.all().map(|dir| dir.files.path()) {
                if broker.replicas.damage.of(dir).found.load(Ordering::Relaxed) > 0 {
                    return Err(format!("a false alarm: {id} reports damage in {}", dir.display()));
                }
            }
        }
        Ok(())
    }

    /// Returns the damage that it has done meanwhile.
    fn restart_all(&mut self, has_damage: bool) -> Vec<String> {
        let ids: Vec<i32> = self.cluster.machines().map(|(id, _)| *id).collect();
        let is_clean = self.below(2) == 0;
        tracing::info!(is_clean, "{:?} all nodes restart", self.cluster.world.now());
        if is_clean {
            ids.iter().for_each(|id| _ = self.stop_broker(*id));
            self.wait_for_stops();
        }
        ids.iter().for_each(|id| _ = self.crash(*id, CrashKind::Process));
        self.stopped.down.clear();
        ids.iter().for_each(|id| drop(self.cluster.machine(*id).restart()));
        let mut harms = Vec::new();
        for (id, _) in self.cluster.brokers.iter().filter(|_| has_damage) {
            let random = Random::new(self.cluster.world.random());
            harms.extend(
                self.on_disk(*id, |fs| harm_each_log(fs, random)).iter().map(|harm| format!("{id}: {harm}")),
            );
        }
        ids.iter().for_each(|id| self.cluster.run(*id));
        // Retention runs in this time.
        self.let_pass(3 * SECOND);
        harms
    }

    fn on_disk<T: Send + 'static>(&self, id: i32, job: impl FnOnce(&Fs) -> T + Send + 'static) -> T {
        let disk = self.cluster.machine(id).host().disk(Path::new("/"));
        let done = self.cluster.world.block_on(LIMIT, async move { disk.run_slow(job).await });
        done.expect("the disk responds").expect("the machine is up")
    }

    fn delete_topics(&mut self) -> Result<(), String> {
        for topic in self.topics.iter().map(life::Topic::connect) {
            let deleted = self.cluster.world.block_on(LIMIT, async move { topic.delete().await });
            deleted.map_err(|stuck| format!("a topic cannot be deleted: {stuck}"))?;
        }
        let remaining = |chaos: &Chaos| {
            let logs = chaos.cluster.brokers.iter().flat_map(|(id, _)| chaos.on_disk(*id, logs_of_life));
            logs.map(|log| format!("files pile up: {log}")).collect()
        };
        self.wait(2 * RECOVERY_MAX, remaining).pop().map_or(Ok(()), Err)
    }

    fn check_descriptors(&mut self) -> Result<(), String> {
        // The bounded cache of downloaded blocks consists of such files.
        if self.cluster.is_tiered() {
            return Ok(());
        }
        let leaking = |chaos: &Chaos| {
            let machines = chaos.cluster.machines().filter(|(_, machine)| machine.open_removed_files() > 0);
            machines.map(|(id, _)| format!("descriptors pile up: {id} keeps removed files open")).collect()
        };
        self.wait(2 * RECOVERY_MAX, leaking).pop().map_or(Ok(()), Err)
    }
}

/// The directories of the topics of `life`. Stray logs are left out: the manual says that they stay.
fn logs_of_life(fs: &Fs) -> Vec<String> {
    let mut logs = Vec::new();
    for dir in ["/data", "/other"] {
        let names = fs.list(Path::new(dir)).expect("the log dir exists").into_iter();
        let of_life = names.filter(|name| life::TOPICS.iter().any(|topic| name.starts_with(topic)));
        logs.extend(of_life.filter(|name| !name.ends_with("-stray")).map(|name| format!("{dir}/{name}")));
    }
    logs
}

/// Harms all files of one type in each log, other than segments. No repair and no second copy is then needed.
fn harm_each_log(fs: &Fs, mut random: Random) -> Vec<String> {
    let mut harms = Vec::new();
    for log in logs_of_life(fs) {
        let mut files = harm::read_files(fs, Path::new(&log));
        // An empty file can only disappear, so it is chosen less often.
        files.retain(|path, content| !path.contains(".log") && (!content.is_empty() || random.once_in(4)));
        let types = BTreeSet::from_iter(files.keys().map(|path| harm::file_type(path)));
        let chosen = types.iter().nth(random.below(types.len().max(1)));
        for (path, content) in files.iter().filter(|(path, _)| Some(&harm::file_type(path)) == chosen) {
            let harm = Harm::choose(&mut random, &[(path.clone(), content.clone())].into(), &Files::new());
            harm.apply(fs);
            harms.push(format!("{:?} {path}", harm.kind));
        }
    }
    harms
}
