//! Writes records to the shards of their hashes.
//!
//! **Invariant:** each batch names its shard, and the leader rejects it unless that shard is open. An old map therefore
//! delays a record, but never puts it behind the end of a shard.
//!
//! **Invariant:** a batch that may be stored is only repeated unchanged, so the leader recognizes it.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::streams::{Position, Shard};
use bytes::Bytes;
use futures_util::future::join_all;
use host::Backoff;
use protocol::batch::{Batch, BatchBuilder};
use protocol::ids::PartitionId;
use protocol::messages::ProduceRequest;
use protocol::messages::produce_request::PartitionProduceData;
use protocol::messages::produce_response::PartitionProduceResponse;
use protocol::{ApiKey, CollectMap, ErrorCode};
use wire::client::ClusterError;

use super::leaders::leader_of;
use super::outcome::{Outcome, decide};
use super::producers::Producer;
use super::{Stream, Streams};
use crate::error::{Kind, Result};
use crate::user::User;

/// What a batch with one record needs besides the data: the headers and the longest key.
pub(crate) const OVERHEAD_BYTES: usize = 2048;
/// Long enough for the election of another leader.
const RETRY_TIME: Duration = Duration::from_secs(15);
const COMMIT_WAIT_MS: i32 = 8000;

pub(crate) struct NewRecord {
    pub(crate) hash: u128,
    pub(crate) key: Option<Bytes>,
    pub(crate) data: Bytes,
}

/// The number of the shard, and the sequence number.
type Receipt = Result<(i32, String)>;

/// The next batch of a shard.
struct Draft<'a> {
    shard: &'a Shard,
    builder: BatchBuilder,
    indexes: Vec<usize>,
    is_full: bool,
}

/// A batch whose outcome is not known yet.
struct OpenBatch {
    shard: Shard,
    batch: Batch,
    /// Those of its records in the request.
    indexes: Vec<usize>,
    may_be_stored: bool,
}

struct Put<'a> {
    records: &'a [NewRecord],
    /// While a record is pending, this is its last error.
    receipts: Vec<Receipt>,
    is_pending: Vec<bool>,
    producer: Producer<'a>,
    /// By partition.
    batches: BTreeMap<i32, OpenBatch>,
}

impl Streams {
    pub(crate) async fn put(
        &self,
        user: &User,
        mut stream: Stream,
        records: &[NewRecord],
    ) -> Result<Vec<Receipt>> {
        self.leaders.check_quota(user, &stream, ApiKey::Produce)?;
        if !self.store.image().configs.accepts_writes() {
            return Kind::Unavailable
                .fail("This cluster of a pair does not accept writes now; use the primary");
        }
        // A mirror would forward them to a partition of the source, whatever its shards are.
        if metadata::Mirror::of_topic(&self.store.image(), stream.name()).is_some() {
            return Kind::Invalid.fail(format!(
                "{} is the copy of a mirror, and accepts puts after its cut-over",
                stream.name()
            ));
        }
        let clock = self.host.clock();
        let deadline = clock.now() + RETRY_TIME;
        let mut backoff =
            Backoff::new(self.host.entropy(), Duration::from_millis(5), Duration::from_millis(200));
        let mut put = loop {
            match self.producers.take(&self.leaders, user).await {
                Ok(producer) => break Put::new(records, producer),
                Err(error) if error.kind == Kind::Unavailable && clock.now() < deadline => {}
                Err(error) => return Err(error),
            }
            clock.sleep(backoff.next_wait()).await;
        };
        loop {
            let pending = put.pending();
            put.add_batches(
                &stream,
                stream.config(&self.store, "max.message.bytes") as usize,
                self.store.now_ms(),
            );
            self.send(user, &stream, &mut put).await;
            if put.pending() == 0 || clock.now() >= deadline {
                return put.finish();
            }
            if put.pending() == pending {
                clock.sleep(backoff.next_wait()).await;
            }
            stream = self.renew(&stream)?;
        }
    }

    /// Sends each open batch once.
    async fn send(&self, user: &User, stream: &Stream, put: &mut Put<'_>) {
        let mut by_leader = BTreeMap::<i32, Vec<_>>::new();
        for (partition, open) in &put.batches {
            let mut data = PartitionProduceData::new(*partition, &open.batch);
            data.stream_shard = open.shard.number;
            by_leader.entry(leader_of(stream, *partition)).or_default().push(data);
        }
        let leaders: Vec<i32> = by_leader.keys().copied().collect();
        let calls = by_leader.into_iter().map(|(leader, data)| self.produce(user, stream, leader, data));
        let results = join_all(calls).await;
        let results: BTreeMap<i32, _> = leaders.into_iter().zip(results).collect_map();
        for (partition, open) in std::mem::take(&mut put.batches) {
            let missing = || Kind::Unavailable.error("The leader's response lacks the shard");
            let response = match &results[&leader_of(stream, partition)] {
                Ok(all) => all.iter().find(|it| it.index == partition).ok_or_else(missing),
                Err(error) => Err(error.clone()),
            };
            put.note_response(stream, open, &response);
        }
    }

    async fn produce(
        &self,
        user: &User,
        stream: &Stream,
        leader: i32,
        partition_data: Vec<PartitionProduceData>,
    ) -> Result<Vec<PartitionProduceResponse>> {
        let topic = (stream.topic.name.clone(), stream.topic.id, partition_data);
        let _turn = self.leaders.wait_for_turn(leader, ApiKey::Produce).await?;
        let lease = self.leaders.lease(user, leader)?;
        let response = lease.node.call(&ProduceRequest::new(-1, COMMIT_WAIT_MS, [topic])).await?;
        self.leaders.finish(lease, stream, ApiKey::Produce, response.throttle_time_ms);
        Ok(response.into_partitions().collect())
    }
}

impl<'a> Put<'a> {
    fn new(records: &'a [NewRecord], producer: Producer<'a>) -> Put<'a> {
        Put {
            records,
            receipts: vec![Kind::Unavailable.fail(""); records.len()],
            is_pending: vec![true; records.len()],
            producer,
            batches: BTreeMap::new(),
        }
    }

    fn pending(&self) -> usize {
        self.is_pending.iter().filter(|it| **it).count()
    }

    /// Gives a batch to each open shard that has pending records.
    fn add_batches(&mut self, stream: &Stream, bytes_max: usize, now_ms: i64) {
        let mut drafts = BTreeMap::new();
        for (index, NewRecord { hash, key, data }) in self.records.iter().enumerate() {
            let shard = stream.map.shard_for(*hash);
            // The open batch may be that of a parent, which the record must not overtake.
            let comes_first = |open: &OpenBatch| {
                open.shard.partition == shard.partition
                    || (open.shard.first_hash..=open.shard.last_hash).contains(hash)
            };
            if !self.is_pending[index] || !stream.map.is_open(shard) || self.batches.values().any(comes_first)
            {
                continue;
            }
            let draft = drafts.entry(shard.partition).or_insert_with(|| {
                let builder = BatchBuilder::new(self.producer.open_batch(partition_of(stream, shard)));
                Draft { shard, builder, indexes: Vec::new(), is_full: false }
            });
            draft.is_full |= !draft.indexes.is_empty()
                && draft.builder.size_bytes() + data.len() + OVERHEAD_BYTES > bytes_max;
            if !draft.is_full {
                draft.builder.append(now_ms, key.as_deref(), Some(data), &[]);
                draft.indexes.push(index);
            }
        }
        for (partition, Draft { shard, builder, indexes, .. }) in drafts {
            let open =
                OpenBatch { shard: shard.clone(), batch: builder.finish(), indexes, may_be_stored: false };
            self.batches.insert(partition, open);
        }
    }

    fn note_response(
        &mut self,
        stream: &Stream,
        open: OpenBatch,
        response: &Result<&PartitionProduceResponse>,
    ) {
        let shard = stream.map.shards.get(&open.shard.number).unwrap_or(&open.shard);
        let partition = partition_of(stream, shard);
        let sealed_in =
            shard.end_offset.and(stream.topic.partition(shard.partition)).map(|it| it.leader_epoch);
        let outcome = match response {
            Ok(response) => decide(response, open.may_be_stored, sealed_in),
            Err(error) if error.kind == Kind::Unavailable => Outcome::Unknown,
            Err(_) => Outcome::Undecidable,
        };
        for (at, index) in open.indexes.iter().copied().enumerate() {
            let offset = response.clone().and_then(|it| offset_in(it, at));
            self.receipts[index] =
                offset.map(|it| (shard.number, stream.map.sequence_number(shard, Position::of_record(it))));
            self.is_pending[index] = match outcome {
                Outcome::Stored | Outcome::Undecidable => false,
                Outcome::Unknown | Outcome::OutOfSequence => true,
                Outcome::Rejected => is_retriable(&self.receipts[index]),
            };
        }
        match outcome {
            Outcome::Stored => self.producer.note_stored(partition, &open.batch.header),
            Outcome::Rejected => self.producer.note_rejected(),
            Outcome::OutOfSequence | Outcome::Undecidable => self.producer.start_epoch(),
            Outcome::Unknown => {
                self.batches.insert(partition.partition, OpenBatch { may_be_stored: true, ..open });
            }
        }
    }

    fn finish(self) -> Result<Vec<Receipt>> {
        let mut receipts = self.receipts;
        // Clients retry the errors of single records without end.
        if receipts.iter().all(|it| it.is_err() && !is_retriable(it)) {
            return receipts.remove(0).map(|_| Vec::new());
        }
        for error in receipts.iter_mut().filter_map(|it| it.as_mut().err()).filter(|it| it.message.is_empty())
        {
            "The shard is not available, or it is being resharded".clone_into(&mut error.message);
        }
        Ok(receipts)
    }
}

fn partition_of(stream: &Stream, shard: &Shard) -> PartitionId {
    PartitionId { topic_id: stream.topic.id, partition: shard.partition }
}

fn is_retriable(receipt: &Receipt) -> bool {
    receipt.as_ref().is_err_and(|error| error.kind == Kind::Unavailable)
}

/// The offset of a batch's record. If the leader names the invalid records, the others stay pending.
fn offset_in(response: &PartitionProduceResponse, at: usize) -> Result<i64> {
    let own = response.record_errors.iter().find(|error| error.batch_index as usize == at);
    match own {
        None if !response.record_errors.is_empty() => {
            return Kind::Unavailable.fail("Another record of the shard is not valid");
        }
        _ if response.error_code == ErrorCode::None.code() => {}
        _ if response.error_code == ErrorCode::OutOfOrderSequenceNumber.code() => {
            return Kind::Unavailable.fail("The leader of the shard lacks earlier records");
        }
        _ => {
            let message = own.map_or(&response.error_message, |error| &error.batch_index_error_message);
            ClusterError::check(|| "the record".to_owned(), response.error_code, message.as_ref())?;
        }
    }
    Ok(response.base_offset + at as i64)
}
