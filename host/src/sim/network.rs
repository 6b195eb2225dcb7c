//! The network between simulated nodes: seeded latency, ordered delivery in each direction, and partitions.
//!
//! As with TCP, bytes are delayed rather than lost. A partition or a powered-off node holds them back, in one or both
//! directions, until it recovers. A lost packet arrives one retransmission later. When a process dies, the kernel
//! closes or resets its connections. A machine without power sends nothing; after it restarts, it responds to packets
//! for its previous incarnation with a reset.

mod endpoint;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::task::Waker;
use std::time::Duration;

use super::executor::{DELIVERY, Executor, Life, NodeId};
use super::pipe::{Pipe, Side};
use crate::{Mutex, Stream};

pub(crate) use endpoint::{SimListener, SimNet};

/// The maximum retransmission delay after a partition heals or a packet is lost.
const RETRANSMISSION: Duration = Duration::from_millis(200);

/// The node that opens a connection, and the node and port that accept it.
pub(super) type Target = (NodeId, NodeId, u16);

/// What a firewall does with the packets of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Firewall {
    Drop,
    /// Connections are reset and refused.
    Reject,
}

/// One direction of a connection.
struct Link {
    from: NodeId,
    to: NodeId,
    target: Target,
    pipe: Weak<Pipe>,
    /// The sending side.
    side: Weak<Side>,
    /// When the newest item in flight arrives: items of one direction do not overtake each other.
    last_arrival: Duration,
    /// The number of items held back by a network partition.
    held: usize,
}

/// The network's state for one listener.
#[derive(Default)]
struct Accepting {
    life: Option<Life>,
    waiting: VecDeque<(Stream, SocketAddr)>,
    waker: Option<Waker>,
}

struct State {
    listeners: BTreeMap<String, Arc<Mutex<Accepting>>>,
    /// Maps a host name to the node of that name, or to the node that last listened on it.
    names: BTreeMap<String, NodeId>,
    links: BTreeMap<u64, Link>,
    next_link: u64,
    next_port: u16,
    cut: BTreeSet<(NodeId, NodeId)>,
    firewall: BTreeMap<Target, Firewall>,
    /// The nodes that are powered off.
    dark: BTreeSet<NodeId>,
    latency: (Duration, Duration),
    /// Added to the latency from one node to another.
    distances: BTreeMap<(NodeId, NodeId), Duration>,
    losses_per_million: u64,
    delivered_bytes: BTreeMap<(NodeId, NodeId), u64>,
}

impl State {
    fn is_open(&self, from: NodeId, to: NodeId) -> bool {
        !self.cut.contains(&(from, to)) && !self.dark.contains(&from) && !self.dark.contains(&to)
    }

    fn carries(&self, link: &Link) -> bool {
        self.is_open(link.from, link.to) && !self.firewall.contains_key(&link.target)
    }

    fn port(&mut self) -> u16 {
        self.next_port = if self.next_port == u16::MAX { 40_000 } else { self.next_port + 1 };
        self.next_port
    }
}

/// The network of a world.
pub(crate) struct Network {
    executor: Arc<Executor>,
    state: Mutex<State>,
}

impl Network {
    pub(crate) fn new(executor: Arc<Executor>) -> Arc<Network> {
        let state = State {
            listeners: BTreeMap::new(),
            names: BTreeMap::new(),
            links: BTreeMap::new(),
            next_link: 0,
            next_port: 40_000,
            cut: BTreeSet::new(),
            firewall: BTreeMap::new(),
            dark: BTreeSet::new(),
            latency: (Duration::from_micros(50), Duration::from_micros(500)),
            distances: BTreeMap::new(),
            losses_per_million: 0,
            delivered_bytes: BTreeMap::new(),
        };
        Arc::new(Network { executor, state: Mutex::new(state) })
    }

    pub(crate) fn add_node(&self, name: &str, node: NodeId) {
        self.state.lock().names.insert(name.to_owned(), node);
    }

    pub(crate) fn set_latency(&self, min: Duration, max: Duration) {
        assert!(min <= max, "a latency between {min:?} and {max:?}");
        self.state.lock().latency = (min, max);
    }

    pub(crate) fn set_distance(&self, a: NodeId, b: NodeId, one_way: Duration) {
        self.state.lock().distances.extend([((a, b), one_way), ((b, a), one_way)]);
    }

    pub(crate) fn delivered_bytes(&self, from: NodeId, to: NodeId) -> u64 {
        self.state.lock().delivered_bytes.get(&(from, to)).copied().unwrap_or(0)
    }

    fn distance_to(&self, from: NodeId, address: &str) -> Duration {
        let state = self.state.lock();
        let to = address.rsplit_once(':').and_then(|(name, _)| state.names.get(name));
        to.and_then(|to| state.distances.get(&(from, *to))).copied().unwrap_or_default()
    }

    pub(crate) fn set_losses(&self, per_million: u64) {
        self.state.lock().losses_per_million = per_million;
    }

    pub(crate) fn cut(&self, from: NodeId, to: NodeId) {
        self.state.lock().cut.insert((from, to));
    }

    /// Heals one direction of a partition and retransmits the held data.
    pub(crate) fn heal(self: &Arc<Self>, from: NodeId, to: NodeId) {
        self.state.lock().cut.remove(&(from, to));
        self.release();
    }

    pub(crate) fn heal_all(self: &Arc<Self>) {
        self.state.lock().cut.clear();
        self.state.lock().firewall.clear();
        self.release();
    }

    /// Retransmits held data on links that are no longer blocked.
    fn release(self: &Arc<Self>) {
        let due: Vec<(u64, usize)> = {
            let mut guard = self.state.lock();
            let state = &mut *guard;
            let open: BTreeSet<u64> = state
                .links
                .iter()
                .filter(|(_, l)| l.held > 0 && state.carries(l))
                .map(|(id, _)| *id)
                .collect();
            let links = state.links.iter_mut().filter(|(id, _)| open.contains(id));
            links.map(|(id, l)| (*id, std::mem::take(&mut l.held))).collect()
        };
        for (link, held) in due {
            let again = self.executor.duration_up_to(RETRANSMISSION);
            for _ in 0..held {
                self.schedule(link, again);
            }
        }
    }

    fn latency(&self) -> Duration {
        let (min, max, losses) = {
            let state = self.state.lock();
            (state.latency.0, state.latency.1, state.losses_per_million)
        };
        let latency = min + self.executor.duration_up_to(max - min);
        let lost = losses > 0 && self.executor.below(1_000_000) < losses;
        if lost { latency + RETRANSMISSION } else { latency }
    }

    /// Schedules delivery of a new item on `link`, after the latency and after all earlier items.
    fn schedule(self: &Arc<Self>, link: u64, extra: Duration) {
        let latency = self.latency() + extra;
        let now = self.executor.now();
        let at = {
            let state = &mut *self.state.lock();
            let Some(link) = state.links.get_mut(&link) else { return };
            let distance = state.distances.get(&(link.from, link.to)).copied().unwrap_or_default();
            link.last_arrival = link.last_arrival.max(now + latency + distance);
            link.last_arrival
        };
        let this = Arc::clone(self);
        self.executor.at(at, None, move || this.arrive(link));
    }

    fn arrive(self: &Arc<Self>, id: u64) {
        let pipe = {
            let mut guard = self.state.lock();
            let state = &mut *guard;
            let Some(link) = state.links.get(&id) else { return };
            let (open, ends) = (state.carries(link), (link.from, link.to));
            let Some(pipe) = link.pipe.upgrade() else {
                state.links.remove(&id);
                return;
            };
            if !open {
                if let Some(link) = state.links.get_mut(&id) {
                    link.held += 1;
                }
                return;
            }
            *state.delivered_bytes.entry(ends).or_default() += pipe.next_bytes();
            pipe
        };
        let print = pipe.deliver();
        self.executor.trace(&[DELIVERY, id, print.unwrap_or(0)]);
    }

    /// Puts one direction of a connection on the network.
    fn add_link(self: &Arc<Self>, from: NodeId, to: NodeId, target: Target, side: &Arc<Side>) {
        let pipe = side.outgoing();
        let id = {
            let mut state = self.state.lock();
            let id = state.next_link;
            state.next_link += 1;
            // Periodically remove the links of closed connections.
            if id.is_multiple_of(64) {
                state.links.retain(|_, l| l.pipe.strong_count() > 0);
            }
            let (pipe, side) = (Arc::downgrade(pipe), Arc::downgrade(side));
            state
                .links
                .insert(id, Link { from, to, target, pipe, side, last_arrival: Duration::ZERO, held: 0 });
            id
        };
        let this = Arc::downgrade(self);
        pipe.delay_by(Arc::new(move || {
            if let Some(this) = this.upgrade() {
                this.schedule(id, Duration::ZERO);
            }
        }));
    }

    /// The node's own sides of its connections.
    fn sides_of(&self, node: NodeId) -> Vec<Arc<Side>> {
        let state = self.state.lock();
        state.links.values().filter(|l| l.from == node).filter_map(|l| l.side.upgrade()).collect()
    }

    /// Closes a crashed process's sockets as the kernel would, choosing randomly between an orderly close and a reset.
    pub(crate) fn close_node(&self, node: NodeId) {
        self.close_listeners(node);
        for side in self.sides_of(node) {
            side.close(self.executor.below(2) == 0);
        }
    }

    /// Powers off a node. Its data in flight is lost, and its peers are not notified.
    pub(crate) fn darken_node(&self, node: NodeId) {
        self.close_listeners(node);
        self.state.lock().dark.insert(node);
        for side in self.sides_of(node) {
            side.fall_silent();
        }
    }

    /// Powers a node on. Data sent to its previous incarnation now reaches it.
    pub(crate) fn light_node(self: &Arc<Self>, node: NodeId) {
        self.state.lock().dark.remove(&node);
        self.release();
    }

    /// Resets all connections between two nodes, as a firewall might.
    pub(crate) fn reset_between(&self, a: NodeId, b: NodeId) {
        self.reset(|l| (l.from, l.to) == (a, b) || (l.from, l.to) == (b, a));
    }

    pub(crate) fn block(&self, target: Target, firewall: Firewall) {
        self.state.lock().firewall.insert(target, firewall);
        self.reset(|link| firewall == Firewall::Reject && link.target == target);
    }

    fn reset(&self, is_selected: impl Fn(&&Link) -> bool) {
        let pipes: Vec<Arc<Pipe>> =
            self.state.lock().links.values().filter(is_selected).filter_map(|l| l.pipe.upgrade()).collect();
        pipes.iter().for_each(|pipe| pipe.sever());
    }

    fn close_listeners(&self, node: NodeId) {
        let closed: Vec<Arc<Mutex<Accepting>>> = {
            let mut state = self.state.lock();
            let of_node = |l: &Arc<Mutex<Accepting>>| {
                let life = l.lock().life;
                life.is_some_and(|life| life.node == node)
            };
            let names: Vec<String> =
                state.listeners.iter().filter(|(_, l)| of_node(l)).map(|(name, _)| name.clone()).collect();
            names.iter().filter_map(|name| state.listeners.remove(name)).collect()
        };
        for listener in closed {
            listener.lock().life = None;
        }
    }
}
