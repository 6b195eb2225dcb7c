//! The batches that wait at their entry, in one queue for each connection and partition.
//!
//! **Invariant:** the leader appends the runs of a queue in order. If the producer will retry a batch, the later ones fail
//! too. They could otherwise overtake it, because a producer that the leader does not know may start at any sequence.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use host::{Entropy, Instant};
use protocol::batch::BatchHeader;
use protocol::ids::PartitionId;
use protocol::messages::envelope_request::CarriedBatch;
use protocol::messages::envelope_response::AppendResult;
use protocol::{ErrorCode, Str};
use settings::broken::Broken;
use tokio::sync::oneshot;
use wire::Context;

use super::BatchContents;
use super::Carried;

/// A run and a call get no further batches when they have this size.
pub(super) const CALL_BYTES: usize = 2 << 20;

/// What the leader needs to verify a transactional batch.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Transaction {
    pub id: Str,
    pub producer: (i64, i16),
    pub produce_version: i16,
}

/// How long batches may arrive that the producer sent before it learned of a failure.
const FAILURE_AGE_MAX: Duration = Duration::from_secs(2);
/// The overlapping calls of one queue. An idempotent producer has at most as many requests in flight.
const CALLS_MAX: usize = 5;

/// Each listener numbers its own connections.
pub(super) type ConnectionKey = (u64, Str);
pub(super) type QueueKey = (ConnectionKey, PartitionId);

pub(super) fn connection_key(cx: &Context) -> ConnectionKey {
    (cx.connection_id(), cx.listener().name.clone())
}

pub fn failure(error: ErrorCode, message: &'static str) -> AppendResult {
    AppendResult { error_code: error.code(), error_message: Str::from_static(message), ..Default::default() }
}

/// The result of a batch behind a failed one. All producers retry after this error, and know that nothing was written.
pub fn after_failure() -> AppendResult {
    failure(ErrorCode::NotEnoughReplicas, "an earlier batch for this partition has failed")
}

/// FENCED_LEADER_EPOCH reports a closed shard of a stream, to which the batch is not sent again.
pub fn fails_later_batches(result: &AppendResult) -> bool {
    let error = ErrorCode::from_code(result.error_code);
    error.is_retriable() && error != ErrorCode::FencedLeaderEpoch
}

/// The sender of a batch. The batch counts in `Peer::queued_batches` until it has a result.
pub(super) struct Producer {
    cx: Context,
    disconnects_on_error: bool,
    result: oneshot::Sender<AppendResult>,
}

impl Producer {
    pub(super) fn new(
        cx: &Context,
        disconnects_on_error: bool,
    ) -> (Producer, oneshot::Receiver<AppendResult>) {
        let (result, receiver) = oneshot::channel();
        cx.peer().queued_batches.fetch_add(1, Ordering::Relaxed);
        (Producer { cx: cx.clone(), disconnects_on_error, result }, receiver)
    }

    pub(super) fn respond(self, result: AppendResult) {
        if self.disconnects_on_error && result.error_code != ErrorCode::None.code() {
            self.cx.disconnect();
        }
        self.cx.peer().queued_batches.fetch_sub(1, Ordering::Release);
        // The producer may have stopped waiting.
        let _ = self.result.send(result);
    }
}

pub(super) struct Queued {
    pub(super) contents: Arc<BatchContents>,
    pub(super) conditions: CarriedBatch,
    pub(super) transaction: Option<Transaction>,
    pub(super) producer: Producer,
    /// The leader has returned the batch, for example because it has lost its download.
    pub(super) is_resent: bool,
}

/// Consecutive batches of one queue and one transaction. It is not empty.
pub(super) struct Run {
    pub(super) batches: Vec<Queued>,
    /// As in `CarriedRun`. Only direct batches have them, because the others have already waited much longer than a call.
    pub(super) id: i64,
    pub(super) follows: i64,
    number: u64,
}

#[derive(Default)]
struct BatchQueue {
    batches: VecDeque<Queued>,
    calls: usize,
    last_id: i64,
    last_number: u64,
    /// The runs that have failed or must be sent again, by number. They wait until all calls have ended.
    returned: BTreeMap<u64, (Vec<Queued>, Vec<AppendResult>)>,
    /// The batch of an idempotent producer whose retry must come next, and when it failed.
    failed: Option<(BatchHeader, Instant)>,
}

impl BatchQueue {
    fn is_unused(&self) -> bool {
        self.batches.is_empty() && self.calls == 0 && self.failed.is_none()
    }

    fn take_run(&mut self, entropy: &Entropy) -> Option<Run> {
        let first = self.batches.front()?;
        let is_direct = first.contents.delivered.get()?.is_none() && !first.is_resent;
        let may_overlap =
            is_direct && self.last_id != 0 && self.calls < CALLS_MAX && self.returned.is_empty();
        if self.calls > 0 && !may_overlap {
            return None;
        }
        let mut run = Vec::<Queued>::new();
        let mut bytes = 0;
        while bytes < CALL_BYTES {
            let is_next = |it: &mut Queued| {
                it.contents.delivered.get().is_some()
                    && run.first().is_none_or(|first| first.transaction == it.transaction)
            };
            let Some(next) = self.batches.pop_front_if(is_next) else { break };
            bytes += next.contents.bytes.len();
            run.push(next);
        }
        let follows = if self.calls > 0 { self.last_id } else { 0 };
        self.last_id = if is_direct { entropy.u64() as i64 } else { 0 };
        self.calls += 1;
        self.last_number += 1;
        Some(Run { batches: run, id: self.last_id, follows, number: self.last_number })
    }

    /// Responds to the returned runs, or queues them again. After a failure, returns the first batch that needs a retry.
    fn settle(&mut self) -> Option<BatchHeader> {
        let mut first = None;
        let mut has_failed = false;
        let mut resent = VecDeque::new();
        for (batches, results) in std::mem::take(&mut self.returned).into_values() {
            let failed_at = results.iter().position(fails_later_batches);
            first.get_or_insert(batches[failed_at.unwrap_or(0)].contents.batch.header);
            has_failed |= failed_at.is_some();
            if results.is_empty() {
                resent.extend(batches.into_iter().map(|queued| Queued { is_resent: true, ..queued }));
            } else {
                respond(batches, results);
            }
        }
        resent.into_iter().rev().for_each(|queued| self.batches.push_front(queued));
        first.filter(|_| has_failed)
    }
}

fn respond(batches: Vec<Queued>, results: Vec<AppendResult>) {
    batches.into_iter().zip(results).for_each(|(queued, result)| queued.producer.respond(result));
}

pub(super) struct Queues {
    by_key: BTreeMap<QueueKey, BatchQueue>,
    /// The queues that may have a run.
    changed: BTreeSet<QueueKey>,
    broken: Broken,
}

impl Queues {
    pub(super) fn new(broken: Broken) -> Queues {
        Queues { by_key: BTreeMap::new(), changed: BTreeSet::new(), broken }
    }

    pub(super) fn contains(&self, key: &QueueKey) -> bool {
        self.by_key.contains_key(key)
    }

    /// Returns false if the batch has failed, because it would overtake a retry.
    pub(super) fn push(&mut self, queued: Queued) -> bool {
        let queue = self.by_key.entry(queued.contents.queue.clone()).or_default();
        let header = queued.contents.batch.header;
        if let Some((failed, _)) = queue.failed
            && (failed.producer_id, failed.producer_epoch) == (header.producer_id, header.producer_epoch)
        {
            if header.base_sequence > failed.base_sequence {
                queued.producer.respond(after_failure());
                return false;
            }
            queue.failed = None;
        }
        queue.batches.push_back(queued);
        true
    }

    /// Lets a batch be appended after the earlier ones of its queue.
    pub(super) fn release(&mut self, contents: &BatchContents, carried: Option<Carried>) {
        assert!(contents.delivered.set(carried).is_ok(), "a batch is delivered once");
        self.changed.insert(contents.queue.clone());
    }

    /// The caller must pass each run to `finish`.
    pub(super) fn take_ready(&mut self, entropy: &Entropy) -> Vec<Run> {
        let mut runs = Vec::new();
        for key in std::mem::take(&mut self.changed) {
            let Some(queue) = self.by_key.get_mut(&key) else { continue };
            if self.broken.appends_in_upload_order {
                queue.batches.make_contiguous().sort_by_key(|it| it.contents.delivered.get().is_none());
            }
            runs.extend(queue.take_run(entropy));
        }
        runs
    }

    /// `results` has one for each batch of the run. It is empty if the leader has appended nothing, and needs the run again.
    pub(super) fn finish(&mut self, run: Run, results: Vec<AppendResult>, now: Instant) {
        let key = run.batches[0].contents.queue.clone();
        self.changed.insert(key.clone());
        let queue = self.by_key.get_mut(&key).expect("a queue remains during its calls");
        queue.calls -= 1;
        if results.is_empty() || results.iter().any(fails_later_batches) {
            queue.returned.insert(run.number, (run.batches, results));
        } else {
            respond(run.batches, results);
        }
        if queue.calls > 0 {
            return;
        }
        if let Some(header) = queue.settle().filter(|_| !self.broken.continues_after_failed_call) {
            queue.batches.drain(..).for_each(|later| later.producer.respond(after_failure()));
            self.note_failure(key, &header, now);
        } else if queue.is_unused() {
            self.by_key.remove(&key);
        }
    }

    pub(super) fn note_failure(&mut self, key: QueueKey, header: &BatchHeader, now: Instant) {
        if header.has_producer_id() {
            self.by_key.entry(key).or_default().failed = Some((*header, now));
        }
    }

    /// Returns whether a queue remains.
    pub(super) fn expire(&mut self, now: Instant) -> bool {
        self.by_key.retain(|_, queue| {
            queue.failed = queue.failed.filter(|(_, at)| now < *at + FAILURE_AGE_MAX);
            !queue.is_unused()
        });
        !self.by_key.is_empty()
    }
}
