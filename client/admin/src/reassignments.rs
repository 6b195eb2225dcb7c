//! Starts and cancels moves of replicas between brokers.

pub mod additions;
pub mod log_dirs;
pub mod throttle;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::messages::AlterPartitionReassignmentsRequest;
use protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;
use protocol::{ErrorCode, Str};
use wire::client::NamedPartition;

use crate::client::Client;
use crate::cluster_state::{BrokerState, ClusterState};
use crate::error::{check, check_about};
use crate::permissions::{Operation, check_cluster};
use crate::wait_limit::{WaitLimit, across_controllers};
use crate::{AdminError, ErrorKind};

/// The usual limit for the delay of a broker's metadata behind the controller.
const SEEN_WITHIN: Duration = Duration::from_secs(2);

/// Partitions and their target replicas, with the preferred leader first.
pub type Assignment = Vec<(NamedPartition, Vec<i32>)>;

/// Rejects new replicas on a broker that is down, because the move would block until it returns. The broker may keep
/// its existing replicas.
pub fn refuse_down(state: &ClusterState, plan: &Assignment) -> Result<(), AdminError> {
    for ((topic, index), replicas) in plan {
        let present = state.partition(topic, *index);
        let has = |id: &i32| present.is_some_and(|p| p.replicas.contains(id) && !p.adding.contains(id));
        if let Some(id) = replicas.iter().find(|id| !state.is_up(**id) && !has(id)) {
            return Err(AdminError::new(
                ErrorKind::Unavailable,
                format!("broker {id} is down and cannot take a replica of {topic}-{index}"),
            )
            .about(format!("broker {id}"))
            .with_advice("; `weir broker list` shows the live brokers"));
        }
    }
    Ok(())
}

/// Starts moves. Returns an error for each rejected partition.
pub async fn start(
    client: &Client,
    moves: &Assignment,
) -> Result<BTreeMap<NamedPartition, AdminError>, AdminError> {
    let targets: Vec<_> = moves.iter().map(|(key, new)| (key.clone(), Some(new.clone()))).collect();
    alter(client, &targets).await
}

/// Like `start`, for partitions that may be moving already. A move to the same replicas continues.
///
/// A move that loses a target is cancelled first. Kafka would otherwise count that target among the original replicas.
pub async fn redirect(
    client: &Client,
    state: &ClusterState,
    moves: &Assignment,
) -> Result<BTreeMap<NamedPartition, AdminError>, AdminError> {
    let mut cancelled = Vec::new();
    let mut started = Assignment::new();
    for (key, target) in moves {
        if let Some(p) = state.partition(&key.0, key.1).filter(|p| p.is_moving()) {
            if p.target_replicas() == *target {
                continue;
            }
            let has_new_copy = p.adding.iter().any(|id| p.isr.contains(id));
            if !has_new_copy && !p.is_moved_by_balancer && p.adding.iter().any(|id| !target.contains(id)) {
                cancelled.push((key.clone(), None));
            }
        }
        started.push((key.clone(), target.clone()));
    }
    // The new move also replaces one that could not be cancelled.
    alter(client, &cancelled).await?;
    start(client, &started).await
}

/// The brokers that are down and block running moves.
pub fn dead_targets(
    brokers: &BTreeMap<i32, BrokerState>,
    running: &BTreeMap<NamedPartition, OngoingPartitionReassignment>,
) -> BTreeSet<i32> {
    let targets = running.values().flat_map(|moving| moving.adding_replicas.iter().copied());
    targets.filter(|id| brokers.get(id).is_none_or(|broker| broker.is_fenced)).collect()
}

/// Sets target replicas; `None` cancels a move. Returns an error for each rejected partition.
pub async fn alter(
    client: &Client,
    targets: &[(NamedPartition, Option<Vec<i32>>)],
) -> Result<BTreeMap<NamedPartition, AdminError>, AdminError> {
    if targets.is_empty() {
        return Ok(BTreeMap::new());
    }
    if client.is_dry_run {
        return check_cluster(client, Operation::Alter).await.map(|()| BTreeMap::new());
    }
    let mut topics: BTreeMap<Str, Vec<ReassignablePartition>> = BTreeMap::new();
    for ((topic, index), replicas) in targets {
        let partition = ReassignablePartition {
            partition_index: *index,
            replicas: replicas.clone(),
            ..Default::default()
        };
        topics.entry(topic.clone()).or_default().push(partition);
    }
    let topic = |(name, partitions)| ReassignableTopic { name, partitions, ..Default::default() };
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: client.timeout_ms(),
        topics: topics.into_iter().map(topic).collect(),
        ..Default::default()
    };
    let attempt = || async {
        let response = client.call(&request).await?;
        check("nothing was reassigned", response.error_code, response.error_message.as_ref())
            .map(|()| response)
    };
    let response = across_controllers(client, attempt).await?;
    let mut refused = BTreeMap::new();
    for topic in response.responses {
        for p in topic.partitions {
            // The move completed before it could be cancelled.
            let is_over = ErrorCode::from_code(p.error_code) == ErrorCode::NoReassignmentInProgress;
            let partition = format!("{}-{}", topic.name, p.partition_index);
            let what = format!("partition {partition}");
            if !is_over
                && let Err(why) = check_about(&partition, &what, p.error_code, p.error_message.as_ref())
            {
                refused.insert((topic.name.clone(), p.partition_index), why);
            }
        }
    }
    Ok(refused)
}

/// The state of the topics that have a partition in `targets`.
pub async fn read_topics(client: &Client, targets: &Assignment) -> Result<ClusterState, AdminError> {
    let names: BTreeSet<String> = targets.iter().map(|(key, _)| key.0.to_string()).collect();
    ClusterState::read_existing(client, &names.into_iter().collect::<Vec<_>>()).await
}

/// Reads the partitions from a broker, and waits if its metadata is behind the controller.
pub async fn seen(
    client: &Client,
    targets: &Assignment,
    still: &BTreeSet<NamedPartition>,
) -> Result<ClusterState, AdminError> {
    read_until_seen(client, targets, still, || read_topics(client, targets)).await
}

async fn read_until_seen<F: Future<Output = Result<ClusterState, AdminError>>>(
    client: &Client,
    targets: &Assignment,
    still: &BTreeSet<NamedPartition>,
    read: impl Fn() -> F,
) -> Result<ClusterState, AdminError> {
    let clock = client.host.clock();
    let start = clock.now();
    loop {
        let begun = clock.now();
        let state = read().await?;
        let mut limit = Duration::ZERO;
        for (key, target) in targets {
            if let Some(p) = state.partition(&key.0, key.1)
                && p.replicas != *target
                && !still.contains(key)
            {
                limit = limit.max(SEEN_WITHIN);
                // During a move, the replicas that it removes follow the target.
                if p.replicas.starts_with(target) {
                    limit = limit.max(client.timeout);
                }
            }
        }
        // Only a read that began after the limit counts, because the pause after a slow read can reach the limit.
        if begun - start >= limit {
            return Ok(state);
        }
        let deadline = WaitLimit { timeout: Some(limit) }.deadline(start);
        deadline.pause(clock, clock.now() - begun).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_state::PartitionState;

    /// The replicas that are reported after a move to broker 2, if a slow broker shows `stale` for `stale_ms`.
    fn reported(stale: &'static [i32], stale_ms: u128) -> Vec<i32> {
        let world = host::sim::World::new(1);
        let client = Client::with_options(world.host(), vec!["b:1".to_owned()], Default::default());
        let work = async move {
            let clock = client.host.clock();
            let start = clock.now();
            let read = move || async move {
                let is_stale = (clock.now() - start).as_millis() < stale_ms;
                let replicas = if is_stale { stale.to_vec() } else { vec![2] };
                clock.sleep_until(clock.now() + Duration::from_millis(500)).await;
                let partitions = vec![PartitionState { replicas, ..Default::default() }];
                Ok::<_, AdminError>(ClusterState { partitions, ..Default::default() })
            };
            let (targets, still) = (vec![((Str::default(), 0), vec![2])], BTreeSet::new());
            let state = read_until_seen(&client, &targets, &still, read).await.expect("reads succeed");
            state.partitions[0].replicas.clone()
        };
        world.block_on(Duration::from_secs(600), work).expect("it ends")
    }

    #[test]
    fn a_slow_broker_does_not_hide_a_completed_move() {
        assert_eq!(reported(&[1], 100), [2], "the first read is not the last");
        assert_eq!(reported(&[2, 1], 6000), [2], "the broker still shows the move");
        assert_eq!(reported(&[1], 6000), [1], "a plan that was not executed is reported soon");
        assert_eq!(reported(&[2, 1], u128::MAX), [2, 1], "the wait has a limit");
    }

    #[test]
    fn a_broker_that_is_down_gets_no_replica_and_keeps_those_that_it_has() {
        let broker = |is_fenced| BrokerState { host: "h".to_owned(), port: 9092, rack: None, is_fenced };
        let partition = |index, replicas: &[i32], adding: &[i32]| PartitionState {
            topic: Str::from_static("t"),
            index,
            replicas: replicas.to_vec(),
            adding: adding.to_vec(),
            ..Default::default()
        };
        let state = ClusterState {
            brokers: BTreeMap::from([(1, broker(false)), (2, broker(false)), (3, broker(true))]),
            partitions: vec![partition(0, &[1, 3], &[]), partition(1, &[3, 1], &[3])],
        };
        let plan = |index, replicas: &[i32]| vec![((Str::from_static("t"), index), replicas.to_vec())];
        assert_eq!(refuse_down(&state, &plan(0, &[2, 3])), Ok(()));
        for (index, replicas) in [(1, [2, 3]), (0, [1, 9])] {
            let refused =
                refuse_down(&state, &plan(index, &replicas)).expect_err("it cannot be copied there");
            assert!(
                refused.full_message().contains(&format!("broker {} is down", replicas[1])),
                "{refused:?}"
            );
        }
    }
}
