//! The transactions that a fail-over finds incomplete, because partitions are copied independently.
//!
//! All markers of a transaction have the time of its decision. One that was decided while all copies were still
//! complete has all its records here. A cut undoes the later ones, and saves their records first.
//!
//! **Invariant:** as in a restore, the cut is right if clocks differ by less than `CLOCK_ERROR_MS`.

mod scan;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use metadata::pair::calls::Cut;
use metadata::pair::{Pair, Phase, is_saved_topic, saved_topic};
use protocol::Str;
use protocol::bounds::CLOCK_ERROR_MS;
use wire::client::saved::{Tail, TailLog};
use wire::client::{ClusterError, CommittedOffset, EARLIEST, FetchOptions, LATEST, NamedPartition};

use self::scan::Scan;
use super::transactions::{Producers, some_of};
use super::{Ends, known, lost_markers, offsets, pair};
use crate::client::Client;
use crate::groups::copying::{self, Keep};
use crate::wait_limit::Deadline;
use crate::{AdminError, ErrorKind, groups};

/// Applications are down while a fail-over prepares its report.
const REPORT_WITHIN: Duration = Duration::from_secs(10);
const PARTITIONS_AT_ONCE: usize = 16;
const SEARCHES_MAX: usize = 100;

/// A partition with commits after the point.
struct LateCommits {
    tail: Tail,
    scan: Scan,
}

/// A time until which the standby has the records of all committed transactions. None if it knows none.
pub async fn point(
    client: &Client,
    partitions: &[NamedPartition],
    cuts: bool,
) -> Result<Option<i64>, AdminError> {
    let now_ms = client.host.clock().wall_ms();
    let copies = known(client).await?.copies;
    let behind_ms = partitions.iter().try_fold(0, |max: i64, partition| {
        copies.get(partition).filter(|copy| copy.behind_ms >= 0).map(|copy| max.max(copy.behind_ms))
    });
    let Some(mut point_ms) = behind_ms.map(|ms| now_ms - ms - CLOCK_ERROR_MS) else { return Ok(None) };
    if !cuts {
        return Ok(Some(point_ms));
    }
    let producers = producers(client, partitions).await?;
    for _ in 0..SEARCHES_MAX {
        let late = search(client, &producers, point_ms, i32::MAX).await?;
        match late.iter().filter_map(|it| it.scan.conflict_ms).min() {
            Some(conflict_ms) => point_ms = conflict_ms - 1,
            None => return Ok(Some(point_ms)),
        }
    }
    Ok(None)
}

/// Cuts the frozen copies if the fail-over does that, and completes the commits that lack markers. Returns notes.
pub async fn settle(
    client: &Client,
    own: &Pair,
    partitions: &[NamedPartition],
    executes: bool,
    deadline: &Deadline,
) -> Result<Vec<String>, AdminError> {
    let found = producers(client, partitions).await?;
    let own_epoch = if own.phase == Phase::Promoting { own.epoch_floor } else { i32::MAX };
    let mut notes = Vec::new();
    let mut late = Vec::new();
    match own.point_ms.filter(|_| own.cuts) {
        Some(point_ms) => {
            late = search(client, &found, point_ms, own_epoch).await?;
            notes.extend(cut_note(own, &late));
            if executes {
                Box::pin(cut(client, own, &late, deadline)).await?;
                Box::pin(limit_groups(client, &offsets(client, partitions).await?)).await?;
            }
        }
        None if found.0.is_empty() => {}
        None => notes.extend(Box::pin(doubt_note(client, &found, own.point_ms, own_epoch)).await),
    }
    if executes {
        let ends = offsets(client, partitions).await?;
        let mut left = producers(client, partitions).await?;
        for LateCommits { tail, .. } in &late {
            // The cut has settled these transactions. The state may still prove an earlier commit.
            for id in tail.undone.keys() {
                left.0.entry((*id, tail.partition.clone())).and_modify(|it| it.current_txn_start_offset = -1);
            }
        }
        notes.extend(lost_markers::complete(client, &left, &ends).await?);
    } else if found.open().next().is_some() {
        let places = some_of(found.open().map(|(partition, state)| lost_markers::place(partition, state)));
        notes.push(format!(
            "incomplete transactions would be aborted, unless another partition proves their commit: {places}"
        ));
    }
    Ok(notes)
}

async fn producers(client: &Client, partitions: &[NamedPartition]) -> Result<Producers, AdminError> {
    let denied = || {
        AdminError::new(ErrorKind::Forbidden, "a fail-over needs the READ permission on all mirrored topics")
    };
    Producers::read(client, partitions).await?.ok_or_else(denied)
}

fn transaction_count(late: &[LateCommits]) -> usize {
    late.iter().flat_map(|it| &it.scan.late).collect::<BTreeSet<_>>().len()
}

fn places(late: &[LateCommits]) -> String {
    some_of(late.iter().map(|LateCommits { tail, .. }| {
        format!("{}-{} from offset {}", tail.partition.0, tail.partition.1, tail.offsets.start)
    }))
}

fn cut_note(own: &Pair, late: &[LateCommits]) -> Option<String> {
    let offsets: i64 = late.iter().map(|it| it.tail.offsets.end - it.tail.offsets.start).sum();
    (!late.is_empty()).then(|| {
        format!(
            "the cut undoes {} transaction(s) and removes {offsets} offset(s): {}. `weir mirror replay {}` lists the records",
            transaction_count(late), places(late), own.mirror
        )
    })
}

async fn doubt_note(
    client: &Client,
    producers: &Producers,
    point_ms: Option<i64>,
    own_epoch: i32,
) -> Option<String> {
    let unknown =
        || Some("it is not known whether the last committed transactions have all their records".to_owned());
    let Some(point_ms) = point_ms else { return unknown() };
    // Cancellation is safe: the search only reads.
    let searched =
        client.host.clock().timeout(REPORT_WITHIN, search(client, producers, point_ms, own_epoch)).await;
    let Ok(Ok(late)) = searched else { return unknown() };
    (!late.is_empty()).then(|| {
        format!(
            "{} committed transaction(s) may be incomplete without --whole-transactions: {}",
            transaction_count(&late),
            places(&late)
        )
    })
}

async fn search(
    client: &Client,
    producers: &Producers,
    point_ms: i64,
    own_epoch: i32,
) -> Result<Vec<LateCommits>, AdminError> {
    let partitions: BTreeSet<&NamedPartition> = producers.0.keys().map(|(_, partition)| partition).collect();
    let searches: Vec<_> =
        partitions.into_iter().map(|it| Box::pin(search_in(client, it, point_ms, own_epoch))).collect();
    let found: Vec<_> = stream::iter(searches).buffered(PARTITIONS_AT_ONCE).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

async fn search_in(
    client: &Client,
    partition: &NamedPartition,
    point_ms: i64,
    own_epoch: i32,
) -> Result<Option<LateCommits>, AdminError> {
    let (topic, index) = partition;
    let recent = client.cluster.offset_for(topic, *index, (point_ms - CLOCK_ERROR_MS).max(0)).await?;
    if recent < 0 {
        return Ok(None);
    }
    let start = client.cluster.offset_for(topic, *index, EARLIEST).await?;
    let end = client.cluster.offset_for(topic, *index, LATEST).await?;
    let topic_id = client.cluster.leader(topic, *index, false).await?.topic_id;
    let mut earlier = lost_markers::FIRST_OFFSETS;
    let scan = loop {
        let from = start.max(recent - earlier);
        let mut scan = Scan::new(point_ms, own_epoch);
        lost_markers::read(client, partition, from..end, |batch| scan.visit(batch)).await?;
        if !scan.is_short || from == start {
            break scan;
        }
        earlier = earlier.saturating_mul(8);
    };
    let Some(cut) = scan.cut else { return Ok(None) };
    let tail = Tail {
        partition: partition.clone(),
        topic_id,
        offsets: cut..end,
        undone: scan.undone.clone(),
        verified_from: 0,
        is_saved: is_saved_topic(topic),
    };
    Ok(Some(LateCommits { tail, scan }))
}

struct FetchedLog<'a>(&'a Client, &'a NamedPartition);

impl TailLog for FetchedLog<'_> {
    type Error = ClusterError;

    async fn read(&self, offset: i64) -> Result<Bytes, ClusterError> {
        let (topic, index) = self.1;
        let fetched = self.0.cluster.fetch_existing(topic, *index, offset, FetchOptions::default()).await?;
        Ok(fetched.records.to_bytes().unwrap_or_default())
    }
}

async fn save(
    client: &Client,
    topic: &Str,
    LateCommits { tail, scan }: &LateCommits,
) -> Result<Cut, ClusterError> {
    tail.save(&FetchedLog(client, &tail.partition), &client.cluster, topic).await?;
    Ok(Cut {
        topic: tail.partition.0.to_string(),
        partition: tail.partition.1,
        from: tail.offsets.start,
        end: tail.offsets.end,
        commits: scan.commits.clone(),
    })
}

async fn cut(
    client: &Client,
    own: &Pair,
    late: &[LateCommits],
    deadline: &Deadline,
) -> Result<(), AdminError> {
    let topic = Str::from(saved_topic(own.promotion));
    let saves: Vec<_> = late.iter().map(|it| Box::pin(save(client, &topic, it))).collect();
    let cuts = stream::iter(saves).buffered(PARTITIONS_AT_ONCE).try_collect().await?;
    pair::cut_copies(client, own, cuts, deadline).await
}

/// Moves groups back to the ends of the logs. They would otherwise skip the next records.
async fn limit_groups(client: &Client, ends: &Ends) -> Result<(), AdminError> {
    let listed = super::groups::all_groups(client).await?;
    let mut positions = groups::positions_of(client, &listed).await;
    let mut copies = Vec::new();
    for group in &listed {
        let limited = |(partition, position): (NamedPartition, CommittedOffset)| {
            let end = *ends.get(&partition).filter(|end| **end < position.offset)?;
            Some((partition, position.limited_to(end)))
        };
        let own = positions.remove(group.name.as_str()).transpose()?.unwrap_or_default();
        copies.push(group.with_offsets(own.into_iter().filter_map(limited).collect()));
    }
    let results = copying::copy(client, &copies, Keep::Nothing, &client.topic_names().await?).await;
    results.into_iter().try_for_each(|result| result.map(drop))
}
