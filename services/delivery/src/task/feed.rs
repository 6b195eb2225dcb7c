//! Where a source gets its events: from a consumer of its own, or from the one that all topics of a task share.
//!
//! **Invariant:** the shared consumer keeps no records for a topic that is not reading. It drops them, and fetches their
//! partition again when the topic returns. A slow table therefore takes no memory, and delays no other.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use client::ClientError;
use client::consumer::{Connections, Consumer, ConsumerOptions, Event};
use host::Mutex;
use protocol::Str;
use tokio::sync::Notify;
use wire::client::NamedPartition;

/// A partition that returns must wait for the running fetch.
const FETCH_WAIT_MAX: Duration = Duration::from_millis(200);
/// A topic that does not take an event within this time counts as not reading.
const TAKE_WAIT_MAX: Duration = Duration::from_millis(250);

pub(super) enum Feed {
    Own(Box<Consumer>),
    Shared(Tap),
}

impl Feed {
    pub(super) fn assign(&mut self, partition: NamedPartition, offset: i64) {
        match self {
            Feed::Own(consumer) => consumer.assign(partition, Some(offset)),
            Feed::Shared(tap) => tap.change(|inbox| inbox.set(partition.1, Some(offset))),
        }
    }

    pub(super) fn unassign(&mut self, partition: &NamedPartition) {
        match self {
            Feed::Own(consumer) => consumer.unassign(partition),
            Feed::Shared(tap) => tap.change(|inbox| inbox.set(partition.1, None)),
        }
    }

    /// Continues after `Event::Failed`.
    pub(super) fn resume(&mut self, partition: &NamedPartition) {
        match self {
            Feed::Own(consumer) => consumer.resume(partition),
            Feed::Shared(tap) => tap.change(|inbox| inbox.interrupt(partition.1)),
        }
    }

    /// `positions` are the offsets after the events so far. Cancellation is safe.
    pub(super) async fn poll(&mut self, positions: &BTreeMap<i32, i64>) -> Result<Event, ClientError> {
        match self {
            Feed::Own(consumer) => consumer.poll().await,
            Feed::Shared(tap) => Ok(tap.poll(positions).await),
        }
    }
}

/// What a topic and the shared consumer exchange.
#[derive(Default)]
struct Inbox {
    event: Option<Event>,
    is_reading: bool,
    /// The offsets that the consumer must assign. None removes a partition.
    orders: BTreeMap<i32, Option<i64>>,
    /// The partitions of which an event was dropped.
    interrupted: BTreeSet<i32>,
}

impl Inbox {
    fn set(&mut self, partition: i32, offset: Option<i64>) {
        self.event.take_if(|event| event.partition().is_some_and(|it| it.1 == partition));
        self.interrupted.remove(&partition);
        self.orders.insert(partition, offset);
    }

    fn interrupt(&mut self, partition: i32) {
        self.set(partition, None);
        self.interrupted.insert(partition);
    }

    fn rest(&mut self, unused: VecDeque<Event>) {
        self.is_reading = false;
        for event in self.event.take().into_iter().chain(unused) {
            event.partition().into_iter().for_each(|(_, index)| self.interrupt(*index));
        }
    }
}

#[derive(Default)]
struct Line {
    inbox: Mutex<Inbox>,
    has_event: Notify,
}

#[derive(Default)]
struct Lines {
    by_topic: BTreeMap<Str, Arc<Line>>,
    /// The topics that have orders.
    changed: BTreeSet<Str>,
    /// The topics whose former tap has left partitions in the consumer.
    closed: BTreeSet<Str>,
}

/// The shared consumer.
#[derive(Default)]
pub(super) struct Hub {
    lines: Mutex<Lines>,
    has_change: Notify,
}

impl Hub {
    /// Replaces a former tap of the topic.
    pub(super) fn tap(self: &Arc<Self>, topic: &str) -> Tap {
        let tap = Tap { hub: Arc::clone(self), topic: topic.into(), line: Arc::default() };
        let mut lines = self.lines.lock();
        if lines.by_topic.insert(tap.topic.clone(), Arc::clone(&tap.line)).is_some() {
            lines.closed.insert(tap.topic.clone());
        }
        tap
    }

    pub(super) async fn run(self: Arc<Self>, kafka: Connections, options: ConsumerOptions) {
        let mut consumer =
            Consumer::new(kafka.clone(), ConsumerOptions { fetch_wait_max: FETCH_WAIT_MAX, ..options });
        loop {
            self.apply_orders(&mut consumer);
            // Cancellation of the poll is safe.
            let event = tokio::select! {
                biased;
                () = self.has_change.notified() => continue,
                event = consumer.poll() => event.expect("only a group fails"),
            };
            let Some((topic, line)) = self.offer(event) else { continue };
            let is_offered = || {
                let inbox = line.inbox.lock();
                inbox.is_reading && inbox.event.is_some()
            };
            let taken = async {
                while is_offered() {
                    self.has_change.notified().await;
                }
            };
            let _ = kafka.host.clock().timeout(TAKE_WAIT_MAX, taken).await;
            self.change(&topic, &line, |inbox| {
                if inbox.event.is_some() {
                    inbox.rest(VecDeque::new());
                }
            });
        }
    }

    fn apply_orders(&self, consumer: &mut Consumer) {
        let mut lines = self.lines.lock();
        let closed = std::mem::take(&mut lines.closed);
        if !closed.is_empty() {
            let left: Vec<_> =
                consumer.assignment().filter(|(topic, _)| closed.contains(topic)).cloned().collect();
            left.iter().for_each(|partition| consumer.unassign(partition));
        }
        for topic in std::mem::take(&mut lines.changed) {
            let Some(line) = lines.by_topic.get(&topic) else { continue };
            for (index, offset) in std::mem::take(&mut line.inbox.lock().orders) {
                match offset {
                    Some(_) => consumer.assign((topic.clone(), index), offset),
                    None => consumer.unassign(&(topic.clone(), index)),
                }
            }
        }
    }

    /// None if the event is outdated, because its partition has got an order during the poll.
    fn offer(&self, event: Event) -> Option<(Str, Arc<Line>)> {
        let (topic, index) = event.partition()?.clone();
        let lines = self.lines.lock();
        let line = lines.by_topic.get(&topic).filter(|_| !lines.closed.contains(&topic))?;
        let mut inbox = line.inbox.lock();
        if inbox.orders.contains_key(&index) {
            return None;
        }
        assert!(inbox.event.replace(event).is_none(), "the previous event was taken or dropped");
        line.has_event.notify_one();
        Some((topic, Arc::clone(line)))
    }

    fn change<T>(&self, topic: &Str, line: &Line, change: impl FnOnce(&mut Inbox) -> T) -> T {
        let mut lines = self.lines.lock();
        let mut inbox = line.inbox.lock();
        let had_event = inbox.event.is_some();
        let result = change(&mut inbox);
        if !inbox.orders.is_empty() {
            lines.changed.insert(topic.clone());
        }
        if had_event || !inbox.orders.is_empty() {
            self.has_change.notify_one();
        }
        result
    }
}

/// The access of one topic to the shared consumer.
pub(super) struct Tap {
    hub: Arc<Hub>,
    topic: Str,
    line: Arc<Line>,
}

impl Tap {
    fn change<T>(&self, change: impl FnOnce(&mut Inbox) -> T) -> T {
        self.hub.change(&self.topic, &self.line, change)
    }

    /// Stops reading until the next poll, which fetches the `unused` events again.
    pub(super) fn rest(&self, unused: VecDeque<Event>) {
        self.change(|inbox| inbox.rest(unused));
    }

    async fn poll(&self, positions: &BTreeMap<i32, i64>) -> Event {
        loop {
            let event = self.change(|inbox| {
                inbox.is_reading = true;
                for partition in std::mem::take(&mut inbox.interrupted) {
                    inbox.set(partition, positions.get(&partition).copied());
                }
                inbox.event.take()
            });
            match event {
                Some(event) => return event,
                None => self.line.has_event.notified().await,
            }
        }
    }
}

impl Drop for Tap {
    fn drop(&mut self) {
        self.rest(VecDeque::new());
        let mut lines = self.hub.lines.lock();
        if lines.by_topic.get(&self.topic).is_some_and(|line| Arc::ptr_eq(line, &self.line)) {
            lines.by_topic.remove(&self.topic);
            lines.closed.insert(self.topic.clone());
            self.hub.has_change.notify_one();
        }
    }
}
