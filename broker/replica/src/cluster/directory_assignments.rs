//! Reports a replica's log dir to the controller when the metadata names another one or none (KIP-858).
//!
//! ```text
//!   metadata: replica in no dir, or in another --> replicas: opened here --> queue --> AssignReplicasToDirs
//! ```
//!
//! A broker with one log dir has nothing to report. When one of several dirs fails, the controller takes offline only
//! the replicas that were reported in it.
//!
//! **Invariant:** a queued assignment is retried until the controller responds to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use host::{Host, Mutex};
use protocol::ids::PartitionId;
use protocol::messages::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
use protocol::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};
use protocol::{ErrorCode, Uuid, bounds};
use tokio::sync::Notify;

use crate::cluster::controller_link::ControllerLink;

type UnsentAssignments = BTreeMap<PartitionId, Uuid>;

#[derive(Debug, Default)]
pub struct DirectoryAssignments {
    queue: Mutex<UnsentAssignments>,
    submitted: Notify,
}

impl DirectoryAssignments {
    /// Queues a replica whose dir differs from the metadata.
    pub fn submit(&self, id: PartitionId, directory: Uuid) {
        self.queue.lock().insert(id, directory);
        self.submitted.notify_one();
    }

    /// Runs until it is dropped. Cancellation is safe: the next start reports unsent assignments when it opens the
    /// logs.
    pub async fn run(self: Arc<Self>, host: Host, link: Arc<ControllerLink>) {
        loop {
            self.submitted.notified().await;
            loop {
                let sent: UnsentAssignments = {
                    let queue = self.queue.lock();
                    queue
                        .iter()
                        .take(bounds::DIRECTORY_ASSIGNMENTS_MAX)
                        .map(|(id, dir)| (*id, *dir))
                        .collect()
                };
                if sent.is_empty() {
                    break;
                }
                let response = link.call_once(&request(&link, &sent)).await;
                match response {
                    Ok(response) if is_final(&response) => self.settle(&sent),
                    Ok(response) => {
                        logging::debug!(
                            error = response.error_code,
                            "the controller rejected log dir assignments"
                        );
                        host.clock().sleep(bounds::CONTROLLER_RETRY_WAIT).await;
                    }
                    Err(error) => {
                        logging::debug!(%error, "no response to AssignReplicasToDirs");
                        host.clock().sleep(bounds::CONTROLLER_RETRY_WAIT).await;
                    }
                }
            }
        }
    }

    /// Removes the sent assignments from the queue unless they have changed since. Per-replica errors are final too:
    /// this broker no longer has the replica or its topic.
    fn settle(&self, sent: &UnsentAssignments) {
        self.queue.lock().retain(|id, directory| sent.get(id) != Some(directory));
    }
}

/// Whether the controller has processed the request or rejected it permanently.
fn is_final(response: &AssignReplicasToDirsResponse) -> bool {
    matches!(ErrorCode::from_code(response.error_code), ErrorCode::None | ErrorCode::UnsupportedVersion)
}

fn request(link: &ControllerLink, sent: &UnsentAssignments) -> AssignReplicasToDirsRequest {
    let (broker_id, broker_epoch) = link.registration();
    let mut directories: BTreeMap<Uuid, BTreeMap<Uuid, Vec<PartitionData>>> = BTreeMap::new();
    for (id, directory) in sent {
        let partition = PartitionData { partition_index: id.partition, ..Default::default() };
        directories.entry(*directory).or_default().entry(id.topic_id).or_default().push(partition);
    }
    let topic = |(topic_id, partitions)| TopicData { topic_id, partitions, ..Default::default() };
    let directory = |(id, topics): (Uuid, BTreeMap<_, _>)| DirectoryData {
        id,
        topics: topics.into_iter().map(topic).collect(),
        ..Default::default()
    };
    let directories = directories.into_iter().map(directory).collect();
    AssignReplicasToDirsRequest { broker_id, broker_epoch, directories, ..Default::default() }
}
