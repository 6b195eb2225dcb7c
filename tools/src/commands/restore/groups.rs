//! Commits the saved offsets of groups, limited to the records that were restored.

use std::collections::BTreeMap;

use admin::Remarks;
use admin::client::Client;
use admin::groups::{offsets, share_offsets};
use futures_util::{StreamExt, stream};
use protocol::{Str, Uuid};
use tiered::backup::SavedGroup;
use tiered::restore::Receipt;
use wire::client::{CommittedOffset, NamedPartition};

use super::report;
use super::topics::{Restored, Wanted};

const GROUPS_AT_ONCE: usize = 16;

/// The name and the receipts of each restored topic, by its former id.
type Topics<'a> = BTreeMap<String, (Str, &'a [Receipt])>;
type Offsets = BTreeMap<NamedPartition, CommittedOffset>;

/// Returns the number of groups that have their offsets.
pub(super) async fn restore(
    client: &Client,
    groups: &BTreeMap<String, SavedGroup>,
    wanted: &[Wanted],
    results: &[Result<Restored, String>],
    remarks: &mut Remarks,
) -> usize {
    let (mut topics, mut names) = (Topics::new(), BTreeMap::new());
    for (topic, result) in wanted.iter().zip(results) {
        if let Ok(Restored { id: Some(id), receipts, .. }) = result {
            let name = Str::from(topic.name.as_str());
            names.insert(*id, name.clone());
            topics.insert(topic.source.dir.id.to_string(), (name, receipts));
        }
    }
    let mut commits = Vec::new();
    for (id, group) in groups {
        let offsets = limited(group, &topics);
        if !offsets.is_empty() {
            commits.push(commit(client, id, group.is_share, offsets, &names));
        }
    }
    let results: Vec<_> = stream::iter(commits).buffered(GROUPS_AT_ONCE).collect().await;
    let count = results.iter().flatten().count();
    results.into_iter().filter_map(Result::err).for_each(|why| remarks.failure(why));
    count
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
    let receipts: BTreeMap<String, &[Receipt]> =
        restored.map(|(topic, restored)| (topic.source.dir.id.to_string(), &restored.receipts[..])).collect();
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

/// Commits the offsets that the group does not have yet.
async fn commit(
    client: &Client,
    id: &str,
    is_share: bool,
    mut wanted: Offsets,
    names: &BTreeMap<Uuid, Str>,
) -> Result<(), String> {
    let present = match is_share {
        true => share_offsets::read(client, id).await?,
        false => offsets::committed(client, id).await?,
    };
    wanted.retain(|partition, _| !present.contains_key(partition));
    if wanted.is_empty() {
        Ok(())
    } else if is_share {
        let starts = wanted.into_iter().map(|(partition, committed)| (partition, committed.offset)).collect();
        Ok(share_offsets::alter(client, id, &starts).await?)
    } else {
        Ok(offsets::commit(client, id, &wanted, names).await?)
    }
}
