//! The status of a mirror on one broker.

use std::collections::BTreeMap;

use host::{Instant, Mutex};
use protocol::Str;
use protocol::ids::{Offset, PartitionId};
use protocol::messages::describe_log_dirs_response::{RefusedTopic, SourceStatus};

use crate::mirrors::error::SyncError;

/// The state of a mirrored partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyState {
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
            CopyState::Copying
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
    /// The time when the copy fell behind the source.
    behind_since: Option<Instant>,
    /// When the copy last received records or was caught up. None if that has not happened since this broker started to
    /// copy it.
    pub(super) current: Option<Instant>,
    /// The average of the most recently copied records.
    bytes_per_offset: f64,
}

impl CopyProgress {
    /// Estimates the bytes left to copy after the local log end `end`, from the size of recent records.
    pub fn lag_bytes(&self, end: Offset) -> f64 {
        (self.source_end.0 - end.0).max(0) as f64 * self.bytes_per_offset
    }

    pub fn behind_ms(&self, now: Instant) -> i64 {
        let behind = self.behind_since.map_or(0, |since| (now - since).as_millis());
        i64::try_from(behind).unwrap_or(i64::MAX)
    }
}

#[derive(Debug, Default)]
struct SourceCheck {
    at: Option<Instant>,
    failure: String,
    is_owner: bool,
    refused: BTreeMap<Str, String>,
    /// Why ACLs or quotas are not copied.
    access_obstacle: String,
}

#[derive(Debug, Default)]
pub(super) struct MirrorStatus {
    last_check: Mutex<SourceCheck>,
    copies: Mutex<BTreeMap<PartitionId, CopyProgress>>,
}

impl MirrorStatus {
    /// Records the result of querying the source. Only the owner knows which topics are not copied.
    pub(super) fn record_refresh(
        &self,
        at: Instant,
        found: Result<Option<BTreeMap<Str, String>>, SyncError>,
    ) {
        let mut last_check = self.last_check.lock();
        last_check.at = Some(at);
        match found {
            Ok(refused) => {
                last_check.failure.clear();
                last_check.is_owner = refused.is_some();
                last_check.refused = refused.unwrap_or_default();
            }
            Err(why) => last_check.failure = why.to_string(),
        }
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
        SourceStatus {
            name: name.clone(),
            failure: Str::from(last_check.failure.as_str()),
            is_owner: last_check.is_owner,
            checked_ms_ago: last_check
                .at
                .map_or(-1, |at| i64::try_from((now - at).as_millis()).unwrap_or(i64::MAX)),
            refused: last_check.refused.iter().map(refused).collect(),
            access_obstacle: Str::from(last_check.access_obstacle.as_str()),
            ..Default::default()
        }
    }

    pub(super) fn progress(&self, id: PartitionId) -> Option<CopyProgress> {
        self.copies.lock().get(&id).cloned()
    }

    pub(super) fn all(&self) -> BTreeMap<PartitionId, CopyProgress> {
        self.copies.lock().clone()
    }

    /// Returns true if the state changed.
    pub(super) fn set(&self, id: PartitionId, state: CopyState) -> bool {
        let unknown = CopyProgress {
            state: CopyState::Copying,
            source_end: Offset::NONE,
            behind_since: None,
            current: None,
            bytes_per_offset: 0.0,
        };
        let mut copies = self.copies.lock();
        let known = &mut copies.entry(id).or_insert(unknown).state;
        let has_changed = *known != state;
        *known = state;
        has_changed
    }

    /// Records a fetch. The source ends at `source_end` and the copy at `end`. `came` counts the bytes and offsets
    /// received.
    pub(super) fn copied(
        &self,
        id: PartitionId,
        (source_end, end): (Offset, Offset),
        came: (u64, i64),
        now: Instant,
    ) {
        let mut copies = self.copies.lock();
        let former = copies.get(&id);
        let before = former.and_then(|progress| progress.behind_since);
        let behind_since = (end < source_end).then(|| before.unwrap_or(now));
        let bytes_per_offset = match came {
            (bytes, offsets @ 1..) => bytes as f64 / offsets as f64,
            _ => former.map_or(0.0, |progress| progress.bytes_per_offset),
        };
        // Copying continues while producers are paused, and a response can arrive after the copy was frozen.
        let state = match former.map(|progress| &progress.state) {
            Some(state @ (CopyState::Held | CopyState::Frozen)) => state.clone(),
            _ => CopyState::Copying,
        };
        let is_current = behind_since.is_none() || came.1 > 0;
        let current = if is_current { Some(now) } else { former.and_then(|progress| progress.current) };
        copies.insert(id, CopyProgress { state, source_end, behind_since, current, bytes_per_offset });
    }

    /// The source reported no change for this copy.
    pub(super) fn unchanged(&self, id: PartitionId, now: Instant) {
        if let Some(progress) = self.copies.lock().get_mut(&id)
            && progress.behind_since.is_none()
            && progress.current.is_some()
        {
            progress.current = Some(now);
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
