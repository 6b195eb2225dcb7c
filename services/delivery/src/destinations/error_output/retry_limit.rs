//! The setting `error.retry.time`: rejects the records that a destination has not taken in time.

use std::time::Duration;

use host::Host;

use crate::batch::Batch;
use crate::destination::{Destination, Failure, Rejection};
use crate::destinations::payload::batch_id;

pub(super) struct RetryLimit {
    host: Host,
    time_ms: i64,
    /// The id of the last batch that has failed, and the end of its retries.
    deadline: Option<(u128, i64)>,
    /// When records were last rejected, unless a whole batch was delivered since.
    expired_ms: Option<i64>,
}

impl RetryLimit {
    pub(super) fn new(host: &Host, time: Duration) -> RetryLimit {
        RetryLimit { host: host.clone(), time_ms: time.as_millis() as i64, deadline: None, expired_ms: None }
    }

    /// After the deadline, each remaining request of the batch gets one attempt.
    pub(super) async fn write(
        &mut self,
        destination: &mut dyn Destination,
        batch: &Batch,
    ) -> Result<Vec<Rejection>, Failure> {
        let mut expired_ms = None;
        let rejections = loop {
            let failure = match destination.write(batch).await {
                Ok(rejections) => break rejections,
                Err(failure) => failure,
            };
            let now_ms = self.host.clock().wall_ms();
            if let Ok(left_ms @ 1..) = u64::try_from(self.deadline_ms(batch, now_ms) - now_ms) {
                return Err(match failure {
                    Failure::Throttled(why, wait) => {
                        Failure::Throttled(why, wait.min(Duration::from_millis(left_ms)))
                    }
                    failure => failure,
                });
            }
            expired_ms = Some(now_ms);
            let reason = format!("the record was not delivered within error.retry.time: {failure}");
            if !destination.reject_request(&reason) {
                break Rejection::of_all(batch, &reason);
            }
        };
        self.expired_ms = expired_ms;
        Ok(rejections)
    }

    /// The wait behind a rejected batch counts. Otherwise a long outage would move only one batch in each period, and
    /// retention would delete the others.
    fn deadline_ms(&mut self, batch: &Batch, now_ms: i64) -> i64 {
        let id = batch_id(&batch.plan);
        self.deadline.take_if(|(known, _)| *known != id);
        let newest_ms = batch.records.iter().map(|record| record.timestamp_ms).max();
        let start_ms = newest_ms.filter(|ms| *ms >= 0 && Some(*ms) <= self.expired_ms).unwrap_or(now_ms);
        self.deadline.get_or_insert((id, start_ms + self.time_ms)).1
    }
}
