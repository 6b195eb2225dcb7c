//! Acquires records from the queues of a session within one budget, and waits if there are none.

use std::sync::Arc;
use std::time::Duration;

use coordinator::share_partition::{DeliverySettings, Demand};
use host::{Clock, Instant};
use protocol::{ErrorCode, bounds};
use replica::partition::read_set::Budget;
use replica::partition::waiters::Parked;

use super::queue::Request;
use super::{Delivered, Queue, ShareSession};

/// One partition of a fetch, and its result.
pub struct ShareSource {
    pub queue: Arc<Queue>,
    /// No response in the session has reported the partition since it was added or failed.
    pub is_new: bool,
    pub result: Result<Delivered, ErrorCode>,
}

pub struct ShareRead<'a> {
    pub clock: &'a Clock,
    pub session: &'a ShareSession,
    pub settings: &'a DeliverySettings,
    pub demand: Demand,
    pub budget: Budget,
    pub arrived: Instant,
    pub deadline: Instant,
}

impl ShareRead<'_> {
    /// If the future is dropped, acquired records stay locked until their time-out or the end of the session.
    pub async fn run(&self, sources: &mut [ShareSource]) {
        if self.has_enough_bytes(sources).await && self.acquire(sources).await {
            return;
        }
        loop {
            // Parking comes before the attempt, so that no change after the attempt is missed.
            let parked = Parked::new(0);
            let _places: Vec<_> =
                open(sources).filter_map(|source| source.queue.park(&parked, self.settings)).collect();
            let is_last = self.clock.now() >= self.deadline;
            let mut retry_at = self.deadline;
            if is_last || self.has_enough_bytes(sources).await {
                if self.acquire(sources).await || is_last {
                    return;
                }
                if let Some(ms) =
                    open(sources).filter_map(|source| source.queue.retry_in_ms(&self.request())).min()
                {
                    let wait = Duration::from_millis(ms.max(1) as u64).min(bounds::CLIENT_WAIT_MAX);
                    retry_at = retry_at.min(self.clock.now() + wait);
                }
            }
            // The time-out and the wake-up lead to the same attempt.
            let _ = self.clock.timeout_at(retry_at, parked.woken()).await;
        }
    }

    fn request(&self) -> Request<'_> {
        Request {
            member_id: &self.session.member.member_id,
            settings: self.settings,
            arrived: self.arrived,
            demand: self.demand,
            bytes_max: self.budget.bytes_max,
            at_least_one: true,
        }
    }

    /// Whether `min_bytes` are available. Also true after an error, which `acquire` then reports.
    async fn has_enough_bytes(&self, sources: &[ShareSource]) -> bool {
        if self.budget.bytes_min <= 1 || open(sources).next().is_none() {
            return true;
        }
        let request = self.request();
        let mut bytes = 0;
        for ShareSource { queue, is_new, result } in sources {
            if result.is_ok() && bytes < self.budget.bytes_min {
                queue.request_lease(&request, *is_new);
                bytes += queue.available_bytes(&request).await.unwrap_or(self.budget.bytes_min);
            }
        }
        bytes >= self.budget.bytes_min
    }

    /// Tries each source once. Returns whether the response must be sent now.
    async fn acquire(&self, sources: &mut [ShareSource]) -> bool {
        let mut request = self.request();
        let mut has_lost_leadership = false;
        // Requesting all leases first lets their writes share requests.
        for source in open(sources) {
            source.queue.request_lease(&request, source.is_new);
        }
        for ShareSource { queue, is_new, result } in &mut *sources {
            if result.is_err() {
                continue;
            }
            queue.wait_for_lease(&request, *is_new).await;
            if self.session.is_closed() {
                return true;
            }
            *result = queue.acquire(&request).await;
            has_lost_leadership |= matches!(result, Err(ErrorCode::NotLeaderOrFollower));
            let Ok(Delivered { acquired, records }) = &*result else { continue };
            request.demand.records_max -=
                acquired.iter().map(|range| range.offsets.end - range.offsets.start).sum::<i64>();
            request.bytes_max = request.bytes_max.saturating_sub(records.len());
            request.at_least_one &= acquired.is_empty();
            // A poison record must not use up the deliveries of records in other partitions either.
            let is_isolated =
                acquired.first().is_some_and(|range| self.settings.isolates(range.delivery_count - 1));
            let is_full = request.demand.records_max <= 0 || request.bytes_max == 0;
            if is_isolated || (is_full && !request.at_least_one) {
                break;
            }
        }
        let has_records = !request.at_least_one;
        has_records || has_lost_leadership || open(sources).next().is_none()
    }
}

/// The sources that have not failed.
fn open(sources: &[ShareSource]) -> impl Iterator<Item = &ShareSource> {
    sources.iter().filter(|source| source.result.is_ok())
}
