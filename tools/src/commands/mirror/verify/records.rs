//! Compares a mirrored partition with its source, batch by batch.
//!
//! Two batches are equal if they have the same checksum, base offset, size and leader epoch. Each checksum is also
//! checked against the data. The clusters compact independently, so differing batches of a compacted topic are decoded
//! and compared by key (keys.rs).
//!
//! A running hash covers the equal batches, so any two comparisons of the same log give the same hash. With `--resume`
//! the hash continues across runs (progress_file.rs).

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use ::client::consumer::Aborted;
use admin::client::to_message;
use admin::mirrors::last_records::last_batches;
use admin::offsets::{EARLIEST, LATEST};
use futures_util::future::try_join;
use protocol::batch::{Batch, BatchHeader, batches};
use serde_json::Value;
use wire::client::{Cluster, FetchOptions, Fetched, NamedPartition};

use crate::commands::mirror::keys::Keys;
use crate::commands::mirror::progress_file::Verified;

/// A comparison starts again if retention deletes the records that it is about to read.
const ATTEMPTS_MAX: usize = 10;
/// The fetch size for each cluster.
const FETCH_BYTES: i32 = 8 << 20;

/// The result of comparing one partition.
pub(super) struct Compared {
    pub(super) from: i64,
    pub(super) to: i64,
    /// It is below `to` if the source has deleted records before they were copied.
    pub(super) copied_to: i64,
    /// Offsets that the source has beyond `to`.
    not_copied: i64,
    /// Offsets that the copy has below the log start offset of the source.
    pub(super) only_in_copy: Option<Range<i64>>,
    batches: u64,
    bytes: u64,
    /// The running hash of all equal batches since the first comparison.
    pub(super) hash: String,
    /// A description of the first difference.
    pub(super) difference: Option<String>,
}

/// A batch, and whether its checksum is valid.
#[derive(Clone)]
struct Seen {
    batch: Batch,
    is_sound: bool,
    outcome: Outcome,
}

/// Whether the records of a batch count as values of their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// Committed, or not transactional.
    Committed,
    /// Aborted, or a transaction marker.
    Hidden,
    /// Transactional, at or after the last stable offset.
    Unknown,
}

/// The batches of one side, in order.
struct Side<'a> {
    cluster: &'a Cluster,
    key: &'a NamedPartition,
    next: i64,
    to: i64,
    read: VecDeque<Seen>,
}

impl Side<'_> {
    async fn fetch(&self, read_committed: bool) -> Result<Fetched, String> {
        let mut options = FetchOptions { max_bytes: FETCH_BYTES, read_committed, ..Default::default() };
        if read_committed {
            // Do not wait for an open transaction.
            options.max_wait = Duration::ZERO;
        }
        self.cluster.fetch_existing(&self.key.0, self.key.1, self.next, options).await.map_err(to_message)
    }

    /// The next batch that begins below `to`, if any.
    async fn first(&mut self) -> Result<Option<Seen>, String> {
        while self.read.is_empty() && self.next < self.to {
            // Only a read_committed fetch lists aborted transactions, but it ends at the last stable offset.
            let mut fetched = self.fetch(true).await?;
            let is_stable = !fetched.records.is_empty();
            if !is_stable {
                fetched = self.fetch(false).await?;
            }
            let mut aborted = Aborted(fetched.aborted);
            let records = fetched.records.to_bytes().unwrap_or_default();
            for batch in batches(records).map_while(Result::ok) {
                let outcome = match aborted.hides(&batch.header) {
                    true => Outcome::Hidden,
                    false if !is_stable && batch.header.is_transactional() => Outcome::Unknown,
                    false => Outcome::Committed,
                };
                if batch.header.next_offset().0 > self.next {
                    self.next = batch.header.next_offset().0;
                    let is_sound = batch.check_crc().is_ok();
                    self.read.push_back(Seen { batch, is_sound, outcome });
                }
            }
            if self.read.is_empty() {
                // Compaction has removed all remaining records in the range.
                self.next = self.to;
            }
        }
        Ok(self.read.front().filter(|seen| seen.base_offset() < self.to).cloned())
    }
}

pub(super) async fn compare(
    source: &Cluster,
    copy: &Cluster,
    key: &NamedPartition,
    is_compacted: bool,
    before: &Verified,
) -> Result<Compared, String> {
    let starts = || try_join(offset(source, key, EARLIEST), offset(copy, key, EARLIEST));
    despite_retention(starts, |used| compare_from(source, copy, key, is_compacted, before.clone(), used))
        .await
}

/// Repeats `attempt` if it has failed and the log start offsets have changed meanwhile.
async fn despite_retention<T, S, A>(
    starts: impl Fn() -> S,
    attempt: impl Fn((i64, i64)) -> A,
) -> Result<T, String>
where
    S: Future<Output = Result<(i64, i64), String>>,
    A: Future<Output = Result<T, String>>,
{
    let mut attempts = 1;
    loop {
        let used = starts().await?;
        match attempt(used).await {
            Err(_) if attempts < ATTEMPTS_MAX && starts().await? != used => attempts += 1,
            result => return result,
        }
    }
}

async fn offset(cluster: &Cluster, (topic, partition): &NamedPartition, time: i64) -> Result<i64, String> {
    cluster.offset_for(topic, *partition, time).await.map_err(to_message)
}

async fn compare_from(
    source: &Cluster,
    copy: &Cluster,
    key: &NamedPartition,
    is_compacted: bool,
    before: Verified,
    (source_start, copy_start): (i64, i64),
) -> Result<Compared, String> {
    // The copy comes first, so that it is ahead only if the source has lost records.
    let (copy_end, source_end) = (offset(copy, key, LATEST).await?, offset(source, key, LATEST).await?);
    let to = source_end.min(copy_end);
    // A log that was truncated, restored or compacted since is compared from the beginning.
    let is_unchanged = before.next <= source_start.max(copy_start) || {
        let last = last_batches(source, copy, key, before.next).await.map_err(to_message)?;
        last.is_some_and(|(there, here)| there.header == here.header)
    };
    let before = if is_unchanged && before.next <= to { before } else { Verified::default() };
    let from = source_start.max(copy_start).max(before.next);
    let only_in_copy = Some(copy_start..source_start.min(to)).filter(|offsets| !offsets.is_empty());
    let side = |cluster, from, to| Side { cluster, key, next: from, to, read: VecDeque::new() };
    let (mut original, copied) = (side(source, from, to), side(copy, from, to));
    let (copied_to, to) = (to, to.max(from));
    let mut found = Compared {
        from,
        to,
        copied_to,
        not_copied: (source_end - to).max(0),
        only_in_copy,
        batches: 0,
        bytes: 0,
        hash: before.hash,
        difference: None,
    };
    // Retention deletes whole batches. Only DeleteRecords, which the copy must follow, ends inside of one.
    if copy_start < source_start && at(original.first().await?.as_ref()) <= copy_start {
        found.difference = Some(format!(
            "at offset {copy_start}: the copy has records that the source has deleted up to {source_start}"
        ));
        return Ok(found);
    }
    let mut found = compare_batches(original, copied, is_compacted, found).await?;
    if copy_end > source_end {
        let lost = format!("at offset {source_end}: the source ends there, but the copy at {copy_end}");
        found.difference.get_or_insert(lost);
    }
    Ok(found)
}

async fn compare_batches(
    mut original: Side<'_>,
    mut copied: Side<'_>,
    is_compacted: bool,
    mut found: Compared,
) -> Result<Compared, String> {
    let mut keys = Keys::default();
    loop {
        let both = try_join(original.first(), copied.first()).await?;
        let (at_source, here) = (at(both.0.as_ref()), at(both.1.as_ref()));
        match &both {
            (None, None) => break,
            (Some(one), Some(other)) if is_same(one, other) => {
                found.take(&one.batch.header);
                one.supersede(&mut keys)?;
            }
            // Only compaction leaves a gap at the source. It may have been turned off since.
            (one, _) if is_compacted || here < at_source || one.as_ref().is_some_and(Seen::lacks_records) => {
                let one = one.as_ref().filter(|_| at_source <= here);
                let other = both.1.as_ref().filter(|_| here <= at_source);
                found.difference = compare_cleaned(&mut keys, one, other)?;
            }
            (one, other) => found.difference = Some(describe(one.as_ref(), other.as_ref())),
        }
        if found.difference.is_some() {
            return Ok(found);
        }
        if at_source <= here {
            original.read.pop_front();
        }
        if here <= at_source {
            copied.read.pop_front();
        }
    }
    if keys.have_differences() {
        // A record may be superseded by one that is not mirrored yet.
        let end = offset(original.cluster, original.key, LATEST).await?;
        let mut rest = Side { next: found.to, to: end, read: VecDeque::new(), ..original };
        while let Some(seen) = rest.first().await? {
            seen.supersede(&mut keys)?;
            rest.read.pop_front();
        }
        found.difference = keys.difference();
    }
    Ok(found)
}

/// The base offset of a batch, or `i64::MAX` if there is none.
fn at(seen: Option<&Seen>) -> i64 {
    seen.map_or(i64::MAX, Seen::base_offset)
}

/// Compares a batch that was compacted in one or both clusters. Returns the difference, if any.
fn compare_cleaned(
    keys: &mut Keys,
    source: Option<&Seen>,
    copy: Option<&Seen>,
) -> Result<Option<String>, String> {
    if source.into_iter().chain(copy).any(|seen| !seen.is_sound) {
        return Ok(Some(describe(source, copy)));
    }
    // The cleaner removes aborted records, so their absence in one cluster is not a difference.
    if let Some(seen) = source.into_iter().chain(copy).find(|seen| seen.outcome != Outcome::Committed) {
        return seen.supersede(keys).map(|()| None);
    }
    let differs_at = keys.take(source.map(|seen| &seen.batch), copy.map(|seen| &seen.batch))?;
    Ok(differs_at.map(|offset| format!("at offset {offset}: the copy has a different record")))
}

impl Seen {
    /// Forgets earlier differences in the keys of this batch, unless it was aborted.
    fn supersede(&self, keys: &mut Keys) -> Result<(), String> {
        if self.outcome == Outcome::Hidden { Ok(()) } else { keys.superseded_by(&self.batch) }
    }

    fn lacks_records(&self) -> bool {
        self.batch.header.record_count <= self.batch.header.last_offset_delta
    }

    fn base_offset(&self) -> i64 {
        self.batch.header.base_offset.0
    }
}

impl Compared {
    pub(super) fn row(self, (topic, partition): &NamedPartition) -> Vec<Value> {
        vec![
            topic.as_str().into(),
            (*partition).into(),
            self.from.into(),
            self.to.into(),
            self.batches.into(),
            self.bytes.into(),
            self.difference.is_none().into(),
            self.difference.into(),
            self.not_copied.into(),
            self.hash.into(),
        ]
    }

    fn take(&mut self, header: &BatchHeader) {
        self.batches += 1;
        self.bytes += header.size_bytes() as u64;
        let (offset, size, epoch) = (header.base_offset, header.size_bytes(), header.leader_epoch.0);
        self.hash = security::hash(&format!("{} {offset} {size} {epoch} {:08x}", self.hash, header.crc));
    }
}

/// Compares the checksums and the header fields that they do not cover.
fn is_same(one: &Seen, other: &Seen) -> bool {
    let (source, copy) = (&one.batch.header, &other.batch.header);
    source.base_offset == copy.base_offset
        && source.size_bytes() == copy.size_bytes()
        && source.leader_epoch == copy.leader_epoch
        && source.crc == copy.crc
        && one.is_sound == other.is_sound
}

fn describe(source: Option<&Seen>, copy: Option<&Seen>) -> String {
    let batch = |seen: Option<&Seen>| match seen {
        None => "no more batches".to_owned(),
        Some(Seen { batch: Batch { header: h, .. }, is_sound, .. }) => format!(
            "offsets {} to {}, {} bytes, epoch {}, checksum {:08x}{}",
            h.base_offset,
            h.last_offset(),
            h.size_bytes(),
            h.leader_epoch.0,
            h.crc,
            if *is_sound { "" } else { ", which does not match the data" }
        ),
    };
    let at = source.into_iter().chain(copy).map(Seen::base_offset).min().unwrap_or(-1);
    format!("at offset {at}: the source has {}, the copy has {}", batch(source), batch(copy))
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use protocol::batch::{BatchBuilder, BatchOptions};
    use protocol::ids::ProducerId;

    use super::*;

    fn transactional(outcome: Outcome) -> Seen {
        let mut batch = BatchBuilder::new(BatchOptions {
            transactional: true,
            producer_id: ProducerId(1),
            producer_epoch: 0,
            base_sequence: 0,
            ..Default::default()
        });
        batch.append(7, Some(b"k"), Some(b"v"), &[]);
        Seen { batch: batch.finish(), is_sound: true, outcome }
    }

    #[test]
    fn a_transactional_record_in_only_one_cluster_differs_if_it_was_committed() {
        let mut keys = Keys::default();
        for (outcome, differs) in
            [(Outcome::Hidden, false), (Outcome::Unknown, false), (Outcome::Committed, true)]
        {
            assert_eq!(compare_cleaned(&mut keys, None, Some(&transactional(outcome))), Ok(None));
            assert_eq!(keys.have_differences(), differs, "{outcome:?}");
        }
        assert_eq!(transactional(Outcome::Hidden).supersede(&mut keys), Ok(()));
        assert!(keys.have_differences(), "an aborted record does not replace the value");
    }

    #[tokio::test]
    async fn a_comparison_starts_again_only_if_records_were_deleted_meanwhile() {
        let start = std::cell::Cell::new(0);
        let starts = || ready(Ok((start.get(), 0)));
        let overtaken_twice = |(used, _): (i64, i64)| {
            start.set(20.min(used + 10));
            ready(if used < start.get() { Err("out of range".to_owned()) } else { Ok(used) })
        };
        assert_eq!(despite_retention(starts, overtaken_twice).await, Ok(20));
        let denied = |_| ready(Err::<(), _>("denied".to_owned()));
        assert_eq!(despite_retention(starts, denied).await, Err("denied".to_owned()));
    }
}
