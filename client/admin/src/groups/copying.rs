//! Stores the offsets of many groups, for `weir mirror run`, rollbacks, fail-overs and restores.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use protocol::{Str, Uuid};
use wire::client::GroupOffsets;

use super::{offsets, share_offsets};
use crate::AdminError;
use crate::client::Client;

const GROUPS_AT_ONCE: usize = 64;

/// The offsets that a group is to get.
#[derive(Clone, Debug)]
pub struct GroupCopy {
    pub name: Str,
    pub is_share: bool,
    pub offsets: GroupOffsets,
}

/// Which offsets of a group a copy leaves as they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    Nothing,
    /// Those that are at least as far as the copied ones.
    Ahead,
    Existing,
}

impl Keep {
    /// Removes the wanted offsets for which the group keeps its own.
    pub fn apply(self, wanted: &mut GroupOffsets, present: &GroupOffsets) {
        wanted.retain(|partition, copied| match (self, present.get(partition)) {
            (Keep::Nothing, _) | (_, None) => true,
            (Keep::Ahead, Some(own)) => own.offset < copied.offset,
            (Keep::Existing, Some(_)) => false,
        });
    }
}

/// Returns a result for each group, in their order: the offsets that it had. With `Keep::Nothing`, they are not read.
pub async fn copy(
    client: &Client,
    groups: &[GroupCopy],
    keep: Keep,
    topic_names: &BTreeMap<Uuid, Str>,
) -> Vec<Result<GroupOffsets, AdminError>> {
    let copies: Vec<_> =
        groups.iter().map(|it| Box::pin(copy_group(client, it, keep, topic_names))).collect();
    stream::iter(copies).buffered(GROUPS_AT_ONCE).collect().await
}

async fn copy_group(
    client: &Client,
    GroupCopy { name, is_share, offsets }: &GroupCopy,
    keep: Keep,
    topic_names: &BTreeMap<Uuid, Str>,
) -> Result<GroupOffsets, AdminError> {
    let present = match keep {
        Keep::Nothing => GroupOffsets::new(),
        _ if *is_share => offsets::plain(share_offsets::read(client, name).await?),
        _ => client.cluster.confirmed_offsets(name).await?,
    };
    let mut wanted = offsets.clone();
    keep.apply(&mut wanted, &present);
    if !wanted.is_empty() && *is_share {
        let starts = wanted.into_iter().map(|(partition, start)| (partition, start.offset)).collect();
        share_offsets::alter(client, name, &starts).await?;
    } else if !wanted.is_empty() {
        offsets::commit(client, name, &wanted, topic_names).await?;
    }
    Ok(present)
}
