//! CreatePartitions: adds partitions to a topic.

use std::collections::BTreeSet;

use metadata::Record;
use metadata::ownership::Owner;
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use protocol::{ErrorCode, InternalTopic, bounds};

use super::topics::{all_inactive_when_assigned, all_inactive_when_placed, check_assignment, new_partition};
use super::{Allowance, Context, Decision, Random, Refusal, code_and_message};
use crate::placement::{place, usable_brokers};

/// CreatePartitions: extends or rejects each topic separately, unless the request as a whole adds too many partitions.
pub fn create_partitions(
    context: &Context<'_>,
    request: &CreatePartitionsRequest,
    allowance: &mut Allowance,
    random: &mut Random<'_>,
) -> Decision<CreatePartitionsResponse> {
    let mut names = BTreeSet::new();
    let twice: BTreeSet<_> =
        request.topics.iter().map(|t| &t.name).filter(|name| !names.insert(*name)).collect();
    let single = request.topics.iter().filter(|topic| !twice.contains(&topic.name));
    let added: usize = single.filter_map(|topic| added_count(context, topic)).sum();
    let mut records = Vec::new();
    let mut handled = BTreeSet::new();
    let mut results = Vec::new();
    for topic in request.topics.iter().filter(|topic| handled.insert(&topic.name)) {
        let grown = if added > bounds::CONTROLLER_PROPOSAL_RECORDS_MAX {
            Err(Refusal::new(
                ErrorCode::PolicyViolation,
                "Excessively large number of partitions per request.",
            ))
        } else if twice.contains(&topic.name) {
            Err(Refusal::new(ErrorCode::InvalidRequest, "Duplicate topic name."))
        } else if metadata::documents::has_shard_map(&context.image.configs, &topic.name) {
            let message = "The topic is a Kinesis stream with its own shards; use UpdateShardCount.";
            Err(Refusal::new(ErrorCode::PolicyViolation, message))
        } else {
            grow(context, topic, random)
        };
        let grown = grown.and_then(|new| allowance.take(new.len()).map(|()| new));
        let (error_code, error_message) = code_and_message(&grown);
        if let (Ok(_), Some(assignments)) = (&grown, &topic.assignments) {
            let new = (0..topic.count).rev().take(assignments.len()).map(|index| (index, true));
            records.extend(super::balancer::mark_explicit(context, &topic.name, new));
        }
        records.extend(grown.unwrap_or_default());
        results.push(CreatePartitionsTopicResult { name: topic.name.clone(), error_code, error_message });
    }
    if request.validate_only {
        records.clear();
    }
    Decision { records, response: CreatePartitionsResponse { results, ..Default::default() } }
}

fn added_count(context: &Context<'_>, request: &CreatePartitionsTopic) -> Option<usize> {
    let present = context.image.topics.by_name(&request.name)?.partition_count();
    usize::try_from(request.count.checked_sub(present)?).ok()
}

pub(super) fn grow(
    context: &Context<'_>,
    request: &CreatePartitionsTopic,
    random: &mut Random<'_>,
) -> Result<Vec<Record>, Refusal> {
    let unknown = || Refusal::new(ErrorCode::UnknownTopicOrPartition, "");
    let topic = context.image.topics.by_name(&request.name).ok_or_else(unknown)?;
    let present = topic.partition_count();
    let invalid = |message| Err(Refusal::new(ErrorCode::InvalidPartitions, message));
    if InternalTopic::of(&request.name).is_some() {
        let message = format!(
            "The number of partitions of {} cannot change: it decides where the state of a group or transaction is found.",
            request.name
        );
        return Err(Refusal::new(ErrorCode::PolicyViolation, message));
    }
    if let Some(owner @ (Owner::Registry | Owner::Delivery(_))) =
        Owner::of_topic(context.image, &request.name)
    {
        let message =
            format!("The number of partitions of {} cannot change: {owner} depends on it.", request.name);
        return Err(Refusal::new(ErrorCode::PolicyViolation, message));
    }
    if request.count == present {
        return invalid(format!("Topic already has {present} partition(s)."));
    }
    if request.count < present {
        let name = &request.name;
        let count = request.count;
        return invalid(format!(
            "The topic {name} currently has {present} partition(s); {count} would not be an increase."
        ));
    }
    let additional = usize::try_from(request.count - present).expect("it is positive");
    let factor = topic.partitions.values().next().map_or(0, |p| p.replicas.len() - p.removing.len());
    let assignments = match &request.assignments {
        Some(assignments) if assignments.len() != additional => {
            let message = format!(
                "Attempted to add {additional} additional partition(s), but only {} assignment(s) were specified.",
                assignments.len()
            );
            return Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message));
        }
        Some(assignments) => {
            for assignment in assignments {
                check_assignment(context, &assignment.broker_ids, &[], Some(factor))?;
            }
            assignments.iter().map(|assignment| assignment.broker_ids.clone()).collect()
        }
        None => {
            let factor = i16::try_from(factor).expect("replicas are distinct brokers of one cluster");
            let placed = place(&usable_brokers(context.image), additional, factor, random);
            placed.map_err(|fault| Refusal::new(ErrorCode::InvalidReplicationFactor, fault.to_string()))?
        }
    };
    let manual = request.assignments.is_some();
    (present..)
        .zip(assignments)
        .map(|(index, replicas)| {
            let inactive = |count| {
                if manual { all_inactive_when_assigned(index) } else { all_inactive_when_placed(count) }
            };
            let partition = new_partition(context, replicas).map_err(inactive)?;
            Ok(Record::from(partition.to_record(topic.id, index, context.level())))
        })
        .collect()
}
