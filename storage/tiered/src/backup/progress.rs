//! How far the logs that one broker leads are in the bucket. The objects of an idle partition cannot show whether later
//! records exist, and one document for each broker costs far fewer requests than a write for each partition.

use std::collections::{BTreeMap, BTreeSet};

use bucket::Bucket;
use serde::{Deserialize, Serialize};

use super::BackupKeys;
use crate::document::Document;
use crate::error::{RemoteError, repeated};

/// A leader's statement about a log: no record from `end_offset` on was appended before `complete_ms`. It stays true
/// after the leader has changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(i64, i64)", into = "(i64, i64)")]
pub struct Coverage {
    pub end_offset: i64,
    pub complete_ms: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// By topic id and partition. After a change between tiering and a backup, the earlier ones are under `ID/TIME`.
    pub coverages: BTreeMap<String, BTreeMap<i32, Coverage>>,
    /// The history of the cluster has all changes before this time. 0 if this broker has never written it.
    pub history_complete_ms: i64,
    /// The number of partitions of `__consumer_offsets`.
    pub offset_shards: i32,
    /// The ids of the topics whose coverages are those of a compacted log.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub compacted: BTreeSet<String>,
}

impl Document for Progress {
    const KIND: &'static str = "progress";
    const VERSION: u32 = 2;
}

impl Progress {
    /// The progress of all brokers, and the errors of the damaged documents.
    pub async fn read_all(
        bucket: &Bucket,
        keys: &BackupKeys,
    ) -> Result<(Vec<Progress>, Vec<RemoteError>), RemoteError> {
        let (mut progress, mut errors) = (Vec::new(), Vec::new());
        for object in bucket.list(&keys.progress_dir()).await? {
            match repeated(|| Progress::read(bucket, &object.key)).await {
                Err(error @ RemoteError::Damaged { .. }) => errors.push(error),
                read => progress.extend(read?.map(|(found, _)| found)),
            }
        }
        Ok((progress, errors))
    }

    /// Drops the coverages that are too old for any point that can be restored.
    pub fn forget_before(&mut self, time_ms: i64) {
        self.coverages.retain(|_, coverages| {
            coverages.retain(|_, coverage| coverage.complete_ms >= time_ms);
            !coverages.is_empty()
        });
        self.compacted.retain(|id| self.coverages.contains_key(id));
    }

    /// Tiering and a backup write different objects, so the points before a change need the coverages of that time.
    pub fn note_kind(&mut self, topic_id: &str, is_compacted: bool) {
        let has_changed = match is_compacted {
            true => self.compacted.insert(topic_id.to_owned()),
            false => self.compacted.remove(topic_id),
        };
        if has_changed && let Some(earlier) = self.coverages.get(topic_id).cloned() {
            let time_ms = earlier.values().map(|it| it.complete_ms).max().unwrap_or(0);
            self.coverages.entry(format!("{topic_id}/{time_ms}")).or_insert(earlier);
        }
    }

    pub fn coverages_of(&self, topic_id: &str, partition: i32) -> Vec<Coverage> {
        let all =
            self.coverages.range(topic_id.to_owned()..).take_while(|(key, _)| key.starts_with(topic_id));
        all.filter_map(|(_, coverages)| coverages.get(&partition).copied()).collect()
    }
}

impl From<(i64, i64)> for Coverage {
    fn from((end_offset, complete_ms): (i64, i64)) -> Coverage {
        Coverage { end_offset, complete_ms }
    }
}

impl From<Coverage> for (i64, i64) {
    fn from(coverage: Coverage) -> (i64, i64) {
        (coverage.end_offset, coverage.complete_ms)
    }
}
