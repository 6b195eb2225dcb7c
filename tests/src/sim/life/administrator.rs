//! The operations on a topic. Each is requested in turn, but their effects overlap with each other and with the faults.

use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::messages::{CreatePartitionsRequest, DeleteTopicsRequest};
use protocol::{ErrorCode, Uuid};

use super::{PARTITIONS_MAX, TABLE, Topic};
use crate::sim::connections::{call, checked};
use crate::sim::tiered::requests::{self, OF_TOPIC};

const DAY_MS: &str = "86400000";
const CONFIGS: [(&str, &str); 6] = [
    ("internal.segment.bytes", "900"),
    ("index.interval.bytes", "100"),
    ("segment.ms", "9223372036854775807"),
    ("retention.ms", DAY_MS),
    ("message.timestamp.type", "CreateTime"),
    ("cleanup.policy", "delete"),
];
const TIERED: [(&str, &str); 2] = [("remote.storage.enable", "true"), ("local.retention.bytes", "2000")];

#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    Recreate,
    AddPartition,
    ChangeRetention,
    ChangePolicy,
    DeleteRecords,
    Move,
    CancelMove,
}

impl Operation {
    pub(crate) const ALL: [Operation; 7] = [
        Operation::Recreate,
        Operation::AddPartition,
        Operation::ChangeRetention,
        Operation::ChangePolicy,
        Operation::DeleteRecords,
        Operation::Move,
        Operation::CancelMove,
    ];

    pub(super) fn event(self) -> &'static str {
        match self {
            Operation::Recreate => "a topic with records was deleted and created again",
            Operation::AddPartition => "a partition was added",
            Operation::ChangeRetention => "the retention was changed",
            Operation::ChangePolicy => "the cleanup policy was changed",
            Operation::DeleteRecords => "records were deleted",
            Operation::Move => "a changing topic was moved",
            Operation::CancelMove => "a move was cancelled",
        }
    }
}

impl Topic {
    pub(super) async fn administer(self) {
        let mut deleted = Vec::new();
        let turn = self.turn.lock().await;
        self.create(&deleted).await;
        drop(turn);
        while !self.client().is_stopped() && !self.mix.operations.is_empty() {
            let operation = self.one_of(&self.mix.operations);
            self.count_attempt(operation.event());
            let turn = self.turn.lock().await;
            let result = self.perform(operation, &mut deleted).await;
            drop(turn);
            tracing::info!("{operation:?} of {}: {result:?}", self.name);
            result.iter().for_each(|()| self.count(operation.event()));
            self.client().pause_up_to(3000).await;
        }
    }

    fn one_of<T: Copy>(&self, choices: &[T]) -> T {
        choices[self.client().below(choices.len() as u64) as usize]
    }

    async fn perform(&self, operation: Operation, deleted: &mut Vec<Uuid>) -> Result<(), ErrorCode> {
        let index = self.some_partition();
        match operation {
            Operation::Recreate => {
                deleted.extend(self.delete().await);
                self.create(deleted).await;
                Ok(())
            }
            Operation::AddPartition => self.add_partition().await,
            Operation::ChangeRetention => self.configure("retention.ms", &["-1", DAY_MS, "3600000"]).await,
            Operation::ChangePolicy => {
                self.model.lock().may_be_compacted = true;
                self.configure("cleanup.policy", &["delete", "compact", "compact,delete"]).await
            }
            Operation::DeleteRecords => self.delete_records(index).await,
            Operation::Move => self.reassign(index, self.some_replicas()).await,
            Operation::CancelMove => {
                self.reassign(index, self.some_replicas()).await?;
                self.client().pause_up_to(1 << self.client().below(10)).await;
                self.reassign(index, Vec::new()).await
            }
        }
    }

    /// Retries until a topic exists that is not one of the `deleted` ones.
    pub(super) async fn create(&self, deleted: &[Uuid]) {
        let mut configs = CONFIGS.to_vec();
        configs.extend(Some(("delete.retention.ms", self.mix.tombstone_ms)).filter(|(_, ms)| !ms.is_empty()));
        if self.name == TABLE || self.mix.has_backup && !self.mix.is_tiered {
            self.model.lock().may_be_compacted = true;
            configs.push(("cleanup.policy", "compact"));
            configs.extend(self.mix.has_backup.then_some(("weir.remote.backup.enable", "true")));
        } else if self.mix.is_tiered {
            configs.extend(TIERED);
        }
        let id = loop {
            let replicas = [self.client().some_replicas(), self.client().some_replicas()];
            match requests::create_topic(
                &self.client().any(),
                self.name,
                &[&replicas[0], &replicas[1]],
                &configs,
            )
            .await
            {
                Ok(id) => break id,
                Err(_) => self.client().pause_up_to(300).await,
            }
            let found = self.client().topic(self.name).await.filter(|found| found.error_code == 0);
            if let Some(found) = found.filter(|found| !deleted.contains(&found.topic_id)) {
                break found.topic_id;
            }
        };
        let mut model = self.model.lock();
        model.id = Some(id);
        model.partition_count = 2;
    }

    /// Retries until the topic is gone. It names the id, so that a delayed request cannot delete the next topic.
    pub async fn delete(&self) -> Option<Uuid> {
        let topic_id = self.model.lock().id.take()?;
        let topics = vec![DeleteTopicState { name: None, topic_id, ..Default::default() }];
        let request = DeleteTopicsRequest { topics, timeout_ms: 1500, ..Default::default() };
        loop {
            let response = call(&self.client().any(), &request).await;
            match response.and_then(|response| checked(response.responses[0].error_code)) {
                Ok(()) | Err(ErrorCode::UnknownTopicId) => return Some(topic_id),
                Err(_) => self.client().pause_up_to(300).await,
            }
        }
    }

    async fn add_partition(&self) -> Result<(), ErrorCode> {
        let count = PARTITIONS_MAX.min(self.model.lock().partition_count + 1);
        let topic =
            CreatePartitionsTopic { name: self.name.into(), count, assignments: None, ..Default::default() };
        let request = CreatePartitionsRequest { topics: vec![topic], timeout_ms: 1500, ..Default::default() };
        checked(call(&self.client().any(), &request).await?.results[0].error_code)?;
        self.model.lock().partition_count = count;
        Ok(())
    }

    async fn configure(&self, name: &str, values: &[&str]) -> Result<(), ErrorCode> {
        requests::configure(&self.client().any(), (OF_TOPIC, self.name), &[(name, self.one_of(values))]).await
    }

    async fn reassign(&self, index: i32, replicas: Vec<i32>) -> Result<(), ErrorCode> {
        checked(
            self.client()
                .reassign((self.name, index), replicas)
                .await
                .ok_or(ErrorCode::NetworkException)?
                .code(),
        )
    }

    async fn delete_records(&self, index: i32) -> Result<(), ErrorCode> {
        let found = self.client().leader(self.name, index).await;
        let (leader, id) =
            found.filter(|(_, id)| self.model.lock().id == Some(*id)).ok_or(ErrorCode::LeaderNotAvailable)?;
        let end =
            self.model.lock().partition(id, index).acknowledged.last().map_or(0, |(offset, _)| offset + 1);
        let offset = self.client().below(end.unsigned_abs() + 1) as i64;
        let is_complete = async || {
            let topic = self.client().topic_at(&leader, self.name).await.unwrap_or_default();
            topic
                .partitions
                .get(index as usize)
                .is_some_and(|it| it.isr_nodes.len() == it.replica_nodes.len())
        };
        let was_complete = is_complete().await;
        let result = requests::delete_records(&leader, (self.name, index), offset).await;
        // As in Kafka, a replica that is down misses the deletion, and may lead before it has fetched again.
        let is_final = result.is_ok() && was_complete && is_complete().await;
        let mut model = self.model.lock();
        let start = match result {
            Ok(_) if is_final => &mut model.partition(id, index).deleted_to,
            Err(ErrorCode::PolicyViolation) => return Err(ErrorCode::PolicyViolation),
            _ => model.doubtful_starts.entry(index).or_default(),
        };
        *start = offset.max(*start);
        result.map(drop)
    }
}
