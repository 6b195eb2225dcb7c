//! Stores the progress of the runner's lane.

use std::time::Duration;

use futures_util::FutureExt;

use super::Runner;
use crate::task::journal::{CommitError, Session};
use crate::task::lanes::{Lanes, Scope};
use crate::task::ledger::{Header, Progress};
use crate::task::letters::{self, Letter};
use crate::task::shared::Shared;
use crate::task::{TaskError, describe};

/// How often all offsets are committed again, so that they do not expire.
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);

impl Runner {
    /// Fences the former owner of a lane, and reads its progress. None if it is missing, or if the topic is no longer
    /// divided as in `header`.
    pub(super) async fn load(
        &mut self,
        lane: u32,
        header: &Header,
    ) -> Result<Option<(Session, Progress)>, TaskError> {
        let session = self.task.journal(&self.input.group, self.input.task_of(lane, header)).open().await?;
        let lanes = Lanes::read(&self.task.kafka, &self.input, Scope::Lane(lane, header)).await?;
        lanes.check_version(self.task.version)?;
        Ok(lanes
            .progress(lane)
            .filter(|it| it.header.has_lanes_of(header))
            .map(|progress| (session, progress)))
    }

    pub(super) fn missing_offsets(&self) -> TaskError {
        TaskError::Stopped(format!(
            "the offsets of topic {} are missing, because the topic was created again or group {} was changed; reset \
             the delivery",
            self.input.topic, self.input.group
        ))
    }

    pub(super) async fn refresh(&mut self) -> Result<(), TaskError> {
        if self.now() >= self.refresh_at {
            self.commit(self.stored.clone(), &[]).await?;
        }
        Ok(())
    }

    /// Retries here, so that a fault of the dead-letter topic does not send the batch to the destination again.
    pub(super) async fn commit(&mut self, next: Progress, letters: &[Letter<'_>]) -> Result<(), TaskError> {
        if !self.task.broken.skips_plan {
            next.assert_follows(&self.stored);
        }
        let mut bytes_max = usize::MAX;
        let mut is_alone = !letters.is_empty();
        while let Err(error) = self.commit_once(&next, letters, bytes_max, is_alone).boxed().await {
            is_alone |= !matches!(error, CommitError::SessionEnded);
            if let CommitError::Own(error) = error {
                match letters::lower_limit(letters, bytes_max, &error) {
                    Some(lower) => bytes_max = lower,
                    None if letters.is_empty() => self.wait_after(error).await?,
                    None => self.wait_with_records(error).await?,
                }
            }
        }
        self.stored = next;
        self.note_stored();
        Ok(())
    }

    async fn commit_once(
        &mut self,
        next: &Progress,
        letters: &[Letter<'_>],
        bytes_max: usize,
        is_alone: bool,
    ) -> Result<(), CommitError> {
        let session = match self.session.take() {
            Some(session) => session,
            None => match self.load(self.lane, &next.header).await? {
                Some((session, found)) if found == self.stored => session,
                Some((session, found)) if found == *next => {
                    self.session = Some(session);
                    return Ok(());
                }
                None if !next.header.is_sealed => return Err(self.missing_offsets().into()),
                _ => return Err(TaskError::Fenced.into()),
            },
        };
        // Offsets are committed by name, and another task may already have started a new topic with this name.
        if self.input.is_matched
            && self.input.tasks > 1
            && describe(&self.task.kafka, &self.input.topic).await?.0.0 != next.header.topic_id
        {
            return Err(self.missing_offsets().into());
        }
        let is_refresh = self.now() >= self.refresh_at;
        let positions = match is_refresh {
            true => next.changes_from(&Progress::default(), &self.input.topic),
            false => next.changes_from(&self.stored, &self.input.topic),
        };
        if is_alone {
            let transaction = session.begin().await?;
            let Shared { kafka, definition, .. } = &*self.task;
            match letters::send(kafka, &transaction.producer, definition, letters, bytes_max).await {
                Ok(()) => transaction.commit(positions).await?,
                failed => transaction.end(failed)?,
            }
        } else {
            session.commit(positions).await?;
        }
        if is_refresh {
            self.refresh_at = self.now() + REFRESH_INTERVAL;
        }
        self.session = Some(session);
        Ok(())
    }
}
