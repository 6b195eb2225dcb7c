//! The task of a producer. It finds leaders and sends requests, all at the same time, so that a broker that hangs
//! delays only its own partitions.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use protocol::Str;
use wire::client::Cluster;

use super::Shared;
use super::partition::Identity;
use super::request::Response;
use super::state::{LookUp, LookUpResult, PartitionId};
use super::ticket::stopped;
use super::window::Flight;

enum Event {
    Response(Flight, Response),
    Leaders(Vec<(PartitionId, LookUpResult)>),
}

/// Releases all waiting callers when the task is aborted or panics.
struct StopGuard(Arc<Shared>);

impl Drop for StopGuard {
    fn drop(&mut self) {
        self.0.state.lock_anyway().stop(stopped());
        self.0.has_results.notify_waiters();
    }
}

pub(super) fn run(shared: Arc<Shared>) -> impl Future<Output = ()> + Send {
    let guard = StopGuard(shared);
    async move { send_forever(&guard).await }
}

async fn send_forever(StopGuard(shared): &StopGuard) {
    let clock = shared.host.clock();
    let mut running: FuturesUnordered<BoxFuture<'_, Event>> = FuturesUnordered::new();
    let mut is_looking_up = false;
    loop {
        let now = clock.now();
        let deadline = {
            let mut state = shared.state.lock();
            let look_ups = if is_looking_up { Vec::new() } else { state.begin_look_ups(now) };
            if !look_ups.is_empty() {
                is_looking_up = true;
                running.push(Box::pin(find_leaders(&shared.cluster, look_ups)));
            }
            while let requests = state.next_requests(now)
                && !requests.is_empty()
            {
                for (flight, request) in requests {
                    running
                        .push(Box::pin(async move { Event::Response(flight, request.send(shared).await) }));
                }
            }
            state.next_deadline(now)
        };
        // Cancellation is safe: `running` keeps its futures, and `has_work` keeps its permit.
        let event = tokio::select! {
            biased;
            Some(event) = running.next() => event,
            () = shared.has_work.notified() => continue,
            () = async { clock.sleep_until(deadline.unwrap_or(now)).await }, if deadline.is_some() => continue,
        };
        match event {
            Event::Response(flight, response) => {
                shared.state.lock().end_request(flight, response, clock.now())
            }
            Event::Leaders(results) => {
                is_looking_up = false;
                for (id, result) in results {
                    shared.state.lock().end_look_up(id, result, clock.now());
                }
            }
        }
        shared.has_results.notify_waiters();
    }
}

async fn find_leaders(cluster: &Cluster, look_ups: Vec<LookUp>) -> Event {
    let mut stale: Vec<Str> =
        look_ups.iter().filter(|it| it.needs_fresh_metadata).map(|it| it.topic.clone()).collect();
    stale.sort_unstable();
    stale.dedup();
    let refreshed = if stale.is_empty() { Ok(()) } else { cluster.refresh(Some(&stale)).await.map(drop) };
    let mut results = Vec::with_capacity(look_ups.len());
    for look_up in look_ups {
        let result = match &refreshed {
            Ok(()) => find_leader(cluster, &look_up).await,
            Err(error) => Err(error.clone().into()),
        };
        results.push((look_up.id, result));
    }
    Event::Leaders(results)
}

async fn find_leader(cluster: &Cluster, look_up: &LookUp) -> LookUpResult {
    let leader = cluster.leader(&look_up.topic, look_up.index, false).await?;
    let identity = if look_up.needs_identity { Some(Identity::request(cluster).await?) } else { None };
    Ok((leader, identity))
}
