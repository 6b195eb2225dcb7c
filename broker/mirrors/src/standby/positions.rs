//! Reads the offsets of all groups, with one request to each broker of the primary, and removes those that it no longer has.
//! `groups::pass` stores them.

use std::collections::BTreeMap;

use coordinator::{GroupOperation, TopicPartition};
use futures_util::future::{join, join_all};
use metadata::pair::objects::calls::{GroupPositions, ObjectCall, Positions, Shards, reply_in};
use metadata::{Image, Mirror, deliveries};
use protocol::coordinator_keys::partition_of;
use protocol::{CollectMap, ErrorCode, InternalTopic, Str};
use wire::client::{ClusterError, CommittedOffset};

use super::Standby;
use crate::MirrorContext;
use crate::copying::Copying;
use crate::error::SyncError;
use crate::groups::pass::{self, GROUPS_AT_ONCE, SourceGroup, is_copy};
use crate::groups::{CommittedOffsets, OffsetKind};

type Group = (OffsetKind, CommittedOffsets);
type OffsetsByGroup = BTreeMap<Str, Group>;

fn own_shards(context: &MirrorContext) -> Shards {
    let image = context.metadata.applied();
    let count =
        image.topics.by_name(InternalTopic::ConsumerOffsets.name()).map_or(0, |it| it.partition_count());
    Shards { indexes: context.groups.partitions().into_iter().collect(), count }
}

fn has(shards: &Shards, group: &str) -> bool {
    shards.count > 0 && shards.indexes.contains(&partition_of(group, shards.count))
}

/// This broker's groups that belong to `wanted`.
async fn read(context: &MirrorContext, wanted: &Shards) -> Result<OffsetsByGroup, SyncError> {
    let mut listed = Vec::new();
    let shards = context.groups.submit_to_all(|ticket| GroupOperation::List {
        states: Vec::new(),
        types: Vec::new(),
        ticket,
    })?;
    for pending in shards {
        let groups = pending.await?.into_iter().filter(|group| has(wanted, &group.group_id));
        listed
            .extend(groups.filter_map(|it| Some((it.group_id, OffsetKind::of_protocol(&it.protocol_type)?))));
    }
    let mut groups = OffsetsByGroup::new();
    for some in listed.chunks(GROUPS_AT_ONCE) {
        let reads: Vec<_> = some.iter().map(|(name, kind)| kind.all_here(context, name)).collect();
        for (offsets, (name, kind)) in join_all(reads).await.into_iter().zip(some) {
            groups.insert(name.clone(), (*kind, offsets?));
        }
    }
    Ok(groups)
}

/// At the primary. It reports no shards while one of them is loading or moving.
pub(super) async fn export(context: &MirrorContext, wanted: &Shards) -> GroupPositions {
    let mut shards = own_shards(context);
    let image = context.metadata.applied();
    let groups = read(context, wanted).await.ok().filter(|_| own_shards(context).indexes == shards.indexes);
    if groups.is_none() {
        shards.indexes.clear();
    }
    let groups = groups.into_iter().flatten().map(|(name, group)| (name.to_string(), encode(&image, group)));
    GroupPositions { shards, groups: groups.collect() }
}

fn encode(image: &Image, (kind, offsets): Group) -> Positions {
    let mut positions = Positions { is_share: kind == OffsetKind::Share, ..Positions::default() };
    for ((topic, index), it) in offsets {
        if let Some(id) = image.topics.id(&topic) {
            let position = (it.offset, it.leader_epoch, it.metadata.to_string());
            positions.topics.entry(id.to_string()).or_default().insert(index, position);
        }
    }
    positions
}

/// Leaves out the partitions that are not copied.
fn decode(image: &Image, mirror: &Mirror, positions: Positions) -> Group {
    let mut offsets = CommittedOffsets::new();
    for (id, partitions) in positions.topics {
        let Some(topic) = id.parse().ok().and_then(|id| image.topics.by_id(id)) else { continue };
        for (index, (offset, leader_epoch, metadata)) in partitions {
            let partition = (topic.name.clone(), index);
            if is_copy(image, mirror, &partition) {
                offsets
                    .insert(partition, CommittedOffset { offset, leader_epoch, metadata: metadata.into() });
            }
        }
    }
    (if positions.is_share { OffsetKind::Share } else { OffsetKind::Committed }, offsets)
}

/// The groups of all brokers of the primary. A shard counts only if exactly one broker has reported it.
async fn at_primary(copying: &Copying, standby: &Standby, own: &Shards) -> Result<GroupPositions, SyncError> {
    if copying.source.view().brokers.is_empty() {
        copying.source.refresh(Some(&[])).await?;
    }
    let request = ObjectCall::Positions(own.clone()).request();
    let brokers: Vec<_> =
        copying.source.view().brokers.keys().filter_map(|id| copying.source.broker(*id)).collect();
    let calls: Vec<_> = brokers.iter().map(|broker| broker.call(&request)).collect();
    let mut responses = join_all(calls).await;
    if responses.iter().all(Result::is_err) {
        let error = responses.pop().and_then(Result::err);
        return Err(error.map_or(SyncError::UnknownGroups, |it| ClusterError::Call(it).into()));
    }
    let mut all = GroupPositions::default();
    let mut reports: BTreeMap<i32, usize> = BTreeMap::new();
    for response in responses.into_iter().flatten() {
        let some: GroupPositions = standby.accept(copying, reply_in(&response))?;
        some.shards.indexes.iter().for_each(|index| *reports.entry(*index).or_default() += 1);
        all.shards.count = all.shards.count.max(some.shards.count);
        all.groups.extend(some.groups);
    }
    all.shards.indexes =
        reports.into_iter().filter(|(_, count)| *count == 1).map(|(index, _)| index).collect();
    Ok(all)
}

/// One pass over the groups that this broker coordinates. It copies what it can before it reports a failure.
pub(super) async fn copy(copying: &Copying, standby: &Standby) -> Result<(), SyncError> {
    let context = &*copying.context;
    let _pass = standby.positions.lock().await;
    let own = own_shards(context);
    let (there, here) = join(at_primary(copying, standby, &own), read(context, &own)).await;
    let GroupPositions { shards, groups } = there?;
    let here = here?;
    let image = context.metadata.applied();
    let mut wanted: OffsetsByGroup =
        here.iter().map(|(name, (kind, _))| (name.clone(), (*kind, CommittedOffsets::new()))).collect_map();
    wanted
        .extend(groups.into_iter().map(|(name, it)| (Str::from(name), decode(&image, &copying.mirror, it))));
    wanted.retain(|name, group| {
        has(&shards, name)
            && (copying.mirror.has_group(name) || deliveries::is_group(name))
            && here.get(name).map_or(!group.1.is_empty(), |present| *present != *group)
    });
    let wanted: Vec<_> =
        wanted.into_iter().map(|(name, (kind, offsets))| SourceGroup { name, kind, offsets }).collect();
    let mut result = Ok(());
    for some in wanted.chunks(GROUPS_AT_ONCE) {
        let removals: Vec<_> = some.iter().map(|it| remove_gone(copying, it, here.get(&it.name))).collect();
        result = result.and(first_failure(some, join_all(removals).await));
    }
    let result = result.and(first_failure(&wanted, pass::copy(copying, &wanted).await));
    let is_complete = shards.indexes.len() as i32 == shards.count
        && (own.count > 0 || shards.count == 0)
        && own_shards(context).indexes == own.indexes;
    result.and(is_complete.then_some(()).ok_or(SyncError::UnknownGroups))
}

fn first_failure<T>(groups: &[SourceGroup], results: Vec<Result<T, SyncError>>) -> Result<(), SyncError> {
    groups.iter().zip(results).try_for_each(|(group, result)| {
        let failure = |why: SyncError| SyncError::NotStored {
            what: format!("group {}", group.name),
            why: why.to_string(),
        };
        result.map(drop).map_err(failure)
    })
}

/// Deletes the offsets that the primary no longer has. Deletes the group if it then has none, or is of another kind there.
async fn remove_gone(
    copying: &Copying,
    wanted: &SourceGroup,
    present: Option<&Group>,
) -> Result<(), SyncError> {
    let Some((kind, present)) = present else { return Ok(()) };
    let (context, name) = (&*copying.context, &wanted.name);
    let image = context.metadata.applied();
    let is_gone =
        |it: &&TopicPartition| !wanted.offsets.contains_key(*it) && is_copy(&image, &copying.mirror, it);
    let gone: Vec<TopicPartition> = present.keys().filter(is_gone).cloned().collect();
    if *kind != wanted.kind || wanted.offsets.is_empty() && gone.len() == present.len() {
        match context.groups.submit(name, |ticket| GroupOperation::DeleteGroup(name.clone(), ticket))?.await?
        {
            ErrorCode::None | ErrorCode::GroupIdNotFound => Ok(()),
            code => Err(code.into()),
        }
    } else if gone.is_empty() {
        Ok(())
    } else {
        kind.delete(context, name, gone).await
    }
}
