//! Finding records by their timestamps, for ListOffsets.

use std::io;

use host::Fs;
use protocol::batch::{Batch, BatchError, check_record_sizes};
use protocol::bounds::DECOMPRESSED_BATCH_BYTES_MAX;
use protocol::ids::Offset;

use super::Log;
use crate::scan::Located;

/// A record found by its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundTimestamp {
    pub timestamp: i64,
    pub offset: Offset,
    pub leader_epoch: Option<i32>,
}

impl Log {
    /// The first local record whose timestamp is at least `timestamp`.
    ///
    /// # Errors
    /// When the log cannot be read. Wraps `BatchError::RecordTooLarge` if a compressed record exceeds the limit.
    pub fn offset_of_timestamp(
        &mut self,
        fs: &Fs,
        timestamp: i64,
        record_bytes_max: usize,
    ) -> io::Result<Option<FoundTimestamp>> {
        let start = self.local_log_start_offset;
        for at in 0..self.segments.len() {
            let is_active = at + 1 == self.segments.len();
            let segment = &mut self.segments[at];
            if segment.max_timestamp(fs)?.is_none_or(|(t, _)| t < timestamp)
                && !segment.may_hide_timestamps(is_active)
            {
                continue;
            }
            let mut from = start;
            while let Some(located) = self.segments[at].locate_timestamp(fs, timestamp, from)? {
                if let Some(found) = self
                    .first_record(fs, at, &located, record_bytes_max, |t, o| t >= timestamp && o >= start)?
                {
                    return Ok(Some(found));
                }
                // The matching records in this batch are below the log start.
                from = located.header.next_offset().0;
            }
        }
        Ok(None)
    }

    /// The local record with the largest timestamp; the earliest of several.
    ///
    /// # Errors
    /// When the log cannot be read. Wraps `BatchError::RecordTooLarge` if a compressed record exceeds the limit.
    pub fn max_timestamp(&mut self, fs: &Fs, record_bytes_max: usize) -> io::Result<Option<FoundTimestamp>> {
        let start = self.log_start_offset;
        let mut best: Option<(i64, i64, usize)> = None;
        for (at, segment) in self.segments.iter_mut().enumerate() {
            let mut max = segment.max_timestamp(fs)?;
            if max.is_some_and(|(_, offset)| offset < start) {
                // The record is below the log start. This can happen only in the first segment.
                max = segment.max_timestamp_from(fs, start)?;
            }
            if let Some((timestamp, offset)) = max
                && best.is_none_or(|(t, ..)| timestamp > t)
            {
                best = Some((timestamp, offset, at));
            }
        }
        let Some((timestamp, offset, at)) = best else { return Ok(None) };
        match self.segments[at].locate(fs, offset)? {
            Some(located) => self.first_record(fs, at, &located, record_bytes_max, |t, _| t == timestamp),
            None => Ok(None),
        }
    }

    fn first_record(
        &mut self,
        fs: &Fs,
        at: usize,
        located: &Located,
        record_bytes_max: usize,
        fits: impl Fn(i64, i64) -> bool,
    ) -> io::Result<Option<FoundTimestamp>> {
        self.segments[at]
            .require_intact(fs, located.header.last_offset().0..located.header.next_offset().0)?;
        let bytes = self.segments[at].read_batch(fs, located)?;
        let found = Batch::read(&bytes).and_then(|batch| first_record(&batch, record_bytes_max, fits));
        found.map_err(|error| match error {
            BatchError::RecordTooLarge { .. } => io::Error::new(io::ErrorKind::InvalidData, error),
            error => io::Error::new(io::ErrorKind::InvalidData, format!("{}: {error}", self.dir.display())),
        })
    }
}

/// The first record of a batch whose timestamp and offset satisfy `fits`.
///
/// # Errors
/// When the batch is malformed, or a compressed record exceeds the limit.
pub fn first_record(
    batch: &Batch,
    record_bytes_max: usize,
    mut fits: impl FnMut(i64, i64) -> bool,
) -> Result<Option<FoundTimestamp>, BatchError> {
    check_record_sizes(&batch.header, &batch.payload, record_bytes_max)?;
    for record in batch.records(DECOMPRESSED_BATCH_BYTES_MAX)? {
        let record = record?;
        if fits(record.timestamp, record.offset.0) {
            let leader_epoch = Some(batch.header.leader_epoch.0).filter(|e| *e >= 0);
            return Ok(Some(FoundTimestamp {
                timestamp: record.timestamp,
                offset: record.offset,
                leader_epoch,
            }));
        }
    }
    Ok(None)
}
