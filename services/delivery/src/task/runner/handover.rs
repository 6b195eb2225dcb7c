//! Finds the lane of a task, and divides the partitions again after a change of `tasks`.
//!
//! Each former lane repeats its open plan under its former transactional id, and is then sealed. When all are sealed for
//! the current version, lane 0 replaces them in one transaction.
//!
//! **Invariant:** a sealed lane changes only after lane 0 has the same version as its runner. Until then, lane 0 of an
//! earlier version may still replace it.

use std::time::Duration;

use wire::client::EARLIEST;

use super::Runner;
use crate::task::journal::{CommitError, Session};
use crate::task::lanes::{Lanes, Scope};
use crate::task::ledger::{Header, Input, Overflowed, Progress};
use crate::task::source::offsets_at;
use crate::task::{Step, TaskError};

const WAIT_MIN: Duration = Duration::from_millis(50);
const WAIT_MAX: Duration = Duration::from_secs(2);
const UNASSIGNED_WAIT: Duration = Duration::from_secs(60);

impl Runner {
    /// Returns when the runner has its lane.
    pub(super) async fn start(&mut self) -> Result<(), TaskError> {
        self.enter(Step::Starting);
        let mut wait = WAIT_MIN;
        loop {
            let lanes = Lanes::read(&self.task.kafka, &self.input, Scope::Overview).await?;
            lanes.check_version(self.task.version)?;
            match lanes.progress(0).map(|first| first.header) {
                None => Box::pin(self.create_lanes()).await?,
                Some(first) if first.tasks != self.input.tasks => {
                    Box::pin(self.hand_over(&lanes, &first)).await?
                }
                Some(first) => match self.own_lanes(&first).pop() {
                    Some(lane) => {
                        if self.take_lane(lane, &first).await? {
                            return self.claim().await;
                        }
                    }
                    None => {
                        self.enter(Step::Unassigned);
                        wait = UNASSIGNED_WAIT;
                    }
                },
            }
            // What a former lane has left in the status is now that of another task.
            self.stored = Progress::default();
            self.note_stored();
            self.recover();
            if self.task.definition.is_paused {
                self.enter(Step::Paused);
            }
            self.task.kafka.host.clock().sleep(wait).await;
            wait = WAIT_MAX.min(wait * 2);
        }
    }

    fn own_lanes(&self, first: &Header) -> Vec<u32> {
        let is_own = |lane: &u32| self.input.task_of(*lane, first) % self.input.tasks == self.task.index;
        (0..first.lane_count()).filter(is_own).collect()
    }

    /// False if the runner must not change the lane yet, or if `first` is outdated.
    async fn take_lane(&mut self, lane: u32, first: &Header) -> Result<bool, TaskError> {
        let Some((session, progress)) = self.load(lane, first).await? else {
            let now = Lanes::read(&self.task.kafka, &self.input, Scope::Overview).await?;
            let is_missing = now.progress(0).is_some_and(|it| it.header.has_lanes_of(first));
            return if is_missing { Err(self.missing_offsets()) } else { Ok(false) };
        };
        self.lane = lane;
        self.session = Some(session);
        self.stored = progress;
        self.note_stored();
        Ok(!self.stored.header.is_sealed || lane == 0 || first.version == self.task.version)
    }

    /// Excludes earlier versions from the lane.
    async fn claim(&mut self) -> Result<(), TaskError> {
        let mut next = self.stored.clone();
        next.header.version = self.task.version;
        next.header.is_sealed = false;
        if self.task.failover != 0 && self.task.failover != next.header.failover {
            // The lost primary may have delivered further batches, and other records under the next offsets.
            next.drop_plan(&self.task.kafka);
            next.header.failover = self.task.failover;
        }
        if next.header.mostly_rejected.is_some() || !next.header.overflowed.fields.is_empty() {
            let letters =
                Lanes::read(&self.task.kafka, &Input::letters(&self.task.definition), Scope::Overview).await;
            let letters = letters.ok().and_then(|it| it.progress(0)).unwrap_or_default().header;
            next.header.mostly_rejected.take_if(|it| it.version < letters.version);
            if next.header.overflowed.version < letters.dismissed_in {
                next.header.overflowed = Overflowed::default();
            }
        }
        if next == self.stored { self.refresh().await } else { self.commit(next, &[]).await }
    }

    async fn hand_over(&mut self, lanes: &Lanes, first: &Header) -> Result<(), TaskError> {
        let version = self.task.version;
        let is_finished = |it: &Progress| it.header.is_sealed && it.header.version == version;
        for lane in self.own_lanes(first) {
            if !self.take_lane(lane, first).await? {
                continue;
            }
            if !is_finished(&self.stored) {
                self.seal().await?;
            } else if lane == 0 && self.stored.header == *first {
                let former: Option<Vec<_>> =
                    (0..first.lane_count()).map(|it| lanes.progress(it).filter(is_finished)).collect();
                if let Some(former) = former {
                    return self.replace_lanes(lanes, former).await;
                }
            }
        }
        Ok(())
    }

    /// A paused delivery keeps its open plan.
    async fn seal(&mut self) -> Result<(), TaskError> {
        self.claim().await?;
        let drops_plan = self.function.is_some() || self.task.broken.drops_plan_in_handover;
        if !drops_plan && !self.task.definition.is_paused {
            Box::pin(self.repeat_plan()).await?;
            self.enter(Step::Starting);
        }
        let mut next = self.stored.clone();
        if drops_plan {
            next.drop_plan(&self.task.kafka);
        }
        next.header.is_sealed = true;
        if next.header.plan.is_none() { self.commit(next, &[]).await } else { Ok(()) }
    }

    async fn replace_lanes(&mut self, lanes: &Lanes, former: Vec<Progress>) -> Result<(), TaskError> {
        let mut all = self.without_offsets(lanes);
        all.header.history = self.stored.header.history;
        all.header.failover = self.stored.header.failover;
        all.header.tables = self.stored.header.tables.clone();
        for Progress { header, offsets, stops, .. } in former {
            assert!(header.plan.is_none() && header.has_lanes_of(&self.stored.header));
            all.header.time_ms_min = all.header.time_ms_min.max(header.time_ms_min);
            all.header.mostly_rejected = all.header.mostly_rejected.or(header.mostly_rejected);
            all.offsets.extend(offsets);
            all.stops.extend(stops);
        }
        let session = self.session.take().expect("the runner has taken lane 0");
        store_lanes(&session, lanes, &all, &self.input.topic).await
    }

    /// Starts a topic that has appeared since the reset, or the dead letters, at the first record. Only task 0 does
    /// that, so its transactional id excludes a second start. While it is paused, a restore may still bring offsets.
    async fn create_lanes(&mut self) -> Result<(), TaskError> {
        if self.input.is_matched && (self.task.index > 0 || self.task.definition.is_paused) {
            return Ok(());
        }
        let session = self.task.journal(&self.input.group, self.task.index).open().await?;
        let lanes = Lanes::read(&self.task.kafka, &self.input, Scope::All).await?;
        if lanes.progress(0).is_some() {
            return Ok(());
        }
        if !self.input.has_letters && (!self.input.is_matched || lanes.has_any()) {
            return Err(self.missing_offsets());
        }
        let mut all = self.without_offsets(&lanes);
        all.offsets = offsets_at(&self.task.kafka, &self.input.topic, 0..lanes.partitions, EARLIEST).await?;
        store_lanes(&session, &lanes, &all, &self.input.topic).await
    }

    fn without_offsets(&self, lanes: &Lanes) -> Progress {
        Progress::new(&self.task.kafka, &self.input, (lanes.topic_id, lanes.partitions), self.task.version)
    }
}

/// The caller reads the lanes again, and so repeats a commit that another topic has spoiled.
async fn store_lanes(
    session: &Session,
    former: &Lanes,
    all: &Progress,
    topic: &str,
) -> Result<(), TaskError> {
    let positions =
        (0..all.header.lane_count()).flat_map(|lane| former.successor(all, lane, topic)).collect();
    match session.commit(positions).await {
        Err(CommitError::Own(error)) => Err(error),
        _ => Ok(()),
    }
}
