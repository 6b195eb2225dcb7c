//! Connections to leaders that act for users. A call has one to itself, so a call that waits delays no other.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use gateway::Links;
use host::{Clock, Instant, Mutex};
use protocol::{ApiKey, Uuid};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use wire::Principal;
use wire::client::Node;

use super::Stream;
use crate::error::{Kind, Result};
use crate::listener::ListenerConfig;
use crate::user::User;

const IDLE_MAX: usize = 256;
/// Shorter than the time after which a broker closes an idle connection.
const IDLE_TIME: Duration = Duration::from_secs(60);
/// How long a call waits for a broker that hangs, and for its turn.
const BROKER_WAIT: Duration = Duration::from_secs(4);
/// Concurrent calls to one leader. A fetch holds megabytes that no budget counts yet.
const FETCHES_MAX: usize = 8;
const OTHER_CALLS_MAX: usize = 128;

type Key = (Principal, IpAddr, String);

pub(crate) struct Leaders {
    clock: Clock,
    links: Arc<Links>,
    pub(crate) listener: String,
    /// The most recently used comes first.
    idle: Mutex<VecDeque<(Key, Node, Instant)>>,
    turns: Mutex<BTreeMap<(i32, ApiKey), Arc<Semaphore>>>,
    /// A broker throttles only one connection, so the listener must reject the user's other requests.
    throttled_until: Mutex<BTreeMap<(Principal, Uuid, ApiKey), Instant>>,
}

/// Unless it is released, its connection closes, which ends its request.
pub(super) struct Lease {
    key: Key,
    pub(super) node: Node,
}

pub(super) fn leader_of(stream: &Stream, partition: i32) -> i32 {
    stream.topic.partition(partition).map_or(-1, |it| it.leader)
}

impl Leaders {
    pub(super) fn new(config: &ListenerConfig) -> Leaders {
        let (clock, links, listener) =
            (config.host.clock().clone(), Arc::clone(&config.links), config.inter_broker_listener.clone());
        Leaders {
            clock,
            links,
            listener,
            idle: Mutex::default(),
            turns: Mutex::default(),
            throttled_until: Mutex::default(),
        }
    }

    pub(super) async fn wait_for_turn(&self, leader: i32, key: ApiKey) -> Result<OwnedSemaphorePermit> {
        let count = if key == ApiKey::Fetch { FETCHES_MAX } else { OTHER_CALLS_MAX };
        let turns = Arc::clone(
            self.turns.lock().entry((leader, key)).or_insert_with(|| Arc::new(Semaphore::new(count))),
        );
        let turn = self.clock.timeout(BROKER_WAIT, turns.acquire_owned()).await.ok().and_then(|it| it.ok());
        turn.ok_or_else(|| Kind::Unavailable.error(format!("Too many requests wait for broker {leader}")))
    }

    pub(super) fn lease(&self, user: &User, leader: i32) -> Result<Lease> {
        let image = user.store.image();
        let endpoint = image.cluster.broker(leader).and_then(|broker| broker.listener(&self.listener));
        let endpoint = endpoint.ok_or_else(|| Kind::Unavailable.error("The shard has no leader"))?;
        let key = (user.principal.clone(), user.address, format!("{}:{}", endpoint.host, endpoint.port));
        let (mut idle, now) = (self.idle.lock(), self.clock.now());
        while idle.pop_back_if(|(.., since)| *since + IDLE_TIME < now).is_some() {}
        let node = match idle.iter().position(|(own, ..)| *own == key).and_then(|at| idle.remove(at)) {
            Some((_, node, _)) => node,
            None => self.links.user_node((key.0.clone(), key.1), &key.2, BROKER_WAIT)?,
        };
        Ok(Lease { key, node })
    }

    pub(super) fn release(&self, Lease { key, node }: Lease) {
        let mut idle = self.idle.lock();
        idle.push_front((key, node, self.clock.now()));
        idle.truncate(IDLE_MAX);
    }

    /// Takes the throttle time of a response.
    pub(super) fn finish(&self, lease: Lease, stream: &Stream, key: ApiKey, throttle_ms: i32) {
        if throttle_ms <= 0 {
            return self.release(lease);
        }
        let (mut all, now) = (self.throttled_until.lock(), self.clock.now());
        all.retain(|_, until| *until > now);
        all.insert(
            (lease.key.0, stream.topic.id, key),
            now + Duration::from_millis(throttle_ms.unsigned_abs().into()),
        );
    }

    pub(super) fn check_quota(&self, user: &User, stream: &Stream, key: ApiKey) -> Result<()> {
        match self.throttled_until.lock().get(&(user.principal.clone(), stream.topic.id, key)) {
            Some(until) if *until > self.clock.now() => Kind::Throttled.fail(format!(
                "Rate exceeded for stream {}: {} has used up a quota",
                stream.name(),
                user.principal
            )),
            _ => Ok(()),
        }
    }
}
