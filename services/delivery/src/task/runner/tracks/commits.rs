//! Commits the marks of the tracks: to the task's ledger, to the consumer group, or in a transaction for each track.

use std::sync::Arc;
use std::time::Duration;

use admin::functions::stored::{Activity, Entry};
use wire::client::CommittedOffset;

use super::track::{Committer, Mark};
use super::transactions::Transactions;
use super::{Done, Tracks};
use crate::task::TaskError;

impl Tracks<'_> {
    /// A crash repeats the calls of this time.
    pub(super) fn commit_interval(&self) -> Duration {
        Duration::from_millis(match (&self.starts, self.function.is_transactional) {
            (None, _) => 1000,
            (_, false) => 250,
            (_, true) => 100,
        })
    }

    /// Returns whether a track had anything to commit.
    pub(super) async fn commit(&mut self) -> Result<bool, TaskError> {
        let marks: Vec<_> =
            self.tracks.iter().filter_map(|(index, track)| Some((*index, track.uncommitted()?))).collect();
        if marks.is_empty() {
            return Ok(false);
        }
        if self.function.is_transactional {
            marks.into_iter().for_each(|(partition, mark)| self.start_transaction(partition, mark));
            return Ok(true);
        }
        let result = match self.starts {
            Some(_) => Box::pin(self.commit_to_group(&marks)).await,
            None => Ok(Box::pin(self.commit_to_ledger(&marks)).await?),
        };
        for (partition, mark) in marks {
            let track = self.track(partition);
            // A failed commit must not delay a rebalance or the stop. The next owner repeats the records.
            if result.is_ok() || track.is_stopping {
                track.committed = Some(mark);
            }
        }
        self.note_cluster_error(result.err());
        Ok(true)
    }

    fn position(&self, mark: &Mark) -> CommittedOffset {
        let status = self.runner.task.status.borrow();
        let activity = Activity {
            name: self.runner.task.definition.name.clone(),
            run: self.run,
            calls: status.calls,
            failed_calls: status.failed_calls,
            records: status.records,
            given_up: status.dead_letters,
            last_error: status.last_call_error.clone(),
        };
        Entry { function_error: mark.error.clone(), failing_offset: None, function: Some(activity) }
            .with_offset(mark.offset)
    }

    async fn commit_to_group(&mut self, marks: &[(i32, Mark)]) -> Result<(), TaskError> {
        let topic = self.runner.input.topic.as_str();
        let positions = marks.iter().map(|(index, it)| ((topic.into(), *index), self.position(it))).collect();
        self.source
            .consumer()
            .commit(&positions)
            .await
            .map_err(|error| TaskError::Unavailable(error.to_string()))
    }

    async fn commit_to_ledger(&mut self, marks: &[(i32, Mark)]) -> Result<(), TaskError> {
        let mut next = self.runner.stored.clone();
        for (partition, Mark { offset, error, .. }) in marks {
            next.offsets.insert(*partition, *offset);
            next.errors.remove(partition);
            next.errors.extend(error.clone().map(|error| (*partition, error)));
        }
        self.runner.commit(next, &[]).await
    }

    fn start_transaction(&mut self, partition: i32, mark: Mark) {
        let function = Arc::clone(&self.function);
        let position = self.position(&mark);
        let track = self.track(partition);
        let Committer::Ready(mut transactions) =
            std::mem::replace(&mut track.committer, Committer::Committing)
        else {
            return;
        };
        let output = track.take_output();
        self.spawn(partition, async move {
            let writer = function.output.as_ref().expect("only an output needs transactions");
            let result = Box::pin(transactions.commit(writer, &output, position)).await;
            result.map_or_else(Done::Failed, |()| Done::Committed(transactions, mark))
        });
    }

    pub(super) fn start_opening(&mut self, partition: i32) {
        let kafka = self.runner.task.kafka.clone();
        let input = self.runner.input.clone();
        let topic_id = self.source.topic_id();
        let track = self.track(partition);
        let wait = if track.commit_error.is_some() { track.backoff.next_wait() } else { Duration::ZERO };
        track.committer = Committer::Opening;
        self.spawn(partition, async move {
            kafka.host.clock().sleep(wait).await;
            let opened =
                Transactions::open(&kafka, input.group.into(), (input.topic.into(), partition), topic_id)
                    .await;
            opened.map_or_else(Done::Failed, |(transactions, offset)| Done::Opened(transactions, offset))
        });
    }
}
