//! The loop of a replica fetcher.
//!
//! ```text
//!   due partitions --> Fetch (long poll) --> responses --> disk jobs --> repeat
//! ```
//!
//! A long poll blocks its connection. A fetcher that gets a new partition therefore reconnects if the running poll lasts
//! longer than that would take. The first fetch of the new connection does not wait for records.
//!
//! **Invariant:** changes of the partitions, however frequent, do not keep responses from being applied.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use host::{Clock, Instant};
use protocol::messages::fetch_response::PartitionData;
use protocol::{ErrorCode, Str, bounds};
use wire::client::{Node, NodeOptions, Target};

use super::due::DueList;
use super::fetch::{self, FetchItem, FetchLimits, NoResponse};
use super::pipeline::Pipeline;
use super::{Fetcher, FetcherContext, FollowedPartition, references};
use crate::partition::{FollowError, Replicated};
use crate::replication::stalls::full_disks;
use crate::replication::{append_marks, isr_changes};

/// The connection to a leader, with its address.
struct LeaderLink {
    host: Str,
    port: u16,
    pipeline: Pipeline,
}

/// Runs until it is aborted. Cancellation is safe: each append or truncation is one indivisible disk job.
pub(super) async fn run(context: Arc<FetcherContext>, fetcher: Arc<Fetcher>, leader: i32) {
    let clock = context.host.clock();
    let limits = FetchLimits::new(&context.server);
    let mut line: Option<LeaderLink> = None;
    let mut due = DueList::default();
    loop {
        due.update(&context, &fetcher, limits.wait).await;
        if let Some(link) = line.as_mut().filter(|link| link.pipeline.is_outdated(fetcher.version())) {
            link.pipeline.restart().await;
        }
        if due.items.is_empty() {
            let changed = fetcher.changed.notified();
            match due.next_due {
                Some(next) => drop(clock.timeout_at(next, changed).await),
                None => changed.await,
            }
            continue;
        }
        let Some(LeaderLink { pipeline, .. }) = connect(&context, &limits, leader, &mut line) else {
            // The current metadata has no address for the leader.
            clock.sleep(bounds::REPLICA_RETRY_WAIT_MIN).await;
            continue;
        };
        match exchange(&context, &fetcher, pipeline, &mut due).await {
            Ok(true) => continue,
            Ok(false) | Err(NoResponse::SessionLost(_) | NoResponse::Overlapping) => {}
            Err(error) => {
                logging::debug!(%error, leader, "replica fetch failed");
                for item in &due.items {
                    fetcher.failed(&item.followed, clock.now(), waits(&context));
                }
            }
        }
        // The leader omits unchanged partitions, so failed ones would otherwise stay marked as failing.
        pipeline.restart().await;
    }
}

/// Sends a fetch, and applies responses until the next fetch is due. Returns false if one was not applied.
async fn exchange(
    context: &FetcherContext,
    fetcher: &Fetcher,
    pipeline: &mut Pipeline,
    due: &mut DueList,
) -> Result<bool, NoResponse> {
    let clock = context.host.clock();
    let version = due.version();
    let sent = tokio::select! {
        biased;
        sent = pipeline.send(context, due) => sent,
        // Cancellation is safe: nothing was sent, and the connection attempt continues.
        () = until_changed(fetcher, version) => return Ok(false),
    };
    sent?;
    let mut changed_at = None;
    while !pipeline.is_empty() {
        let grace_period = pipeline.grace_period();
        let response = tokio::select! {
            biased;
            response = pipeline.receive(clock, || fetcher.version() == version) => response,
            // Cancellation is safe: the next fetch starts from the same offsets.
            () = until_overdue(clock, (fetcher, version), &mut changed_at, grace_period) => return Ok(false),
        };
        let Some(response) = response? else { break };
        let mut responses = fetch::match_responses(&due.items, response);
        let began = clock.now();
        responses.retain_mut(|(index, data)| {
            let is_complete = data.references.is_empty()
                || references::resolve(
                    &*context.held,
                    &context.broken,
                    data,
                    due.items[*index].followed.leader_epoch,
                );
            pipeline.wants_bytes |= !is_complete;
            is_complete
        });
        let has_records =
            responses.iter().any(|(_, data)| data.records.as_ref().is_some_and(|it| !it.is_empty()));
        due.received(responses.iter().map(|(index, _)| *index));
        let work = responses.into_iter();
        let work = work
            .map(|(index, data)| apply_response(context, fetcher, &pipeline.node, &due.items[index], data));
        if join_all(work).await.contains(&false) || pipeline.wants_bytes {
            return Ok(false);
        }
        if has_records {
            pipeline.pace.stored_in(clock.now() - began);
        }
    }
    Ok(true)
}

/// Completes when the partitions differ from those of `version`.
async fn until_changed(fetcher: &Fetcher, version: u64) {
    loop {
        fetcher.changed.notified().await;
        if fetcher.version() != version {
            return;
        }
    }
}

/// Completes `grace_period` after the partitions have changed. `changed_at` keeps that time for the next call.
async fn until_overdue(
    clock: &Clock,
    (fetcher, version): (&Fetcher, u64),
    changed_at: &mut Option<Instant>,
    grace_period: Duration,
) {
    if changed_at.is_none() {
        until_changed(fetcher, version).await;
    }
    clock.sleep_until(*changed_at.get_or_insert_with(|| clock.now()) + grace_period).await;
}

/// The initial and maximum backoff after a failure.
fn waits(context: &FetcherContext) -> (Duration, Duration) {
    let longest = context.server.int("replica.fetch.backoff.ms").unsigned_abs();
    (bounds::REPLICA_RETRY_WAIT_MIN, Duration::from_millis(u64::from(longest)))
}

/// The connection to the leader, replaced if its address changed.
fn connect<'a>(
    context: &FetcherContext,
    limits: &FetchLimits,
    leader: i32,
    line: &'a mut Option<LeaderLink>,
) -> Option<&'a mut LeaderLink> {
    let image = context.metadata.current();
    let broker = image.cluster.broker(leader)?;
    let endpoint = broker.listener(&context.listener)?;
    if line.as_ref().is_none_or(|line| line.host != endpoint.host || line.port != endpoint.port) {
        let host = endpoint.host.clone();
        let port = endpoint.port;
        let options = NodeOptions {
            request_timeout: limits.call_timeout,
            reconnect_wait_min: bounds::REPLICA_RETRY_WAIT_MIN,
            security: context.security.clone(),
            ..NodeOptions::default()
        };
        let node = Node::new(&context.host, Target::address(&format!("{host}:{port}")), options);
        *line = Some(LeaderLink { host, port, pipeline: Pipeline::new(node, *limits) });
    }
    line.as_mut()
}

/// Applies the leader's response for one partition. Returns false if it was not applied.
async fn apply_response(
    context: &FetcherContext,
    fetcher: &Fetcher,
    node: &Node,
    item: &FetchItem,
    data: PartitionData,
) -> bool {
    let followed = &item.followed;
    let partition = &item.followed.partition;
    let done = match ErrorCode::from_code(data.error_code) {
        ErrorCode::None => follow(context, item, data).await,
        // Boxed, because these rare futures would enlarge that of every partition.
        ErrorCode::OffsetOutOfRange => Box::pin(out_of_range(context, node, item)).await,
        ErrorCode::OffsetMovedToTieredStorage => Box::pin(moved_to_bucket(context, node, followed)).await,
        error => Err(NotFollowed::Refused(error)),
    };
    if matches!(done, Err(NotFollowed::Local(FollowError::Eligible)))
        && let Some(registered) =
            context.metadata.current().topics.partition(partition.id.topic_id, partition.id.partition)
    {
        Box::pin(isr_changes::request_withdrawal(&context.link, partition, registered)).await;
    }
    let now = context.host.clock().now();
    let is_done = done.is_ok();
    match done {
        Ok(()) => fetcher.succeeded(followed),
        // The response belongs to an earlier role or leader epoch.
        Err(NotFollowed::Local(FollowError::Stale | FollowError::Disk(_))) => {}
        Err(NotFollowed::Local(error)) if error.is_failure() => {
            partition.log_failed(&context.log_dirs, &error.to_string());
            fetcher.gives_up(followed);
        }
        Err(error) => {
            logging::debug!(topic = %partition.topic, partition = partition.id.partition, %error, "cannot replicate partition");
            fetcher.failed(followed, now, waits(context));
        }
    }
    is_done
}

/// Why a partition made no progress.
#[derive(Debug, thiserror::Error)]
enum NotFollowed {
    #[error("the leader returned {0}")]
    Refused(ErrorCode),
    #[error(transparent)]
    NoResponse(#[from] NoResponse),
    #[error(transparent)]
    Local(#[from] FollowError),
}

async fn follow(context: &FetcherContext, item: &FetchItem, data: PartitionData) -> Result<(), NotFollowed> {
    let FetchItem { followed, position } = item;
    let partition = &followed.partition;
    let diverging = &data.diverging_epoch;
    if diverging.end_offset >= 0 {
        logging::info!(
            topic = %partition.topic, partition = partition.id.partition, epoch = diverging.epoch,
            end = diverging.end_offset, here = position.offset.0, "truncating a log that diverges from the leader's"
        );
        let end = (diverging.epoch, diverging.end_offset.into());
        return Ok(partition.truncate_diverged(followed.leader_epoch, end).await?);
    }
    let image = context.metadata.current();
    let settings = partition.settings(&image, &context.server, context.node_id);
    let records = data.records.unwrap_or_default().to_bytes();
    let bytes = records.as_ref().map_or(0, |records| records.len() as u64);
    if settings.follower_throttled.contains(partition.id.partition) {
        context.quotas.follower.record(bytes);
    }
    if settings.balancer_throttled.contains(&partition.id.partition) {
        // The limits follow the applied image, but a new replica starts to fetch while its image is being applied.
        if !context.quotas.balancer.is_limited() {
            context.quotas.set_limits(&image, &context.server, context.node_id);
        }
        context.quotas.balancer.record(bytes);
    }
    let replicated = Replicated {
        leader_epoch: followed.leader_epoch,
        offset: if data.read_offset >= 0 { data.read_offset.into() } else { position.offset },
        records: records.expect("fetched records are in memory"),
        high_watermark: data.high_watermark.into(),
        log_start: data.log_start_offset.into(),
        settings,
        now_ms: context.host.clock().latest_ms(),
        append_marks: append_marks::read(&data.append_marks),
    };
    Ok(full_disks::append(context, partition, replicated).await?)
}

/// Leaves the restart of the log to `tiering`, so that a slow store does not delay the other partitions. Fetches fail
/// until it is done.
async fn moved_to_bucket(
    context: &FetcherContext,
    node: &Node,
    followed: &FollowedPartition,
) -> Result<(), NotFollowed> {
    let local_start = fetch::offset(context, node, followed, fetch::EARLIEST_LOCAL).await?;
    followed.partition.redirect_to_bucket(followed.leader_epoch, local_start);
    Err(NotFollowed::Refused(ErrorCode::OffsetMovedToTieredStorage))
}

/// Handles an out-of-range fetch offset by requesting the leader's offsets.
async fn out_of_range(context: &FetcherContext, node: &Node, item: &FetchItem) -> Result<(), NotFollowed> {
    let followed = &item.followed;
    let start = fetch::offset(context, node, followed, fetch::EARLIEST).await?;
    let end = fetch::offset(context, node, followed, fetch::LATEST).await?;
    let topic = &followed.partition.topic;
    let partition = followed.partition.id.partition;
    logging::info!(%topic, partition, %start, %end, here = item.position.offset.0, "fetch offset is outside the range of the leader's log");
    Ok(followed.partition.truncate_out_of_range(followed.leader_epoch, (start, end)).await?)
}
