//! What a broker has taken for flushed must be on its disk after a crash. Clients rarely see such a loss, because the
//! other replicas supply the records.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;

use host::sim::CrashKind;
use protocol::Str;
use protocol::ids::PartitionId;
use storage::{LogCheckpoint, LogDir};

use super::Chaos;

/// The directory and the recovery point of each log.
pub(super) type FlushedLogs = Vec<(PathBuf, LogCheckpoint)>;
/// The topic and the unflushed offsets of each log.
pub(super) type UnflushedLogs = BTreeMap<PartitionId, (Str, Range<i64>)>;

impl Chaos {
    /// Empty if the machine has already crashed, possibly in the middle of a truncation.
    pub(super) fn flushed_logs(&self, id: i32) -> FlushedLogs {
        let running = self.cluster.live_brokers().remove(&id).filter(|_| self.cluster.machine(id).is_up());
        let replicas = running.into_iter().flat_map(|broker| broker.replicas.all());
        replicas
            .map(|it| (it.place().log_dir.join(format!("{}-{}", it.topic, it.id.partition)), it.checkpoint()))
            .collect()
    }

    /// Gives the models the offsets that a broker may lose with its power. They outlast a crash of the process, because
    /// the power can fail before the next process has opened the logs.
    pub(super) fn note_unflushed(&mut self, id: i32, kind: CrashKind) {
        let running = self.cluster.live_brokers().remove(&id);
        let unflushed = self.stopped.unflushed.entry(id).or_default();
        for replica in running.into_iter().flat_map(|broker| broker.replicas.all()) {
            let offsets = replica.checkpoint().recovery_point..replica.offsets().log_end.0;
            unflushed.insert(replica.id, (replica.topic.clone(), offsets));
        }
        if kind != CrashKind::Power {
            return;
        }
        for (replica, (name, offsets)) in std::mem::take(unflushed) {
            if let Some(topic) = self.topics.iter().find(|topic| name == topic.name) {
                topic.note_unflushed(replica, offsets);
            }
        }
    }

    /// The machine must be up, and its broker not started yet.
    pub(super) fn check_flushed(&self, id: i32, logs: FlushedLogs) -> Option<String> {
        self.on_disk(id, move |fs| {
            logs.iter().find_map(|(path, flushed)| {
                let log = LogDir::summarize(fs, path).ok().filter(|log| log.topic_id == flushed.topic_id)?;
                // The recovery point also passes deleted records, which need no flush.
                (log.end_offset.max(flushed.log_start_offset) < flushed.recovery_point).then(|| {
                    format!(
                        "flushed records are lost: {} on {id} is {log:?} after {flushed:?}",
                        path.display()
                    )
                })
            })
        })
    }
}
