//! Runs the flushes of a produce request at the same time.

use std::sync::Arc;

use futures_util::future::join_all;
use host::Task;
use protocol::messages::ProduceResponse;
use protocol::messages::produce_response::PartitionProduceResponse;
use replica::partition::{AppendError, RequiredFlush};

use super::ResponseIndex;
use super::response::failed;
use crate::broker::Broker;

pub(super) const FLUSH_ENDED: &str = "the flush of a produce request has no result";

type FailedFlushes = Vec<(ResponseIndex, PartitionProduceResponse)>;

/// The task continues if the client disconnects, because the high watermark may wait for it.
pub(super) fn start_flushes(
    broker: &Arc<Broker>,
    flushes: Vec<(ResponseIndex, RequiredFlush)>,
) -> Task<FailedFlushes> {
    let running = join_all(flushes.into_iter().map(|(at, flush)| {
        let broker = Arc::clone(broker);
        async move {
            let error = flush.run().await.err()?;
            flush.partition().metrics.failed_produce_requests.inc();
            Some((at, failed(&broker, flush.partition(), &AppendError::Flush(error))))
        }
    }));
    broker
        .host
        .spawn_isolated("produce flushes", async move { running.await.into_iter().flatten().collect() })
}

/// Puts the failures into the response. Returns false if the task has ended without a result.
pub(super) async fn wait_for_flushes(
    response: &mut ProduceResponse,
    task: Option<Task<FailedFlushes>>,
) -> bool {
    let Some(task) = task else { return true };
    let Ok(failures) = task.await else { return false };
    for ((topic, partition), failure) in failures {
        response.responses[topic].partition_responses[partition] = failure;
    }
    true
}
