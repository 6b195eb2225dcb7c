//! Checks the last stored offset sync, which names the same record in both clusters.
//!
//! If the records differ, a topic was created again, and the stored syncs would make groups skip records. MirrorMaker also
//! stores no topic id with its position, so only this check shows that its source topic is another one.

use std::time::Duration;

use admin::client::to_message;
use admin::offsets::LATEST;
use client::consumer::pieces;
use protocol::batch::{NO_TIMESTAMP, Record, TimestampType};
use protocol::{ErrorCode, Str};
use wire::client::{Cluster, ClusterError, FetchOptions, NamedPartition};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StoredSync {
    /// This is also assumed if retention or compaction has removed one of the records.
    Valid,
    BeyondTarget,
    OtherRecords,
}

pub(super) async fn check(
    source: &Cluster,
    target: &Cluster,
    key: &NamedPartition,
    (topic, partition): (&Str, i32),
    (upstream, downstream): (i64, i64),
) -> Result<StoredSync, String> {
    let Some(copy) = record_at(target, topic, partition, downstream).await? else {
        let end = target.offset_for(topic, partition, LATEST).await.map_err(to_message)?;
        return Ok(if downstream < end { StoredSync::Valid } else { StoredSync::BeyondTarget });
    };
    let original = record_at(source, &key.0, key.1, upstream).await?;
    let is_other = original.is_some_and(|original| differ(&original, &copy));
    Ok(if is_other { StoredSync::OtherRecords } else { StoredSync::Valid })
}

/// A record, and whether its timestamp is the log append time.
type Stamped = (Record, bool);

fn differ((original, _): &Stamped, (copy, is_stamped_there): &Stamped) -> bool {
    let has_time = original.timestamp != NO_TIMESTAMP && !is_stamped_there;
    original.key != copy.key
        || original.value != copy.value
        || has_time && original.timestamp != copy.timestamp
}

/// Returns None if there is no record at the offset.
async fn record_at(
    cluster: &Cluster,
    topic: &Str,
    partition: i32,
    offset: i64,
) -> Result<Option<Stamped>, String> {
    let options = FetchOptions { max_wait: Duration::ZERO, max_bytes: 1, ..Default::default() };
    let fetched = match cluster.fetch_existing(topic, partition, offset, options).await {
        Err(ClusterError::Refused { code: ErrorCode::OffsetOutOfRange, .. }) => return Ok(None),
        fetched => fetched.map_err(to_message)?,
    };
    for piece in pieces(fetched.records.to_bytes().unwrap_or_default()).map_while(Result::ok) {
        let is_stamped = piece.header().is_some_and(|it| it.timestamp_type() == TimestampType::LogAppendTime);
        let records = piece.into_records().map_err(|error| error.to_string())?;
        if let Some(record) = records.into_iter().find(|record| record.offset.0 >= offset) {
            return Ok((record.offset.0 == offset).then_some((record, is_stamped)));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use protocol::ids::Offset;

    use super::*;

    fn record(value: &'static str, timestamp: i64) -> Record {
        let value = Some(Bytes::from_static(value.as_bytes()));
        Record { offset: Offset(5), timestamp, sequence: -1, key: None, value, headers: Vec::new() }
    }

    #[test]
    fn a_copy_has_the_value_and_the_time_of_its_original() {
        for (original, copy, is_stamped_there, is_other) in [
            (record("a", 7), record("a", 7), false, false),
            (record("a", 7), record("b", 7), false, true),
            (record("a", 7), record("a", 8), false, true),
            (record("a", 7), record("a", 8), true, false),
            (record("a", NO_TIMESTAMP), record("a", 8), false, false),
        ] {
            assert_eq!(
                differ(&(original.clone(), false), &(copy, is_stamped_there)),
                is_other,
                "{original:?}"
            );
        }
    }
}
