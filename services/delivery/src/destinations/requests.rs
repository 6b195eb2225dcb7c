//! Divides a batch into HTTP requests, and remembers which are done while the runner repeats the batch.
//!
//! **Invariant:** records leave the queue only after a response, so a write may be cancelled at any time. Only one
//! request's records are encoded at a time.

use std::io::Write;

use bytes::Bytes;
use flate2::write::GzEncoder;
use rows::RowError;

use super::payload::batch_id;
use crate::batch::{Batch, Record, share_thread};
use crate::destination::Rejection;
use crate::options::{Options, SettingError};

/// As in Firehose.
const RECORDS_MAX: u64 = 10_000;
const BYTES_MAX: u64 = 64 << 20;
const BYTES_MIN: u64 = 1024;
/// Room for what a body contains around its records.
const ENVELOPE_BYTES: usize = 128;

/// An encoded record.
pub(super) struct Item {
    /// In `Batch::records`.
    pub(super) index: usize,
    pub(super) bytes: Vec<u8>,
}

/// The settings `request.records.max`, `request.bytes.max` and `compression`, and the state of the current batch.
pub(super) struct Requests {
    records_max: usize,
    bytes_max: usize,
    is_compressed: bool,
    progress: Progress,
}

#[derive(Default)]
struct Progress {
    /// The id of the batch and the number of its records, which compaction may reduce.
    batch: Option<(u128, usize)>,
    /// The first record that is not encoded yet.
    next: usize,
    /// The last request is the current one. None is empty.
    queue: Vec<Vec<Item>>,
    rejections: Vec<Rejection>,
}

impl Requests {
    /// The arguments are the defaults.
    pub(super) fn new(
        records_max: u64,
        bytes_max: u64,
        options: &mut Options,
    ) -> Result<Requests, SettingError> {
        Ok(Requests {
            records_max: options.limit("request.records.max", 1, RECORDS_MAX)?.unwrap_or(records_max)
                as usize,
            bytes_max: options.limit("request.bytes.max", BYTES_MIN, BYTES_MAX)?.unwrap_or(bytes_max)
                as usize,
            is_compressed: options.choice("compression", &[("none", false), ("gzip", true)])?,
            progress: Progress::default(),
        })
    }

    /// Continues where the last attempt at this batch ended. False if it starts at the first record.
    pub(super) fn resume(&mut self, batch: &Batch) -> bool {
        let id = Some((batch_id(&batch.plan), batch.records.len()));
        let is_same = self.progress.batch == id;
        if !is_same {
            self.progress = Progress { batch: id, ..Progress::default() };
        }
        is_same
    }

    /// Makes the next request the current one, unless that is unfinished. False at the end of the batch. `encode`
    /// returns false to skip a record.
    pub(super) async fn advance(
        &mut self,
        batch: &Batch,
        mut encode: impl FnMut(&Record, &mut Vec<u8>) -> Result<bool, RowError>,
    ) -> bool {
        let progress = &mut self.progress;
        if !progress.queue.is_empty() {
            return true;
        }
        let (mut items, mut size, mut bytes) = (Vec::new(), ENVELOPE_BYTES, Vec::new());
        // Cancellation is safe, because the progress changes only after the loop.
        let (mut index, mut rejections) = (progress.next, Vec::new());
        while let Some(record) = batch.records.get(index).filter(|_| items.len() < self.records_max) {
            share_thread(index).await;
            bytes.clear();
            match encode(record, &mut bytes) {
                Ok(false) => {}
                Ok(true) if size + bytes.len() < self.bytes_max => {
                    size += bytes.len() + 1;
                    items.push(Item { index, bytes: bytes.clone() });
                }
                Ok(true) if ENVELOPE_BYTES + bytes.len() < self.bytes_max => break,
                Ok(true) => {
                    let reason =
                        format!("the encoded record has {} bytes: raise request.bytes.max", bytes.len());
                    rejections.push(Rejection { index, reason });
                }
                Err(RowError(reason)) => rejections.push(Rejection { index, reason }),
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
        if !self.is_compressed {
            return body.into();
        }
        headers.push(("content-encoding", "gzip"));
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(&body).and_then(|()| encoder.finish()).expect("a vector accepts every write").into()
    }

    /// Ends the current request.
    pub(super) fn take(&mut self) -> Vec<Item> {
        self.progress.queue.pop().unwrap_or_default()
    }

    /// Makes these records the current request.
    pub(super) fn repeat(&mut self, items: Vec<Item>) {
        self.progress.queue.extend(Some(items).filter(|items| !items.is_empty()));
    }

    pub(super) fn reject(&mut self, index: usize, reason: String) {
        self.progress.rejections.push(Rejection { index, reason });
    }

    /// The server has rejected the current request because of its content. A single record becomes a dead letter. Other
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

    /// Forgets the batch, and returns its rejections.
    pub(super) fn finish(&mut self) -> Vec<Rejection> {
        let mut rejections = std::mem::take(&mut self.progress).rejections;
        rejections.sort_by_key(|rejection| rejection.index);
        rejections
    }
}
