//! The transactions of one task. All its topics share the producer, and commits that wait together share a transaction.
//!
//! **Invariant:** a lane commits only in the session in which it has read its progress. Between two sessions, another
//! process may have owned the task.

use std::sync::Arc;
use std::time::Duration;

use client::consumer::{Connections, Positions};
use client::producer::{OffsetCommitter, Producer, ProducerOptions, TransactionOptions};
use protocol::Str;
use tokio::sync::{Mutex, MutexGuard, oneshot};

use super::TaskError;

/// The coordinator writes the offsets of a request as one record batch, and each may have 4 KiB of metadata.
const OFFSETS_PER_REQUEST_MAX: usize = 200;
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(120);

/// After each of these, the lane must read its progress again.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum CommitError {
    #[error("an earlier transaction of the task has failed")]
    SessionEnded,
    /// The cause may be another topic, so the next attempt needs a transaction of its own.
    #[error("a transaction of several topics has failed")]
    Shared,
    #[error(transparent)]
    Own(#[from] TaskError),
}

impl From<CommitError> for TaskError {
    fn from(error: CommitError) -> TaskError {
        match error {
            CommitError::Own(error) => error,
            other => TaskError::Unavailable(other.to_string()),
        }
    }
}

#[derive(Default)]
struct Writer {
    /// None after a failed or cancelled transaction, whose result is unknown.
    producer: Option<Producer>,
    session: u64,
    is_fenced: bool,
}

struct Waiting {
    session: u64,
    positions: Positions,
    result: oneshot::Sender<Result<(), CommitError>>,
}

pub(super) struct Journal {
    kafka: Connections,
    group: Str,
    task: u32,
    writer: Mutex<Writer>,
    /// At most one for each topic.
    waiting: host::Mutex<Vec<Waiting>>,
}

impl Journal {
    pub(super) fn new(kafka: &Connections, group: &str, task: u32) -> Arc<Journal> {
        Arc::new(Journal {
            kafka: kafka.clone(),
            group: group.into(),
            task,
            writer: Mutex::default(),
            waiting: host::Mutex::default(),
        })
    }

    /// Joins the current session, or starts one and so fences the former owner of the task.
    pub(super) async fn open(self: Arc<Self>) -> Result<Session, TaskError> {
        let mut writer = self.writer.lock().await;
        if writer.is_fenced {
            return Err(TaskError::Fenced);
        }
        if writer.producer.is_none() {
            let transactional_id = format!("{}.{}", self.group, self.task).into();
            let transaction = Some(TransactionOptions { transactional_id, timeout: TRANSACTION_TIMEOUT });
            let options = ProducerOptions { transaction, ..super::letters::producer_options() };
            writer.producer =
                Some(Box::pin(Producer::new(&self.kafka.host, &self.kafka.cluster, options)).await?);
            writer.session += 1;
        }
        Ok(Session { journal: Arc::clone(&self), number: writer.session })
    }
}

#[derive(Clone)]
pub(super) struct Session {
    journal: Arc<Journal>,
    number: u64,
}

impl Session {
    /// A transaction for one lane alone.
    pub(super) async fn begin(&self) -> Result<Transaction<'_>, CommitError> {
        self.begin_with(self.journal.writer.lock().await)
    }

    fn begin_with<'a>(&'a self, mut writer: MutexGuard<'a, Writer>) -> Result<Transaction<'a>, CommitError> {
        let is_current = writer.session == self.number;
        let producer = writer.producer.take_if(|_| is_current).ok_or(CommitError::SessionEnded)?;
        Ok(Transaction { producer, group: &self.journal.group, writer })
    }

    /// The lane that gets the producer commits for all that wait. If it is cancelled, the others get an error.
    pub(super) async fn commit(&self, positions: Positions) -> Result<(), CommitError> {
        let (result, mut received) = oneshot::channel();
        self.journal.waiting.lock().push(Waiting { session: self.number, positions, result });
        let writer = tokio::select! {
            biased;
            result = &mut received => return result.unwrap_or(Err(CommitError::SessionEnded)),
            writer = self.journal.writer.lock() => writer,
        };
        let mut all: Vec<_> =
            self.journal.waiting.lock().extract_if(.., |it| it.session <= self.number).collect();
        all.retain(|it| it.session == self.number && !it.result.is_closed());
        let positions = all.iter_mut().flat_map(|it| std::mem::take(&mut it.positions)).collect();
        let result = self.begin_with(writer)?.commit(positions).await;
        let result = result.map_err(|error| if all.len() > 1 { CommitError::Shared } else { error.into() });
        all.into_iter().for_each(|it| drop(it.result.send(result.clone())));
        received.await.unwrap_or(Err(CommitError::SessionEnded))
    }
}

/// Dropping it ends the session.
pub(super) struct Transaction<'a> {
    pub(super) producer: Producer,
    group: &'a Str,
    writer: MutexGuard<'a, Writer>,
}

impl Transaction<'_> {
    pub(super) async fn commit(mut self, positions: Positions) -> Result<(), TaskError> {
        let committer =
            OffsetCommitter { group_id: self.group.clone(), member_id: Str::default(), generation: -1 };
        let committed = async {
            for chunk in Vec::from_iter(positions).chunks(OFFSETS_PER_REQUEST_MAX) {
                self.producer.send_offsets(&committer, &chunk.iter().cloned().collect()).await?;
            }
            Ok(self.producer.commit().await?)
        };
        let result = Box::pin(committed).await;
        self.end(result)
    }

    /// `result` is that of the producer's commit.
    pub(super) fn end<T>(mut self, result: Result<T, TaskError>) -> Result<T, TaskError> {
        self.writer.is_fenced = matches!(result, Err(TaskError::Fenced));
        self.writer.producer = result.is_ok().then_some(self.producer);
        result
    }
}
