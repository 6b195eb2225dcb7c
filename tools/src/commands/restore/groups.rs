//! Commits the saved offsets of groups, limited to the records that were restored.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::client::Client;
use admin::groups::{offsets, share_offsets};
use admin::wait_limit::Deadline;
use admin::{AdminError, Remarks};
use futures_util::{StreamExt, stream};
use protocol::{CollectMap, ErrorCode, Str, Uuid};
use tiered::backup::SavedGroup;
use tiered::restore::Receipt;
use wire::client::{CommittedOffset, NamedPartition};

use super::topics::{Restored, Wanted};
use super::{Destination, report};

const GROUPS_AT_ONCE: usize = 16;
const RETRY_PACE: Duration = Duration::from_millis(125);
/// The errors of a commit for a group that has members.
const HAS_MEMBERS: [ErrorCode; 4] = [
    ErrorCode::UnknownMemberId,
    ErrorCode::IllegalGeneration,
    ErrorCode::RebalanceInProgress,
    ErrorCode::NonEmptyGroup,
];

/// The name and the receipts of each restored topic, by its former id.
type Topics<'a> = BTreeMap<String, (Str, &'a [Receipt])>;
type Offsets = BTreeMap<NamedPartition, CommittedOffset>;

/// Returns the number of groups that have their offsets.
pub(super) async fn restore(
    destination: &Destination,
    groups: &BTreeMap<String, SavedGroup>,
    (wanted, results): (&[Wanted], &[Result<Restored, String>]),
    is_closed: bool,
    remarks: &mut Remarks,
) -> usize {
    let client = &destination.client;
    let deadline = is_closed.then(|| destination.wait_limit.deadline(client.host.clock().now()));
    let ids =
        wanted.iter().zip(results).filter_map(|(topic, result)| Some((result.as_ref().ok()?.id?, topic)));
    let names = ids.map(|(id, topic)| (id, Str::from(topic.name.as_str()))).collect_map();
    let mut commits = Vec::new();
    for (id, is_share, offsets) in self::wanted(groups, (wanted, results)) {
        commits.push(commit_when_empty(client, (id, is_share), offsets, &names, deadline));
    }
    let committed: Vec<_> = stream::iter(commits).buffered(GROUPS_AT_ONCE).collect().await;
    let count = committed.iter().flatten().count();
    for result in committed {
        match result {
            Ok(kept) => kept.into_iter().for_each(|text| remarks.note(text)),
            Err(why) => remarks.failure(why),
        }
    }
    count
}

/// The groups with offsets in the restored topics, and whether each is a share group.
pub(super) fn wanted<'a>(
    groups: &'a BTreeMap<String, SavedGroup>,
    (wanted, results): (&[Wanted], &[Result<Restored, String>]),
) -> Vec<(&'a str, bool, Offsets)> {
    let mut topics = Topics::new();
    for (topic, result) in wanted.iter().zip(results) {
        if let Ok(Restored { receipts, .. }) = result {
            topics.insert(topic.source.dir.id.to_string(), (Str::from(topic.name.as_str()), receipts));
        }
    }
    let all = groups.iter().map(|(id, group)| (id.as_str(), group.is_share, limited(group, &topics)));
    all.filter(|(.., offsets)| !offsets.is_empty()).collect()
}

/// Names the groups that had not read records which the bucket lacks at the start of a partition.
pub(super) fn note_removed_records(
    groups: &BTreeMap<String, SavedGroup>,
    wanted: &[Wanted],
    results: &[Result<Restored, String>],
    remarks: &mut Remarks,
) {
    let restored =
        wanted.iter().zip(results).filter_map(|(topic, result)| Some((topic, result.as_ref().ok()?)));
    let receipts: BTreeMap<String, &[Receipt]> = restored
        .map(|(topic, restored)| (topic.source.dir.id.to_string(), &restored.receipts[..]))
        .collect_map();
    let is_behind = |(topic_id, offsets): (&String, &BTreeMap<i32, (i64, String)>)| {
        let start = |partition: i32| {
            Some(receipts.get(topic_id)?.get(usize::try_from(partition).ok()?)?.start_offset)
        };
        offsets.iter().any(|(partition, (offset, _))| *offset >= 0 && Some(*offset) < start(*partition))
    };
    let behind = groups.iter().filter(|(_, group)| group.offsets.iter().any(is_behind));
    let names: Vec<&str> = behind.map(|(id, _)| id.as_str()).collect();
    if !names.is_empty() {
        remarks.note(format!(
            "these groups skip records that were deleted before they had read them: {}",
            report::some_of(&names)
        ));
    }
}

/// A consumer whose offset is after the end would skip new records or reset its position.
fn limited(group: &SavedGroup, topics: &Topics<'_>) -> Offsets {
    let mut offsets = Offsets::new();
    for (topic_id, partitions) in &group.offsets {
        let Some((name, receipts)) = topics.get(topic_id) else { continue };
        for (partition, (offset, metadata)) in partitions.iter().filter(|(_, (offset, _))| *offset >= 0) {
            let Some(receipt) = usize::try_from(*partition).ok().and_then(|index| receipts.get(index)) else {
                continue;
            };
            let offset = receipt.start_offset.max(*offset).min(receipt.end_offset);
            // The new leaders reuse the epochs of the records that were lost.
            let committed =
                CommittedOffset { offset, leader_epoch: -1, metadata: Str::from(metadata.as_str()) };
            offsets.insert((name.clone(), *partition), committed);
        }
    }
    offsets
}

/// Waits until the deadline for the sessions of members that joined before the cluster was closed.
async fn commit_when_empty(
    client: &Client,
    group: (&str, bool),
    wanted: Offsets,
    names: &BTreeMap<Uuid, Str>,
    deadline: Option<Deadline>,
) -> Result<Option<String>, String> {
    loop {
        let result = commit(client, group, wanted.clone(), names).await;
        let has_members =
            matches!(&result, Err(error) if error.code().is_some_and(|code| HAS_MEMBERS.contains(&code)));
        match deadline {
            Some(deadline) if has_members && deadline.pause(client.host.clock(), RETRY_PACE).await => {}
            _ => return Ok(result?),
        }
    }
}

/// Commits the offsets that the group does not have yet. Returns a note if it has others than the saved ones.
async fn commit(
    client: &Client,
    (id, is_share): (&str, bool),
    mut wanted: Offsets,
    names: &BTreeMap<Uuid, Str>,
) -> Result<Option<String>, AdminError> {
    let present = match is_share {
        true => share_offsets::read(client, id).await?,
        false => offsets::committed(client, id).await?,
    };
    let differs = |(place, saved): (&NamedPartition, &CommittedOffset)| {
        let own = present.get(place).filter(|own| **own != saved.offset)?;
        Some(format!("{}:{} at {own} instead of {}", place.0, place.1, saved.offset))
    };
    let kept: Vec<String> = wanted.iter().filter_map(differs).collect();
    wanted.retain(|partition, _| !present.contains_key(partition));
    if !wanted.is_empty() && is_share {
        let starts = wanted.into_iter().map(|(partition, committed)| (partition, committed.offset)).collect();
        share_offsets::alter(client, id, &starts).await?;
    } else if !wanted.is_empty() {
        offsets::commit(client, id, &wanted, names).await?;
    }
    Ok((!kept.is_empty()).then(|| {
        format!(
            "group {id} keeps the offsets that it has committed in this cluster: {}. If its consumers started before its \
             offsets were restored, they have skipped or repeated records; see `weir group reset-offsets`",
            report::some_of(&kept)
        )
    }))
}
