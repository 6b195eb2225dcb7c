//! Sends ISR changes to the controller. One AlterPartition request is in flight at a time, with all queued changes.
//!
//! ```text
//!   fetch of a follower --> may join --.
//!   every half lag time --> must leave -+-> queue --> AlterPartition --> results --> partition
//! ```
//!
//! **Invariant:** a change is retried until it gets a final response or its partition withdraws it.

use std::collections::BTreeMap;
use std::sync::Arc;

use host::{Host, Mutex};
use metrics::Replication;
use protocol::ids::PartitionId;
use protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};
use protocol::{CollectMap, ErrorCode, Uuid, bounds};
use tokio::sync::Notify;

use crate::cluster::controller_link::ControllerLink;
use crate::partition::{IsrChange, IsrOutcome, Partition};
use crate::replication::local_logs::LocalLogs;

/// The partitions of one request to leave ISRs.
const PARTITIONS_MAX: usize = 1000;

type UnsentChanges = BTreeMap<PartitionId, (Arc<Partition>, IsrChange)>;

/// The queue of ISR changes to send to the controller.
#[derive(Debug)]
pub struct IsrChanges {
    queue: Mutex<UnsentChanges>,
    submitted: Notify,
    metrics: Arc<Replication>,
}

impl IsrChanges {
    pub fn new(metrics: Arc<Replication>) -> IsrChanges {
        IsrChanges { queue: Mutex::default(), submitted: Notify::new(), metrics }
    }

    /// Queues an ISR change. A partition has at most one at a time.
    pub fn submit(&self, partition: &Arc<Partition>, change: IsrChange) {
        logging::debug!(topic = %partition.topic, partition = partition.id.partition, ?change, "requesting an ISR change");
        self.queue.lock().insert(partition.id, (Arc::clone(partition), change));
        self.submitted.notify_one();
    }

    /// Runs until it is dropped. Cancellation is safe: the metadata shows the outcome of a request without a response.
    pub async fn run(self: Arc<Self>, host: Host, link: Arc<ControllerLink>) {
        loop {
            self.submitted.notified().await;
            loop {
                let mut changes = std::mem::take(&mut *self.queue.lock());
                changes.retain(|_, (partition, change)| partition.wants(change));
                if changes.is_empty() {
                    break;
                }
                let response = link.alter_partition(&request(&link, &changes)).await;
                let response =
                    response.inspect_err(|error| logging::debug!(%error, "no response to AlterPartition"));
                if self.settle(changes, response.ok()).await {
                    host.clock().sleep(bounds::CONTROLLER_RETRY_WAIT).await;
                }
            }
        }
    }

    /// Passes the results to the partitions. Returns true if some changes must be retried.
    async fn settle(&self, changes: UnsentChanges, response: Option<AlterPartitionResponse>) -> bool {
        let whole =
            response.as_ref().map_or(ErrorCode::NetworkException, |a| ErrorCode::from_code(a.error_code));
        let reported: BTreeMap<(Uuid, i32), _> = response
            .iter()
            .flat_map(|response| &response.topics)
            .flat_map(|topic| topic.partitions.iter().map(|p| ((topic.topic_id, p.partition_index), p)))
            .collect_map();
        let mut again = false;
        for (id, (partition, change)) in changes {
            let of_one = match (whole, reported.get(&(id.topic_id, id.partition))) {
                (ErrorCode::None, Some(data)) => match ErrorCode::from_code(data.error_code) {
                    ErrorCode::None => Ok(*data),
                    error => Err(error),
                },
                (ErrorCode::None, None) => Err(ErrorCode::UnknownServerError),
                (error, _) => Err(error),
            };
            if let Err(error) = of_one {
                self.metrics.failed_isr_updates.inc();
                logging::info!(topic = %partition.topic, partition = id.partition, %error, "ISR change failed");
            }
            if let Ok(IsrOutcome::Again) = partition.apply_isr_response(&change, of_one).await {
                again = true;
                // If a newer change is already queued, it supersedes this one.
                self.queue.lock().entry(id).or_insert((partition, change));
            }
        }
        again
    }
}

fn request(link: &ControllerLink, changes: &UnsentChanges) -> AlterPartitionRequest {
    let (broker_id, broker_epoch) = link.registration();
    let member = |(id, epoch): &(i32, i64)| BrokerState {
        broker_id: *id,
        broker_epoch: if *id == broker_id { broker_epoch } else { *epoch },
        ..Default::default()
    };
    let mut topics: BTreeMap<Uuid, Vec<PartitionData>> = BTreeMap::new();
    for (id, (_, change)) in changes {
        topics.entry(id.topic_id).or_default().push(PartitionData {
            partition_index: id.partition,
            leader_epoch: change.leader_epoch,
            new_isr_with_epochs: change.isr.iter().map(member).collect(),
            // A leader has already completed recovery.
            leader_recovery_state: 0,
            partition_epoch: change.partition_epoch,
            ..Default::default()
        });
    }
    let topics = topics.into_iter().map(|(topic_id, partitions)| TopicData {
        topic_id,
        partitions,
        ..Default::default()
    });
    AlterPartitionRequest { broker_id, broker_epoch, topics: topics.collect(), ..Default::default() }
}

/// Asks the controller to remove replicas of this broker from their ISRs. The metadata shows the result.
pub(super) async fn leave_isrs(logs: &LocalLogs, link: &ControllerLink, ids: Vec<PartitionId>) {
    let image = logs.metadata.current();
    let (broker_id, broker_epoch) = link.registration();
    let request_for = |id: PartitionId| {
        let registered = image.topics.partition(id.topic_id, id.partition)?;
        let has_other = !logs.other_isr_members(&image, id).is_empty();
        let data = PartitionData {
            partition_index: id.partition,
            leader_epoch: registered.leader_epoch,
            partition_epoch: registered.partition_epoch,
            leaves_isr: true,
            ..Default::default()
        };
        (has_other && registered.isr.contains(&broker_id)).then_some((id.topic_id, data))
    };
    let leaving: Vec<(Uuid, PartitionData)> = ids.into_iter().filter_map(request_for).collect();
    for part in leaving.chunks(PARTITIONS_MAX) {
        let topics = part.chunk_by(|a, b| a.0 == b.0).map(|of_topic| TopicData {
            topic_id: of_topic[0].0,
            partitions: of_topic.iter().map(|(_, data)| data.clone()).collect(),
            ..Default::default()
        });
        let request =
            AlterPartitionRequest { broker_id, broker_epoch, topics: topics.collect(), ..Default::default() };
        if let Err(error) = link.alter_partition(&request).await {
            logging::debug!(%error, "no response to AlterPartition");
        }
    }
}

/// Asks the controller for a leader epoch of at least `epoch`, because records from elsewhere have reached it.
pub async fn raise_leader_epoch(link: &ControllerLink, partition: &Partition, epoch: i32) {
    let Some(data) = partition.leader_epoch_request(epoch) else { return };
    logging::debug!(topic = %partition.topic, partition = partition.id.partition, epoch, "raising the leader epoch");
    request_once(link, partition, data).await;
}

/// Asks the controller to take a replica that will give up committed records out of the ISR and the ELR.
pub async fn request_withdrawal(
    link: &ControllerLink,
    partition: &Partition,
    registered: &metadata::Partition,
) {
    let data = PartitionData {
        partition_index: partition.id.partition,
        leader_epoch: registered.leader_epoch,
        partition_epoch: registered.partition_epoch,
        leaves_isr: true,
        min_leader_epoch: registered.leader_epoch + 1,
        ..Default::default()
    };
    request_once(link, partition, data).await;
}

/// Sends one change without retries. The metadata shows the result.
async fn request_once(link: &ControllerLink, partition: &Partition, data: PartitionData) {
    let (broker_id, broker_epoch) = link.registration();
    let topic = TopicData { topic_id: partition.id.topic_id, partitions: vec![data], ..Default::default() };
    let request =
        AlterPartitionRequest { broker_id, broker_epoch, topics: vec![topic], ..Default::default() };
    let response = link.call_once(&request).await;
    logging::debug!(topic = %partition.topic, partition = partition.id.partition, ?response, "response to AlterPartition");
}
