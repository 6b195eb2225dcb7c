//! `weir mirror rollback`: moves topics back to the source cluster after a cutover.
//!
//! ```text
//! carried    new records are copied to the source while producers continue     carry.rs
//! fenced     open transactions end; the remaining records are copied           producers wait from here ...
//! returned   group offsets are copied; the local topics stay read-only         ... to here
//! ```
//!
//! This cluster stays authoritative until the last step. The command can be repeated after a failure at any step.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use admin::client::{Client, to_message};
use admin::configs::{self, EntityKind};
use admin::groups;
use admin::groups::copying::{self, Keep};
use admin::mirrors::comparison::{self, Kind, Scope, Sides};
use admin::mirrors::groups::has_had_members;
use admin::mirrors::transactions::Producers;
use admin::mirrors::{cutover, fence, known, mirror, offsets, set_topics};
use admin::wait_limit::{Deadline, WaitLimit};
use client::producer::{Producer, ProducerOptions};
use futures_util::future::{join_all, try_join_all};
use host::Instant;
use metadata::Mirror;
use metadata::mirrors::{TOPIC_END, TOPIC_MIRROR, TOPIC_SOURCE_ID};
use protocol::{CollectMap, Str};
use wire::client::NamedPartition;

use super::carry::{Carrier, common_end};
use super::connect_source;
use crate::cli::MirrorRollbackArgs;
use crate::output::Output;
use crate::progress::Progress;

/// The number of partitions copied concurrently.
const AT_ONCE: usize = 16;
/// Producers are blocked only after a round of copying takes less than this.
const NEARLY: Duration = Duration::from_secs(1);
/// Limits how long producers are blocked while brokers apply the change.
const FENCED_WITHIN: Duration = Duration::from_secs(30);
/// The time for producers to commit transactions that need no more writes.
const COMMITTED_WITHIN: Duration = Duration::from_secs(1);
/// How often `--keep-ready` logs.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// How long the source is observed to detect writes.
const STILL: Duration = Duration::from_secs(1);

pub(super) async fn run(
    client: &Client,
    wait_limit: WaitLimit,
    args: MirrorRollbackArgs,
) -> Result<Output, String> {
    let deadline = wait_limit.deadline(client.host.clock().now());
    let mirror = mirror(client, &args.name).await?;
    if mirror.is_paused {
        return Err(format!("mirror {0} is paused: run `weir mirror resume {0}` first", args.name));
    }
    let source = connect_source(client, &args.from).await?;
    let mut partitions = cut_over(client, &mirror, &args.topics).await?;
    let skipped = skip_missing(client, &source, &mut partitions).await?;
    if partitions.is_empty() || !args.topics.is_empty() && !skipped.is_empty() {
        return Err(skipped.join("; "));
    }
    let topics: BTreeSet<Str> = partitions.iter().map(|(topic, _)| topic.clone()).collect();
    let differences = Box::pin(differences(client, &source, &topics, args.topics.is_empty())).await?;
    let with_notes = |mut output: Output| {
        output.remarks.notes.extend(skipped.into_iter().chain(differences));
        output
    };
    if client.is_dry_run {
        let mut there = BTreeMap::new();
        for some in partitions.chunks(AT_ONCE) {
            let ends = some.iter().map(|key| common_end(&client.cluster, &source.cluster, key));
            there.extend(some.iter().cloned().zip(try_join_all(ends).await?));
        }
        return Ok(with_notes(report(&topics, &there, &offsets(client, &partitions).await?, Duration::ZERO)));
    }
    // The rollback needs the write permission that the cutover denied.
    let fenced = fence::take_away(client, &source, &topics).await?;
    let done = roll_back(client, &deadline, &args, &source, &mirror, &partitions, &topics).await;
    if done.is_err() && !fenced.is_empty() {
        fence::put_up(&source, &fenced).await?;
    }
    done.map(with_notes)
}

/// Names what clients have here, and will not find at the source. It never keeps a rollback from running.
async fn differences(
    client: &Client,
    source: &Client,
    topics: &BTreeSet<Str>,
    is_all: bool,
) -> Result<Vec<String>, String> {
    let mut notes = Vec::new();
    if is_all {
        let copies = configs::of_all_topics(client, TOPIC_SOURCE_ID).await?;
        let own = client.metadata(None).await?.topics.into_iter().filter(|it| !it.is_internal);
        let own = own.filter_map(|it| it.name).filter(|name| !copies.contains_key(name));
        notes.extend(own.map(|name| {
            format!("topic {name} is not rolled back, because it was created in this cluster; `weir mirror run` can copy it")
        }));
    }
    let scope = Scope { topics, has_contents: true, groups: None };
    let mut found = comparison::compare(client, source, scope).await?;
    found.differences.retain(|it| it.kind != Kind::EndOffset && it.source.is_some());
    Ok([notes, found.failures(Sides::ROLLBACK), found.notes(Sides::ROLLBACK)].concat())
}

/// Removes the topics whose partitions the source lacks, and returns a note for each.
async fn skip_missing(
    client: &Client,
    source: &Client,
    partitions: &mut Vec<NamedPartition>,
) -> Result<Vec<String>, String> {
    let there = source.metadata(None).await?.topics;
    let recreated = admin::mirrors::source::recreated(client, &there).await?;
    let there = there.iter().filter_map(|topic| Some((topic.name.as_ref()?, topic))).collect_map();
    let mut notes = BTreeMap::new();
    for (name, index) in partitions.iter() {
        let why = match there.get(name) {
            None => "the source has no such topic, or its user may not describe it",
            Some(_) if recreated.contains(name) => "it was deleted and created again at the source",
            Some(topic) if topic.partitions.len() <= *index as usize => {
                "it has fewer partitions at the source; add them there, and run the command again"
            }
            Some(_) => continue,
        };
        notes.insert(name.clone(), why);
    }
    partitions.retain(|(name, _)| !notes.contains_key(name));
    let note = |(name, why)| {
        format!(
            "topic {name} is not rolled back: {why}. It stays writable in this cluster; `weir mirror run` can copy it with new offsets"
        )
    };
    Ok(notes.into_iter().map(note).collect())
}

async fn roll_back(
    client: &Client,
    deadline: &Deadline,
    args: &MirrorRollbackArgs,
    source: &Client,
    mirror: &Mirror,
    partitions: &[NamedPartition],
    topics: &BTreeSet<Str>,
) -> Result<Output, String> {
    let clock = client.host.clock();
    let before = offsets(source, partitions).await?;
    clock.sleep(STILL).await;
    if let Some(why) = cutover::moved(&before, &offsets(source, partitions).await?) {
        return Err(why);
    }
    let producer = Producer::new(&source.host, &source.cluster, ProducerOptions::default()).await;
    let producer = &producer.map_err(to_message)?;
    let mut carriers = Vec::with_capacity(partitions.len());
    for some in partitions.chunks(AT_ONCE) {
        let begun = some.iter().map(|key| Carrier::begin(&client.cluster, source, key, producer, deadline));
        carriers.extend(join_all(begun).await.into_iter().collect::<Result<Vec<_>, String>>()?);
    }
    let mut progress = Progress::new(clock, "records copied back", None);
    let mut readiness = args.keep_ready.then(Readiness::default);
    loop {
        let begun = clock.now();
        let records = carry(&mut carriers, &mut progress).await?;
        if let Some(readiness) = &mut readiness {
            readiness.report(clock.now(), records);
            clock.sleep(NEARLY).await;
        } else if clock.now() - begun < NEARLY {
            break;
        } else if !deadline.pause(clock, Duration::ZERO).await {
            return Err(
                "producers write faster than records can be copied back: stop some producers, or increase --timeout"
                    .to_owned(),
            );
        }
    }
    let begun = clock.now();
    let fence = [(TOPIC_MIRROR, Some(args.name.as_str())), (TOPIC_END, Some("returning"))];
    set_topics(client, topics, &fence).await?;
    let mut notes = Vec::new();
    let carried = async {
        fenced(client, partitions).await?;
        notes = end_transactions(client, partitions).await?;
        carry(&mut carriers, &mut progress).await?;
        check_complete(client, source, partitions).await
    };
    if let Err(why) = carried.await {
        set_topics(client, topics, &[(TOPIC_MIRROR, None), (TOPIC_END, None)]).await?;
        return Err(format!("nothing was rolled back, and this cluster still accepts writes: {why}"));
    }
    let mut output = report(topics, &before, &offsets(source, partitions).await?, clock.now() - begun);
    notes.into_iter().for_each(|note| output.note(note));
    if !groups(client, source, mirror, topics, &mut output).await? {
        output.note(
            "the source has all records, and the topics are read-only in this cluster. To copy these offsets, remove the cause and run the command again before you switch clients back",
        );
        return Ok(output);
    }
    set_topics(client, topics, &[(TOPIC_END, Some("returned"))]).await?;
    output.note(
        "the source is authoritative again: switch clients back to it. The topics are read-only in this cluster; delete them to mirror them again",
    );
    Ok(output)
}

fn report(
    topics: &BTreeSet<Str>,
    before: &BTreeMap<NamedPartition, i64>,
    after: &BTreeMap<NamedPartition, i64>,
    waited: Duration,
) -> Output {
    let waited_ms = u64::try_from(waited.as_millis()).unwrap_or(u64::MAX);
    let facts = vec![("producers_waited_ms", waited_ms.into())];
    let mut output = Output::about("topics", facts, &["topic", "partitions", "carried"]);
    for topic in topics {
        let of_topic = after.iter().filter(|((name, _), _)| name == topic);
        let carried = |key, end: &i64| end - before.get(key).copied().unwrap_or(0);
        let (count, sum) =
            of_topic.fold((0, 0), |(count, sum), (key, end)| (count + 1, sum + carried(key, end)));
        output.row(vec![topic.as_str().into(), count.into(), sum.into()]);
    }
    output
}

/// The partitions of the given topics, or of all topics that were cut over from this mirror.
async fn cut_over(
    client: &Client,
    mirror: &Mirror,
    requested: &[String],
) -> Result<Vec<NamedPartition>, String> {
    let topics = match requested.is_empty() {
        true => client.metadata(None).await?.topics,
        false => client.topics(requested).await?,
    };
    let mut found = Vec::new();
    for topic in topics {
        let Some(name) = topic.name.as_ref().filter(|name| !requested.is_empty() || mirror.has_topic(name))
        else {
            continue;
        };
        let set = configs::set_values(client, EntityKind::Topic, name).await?;
        let value = |name: &str| set.get(name).cloned().flatten().unwrap_or_default();
        let obstacle = match (value(TOPIC_MIRROR).as_str(), value(TOPIC_END).as_str()) {
            _ if !set.contains_key(TOPIC_SOURCE_ID) => Some("was never mirrored"),
            ("", _) | (_, "returning") => None,
            (_, "returned") => Some("is already rolled back"),
            _ => Some("is still mirrored and has not been cut over"),
        };
        match obstacle {
            None => {
                let partitions = topic.partitions.iter().map(|p| (name.detached(), p.partition_index));
                found.extend(partitions);
            }
            Some(why) if !requested.is_empty() => return Err(format!("topic {name} {why}")),
            Some(_) => {}
        }
    }
    match found.is_empty() {
        true => Err(format!("no topic of mirror {} was cut over", mirror.name)),
        false => Ok(found),
    }
}

/// The logging state of `--keep-ready`. It logs when a rollback can begin, and then the number of copied records
/// periodically.
#[derive(Default)]
struct Readiness {
    reported: Option<Instant>,
    records: u64,
}

impl Readiness {
    fn report(&mut self, now: Instant, records: u64) {
        self.records += records;
        match self.reported {
            None => {
                crate::server::log_to_stderr();
                tracing::info!(
                    records = self.records,
                    "ready to roll back: the source has all records; copying new records until this command is stopped"
                );
            }
            Some(reported) if now - reported >= REPORT_INTERVAL && self.records > 0 => {
                tracing::info!(records = self.records, "still ready to roll back");
            }
            Some(_) => return,
        }
        (self.reported, self.records) = (Some(now), 0);
    }
}

/// Copies the available records back and returns their number.
async fn carry(carriers: &mut [Carrier<'_>], progress: &mut Progress) -> Result<u64, String> {
    let mut sum = 0;
    for some in carriers.chunks_mut(AT_ONCE) {
        let mut is_all = false;
        while !is_all {
            is_all = true;
            for turn in join_all(some.iter_mut().map(Carrier::copy_available)).await {
                let (records, is_done) = turn?;
                progress.add(records);
                sum += records;
                is_all &= is_done;
            }
        }
    }
    Ok(sum)
}

/// Waits until all leaders have stopped accepting writes and all replicas have the last records.
async fn fenced(client: &Client, partitions: &[NamedPartition]) -> Result<(), String> {
    let clock = client.host.clock();
    let deadline = WaitLimit { timeout: Some(FENCED_WITHIN) }.deadline(clock.now());
    loop {
        let begun = clock.now();
        let known = known(client).await?;
        let rests =
            |key: &&NamedPartition| known.copies.get(*key).is_some_and(|copy| *copy.state == *"returned");
        let Some((topic, partition)) = partitions.iter().find(|key| !rests(key)) else { return Ok(()) };
        if !deadline.pause(clock, clock.now() - begun).await {
            return Err(format!(
                "timed out waiting for writes to {topic}-{partition} to stop: check whether its leader is down"
            ));
        }
    }
}

/// Ends the open transactions of the fenced partitions. Returns notes for the user.
async fn end_transactions(client: &Client, partitions: &[NamedPartition]) -> Result<Vec<String>, String> {
    let (clock, mut notes) = (client.host.clock(), BTreeSet::new());
    let begun = clock.now();
    let deadline = WaitLimit { timeout: Some(FENCED_WITHIN) }.deadline(begun);
    loop {
        let producers = Producers::read(client, partitions).await?;
        let producers =
            producers.ok_or("the user needs the READ permission on the topics in this cluster")?;
        let Some(((topic, partition), open)) = producers.open().next() else {
            producers.await_markers(client, &deadline).await?;
            return Ok(notes.into_iter().collect());
        };
        if clock.now() - begun >= COMMITTED_WITHIN {
            notes.extend(producers.abort_open(client).await?);
        }
        if !deadline.pause(clock, Duration::ZERO).await {
            return Err(format!(
                "a transaction of producer {} is still open on {topic}-{partition}: end it with `weir transaction abort`",
                open.producer_id
            ));
        }
    }
}

/// Carriers stop at the last stable offset, which is behind while a marker is not replicated.
async fn check_complete(
    client: &Client,
    source: &Client,
    partitions: &[NamedPartition],
) -> Result<(), String> {
    let (here, there) = (offsets(client, partitions).await?, offsets(source, partitions).await?);
    match here.iter().find(|(key, end)| there.get(*key).is_none_or(|there| there < *end)) {
        Some(((topic, partition), _)) => Err(format!(
            "the last transaction of {topic}-{partition} is not replicated yet: run the command again"
        )),
        None => Ok(()),
    }
}

/// Commits the local group offsets at the source. A failed group is reported and does not stop the others. Returns
/// whether all groups are there.
async fn groups(
    client: &Client,
    source: &Client,
    mirror: &Mirror,
    topics: &BTreeSet<Str>,
    output: &mut Output,
) -> Result<bool, String> {
    let mut listed = groups::listed(client, &[], &[]).await?;
    listed.retain(|group| group.has_positions() && mirror.has_group(&group.name));
    let mut positions = groups::positions_of(client, &listed).await;
    let at_source = groups::listed(source, &[], &[]).await?;
    let running: BTreeSet<&String> =
        at_source.iter().filter(|it| it.has_members()).map(|it| &it.name).collect();
    let (mut moved, mut without_members) = (Vec::new(), Vec::new());
    for group in &listed {
        let name = &group.name;
        let mut committed = positions.remove(name.as_str()).transpose()?.unwrap_or_default();
        committed.retain(|(topic, _), _| topics.contains(topic));
        // Leader epochs differ between the clusters.
        committed.values_mut().for_each(|committed| committed.leader_epoch = -1);
        if group.has_members() && !committed.is_empty() {
            output.note(format!(
                "group {name} still has members in this cluster: records that they consume from now on will be consumed again at the source"
            ));
        }
        // Such a group has only the mirror's offsets, or its consumers assign their partitions themselves.
        match has_had_members(client, group).await? {
            true => moved.push(group.with_offsets(committed)),
            false if running.contains(name) || committed.is_empty() => {}
            false => without_members.push(group.with_offsets(committed)),
        }
    }
    let topic_names = source.topic_names().await?;
    let mut results = copying::copy(source, &moved, Keep::Nothing, &topic_names).await;
    results.extend(copying::copy(source, &without_members, Keep::Ahead, &topic_names).await);
    let copies = [moved, without_members].concat();
    for (group, why) in
        copies.iter().zip(&results).filter_map(|(it, result)| Some((it, result.as_ref().err()?)))
    {
        output.failure(format!(
            "cannot copy the offsets of group {} to the source: {}",
            group.name,
            String::from(why)
        ));
    }
    Ok(results.iter().all(Result::is_ok))
}
