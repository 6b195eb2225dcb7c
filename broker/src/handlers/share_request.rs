//! The steps that ShareFetch and ShareAcknowledge have in common: validation, authorization and acknowledgements.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordination::share_partitions::{Member, PendingStateWrite, Queue, ShareSession};
use coordinator::share_partition::{Acknowledgement, DeliverySettings};
use metadata::{Endpoint, Image};
use protocol::ids::PartitionId;
use protocol::{ErrorCode, Str, Uuid};
use wire::{Context, Operation, Resource};

use crate::broker::Broker;

/// The length of a UUID with dashes.
const MEMBER_ID_CHARS_MAX: usize = 36;

/// An error code, which may be NONE, and its message.
pub(super) type Outcome = (ErrorCode, Option<Str>);

/// The endpoints and racks of the leaders that a response names, by broker id.
pub(super) type Leaders = BTreeMap<i32, (Endpoint, Option<Str>)>;

/// Validates the ids of a request and authorizes it for the group.
pub(super) fn member(
    broker: &Broker,
    cx: &Context,
    group_id: Option<&Str>,
    member_id: Option<&Str>,
) -> Result<Member, ErrorCode> {
    broker.groups.check_serves_shares()?;
    let group_id = group_id.ok_or(ErrorCode::InvalidRequest)?;
    if !cx.allowed(Operation::Read, Resource::group(group_id)) {
        return Err(ErrorCode::GroupAuthorizationFailed);
    }
    let member_id = member_id.filter(|id| (1..=MEMBER_ID_CHARS_MAX).contains(&id.chars().count()));
    Ok(Member { group_id: group_id.clone(), member_id: member_id.ok_or(ErrorCode::InvalidRequest)?.clone() })
}

/// Groups the partitions of a response, which are sorted by id.
pub(super) fn by_topic<T>(partitions: impl IntoIterator<Item = (PartitionId, T)>) -> Vec<(Uuid, Vec<T>)> {
    let mut topics: Vec<(Uuid, Vec<T>)> = Vec::new();
    for (id, partition) in partitions {
        match topics.last_mut() {
            Some((topic_id, partitions)) if *topic_id == id.topic_id => partitions.push(partition),
            _ => topics.push((id.topic_id, vec![partition])),
        }
    }
    topics
}

/// A request in a share session.
pub(super) struct ShareRequest {
    pub(super) broker: Arc<Broker>,
    pub(super) cx: Context,
    pub(super) image: Arc<Image>,
    pub(super) session: Arc<ShareSession>,
    pub(super) settings: Arc<DeliverySettings>,
    /// The topic that was authorized last, and the result.
    authorized: Option<(Uuid, bool)>,
    /// The partitions that the request has acknowledged, or tried to.
    outcomes: BTreeMap<PartitionId, Outcome>,
    writes: Vec<(Arc<Queue>, PendingStateWrite)>,
}

impl ShareRequest {
    pub(super) fn new(broker: Arc<Broker>, cx: Context, session: Arc<ShareSession>) -> ShareRequest {
        let image = broker.metadata.current();
        let settings = broker.share_partitions.settings(&session.member.group_id);
        ShareRequest {
            broker,
            cx,
            image,
            session,
            settings,
            authorized: None,
            outcomes: BTreeMap::new(),
            writes: Vec::new(),
        }
    }

    /// Checks that a partition exists and that the client may read it.
    pub(super) fn check_partition(&mut self, id: PartitionId) -> Result<(), ErrorCode> {
        let topic = self.image.topics.by_id(id.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        if self.authorized.is_none_or(|(topic_id, _)| topic_id != topic.id) {
            self.authorized =
                Some((topic.id, self.cx.allowed(Operation::Read, Resource::topic(&topic.name))));
        }
        if self.authorized != Some((topic.id, true)) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        // A share fetch changes the state of its records, too.
        self.broker.check_access(&self.cx)?;
        topic.partition(id.partition).map(|_| ()).ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    /// Applies the acknowledgements for one partition. They are None if the request's batches are malformed.
    pub(super) fn acknowledge(&mut self, id: PartitionId, acknowledgements: Option<Vec<Acknowledgement>>) {
        if let Some(earlier) = self.outcomes.get_mut(&id) {
            // The response has one result for a partition, so a repeated partition must not appear to succeed.
            *earlier = (ErrorCode::InvalidRequest, None);
            return;
        }
        let outcome = match (self.check_partition(id), acknowledgements) {
            (Err(error @ ErrorCode::UnknownTopicId), _) | (Err(error), Some(_)) => (error, None),
            (_, None) => (ErrorCode::InvalidRequest, None),
            (Ok(()), Some(acknowledgements)) => {
                self.apply(id, &acknowledgements).err().unwrap_or((ErrorCode::None, None))
            }
        };
        self.outcomes.insert(id, outcome);
    }

    fn apply(&mut self, id: PartitionId, acknowledgements: &[Acknowledgement]) -> Result<(), Outcome> {
        if acknowledgements.is_empty() {
            return Ok(());
        }
        let Member { group_id, member_id } = &self.session.member;
        let queue = self.broker.share_partitions.find(group_id, id).ok_or_else(|| self.not_loaded(id))?;
        let metrics = &queue.partition.metrics;
        metrics.share_acknowledgements.inc();
        let applied = queue.check_open().map_err(explained).and_then(|_| {
            let applied = queue.acknowledge(member_id, acknowledgements, &self.settings);
            applied.map_err(|error| (error.code(), Some(error.to_string().into())))
        });
        let write = applied.inspect_err(|_| metrics.failed_share_acknowledgements.inc())?;
        self.broker.metrics.shares.acknowledged(acknowledgements);
        self.writes.push((queue, write));
        Ok(())
    }

    /// The error for acknowledgements of a partition that has no queue on this broker.
    fn not_loaded(&self, id: PartitionId) -> Outcome {
        if self.broker.replicas.find(id).is_none_or(|replica| replica.leader_offsets().is_err()) {
            return explained(ErrorCode::NotLeaderOrFollower);
        }
        let message = Str::from_static("The group has no records of this partition in flight.");
        (ErrorCode::UnknownTopicOrPartition, Some(message))
    }

    /// Waits until the acknowledgements are stored, and returns the outcome for each partition.
    pub(super) async fn acknowledged(&mut self) -> BTreeMap<PartitionId, Outcome> {
        let mut outcomes = std::mem::take(&mut self.outcomes);
        if self.writes.is_empty() {
            // Kafka lists partitions without acknowledgements only beside partitions that have some.
            outcomes.retain(|_, (error, _)| error.is_error());
        }
        for (queue, write) in std::mem::take(&mut self.writes) {
            if let Err(error) = write.wait().await {
                queue.partition.metrics.failed_share_acknowledgements.inc();
                outcomes.insert(queue.partition.id, explained(error));
            }
        }
        outcomes
    }

    /// The leader and its epoch, if `error` sends the client there. Adds the leader's endpoint to `leaders`.
    pub(super) fn current_leader(
        &self,
        id: PartitionId,
        error: ErrorCode,
        leaders: &mut Leaders,
    ) -> (i32, i32) {
        if error != ErrorCode::NotLeaderOrFollower {
            return (0, 0);
        }
        if !self.broker.metadata.write_switch.is_on() {
            return (-1, -1);
        }
        // The leader may have changed while the request waited.
        let image = self.broker.metadata.current();
        let partition = image.topics.by_id(id.topic_id).and_then(|topic| topic.partition(id.partition));
        let (leader, epoch) =
            partition.map_or((-1, -1), |partition| (partition.leader, partition.leader_epoch));
        leaders.extend(
            self.broker.endpoint(&image, leader, &self.cx.listener().name).map(|found| (leader, found)),
        );
        (leader, epoch)
    }
}

/// Adds a message to an error of a queue.
pub(super) fn explained(error: ErrorCode) -> Outcome {
    let message = match error {
        ErrorCode::NotLeaderOrFollower => {
            "The partition has another leader, or the offsets of the group have changed."
        }
        ErrorCode::CoordinatorNotAvailable => {
            "The share coordinator is unavailable. The change may still take effect."
        }
        ErrorCode::UnknownServerError => {
            "The share coordinator rejected the partition. It may not be assigned to the group. If it is, its state \
             was lost: stop the members and run `weir group reset-offsets`."
        }
        other => other.name(),
    };
    (error, Some(Str::from_static(message)))
}
