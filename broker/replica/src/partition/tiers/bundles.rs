//! Reads the active segment of a tiered log, for a bundle or for a copy that closes no segment.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use protocol::ids::Offset;
use storage::{ClosedSegment, LogEnd};

use crate::partition::Partition;

/// With this much after its last segment in the bucket, a log is worth objects of its own.
const BUNDLED_BYTES_MAX: u64 = 8 << 20;
/// The log thins out its append times at twice this number, and its segments need the exact ones.
const BUNDLED_MARKS_MAX: usize = 4096;

impl Partition {
    /// Whether the records from `copied_end` on are too many for bundles.
    pub async fn outgrows_bundles(self: &Arc<Self>, copied_end: Offset) -> io::Result<bool> {
        self.inspect(move |_, fs, log| {
            Ok(log.remainder(fs, copied_end)?.bytes >= BUNDLED_BYTES_MAX
                || log.append_mark_count(copied_end) >= BUNDLED_MARKS_MAX)
        })
        .await
    }

    /// The stable records from `from` on. Empty if the log starts later.
    pub async fn parts_to_bundle(self: &Arc<Self>, from: Offset) -> io::Result<Vec<ClosedSegment>> {
        self.inspect(move |_, fs, log| {
            if from < log.local_log_start_offset() { Ok(Vec::new()) } else { log.stable_parts(fs, from) }
        })
        .await
    }

    pub async fn describe_end(self: &Arc<Self>) -> io::Result<LogEnd> {
        self.inspect(|_, fs, log| {
            let offset = log.log_end_offset();
            let producer_snapshot = Bytes::from(log.producers().to_snapshot()?);
            Ok(LogEnd { offset, producer_snapshot, last_crc: log.batch_crc(fs, Offset(offset.0 - 1))? })
        })
        .await
    }

    /// The records from `from` on, as if their segment had been closed at `end`. None unless they are stable and in one
    /// segment, or if a copy has replaced them.
    pub async fn part_until(
        self: &Arc<Self>,
        from: Offset,
        end: LogEnd,
    ) -> io::Result<Option<ClosedSegment>> {
        self.inspect(move |_, fs, log| {
            let part = log.stable_part(fs, from..end.offset)?.filter(|part| part.last_crc == end.last_crc);
            Ok(part.map(|part| ClosedSegment { producer_snapshot: end.producer_snapshot, ..part }))
        })
        .await
    }
}
