//! Copies records that were written after a cutover back to the source cluster, at the same offsets.
//!
//! ```text
//! this cluster   [ mirrored ....... | written after the cutover ... ]
//! source         [ identical ...... | copied back ... ]──► continues at the end offset of the source
//! ```
//!
//! The end offset of the source is the only state, so an interrupted run can be repeated without duplicates. Batches
//! are sent unchanged with a producer id from the source, which makes retries idempotent. Kafka assigns offsets itself
//! and cannot skip any. A gap left by compaction is therefore filled with copies of the next record, which does not
//! change the latest value of any key.
//!
//! Only records below the last stable offset are copied. Committed records are sent without a transaction. Markers and
//! aborted records are replaced by aborted transactions of the same length (`aborting_producer.rs`).
//!
//! **Invariant:** nothing is sent if the last record of the source, or a marker after it, differs from the local log.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use admin::client::{Client, to_message};
use admin::mirrors::lost_markers::is_commit;
use admin::offsets::{EARLIEST, LATEST};
use admin::wait_limit::{Deadline, WaitLimit};
use client::ClientError;
use client::consumer::Aborted;
use client::producer::Producer;
use protocol::batch::{Batch, BatchBuilder, BatchOptions, Compression, Record, batches};
use protocol::bounds;
use wire::client::{Cluster, FetchOptions, NamedPartition};

use super::aborting_producer::{AbortingProducer, is_recoverable};
use crate::copied_batch::{BATCH_BYTES_MIN, PACKED_BYTES, is_whole};

const FETCH_BYTES: i32 = 4 << 20;
const STABLE: FetchOptions =
    FetchOptions { max_wait: Duration::ZERO, min_bytes: 1, max_bytes: FETCH_BYTES, read_committed: true };
/// The most bytes copied from one partition per turn, so that other partitions make progress.
const TURN_BYTES: usize = 64 << 20;

/// Copies one partition back to the source.
pub(super) struct Carrier<'a> {
    here: &'a Cluster,
    source: &'a Client,
    key: &'a NamedPartition,
    producer: &'a Producer,
    /// The end offset of the source.
    sent: i64,
    /// The next offset to read in this cluster.
    read: i64,
    packer: Packer,
    /// Consecutive aborted records, and possibly a marker after them. Empty while `packer` has records.
    hidden: Packer,
    /// Created on demand, so that topics without transactions need no permission on a transactional id.
    aborting: Option<AbortingProducer<'a>>,
}

impl<'a> Carrier<'a> {
    /// Finds the end offset of the source and checks that its log has not diverged.
    pub(super) async fn begin(
        here: &'a Cluster,
        source: &'a Client,
        key: &'a NamedPartition,
        producer: &'a Producer,
        deadline: &Deadline,
    ) -> Result<Carrier<'a>, String> {
        await_old_transactions(here, source, key, deadline).await?;
        let sent = common_end(here, &source.cluster, key).await?;
        let (packer, hidden) = (Packer::new(sent), Packer::new(sent));
        Ok(Carrier { here, source, key, producer, sent, read: sent, packer, hidden, aborting: None })
    }

    /// Copies the available records, up to `TURN_BYTES`. Returns the number of offsets and whether the source has
    /// caught up.
    pub(super) async fn copy_available(&mut self) -> Result<(u64, bool), String> {
        let (begun, mut end) = (self.sent, offset(self.here, self.key, LATEST).await?);
        let (mut bytes, mut has_more, mut is_hidden) = (0, true, false);
        while self.read < end && bytes < TURN_BYTES && has_more {
            let fetched = self
                .here
                .fetch_existing(&self.key.0, self.key.1, self.read, STABLE)
                .await
                .map_err(to_message)?;
            (end, has_more) = (end.min(fetched.last_stable_offset), false);
            let mut aborted = Aborted(fetched.aborted);
            for batch in batches(fetched.records.to_bytes().unwrap_or_default()) {
                let batch = batch.map_err(|error| self.unreadable(&error))?;
                is_hidden = aborted.hides(&batch.header);
                if batch.header.next_offset().0 > self.read {
                    self.read = batch.header.next_offset().0;
                    (bytes, has_more) = (bytes + batch.size_bytes(), true);
                    if is_hidden { self.take_hidden(&batch).await? } else { self.take(batch).await? }
                }
            }
        }
        self.flush().await?;
        self.flush_hidden().await?;
        // No record follows that could fill a gap at the end of the log.
        while is_hidden && self.read >= end && self.sent < self.read {
            self.abort_at(self.sent).await?;
        }
        if self.sent < end && (self.read >= end || !has_more) {
            return Err(format!(
                "the last records of {}-{} were removed by compaction, and the source cannot skip offsets: produce one more record",
                self.key.0, self.key.1
            ));
        }
        Ok(((self.sent - begun) as u64, self.sent >= end))
    }

    async fn take(&mut self, batch: Batch) -> Result<(), String> {
        self.flush_hidden().await?;
        let is_large = batch.size_bytes() >= BATCH_BYTES_MIN;
        if is_large || batch.header.compression().ok() != Some(self.packer.compression) {
            self.flush().await?;
        }
        if is_large && is_whole(&batch.header) && batch.header.base_offset.0 == self.packer.next {
            self.packer.next = batch.header.next_offset().0;
            return self.send(batch).await;
        }
        self.packer.add(&batch).map_err(|error| self.unreadable(&error))?;
        if self.packer.bytes >= PACKED_BYTES { self.flush().await } else { Ok(()) }
    }

    async fn flush(&mut self) -> Result<(), String> {
        while let Some(batch) = self.packer.pack() {
            self.send(batch).await?;
        }
        Ok(())
    }

    async fn send(&mut self, batch: Batch) -> Result<(), String> {
        let (topic, partition, records) = (&self.key.0, self.key.1, batch.header.record_count);
        let written = self.producer.write_batch(topic, partition, batch).await.map_err(to_message)?;
        if written != self.sent {
            return Err(format!(
                "offset {} of {topic}-{partition} was written at offset {written} at the source: another producer is writing to the source",
                self.sent
            ));
        }
        self.sent += i64::from(records);
        Ok(())
    }

    /// Takes a marker or a batch of an aborted transaction.
    async fn take_hidden(&mut self, batch: &Batch) -> Result<(), String> {
        self.flush().await?;
        let (header, next) = (&batch.header, self.sent + self.hidden.waiting.len() as i64);
        if header.base_offset.0 > next || header.record_count <= header.last_offset_delta {
            // Compaction has left a gap. The batch becomes a part of it.
            return Ok(());
        }
        let compression = self.hidden.compression;
        let fits = self.hidden.bytes < PACKED_BYTES && header.compression().ok() == Some(compression);
        if !header.is_control() && !fits {
            self.flush_hidden().await?;
        }
        self.hidden.add(batch).map_err(|error| self.unreadable(&error))?;
        if header.is_control() {
            self.hidden.compression = compression;
            self.flush_hidden().await?;
        }
        Ok(())
    }

    /// Writes the hidden records as one aborted transaction. Its marker replaces the last of them.
    async fn flush_hidden(&mut self) -> Result<(), String> {
        let Some(last) = self.hidden.waiting.pop_back() else { return Ok(()) };
        self.abort_at(last.offset.0).await
    }

    async fn abort_at(&mut self, marker_offset: i64) -> Result<(), String> {
        let clock = self.source.host.clock();
        let deadline = WaitLimit { timeout: Some(self.source.timeout) }.deadline(clock.now());
        loop {
            match self.write_hidden(marker_offset).await {
                Ok(true) => break,
                Ok(false) => {
                    return Err(format!(
                        "offset {marker_offset} of {}-{} is taken at the source: another producer is writing to the source",
                        self.key.0, self.key.1
                    ));
                }
                Err(error) if is_recoverable(&error) && deadline.pause(clock, Duration::ZERO).await => {}
                Err(error) => {
                    return Err(format!("cannot copy a transaction to the source: {}", to_message(error)));
                }
            }
        }
        self.sent = marker_offset + 1;
        (self.packer, self.hidden) = (Packer::new(self.sent), Packer::new(self.sent));
        Ok(())
    }

    /// Returns whether the source ends with `marker_offset` afterwards.
    async fn write_hidden(&mut self, marker_offset: i64) -> Result<bool, ClientError> {
        let (mut producer, next) = match self.aborting.take() {
            Some(producer) => (producer, self.sent),
            None => {
                let producer = AbortingProducer::new(self.source, self.key).await?;
                (producer, self.source.cluster.offset_for(&self.key.0, self.key.1, LATEST).await?)
            }
        };
        if !(self.sent..=marker_offset).contains(&next) {
            return Ok(next == marker_offset + 1);
        }
        let waiting = self.hidden.waiting.iter().filter(|record| record.offset.0 >= next).cloned().collect();
        let mut packer = Packer { waiting, compression: self.hidden.compression, ..Packer::new(next) };
        let is_in_place =
            producer.write(std::iter::from_fn(|| packer.pack()).collect(), marker_offset).await?;
        self.aborting = Some(producer);
        Ok(is_in_place)
    }

    fn unreadable(&self, error: &protocol::batch::BatchError) -> String {
        format!("cannot read {}-{} in this cluster: {error}", self.key.0, self.key.1)
    }
}

/// The end offset of the source. Fails if the local log does not continue there.
pub(super) async fn common_end(here: &Cluster, there: &Cluster, key: &NamedPartition) -> Result<i64, String> {
    let name = format!("{}-{}", key.0, key.1);
    let (start, end) = (offset(here, key, EARLIEST).await?, offset(here, key, LATEST).await?);
    let (source_start, sent) = (offset(there, key, EARLIEST).await?, offset(there, key, LATEST).await?);
    if sent > end {
        return Err(format!(
            "{name} has records from offset {end} at the source that this cluster lacks: a producer is writing to the source"
        ));
    }
    if sent < start {
        return Err(format!(
            "{name} cannot be rolled back: offsets {sent} to {} were deleted in this cluster, and the source does not have them",
            start - 1
        ));
    }
    if let Some(offset) = last_difference(here, there, key, start.max(source_start)..sent).await? {
        return Err(format!(
            "{name} has a different record at offset {offset} at the source: a producer has written to the source since the cutover"
        ));
    }
    Ok(sent)
}

async fn offset(cluster: &Cluster, key: &NamedPartition, time: i64) -> Result<i64, String> {
    cluster.offset_for(&key.0, key.1, time).await.map_err(to_message)
}

/// Waits until the source has ended the transactions that the cutover aborted in this cluster.
async fn await_old_transactions(
    here: &Cluster,
    source: &Client,
    key: &NamedPartition,
    deadline: &Deadline,
) -> Result<(), String> {
    let there = &source.cluster;
    loop {
        let end = offset(there, key, LATEST).await?;
        let stable = there.fetch(&key.0, key.1, end, STABLE).await.map_err(to_message)?.last_stable_offset;
        if !(0..end).contains(&stable) {
            return Ok(());
        }
        let Some((open, _)) = record_at(there, key, stable).await? else { return Ok(()) };
        let own = record_at(here, key, stable).await.ok().flatten();
        if own.is_some_and(|(own, _)| own.header.producer_id != open.header.producer_id) {
            // An interrupted rollback left it open. The next `AbortingProducer` aborts it.
            return Ok(());
        }
        if !deadline.pause(source.host.clock(), Duration::from_millis(100)).await {
            return Err(format!(
                "a transaction of producer {} is still open on {}-{} at the source; retry after the \
                 source has aborted it (transaction.timeout.ms)",
                open.header.producer_id.0, key.0, key.1
            ));
        }
    }
}

/// Compares the markers at the end of the source, and the record before them. Each transaction that was open at the
/// cutover has its own marker, and any of them may be a commit.
async fn last_difference(
    here: &Cluster,
    there: &Cluster,
    key: &NamedPartition,
    offsets: Range<i64>,
) -> Result<Option<i64>, String> {
    for offset in offsets.rev() {
        let Some(other) = record_at(there, key, offset).await? else { break };
        let is_marker = other.0.header.is_control();
        if !matches_local(here, there, key, other).await? {
            return Ok(Some(offset));
        }
        if !is_marker {
            break;
        }
    }
    Ok(None)
}

/// Whether a record of the source is the local record at its offset, or its replacement.
async fn matches_local(
    here: &Cluster,
    there: &Cluster,
    key: &NamedPartition,
    (other_batch, other): (Batch, Record),
) -> Result<bool, String> {
    let offset = other.offset.0;
    let Some((own_batch, own)) = record_at(here, key, offset).await? else {
        // A record that compaction removed in one cluster cannot be compared.
        return Ok(true);
    };
    let is_same = |record: &Record| record.key == other.key && record.value == other.value;
    Ok(match (is_commit(&own_batch), is_commit(&other_batch)) {
        (_, Some(false)) if own_batch.header.producer_id != other_batch.header.producer_id => {
            own_batch.header.is_transactional()
        }
        (own, other @ Some(_)) => own == other,
        // A marker after a gap is filled with the same record as the gap.
        (Some(_), None) => {
            offset > 0 && record_at(there, key, offset - 1).await?.is_none_or(|(_, before)| is_same(&before))
        }
        (None, None) => is_same(&own),
    })
}

/// Returns a record with its batch, or `None` if compaction removed it.
async fn record_at(
    cluster: &Cluster,
    key: &NamedPartition,
    offset: i64,
) -> Result<Option<(Batch, Record)>, String> {
    let fetched =
        cluster.fetch_existing(&key.0, key.1, offset, FetchOptions::default()).await.map_err(to_message)?;
    for batch in batches(fetched.records.to_bytes().unwrap_or_default()).map_while(Result::ok) {
        let records = batch.records(bounds::DECOMPRESSED_BATCH_BYTES_MAX).map_err(|e| e.to_string())?;
        let found = records.map_while(Result::ok).find(|record| record.offset.0 >= offset);
        if let Some(record) = found {
            return Ok((record.offset.0 == offset).then_some((batch, record)));
        }
    }
    Ok(None)
}

/// Packs pending records into batches without offset gaps.
struct Packer {
    /// The offset of the next record that is packed.
    next: i64,
    waiting: VecDeque<Record>,
    /// The size of their original batches.
    bytes: usize,
    compression: Compression,
}

impl Packer {
    fn new(next: i64) -> Packer {
        Packer { next, waiting: VecDeque::new(), bytes: 0, compression: Compression::None }
    }

    fn add(&mut self, batch: &Batch) -> Result<(), protocol::batch::BatchError> {
        self.compression = batch.header.compression()?;
        self.bytes += batch.size_bytes();
        for record in batch.records(bounds::DECOMPRESSED_BATCH_BYTES_MAX)? {
            let record = record?;
            if record.offset.0 >= self.next {
                self.waiting.push_back(record);
            }
        }
        Ok(())
    }

    /// Builds the next batch, or returns None if no record is pending.
    fn pack(&mut self) -> Option<Batch> {
        let options = BatchOptions { compression: self.compression, ..BatchOptions::default() };
        let mut packed = BatchBuilder::new(options);
        while packed.size_bytes() < PACKED_BYTES
            && let Some(record) = self.waiting.front()
        {
            packed.append(record.timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
            if record.offset.0 == self.next {
                self.waiting.pop_front();
            }
            self.next += 1;
        }
        if packed.is_empty() {
            self.bytes = 0;
            return None;
        }
        Some(packed.finish())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use protocol::ids::Offset;

    use super::*;

    fn batch(base: i64, records: &[(i64, &str)]) -> Batch {
        let mut batch = BatchBuilder::new(BatchOptions { base_offset: Offset(base), ..Default::default() });
        for (offset, key) in records {
            batch.append_at(Offset(*offset), 7, Some(key.as_bytes()), Some(b"v"), &[]);
        }
        batch.finish()
    }

    #[test]
    fn compaction_gaps_are_filled_with_the_next_record() {
        let mut packer = Packer::new(11);
        packer.add(&batch(10, &[(10, "there already"), (12, "b")])).expect("a batch");
        packer.add(&batch(13, &[(15, "c")])).expect("a batch");
        let packed = packer.pack().expect("they wait");
        let keys: Vec<_> = packed.records(1000).expect("plain").map(|r| r.expect("whole").key).collect();
        assert_eq!(keys, ["b", "b", "c", "c", "c"].map(|key| Some(Bytes::from_static(key.as_bytes()))));
        assert!(is_whole(&packed.header) && packer.pack().is_none());
        assert_eq!((packer.next, packer.bytes), (16, 0));
    }

    #[test]
    fn a_wide_gap_is_filled_by_batches_within_the_size_limit() {
        let mut packer = Packer::new(0);
        packer.add(&batch(0, &[(99_999, "k")])).expect("a batch");
        let (mut count, mut largest) = (0, 0);
        while let Some(packed) = packer.pack() {
            count += packed.header.record_count;
            largest = largest.max(packed.size_bytes());
        }
        assert_eq!(count, 100_000);
        assert!(largest < PACKED_BYTES + 100, "{largest}");
    }
}
