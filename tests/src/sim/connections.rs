//! The connections of one client. Like a real client, it uses a leader or coordinator until a request fails.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use host::Host;
use protocol::messages::FindCoordinatorRequest;
use protocol::{ApiKey, ErrorCode, Request, Str, Uuid};
use tokio::sync::broadcast;
use wire::client::{ClientSecurity, Node};

use crate::sim::client::Client;
use crate::sim::zones::{self, Replication};
use crate::sim::{Cluster, security};

/// The usual time limit of a request with its retries.
pub const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);
/// With `Endpoints::delays_requests`, one in this many requests is delayed.
const REQUESTS_PER_DELAY: u64 = 50;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    Leader(&'static str, i32),
    Group(Str),
    Transaction(Str),
}

/// A request that a producer is sending. Faults are aimed at these.
#[derive(Clone, Debug)]
pub struct Step {
    pub key: ApiKey,
    pub transactional_id: Str,
    pub broker: i32,
}

/// What a client needs to connect.
#[derive(Clone)]
pub struct Endpoints {
    pub host: Host,
    pub brokers: Vec<(i32, String)>,
    pub security: Option<ClientSecurity>,
    pub steps: broadcast::Sender<Step>,
    /// Some requests of producers fail with a network error, and reach the broker later.
    pub delays_requests: bool,
    /// Each client is in a random zone.
    pub has_zones: bool,
}

impl Endpoints {
    pub fn new(host: Host, brokers: Vec<(i32, String)>) -> Endpoints {
        Endpoints {
            host,
            brokers,
            security: None,
            steps: broadcast::Sender::new(64),
            delays_requests: false,
            has_zones: false,
        }
    }

    pub fn of(cluster: &Cluster) -> Endpoints {
        let security = cluster.layout.is_secured.then(security::client);
        let has_zones = cluster.replication != Replication::OfLayout;
        Endpoints { security, has_zones, ..Endpoints::new(cluster.world.host(), cluster.addresses()) }
    }

    pub fn connect(&self) -> Connections {
        let zone = self.has_zones.then(|| self.host.entropy().below(zones::COUNT as u64) as i32);
        let client = Client::in_zone(self.host.clone(), self.brokers.clone(), self.security.clone(), zone);
        Connections {
            endpoints: self.clone(),
            client,
            routes: Mutex::default(),
            lacks_response: AtomicBool::new(false),
        }
    }
}

pub struct Connections {
    endpoints: Endpoints,
    pub client: Client,
    /// A leader comes with its topic's id.
    routes: Mutex<BTreeMap<Route, (Node, Uuid)>>,
    lacks_response: AtomicBool,
}

/// Converts an error code to a result.
pub(super) fn checked(code: i16) -> Result<(), ErrorCode> {
    if code == 0 { Ok(()) } else { Err(ErrorCode::from_code(code)) }
}

pub(super) async fn call<R: Request>(node: &Node, request: &R) -> Result<R::Response, ErrorCode> {
    node.call(request).await.map_err(|_| ErrorCode::NetworkException)
}

impl Connections {
    fn routes(&self) -> MutexGuard<'_, BTreeMap<Route, (Node, Uuid)>> {
        self.routes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The topics of the leaders that are in use.
    pub(super) fn topic_ids(&self) -> Vec<Uuid> {
        self.routes().values().map(|(_, id)| *id).filter(|id| !id.is_zero()).collect()
    }

    /// Repeats an attempt after retriable errors. Returns the last error after `timeout`.
    pub async fn retry<T, F: Future<Output = Result<T, ErrorCode>>>(
        &self,
        route: &Route,
        timeout: Duration,
        attempt: impl Fn(Node, Uuid) -> F,
    ) -> Result<T, ErrorCode> {
        let clock = self.endpoints.host.clock();
        let (deadline, mut backoff) = (clock.now() + timeout, Duration::from_millis(5));
        loop {
            let result = match self.find(route).await {
                Ok((node, topic_id)) => Box::pin(attempt(node, topic_id)).await,
                Err(code) => Err(code),
            };
            let code = match result {
                Err(code @ (ErrorCode::ConcurrentTransactions | ErrorCode::UnstableOffsetCommit)) => code,
                Err(code) if code.is_retriable() => {
                    self.routes().remove(route);
                    code
                }
                result => return result,
            };
            if clock.now() >= deadline {
                return Err(code);
            }
            clock.sleep(backoff).await;
            backoff = (backoff * 3).min(Duration::from_millis(200));
        }
    }

    async fn find(&self, route: &Route) -> Result<(Node, Uuid), ErrorCode> {
        if let Some(known) = self.routes().get(route) {
            return Ok(known.clone());
        }
        let found = self.endpoints.host.clock().timeout(LOOKUP_TIMEOUT, Box::pin(self.look_up(route))).await;
        let found = found.unwrap_or(Err(ErrorCode::NetworkException))?;
        self.routes().insert(route.clone(), found.clone());
        Ok(found)
    }

    async fn look_up(&self, route: &Route) -> Result<(Node, Uuid), ErrorCode> {
        let (key_type, key) = match route {
            Route::Leader(topic, partition) => {
                return self.client.leader(topic, *partition).await.ok_or(ErrorCode::LeaderNotAvailable);
            }
            Route::Group(group) => (0, group),
            Route::Transaction(id) => (1, id),
        };
        let request =
            FindCoordinatorRequest { key_type, coordinator_keys: vec![key.clone()], ..Default::default() };
        let found = call(&self.client.any(), &request).await?.coordinators.remove(0);
        checked(found.error_code)?;
        Ok((self.client.node(found.node_id).expect("the coordinator is a broker"), Uuid(0)))
    }

    /// Sends a request of a producer once, in at most the given version.
    pub(super) async fn step<R: Request>(
        &self,
        transactional_id: &Str,
        node: &Node,
        version: i16,
        request: &R,
    ) -> Result<R::Response, ErrorCode> {
        let session = node.session().await.map_err(|_| ErrorCode::NetworkException)?;
        let Endpoints { host, brokers, steps, delays_requests, .. } = &self.endpoints;
        if *delays_requests && self.client.below(REQUESTS_PER_DELAY) == 0 {
            let (client, request) = (self.client.clone(), request.clone());
            drop(host.spawn("delayed request", async move {
                client.pause(Duration::from_millis(client.below(4 << client.below(9)))).await;
                drop(session.call_up_to(version, &request).await);
            }));
        } else {
            let (broker, _) =
                brokers.iter().find(|(_, address)| address == node.name()).expect("it is a broker");
            drop(steps.send(Step {
                key: R::KEY,
                transactional_id: transactional_id.clone(),
                broker: *broker,
            }));
            if let Ok(response) = session.call_up_to(version, request).await {
                return Ok(response);
            }
        }
        self.lacks_response.store(true, Ordering::Relaxed);
        Err(ErrorCode::NetworkException)
    }

    /// Whether a step got no response since the last call. Such a request may still arrive.
    pub(super) fn take_lacks_response(&self) -> bool {
        self.lacks_response.swap(false, Ordering::Relaxed)
    }
}
