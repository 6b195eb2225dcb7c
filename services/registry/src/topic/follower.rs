//! Reads `_schemas` into the catalog: once a second, and whenever a request needs the newest state.
//!
//! Its task starts with the first such request, so an unused registry costs nothing.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;

use client::consumer::{Batches, Epochs, PartitionReader, Piece, Step};
use futures_util::future::try_join_all;
use host::{Host, Instant, WarningLimiter};
use protocol::Uuid;
use protocol::batch::Record;
use tokio::sync::{Notify, watch};
use wire::client::{Cluster, FetchOptions, LATEST};

use super::{SharedState, State, TOPIC, WRITE_ID_HEADER};
use crate::catalog::Catalog;
use crate::records::{self, Decoded};
use crate::workers::Workers;
use crate::{RegistryContext, RegistryError};

const INTERVAL: Duration = Duration::from_secs(1);
const RETRY_WAIT: Duration = Duration::from_millis(50);
/// After this time without a read, compaction may have removed tombstones that this node has not seen.
const GAP_MAX: Duration = Duration::from_secs(3600);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
const SHARED_BYTES_MIN: usize = 128 << 10;
const FETCH: FetchOptions =
    FetchOptions { max_wait: Duration::ZERO, min_bytes: 1, max_bytes: 2 << 20, read_committed: false };
/// The number of records that are applied under one lock.
const RECORDS_PER_LOCK: usize = 256;

/// The number of the last request that a round has served, and the round's result.
type Round = (u64, Result<(), RegistryError>);

pub(crate) struct Follower {
    host: Host,
    context: Arc<RegistryContext>,
    cluster: Cluster,
    state: SharedState,
    worker: Workers,
    decoders: Workers,
    warnings: WarningLimiter,
    start: Once,
    requests: AtomicU64,
    requested: Notify,
    rounds: watch::Sender<Round>,
}

/// The position in one incarnation of the topic.
struct Position {
    topic_id: Uuid,
    reader: PartitionReader,
    read_at: Instant,
    pair_version: Option<i64>,
}

impl Position {
    /// Makes the next read check for divergence, because a step of a pair can replace records under the same leader.
    fn follow_pair(&mut self, version: Option<i64>) {
        if std::mem::replace(&mut self.pair_version, version) != version {
            let epochs = self.reader.epochs().clone();
            self.reader = PartitionReader::new((TOPIC, 0), self.topic_id, self.reader.offset(), epochs);
        }
    }
}

impl Follower {
    pub(crate) fn new(
        host: &Host,
        context: &Arc<RegistryContext>,
        cluster: Cluster,
        state: &SharedState,
    ) -> Follower {
        Follower {
            host: host.clone(),
            worker: Workers::new(host, context.threads, 1),
            decoders: Workers::new(host, context.threads, 2),
            context: Arc::clone(context),
            cluster,
            state: state.clone(),
            warnings: WarningLimiter::new(host.clock(), 10, WARNING_INTERVAL),
            start: Once::new(),
            requests: AtomicU64::new(0),
            requested: Notify::new(),
            rounds: watch::Sender::new((0, Ok(()))),
        }
    }

    pub(crate) fn start(self: &Arc<Self>) {
        self.start.call_once(|| {
            let follower = Arc::clone(self);
            self.host.spawn_restarting("schema registry", move || Arc::clone(&follower).run());
        });
    }

    /// Waits until the catalog has all records that were committed before the call. Cancellation is safe.
    pub(crate) async fn catch_up(self: &Arc<Self>, deadline: Instant) -> Result<(), RegistryError> {
        self.start();
        let clock = self.host.clock();
        let mut rounds = self.rounds.subscribe();
        let mut failure = RegistryError::timed_out("this node has not reached the end of the topic _schemas");
        loop {
            let request = self.requests.fetch_add(1, Ordering::SeqCst) + 1;
            self.requested.notify_one();
            let served =
                async { rounds.wait_for(|round| round.0 >= request).await.map(|round| round.1.clone()) };
            match clock.timeout_at(deadline, served).await {
                Ok(Ok(Ok(()))) => return Ok(()),
                Ok(Ok(Err(error))) => failure = error,
                _ => return Err(failure),
            }
        }
    }

    async fn run(self: Arc<Self>) {
        let clock = self.host.clock();
        let mut position = None;
        self.reset();
        loop {
            let served = self.requests.load(Ordering::SeqCst);
            let is_ready = (self.context.is_ready)();
            let result = match is_ready {
                true => self.read_to_end(&mut position).await,
                false => {
                    Err(RegistryError::store("the broker is starting, or its cluster waits for a restore"))
                }
            };
            let has_failed = result.is_err();
            if let Err(error) = &result
                && is_ready
            {
                self.cluster.forget_metadata();
                if self.warnings.admit().is_some() {
                    tracing::warn!(%error, "the schema registry cannot read its topic; retrying");
                }
            }
            self.rounds.send_modify(|round| *round = (served, result));
            if has_failed {
                clock.sleep(RETRY_WAIT).await;
            }
            // Cancellation is safe: the counter has all requests.
            let _ = clock
                .timeout(if is_ready { INTERVAL } else { Duration::ZERO }, self.requested.notified())
                .await;
        }
    }

    fn reset(&self) {
        let mut state = self.state.write();
        let catalog = Catalog::new(self.context.default_level);
        let fresh =
            State { catalog, revision: state.revision + 1, own_write: state.own_write, ..State::default() };
        let old = std::mem::replace(&mut *state, fresh);
        // Freeing the catalog takes long.
        drop(state);
        drop(old);
    }

    async fn read_to_end(&self, current: &mut Option<Position>) -> Result<(), RegistryError> {
        let topic_id = (self.context.image)().topics.by_name(&TOPIC).map(|topic| topic.id);
        if current.take_if(|position| Some(position.topic_id) != topic_id).is_some() {
            tracing::warn!("the topic _schemas was deleted; the schema registry has lost its schemas");
            self.cluster.forget_metadata();
            self.reset();
        }
        let Some(topic_id) = topic_id else {
            self.state.write().is_loaded = true;
            return Ok(());
        };
        let end = self.cluster.offset_for(&TOPIC, 0, LATEST).await.map_err(RegistryError::store)?;
        let now = self.host.clock().now();
        current.take_if(|position| now - position.read_at > GAP_MAX);
        let position = current.get_or_insert_with(|| {
            self.reset();
            Position {
                topic_id,
                reader: PartitionReader::new((TOPIC, 0), topic_id, 0, Epochs::default()),
                read_at: now,
                pair_version: None,
            }
        });
        position.follow_pair((self.context.image)().configs.pair().map(|pair| pair.version));
        loop {
            // The position moves only after the catalog has the records.
            let mut reader = position.reader.clone();
            match reader.read(&self.cluster, end, FETCH).await.map_err(RegistryError::store)? {
                Step::Batches(batches) => self.apply(batches, reader.offset()).await?,
                Step::Deleted => self.state.write().offset = reader.offset(),
                Step::End if reader.offset() >= end => {}
                Step::End => {
                    return Err(RegistryError::store(format!("cannot read offset {}", reader.offset())));
                }
                Step::Damaged { offset, error } => {
                    return Err(RegistryError::store(format!(
                        "the batch at offset {offset} is damaged: {error}"
                    )));
                }
                Step::Truncated | Step::Diverged | Step::BeyondEnd | Step::Recreated => {
                    *current = None;
                    return Err(RegistryError::store(
                        "records that were read are gone; reading the topic again",
                    ));
                }
            }
            position.reader = reader;
            if position.reader.offset() >= end {
                position.read_at = now;
                self.state.write().is_loaded = true;
                return Ok(());
            }
        }
    }

    /// `end_offset` follows the last batch.
    async fn apply(&self, batches: Batches, end_offset: i64) -> Result<(), RegistryError> {
        let (state, Batches { mut pieces, fetch_offset, size_bytes, .. }) = (self.state.clone(), batches);
        // Most of the time of a start goes into decoding, so two threads share that.
        let parts = match pieces.len() > 1 && size_bytes >= SHARED_BYTES_MIN {
            true => {
                let later = pieces.split_off(pieces.len() / 2);
                let halves = [std::mem::take(&mut pieces), later];
                try_join_all(halves.map(|half| self.decoders.run(move || Part::decode(half, fetch_offset))))
                    .await?
            }
            false => Vec::new(),
        };
        let unreadable = self.worker.run(move || {
            let mut unreadable = Vec::new();
            for part in parts.into_iter().chain([Part::decode(pieces, fetch_offset)?]) {
                let mut decoded = part.decoded.into_iter();
                for chunk in part.records.chunks(RECORDS_PER_LOCK) {
                    let mut state = state.write();
                    chunk.iter().zip(&mut decoded).for_each(|(record, decoded)| state.apply(record, decoded));
                }
                unreadable.extend(part.unreadable);
            }
            state.write().offset = end_offset;
            Ok(unreadable)
        });
        for (offset, why) in unreadable.await? {
            if self.warnings.admit().is_some() {
                tracing::warn!(offset, why, "the schema registry skips an unreadable record in _schemas");
            }
        }
        Ok(())
    }
}

/// Consecutive records, and the meaning of each.
#[derive(Default)]
struct Part {
    records: Vec<Record>,
    decoded: Vec<Option<Decoded>>,
    unreadable: Vec<(i64, String)>,
}

impl Part {
    fn decode(pieces: Vec<Piece>, first_offset: i64) -> Result<Part, RegistryError> {
        let mut part = Part::default();
        for piece in pieces {
            part.records.extend(piece.into_records().map_err(RegistryError::store)?);
        }
        part.records.retain(|record| record.offset.0 >= first_offset);
        part.decoded = part.records.iter().map(|record| decode(record, &mut part.unreadable)).collect();
        Ok(part)
    }
}

fn decode(record: &Record, unreadable: &mut Vec<(i64, String)>) -> Option<Decoded> {
    let key = record.key.as_deref().unwrap_or_default();
    let value = record.value.as_deref();
    records::decode(record.offset.0, key, value).unwrap_or_else(|why| {
        unreadable.push((record.offset.0, why.chars().take(200).collect()));
        records::reserved_id(key, value).map(|change| Decoded { change, other_spelling: None })
    })
}

impl State {
    fn apply(&mut self, record: &Record, decoded: Option<Decoded>) {
        let write_id = record.headers.iter().find(|header| header.key == WRITE_ID_HEADER);
        self.has_foreign_records |= write_id.is_none();
        if let Some((own, is_seen)) = &mut self.own_write {
            *is_seen |= write_id.is_some_and(|header| header.value.as_deref() == Some(own));
        }
        if let Some(mut decoded) = decoded {
            if write_id.is_none() {
                self.catalog.complete_foreign(&mut decoded.change);
            }
            self.catalog.apply(decoded, record.timestamp);
        }
        self.offset = record.offset.0.saturating_add(1);
        self.revision += 1;
    }
}
