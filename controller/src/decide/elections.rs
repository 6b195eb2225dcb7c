//! Leader elections, on request or when a broker joins or leaves.

use metadata::{Partition, Record, Topic};
use protocol::ids::PartitionId;
use protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use protocol::{ErrorCode, Str, Uuid, bounds};

use super::partition_change::{Change, Election};
use super::unclean_recovery::{Recoveries, most_complete_running};
use super::{Context, Decision, Refusal, code_and_message, configs};

/// A broker state change whose records are not in the image yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    /// The broker leaves every ISR and loses its leaderships.
    Leaves(i32),
    /// The broker becomes eligible to lead.
    Joins(i32),
    /// The broker lost its page cache. It leaves every ISR and ELR and loses its leaderships.
    Forgets(i32),
}

impl Turn {
    fn concerns(self, partition: &Partition) -> bool {
        match self {
            Turn::Leaves(id) => partition.isr.contains(&id),
            Turn::Joins(_) => !partition.has_leader(),
            Turn::Forgets(id) => partition.isr.contains(&id) || partition.elr.contains(&id),
        }
    }
}

/// The partition changes caused by a broker state change.
///
/// Scans every partition: 10,000 take 0.2 to 0.6 ms, or 10 ms if all change (measured on 2 busy cores). Broker state
/// changes are rare, and an index by broker would have to be maintained in every image.
pub(super) fn changes_by_turn(context: &Context<'_>, turn: Turn) -> Vec<Record> {
    changes_by_turns(context, |_| turn)
}

/// The same for a change whose effect differs between partitions.
pub(super) fn changes_by_turns(context: &Context<'_>, turn_of: impl Fn(&Partition) -> Turn) -> Vec<Record> {
    let mut records = Vec::new();
    for topic in context.image.topics.iter() {
        let mut concerned = topic.partitions.iter().filter(|(_, p)| turn_of(p).concerns(p)).peekable();
        if concerned.peek().is_none() {
            continue;
        }
        let rules = Rules::of(context, topic);
        for (index, partition) in concerned {
            let turn = turn_of(partition);
            let is_live = |id: i32| match turn {
                Turn::Leaves(departed) | Turn::Forgets(departed) if id == departed => false,
                Turn::Joins(new) if id == new => true,
                _ => context.image.cluster.is_active(id),
            };
            let mut change = rules.change(context, (topic.id, *index, partition), &is_live);
            if rules.unclean_election {
                change.election = Election::Unclean;
            }
            if let Turn::Leaves(departed) | Turn::Forgets(departed) = turn {
                change.isr.retain(|id| *id != departed);
            }
            if let Turn::Forgets(departed) = turn {
                change.unclean_replica = Some(departed);
            }
            records.extend(change.record().map(Record::from));
        }
    }
    records
}

/// The topic configs that affect partition changes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    /// `min.insync.replicas`, at most the replication factor.
    pub(super) min_isr: usize,
    /// `unclean.leader.election.enable`.
    pub(super) unclean_election: bool,
}

impl Rules {
    pub(super) fn of(context: &Context<'_>, topic: &Topic) -> Rules {
        let replication_factor = topic.partitions.values().next().map_or(0, |p| p.replicas.len());
        Rules {
            min_isr: configs::min_insync_replicas(context, &topic.name).min(replication_factor),
            unclean_election: configs::unclean_election_enabled(context, &topic.name),
        }
    }

    pub(super) fn change<'a>(
        self,
        context: &'a Context<'a>,
        partition: (Uuid, i32, &'a Partition),
        is_live: &'a dyn Fn(i32) -> bool,
    ) -> Change<'a> {
        Change::new(context, partition, self.min_isr, is_live)
    }
}

/// Kafka's `ElectionType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ElectionType {
    Preferred,
    Unclean,
}

/// ElectLeaders. Without a partition list it covers all partitions, and the response omits those that need no election.
pub fn elect_leaders(
    context: &Context<'_>,
    request: &ElectLeadersRequest,
    recoveries: &Recoveries,
) -> Result<Decision<ElectLeadersResponse>, Refusal> {
    if request.topic_partitions.as_ref().is_some_and(Vec::is_empty) {
        return Ok(Decision { records: Vec::new(), response: ElectLeadersResponse::default() });
    }
    let requested = match request.election_type {
        0 => ElectionType::Preferred,
        1 => ElectionType::Unclean,
        other => {
            return Err(Refusal::new(ErrorCode::InvalidRequest, format!("Unknown election type {other}")));
        }
    };
    let mut decision = Decision { records: Vec::new(), response: ElectLeadersResponse::default() };
    let mut one = |topic: &Str, index: i32| {
        let result = elect_leader(context, topic, index, requested, recoveries)
            .map(|record| decision.records.push(record));
        let (error_code, error_message) = code_and_message(&result);
        PartitionResult { partition_id: index, error_code, error_message }
    };
    let mut results = Vec::new();
    match &request.topic_partitions {
        Some(topics) => {
            for topic in topics {
                let partition_result =
                    topic.partitions.iter().map(|index| one(&topic.topic, *index)).collect();
                results.push(ReplicaElectionResult { topic: topic.topic.clone(), partition_result });
            }
        }
        None => {
            for topic in context.image.topics.iter() {
                let all = topic.partitions.keys().map(|index| one(&topic.name, *index));
                let partition_result =
                    all.filter(|r| r.error_code != ErrorCode::ElectionNotNeeded.code()).collect();
                results.push(ReplicaElectionResult { topic: topic.name.clone(), partition_result });
            }
        }
    }
    decision.response.replica_election_results = results;
    Ok(decision)
}

fn elect_leader(
    context: &Context<'_>,
    name: &Str,
    index: i32,
    requested: ElectionType,
    recoveries: &Recoveries,
) -> Result<Record, Refusal> {
    let unknown = |message| Refusal::new(ErrorCode::UnknownTopicOrPartition, message);
    let topic =
        context.image.topics.by_name(name).ok_or_else(|| unknown(format!("No such topic as {name}")))?;
    let partition =
        topic.partition(index).ok_or_else(|| unknown(format!("No such partition as {name}-{index}")))?;
    let not_needed = match requested {
        ElectionType::Preferred => partition.leader == partition.preferred_leader(),
        ElectionType::Unclean => partition.has_leader(),
    };
    if not_needed {
        let message = "Leader election not needed for topic partition.";
        return Err(Refusal::new(ErrorCode::ElectionNotNeeded, message));
    }
    let is_live = |id| context.image.cluster.is_active(id);
    let mut change = Rules::of(context, topic).change(context, (topic.id, index, partition), &is_live);
    change.election =
        if requested == ElectionType::Unclean { Election::Unclean } else { Election::Preferred };
    if requested == ElectionType::Unclean
        && let Some(recovery) = recoveries.get(&PartitionId { topic_id: topic.id, partition: index })
    {
        change.most_complete = most_complete_running(context.image, &change, partition, recovery);
    }
    change.record().map(Record::from).ok_or_else(|| match requested {
        ElectionType::Preferred => {
            Refusal::new(ErrorCode::PreferredLeaderNotAvailable, "The preferred leader was not available.")
        }
        ElectionType::Unclean => Refusal::new(
            ErrorCode::EligibleLeadersNotAvailable,
            "Eligible topic partition leaders are not available.",
        ),
    })
}

/// Elects preferred leaders (`auto.leader.rebalance.enable`). The result is true if more work may remain.
pub fn balance_leaders(context: &Context<'_>) -> Decision<bool> {
    let slow = metadata::balancer::slow_broker(&context.image.configs);
    let is_live = |id| context.image.cluster.is_active(id);
    for_each_partition(context, |topic, index, partition| {
        let preferred = partition.preferred_leader();
        if slow == Some(preferred) {
            return None;
        }
        if partition.leader == preferred || !is_live(preferred) || !partition.isr.contains(&preferred) {
            return None;
        }
        let mut change = Rules::of(context, topic).change(context, (topic.id, index, partition), &is_live);
        change.election = Election::Preferred;
        change.record().map(Record::from)
    })
}

/// Elects leaders for leaderless partitions. A clean election may be possible if a previous controller failed while
/// unfencing a broker. An unclean one requires `unclean.leader.election.enable`. The result is true if more work may
/// remain.
pub fn elect_missing_leaders(context: &Context<'_>) -> Decision<bool> {
    let is_live = |id| context.image.cluster.is_active(id);
    for_each_partition(context, |topic, index, partition| {
        if partition.has_leader() {
            return None;
        }
        let rules = Rules::of(context, topic);
        let mut change = rules.change(context, (topic.id, index, partition), &is_live);
        if rules.unclean_election {
            change.election = Election::Unclean;
        }
        change.record().map(Record::from)
    })
}

fn for_each_partition(
    context: &Context<'_>,
    mut decide: impl FnMut(&Topic, i32, &Partition) -> Option<Record>,
) -> Decision<bool> {
    let mut records = Vec::new();
    for topic in context.image.topics.iter() {
        for (index, partition) in topic.partitions.iter() {
            if records.len() >= bounds::ELECTIONS_PER_BALANCE_MAX {
                return Decision { records, response: true };
            }
            records.extend(decide(topic, *index, partition));
        }
    }
    Decision { records, response: false }
}
