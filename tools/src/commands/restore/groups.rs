//! Commits the saved offsets of groups, limited to the records that were restored.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::groups::copying::{self, GroupCopy, Keep};
use admin::{AdminError, Remarks};
use protocol::{CollectMap, ErrorCode, Str};
use tiered::backup::SavedGroup;
use tiered::restore::Receipt;
use wire::client::{CommittedOffset, NamedPartition};

use super::topics::{Restored, Wanted};
use super::{Destination, report};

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
    let mut open = self::wanted(groups, (wanted, results));
    let mut count = 0;
    while !open.is_empty() {
        let results = copying::copy(client, &open, Keep::Existing, &names).await;
        // The sessions of members that joined before the cluster was closed must expire.
        let repeats = match deadline {
            Some(deadline) if results.iter().any(has_members) => {
                deadline.pause(client.host.clock(), RETRY_PACE).await
            }
            _ => false,
        };
        for (group, result) in std::mem::take(&mut open).into_iter().zip(results) {
            match result {
                _ if repeats && has_members(&result) => open.push(group),
                Ok(present) => {
                    count += 1;
                    note_kept(&group, &present, remarks);
                }
                Err(why) => remarks.failure(String::from(why)),
            }
        }
    }
    count
}

fn has_members(result: &Result<Offsets, AdminError>) -> bool {
    result.as_ref().is_err_and(|error| error.code().is_some_and(|code| HAS_MEMBERS.contains(&code)))
}

/// The groups with offsets in the restored topics.
pub(super) fn wanted(
    groups: &BTreeMap<String, SavedGroup>,
    (wanted, results): (&[Wanted], &[Result<Restored, String>]),
) -> Vec<GroupCopy> {
    let mut topics = Topics::new();
    for (topic, result) in wanted.iter().zip(results) {
        if let Ok(Restored { receipts, .. }) = result {
            topics.insert(topic.source.dir.id.to_string(), (Str::from(topic.name.as_str()), receipts));
        }
    }
    let copy = |(id, group): (&String, &SavedGroup)| GroupCopy {
        name: Str::from(id.as_str()),
        is_share: group.is_share,
        offsets: limited(group, &topics),
    };
    groups.iter().map(copy).filter(|group| !group.offsets.is_empty()).collect()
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

fn limited(group: &SavedGroup, topics: &Topics<'_>) -> Offsets {
    let mut offsets = Offsets::new();
    for (topic_id, partitions) in &group.offsets {
        let Some((name, receipts)) = topics.get(topic_id) else { continue };
        for (partition, (offset, metadata)) in partitions.iter().filter(|(_, (offset, _))| *offset >= 0) {
            let Some(receipt) = usize::try_from(*partition).ok().and_then(|index| receipts.get(index)) else {
                continue;
            };
            let offset = receipt.start_offset.max(*offset);
            // The new leaders reuse the epochs of the records that were lost.
            let committed =
                CommittedOffset { offset, leader_epoch: -1, metadata: Str::from(metadata.as_str()) };
            offsets.insert((name.clone(), *partition), committed.limited_to(receipt.end_offset));
        }
    }
    offsets
}

/// Names the offsets that a group has instead of the saved ones.
fn note_kept(group: &GroupCopy, present: &Offsets, remarks: &mut Remarks) {
    let differs = |(place, saved): (&NamedPartition, &CommittedOffset)| {
        let own = present.get(place).filter(|own| own.offset != saved.offset)?;
        Some(format!("{}:{} at {} instead of {}", place.0, place.1, own.offset, saved.offset))
    };
    let kept: Vec<String> = group.offsets.iter().filter_map(differs).collect();
    if !kept.is_empty() {
        remarks.note(format!(
            "group {} keeps the offsets that it has committed in this cluster: {}. If its consumers started before its \
             offsets were restored, they have skipped or repeated records; see `weir group reset-offsets`",
            group.name,
            report::some_of(&kept)
        ));
    }
}
