//! Broker registration, heartbeats and controlled shutdown.
//!
//! ```text
//!   register --> heartbeat (wants a fence) ... caught up --> heartbeat (no fence) every broker.heartbeat.interval.ms
//!      ^                                                        |
//!      '------------- the epoch is stale, or unknown -----------'
//! ```
//!
//! **Invariant:** a broker asks to be unfenced only after it has read its own registration and opened its partitions.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::select_all;
use host::Clock;
use metadata::Image;
use protocol::messages::broker_heartbeat_request::ReplicaLog;
use protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use protocol::{ErrorCode, bounds};
use security::ClientQuotas;
use wire::client::CallError;

use super::ControllerLink;
use super::retention_pause::PauseLog;
use crate::cluster::metadata_cache::MetadataCache;
use crate::disks::log_dirs::LogDirs;

/// The time in a later response is out of date, for example after a pause of this process.
const TIME_VALID_FOR: Duration = Duration::from_secs(10);

/// Registers and sends heartbeats until it is dropped. Cancellation is safe: a missed heartbeat is harmless.
///
/// `registration_timeout` limits the first registration. `leaderless_logs` describes the replicas without a leader.
pub async fn beat(
    link: Arc<ControllerLink>,
    metadata: Arc<MetadataCache>,
    log_dirs: Arc<LogDirs>,
    quotas: Arc<ClientQuotas>,
    mut leaderless_logs: impl FnMut(&Image) -> Vec<ReplicaLog>,
    interval: Duration,
    registration_timeout: Duration,
) {
    let wait_limit = (interval / 2).clamp(bounds::HEARTBEAT_WAIT_LIMIT_MIN, bounds::HEARTBEAT_WAIT_LIMIT_MAX);
    let mut pause_log = PauseLog::default();
    loop {
        register(&link, registration_timeout).await;
        link.applied(metadata.applied().end_offset);
        loop {
            let request = BrokerHeartbeatRequest {
                want_fence: !link.caught_up.load(Ordering::SeqCst),
                quota_uses: quotas.shares.wanted(link.host.clock().now()),
                logs: leaderless_logs(&metadata.applied()),
                ..Default::default()
            };
            let sent = link.host.clock().now();
            match send(&link, &metadata, &log_dirs, request, wait_limit).await {
                Ok(response) => {
                    let brokers = metadata.applied().cluster.brokers().filter(|b| b.is_active()).count();
                    quotas.shares.set(&response.quota_shares, brokers);
                    if link.host.clock().now() - sent < TIME_VALID_FOR {
                        apply_controller_time(link.host.clock(), response.time_ms);
                    }
                    *link.absent_voters.lock() = response.absent_voters;
                    pause_log.update(link.host.clock(), &metadata.applied());
                    let _ = link.host.clock().timeout(interval, until_urgent(&link)).await;
                }
                Err(ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered) => break,
                Err(_) => link.host.clock().sleep(bounds::CONTROLLER_RETRY_WAIT).await,
            }
        }
        logging::warn!("the controller no longer has this broker's registration; registering again");
        link.caught_up.store(false, Ordering::SeqCst);
    }
}

/// Completes when a heartbeat must not wait for its interval. After the connection has closed, the controller may
/// suspect that this broker is dead.
async fn until_urgent(link: &ControllerLink) {
    let lines = link.lines(link.active());
    let closed = async {
        lines.heartbeat.until_disconnected().await;
        // The pause limits the rate of heartbeats if this is not the connection that they use.
        link.host.clock().sleep(bounds::CONTROLLER_RETRY_WAIT).await;
    };
    // Cancellation is safe: both only wait.
    tokio::select! {
        biased;
        () = link.beat_now.notified() => {}
        () = Box::pin(closed) => {}
    }
}

/// Applies the time that the controller reports.
fn apply_controller_time(clock: &Clock, time_ms: i64) {
    match time_ms {
        // A controller of an earlier release does not compare clocks.
        -1 => clock.believe(),
        // The brokers' clocks disagree. The negated value is the controller's own upper bound of the time.
        ..-1 => clock.assume(time_ms.saturating_neg()),
        0 => {}
        1.. => clock.hear(time_ms),
    }
}

async fn register(link: &ControllerLink, timeout: Duration) {
    let mut request = link.identity.request();
    let began = link.host.clock().now();
    let deadline = began + timeout;
    let mut rejection = None;
    let mut last_reason = String::new();
    let mut has_response = false;
    loop {
        let id = link.active();
        request.controller_silence_ms = (link.host.clock().now() - began).as_millis() as i64;
        match link.lines(id).heartbeat.call(&request).await {
            Ok(response) => match ErrorCode::from_code(response.error_code) {
                ErrorCode::None => {
                    link.broker_epoch.store(response.broker_epoch, Ordering::SeqCst);
                    link.is_proven(id);
                    logging::info!(epoch = response.broker_epoch, "registered");
                    return;
                }
                ErrorCode::NotController => {
                    has_response = true;
                    link.is_not_active(id, None);
                }
                error => {
                    rejection = Some(error);
                    // Log once: the rejection may last until the previous incarnation's session expires.
                    let why = reason(link, error);
                    if why != last_reason {
                        logging::warn!(%why, "the controller rejected the broker registration; retrying");
                        last_reason = why;
                    }
                }
            },
            Err(error) => {
                logging::debug!(%error, controller = id, "not registered yet");
                link.is_not_active(id, None);
            }
        }
        if link.broker_epoch() < 0
            && let Some(why) = refusal(
                link,
                rejection,
                last_reason.clone(),
                has_response,
                link.host.clock().now() >= deadline,
            )
        {
            link.refused.send_replace(Some(why));
        }
        link.host.clock().sleep(link.retry_wait()).await;
    }
}

/// Explains a rejected registration, because the response contains only an error code.
fn reason(link: &ControllerLink, error: ErrorCode) -> String {
    let identity = &link.identity;
    match (error, link.twin()) {
        (ErrorCode::InconsistentClusterId, _) => format!(
            "the controllers belong to another cluster; this node is formatted for {}",
            identity.cluster_id
        ),
        (ErrorCode::DuplicateBrokerRegistration, _) => {
            format!("another broker is running with node.id {}", identity.node_id)
        }
        (ErrorCode::InvalidRegistration, Some(twin)) => format!(
            "broker {twin} is registered with a log directory of this node: one is a copy of the other, and needs a directory.id of its own"
        ),
        (ErrorCode::UnsupportedVersion, _) => {
            "this release lacks a feature level that the cluster has finalized: `weir cluster features` shows them".to_owned()
        }
        (error, _) => format!("the controller rejected the broker registration: {error}"),
    }
}

/// The reason to stop retrying: the cluster id is wrong, or the registration timed out.
fn refusal(
    link: &ControllerLink,
    rejection: Option<ErrorCode>,
    last_reason: String,
    has_response: bool,
    is_late: bool,
) -> Option<String> {
    match rejection {
        Some(ErrorCode::InconsistentClusterId) => Some(last_reason),
        Some(_) if is_late => Some(last_reason),
        None if is_late => Some(unreachable(link, has_response)),
        _ => None,
    }
}

/// The error for a registration time-out, with the controllers tried and the remedy.
fn unreachable(link: &ControllerLink, has_response: bool) -> String {
    let why = match has_response {
        true => {
            "the reachable controllers have not elected a leader; a majority must be running and able \
             to reach each other"
        }
        false => "no controller responds",
    };
    let addresses: BTreeSet<String> =
        link.lines.lock().values().map(|known| known.target.name().to_string()).collect();
    let addresses = addresses.into_iter().collect::<Vec<_>>().join(", ");
    format!(
        "no controller could be reached to register this broker: {why} (asked: {addresses}). If controllers have new addresses, \
         controller.quorum.bootstrap.servers or controller.quorum.voters must name them on every node"
    )
}

/// Adds the fields that every heartbeat has to `request`, and sends it.
async fn send(
    link: &ControllerLink,
    metadata: &MetadataCache,
    log_dirs: &LogDirs,
    request: BrokerHeartbeatRequest,
    wait_limit: Duration,
) -> Result<BrokerHeartbeatResponse, ErrorCode> {
    let (broker_id, broker_epoch) = link.registration();
    let knows_cordoned = metadata.applied().features.metadata_version().has_cordoned_log_dirs();
    let time = link.host.clock().report();
    let request = BrokerHeartbeatRequest {
        broker_id,
        broker_epoch,
        current_metadata_offset: metadata.applied().end_offset - 1,
        offline_log_dirs: log_dirs.offline_ids(),
        cordoned_log_dirs: knows_cordoned.then(|| log_dirs.cordoned_ids()),
        time_ms: time.wall_ms.unwrap_or(0),
        is_time_known: time.is_known,
        controller_silence_ms: link.time_without_response().as_millis() as i64,
        ..request
    };
    let (id, result) = call_active(link, &request, wait_limit).await;
    match result {
        Ok(response) => match ErrorCode::from_code(response.error_code) {
            ErrorCode::NotController => {
                link.is_not_active(id, None);
                Err(ErrorCode::NotController)
            }
            error => {
                link.is_proven(id);
                if error == ErrorCode::None { Ok(response) } else { Err(error) }
            }
        },
        Err(error) => {
            logging::debug!(%error, controller = id, "no response to a broker heartbeat");
            link.is_not_active(id, None);
            Err(ErrorCode::NetworkException)
        }
    }
}

/// Returns the controller that responds, and its response. A heartbeat that fails or is late goes to all controllers,
/// which need it to replace an unreachable one. A slow controller's connection stays open, because closing it would
/// suggest that this broker has stopped.
async fn call_active(
    link: &ControllerLink,
    request: &BrokerHeartbeatRequest,
    wait_limit: Duration,
) -> (i32, Result<BrokerHeartbeatResponse, CallError>) {
    let (id, clock) = (link.active(), link.host.clock());
    let lines = link.lines(id);
    // Boxed, like the calls below, to keep the callers' futures small.
    let mut call = Box::pin(lines.heartbeat.call(request));
    let search = |ids: Vec<i32>| Box::pin(find_active(link, ids, request));
    // Cancellation is safe: a missed heartbeat is harmless.
    match clock.timeout(wait_limit, &mut call).await {
        Ok(result) if is_from_active(&result) => (id, result),
        Ok(failure) => {
            let all = [link.others(id), vec![id]].concat();
            clock.timeout(wait_limit, search(all)).await.unwrap_or((id, failure))
        }
        Err(_) => tokio::select! {
            biased;
            result = call => (id, result),
            found = search(link.others(id)) => found,
        },
    }
}

fn is_from_active(result: &Result<BrokerHeartbeatResponse, CallError>) -> bool {
    result.as_ref().is_ok_and(|response| response.error_code != ErrorCode::NotController.code())
}

/// Tries these controllers until one of them is active. The calls are concurrent, so that a second hung controller
/// does not block the search, and a distant one gets all the time that it needs.
async fn find_active(
    link: &ControllerLink,
    ids: Vec<i32>,
    request: &BrokerHeartbeatRequest,
) -> (i32, Result<BrokerHeartbeatResponse, CallError>) {
    let until_active = |id: i32| async move {
        let mut request = request.clone();
        loop {
            request.controller_silence_ms = link.time_without_response().as_millis() as i64;
            let result = link.lines(id).heartbeat.call(&request).await;
            if is_from_active(&result) {
                return (id, result);
            }
            link.host.clock().sleep(bounds::CONTROLLER_RETRY_WAIT).await;
        }
    };
    if ids.is_empty() {
        return std::future::pending().await;
    }
    select_all(ids.into_iter().map(|id| Box::pin(until_active(id)))).await.0
}

/// Requests a controlled shutdown until the controller approves it. Returns false on a time-out or if no controller is
/// left: when all nodes stop together, the last ones have no quorum.
pub async fn leave(link: &ControllerLink, metadata: &MetadataCache, log_dirs: &LogDirs) -> bool {
    let clock = link.host.clock();
    let deadline = clock.now() + bounds::CONTROLLED_SHUTDOWN_WAIT_MAX;
    let mut last_response = clock.now();
    while link.broker_epoch() >= 0 {
        let limit = deadline.min(last_response + bounds::CONTROLLED_SHUTDOWN_SILENCE_MAX);
        let request = BrokerHeartbeatRequest { want_shut_down: true, ..Default::default() };
        let heartbeat = send(link, metadata, log_dirs, request, bounds::HEARTBEAT_WAIT_LIMIT_MAX);
        // Cancellation is safe: a missed heartbeat is harmless.
        match clock.timeout_at(limit, heartbeat).await {
            Ok(Ok(response)) if response.should_shut_down => return true,
            Ok(Ok(_)) => last_response = clock.now(),
            Ok(Err(_)) if clock.now() < limit => {}
            Ok(Err(_)) | Err(_) => return false,
        }
        clock.sleep(bounds::CONTROLLER_RETRY_WAIT).await;
    }
    false
}
