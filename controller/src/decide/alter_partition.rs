//! AlterPartition: a partition leader changes the ISR, or a replica whose disk hangs leaves it.

use metadata::{Image, LeaderRecoveryState, NO_LEADER_CHANGE, Partition, Record, Topic};
use protocol::messages::alter_partition_request::{BrokerState, PartitionData};
use protocol::messages::alter_partition_response as response;
use protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};
use protocol::{ErrorCode, Message};

use super::elections::Rules;
use super::partition_change::Election;
use super::{Context, Decision, Refusal, steering};

/// The first version with each ISR member's broker epoch, which keeps a restarted broker out of the ISR (KIP-903).
const WITH_EPOCHS_FROM: i16 = 3;

/// Leaves enough epochs for later leader elections.
pub(super) const LEADER_EPOCH_MAX: i32 = i32::MAX / 2;

/// AlterPartition of `version`. A partition's change is rejected if an epoch is stale or the sender is not the leader.
pub fn alter_partition(
    context: &Context<'_>,
    request: &AlterPartitionRequest,
    version: i16,
) -> Result<Decision<AlterPartitionResponse>, Refusal> {
    assert!(AlterPartitionRequest::VERSIONS.contains(&version), "the handler serves no other version");
    context.check_broker_epoch(request.broker_id, request.broker_epoch)?;
    let mut records = Vec::new();
    let mut response = AlterPartitionResponse::default();
    for topic_data in &request.topics {
        let topic = context.image.topics.by_id(topic_data.topic_id);
        records.extend(topic.filter(|_| topic_data.ends_steering).and_then(|it| steering::end(context, it)));
        let measured = topic.filter(|_| topic_data.steering_saves != 0);
        records.extend(
            measured.and_then(|it| steering::note_savings(context, it, topic_data.steering_saves > 0)),
        );
        let mut partitions = Vec::new();
        for data in &topic_data.partitions {
            let refused = |code: ErrorCode| response::PartitionData {
                partition_index: data.partition_index,
                error_code: code.code(),
                ..Default::default()
            };
            let outcome = topic.ok_or(ErrorCode::UnknownTopicId);
            let outcome =
                outcome.and_then(|topic| alter_one(context, topic, request.broker_id, data, version));
            partitions.push(match outcome {
                Ok((record, partition)) => {
                    let elected = record.as_ref().is_some_and(|r| elects_another(r, request.broker_id));
                    records.extend(record);
                    if elected { refused(ErrorCode::NewLeaderElected) } else { partition }
                }
                Err(code) => refused(code),
            });
        }
        response.topics.push(response::TopicData { topic_id: topic_data.topic_id, partitions });
    }
    Ok(Decision { records, response })
}

/// Whether the record elects another leader, as completing a reassignment can. The old leader must learn that first.
fn elects_another(record: &Record, leader: i32) -> bool {
    matches!(record, Record::PartitionChange(change) if change.leader != NO_LEADER_CHANGE && change.leader != leader)
}

fn alter_one(
    context: &Context<'_>,
    topic: &Topic,
    broker: i32,
    data: &PartitionData,
    version: i16,
) -> Result<(Option<Record>, response::PartitionData), ErrorCode> {
    let partition = topic.partition(data.partition_index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if data.leaves_isr {
        return leave_isr(context, topic, partition, broker, data);
    }
    let isr: Vec<BrokerState> = if version >= WITH_EPOCHS_FROM {
        data.new_isr_with_epochs.clone()
    } else {
        data.new_isr.iter().map(|id| BrokerState { broker_id: *id, broker_epoch: -1 }).collect()
    };
    let recovery =
        LeaderRecoveryState::from_value(data.leader_recovery_state).ok_or(ErrorCode::InvalidRequest)?;
    if !context.settings.broken.ignores_epochs {
        check_epochs(partition, broker, data, &isr)?;
    }
    if data.min_leader_epoch > partition.leader_epoch {
        return raise_leader_epoch(context, topic, partition, data);
    }
    check_isr(partition, &isr, recovery)?;
    if isr.iter().any(|member| !is_eligible(context.image, partition, member)) {
        return Err(ErrorCode::IneligibleReplica);
    }
    let is_live = |id| context.image.cluster.is_active(id);
    let rules = Rules::of(context, topic);
    let mut change = rules.change(context, (topic.id, data.partition_index, partition), &is_live);
    if rules.unclean_election {
        change.election = Election::Unclean;
    }
    change.isr = isr.iter().map(|member| member.broker_id).collect();
    change.recovery = recovery;
    let record = change.record();
    let after = record.as_ref().map_or_else(|| Partition::clone(partition), |change| partition.merge(change));
    Ok((record.map(Record::from), partition_response(data.partition_index, &after)))
}

/// Removes the sender from the ISR, if another member can lead. That member becomes the leader if the sender was.
///
/// A replica that will give up its log also asks for a new leader epoch, so that its earlier fetches cannot bring it back.
fn leave_isr(
    context: &Context<'_>,
    topic: &Topic,
    partition: &Partition,
    broker: i32,
    data: &PartitionData,
) -> Result<(Option<Record>, response::PartitionData), ErrorCode> {
    if data.partition_epoch > partition.partition_epoch {
        return Err(ErrorCode::NotController);
    }
    // The replica may have recovered and joined again since it sent the request.
    if data.partition_epoch < partition.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    let can_lead = |id: &i32| {
        *id != broker
            && is_eligible(context.image, partition, &BrokerState { broker_id: *id, broker_epoch: -1 })
    };
    if !partition.isr.iter().any(can_lead) {
        return Err(ErrorCode::EligibleLeadersNotAvailable);
    }
    let is_live = |id| context.image.cluster.is_active(id);
    let mut change =
        Rules::of(context, topic).change(context, (topic.id, data.partition_index, partition), &is_live);
    change.isr.retain(|id| *id != broker);
    if data.min_leader_epoch > partition.leader_epoch {
        change.unclean_replica = Some(broker);
        change.needs_new_epoch = true;
    }
    let record = change.record();
    let after = record.as_ref().map_or_else(|| Partition::clone(partition), |change| partition.merge(change));
    Ok((record.map(Record::from), partition_response(data.partition_index, &after)))
}

/// Raises only the leader epoch, for a leader that mirrors records with a higher epoch from another cluster. Clients
/// treat a leader epoch below that of a record as stale.
fn raise_leader_epoch(
    context: &Context<'_>,
    topic: &Topic,
    partition: &Partition,
    data: &PartitionData,
) -> Result<(Option<Record>, response::PartitionData), ErrorCode> {
    if data.min_leader_epoch > LEADER_EPOCH_MAX {
        return Err(ErrorCode::InvalidRequest);
    }
    let raised = Partition {
        leader_epoch: data.min_leader_epoch,
        partition_epoch: partition.partition_epoch + 1,
        ..partition.clone()
    };
    let response = partition_response(data.partition_index, &raised);
    // A change record can only increment the epoch by one, so write the full partition record.
    let record = raised.to_record(topic.id, data.partition_index, context.level());
    Ok((Some(Record::from(record)), response))
}

fn partition_response(partition_index: i32, partition: &Partition) -> response::PartitionData {
    response::PartitionData {
        partition_index,
        leader_id: partition.leader,
        leader_epoch: partition.leader_epoch,
        isr: partition.isr.clone(),
        leader_recovery_state: partition.leader_recovery_state.value(),
        partition_epoch: partition.partition_epoch,
        ..Default::default()
    }
}

/// Checks that the broker is the leader and that its epochs are current.
fn check_epochs(
    partition: &Partition,
    broker: i32,
    data: &PartitionData,
    isr: &[BrokerState],
) -> Result<(), ErrorCode> {
    // A higher epoch means that the broker has newer metadata, so this controller is no longer active.
    if data.leader_epoch > partition.leader_epoch || data.partition_epoch > partition.partition_epoch {
        return Err(ErrorCode::NotController);
    }
    if data.leader_epoch < partition.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if broker != partition.leader {
        return Err(ErrorCode::InvalidRequest);
    }
    if data.partition_epoch < partition.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    let has_leader = isr.iter().any(|member| member.broker_id == partition.leader);
    if has_leader { Ok(()) } else { Err(ErrorCode::InvalidRequest) }
}

fn check_isr(
    partition: &Partition,
    isr: &[BrokerState],
    recovery: LeaderRecoveryState,
) -> Result<(), ErrorCode> {
    let mut ids: Vec<i32> = isr.iter().map(|member| member.broker_id).collect();
    let all_replicas = ids.iter().all(|id| partition.replicas.contains(id));
    ids.sort_unstable();
    let distinct = ids.windows(2).all(|pair| pair[0] != pair[1]);
    if !all_replicas || !distinct {
        return Err(ErrorCode::InvalidRequest);
    }
    let recovering = recovery == LeaderRecoveryState::Recovering;
    if recovering && (isr.len() > 1 || partition.leader_recovery_state == LeaderRecoveryState::Recovered) {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(())
}

/// Whether a replica may be in the ISR: its broker is active with the epoch that the leader saw (-1 skips that check),
/// and its log directory is online. A fetch sent before a directory failed may reach the leader afterwards.
fn is_eligible(image: &Image, partition: &Partition, member: &BrokerState) -> bool {
    image.cluster.broker(member.broker_id).is_some_and(|broker| {
        let is_same = member.broker_epoch == -1 || member.broker_epoch == broker.epoch;
        is_same && partition.may_be_in_sync(broker)
    })
}
