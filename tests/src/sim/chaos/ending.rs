//! The end of a cluster's life: restarts of all nodes, first without and then with damaged files, and the deletion of
//! its topics.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::Ordering;

use host::Fs;
use host::sim::CrashKind;
use protocol::messages::DescribeProducersRequest;
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::messages::describe_producers_response::DamagedRange;
use protocol::stored_batches::{COMPARE, VERIFY};

use super::leftovers::{Tasks, WAITING_TASKS};
use super::{Chaos, LIMIT, RECOVERY_MAX, SECOND, TOPIC};
use crate::random::Random;
use crate::sim::connections::Endpoints;
use crate::sim::harm::{self, Files, Harm};
use crate::sim::invariants::in_sync;
use crate::sim::life;

#[derive(Clone, Copy)]
enum Damage {
    None,
    DerivedFiles,
    SegmentsOf(i32),
}

impl Chaos {
    /// Returns the first broken promise. The writers must have ended.
    pub(super) fn check_ending(&mut self, first_tasks: &Tasks) -> Result<(), String> {
        self.audit()?;
        self.check_no_strays()?;
        // A restart would hide these leaks.
        self.check_tasks(first_tasks, WAITING_TASKS)?;
        self.check_deleted_segments()?;
        if !self.cluster.is_tiered() {
            self.check_descriptors()?;
        }
        let mut harms = Vec::new();
        for damage in [Damage::None, Damage::DerivedFiles, Damage::DerivedFiles] {
            harms = self.restart_all(damage, &harms);
            let checked = self.audit().and_then(|()| self.check_no_alarm());
            checked.map_err(|fault| format!("{fault}, after a restart with the damage {harms:?}"))?;
        }
        if self.cluster.brokers.len() > 1 {
            let victim = self.a_broker();
            let harms = self.restart_all(Damage::SegmentsOf(victim), &harms);
            // The manual leaves a damaged offset to the operator if only one other replica still has its record.
            if !self.verify(victim).iter().any(|found| found.detail.ends_with("has other offsets")) {
                self.audit()
                    .map_err(|fault| format!("{fault}, after a restart with the damage {harms:?}"))?;
            }
        }
        let topic_id = self.client.promises().topics[TOPIC];
        self.check_clients(topic_id).pop().map_or(Ok(()), Err)?;
        self.check_leftovers(first_tasks)
    }

    /// What `weir partition verify` does. No start reads all records.
    fn verify(&mut self, id: i32) -> Vec<DamagedRange> {
        let mut findings = Vec::new();
        self.wait(RECOVERY_MAX, |chaos| in_sync::unready(&chaos.cluster));
        let replicas =
            self.cluster.live_brokers().get(&id).map(|broker| broker.replicas.all()).unwrap_or_default();
        for replica in replicas.iter().filter(|replica| life::TOPICS.contains(&&*replica.topic)) {
            for batch_action in [VERIFY, COMPARE] {
                let topics = vec![TopicRequest {
                    name: replica.topic.clone(),
                    partition_indexes: vec![replica.id.partition],
                }];
                let request = DescribeProducersRequest {
                    topics,
                    batch_action,
                    from_offset: 0,
                    to_offset: i64::MAX,
                    ..Default::default()
                };
                let node = Endpoints::of(&self.cluster).connect().client.node(id).expect("it is a broker");
                let response = self.cluster.world.block_on(LIMIT, async move { node.call(&request).await });
                let partitions =
                    response.into_iter().flatten().flat_map(|it| it.topics).flat_map(|it| it.partitions);
                findings.extend(partitions.flat_map(|it| it.damage));
            }
        }
        tracing::debug!(?findings, "verified {id}");
        findings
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

    /// No broker may report damaged records, until the run damages some.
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
    fn restart_all(&mut self, damage: Damage, earlier: &[String]) -> Vec<String> {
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
        for (id, _) in &self.cluster.brokers {
            let mut logs = self.on_disk(*id, logs_of_life);
            match damage {
                Damage::DerivedFiles => {}
                Damage::SegmentsOf(victim) if victim == *id => {
                    // The manual says that one other replica cannot prove which records a compacted log has lost.
                    logs.retain(|log| self.replica_count(log) > 2);
                }
                _ => continue,
            }
            let random = Random::new(self.cluster.world.random());
            let prefix = format!("{id}: FlippedBit ");
            let flipped =
                Vec::from_iter(earlier.iter().filter_map(|it| it.strip_prefix(&prefix)).map(str::to_owned));
            let harm = move |fs: &Fs| match damage {
                Damage::DerivedFiles => harm_each_log(fs, &logs, &flipped, random),
                _ => harm_segments(fs, &logs, random),
            };
            harms.extend(self.on_disk(*id, harm).iter().map(|harm| format!("{id}: {harm}")));
        }
        harms.iter().for_each(|harm| tracing::debug!("harm on {harm}"));
        ids.iter().for_each(|id| self.cluster.run(*id));
        // Retention runs in this time.
        self.let_pass(3 * SECOND);
        harms
    }

    fn replica_count(&self, log: &str) -> usize {
        let logs = self.cluster.brokers.iter().flat_map(|(id, _)| self.on_disk(*id, logs_of_life));
        logs.filter(|other| Path::new(other).file_name() == Path::new(log).file_name()).count()
    }

    pub(super) fn on_disk<T: Send + 'static>(
        &self,
        id: i32,
        job: impl FnOnce(&Fs) -> T + Send + 'static,
    ) -> T {
        let disk = self.cluster.machine(id).host().disk(Path::new("/"));
        let done = self.cluster.world.block_on(LIMIT, async move { disk.run_slow(job).await });
        done.expect("the disk responds").expect("the machine is up")
    }
}

/// The directories of the topics of `life`.
fn logs_of_life(fs: &Fs) -> Vec<String> {
    let mut logs = Vec::new();
    for dir in ["/data", "/other"] {
        let names = fs.list(Path::new(dir)).expect("the log dir exists").into_iter();
        let of_life = names.filter(|name| life::TOPICS.iter().any(|topic| name.starts_with(topic)));
        logs.extend(of_life.filter(|name| !name.contains('.')).map(|name| format!("{dir}/{name}")));
    }
    logs
}

/// Harms all files of one type in each log, other than segments. No repair and no second copy is then needed.
fn harm_each_log(fs: &Fs, logs: &[String], flipped: &[String], mut random: Random) -> Vec<String> {
    let mut harms = Vec::new();
    for log in logs {
        let mut files = harm::read_files(fs, Path::new(&log));
        // An empty file can only disappear, so it is chosen less often.
        files.retain(|path, content| !path.contains(".log") && (!content.is_empty() || random.once_in(4)));
        let types = BTreeSet::from_iter(files.keys().map(|path| harm::file_type(path)));
        let chosen = types.iter().nth(random.below(types.len().max(1)));
        for (path, content) in files.iter().filter(|(path, _)| Some(&harm::file_type(path)) == chosen) {
            let harm = Harm::choose(&mut random, &[(path.clone(), content.clone())].into(), &Files::new());
            // If both fields of an entry change, it looks exactly like the entry of a lost batch.
            if path.ends_with(".timeindex") && flipped.contains(path) {
                continue;
            }
            harm.apply(fs);
            harms.push(format!("{:?} {path}", harm.kind));
        }
    }
    harms
}

/// Harms one segment of each log.
fn harm_segments(fs: &Fs, logs: &[String], mut random: Random) -> Vec<String> {
    let mut harms = Vec::new();
    for log in logs {
        let mut files = harm::read_files(fs, Path::new(&log));
        files.retain(|path, _| harm::file_type(path) == "log");
        let harm = Harm::choose(&mut random, &files, &Files::new());
        harm.apply(fs);
        harms.push(format!("{:?} {}", harm.kind, harm.path));
    }
    harms
}
