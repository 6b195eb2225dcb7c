//! The producer.
//!
//!     send -> the open batch of the partition -> `sender`: one request per leader, up to five in flight -> Ticket
//!
//! **Invariant:** with `Acks::All`, the records of a partition are written once and in the order of the calls. If a
//! batch fails, the batches that wait behind it fail too, so a failure never leaves a hole before a written record.

mod partition;
mod partitioner;
mod request;
mod sender;
mod state;
mod ticket;
mod transaction;
mod window;

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use host::{Host, Mutex, Task};
use protocol::Str;
use protocol::batch::{Batch, Compression, RecordHeader};
use protocol::ids::ProducerId;
use tokio::sync::Notify;
use wire::client::Cluster;

use crate::{ClientError, ErrorKind};
use partition::Identity;
pub use partitioner::{Partitioner, partition_for_key};
use state::State;
pub use ticket::Ticket;
use transaction::Transaction;
pub use transaction::{OffsetCommitter, TransactionOptions};

/// Before compression. The format of a batch ends at twice this size.
const RECORD_BYTES_MAX: usize = 1 << 30;

/// Which replicas must have a record before its ticket is ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// None. Records may be lost without an error.
    None = 0,
    /// The leader. A retry may write a record twice.
    Leader = 1,
    /// All in-sync replicas. Retries are idempotent.
    All = -1,
}

/// The time-outs and the waits between retries are those of the `Cluster`.
#[derive(Clone, Debug)]
pub struct ProducerOptions {
    pub acks: Acks,
    pub compression: Compression,
    /// How long a batch that is not full waits for more records.
    pub linger: Duration,
    /// The size of a full batch before compression. A larger record gets a batch of its own.
    pub batch_bytes: usize,
    /// `send` waits while the records without a result have this size.
    pub buffer_bytes_max: usize,
    /// Whether the first failure ends the producer, and fails all records that are not in flight yet.
    pub stops_at_failure: bool,
    pub transaction: Option<TransactionOptions>,
}

impl Default for ProducerOptions {
    fn default() -> ProducerOptions {
        ProducerOptions {
            acks: Acks::All,
            compression: Compression::None,
            linger: Duration::from_millis(5),
            batch_bytes: 256 << 10,
            buffer_bytes_max: 16 << 20,
            stops_at_failure: false,
            transaction: None,
        }
    }
}

/// A record to write. The producer copies it into a batch.
#[derive(Clone, Copy, Debug)]
pub struct NewRecord<'a> {
    pub timestamp_ms: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [RecordHeader],
}

impl NewRecord<'_> {
    /// An upper bound of the encoded size.
    fn size_bytes(&self) -> usize {
        const RECORD_OVERHEAD_BYTES: usize = 36;
        const HEADER_OVERHEAD_BYTES: usize = 10;
        let field = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
        let header = |h: &RecordHeader| HEADER_OVERHEAD_BYTES + h.key.len() + field(h.value.as_deref());
        let headers: usize = self.headers.iter().map(header).sum();
        RECORD_OVERHEAD_BYTES + field(self.key) + field(self.value) + headers
    }
}

/// Writes records to any number of partitions. Dropping it fails the records that have no result yet.
///
/// A broker responds to the requests of a connection in order, so do not share the `Cluster` with a waiting consumer.
pub struct Producer {
    shared: Arc<Shared>,
    transaction: Option<Transaction>,
    sender: Task<()>,
}

/// What the callers share with the sender task.
struct Shared {
    host: Host,
    cluster: Cluster,
    options: ProducerOptions,
    state: Mutex<State>,
    /// Wakes the sender: a batch was opened, filled or flushed.
    has_work: Notify,
    /// Wakes the callers that wait for memory: batches got their results.
    has_results: Notify,
}

impl Producer {
    /// Gets a producer id if it needs one. A transactional producer also fences its predecessor, and aborts the
    /// transaction that the predecessor left open.
    pub async fn new(
        host: &Host,
        cluster: &Cluster,
        options: ProducerOptions,
    ) -> Result<Producer, ClientError> {
        let transaction = options.transaction.as_ref().map(|it| Transaction::new(cluster, it));
        let identity = match (&transaction, options.acks) {
            (Some(transaction), Acks::All) => Some(transaction.init(None).await?),
            (Some(transaction), _) => {
                return Err(transaction.error(ErrorKind::Invalid, "a transactional producer needs acks=all"));
            }
            (None, Acks::All) => Some(Identity::request(cluster).await?),
            (None, _) => None,
        };
        let shared = Arc::new(Shared {
            host: host.clone(),
            cluster: cluster.clone(),
            state: Mutex::new(State::new(host, cluster.options(), &options, identity)),
            options,
            has_work: Notify::new(),
            has_results: Notify::new(),
        });
        let sender = host.spawn_isolated("producer", Box::pin(sender::run(Arc::clone(&shared))));
        Ok(Producer { shared, transaction, sender })
    }

    /// The id in the batches and markers of the current transaction. None without idempotence.
    pub fn id(&self) -> Option<ProducerId> {
        self.shared.state.lock().identity().map(|identity| identity.id)
    }

    /// Queues a record. Waits only if the buffer is full, or to add the partition to the transaction.
    ///
    /// Cancellation is safe: the record is queued when the call returns, and not before.
    pub async fn send(
        &self,
        topic: &Str,
        partition: i32,
        record: NewRecord<'_>,
    ) -> Result<Ticket, ClientError> {
        let size_bytes = record.size_bytes();
        if size_bytes > RECORD_BYTES_MAX {
            let message = format!("a record is larger than the limit of {RECORD_BYTES_MAX} bytes");
            return Err(ClientError::local(ErrorKind::TooLarge, format!("{topic}-{partition}"), message));
        }
        let mut state = self.room_for(topic, partition, size_bytes).await?;
        let (ticket, is_in_new_batch) = state.append(topic, partition, &record, size_bytes);
        drop(state);
        if is_in_new_batch {
            self.shared.has_work.notify_one();
        }
        Ok(ticket)
    }

    /// Queues a finished batch without decoding it, and replaces its producer fields. Its offsets must have no gaps.
    /// The ticket is that of its first record.
    pub async fn send_batch(&self, topic: &Str, partition: i32, batch: Batch) -> Result<Ticket, ClientError> {
        let ticket = self.room_for(topic, partition, batch.size_bytes()).await?.push(topic, partition, batch);
        self.shared.has_work.notify_one();
        Ok(ticket)
    }

    /// Writes one batch and returns the offset of its first record, or -1 with `Acks::None`.
    pub async fn write_batch(&self, topic: &Str, partition: i32, batch: Batch) -> Result<i64, ClientError> {
        Ok(self.send_batch(topic, partition, batch).await?.offset().await?.unwrap_or(-1))
    }

    /// Sends all queued records immediately, and waits for their results. Returns the first error among them, or the
    /// error that has ended the producer or its transaction.
    pub async fn flush(&self) -> Result<(), ClientError> {
        let tickets = self.shared.state.lock().close_batches();
        self.shared.has_work.notify_one();
        let mut result = Ok(());
        for ticket in tickets {
            result = result.and(ticket.offset().await.map(drop));
        }
        self.shared.state.lock().check()?;
        result
    }

    /// Completes when a failure has ended the producer or its transaction.
    pub async fn failure(&self) -> ClientError {
        loop {
            let changed = self.shared.has_results.notified();
            let checked = self.shared.state.lock().check();
            match checked {
                Ok(()) => changed.await,
                Err(error) => return error,
            }
        }
    }

    async fn room_for(
        &self,
        topic: &Str,
        partition: i32,
        size_bytes: usize,
    ) -> Result<MutexGuard<'_, State>, ClientError> {
        if self.transaction.is_some() {
            Box::pin(self.add_to_transaction(&[(topic.clone(), partition)])).await?;
        }
        loop {
            let changed = {
                let mut state = self.shared.state.lock();
                state.check()?;
                if state.has_room_for(size_bytes) {
                    return Ok(state);
                }
                state.close_batches();
                self.shared.has_results.notified()
            };
            self.shared.has_work.notify_one();
            changed.await;
        }
    }
}

impl Drop for Producer {
    fn drop(&mut self) {
        self.sender.abort();
    }
}

impl std::fmt::Debug for Producer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Producer({:?})", self.shared.cluster)
    }
}
