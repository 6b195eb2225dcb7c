//! The interface between a coordinator's state machine and the runtime that stores it in a log.
//!
//! A machine holds the state of one partition of an internal topic. It is pure: the caller supplies the time, random
//! ids and the log.
//!
//! **Invariant:** `replay` of the entries produces the same durable state as `perform` of the operations.

use std::any::Any;
use std::convert::Infallible;
use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;
use metadata::Image;
use protocol::{DecodeError, InternalTopic};

/// Both clocks at the moment of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// For timestamps in records: milliseconds since 1970.
    pub wall_ms: i64,
    /// For expiry: a lower bound of the wall-clock time. It differs from `wall_ms` after a clock jump.
    pub earliest_ms: i64,
    /// For deadlines: milliseconds of a clock that never jumps.
    pub timer_ms: i64,
}

/// Identifies a caller that waits for a response of type `R`.
#[derive(Debug)]
pub struct Ticket<R> {
    id: u64,
    response: PhantomData<fn(R) -> R>,
}

impl<R> Ticket<R> {
    /// The runtime issues tickets. It must not use an id twice for the same shard.
    pub fn new(id: u64) -> Ticket<R> {
        Ticket { id, response: PhantomData }
    }

    pub fn id(self) -> u64 {
        self.id
    }
}

// Not derived: a derive would require the same traits of `R`.
impl<R> Copy for Ticket<R> {}

impl<R> Clone for Ticket<R> {
    fn clone(&self) -> Ticket<R> {
        *self
    }
}

impl<R> Eq for Ticket<R> {}

impl<R> PartialEq for Ticket<R> {
    fn eq(&self, other: &Ticket<R>) -> bool {
        self.id == other.id
    }
}

/// A response of any type, so that the runtime can hold the responses of different operations in one list.
#[derive(Debug)]
pub struct Response {
    ticket_id: u64,
    pub(crate) value: Box<dyn Any + Send>,
}

impl Response {
    pub fn ticket_id(&self) -> u64 {
        self.ticket_id
    }

    /// Returns the value with the type of its ticket.
    pub fn into_value<R: 'static>(self, ticket: Ticket<R>) -> R {
        assert_eq!(self.ticket_id, ticket.id, "the response belongs to another ticket");
        *self.value.downcast().expect("`Effects::respond` accepts only the type of the ticket")
    }
}

/// One record of the internal topic. Without a value it is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

impl Entry {
    /// The approximate size in a batch. The exact size depends on the other records.
    pub fn size_bytes(&self) -> usize {
        const OVERHEAD_BYTES: usize = 24;
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len) + OVERHEAD_BYTES
    }
}

/// One incarnation of a transactional producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Producer {
    pub id: i64,
    pub epoch: i16,
}

/// The output of one call of a state machine. `A` is its `Machine::Action`.
#[derive(Debug)]
pub struct Effects<A = Infallible> {
    /// The runtime appends these in one batch if they fit, so that a crash leaves all or none of them.
    pub entries: Vec<Entry>,
    /// The runtime sends these when all entries up to this point are committed.
    pub responses: Vec<Response>,
    /// The runtime starts these at the same point, and cancels them when it drops the machine. `Machine::loaded` must
    /// therefore return the unfinished ones again.
    pub actions: Vec<A>,
}

impl<A> Default for Effects<A> {
    fn default() -> Effects<A> {
        Effects { entries: Vec::new(), responses: Vec::new(), actions: Vec::new() }
    }
}

impl<A> Effects<A> {
    pub fn respond<R: Send + 'static>(&mut self, ticket: Ticket<R>, response: R) {
        self.responses.push(Response { ticket_id: ticket.id, value: Box::new(response) });
    }

    pub fn size_bytes(&self) -> usize {
        self.entries.iter().map(Entry::size_bytes).sum()
    }
}

/// The state machine of one coordinator shard.
pub trait Machine: Send + 'static {
    /// The requests that it handles. Each one carries the `Ticket` for its response.
    type Operation: Send + 'static;

    /// Work outside of the shard that may start only after a commit, such as writing transaction markers.
    type Action: Send + Sync + 'static;

    /// The topic that stores the entries.
    const TOPIC: InternalTopic;

    /// Sets the cluster metadata that the following calls use.
    fn set_image(&mut self, image: Arc<Image>);

    /// Performs one operation and changes the state immediately.
    fn perform(&mut self, now: Moment, operation: Self::Operation, effects: &mut Effects<Self::Action>);

    /// Whether the response may come from a later call, as when a member waits for the rest of its group.
    fn may_wait(operation: &Self::Operation) -> bool;

    /// Handles the deadlines that are due.
    fn expire(&mut self, now: Moment, effects: &mut Effects<Self::Action>);

    /// The time of the next call of `expire`, on the clock of `Moment::timer_ms`.
    fn next_deadline_ms(&self) -> Option<i64>;

    /// Whether an entry with this key completely replaces earlier ones with the same key. A load then skips the earlier
    /// ones, unless an entry of another kind is between them.
    fn overwrites(key: &[u8]) -> bool;

    /// Notes when a key that `overwrites` was written, also if the load skips its entry. Compaction has removed no entry
    /// since `complete_since_ms`.
    fn note_write(&mut self, _key: &[u8], _at_ms: i64, _complete_since_ms: i64) {}

    /// Applies one entry of the log, in order. `transaction` is the producer id if the entry is transactional.
    fn replay(&mut self, entry: &Entry, transaction: Option<i64>);

    /// Applies a transaction marker, during the load or after the runtime has appended it.
    fn replay_end_of_transaction(&mut self, producer_id: i64, is_commit: bool);

    /// Returns the errors of the entries that `replay` skipped, for the runtime to log.
    fn take_unreadable(&mut self) -> Vec<DecodeError>;

    /// Called after the whole log was replayed.
    fn loaded(&mut self, now: Moment, effects: &mut Effects<Self::Action>);
}
