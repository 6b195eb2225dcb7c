//! The status of a mirror on one broker.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use host::{Instant, Mutex};
use metadata::mirrors::STALE_AFTER_MS;
use metadata::pair::objects::{Key, Kind};
use protocol::Str;
use protocol::ids::{Offset, PartitionId};
use protocol::messages::describe_log_dirs_response::{RefusedTopic, SourceStatus};

use crate::error::SyncError;
use crate::group_progress::GroupOffsets;

/// A standby does not report shorter failures, such as those while a coordinator loads.
const FAILURE_TIME_MIN: Duration = Duration::from_secs(5);
const LISTED_OBJECTS_MAX: usize = 20;

/// The state of a mirrored partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyState {
    /// The mirror is paused, or has not fetched since its settings changed.
    Idle,
    /// The copy is receiving records or has caught up.
    Copying,
    /// Blocked by a problem that is temporary or that an operator can fix. The mirror retries.
    Waiting(String),
    /// The source's log does not continue the local log.
    Diverged(String),
    /// Producers are paused, and no forwarded records are in flight.
    Held,
    /// Copying has stopped for a cut-over, and can still resume.
    Frozen,
    /// Complete, and about to become an ordinary topic.
    Ended,
    /// Suspended because the topic has moved back to the source.
    Returned,
}

impl CopyState {
    pub fn name(&self) -> &'static str {
        match self {
            CopyState::Idle => "",
            CopyState::Copying => "copying",
            CopyState::Waiting(_) => "waiting",
            CopyState::Diverged(_) => "diverged",
            CopyState::Held => "held",
            CopyState::Frozen => "frozen",
            CopyState::Ended => "ended",
            CopyState::Returned => "returned",
        }
    }

    /// A message that explains why the copy is blocked; empty if it is not.
    pub fn obstacle(&self) -> &str {
        match self {
            CopyState::Idle
            | CopyState::Copying
            | CopyState::Held
            | CopyState::Frozen
            | CopyState::Ended
            | CopyState::Returned => "",
            CopyState::Waiting(why) | CopyState::Diverged(why) => why,
        }
    }
}

/// The progress of a mirrored partition.
#[derive(Clone, Debug)]
pub struct CopyProgress {
    pub state: CopyState,
    /// The source's readable end offset at the last fetch; -1 if unknown.
    pub source_end: Offset,
    /// The copy has all records that the source had at this time. None if no such time is known.
    complete_at: Option<Instant>,
    /// An end of the source that the copy has yet to reach, and its time. None if the copy has caught up.
    goal: Option<(Offset, Instant)>,
    /// Whether `behind_ms` includes the time of a running fetch.
    is_exact: bool,
    /// From the request to the response of the last fetch in which the copy received records or was caught up. None if
    /// that has not happened since this broker started to copy it.
    pub(super) current: Option<Range<Instant>>,
    /// The average of the most recently copied records.
    bytes_per_offset: f64,
    /// Whether this broker has fetched the first records of the copy.
    has_begun_here: bool,
    /// How often the copy was emptied since it last caught up.
    restarts: u32,
}

impl CopyProgress {
    /// Estimates the bytes left to copy after the local log end `end`, from the size of recent records.
    pub fn lag_bytes(&self, end: Offset) -> f64 {
        (self.source_end.0 - end.0).max(0) as f64 * self.bytes_per_offset
    }

    /// The age of the newest moment at which the copy was complete. None if it is unknown.
    pub fn possible_loss_ms(&self, now: Instant) -> Option<i64> {
        match self.state {
            CopyState::Ended | CopyState::Returned => Some(0),
            _ => self.complete_at.map(|at| age_ms(at, now)),
        }
    }

    /// An offset from which the copy that ends at `end` lacks records, and a time before which none of them was written.
    pub(super) fn new_records(&self, end: Offset) -> Option<(Offset, Instant)> {
        self.complete_at.map(|at| (end, at)).or(self.goal)
    }

    /// Whether the copy has lagged for an unknown time, because it was another leader's, or because this broker has restarted.
    pub(super) fn is_taken_over(&self) -> bool {
        !self.has_begun_here && self.complete_at.is_none()
    }

    /// Whether the source has just confirmed that the copy has all records.
    pub fn is_caught_up(&self, now: Instant) -> bool {
        self.goal.is_none()
            && self.state != CopyState::Idle
            && self.state.obstacle().is_empty()
            && self.possible_loss_ms(now).is_some_and(|ms| ms <= STALE_AFTER_MS)
    }

    /// Like `possible_loss_ms`, with -1 if it is unknown. Outside a pair, it is 0 while the copy is caught up.
    pub fn behind_ms(&self, now: Instant) -> i64 {
        if !self.is_exact && self.is_caught_up(now) { 0 } else { self.possible_loss_ms(now).unwrap_or(-1) }
    }
}

pub(super) fn age_ms(at: Instant, now: Instant) -> i64 {
    i64::try_from(now.saturating_since(at).as_millis()).unwrap_or(i64::MAX)
}

/// The time of the first of consecutive failures, and the message of the last.
#[derive(Debug, Default)]
struct Failures(Option<(Instant, String)>);

impl Failures {
    fn record(&mut self, error: Option<&SyncError>, now: Instant) {
        let since = self.0.as_ref().map_or(now, |(since, _)| *since);
        self.0 = error.map(|error| (since, error.to_string()));
    }

    fn lasting(&self, now: Instant) -> Option<&str> {
        self.0
            .as_ref()
            .filter(|(since, _)| now.saturating_since(*since) >= FAILURE_TIME_MIN)
            .map(|(_, why)| why.as_str())
    }
}

#[derive(Debug, Default)]
struct SourceCheck {
    at: Option<Instant>,
    failure: String,
    is_owner: bool,
    refused: BTreeMap<Str, String>,
    /// Why ACLs, quotas or the objects of a pair are not copied, one in each line.
    access_obstacle: String,
    objects: Failures,
    positions: Failures,
}

#[derive(Debug)]
pub(super) struct MirrorStatus {
    is_paired: bool,
    pub(super) started: Instant,
    last_check: Mutex<SourceCheck>,
    copies: Mutex<BTreeMap<PartitionId, CopyProgress>>,
    pub(super) groups: Arc<GroupOffsets>,
}

impl MirrorStatus {
    /// Keeps what `former` knows about the loss, which continues to grow in a paused mirror, and about groups.
    pub(super) fn new(is_paired: bool, former: Option<&MirrorStatus>, now: Instant) -> MirrorStatus {
        let mut copies = former.map(MirrorStatus::all).unwrap_or_default();
        for progress in copies.values_mut() {
            progress.state = CopyState::Idle;
            progress.restarts = 0;
            // A standby's log continues after a pause, and its primary has kept the tombstones.
            progress.current.take_if(|_| !is_paired);
        }
        let started = former.map_or(now, |former| former.started);
        let groups = former.map(|former| Arc::clone(&former.groups)).unwrap_or_default();
        MirrorStatus { is_paired, started, last_check: Mutex::default(), copies: Mutex::new(copies), groups }
    }

    /// Records the result of querying the source. Only the owner knows which topics are not copied.
    pub(super) fn record_refresh(
        &self,
        at: Instant,
        found: Result<Option<BTreeMap<Str, String>>, SyncError>,
    ) {
        let mut last_check = self.last_check.lock();
        last_check.at = Some(at);
        match found {
            Ok(_) if self.is_paired => last_check.failure.clear(),
            Ok(refused) => {
                last_check.failure.clear();
                last_check.is_owner = refused.is_some();
                last_check.refused = refused.unwrap_or_default();
            }
            Err(why) => last_check.failure = why.to_string(),
        }
    }

    /// Records a pass of a standby's owner, and the objects that are missing after it.
    pub(super) fn record_objects(
        &self,
        error: Option<&SyncError>,
        missing: Vec<(Key, String)>,
        now: Instant,
    ) {
        let (topics, others): (Vec<_>, Vec<_>) =
            missing.into_iter().partition(|(key, _)| key.kind == Kind::Topic);
        let mut lines: Vec<_> = others
            .iter()
            .take(LISTED_OBJECTS_MAX)
            .map(|(key, why)| format!("{key} is not copied: {why}"))
            .collect();
        if others.len() > LISTED_OBJECTS_MAX {
            lines.push(format!("{} further objects are not copied", others.len() - LISTED_OBJECTS_MAX));
        }
        let mut last_check = self.last_check.lock();
        last_check.objects.record(error, now);
        last_check.is_owner |= error.is_none();
        last_check.refused = topics.into_iter().map(|(key, why)| (Str::from(key.name), why)).collect();
        last_check.access_obstacle = lines.join("\n");
    }

    /// Another broker is the owner.
    pub(super) fn forget_objects(&self, now: Instant) {
        self.record_objects(None, Vec::new(), now);
        self.last_check.lock().is_owner = false;
    }

    pub(super) fn record_positions(&self, error: Option<&SyncError>, now: Instant) {
        self.last_check.lock().positions.record(error, now);
    }

    pub(super) fn set_access_obstacle(&self, obstacle: String) {
        self.last_check.lock().access_obstacle = obstacle;
    }

    pub(super) fn source_status(&self, name: &Str, now: Instant) -> SourceStatus {
        let last_check = self.last_check.lock();
        let refused = |(topic, reason): (&Str, &String)| RefusedTopic {
            topic: topic.clone(),
            reason: Str::from(reason.as_str()),
            ..Default::default()
        };
        let failure = Some(last_check.failure.as_str())
            .filter(|why| !why.is_empty())
            .or(last_check.objects.lasting(now));
        let positions = last_check
            .positions
            .lasting(now)
            .filter(|_| failure.is_none())
            .map(|why| format!("group offsets are not current: {why}"));
        let obstacles: Vec<&str> = last_check.access_obstacle.lines().chain(positions.as_deref()).collect();
        SourceStatus {
            name: name.clone(),
            failure: Str::from(failure.unwrap_or_default()),
            is_owner: last_check.is_owner,
            checked_ms_ago: last_check.at.map_or(-1, |at| age_ms(at, now)),
            refused: last_check.refused.iter().map(refused).collect(),
            access_obstacle: Str::from(obstacles.join("\n")),
            ..Default::default()
        }
    }

    pub(super) fn progress(&self, id: PartitionId) -> Option<CopyProgress> {
        self.copies.lock().get(&id).cloned()
    }

    pub(super) fn all(&self) -> BTreeMap<PartitionId, CopyProgress> {
        self.copies.lock().clone()
    }

    fn unknown(&self) -> CopyProgress {
        CopyProgress {
            state: CopyState::Copying,
            source_end: Offset::NONE,
            complete_at: None,
            goal: None,
            is_exact: self.is_paired,
            current: None,
            bytes_per_offset: 0.0,
            has_begun_here: false,
            restarts: 0,
        }
    }

    /// Returns true if the state changed.
    pub(super) fn set(&self, id: PartitionId, state: CopyState) -> bool {
        let mut copies = self.copies.lock();
        let known = &mut copies.entry(id).or_insert_with(|| self.unknown()).state;
        let has_changed = *known != state;
        *known = state;
        has_changed
    }

    pub(super) fn note_beginning(&self, id: PartitionId) {
        self.copies.lock().entry(id).or_insert_with(|| self.unknown()).has_begun_here = true;
    }

    /// Forgets the progress of a copy that was emptied. Returns its earlier restarts since it last caught up.
    pub(super) fn begin_again(&self, id: PartitionId) -> u32 {
        let mut copies = self.copies.lock();
        let progress = copies.entry(id).or_insert_with(|| self.unknown());
        (progress.goal, progress.complete_at) = (None, None);
        progress.restarts += 1;
        progress.restarts - 1
    }

    /// Records a fetch. The source ends at `source_end` and the copy at `end`. `came` counts the bytes and offsets
    /// received.
    pub(super) fn copied(
        &self,
        id: PartitionId,
        (source_end, end): (Offset, Offset),
        came: (u64, i64),
        requested_at: Instant,
        now: Instant,
    ) {
        let mut copies = self.copies.lock();
        let progress = copies.entry(id).or_insert_with(|| self.unknown());
        progress.source_end = source_end;
        if end >= source_end {
            progress.goal = None;
            progress.complete_at = Some(requested_at);
            progress.restarts = 0;
        } else {
            let reached = progress.goal.take_if(|(goal, _)| end >= *goal);
            progress.complete_at = reached.map(|(_, at)| at).or(progress.complete_at);
            progress.goal.get_or_insert((source_end, requested_at));
        }
        if let (bytes, offsets @ 1..) = came {
            progress.bytes_per_offset = bytes as f64 / offsets as f64;
        }
        // Copying continues while producers are paused, and a response can arrive after the copy was frozen.
        if !matches!(progress.state, CopyState::Held | CopyState::Frozen) {
            progress.state = CopyState::Copying;
        }
        if progress.goal.is_none() || came.1 > 0 {
            progress.current = Some(requested_at..now);
        }
    }

    /// The source reported no change for this copy.
    pub(super) fn unchanged(&self, id: PartitionId, requested_at: Instant, now: Instant) {
        if let Some(progress) = self.copies.lock().get_mut(&id)
            && progress.goal.is_none()
            && progress.current.is_some()
        {
            progress.complete_at = Some(requested_at);
            progress.current = Some(requested_at..now);
        }
    }

    /// Records that producers are no longer paused.
    pub(super) fn resume(&self, id: PartitionId) {
        if let Some(progress) = self.copies.lock().get_mut(&id)
            && matches!(progress.state, CopyState::Held | CopyState::Frozen)
        {
            progress.state = CopyState::Copying;
        }
    }

    pub(super) fn retain(&self, is_led: impl Fn(PartitionId) -> bool) {
        self.copies.lock().retain(|id, _| is_led(*id));
    }
}

#[cfg(test)]
mod tests {
    use protocol::Uuid;

    use super::*;

    const ID: PartitionId = PartitionId { topic_id: Uuid(7), partition: 0 };

    fn at(seconds: u64) -> Instant {
        Instant::default() + Duration::from_secs(seconds)
    }

    fn behind_ms(status: &MirrorStatus, seconds: u64) -> i64 {
        status.progress(ID).unwrap().behind_ms(at(seconds))
    }

    #[test]
    fn the_loss_grows_from_the_last_contact_also_in_a_paused_mirror() {
        let status = MirrorStatus::new(false, None, at(0));
        status.copied(ID, (Offset(5), Offset(5)), (0, 0), at(1), at(2));
        assert_eq!(behind_ms(&status, 2), 0);
        status.unchanged(ID, at(10), at(11));
        assert_eq!(behind_ms(&status, 30), 20_000);
        assert_eq!(behind_ms(&MirrorStatus::new(false, Some(&status), at(11)), 12), 2_000);
    }

    #[test]
    fn restarts_count_until_the_copy_has_caught_up() {
        let status = MirrorStatus::new(false, None, at(0));
        let attempt = |end| {
            status.copied(ID, (Offset(10), Offset(end)), (1, 1), at(1), at(1));
            status.begin_again(ID)
        };
        assert_eq!([attempt(5), attempt(5), attempt(10), attempt(5)], [0, 1, 0, 1]);
    }

    #[test]
    fn the_loss_of_a_lagging_copy_is_the_age_of_the_last_end_that_it_has_reached() {
        let status = MirrorStatus::new(true, None, at(0));
        let fetch = |source_end, end, seconds| {
            status.copied(ID, (Offset(source_end), Offset(end)), (1, 1), at(seconds), at(seconds));
            behind_ms(&status, seconds)
        };
        assert_eq!(
            [fetch(10, 5, 1), fetch(20, 10, 2), fetch(30, 15, 3), fetch(40, 25, 4)],
            [-1, 1_000, 2_000, 2_000]
        );
    }
}
