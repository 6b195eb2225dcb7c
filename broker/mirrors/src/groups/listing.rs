//! Reads the groups of a cluster with their offsets, with Kafka's requests.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use protocol::messages::ListGroupsRequest;
use protocol::{CollectMap, Str};
use wire::client::{Cluster, ClusterError, Node};

use super::pass::GROUPS_AT_ONCE;
use super::{CommittedOffsets, OffsetKind, share};

#[derive(Clone, Copy)]
pub(super) struct ListedGroup {
    pub(super) kind: OffsetKind,
    pub(super) has_members: bool,
    coordinator: i32,
}

pub(super) struct Listing {
    pub(super) groups: BTreeMap<Str, (ListedGroup, Result<CommittedOffsets, ClusterError>)>,
    /// Why groups may be missing.
    pub(super) error: Option<ClusterError>,
}

pub(super) async fn read(cluster: &Cluster, is_wanted: impl Fn(&Str) -> bool) -> Listing {
    // A broker that leads no mirrored partition has no metadata of the cluster yet.
    if let Err(error) = cluster.refresh(Some(&[])).await {
        return Listing { groups: BTreeMap::new(), error: Some(error) };
    }
    let (mut listed, mut error) = (BTreeMap::new(), None);
    for id in cluster.view().brokers.keys() {
        let Some(node) = cluster.broker(*id) else { continue };
        match list(&node, *id).await {
            Ok(groups) => listed.extend(groups.into_iter().filter(|(name, _)| is_wanted(name))),
            Err(failure) => error = Some(failure),
        }
    }
    let of_kind = |kind| listed.iter().filter(move |(_, group)| group.kind == kind);
    let committed: Vec<_> =
        of_kind(OffsetKind::Committed).map(|(name, it)| (name.clone(), it.coordinator)).collect();
    let mut read = Box::pin(cluster.committed_offsets_of(&committed)).await;
    let read_share = async |name: &Str| (name.clone(), share::at_source(cluster, name).await);
    let reads: Vec<_> = of_kind(OffsetKind::Share).map(|(name, _)| Box::pin(read_share(name))).collect();
    read.extend(stream::iter(reads).buffer_unordered(GROUPS_AT_ONCE).collect::<Vec<_>>().await);
    let groups = read.into_iter().map(|(name, offsets)| (name.clone(), (listed[&name], offsets)));
    Listing { groups: groups.collect_map(), error }
}

/// The groups with offsets that a broker coordinates.
async fn list(broker: &Node, coordinator: i32) -> Result<Vec<(Str, ListedGroup)>, ClusterError> {
    let response = broker.call(&ListGroupsRequest::default()).await?;
    ClusterError::check(|| "the list of groups".to_owned(), response.error_code, None)?;
    let groups = response.groups.into_iter().filter_map(|group| {
        let kind = OffsetKind::of_protocol(&group.protocol_type)?;
        let has_members = !matches!(group.group_state.as_str(), "Empty" | "Dead");
        Some((group.group_id.detached(), ListedGroup { kind, has_members, coordinator }))
    });
    Ok(groups.collect())
}
