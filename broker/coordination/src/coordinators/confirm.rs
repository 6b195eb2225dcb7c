//! Proves that no other broker has taken over a shard, so that an earlier read of it was current. It writes nothing.
//!
//! ```text
//!   the other in-sync replicas   one of them would be the next leader, but none knows a later leader epoch
//!   or the controllers           the metadata is current, and this broker still leads; takes up to a second
//! ```
//! The first proof that arrives counts. So neither a follower that hangs nor a lost quorum blocks reads.

use futures_util::future::try_join_all;
use protocol::ErrorCode;
use protocol::messages::OffsetForLeaderEpochRequest;
use protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use replica::replication::peers::Peers;

use super::runtime::{CoordinatorContext, Kind, Shard};

pub(super) async fn confirm<K: Kind>(
    context: &CoordinatorContext<K>,
    shard: &Shard<K>,
    peers: &Peers,
) -> Result<(), ErrorCode> {
    if !shard.partition.has_other_replicas() {
        return Ok(());
    }
    // Cancellation is safe: neither branch changes state.
    tokio::select! {
        biased;
        Some(()) = ask_followers(shard, peers) => Ok(()),
        () = context.metadata.become_current(context.host.clock()) => {
            if shard.queue.is_closed() { Err(ErrorCode::NotCoordinator) } else { Ok(()) }
        }
    }
}

/// None if the followers cannot prove it.
async fn ask_followers<K: Kind>(shard: &Shard<K>, peers: &Peers) -> Option<()> {
    let partition = &shard.partition;
    let followers = partition.possible_successors(shard.leader_epoch)?;
    // For the present epoch, a follower and a broker that no longer has the replica would return the same error.
    let next_epoch = OffsetForLeaderPartition {
        partition: partition.id.partition,
        current_leader_epoch: shard.leader_epoch.checked_add(1)?,
        leader_epoch: shard.leader_epoch,
        ..Default::default()
    };
    let topic = OffsetForLeaderTopic {
        topic: partition.topic.clone(),
        partitions: vec![next_epoch],
        ..Default::default()
    };
    let request = &OffsetForLeaderEpochRequest { topics: vec![topic], ..Default::default() };
    let ask = |id| async move {
        let response = peers.call(id, request).await.map_err(drop)?;
        let code = response.topics.first().and_then(|topic| topic.partitions.first()).map(|it| it.error_code);
        if code == Some(ErrorCode::UnknownLeaderEpoch.code()) { Ok(()) } else { Err(()) }
    };
    try_join_all(followers.into_iter().map(ask)).await.ok().map(drop)
}
