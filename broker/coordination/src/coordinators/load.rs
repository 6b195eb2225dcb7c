//! Loads a shard by replaying its whole log, batch by batch.

use std::sync::Arc;

use coordinator::{Entry, Machine};
use host::Host;
use protocol::batch::{Batch, batches};
use protocol::batch::{ControlRecord, ControlRecordType};
use protocol::bounds;
use protocol::ids::Offset;
use replica::partition::{Partition, ReplayError};

use super::newest_entries::NewestEntries;

/// Why a shard's log cannot be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum ShardLoadError {
    #[error(transparent)]
    Read(#[from] ReplayError),
    #[error("failed to decode a batch: {0}")]
    Batch(#[from] protocol::batch::BatchError),
    #[error("failed to decode a control record: {0}")]
    Control(#[from] protocol::DecodeError),
}

impl ShardLoadError {
    /// Whether the disk has failed.
    pub(super) fn is_failure(&self) -> bool {
        match self {
            ShardLoadError::Read(
                ReplayError::Io(error) | ReplayError::Read(storage::ReadError::Io(error)),
            ) => !host::is_transient(error) && storage::Damage::of(error).is_none(),
            _ => false,
        }
    }
}

/// Replays the log and returns its end offset. Each read takes `buffer_bytes`, but at least one batch.
pub(super) async fn replay_log(
    host: &Host,
    partition: &Arc<Partition>,
    machine: &mut impl Machine,
    buffer_bytes: u64,
) -> Result<Offset, ShardLoadError> {
    let mut position = partition.offsets().log_start;
    let mut replay = Replay { machine, unread: NewestEntries::new(host), complete_since_ms: 0 };
    loop {
        let bytes = partition.replay_from(position, buffer_bytes).await?;
        let before = position;
        // The last batch may be incomplete. The next read returns all of it.
        for batch in batches(bytes) {
            let batch = batch?;
            let header = &batch.header;
            if header.base_offset > position || header.record_count <= header.last_offset_delta {
                replay.complete_since_ms = header.max_timestamp;
            }
            if header.last_offset() >= position {
                replay.batch(&batch)?;
            }
            position = position.max(batch.header.next_offset());
        }
        if position == before {
            replay.read();
            return Ok(position);
        }
    }
}

struct Replay<'a, M> {
    machine: &'a mut M,
    /// Entries that are held back from the machine, because later entries may overwrite them.
    unread: NewestEntries,
    /// The time of the latest batch in or before which compaction has removed entries.
    complete_since_ms: i64,
}

impl<M: Machine> Replay<'_, M> {
    fn batch(&mut self, batch: &Batch) -> Result<(), ShardLoadError> {
        let header = &batch.header;
        if header.is_control() {
            return self.markers(batch);
        }
        let transaction = header.is_transactional().then_some(header.producer_id.0);
        for record in batch.records(bounds::DECOMPRESSED_BATCH_BYTES_MAX)? {
            let record = record?;
            // Kafka writes no records without a key.
            let Some(key) = record.key else { continue };
            if M::overwrites(&key) && record.value.is_some() {
                self.machine.note_write(&key, header.max_timestamp, self.complete_since_ms);
            }
            // A transactional entry or a tombstone keeps its place, because its effect depends on the order.
            if M::overwrites(&key)
                && transaction.is_none()
                && let Some(value) = &record.value
            {
                self.unread.put(&key, value);
                continue;
            }
            self.read();
            self.machine.replay(&Entry { key, value: record.value }, transaction);
        }
        Ok(())
    }

    /// Replays the transaction markers of a control batch.
    fn markers(&mut self, batch: &Batch) -> Result<(), ShardLoadError> {
        self.read();
        for record in batch.records(bounds::DECOMPRESSED_BATCH_BYTES_MAX)? {
            let kind = ControlRecord::read(&record?)?.map(|control| control.kind());
            let producer_id = batch.header.producer_id.0;
            match kind {
                Some(ControlRecordType::Commit) => self.machine.replay_end_of_transaction(producer_id, true),
                Some(ControlRecordType::Abort) => self.machine.replay_end_of_transaction(producer_id, false),
                _ => {}
            }
        }
        Ok(())
    }

    /// Replays the entries that were held back.
    fn read(&mut self) {
        for entry in self.unread.take() {
            self.machine.replay(&entry, None);
        }
    }
}

#[cfg(test)]
mod tests {
    use coordinator::{Effects, Moment};
    use metadata::Image;
    use protocol::batch::{BatchBuilder, BatchOptions, end_transaction_batch};
    use protocol::ids::ProducerId;
    use protocol::{DecodeError, InternalTopic};

    use super::*;

    /// Records the replayed entries. Upper-case keys do not overwrite.
    #[derive(Default)]
    struct Notes(Vec<String>);

    impl Machine for Notes {
        type Operation = ();
        type Action = std::convert::Infallible;

        const TOPIC: InternalTopic = InternalTopic::ConsumerOffsets;

        fn may_wait((): &()) -> bool {
            false
        }

        fn set_image(&mut self, _: Arc<Image>) {}
        fn perform(&mut self, _: Moment, (): (), _: &mut Effects) {}
        fn expire(&mut self, _: Moment, _: &mut Effects) {}
        fn next_deadline_ms(&self) -> Option<i64> {
            None
        }

        fn overwrites(key: &[u8]) -> bool {
            key.is_ascii() && key.to_ascii_lowercase() == key
        }

        fn replay(&mut self, entry: &Entry, transaction: Option<i64>) {
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            let value = entry.value.as_deref().map_or_else(|| "gone".to_owned(), text);
            let within = transaction.map(|producer| format!(" by {producer}")).unwrap_or_default();
            self.0.push(format!("{}={value}{within}", text(&entry.key)));
        }

        fn replay_end_of_transaction(&mut self, producer_id: i64, is_commit: bool) {
            self.0.push(format!("{producer_id} {}", if is_commit { "commits" } else { "aborts" }));
        }

        fn take_unreadable(&mut self) -> Vec<DecodeError> {
            Vec::new()
        }

        fn loaded(&mut self, _: Moment, _: &mut Effects) {}
    }

    /// `key=value` for each record, without a value a tombstone.
    fn written(records: &str, producer_id: ProducerId) -> Batch {
        let transactional = producer_id != ProducerId::NONE;
        let mut batch =
            BatchBuilder::new(BatchOptions { transactional, producer_id, ..BatchOptions::default() });
        for record in records.split(' ') {
            let (key, value) =
                record.split_once('=').map_or((record, None), |(key, value)| (key, Some(value)));
            batch.append(0, Some(key.as_bytes()), value.map(str::as_bytes), &[]);
        }
        batch.finish()
    }

    #[tokio::test]
    async fn replay_skips_overwritten_entries_and_keeps_the_order_of_the_others() {
        let mut notes = Notes::default();
        let host = host::real::host();
        let mut replay =
            Replay { machine: &mut notes, unread: NewestEntries::new(&host), complete_since_ms: 0 };
        let (no_producer, seven) = (ProducerId::NONE, ProducerId(7));
        let log = [
            written("b=1 a=1 b=22 c=1 c", no_producer),
            written("b=3 G=1 a=2", no_producer),
            written("a=9", seven),
            written("a=4", no_producer),
            end_transaction_batch(true, seven, 0, 0, 0),
            written("a=5 a=6", no_producer),
        ];
        for batch in &log {
            replay.batch(batch).expect("it is well-formed");
        }
        replay.read();
        let seen =
            ["a=1", "b=22", "c=1", "c=gone", "b=3", "G=1", "a=2", "a=9 by 7", "a=4", "7 commits", "a=6"];
        assert_eq!(notes.0, seen);
    }
}
