//! Appends changes to `_schemas`.
//!
//! A batch names the offset up to which this node has read, and the leader appends it only there. A node that has lost
//! against another reads the new records and decides again. A delayed or repeated batch can therefore do no harm.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::{Host, Instant};
use protocol::batch::{BatchBuilder, BatchOptions, Compression, RecordHeader};
use protocol::{ErrorCode, Records};
use tokio::sync::{Mutex, MutexGuard};
use wire::client::ClusterError;

use super::obstacles::Obstacles;
use super::{Follower, SharedState, TOPIC, WRITE_ID_HEADER, creation};
use crate::catalog::Catalog;
use crate::decide::Decision;
use crate::records::Change;
use crate::{RegistryContext, RegistryError};

const RETRY_WAIT: Duration = Duration::from_millis(50);
/// A topic from another cluster may accept only 1 MiB.
const COMPRESSED_FROM_BYTES: usize = 256 << 10;
/// A node pauses after this many writes in a row, because nodes farther from the leader would otherwise always lose.
const WRITES_PER_TURN: u32 = 16;
const IDS_PER_PROMOTION: u32 = 1_000_000;

/// After a fail-over of a pair, clients and records may use ids whose schemas were not copied. Another schema with such
/// an id would decode these records wrongly, so each later promotion has its own range.
fn id_floor(image: &metadata::Image) -> i32 {
    let pair = image.configs.pair().filter(|pair| pair.failover_epoch > 0);
    pair.and_then(|pair| i32::try_from(pair.promotion.checked_mul(IDS_PER_PROMOTION)?).ok()).unwrap_or(0)
}

pub(crate) struct Writer {
    host: Host,
    context: Arc<RegistryContext>,
    client: admin::Client,
    follower: Arc<Follower>,
    state: SharedState,
    exclusive: Mutex<Exclusive>,
}

#[derive(Default)]
struct Exclusive {
    obstacles: Obstacles,
    writes: u32,
    next_write_at: Option<Instant>,
}

/// One change. A node makes one at a time.
pub(crate) struct Write<'a> {
    writer: &'a Writer,
    exclusive: MutexGuard<'a, Exclusive>,
    deadline: Instant,
    id: [u8; 16],
    has_failed: bool,
}

impl Writer {
    pub(crate) fn new(
        context: &Arc<RegistryContext>,
        client: admin::Client,
        follower: &Arc<Follower>,
        state: &SharedState,
    ) -> Writer {
        let (host, context, follower) = (client.host.clone(), Arc::clone(context), Arc::clone(follower));
        Writer { host, context, client, follower, state: state.clone(), exclusive: Mutex::default() }
    }

    pub(crate) async fn begin(&self, deadline: Instant) -> Result<Write<'_>, RegistryError> {
        let exclusive = self.host.clock().timeout_at(deadline, self.exclusive.lock()).await;
        let mut exclusive =
            exclusive.map_err(|_| RegistryError::timed_out("earlier changes have not finished"))?;
        if let Some(time) = exclusive.next_write_at.take() {
            self.host.clock().sleep_until(time).await;
        }
        let id = self.host.entropy().u128().to_be_bytes();
        self.state.write().own_write = Some((id, false));
        Ok(Write { writer: self, exclusive, deadline, id, has_failed: false })
    }
}

impl Write<'_> {
    /// Decides and appends once. Returns None if the caller must try again with the newer catalog.
    pub(crate) async fn attempt<T>(
        &mut self,
        decide: impl FnOnce(&Catalog) -> Decision<T>,
    ) -> Result<Option<T>, RegistryError> {
        let Writer { host, context, client, follower, state, .. } = self.writer;
        let clock = host.clock();
        if clock.now() >= self.deadline {
            return Err(RegistryError::timed_out("other nodes keep changing the topic _schemas"));
        }
        let floor = id_floor(&(context.image)());
        state.write().catalog.id_floor = floor;
        let decided = {
            let state = state.read();
            let is_ready = state.is_loaded && state.catalog.id_floor == floor;
            let decision = is_ready.then(|| decide(&state.catalog)).transpose()?;
            decision.map(|(changes, result)| {
                (records_of(&state.catalog, &changes), result, state.offset, state.has_foreign_records)
            })
        };
        let Some((records, result, offset, has_foreign_records)) = decided else {
            return follower.catch_up(self.deadline).await.map(|()| None);
        };
        if records.is_empty() {
            return Ok(Some(result));
        }
        self.exclusive.obstacles.check(context, client, has_foreign_records).await?;
        if offset == 0 {
            creation::ensure_topic(context, client, self.deadline).await?;
        }
        let (batch, began) = (self.batch(&records), clock.now());
        let topic = TOPIC;
        let append = client.cluster.produce_batch_at((&topic, 0), offset, batch, self.has_failed);
        let appended =
            clock.timeout_at(self.deadline, append).await.map_err(|_| unknown_outcome("no response"))?;
        let Err(error) = appended else {
            // The change is committed even if this node cannot read it yet.
            let _ = follower.catch_up(self.deadline).await;
            self.count_write(began);
            return Ok(Some(result));
        };
        self.recover(&error).await?;
        let is_committed = state.read().own_write == Some((self.id, true));
        Ok(is_committed.then_some(result))
    }

    /// Reads the records of the winner, or finds out whether a batch without a response was committed.
    async fn recover(&mut self, error: &ClusterError) -> Result<(), RegistryError> {
        let Writer { host, follower, state, .. } = self.writer;
        self.has_failed = error.code() != Some(ErrorCode::OffsetOutOfRange);
        match error.code() {
            Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) => {
                return Err(RegistryError::too_large("it exceeds max.message.bytes of the topic _schemas"));
            }
            Some(ErrorCode::PolicyViolation) => return Err(RegistryError::not_permitted(error.to_string())),
            _ if self.has_failed && !error.is_retriable() => return Err(RegistryError::store(error)),
            _ => {}
        }
        let before = state.read().offset;
        follower.catch_up(self.deadline).await.map_err(|_| unknown_outcome(error))?;
        if state.read().offset == before {
            // The log has records that are not committed yet, or the partition cannot be written.
            host.clock().sleep(if self.has_failed { RETRY_WAIT } else { RETRY_WAIT / 25 }).await;
            if self.has_failed && host.clock().now() >= self.deadline {
                return Err(unknown_outcome(error));
            }
        }
        Ok(())
    }

    fn count_write(&mut self, began: Instant) {
        let now = self.writer.host.clock().now();
        self.exclusive.writes = (self.exclusive.writes + 1) % WRITES_PER_TURN;
        if self.exclusive.writes == 0 {
            self.exclusive.next_write_at = Some(now + (now - began).min(RETRY_WAIT) * 2);
        }
    }

    fn batch(&self, records: &[(Vec<u8>, Option<String>)]) -> Records {
        let size_bytes: usize =
            records.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, String::len)).sum();
        let compression =
            if size_bytes < COMPRESSED_FROM_BYTES { Compression::None } else { Compression::Lz4 };
        let mut batch = BatchBuilder::new(BatchOptions { compression, ..BatchOptions::default() });
        let header = [RecordHeader {
            key: Bytes::from_static(WRITE_ID_HEADER),
            value: Some(Bytes::copy_from_slice(&self.id)),
        }];
        let now_ms = self.writer.host.clock().wall_ms();
        for (key, value) in records {
            batch.append(now_ms, Some(key), value.as_deref().map(str::as_bytes), &header);
        }
        Records::from(batch.finish().to_bytes())
    }
}

fn unknown_outcome(why: impl std::fmt::Display) -> RegistryError {
    RegistryError::timed_out(format!(
        "the topic _schemas has not confirmed the change, which may still take effect: {why}"
    ))
}

/// A removal has a tombstone for every spelling of its key. Otherwise the value would return after compaction.
pub(crate) fn records_of(catalog: &Catalog, changes: &[Change]) -> Vec<(Vec<u8>, Option<String>)> {
    let mut records = Vec::new();
    for (key, value) in changes.iter().map(Change::encode) {
        if value.is_none() {
            records.extend(catalog.other_spellings(&key).map(|spelling| (spelling.to_vec(), None)));
        }
        records.push((key.encode(), value));
    }
    records
}
