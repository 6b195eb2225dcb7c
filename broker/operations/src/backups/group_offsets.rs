//! Saves the committed offsets of one shard's groups, and the start offsets of its share groups.

use coordination::coordinators::response_of;
use coordinator::{Fetch, GroupOperation, ShareOperation};
use futures_util::future::try_join_all;
use protocol::messages::list_groups_response::ListedGroup;
use protocol::{ErrorCode, Str};
use tiered::RemoteError;
use tiered::backup::{GroupOffsets, SavedGroup};

use super::{BackupContext, Term, Writers};

/// The groups that are read at the same time. Clients use the same queue.
const GROUPS_AT_ONCE: usize = 32;

/// Whether a shard may write its object in this round. Bundles have the commits of all shards, so these take turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    Always,
    Open,
    TakenBy(i32),
}

fn share_groups(state: &GroupOffsets) -> GroupOffsets {
    let shares = state.groups.iter().filter(|(_, group)| group.is_share);
    GroupOffsets { groups: shares.map(|(id, group)| (id.clone(), group.clone())).collect(), may_lag: false }
}

/// The state to save. It is the stored one if a restore finds the changes in the log, and another shard has the turn.
fn to_save(
    mut state: GroupOffsets,
    stored: Option<&GroupOffsets>,
    shard: i32,
    turn: &mut Turn,
) -> GroupOffsets {
    state.may_lag = *turn != Turn::Always && (stored.is_some() || !state.groups.is_empty());
    let is_replayed = stored.is_none_or(|stored| stored.may_lag);
    let none = GroupOffsets::default();
    let stored = stored.unwrap_or(&none);
    match *turn {
        Turn::Open if state != *stored => *turn = Turn::TakenBy(shard),
        Turn::TakenBy(_) if is_replayed && share_groups(&state) == share_groups(stored) => {
            return stored.clone();
        }
        _ => {}
    }
    state
}

pub(super) async fn save(
    context: &BackupContext<'_>,
    term: Term,
    writers: &mut Writers<GroupOffsets>,
    turn: &mut Turn,
) -> Result<(), RemoteError> {
    writers.newest.stored(context.bucket).await?;
    // The first write of a new leader must not give a new time to old offsets.
    let turn = if *turn != Turn::Always && writers.newest.must_be_replaced(term.leader_epoch) {
        &mut Turn::Open
    } else {
        turn
    };
    let stored = writers.newest.stored(context.bucket).await?;
    match read(context, term.partition, stored).await {
        Ok(state) => {
            let state = to_save(state, stored, term.partition, turn);
            // The earlier offsets of other groups are in the backup of the shard's log.
            let has_history = context.logs.metadata.applied().features.has_weir_formats_2();
            let version = has_history.then(|| share_groups(&state));
            context.save(writers, context.backup(term, state), version).await.map(drop)
        }
        // The shard is loading or has moved. An incomplete state must not replace the backup.
        Err(error) => {
            logging::debug!( partition = term.partition, %error, "offsets were not backed up");
            Ok(())
        }
    }
}

async fn read(
    context: &BackupContext<'_>,
    shard: i32,
    stored: Option<&GroupOffsets>,
) -> Result<GroupOffsets, ErrorCode> {
    let list = |ticket| GroupOperation::List { states: Vec::new(), types: Vec::new(), ticket };
    let listed: Vec<ListedGroup> = response_of(context.groups.submit_to_shard(shard, list)).await?;
    let mut state = GroupOffsets::default();
    for groups in listed.chunks(GROUPS_AT_ONCE) {
        let reads: Vec<_> = groups.iter().map(|group| read_group(context, shard, group, stored)).collect();
        let read = groups.iter().map(|group| group.group_id.to_string()).zip(try_join_all(reads).await?);
        state.groups.extend(read.filter(|(_, group)| !group.offsets.is_empty()));
    }
    Ok(state)
}

async fn read_group(
    context: &BackupContext<'_>,
    shard: i32,
    group: &ListedGroup,
    stored: Option<&GroupOffsets>,
) -> Result<SavedGroup, ErrorCode> {
    let id = &group.group_id;
    match group.group_type.eq_ignore_ascii_case("share") {
        true => {
            start_offsets(context, shard, id, stored.and_then(|state| state.groups.get(id.as_str()))).await
        }
        false => committed_offsets(context, shard, id).await,
    }
}

async fn committed_offsets(
    context: &BackupContext<'_>,
    shard: i32,
    id: &Str,
) -> Result<SavedGroup, ErrorCode> {
    let fetch = Fetch { group: id.clone(), member: None, partitions: None, require_stable: false };
    let pending = context.groups.submit_to_shard(shard, |ticket| GroupOperation::Fetch(fetch, ticket));
    let fetched = response_of(pending).await??;
    let image = context.logs.metadata.applied();
    let mut group = SavedGroup::default();
    for fetched in fetched {
        let (topic, partition) = fetched.partition;
        // The offset may be that of a deleted topic with the same name.
        if let (Some(committed), Some(topic_id)) = (fetched.committed?, image.topics.id(&topic))
            && (committed.topic_id.is_zero() || committed.topic_id == topic_id)
        {
            let offset = (committed.offset, committed.metadata.to_string());
            group.offsets.entry(topic_id.to_string()).or_default().insert(partition, offset);
        }
    }
    Ok(group)
}

/// Keeps the stored offset of a partition whose share coordinator does not respond.
async fn start_offsets(
    context: &BackupContext<'_>,
    shard: i32,
    id: &Str,
    stored: Option<&SavedGroup>,
) -> Result<SavedGroup, ErrorCode> {
    let operation = |ticket| GroupOperation::Share(ShareOperation::Partitions(id.clone(), ticket));
    let partitions = response_of(context.groups.submit_to_shard(shard, operation)).await?;
    let states = context.groups.share_calls().summaries(id, &partitions).await;
    let mut group = SavedGroup { is_share: true, ..SavedGroup::default() };
    for (id, state) in partitions.iter().zip(states) {
        let topic_id = id.topic_id.to_string();
        let earlier = || Some(stored?.offsets.get(&topic_id)?.get(&id.partition)?.0);
        let start = state.ok().map(|state| state.start_offset).or_else(earlier);
        if let Some(start) = start.filter(|start| *start >= 0) {
            group.offsets.entry(topic_id).or_default().insert(id.partition, (start, String::new()));
        }
    }
    Ok(group)
}
