//! Ends the retries of a destination after `error.retry.time`, and those of a function after `transform.retry.time`.

use std::time::Duration;

use host::Host;

use crate::batch::{Batch, Record};
use crate::destination::{Destination, Failure, Rejection};
use crate::destinations::payload::batch_id;

/// The start of the reason if a whole batch is left out.
pub(crate) const BATCH_EXPIRED: &str = "the batch was not delivered within error.retry.time";

pub(crate) struct RetryLimit {
    host: Host,
    time_ms: i64,
    /// The id of the last batch that has failed, and the end of its retries.
    deadline: Option<(u128, i64)>,
    /// When records were last rejected, unless a whole batch was delivered since.
    expired_ms: Option<i64>,
}

impl RetryLimit {
    pub(crate) fn new(host: &Host, time: Duration) -> RetryLimit {
        RetryLimit { host: host.clone(), time_ms: time.as_millis() as i64, deadline: None, expired_ms: None }
    }

    /// After the deadline, each remaining request of the batch gets one attempt.
    pub(super) async fn write(
        &mut self,
        destination: &mut dyn Destination,
        batch: &Batch,
    ) -> Result<Vec<Rejection>, Failure> {
        let mut has_expired = false;
        let rejections = loop {
            let failure = match destination.write(batch).await {
                Ok(rejections) => break rejections,
                Err(failure @ Failure::Behind(..)) => return Err(failure),
                Err(failure) => failure,
            };
            self.expire(batch_id(&batch.plan), &batch.records, &failure)?;
            has_expired = true;
            let reason = format!("the record was not delivered within error.retry.time: {failure}");
            if !destination.reject_request(&reason) {
                break Rejection::of_all(batch, &format!("{BATCH_EXPIRED}: {failure}"));
            }
        };
        if !has_expired {
            self.note_success();
        }
        Ok(rejections)
    }

    pub(crate) fn note_success(&mut self) {
        self.deadline = None;
        self.expired_ms = None;
    }

    /// Returns the failure while the records with this id have time left.
    pub(crate) fn expire(&mut self, id: u128, records: &[Record], failure: &Failure) -> Result<(), Failure> {
        let now_ms = self.host.clock().wall_ms();
        if let Ok(left_ms @ 1..) = u64::try_from(self.deadline_ms(id, records, now_ms) - now_ms) {
            return Err(match failure.clone() {
                Failure::Throttled(why, wait) => {
                    Failure::Throttled(why, wait.min(Duration::from_millis(left_ms)))
                }
                failure => failure,
            });
        }
        self.expired_ms = Some(now_ms);
        Ok(())
    }

    /// The wait behind a rejected batch counts. Otherwise a long outage would move only one batch in each period, and
    /// retention would delete the others.
    fn deadline_ms(&mut self, id: u128, records: &[Record], now_ms: i64) -> i64 {
        self.deadline.take_if(|(known, _)| *known != id);
        let newest_ms = records.iter().map(|record| record.timestamp_ms).max();
        let start_ms = newest_ms.filter(|ms| *ms >= 0 && Some(*ms) <= self.expired_ms).unwrap_or(now_ms);
        self.deadline.get_or_insert((id, start_ms + self.time_ms)).1
    }
}
