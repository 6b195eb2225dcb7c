//! The offset, the lag and the readers of each partition of a group.

use std::collections::BTreeMap;

use futures_util::future::join;
use protocol::messages::list_groups_response::PartitionLag;
use wire::client::NamedPartition;

use super::describe::{Described, Member};
use super::{GroupType, offsets, share_offsets};
use crate::client::{Client, to_message};
use crate::offsets::{EARLIEST, LATEST};
use crate::{AdminError, Remarks};

#[derive(Default)]
pub struct Position<'a> {
    /// The committed offset, or the start offset of a share group.
    pub current: Option<i64>,
    pub end: Option<i64>,
    pub lag: Option<i64>,
    /// Only a share group assigns a partition to several members.
    pub members: Vec<&'a Member>,
}

pub type Positions<'a> = BTreeMap<NamedPartition, Position<'a>>;

/// The partitions that have an offset or are assigned. Queries only the coordinator, so end offsets are missing.
pub async fn read<'a>(
    client: &Client,
    group: &'a Described,
    remarks: &mut Remarks,
) -> Result<Positions<'a>, AdminError> {
    let mut failures = Vec::new();
    let positions = read_with_failures(client, group, &mut failures).await?;
    for error in failures {
        remarks.failure(error);
    }
    Ok(positions)
}

/// Like `read`. Adds an error to `failures` for each partition whose offset cannot be read.
pub(super) async fn read_with_failures<'a>(
    client: &Client,
    group: &'a Described,
    failures: &mut Vec<AdminError>,
) -> Result<Positions<'a>, AdminError> {
    let mut positions = Positions::new();
    if group.kind == GroupType::Share {
        for (partition, offset) in share_offsets::read_each(client, &group.name).await? {
            let position = positions.entry(partition).or_default();
            match offset {
                Ok(offset) => (position.current, position.lag) = (offset.start, offset.lag),
                Err(error) => failures.push(error),
            }
        }
    } else {
        for (partition, offset) in offsets::committed(client, &group.name).await? {
            positions.entry(partition).or_default().current = Some(offset);
        }
    }
    for member in &group.members {
        for (topic, partitions) in &member.assigned {
            for index in partitions {
                positions.entry((topic.clone(), *index)).or_default().members.push(member);
            }
        }
    }
    Ok(positions)
}

/// Adds end offsets and lags. `reported` is the coordinator's lag, which counts only records.
pub async fn add_lag(
    client: &Client,
    positions: &mut Positions<'_>,
    reported: &[PartitionLag],
    remarks: &mut Remarks,
) {
    let partitions: Vec<NamedPartition> = positions.keys().cloned().collect();
    let at = |timestamp| client.cluster.offsets_for(partitions.clone(), timestamp);
    let (begins, mut ends) = join(at(EARLIEST), at(LATEST)).await;
    for (key, position) in positions {
        match ends.remove(key).transpose() {
            Ok(end) => position.end = end,
            Err(error) => remarks.failure(to_message(error)),
        }
        let Some((current, end)) = position.current.zip(position.end) else { continue };
        let begin = begins.get(key).and_then(|begin| begin.as_ref().ok()).copied().unwrap_or_default();
        let known = position.lag.or_else(|| reported_lag(reported, key, current, end));
        position.lag = Some(known.unwrap_or_else(|| lag(current, begin, end)));
        if current > end {
            let partition = format!("{}-{}", key.0, key.1);
            remarks.note(format!(
                "committed offset {current} of {partition} is out of range: the log ends at {end}"
            ));
        }
    }
}

/// The number of unread records, excluding those that retention has deleted.
fn lag(current: i64, begin: i64, end: i64) -> i64 {
    (end - current.max(begin)).max(0)
}

/// The reported lag of a partition, if it was measured at the offsets that the row shows.
fn reported_lag(lags: &[PartitionLag], key: &NamedPartition, current: i64, end: i64) -> Option<i64> {
    let found = lags.iter().find(|lag| lag.partition_index == key.1 && lag.topic == key.0)?;
    (found.lag >= 0 && found.committed_offset == current && found.end_offset == end).then_some(found.lag)
}

#[cfg(test)]
mod tests {
    use protocol::Str;

    use super::*;

    #[test]
    fn lag_excludes_deleted_records() {
        assert_eq!((lag(100, 0, 1000), lag(100, 600, 1000)), (900, 400));
        assert_eq!((lag(100, 1000, 1000), lag(1990, 0, 1000)), (0, 0), "emptied by retention; out of range");
    }

    #[test]
    fn a_trailing_transaction_marker_is_not_lag() {
        let key = (Str::from("t"), 0);
        let lags = |lag| {
            [PartitionLag {
                topic: Str::from("t"),
                partition_index: 0,
                committed_offset: 5,
                end_offset: 6,
                lag,
                ..Default::default()
            }]
        };
        assert_eq!(reported_lag(&lags(0), &key, 5, 6), Some(0));
        assert_eq!(reported_lag(&lags(0), &key, 5, 9), None, "measured at another end offset");
        assert_eq!(reported_lag(&lags(-1), &key, 5, 6), None, "an earlier release");
        assert_eq!(reported_lag(&[], &key, 5, 6), None, "Kafka");
    }
}
