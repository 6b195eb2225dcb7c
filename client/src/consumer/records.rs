//! Decodes the records of a fetch response as a consumer sees them.

use protocol::batch::{
    Batch, BatchError, BatchHeader, Compression, Record, RecordIter, TimestampType, batches, decompress,
};
use protocol::bounds::DECOMPRESSED_BATCH_BYTES_MAX;
use wire::client::{Fetched, NamedPartition};

use super::epochs::Epochs;
use super::pieces::{Piece, pieces};
use crate::{ClientError, ErrorKind};

/// The aborted transactions of a fetch response, as producer id and first offset.
#[derive(Clone, Debug, Default)]
pub struct Aborted(pub Vec<(i64, i64)>);

impl Aborted {
    fn of(fetched: &Fetched, read_committed: bool) -> Aborted {
        Aborted(if read_committed { fetched.aborted.clone() } else { Vec::new() })
    }

    /// Whether a batch is a marker or belongs to an aborted transaction. Batches must be passed in order.
    pub fn hides(&mut self, header: &BatchHeader) -> bool {
        let first = header.base_offset.0;
        let index = self.0.iter().position(|(id, from)| *id == header.producer_id.0 && *from <= first);
        if header.is_control() {
            // A marker ends the transaction that began before it.
            if let Some(index) = index {
                self.0.remove(index);
            }
            return true;
        }
        header.is_transactional() && index.is_some()
    }
}

/// The batches without markers and aborted transactions, and the offset after the last whole batch. The caller must
/// check the CRCs of the batches that it uses.
pub fn data_batches(
    fetched: &Fetched,
    read_committed: bool,
) -> Result<(Vec<Batch>, Option<i64>), BatchError> {
    let mut aborted = Aborted::of(fetched, read_committed);
    let mut found = Vec::new();
    let mut end = None;
    for batch in batches(fetched.records.to_bytes().unwrap_or_default()) {
        let batch = batch?;
        end = end.max(Some(batch.header.next_offset().0));
        if batch.header.is_control() {
            batch.check_crc()?;
        }
        if !aborted.hides(&batch.header) {
            found.push(batch);
        }
    }
    Ok((found, end))
}

/// The batches of one partition from one fetch, still compressed.
#[derive(Debug)]
pub struct Batches {
    /// The first piece may start before this offset.
    pub fetch_offset: i64,
    pub pieces: Vec<Piece>,
    /// The markers and the batches of aborted transactions, which `pieces` omits.
    pub hidden: Vec<BatchHeader>,
    /// The size of all batches, including hidden ones.
    pub size_bytes: usize,
    /// The offset after the last batch, including hidden ones.
    pub(super) end_offset: i64,
    /// The leader epoch of that batch, or -1.
    end_epoch: i32,
}

impl Batches {
    /// Checks the CRCs, and adds the leader epochs to `epochs`. Returns None if no whole batch reaches `fetch_offset`.
    /// A damaged batch is an error only if no intact one precedes it, so the next fetch reports it.
    pub(super) fn new(
        fetch_offset: i64,
        fetched: &Fetched,
        read_committed: bool,
        epochs: &mut Epochs,
    ) -> Result<Option<Batches>, BatchError> {
        let mut aborted = Aborted::of(fetched, read_committed);
        let mut found = Batches {
            fetch_offset,
            pieces: Vec::new(),
            hidden: Vec::new(),
            size_bytes: 0,
            end_offset: fetch_offset,
            end_epoch: -1,
        };
        for piece in pieces(fetched.records.to_bytes().unwrap_or_default()) {
            let piece = match piece {
                Err(_) if found.end_offset > fetch_offset => break,
                piece => piece?,
            };
            let hidden = piece.header().filter(|header| aborted.hides(header)).copied();
            if piece.next_offset() <= found.end_offset {
                continue;
            }
            found.size_bytes += piece.size_bytes();
            found.end_offset = piece.next_offset();
            found.end_epoch = piece.header().map_or(-1, |header| header.leader_epoch.0);
            epochs.note(found.end_epoch, found.end_offset);
            match hidden {
                Some(header) => found.hidden.push(header),
                None => found.pieces.push(piece),
            }
        }
        Ok((found.end_offset > fetch_offset).then_some(found))
    }
}

/// The offset for an error of `Batches::new`. Compaction may have left a gap between `fetch_offset` and the batch.
pub(super) fn damaged_offset(fetch_offset: i64, fetched: &Fetched) -> i64 {
    let first = Batch::read(&fetched.records.to_bytes().unwrap_or_default());
    first.map_or(fetch_offset, |batch| batch.header.base_offset.0.max(fetch_offset))
}

/// The records of one partition from one fetch. The iterator decompresses one batch at a time, and ends after an error.
/// To read the remaining records again, seek to `next_offset`.
#[derive(Debug)]
pub struct PartitionRecords {
    pub partition: NamedPartition,
    pieces: std::vec::IntoIter<Piece>,
    current: Option<RecordIter>,
    decompressed_bytes: usize,
    /// The rest of a legacy message, in place of `current`.
    old_records: std::vec::IntoIter<Record>,
    fetch_offset: i64,
    next_offset: i64,
    /// The item that `next_offset` has read ahead.
    peeked: Option<Result<Record, ClientError>>,
    has_failed: bool,
    /// That of the record that the iterator has returned last.
    pub timestamp_type: TimestampType,
    /// The offset after the last batch, including hidden ones.
    pub(super) end_offset: i64,
    /// The leader epoch of that batch.
    pub(super) end_epoch: i32,
    pub(super) size_bytes: usize,
}

impl PartitionRecords {
    /// See `Batches::new`.
    pub(super) fn new(
        partition: &NamedPartition,
        fetch_offset: i64,
        fetched: &Fetched,
        read_committed: bool,
        epochs: &mut Epochs,
    ) -> Result<Option<PartitionRecords>, ClientError> {
        let batches = Batches::new(fetch_offset, fetched, read_committed, epochs);
        let damaged = |error| corrupt(partition, damaged_offset(fetch_offset, fetched), &error);
        let Some(batches) = batches.map_err(damaged)? else {
            return Ok(None);
        };
        Ok(Some(PartitionRecords {
            partition: partition.clone(),
            pieces: batches.pieces.into_iter(),
            current: None,
            decompressed_bytes: 0,
            old_records: Vec::new().into_iter(),
            fetch_offset,
            next_offset: fetch_offset,
            peeked: None,
            has_failed: false,
            timestamp_type: TimestampType::CreateTime,
            end_offset: batches.end_offset,
            end_epoch: batches.end_epoch,
            size_bytes: fetched.records.len() as usize,
        }))
    }

    /// The size of the fetched batches, and of the one that is decompressed.
    pub fn memory_bytes(&self) -> usize {
        self.size_bytes + self.decompressed_bytes
    }

    /// The offset to commit after the records returned so far. It also passes the hidden batches that follow them.
    pub fn next_offset(&mut self) -> i64 {
        self.peeked = self.next();
        match &self.peeked {
            Some(Ok(record)) => record.offset.0,
            _ => self.next_offset,
        }
    }

    fn next_record(&mut self) -> Result<Option<Record>, BatchError> {
        loop {
            while let Some(record) = self.next_in_piece() {
                let record = record?;
                // The first batch may start before the requested offset.
                if record.offset.0 >= self.fetch_offset {
                    self.next_offset = record.offset.0.saturating_add(1);
                    return Ok(Some(record));
                }
            }
            self.current = None;
            match self.pieces.next() {
                Some(Piece::Batch(mut batch)) => {
                    self.next_offset = self.next_offset.max(batch.header.base_offset.0);
                    self.timestamp_type = batch.header.attributes.timestamp_type();
                    self.decompressed_bytes = decompress_in_place(&mut batch)?;
                    self.current = Some(batch.records(DECOMPRESSED_BATCH_BYTES_MAX)?);
                }
                Some(Piece::Old(old)) => self.old_records = old.into_records()?.into_iter(),
                None => {
                    self.next_offset = self.end_offset;
                    return Ok(None);
                }
            }
        }
    }

    fn next_in_piece(&mut self) -> Option<Result<Record, BatchError>> {
        match &mut self.current {
            Some(records) => records.next(),
            None => self.old_records.next().map(Ok),
        }
    }
}

/// Returns the bytes that this has allocated.
fn decompress_in_place(batch: &mut Batch) -> Result<usize, BatchError> {
    let compression = batch.header.compression()?;
    if compression == Compression::None {
        return Ok(0);
    }
    batch.payload = decompress(compression, &batch.payload, DECOMPRESSED_BATCH_BYTES_MAX)?.into();
    batch.header.attributes = batch.header.attributes.with_compression(Compression::None);
    Ok(batch.payload.len())
}

impl Iterator for PartitionRecords {
    type Item = Result<Record, ClientError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.peeked.is_some() || self.has_failed {
            return self.peeked.take();
        }
        match self.next_record() {
            Ok(record) => record.map(Ok),
            Err(error) => {
                self.has_failed = true;
                Some(Err(corrupt(&self.partition, self.next_offset, &error)))
            }
        }
    }
}

fn corrupt((topic, index): &NamedPartition, offset: i64, error: &BatchError) -> ClientError {
    ClientError::local(
        ErrorKind::Corrupt,
        format!("{topic}-{index}"),
        format!("{topic}-{index} at {offset}: {error}"),
    )
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use protocol::Str;
    use protocol::batch::{BatchBuilder, BatchOptions};
    use protocol::ids::{LeaderEpoch, Offset, ProducerId};

    use super::*;
    use crate::consumer::old_records::tests::message;

    /// Producer 7 aborts offsets 0 and 1, commits 3 and 4, and aborts 6. Offsets 2, 5 and 7 are its markers.
    fn log() -> Vec<u8> {
        let mut bytes = Vec::new();
        for (offset, count, control) in
            [(0, 2, false), (2, 1, true), (3, 2, false), (5, 1, true), (6, 1, false), (7, 1, true)]
        {
            let mut batch = BatchBuilder::new(BatchOptions {
                base_offset: Offset(offset),
                leader_epoch: LeaderEpoch(4),
                transactional: true,
                control,
                producer_id: ProducerId(7),
                ..BatchOptions::default()
            });
            for _ in 0..count {
                batch.append(0, None, Some(b"x"), &[]);
            }
            bytes.extend(batch.finish().to_bytes());
        }
        bytes
    }

    fn read(
        bytes: Vec<u8>,
        from: i64,
        read_committed: bool,
    ) -> Result<Option<PartitionRecords>, ClientError> {
        let fetched = Fetched {
            records: Bytes::from(bytes).into(),
            aborted: vec![(7, 0), (7, 6)],
            ..Fetched::default()
        };
        PartitionRecords::new(&(Str::from("t"), 0), from, &fetched, read_committed, &mut Epochs::default())
    }

    #[test]
    fn markers_aborted_records_and_records_before_the_position_are_hidden() {
        for (from, read_committed, expected) in
            [(0, true, &[3, 4][..]), (4, true, &[4]), (1, false, &[1, 3, 4, 6])]
        {
            let mut records = read(log(), from, read_committed).unwrap().unwrap();
            let offsets: Vec<i64> = records.by_ref().map(|record| record.unwrap().offset.0).collect();
            assert_eq!(offsets, expected);
            assert_eq!((records.next_offset(), records.end_epoch), (8, 4));
        }
    }

    #[test]
    fn the_offset_to_commit_passes_hidden_batches_but_no_record() {
        let mut records = read(log(), 0, true).unwrap().unwrap();
        for expected in [3, 4] {
            assert_eq!([records.next_offset(), records.next_offset()], [expected; 2]);
            assert_eq!(records.next().unwrap().unwrap().offset.0, expected);
        }
        assert_eq!(records.next_offset(), 8);
    }

    #[test]
    fn legacy_messages_may_precede_and_follow_batches() {
        let old = |offset| message(offset, 1, 0, 5, (None, Some(b"old")));
        let mut batch = BatchBuilder::new(BatchOptions { base_offset: Offset(2), ..BatchOptions::default() });
        batch.append(0, None, Some(b"new"), &[]);
        let log = [old(0), old(1), batch.finish().to_bytes().to_vec(), old(3)].concat();
        let mut records = read(log, 1, false).unwrap().unwrap();
        let offsets: Vec<i64> = records.by_ref().map(|record| record.unwrap().offset.0).collect();
        assert_eq!((offsets, records.next_offset()), (vec![1, 2, 3], 4));
    }

    #[test]
    fn intact_batches_are_returned_before_the_error_of_a_damaged_one() {
        let batch = |offset| {
            let mut batch =
                BatchBuilder::new(BatchOptions { base_offset: Offset(offset), ..BatchOptions::default() });
            batch.append(0, None, Some(b"x"), &[]);
            batch.finish().to_bytes().to_vec()
        };
        let mut damaged = batch(5);
        damaged[65] ^= 1;
        let log = [batch(0), batch(1), damaged.clone(), batch(6)].concat();
        let mut records = read(log, 0, false).unwrap().unwrap();
        let offsets: Vec<i64> = records.by_ref().map(|record| record.unwrap().offset.0).collect();
        assert_eq!((offsets, records.next_offset()), (vec![0, 1], 2));
        let error = read([damaged, batch(6)].concat(), 2, false).unwrap_err();
        assert!(error.to_string().starts_with("t-0 at 5: "), "{error}");
    }

    #[test]
    fn a_partial_batch_is_ignored_and_a_damaged_one_is_an_error() {
        assert!(read(log()[..30].to_vec(), 0, false).unwrap().is_none());
        let mut damaged = log();
        damaged[65] ^= 1;
        let error = read(damaged, 0, false).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Corrupt);
        assert!(error.to_string().starts_with("t-0 at 0: "), "{error}");
    }
}
