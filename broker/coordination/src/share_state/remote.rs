//! Sends calls to the share coordinators on other brokers.
//!
//! No call waits for a timer. Calls that are queued while earlier requests are in flight share the next request. Each
//! group has its own queues, because a request names one group.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use coordinator::share_state::{CallKind, StateCall, StateResult};
use host::{Host, Mutex};
use protocol::messages::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
};
use protocol::{ErrorCode, Str};
use replica::replication::local_logs::LocalLogs;
use replica::replication::peers::Peers;
use tokio::sync::oneshot;
use wire::client::ClientSecurity;

use super::StateRequest;

/// Several, so that a request that waits for a slow commit does not delay all later calls.
const REQUESTS_PER_ROUTE_MAX: usize = 4;
/// A call or its result can have thousands of batches, about 100 KiB.
const CALLS_PER_REQUEST_MAX: usize = 128;
const QUEUED_CALLS_MAX: usize = 65_536;

/// What the calls of one request have in common.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct CoordinatorRoute {
    broker_id: i32,
    kind: CallKind,
    group_id: Str,
}

type Caller = oneshot::Sender<StateResult>;

#[derive(Default)]
struct RouteQueue {
    calls: VecDeque<(StateCall, Caller)>,
    senders: usize,
}

/// The routes that have a running sender.
#[derive(Default)]
struct QueuesByCoordinator(BTreeMap<CoordinatorRoute, RouteQueue>);

impl QueuesByCoordinator {
    /// Returns whether the caller must start a sender.
    fn push(&mut self, route: &CoordinatorRoute, call: StateCall, caller: Caller) -> bool {
        let queue = self.0.entry(route.clone()).or_default();
        let needs_sender =
            queue.calls.len().is_multiple_of(CALLS_PER_REQUEST_MAX) && queue.senders < REQUESTS_PER_ROUTE_MAX;
        queue.senders += usize::from(needs_sender);
        if queue.calls.len() < QUEUED_CALLS_MAX {
            queue.calls.push_back((call, caller));
        }
        needs_sender
    }

    /// Takes the calls of the next request, and drops abandoned ones. The sender must end if there are none.
    fn take(&mut self, route: &CoordinatorRoute) -> Option<(Vec<StateCall>, Vec<Caller>)> {
        let queue = self.0.get_mut(route).expect("a route exists while it has a sender");
        let awaited =
            std::iter::from_fn(|| queue.calls.pop_front()).filter(|(_, caller)| !caller.is_closed());
        let mut taken: Vec<_> = awaited.take(CALLS_PER_REQUEST_MAX).collect();
        if taken.is_empty() {
            queue.senders -= 1;
            if queue.senders == 0 {
                self.0.remove(route);
            }
            return None;
        }
        taken.sort_by_key(|(call, _)| call.key.topic_id);
        Some(taken.into_iter().unzip())
    }
}

pub(super) struct RemoteCalls {
    host: Host,
    peers: Peers,
    queues: Mutex<QueuesByCoordinator>,
}

impl RemoteCalls {
    pub(super) fn new(logs: &LocalLogs, security: Option<ClientSecurity>) -> RemoteCalls {
        RemoteCalls { host: logs.host.clone(), peers: Peers::new(logs, security), queues: Mutex::default() }
    }

    pub(super) async fn call(self: &Arc<Self>, broker_id: i32, call: StateCall) -> StateResult {
        let (caller, result) = oneshot::channel();
        let route = CoordinatorRoute { broker_id, kind: call.kind, group_id: call.key.group_id.clone() };
        if self.queues.lock().push(&route, call, caller) {
            self.host.spawn("share state requests", Arc::clone(self).send_queued(route));
        }
        // The channel closes without a result if the queue is full or the request fails.
        result.await.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable))
    }

    async fn send_queued(self: Arc<Self>, route: CoordinatorRoute) {
        loop {
            let Some((calls, callers)) = self.queues.lock().take(&route) else { return };
            let results = match route.kind {
                CallKind::Initialize => self.send::<InitializeShareGroupStateRequest>(&route, &calls).await,
                CallKind::Read => self.send::<ReadShareGroupStateRequest>(&route, &calls).await,
                CallKind::Write => self.send::<WriteShareGroupStateRequest>(&route, &calls).await,
                CallKind::Delete => self.send::<DeleteShareGroupStateRequest>(&route, &calls).await,
                CallKind::Summary => self.send::<ReadShareGroupStateSummaryRequest>(&route, &calls).await,
            };
            for (caller, result) in callers.into_iter().zip(results) {
                drop(caller.send(result));
            }
        }
    }

    /// Returns no results if the request fails.
    async fn send<R: StateRequest>(&self, route: &CoordinatorRoute, calls: &[StateCall]) -> Vec<StateResult> {
        match self.peers.call(route.broker_id, &R::from_calls(&route.group_id, calls)).await {
            Ok(response) => R::results(&response),
            Err(error) => {
                logging::debug!(%error, "cannot reach the share coordinator");
                Vec::new()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use coordinator::share_state::{ShareKey, ShareState};
    use protocol::Uuid;

    use super::*;

    #[test]
    fn calls_share_a_request_while_all_senders_are_busy() {
        let route = CoordinatorRoute { broker_id: 1, kind: CallKind::Write, group_id: "g".into() };
        let push = |queues: &mut QueuesByCoordinator| {
            let key = ShareKey { group_id: "g".into(), topic_id: Uuid(7), partition: 0 };
            let (caller, result) = oneshot::channel();
            (
                queues.push(
                    &route,
                    StateCall { kind: route.kind, key, arguments: ShareState::default() },
                    caller,
                ),
                result,
            )
        };
        let take = |queues: &mut QueuesByCoordinator| queues.take(&route).map(|(calls, _)| calls.len());
        let mut queues = QueuesByCoordinator::default();
        for _ in 0..REQUESTS_PER_ROUTE_MAX {
            let (needs_sender, _result) = push(&mut queues);
            assert_eq!((needs_sender, take(&mut queues)), (true, Some(1)));
        }
        let mut waiting: Vec<_> = (0..10).map(|_| push(&mut queues)).collect();
        assert!(waiting.iter().all(|(needs_sender, _)| !needs_sender));
        waiting.truncate(9);
        assert_eq!(take(&mut queues), Some(9), "an abandoned call is not sent");
        assert!((0..REQUESTS_PER_ROUTE_MAX).all(|_| take(&mut queues).is_none()));
        assert!(queues.0.is_empty());
    }
}
