//! Finds a member's coordinator through any broker, and repeats the lookup when the result is stale.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use protocol::messages::FindCoordinatorRequest;
use protocol::{ErrorCode, Request};
use wire::client::{Node, NodeOptions, Pool};

use super::{GROUP, Group, REBALANCE};

/// Most answers come within this. Those to who joins wait for the other members.
pub const ANSWER: Duration = Duration::from_secs(2);
/// A broker that stands still is not asked for longer.
const FINDING: Duration = Duration::from_millis(500);

/// See the module.
pub struct Coordinator {
    group: Group,
    /// Its own connections: what is on its way on them ends with them.
    pool: Pool,
    found: Mutex<Option<Node>>,
}

impl Coordinator {
    pub fn new(group: &Group) -> Coordinator {
        let options = NodeOptions {
            request_timeout: REBALANCE + ANSWER,
            connect_timeout: ANSWER,
            security: group.security.clone(),
            ..NodeOptions::default()
        };
        Coordinator { group: group.clone(), pool: Pool::new(&group.host, options), found: Mutex::default() }
    }

    fn found(&self) -> MutexGuard<'_, Option<Node>> {
        self.found.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// None: nobody knows what became of it.
    pub async fn ask<R: Request>(&self, request: &R, within: Duration) -> Option<R::Response> {
        let asked = async { self.find().await.call(request).await.ok() };
        let answer = self.group.host.clock().timeout(within, Box::pin(asked)).await.ok().flatten();
        if answer.is_none() {
            *self.found() = None;
        }
        answer
    }

    /// Whether the coordinator is on its way back, or is another one now: the same is asked again.
    pub fn is_transient(&self, code: ErrorCode) -> bool {
        if matches!(code, ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) {
            *self.found() = None;
            return true;
        }
        code == ErrorCode::CoordinatorLoadInProgress
    }

    /// Asks until some broker knows it.
    async fn find(&self) -> Node {
        loop {
            let known = self.found().clone();
            if let Some(node) = known {
                return node;
            }
            let found = self.ask_a_broker().await;
            if found.is_none() {
                self.group.host.clock().sleep(Duration::from_millis(50)).await;
            }
            *self.found() = found;
        }
    }

    async fn ask_a_broker(&self) -> Option<Node> {
        let brokers = &self.group.brokers;
        let asked = &brokers[self.group.host.entropy().below(brokers.len() as u64) as usize].1;
        let request = FindCoordinatorRequest { coordinator_keys: vec![GROUP.into()], ..Default::default() };
        let answering = self.pool.node(asked);
        let answer = self.group.host.clock().timeout(FINDING, answering.call(&request)).await.ok()?.ok()?;
        let told = answer.coordinators.into_iter().next().filter(|told| told.error_code == 0)?;
        let (_, address) = brokers.iter().find(|(id, _)| *id == told.node_id)?;
        Some(self.pool.node(address))
    }
}
