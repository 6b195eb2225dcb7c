//! Runs one step of a listing, search or live tail: finds the offsets to read, and feeds a scan with batches.

use std::ops::Range;

use admin::offsets::{EARLIEST, LATEST, MAX_TIMESTAMP};
use futures_util::future::join5;
use protocol::InternalTopic;

use super::cursor::Cursor;
use super::decode::{Choice, Decoder};
use super::filter::Filter;
use super::registry;
use super::scan::{Context, Direction, Limits, Scan, Summarize};
use super::source::{ByPartition, Source, report_missing};
use crate::prelude::*;
use crate::topic::Topic;
use crate::workers;

/// Where reading begins in partitions that the cursor does not name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    Newest,
    Offset(i64),
    /// This many offsets before the end of each partition.
    Last(i64),
    Time(i64),
    /// Reads the newest of the messages that arrived after the cursor, and skips the rest.
    Tail,
}

impl Start {
    pub(crate) fn direction(self) -> Direction {
        match self {
            Start::Newest | Start::Tail => Direction::NewestFirst,
            Start::Offset(_) | Start::Last(_) | Start::Time(_) => Direction::OldestFirst,
        }
    }
}

/// Where a partition ends for the reader. The message at this offset or time is included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    Offset(i64),
    /// Ends before the first message that is newer.
    Time(i64),
}

pub(crate) struct Query {
    pub(crate) start: Start,
    pub(crate) until: Option<Until>,
    /// The formats of keys and values.
    pub(crate) choices: [Choice; 2],
    pub(crate) partitions: Vec<i32>,
    pub(crate) cursor: Cursor,
    pub(crate) filter: Filter,
    pub(crate) limits: Limits,
}

impl Query {
    /// All messages of these partitions, in detected formats.
    pub(crate) fn new(start: Start, partitions: Vec<i32>, limits: Limits) -> Query {
        let cursor = Cursor::default();
        let filter = Filter::default();
        Query { start, until: None, choices: [Choice::Detect; 2], partitions, cursor, filter, limits }
    }
}

/// The result blocks while it loads schemas, so only jobs of `workers::run` may use it.
pub(crate) fn decoder(visit: &Visit, topic: &Topic, choices: [Choice; 2]) -> Decoder {
    Decoder {
        choices,
        internal: InternalTopic::of(&topic.name),
        ..Decoder::new(registry::schemas(visit, &topic.name))
    }
}

pub(crate) struct Step<T> {
    pub(crate) scan: Scan<T>,
    /// Where the next step continues.
    pub(crate) cursor: Cursor,
    /// The number of offsets that this step has moved past.
    pub(crate) passed: i64,
}

/// Reads until the page is full or a limit is reached. Adds notes to the page about what could not be read.
pub(crate) async fn step<T: Send + 'static>(
    source: Source<'_>,
    query: &Query,
    summarize: Summarize<T>,
) -> Result<Step<T>, String> {
    let mut scan = Scan::new(query.start.direction(), query.filter.clone(), query.limits, summarize);
    for (partition, range) in ranges(source, query).await {
        match range {
            Ok(range) => scan.add(partition, range),
            Err(why) => drop(scan.failures.insert(partition, why)),
        }
    }
    let is_merged = query.start == Start::Newest && query.partitions.len() > 1;
    // A search takes many steps and reads all partitions anyway.
    if is_merged && query.filter.is_empty() {
        let readable: Vec<i32> = scan.positions().map(|(partition, _)| partition).collect();
        for (partition, peak) in Box::pin(source.offsets_with_times(&readable, MAX_TIMESTAMP)).await {
            // The peak only improves the order.
            if let Ok((offset @ 0.., timestamp)) = peak {
                scan.set_peak(partition, offset, timestamp);
            }
        }
    }
    let mut cursor = query.cursor.clone();
    let unread_before = scan.unread();
    cursor.0.extend(scan.positions());
    let scan = feed(source, query, scan).await?;
    if query.start != Start::Tail {
        cursor.0.extend(scan.positions());
    }
    report_missing(source.visit, &scan.failures);
    for why in &scan.skipped_batches {
        source.visit.missing("Unreadable records", why);
    }
    if let Some(why) = &scan.decode_problem {
        source.visit.missing("Matches in undecoded values", why);
    }
    Ok(Step { passed: unread_before - scan.unread(), scan, cursor })
}

/// The offsets that are left to read in each partition.
async fn ranges(source: Source<'_>, query: &Query) -> ByPartition<Range<i64>> {
    let all = &query.partitions[..];
    let (timed, time_ms) = if let Start::Time(time_ms) = query.start { (all, time_ms) } else { (&[][..], 0) };
    let (bounded, after_ms) = match query.until {
        Some(Until::Time(time_ms)) => (all, time_ms.saturating_add(1)),
        _ => (&[][..], 0),
    };
    let may_hide = source.read_committed && query.until.is_none() && query.cursor.0.is_empty();
    // The high watermarks are requested before the ends, so that new messages do not count as hidden.
    let (watermarks, starts, ends, at_time, after) = join5(
        Source { read_committed: false, ..source }.offsets(if may_hide { all } else { &[] }, LATEST),
        source.offsets(all, EARLIEST),
        source.offsets(all, LATEST),
        source.offsets(timed, time_ms),
        source.offsets(bounded, after_ms),
    )
    .await;
    report_open_transactions(source.visit, &watermarks, &ends);
    let range = |partition: &i32| -> Result<Range<i64>, String> {
        let start = starts[partition].clone()?;
        let bound = match query.until {
            None => None,
            Some(Until::Offset(offset)) => Some(offset.saturating_add(1)),
            Some(Until::Time(_)) => Some(after[partition].clone()?).filter(|offset| *offset >= 0),
        };
        let end = ends[partition].clone()?.min(bound.unwrap_or(i64::MAX)).max(start);
        let position = match (query.cursor.0.get(partition), query.start) {
            (Some(&offset), _) | (None, Start::Offset(offset)) => offset,
            (None, Start::Newest | Start::Tail) => end,
            (None, Start::Last(count)) => end - count,
            (None, Start::Time(_)) => {
                Some(at_time[partition].clone()?).filter(|offset| *offset >= 0).unwrap_or(end)
            }
        };
        let position = position.clamp(start, end);
        Ok(if query.start == Start::Newest { start..position } else { position..end })
    };
    all.iter().map(|partition| (*partition, range(partition))).collect()
}

fn report_open_transactions(visit: &Visit, watermarks: &ByPartition<i64>, ends: &ByPartition<i64>) {
    let hides = |pair| matches!(pair, (&Ok(watermark), &Ok(end)) if watermark > end);
    if watermarks.values().zip(ends.values()).any(hides) {
        let why = "they follow an open transaction; select \"Include uncommitted\" to see them";
        visit.missing("The newest records", why);
    }
}

async fn feed<T: Send + 'static>(
    source: Source<'_>,
    query: &Query,
    mut scan: Scan<T>,
) -> Result<Scan<T>, String> {
    if scan.is_complete() {
        return Ok(scan);
    }
    let _permit = workers::reserve_reader(source.visit).await?;
    let clock = source.visit.host().clock().clone();
    let began = clock.now();
    let mut context = Context {
        decoder: decoder(source.visit, source.topic, query.choices),
        elapsed: Box::new(move || clock.now() - began),
        now_ms: source.visit.now_ms(),
    };
    loop {
        let windows = scan.windows(&context);
        if windows.is_empty() {
            return Ok(scan);
        }
        let chunks = source.fetch(&windows).await;
        let take = move || {
            chunks.into_iter().for_each(|(partition, chunk)| scan.take(partition, chunk, &mut context));
            (scan, context)
        };
        (scan, context) = workers::run(source.visit, take).await?;
    }
}
