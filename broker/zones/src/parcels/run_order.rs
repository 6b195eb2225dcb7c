//! Keeps the runs of one queue in order at the leader, although their calls overlap and use several connections.
//!
//! **Invariant:** a run is appended only after the one that it follows. Forgetting a run is safe: the entry resends.

use std::collections::BTreeMap;
use std::time::Duration;

use host::{Clock, Mutex};
use protocol::messages::envelope_request::CarriedRun;
use tokio::sync::oneshot;

/// The earlier call may be lost, or may have gone to another leader.
const WAIT_MAX: Duration = Duration::from_millis(500);
const RUNS_PER_GENERATION: usize = 8192;

enum RunProgress {
    Awaited(oneshot::Sender<bool>),
    Ended { may_continue: bool },
}

/// The runs by their ids, in a young and an old generation.
#[derive(Default)]
pub struct RunOrder(Mutex<[BTreeMap<i64, RunProgress>; 2]>);

impl RunOrder {
    /// Waits for the predecessors of a call's runs. If it returns false, the caller must append none of them.
    pub async fn may_append(&self, clock: &Clock, runs: &[CarriedRun]) -> bool {
        let deadline = clock.now() + WAIT_MAX;
        for run in runs {
            if run.follows == 0 {
                continue;
            }
            let (sender, ended) = oneshot::channel();
            self.record(run.follows, RunProgress::Awaited(sender));
            if !matches!(clock.timeout_at(deadline, ended).await, Ok(Ok(true))) {
                runs.iter().for_each(|run| self.end(run, false));
                return false;
            }
        }
        true
    }

    pub fn end(&self, run: &CarriedRun, may_continue: bool) {
        if run.id != 0 {
            self.record(run.id, RunProgress::Ended { may_continue });
        }
    }

    fn record(&self, id: i64, progress: RunProgress) {
        let [young, old] = &mut *self.0.lock();
        match (young.remove(&id).or_else(|| old.remove(&id)), progress) {
            (Some(RunProgress::Awaited(next)), RunProgress::Ended { may_continue })
            | (Some(RunProgress::Ended { may_continue }), RunProgress::Awaited(next)) => {
                _ = next.send(may_continue)
            }
            (_, progress) => _ = young.insert(id, progress),
        }
        if young.len() >= RUNS_PER_GENERATION {
            *old = std::mem::take(young);
        }
    }
}
