//! Divides a batch into HTTP requests, and remembers which are done while the runner repeats the batch.
//!
//! **Invariant:** records leave the queue only after a response, so a write may be cancelled at any time. Only one
//! request's records are encoded at a time.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use protocol::batch::{Compression, compress};
use rows::RowError;

use super::payload::batch_id;
use crate::batch::{Batch, Record, share_thread};
use crate::destination::{Failure, Forecast, Rejection};
use crate::options::{Choice, Number, Options, SettingError, settings};

settings! { SETTINGS;
    RECORDS_MAX: Number = Number(1..=10_000), "request.records.max", Output,
        "The most records in a request. The default is 500 for webhooks, 2,000 for OpenSearch and 10,000 for Splunk.";
    BYTES_MAX: Number = Number(1024..=64 << 20), "request.bytes.max", Output,
        "The largest request, before compression. A larger record is rejected. The default is 4 MiB for webhooks, \
         8 MiB for OpenSearch and 1,000,000 for Splunk.";
    IS_COMPRESSED: Choice<bool> = Choice(&[("none", false), ("gzip", true)]), "compression" = "none", Output,
        "The compression of requests.";
}

/// Room for what a body contains around its records.
const ENVELOPE_BYTES: usize = 128;

/// Appends what a request contains for the record. False if the record is skipped.
pub(super) type Encode = Arc<dyn Fn(&Batch, &Record, &mut Vec<u8>) -> Result<bool, RowError> + Send + Sync>;

/// An encoded record.
pub(super) struct Item {
    /// In `Batch::records`.
    pub(super) index: usize,
    pub(super) bytes: Vec<u8>,
}

/// The size and the encoding of requests.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) records_max: usize,
    /// For the records, each with one byte that separates them.
    pub(super) bytes_max: usize,
    is_compressed: bool,
}

impl Limits {
    /// The numbers are the defaults.
    pub(super) fn new(
        records_max: u64,
        bytes_max: u64,
        options: &mut Options,
    ) -> Result<Limits, SettingError> {
        Ok(Limits {
            records_max: options.find(&RECORDS_MAX)?.unwrap_or(records_max) as usize,
            bytes_max: options.find(&BYTES_MAX)?.unwrap_or(bytes_max) as usize - ENVELOPE_BYTES,
            is_compressed: options.get(&IS_COMPRESSED)?,
        })
    }

    pub(super) fn check(&self, record: &[u8]) -> Result<(), RowError> {
        if record.len() >= self.bytes_max {
            return Err(RowError(format!(
                "the encoded record has {} bytes: raise request.bytes.max",
                record.len()
            )));
        }
        Ok(())
    }

    /// Adds the header for the encoding.
    pub(super) fn encode(&self, body: Vec<u8>, headers: &mut Vec<(&'static str, &str)>) -> Bytes {
        if !self.is_compressed {
            return body.into();
        }
        headers.push(("content-encoding", "gzip"));
        compress(Compression::Gzip, Some(1), &body).into()
    }
}

/// The state of the current batch.
pub(super) struct Requests {
    limits: Limits,
    separator_bytes: usize,
    encode: Encode,
    progress: Progress,
    /// By partition: the offset and the row at which the delivery has stopped. The runner repeats the whole record, but
    /// its earlier rows were sent.
    stops: BTreeMap<i32, (i64, u32)>,
}

#[derive(Default)]
struct Progress {
    /// The id of the batch and the number of its records, which compaction may reduce.
    batch: Option<(u128, usize)>,
    stops_at_rejection: bool,
    /// The first record that is not encoded yet.
    next: usize,
    /// The last request is the current one. None is empty.
    queue: Vec<Vec<Item>>,
    rejections: Vec<Rejection>,
}

impl Requests {
    pub(super) fn new(limits: Limits, separator_bytes: usize, encode: Encode) -> Requests {
        Requests { limits, separator_bytes, encode, progress: Progress::default(), stops: BTreeMap::new() }
    }

    /// Encodes the records, and sends nothing.
    pub(super) async fn preview(&self, batch: &Batch) -> Result<Forecast, Failure> {
        let mut trial = Requests::new(self.limits, self.separator_bytes, Arc::clone(&self.encode));
        while trial.advance(batch).await {
            trial.take();
        }
        let note = "no record was sent, so the server may reject further ones".to_owned();
        Ok(Forecast { columns: Vec::new(), rejections: trial.progress.rejections, notes: vec![note] })
    }

    /// Continues where the last attempt at this batch ended. False if it starts at the first record.
    pub(super) fn resume(&mut self, batch: &Batch) -> bool {
        let id = Some((batch_id(&batch.plan), batch.records.len()));
        let is_same = self.progress.batch == id;
        if !is_same {
            self.progress =
                Progress { batch: id, stops_at_rejection: batch.stops_at_rejection, ..Progress::default() };
        }
        is_same
    }

    /// Makes the next request the current one, unless that is unfinished. False at the end of the batch.
    pub(super) async fn advance(&mut self, batch: &Batch) -> bool {
        let progress = &mut self.progress;
        if !progress.queue.is_empty() {
            return true;
        }
        if progress.stops_at_rejection && !progress.rejections.is_empty() {
            return false;
        }
        let limits = self.limits;
        let mut items = Vec::new();
        let mut size = 0;
        let mut bytes = Vec::new();
        // Cancellation is safe, because the progress changes only after the loop.
        let mut index = progress.next;
        let mut rejections = Vec::new();
        while let Some(record) = batch.records.get(index).filter(|_| items.len() < limits.records_max) {
            share_thread(index).await;
            bytes.clear();
            let stop = self.stops.get(&record.partition).filter(|(offset, _)| *offset == record.offset);
            let was_sent = stop.is_some_and(|(_, end)| record.part().is_some_and(|row| row < *end));
            let encoded = if was_sent { Ok(false) } else { (self.encode)(batch, record, &mut bytes) };
            match encoded.and_then(|is_sent| limits.check(&bytes).map(|()| is_sent)) {
                Ok(false) => {}
                Ok(true) if size + bytes.len() >= limits.bytes_max => break,
                Ok(true) => {
                    size += bytes.len() + self.separator_bytes;
                    items.push(Item { index, bytes: bytes.clone() });
                }
                Err(RowError(reason)) => {
                    rejections.push(Rejection { index, reason });
                    if progress.stops_at_rejection {
                        break;
                    }
                }
            }
            index += 1;
        }
        progress.next = index;
        progress.rejections.append(&mut rejections);
        progress.queue.extend(Some(items).filter(|items| !items.is_empty()));
        !progress.queue.is_empty()
    }

    pub(super) fn current(&self) -> &[Item] {
        self.progress.queue.last().map_or(&[], Vec::as_slice)
    }

    /// The body of the current request. Adds the header for its encoding.
    pub(super) fn body(
        &self,
        [start, separator, end]: [&str; 3],
        headers: &mut Vec<(&'static str, &str)>,
    ) -> Bytes {
        let mut body = start.as_bytes().to_vec();
        for (at, item) in self.current().iter().enumerate() {
            body.extend_from_slice(if at == 0 { b"" } else { separator.as_bytes() });
            body.extend_from_slice(&item.bytes);
        }
        body.extend_from_slice(end.as_bytes());
        self.limits.encode(body, headers)
    }

    /// Ends the current request.
    pub(super) fn take(&mut self) -> Vec<Item> {
        self.progress.queue.pop().unwrap_or_default()
    }

    /// Makes these records the current request.
    fn repeat(&mut self, items: Vec<Item>) {
        self.progress.queue.extend(Some(items).filter(|items| !items.is_empty()));
    }

    fn reject(&mut self, index: usize, reason: String) {
        if self.progress.stops_at_rejection {
            // Both have only later records.
            self.progress.queue.clear();
            self.progress.rejections.clear();
        }
        self.progress.rejections.push(Rejection { index, reason });
    }

    /// False if there is no current request.
    pub(super) fn reject_current(&mut self, reason: &str) -> bool {
        let items = self.take();
        items.iter().for_each(|item| self.reject(item.index, reason.to_owned()));
        !items.is_empty()
    }

    /// The server has rejected the current request because of its content. A single record is rejected. Other
    /// requests are divided: around the record at `suspect`, or else in half.
    pub(super) fn divide(&mut self, suspect: Option<usize>, reason: String) {
        let mut items = self.take();
        if let [item] = &items[..] {
            return self.reject(item.index, reason);
        }
        let cuts = match suspect.filter(|at| *at < items.len()) {
            Some(at) => vec![at + 1, at, 0],
            None => vec![items.len() / 2, 0],
        };
        for cut in cuts {
            self.repeat(items.split_off(cut));
        }
    }

    /// Makes the next attempt start at the first record.
    pub(super) fn forget(&mut self) {
        self.progress = Progress::default();
    }

    /// Forgets the batch, and returns its rejections.
    pub(super) fn finish(&mut self, batch: &Batch) -> Vec<Rejection> {
        let mut rejections = std::mem::take(&mut self.progress).rejections;
        rejections.sort_by_key(|rejection| rejection.index);
        for partition in batch.plan.offsets.keys() {
            self.stops.remove(partition);
        }
        if let Some(first) = rejections.first().filter(|_| batch.stops_at_rejection) {
            let record = &batch.records[first.index];
            self.stops.extend(record.part().map(|row| (record.partition, (record.offset, row))));
        }
        rejections
    }
}
