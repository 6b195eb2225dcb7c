//! CreateTopics.

use std::collections::{BTreeMap, BTreeSet};

use metadata::configs::Values;
use metadata::{ConfigResource, LeaderRecoveryState, Partition, Record, topic_name};
use protocol::ids::METADATA_TOPIC;
use protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use protocol::messages::create_topics_response::CreatableTopicResult;
use protocol::messages::{ConfigRecord, CreateTopicsRequest, CreateTopicsResponse, TopicRecord};
use protocol::{ErrorCode, InternalTopic, Str, Uuid, bounds};

use super::{Allowance, Context, Decision, Random, Refusal, configs};
use crate::placement::{place, usable_brokers};

/// CreateTopics: creates or rejects each topic separately. `may_describe_configs` selects the topics whose configs the
/// response may include.
pub fn create_topics(
    context: &Context<'_>,
    request: &CreateTopicsRequest,
    may_describe_configs: &dyn Fn(&str) -> bool,
    allowance: &mut Allowance,
    random: &mut Random<'_>,
) -> Result<Decision<CreateTopicsResponse>, Refusal> {
    check_partition_total(context, request)?;
    let mut names = BTreeSet::new();
    let twice: BTreeSet<&Str> =
        request.topics.iter().map(|t| &t.name).filter(|name| !names.insert(*name)).collect();
    let mut records = Vec::new();
    let mut handled = BTreeSet::new();
    let mut topics = Vec::new();
    let mut created = Vec::new();
    for topic in request.topics.iter().filter(|topic| handled.insert(&topic.name)) {
        let allowed = if twice.contains(&topic.name) {
            Err(Refusal::new(ErrorCode::InvalidRequest, "Duplicate topic name."))
        } else {
            check_name(context, &topic.name, &created)
        };
        let result = allowed.and_then(|()| create_topic(context, topic, random)).and_then(|new| {
            // All records must fit in one log entry. Kafka has the same limit.
            let fits = records.len() + new.records.len() <= bounds::CONTROLLER_PROPOSAL_RECORDS_MAX;
            if fits { Ok(new) } else { Err(excessive_partitions()) }
        });
        let result = result.and_then(|new| allowance.take(new.partitions).map(|()| new));
        topics.push(match result {
            Ok(new) => {
                created.push(topic.name.clone());
                let response = new.response(context, topic, may_describe_configs(&topic.name));
                records.extend(new.records);
                let explicit = topic.assignments.iter().map(|it| (it.partition_index, true));
                records.extend(super::balancer::mark_explicit(context, &topic.name, explicit));
                response
            }
            Err(refusal) => CreatableTopicResult {
                name: topic.name.clone(),
                error_code: refusal.code.code(),
                error_message: refusal.text(),
                ..Default::default()
            },
        });
    }
    if request.validate_only {
        records.clear();
    }
    Ok(Decision { records, response: CreateTopicsResponse { topics, ..Default::default() } })
}

fn excessive_partitions() -> Refusal {
    Refusal::new(ErrorCode::PolicyViolation, "Excessively large number of partitions per request.")
}

fn check_partition_total(context: &Context<'_>, request: &CreateTopicsRequest) -> Result<(), Refusal> {
    let count = |topic: &CreatableTopic| match topic.num_partitions {
        _ if !topic.assignments.is_empty() => topic.assignments.len() as i64,
        -1 => i64::from(default_partitions(context, &topic.name)),
        given => i64::from(given.max(0)),
    };
    let total: i64 = request.topics.iter().map(count).sum();
    if total > bounds::PARTITIONS_PER_REQUEST_MAX { Err(excessive_partitions()) } else { Ok(()) }
}

/// `num.partitions` and `default.replication.factor` of this controller (KIP-464); internal topics have settings of their own.
fn default_partitions(context: &Context<'_>, topic: &str) -> i32 {
    let setting = InternalTopic::of(topic).map_or("num.partitions", InternalTopic::partitions_setting);
    configs::cluster_value(context, setting).parse().unwrap_or(1)
}

fn default_replication_factor(context: &Context<'_>, topic: &str) -> i16 {
    let internal = InternalTopic::of(topic);
    let setting = internal.map_or("default.replication.factor", InternalTopic::replication_factor_setting);
    configs::cluster_value(context, setting).parse().unwrap_or(1)
}

/// `created`: names that this request has created already, which may collide as well.
fn check_name(context: &Context<'_>, name: &Str, created: &[Str]) -> Result<(), Refusal> {
    if *name == *METADATA_TOPIC {
        let message = "Creation of internal topic __cluster_metadata is prohibited.";
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let invalid = |message| Refusal::new(ErrorCode::InvalidTopicException, message);
    topic_name::check(name).map_err(invalid)?;
    if context.image.topics.id(name).is_some() {
        return Err(Refusal::new(ErrorCode::TopicAlreadyExists, format!("Topic '{name}' already exists.")));
    }
    let unified = |name: &str| name.replace('.', "_");
    let sibling = created.iter().find(|other| unified(other) == unified(name));
    match context.image.topics.collision(name).or(sibling) {
        Some(other) => Err(invalid(format!("Topic '{name}' collides with existing topic: {other}"))),
        None => Ok(()),
    }
}

struct NewTopic {
    id: Uuid,
    records: Vec<Record>,
    values: Values,
    partitions: usize,
    replication_factor: usize,
}

impl NewTopic {
    fn response(
        &self,
        context: &Context<'_>,
        topic: &CreatableTopic,
        with_configs: bool,
    ) -> CreatableTopicResult {
        let name = topic.name.clone();
        let topic_id = self.id;
        let result = CreatableTopicResult { name, topic_id, error_message: None, ..Default::default() };
        if !with_configs {
            let topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
            return CreatableTopicResult { topic_config_error_code, ..result };
        }
        CreatableTopicResult {
            num_partitions: i32::try_from(self.partitions).expect("bounded by PARTITIONS_PER_REQUEST_MAX"),
            replication_factor: i16::try_from(self.replication_factor)
                .expect("replicas are distinct registered brokers"),
            configs: Some(configs::creation_configs(context, &self.values)),
            ..result
        }
    }
}

fn create_topic(
    context: &Context<'_>,
    topic: &CreatableTopic,
    random: &mut Random<'_>,
) -> Result<NewTopic, Refusal> {
    let values = configs::check_creation_configs(context, topic)?;
    let assignments =
        if topic.assignments.is_empty() { placed(context, topic, random)? } else { manual(context, topic)? };
    let id = fresh_topic_id(context, random);
    let mut records =
        vec![Record::from(TopicRecord { name: topic.name.clone(), topic_id: id, ..Default::default() })];
    // Config records come first, so that brokers have them when they create the partitions.
    let resource = ConfigResource::topic(&topic.name);
    records.extend(values.iter().map(|(name, value)| {
        Record::from(ConfigRecord {
            resource_type: resource.kind.0,
            resource_name: resource.name.clone(),
            name: name.clone(),
            value: Some(value.clone()),
            ..Default::default()
        })
    }));
    let partitions = assignments.len();
    let replication_factor = assignments.first().map_or(0, Vec::len);
    for (index, replicas) in (0..).zip(assignments) {
        let partition =
            new_partition(context, replicas).map_err(|replicas| all_inactive(topic, index, replicas))?;
        records.push(Record::from(partition.to_record(id, index, context.level())));
    }
    Ok(NewTopic { id, records, values, partitions, replication_factor })
}

fn fresh_topic_id(context: &Context<'_>, random: &mut Random<'_>) -> Uuid {
    loop {
        let id = random.uuid();
        if context.image.topics.by_id(id).is_none() {
            return id;
        }
    }
}

fn all_inactive(topic: &CreatableTopic, index: i32, replicas: usize) -> Refusal {
    if topic.assignments.is_empty() {
        all_inactive_when_placed(replicas)
    } else {
        all_inactive_when_assigned(index)
    }
}

pub(super) fn all_inactive_when_placed(replicas: usize) -> Refusal {
    let message = format!(
        "Unable to replicate the partition {replicas} time(s): All brokers are currently fenced or in controlled shutdown."
    );
    Refusal::new(ErrorCode::InvalidReplicationFactor, message)
}

pub(super) fn all_inactive_when_assigned(index: i32) -> Refusal {
    let message = format!(
        "All brokers specified in the manual partition assignment for partition {index} are fenced or in controlled shutdown."
    );
    Refusal::new(ErrorCode::InvalidReplicaAssignment, message)
}

/// A partition's initial state: the active replicas form the ISR, and the first of them is the leader. Fails with the
/// number of replicas if none is active.
pub(super) fn new_partition(context: &Context<'_>, replicas: Vec<i32>) -> Result<Partition, usize> {
    let isr: Vec<i32> = replicas.iter().copied().filter(|id| context.image.cluster.is_active(*id)).collect();
    let leader = *isr.first().ok_or(replicas.len())?;
    let directory = |id: &i32| {
        let broker = context.image.cluster.broker(*id).expect("replicas are registered brokers");
        broker.default_directory(context.level())
    };
    Ok(Partition {
        directories: replicas.iter().map(directory).collect(),
        replicas,
        isr,
        leader,
        leader_recovery_state: LeaderRecoveryState::Recovered,
        // The partner may have added the same partition under an earlier promotion.
        leader_epoch: context.image.configs.pair().map_or(0, |pair| pair.epoch_floor),
        ..Partition::default()
    })
}

fn placed(
    context: &Context<'_>,
    topic: &CreatableTopic,
    random: &mut Random<'_>,
) -> Result<Vec<Vec<i32>>, Refusal> {
    if topic.replication_factor < -1 || topic.replication_factor == 0 {
        let message = "Replication factor must be larger than 0, or -1 to use the default value.";
        return Err(Refusal::new(ErrorCode::InvalidReplicationFactor, message));
    }
    if topic.num_partitions < -1 || topic.num_partitions == 0 {
        let message = "Number of partitions was set to an invalid non-positive value.";
        return Err(Refusal::new(ErrorCode::InvalidPartitions, message));
    }
    let or_default = |given: i32, default: i32| if given == -1 { default } else { given };
    let partitions = or_default(topic.num_partitions, default_partitions(context, &topic.name));
    let factor = default_replication_factor(context, &topic.name);
    let factor = or_default(topic.replication_factor.into(), factor.into());
    let factor = i16::try_from(factor).expect("both come from an i16");
    place(&usable_brokers(context.image), usize::try_from(partitions).unwrap_or(0), factor, random).map_err(
        |fault| {
            let message = format!("Unable to replicate the partition {factor} time(s): {fault}");
            Refusal::new(ErrorCode::InvalidReplicationFactor, message)
        },
    )
}

fn manual(context: &Context<'_>, topic: &CreatableTopic) -> Result<Vec<Vec<i32>>, Refusal> {
    let request_fault = |message| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    if topic.replication_factor != -1 {
        return request_fault(
            "A manual partition assignment was specified, but replication factor was not set to -1.",
        );
    }
    if topic.num_partitions != -1 {
        return request_fault(
            "A manual partition assignment was specified, but numPartitions was not set to -1.",
        );
    }
    let mut by_index: BTreeMap<i32, &CreatableReplicaAssignment> = BTreeMap::new();
    let mut replication_factor = None;
    for assignment in &topic.assignments {
        let index = assignment.partition_index;
        if by_index.insert(index, assignment).is_some() {
            let message = format!("Found multiple manual partition assignments for partition {index}");
            return Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message));
        }
        check_assignment(context, &assignment.broker_ids, &[], replication_factor)?;
        replication_factor = Some(assignment.broker_ids.len());
        if !assignment.broker_ids.iter().any(|id| context.image.cluster.is_active(*id)) {
            return Err(all_inactive_when_assigned(index));
        }
    }
    if (0..).zip(by_index.keys()).any(|(expected, index)| expected != *index) {
        let message = "partitions should be a consecutive 0-based integer sequence";
        return Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    Ok(by_index.into_values().map(|assignment| assignment.broker_ids.clone()).collect())
}

/// Validates a manual assignment: the brokers must be distinct, registered, and as many as in other partitions.
pub(super) fn check_assignment(
    context: &Context<'_>,
    replicas: &[i32],
    current: &[i32],
    factor: Option<usize>,
) -> Result<(), Refusal> {
    let invalid = |message: String| Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message));
    if replicas.is_empty() {
        return invalid("The manual partition assignment includes an empty replica list.".into());
    }
    let mut sorted = replicas.to_vec();
    sorted.sort_unstable();
    for (at, id) in sorted.iter().enumerate() {
        let Some(broker) = context.image.cluster.broker(*id) else {
            return invalid(format!(
                "The manual partition assignment includes broker {id}, but no such broker is registered."
            ));
        };
        // Unlike in Kafka, a replica may stay on a cordoned broker while the others move.
        if !broker.takes_replicas() && !current.contains(id) {
            return invalid(format!(
                "Broker {id} accepts no new replicas, because its log directories are cordoned."
            ));
        }
        if at > 0 && sorted[at - 1] == *id {
            return invalid(format!(
                "The manual partition assignment includes the broker {id} more than once."
            ));
        }
    }
    match factor {
        Some(factor) if factor != replicas.len() => invalid(format!(
            "The manual partition assignment includes a partition with {} replica(s), but this is not consistent with \
             previous partitions, which have {factor} replica(s).",
            replicas.len()
        )),
        _ => Ok(()),
    }
}
