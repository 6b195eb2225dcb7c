//! Completes the status of a round: the moves, their bytes, and when they will be done.

use std::collections::BTreeMap;

use admin::balancer::{LISTED_MAX, Maintenance, Move, MoveState};
use metadata::NO_LEADER;
use metadata::balancer::{MoveNote, Purpose, RATE};

use super::Round;
use crate::progress::Progress;
use crate::situation::{Situation, obstacle};

impl Round<'_> {
    pub(super) fn summarize(&mut self, progress: &mut Option<Progress>) {
        self.moves.sort_by_key(|(_, _, state)| *state);
        let by_receiver = self.list_moves();
        let count = |wanted| self.moves.iter().filter(|(_, _, state)| *state == wanted).count();
        let status = &mut self.decision.status;
        status.mode = self.situation.settings.mode;
        status.running = count(MoveState::Running);
        status.queued = count(MoveState::Queued);
        status.proposed = count(MoveState::Proposed);
        status.lost_replicas = self.situation.lost_replicas();
        status.bytes_left = by_receiver.as_ref().map(|bytes| bytes.values().sum());
        for (broker, left) in &self.situation.maintenance {
            status.maintenance.push(Maintenance { broker: *broker, ends_in_ms: left.as_millis() as u64 });
        }
        self.estimate_end(by_receiver.and_then(|bytes| bytes.into_values().max()), progress);
        let obstacles = &mut self.decision.status.obstacles;
        obstacles.sort_by_key(|obstacle| !obstacle.blocks_healing);
        obstacles.truncate(LISTED_MAX);
    }

    /// Returns the bytes that each broker must still copy. None if a size is unknown.
    fn list_moves(&mut self) -> Option<BTreeMap<i32, u64>> {
        let mut by_receiver = BTreeMap::new();
        let mut is_known = true;
        for (key, note, state) in &self.moves {
            let leader = self.partition(key).map_or(NO_LEADER, |partition| partition.leader);
            let left = |id| self.reports.bytes_left(key, note, leader, id);
            for id in note.receivers().filter(|_| *state != MoveState::Proposed) {
                let bytes = left(id);
                is_known &= bytes.is_some();
                *by_receiver.entry(id).or_default() += bytes.unwrap_or(0);
            }
            let listed = &mut self.decision.status.moves;
            if listed.len() < LISTED_MAX {
                let MoveNote { from, to, log_dir, reason, .. } = note.clone();
                let bytes_left = note.receivers().map(left).sum();
                listed.push(Move {
                    topic: key.0.to_string(),
                    partition: key.1,
                    from,
                    to,
                    log_dir,
                    state: *state,
                    reason,
                    bytes_left,
                });
            }
        }
        is_known.then_some(by_receiver)
    }

    fn estimate_end(&mut self, receiver_bytes_max: Option<u64>, progress: &mut Option<Progress>) {
        let Situation { settings, presence, .. } = self.situation;
        let status = &mut self.decision.status;
        let now = presence.now();
        let bytes = status.bytes_left.filter(|_| status.running > 0);
        *progress = bytes.map(|bytes| Progress::next(*progress, status.running + status.queued, bytes, now));
        let Some(progress) = progress else { return };
        if progress.stuck_for(now) < settings.observation_time() {
            let throttled_ms =
                receiver_bytes_max.map(|bytes| bytes.saturating_mul(1000) / settings.bytes_per_second);
            status.done_in_ms = throttled_ms.max(progress.done_in_ms(now));
            return;
        }
        let message = format!(
            "the moves make no progress: check the brokers that receive them, and that {RATE} exceeds the writes to their partitions"
        );
        status
            .obstacles
            .push(obstacle(message, self.notes.values().any(|note| note.purpose != Purpose::Balance)));
    }
}
