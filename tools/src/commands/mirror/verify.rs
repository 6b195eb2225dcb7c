//! `weir mirror verify`: compares mirrored partitions with the source, batch by batch.
//!
//! Two batches are equal if they have the same checksum, base offset, size and leader epoch. Each checksum is also
//! checked against the data. The clusters compact independently, so differing batches of a compacted topic are decoded
//! and compared by key (keys.rs).
//!
//! A running hash covers the equal batches, so any two comparisons of the same log give the same hash. With `--resume`
//! the hash continues across runs (progress_file.rs).

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use ::client::consumer::Aborted;
use admin::AdminError;
use admin::client::{Client, to_message};
use admin::configs::{self, Entity, EntityKind};
use admin::mirrors::comparison::{self, Comparison, Kind, Scope, Sides};
use admin::mirrors::source::NotCopied;
use admin::mirrors::{all_known, mirror, source};
use admin::offsets::{EARLIEST, LATEST};
use admin::wait_limit::{Deadline, WaitLimit};
use metadata::Mirror;
use protocol::batch::{Batch, BatchHeader, batches};
use protocol::bounds;
use protocol::{CLEANUP_POLICY, Str};
use serde_json::Value;
use wire::client::{Cluster, FetchOptions, Fetched, NamedPartition};

use super::connect_source;
use super::keys::Keys;
use super::progress_file::{ProgressFile, Verified};
use crate::cli::MirrorVerifyArgs;
use crate::commands::config::described;
use crate::output::Output;
use crate::progress::Progress;

/// More than a round of copying offsets. A group that still consumes at the source always differs.
const GROUPS_WITHIN: Duration = bounds::MIRROR_GROUPS_INTERVAL.saturating_add(comparison::SETTLED_WITHIN);
/// Without `--wait`, the records that are on their way get this long to arrive.
const RECORDS_WITHIN: WaitLimit = WaitLimit { timeout: Some(Duration::from_secs(5)) };
/// The fetch size for each cluster.
const FETCH_BYTES: i32 = 8 << 20;

pub(super) async fn run(
    client: &Client,
    wait_limit: WaitLimit,
    args: MirrorVerifyArgs,
) -> Result<Output, String> {
    let clock = client.host.clock();
    let source = connect_source(client, &args.from).await?;
    let deadline = wait_limit.deadline(clock.now());
    // The topics of a deleted mirror remain.
    let mirror = match configs::set_values(client, EntityKind::Mirror, &args.name).await?.is_empty() {
        true => None,
        false => Some(mirror(client, &args.name).await?),
    };
    if args.wait && mirror.is_some() {
        source::await_recreated(client, &source).await?;
    }
    let (known, not_copied) = match &mirror {
        None => (all_known(client, &deadline).await?, NotCopied::default()),
        Some(mirror) => source::compare(client, &source, mirror, &args.topics, &deadline).await?,
    };
    let partitions = known.partitions(&args.name, &args.topics)?;
    let ends = wait_for_copies(client, &source.cluster, &partitions, args.wait.then_some(deadline)).await?;
    let mut file = match &args.resume {
        Some(path) => Some(ProgressFile::open(&client.host, path, &args.name).await?),
        None => None,
    };
    let mut progress = Progress::new(clock, "comparing partitions", Some(partitions.len() as u64));
    let columns =
        ["topic", "partition", "from", "to", "batches", "bytes", "equal", "difference", "not_copied", "hash"];
    let mut output = Output::new(&columns).only_in_json(1);
    not_copied.missing.into_iter().for_each(|why| output.failure(why));
    not_copied.clashes.into_iter().for_each(|why| output.note(why));
    let topics = partitions.iter().map(|(topic, _)| topic.clone()).collect();
    let has_group = |group: &str| mirror.as_ref().is_some_and(|it| it.has_group(group));
    let scope =
        Scope { topics: &topics, has_contents: true, groups: mirror.as_ref().map(|_| &has_group as _) };
    let found = compare_clusters(client, &source, scope, mirror.as_ref(), args.wait).await?;
    let remedy = (!args.accept_differences).then(|| comparison::remedy(&found, mirror.as_ref()));
    let mut lacking = report(found, remedy, &mut output);
    let mut compacted = BTreeMap::new();
    for (key, end) in partitions.into_iter().zip(ends) {
        if !compacted.contains_key(&key.0) {
            compacted.insert(key.0.clone(), has_compaction(client, &key.0).await?);
        }
        let is_compacted = compacted[&key.0];
        let before = file.as_ref().and_then(|file| file.of(&key)).cloned();
        // Compaction also changes old records, so a compacted topic is always compared in full.
        let before = before.filter(|_| !is_compacted).unwrap_or_default();
        let mut compared =
            compare(&source.cluster, &client.cluster, &key, is_compacted, before.clone()).await?;
        if let Some(difference) = &compared.difference {
            output.failure(format!("{}-{} differs from the source {difference}", key.0, key.1));
        } else if let Some(file) = &mut file {
            file.set(&key, Verified { next: compared.to, hash: compared.hash.clone() }).await?;
        }
        if let Some(copy) = known.copies.get(&key).filter(|copy| *copy.state == *"diverged") {
            output.failure(format!("{}-{} is not copied any more: {}", key.0, key.1, copy.obstacle));
        }
        note_deleted(&mut output, &key, &before, &compared);
        let lag = report_lag(&mut output, &key, compared.to..end, args.accept_differences);
        compared.difference = compared.difference.or(lacking.remove(&key)).or(lag);
        output.row(compared.row(&key));
        progress.add(1);
    }
    Ok(output)
}

/// A mirror copies the offsets of a group after their records, so `waits` gives it time for that.
async fn compare_clusters(
    client: &Client,
    source: &Client,
    scope: Scope<'_>,
    mirror: Option<&Mirror>,
    waits: bool,
) -> Result<Comparison, AdminError> {
    let clock = client.host.clock();
    let until = clock.now() + GROUPS_WITHIN;
    loop {
        let found = Box::pin(comparison::of_copies(client, source, scope, mirror)).await?;
        let is_behind =
            found.differences.iter().any(|it| it.kind == Kind::GroupOffset && it.source.is_some());
        if !waits || !is_behind || clock.now() >= until {
            return Ok(found);
        }
        clock.sleep(comparison::SETTLED_WITHIN).await;
    }
}

async fn has_compaction(client: &Client, topic: &Str) -> Result<bool, String> {
    let topic = Entity { kind: EntityKind::Topic, name: topic.to_string() };
    let policy = described(client, &topic, &[CLEANUP_POLICY]).await?.pop().and_then(|it| it.value);
    Ok(policy.is_some_and(|it| it.as_str().contains("compact")))
}

/// Returns the partitions whose copies lack the first records of the source. Without `remedy`, nothing fails.
fn report(
    mut found: Comparison,
    remedy: Option<&str>,
    output: &mut Output,
) -> BTreeMap<NamedPartition, String> {
    // `note_deleted` names these offsets.
    found.differences.retain(|it| it.kind != Kind::StartOffset || it.risk.is_some());
    for failure in found.failures(Sides::MIRROR) {
        match remedy {
            None => output.note(failure),
            Some(remedy) => output.failure(format!("{failure}; {remedy}")),
        }
    }
    output.remarks.notes.extend(found.notes(Sides::MIRROR));
    let lacking = found.differences.iter().filter(|it| it.kind == Kind::StartOffset);
    lacking
        .filter_map(|it| Some(((it.owner.clone(), it.name.parse().ok()?), it.describe(Sides::MIRROR))))
        .collect()
}

/// Reports the offsets that the source had when the command began, and that are not copied yet.
fn report_lag(
    output: &mut Output,
    (topic, partition): &NamedPartition,
    lacking: Range<i64>,
    is_accepted: bool,
) -> Option<String> {
    if lacking.is_empty() {
        return None;
    }
    let lag = format!("offsets {} to {} are not copied yet", lacking.start, lacking.end - 1);
    match is_accepted {
        true => output.note(format!("{topic}-{partition}: {lag}")),
        false => output.failure(format!(
            "{topic}-{partition}: {lag}; see `weir mirror describe`, and add --wait or --accept-differences"
        )),
    }
    Some(lag)
}

fn note_deleted(output: &mut Output, key: &NamedPartition, before: &Verified, compared: &Compared) {
    if before.next > 0 && compared.from > before.next {
        output.note(format!(
            "{}-{}: offsets {} to {} were deleted before they were compared",
            key.0,
            key.1,
            before.next,
            compared.from - 1
        ));
    }
    if let Some(kept) = compared.only_in_copy.as_ref().filter(|_| compared.difference.is_none()) {
        let (first, last) = (kept.start, kept.end - 1);
        output.note(format!(
            "{}-{}: the copy has offsets {first} to {last}, which the source has deleted",
            key.0, key.1
        ));
    }
}

/// Returns the ends of the source. It reads each once, so that the wait ends although the producers continue. Fails only
/// if a copy is still behind at the `deadline` of `--wait`.
async fn wait_for_copies(
    client: &Client,
    source: &Cluster,
    partitions: &[NamedPartition],
    deadline: Option<Deadline>,
) -> Result<Vec<i64>, String> {
    let clock = client.host.clock();
    let mut ends = Vec::new();
    for (topic, partition) in partitions {
        ends.push(source.offset_for(topic, *partition, LATEST).await.map_err(to_message)?);
    }
    let mut progress = Progress::new(clock, "waiting for partitions", Some(partitions.len() as u64));
    let until = deadline.unwrap_or_else(|| RECORDS_WITHIN.deadline(clock.now()));
    for ((topic, partition), &end) in partitions.iter().zip(&ends) {
        while let copied = client.cluster.offset_for(topic, *partition, LATEST).await.map_err(to_message)?
            && copied < end
        {
            if !until.pause(clock, Duration::ZERO).await {
                let Some(deadline) = deadline else { return Ok(ends) };
                return Err(format!(
                    "the copy of {topic}-{partition} has reached offset {copied} of {end} after {} s: see \
                     `weir mirror describe`, or raise --timeout",
                    deadline.limit.as_secs()
                ));
            }
        }
        progress.add(1);
    }
    Ok(ends)
}

/// The result of comparing one partition.
struct Compared {
    from: i64,
    to: i64,
    /// Offsets that the source has beyond `to`.
    not_copied: i64,
    /// Offsets that the copy has below the log start offset of the source.
    only_in_copy: Option<Range<i64>>,
    batches: u64,
    bytes: u64,
    /// The running hash of all equal batches since the first comparison.
    hash: String,
    /// A description of the first difference.
    difference: Option<String>,
}

/// A batch, and whether its checksum is valid.
#[derive(Clone)]
struct Seen {
    batch: Batch,
    is_sound: bool,
    outcome: Outcome,
}

/// Whether the records of a batch count as values of their keys. Only meaningful for compacted topics.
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
    is_compacted: bool,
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
            let mut is_stable = self.is_compacted;
            let mut fetched = self.fetch(is_stable).await?;
            if is_stable && fetched.records.is_empty() {
                is_stable = false;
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

async fn compare(
    source: &Cluster,
    copy: &Cluster,
    key: &NamedPartition,
    is_compacted: bool,
    before: Verified,
) -> Result<Compared, String> {
    let offset =
        async |cluster: &Cluster, time| cluster.offset_for(&key.0, key.1, time).await.map_err(to_message);
    let source_end = offset(source, LATEST).await?;
    let to = source_end.min(offset(copy, LATEST).await?);
    // A recreated topic is compared from the beginning.
    let before = if before.next > to { Verified::default() } else { before };
    let (source_start, copy_start) = (offset(source, EARLIEST).await?, offset(copy, EARLIEST).await?);
    let from = source_start.max(copy_start).max(before.next);
    let only_in_copy = Some(copy_start..source_start.min(to)).filter(|offsets| !offsets.is_empty());
    let side = |cluster, from, to| Side { cluster, key, next: from, to, is_compacted, read: VecDeque::new() };
    let (mut original, copied) = (side(source, from, to), side(copy, from, to));
    let to = to.max(from);
    let mut found = Compared {
        from,
        to,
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
    compare_batches(original, copied, found).await
}

async fn compare_batches(
    mut original: Side<'_>,
    mut copied: Side<'_>,
    mut found: Compared,
) -> Result<Compared, String> {
    let (mut keys, is_compacted) = (Keys::default(), original.is_compacted);
    loop {
        let both = futures_util::future::try_join(original.first(), copied.first()).await?;
        let (at_source, here) = (at(both.0.as_ref()), at(both.1.as_ref()));
        match &both {
            (None, None) => break,
            (Some(one), Some(other)) if is_same(one, other) => {
                found.take(&one.batch.header);
                one.supersede(&mut keys)?;
            }
            _ if is_compacted => {
                let one = both.0.as_ref().filter(|_| at_source <= here);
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
        let end =
            original.cluster.offset_for(&original.key.0, original.key.1, LATEST).await.map_err(to_message)?;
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

    fn base_offset(&self) -> i64 {
        self.batch.header.base_offset.0
    }
}

impl Compared {
    fn row(self, (topic, partition): &NamedPartition) -> Vec<Value> {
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
}
