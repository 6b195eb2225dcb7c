//! Decides which batches go from one cluster to another without being decoded.

use protocol::batch::{BatchHeader, NO_TIMESTAMP, TimestampType};

/// Smaller batches are merged, because each send waits for its response.
pub(crate) const BATCH_BYTES_MIN: usize = 16 << 10;
/// The size of a merged batch, which is below the limit of almost every topic.
pub(crate) const PACKED_BYTES: usize = 128 << 10;

/// Whether a batch can be sent unchanged: compaction has removed nothing, and each record has its own timestamp. With
/// LogAppendTime, only the header has the effective timestamp.
pub(crate) fn is_whole(header: &BatchHeader) -> bool {
    header.record_count == header.last_offset_delta + 1
        && !header.attributes.has_delete_horizon()
        && header.timestamp_type() == TimestampType::CreateTime
        && header.max_timestamp != NO_TIMESTAMP
}

#[cfg(test)]
mod tests {
    use protocol::batch::{BatchBuilder, BatchOptions};

    use super::*;

    #[test]
    fn a_batch_is_sent_unchanged_only_if_its_records_have_their_timestamps() {
        let header = |log_append_time, timestamp| {
            let mut batch = BatchBuilder::new(BatchOptions { log_append_time, ..Default::default() });
            batch.append(timestamp, None, Some(b"v"), &[]);
            batch.finish().header
        };
        assert!(is_whole(&header(None, 5)));
        assert!(!is_whole(&header(Some(2_000_000_000_000), 5)), "LogAppendTime");
        assert!(!is_whole(&header(None, NO_TIMESTAMP)), "no time at all");
    }
}
