//! The part of `weir partition discard-damaged` for the records that only the bucket should have.

use std::ops::Range;

use admin::client::{Client, check_code};
use admin::cluster_state::PartitionState;
use protocol::ErrorCode;
use protocol::messages::describe_producers_response::{DamagedRange, PartitionResponse};
use protocol::stored_batches::{DAMAGED, REPAIRED};
use tiered::batch_actions::{DISCARD_LOST, DISCARD_LOST_FORCED, FIND_LOST};

use super::verify::Replica;
use crate::cli::DiscardDamagedArgs;
use crate::output::Output;

/// The numbers of damaged ranges before and after the command, and whether the search was complete.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) before: usize,
    pub(super) after: usize,
    pub(super) is_complete: bool,
}

/// None if the leader is of a release that does not know the action.
async fn send(
    client: &Client,
    partition: &PartitionState,
    batch_action: i8,
    offsets: Range<i64>,
) -> Result<Option<PartitionResponse>, String> {
    let what = format!("the objects of partition {partition}");
    let leader = partition.leader.ok_or_else(|| format!("{what}: it has no leader"))?;
    let result = Replica { client, partition, broker: leader }.call(batch_action, offsets, false).await?;
    if result.error_code == ErrorCode::InvalidRequest.code() {
        return Ok(None);
    }
    check_code(&what, result.error_code, result.error_message.as_ref())?;
    Ok(Some(result).filter(|result| result.to_offset >= 0))
}

/// Adds the lost offsets to `found`. Returns false if the leader cannot search for them.
async fn find(
    client: &Client,
    partition: &PartitionState,
    found: &mut Vec<DamagedRange>,
) -> Result<bool, String> {
    let mut rest = 0..i64::MAX;
    while !rest.is_empty() {
        let Some(part) = send(client, partition, FIND_LOST, rest.clone()).await? else { return Ok(false) };
        rest = part.to_offset..rest.end.min(part.log_end_offset);
        for range in part.damage {
            match found.last_mut() {
                Some(last) if last.file == range.file && last.last_offset + 1 >= range.first_offset => {
                    last.last_offset = range.last_offset;
                }
                _ => found.push(range),
            }
        }
    }
    Ok(true)
}

/// Lists the lost objects of a partition, and gives them up with `--execute`.
pub(super) async fn discard(
    client: &Client,
    partition: &PartitionState,
    args: &DiscardDamagedArgs,
    output: &mut Output,
) -> Counts {
    if !partition.is_available() {
        output.note(format!(
            "partition {partition} has no leader; if it has records in the bucket, they were not checked"
        ));
        return Counts::default();
    }
    let mut found = Vec::new();
    let is_complete =
        find(client, partition, &mut found).await.map_err(|why| output.failure(why)) == Ok(true);
    let mut counts = Counts { before: found.len(), after: 0, is_complete };
    let action = if args.force { DISCARD_LOST_FORCED } else { DISCARD_LOST };
    for object in found.chunk_by(|a, b| a.file == b.file) {
        let (key, mut ranges) = (object[0].file.as_str(), object.to_vec());
        if args.execute && args.object.as_deref().is_none_or(|wanted| wanted == key) {
            let offsets = object[0].first_offset..object[object.len() - 1].last_offset + 1;
            match send(client, partition, action, offsets).await {
                Ok(Some(result)) if result.damage.is_empty() => {
                    ranges.iter_mut().for_each(|range| range.state = REPAIRED.into());
                }
                Ok(Some(result)) => ranges = result.damage,
                Ok(None) => output.failure(format!(
                    "the leader of partition {partition} has changed; run the command again"
                )),
                Err(why) => output.failure(why),
            }
        }
        for range in ranges {
            counts.after += usize::from(range.state.as_str() == DAMAGED);
            output.row(vec![
                partition.topic.as_str().into(),
                partition.index.into(),
                partition.leader.into(),
                range.state.as_str().into(),
                range.first_offset.into(),
                range.last_offset.into(),
                key.into(),
            ]);
        }
    }
    counts
}
