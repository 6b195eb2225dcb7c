//! The share session of a member with one partition leader, and the records that it holds.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use protocol::batch::{BatchError, Record, TimestampType};
use protocol::bounds::DECOMPRESSED_BATCH_BYTES_MAX;
use protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::share_fetch_response::PartitionData;
use protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use protocol::{ErrorCode, Str, Uuid};
use wire::client::{ClusterError, Fetched, NamedPartition, Node};

use super::member::{Assignment, Member};
use super::records::data_batches;

const OPEN_EPOCH: i32 = 0;
const CLOSE_EPOCH: i32 = -1;
const FETCH_BYTES_MAX: i32 = 4 << 20;
/// The `ShareAcquireMode` in which the leader acquires no more than the requested number of records.
const RECORD_LIMIT: i8 = 1;
/// The acknowledgement type of an offset without a data record.
const GAP: i8 = 0;
/// The acknowledgement type that extends a lock.
const RENEW: i8 = 4;

/// The result of processing a record, with its number in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledgement {
    Accept = 1,
    /// The group delivers the record again.
    Release = 2,
    /// The group does not deliver the record again.
    Reject = 3,
}

/// The records that one poll has acquired in a partition.
#[derive(Debug)]
pub struct AcquiredRecords {
    pub partition: NamedPartition,
    pub records: Vec<AcquiredRecord>,
}

#[derive(Debug)]
pub struct AcquiredRecord {
    pub record: Record,
    pub timestamp_type: TimestampType,
    /// 1 for the first delivery.
    pub delivery_count: i16,
}

pub(super) struct ShareResponse {
    pub(super) acquired: Vec<AcquiredRecords>,
    /// The error of one of the partitions.
    pub(super) error: Option<ClusterError>,
}

/// The acquired records of a partition by offset, until their acknowledgements are sent.
#[derive(Default)]
struct Held(BTreeMap<i64, HeldRecord>);

struct HeldRecord {
    /// The record's offset and the adjacent gaps, which are acknowledged with it.
    span: RangeInclusive<i64>,
    kind: Option<i8>,
}

impl Held {
    /// `offsets` are those of the data records in `acquired`, in order.
    fn add(&mut self, acquired: RangeInclusive<i64>, offsets: &[i64]) {
        let mut first = *acquired.start();
        for offset in offsets {
            let last = if offsets.last() == Some(offset) { *acquired.end() } else { *offset };
            self.0.insert(*offset, HeldRecord { span: first..=last, kind: None });
            first = offset.saturating_add(1);
        }
        if offsets.is_empty() {
            self.0.insert(first, HeldRecord { span: acquired, kind: Some(GAP) });
        }
    }

    fn acknowledge(&mut self, offset: i64, kind: Acknowledgement) -> bool {
        let Some(held) = self.0.get_mut(&offset) else { return false };
        held.kind = Some(kind as i8);
        true
    }

    /// Extends the locks of all records.
    fn renewals(&mut self) -> Vec<AcknowledgementBatch> {
        let mut batches: Vec<AcknowledgementBatch> = Vec::new();
        for held in self.0.values() {
            let (first_offset, last_offset) = held.span.clone().into_inner();
            match batches.last_mut() {
                Some(last) if first_offset <= last.last_offset.saturating_add(1) => {
                    last.last_offset = last.last_offset.max(last_offset);
                }
                _ => batches.push(AcknowledgementBatch {
                    first_offset,
                    last_offset,
                    acknowledge_types: vec![RENEW],
                    ..Default::default()
                }),
            }
        }
        batches
    }

    /// Removes the acknowledged records. Adjacent offsets of the same type share a batch.
    fn take_batches(&mut self) -> Vec<AcknowledgementBatch> {
        let mut batches: Vec<AcknowledgementBatch> = Vec::new();
        let mut add = |first_offset: i64, last_offset: i64, kind: i8| match batches.last_mut() {
            // A record that was acquired twice may overlap the gaps of another.
            Some(last) if first_offset <= last.last_offset => {}
            Some(last) if last.last_offset + 1 == first_offset && last.acknowledge_types == [kind] => {
                last.last_offset = last_offset;
            }
            _ => batches.push(AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: vec![kind],
                ..Default::default()
            }),
        };
        self.0.retain(|offset, held| {
            let Some(kind) = held.kind else { return true };
            if held.span.start() < offset {
                add(*held.span.start(), offset - 1, GAP);
            }
            add(*offset, *offset, kind);
            if held.span.end() > offset {
                add(offset + 1, *held.span.end(), GAP);
            }
            false
        });
        batches
    }
}

pub(super) struct ShareSession {
    leader: Node,
    partitions: Assignment,
    names: BTreeMap<Uuid, Str>,
    held: BTreeMap<NamedPartition, Held>,
    epoch: i32,
    /// None before the first response.
    pub(super) lock_duration: Option<Duration>,
}

impl ShareSession {
    /// The first fetch opens the session.
    pub(super) fn new(leader: Node, partitions: Assignment) -> ShareSession {
        let names = partitions.iter().map(|((name, _), id)| (*id, name.clone())).collect();
        ShareSession {
            leader,
            partitions,
            names,
            held: BTreeMap::new(),
            epoch: OPEN_EPOCH,
            lock_duration: None,
        }
    }

    fn take_epoch(&mut self) -> i32 {
        let next = self.epoch.checked_add(1).unwrap_or(1);
        std::mem::replace(&mut self.epoch, next)
    }

    pub(super) async fn fetch(
        &mut self,
        member: &Member,
        max_records: i32,
        wait: Duration,
    ) -> Result<ShareResponse, ClusterError> {
        let mut topics: BTreeMap<Uuid, FetchTopic> = BTreeMap::new();
        for ((_, index), topic_id) in &self.partitions {
            let topic = topics.entry(*topic_id).or_default();
            topic.topic_id = *topic_id;
            topic.partitions.push(FetchPartition { partition_index: *index, ..Default::default() });
        }
        let request = ShareFetchRequest {
            group_id: Some(member.group().clone()),
            member_id: Some(member.id().clone()),
            share_session_epoch: self.take_epoch(),
            max_wait_ms: wait.as_millis() as i32,
            min_bytes: 1,
            max_bytes: FETCH_BYTES_MAX,
            max_records,
            batch_size: max_records,
            share_acquire_mode: RECORD_LIMIT,
            topics: topics.into_values().collect(),
            ..Default::default()
        };
        let response = self.leader.call(&request).await?;
        let what = || format!("group {}", member.group());
        ClusterError::check(what, response.error_code, response.error_message.as_ref())?;
        if response.acquisition_lock_timeout_ms > 0 {
            self.lock_duration = Some(Duration::from_millis(response.acquisition_lock_timeout_ms as u64));
        }
        let mut result = ShareResponse { acquired: Vec::new(), error: None };
        for topic in response.responses {
            let Some(name) = self.names.get(&topic.topic_id).cloned() else { continue };
            for data in topic.partitions {
                match self.hold((name.clone(), data.partition_index), data) {
                    Ok(acquired) => result.acquired.extend(acquired),
                    Err(error) => result.error = Some(error),
                }
            }
        }
        Ok(result)
    }

    /// Selects the acquired records. The batches may also contain records of other members.
    fn hold(
        &mut self,
        partition: NamedPartition,
        data: PartitionData,
    ) -> Result<Option<AcquiredRecords>, ClusterError> {
        let what = || format!("{}-{}", partition.0, partition.1);
        ClusterError::check(what, data.error_code, data.error_message.as_ref())?;
        if data.acquired_records.is_empty() || !self.partitions.contains_key(&partition) {
            return Ok(None);
        }
        let fetched = Fetched { records: data.records.unwrap_or_default(), ..Fetched::default() };
        let all = decode(&fetched).map_err(|error| ClusterError::Refused {
            what: what(),
            code: ErrorCode::InvalidRecord,
            message: error.to_string(),
        })?;
        let held = self.held.entry(partition.clone()).or_default();
        let mut records = Vec::new();
        for acquired in data.acquired_records {
            let range = acquired.first_offset..=acquired.last_offset;
            let first = all.partition_point(|(record, _)| record.offset.0 < acquired.first_offset);
            let mut offsets = Vec::new();
            for (record, timestamp_type) in
                all[first..].iter().take_while(|it| range.contains(&it.0.offset.0))
            {
                offsets.push(record.offset.0);
                records.push(AcquiredRecord {
                    record: record.clone(),
                    timestamp_type: *timestamp_type,
                    delivery_count: acquired.delivery_count,
                });
            }
            held.add(range, &offsets);
        }
        Ok(Some(AcquiredRecords { partition, records }))
    }

    pub(super) fn acknowledge(
        &mut self,
        partition: &NamedPartition,
        offset: i64,
        kind: Acknowledgement,
    ) -> bool {
        self.held.get_mut(partition).is_some_and(|held| held.acknowledge(offset, kind))
    }

    pub(super) async fn commit(&mut self, member: &Member) -> Result<(), ClusterError> {
        let topics = self.acknowledgements(Held::take_batches);
        if topics.is_empty() {
            return Ok(());
        }
        self.send_acknowledgements(member, topics, false).await
    }

    pub(super) async fn renew(&mut self, member: &Member) -> Result<(), ClusterError> {
        let topics = self.acknowledgements(Held::renewals);
        if topics.is_empty() {
            return Ok(());
        }
        self.send_acknowledgements(member, topics, true).await
    }

    /// Releases the records that are not acknowledged, without counting their delivery.
    pub(super) async fn close(mut self, member: &Member) {
        if std::mem::replace(&mut self.epoch, CLOSE_EPOCH) != OPEN_EPOCH {
            let topics = self.acknowledgements(Held::take_batches);
            // After an error, the session ends with its connection.
            let _ = self.send_acknowledgements(member, topics, false).await;
        }
    }

    fn acknowledgements(
        &mut self,
        select: fn(&mut Held) -> Vec<AcknowledgementBatch>,
    ) -> Vec<AcknowledgeTopic> {
        let mut topics: BTreeMap<Uuid, AcknowledgeTopic> = BTreeMap::new();
        for (partition, held) in &mut self.held {
            let acknowledgement_batches = select(held);
            if !acknowledgement_batches.is_empty() {
                let topic_id = self.partitions[partition];
                let topic = topics.entry(topic_id).or_default();
                topic.topic_id = topic_id;
                topic.partitions.push(AcknowledgePartition {
                    partition_index: partition.1,
                    acknowledgement_batches,
                    ..Default::default()
                });
            }
        }
        topics.into_values().collect()
    }

    async fn send_acknowledgements(
        &mut self,
        member: &Member,
        topics: Vec<AcknowledgeTopic>,
        is_renew_ack: bool,
    ) -> Result<(), ClusterError> {
        let request = ShareAcknowledgeRequest {
            group_id: Some(member.group().clone()),
            member_id: Some(member.id().clone()),
            share_session_epoch: self.take_epoch(),
            is_renew_ack,
            topics,
            ..Default::default()
        };
        let response = self.leader.call(&request).await?;
        let what = |id: Option<Uuid>| {
            let name = id.and_then(|id| self.names.get(&id));
            name.map_or_else(|| format!("group {}", member.group()), |name| format!("topic {name}"))
        };
        let first = request.topics.first().map(|topic| topic.topic_id);
        ClusterError::check(|| what(first), response.error_code, response.error_message.as_ref())?;
        for topic in &response.responses {
            for partition in &topic.partitions {
                let message = partition.error_message.as_ref();
                ClusterError::check(|| what(Some(topic.topic_id)), partition.error_code, message)?;
            }
        }
        Ok(())
    }
}

fn decode(fetched: &Fetched) -> Result<Vec<(Record, TimestampType)>, BatchError> {
    let mut records = Vec::new();
    for batch in data_batches(fetched, false)?.0 {
        batch.check_crc()?;
        for record in batch.records(DECOMPRESSED_BATCH_BYTES_MAX)? {
            records.push((record?, batch.header.attributes.timestamp_type()));
        }
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACCEPT: i8 = Acknowledgement::Accept as i8;

    fn take(held: &mut Held) -> Vec<(i64, i64, i8)> {
        held.take_batches()
            .iter()
            .map(|it| (it.first_offset, it.last_offset, it.acknowledge_types[0]))
            .collect()
    }

    #[test]
    fn only_processed_records_are_accepted_and_missing_offsets_are_gaps() {
        let accepting_before = |end: i64| {
            let mut held = Held::default();
            held.add(1..=7, &[2, 3, 6]);
            for offset in 0..end {
                held.acknowledge(offset, Acknowledgement::Accept);
            }
            take(&mut held)
        };
        assert_eq!(
            accepting_before(99),
            [(1, 1, GAP), (2, 3, ACCEPT), (4, 5, GAP), (6, 6, ACCEPT), (7, 7, GAP)]
        );
        assert_eq!(accepting_before(3), [(1, 1, GAP), (2, 2, ACCEPT)]);
    }

    #[test]
    fn records_are_acknowledged_once_and_in_any_order() {
        let mut held = Held::default();
        held.add(0..=2, &[0, 1, 2]);
        held.add(5..=6, &[]);
        assert!(held.acknowledge(2, Acknowledgement::Reject) && held.acknowledge(0, Acknowledgement::Accept));
        assert_eq!(take(&mut held), [(0, 0, ACCEPT), (2, 2, 3), (5, 6, GAP)]);
        assert!(
            !held.acknowledge(0, Acknowledgement::Accept) && held.acknowledge(1, Acknowledgement::Release)
        );
        assert_eq!(take(&mut held), [(1, 1, 2)]);
    }
}
