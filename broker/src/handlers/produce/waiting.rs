//! Waits for the flushes and commits of a Produce request. The connection reads its next request meanwhile.

use std::sync::Arc;
use std::time::Duration;

use metrics::Held;
use protocol::ErrorCode;
use protocol::messages::ProduceResponse;
use protocol::messages::produce_response::PartitionProduceResponse;
use replica::partition::waiters::Commit;
use replica::partition::{CommitWait, Partition, RequiredFlush};
use settings::topic_settings::TopicSettings;
use wire::{BoxFuture, Reply};

use super::flushes::{FLUSH_ENDED, start_flushes, wait_for_flushes};
use super::response::reply_to_acks_0;
use super::{Produce, ResponseIndex};
use crate::broker::Broker;

/// The response for a batch that is appended after its request has left the ordered part, and its local commit.
pub(super) type LaterAppend = BoxFuture<'static, (PartitionProduceResponse, CommitWait)>;

/// What the response of a request waits for.
#[derive(Default)]
pub(super) struct Waiting {
    pub(super) flushes: Vec<(ResponseIndex, RequiredFlush)>,
    pub(super) commits: Vec<PendingCommit>,
}

pub(super) struct PendingCommit {
    pub(super) at: ResponseIndex,
    pub(super) progress: BatchStage,
    pub(super) partition: Arc<Partition>,
    /// Set if the ISR must still have `min.insync.replicas` after the commit.
    pub(super) min_isr_of: Option<Arc<TopicSettings>>,
}

pub(super) enum BatchStage {
    Appended(CommitWait),
    PassedOn(LaterAppend),
}

impl Produce<'_> {
    pub(super) async fn wait(
        &self,
        mut response: ProduceResponse,
        waiting: Waiting,
    ) -> Reply<ProduceResponse> {
        let Waiting { flushes, commits } = waiting;
        if commits.iter().any(|commit| matches!(commit.progress, BatchStage::PassedOn(_))) {
            // A name would keep the whole frame in memory.
            response.responses.iter_mut().for_each(|topic| topic.name = topic.name.detached());
        }
        let flushing = (!flushes.is_empty()).then(|| start_flushes(self.broker, flushes));
        if self.acks == 0 {
            let has_flushed = wait_for_flushes(&mut response, flushing).await;
            return if has_flushed { reply_to_acks_0(&response) } else { Reply::Close(FLUSH_ENDED) };
        }
        self.broker.add_current_leaders(self.cx, self.image, &mut response);
        if flushing.is_none() && commits.is_empty() {
            return Reply::Now(response);
        }
        let broker = Arc::clone(self.broker);
        let timeout = Duration::from_millis(u64::try_from(self.timeout_ms).unwrap_or(0));
        Reply::later_reply(async move {
            if !wait_for_flushes(&mut response, flushing).await {
                return Reply::Close(FLUSH_ENDED);
            }
            wait_for_commits(&broker, &mut response, commits, timeout).await;
            Reply::Now(response)
        })
    }
}

async fn wait_for_commits(
    broker: &Broker,
    response: &mut ProduceResponse,
    commits: Vec<PendingCommit>,
    timeout: Duration,
) {
    let clock = broker.host.clock();
    let deadline = clock.now() + timeout.min(protocol::bounds::CLIENT_WAIT_MAX);
    let _held = Held::new(&broker.metrics.waiting.produce);
    for PendingCommit { at, progress, partition, min_isr_of } in commits {
        let reply = &mut response.responses[at.0].partition_responses[at.1];
        let commit = match progress {
            BatchStage::Appended(commit) => commit,
            BatchStage::PassedOn(append) => {
                let Ok((reported, commit)) = clock.timeout_at(deadline, append).await else {
                    reply.error_code = ErrorCode::RequestTimedOut.code();
                    continue;
                };
                *reply = reported;
                commit
            }
        };
        // The append or the flush has failed.
        if reply.error_code != ErrorCode::None.code() {
            continue;
        }
        let error = match clock.timeout_at(deadline, commit.wait()).await {
            Ok(Commit::Reached) if min_isr_of.is_some_and(|settings| partition.lacks_replicas(&settings)) => {
                ErrorCode::NotEnoughReplicasAfterAppend
            }
            Ok(Commit::Reached) => continue,
            Ok(Commit::Lost) => ErrorCode::NotLeaderOrFollower,
            Err(_) => {
                broker.metrics.waiting.produce_expires.inc();
                ErrorCode::RequestTimedOut
            }
        };
        reply.error_code = error.code();
    }
}
