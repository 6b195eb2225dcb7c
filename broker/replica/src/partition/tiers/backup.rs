//! Reads a compacted log for its backup, and loads a restored one.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use protocol::batch::batches;
use protocol::ids::Offset;
use storage::{AppendError, Authority, ClosedSegment, LogConfig};
use tiered::Manifest;
use tiered::backup::{BackupKeys, Generations};

use crate::partition::{Partition, Role};

/// The records of a log from an offset to its last stable offset.
#[derive(Debug)]
pub struct StableRecords {
    pub log_start: Offset,
    pub parts: Vec<ClosedSegment>,
    /// When the first record after the parts was appended. None if there is none.
    pub next_appended_ms: Option<i64>,
    /// The bytes and the segments of the whole log.
    pub log_size: (u64, usize),
}

impl Partition {
    /// Whether the backup must be replaced. A comparison sets it, and the backup clears it.
    pub fn backup_damage(&self) -> tokio::sync::watch::Sender<bool> {
        self.state().tiers.backup_damage.get_or_insert_default().clone()
    }

    /// The generation that must have a manifest. Another one without a manifest may just be unfinished.
    pub fn backup_dir(&self) -> Option<String> {
        self.state().tiers.backup_dir.clone()
    }

    pub fn set_backup_dir(&self, dir: &str) {
        self.state().tiers.backup_dir = Some(dir.to_owned());
    }

    /// Where the backup of this log is.
    pub fn generations(&self, layout: &tiered::Layout) -> Generations {
        match protocol::InternalTopic::of(&self.topic) {
            Some(_) => BackupKeys::new(layout, &self.id.topic_id.to_string()).generations(self.id.partition),
            None => layout.generations(self.id),
        }
    }

    pub async fn stable_records(self: &Arc<Self>, from: Offset) -> io::Result<StableRecords> {
        self.inspect(move |_, fs, log| {
            let parts = log.stable_parts(fs, from)?;
            log.keep_append_times_from(Some(from));
            let next_appended_ms =
                log.earliest_appended_ms(fs, parts.last().map_or(from, |last| last.offsets.end))?;
            Ok(StableRecords {
                log_start: log.log_start_offset(),
                parts,
                next_appended_ms,
                log_size: (log.size_bytes(), log.segment_count()),
            })
        })
        .await
    }

    /// The size of the generations of the backup that this leader has set aside.
    pub fn backup_set_aside_bytes(&self) -> u64 {
        self.state().tiers.backup_set_aside_bytes
    }

    pub fn set_backup_set_aside_bytes(&self, bytes: u64) {
        self.state().tiers.backup_set_aside_bytes = bytes;
    }

    /// When the first record from `from` on was appended. None if there is none.
    pub async fn earliest_appended_ms(self: &Arc<Self>, from: Offset) -> io::Result<Option<i64>> {
        self.inspect(move |_, fs, log| log.earliest_appended_ms(fs, from)).await
    }

    /// Whether this log has or had the records of a backup.
    pub async fn continues(self: &Arc<Self>, backup: Arc<Manifest>) -> io::Result<bool> {
        self.inspect(move |_, fs, log| {
            let Some(last) = backup.segments.last() else {
                return Ok(backup.end() <= log.log_end_offset().0);
            };
            let crcs = last.last_crc.zip(log.batch_crc(fs, Offset(last.end_offset - 1))?);
            let has_epochs =
                backup.common_end(log.leader_epochs(), log.log_end_offset().0) == last.end_offset;
            // Compaction also changes a whole batch, when it gives its tombstones a delete horizon.
            let is_cleaned = log.cleaned_to().0 >= last.end_offset;
            Ok(has_epochs && (is_cleaned || crcs.is_none_or(|(saved, local)| saved == local)))
        })
        .await
    }

    /// Appends the batches of a restored block that end in `offsets` and that the log lacks, at their own offsets. An
    /// empty log begins at `offsets.start`.
    pub async fn append_restored(
        self: &Arc<Self>,
        leader_epoch: i32,
        (block, offsets): (Bytes, std::ops::Range<i64>),
        config: LogConfig,
        now_ms: i64,
    ) -> io::Result<()> {
        self.change((Role::Leader, leader_epoch), move |partition, fs, log| {
            if !partition.awaits_manifest() {
                return Ok(());
            }
            let from = offsets.start.max(log.log_end_offset().0);
            let mut skipped_bytes = 0;
            let mut size_bytes = 0;
            let mut start = Offset(offsets.start);
            for batch in batches(block.clone()) {
                let header = batch.map_err(io::Error::other)?.header;
                if header.next_offset().0 <= from {
                    skipped_bytes += header.size_bytes();
                } else if header.base_offset.0 < offsets.end {
                    start = start.min(header.base_offset);
                    size_bytes += header.size_bytes();
                }
            }
            if log.size_bytes() == 0 && start > log.log_end_offset() {
                log.truncate_fully_and_start_at(fs, start, Authority::Empty)?;
            }
            match log.append_copied(
                fs,
                block.slice(skipped_bytes..skipped_bytes + size_bytes),
                now_ms,
                &config,
            ) {
                Err(AppendError::Io(error) | AppendError::AfterWrite(error)) => return Err(error),
                result => drop(result.map_err(io::Error::other)?),
            }
            // The first batch may begin with deleted records.
            log.advance_log_start(fs, Offset(offsets.start).min(log.log_end_offset()), Authority::LogStart)
        })
        .await
    }
}
