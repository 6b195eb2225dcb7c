//! The committed offsets of groups at a point in time. They are replayed from the backup of `__consumer_offsets`,
//! because only that log shows which transaction an offset belongs to.

use std::collections::BTreeMap;

use bucket::Bucket;
use protocol::LogRecord;
use protocol::batch::{Batch, Record};
use protocol::bounds::CLOCK_ERROR_MS;
use protocol::bounds::DECOMPRESSED_BATCH_BYTES_MAX;
use protocol::messages::{GroupKey, GroupValue};
use protocol::record_frame::{decode_key, decode_value};

use super::stored::Stored;
use crate::backup::{SavedGroup, SavedTopic};
use crate::error::RemoteError;
use crate::segment_index::SegmentIndex;

struct Replay<'a> {
    /// Topic ids by name.
    topics: BTreeMap<&'a str, &'a str>,
    /// The transactions that the restore aborts, as in a segment index.
    aborted: Vec<(i64, i64, i64)>,
    /// An offset without a transaction counts only until then. The output of its consumer is then certainly earlier
    /// than the point, even if another broker's clock has dated it.
    until_ms: i64,
    groups: BTreeMap<String, SavedGroup>,
}

/// The offsets in one shard, whose log is cut at `time_ms`. Share groups are among them, without offsets.
pub(super) async fn replay(
    bucket: &Bucket,
    shard: &Stored,
    topics: &[SavedTopic],
    time_ms: i64,
) -> Result<BTreeMap<String, SavedGroup>, RemoteError> {
    let tail = shard.tail.clone().unwrap_or_default();
    let open = tail.endings.iter().filter(|ending| !ending.is_commit);
    let open = open.map(|ending| (ending.producer_id, ending.first_offset, i64::MAX));
    let mut replay = Replay {
        topics: topics.iter().map(|topic| (topic.name.as_str(), topic.id.as_str())).collect(),
        aborted: open.chain(tail.aborted).collect(),
        until_ms: time_ms - CLOCK_ERROR_MS,
        groups: BTreeMap::new(),
    };
    replay.aborted.sort_unstable();
    let mut sorted: (String, Vec<(i64, i64, i64)>) = Default::default();
    let visit = |batch: Batch, index: &SegmentIndex| {
        if sorted.0 != index.name {
            sorted = (index.name.clone(), index.aborted.clone());
            sorted.1.sort_unstable();
        }
        replay.batch(&batch, &sorted.1);
    };
    shard.visit(bucket, 0..i64::MAX, visit).await?;
    tail.batches.iter().for_each(|batch| replay.batch(batch, &[]));
    replay.groups.retain(|_, group| {
        group.offsets.retain(|_, partitions| !partitions.is_empty());
        group.is_share || !group.offsets.is_empty()
    });
    Ok(replay.groups)
}

/// Whether a batch belongs to one of these transactions, which are sorted by producer and first offset.
fn is_among(batch: &Batch, transactions: &[(i64, i64, i64)]) -> bool {
    let (producer_id, offset) = (batch.header.producer_id.0, batch.header.base_offset.0);
    let after = transactions.partition_point(|(id, first, _)| (*id, *first) <= (producer_id, offset));
    transactions[..after].last().is_some_and(|(id, _, marker)| *id == producer_id && offset < *marker)
}

impl Replay<'_> {
    fn batch(&mut self, batch: &Batch, aborted_at_source: &[(i64, i64, i64)]) {
        let counts = if batch.header.is_transactional() {
            !is_among(batch, aborted_at_source) && !is_among(batch, &self.aborted)
        } else {
            batch.header.max_timestamp <= self.until_ms
        };
        if counts && !batch.header.is_control() {
            for record in
                batch.records(DECOMPRESSED_BATCH_BYTES_MAX).into_iter().flatten().map_while(Result::ok)
            {
                self.record(record);
            }
        }
    }

    /// Ignores all records except share groups, and offsets of the restored topics.
    fn record(&mut self, record: Record) -> Option<()> {
        let key: GroupKey = decode_key(record.key?).ok()?;
        let kind = key.record_type();
        if let GroupKey::ShareGroupStatePartitionMetadata(key) = &key {
            self.groups.entry(key.group_id.to_string()).or_default().is_share = record.value.is_some();
        }
        let GroupKey::OffsetCommit(key) = key else { return None };
        let topic_id = *self.topics.get(key.topic.as_str())?;
        let group = self.groups.entry(key.group.to_string()).or_default();
        let offsets = group.offsets.entry(topic_id.to_owned()).or_default();
        match record.value.map(|value| decode_value::<GroupValue>(kind, value)).transpose().ok()? {
            // The offset may be that of a deleted topic with the same name.
            Some((GroupValue::OffsetCommit(value), _))
                if value.topic_id.is_zero() || value.topic_id.to_string() == topic_id =>
            {
                offsets.insert(key.partition, (value.offset, value.metadata.to_string()))
            }
            _ => offsets.remove(&key.partition),
        };
        Some(())
    }
}
