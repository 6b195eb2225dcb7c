//! Writes records to the shards of their hashes.
//!
//! **Invariant:** each batch names its shard, and the leader rejects it unless that shard is open. An old map therefore
//! delays a record, but never puts it behind the end of a shard.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::streams::Position;
use bytes::Bytes;
use futures_util::future::join_all;
use host::Backoff;
use protocol::batch::{BatchBuilder, BatchOptions};
use protocol::messages::ProduceRequest;
use protocol::messages::produce_request::PartitionProduceData;
use protocol::messages::produce_response::PartitionProduceResponse;
use protocol::{ApiKey, ErrorCode};
use wire::client::ClusterError;

use super::leaders::leader_of;
use super::{Stream, Streams};
use crate::error::{ApiError, Kind, Result};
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
struct Draft {
    builder: BatchBuilder,
    indexes: Vec<usize>,
    is_full: bool,
}

fn is_pending(receipt: &Receipt) -> bool {
    receipt.as_ref().is_err_and(|error| error.kind == Kind::Unavailable)
}

impl Streams {
    pub(crate) async fn put(
        &self,
        user: &User,
        mut stream: Stream,
        records: &[NewRecord],
    ) -> Result<Vec<Receipt>> {
        self.leaders.check_quota(user, &stream, ApiKey::Produce)?;
        // A mirror would forward them to a partition of the source, whatever its shards are.
        if metadata::Mirror::of_topic(&self.store.image(), stream.name()).is_some() {
            return Kind::Invalid.fail(format!(
                "{} is the copy of a mirror, and accepts puts after its cut-over",
                stream.name()
            ));
        }
        let (clock, mut receipts) = (self.host.clock(), vec![Kind::Unavailable.fail(""); records.len()]);
        let (deadline, mut pending) = (clock.now() + RETRY_TIME, records.len());
        let mut backoff =
            Backoff::new(self.host.entropy(), Duration::from_millis(5), Duration::from_millis(200));
        while clock.now() < deadline {
            self.put_once(user, &stream, records, &mut receipts).await;
            match std::mem::replace(&mut pending, receipts.iter().filter(|it| is_pending(it)).count()) {
                // Clients retry the errors of single records without end.
                _ if pending == 0 && receipts.iter().all(Result::is_err) => {
                    return receipts.remove(0).map(|_| Vec::new());
                }
                _ if pending == 0 => return Ok(receipts),
                before if before == pending => clock.sleep(backoff.next_wait()).await,
                _ => {}
            }
            stream = self.renew(&stream)?;
        }
        for error in receipts.iter_mut().filter_map(|it| it.as_mut().err()).filter(|it| it.message.is_empty())
        {
            "The shard is not available, or it is being resharded".clone_into(&mut error.message);
        }
        Ok(receipts)
    }

    /// Sends one batch to each open shard that has pending records.
    async fn put_once(&self, user: &User, stream: &Stream, records: &[NewRecord], receipts: &mut [Receipt]) {
        let (mut by_leader, mut sent) = (BTreeMap::<i32, Vec<_>>::new(), BTreeMap::<i32, Vec<_>>::new());
        for (stream_shard, Draft { builder, indexes, .. }) in self.drafts(stream, records, receipts) {
            let (shard, batch) = (&stream.map.shards[&stream_shard], builder.finish());
            let leader = leader_of(stream, shard.partition);
            let data = PartitionProduceData::new(shard.partition, &batch);
            by_leader.entry(leader).or_default().push(PartitionProduceData { stream_shard, ..data });
            sent.entry(leader).or_default().push((shard, indexes));
        }
        let results =
            join_all(by_leader.into_iter().map(|(leader, data)| self.produce(user, stream, leader, data)))
                .await;
        for (result, batches) in results.iter().zip(sent.values()) {
            for (shard, indexes) in batches {
                let response = result.as_ref().map(|all| all.iter().find(|it| it.index == shard.partition));
                for (at, index) in indexes.iter().enumerate() {
                    let offset = response.map_err(ApiError::clone).and_then(|it| offset_in(it, at));
                    receipts[*index] = offset
                        .map(|it| (shard.number, stream.map.sequence_number(shard, Position::of_record(it))));
                }
            }
        }
    }

    /// By shard.
    fn drafts(&self, stream: &Stream, records: &[NewRecord], receipts: &[Receipt]) -> BTreeMap<i32, Draft> {
        let (bytes_max, now_ms) =
            (stream.config(&self.store, "max.message.bytes") as usize, self.store.now_ms());
        let mut drafts = BTreeMap::new();
        for (index, NewRecord { hash, key, data }) in
            records.iter().enumerate().filter(|(index, _)| is_pending(&receipts[*index]))
        {
            let Some(shard) = Some(stream.map.shard_for(*hash)).filter(|shard| stream.map.is_open(shard))
            else {
                continue;
            };
            let new = || Draft {
                builder: BatchBuilder::new(BatchOptions::default()),
                indexes: Vec::new(),
                is_full: false,
            };
            let draft = drafts.entry(shard.number).or_insert_with(new);
            draft.is_full |= !draft.indexes.is_empty()
                && draft.builder.size_bytes() + data.len() + OVERHEAD_BYTES > bytes_max;
            if !draft.is_full {
                draft.builder.append(now_ms, key.as_deref(), Some(data), &[]);
                draft.indexes.push(index);
            }
        }
        drafts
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

/// The offset of a batch's record. If the leader names the invalid records, the others stay pending.
fn offset_in(response: Option<&PartitionProduceResponse>, at: usize) -> Result<i64> {
    let response =
        response.ok_or_else(|| Kind::Unavailable.error("The leader's response lacks the shard"))?;
    let own = response.record_errors.iter().find(|error| error.batch_index as usize == at);
    match own {
        None if !response.record_errors.is_empty() => {
            return Kind::Unavailable.fail("Another record of the shard is not valid");
        }
        _ if response.error_code == ErrorCode::None.code() => {}
        _ => {
            let message = own.map_or(&response.error_message, |error| &error.batch_index_error_message);
            ClusterError::check(|| "the record".to_owned(), response.error_code, message.as_ref())?;
        }
    }
    Ok(response.base_offset + at as i64)
}
