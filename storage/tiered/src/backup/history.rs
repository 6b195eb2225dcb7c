//! The versions of a backup. Each is an object that never changes, and whose name is the time of its write. A version
//! is deleted when the next one is older than the grace period.

use bucket::{Bucket, Condition, StoreError};

use super::{Backup, State};
use crate::document::Document;
use crate::error::RemoteError;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    pub dir: String,
}

impl History {
    pub fn key(&self, written_ms: i64) -> String {
        format!("{}/{written_ms:020}", self.dir)
    }

    /// The times of the versions, oldest first.
    pub async fn times(&self, bucket: &Bucket) -> Result<Vec<i64>, RemoteError> {
        let objects = bucket.list(&self.dir).await?;
        let mut times: Vec<i64> =
            objects.iter().filter_map(|one| one.key.rsplit_once('/')?.1.parse().ok()).collect();
        times.sort_unstable();
        Ok(times)
    }

    pub async fn read<S: State>(&self, bucket: &Bucket, written_ms: i64) -> Result<Backup<S>, RemoteError> {
        let key = self.key(written_ms);
        let found = Backup::read(bucket, &key).await?.map(|(backup, _)| backup);
        found.ok_or_else(|| RemoteError::lost(&key, StoreError::NotFound(key.clone())))
    }
}

/// Adds a version after each change. It reads the history only at first and after a failure.
pub struct HistoryWriter<S> {
    history: History,
    /// The times of the versions, and the newest state unless it is unreadable.
    stored: Option<(Vec<i64>, Option<S>)>,
}

impl<S: State> HistoryWriter<S> {
    pub fn new(history: History) -> HistoryWriter<S> {
        HistoryWriter { history, stored: None }
    }

    async fn load(&self, bucket: &Bucket) -> Result<(Vec<i64>, Option<S>), RemoteError> {
        let times = self.history.times(bucket).await?;
        let Some(newest_ms) = times.last() else { return Ok((times, Some(S::default()))) };
        match self.history.read(bucket, *newest_ms).await {
            Ok(backup) => Ok((times, Some(backup.state))),
            Err(RemoteError::Damaged { .. }) => Ok((times, None)),
            Err(error) => Err(error),
        }
    }

    /// Also deletes the versions that were replaced before `oldest_ms`.
    pub async fn save(
        &mut self,
        bucket: &Bucket,
        mut backup: Backup<S>,
        oldest_ms: i64,
    ) -> Result<(), RemoteError> {
        // After a failure or a cancellation, the objects are unknown.
        let (mut times, newest) = match self.stored.take() {
            Some(stored) => stored,
            None => self.load(bucket).await?,
        };
        if newest.as_ref() != Some(&backup.state) {
            // The clock of the former leader may have been ahead.
            backup.written_ms = times.last().map_or(0, |ms| ms.saturating_add(1)).max(backup.written_ms);
            backup.write(bucket, &self.history.key(backup.written_ms), Condition::Always).await?;
            times.push(backup.written_ms);
        }
        let replaced = times.partition_point(|ms| *ms <= oldest_ms).saturating_sub(1);
        let keys: Vec<String> = times[..replaced].iter().map(|ms| self.history.key(*ms)).collect();
        // A store that refuses deletions must not stop the backup. The next call tries again.
        if bucket.delete(&keys).await.is_ok() {
            times.drain(..replaced);
        }
        self.stored = Some((times, Some(backup.state)));
        Ok(())
    }
}
