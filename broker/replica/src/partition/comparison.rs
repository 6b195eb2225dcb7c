//! This replica's side of a comparison with its other copies: summaries of its committed batches, and the results of
//! earlier comparisons. `maintenance/comparison` does the comparing.

mod sums;

use std::io;
use std::ops::Range;
use std::sync::Arc;

use host::{Fs, Instant};
use protocol::batch::batches;
use protocol::ids::Offset;
use protocol::stored_batches::{DAMAGED, REPAIRED};
use storage::{Gap, Log, Read, ReadLimits};
use tokio::sync::watch;

use self::sums::Aborts;
pub use self::sums::{BatchSum, RangeSummary, RecordKind, RecordSum, Sum};
use super::{Partition, PatchError, Role};

/// What a replica is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counterpart {
    Replicas,
    Bucket,
}

/// Offsets at which two copies were not the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch {
    pub offsets: Range<i64>,
    /// One of the states in `protocol::stored_batches`.
    pub state: &'static str,
    /// The key of an object in the bucket, or empty.
    pub object: String,
    pub detail: String,
}

/// The result of one comparison.
#[derive(Clone, Debug, Default)]
pub struct Report {
    pub findings: Vec<Mismatch>,
    /// The other replicas that were not compared completely, with the reasons.
    pub omissions: Vec<String>,
    /// Why the comparison has stopped early.
    pub failure: Option<String>,
    pub read_bytes: u64,
}

/// A comparison that a client has started.
#[derive(Debug)]
pub struct Requested {
    pub report: watch::Receiver<Option<Arc<Report>>>,
    /// When a client last waited for it.
    pub awaited: Instant,
}

#[derive(Debug, Default)]
pub struct Compared {
    /// The findings that are not repaired.
    pub open: Vec<Mismatch>,
    pub requested: Option<Requested>,
}

/// By counterpart. Allocated on demand, because most replicas have nothing to remember.
#[derive(Debug, Default)]
pub(crate) struct Comparisons(Option<Box<[Compared; 2]>>);

impl Partition {
    /// Reads or changes what is known about the comparisons with a counterpart.
    pub fn compared<T>(&self, with: Counterpart, access: impl FnOnce(&mut Compared) -> T) -> T {
        let mut state = self.state();
        let mut both = state.comparisons.0.take().unwrap_or_default();
        let result = access(&mut both[with as usize]);
        let is_needed = both.iter().any(|one| !one.open.is_empty() || one.requested.is_some());
        state.comparisons.0 = is_needed.then_some(both);
        result
    }

    /// The number of findings that are not repaired. Only the leader compares the bucket.
    pub fn open_findings(&self) -> usize {
        let state = self.state();
        let Some([replicas, bucket]) = state.comparisons.0.as_deref() else { return 0 };
        replicas.open.len() + if state.membership.role == Role::Leader { bucket.open.len() } else { 0 }
    }

    /// Remembers the findings that are not repaired, and returns the new ones among them.
    pub fn remember_findings(&self, with: Counterpart, report: &Report) -> Vec<Mismatch> {
        // Damage of the local log has its own metric and log line.
        let is_open = |found: &&Mismatch| {
            found.state != REPAIRED && (found.state != DAMAGED || with == Counterpart::Bucket)
        };
        let open: Vec<Mismatch> = report.findings.iter().filter(is_open).cloned().collect();
        self.compared(with, |compared| {
            let new = open.iter().filter(|finding| !compared.open.contains(finding)).cloned().collect();
            // An incomplete comparison does not show that an earlier difference is gone.
            if !open.is_empty() || report.omissions.is_empty() && report.failure.is_none() {
                compared.open = open;
            }
            new
        })
    }

    /// Summarizes the first local batches among the offsets, up to the last stable offset. It reads only the headers in
    /// about `bytes_max` bytes, so a difference must be confirmed with `summarize_records`.
    pub async fn summarize_batches(
        self: &Arc<Self>,
        offsets: Range<i64>,
        bytes_max: u64,
    ) -> io::Result<RangeSummary<BatchSum>> {
        let offsets = self.comparable(offsets);
        if offsets.is_empty() {
            return Ok(RangeSummary::empty(offsets.start..offsets.start));
        }
        let partition = Arc::clone(self);
        let wanted = offsets.clone();
        let scan = move |fs: &Fs| {
            let located = locate(fs, &mut partition.log(), wanted.start, bytes_max);
            let (region, aborts) = located?;
            RangeSummary::of_headers(&region, wanted, &aborts)
        };
        if let Some(summary) = self.disk().read_slow(scan).await.map_err(io::Error::other)? {
            return Ok(summary);
        }
        // This read finds the damage, reports it and skips it.
        let range = self.copy_intact(offsets.clone()).await?;
        let aborts = Aborts::new(&range.aborted);
        let mut summary = RangeSummary::within(&range, &offsets);
        let headers = batches(range.batches).map_while(Result::ok).map(|batch| batch.header);
        summary.entries.extend(headers.filter_map(|header| BatchSum::of(&header, &aborts)));
        Ok(summary)
    }

    /// Summarizes the first intact local records among the offsets, up to the last stable offset.
    pub async fn summarize_records(
        self: &Arc<Self>,
        offsets: Range<i64>,
    ) -> io::Result<RangeSummary<RecordSum>> {
        let offsets = self.comparable(offsets);
        if offsets.is_empty() {
            return Ok(RangeSummary::empty(offsets.start..offsets.start));
        }
        let partition = Arc::clone(self);
        let range = self.copy_intact(offsets.clone()).await?;
        let summarize = move |_: &Fs| {
            partition.log().release_closed_segment(Offset(offsets.start));
            RangeSummary::of_records(range, &offsets)
        };
        self.disk().read_slow(summarize).await.map_err(io::Error::other)
    }

    /// No compaction has read the records from this offset on.
    pub async fn cleanable_end(self: &Arc<Self>) -> io::Result<i64> {
        self.examine(|_, log| Ok(log.segment_start(log.last_stable_offset()).0)).await
    }

    /// The gap that holds an offset, if the batches around it are intact.
    pub async fn gap_at(self: &Arc<Self>, offset: i64) -> io::Result<Option<Gap>> {
        self.examine(move |fs, log| log.gap_at(fs, offset)).await
    }

    /// Turns a gap into damage and requests its repair. Returns false if the log has changed since the gap was found.
    ///
    /// It must not be cancelled while the broker runs, because the next repair would share a file with its disk job.
    pub async fn mark_gap(self: &Arc<Self>, mut gap: Gap) -> Result<bool, PatchError> {
        let _turn = self.repair_turn().await;
        self.state().damages.marked_gaps.push(gap.offsets.clone());
        if gap.offsets.end == gap.segment().end {
            return Ok(self.note_missing(gap.offsets).await?);
        }
        let begun = self.mend(move |fs, log| Ok(log.begin_marking(fs, &mut gap)?.then_some(gap)));
        let Some(gap) = begun.await? else { return Ok(false) };
        let written = self.disk().run_beside(move |fs| gap.write_copy(fs).map(|()| gap)).await;
        let gap = written.map_err(io::Error::other)?.map_err(PatchError::Rewrite)?;
        let (is_done, gap) = self.mend(move |fs, log| Ok((log.finish_marking(fs, &gap)?, gap))).await?;
        let _ = self.disk().run_beside(move |_| drop(gap)).await;
        Ok(is_done)
    }

    /// Corrects the offsets of the batch with the record at `from`. Returns false if there is no room at `to`.
    pub async fn move_batch(self: &Arc<Self>, from: i64, to: i64) -> io::Result<bool> {
        let _turn = self.repair_turn().await;
        self.mend(move |fs, log| log.move_batch(fs, from, to)).await
    }

    /// Later records may still be truncated or aborted.
    fn comparable(&self, offsets: Range<i64>) -> Range<i64> {
        let own = self.offsets();
        let local_start = self.local_start();
        offsets.start.max(own.log_start.0).max(local_start.0)..offsets.end.min(own.last_stable.0)
    }
}

/// The bytes from an offset on. None if the log has no readable batch there.
fn locate(fs: &Fs, log: &mut Log, from: i64, bytes_max: u64) -> Option<(host::FileRegion, Aborts)> {
    let limits = ReadLimits { upper: log.last_stable_offset(), bytes_max, at_least_one: true };
    let Ok(Read::Local(slice)) = log.read(fs, Offset(from), limits) else { return None };
    let aborted = log.aborted_in_slice(fs, Offset(from), &slice).ok()?;
    log.release_closed_segment(slice.base_offset);
    Some((slice.region?, Aborts::new(&aborted)))
}
