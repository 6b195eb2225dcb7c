//! Lists and replays the records that a pair has saved in a rejoin or a fail-over.
//!
//! **Invariant:** a replay writes a record once. The same transaction adds a receipt to the topic of the saved record.

mod record_set;
mod topic_limits;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use ::client::consumer::data_batches;
use ::client::producer::{NewRecord, Producer, ProducerOptions, TransactionOptions};
use futures_util::FutureExt;
use metadata::pair::is_saved_topic;
use protocol::batch::{Batch, BatchError, Compression, Record};
use protocol::{Str, bounds};
use wire::client::saved::SAVED_HEADER;
pub use wire::client::saved::{Origin, Status};
use wire::client::{EARLIEST, FetchOptions, NamedPartition};

use crate::client::Client;
use crate::{AdminError, ErrorKind};
use record_set::RecordSet;
use topic_limits::TopicLimits;

/// The header of a receipt has the origin of the first record, and its value is the offset after the last one.
const RECEIPT_HEADER: &str = "weir.replayed";
/// Has the original timestamp of a replayed record, if its topic no longer accepts that.
pub const TIMESTAMP_HEADER: &str = "weir.timestamp";
const TRANSACTIONAL_ID: &str = "weir-replay";
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(30);
/// Small, because a topic may have a low `max.message.bytes`.
const BATCH_BYTES: usize = 16 << 10;

pub struct SavedRecord {
    pub origin: Origin,
    /// With its original headers.
    pub record: Record,
    pub is_replayed: bool,
    /// Its producer has chosen it, so its consumers can read it.
    pub compression: Compression,
}

/// The saved records of one partition that have the same status.
#[derive(Clone, Copy, Debug)]
pub struct Count {
    pub records: u64,
    pub replayed: u64,
    pub first_offset: i64,
    pub last_offset: i64,
}

pub type Counts = BTreeMap<(NamedPartition, Status), Count>;

/// The result of a replay.
#[derive(Clone, Copy, Debug, Default)]
pub struct Replayed {
    pub records: u64,
    /// How many of them got the current time and `TIMESTAMP_HEADER`.
    pub new_timestamps: u64,
}

/// A position in the topics of saved records.
#[derive(Clone)]
struct Scan {
    /// The remaining topics, newest first.
    topics: Vec<Str>,
    offset: Option<i64>,
    batches: std::vec::IntoIter<Batch>,
}

impl Scan {
    /// The topic, the codec and the records of the next batch.
    async fn next(&mut self, client: &Client) -> Result<Option<(Str, Compression, Vec<Record>)>, AdminError> {
        while let Some(topic) = self.topics.last().cloned() {
            let damaged = |error: BatchError| {
                AdminError::new(ErrorKind::Corrupt, format!("cannot read topic {topic}: {error}"))
            };
            if let Some(batch) = self.batches.next() {
                batch.check_crc().map_err(damaged)?;
                let records = batch.records(bounds::DECOMPRESSED_BATCH_BYTES_MAX).and_then(Iterator::collect);
                let compression = batch.header.compression().map_err(damaged)?;
                return Ok(Some((topic.clone(), compression, records.map_err(damaged)?)));
            }
            let offset = match self.offset {
                Some(offset) => offset,
                None => client.cluster.offset_for(&topic, 0, EARLIEST).await?,
            };
            let options =
                FetchOptions { read_committed: true, max_wait: Duration::ZERO, ..FetchOptions::default() };
            let fetched = client.cluster.fetch_existing(&topic, 0, offset, options).await?;
            let (batches, end) = data_batches(&fetched, true).map_err(damaged)?;
            self.batches = batches.into_iter();
            self.offset = end;
            self.topics.pop_if(|_| end.is_none());
        }
        Ok(None)
    }
}

/// Reads each saved record once, in the order in which they were saved.
pub struct Reader<'a> {
    client: &'a Client,
    scan: Scan,
    replayed: RecordSet,
    /// A fail-over can save a record as open, and a rejoin with the result of its transaction.
    decided: RecordSet,
    seen: BTreeMap<Status, RecordSet>,
}

impl<'a> Reader<'a> {
    pub async fn new(client: &'a Client) -> Result<Reader<'a>, AdminError> {
        let mut topics: Vec<Str> = client.topic_names().await?.into_values().collect();
        topics.retain(|topic| is_saved_topic(topic));
        topics.sort_by(|a, b| (b.len(), b).cmp(&(a.len(), a)));
        let scan = Scan { topics, offset: None, batches: Vec::new().into_iter() };
        let mut first_pass = scan.clone();
        let mut replayed = RecordSet::default();
        let mut decided = RecordSet::default();
        while let Some((.., records)) = first_pass.next(client).await? {
            records.iter().filter_map(receipt_in).for_each(|(first, end)| replayed.add(&first, end));
            let origins = records.iter().filter_map(|record| Origin::of(record, SAVED_HEADER));
            origins.filter(|it| it.status != Status::Open).for_each(|it| decided.add(&it, it.offset + 1));
        }
        Ok(Reader { client, scan, replayed, decided, seen: BTreeMap::new() })
    }

    /// Some records, and the topic in which they are saved. None at the end.
    pub async fn next(&mut self) -> Result<Option<(Str, Vec<SavedRecord>)>, AdminError> {
        let Some((topic, compression, records)) = self.scan.next(self.client).await? else { return Ok(None) };
        Ok(Some((topic, records.into_iter().filter_map(|record| self.take(record, compression)).collect())))
    }

    fn take(&mut self, mut record: Record, compression: Compression) -> Option<SavedRecord> {
        let origin = Origin::of(&record, SAVED_HEADER)?;
        let seen = self.seen.entry(origin.status).or_default();
        if seen.contains(&origin) || (origin.status == Status::Open && self.decided.contains(&origin)) {
            return None;
        }
        seen.add(&origin, origin.offset + 1);
        record.headers.pop();
        Some(SavedRecord { is_replayed: self.replayed.contains(&origin), origin, record, compression })
    }
}

fn receipt_in(record: &Record) -> Option<(Origin, i64)> {
    let first = Origin::of(record, RECEIPT_HEADER)?;
    Some((first, std::str::from_utf8(record.value.as_deref()?).ok()?.parse().ok()?))
}

pub async fn count(client: &Client) -> Result<Counts, AdminError> {
    let mut reader = Reader::new(client).await?;
    let mut counts = Counts::new();
    while let Some((_, records)) = reader.next().await? {
        for SavedRecord { origin: Origin { topic, partition, offset, status, .. }, is_replayed, .. } in
            records
        {
            let empty = Count { records: 0, replayed: 0, first_offset: offset, last_offset: offset };
            let count = counts.entry(((topic, partition), status)).or_insert(empty);
            count.records += 1;
            count.replayed += u64::from(is_replayed);
            count.first_offset = count.first_offset.min(offset);
            count.last_offset = count.last_offset.max(offset);
        }
    }
    Ok(counts)
}

/// Appends the selected records to their partitions, unless that was done before.
pub async fn replay(client: &Client, is_selected: impl Fn(&Origin) -> bool) -> Result<Replayed, AdminError> {
    let transaction = TransactionOptions {
        transactional_id: Str::from_static(TRANSACTIONAL_ID),
        timeout: TRANSACTION_TIMEOUT,
    };
    let options = ProducerOptions {
        transaction: Some(transaction),
        batch_bytes: BATCH_BYTES,
        ..ProducerOptions::default()
    };
    // This fences an earlier replay and ends its transaction, so the reader sees all receipts.
    let mut producer = Producer::new(&client.host, &client.cluster, options).await?;
    let mut reader = Reader::new(client).await?;
    let mut limits = BTreeMap::new();
    let mut replayed = Replayed::default();
    while let Some((topic, mut records)) = reader.next().await? {
        records.retain(|saved| !saved.is_replayed && is_selected(&saved.origin));
        if records.is_empty() {
            continue;
        }
        for saved in &records {
            if let Entry::Vacant(entry) = limits.entry(saved.origin.topic.clone()) {
                entry.insert(TopicLimits::read(client, &saved.origin.topic).boxed().await?);
            }
        }
        match write(&producer, &topic, &records, &limits, client.host.clock()).await {
            Ok(new_timestamps) => replayed.new_timestamps += new_timestamps,
            Err(error) => {
                // If the abort fails too, the transaction times out.
                drop(producer.abort().await);
                let count = replayed.records;
                return Err(error.context(|why| format!("the replay stopped after {count} record(s): {why}")));
            }
        }
        producer.commit().await?;
        replayed.records += records.len() as u64;
    }
    Ok(replayed)
}

/// Returns the number of records that got a new timestamp.
async fn write(
    producer: &Producer,
    saved_in: &Str,
    records: &[SavedRecord],
    limits: &BTreeMap<Str, TopicLimits>,
    clock: &host::Clock,
) -> Result<u64, AdminError> {
    let mut new_timestamps = 0;
    let place = |saved: &SavedRecord| (saved.origin.topic.clone(), saved.origin.partition);
    for run in records.chunk_by(|one, next| place(one) == place(next)) {
        let (topic, partition) = place(&run[0]);
        let limits = &limits[&topic];
        let fitted = run.iter().map(|SavedRecord { record, .. }| {
            let changed = limits.with_new_timestamp(record, clock.wall_ms());
            new_timestamps += u64::from(changed.is_some());
            changed.unwrap_or_else(|| record.clone())
        });
        for batch in limits.batches(&Vec::from_iter(fitted), run[0].compression) {
            producer.send_batch(&topic, partition, batch).await?;
        }
    }
    let mut receipts: Vec<(&Origin, i64)> = Vec::new();
    for SavedRecord { origin, .. } in records {
        match receipts.last_mut() {
            Some((first, end)) if *origin == (Origin { offset: *end, ..Origin::clone(first) }) => *end += 1,
            _ => receipts.push((origin, origin.offset + 1)),
        }
    }
    let now_ms = clock.wall_ms();
    for (first, end) in receipts {
        let value = end.to_string();
        let headers = [first.to_header(RECEIPT_HEADER)];
        let receipt =
            NewRecord { timestamp_ms: now_ms, key: None, value: Some(value.as_bytes()), headers: &headers };
        producer.send(saved_in, 0, receipt).await?;
    }
    producer.flush().await?;
    Ok(new_timestamps)
}
