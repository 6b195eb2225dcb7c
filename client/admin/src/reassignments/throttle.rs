//! Sets replication throttles before a reassignment and clears them when all moves are complete.
//!
//! ```text
//! topic   leader.replication.throttled.replicas    partition:broker of the existing replicas
//!         follower.replication.throttled.replicas  partition:broker of the new replicas
//! broker  leader.replication.throttled.rate, follower.replication.throttled.rate    bytes per second
//! ```
//!
//! `kafka-reassign-partitions` uses the same configs, so each tool can clear the throttles of the other.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{CollectMap, Str};

use super::Assignment;
use super::log_dirs::{Placed, by_broker};
use crate::client::Client;
use crate::cluster_state::{self, ClusterState};
use crate::configs::{self, EntityKind};
use crate::{AdminError, Remarks};

const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";
const LEADER_RATE: &str = "leader.replication.throttled.rate";
const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
const LOG_DIRS_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

/// Partition and broker.
type Replicas = BTreeSet<(i32, i32)>;

/// The moves of one topic.
#[derive(Debug, Default, PartialEq, Eq)]
struct Moves {
    /// The replicas before the reassignment.
    sources: Replicas,
    destinations: Replicas,
}

/// The throttled replicas by topic.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Throttle(BTreeMap<Str, Moves>);

impl Throttle {
    /// Covers both new and running moves, because a topic has one list for all its partitions. The balancer has its own
    /// throttle.
    pub fn new(state: &ClusterState, begins: &Assignment) -> Throttle {
        let targets = begins.iter().map(|(key, target)| (key, target)).collect_map();
        let mut topics: BTreeMap<Str, Moves> = BTreeMap::new();
        for p in &state.partitions {
            let target = targets.get(&p.key()).copied();
            let is_new =
                target.is_some_and(|target| !p.is_moved_by_balancer || *target != p.target_replicas());
            if !is_new && !p.is_moved_by_operator() {
                continue;
            }
            let moves = topics.entry(p.topic.clone()).or_default();
            let is_source = |id: &&i32| !p.adding.contains(id);
            moves.sources.extend(p.replicas.iter().filter(is_source).map(|id| (p.index, *id)));
            for id in target.unwrap_or(&p.adding) {
                if !moves.sources.contains(&(p.index, *id)) {
                    moves.destinations.insert((p.index, *id));
                }
            }
        }
        Throttle(topics)
    }

    fn brokers(&self) -> BTreeSet<i32> {
        let replicas = self.0.values().flat_map(|moves| moves.sources.iter().chain(&moves.destinations));
        replicas.map(|(_, broker)| *broker).collect()
    }

    /// Sets the throttle before the moves start. Skips brokers that are down: they copy nothing and cannot be
    /// configured.
    pub async fn set(
        &self,
        client: &Client,
        state: &ClusterState,
        bytes_per_second: u64,
    ) -> Result<(), AdminError> {
        for (topic, moves) in &self.0 {
            let (sources, destinations) = (listed(&moves.sources), listed(&moves.destinations));
            let changes =
                [(LEADER_REPLICAS, Some(sources.as_str())), (FOLLOWER_REPLICAS, Some(destinations.as_str()))];
            configs::change(client, EntityKind::Topic, topic, &changes).await?;
        }
        let rate = bytes_per_second.to_string();
        let mut brokers = self.brokers();
        brokers.retain(|id| state.is_up(*id));
        for id in brokers {
            let changes = [(LEADER_RATE, Some(rate.as_str())), (FOLLOWER_RATE, Some(rate.as_str()))];
            configs::change(client, EntityKind::Broker, &id.to_string(), &changes).await?;
        }
        Ok(())
    }

    /// Clears the throttle after the move, or explains how to clear it later. `is_moving` refers to log directory
    /// moves.
    pub async fn end(&self, client: &Client, is_moving: bool, remarks: &mut Remarks) {
        let mut topics = throttled_topics(client, remarks).await;
        topics.extend(self.0.keys().cloned());
        if is_moving || !clear_if_done(client, topics.iter(), remarks).await {
            remarks.note(
                "the throttle stays while replicas are moving: to clear it afterwards, run `weir partition \
                 reassign --verify`",
            );
        }
    }
}

/// Limits the moves between the log directories of the brokers in `placed`.
pub async fn set_for_log_dirs(
    client: &Client,
    placed: &[Placed],
    bytes_per_second: u64,
) -> Result<(), AdminError> {
    let rate = bytes_per_second.to_string();
    let brokers: Vec<i32> = by_broker(placed).into_keys().collect();
    for id in brokers {
        configs::change(client, EntityKind::Broker, &id.to_string(), &[(LOG_DIRS_RATE, Some(rate.as_str()))])
            .await?;
    }
    Ok(())
}

/// Like `clear_if_done`, for the throttles of earlier commands. Does nothing if there are none.
pub async fn clear_leftover(client: &Client, remarks: &mut Remarks) -> bool {
    let topics = throttled_topics(client, remarks).await;
    topics.is_empty() || clear_if_done(client, topics.iter(), remarks).await
}

/// The topics that a reassignment has throttled, also an interrupted one. `*` is the permanent choice of an operator.
pub async fn throttled_topics(client: &Client, remarks: &mut Remarks) -> BTreeSet<Str> {
    let lists = configs::of_all_topics(client, LEADER_REPLICAS).await.unwrap_or_else(|why| {
        remarks.note(format!("cannot look for the throttles of earlier moves: {}", why.full_message()));
        BTreeMap::new()
    });
    lists.into_iter().filter(|(_, list)| list.as_str() != "*").map(|(topic, _)| topic).collect()
}

/// `0:1,0:2`
fn listed(replicas: &Replicas) -> String {
    let words: Vec<String> =
        replicas.iter().map(|(partition, broker)| format!("{partition}:{broker}")).collect();
    words.join(",")
}

/// Clears the throttles, unless an operator's reassignment is running. In that case returns false.
pub async fn clear_if_done<'a>(
    client: &Client,
    topics: impl Iterator<Item = &'a Str>,
    remarks: &mut Remarks,
) -> bool {
    match cluster_state::reassignments(client).await {
        Ok(ongoing) => {
            if !ongoing.is_empty() {
                let of_balancer = crate::balancer::moved_partitions(client).await;
                if ongoing.keys().any(|key| !of_balancer.contains(key)) {
                    return false;
                }
            }
            clear(client, topics, remarks).await;
        }
        Err(why) => remarks.failure(format!("the throttles were not cleared: {}", why.full_message())),
    }
    true
}

/// Clears the throttles of the topics and of all brokers, because there is no record of which brokers were involved.
pub async fn clear<'a>(client: &Client, topics: impl Iterator<Item = &'a Str>, remarks: &mut Remarks) {
    let brokers = match cluster_state::brokers(client).await {
        Ok(brokers) => brokers,
        Err(why) => {
            return remarks.failure(format!("the throttles were not cleared: {}", why.full_message()));
        }
    };
    let (up, down): (Vec<i32>, Vec<i32>) = brokers.keys().copied().partition(|id| !brokers[id].is_fenced);
    let of_topics = topics.map(|topic| (EntityKind::Topic, topic.to_string()));
    let of_brokers = up.iter().map(|id| (EntityKind::Broker, id.to_string()));
    let mut cleared = Vec::new();
    for (kind, name) in of_topics.chain(of_brokers) {
        let (word, configs): (&str, &[&'static str]) = match kind {
            EntityKind::Topic => ("topic", &[LEADER_REPLICAS, FOLLOWER_REPLICAS]),
            _ => ("broker", &[LEADER_RATE, FOLLOWER_RATE, LOG_DIRS_RATE]),
        };
        match clear_one(client, kind, &name, configs).await {
            Ok(true) => cleared.push(format!("{word} {name}")),
            Ok(false) => {}
            Err(why) => remarks
                .failure(format!("the throttle of {word} {name} was not cleared: {}", why.full_message())),
        }
    }
    if !cleared.is_empty() {
        remarks.note(format!("throttles are cleared: {}", cleared.join(", ")));
        for id in down {
            remarks.note(format!(
                "broker {id} is down, so any throttle on it remains; run --verify when it is back"
            ));
        }
    }
}

/// Returns whether a throttle was set. Checks first, because deleting an unset config still writes a metadata record.
async fn clear_one(
    client: &Client,
    kind: EntityKind,
    name: &str,
    configs: &[&'static str],
) -> Result<bool, AdminError> {
    let own = configs::own(client, kind, name, configs).await?;
    let changes: Vec<(&str, Option<&str>)> = own.iter().map(|config| (config.name.as_str(), None)).collect();
    if !changes.is_empty() {
        configs::change(client, kind, name, &changes).await?;
    }
    Ok(!changes.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_state::PartitionState;

    fn partition(topic: &'static str, index: i32, replicas: &[i32], adding: &[i32]) -> PartitionState {
        PartitionState {
            topic: Str::from_static(topic),
            index,
            replicas: replicas.to_vec(),
            adding: adding.to_vec(),
            ..Default::default()
        }
    }

    #[test]
    fn the_throttle_covers_both_ends_of_new_and_running_moves() {
        let partitions = vec![
            partition("t", 0, &[1, 2], &[]),
            partition("t", 1, &[4, 1, 2], &[4]),
            partition("t", 2, &[1, 2], &[]),
            partition("u", 0, &[1, 2], &[]),
        ];
        let state = ClusterState { partitions, ..Default::default() };
        let begins = vec![((Str::from_static("t"), 0), vec![2, 3])];
        let throttle = Throttle::new(&state, &begins);
        let (topic, moves) = throttle.0.first_key_value().expect("t moves");
        assert_eq!((throttle.0.len(), topic.as_str()), (1, "t"));
        assert_eq!(listed(&moves.sources), "0:1,0:2,1:1,1:2");
        assert_eq!(listed(&moves.destinations), "0:3,1:4");
        assert_eq!(throttle.brokers(), BTreeSet::from([1, 2, 3, 4]));
        assert_eq!(Throttle::new(&state, &Assignment::new()).brokers(), BTreeSet::from([1, 2, 4]));
    }
}
