//! The fetches that a follower has in flight to one leader.
//!
//! With one at a time, a record waits up to a round trip for the next fetch. So fetches can overlap (`pace.rs`):
//! ```text
//!   fetch 1: has 10, none in flight  -->  records 10 to 13
//!   fetch 2: has 10, one in flight   -->  records 14 to 15: the leader's session knows what it has sent
//!   fetch 3: has 14, one in flight   -->  acknowledges 14, and waits for records or for the next fetch
//! ```
//! Producers at a follower wait for two responses: the records, and the high watermark. So while an urgent
//! topic gets records, the follower keeps spare fetches queued at the leader (`handlers/fetch/followers.rs`).
//!
//! **Invariant:** a fetch acknowledges only what the follower has stored. Responses are applied in order, to the
//! partitions and leader epochs of their request. Only a fetch that overlaps with no other can cause a truncation.

use std::collections::VecDeque;
use std::time::Duration;

use host::{Clock, Instant};
use protocol::ErrorCode;
use protocol::messages::FetchResponse;
use protocol::messages::fetch_response::PartitionData;
use wire::BoxFuture;
use wire::client::{CallError, Node};

use super::FetcherContext;
use super::due::DueList;
use super::fetch::{self, FetchLimits, NoResponse};
use super::pace::FetchPace;
use super::session::FetchSession;
use crate::fetch_sessions::INITIAL_EPOCH;

/// A reconnection is worth its cost only if the fetch in flight lasts for more than this many round trips.
const GRACE_ROUND_TRIPS: u32 = 10;
/// The grace period of the first fetch of a connection. It doubles for each connection that gets no response.
const FIRST_FETCH_GRACE: Duration = Duration::from_millis(500);

pub(super) struct Pipeline {
    pub(super) node: Node,
    pub(super) pace: FetchPace,
    /// The last response has referred to a batch that this broker lacks.
    pub(super) wants_bytes: bool,
    limits: FetchLimits,
    session: FetchSession,
    in_flight: VecDeque<SentFetch>,
    /// The version of the fetcher's partitions that all fetches in flight have.
    version: u64,
    /// When the next fetch is due although others are in flight.
    next_at: Option<Instant>,
    /// The shortest duration of a fetch.
    round_trip: Option<Duration>,
    /// The connections that were given up since the last response.
    abandoned: u32,
    /// The fetches in flight are queued at the leader.
    is_queued: bool,
    /// Records have arrived since the last empty response.
    wants_spares: bool,
}

struct SentFetch {
    response: BoxFuture<'static, Result<FetchResponse, CallError>>,
    session_epoch: i32,
    sent_at: Instant,
    follows_another: bool,
}

impl Pipeline {
    pub(super) fn new(node: Node, limits: FetchLimits) -> Pipeline {
        let (pace, session, in_flight) = Default::default();
        Pipeline {
            node,
            pace,
            wants_bytes: false,
            limits,
            session,
            in_flight,
            version: 0,
            next_at: None,
            round_trip: None,
            abandoned: 0,
            is_queued: false,
            wants_spares: false,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.in_flight.is_empty()
    }

    /// Whether fetches are in flight for another version of the fetcher's partitions.
    pub(super) fn is_outdated(&self, version: u64) -> bool {
        !self.is_empty() && self.version != version
    }

    /// How long the fetches in flight may continue after the partitions have changed.
    pub(super) fn grace_period(&self) -> Duration {
        match self.round_trip.filter(|_| self.abandoned == 0) {
            Some(round_trip) => GRACE_ROUND_TRIPS * round_trip,
            None => FIRST_FETCH_GRACE * (1 << self.abandoned.min(8)),
        }
    }

    /// Gives up the fetches in flight. The next one starts a new session, so the leader sends their contents again.
    pub(super) async fn restart(&mut self) {
        self.session.restart();
        if !std::mem::take(&mut self.in_flight).is_empty() {
            self.abandoned = self.abandoned.saturating_add(1);
            self.node.disconnect().await;
        }
    }

    /// Sends a fetch. Call `restart` after a failure or a cancellation.
    pub(super) async fn send(
        &mut self,
        context: &FetcherContext,
        due: &mut DueList,
    ) -> Result<(), CallError> {
        let clock = context.host.clock();
        let mut limits =
            due.next_due.map_or(self.limits, |next| self.limits.waiting_at_most(next - clock.now()));
        if self.round_trip.is_none() || self.abandoned > 0 {
            // This fetch measures the round trip, and ends by itself before a change may interrupt it.
            limits.wait = Duration::ZERO;
        }
        if let Some(newest) = self.in_flight.back() {
            self.session.continue_after(newest.session_epoch);
        } else {
            self.is_queued = due.is_urgent && limits.in_flight_max > 1;
        }
        let mut request = fetch::next_request(context, &mut self.session, due, limits);
        if limits.in_flight_max > 1 {
            request.fetches_in_flight = self.in_flight.len() as i32;
        }
        request.is_queued = self.is_queued;
        request.wants_bytes = std::mem::take(&mut self.wants_bytes);
        due.requested();
        let line = self.node.session().await?;
        let response = Box::pin(line.begin(limits.wait + limits.call_timeout, &request).await?);
        let session_epoch = request.session_epoch;
        let sent_at = clock.now();
        self.in_flight.push_back(SentFetch {
            response,
            session_epoch,
            sent_at,
            follows_another: !self.is_empty(),
        });
        self.version = due.version();
        if session_epoch == INITIAL_EPOCH {
            // The leader may now run a release that knows no overlapping fetches.
            self.pace = FetchPace::default();
            self.wants_spares = false;
        }
        // Failures and throttles change the partitions often, and each change would restart the pipeline.
        let is_throttled = context.quotas.follower.is_limited() || context.quotas.balancer.is_limited();
        self.next_at = if !due.is_steady || is_throttled || self.is_queued != due.is_urgent {
            None
        } else if self.is_queued {
            self.wants_spares.then(Instant::default)
        } else {
            self.pace.decide_next(sent_at, limits.in_flight_max)
        };
        Ok(())
    }

    /// The response to the oldest fetch, or None when another fetch is due. After a change of the partitions,
    /// no fetch is due until all have ended. Cancellation is safe.
    pub(super) async fn receive(
        &mut self,
        clock: &Clock,
        is_current: impl Fn() -> bool,
    ) -> Result<Option<FetchResponse>, NoResponse> {
        let has_room = self.in_flight.len() < self.limits.in_flight_max as usize;
        let Some(oldest) = self.in_flight.front_mut() else { return Ok(None) };
        let early = match self.next_at.filter(|_| has_room) {
            Some(next_at) => match clock.timeout_at(clock.deadline_near(next_at), &mut oldest.response).await
            {
                Err(_) if is_current() => return Ok(None),
                response => response.ok(),
            },
            None => None,
        };
        let response = match early {
            Some(response) => response,
            None => (&mut oldest.response).await,
        };
        let sent = self.in_flight.pop_front().expect("the oldest fetch has this response");
        self.accept(&sent, response?, clock.now()).map(Some)
    }

    fn accept(
        &mut self,
        sent: &SentFetch,
        response: FetchResponse,
        now: Instant,
    ) -> Result<FetchResponse, NoResponse> {
        let took = now - sent.sent_at;
        self.round_trip = Some(self.round_trip.map_or(took, |it| it.min(took)));
        self.abandoned = 0;
        let partitions = || response.responses.iter().flat_map(|topic| &topic.partitions);
        if (sent.follows_another || !self.is_empty()) && !partitions().all(continues_log) {
            return Err(NoResponse::Overlapping);
        }
        let sizes = || partitions().filter_map(|data| data.records.as_ref()).map(|records| records.len());
        let half = |limit: i32| u64::from(limit.unsigned_abs()) / 2;
        let bytes: u64 = sizes().sum();
        let is_full = bytes >= half(self.limits.max_bytes);
        // Reads that reach a limit cannot overlap, so further fetches would return nothing.
        let is_near_limit = is_full || sizes().any(|size| size >= half(self.limits.partition_max_bytes));
        if response.had_records_waiting && !is_near_limit {
            self.pace.records_waited(sent.sent_at, now);
        }
        let has_records = || bytes > 0 || partitions().any(|data| !data.references.is_empty());
        if self.is_queued && (response.responses.is_empty() || is_near_limit) {
            self.wants_spares = false;
            self.next_at = None;
        } else if self.is_queued {
            self.wants_spares |= has_records();
        }
        if self.is_empty() {
            self.session.record_response(sent.session_epoch, &response, is_full);
        } else if has_records() {
            // The next fetch acknowledges these records, and those of all responses that have arrived by then.
            self.next_at = Some(Instant::default());
        }
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None => Ok(response),
            error @ (ErrorCode::FetchSessionIdNotFound
            | ErrorCode::InvalidFetchSessionEpoch
            | ErrorCode::FetchSessionTopicIdError)
                if sent.session_epoch != INITIAL_EPOCH =>
            {
                Err(NoResponse::SessionLost(error))
            }
            error => Err(NoResponse::Refused(error)),
        }
    }
}

fn continues_log(data: &PartitionData) -> bool {
    data.error_code == ErrorCode::None.code() && data.diverging_epoch.end_offset < 0 && data.read_offset >= 0
}
