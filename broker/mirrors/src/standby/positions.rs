//! Copies the offsets of all groups, with one request to each broker of the primary. Its offsets always replace local ones.
//!
//! **Invariant:** a copied offset never exceeds the end of the copy, where a promoted standby writes other records.

use std::collections::{BTreeMap, BTreeSet};

use coordination::group_lag;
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
use crate::groups::{CommittedOffsets, OffsetKind};

/// Leaves room for clients in the queues of the coordinator.
const CONCURRENT_GROUPS_MAX: usize = 128;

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
    for some in listed.chunks(CONCURRENT_GROUPS_MAX) {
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
        let topic = id.parse().ok().and_then(|id| image.topics.by_id(id));
        let Some(topic) = topic.filter(|it| is_copy(image, mirror, &it.name)) else { continue };
        for (index, (offset, leader_epoch, metadata)) in partitions {
            if topic.partition(index).is_some() {
                offsets.insert(
                    (topic.name.clone(), index),
                    CommittedOffset { offset, leader_epoch, metadata: metadata.into() },
                );
            }
        }
    }
    (if positions.is_share { OffsetKind::Share } else { OffsetKind::Committed }, offsets)
}

fn is_copy(image: &Image, mirror: &Mirror, topic: &str) -> bool {
    Mirror::of_topic(image, topic) == Some(&mirror.name)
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
    let mut result = limit_to_copies(context, &mut wanted).await;
    let wanted: Vec<_> = wanted.into_iter().collect();
    for some in wanted.chunks(CONCURRENT_GROUPS_MAX) {
        let stores: Vec<_> =
            some.iter().map(|(name, group)| store(copying, name, group, here.get(name))).collect();
        for (stored, (name, _)) in join_all(stores).await.into_iter().zip(some) {
            result =
                result.and(stored.map_err(|why| SyncError::NotStored {
                    what: format!("group {name}"),
                    why: why.to_string(),
                }));
        }
    }
    let is_complete = shards.indexes.len() as i32 == shards.count
        && (own.count > 0 || shards.count == 0)
        && own_shards(context).indexes == own.indexes;
    result.and(is_complete.then_some(()).ok_or(SyncError::UnknownGroups))
}

/// Removes the groups that read a partition whose end is unknown, and then fails.
async fn limit_to_copies(context: &MirrorContext, groups: &mut OffsetsByGroup) -> Result<(), SyncError> {
    let partitions: BTreeSet<TopicPartition> =
        groups.values().flat_map(|(_, it)| it.keys().cloned()).collect();
    let ends = group_lag::leader_offsets(&context.group_lag, partitions).await;
    let count = groups.len();
    groups.retain(|_, (_, offsets)| offsets.keys().all(|partition| ends.contains_key(partition)));
    for (partition, committed) in groups.values_mut().flat_map(|(_, offsets)| offsets.iter_mut()) {
        let end = ends[partition].high_watermark.0;
        if committed.offset > end {
            committed.offset = end;
            committed.leader_epoch = -1;
        }
    }
    (groups.len() == count).then_some(()).ok_or(SyncError::UnknownEnds)
}

async fn store(
    copying: &Copying,
    name: &Str,
    (kind, wanted): &Group,
    present: Option<&Group>,
) -> Result<(), SyncError> {
    let context = &*copying.context;
    let image = context.metadata.applied();
    let mut changed = wanted.clone();
    if let Some((present_kind, present)) = present {
        let is_gone =
            |it: &&TopicPartition| !wanted.contains_key(*it) && is_copy(&image, &copying.mirror, &it.0);
        let gone: Vec<TopicPartition> = present.keys().filter(is_gone).cloned().collect();
        if present_kind != kind || wanted.is_empty() && gone.len() == present.len() {
            match context
                .groups
                .submit(name, |ticket| GroupOperation::DeleteGroup(name.clone(), ticket))?
                .await?
            {
                ErrorCode::None | ErrorCode::GroupIdNotFound => {}
                code => return Err(code.into()),
            }
        } else if gone.is_empty() {
            changed.retain(|partition, offset| present.get(partition) != Some(&*offset));
        } else {
            kind.delete(context, name, gone).await?;
        }
    }
    match changed.is_empty() || kind.store(context, name, &changed).await? {
        true => Ok(()),
        false => Err(ErrorCode::NonEmptyGroup.into()),
    }
}
