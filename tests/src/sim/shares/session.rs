//! The share session of one member at one broker: it fetches records, processes them and acknowledges them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use host::Instant;
use protocol::ErrorCode;
use protocol::messages::share_acknowledge_request::{self, AcknowledgePartition, AcknowledgeTopic};
use protocol::messages::share_fetch_request::{AcknowledgementBatch, FetchPartition, FetchTopic};
use protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use wire::client::Node;

use super::ledger::{Lock, RecordId, Verdict};
use super::member::Member;
use super::{GROUP, Workload};
use crate::sim::client::Client;
use crate::sim::connections::{call, checked};

/// One in this many records is always released, so it reaches the delivery limit.
const RECORDS_PER_POISON: i64 = 23;
const FINAL_EPOCH: i32 = -1;

struct Session<'a> {
    member: &'a Member,
    workload: &'a Workload,
    client: Client,
    broker: i32,
    node: Node,
    partitions: Vec<i32>,
    epoch: i32,
    /// The records that the next request acknowledges.
    held: BTreeMap<RecordId, Verdict>,
}

/// Runs one session after another, each on a new connection, until the member ends.
pub(super) async fn run(member: Arc<Member>, broker: i32) {
    let (member, workload) = (&*member, &*member.workload);
    while !member.connections.client.is_stopped() {
        member.connections.client.pause_up_to(200).await;
        let partitions = member.partitions_at(broker);
        if partitions.is_empty() {
            continue;
        }
        let client = workload.endpoints.connect().client;
        let node = client.node(broker).expect("it is a broker");
        let mut session =
            Session { member, workload, client, broker, node, partitions, epoch: 0, held: BTreeMap::new() };
        if let Err(error) = session.work().await {
            session.log(format_args!("failed with {error:?}"));
            assert!(error.is_retriable(), "a share session failed with {error:?}");
            member.forget_leader(broker);
        }
        workload.ledger().unlock_all(&member.id, broker);
    }
}

impl Session<'_> {
    fn now(&self) -> Instant {
        self.workload.endpoints.host.clock().now()
    }

    fn log(&self, event: std::fmt::Arguments<'_>) {
        tracing::debug!("{:?} {} at {}: {event}", self.now(), self.member.id, self.broker);
    }

    async fn work(&mut self) -> Result<(), ErrorCode> {
        while !self.member.connections.client.is_stopped()
            && self.member.partitions_at(self.broker) == self.partitions
        {
            self.fetch().await?;
            while !self.held.is_empty() {
                // A long pause lets the locks expire.
                self.client.pause_up_to(if self.client.below(25) == 0 { 2000 } else { 200 }).await;
                match self.client.below(40) {
                    // The connection breaks.
                    0 => return Ok(()),
                    1..20 if !self.renews() => break,
                    _ => self.acknowledge().await?,
                }
            }
        }
        self.held.retain(|_, verdict| *verdict != Verdict::Renew);
        self.epoch = FINAL_EPOCH;
        self.acknowledge().await
    }

    fn renews(&self) -> bool {
        self.held.values().any(|verdict| *verdict == Verdict::Renew)
    }

    fn hold(&mut self, record: RecordId) {
        let verdict = match self.client.below(20) {
            _ if record.1 % RECORDS_PER_POISON == 0 => Verdict::Release,
            0 => Verdict::Reject,
            1 => Verdict::Renew,
            2 | 3 => Verdict::Release,
            _ => Verdict::Accept,
        };
        self.held.insert(record, verdict);
    }

    fn leader_epoch(&self, partition: i32) -> Option<i32> {
        self.workload.leader_epochs.at(self.broker, self.workload.topic_id, partition)
    }

    /// Takes the acknowledgements for the next request.
    fn take_verdicts(&mut self) -> Verdicts {
        let mut ledger = self.workload.ledger();
        ledger.unlock_all(&self.member.id, self.broker);
        self.held.iter().for_each(|(record, verdict)| ledger.sending(*record, *verdict));
        self.log(format_args!("sends epoch {} with {:?}", self.epoch, self.held));
        Verdicts(std::mem::take(&mut self.held))
    }

    fn acknowledged(&mut self, verdicts: &Verdicts, partition: i32, error_code: i16) {
        for (offset, verdict) in verdicts.of(partition) {
            self.log(format_args!("{verdict:?} of {:?}: {:?}", (partition, offset), checked(error_code)));
            if error_code == 0 {
                self.workload.ledger().confirmed((partition, offset), verdict, self.now());
                if verdict == Verdict::Renew {
                    self.hold((partition, offset));
                }
            }
        }
    }

    async fn fetch(&mut self) -> Result<(), ErrorCode> {
        let (verdicts, sent) = (self.take_verdicts(), self.now());
        let epochs: BTreeMap<_, _> =
            self.partitions.iter().map(|index| (*index, self.leader_epoch(*index))).collect();
        let partitions = self.partitions.iter().map(|index| verdicts.for_fetch(*index)).collect();
        let max_records = 1 + self.client.below(6) as i32;
        let request = ShareFetchRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.member.id.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms: 300,
            min_bytes: 1,
            max_records,
            batch_size: max_records,
            share_acquire_mode: i8::from(self.client.below(8) > 0),
            topics: vec![FetchTopic { topic_id: self.workload.topic_id, partitions, ..Default::default() }],
            ..Default::default()
        };
        let response = call(&self.node, &request).await?;
        self.epoch += 1;
        // The clock of a broker may run fast.
        let until = sent + Duration::from_millis(response.acquisition_lock_timeout_ms as u64 * 9 / 10);
        let mut result = checked(response.error_code);
        for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let partition = data.partition_index;
            result = result.and(checked(data.error_code));
            self.acknowledged(&verdicts, partition, data.acknowledge_error_code);
            let leader_epoch =
                epochs[&partition].filter(|epoch| self.leader_epoch(partition) == Some(*epoch));
            let (member_id, broker) = (self.member.id.clone(), self.broker);
            let lock = leader_epoch.map(|leader_epoch| Lock { member_id, broker, leader_epoch, until });
            for acquired in &data.acquired_records {
                for record in (acquired.first_offset..=acquired.last_offset).map(|offset| (partition, offset))
                {
                    self.log(format_args!("delivery {} of {record:?}", acquired.delivery_count));
                    self.hold(record);
                    self.workload.ledger().delivered(record, acquired.delivery_count, sent);
                    if let Some(lock) = &lock {
                        self.workload.ledger().locked(record, lock, self.now());
                    }
                }
            }
        }
        result
    }

    async fn acknowledge(&mut self) -> Result<(), ErrorCode> {
        let (is_renew_ack, verdicts) = (self.renews(), self.take_verdicts());
        let partitions = self.partitions.iter().map(|index| verdicts.for_acknowledge(*index));
        let partitions =
            partitions.filter(|partition| !partition.acknowledgement_batches.is_empty()).collect();
        let request = ShareAcknowledgeRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.member.id.clone()),
            share_session_epoch: self.epoch,
            is_renew_ack,
            topics: vec![AcknowledgeTopic {
                topic_id: self.workload.topic_id,
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        let response = call(&self.node, &request).await?;
        self.epoch += 1;
        for data in response.responses.iter().flat_map(|topic| &topic.partitions) {
            self.acknowledged(&verdicts, data.partition_index, data.error_code);
        }
        checked(response.error_code)
    }
}

/// The acknowledgements of one request.
struct Verdicts(BTreeMap<RecordId, Verdict>);

impl Verdicts {
    fn of(&self, partition: i32) -> impl Iterator<Item = (i64, Verdict)> {
        self.0.range((partition, 0)..(partition + 1, 0)).map(|((_, offset), verdict)| (*offset, *verdict))
    }

    fn for_fetch(&self, partition_index: i32) -> FetchPartition {
        let verdicts: Vec<_> = self.of(partition_index).collect();
        let batches = verdicts.chunk_by(|a, b| a.0 + 1 == b.0).map(|run| AcknowledgementBatch {
            first_offset: run[0].0,
            last_offset: run[run.len() - 1].0,
            acknowledge_types: run.iter().map(|(_, verdict)| *verdict as i8).collect(),
            ..Default::default()
        });
        FetchPartition { partition_index, acknowledgement_batches: batches.collect(), ..Default::default() }
    }

    /// Uses the other encoding: one type for a whole range.
    fn for_acknowledge(&self, partition_index: i32) -> AcknowledgePartition {
        let verdicts: Vec<_> = self.of(partition_index).collect();
        let runs = verdicts.chunk_by(|a, b| (a.0 + 1, a.1) == *b);
        let batches = runs.map(|run| share_acknowledge_request::AcknowledgementBatch {
            first_offset: run[0].0,
            last_offset: run[run.len() - 1].0,
            acknowledge_types: vec![run[0].1 as i8],
            ..Default::default()
        });
        AcknowledgePartition {
            partition_index,
            acknowledgement_batches: batches.collect(),
            ..Default::default()
        }
    }
}
